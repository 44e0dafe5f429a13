// The search of whole pixels, with the sums and formulas of block_sums.py, direct.py and peaks.py in _correlation/.
//
// Displacements are the last index of the block sums, so that neighbouring threads read neighbouring numbers. A row of
// them is padded to a multiple of four: one thread makes four from one load of image 1.

// Cells that are searched with a common window.
struct Tile {
    int top, left, rows, columns;  // its cells,
    int ny, nx;                    // and those of the whole window
    int corner_y, corner_x, size;  // first displacement, and how many along an axis
    int limit;                     // half the width of a cell's own window
    int origin, step, chip;        // first pixel, distance and width of the largest chips
    int block, line;               // width of a block, and of the images

    FUNCTION int pitch() const { return (size + 3) / 4 * 4; }
    FUNCTION int blocks(int cells) const { return ((cells - 1) * step + chip) / block; }
    FUNCTION int cell(int point) const { return (top + point / columns) * nx + left + point % columns; }
};
#define TILE_ARGUMENTS                                                                                               \
    int top, int left, int rows, int columns, int ny, int nx, int corner_y, int corner_x, int size, int limit,       \
        int origin, int step, int chip, int block, int line
#define TILE Tile{top, left, rows, columns, ny, nx, corner_y, corner_x, size, limit, origin, step, chip, block, line}

// The class of chip m of every cell. `asked` has a cell's centre, then the simplest class that each size may have.
// `fraction` keeps the largest share of valid pixels of the pairs of a stack.
KERNEL classify(
    const int* masked_1, const int* masked_2, int line, const int* asked, int ny, int nx, int limit, int first,
    int step, int width, int m, int pair, unsigned char* kind, float* fraction)
{
    const int cell = own_item(), cells = ny * nx;
    if (cell >= cells) return;
    const int y = first + cell / nx * step, x = first + cell % nx * step, side = width + 2 * limit;
    const int v = y + asked[cell] - limit, u = x + asked[cells + cell] - limit;
    const int in_chip = masked_in(masked_1, line, y, y + width, x, x + width);
    const bool masked = in_chip > 0 || masked_in(masked_2, line, v, v + side, u, u + side) > 0;
    const float share = (float)(width * width - in_chip) / (width * width);
    kind[m * cells + cell] = max(asked[(2 + m) * cells + cell], share < MIN_VALID ? EMPTY : masked ? MASKED : CLEAN);
    fraction[m * cells + cell] = pair ? fmaxf(share, fraction[m * cells + cell]) : share;
}

// How many of the six sums each block must have, by the chips that it lies in.
KERNEL needed_sums(TILE_ARGUMENTS, const unsigned char* kind, int sizes, unsigned char* needed)
{
    const Tile t = TILE;
    const int k = own_item(), y = k / t.blocks(columns) * block, x = k % t.blocks(columns) * block;
    if (k >= t.blocks(rows) * t.blocks(columns)) return;
    int most = 0;
    for (int i = min(y / step, rows - 1); i >= 0 && i * step + chip > y; --i)
        for (int j = min(x / step, columns - 1); j >= 0 && j * step + chip > x; --j)
            for (int m = 0; m < sizes; ++m) {
                const int of_cell = kind[(m * ny + top + i) * nx + left + j];
                most = max(most, of_cell == MASKED ? 6 : of_cell == CLEAN ? 1 : 0);
            }
    needed[k] = most;
}

template <class T> FUNCTION T raised(float value, int power)
{
    return value != value ? (T)0 : power == 1 ? (T)value : power == 2 ? (T)value * value : (T)1;
}

// Four columns of displacements of a block that fits the registers. Each row of image 2 is read once: it goes into the
// sums of W rows of displacements, of which the oldest is then whole. `last` is the last column that may be read.
template <int W> FUNCTION void in_registers(const Tile& t, const float* a, const float* b, int last, int p, float* out)
{
    float first[W][W], sums[W + 1][4] = {};
#pragma unroll
    for (int k = 0; k < W * W; ++k) first[k / W][k % W] = raised<float>(a[k / W * t.line + k % W], POWER_1[p]);
#pragma unroll 1
    for (int y = 0; y < t.size + W - 1; ++y, b += t.line) {
        float second[W + 3];
#pragma unroll
        for (int u = 0; u < W + 3; ++u) second[u] = u <= last ? raised<float>(b[u], POWER_2[p]) : 0.0f;
#pragma unroll
        for (int k = 4 * W - 1; k >= 0; --k) {
            float sum = sums[k / 4][k % 4];
#pragma unroll
            for (int u = 0; u < W; ++u) sum = fmaf(first[k / 4][u], second[u + k % 4], sum);
            sums[k / 4 + 1][k % 4] = sum;
        }
        if (y >= W - 1)
            *(float4*)(out + (y - W + 1) * t.pitch()) = make_float4(sums[W][0], sums[W][1], sums[W][2], sums[W][3]);
    }
}

// sums[product][block][displacement]; a thread has one block and four columns of displacements.
template <class T>
FUNCTION void sum_blocks(const Tile& t, const float* a, const float* b, const unsigned char* needed, T* sums)
{
    const int groups = t.pitch() / 4, k = own_item() / groups, ox = own_item() % groups * 4, p = blockIdx.y;
    const int across = t.blocks(t.columns), blocks = t.blocks(t.rows) * across, last = t.size + t.block - 2 - ox;
    if (k >= blocks || p >= needed[k]) return;
    const int y = t.origin + t.top * t.step + k / across * t.block;
    const int x = t.origin + t.left * t.step + k % across * t.block;
    a += y * t.line + x;
    b += (y + t.corner_y) * t.line + x + t.corner_x + ox;
    T* out = sums + ((size_t)p * blocks + k) * t.size * t.pitch() + ox;
    if (sizeof(T) == 4 && t.block == 8) return in_registers<8>(t, a, b, last, p, (float*)out);
    if (sizeof(T) == 4 && t.block == 4) return in_registers<4>(t, a, b, last, p, (float*)out);
    for (int oy = 0; oy < t.size; ++oy)
#pragma unroll 1
        for (int n = 0; n < 4 && ox + n < t.size; ++n) {
            T sum = 0;
            for (int v = 0; v < t.block; ++v)
#pragma unroll 1
                for (int u = 0; u < t.block; ++u)
                    sum = multiply_add(
                        raised<T>(a[v * t.line + u], POWER_1[p]), raised<T>(b[(oy + v) * t.line + n + u], POWER_2[p]),
                        sum);
            out[oy * t.pitch() + n] = sum;
        }
}

KERNEL block_sums(TILE_ARGUMENTS, const float* a, const float* b, const unsigned char* needed, float* sums)
{
    sum_blocks(TILE, a, b, needed, sums);
}

KERNEL block_sums_precise(TILE_ARGUMENTS, const float* a, const float* b, const unsigned char* needed, double* sums)
{
    sum_blocks(TILE, a, b, needed, sums);
}

// Product p over the count x count blocks of a chip, at one displacement.
template <class T> FUNCTION T chip_sum(const Tile& t, const T* sums, int p, int count)
{
    const size_t depth = t.size * t.pitch(), row = t.blocks(t.columns) * depth;
    sums += p * t.blocks(t.rows) * row;
    T sum = 0;
#pragma unroll 1
    for (int v = 0; v < count; ++v, sums += row) {
        T along = 0;
#pragma unroll 4
        for (int u = 0; u < count; ++u) along += sums[u * depth];
        sum += along;
    }
    return sum;
}

// n ab - a b; what rounding takes from the second product is given back, as the two may almost cancel.
template <class T> FUNCTION T centre_product(T n, T ab, T a, T b)
{
    return multiply_add(n, ab, -a * b) - multiply_add(a, b, -a * b);
}

template <class T> FUNCTION float masked_correlation(const Tile& t, const T* sums, int count, int least)
{
    const T n = chip_sum(t, sums, 3, count), rounding = (T)(sizeof(T) == 4 ? 1e-6 : 1e-12);
    if (n < least) return NOTHING;
    const T b = chip_sum(t, sums, 1, count), bb = chip_sum(t, sums, 2, count);
    const T a = chip_sum(t, sums, 4, count), aa = chip_sum(t, sums, 5, count);
    const float spread_a = centre_product(n, aa, a, a), spread_b = centre_product(n, bb, b, b);
    if (!(spread_a > rounding * n * aa && spread_b > rounding * n * bb)) return 0.0f;
    return (float)centre_product(n, chip_sum(t, sums, 0, count), a, b) / (sqrtf(spread_a) * sqrtf(spread_b));
}

#define SURFACE_ARGUMENTS                                                                                            \
    const float2 *table_1, const float2 *table_2, const unsigned char *kind, const int *asked, int m, int width,     \
        int least, int pair, float2 *surfaces

// surfaces[point][displacement of its own window] = (sum of correlations, number of pairs); a thread for each.
template <class T> FUNCTION void add_surfaces(const Tile& t, const T* sums, SURFACE_ARGUMENTS)
{
    const int k = own_item(), side = 2 * t.limit + 1, point = k / (side * side), cells = t.ny * t.nx;
    if (point >= t.rows * t.columns) return;
    const int cell = t.cell(point), of_cell = kind[m * cells + cell];
    float r = NOTHING;
    if (of_cell != EMPTY) {
        const int dy = asked[cell] - t.limit + k / side % side;
        const int dx = asked[cells + cell] - t.limit + k % side;
        const int inset = (t.chip - width) / 2;
        const int y = point / t.columns * t.step + inset, x = point % t.columns * t.step + inset;
        const size_t block = y / t.block * t.blocks(t.columns) + x / t.block;
        sums += (block * t.size + dy - t.corner_y) * t.pitch() + dx - t.corner_x;
        if (of_cell == CLEAN) {
            const int pixel = (t.origin + t.top * t.step + y) * t.line + t.origin + t.left * t.step + x;
            const float2 a = table_1[pixel], b = table_2[pixel + dy * t.line + dx];
            r = ((float)chip_sum(t, sums, 0, width / t.block) - a.x * b.x) * (a.y * b.y);
        } else {
            r = masked_correlation(t, sums, width / t.block, least);
        }
    }
    const float2 before = pair ? surfaces[k] : make_float2(0.0f, 0.0f);
    surfaces[k] = r > SOMETHING ? make_float2(before.x + r, before.y + 1.0f) : before;
}

KERNEL correlate(TILE_ARGUMENTS, const float* sums, SURFACE_ARGUMENTS)
{
    add_surfaces(TILE, sums, table_1, table_2, kind, asked, m, width, least, pair, surfaces);
}

KERNEL correlate_precise(TILE_ARGUMENTS, const double* sums, SURFACE_ARGUMENTS)
{
    add_surfaces(TILE, sums, table_1, table_2, kind, asked, m, width, least, pair, surfaces);
}

// A displacement has a mean where half of the pairs that say anything of its point have a value.
FUNCTION float mean_of(float2 sum, float most)
{
    return sum.y < 0.5f * most ? NOTHING : most > 1 ? sum.x / sum.y : sum.x;
}

// A warp for each point: out[m] = displacement, quality and flag of that chip size, as _judge.judged has them.
KERNEL peaks(
    TILE_ARGUMENTS, const float2* surfaces, const int* asked, int m, float min_correlation, float max_peak_ratio,
    float* out)
{
    const int lane = threadIdx.x, side = 2 * limit + 1, n = side * side, cells = ny * nx, cell = TILE.cell(blockIdx.x);
    if (asked[(2 + m) * cells + cell] == EMPTY) return;
    const float2* surface = surfaces + (size_t)blockIdx.x * n;
    float most = 1.0f, best = NOTHING, second = NOTHING, magnitude = 0.0f, count = 0.0f;
    for (int d = lane; d < n; d += WARP) most = fmaxf(most, surface[d].y);
    most = largest(most);
    // 1. The highest value, of equal ones the first; the highest outside of the 5 x 5 round it.
    int place = 0;
    for (int d = lane; d < n; d += WARP) {
        const float r = mean_of(surface[d], most);
        if (r > SOMETHING) magnitude += fabsf(r), count += 1.0f;
        if (r > best) best = r, place = d;
    }
    const float corr = largest(best);
    const int peak = (int)-largest(best == corr ? -place : -n), py = peak / side, px = peak % side;
    for (int d = lane; d < n; d += WARP)
        if (max(abs(d / side - py), abs(d % side - px)) > 2) second = fmaxf(second, mean_of(surface[d], most));
    second = largest(second), count = total(count), magnitude = total(magnitude);
    // 2. The quadric through the logarithms, a lane for each of the nine.
    bool rim = min(py, px) == 0 || max(py, px) == side - 1;
    const int j = lane / 3 - 1, i = lane % 3 - 1;
    const float r = lane < 9 && !rim ? mean_of(surface[peak + j * side + i], most) : corr;
    const float level = logf(fmaxf(r, 0.1f) / fmaxf(corr, 0.1f));
    rim |= total(r > SOMETHING ? 0.0f : 1.0f) > 0.0f;
    const float gx = total(i * level) / 6, gy = total(j * level) / 6, hxy = total(i * j * level) / 4;
    const float hxx = total((i * i - 2.0f / 3) * level), hyy = total((j * j - 2.0f / 3) * level);
    if (lane > 0) return;
    const float det = hxx * hyy - hxy * hxy, dy = (hxy * gx - hxx * gy) / det, dx = (hxy * gy - hyy * gx) / det;
    const bool refined = !rim && hxx < 0.0f && det > 0.0f && fabsf(dy) <= 1.0f && fabsf(dx) <= 1.0f;
    // 3. The flags.
    const float ratio = corr > 0.0f ? fmaxf(second, 0.0f) / corr : 1.0f;
    int flag = count < MIN_SEARCHED * n ? NO_DATA : magnitude <= 0.0f ? FLAT : 0;
    const bool matched = !flag;
    if (matched) {
        flag |= (corr < min_correlation ? LOW_CORRELATION : 0) | (ratio > max_peak_ratio ? AMBIGUOUS : 0);
        flag |= rim ? RIM : refined ? 0 : NOT_REFINED;
    }
    const bool valid = !(flag & ~NOT_REFINED);
    out += (size_t)m * JUDGED * cells + cell;
    out[DY * cells] = valid ? asked[cell] - limit + py + (refined ? dy : 0.0f) : UNKNOWN;
    out[DX * cells] = valid ? asked[cells + cell] - limit + px + (refined ? dx : 0.0f) : UNKNOWN;
    out[CORR * cells] = matched ? corr : UNKNOWN;
    out[SNR * cells] = matched ? corr * count / magnitude : UNKNOWN;
    out[PEAK_RATIO * cells] = matched ? ratio : UNKNOWN;
    out[FLAG * cells] = flag;
}
