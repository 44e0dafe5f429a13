// One chip in one warp, a lane for each column: the steps of icgn.py, affine.py and sigma.py in _refinement/.
//
// All lanes take the same branches, as they hold the same sums. Only image 2 as sampled, and later the residual, is
// kept in `plane`; the template is read again from the cache. Vectors are float2 with x and y by their names.

// A chip without a mask takes several rows at a time, so that their loads are under way together.
constexpr int ROWS = 4;
#define EACH_COLUMN(chip) _Pragma("unroll 1") for (int i = lane(); i < (chip).width; i += WARP)
#define EACH_ROW(chip) _Pragma("unroll (MASKED_CHIP ? 1 : ROWS)") for (int j = 0; j < (chip).width; ++j)
#define EACH_PIXEL(chip) EACH_COLUMN(chip) EACH_ROW(chip)

struct Template { float pixels, tt, yy, yx, xx, ty, tx, mean_y, mean_x, mean_t; };
struct Products { float s, ss, st, sy, sx; };
struct Pixel { float t, gy, gx, weight; };
struct Step { float2 by; float corr; };

// Displacement relative to the centre at the offsets (y, x).
FUNCTION float2 bent(const float* e, const float* bend, float y, float x)
{
    return make_float2(
        x * (e[0] + 0.5f * bend[0] * x + bend[1] * y) + y * (e[1] + 0.5f * bend[2] * y),
        x * (e[2] + 0.5f * bend[3] * x + bend[4] * y) + y * (e[3] + 0.5f * bend[5] * y));
}

FUNCTION float4 taps(float t)
{
    const float r = 1 - t, tt = t * t, rr = r * r;
    return make_float4(
        rr * (r * (1.0f / 6)), fmaf(tt, fmaf(0.5f, t, -1.0f), 2.0f / 3), fmaf(rr, fmaf(0.5f, r, -1.0f), 2.0f / 3),
        tt * (t * (1.0f / 6)));
}

FUNCTION float blend(float4 w, float a, float b, float c, float d, float less)
{
    return fmaf(w.w, d, fmaf(w.z, c, fmaf(w.y, b, fmaf(w.x, a, -less))));
}

FUNCTION float along(const float* c, float4 w, float level)
{
    return blend(w, __ldg(c), __ldg(c + 1), __ldg(c + 2), __ldg(c + 3), level);
}

FUNCTION int down(float value) { return (int)floorf(value); }

// A displacement and its gradient.
struct Warp {
    float dy, dx, e[4];

    FUNCTION float stretch_y(int width) const { return 0.5f * (width - 1) * (fabsf(e[2]) + fabsf(e[3])); }
    FUNCTION float stretch_x(int width) const { return 0.5f * (width - 1) * (fabsf(e[0]) + fabsf(e[1])); }
    FUNCTION bool mild(int width) const { return stretch_y(width) <= STRETCH && stretch_x(width) <= STRETCH; }
    FUNCTION float2 at(float y, float x) const
    {
        return make_float2(fmaf(e[0], x, fmaf(e[1], y, dx)), fmaf(e[2], x, fmaf(e[3], y, dy)));
    }
    FUNCTION void go_back(float py, float px) { dy -= e[2] * px + (1 + e[3]) * py, dx -= (1 + e[0]) * px + e[1] * py; }
    FUNCTION bool holds(float corr, const Warp& start) const
    {
        return corr >= -1.001f && fabsf(dy - start.dy) <= MOVE && fabsf(dx - start.dx) <= MOVE;
    }
};

// What refinement reads of all scenes.
struct Scenes {
    const float* images;
    const float2* gradients;
    const float* coefficients;
    const int* counts;
    const unsigned char* usable;
};

// Where a chip lies.
struct Place {
    Layout g;
    Scenes all;
    int first, second;  // its scenes
    int y, x, width;
    float* plane;  // rows of `width` with two zeros before and after each, for pixels apart

    FUNCTION float& kept(int j, int i) const { return plane[j * (width + 2) + i + 2]; }
    FUNCTION float offset(int k) const { return k - 0.5f * (width - 1); }

    // The planes of its scenes, from its first pixel on.
    FUNCTION size_t start(int scene) const { return g.start(scene) + y * g.line + x; }
    FUNCTION const float* image() const { return all.images + start(first); }
    FUNCTION const float2* gradients() const { return all.gradients + start(first); }
    FUNCTION const float* coefficients() const { return all.coefficients + start(second); }
    FUNCTION const unsigned char* usable(int scene) const { return all.usable + start(scene); }

    FUNCTION void clear() const
    {
        __syncwarp();
        for (int j = lane(); j <= width; j += WARP) kept(j, -2) = kept(j, -1) = 0.0f;
        __syncwarp();
    }

    // Whether it lies in image 2 with its spline taps, and a pixel to spare for rounding.
    FUNCTION bool fits(const Warp& w) const
    {
        const float ry = w.stretch_y(width), rx = w.stretch_x(width);
        return y + down(w.dy - ry) >= 2 && x + down(w.dx - rx) >= 2 && y + down(w.dy + ry) + width + 3 <= g.height &&
               x + down(w.dx + rx) + width + 3 <= g.line;
    }

    FUNCTION bool sees_mask(const Warp& w) const
    {
        const float ry = w.stretch_y(width) + MOVE, rx = w.stretch_x(width) + MOVE;
        const int top = y - STENCIL, bottom = y + width + STENCIL, left = x - STENCIL, right = x + width + STENCIL;
        return g.masked_in(all.counts, first, top, bottom, left, right) ||
               g.masked_in(
                   all.counts, second, top + down(w.dy - ry), bottom + down(w.dy + ry), left + down(w.dx - rx),
                   right + down(w.dx + rx));
    }
};

FUNCTION int lag_y(int k) { return (k + 3) / 5; }
FUNCTION int lag_x(int k) { return (k + 3) % 5 - 2; }

// A chip that sees no mask has loops of its own, without a branch.
template <bool MASKED_CHIP> struct Chip : Place {
    Warp weighed;  // where the mask of image 2 is read
    Template about;

    FUNCTION explicit Chip(const Place& place) : Place(place), weighed(), about() { clear(); }

    // The template less its means; all 0 where one of the images is masked.
    FUNCTION Pixel pixel(int j, int i) const
    {
        const float value = __ldg(image() + (j * g.line + i));
        const float2 gradient = __ldg(gradients() + (j * g.line + i));
        if (MASKED_CHIP) {
            const float2 d = weighed.at(offset(j), offset(i));
            const bool in_first = __ldg(usable(first) + (j * g.line + i));
            const bool in_second = __ldg(usable(second) + ((j + down(d.y)) * g.line + i + down(d.x)));
            if (!in_first || !in_second) return Pixel{};
        }
        return Pixel{value - about.mean_t, gradient.y - about.mean_y, gradient.x - about.mean_x, 1.0f};
    }

    FUNCTION void cut(const Warp& w)
    {
        Template s = {};
        // A level of the order of the mean comes off first, so that nothing is lost on bright snow.
        weighed = w, about = s, about.mean_t = or_zero(image()[width / 2 * (g.line + 1)]);
        EACH_PIXEL(*this) {
            const Pixel p = pixel(j, i);
            s.pixels += p.weight, s.mean_t += p.t, s.mean_y += p.gy, s.mean_x += p.gx;
        }
        about.pixels = total(s.pixels), about.mean_t += total(s.mean_t) / about.pixels;
        about.mean_y = total(s.mean_y) / about.pixels, about.mean_x = total(s.mean_x) / about.pixels;
        EACH_PIXEL(*this) {
            const Pixel p = pixel(j, i);
            s.tt = fmaf(p.t, p.t, s.tt), s.ty = fmaf(p.t, p.gy, s.ty), s.tx = fmaf(p.t, p.gx, s.tx);
            s.yy = fmaf(p.gy, p.gy, s.yy), s.yx = fmaf(p.gy, p.gx, s.yx), s.xx = fmaf(p.gx, p.gx, s.xx);
        }
        about.tt = total(s.tt), about.ty = total(s.ty), about.tx = total(s.tx);
        about.yy = total(s.yy), about.yx = total(s.yx), about.xx = total(s.xx);
    }

    // Image 2 into the plane. Where the chip is not sheared, the last rows of a column stay in registers.
    template <bool SHEARED> FUNCTION Products sample(const Warp& w) const
    {
        const int oy = down(w.dy), ox = down(w.dx), line = g.line;
        const float* corner = coefficients() + (oy - 1) * line + ox - 1;
        const float level = corner[(width / 2 + 1) * (line + 1)];
        const Warp part = {w.dy - oy, w.dx - ox, {w.e[0], w.e[1], w.e[2], w.e[3]}};
        float4 ty = taps(part.dy), tx = taps(part.dx);
        Products s = {};
        EACH_COLUMN(*this) {
            const float* column = corner + i;
            float a = along(column, tx, level), b = along(column + line, tx, level);
            float c = along(column + 2 * line, tx, level);
#pragma unroll (MASKED_CHIP || SHEARED ? 1 : ROWS)
            for (int j = 0; j < width; ++j) {
                const float* at = column + j * line;
                if (SHEARED) {
                    const float2 d = part.at(offset(j), offset(i));
                    ty = taps(d.y - floorf(d.y)), tx = taps(d.x - floorf(d.x)), at += down(d.y) * line + down(d.x);
                    a = along(at, tx, level), b = along(at + line, tx, level), c = along(at + 2 * line, tx, level);
                }
                const Pixel p = pixel(j, i);
                const float last = along(at + 3 * line, tx, level), value = p.weight * blend(ty, a, b, c, last, 0.0f);
                a = b, b = c, c = last, kept(j, i) = value;
                s.s += value, s.ss = fmaf(value, value, s.ss), s.st = fmaf(value, p.t, s.st);
                s.sy = fmaf(value, p.gy, s.sy), s.sx = fmaf(value, p.gx, s.sx);
            }
        }
        return Products{total(s.s), total(s.ss), total(s.st), total(s.sy), total(s.sx)};
    }

    // The displacement that explains these products of a difference with the gradients.
    FUNCTION float2 solve_shift(float along_y, float along_x) const
    {
        const float inverse = 1 / (about.yy * about.xx - about.yx * about.yx);
        return make_float2(
            (about.yy * along_x - about.yx * along_y) * inverse, (about.xx * along_y - about.yx * along_x) * inverse);
    }

    FUNCTION Step step(const Products& s) const
    {
        const float spread = s.ss - s.s * s.s / about.pixels, scale = sqrtf(about.tt / spread);
        if (!(spread > 1e-6f * s.ss && about.yy * about.xx > about.yx * about.yx && about.tt > 0))
            return Step{make_float2(0.0f, 0.0f), NOTHING};
        return Step{solve_shift(fmaf(scale, s.sy, -about.ty), fmaf(scale, s.sx, -about.tx)), s.st * scale / about.tt};
    }

    // The plane becomes the normalised difference of the chips, less what a displacement explains of it.
    FUNCTION void residual(const Products& s, float2 by) const
    {
        const float mean = s.s / about.pixels, scale = sqrtf(about.tt / (s.ss - s.s * mean));
        EACH_PIXEL(*this) {
            const Pixel p = pixel(j, i);
            kept(j, i) = scale * p.weight * (kept(j, i) - mean) - fmaf(p.gx, by.x, fmaf(p.gy, by.y, p.t));
        }
    }

    // By how much the translation of a deformed chip differs from its centre's, to first order.
    FUNCTION float2 shift_of(const float* e, const float* bend) const
    {
        float along_y = 0.0f, along_x = 0.0f;
        EACH_PIXEL(*this) {
            const Pixel p = pixel(j, i);
            const float2 d = bent(e, bend, offset(j), offset(i));
            const float change = (p.gy + about.mean_y) * d.y + (p.gx + about.mean_x) * d.x;
            along_y = fmaf(p.gy, change, along_y), along_x = fmaf(p.gx, change, along_x);
        }
        along_y = total(along_y), along_x = total(along_x);
        return solve_shift(along_y, along_x);
    }

    // What a unit of each element of the gradient changes of a pixel.
    FUNCTION void by_strain(const Pixel& p, int j, int i, float* out) const
    {
        const float gy = p.weight * (p.gy + about.mean_y), gx = p.weight * (p.gx + about.mean_x);
        out[0] = gx * offset(i), out[1] = gx * offset(j), out[2] = gy * offset(i), out[3] = gy * offset(j);
    }

    // Take out of the residual what a deformation explains, beyond the shift that the chip has followed.
    FUNCTION void deform(const float* e, const float* bend, float2 shift) const
    {
        EACH_PIXEL(*this) {
            const Pixel p = pixel(j, i);
            const float2 d = bent(e, bend, offset(j), offset(i));
            kept(j, i) += p.gy * (d.y - shift.y) + p.gx * (d.x - shift.x);
        }
    }

    // Sums over the residual, written by lane 0: squares, fourth powers, then products of pixels apart. A lane reads
    // five pixels of each row, and multiplies them with its own of that row and of the two above.
    FUNCTION void sum_residual(float* seen) const
    {
        float sums[2 + LAGS] = {};
        __syncwarp();
        EACH_COLUMN(*this) {
            float own[3] = {};
            EACH_ROW(*this) {
                own[2] = own[1], own[1] = own[0], own[0] = kept(j, i);
                const float square = own[0] * own[0];
                sums[0] += square, sums[1] = fmaf(square, square, sums[1]);
#pragma unroll
                for (int k = 0; k < LAGS; ++k) sums[2 + k] = fmaf(own[lag_y(k)], kept(j, i + lag_x(k)), sums[2 + k]);
            }
        }
#pragma unroll
        for (int k = 0; k < 2 + LAGS; ++k) {
            const float sum = total(sums[k]);
            if (lane() == 0) seen[k] = sum;
        }
        __syncwarp();
    }

    // The gradients and the weight of a pixel in or beside the chip. The plane holds the weights of a masked chip. Of
    // a whole one the means come off the sums, not off each pixel, as in `whole_lags` of sigma.py.
    FUNCTION Pixel weigh(int j, int i) const
    {
        const float2 gradient = __ldg(gradients() + (j * g.line + i));
        const float weight = MASKED_CHIP ? kept(j, i) : i >= 0 && i < width;
        const float mean_y = MASKED_CHIP ? about.mean_y : 0.0f, mean_x = MASKED_CHIP ? about.mean_x : 0.0f;
        return Pixel{0.0f, weight * (gradient.y - mean_y), weight * (gradient.x - mean_x), weight};
    }

    // Lane k gets the sums over pixels lag k apart: their number, gradients yy, yx in both orders, xx.
    FUNCTION float4 lagged() const
    {
        if (MASKED_CHIP) {
            EACH_PIXEL(*this) kept(j, i) = pixel(j, i).weight;
            __syncwarp();
        }
        float4 sums[LAGS] = {}, mine = {};
        EACH_COLUMN(*this) {
            Pixel own[3] = {};
#pragma unroll 1
            for (int j = 0; j < width; ++j) {
                own[2] = own[1], own[1] = own[0], own[0] = weigh(j, i);
#pragma unroll
                for (int k = 0; k < LAGS; ++k) {
                    const Pixel p = own[lag_y(k)], other = weigh(j, i + lag_x(k));
                    sums[k] = make_float4(
                        fmaf(p.weight, other.weight, sums[k].x), fmaf(p.gy, other.gy, sums[k].y),
                        fmaf(p.gy, other.gx, fmaf(p.gx, other.gy, sums[k].z)), fmaf(p.gx, other.gx, sums[k].w));
                }
            }
        }
#pragma unroll
        for (int k = 0; k < LAGS; ++k) {
            const float pixels = MASKED_CHIP ? total(sums[k].x) : (width - lag_y(k)) * (width - abs(lag_x(k)));
            const float4 sum = {pixels, total(sums[k].y), total(sums[k].z), total(sums[k].w)};
            if (k == lane()) mine = sum;
        }
        const float my = MASKED_CHIP ? 0.0f : about.mean_y, mx = MASKED_CHIP ? 0.0f : about.mean_x;
        return make_float4(mine.x, mine.y - mine.x * my * my, mine.z - 2 * mine.x * my * mx, mine.w - mine.x * mx * mx);
    }
};

// Variances of a displacement [px²]. `left` is a small gradient that is still in the residual, `shift` what it adds.
template <bool MASKED_CHIP>
FUNCTION float2 variances(const Chip<MASKED_CHIP>& chip, const float* seen, const float* left, float2 shift)
{
    const Template& a = chip.about;
    const int k = lane(), ky = lag_y(k), kx = lag_x(k);
    const float4 lag = chip.lagged();
    // 1. The sums of the residual without that gradient.
    const float way = (chip.width * chip.width - 1) / 12.0f;
    const float yy = way * (left[2] * left[2] + left[3] * left[3]) - shift.y * shift.y;
    const float yx = way * (left[0] * left[2] + left[1] * left[3]) - shift.y * shift.x;
    const float xx = way * (left[0] * left[0] + left[1] * left[1]) - shift.x * shift.x;
    const float added = yy * a.yy + 2 * yx * a.yx + xx * a.xx;
    const float share = added > 0 ? fminf(0.9f, 0.5f * seen[0] / added) : 0.0f, energy = seen[0] - share * added;
    float det = a.yy * a.xx - a.yx * a.yx, rho = 0.0f;
    if (!(a.pixels > FITTED && det > 0)) return make_float2(UNKNOWN, UNKNOWN);
    // 2. Its autocorrelation, a lane for each lag.
    const float s2 = energy / (a.pixels - FITTED);
    if (lag.x > 0 && s2 > 0) {
        const float removed = lag.x / a.pixels + (a.xx * lag.y + a.yy * lag.w - a.yx * lag.z) / det;
        rho = ((seen[2 + k] - share * (yy * lag.y + yx * lag.z + xx * lag.w)) / s2 + removed) / lag.x;
    }
    float jyy = a.yy + total(2 * rho * lag.y), jxx = a.xx + total(2 * rho * lag.w);
    const float jyx = a.yx + total(rho * lag.z), noise = 0.5f * s2 * a.pixels;
    const float fy = NOISE[0] + total(k < LAGS && kx == 0 ? NOISE[ky] * rho : 0.0f);
    const float fx = NOISE[0] + total(ky == 0 ? NOISE[kx] * rho : 0.0f);
    // 3. The sandwich, less the noise in the gradients.
    const float harmless = s2 > 0 ? 0.5f * noise * (seen[1] / energy * a.pixels / (3 * energy)) : 0.0f;
    jyy -= fminf(harmless * fy, 0.5f * jyy), jxx -= fminf(harmless * fx, 0.5f * jxx);
    const float hyy = fmaxf(a.yy - noise * fy, LEAST_SHARE * a.yy), hxx = fmaxf(a.xx - noise * fx, LEAST_SHARE * a.xx);
    const float most = WHOLLY_ALIGNED * sqrtf(hyy * hxx), hyx = fminf(fmaxf(a.yx, -most), most);
    det = hyy * hxx - hyx * hyx;
    const float iyy = hxx / det, ixx = hyy / det, iyx = -hyx / det;
    const float vy = iyy * (jyy * iyy + jyx * iyx) + iyx * (jyx * iyy + jxx * iyx);
    const float vx = iyx * (jyy * iyx + jyx * ixx) + ixx * (jyx * iyx + jxx * ixx);
    return make_float2(s2 * fmaxf(vx, LEAST_SHARE * ixx), s2 * fmaxf(vy, LEAST_SHARE * iyy));
}

// Displacement and gradient of a chip that is cut, into `w` and `corr`; leaves the residual. Returns by what the four
// numbers more multiply the variances; 0 if there is no solution. The parameters are the gradient, dy and dx.
template <bool MASKED_CHIP> FUNCTION float2 fit_affine(const Chip<MASKED_CHIP>& chip, Warp& w, float& corr)
{
    const float2 none = make_float2(0.0f, 0.0f);
    float h[6][6] = {}, mean[6] = {}, basis[6];
    EACH_PIXEL(chip) {
        const Pixel p = chip.pixel(j, i);
        chip.by_strain(p, j, i, basis), basis[4] = p.gy, basis[5] = p.gx;
#pragma unroll
        for (int k = 0; k < 36; ++k) h[k / 6][k % 6] = fmaf(basis[k / 6], basis[k % 6], h[k / 6][k % 6]);
#pragma unroll
        for (int k = 0; k < 4; ++k) mean[k] += basis[k];
    }
#pragma unroll
    for (int k = 0; k < 4; ++k) mean[k] = total(mean[k]);
#pragma unroll
    for (int k = 0; k < 36; ++k) {
        const int i = k / 6, j = k % 6;
        h[i][j] = j < i ? h[j][i] : total(h[i][j]) - mean[i] * mean[j] / chip.about.pixels;
    }
    // Its inverse, in place (Gauss-Jordan): it is positive definite, or there is no solution.
#pragma unroll
    for (int p = 0; p < 6; ++p) {
        if (!(h[p][p] > 0)) return none;
        const float pivot = 1 / h[p][p];
#pragma unroll
        for (int k = 0; k < 36; ++k)
            if (k / 6 != p && k % 6 != p) h[k / 6][k % 6] -= h[k / 6][p] * pivot * h[p][k % 6];
#pragma unroll
        for (int k = 0; k < 6; ++k) h[p][k] *= pivot, h[k][p] *= -pivot;
        h[p][p] = pivot;
    }
    const Warp start = w;
#pragma unroll 1
    for (int round = 0; round < AFFINE_ITERATIONS && chip.fits(w); ++round) {
        const Products sums = chip.template sample<true>(w);
        float r[6] = {}, by[6] = {};
        corr = chip.step(sums).corr, chip.residual(sums, none);
        EACH_PIXEL(chip) {
            const Pixel p = chip.pixel(j, i);
            chip.by_strain(p, j, i, basis), basis[4] = p.gy, basis[5] = p.gx;
#pragma unroll
            for (int k = 0; k < 6; ++k) r[k] = fmaf(basis[k], chip.kept(j, i), r[k]);
        }
#pragma unroll
        for (int k = 0; k < 6; ++k) r[k] = total(r[k]);
#pragma unroll
        for (int k = 0; k < 36; ++k) by[k / 6] = fmaf(h[k / 6][k % 6], r[k % 6], by[k / 6]);
        // 1 + e <- (1 + e) (1 + step)^-1, as (e - step) (1 + step)^-1: no digits are lost to the 1.
        const float det = (1 + by[0]) * (1 + by[3]) - by[1] * by[2];
#pragma unroll
        for (int k = 0; k < 4; k += 2) {
            const float a = w.e[k] - by[k], b = w.e[k + 1] - by[k + 1];
            w.e[k] = (a * (1 + by[3]) - b * by[2]) / det, w.e[k + 1] = (b * (1 + by[0]) - a * by[1]) / det;
        }
        w.go_back(by[4], by[5]);
        if (!w.holds(corr, start) || !w.mild(chip.width)) break;
        if (by[4] * by[4] + by[5] * by[5] < TOLERANCE)
            return make_float2(h[5][5] / chip.solve_shift(0.0f, 1.0f).x, h[4][4] / chip.solve_shift(1.0f, 0.0f).y);
    }
    return none;
}
