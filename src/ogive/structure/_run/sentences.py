"""The sentences of the methods paragraph on strain rates, crevasses, rifts, calving fronts and outlines."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

import xarray as xr

from ...core._runtime.words import format_count
from ...run._paper.document import quote
from ...run._paper.phrases import format_dates
from . import section as names

_STRAIN = (
    "Strain rates came from planes fitted with Gaussian weights to {source}, with the smoothness of a difference over "
    "{width:g} m."
)
_CREVASSING = (
    "The von Mises stress followed from the strain rates of the mean velocity over {width:g} m by Glen's law with "
    "n = 3 at {temperature:g} degrees Celsius. Its largest value within {upstream:g} m upstream was compared with a "
    "strength of {strength:g} kPa [@grinsted2024]."
)
_FRACTURES = "Fractures were model-labelled in {scenes} ({dates}) by an oriented line filter without training."
_RIFTS = "Rifts were model-labelled in each scene by following them from a given point."
_FRONTS = "Calving fronts {origin}, and their positions were averaged in a box along the centreline [@moon2008]."
_FOUND = "were model-labelled in each scene by a network trained on synthetic and drawn fronts [@mohajerani2019]"
_OUTLINES = (
    "Glacier outlines were model-labelled: clean ice by the ratio of red to shortwave infrared [@paul2020] in a stack "
    "of scenes, and adjoining debris-covered ice by its motion."
)
_CHECK = "The given outlines were compared with the ground that moves significantly."


def describe_structure(
    section: names.StructureSection, stores: Mapping[str, xr.Dataset], written: Collection[str]
) -> str:
    """Describe the steps that gave results. `stores` holds the maps by their names, and `written` names all results."""
    return " ".join(_list_sentences(section, stores, written))


def _list_sentences(
    section: names.StructureSection, stores: Mapping[str, xr.Dataset], written: Collection[str]
) -> Iterator[str]:
    if names.STRAIN in stores:
        source = "each time window of the series" if section.strain == names.OF_SERIES else "the mean map"
        yield _STRAIN.format(source=source, width=stores[names.STRAIN].attrs["width"])
    if names.CREVASSING in stores:
        yield _CREVASSING.format_map(stores[names.CREVASSING].attrs)
    if names.FRACTURES in stores:
        times = stores[names.FRACTURES]["time"].values
        yield _FRACTURES.format(scenes=format_count(len(times), "scene"), dates=format_dates(times))
    if names.RIFTS in written:
        yield _RIFTS
    if names.POSITIONS in written:
        if section.fronts is True:
            origin = _FOUND
        else:
            path = str(section.fronts).partition("?")[0]
            origin = f"came from “{quote(Path(path).name)}”"
        yield _FRONTS.format(origin=origin)
    if names.OUTLINES in written:
        yield _OUTLINES
    if names.OUTLINE_CHECK in written:
        yield _CHECK
