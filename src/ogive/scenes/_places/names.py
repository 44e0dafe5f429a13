"""Glaciers by their name or id: the one search of areas, runs and the explorer.

`find_glaciers` lists all that may be meant: those that an inventory calls so, and the well-known ones of `known`.
`choose_glacier` takes one only if it is clearly meant, because a map of the wrong glacier looks as good as one of the
right glacier.
"""

import logging
import os
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from difflib import get_close_matches
from functools import cache, partial
from pathlib import Path
from typing import Any

import shapely

from ..._advice import advise
from ...errors import Quoted, SearchError
from .._antimeridian import cut_at_antimeridian
from ..gazetteer import whereabouts
from .features import parse_box
from .files import wrap_gdal_errors
from .glaciers import Glacier as Glacier
from .glaciers import Layer, describe_glaciers, join_repeats, name_origin, open_layers
from .glaciers import list_glaciers as list_glaciers
from .inventory import advise_fetch, find_inventory, is_rgi_id, list_regions
from .known import (
    MAX_GAP_KM,
    MAX_SIZE_RATIO,
    KnownGlacier,
    find_known,
    mark_outlines,
    measure_areas,
    measure_distances,
    read_known,
)
from .known import list_names as list_names
from .labels import ID_COLUMNS as ID_COLUMNS
from .labels import NAME_COLUMNS as NAME_COLUMNS
from .labels import find_id, list_own_names
from .labels import list_ids as list_ids
from .points import find_glacier_at, is_point
from .spelling import Match, compare_name, list_spellings, split_words

log = logging.getLogger("ogive")

_PATH = re.compile(
    r"[\\|~${]|^[a-z]:|:/|^\.*/|/$|\.((?-i:[a-z]\w{1,3}|[A-Z]{3,4})|geojson|(geo)?parquet|sqlite)$", re.IGNORECASE
)
"""Marks of a path. A slash or a colon alone is none: the RGI has "Dalmore/Roslin" and "Etonbreen: Austfonna"."""
_DATASET_SUFFIXES = (".shp", ".fgb", ".tab", ".mif")
"""Formats of which GDAL reads a whole folder as one file."""
_MAX_NAME_CHARS = 100
_MIN_AREA_RATIO, _MAX_FRAGMENT_DISTANCE_DEG = 10.0, 0.1
"""Inventories give the name of a glacier to patches around it, too. Those are this much smaller, and this near."""
_MIN_NAMESAKE_KM = 150.0
"""An outline this far from a well-known glacier is certainly another."""


def is_glacier_name(source: Any) -> bool:
    """Test whether a text is meant as the name of a glacier, or an id other than the RGI's, and not as a file.

    Examples
    --------
    >>> list(map(is_glacier_name, ["St. Sorlin", "Dalmore/Roslin", "B36-26", "ice.gpkg", "./ice", "RGI60-11.01450"]))
    [True, True, True, False, False, False]
    """
    if not isinstance(source, str) or len(source) > _MAX_NAME_CHARS:
        return False
    text = source.strip()
    has_name = any(map(str.isalpha, text)) or re.fullmatch(r"\d[\d_/-]*", text) is not None
    if not (has_name and text.isprintable()) or _PATH.search(text) or is_rgi_id(text):
        return False
    return not (os.path.exists(text) if "/" in text else is_dataset(text))  # noqa: PTH110


def is_dataset(path: str) -> bool:
    """Test whether a path is a file or a folder of outlines; an output that is named after its glacier is neither."""
    if not os.path.isdir(path):  # noqa: PTH112  # no error for a name that is too long
        return os.path.exists(path)  # noqa: PTH110
    has_outlines = any(file.suffix.lower() in _DATASET_SUFFIXES for file in Path(path).glob("*"))
    return has_outlines and not Path(path, "run.json").exists()


def find_glaciers(name: str, outlines: Any = None) -> list[Glacier]:
    """List the glaciers that a name or an id may mean: the best matches first, and among those the largest.

    Parameters
    ----------
    name : str
    outlines : path or GeoDataFrame, optional
        A vector file, a folder of them, or a table. Default: the inventories on this machine.

    Raises
    ------
    SearchError
        There are no outlines, no name in them resembles this one, or the well-known glacier's region is missing.
    """
    compare = cache(partial(compare_name, split_words(name)))
    famous = find_known(name)
    with wrap_gdal_errors("outlines", SearchError):
        layers = list(open_layers(outlines))
        if with_id := [glacier for layer in layers for glacier in _search_id(layer, name)]:
            return sorted(join_repeats(with_id), key=_rank)
        glaciers = join_repeats([glacier for layer in layers for glacier in _search_name(layer, compare, famous)])
    if any(glacier.is_named and glacier.match is Match.NAME and not glacier.id for glacier in glaciers):
        # The names of somebody's own outlines mean what they say.
        return sorted((replace(glacier, known=None) for glacier in glaciers if glacier.is_named), key=_rank)
    is_one_region = outlines is not None and len(_list_regions(layers)) < 2
    glaciers += [_make_box(known) for known in famous if _needs_box(known, glaciers, is_one_region=is_one_region)]
    if not glaciers:
        raise _explain_absence(name, outlines, layers, famous)
    glaciers.sort(key=_rank)
    _check_namesakes(name, outlines, layers, glaciers, famous)
    return glaciers


def find_clear_match(glaciers: list[Glacier]) -> Glacier | None:
    """Return the first glacier of `find_glaciers` if it is clearly meant.

    It must have the whole name, and be larger than those with further words in theirs. Any other of the same name must
    be a fragment beside it. A well-known glacier also wins over much smaller namesakes in its own region or in another
    language, as Fox Glacier over Foxbreen, but never over one that the inventory's own names clearly mean.
    """
    best, *others = glaciers
    named = None if best.known is None else _choose_by_own_names(glaciers)

    def is_rival(other: Glacier) -> bool:
        if other.match is not Match.NAME:
            return best.known is None and other.match is Match.WORDS and other.area_km2 > best.area_km2
        if other.known is not None:
            return other.known is not best.known
        if other.outline.distance(best.outline) < _MAX_FRAGMENT_DISTANCE_DEG:
            return best.box is None and other.area_km2 * _MIN_AREA_RATIO >= best.area_km2
        if best.known is None or best.box is not None:
            return True
        is_same_language = split_words(other.name).endings <= split_words(best.known.name).endings
        if is_same_language and list_regions([other.id]) - {best.known.region}:
            return True
        return other is named or other.area_km2 * MAX_SIZE_RATIO >= best.area_km2

    return best if best.match is Match.NAME and not any(map(is_rival, others)) else None


def choose_glacier(name: Any, outlines: Any = None, *, earlier_id: Any = None) -> Glacier:
    """Return the glacier that a name, an id or a point clearly means, and log it.

    Parameters
    ----------
    name : str or (longitude, latitude)
    outlines
        As in `find_glaciers`.
    earlier_id : str, optional
        The RGI id of an earlier choice. It stays, whatever other inventories hold, if the name means it in its own.

    Raises
    ------
    SearchError
        No glacier has the name, or several may be meant; the message lists them.
    """
    glacier = _confirm_choice(name, outlines, earlier_id)
    if glacier is None:
        glacier = find_glacier_at(name, outlines) if is_point(name) else _choose_by_name(name, outlines)
    if glacier.known is not None and glacier.box is not None:
        kind = glacier.known.kind
        remark = "The box may also hold rock, water and other ice; a mean speed of the %s needs its outline"
        log.warning("%r has no outline of its own, and stands for %s. " + remark, name, glacier, kind)
    else:
        log.info("%r is %s", name, glacier)
    return glacier


def _choose_by_name(name: str, outlines: Any) -> Glacier:
    glaciers = find_glaciers(name, outlines)
    if (glacier := find_clear_match(glaciers)) is not None:
        return glacier
    examples = [glacier.id or glacier.box for glacier in glaciers if glacier.id or glacier.box]
    fix = "give the whole name, or a file with the one outline"
    if examples:
        kind = "id or the box" if any(glacier.box for glacier in glaciers) else "id"
        fix = f"give the {kind} of the one that you mean, such as {examples[0]}"
    rule = "may mean several glaciers" if len(glaciers) > 1 else "is only a part of a glacier's name"
    raise SearchError(f"aoi {name!r}", rule=rule, value=Quoted(describe_glaciers(glaciers)), fix=fix)


def _choose_by_own_names(glaciers: list[Glacier]) -> Glacier | None:
    """Return the glacier that is clearly meant without the table of well-known ones."""
    named = sorted((glacier for glacier in glaciers if glacier.is_named), key=lambda g: (g.match, -g.area_km2))
    is_clear = bool(named) and find_clear_match([replace(glacier, known=None) for glacier in named]) is not None
    return named[0] if is_clear else None


def _confirm_choice(name: Any, outlines: Any, rgi_id: Any) -> Glacier | None:
    """Return the glacier of this id if the name or point clearly means it in its inventory."""
    with suppress(SearchError):  # that inventory has no such name
        if (inventory := find_inventory(rgi_id, outlines)) is None:
            return None
        glaciers = [find_glacier_at(name, inventory)] if is_point(name) else find_glaciers(name, inventory)
        choices = find_clear_match(glaciers), _choose_by_own_names(glaciers)
        return next((glacier for glacier in choices if glacier is not None and glacier.rgi_id == rgi_id), None)
    return None


def _rank(glacier: Glacier) -> tuple[Any, ...]:
    """Order by the match, then put well-known glaciers first, in their best inventory, and then the large ones."""
    if glacier.known is None:
        return glacier.match, 1, -glacier.area_km2
    inventory = (not glacier.is_named, not glacier.id.startswith("RGI2000"), not glacier.id)
    return glacier.match, 0, *inventory, -glacier.area_km2


def _search_id(layer: Layer, text: str) -> list[Glacier]:
    """List the surveys of the glaciers that have this id."""
    column, has_id = find_id(layer.attributes, text)
    if not has_id.any():
        return []
    glaciers = list_glaciers(layer.read(has_id.index[has_id]))
    return [glacier if glacier.id else replace(glacier, id=text, id_column=column) for glacier in glaciers]


def _search_name(layer: Layer, compare: Callable[[str], Match | None], famous: list[KnownGlacier]) -> list[Glacier]:
    """List the surveys of the glaciers whose name matches, and of those that are one of the well-known."""
    names = list_names(layer.attributes)
    ids = list_ids(layer.attributes)
    rows = [row for row, name in names.items() if name and compare(name) is not None]
    for known in famous:
        rows += layer.find_near(known.point, MAX_GAP_KM)
        rows += ids.index[ids == (known.rgi6_id or None)].tolist()
    if not rows:
        return []
    table = layer.read(rows)
    marks = [(known, mark_outlines(table, known)) for known in famous]
    surveys = []
    matches = []
    for row, (glacier, own_name) in enumerate(zip(list_glaciers(table), list_own_names(table), strict=True)):
        meant = next((known for known, marked in marks if marked[row] and _is_whole(glacier, known)), None)
        match = Match.NAME if meant is not None else compare(glacier.name)
        is_named = bool(own_name) and compare(own_name) is not None
        surveys.append(replace(glacier, match=Match.PART if match is None else match, known=meant, is_named=is_named))
        matches.append(match)
    found_ids = {survey.id for survey, match in zip(surveys, matches, strict=True) if match is not None} - {""}
    return [
        survey for survey, match in zip(surveys, matches, strict=True) if match is not None or survey.id in found_ids
    ]


def _is_whole(glacier: Glacier, known: KnownGlacier) -> bool:
    """Test whether an outline may stand for a well-known glacier: an outlet or ice cap needs its name and its size."""
    if known.box is None:
        return True
    is_large = glacier.area_km2 * _MIN_AREA_RATIO > _make_box(known).area_km2
    return known.has_name(split_words(glacier.name)) and known.has_size(glacier.area_km2) and is_large


def _needs_box(known: KnownGlacier, glaciers: list[Glacier], *, is_one_region: bool) -> bool:
    """Test whether an outlet or ice cap has no outline. Given outlines of one region mean their namesake."""
    if known.box is None or any(glacier.known is known for glacier in glaciers):
        return False
    box = _make_box(known).outline
    has_namesake = any(glacier.match is Match.NAME and not glacier.outline.intersects(box) for glacier in glaciers)
    return not (is_one_region and has_namesake)


def _make_box(known: KnownGlacier) -> Glacier:
    outline = cut_at_antimeridian(parse_box(known.box or (), known.name, SearchError))
    return Glacier(known.name, "", outline, float(measure_areas([outline])[0]), known=known, box=known.box)


def _check_namesakes(
    name: str, outlines: Any, layers: list[Layer], glaciers: list[Glacier], famous: list[KnownGlacier]
) -> None:
    """Refuse a lesser glacier while the region of the well-known one of that name is not fetched; else warn."""
    best = glaciers[0]
    for known in famous:
        is_missing = not any(glacier.known is known for glacier in glaciers)
        is_far = measure_distances([best.outline], known.point)[0] > _MIN_NAMESAKE_KM
        is_greater = best.box is not None or known.area_km2 is None or known.area_km2 > best.area_km2
        if not (is_missing and is_far and is_greater):
            continue
        may_be_fetched = outlines is None and known.box is None and known.region not in _list_regions(layers)
        if may_be_fetched and (best.known is None or best.box is not None):
            kind = "box" if best.box else "id"
            raise SearchError(
                f"aoi {name!r}",
                rule=f"is the well-known {_describe_known(known)}, whose region is not on this machine",
                value=Quoted(f"only {describe_glaciers(glaciers)}"),
                fix=advise_fetch(region=known.region)
                + f"; for another glacier, give its {kind}: {best.box or best.id}",
            )
        if best.match is Match.NAME:
            log.warning("%r is also the well-known %s, which is not in the outlines", name, _describe_known(known))


def _list_regions(layers: list[Layer]) -> set[int]:
    return {region for layer in layers for region in list_regions(list_ids(layer.attributes))}


def _describe_known(known: KnownGlacier) -> str:
    point: shapely.Point = known.point
    size = "" if known.area_km2 is None else f" of {known.area_km2:,g} km²"
    return f"{known.name}{size} at {point.x:.2f}, {point.y:.2f} {whereabouts(point)}"


def _explain_absence(name: str, outlines: Any, layers: list[Layer], famous: list[KnownGlacier]) -> SearchError:
    """Make the error for a name that no glacier has, with the names that are spelt most like it."""
    what = f"aoi {name!r}"
    origin = name_origin(outlines)
    rule = f"is neither a file nor a name or id in {origin}"
    if not origin:
        rule = "is no file, and there are no glacier outlines on this machine to look for that name in"
    if famous:
        value = Quoted("no outline for " + ", or for ".join(map(_describe_known, famous)))
        return SearchError(what, rule=rule, value=value, fix=_advise_known(famous, outlines, _list_regions(layers)))
    similar = _list_similar(name, layers)
    if "/" in name and not similar:
        return SearchError(what, rule="is neither an existing file nor a glacier", fix="check the path or the id")
    fix = "check the spelling" if outlines is not None else advise(advise_fetch(), "pass {outlines=}")
    if origin:
        fix = fix if outlines is not None else "if the glacier is in another region, " + fix
        fix += "; many glaciers have no name in an inventory, and need their id, a point on their ice, or a box"
    return SearchError(what, rule=rule, value=f"the similar {', '.join(similar)}" if similar else None, fix=fix)


def _advise_known(famous: list[KnownGlacier], outlines: Any, regions: set[int]) -> str:
    """Say how to get an outline of a well-known glacier."""
    wanted = dict.fromkeys(known.region for known in famous if outlines is not None or known.region not in regions)
    fetches = [advise_fetch(region=region) for region in wanted]
    if outlines is not None:
        return "give the id of one of these outlines; or " + advise(*fetches) + advise(", and leave out {outlines=}")
    return advise(*fetches, "pass {outlines=}") if fetches else "give its id, a point on its ice, or a box"


def _list_similar(name: str, layers: list[Layer]) -> list[str]:
    """List the names of the outlines and of well-known glaciers that are spelt most like this one."""
    names = {other for layer in layers for other in list_names(layer.attributes)} - {""}
    spellings = {key: known.name for known in read_known() for key in known.list_keys()}
    spellings |= {key: other for other in sorted(names) for key in list_spellings(other)}
    keys = get_close_matches("".join(split_words(name).stems), spellings, cutoff=0.8)
    return list(dict.fromkeys(spellings[key] for key in keys))
