"""The sentences of the methods paragraph on elevation change, ice thickness, discharge and mass balance."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import xarray as xr

from ...core import provenance
from ...core._runtime.words import format_count
from ...run._paper.document import quote
from ...run._paper.phrases import format_dates
from .section import FROM_VELOCITY, TO_ALTIMETRY, ElevationSection

_MEANS = (
    "In the means of glaciers, voids took the mean of their elevation band or, in poorly covered bands, the value "
    "of a weighted linear fit against elevation. Errors allow for the correlation "
    "between pixels on stable ground [@hugonnet2022]. Volume was converted to mass with a density of 850 ± 60 kg per "
    "cubic metre [@huss2013]."
)
_TREND = (
    "Elevation change is the slope of a weighted line through the heights of each pixel, without outliers, per 365.25 "
    "days."
)
_DISCHARGE = (
    "Discharge is the flux of ice with a density of {density:g} kg per cubic metre through {gates} "
    "[@mankoff2019]{rates}. Errors of the thickness were added up along each gate, and are kept apart from those "
    "of each date."
)
_BALANCE = (
    "Surface mass balance is the elevation change plus the divergence of the ice flux, smoothed over {smoothing:g} "
    "local ice thicknesses."
)


@dataclass
class ElevationProducts:
    """The datasets that the section `elevation` has computed. One that is not wanted, or has failed, is None."""

    dems: xr.Dataset | None = None
    """The co-registered DEMs."""
    rates: xr.Dataset | None = None
    """The map of elevation change."""
    thickness: xr.Dataset | None = None
    """The map of ice thickness."""
    discharge: xr.Dataset | None = None
    """The discharge through the gates."""
    balance: xr.Dataset | None = None
    """The map of surface mass balance."""


def describe_elevation(section: ElevationSection, products: ElevationProducts, *, has_means: bool) -> str:
    """Describe the steps that gave results; `has_means` says whether the elevation change was averaged by glacier."""
    return " ".join(_list_sentences(section, products, has_means))


def _list_sentences(section: ElevationSection, products: ElevationProducts, has_means: bool) -> Iterator[str]:
    if products.dems is not None and "is_aligned" in products.dems.coords:
        yield _describe_coregistration(section, products.dems)
    if products.rates is not None:
        yield _TREND
    if has_means:
        yield _MEANS
    if products.thickness is not None:
        yield _describe_thickness(section)
    if products.discharge is not None:
        flux = products.discharge
        gates = format_count(flux.sizes["name"], "gate")
        rates = ", with a thickness that follows the elevation change" if _read_last_step(flux)["rates"] else ""
        yield _DISCHARGE.format(density=flux.attrs["density"], gates=gates, rates=rates)
    if products.balance is not None:
        yield _BALANCE.format(smoothing=_read_last_step(products.balance)["smoothing"])
    if products.discharge is not None or products.balance is not None:
        if section.depth_factor is None:
            yield "The depth-averaged speed was taken as 0.9 times the surface speed, and more above 300 m/yr."
        else:
            yield f"The depth-averaged speed was taken as {section.depth_factor:g} times the surface speed."


def _describe_coregistration(section: ElevationSection, dems: xr.Dataset) -> str:
    times = dems["time"].values[dems["is_aligned"].values]
    subject = f"The {format_count(len(times), 'DEM')} ({format_dates(times)})"
    verb = "was" if len(times) == 1 else "were"
    target = " to altimetry" if section.reference == TO_ALTIMETRY else ""
    return f"{subject} {verb} co-registered{target} on stable ground [@nuth2011]."


def _describe_thickness(section: ElevationSection) -> str:
    if section.thickness == FROM_VELOCITY:
        return (
            "Ice thickness was estimated from surface speed and slope by the shallow-ice approximation [@millan2022]."
        )
    path = str(section.bed or section.thickness).partition("?")[0]
    name = quote(re.split(r"[/\\]", path)[-1])
    if section.bed:
        return f"Ice thickness is the surface minus the bed “{name}”."
    return f"Ice thickness came from “{name}”."


def _read_last_step(result: xr.Dataset) -> dict[str, Any]:
    return dict(provenance.read(result)["steps"][-1])
