"""The methods paragraph: data, matching, corrections and filters in their order, inversion, errors and software."""

import json
import os
import re
from collections.abc import Iterator, Sequence
from importlib.metadata import version
from os import PathLike

import numpy as np
import xarray as xr

from ..._advice import advise
from ...core import grid, provenance
from ...core._columns import is_stored
from ...core._runtime.words import format_count
from ...core._storage.paths import as_path
from ...core._velocity.error_parts import PACE
from ...core._velocity.period import BORROW_STEP
from ...core._velocity.vector_errors import has_matcher_errors
from ...core.provenance import LATER_VERSION, MAP_FIT, MAP_STEP
from ...errors import ParameterError
from ...store._opening import find_run_folder
from ...store._runs import open_source
from ...track._ice import AUTO
from .._steps.alignment import Alignment, load_alignment
from .._steps.records import load_record
from ..config import ANALYSES, MAP, MATCHES, SERIES, VELOCITY
from ..result import RunResult
from . import phrases
from .corrections import MAP_FITTED, describe_borrowing, describe_mean_map, describe_pair_errors
from .data import (
    DATES,
    History,
    describe_alignment,
    describe_images,
    describe_inventory,
    describe_pairs,
    describe_product,
)
from .document import Methods, quote
from .phrases import fill_phrase, format_days, join, name_with_parameters
from .rock import describe_rock

_LIBRARIES = {"numpy": "NumPy {}[@harris2020]", "numba": "Numba {}[@lam2015]", "xarray": "xarray {}[@hoyer2017]"}
_REGION = (
    "Annual means were fitted by robust generalised least squares, without long pairs that had matched stationary "
    "topography; noisy cells drew on their neighbours. Where the pairs did not constrain a year, the mean of the "
    "observed season was taken and flagged. Errors are 1σ and include those of the co-registration."
)


def methods(
    data: xr.Dataset | str | PathLike[str] | RunResult,
    pairs: xr.Dataset | str | PathLike[str] | RunResult | None = None,
) -> Methods:
    """Write the methods paragraph of a result, with its references, from the steps that the result records.

    Parameters
    ----------
    data : xr.Dataset, path or result of a run
        Pairs, a series or a mosaic, also of ITS_LIVE; or the path of such a store, or the folder of a run.
    pairs : xr.Dataset or path, optional
        The pairs that a series or a mosaic was made from. The paragraph then states their dates and baselines and
        the number of scenes. The pairs of a run are found without this argument.

    Returns
    -------
    Methods
        It prints as the paragraph, and has `text`, `latex`, `bibtex` and `write(folder)`. Steps outside ogive, such as
        arithmetic in xarray, are not recorded and not described.

    Raises
    ------
    ParameterError
        The data record no step, or `pairs` holds no pairs.

    Examples
    --------
    >>> steps = [{"step": "filters.speed_limit", "maximum": 900.0}]
    >>> methods(xr.Dataset(attrs={"provenance": json.dumps({"steps": steps})}))
    Vectors were accepted up to a speed of 900 m/yr. Processing used ogive ...
    """
    dataset = _open(data, "data")
    if "units" in _read_history(dataset):
        fix = "take methods.txt and references.bib from the folder of the region"
        raise ParameterError("data", rule="is the mosaic of a region, whose run has written its methods", fix=fix)
    source = as_path(str(dataset.encoding.get("source", "")))
    if pairs is None and source.name in (MAP, SERIES) and (source.parent / VELOCITY).is_dir():
        pairs = source.parent / VELOCITY
    pair_dataset = None if pairs is None else _open(pairs, "pairs")
    if pair_dataset is not None and not _has_pairs(pair_dataset):
        raise ParameterError("pairs", rule="must hold image pairs", fix="pass the dataset that went into the inversion")
    if not (_read_history(dataset).keys() & {"kernel", "steps"} or "method" in dataset.attrs):
        fix = advise(
            "pass a result of {ogive.track}, {ogive.open_velocity}, {ogive.invert} or {ogive.mosaic}, "
            "with its attributes"
        )
        raise ParameterError("data", rule="must record how it was made", value="no provenance", fix=fix)
    alignment = load_alignment(source.parent) if source.name in (MATCHES, VELOCITY, MAP, SERIES) else None
    analyses = []
    if _is_whole_run(data, source.name):
        analyses = [load_record(source.parent, name).methods for name in ANALYSES]
    return describe_run(dataset, pair_dataset, alignment=alignment, analyses=analyses)


def describe_run(
    dataset: xr.Dataset,
    pairs: xr.Dataset | None = None,
    glaciers: Sequence[str] = (),
    *,
    alignment: Alignment | None = None,
    analyses: Sequence[str] = (),
) -> Methods:
    """Write the methods paragraph of a dataset.

    Parameters
    ----------
    dataset : xr.Dataset
        Pairs, a map or a series.
    pairs : xr.Dataset, optional
        The pairs behind a map or a series.
    glaciers : sequence of str
        Texts that may be ids of the Randolph Glacier Inventory, which is then credited.
    alignment : Alignment, optional
        The shifts that a run applied to its images before matching.
    analyses : sequence of str
        Sentences on the run's further analyses.
    """
    history = _read_history(dataset)
    if _has_pairs(dataset):
        pairs = dataset
    state = provenance.correction(dataset if pairs is None else pairs)
    on_pairs = "" if pairs is None else _describe_used_pairs(pairs)
    if not on_pairs and state.pairs:
        on_pairs = f"The data comprise {format_count(state.pairs, 'image pair')}."
    on_data = " ".join(filter(None, (on_pairs, describe_alignment(alignment, history))))
    sentences = list(_describe_history(history, pairs, state, on_data))

    # A series does not record its inversion as a step: the steps beyond those of its pairs came after it.
    inversion = _describe_inversion(dataset)
    n_later_steps = _count_steps_after_inversion(history, pairs) if inversion else 0
    inversion_position = len(sentences) - n_later_steps
    sentences.insert(inversion_position, inversion)

    # The sentence on the pairs' errors precedes the first step that uses them: the mean map, or else the inversion.
    map_positions = [k for k, sentence in enumerate(sentences) if sentence.startswith(MAP_FITTED)]
    first_use = min([*map_positions, inversion_position])
    sentences.insert(first_use, describe_pair_errors(history, pairs, state))
    on_rock = describe_rock(dataset.attrs)
    return _join_with_software([*sentences, on_rock, *analyses, describe_inventory(glaciers)], [history])


def _describe_used_pairs(pairs: xr.Dataset) -> str:
    """Describe the pairs that have vectors, as the answer of a run counts them, and count the others."""
    vx = pairs.variables.get("vx")
    is_cheap = vx is not None and vx.ndim == 3 and (vx.chunks is None or is_stored(vx))
    if not (is_cheap and has_matcher_errors(pairs)):
        return describe_pairs([pairs])
    is_used = pairs["vx"].notnull().any(("y", "x")).values
    if is_used.all() or not is_used.any():
        return describe_pairs([pairs])
    others = format_count(int((~is_used).sum()), "further pair")
    return f"{describe_pairs([pairs.isel(mid_date=is_used)])} We left out {others}, which gave no vectors."


def describe_region(
    units: Sequence[xr.Dataset],
    glaciers: Sequence[str],
    *,
    across_orbits: bool,
    on_rock: str = "",
    borrowing: History | None = None,
) -> Methods:
    """Write the methods paragraph of a region's mosaic, from the registered and filtered pairs of its units.

    `on_rock` describes the check of the errors on stable ground, and `borrowing` names the scenes of other years.
    """
    histories = [_read_history(unit) for unit in units]
    unknown = provenance.Correction("unknown")
    sentences = [
        f"Surface velocities were measured by feature tracking in {describe_images(histories)}.",
        describe_pairs(units),
    ]
    sentences += [_describe_matching(history) for history in histories]
    for history in histories:
        sentences += [_describe_step(step, unknown) for step in history.get("steps", [])]
    if across_orbits:
        sentences.append(phrases.STEPS["correct.parallax"])
    if borrowing is not None:
        sentences.append(describe_borrowing(borrowing))
    sentences += [_REGION, on_rock, describe_inventory(glaciers)]
    distinct_sentences = list(dict.fromkeys(sentences))
    return _join_with_software(distinct_sentences, histories)


def _open(data: object, name: str) -> xr.Dataset:
    """Open the argument of `methods` that is called `name`: a dataset, a store, or a run's result or folder.

    For a run, the name "data" opens its series, or its pairs if it has no series. The name "pairs" opens its pairs.
    """
    if isinstance(data, xr.Dataset):
        return data
    if not isinstance(data, str | PathLike) and find_run_folder(data) is None:
        fix = advise("pass a whole dataset, the path of a store", "the result of {ogive.measure}")
        raise ParameterError(name, rule="must be a dataset or a path", value=type(data).__name__, fix=fix)
    return open_source(data, "series" if name == "data" else "pairs")


def _is_whole_run(data: object, store_name: str) -> bool:
    """Return True if `data` is the result or the folder of a whole run, and not a dataset or a single store.

    `store_name` is the name of the store that was opened for `data`.
    """
    if isinstance(data, xr.Dataset):
        return False
    if isinstance(data, str | PathLike):
        return as_path(os.fspath(data)).name != store_name
    return True


def _has_pairs(dataset: xr.Dataset) -> bool:
    return all(name in dataset.variables for name in DATES)


def _read_history(dataset: xr.Dataset) -> History:
    try:
        return dict(provenance.read(dataset))
    except (ValueError, TypeError):  # free text from other software
        return {}


def _count_steps_after_inversion(history: History, pairs: xr.Dataset | None) -> int:
    """Count the processing steps that were applied to a series after its inversion.

    These are the steps that the provenance of `pairs` lacks. Without `pairs`, they are recognised by their names.
    """
    steps = history.get("steps", [])
    if pairs is None:
        return sum(str(step.get("step")).startswith(provenance.AFTER_INVERSION) for step in steps)
    # `invert(mean=)` corrects the pairs itself.
    series_steps = [step for step in steps if step.get("step") != MAP_STEP]
    pair_steps = [step for step in _read_history(pairs).get("steps", []) if step.get("step") != MAP_STEP]
    return max(0, len(series_steps) - len(pair_steps))


def _list_sources(step: History) -> list[History]:
    """Return the provenance of each dataset that a step has combined, as `fuse` does."""
    return [source for source in step.get("sources", []) if source]


def _describe_history(
    history: History, pairs: xr.Dataset | None, state: provenance.Correction, on_data: str = ""
) -> Iterator[str]:
    """Yield the sentences for the matching and each step of a provenance, including the steps of fused sources.

    `on_data` states the numbers and dates of the pairs. It follows the sentence that says where the data come from.
    """
    if "kernel" in history:
        yield f"Surface velocities were measured by feature tracking in {describe_images([history])}."
        yield on_data
        yield _describe_matching(history)
    for step in history.get("steps", []):
        name = step.get("step")
        sources = _list_sources(step)
        on_sources: list[str] = []
        for source in sources:
            on_sources += _describe_history(source, None, provenance.Correction("unknown"))
        yield from dict.fromkeys(on_sources)
        if name == "open_velocity" and not sources:
            yield describe_product(step, pairs)
        if name in (MAP_FIT, MAP_STEP):
            yield describe_mean_map(step, pairs)
        elif name == BORROW_STEP:
            yield describe_borrowing(step)
        else:
            yield _describe_step(step, state)
        if name in ("open_velocity", "fuse"):
            yield on_data


def _describe_matching(history: History) -> str:
    kernel = dict(history["kernel"])
    name = str(kernel.pop("name", ""))
    if "weights" in kernel:
        kernel["weights"] = re.split(r"[/\\]", str(kernel["weights"]))[-1]
    matcher = fill_phrase(phrases.KERNELS, name, kernel) or f"the method {name_with_parameters(name, kernel)}"
    prefilter = _describe_prefilter(kernel.get("enhance"))
    if prefilter:
        sentences = [f"Images were pre-filtered with {prefilter} and matched by {matcher}."]
    else:
        sentences = [f"Images were matched by {matcher}."]
    search_prefilter = _describe_prefilter(kernel.get("search_enhance"))
    if search_prefilter:
        sentences.append(f"The search for whole pixels used {search_prefilter} instead.")
    if "relief" in history:
        sentences.append(phrases.RELIEF.format(percent=100 * history["relief"]))
    if "ice" in history:
        sentences.append(phrases.STRIPS_FROM_MOTION if history["ice"] == AUTO else phrases.STRIPS_FROM_OUTLINES)
    if "prior_crc" in history:
        sentences.append("The search was centred on a prior velocity field.")
    if "stack" in history:
        sentences.append("Correlation surfaces were averaged over the pairs of each stack [@meinhart2000].")
    elif name in phrases.KERNELS and kernel.get("refine") in phrases.REFINEMENTS:
        sentences.append(f"Sub-pixel displacements came from {phrases.REFINEMENTS[kernel['refine']]}.")
    pixel_size = history.get("cube", {}).get("pixel_size")
    if pixel_size and kernel.get("step"):
        sentences.append(f"The velocity grid has a spacing of {pixel_size * kernel['step']:.4g} m.")
    return " ".join(sentences)


def _describe_prefilter(names: str | None) -> str:
    """Put a chain of pre-filters, such as "wallis+sobel", into words; "" if there is none."""
    parts = [phrases.PREFILTERS.get(name, f"the filter “{quote(name)}”") for name in (names or "none").split("+")]
    return ", then ".join(filter(None, parts))


def _describe_step(step: History, state: provenance.Correction) -> str:
    """Return the sentences for one step of a provenance; "" for a step that changed nothing."""
    parameters = {key: value for key, value in step.items() if key != "step"} | step.get("resolved", {})
    name = str(step.get("step"))
    if name == "correct.stable_ground" and not step.get("planes"):
        if state.state == "none":
            return "No pair had enough stable ground for a co-registration."
        parameters["corrected"] = _describe_corrected_pairs(state)
    if name == "correct.sunlight":
        fits = step.get("sensors", {}).values()
        if not any(np.any(fit.get("subtracted", 0)) for fit in fits):
            return ""
    if step.get("across", 1) == step.get("left_out"):
        return "Pairs across orbits were left out."
    if name == "mosaic" and step.get("method") == "weighted":
        parameters["method"] = "error-weighted mean"
    text = fill_phrase(phrases.STEPS, name + _find_variant(step), parameters)
    if text is None:
        return f"The step {name_with_parameters(name, parameters)} was applied."
    if text and step.get("left_out"):
        text += f" For lack of an estimate, {format_count(step['left_out'], 'pair was', 'pairs were')} left out."
    return text


def _describe_corrected_pairs(state: provenance.Correction) -> str:
    """Say which pairs were corrected on stable ground, as the object of a sentence."""
    if not state.pairs:
        return "each pair that had enough of it"
    if state.pairs == 1:
        return "the pair"
    return f"{state.pairs - state.uncorrected} of {format_count(state.pairs, 'pair')}"


def _find_variant(step: History) -> str:
    """Return the suffix of the step's key in `phrases.STEPS`, such as ".planes"; "" for the usual form of the step."""
    for key in ("planes", "assumed", "found"):
        if step.get(key):
            return f".{key}"
    return ".mad" if step.get("form") == "mad" else ""


def _describe_inversion(series: xr.Dataset) -> str:
    """Describe the windows, the fit and the screening of a time series; "" for a dataset that is no series."""
    if not {"method", "parameters"} <= series.attrs.keys():
        return ""
    name = str(series.attrs["method"])
    options = json.loads(series.attrs["parameters"])
    variant = ".itslive" if name == "annual" and options.get("robust") is False else ""
    fit = fill_phrase(phrases.INVERSIONS, name + variant, options) or f"the method “{quote(name)}”"
    windows = "regular time windows"
    if "time_bnds" in series.variables and series["time_bnds"].size:
        bounds = series["time_bnds"].values.reshape(-1, 2)
        days = format_days(np.diff(bounds) / np.timedelta64(1, "D"))
        first = bounds.min().astype("M8[D]")
        last = bounds.max().astype("M8[D]")
        windows = f"{format_count(len(bounds), 'time window')} of {format_count(days, 'day')} ({first} to {last})"
    text = f"The pairs of each cell were inverted for mean velocities in {windows} by {fit}."
    screening = options.get("screening") or {}
    text += _describe_screening(series, screening.get("dt_max"))
    map_step = provenance.find_step(series, MAP_STEP) or {"paces": None}
    if PACE.variable in series and map_step["paces"] != 0:
        text += (
            " The fit started from the change of speed that the cells of a glacier shared, where it was significant."
        )
    if "vx_level_error" in series and "quality" in series:
        text += " The mean of each cell was adjusted to the mean map, unless the cell's own pairs contradicted it."
    if options.get("guided"):
        text += " The fit was guided by an earlier series."
    if options.get("error_propagation", True):
        text += " Errors are 1σ, propagated from the pairs through the fit."
    return text


def _describe_screening(series: xr.Dataset, longest: float | str | None) -> str:
    """State the rule for long pairs, and how many vectors the screening left out.

    `longest` is the option `dt_max`. The numbers are omitted for a lazy series that is not stored, because counting
    them would run the whole inversion.
    """
    rule = ""
    if isinstance(longest, str):
        rule = " Pairs were screened for decorrelation over long baselines."
    elif longest:
        rule = f" Baselines of up to {format_count(f'{longest:g}', 'day')} were accepted."
    if not {"n_screened", "n_pairs"} <= set(series.data_vars):
        return rule
    if series["n_screened"].chunks and "source" not in series.encoding:
        return rule
    n_vectors = int(series["n_pairs"].sum())
    n_screened = int(series["n_screened"].sum())
    n_rejected = int(series["n_rejected"].sum()) if "n_rejected" in series else 0
    if not n_screened and not n_rejected:
        return f"{rule} Screening left out no vector." if rule else ""
    vectors = f"{n_screened or 'none'} of {format_count(n_vectors, 'vector')} that entered the inversion"
    text = f"{rule} Screening left out {vectors}"
    if n_rejected:
        text += f", and the fit rejected {n_rejected} as outliers"
    return f"{text}."


def _join_with_software(sentences: Sequence[str], histories: Sequence[History]) -> Methods:
    """Join the sentences to a paragraph, and end it with the software.

    The versions are those that matched the images. If none is recorded, the installed version of ogive is named.
    """
    recorded = []
    for history in histories:
        recorded += [run["versions"] for run in _list_runs(history) if run.get("versions")]

    def list_versions(name: str) -> str:
        return join(quote(versions[name]) for versions in recorded if name in versions)

    libraries = []
    for name, template in _LIBRARIES.items():
        numbers = list_versions(name)
        libraries.append(template.format(f"{numbers} " if numbers else ""))
    libraries.append("Dask [@rocklin2015]")
    ogive_version = list_versions("ogive") or version("ogive")
    software = f"Processing used ogive {ogive_version} [@ogive] with {join(libraries)}."
    later_version = list_versions(LATER_VERSION)
    if later_version:
        software += f" The steps after the matching used ogive {later_version}."
    year = f"A year has {grid.YEAR_DAYS:g} days." if any("kernel" in history for history in histories) else ""
    return Methods(" ".join(filter(None, (*sentences, year, software))), ogive_version)


def _list_runs(history: History) -> list[History]:
    """Return the provenance of a dataset, of each update that appended pairs, and of each source that was fused."""
    runs = [history, *history.get("appended", [])]
    for step in history.get("steps", []):
        for source in _list_sources(step):
            runs += _list_runs(source)
    return runs
