"""The steps of the section `structure`, in the order in which a notebook would call them."""

from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr

from ... import store, structure, view
from ..._advice import advise, advise_in, register_stored, translate
from ...core import grid, ground
from ...core._runtime.progress import begin_step
from ...core._runtime.words import format_count
from ...core._storage.paths import as_path
from ...errors import OgiveError, get_message
from ...run._analyses.base import Analysis, Results, is_lasting
from ...run._html.background import read_run_background
from ...run._paper.phrases import join
from ...run._steps import records
from ...run._steps.areas import log_once
from ...run._steps.fronts import Fronts, load_fronts, remove_fronts, save_fronts
from ...run._steps.records import Record, is_finished_store
from ...run._steps.scenes import Scenes
from ...run.config import MATCHES, RunConfig
from ...run.report import Chapter
from .._outlines.common import UNKNOWN
from . import section as names
from .inputs import KEYS, Inputs
from .report import describe_results
from .sentences import describe_structure

_NO_ICE_FIX = register_stored(advise("set {stable.ice}"))
_NO_ICE = f"the run has no outlines of the ice, so gullies and shadows on rock count as fractures. Fix: {_NO_ICE_FIX}"
_FRONT_METHOD = 2
"""Version of the method that finds fronts. Raise it when `find_fronts` gives other lines, so that runs replace the
fronts that they have saved."""

_THRESHOLD = 0.5
"""Probability at or above which a pixel counts as fractured, or a cell as likely crevassed."""
_MAX_VALUES = 2_000_000
"""Quantiles come from a regular sample of about this many cells."""


class Structure(Analysis):
    """Strain rates, crevasses, rifts, calving fronts and outlines."""

    @log_once()
    def __init__(self, config: RunConfig, velocity: xr.Dataset, scenes: Scenes, *, read_pixels: bool) -> None:
        self.config = config
        self.section = config.structure
        self.inputs = Inputs(config, velocity, scenes)
        self.inputs.check(read_pixels=read_pixels)
        self._stores: dict[str, xr.Dataset] = {}
        self._front_problem = ""

    def explain(self) -> str:
        """Say what will be read and written."""
        section = self.section
        inputs = self.inputs
        velocity_steps = []
        if section.strain:
            velocity_steps.append("strain rates")
        if section.crevassing:
            velocity_steps.append("likely crevassing")
        if section.check_outlines:
            velocity_steps.append("the check of the outlines")
        parts = []
        if velocity_steps:
            parts.append(f"{join(velocity_steps)} from the velocities")
        if inputs.traced_fronts is not None:
            parts.append(f"the positions of {format_count(len(inputs.traced_fronts), 'traced front')}")
        if section.needs_images:
            parts += self._explain_image_steps()
        text = f"{'; '.join(parts)}. Writes {join(section.list_results())}."
        if section.fronts and section.flag_velocity:
            text += " Velocities beyond the fronts are flagged."
        return text

    def _explain_image_steps(self) -> list[str]:
        """Name each result that comes from the images, with the scenes that it reads."""
        section = self.section
        inputs = self.inputs
        scenes = format_count(inputs.scenes.cube.sizes["time"], "scene")
        parts = []
        if section.fractures:
            if section.fractures is True:
                chosen = f"the clearest of {scenes}"
            else:
                chosen = format_count(inputs.open_fracture_scenes().sizes["time"], "scene")
            height, width = inputs.scenes.geobox.shape.yx
            parts.append(f"fractures in {chosen} of {width} x {height} px")
        if section.fronts is True:
            parts.append(f"calving fronts in {scenes}")
        if inputs.rifts:
            parts.append(f"{format_count(len(inputs.rifts), 'rift')} in {scenes}")
        if section.outlines:
            parts.append("outlines from the scenes of late summer")
        return parts

    def list_scene_days(self) -> dict[str, str]:
        """Return the day of each scene, by id; nothing if no image is read."""
        if not self.section.needs_images:
            return {}
        cube = self.inputs.scenes.cube
        days = cube["time"].values.astype("datetime64[D]")
        return {str(scene): str(day) for scene, day in zip(cube["scene_id"].values, days, strict=True)}

    def hash_scenes(self) -> str:
        """Hash the ids and times of the scenes, and the method that finds their fronts; "" if no image is read."""
        if not self.section.needs_images:
            return ""
        cube = self.inputs.scenes.cube
        content = [cube[name].values.astype(str).tolist() for name in ("scene_id", "time")]
        if self.section.fronts is True:
            content.append(_FRONT_METHOD)
        return records.hash_content(content)

    @log_once()
    def write_masks(self, config: RunConfig) -> None:
        """Find or read the calving fronts and save them, unless they are saved already."""
        section = self.section
        inputs = self.inputs
        output = config.output
        if section.needs_images:
            inputs.scenes.drop_unreadable(output)
        if not section.fronts:
            return
        settings = section.model_dump_json(include={"fronts", "centreline", "front_width", "front_date"})
        sources = []
        if section.fronts is True:
            sources = [self.hash_scenes(), self.config.stable.model_dump_json(), records.hash_stores(output, [MATCHES])]
        origin = records.hash_content([settings, sources, records.hash_inputs(config, "structure")])
        if load_fronts(output, origin) is not None:
            return
        remove_fronts(output)
        table = inputs.traced_fronts
        if table is None:
            begin_step(f"finding the calving front in {format_count(inputs.scenes.cube.sizes['time'], 'scene')}")
            # Use the raw matches: the cleaned velocity lacks the vectors beyond the fronts that were found before.
            path = as_path(output) / MATCHES
            matches = store.open_velocity(path) if is_finished_store(path) else None
            try:
                with advise_in(KEYS["fronts"]):
                    table = structure.find_fronts(inputs.scenes.cube, inputs.centreline, velocity=matches, **inputs.box)
            except OgiveError as error:
                if not is_lasting(error):
                    raise
                self._front_problem = translate(get_message(error))
                return
        save_fronts(output, Fronts(table, inputs.centreline), origin)

    @log_once()
    def write(self, velocity: xr.Dataset, mean: xr.Dataset, series: xr.Dataset | None, results: Results) -> None:
        """Compute and write all results. If one fails, only the results that depend on it are missing too."""
        section = self.section
        if section.fractures:
            self._write_fractures(results)
        if section.fronts:
            self._write_fronts(velocity, results)
        if section.strain:
            self._write_strain(mean, series, results)
        if section.crevassing:
            self._write_crevassing(mean, results)
        if section.rifts is not None:
            self._write_rifts(mean, results)
        if section.outlines:
            self._write_outlines(velocity, results)
        if section.check_outlines:
            with results.attempt("the check of the outlines", KEYS["check_outlines"]):
                check = structure.check_outlines(velocity, self.inputs.outlines, water=self.inputs.find_water(velocity))
                results.add_table(check, names.OUTLINE_CHECK)
        results.record.methods = describe_structure(section, self._stores, results.written)

    @staticmethod
    def report(config: RunConfig, record: Record) -> Chapter:
        """Describe the results from their files."""
        return describe_results(config, record)

    def _write_fractures(self, results: Results) -> None:
        with results.attempt("the fractures", KEYS["fractures"]):
            cube = self.inputs.open_fracture_scenes()
            maps = structure.fractures(cube, ice=self.inputs.find_ice(cube))
            stored = self._write_map(maps, names.FRACTURES, "fracture", results)
            if self.inputs.find_ice(self.inputs.cells) is None:
                results.add_notes(names.FRACTURES, _NO_ICE)
            scenes = measure_fractures(stored)
            results.record.facts["fractures"] = scenes
            when = int(np.argmax(scenes["area"]))
            figure = view.fracture_map(stored, when=when, background=cube, outlines=self.inputs.glaciers)
            results.add_figure(figure, "fractures")

    def _write_fronts(self, velocity: xr.Dataset, results: Results) -> None:
        fronts = load_fronts(results.output)
        if fronts is None:
            results.add_problem(f"Missing or incomplete: the calving fronts. {self._front_problem}")
            return
        with results.attempt("the positions of the calving front", KEYS["fronts"]):
            results.add_table(fronts.table, names.FRONTS)
            positions = structure.front_positions(fronts.table, fronts.centreline, velocity=velocity, **self.inputs.box)
            results.add_table(positions, names.POSITIONS)
            visible = fronts.table[~fronts.table.is_empty]
            if visible.empty:
                return
            background = self._find_background(visible["time"].max())
            figure = view.front_map(fronts.table, centreline=fronts.centreline, background=background)
            results.add_figure(figure, "fronts")
            results.add_figure(view.plot_fronts(positions), "front_positions")

    def _write_strain(self, mean: xr.Dataset, series: xr.Dataset | None, results: Results) -> None:
        source = series if self.section.strain == names.OF_SERIES else mean
        if source is None:
            fix = advise("set {structure.strain: true}", "shorten {invert.every}")
            results.add_problem("The strain rates are missing, because the run has no time series. Fix: " + fix)
            return
        with results.attempt("the strain rates", KEYS["strain"]):
            maps = structure.strain_rates(source, ice=self.inputs.find_ice(mean), **self.section.get_specified("width"))
            stored = self._write_map(maps, names.STRAIN, "e1", results)
            results.record.facts["strain"] = measure_rates(stored)
            figure = view.strain_map(stored, outlines=self.inputs.glaciers, background=self._find_background(None))
            results.add_figure(figure, "strain")

    def _write_crevassing(self, mean: xr.Dataset, results: Results) -> None:
        with results.attempt("the likely crevassing", KEYS["crevassing"]):
            options = self.section.get_specified("width", "temperature", "upstream")
            maps = structure.crevassing(mean, ice=self.inputs.find_ice(mean), **options)
            stored = self._write_map(maps, names.CREVASSING, "crevassing", results)
            results.record.facts["crevassing"] = measure_stress(stored)
            figure = view.crevassing_map(
                stored,
                fractures=self._stores.get(names.FRACTURES),
                outlines=self.inputs.glaciers,
                background=self._find_background(None),
            )
            results.add_figure(figure, "crevassing")

    def _write_rifts(self, mean: xr.Dataset, results: Results) -> None:
        tables = []
        cube = self.inputs.scenes.cube
        for name, start in self.inputs.rifts.items():
            with results.attempt(f"the rift {name!r}", KEYS["rifts"]):
                table = structure.track_rift(cube, start, velocity=mean, date=self.section.rift_date)
                table.insert(0, "name", name)
                tables.append(table)
        if tables:
            rifts = gpd.GeoDataFrame(pd.concat(tables, ignore_index=True))
            results.add_table(rifts, names.RIFTS)
            if not rifts.is_empty.all():
                results.add_figure(view.plot_rift(rifts), "rifts")

    def _write_outlines(self, velocity: xr.Dataset, results: Results) -> None:
        with results.attempt("the outlines from the images", KEYS["outlines"]):
            cover = results.add_store(self.inputs.map_ice(velocity), names.ICE_COVER)
            self._stores[names.ICE_COVER] = cover
            known = cover.assign(known=cover["ice"].where(cover["ice"] != UNKNOWN))
            results.count_gaps(names.ICE_COVER, known, "known", None)
            results.add_figure(view.ice_cover_map(cover, outlines=self.inputs.glaciers), "ice_cover")
            outlines = structure.draw_outlines(cover, inventory=self.inputs.glaciers)
            results.add_table(outlines, names.OUTLINES)
            results.add_notes(names.OUTLINES, outlines.attrs.get("note"))

    def _write_map(self, maps: xr.Dataset, name: str, variable: str, results: Results) -> xr.Dataset:
        """Write a store, and note for the report the share of the ice that has each flag."""
        stored = results.add_store(maps, name)
        self._stores[name] = stored
        ice = self.inputs.find_ice(stored)
        results.count_gaps(name, stored, variable, None if ice is None else ice.variable)
        return stored

    def _find_background(self, time: pd.Timestamp | None) -> xr.DataArray | None:
        """Return the scene nearest to `time` if the section reads images, or else the background of the speed map."""
        if time is not None and self.section.needs_images:
            cube = self.inputs.scenes.cube
            nearest = np.abs(cube["time"].values - time.to_datetime64()).argmin()
            return cube["image"].isel(time=int(nearest))
        background, _ = read_run_background(self.config, self.inputs.cells)
        return background


# --- facts ------------------------------------------------------------------------------------------------------------
# The few numbers that the report quotes from the maps; the record holds them, so that a report reads no map.


def measure_rates(strain: xr.Dataset) -> dict[str, Any]:
    """Summarise the effective strain rate for the report: its median, its 95th percentile and its median error.

    Their keys are `median`, `high` and `error`; all are None for an empty map. `width` is the width of the fit.
    """
    rates = _sample(strain[["effective", "effective_error"]])
    return {
        "width": strain.attrs["width"],
        "median": _find_quantile(rates["effective"], 0.5),
        "high": _find_quantile(rates["effective"], 0.95),
        "error": _find_quantile(rates["effective_error"], 0.5),
    }


def measure_stress(crevassing: xr.Dataset) -> dict[str, Any]:
    """Return the assumed ice `temperature`, and the `share` of valid cells that are likely crevassed (None if none)."""
    likelihood = crevassing["crevassing"]
    n_valid = int(likelihood.count())
    share = int((likelihood >= _THRESHOLD).sum()) / n_valid if n_valid else None
    return {"temperature": crevassing.attrs["temperature"], "share": share}


def measure_fractures(fractures: xr.Dataset) -> dict[str, list[Any]]:
    """Return each scene's `time`, its mapped `area` [km2], and the `share` of that area that is fractured."""
    probability = fractures["fracture"].variable
    pixels = xr.Dataset({"valid": probability.notnull(), "broken": probability >= _THRESHOLD}).sum(["y", "x"]).compute()
    counts = zip(pixels["broken"].values.tolist(), pixels["valid"].values.tolist(), strict=True)
    return {
        "time": fractures["time"].values.astype("M8[D]").astype(str).tolist(),
        "area": (pixels["valid"].values * ground.pixel_size(grid.geobox_of(fractures)) ** 2 / 1e6).tolist(),
        "share": [broken / valid if valid else None for broken, valid in counts],
    }


def _sample(maps: xr.Dataset) -> xr.Dataset:
    """Load a regular sample of the cells, with about `_MAX_VALUES` values at most."""
    stride = int(np.sqrt(maps["effective"].size / _MAX_VALUES)) + 1
    return maps.isel(y=slice(None, None, stride), x=slice(None, None, stride)).compute()


def _find_quantile(values: xr.DataArray, level: float) -> float | None:
    finite = values.values[np.isfinite(values.values)]
    return float(np.quantile(finite, level)) if finite.size else None
