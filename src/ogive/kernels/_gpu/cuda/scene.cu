// What is made of a scene once for all its pairs; a thread for each pixel. Images are NaN where they are masked.

FUNCTION float or_zero(float value) { return value == value ? value : 0.0f; }

// Mean and sum of squared deviations of `chip` pixels along the row. Taken from the first, they need no double.
KERNEL row_moments(const float* image, int height, int line, int chip, float2* out)
{
    const int p = own_item();
    if (p >= height * line || p % line + chip > line) return;
    float sum = 0.0f, squares = 0.0f;
    for (int k = 0; k < chip; ++k) {
        const float value = image[p + k] - image[p];
        sum += value;
        squares = fmaf(value, value, squares);
    }
    out[p] = make_float2(image[p] + sum / chip, squares - sum * sum / chip);
}

// (mean * sqrt(n), 1 / sqrt(sum of squared deviations)) of the chip that starts at each pixel; (.., 0) where flat.
KERNEL chip_table(const float2* rows, int height, int line, int chip, float2* out)
{
    const int p = own_item();
    if (p / line + chip > height || p % line + chip > line) return;
    float sum = 0.0f, between = 0.0f, within = 0.0f;
    for (int k = 0; k < chip; ++k) {
        const float2 row = rows[p + k * line];
        const float value = row.x - rows[p].x;
        sum += value;
        between = fmaf(value, value, between);
        within += row.y;
    }
    const float mean = rows[p].x * chip + sum, spread = within + (between * chip - sum * sum);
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

// What refinement reads of image 1, in one load: the pixel, its gradients along y and x, and whether it is usable.
KERNEL gradients(const float* image, const int* unusable, int height, int line, float4* out)
{
    const int p = own_item(), y = p / line, x = p % line;
    if (y >= height) return;
    out[p] = make_float4(
        or_zero(image[p]), y >= 3 && y < height - 3 ? derivative(image + p, line) : 0.0f,
        x >= 3 && x < line - 3 ? derivative(image + p, 1) : 0.0f, 1 - masked_in(unusable, line, y, y + 1, x, x + 1));
}

// The spline's prefilter along one axis of that length, whose pixels lie `pitch` apart; edges are mirrored.
KERNEL prefilter(const float* image, int pixels, int length, int pitch, float* out)
{
    const int p = own_item(), at = p / pitch % length;
    if (p >= pixels) return;
    const float* first = image + p - at * pitch;
    float sum = PREFILTER[0] * or_zero(image[p]);
    for (int k = 1; k <= TAPS; ++k) {
        const int before = abs(at - k), after = length - 1 - abs(length - 1 - at - k);
        sum += PREFILTER[k] * (or_zero(first[before * pitch]) + or_zero(first[after * pitch]));
    }
    out[p] = sum;
}
