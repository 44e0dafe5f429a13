// The refinement of _refinement/refine.py: a warp for each cell of each layer. The warps of a thread block take
// neighbouring cells, whose pixels they then share in the cache.

// Where the answers of a cell go, and what is asked for.
struct Answer {
    float* out;
    size_t pitch;
    int step, mode;

    FUNCTION float get(int plane) const { return out[plane * pitch]; }
    FUNCTION void set(int plane, float value) const
    {
        if (lane() == 0) out[plane * pitch] = value;
    }
};

template <bool MASKED_CHIP>
FUNCTION void register_from(Chip<MASKED_CHIP> chip, const Warp& start, Cell& cell, const Answer& answer)
{
    // 1. Gauss-Newton. Steps shrink by one factor from each to the next: each goes as far as all that would follow.
    Warp w = start;
    Products sums;
    Step step = {};
    float longer = 1.0f;
#pragma unroll 1
    for (int k = 0; k < ITERATIONS; ++k) {
        if (!chip.fits(w)) return;
        if (k == 0 || (MASKED_CHIP && (down(w.dy) != down(chip.weighed.dy) || down(w.dx) != down(chip.weighed.dx))))
            chip.cut(w);
        if (chip.about.pixels < fmaxf(MIN_PIXELS, MIN_SHARE * chip.width * chip.width)) return;
        const float2 before = step.by;
        sums = chip.template sample<false>(w), step = chip.step(sums);
        if (k > 0) {
            const float along = step.by.y * before.y + step.by.x * before.x;
            const float shrunk = along / (before.y * before.y + before.x * before.x);
            longer = fminf(fmaxf(longer / fmaxf(1 - shrunk, 0.1f), SHORTEST), LONGEST);
        }
        const float py = longer * step.by.y, px = longer * step.by.x;
        w.dy -= py, w.dx -= px;
        if (!w.holds(step.corr, start)) return;
        if (py * py + px * px < (k > 0 ? FORESEEN : TOLERANCE)) break;
    }
    // 2. What strain would add.
    float along_y[4] = {}, along_x[4] = {}, change[4];
    EACH_PIXEL(chip) {
        const Pixel p = chip.pixel(j, i);
        chip.by_strain(p, j, i, change);
#pragma unroll
        for (int k = 0; k < 4; ++k)
            along_y[k] = fmaf(p.gy, change[k], along_y[k]), along_x[k] = fmaf(p.gx, change[k], along_x[k]);
    }
#pragma unroll
    for (int k = 0; k < 4; ++k) {
        const float y = total(along_y[k]), x = total(along_x[k]);
        const float2 lever = chip.solve_shift(y, x);
        if (lane() == 0) cell.lever[k][0] = lever.y, cell.lever[k][1] = lever.x;
    }
    answer.set(DY, w.dy), answer.set(DX, w.dx), answer.set(CORR, fminf(step.corr, 1.0f)), answer.set(FLAG, 0.0f);
    if (lane() == 0)
        cell.registered = 1, cell.dy = w.dy, cell.dx = w.dx, cell.about = chip.about, cell.seen[0] = UNKNOWN;
    // 3. The residual; other chips are looked at again in any case.
    if (!MASKED_CHIP && chip.width < CURVED) chip.residual(sums, step.by), chip.sum_residual(cell.seen);
}

FUNCTION void register_chip(const Place& place, Cell& cell, const Answer& answer)
{
    const Warp start = {answer.get(DY), answer.get(DX), {}};
    if (start.dy != start.dy) return;
    if (place.sees_mask(start)) register_from(Chip<true>(place), start, cell, answer);
    else register_from(Chip<false>(place), start, cell, answer);
}

// What the field around a chip adds to the variance of dy (c = 0) or dx, and the error with it; see _refine._left.
FUNCTION float error_of(const Cell& cell, int c, float variance, bool curved, int width, int step)
{
    if (cell.bend[0] == cell.bend[0]) {
        const float distance = space_of(width, step) * step, area = distance * distance;
        const float mean = (width * width - 1) / 24.0f, laplacian = cell.bend[3 - 3 * c] + cell.bend[5 - 3 * c];
        const float off = curved ? cell.near[c] : cell.off[c];
        variance += curved ? (NOISIER - 1) * variance + fmaxf(off - SHARED * variance, 0.0f)
                           : mean * mean * fmaxf(laplacian * laplacian - WAVY / (area * area) * off, 0.0f);
        for (int k = 0; k < 4; ++k) variance += SLOPE / area * cell.lever[k][c] * cell.lever[k][c] * off;
    }
    return sqrtf(variance + FLOOR * FLOOR);
}

// Register a chip sheared, in so many rounds, and leave the residual; `shift` is what its strain has added.
template <bool MASKED_CHIP>
FUNCTION void with_given_strain(Chip<MASKED_CHIP>& chip, Warp& w, float2 shift, int rounds, const Answer& answer)
{
    const float straight[6] = {};
    const Warp alone = w;
    chip.cut(w);
    if (MASKED_CHIP) shift = chip.shift_of(w.e, straight);
    w.dy -= shift.y, w.dx -= shift.x;
    const Warp start = w;
#pragma unroll 1
    for (int k = 0; k < rounds && chip.fits(w); ++k) {
        const Products sums = chip.template sample<true>(w);
        const Step step = chip.step(sums);
        w.go_back(step.by.y, step.by.x);
        if (!w.holds(step.corr, start)) break;
        if (step.by.y * step.by.y + step.by.x * step.by.x < TOLERANCE || k == rounds - 1) {
            answer.set(CORR, fminf(step.corr, 1.0f));
            return chip.residual(sums, step.by);
        }
    }
    w = start;
    chip.residual(chip.template sample<false>(alone), make_float2(0.0f, 0.0f)), chip.deform(w.e, straight, shift);
}

// Take strain and curvature out of a chip, and give its error: with a strain of its OWN, or with its neighbours'.
// `known` says whether `w` has theirs.
template <bool OWN, bool MASKED_CHIP>
FUNCTION void correct_from(Chip<MASKED_CHIP> chip, Warp w, bool known, Cell& cell, const Answer& answer)
{
    const Warp alone = {cell.dy, cell.dx, {}};
    Warp left = alone;
    const bool curved = known && chip.width >= CURVED && cell.bend[0] == cell.bend[0];
    const bool seen = cell.seen[0] == cell.seen[0];
    // 1. The chip again, unless it is hardly sheared.
    float2 growth = make_float2(1.0f, 1.0f), followed = make_float2(0.0f, 0.0f);
    bool again = true;
    if (OWN) {
        float corr = 0.0f;
        w = alone, chip.cut(w), growth = fit_affine(chip, w, corr);
        if (!(growth.y > 0)) return;
        answer.set(CORR, fminf(corr, 1.0f));
    } else {
        float2 shift = followed;
#pragma unroll
        for (int k = 0; k < 4; ++k) shift.y += w.e[k] * cell.lever[k][0], shift.x += w.e[k] * cell.lever[k][1];
        const bool sheared = fmaxf(w.stretch_y(chip.width), w.stretch_x(chip.width)) > SHEAR;
        const int rounds = known && answer.mode == FIXED ? 2 : sheared;
        again = MASKED_CHIP || rounds > 0 || !seen;
        if (again) with_given_strain(chip, w, shift, rounds, answer);
        else chip.about = cell.about, left = w, followed = shift, w.dy -= shift.y, w.dx -= shift.x;
    }
    if (curved) {
        const float2 shift = chip.shift_of(alone.e, cell.bend);
        chip.deform(alone.e, cell.bend, shift), w.dy -= shift.y, w.dx -= shift.x;
    }
    answer.set(DY, w.dy), answer.set(DX, w.dx);
#pragma unroll
    for (int k = 0; k < 4; ++k) answer.set(DXDX + k, OWN || known ? w.e[k] : UNKNOWN);
    // 2. Its error.
    if (again) chip.sum_residual(cell.seen);
    const float2 variance = variances(chip, cell.seen, left.e, followed);
    answer.set(DY_ERROR, error_of(cell, 0, variance.y * growth.y, curved, chip.width, answer.step));
    answer.set(DX_ERROR, error_of(cell, 1, variance.x * growth.x, curved, chip.width, answer.step));
    if (lane() == 0) cell.registered = 2;
}

template <bool OWN> FUNCTION void correct_chip(const Place& place, Cell& cell, const Answer& answer)
{
    if (cell.registered != 1) return;
    // If its neighbours say nothing, a chip must find its strain itself.
    Warp w = {cell.dy, cell.dx, {cell.e[0], cell.e[1], cell.e[2], cell.e[3]}};
    const bool known = w.mild(place.width);
    if (OWN && ((known && answer.mode != AFFINE) || place.width < SMALLEST)) return;
    if (!known) w = Warp{cell.dy, cell.dx, {}};
    if (!place.fits(w)) return;
    if (place.sees_mask(w)) correct_from<OWN>(Chip<true>(place), w, known, cell, answer);
    else correct_from<OWN>(Chip<false>(place), w, known, cell, answer);
}

// A kernel that does `work` for the cells within the margin. A warp has `room` floats for its plane: in shared memory,
// or in `apart` if the chips are too large for that.
#define REFINE_KERNEL(name, work, blocks)                                                                            \
    KERNEL_OF_WARPS(blocks) name(                                                                                    \
        LAYOUT_ARGUMENTS, const float* images, const float2* gradients, const float* coefficients,                   \
        const int* counts, const unsigned char* usable, const int* pairs, int layers, int mode, int room,            \
        int is_apart, float* apart, float* out, float* kept, int margin)                                             \
    {                                                                                                                \
        const Layout g = LAYOUT;                                                                                     \
        const Scenes all = {images, gradients, coefficients, counts, usable};                                        \
        const int first = blockIdx.x * warps() + own_warp(), rows = ny - 2 * margin, columns = nx - 2 * margin;      \
        float* plane = is_apart ? apart + (size_t)first * room : memory + own_warp() * room;                         \
        for (int item = first; item < layers * rows * columns; item += gridDim.x * warps()) {                        \
            const int layer = item / (rows * columns), i = margin + item / columns % rows;                           \
            const int j = margin + item % columns, at = (layer * ny + i) * nx + j;                                   \
            const Answer answer = {out + at, (size_t)layers * g.cells(), step, mode};                                \
            const int width = (int)answer.get(CHIP), y = g.first_pixel(i, width), x = g.first_pixel(j, width);       \
            const Place place = {g, all, pairs[2 * layer], pairs[2 * layer + 1], y, x, width, plane};                \
            work(place, ((Cell*)kept)[at], answer);                                                                  \
        }                                                                                                            \
    }

REFINE_KERNEL(register_chips, register_chip, 2)
REFINE_KERNEL(own_strain, correct_chip<true>, 1)
REFINE_KERNEL(given_strain, correct_chip<false>, 2)
