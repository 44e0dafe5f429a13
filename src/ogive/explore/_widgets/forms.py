"""Forms made from parameters: a control for each field, with its unit and its help."""

import html
import inspect
import math
from collections.abc import Callable, Mapping
from types import UnionType
from typing import Any, Union, get_args, get_origin

import ipywidgets
import pandas as pd

from ...core._inputs.text import load_plain_yaml
from ...errors import ParameterError
from ...parameters import Parameter, parameters
from ...run._schema.parsing import several
from ...run.config import tuples
from ...run.runfile import one_line
from .page import set_aria_label
from .wording import describe

WIDE = {"width": "auto"}


class Form:
    """Controls for the parameters of a class or function.

    Parameters
    ----------
    what : type or callable
        As `parameters` takes it.
    values : mapping, optional
        Instead of the defaults.
    leave_out : tuple of str
        Parameters that are not asked for.
    """

    def __init__(self, what: Any, values: Mapping[str, Any] | None = None, leave_out: tuple[str, ...] = ()) -> None:
        self.fields = {p.name: p for p in parameters(what) if p.name not in leave_out}
        given = values or {}
        self.controls = {name: control(p, given.get(name, p.default)) for name, p in self.fields.items()}
        self.widget = ipywidgets.VBox([row(p, self.controls[name]) for name, p in self.fields.items()])

    def values(self) -> dict[str, Any]:
        """Return the values of the controls by name, without empty fields that have no default.

        Raises
        ------
        ParameterError
            A field holds what cannot be read.
        """
        entries = {name: value(self.fields[name], control) for name, control in self.controls.items()}
        return {
            k: v for k, v in entries.items() if v is not None or self.fields[k].default is not inspect.Parameter.empty
        }

    def get_changes(self) -> dict[str, Any]:
        """Return the values that differ from their defaults.

        Raises
        ------
        ParameterError
            A field that has no default is empty, or cannot be read.
        """
        entries = self.values()
        for name in self.fields.keys() - entries.keys():
            raise ParameterError(name, rule="must be given", fix=f"fill in “{describe(self.fields[name])[0]}”")
        return {k: v for k, v in entries.items() if v != tuples(self.fields[k].default)}

    def on_change(self, call: Callable[..., Any]) -> None:
        """Call when a value changes."""
        for control in self.controls.values():
            control.observe(call, "value")


def control(parameter: Parameter, content: Any) -> Any:
    """Make the widget for one parameter."""
    style: dict[str, Any] = {"layout": ipywidgets.Layout(width="130px")}
    if parameter.kind is bool:
        widget: Any = ipywidgets.Checkbox(value=bool(content), indent=False, **style)
    elif parameter.choices:
        widget = ipywidgets.Dropdown(
            options=[(c.replace("_", " "), c) for c in parameter.choices], value=str(content), **style
        )
    elif parameter.kind in (int, float) and isinstance(content, int | float):
        kind = ipywidgets.IntText if parameter.kind is int else ipywidgets.FloatText
        widget = kind(value=content, continuous_update=False, **style)
    else:
        empty = content is None or content is inspect.Parameter.empty
        # A text is read back as it stands, so it must not get the quotes of YAML.
        literal = isinstance(content, str) and str in (parameter.kind, *get_args(parameter.kind))
        text = "" if empty else content if literal else one_line(content)
        widget = ipywidgets.Text(text, continuous_update=False, **style)
    caption, unit, widget.tooltip = describe(parameter)
    widget.add_class(f"ogive-{parameter.name.replace('_', '-')}")
    return set_aria_label(widget, f"{caption} {unit}".strip())


def row(parameter: Parameter, widget: Any) -> ipywidgets.HBox:
    """Return a row with the name of a parameter, its control, its unit and its help."""
    caption, unit, text = describe(parameter)
    explanation = f'<div class="ogive-help">{html.escape(text)}</div>'
    unit = f'<span class="ogive-unit">{html.escape(unit)}</span>'
    return ipywidgets.HBox(
        [
            label(caption, "140px"),
            widget,
            ipywidgets.HTML(unit, layout={"width": "52px"}),
            ipywidgets.HTML(explanation, layout={"flex": "1 1 0"}),
        ],
        layout={"align_items": "center"},
    )


def label(name: str, width: str | None = None, title: str = "") -> ipywidgets.HTML:
    """Return the label of a control, which shows `title` when the pointer rests on it."""
    about = f' title="{html.escape(title)}"' if title else ""
    return ipywidgets.HTML(f"<label{about}>{name.replace('_', ' ')}</label>", layout={"width": width})


def button(
    text: str, name: str, call: Callable[[], Any] | None = None, *, icon: str = "", **how: Any
) -> ipywidgets.Button:
    """Make a button that is as wide as its text, and findable by its class.

    Parameters
    ----------
    text, name : str
        What it says; its class, without `ogive-`.
    call : callable, optional
        Called without arguments.
    icon, **how
        As in `ipywidgets.Button`.
    """
    widget = ipywidgets.Button(description=text, icon=icon, **{"layout": dict(WIDE), **how})
    widget.add_class(f"ogive-{name}")
    if call is not None:
        widget.on_click(lambda _: call())
    return widget


def value(parameter: Parameter, widget: Any) -> Any:
    """Return the value of a control in the type that the parameter takes."""
    if not isinstance(widget, ipywidgets.Text):
        return widget.value
    text = widget.value.strip()
    if not text:
        return None
    one_of = get_origin(parameter.kind) in (Union, UnionType)
    kinds = get_args(parameter.kind) if one_of else (parameter.kind,)
    bracketed = text[0] in "[{" and any(get_origin(kind) in (list, dict) for kind in kinds)
    if str in kinds and not bracketed:
        return text
    try:
        return tuples(several(load_plain_yaml(text)))
    except ValueError as error:
        raise ParameterError(parameter.name, rule="cannot be read", value=f"{text!r}: {error}") from None


def parse_limit(field: ipywidgets.Text, automatic: float | None) -> float:
    """Read an end of a colour scale; an empty field shows the automatic end, and gives it.

    Raises
    ------
    ParameterError
        The text is not a finite number.
    """
    field.placeholder = "" if field.disabled else f"{automatic:g}"
    limit = float(pd.to_numeric(field.value.strip() or str(automatic), errors="coerce"))
    if not math.isfinite(limit):
        fix = "write 250 or 0.5, or leave it empty"
        raise ParameterError("limit of the colours", rule="must be a number", value=field.value, fix=fix)
    return limit
