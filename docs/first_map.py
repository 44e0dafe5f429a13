"""Draw the pictures of docs/first-map.md by running its code, and that of the README: `python docs/first_map.py`.

The current folder must hold the files of `ogive fetch tutorial`.
"""

import re
from contextlib import chdir
from io import BytesIO
from pathlib import Path
from typing import Any

from matplotlib.figure import Figure
from PIL import Image

PAGE = Path(__file__).resolve().with_name("first-map.md")
WIDTH_PX, GAP_PX = 1600, 90
SERIES_WIDTH_INCHES = 5.4


def run_page(folder: Path) -> dict[str, Any]:
    """Run the code of the page in a folder with the files of the tutorial, and return its variables."""
    names: dict[str, Any] = {}
    with chdir(folder):
        exec("".join(re.findall(r"^```py\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.M | re.S)), names)
    return names


def draw_front_picture(speed_map: Path, series: Figure, path: Path) -> None:
    """Put the series beside the picture of the map, with the same height and size of letters."""
    left = Image.open(speed_map)
    dpi = left.info["dpi"][0]
    series.set_size_inches(SERIES_WIDTH_INCHES, left.height / dpi)
    drawn = BytesIO()
    series.savefig(drawn, dpi=dpi)
    right = Image.open(drawn)
    page = Image.new("RGB", (left.width + GAP_PX + right.width, left.height), "white")
    page.paste(left, (0, 0))
    page.paste(right, (left.width + GAP_PX, 0))
    page.thumbnail((WIDTH_PX, WIDTH_PX), Image.Resampling.LANCZOS)
    page.save(path, optimize=True)


if __name__ == "__main__":
    variables = run_page(Path())
    for path in Path().glob("first-*.png"):
        picture = Image.open(path).convert("RGB")
        picture.thumbnail((900, 900), Image.Resampling.LANCZOS)
        picture.save(PAGE.parent / "images" / path.name, optimize=True)
    draw_front_picture(Path("first-speed.png"), variables["figure"], PAGE.parent / "images" / "real-glaciers.png")
