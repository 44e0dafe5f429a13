// What is made of a scene once for all its pairs; a thread for each pixel. Images are NaN where they are masked.

// Declares the pixel (y, x) of this thread, and its index p in the planes of all scenes.
#define OWN_PIXEL                                                                                                    \
    const int y = own_item() / line, x = own_item() % line;                                                          \
    const size_t p = LAYOUT.start(blockIdx.y) + y * line + x;                                                        \
    if (y >= height) return;

KERNEL mask_image(LAYOUT_ARGUMENTS, const unsigned char* valid, float* image)
{
    OWN_PIXEL
    if (!valid[p] || !isfinite(image[p])) image[p] = UNKNOWN;
}

// The high-pass adds its taps in the order of _high_pass.py, and gives the same bits. `x` of a sum is the weighted
// image, and `y` the weight.
FUNCTION void add_taps(float2& sum, int k, float2 before, float2 after)
{
    sum.x += HIGH_PASS[k] * (before.x + after.x);
    sum.y += HIGH_PASS[k] * (before.y + after.y);
}

FUNCTION float2 with_weight(float value) { return make_float2(or_zero(value), value == value); }

KERNEL high_pass_down(LAYOUT_ARGUMENTS, const float* image, float2* columns)
{
    OWN_PIXEL
    const float2 none = make_float2(0.0f, 0.0f);
    float2 sum = none;
#pragma unroll
    for (int k = 0; k < HIGH_PASS_TAPS; ++k) {
        const float2 above = y >= k ? with_weight(image[p - k * line]) : none;
        add_taps(sum, k, above, k > 0 && y + k < height ? with_weight(image[p + k * line]) : none);
    }
    columns[p] = sum;
}

KERNEL high_pass_along(LAYOUT_ARGUMENTS, const float2* columns, float* image)
{
    OWN_PIXEL
    const float2 none = make_float2(0.0f, 0.0f);
    float2 sum = none;
#pragma unroll
    for (int k = 0; k < HIGH_PASS_TAPS; ++k)
        add_taps(sum, k, x >= k ? columns[p - k] : none, k > 0 && x + k < line ? columns[p + k] : none);
    const float mean = sum.x / sum.y, difference = image[p] - mean;
    image[p] = fabsf(difference) <= ROUNDING * fabsf(mean) ? 0.0f : difference;
}

// The integral image of the masked pixels, one row and column larger: a thread for each column, then a warp for each
// row.
KERNEL count_down(LAYOUT_ARGUMENTS, const float* __restrict__ image, int* __restrict__ counts)
{
    const int x = own_item();
    if (x > line) return;
    image += LAYOUT.start(blockIdx.y), counts += LAYOUT.start_of_counts(blockIdx.y);
    int count = counts[x] = 0;
#pragma unroll 16
    for (int y = 0; y < height; ++y) {
        const float value = x > 0 ? image[y * line + x - 1] : 0.0f;
        counts[(y + 1) * (line + 1) + x] = count += value != value;
    }
}

KERNEL count_along(LAYOUT_ARGUMENTS, int* counts)
{
    const int y = own_item() / WARP;
    if (y > height) return;
    counts += LAYOUT.start_of_counts(blockIdx.y) + y * (line + 1);
    int before = 0;
    for (int x = lane(); x - lane() <= line; x += WARP) {
        // Groups of lanes join in twos; a lane adds the sum of the other group if that lies before its own.
        float of_group = x <= line ? counts[x] : 0, so_far = of_group;
        for (int half = 1; half < WARP; half *= 2) {
            const float other = __shfl_xor_sync(0xffffffffu, of_group, half);
            of_group += other;
            so_far += lane() & half ? other : 0.0f;
        }
        if (x <= line) counts[x] = before + (int)so_far;
        before += (int)of_group;
    }
}

// Mean and sum of squared deviations of `width` pixels along the row. Taken from the first, they need no double.
KERNEL row_moments(LAYOUT_ARGUMENTS, const float* image, int width, float2* out)
{
    OWN_PIXEL
    if (x + width > line) return;
    float sum = 0.0f, squares = 0.0f;
    for (int k = 0; k < width; ++k) {
        const float value = image[p + k] - image[p];
        sum += value;
        squares = fmaf(value, value, squares);
    }
    out[p] = make_float2(image[p] + sum / width, squares - sum * sum / width);
}

// (mean * sqrt(n), 1 / sqrt(sum of squared deviations)) of the chip that starts at each pixel; (.., 0) where flat.
KERNEL chip_table(LAYOUT_ARGUMENTS, const float2* rows, int width, float2* out)
{
    OWN_PIXEL
    if (y + width > height || x + width > line) return;
    float sum = 0.0f, between = 0.0f, within = 0.0f;
    for (int k = 0; k < width; ++k) {
        const float2 row = rows[p + k * line];
        const float value = row.x - rows[p].x;
        sum += value;
        between = fmaf(value, value, between);
        within += row.y;
    }
    const float mean = rows[p].x * width + sum, spread = within + (between * width - sum * sum);
    // A variance at the level of rounding is none.
    out[p] = make_float2(mean, spread > 1e-12f * mean * mean ? 1.0f / sqrtf(spread) : 0.0f);
}

FUNCTION float derivative(const float* pixel, int pitch)
{
    const float near = or_zero(pixel[pitch]) - or_zero(pixel[-pitch]);
    const float middle = or_zero(pixel[2 * pitch]) - or_zero(pixel[-2 * pitch]);
    const float far = or_zero(pixel[3 * pitch]) - or_zero(pixel[-3 * pitch]);
    return 45.0f / 60 * near - 9.0f / 60 * middle + 1.0f / 60 * far;
}

// The gradients, and the pixels that refinement may use: those without a masked one within the stencil.
KERNEL gradients(LAYOUT_ARGUMENTS, const float* image, const int* counts, float2* out, unsigned char* usable)
{
    OWN_PIXEL
    out[p] = make_float2(
        x >= STENCIL && x < line - STENCIL ? derivative(image + p, 1) : 0.0f,
        y >= STENCIL && y < height - STENCIL ? derivative(image + p, line) : 0.0f);
    usable[p] = !LAYOUT.masked_in(counts, blockIdx.y, y - STENCIL, y + STENCIL + 1, x - STENCIL, x + STENCIL + 1);
}

// The spline's prefilter, down the columns or along the rows; edges are mirrored.
KERNEL prefilter(LAYOUT_ARGUMENTS, const float* image, int is_down, float* out)
{
    OWN_PIXEL
    const int at = is_down ? y : x, length = is_down ? height : line, pitch = is_down ? line : 1;
    const float* first = image + p - at * pitch;
    float sum = PREFILTER[0] * or_zero(image[p]);
    for (int k = 1; k <= TAPS; ++k) {
        const int before = abs(at - k), after = length - 1 - abs(length - 1 - at - k);
        sum += PREFILTER[k] * (or_zero(first[before * pitch]) + or_zero(first[after * pitch]));
    }
    out[p] = sum;
}
