"""An extension of griffe: the site lists the keywords behind `**options` of a figure, as `help` does."""

import inspect
from typing import Any

import griffe


class SpellOutOptions(griffe.Extension):
    """Replace `**options: Unpack[...]` by the keywords of the imported function."""

    def on_function_instance(self, *, func: griffe.Function, **_: Any) -> None:
        if not any(str(parameter.annotation).startswith("Unpack[") for parameter in func.parameters):
            return
        del func.parameters["options"]
        for name, shared in inspect.signature(griffe.dynamic_import(func.path)).parameters.items():
            if name not in func.parameters:
                annotation = inspect.formatannotation(shared.annotation)
                kind = griffe.ParameterKind.keyword_only
                func.parameters.add(
                    griffe.Parameter(name, annotation=annotation, kind=kind, default=repr(shared.default))
                )
