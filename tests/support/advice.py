"""The fixes of all messages, read from the source, and the names that they may use."""

import ast
import inspect
import re
from collections.abc import Iterator
from functools import cache, reduce
from pathlib import Path
from typing import Any, NamedTuple, cast

import typer

import ogive
from ogive import cli
from ogive._advice import Advice, Mention, Step, advise
from ogive.run._advice import KEYS, list_fields

from . import once

PACKAGE = Path(ogive.__file__).parent
COMMANDS = cast(Any, typer.main.get_command(cli.app)).commands
UNKNOWN = "0"
"""Stands for a value that is filled into a message."""
_PYTHON = re.compile(r"(?<!\S)(?:[a-z_]+=|ogive\.\w|[\w.]+\((?:\)|[^)]*(?:=|\.\.\.))|\w+\.[\w.]+\()")
_QUOTED = re.compile(r"""(?<!\w)(?:'[^']*'|"[^"]*"|`[^`]*`)""")


class Fix(NamedTuple):
    module: str
    text: str


@cache
def parse_modules() -> dict[str, ast.Module]:
    paths = sorted(PACKAGE.rglob("*.py"))
    return {path.relative_to(PACKAGE).as_posix(): ast.parse(path.read_bytes()) for path in paths}


def is_call(node: ast.AST, function: str) -> bool:
    return isinstance(node, ast.Call) and getattr(node.func, "id", "") == function


def read_texts(node: ast.AST) -> Iterator[str]:
    """Yield the texts of an expression or a module, without docstrings; a call of `advise` is one, with its marks."""
    if isinstance(node, ast.Call) and is_call(node, "advise"):
        options = [str(option.value) if isinstance(option, ast.Constant) else UNKNOWN for option in node.args]
        yield advise(*options, **{str(keyword.arg): UNKNOWN for keyword in node.keywords})
    elif isinstance(node, ast.JoinedStr):
        yield "".join(str(part.value) if isinstance(part, ast.Constant) else UNKNOWN for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield re.sub(r"%[.\d]*[sdfg]", UNKNOWN, node.value)
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from read_texts(child)


@once.shared
def list_fixes() -> list[Fix]:
    """List the texts of `advise` and `fix=`, of variables that are called a fix, of the limits, and after "Fix: "."""
    fixes = [Fix("limits.py", limit.fix) for limit in ogive.limits.LIMITS]
    for module, tree in parse_modules().items():
        for node in ast.walk(tree):
            is_named = isinstance(node, ast.Assign) and re.search(
                r"(?i)(\b|_)fix(es)?(\b|_)", ast.unparse(node.targets[0])
            )
            if is_named or (isinstance(node, ast.keyword) and node.arg == "fix"):
                fixes += [Fix(module, text) for text in read_texts(cast(ast.keyword, node).value)]
        for text in read_texts(tree):
            fixes += [Fix(module, fix) for fix in ([text] if isinstance(text, Advice) else text.split("Fix: ")[1:])]
    return [fix for fix in fixes if not fix.module.endswith("_advice.py")]


def list_words(text: str) -> list[str | Mention]:
    """List the marks of a fix and the texts between them."""
    steps = [part.options if isinstance(part, Step) else [[part]] for part in Advice(text).parts]
    return [word for options in steps for option in options for word in option]


def find_mentions(text: str) -> list[Mention]:
    return [word for word in list_words(text) if isinstance(word, Mention)]


def find_unmarked(fix: str) -> list[str]:
    """List the arguments, calls and keys of a run file that stand outside the marks."""
    text = " ".join(word for word in list_words(fix) if isinstance(word, str))
    return find_python(text) + [word for word in _find_dotted(text) if word in KEYS]


def _find_dotted(text: str) -> list[str]:
    return re.findall(r"(?<!\S)[a-z_]+(?:\.[a-z_]\w*)+(?![\w(/\\-]|\.\w)", _QUOTED.sub("''", text))


@cache
def list_arguments() -> set[str]:
    """List the parameters of all public functions, and the fields of public classes."""
    names = set()
    for node in (node for tree in parse_modules().values() for node in tree.body):
        if isinstance(node, ast.FunctionDef) and not node.name.startswith("_"):
            names |= {argument.arg for argument in (*node.args.args, *node.args.kwonlyargs)}
        elif isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
            names |= {ast.unparse(field.target) for field in node.body if isinstance(field, ast.AnnAssign)}
    return names


def resolve(name: str) -> Any:
    """Return the public object of this dotted name, or the parameter that its last part names; else None."""
    *path, last = name.removesuffix("()").split(".")
    parent: Any = reduce(lambda owner, part: getattr(owner, part, None), path, cast(Any, ogive))
    if callable(parent):
        parameters = inspect.signature(parent).parameters
        takes_any = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
        return parameters.get(last) or takes_any or getattr(parent, last, None)
    return getattr(parent, last, None)


def find_missing_options(text: str, command: str | None = None) -> list[str]:
    """List the commands of ogive that do not exist, and the options that the named or the given command lacks."""
    missing = []
    for name, option in re.findall(r"(?:^|[` ])ogive ([a-z]+)(?=`| --| run\.yaml)|(?<![\w-])(--[a-z-]+)", text):
        if name:
            command = name
            missing += [name] * (name not in COMMANDS)
        elif command in COMMANDS and not any(option in parameter.opts for parameter in COMMANDS[command].params):
            missing.append(f"{command} {option}")
    return missing


def find_missing_keys(text: str) -> list[str]:
    """List the words that begin with a section of a run file and are no key of it."""
    words = _find_dotted(text)
    return [
        word for word in words if word.partition(".")[0] in list_fields() and word not in KEYS and not resolve(word)
    ]


def find_python(fix: str) -> list[str]:
    """List the Python names of a fix, except in the steps that say "in Python"."""
    return _PYTHON.findall(_QUOTED.sub("''", fix.partition("in Python, ")[0]))


def assert_can_be_followed(message: str, command: str) -> None:
    """Check the fixes of a message that a command has printed."""
    for fix in message.split("Fix: ")[1:]:
        assert "in Python" not in fix
        assert find_python(fix) + find_missing_options(fix, command) + find_missing_keys(fix) == [], fix
