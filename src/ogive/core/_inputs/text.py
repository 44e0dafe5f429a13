"""Text files from users: decode them, and load YAML safely."""

import json
import re
from pathlib import Path
from typing import Any

import yaml

from ... import limits
from ...errors import OgiveError, ParameterError

_NOT_CP1252 = re.compile(r"[^\x01-\x7fÀ-öø-ž°²³±µ·–—’‘“”„…´§×ªº½¼¾€\xa0«»™®©‰]|[À-ž]{3}|[ÃÂ][\x80-\xbf]")
"""Signs of another encoding in text read as code page 1252: rare symbols, three accented letters in a row, UTF-8."""
_BACKSLASH_FIX = (
    "leave out the quotes, or write the path with /; a backslash in double quotes begins a special character"
)


class YamlError(ValueError):
    """A document is not plain YAML; `fix` is the remedy, if one is known.

    Parameters
    ----------
    message, fix : str
    """

    def __init__(self, message: str, fix: str = "") -> None:
        super().__init__(message)
        self.fix = fix


def decode_text(data: bytes, name: str, error_class: type[OgiveError] = ParameterError) -> str:
    """Decode a file in UTF-8, UTF-16, UTF-32, or the code page 1252 of Windows; lines end in a line feed.

    Raises
    ------
    OgiveError
        The file uses another code page.

    Examples
    --------
    >>> decode_text("Höhe".encode("cp1252"), "a.txt"), decode_text("Höhe".encode("utf-16"), "a.txt")
    ('Höhe', 'Höhe')
    >>> decode_text("Ледник".encode("cp1251"), "a.txt")
    Traceback (most recent call last):
        ...
    ogive.errors.ParameterError: a.txt: must be text in UTF-8, or in code page 1252 (found line 1). Fix: ...
    """
    try:
        text = data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        # Not charset_normalizer: even within these encodings, it reads Cyrillic or Chinese names as accented letters
        # without an error, and a short text in UTF-8 as UTF-16.
        text = data.decode("cp1252", errors="replace")
        if _NOT_CP1252.search(text.rstrip("\0")):
            rule = "must be text in UTF-8, or in code page 1252"
            line = data[: error.start].count(b"\n") + 1
            raise error_class(name, rule=rule, value=f"line {line}", fix="save it as UTF-8") from None
    return text.replace("\0", "").replace("\r\n", "\n").replace("\r", "\n")


def read_yaml_file(path: Path) -> str:
    """Read the text of a run file or a catalog.

    Raises
    ------
    OSError
        It cannot be read.
    ParameterError
        It exceeds `limits.YAML_FILE`, or uses an unknown code page.
    """
    limits.YAML_FILE.check(path.stat().st_size, str(path))
    text = decode_text(path.read_bytes(), str(path))
    # Text copied from a web page has no-break spaces, which YAML treats as letters.
    return re.sub(r"(?m)^[ \xa0]+|(?<=:)\xa0+", lambda spaces: " " * len(spaces[0]), text)


def load_plain_yaml(text: str) -> Any:
    """Load YAML as plain data: no tags, which build objects, and no aliases, which can expand beyond any memory.

    Raises
    ------
    YamlError
        The text is not YAML, has tags or aliases, is nested too deeply, or repeats a key in a section.

    Examples
    --------
    >>> load_plain_yaml("a: [1, 2]")
    {'a': [1, 2]}
    >>> load_plain_yaml("a: 1\\nb: 2\\na: 3")
    Traceback (most recent call last):
        ...
    ogive.core._inputs.text.YamlError: 'a' appears in line 1 and again in line 3
    """
    return _load(text, _TypedLoader)


def load_yaml_as_strings(text: str) -> Any:
    """Load YAML like `load_plain_yaml`, but with every key and scalar as the written string; "" if it is empty.

    Examples
    --------
    >>> load_yaml_as_strings("title: 2022\\ndatetime: 2022-05-01\\naoi:")
    {'title': '2022', 'datetime': '2022-05-01', 'aoi': ''}
    """
    return _load(text, _StringLoader)


class _UniqueKeys:
    """Loader mixin that refuses duplicate keys, where PyYAML would silently drop the first."""

    def construct_mapping(self, node: Any, deep: bool = False) -> Any:
        """Build a mapping, or raise if a key appears twice."""
        lines: dict[str, int] = {}
        for key, _ in node.value:
            line = key.start_mark.line + 1
            name = str(key.value)
            if name in lines:
                fix = "put what belongs together under one of them, and delete the other"
                raise YamlError(f"{name!r:.80} appears in line {lines[name]} and again in line {line}", fix)
            lines[name] = line
        return super().construct_mapping(node, deep)  # type: ignore[misc]


# Libyaml reads ten times as fast; wheels of PyYAML have it.
class _TypedLoader(_UniqueKeys, getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]
    """Loader that converts scalars to their YAML types."""


class _StringLoader(_UniqueKeys, getattr(yaml, "CBaseLoader", yaml.BaseLoader)):  # type: ignore[misc]
    """Loader that leaves scalars as strings."""


def _load(text: str, loader: type) -> Any:
    try:
        _assert_plain(text, loader)
        reader = loader(text)
        try:
            return reader.get_single_data()
        finally:
            reader.dispose()
    except yaml.YAMLError as error:
        raise _to_yaml_error(error, text) from None


def _assert_plain(text: str, loader: type) -> None:
    """Refuse aliases and deep nesting from the parser's events, before any object is built."""
    depth = 0
    for event in yaml.parse(text, Loader=loader):
        if isinstance(event, yaml.AliasEvent):
            raise YamlError(f"aliases (*{event.anchor:.80}) are not read", "write the value out, or put it in quotes")
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
            if depth > limits.YAML_DEPTH.most:
                raise YamlError(f"nested deeper than {limits.YAML_DEPTH.most} levels", limits.YAML_DEPTH.fix)
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1


def _to_yaml_error(error: yaml.YAMLError, text: str) -> YamlError:
    """Translate a PyYAML error: its line, its problem, and the fix for common mistakes."""
    mark = getattr(error, "problem_mark", None)
    if mark is None:
        return YamlError(" ".join(str(error).split()), "")
    problem = getattr(error, "problem", None) or getattr(error, "context", None)
    line = (text.split("\n")[mark.line : mark.line + 1] or [""])[0]
    fix = ""
    if re.search(r'"[^"]*\\', line):
        fix = _BACKSLASH_FIX
    elif line[: len(line) - len(line.lstrip())].count("\t"):
        fix = "indent with spaces, not with tabs"
    elif line.count(": ") > 1:
        fix = "put a value with a colon in quotes"
    return YamlError(f"line {mark.line + 1}: {problem}", fix)
