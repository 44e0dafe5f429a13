// The search of whole pixels, with the formulas of _correlation/peaks.py, for all layers in one launch.
//
// A thread block takes one tile after the other. Its threads make the sums of the tile's blocks, and then each warp
// takes a chip: its surface of correlations, and its peak. Sums and surfaces lie in memory of that thread block, so the
// memory does not grow with the number of pairs.

// One pass over one layer.
struct Request {
    const short* asked;  // the centre of each cell's window (y, x), then the simplest class that each size may have
    const int* pairs;    // the two scenes of each pair
    float* judged;       // the answers for each size
};

// What all tiles share, and the memory of this thread block.
template <class T> struct Search {
    Layout g;
    int limit;  // half the width of a cell's own window
    int stack;  // pairs in a layer
    int scenes, block;
    float min_correlation, max_peak_ratio;
    const Size* chips;
    const float* images;
    const int* counts;
    const float2* tables;
    Four<T>* sums;
    float2* surfaces;       // (sum of correlations, number of pairs) at each displacement of a cell's own window
    unsigned char* kinds;   // the class of each chip of the tile
    unsigned char* needed;  // how many of the sums each block must have

    FUNCTION int side() const { return 2 * limit + 1; }
    FUNCTION int blocks(int cells) const { return ((cells - 1) * g.step + g.chip) / block; }
    FUNCTION int cell(const Tile& t, int point) const
    {
        return (t.top + point / t.columns) * g.nx + t.left + point % t.columns;
    }
    FUNCTION int simplest(const Request& r, int m, int cell) const { return r.asked[(2 + m) * g.cells() + cell]; }

    // The tile of up to n x n cells from (top, left) on. If none of them is wanted, it has no displacements.
    FUNCTION Tile cut_tile(const Request& r, int top, int left, int n) const
    {
        Tile t = {top, left, max(0, min(n, g.ny - top)), max(0, min(n, g.nx - left))};
        float low_y = 1e6f, low_x = 1e6f, high_y = -1e6f, high_x = -1e6f;
        for (int k = lane(); k < t.rows * t.columns * g.sizes; k += WARP) {
            const int at = cell(t, k / g.sizes);
            if (simplest(r, k % g.sizes, at) == EMPTY) continue;
            const float y = r.asked[at], x = r.asked[g.cells() + at];
            low_y = fminf(low_y, y), high_y = fmaxf(high_y, y);
            low_x = fminf(low_x, x), high_x = fmaxf(high_x, x);
        }
        t.corner_y = (int)-largest(-low_y) - limit, t.size_y = (int)largest(high_y) + limit + 1 - t.corner_y;
        t.corner_x = (int)-largest(-low_x) - limit, t.size_x = (int)largest(high_x) + limit + 1 - t.corner_x;
        t.block = block, t.down = blocks(t.rows), t.across = blocks(t.columns);
        return t;
    }

    // The class of a chip, from its own pixels and those of its search window.
    FUNCTION int classify(const Request& r, const int* pair, int at, int m) const
    {
        if (simplest(r, m, at) == EMPTY) return EMPTY;
        const int width = chips[m].width, window = width + 2 * limit;
        const int y = g.first_pixel(at / g.nx, width) + r.asked[at] - limit;
        const int x = g.first_pixel(at % g.nx, width) + r.asked[g.cells() + at] - limit;
        const float share = g.valid_share(counts, pair[0], at, width);
        const bool masked = share < 1 || g.masked_in(counts, pair[1], y, y + window, x, x + window);
        return share < MIN_VALID ? EMPTY : masked ? MASKED : simplest(r, m, at);
    }

    // How many of the sums block k must have, by the chips that it lies in.
    FUNCTION int count_sums(const Tile& t, int k) const
    {
        const int y = k / t.across * block, x = k % t.across * block;
        int most = 0;
        for (int i = min(y / g.step, t.rows - 1); i >= 0 && i * g.step + g.chip > y; --i)
            for (int j = min(x / g.step, t.columns - 1); j >= 0 && j * g.step + g.chip > x; --j)
                for (int m = 0; m < g.sizes; ++m) {
                    const int kind = kinds[(i * t.columns + j) * g.sizes + m];
                    most = max(most, kind == MASKED ? PRODUCTS : kind == CLEAN ? 1 : 0);
                }
        return most;
    }

    // Add the correlations of pair k to the surface of one chip; a lane takes four displacements at a time.
    FUNCTION void add_surface(const Request& r, const Tile& t, int k, int point, int m, float2* surface) const
    {
        const int at = cell(t, point), kind = kinds[point * g.sizes + m], width = chips[m].width;
        const int dy = r.asked[at] - limit, dx = r.asked[g.cells() + at] - limit;
        const int y = g.first_pixel(at / g.nx, width), x = g.first_pixel(at % g.nx, width);
        const int first_block =
            (y - g.first_pixel(t.top, g.chip)) / block * t.across + (x - g.first_pixel(t.left, g.chip)) / block;
        const int skipped = (dx - t.corner_x) % 4, groups = (skipped + side() + 3) / 4, count = width / block;
        const Four<T>* own = sums + first_block * t.depth() + (dy - t.corner_y) * t.groups() + (dx - t.corner_x) / 4;
        const float2* table = tables + g.start(m * scenes) + y * g.line + x;
        const float2 a = __ldg(table + g.start(r.pairs[2 * k]));
        table += g.start(r.pairs[2 * k + 1]) + dy * g.line + dx;
        for (int item = lane(); item < side() * groups; item += WARP) {
            const int v = item / groups, group = item % groups, u = 4 * group - skipped;
            Four<float> found = {{NOTHING, NOTHING, NOTHING, NOTHING}};
            if (kind == MASKED) found = masked_correlations(t, own + v * t.groups() + group, count, chips[m].least);
            if (kind == CLEAN) {
                const Four<T> products = chip_sum(t, own + v * t.groups() + group, 0, count);
#pragma unroll
                for (int n = 0; n < 4; ++n) {
                    const float2 b = __ldg(table + v * g.line + max(0, min(u + n, side() - 1)));
                    found.at[n] = ((float)products.at[n] - a.x * b.x) * (a.y * b.y);
                }
            }
#pragma unroll
            for (int n = 0; n < 4; ++n) {
                if (u + n < 0 || u + n >= side()) continue;
                float2& sum = surface[v * side() + u + n];
                const float2 before = k ? sum : make_float2(0.0f, 0.0f);
                sum = found.at[n] > SOMETHING ? make_float2(before.x + found.at[n], before.y + 1.0f) : before;
            }
        }
    }

    // A displacement has a mean where half of the pairs that say anything of its point have a value.
    static FUNCTION float mean_of(float2 sum, float most)
    {
        return sum.y < 0.5f * most ? NOTHING : most > 1 ? sum.x / sum.y : sum.x;
    }

    // The displacement, quality and flag of one chip, as `flag_peaks` has them.
    FUNCTION void judge_peak(const Request& r, int at, int m, const float2* surface) const
    {
        const int n = side() * side(), cells = g.cells();
        float most = 1.0f, best = NOTHING, second = NOTHING, magnitude = 0.0f, count = 0.0f;
        if (stack > 1) {
            for (int d = lane(); d < n; d += WARP) most = fmaxf(most, surface[d].y);
            most = largest(most);
        }
        // 1. The highest value, of equal ones the first; the highest outside of the 5 x 5 round it.
        int place = 0;
        for (int d = lane(); d < n; d += WARP) {
            const float value = mean_of(surface[d], most);
            if (value > SOMETHING) magnitude += fabsf(value), count += 1.0f;
            if (value > best) best = value, place = d;
        }
        const float corr = largest(best);
        const int peak = (int)-largest(best == corr ? -place : -n), py = peak / side(), px = peak % side();
        for (int d = lane(); d < n; d += WARP) {
            const float value = mean_of(surface[d], most);
            if (max(abs(d / side() - py), abs(d % side() - px)) > 2) second = fmaxf(second, value);
        }
        second = largest(second), count = total(count), magnitude = total(magnitude);
        // 2. The quadric through the logarithms, a lane for each of the nine.
        bool rim = min(py, px) == 0 || max(py, px) == side() - 1;
        const int j = lane() / 3 - 1, i = lane() % 3 - 1;
        const float near = lane() < 9 && !rim ? mean_of(surface[peak + j * side() + i], most) : corr;
        const float level = logf(fmaxf(near, 0.1f) / fmaxf(corr, 0.1f));
        rim |= total(near > SOMETHING ? 0.0f : 1.0f) > 0.0f;
        const float gx = total(i * level) / 6, gy = total(j * level) / 6, hxy = total(i * j * level) / 4;
        const float hxx = total((i * i - 2.0f / 3) * level), hyy = total((j * j - 2.0f / 3) * level);
        if (lane() > 0) return;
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
        float* out = r.judged + (size_t)m * JUDGED * cells + at;
        out[DY * cells] = valid ? r.asked[at] - limit + py + (refined ? dy : 0.0f) : UNKNOWN;
        out[DX * cells] = valid ? r.asked[cells + at] - limit + px + (refined ? dx : 0.0f) : UNKNOWN;
        out[CORR * cells] = matched ? corr : UNKNOWN;
        out[SNR * cells] = matched ? corr * count / magnitude : UNKNOWN;
        out[PEAK_RATIO * cells] = matched ? ratio : UNKNOWN;
        out[FLAG * cells] = flag;
    }

    FUNCTION void search_tile(const Request& r, const Tile& t) const
    {
        const int tile_chips = t.rows * t.columns * g.sizes;
        for (int k = 0; k < stack; ++k) {
            const int* pair = r.pairs + 2 * k;
            for (int n = threadIdx.x; n < tile_chips; n += blockDim.x)
                kinds[n] = classify(r, pair, cell(t, n / g.sizes), n % g.sizes);
            __syncthreads();
            for (int n = threadIdx.x; n < t.blocks(); n += blockDim.x) needed[n] = count_sums(t, n);
            __syncthreads();
            sum_blocks(g, t, images + g.start(pair[0]), images + g.start(pair[1]), needed, sums);
            __syncthreads();
            for (int n = own_warp(); n < tile_chips; n += warps()) {
                const int point = n / g.sizes, m = n % g.sizes;
                if (simplest(r, m, cell(t, point)) == EMPTY) continue;
                // Only the surfaces of a stack must last until the next pair.
                float2* surface = surfaces + (size_t)(stack > 1 ? n : own_warp()) * side() * side();
                add_surface(r, t, k, point, m, surface);
                __syncwarp();
                if (k == stack - 1) judge_peak(r, cell(t, point), m, surface);
                __syncwarp();
            }
            __syncthreads();
        }
    }

    // A square of n x n cells, n a power of two. It is cut into quarters until their windows are at most `widest`.
    FUNCTION void search_square(const Request& r, int top, int left, int n, int widest) const
    {
        for (int done = 0, part = n; done < n * n;) {
            // The bits of `done` say in turn which half along x and along y comes next.
            int y = 0, x = 0;
            for (int bit = 1; bit < n; bit *= 2) {
                x += done & bit * bit ? bit : 0;
                y += done & 2 * bit * bit ? bit : 0;
            }
            const Tile t = cut_tile(r, top + y, left + x, part);
            if (max(t.size_y, t.size_x) > widest) {
                part /= 2;
                continue;
            }
            if (t.size_y > 0) search_tile(r, t);
            done += part * part;
            while (part < n && done % (4 * part * part) == 0) part *= 2;
        }
    }
};

// `layers` has the layer of each request. `square` and `widest` are those of `Room` in search.py, by which the last
// three arrays have one part for each thread block.
#define SEARCH_KERNEL(name, T, blocks)                                                                               \
    KERNEL_OF_WARPS(blocks) name(                                                                                    \
        LAYOUT_ARGUMENTS, int limit, int stack, int scenes, int block, float min_correlation, float max_peak_ratio,  \
        const int* chips, const float* images, const int* counts, const float2* tables, const int* pairs,            \
        int requests, const int* layers, const short* asked, float* judged, int square, int widest, int sums_each,   \
        int surfaces_each, int marks_each, T* sums, float2* surfaces, unsigned char* marks)                          \
    {                                                                                                                \
        marks += (size_t)blockIdx.x * marks_each;                                                                    \
        const Search<T> search = {                                                                                   \
            LAYOUT, limit, stack, scenes, block, min_correlation, max_peak_ratio, (const Size*)chips, images,        \
            counts, tables, (Four<T>*)(sums + (size_t)blockIdx.x * sums_each),                                       \
            surfaces + (size_t)blockIdx.x * surfaces_each, marks, marks + square * square * sizes};                  \
        search_squares(search, pairs, requests, layers, asked, judged, square, widest);                              \
    }

template <class T>
FUNCTION void search_squares(
    const Search<T>& search, const int* pairs, int requests, const int* layers, const short* asked, float* judged,
    int square, int widest)
{
    const Layout& g = search.g;
    const int across = (g.nx + square - 1) / square, squares = (g.ny + square - 1) / square * across;
    for (int item = blockIdx.x; item < requests * squares; item += gridDim.x) {
        const size_t request = item / squares, layer = layers[request];
        const Request r = {
            asked + request * (2 + g.sizes) * g.cells(), pairs + layer * 2 * search.stack,
            judged + layer * g.sizes * JUDGED * g.cells()};
        search.search_square(r, item % squares / across * square, item % across * square, square, widest);
    }
}

SEARCH_KERNEL(search, float, 1)
SEARCH_KERNEL(search_precise, double, 1)
