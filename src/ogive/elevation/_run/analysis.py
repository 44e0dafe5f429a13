"""The steps of the section `elevation`, in the order in which a notebook would call them."""

from collections.abc import Callable
from typing import TYPE_CHECKING

import geopandas as gpd
import pandas as pd
import xarray as xr

from ... import elevation, masks, view
from ...core import grid, ground
from ...core._runtime.words import format_count, format_size
from ...errors import ParameterError
from ...run._analyses.base import Analysis, Results
from ...run._paper.phrases import format_range, join
from ...run._steps.areas import choose_dataset, log_once
from ...run._steps.records import Record
from ...run._steps.scenes import Scenes
from ...run.config import RunConfig
from ...run.report import Chapter
from .._flux.inputs import require_common_span, span_of
from . import section as names
from .inputs import KEYS, Inputs
from .report import describe_results
from .sentences import ElevationProducts, describe_elevation

if TYPE_CHECKING:
    from matplotlib.figure import Figure

_VARIABLES = {names.DHDT: "dhdt", names.THICKNESS: "thickness", names.BALANCE: "balance"}


class Elevation(Analysis):
    """Thickness change, ice thickness, discharge and mass balance."""

    @log_once()
    def __init__(self, config: RunConfig, velocity: xr.Dataset, scenes: Scenes, *, read_pixels: bool) -> None:
        self.inputs = Inputs(config, velocity)
        self.section = config.elevation
        self.inputs.check(read_pixels=read_pixels)

    def explain(self) -> str:
        """Say what will be read and written."""
        inputs = self.inputs
        section = self.section
        read = []
        if section.dems is not None:
            read.append(_describe_dems(inputs.dems))
        if inputs.glaciers is not None:
            read.append(format_count(len(inputs.glaciers), "glacier"))
        if inputs.points is not None:
            read.append(format_count(len(inputs.points), "altimetry point"))
        if section.gates is not None:
            gates = inputs.gates
            n_drawn = 0 if gates.drawn is None else len(gates.drawn)
            read.append(format_count(n_drawn + len(gates.points), "gate"))
        if section.bed:
            read.append("thickness from the bed")
        elif section.thickness == names.FROM_VELOCITY:
            read.append("thickness from the velocity")
        elif section.has_thickness:
            read.append("thickness from a map")

        written = []
        if inputs.has_trend:
            written += [names.SHIFTS, names.DHDT, names.CHANGE_TABLE]
            if section.altimetry:
                written.append(names.ALTIMETRY_TABLE)
        if section.has_thickness:
            written.append(names.THICKNESS)
        if section.gates:
            written += [names.GATES, names.DISCHARGE]
        if section.mass_balance:
            written += [names.BALANCE, names.BALANCE_TABLE]
        return f"{join(read)}. Writes {join(written)}."

    @log_once()
    def write(self, velocity: xr.Dataset, mean: xr.Dataset, series: xr.Dataset | None, results: Results) -> None:
        """Compute and write all results. If one fails, only the results that depend on it are missing too."""
        section = self.section
        flow = choose_dataset(velocity, series)
        products = ElevationProducts()  # each step adds its dataset, for the later steps
        if section.dems is not None:
            self._write_change(products, results)
        gates = self._write_gates(mean, results)
        if section.has_thickness:
            self._write_thickness(flow, gates, products, results)
        if gates is not None:
            has_windows = flow is series or velocity.sizes["mid_date"] == 1
            self._write_discharge(flow if has_windows else mean, gates, products, results)
        if section.mass_balance:
            self._write_balance(flow, products, results)
        has_means = names.CHANGE_TABLE in results.written
        results.record.methods = describe_elevation(section, products, has_means=has_means)

    @staticmethod
    def report(config: RunConfig, record: Record) -> Chapter:
        """Describe the results from their files."""
        return describe_results(config, record)

    def _write_change(self, products: ElevationProducts, results: Results) -> None:
        """Align the DEMs, and write the elevation change with its tables. Sets `dems` and `rates` of `products`."""
        inputs = self.inputs
        with results.attempt("the elevation change", KEYS["dems"]):
            aligned = inputs.aligned
            products.dems = aligned
            if "shift_z" in aligned.coords:
                results.add_table(elevation.shift_table(aligned), names.SHIFTS)
                results.add_figure(view.plot_shifts(aligned), "coregistration")
            if inputs.has_trend:
                trend = elevation.trend(aligned, **inputs.section.get_specified("max_rate"))
                products.rates = self._write_map(trend, names.DHDT, results)
                first = products.rates.attrs["time_coverage_start"][:10]
                last = products.rates.attrs["time_coverage_end"][:10]
                results.record.facts["period"] = f"from {first} to {last}"
                results.add_figure(view.dhdt_map(products.rates, outlines=inputs.glaciers), "dhdt")
        if products.rates is None:
            return
        with results.attempt("the elevation change of the glaciers", KEYS["outlines"]):
            self._write_means(elevation.mean_change, products.rates, names.CHANGE_TABLE, "elevation_change", results)
        if inputs.points is not None and inputs.points["time"].notna().any():
            with results.attempt("the check against altimetry", KEYS["altimetry"]):
                scores = elevation.check_trend(products.rates, inputs.points).scores
                results.add_table(scores.reset_index(names="name"), names.ALTIMETRY_TABLE)

    def _write_thickness(
        self, flow: xr.Dataset, gates: gpd.GeoDataFrame | None, products: ElevationProducts, results: Results
    ) -> None:
        """Write the map of the ice thickness and its figure. Sets `thickness` of `products`."""
        inputs = self.inputs
        section = self.section
        surface = products.rates if inputs.has_trend else products.dems
        is_estimate = section.thickness == names.FROM_VELOCITY
        if surface is None and (is_estimate or section.bed):
            results.add_problem("The ice thickness is missing, because the surface is.")
            return
        with results.attempt("the ice thickness", KEYS["thickness"]):
            if is_estimate:
                thickness = elevation.thickness_from_velocity(flow, surface, ice=inputs.outlines)
            else:
                thickness = inputs.open_thickness(surface)
            products.thickness = self._write_map(thickness, names.THICKNESS, results)
            figure = view.thickness_map(products.thickness)
            if gates is not None:
                _draw_gates(figure, gates.to_crs(str(grid.geobox_of(thickness).crs)))
            results.add_figure(figure, "thickness")

    def _write_gates(self, flow: xr.Dataset, results: Results) -> gpd.GeoDataFrame | None:
        """Lay a gate across the flow at each point, then write and return all gates; None if there are none."""
        drawn, points = self.inputs.gates
        lines = [] if drawn is None else [drawn[["name", "geometry"]]]
        for name, point in points.items():
            with results.attempt(f"the gate {name!r}", KEYS["gates"]):
                laid = elevation.lay_gates(flow, {name: point}, ice=self.inputs.outlines)
                lines.append(laid.assign(name=name)[["name", "geometry"]])
        if not lines:
            return None
        projected = [line.to_crs(lines[0].crs) for line in lines]
        gates = gpd.GeoDataFrame(pd.concat(projected, ignore_index=True))
        results.add_table(gates, names.GATES)
        return gates

    def _write_discharge(
        self, flow: xr.Dataset, gates: gpd.GeoDataFrame, products: ElevationProducts, results: Results
    ) -> None:
        """Write the table of the discharge and its figure. Sets `discharge` of `products`."""
        if products.thickness is None:
            results.add_problem("The discharge is missing, because the ice thickness is.")
            return
        with results.attempt("the discharge", KEYS["gates"]):
            options = self.section.get_specified("depth_factor")
            reason = _explain_fixed_thickness(flow, products.thickness, products.rates)
            if reason:
                note = f"The thickness is the same at all dates, and the error omits its change: {reason}."
            else:
                note = None
                options["rates"] = products.rates
            flux = elevation.discharge(flow, products.thickness, gates, **options)
            products.discharge = flux
            results.add_notes(names.DISCHARGE, note, flux.attrs.get("error_note"))
            table = elevation.discharge_table(flux)
            span = None if "start" in table else span_of(flow)
            if span is not None:
                table.insert(1, "start", span[0])
                table.insert(2, "end", span[1])
            results.add_table(table, names.DISCHARGE)
            results.add_figure(view.plot_discharge(flux), "discharge")

    def _write_balance(self, flow: xr.Dataset, products: ElevationProducts, results: Results) -> None:
        """Write the map of the mass balance with its table and figures. Sets `balance` of `products`."""
        if products.rates is None or products.thickness is None:
            results.add_problem("The mass balance is missing, because the elevation change or the ice thickness is.")
            return
        with results.attempt("the mass balance", KEYS["mass_balance"]):
            options = self.section.get_specified("depth_factor", "smoothing")
            balance = elevation.mass_balance(flow, products.thickness, products.rates, **options)
            stored = self._write_map(balance, names.BALANCE, results)
            products.balance = stored
            self._write_means(elevation.mean_balance, stored, names.BALANCE_TABLE, "mass_balance_bands", results)
            results.add_figure(view.balance_map(stored, outlines=self.inputs.glaciers), "mass_balance")

    def _write_means(
        self, average: Callable[..., gpd.GeoDataFrame], maps: xr.Dataset, name: str, stem: str, results: Results
    ) -> None:
        """Write the means of `maps` over whole glaciers and over their elevation bands, as one table called `name`.

        The bands of the largest glaciers are drawn in the figure `stem`.
        """
        glaciers = self.inputs.glaciers
        whole = average(maps, glaciers)
        bands = average(maps, glaciers, band=self.section.band_height)
        table = pd.concat([whole, bands], ignore_index=True)
        results.add_table(table[[*bands.columns, *whole.columns.difference(bands.columns)]], name)
        if bands["band_low"].notna().any():
            results.add_figure(view.plot_bands(bands), stem)

    def _write_map(self, maps: xr.Dataset, name: str, results: Results) -> xr.Dataset:
        """Write a store, and note for the report its warnings and the share of the ice that has each flag."""
        # The attribute keeps a resumed run from reusing blocks that were computed with another rule for outliers.
        stored = results.add_store(maps.assign_attrs(elevation_revision=1), name)
        if self.inputs.glaciers is None:
            ice = stored[_VARIABLES[name]].variable != 0
        else:
            ice = masks.outlines(self.inputs.glaciers, stored).variable
        results.count_gaps(name, stored, _VARIABLES[name], ice)
        return stored


def _describe_dems(dems: xr.Dataset) -> str:
    """State the number, dates, size and vertical datum of a stack of DEMs."""
    heights = dems["elevation"]
    days = dems["time"].values.astype("M8[D]")
    pixel_size = ground.pixel_size(grid.geobox_of(heights))
    details = [
        format_range(str(days[0]), str(days[-1])),
        f"{heights.sizes['x']} x {heights.sizes['y']} px of {pixel_size:.3g} m",
        format_size(heights.nbytes / 1e9),
        f"vertical datum {heights.attrs['vertical_datum']}",
    ]
    return f"{format_count(len(days), 'DEM')} ({', '.join(details)})"


def _explain_fixed_thickness(flow: xr.Dataset, thickness: xr.Dataset, rates: xr.Dataset | None) -> str:
    """Say why the thickness cannot be adjusted by dh/dt to the dates of the velocities; "" if it can."""
    if rates is None:
        return "the run has no elevation change"
    if "reference_time" not in thickness.attrs:
        return "its map has no date (elevation.thickness_date)"
    try:
        require_common_span(span_of(flow), span_of(rates))
    except ParameterError:
        return "the DEMs are of other years than the images"
    return ""


def _draw_gates(figure: "Figure", gates: gpd.GeoDataFrame) -> None:
    """Add the gates and their names to a map, without moving its frame."""
    ax = figure.axes[0]
    ax.set_autoscale_on(False)
    for name, line in gates.explode().itertuples(index=False):
        ax.plot(*line.xy, color="#d55e00", lw=1.6, zorder=6)
        ax.annotate(name, line.coords[-1][:2], (3, 3), textcoords="offset points", fontsize=8, parse_math=False)
