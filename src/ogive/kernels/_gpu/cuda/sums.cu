// The sums of products over the blocks of a tile, as in block_sums.py and direct.py of _correlation/.
//
// Displacements are the last index of the sums, so that neighbouring threads read neighbouring numbers. A row of them
// is padded to a multiple of four, and a thread makes or reads four at a time.

template <class T> struct alignas(16) Four { T at[4]; };

// Cells that are searched with a common window of displacements.
struct Tile {
    int top, left, rows, columns;  // its cells
    int corner_y, corner_x;        // the first displacement,
    int size_y, size_x;            // and how many there are
    int block;                     // the width of a block [px],
    int down, across;              // and how many there are

    FUNCTION int groups() const { return (size_x + 3) / 4; }
    FUNCTION int depth() const { return size_y * groups(); }
    FUNCTION int blocks() const { return down * across; }
};

template <class T> FUNCTION T raised(float value, int power)
{
    return value != value ? (T)0 : power == 1 ? (T)value : power == 2 ? (T)value * value : (T)1;
}

// Four columns of displacements of a block that fits the registers. Each row of image 2 is read once: it goes into the
// sums of W rows of displacements, of which the oldest is then whole. `last` is the last column that may be read.
template <int W>
FUNCTION void in_registers(const Tile& t, int line, const float* a, const float* b, int last, int p, Four<float>* out)
{
    float first[W][W], sums[W + 1][4] = {};
#pragma unroll
    for (int k = 0; k < W * W; ++k) first[k / W][k % W] = raised<float>(__ldg(a + k / W * line + k % W), POWER_1[p]);
#pragma unroll 1
    for (int y = 1 - W; y < t.size_y; ++y, b += line) {
        float second[W + 3];
#pragma unroll
        for (int u = 0; u < W + 3; ++u) second[u] = u < W || u <= last ? raised<float>(__ldg(b + u), POWER_2[p]) : 0.0f;
#pragma unroll
        for (int k = 4 * W - 1; k >= 0; --k) {
            float sum = sums[k / 4][k % 4];
#pragma unroll
            for (int u = 0; u < W; ++u) sum = fmaf(first[k / 4][u], second[u + k % 4], sum);
            sums[k / 4 + 1][k % 4] = sum;
        }
        if (y >= 0) out[y * t.groups()] = Four<float>{{sums[W][0], sums[W][1], sums[W][2], sums[W][3]}};
    }
}

// The same for a block of any width.
template <class T>
FUNCTION void from_memory(const Tile& t, int line, const float* a, const float* b, int last, int p, Four<T>* out)
{
#pragma unroll 1
    for (int y = 0; y < t.size_y; ++y) {
        Four<T> sums = {};
#pragma unroll 1
        for (int v = 0; v < t.block; ++v)
#pragma unroll 1
            for (int u = 0; u < t.block; ++u) {
                const T first = raised<T>(__ldg(a + v * line + u), POWER_1[p]);
#pragma unroll
                for (int n = 0; n < 4; ++n) {
                    const T second = raised<T>(__ldg(b + (y + v) * line + min(u + n, last)), POWER_2[p]);
                    sums.at[n] = multiply_add(first, second, sums.at[n]);
                }
            }
        out[y * t.groups()] = sums;
    }
}

// sums[product][block][displacement], of as many products as each block needs. `a` and `b` are the two images.
template <class T>
FUNCTION void sum_blocks(
    const Layout& g, const Tile& t, const float* a, const float* b, const unsigned char* needed, Four<T>* sums)
{
#pragma unroll 1
    for (int item = threadIdx.x; item < PRODUCTS * t.blocks() * t.groups(); item += blockDim.x) {
        const int row = item / t.groups(), group = item % t.groups(), p = row / t.blocks(), k = row % t.blocks();
        if (p >= needed[k]) continue;
        const int y = g.first_pixel(t.top, g.chip) + k / t.across * t.block;
        const int x = g.first_pixel(t.left, g.chip) + k % t.across * t.block;
        const int last = t.size_x + t.block - 2 - 4 * group;
        const float *first = a + y * g.line + x, *second = b + (y + t.corner_y) * g.line + x + t.corner_x + 4 * group;
        Four<T>* out = sums + (size_t)row * t.depth() + group;
        if (sizeof(T) == 4 && t.block == 8) in_registers<8>(t, g.line, first, second, last, p, (Four<float>*)out);
        else if (sizeof(T) == 4 && t.block == 4) in_registers<4>(t, g.line, first, second, last, p, (Four<float>*)out);
        else from_memory(t, g.line, first, second, last, p, out);
    }
}

// Product p over the count x count blocks of a chip, at four displacements.
template <class T> FUNCTION Four<T> chip_sum(const Tile& t, const Four<T>* sums, int p, int count)
{
    sums += (size_t)p * t.blocks() * t.depth();
    Four<T> sum = {};
#pragma unroll 1
    for (int v = 0; v < count; ++v, sums += t.across * t.depth()) {
        Four<T> along = {};
#pragma unroll 4
        for (int u = 0; u < count; ++u) {
            const Four<T> block = sums[u * t.depth()];
            for (int n = 0; n < 4; ++n) along.at[n] += block.at[n];
        }
        for (int n = 0; n < 4; ++n) sum.at[n] += along.at[n];
    }
    return sum;
}

// n ab - a b; what rounding takes from the second product is given back, as the two may almost cancel.
template <class T> FUNCTION T centre_product(T n, T ab, T a, T b)
{
    return multiply_add(n, ab, -a * b) - multiply_add(a, b, -a * b);
}

template <class T> FUNCTION float masked_correlation(T ab, T b, T bb, T n, T a, T aa, int least)
{
    if (n < least) return NOTHING;
    const T rounding = (T)(sizeof(T) == 4 ? 1e-6 : 1e-12);
    const float spread_a = centre_product(n, aa, a, a), spread_b = centre_product(n, bb, b, b);
    if (!(spread_a > rounding * n * aa && spread_b > rounding * n * bb)) return 0.0f;
    return (float)centre_product(n, ab, a, b) / (sqrtf(spread_a) * sqrtf(spread_b));
}

template <class T> FUNCTION Four<float> masked_correlations(const Tile& t, const Four<T>* sums, int count, int least)
{
    Four<T> s[PRODUCTS];
#pragma unroll
    for (int p = 0; p < PRODUCTS; ++p) s[p] = chip_sum(t, sums, p, count);
    Four<float> r;
#pragma unroll
    for (int n = 0; n < 4; ++n)
        r.at[n] = masked_correlation(s[0].at[n], s[1].at[n], s[2].at[n], s[3].at[n], s[4].at[n], s[5].at[n], least);
    return r;
}
