"""The vocabulary of each command, derived from its options; see `_advice.py`."""

from typing import Any

from .._advice import Vocabulary, is_python
from ..errors import command

_ELSEWHERE = {
    "repair": "`ogive verify --repair`",
    "verify.repair": "`ogive verify --repair`",
}
"""Arguments that another command has as an option."""
_ON_RUNS = ("explain", "update", "report")
"""The commands that work on the output of `ogive run`."""


def list_options(found: Any) -> dict[str, str]:
    """Return the long option for each parameter of a command."""
    return {
        parameter.name: max(parameter.opts, key=len)
        for parameter in found.params
        if parameter.param_type_name == "option"
    }


def make_vocabulary(name: str, commands: dict[str, Any]) -> Vocabulary:
    """Make the vocabulary of one of the commands."""
    of_items = {
        f"local_items.{argument}": option if name == "items" else f"`ogive items {option}`"
        for argument, option in list_options(commands["items"]).items()
    }
    names = _ELSEWHERE | of_items | {"local_items()": "`ogive items`"}
    if name in _ON_RUNS:
        names["overwrite"] = "`ogive run --overwrite`"
    return Vocabulary(names | list_options(commands[name]), _spell, is_python, verb="use")


def _spell(option: str, value: Any) -> str:
    if value is ... or value is True:
        return option
    text = command(",".join(map(str, value)) if isinstance(value, list | tuple) else value)
    return f"{option[:-1]} {text}`" if option.endswith("`") else f"{option} {text}"
