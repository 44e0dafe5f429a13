"""The text of run files: the commented template, and a configuration as a file that can be run again."""

from collections.abc import Iterable
from dataclasses import fields
from typing import Any

import yaml
from pydantic import BaseModel

from ..kernels import Multipass
from ..track.pairs import PairRules
from ._schema.sections import AnalysisSection
from .config import RunConfig, Section

_DAYS = "  # days: [10, 60]  # an example; empty: by the speed of the ice"
_SHORT = """\
# A run of ogive. To see every setting: ogive init --full all.yaml
title: {defaults.title}
output: {defaults.output}  # folder for the results and the report

search:
  source: {defaults.search.source}  # an archive, items.json or a folder of images
  aoi: null  # a glacier's name or RGI id, [west, south, east, north] or a file
  outlines: null  # where that glacier is; null: from ogive fetch outlines
  datetime: null  # such as 2021-06/2022-10
  sensor: null  # sentinel-2, landsat, sentinel-1 or nisar; null: all optical
  max_cloud: null  # scenes with more cloud are left out [percent]

# pairs: {{days: [10, 60]}}  # between the images; without it, the run chooses

stable:  # Ground that does not move. Without a file, the run looks for it.
  ice: null  # vector file of glacier outlines; the ground outside is stable
  rock: null  # or a vector file of the stable ground itself

region:  # Only for a whole range, instead of aoi and datetime.
  outlines: null  # vector file of all glaciers to map
  years: null  # such as 2021 or 2019-2023
"""


def template(*, full: bool = True) -> str:
    """Make a commented run file of defaults.

    Parameters
    ----------
    full : bool
        List every field. False: only those of a first run, on one screen.

    Examples
    --------
    >>> config = RunConfig.model_validate(yaml.safe_load(template()))
    >>> config.search == RunConfig().search, config.make_kernel() == RunConfig().make_kernel()
    (True, True)
    """
    if not full:
        return _SHORT.format(defaults=RunConfig())
    lines = ["# A run of ogive: `ogive explain run.yaml` shows what it costs, `ogive run run.yaml` does it."]
    for name, info in RunConfig.model_fields.items():
        default = info.get_default(call_default_factory=True)
        if isinstance(default, AnalysisSection):
            heading, *field_lines = _format_section(name, default, type(default).model_fields)
            comments = [f"  # {line.lstrip()}" for line in field_lines]
            lines += ["", heading, *comments, ""]
        elif isinstance(default, Section):
            lines += ["", *_format_section(name, default, type(default).model_fields)]
        elif name == "pairs":
            lines += ["", f"{name}:  # {info.description}", _DAYS]
            lines += [f"  {rule.name}: {one_line(rule.default)}" for rule in fields(PairRules) if rule.name != "days"]
        elif name == "kernel":
            # As comments: radar has another kernel, and a max_shift or step that is written down is never adapted.
            lines += ["", f"{name}:  # {info.description}", "  # name: multipass  # the default; for radar speckle"]
            lines += [f"  # {option.name}: {one_line(option.default)}" for option in fields(Multipass)]
        else:
            lines += [f"{name}: {one_line(default)}  # {info.description}"]
    return "\n".join(lines) + "\n"


def dump(config: RunConfig) -> str:
    """Return the text of a run file that `load` reads back: the source and every changed field, each with its help.

    Examples
    --------
    >>> text = dump(RunConfig(title="Aletsch", search={"max_cloud": 40}))
    >>> print(text)
    title: Aletsch  # heading of the report
    search:  # Which scenes.
      source: earth-search  # name in catalogs/stac.yaml, STAC API URL, catalogue, items.json, or folder of images
      max_cloud: 40.0  # most cloud of a scene [percent]
    """
    lines = []
    content = config.model_dump(mode="json")
    for name, info in RunConfig.model_fields.items():
        value = getattr(config, name)
        if name != "search" and _is_default(config, name):
            continue
        if isinstance(value, Section):
            keys = [key for key in type(value).model_fields if key == "source" or not _is_default(value, key)]
            lines += _format_section(name, value, keys)
        else:
            lines.append(f"{name}: {one_line(content[name])}  # {info.description}")
    return "\n".join(lines) + "\n"


def _is_default(model: BaseModel, name: str) -> bool:
    default = type(model).model_fields[name].get_default(call_default_factory=True)
    return bool(getattr(model, name) == default)


def _format_section(name: str, section: Section, keys: Iterable[str]) -> list[str]:
    """Return the heading of a section, and a line with the value and the help of each of these fields."""
    content = section.model_dump(mode="json")
    model = type(section)
    lines = [f"{name}:  # {(model.__doc__ or '').strip()}"]
    for key in keys:
        lines.append(f"  {key}: {one_line(content[key])}  # {model.model_fields[key].description}")
    return lines


def one_line(value: Any) -> str:
    """Return a value as one line of YAML."""
    text = yaml.safe_dump(list(value) if isinstance(value, tuple) else value, default_flow_style=True, width=1000)
    return text.replace("\n...", "").strip()
