// The refinement of _refinement/refine.py. A thread block is one warp, and goes through cells within the margin,
// one at a time.
//
// Chips whose plane fits no shared memory have it in `apart`, `room` floats for each thread block; else `room` is 0.

#define REFINE_ARGUMENTS                                                                                             \
    const float4 *first, const float *second, const int *unusable_1, const int *unusable_2, int height, int line,    \
        int origin, int step, int widest, int ny, int nx, float *apart, int room, int mode, float *out, float *kept, \
        int margin

#define EACH_CHIP(work)                                                                                              \
    for (int at = blockIdx.x; at < ny * nx; at += gridDim.x) {                                                       \
        const int i = at / nx, j = at % nx, width = (int)out[CHIP * ny * nx + at];                                   \
        if (min(i, j) < margin || i >= ny - margin || j >= nx - margin) continue;                                    \
        const int corner = origin + (widest - width) / 2;                                                            \
        Chip chip = {first, second, unusable_1, unusable_2, height, line, corner + i * step, corner + j * step,      \
                     width, room ? apart + (size_t)blockIdx.x * room : memory};                                      \
        work(chip, ((Cell*)kept)[at], Answer{out + at, ny * nx, step, mode});                                        \
    }

// Where the answers of a cell go, and what is asked for.
struct Answer {
    float* out;
    int cells, step, mode;

    FUNCTION float get(int plane) const { return out[plane * cells]; }
    FUNCTION void set(int plane, float value) const
    {
        if (threadIdx.x == 0) out[plane * cells] = value;
    }
};

FUNCTION void register_chip(Chip& chip, Cell& cell, const Answer& answer)
{
    const Warp start = {answer.get(DY), answer.get(DX), {}};
    if (start.dy != start.dy) return;
    chip.masked = chip.sees_mask(start), chip.clear();
    // 1. Gauss-Newton. Steps shrink by one factor from each to the next: each goes as far as all that would follow.
    Warp w = start;
    Products sums;
    Step step = {};
    float longer = 1.0f;
#pragma unroll 1
    for (int k = 0; k < ITERATIONS; ++k) {
        if (!chip.fits(w)) return;
        if (k == 0 || (chip.masked && (down(w.dy) != down(chip.weighed.dy) || down(w.dx) != down(chip.weighed.dx))))
            chip.cut(w);
        if (chip.about.pixels < fmaxf(MIN_PIXELS, MIN_SHARE * chip.width * chip.width)) return;
        const float2 before = step.by;
        sums = chip.sample<false>(w), step = chip.step(sums);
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
        if (threadIdx.x == 0) cell.lever[k][0] = lever.y, cell.lever[k][1] = lever.x;
    }
    answer.set(DY, w.dy), answer.set(DX, w.dx), answer.set(CORR, fminf(step.corr, 1.0f)), answer.set(FLAG, 0.0f);
    if (threadIdx.x == 0)
        cell.registered = 1, cell.dy = w.dy, cell.dx = w.dx, cell.about = chip.about, cell.seen[0] = UNKNOWN;
    // 3. The residual; other chips are looked at again in any case.
    if (!chip.masked && chip.width < CURVED) chip.residual(sums, step.by), chip.sum_residual(cell.seen);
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
FUNCTION void with_given_strain(Chip& chip, Warp& w, float2 shift, int rounds, const Answer& answer)
{
    const float straight[6] = {};
    const Warp alone = w;
    chip.cut(w);
    if (chip.masked) shift = chip.shift_of(w.e, straight);
    w.dy -= shift.y, w.dx -= shift.x;
    const Warp start = w;
#pragma unroll 1
    for (int k = 0; k < rounds && chip.fits(w); ++k) {
        const Products sums = chip.sample<true>(w);
        const Step step = chip.step(sums);
        w.go_back(step.by.y, step.by.x);
        if (!w.holds(step.corr, start)) break;
        if (step.by.y * step.by.y + step.by.x * step.by.x < TOLERANCE || k == rounds - 1) {
            answer.set(CORR, fminf(step.corr, 1.0f));
            return chip.residual(sums, step.by);
        }
    }
    w = start;
    chip.residual(chip.sample<false>(alone), make_float2(0.0f, 0.0f)), chip.deform(w.e, straight, shift);
}

// Take strain and curvature out of a chip, and give its error: with a strain of its OWN, or with its neighbours'.
template <bool OWN> FUNCTION void correct_chip(Chip& chip, Cell& cell, const Answer& answer)
{
    if (cell.registered != 1) return;
    // 1. What the neighbours say. Alone, a chip must find its strain itself.
    const Warp alone = {cell.dy, cell.dx, {}};
    Warp w = {cell.dy, cell.dx, {cell.e[0], cell.e[1], cell.e[2], cell.e[3]}}, left = alone;
    const bool known = w.mild(chip.width), curved = known && chip.width >= CURVED && cell.bend[0] == cell.bend[0];
    if (OWN && ((known && answer.mode != AFFINE) || chip.width < SMALLEST)) return;
    if (!known) w = alone;
    const bool seen = cell.seen[0] == cell.seen[0];
    chip.masked = chip.sees_mask(w), chip.clear();
    if (!chip.fits(w)) return;
    // 2. The chip again, unless it is hardly sheared.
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
        again = chip.masked || rounds > 0 || !seen;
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
    // 3. Its error.
    if (again) chip.sum_residual(cell.seen);
    const float2 variance = variances(chip, cell.seen, left.e, followed);
    answer.set(DY_ERROR, error_of(cell, 0, variance.y * growth.y, curved, chip.width, answer.step));
    answer.set(DX_ERROR, error_of(cell, 1, variance.x * growth.x, curved, chip.width, answer.step));
    if (threadIdx.x == 0) cell.registered = 2;
}

KERNEL register_chips(REFINE_ARGUMENTS) { EACH_CHIP(register_chip) }
KERNEL own_strain(REFINE_ARGUMENTS) { EACH_CHIP(correct_chip<true>) }
KERNEL given_strain(REFINE_ARGUMENTS) { EACH_CHIP(correct_chip<false>) }
