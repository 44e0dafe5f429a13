// What neighbours say of a cell: which chip to take (_correlation/quality.py), and how it is deformed
// (_refinement/gradient.py); a thread each. The answers are out[plane][layer][cell].

// What refinement keeps of a cell from kernel to kernel; CELL_FLOATS numbers.
struct alignas(16) Cell {
    float accepted;          // 1: it may say how its neighbours are sheared
    float registered;        // 1: dy, dx and lever are there; 2: and its answer, too
    float dy, dx;            // of the chip by itself
    float lever[4][2];       // what a unit of each element of the gradient adds to them
    Template about;          // sums over the template,
    float seen[2 + LAGS];    // and over the residual; seen[0] is NaN where they must be made again
    float e[4], bend[6];     // the surface through its neighbours,
    float off[2], near[2];   // and by how much all 25, and the nine in the middle, are off it
};
static_assert(sizeof(Cell) == 4 * CELL_FLOATS, "the host makes room for cells");

// Whether too few of the 5 x 5 vectors around lie within the tolerance, as _neighbours.agreement has it.
FUNCTION bool lonely(const float* dy, const float* dx, int ny, int nx, int cell, int stride, float tolerance)
{
    int there = 0, agreeing = 0;
    for (int k = 0; k < 25; ++k) {
        const int i = cell / nx + (k / 5 - 2) * stride, j = cell % nx + (k % 5 - 2) * stride, other = i * nx + j;
        if (i < 0 || i >= ny || j < 0 || j >= nx || dy[other] != dy[other]) continue;
        there += 1;
        agreeing += fabsf(dy[other] - dy[cell]) <= tolerance && fabsf(dx[other] - dx[cell]) <= tolerance;
    }
    return there > FEW && 25 * agreeing < 8 * there;
}

// The smallest chip whose vector passes and agrees with its neighbours; the largest where none does.
KERNEL choose(
    LAYOUT_ARGUMENTS, const int* chips, const int* counts, const int* pairs, int stack, const float* judged,
    float tolerance, float* out)
{
    const int cell = own_item(), cells = ny * nx;
    if (cell >= cells) return;
    const size_t layer = blockIdx.y, pitch = (size_t)gridDim.y * cells;
    const Size* size = (const Size*)chips;
    int flag;
    judged += layer * sizes * JUDGED * cells;
    for (int m = 0;; ++m, ++size, judged += JUDGED * cells) {
        flag = (int)judged[FLAG * cells + cell];
        const float *dy = judged + DY * cells, *dx = judged + DX * cells;
        if (sizes > 1 && !(flag & ~NOT_REFINED) && lonely(dy, dx, ny, nx, cell, size->stride, tolerance))
            flag |= NEIGHBOURS;
        if (!(flag & ~NOT_REFINED) || m == sizes - 1) break;
    }
    float share = 0.0f;
    for (int k = 0; k < stack; ++k)
        share = fmaxf(share, LAYOUT.valid_share(counts, pairs[2 * (layer * stack + k)], cell, size->width));
    out += layer * cells + cell;
    for (int k = 0; k < ANSWERS; ++k) out[k * pitch] = k < JUDGED ? judged[k * cells + cell] : UNKNOWN;
    if (flag & NEIGHBOURS) out[DY * pitch] = out[DX * pitch] = UNKNOWN;
    out[FLAG * pitch] = flag;
    out[CHIP * pitch] = flag & (NO_DATA | FLAT) ? 0 : size->width;
    out[VALID_FRACTION * pitch] = share;
}

// Before refinement: no vector is refined yet, and a gross error must not tell its neighbours how they are sheared.
KERNEL accept_cells(LAYOUT_ARGUMENTS, float* out, float* kept)
{
    const int at = own_item(), cells = ny * nx;
    if (at >= cells) return;
    const size_t layer = blockIdx.y, pitch = (size_t)gridDim.y * cells;
    Cell& cell = ((Cell*)kept)[layer * cells + at];
    out += layer * cells;
    const int flag = (int)out[FLAG * pitch + at] & ~NOT_REFINED;
    out[FLAG * pitch + at] = flag ? flag : NOT_REFINED;
    cell.accepted = !flag && (sizes > 1 || !lonely(out + DY * pitch, out + DX * pitch, ny, nx, at, 1, 1.0f));
    cell.registered = 0.0f;
}

FUNCTION int space_of(int width, int step) { return max(1, (width + 2 * step) / (4 * step)); }

// (dx, dy) of a neighbour at the offsets (v, u) less that of the cell, and less what its own strain on a surface adds.
FUNCTION float2 unstrained(const Cell& other, const Cell& cell, const float* e, const float* bend, float v, float u)
{
    float dy = other.dy - cell.dy, dx = other.dx - cell.dx;
#pragma unroll
    for (int k = 0; k < 4; ++k) {
        const float there = fmaf(bend[k / 2 + k], u, fmaf(bend[k / 2 + k + 1], v, e[k]));
        dy = fmaf(-there, other.lever[k][0], dy), dx = fmaf(-there, other.lever[k][1], dx);
    }
    return make_float2(dx, dy);
}

FUNCTION void add_moments(float* sums, float value, float k, float m)
{
    sums[0] += value, sums[1] += k * value, sums[2] += m * value;
    sums[3] += k * k * value, sums[4] += k * m * value, sums[5] += m * m * value;
}

// The surface through the neighbours of each registered cell within the margin; NaN where they do not say it.
KERNEL strain(LAYOUT_ARGUMENTS, const float* out, int margin, float* kept)
{
    const int at = own_item(), i = at / nx, j = at % nx;
    if (min(i, j) < margin || i >= ny - margin || j >= nx - margin) return;
    const size_t place = (size_t)blockIdx.y * ny * nx + at, pitch = (size_t)gridDim.y * ny * nx;
    Cell* cell = (Cell*)kept + place;
    if (!cell->registered) return;
    const int space = space_of((int)out[CHIP * pitch + place], step);
    const float distance = space * step;
    float e[4] = {}, bend[6] = {};
    // 1. Fit, take the neighbours' own strain off, and fit again.
#pragma unroll 1
    for (int sweep = 0; sweep < SWEEPS; ++sweep) {
        float n[6] = {}, sums[2][6] = {};
#pragma unroll 1
        for (int p = 0; p < 25; ++p) {
            const int k = p / 5 - 2, m = p % 5 - 2;
            const Cell& other = cell[(k * nx + m) * space];
            if (!other.accepted || !other.registered) continue;
            const float2 d = unstrained(other, *cell, e, bend, k * distance, m * distance);
            add_moments(n, 1.0f, k, m), add_moments(sums[0], d.x, k, m), add_moments(sums[1], d.y, k, m);
        }
        const float kk = n[0] * n[3] - n[1] * n[1], km = n[0] * n[4] - n[1] * n[2], mm = n[0] * n[5] - n[2] * n[2];
        const float det = kk * mm - km * km, unknown = sweep == SWEEPS - 1 ? UNKNOWN : 0.0f;
        const bool enough = n[0] >= MIN_NEIGHBOURS && det >= MIN_SPREAD * n[0] * (kk + mm);
        const float slope = enough ? 1 / (det * distance) : unknown;
        const float curve = n[0] == 25 ? 1 / (distance * distance) : unknown;
#pragma unroll
        for (int c = 0; c < 2; ++c) {
            const float *u = sums[c], uk = n[0] * u[1] - u[0] * n[1], um = n[0] * u[2] - u[0] * n[2];
            e[2 * c] = (kk * um - km * uk) * slope, e[2 * c + 1] = (mm * uk - km * um) * slope;
            bend[3 * c] = (u[5] - 2 * u[0]) * (curve / 35), bend[3 * c + 1] = u[4] * (curve / 100);
            bend[3 * c + 2] = (u[3] - 2 * u[0]) * (curve / 35);
        }
    }
    for (int k = 0; k < 4; ++k) cell->e[k] = e[k];
    for (int k = 0; k < 6; ++k) cell->bend[k] = bend[k];
    // 2. How far they are off it.
#pragma unroll 1
    for (int half = 1; half <= 2 && bend[0] == bend[0]; ++half) {
        const int side = 2 * half + 1, count = side * side, free = count - (half == 2 ? 6 : 1);
        float sy = 0.0f, sx = 0.0f, syy = 0.0f, sxx = 0.0f, *off = half == 2 ? cell->off : cell->near;
#pragma unroll 1
        for (int p = 0; p < count; ++p) {
            const int k = p / side - half, m = p % side - half;
            const float v = k * distance, u = m * distance;
            const float2 d = unstrained(cell[(k * nx + m) * space], *cell, e, bend, v, u), on = bent(e, bend, v, u);
            const float y = d.y - on.y, x = d.x - on.x;
            sy += y, sx += x, syy += y * y, sxx += x * x;
        }
        off[0] = (syy - sy * sy / count) / free, off[1] = (sxx - sx * sx / count) / free;
    }
}
