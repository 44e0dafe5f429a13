// What all kernels use. `_gpu/source.py` joins the files of this folder, behind the constants of the CPU's code.
//
// Every sum has an order that its own chip fixes, and products are fused only where fmaf says so: any tiling gives the
// same bits. The source is plain enough to be compiled as C++ and run by tests/support/cuda.py as well.

#define KERNEL extern "C" __global__ void
#define FUNCTION __device__ __forceinline__
#define UNKNOWN __int_as_float(0x7fc00000)

extern __shared__ float memory[];

// Where each thread has a pixel, cell or displacement of its own: which.
FUNCTION int own_item() { return blockIdx.x * blockDim.x + threadIdx.x; }

// Where a thread block is one warp and shares a chip: the same answer in every lane.
FUNCTION float total(float value)
{
    for (int half = WARP / 2; half > 0; half /= 2) value += __shfl_xor_sync(0xffffffffu, value, half);
    return value;
}

FUNCTION float largest(float value)
{
    for (int half = WARP / 2; half > 0; half /= 2) value = fmaxf(value, __shfl_xor_sync(0xffffffffu, value, half));
    return value;
}

FUNCTION float multiply_add(float a, float b, float c) { return fmaf(a, b, c); }
FUNCTION double multiply_add(double a, double b, double c) { return fma(a, b, c); }

// Masked pixels in a rectangle, from an integral image; one that begins with -1 says that there are none anywhere.
FUNCTION int masked_in(const int* count, int line, int y0, int y1, int x0, int x1)
{
    if (count[0] < 0) return 0;
    const int *upper = count + y0 * (line + 1), *lower = count + y1 * (line + 1);
    return lower[x1] - upper[x1] - lower[x0] + upper[x0];
}
