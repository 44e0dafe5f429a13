"""Take the screenshots of docs/explore.md in Chromium: `PYTHONPATH=tests python docs/explore.py`.

Run `docs/rhone.py` in the current folder first.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from playwright.sync_api import Page

from support import browser

IMAGES = Path(__file__).resolve().with_name("images")
WINDOW_PX = (1366, 768)
RHONE = "RGI50-11.B4312n-1"
TONGUE = "-1700, 5160200"
AREAS = (
    "-1900,5159800 -1400,5159800 -1400,5160600 -1900,5160600 -1900,5159800",
    "-500,5164800 0,5164800 0,5165300 -500,5165300 -500,5164800",
)
"""The corners of a polygon on the tongue, and of one on the upper glacier."""


@contextmanager
def open_explorer(*options: str) -> Iterator[Page]:
    # In the end, every process in the explorer's folder is stopped.
    with (
        TemporaryDirectory() as folder,
        browser.explorer(Path(folder), "--no-browser", *options) as (url, _),
        browser.watched(url, size=WINDOW_PX, timeout=60) as seen,
    ):
        yield seen.page


def enter(page: Page, label: str, text: str) -> None:
    field = page.get_by_label(re.compile(rf"^{label}\b")).locator("visible=true").first
    field.fill(text)
    field.press("Enter")


def save(page: Page, step: str, shown: str) -> None:
    """Wait for an element and for the maps to settle, and save the window."""
    page.locator(shown).locator("visible=true").first.wait_for()
    page.wait_for_timeout(5000)
    page.screenshot(path=IMAGES / f"explore-{step}.png")


def main() -> None:
    with open_explorer(f"--outlines={Path.cwd()}/rhone/outlines/rgi_copy.shp") as page:
        enter(page, "Glacier or area", RHONE)
        save(page, "where", ".ogive-pathrow")
    with open_explorer(f"{Path.cwd()}/rhone-run") as page:
        page.locator(".ogive-look-picture").wait_for()
        enter(page, "Place", TONGUE)
        save(page, "look", ".ogive-look-picture")
        page.get_by_role("tab", name="2 Scenes").click()
        # The field holds the whole path, which says nothing to a reader.
        page.get_by_label("archive").first.evaluate("field => field.value = 'rhone/images'")
        save(page, "scenes", ".ogive-scene-map .leaflet-image-layer")
        page.get_by_role("tab", name="3 Pairs").click()
        save(page, "pairs", ".ogive-network")
        page.get_by_role("tab", name="4 Parameters").click()
        page.locator(".ogive-trial-map .leaflet-image-layer").wait_for()
        page.locator(".ogive-trial-map").click()
        save(page, "parameters", ".ogive-tile")
        page.get_by_role("tab", name="7 Areas").click()
        page.locator(".ogive-areas-map .leaflet-image-layer").first.wait_for()
        field = page.get_by_placeholder("glacier, file, or x,y")
        for corners in AREAS:
            field.fill(corners)
            field.press("Enter")
            page.wait_for_timeout(3000)
        save(page, "areas", ".ogive-areas-picture")


if __name__ == "__main__":
    main()
