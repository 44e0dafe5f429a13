"""Write docs/trust.md and draw its pictures from the real images in OGIVE_DATA: `python docs/trust.py`.

The runs go into the current folder, and take about four minutes of one core. `--text` writes only the page. Its text
is that of `ogive.run._guide`, which reports show too; the captions are here. The numbers in the pictures are read from
the results.
"""

import runpy
import sys
import textwrap
from collections.abc import Sequence
from io import BytesIO
from pathlib import Path
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from PIL import Image

import ogive as og
from ogive.core._velocity.map_variables import Remark
from ogive.core._velocity.speed import with_speed_error
from ogive.run import _guide as guide

DOCS = Path(__file__).resolve().parent
DATA = runpy.run_path(str(DOCS.parent / "tests/support/__init__.py"))["DATA"]
WIDTH_PX = 1300
MARK = "#d55e00"

INTRODUCTION = (
    "Real ice is fast along the centre, slow at the edges, and continuous downstream. Check that first, then look for "
    "these faults. `og.why(result.open_map(), x, y)` explains one cell, with its [`quality`](mean-map.md#reading-it) "
    "and [flags](stores.md#flags). Each picture labels the circled cell."
)
PICTURES = {
    guide.ICEFALL: ("icefall", "Fiescher Glacier (Bern). The icefall reads almost zero until short pairs are added."),
    guide.OUTLET: (
        "outlet",
        "The northern branch of Jakobshavn Isbræ, with only two of its 11-day pairs, and with all.",
    ),
    guide.SHADOW: ("shadow", "Trift Glacier, one pair. The shadow grew, and its edge was taken for ice."),
    guide.SNOW: ("snow", "Plaine Morte, a flat plateau that is often under snow. The dark patches are noise."),
    guide.MARGIN: ("margin", "Rhone Glacier. The edge reads faster than the centre, just where snow patches shrink."),
    guide.WINTER: ("winter", "Rhone Glacier has no image from November to April."),
    guide.MELANGE: (
        "melange",
        "Sverdrup Glacier, Greenland, one pair. The fastest ice is melange. "
        "The images are rotated, and their scale is approximate.",
    ),
}
CREDIT = (
    "`python docs/trust.py` draws the pictures. They contain modified Copernicus Sentinel data (2015–2018), from "
    "lgeibel/snowicesen. Sverdrup's Landsat images (USGS) and front are from Mohajerani, Wood, Velicogna and Rignot "
    "(2019), doi:10.3390/rs11010074, CC BY 4.0. The maps of Jakobshavn Isbræ are made from TerraSAR-X images (DLR) "
    "of CaFFe (Gourmelon and others, 2022)."
)


class Spot(NamedTuple):
    """The place of a fault, and the part of the map around it [m]."""

    x: float
    y: float
    box: tuple[float, float, float, float]
    """Left, bottom, right and top."""
    label_at: tuple[float, float]
    """The middle of the label, as shares of the map's width and height."""


def compose_page() -> str:
    """Return the text of docs/trust.md."""
    blocks = ["<!-- Written by docs/trust.py. -->", f"# {guide.TITLE}", wrap(INTRODUCTION)]
    for section, (name, caption) in PICTURES.items():
        blocks += [f"## {section.title}", f"![{section.title}](images/trust-{name}.png)", wrap(f"*{caption}*")]
        items = [wrap(f"* **{heading}:** {text}", indent="  ") for heading, text in section.paragraphs.items()]
        blocks.append("\n".join(items))
    others = [section for section in guide.SECTIONS if section not in PICTURES]
    rows = [["Fault", *others[0].paragraphs], ["---"] * 4]
    rows += [[section.title, *section.paragraphs.values()] for section in others]
    table = "\n".join(f"| {' | '.join(row)} |" for row in rows)
    return "\n\n".join([*blocks, "## Other doubts", table, wrap(CREDIT)]) + "\n"


def wrap(text: str, indent: str = "") -> str:
    """Break a paragraph into lines."""
    return textwrap.fill(text, 130, subsequent_indent=indent, break_on_hyphens=False)


def measure_swiss(glacier: str, output: str = "", **settings: Any) -> og.run.RunResult:
    """Run a Swiss glacier with its outline, or resume that run."""
    folder = DATA / f"imagery/swiss_s2_{glacier}"
    return og.measure(
        folder / "outline.geojson", source=folder / "images", output=output or glacier, workers=1, **settings
    )


def find_image(glacier: str, date: str) -> Path:
    """Return the image of a Swiss glacier on a date."""
    return next((DATA / f"imagery/swiss_s2_{glacier}/images").glob(f"*_{date.replace('-', '')}T*"))


def draw_map(speed: xr.Dataset, spot: Spot, top_speed: float, title: str) -> Figure:
    """Draw ogive's map around a spot, and label the spot with its speed and its flags."""
    left, bottom, right, top = spot.box
    speed = with_speed_error(speed)
    part = speed.sel(x=slice(left, right), y=slice(top, bottom))
    figure = og.view.speed_map(part, limits=(0, top_speed), title=title, background=False)
    ax = figure.axes[0]
    ax.set(xticks=[], yticks=[], xlabel="", ylabel="")
    ax.set_title(title, fontsize=10)
    # The map takes the right end of a page that has room for images on its left.
    figure.set_layout_engine("none")
    height = 3.0
    width = height / ax.get_data_ratio()
    figure.set_size_inches(width, height)
    ax.set_position((0, 0, 1, 1))
    mark_spot(ax, spot, describe_cell(speed.sel(x=spot.x, y=spot.y, method="nearest")))
    return figure


def describe_cell(cell: xr.Dataset) -> str:
    """Give the speed of a cell, its error, and its flags."""
    quality = int(cell.get("quality", 0))
    marks = [remark.name.lower() for remark in Remark if quality & remark] + og.flags.explain(int(cell["flag"]))
    return f"{float(cell['v']):.0f} ± {float(cell['v_error']):.0f} m/yr\n{', '.join(marks) or 'no flag'}"


def mark_spot(ax: Axes, spot: Spot, label: str = "") -> None:
    """Circle a spot, and tie its label to it."""
    ax.plot(spot.x, spot.y, "o", ms=26, mfc="none", mec=MARK, mew=2, zorder=10, scalex=False, scaley=False)
    if label:
        write_label(ax, label, (spot.x, spot.y), spot.label_at, gap=13)


def write_label(ax: Axes, label: str, place: tuple[Any, float], middle: tuple[float, float], gap: float = 0) -> None:
    """Write a label around `middle` [share of the axes], with a line that ends `gap` before a place [point]."""
    ax.annotate(
        label,
        place,
        middle,
        textcoords="axes fraction",
        ha="center",
        va="center",
        fontsize=9,
        bbox={"boxstyle": "round", "fc": "white", "ec": MARK},
        arrowprops={"arrowstyle": "-", "color": MARK, "lw": 1.5, "shrinkB": gap},
        zorder=11,
    )


def add_images(figure: Figure, images: dict[str, Path], spot: Spot) -> list[Axes]:
    """Show images by their titles to the left of a map, with the same extent; move the legend below them all."""
    ax = figure.axes[0]
    panels = []
    for number, (title, path) in enumerate(images.items()):
        panel = ax.inset_axes((1.03 * (number - len(images)), 0, 1, 1))
        with rasterio.open(path) as file:
            pixels = np.ma.sqrt(file.read(1, masked=True))
            left, bottom, right, top = file.bounds
            rows, columns = file.window(*spot.box).round_offsets().round_lengths().crop(*file.shape).toslices()
        low, high = np.percentile(pixels[rows, columns].compressed(), [0.5, 99.5])
        panel.imshow(pixels, extent=(left, right, bottom, top), cmap="gray", vmin=low, vmax=high)
        panel.set(xlim=ax.get_xlim(), ylim=ax.get_ylim(), xticks=[], yticks=[], facecolor="#e4dccb")
        panel.set_title(title, fontsize=10)
        mark_spot(panel, spot)
        panels.append(panel)
    place_legend(figure, middle=0.5 - 1.03 * len(images) / 2, columns=4)
    return panels


def place_legend(figure: Figure, middle: float, columns: int) -> None:
    """Centre the legend of a map below a position on its axes."""
    entries = figure.legends.pop().legend_handles
    for entry in entries:
        entry.set_label(entry.get_label().partition(" (")[0])  # its shares would be those of the cut-out
    figure.legend(
        handles=entries, loc="upper center", bbox_to_anchor=(middle, 0), ncols=columns, fontsize=8, frameon=False
    )


def save_picture(section: guide.Section, figures: Sequence[Figure]) -> None:
    """Save figures side by side as the small picture of a section."""
    parts = []
    for figure in figures:
        file = BytesIO()
        figure.savefig(file, format="png", dpi=200, bbox_inches="tight", pad_inches=0.05)
        parts.append(Image.open(file))
    page = Image.new("RGB", (sum(part.width for part in parts), max(part.height for part in parts)), "white")
    left = 0
    for part in parts:
        page.paste(part, (left, 0))
        left += part.width
    page.thumbnail((WIDTH_PX, WIDTH_PX), Image.Resampling.LANCZOS)
    name, _ = PICTURES[section]
    small = page.quantize(method=Image.Quantize.MAXCOVERAGE, kmeans=1, dither=Image.Dither.NONE)
    small.save(DOCS / f"images/trust-{name}.png", optimize=True)


def draw_icefall() -> None:
    """Compare a run of annual pairs with a default run."""
    spot = Spot(850, 5_156_990, (-200, 5_156_400, 1500, 5_158_400), (0.35, 0.48))
    annual = measure_swiss("fiescher_be", "fiescher_annual", pairs={"days": [300, 430]}, invert=None).open_map()
    mean = measure_swiss("fiescher_be", invert=None).open_map()
    stuck = draw_map(annual, spot, 120, "Pairs of a year only")
    add_images(stuck, {"2018-08-20": find_image("fiescher_be", "2018-08-20")}, spot)
    moving = draw_map(mean, spot, 120, "With short pairs too")
    place_legend(moving, middle=0.5, columns=2)
    save_picture(guide.ICEFALL, [stuck, moving])


def draw_outlet() -> None:
    """Compare the map of a default run with one that has only two of its shortest pairs."""
    spot = Spot(550_500, 7_680_700, (547_000, 7_677_500, 556_000, 7_685_000), (0.58, 0.89))
    result = og.measure(source=DATA / "outlets/jakobshavn_2011/images", output="jakobshavn", invert=None, workers=1)
    # A selection of corrected pairs would still lack the stuck vectors that all pairs have revealed.
    pairs = og.filters.local_median(og.open_velocity(result.matches))
    days = pairs["date_dt"].values
    chosen = np.union1d(np.flatnonzero(days < 12)[2:4], np.flatnonzero(days > 30))
    stuck = draw_map(og.mean_map(pairs.isel(mid_date=chosen)), spot, 6000, "Two pairs under a month")
    moving = draw_map(result.open_map(), spot, 6000, "All pairs")
    for figure in (stuck, moving):
        place_legend(figure, middle=0.5, columns=2)
    save_picture(guide.OUTLET, [stuck, moving])


def draw_shadow() -> None:
    """Show one corrected and filtered pair of a default run, beside its images."""
    spot = Spot(1710, 5_167_260, (700, 5_166_600, 2400, 5_168_200), (0.3, 0.1))
    dates = ("2017-10-09", "2017-10-19")
    pairs = measure_swiss("trift", invert=None).open_velocity()
    first = pairs["acquisition_date_img1"].dt.strftime("%Y-%m-%d").values
    second = pairs["acquisition_date_img2"].dt.strftime("%Y-%m-%d").values
    (index,) = np.flatnonzero((first == dates[0]) & (second == dates[1]))
    figure = draw_map(pairs.isel(mid_date=index), spot, 3000, "Speed from this pair")
    add_images(figure, {date: find_image("trift", date) for date in dates}, spot)
    save_picture(guide.SHADOW, [figure])


def draw_snow() -> None:
    """Show the mean map of a plateau, beside an image of its snow."""
    spot = Spot(1250, 5_136_420, (-700, 5_135_500, 2700, 5_138_000), (0.72, 0.9))
    figure = draw_map(measure_swiss("plaine_morte").open_map(), spot, 40, "Mean of 2016 to 2018")
    add_images(figure, {"2016-08-23": find_image("plaine_morte", "2016-08-23")}, spot)
    save_picture(guide.SNOW, [figure])


def draw_margin(rhone: og.run.RunResult) -> None:
    """Show the mean map of a margin, beside the images of one of the pairs that made it fast."""
    spot = Spot(-2320, 5_161_000, (-2800, 5_160_200, -1200, 5_161_800), (0.62, 0.2))
    figure = draw_map(rhone.open_map(), spot, 80, "Mean of 2015 to 2018")
    add_images(figure, {date: find_image("rhone", date) for date in ("2017-07-11", "2017-08-15")}, spot)
    save_picture(guide.MARGIN, [figure])


def draw_winter(rhone: og.run.RunResult) -> None:
    """Show a series on the trunk, with the pairs behind it."""
    figure = og.view.plot_series(rhone.open_series(), {"Trunk": (-1360, 5_161_640)}, pairs=rhone.open_velocity())
    ax = figure.axes[0]
    write_label(ax, "no image: this rise is not measured", (pd.Timestamp("2017-02-01"), 69), (0.47, 0.2), gap=4)
    write_label(ax, "too few pairs: a gap", (pd.Timestamp("2018-02-01"), 70), (0.8, 0.5))
    save_picture(guide.WINTER, [figure])


def draw_melange() -> None:
    """Show the run of one pair, beside an image with the drawn front. Its pixels are coarse, so its chips are small."""
    folder = DATA / "greenland_fronts/dev"
    images = [next(folder.glob(f"sverdrup_{date}_*.tif")) for date in ("20000325", "20000426")]
    items = [item for item in og.search(None, source=folder) if item.id in {image.stem for image in images}]
    result = og.measure(source=items, output="sverdrup", kernel={"chip": [16, 32], "step": 4}, workers=1)
    spot = Spot(5500, -2_154_300, (500, -2_161_000, 9500, -2_151_500), (0.24, 0.91))
    figure = draw_map(result.open_map(), spot, 5000, "2000-03-25 to 2000-04-26")
    (panel,) = add_images(figure, {"2000-03-25": images[0]}, spot)
    front = gpd.read_file(folder / "fronts.geojson").set_index("file").geometry[images[0].name]
    for ax in (panel, figure.axes[0]):
        ax.plot(*front.xy, color="#b2182b", lw=1.2, zorder=6, scalex=False, scaley=False)
    middle = front.interpolate(0.5, normalized=True)
    write_label(panel, "calving front", (middle.x, middle.y), (0.5, 0.25))
    save_picture(guide.MELANGE, [figure])


if __name__ == "__main__":
    (DOCS / "trust.md").write_text(compose_page(), encoding="utf-8")
    if "--text" not in sys.argv:
        draw_icefall()
        draw_outlet()
        draw_shadow()
        draw_snow()
        rhone_run = measure_swiss("rhone")
        draw_margin(rhone_run)
        draw_winter(rhone_run)
        draw_melange()
