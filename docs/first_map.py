"""Draw the pictures of docs/first-map.md by running its code: `python docs/first_map.py $OGIVE_DATA`."""

import re
import shutil
import sys
import tempfile
from contextlib import chdir
from pathlib import Path
from typing import Any

from PIL import Image

PAGE = Path(__file__).resolve().with_name("first-map.md")


def run_page(data: Path, folder: Path) -> dict[str, Any]:
    """Run the code of the page in a folder that gets the files which it names, and return its variables."""
    (folder / "yahtse").mkdir()
    for file in (data / "imagery/yahtse_landsat8_2016").glob("LC8*"):
        shutil.copyfile(file, folder / "yahtse" / file.name)
    shutil.copyfile(data / "timeseries/itslive_v2_point_columbia_61.1804_-146.9751.csv", folder / "columbia.csv")
    names: dict[str, Any] = {}
    with chdir(folder):
        exec("".join(re.findall(r"^```py\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.M | re.S)), names)
    return names


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        run_page(Path(sys.argv[1]), Path(name))
        for path in Path(name).glob("*.png"):
            picture = Image.open(path).convert("RGB")
            picture.thumbnail((900, 900), Image.Resampling.LANCZOS)
            picture.save(PAGE.parent / "images" / path.name, optimize=True)
