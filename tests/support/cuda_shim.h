// Enough of CUDA to run a plain kernel on the CPU: thread blocks one after another, the threads of a block as fibres of
// one OS thread that change places at barriers and shuffles alone. So a run is deterministic, and a kernel that lacks a
// barrier gives another answer when the threads go in the opposite order.
#pragma once

#ifdef __APPLE__
#define _XOPEN_SOURCE 700  // without it there is no ucontext.h
#endif

#include <math.h>
#include <setjmp.h>
#include <stddef.h>
#include <string.h>
#include <ucontext.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#define __global__
#define __device__
#define __forceinline__ inline
#define __constant__ static const
// One copy per OS thread serves all threads of a block, because only one block runs at a time.
#define __shared__ thread_local
#define __launch_bounds__(...)
#define __syncthreads() shim::wait_at(__LINE__)
#define __syncwarp() shim::wait_at(-shim::LANES - __LINE__)

struct float2 { float x, y; };
struct alignas(16) float4 { float x, y, z, w; };
static inline float2 make_float2(float x, float y) { return {x, y}; }
static inline float4 make_float4(float x, float y, float z, float w) { return {x, y, z, w}; }
template <class T> static inline T __ldg(const T* value) { return *value; }
static inline int min(int a, int b) { return a < b ? a : b; }
static inline int max(int a, int b) { return a > b ? a : b; }

static inline float __int_as_float(int bits)
{
    float value;
    memcpy(&value, &bits, 4);
    return value;
}

namespace shim {

constexpr int LANES = 32;
constexpr size_t STACK = 1 << 16;
constexpr size_t SHARED = (48 << 10) / sizeof(float);  // what every device has

enum State { WAITING, DONE };
enum Outcome { FINE, DIVERGED, OVERRUN };

struct Index { unsigned x = 0, y = 0, z = 0; };

// A context begins a fibre; after that jumps change places, which unlike contexts make no system call.
struct Fibre {
    ucontext_t context;
    jmp_buf place;
    bool begun = false;
    State state;
    int line;  // of the barrier that it waits at; less than 0 if that is only for its warp, as a shuffle is
    std::unique_ptr<char[]> stack{new char[STACK]};
};

thread_local jmp_buf scheduler;
thread_local std::vector<Fibre> fibres;
thread_local Fibre* running;
thread_local const std::function<void()>* kernel_call;

inline void leave(State state)
{
    running->state = state;
    if (!_setjmp(running->place)) _longjmp(scheduler, 1);
}

inline void wait_at(int line)
{
    running->line = line;
    leave(WAITING);
}

// What the lanes hand each other, in this round and in the one before.
thread_local float handed[2][1024];
thread_local unsigned round;

// One fibre runs thread after thread, of block after block.
inline void enter()
{
    for (;;) {
        (*kernel_call)();
        leave(DONE);
    }
}

__attribute__((noinline)) inline void resume(Fibre& fibre)
{
    running = &fibre;
    if (_setjmp(scheduler)) return;
    if (fibre.begun) _longjmp(fibre.place, 1);
    fibre.begun = true;
    getcontext(&fibre.context);
    fibre.context.uc_stack.ss_sp = fibre.stack.get();
    fibre.context.uc_stack.ss_size = STACK;
    fibre.context.uc_link = nullptr;
    makecontext(&fibre.context, enter, 0);
    setcontext(&fibre.context);
}

}  // namespace shim

alignas(16) thread_local float memory[shim::SHARED];
thread_local shim::Index threadIdx, blockIdx, blockDim, gridDim;

__attribute__((noinline)) inline float __shfl_xor_sync(unsigned, float value, int lanes)
{
    float* handed = shim::handed[shim::round % 2];
    handed[threadIdx.x] = value;
    shim::wait_at(-lanes);
    return handed[threadIdx.x ^ lanes];
}

namespace shim {

// Whether these threads have all returned, or all wait at the same place.
inline bool together(size_t first, size_t end)
{
    const Fibre& one = fibres[first];
    return std::all_of(fibres.begin() + first, fibres.begin() + end, [&](const Fibre& fibre) {
        return fibre.state == one.state && (fibre.state == DONE || fibre.line == one.line);
    });
}

// Every lane runs to its next barrier, in order or backwards; then every lane again, until they wait for other warps.
inline bool run_warp(size_t first, size_t end, bool backwards)
{
    do {
        for (size_t k = first; k < end; ++k) {
            threadIdx.x = (unsigned)(backwards ? first + end - 1 - k : k);
            resume(fibres[threadIdx.x]);
        }
        ++round;
        if (!together(first, end)) return false;
    } while (running->state == WAITING && running->line < 0);
    return true;
}

// Likewise every warp, until all have returned.
inline Outcome run_block(size_t n, bool backwards)
{
    const size_t warps = (n + LANES - 1) / LANES;
    do {
        bool fine = true;
        for (size_t k = 0; k < warps && fine; ++k) {
            const size_t first = (backwards ? warps - 1 - k : k) * LANES;
            fine = run_warp(first, std::min(first + LANES, n), backwards);
        }
        if (!fine || !together(0, n)) {
            fibres.clear();  // some are in the middle of a kernel
            return DIVERGED;
        }
    } while (running->state == WAITING);
    return FINE;
}

inline Outcome run_grid(const unsigned* grid, unsigned threads, size_t shared, bool backwards)
{
    if (fibres.size() < threads) fibres = std::vector<Fibre>(threads);
    gridDim = {grid[0], grid[1], grid[2]};
    blockDim = {threads, 1, 1};
    // What nobody has written is NaN, and what nobody asked for stays so.
    std::fill(memory, memory + SHARED, NAN);
    for (blockIdx.z = 0; blockIdx.z < grid[2]; ++blockIdx.z)
        for (blockIdx.y = 0; blockIdx.y < grid[1]; ++blockIdx.y)
            for (blockIdx.x = 0; blockIdx.x < grid[0]; ++blockIdx.x) {
                std::fill(memory, memory + shared, NAN);
                if (run_block(threads, backwards) == DIVERGED) return DIVERGED;
            }
    return std::all_of(memory + shared, memory + SHARED, [](float v) { return isnan(v); }) ? FINE : OVERRUN;
}

template <class... Args, size_t... I>
std::function<void()> with_arguments(void (*kernel)(Args...), void** args, std::index_sequence<I...>)
{
    return [=] { kernel(*static_cast<Args*>(args[I])...); };
}

template <class... Args>
Outcome launch(void (*kernel)(Args...), const unsigned* grid, unsigned threads, size_t shared, void** args,
               bool backwards)
{
    const std::function<void()> call = with_arguments(kernel, args, std::index_sequence_for<Args...>{});
    kernel_call = &call;
    return run_grid(grid, threads, shared, backwards);
}

template <class T> constexpr char CODE = '?';
template <> constexpr char CODE<int> = 'i';
template <> constexpr char CODE<short> = 'h';
template <> constexpr char CODE<unsigned char> = 'B';
template <> constexpr char CODE<float> = 'f';
template <> constexpr char CODE<float2> = 'f';
template <> constexpr char CODE<float4> = 'f';
template <> constexpr char CODE<double> = 'd';

// What a kernel takes: for each argument its type as a letter of NumPy's, with * where it is a pointer.
template <class... Args> std::string signature(void (*)(Args...))
{
    std::string text;
    (((text += CODE<std::remove_const_t<std::remove_pointer_t<Args>>>) += std::is_pointer_v<Args> ? "*" : ""), ...);
    return text;
}

}  // namespace shim

// The functions that Python calls.
#define LAUNCHER(NAME)                                                                                                \
    extern "C" const char* signature_##NAME()                                                                         \
    {                                                                                                                 \
        static const std::string text = shim::signature(NAME);                                                        \
        return text.c_str();                                                                                          \
    }                                                                                                                 \
    extern "C" int launch_##NAME(const unsigned* grid, unsigned threads, size_t shared, void** args, int backwards)   \
    {                                                                                                                 \
        return shim::launch(NAME, grid, threads, shared, args, backwards != 0);                                       \
    }
