"""Draw the pictures of docs/gallery.md that no other page has: `python docs/gallery.py`.

Run `docs/rhone.py` in the current folder first.
"""

import re
from contextlib import chdir
from pathlib import Path
from typing import Any

from matplotlib.figure import Figure

import ogive as og

PAGE = Path(__file__).resolve().with_name("gallery.md")


def run_page(folder: Path) -> Figure:
    """Run the code of the page in the folder of the study of Rhone Glacier, and return its figure."""
    (code,) = re.findall(r"^```py\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    names: dict[str, Any] = {}
    with chdir(folder):
        exec(code, names)
    return names["figure"]


def save_picture(figure: Figure, name: str, dpi: int = 110) -> None:
    """Put a figure beside the page."""
    figure.savefig(PAGE.parent / "images" / f"gallery-{name}.png", dpi=dpi, bbox_inches="tight")


def main() -> None:
    """Renew the pictures."""
    save_picture(run_page(Path()), "panels", dpi=160)
    line = og.flowline("rhone-run", (-1000, 5161700))
    save_picture(og.view.hovmoller("rhone-run", line[line["distance"] >= 0], title="Rhone Glacier"), "hovmoller")


if __name__ == "__main__":
    main()
