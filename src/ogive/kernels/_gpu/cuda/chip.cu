// One chip in one warp, a lane for each column: the steps of icgn.py, affine.py and sigma.py in _refinement/.
//
// All lanes take the same branches, as they hold the same sums. Only image 2 as sampled, and later the residual, is
// kept in `plane`; the template is read again from the cache. Vectors are float2 with x and y by their names.

#define EACH_PIXEL(chip)                                                                                             \
    _Pragma("unroll 1") for (int i = threadIdx.x; i < (chip).width; i += WARP)                                       \
        _Pragma("unroll 1") for (int j = 0; j < (chip).width; ++j)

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

FUNCTION float along(const float* c, float4 w, float level) { return blend(w, c[0], c[1], c[2], c[3], level); }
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

struct Chip {
    const float4* first;
    const float* second;
    const int *unusable_1, *unusable_2;
    int height, line, y, x, width;
    float* plane;  // (width + 2) x (width + 4): with zeros beside and below, for pixels apart
    bool masked;
    Warp weighed;  // where the mask of image 2 is read
    Template about;

    FUNCTION float& kept(int j, int i) const { return plane[j * (width + 4) + i + 2]; }
    FUNCTION float offset(int k) const { return k - 0.5f * (width - 1); }

    FUNCTION void clear() const
    {
        __syncthreads();
        for (int k = threadIdx.x; k < (width + 2) * (width + 4); k += WARP) plane[k] = 0.0f;
        __syncthreads();
    }

    // Whether it lies in image 2 with its spline taps, and a pixel to spare for rounding.
    FUNCTION bool fits(const Warp& w) const
    {
        const float ry = w.stretch_y(width), rx = w.stretch_x(width);
        return y + down(w.dy - ry) >= 2 && x + down(w.dx - rx) >= 2 && y + down(w.dy + ry) + width + 3 <= height &&
               x + down(w.dx + rx) + width + 3 <= line;
    }

    FUNCTION bool sees_mask(const Warp& w) const
    {
        const float ry = w.stretch_y(width) + MOVE, rx = w.stretch_x(width) + MOVE;
        const int y0 = max(0, y + down(w.dy - ry)), y1 = min(height, y + down(w.dy + ry) + width);
        const int x0 = max(0, x + down(w.dx - rx)), x1 = min(line, x + down(w.dx + rx) + width);
        return masked_in(unusable_1, line, y, y + width, x, x + width) || masked_in(unusable_2, line, y0, y1, x0, x1);
    }

    // The template less its means; all 0 where one of the images is masked.
    FUNCTION Pixel pixel(int j, int i) const
    {
        const float4 p = first[(y + j) * line + x + i];
        if (masked) {
            const float2 d = weighed.at(offset(j), offset(i));
            const int v = y + j + down(d.y), u = x + i + down(d.x);
            if (!p.w || masked_in(unusable_2, line, v, v + 1, u, u + 1)) return Pixel{};
        }
        return Pixel{p.x - about.mean_t, p.y - about.mean_y, p.z - about.mean_x, 1.0f};
    }

    FUNCTION void cut(const Warp& w)
    {
        Template s = {};
        // A level of the order of the mean comes off first, so that nothing is lost on bright snow.
        weighed = w, about = s, about.mean_t = first[(y + width / 2) * line + x + width / 2].x;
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
        const int oy = down(w.dy), ox = down(w.dx);
        const float level = second[(y + oy + width / 2) * line + x + ox + width / 2];
        const Warp part = {w.dy - oy, w.dx - ox, {w.e[0], w.e[1], w.e[2], w.e[3]}};
        float4 ty = taps(part.dy), tx = taps(part.dx);
        float a = 0.0f, b = 0.0f, c = 0.0f;
        Products s = {};
        EACH_PIXEL(*this) {
            const float* at = second + (y + oy + j - 1) * line + x + ox + i - 1;
            if (SHEARED) {
                const float2 d = part.at(offset(j), offset(i));
                ty = taps(d.y - floorf(d.y)), tx = taps(d.x - floorf(d.x)), at += down(d.y) * line + down(d.x);
            }
            if (SHEARED || j == 0)
                a = along(at, tx, level), b = along(at + line, tx, level), c = along(at + 2 * line, tx, level);
            const Pixel p = pixel(j, i);
            const float last = along(at + 3 * line, tx, level), g = p.weight * blend(ty, a, b, c, last, 0.0f);
            a = b, b = c, c = last, kept(j, i) = g;
            s.s += g, s.ss = fmaf(g, g, s.ss), s.st = fmaf(g, p.t, s.st);
            s.sy = fmaf(g, p.gy, s.sy), s.sx = fmaf(g, p.gx, s.sx);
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

    // Sums over the residual, written by lane 0: squares, fourth powers, then products of pixels apart.
    FUNCTION void sum_residual(float* seen) const
    {
        float sums[2 + LAGS] = {};
        __syncthreads();
        EACH_PIXEL(*this) {
            const float own = kept(j, i), square = own * own;
            sums[0] += square, sums[1] = fmaf(square, square, sums[1]);
#pragma unroll
            for (int k = 0; k < LAGS; ++k) sums[2 + k] = fmaf(own, kept(j + lag_y(k), i + lag_x(k)), sums[2 + k]);
        }
#pragma unroll
        for (int k = 0; k < 2 + LAGS; ++k) {
            const float sum = total(sums[k]);
            if (threadIdx.x == 0) seen[k] = sum;
        }
        __syncthreads();
    }

    // Lane k gets the sums over pixels lag k apart: their number, gradients yy, yx in both orders, xx.
    FUNCTION float4 lagged() const
    {
        EACH_PIXEL(*this) kept(j, i) = pixel(j, i).weight;
        __syncthreads();
        // Of a whole chip the means come off the sums, not off each pixel, as in _sigma.whole_lags.
        const float my = masked ? 0.0f : about.mean_y, mx = masked ? 0.0f : about.mean_x;
        float4 sums[LAGS] = {}, mine = {};
        EACH_PIXEL(*this) {
            Pixel p = pixel(j, i);
            p.gy += my, p.gx += mx;
#pragma unroll
            for (int k = 0; k < LAGS; ++k) {
                const float4 other = first[(y + j + lag_y(k)) * line + x + i + lag_x(k)];
                const float w = kept(j + lag_y(k), i + lag_x(k));
                const float gy = w * (other.y - (about.mean_y - my)), gx = w * (other.z - (about.mean_x - mx));
                sums[k] = make_float4(
                    fmaf(p.weight, w, sums[k].x), fmaf(p.gy, gy, sums[k].y), fmaf(p.gy, gx, fmaf(p.gx, gy, sums[k].z)),
                    fmaf(p.gx, gx, sums[k].w));
            }
        }
#pragma unroll
        for (int k = 0; k < LAGS; ++k) {
            const float4 sum = {total(sums[k].x), total(sums[k].y), total(sums[k].z), total(sums[k].w)};
            if (k == (int)threadIdx.x) mine = sum;
        }
        return make_float4(mine.x, mine.y - mine.x * my * my, mine.z - 2 * mine.x * my * mx, mine.w - mine.x * mx * mx);
    }

    static FUNCTION int lag_y(int k) { return (k + 3) / 5; }
    static FUNCTION int lag_x(int k) { return (k + 3) % 5 - 2; }
};

// Variances of a displacement [px²]. `left` is a small gradient that is still in the residual, `shift` what it adds.
FUNCTION float2 variances(const Chip& chip, const float* seen, const float* left, float2 shift)
{
    const Template& a = chip.about;
    const int k = threadIdx.x, ky = Chip::lag_y(k), kx = Chip::lag_x(k);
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
FUNCTION float2 fit_affine(const Chip& chip, Warp& w, float& corr)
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
        const Products sums = chip.sample<true>(w);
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
