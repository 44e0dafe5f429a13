// What all kernels use. `_gpu/source.py` joins the files of this folder, behind the constants of the CPU's code.
//
// Every sum has an order that its own chip fixes, and products are fused only where fmaf says so: any tiling gives the
// same bits. The source is plain enough to be compiled as C++ and run by tests/support/cuda.py as well.

#define KERNEL extern "C" __global__ void
// For thread blocks of up to WARPS warps, of which a multiprocessor must have the registers for so many.
#define KERNEL_OF_WARPS(blocks) KERNEL __launch_bounds__(WARPS * WARP, blocks)
#define FUNCTION __device__ __forceinline__
#define UNKNOWN __int_as_float(0x7fc00000)

extern __shared__ float memory[];

// Where each thread has a pixel or cell of its own: which. Its scene or layer is blockIdx.y.
FUNCTION int own_item() { return blockIdx.x * blockDim.x + threadIdx.x; }

// Where the lanes of a warp share a chip.
FUNCTION int lane() { return threadIdx.x % WARP; }
FUNCTION int own_warp() { return threadIdx.x / WARP; }
FUNCTION int warps() { return blockDim.x / WARP; }

// These two give the same answer in every lane.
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

FUNCTION float or_zero(float value) { return value == value ? value : 0.0f; }
FUNCTION float multiply_add(float a, float b, float c) { return fmaf(a, b, c); }
FUNCTION double multiply_add(double a, double b, double c) { return fma(a, b, c); }

// The windows of the scenes and their cells; the fields are those of `Layout` in scenes.py.
struct Layout {
    int height, line;  // pixels of a window
    int ny, nx;        // its cells
    int origin, step;  // first pixel and distance of the largest chips
    int chip, sizes;   // their width, and the number of chip sizes

    FUNCTION int cells() const { return ny * nx; }
    FUNCTION int first_pixel(int cell, int width) const { return origin + cell * step + (chip - width) / 2; }
    FUNCTION size_t start(int scene) const { return (size_t)scene * height * line; }
    FUNCTION size_t start_of_counts(int scene) const { return (size_t)scene * (height + 1) * (line + 1); }

    // Masked pixels in a rectangle of a scene, from the integral images of all. Beyond the window there are none.
    FUNCTION int masked_in(const int* counts, int scene, int y0, int y1, int x0, int x1) const
    {
        const int* upper = counts + start_of_counts(scene) + max(y0, 0) * (line + 1);
        const int* lower = counts + start_of_counts(scene) + min(y1, height) * (line + 1);
        x0 = max(x0, 0), x1 = min(x1, line);
        return lower[x1] - upper[x1] - lower[x0] + upper[x0];
    }

    // The share of valid pixels in the chip of a cell.
    FUNCTION float valid_share(const int* counts, int scene, int cell, int width) const
    {
        const int y = first_pixel(cell / nx, width), x = first_pixel(cell % nx, width);
        return (float)(width * width - masked_in(counts, scene, y, y + width, x, x + width)) / (width * width);
    }
};
#define LAYOUT_ARGUMENTS int height, int line, int ny, int nx, int origin, int step, int chip, int sizes
#define LAYOUT Layout{height, line, ny, nx, origin, step, chip, sizes}

// A row of the table of chip sizes.
struct Size {
    int width;
    int stride;  // the distance of the neighbours that judge it [cells]
    int least;   // the fewest pixels that must be valid in both images
};
