"""Files that people write or save: their bytes as text, and YAML as data."""

import codecs
import re
from pathlib import Path
from typing import Any

import yaml

from ...errors import OgiveError, ParameterError
from .. import limits

_MARKS = {
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
"""Byte-order marks, the longer ones first where one begins another."""
_SIGNS = frozenset("°²³±µ·–—’‘“”„…´§×ØøÆæŒœßªº½¼¾€\xa0«»™®©‰")
"""Of code page 1252, beside letters with accents."""
_FOREIGN = re.compile(r"[^\W\d_a-zA-Z]{3}|[ÃÂ][\x80-\xbf]")
"""Three letters with accents in a row, or UTF-8 read as code page 1252."""
_BACKSLASH = "leave out the quotes, or write the path with /; a backslash in double quotes begins a special character"


class YamlError(ValueError):
    """What is no plain YAML, with what to do about it.

    Parameters
    ----------
    message, fix : str
    """

    def __init__(self, message: str, fix: str = "") -> None:
        super().__init__(message)
        self.fix = fix


def decoded(data: bytes, name: str, kind: type[OgiveError] = ParameterError) -> str:
    """The text of a file: UTF-8, what its byte-order mark says, or code page 1252 of Windows; lines end in a line feed.

    Raises
    ------
    OgiveError
        Another code page.

    Examples
    --------
    >>> decoded("Höhe".encode("cp1252"), "a.txt"), decoded("Höhe".encode("utf-16"), "a.txt")
    ('Höhe', 'Höhe')
    >>> decoded("Ледник".encode("cp1251"), "a.txt")
    Traceback (most recent call last):
        ...
    ogive.errors.ParameterError: a.txt: must be text in UTF-8, or in code page 1252 (found line 1). Fix: ...
    """
    encoding = next((name for mark, name in _MARKS.items() if data.startswith(mark)), "")
    if not encoding and b"\0" in data[:1000]:
        # Without a mark: half of the bytes of western text are zero, the first or the second of each two.
        first, second = (data[start:1000:2].count(0) for start in (0, 1))
        encoding = "utf-16-be" if first > 4 * second + 4 else "utf-16-le" if second > 4 * first + 4 else ""
    try:
        text = data.decode(encoding or "utf-8")
    except UnicodeDecodeError as error:
        text = "" if encoding else data.decode("cp1252", errors="replace")
        strange = {c for c in set(text) if ord(c) > 127 and not (c.isalpha() and ord(c) < 384) and c not in _SIGNS}
        if not text or strange or _FOREIGN.search(text):
            rule, line = "must be text in UTF-8, or in code page 1252", data[: error.start].count(b"\n") + 1
            raise kind(name, rule=rule, value=f"line {line}", fix="save it as UTF-8") from None
    return text.replace("\0", "").replace("\r\n", "\n").replace("\r", "\n")


def read_yaml_file(path: Path) -> str:
    """The text of a run file or a catalog.

    Raises
    ------
    OSError
        It cannot be read.
    ParameterError
        It is larger than `limits` says, or in an unknown code page.
    """
    limits.YAML_FILE.check(path.stat().st_size, str(path))
    text = decoded(path.read_bytes(), str(path))
    # Copied from a web page, spaces are no-break spaces, which YAML takes for letters.
    return re.sub(r"(?m)^[ \xa0]+|(?<=:)\xa0+", lambda spaces: " " * len(spaces[0]), text)


def plain_yaml(text: str) -> Any:
    """YAML as data: no tags that make objects, no aliases, which multiply a few lines to more than memory holds.

    Raises
    ------
    YamlError
        Not YAML, more than that, nested too deeply, or a key stands twice in a section.

    Examples
    --------
    >>> plain_yaml("a: [1, 2]")
    {'a': [1, 2]}
    >>> plain_yaml("a: 1\\nb: 2\\na: 3")
    Traceback (most recent call last):
        ...
    ogive.core._inputs.text.YamlError: 'a' stands in line 1 and again in line 3
    """
    return _load(text, _Data)


def written_yaml(text: str) -> Any:
    """The same as it was written: every key and every single value is a text, "" where nothing stands.

    Examples
    --------
    >>> written_yaml("title: 2022\\ndatetime: 2022-05-01\\naoi:")
    {'title': '2022', 'datetime': '2022-05-01', 'aoi': ''}
    """
    return _load(text, _Written)


class _OnceEach:
    """Refuses a key that stands twice; of two sections of one name, YAML would forget the first."""

    def construct_mapping(self, node: Any, deep: bool = False) -> Any:
        """The section, if none of its keys stands twice."""
        lines: dict[str, int] = {}
        for key, _ in node.value:
            line, name = key.start_mark.line + 1, str(key.value)
            if name in lines:
                fix = "put what belongs together under one of them, and delete the other"
                raise YamlError(f"{name!r:.80} stands in line {lines[name]} and again in line {line}", fix)
            lines[name] = line
        return super().construct_mapping(node, deep)  # type: ignore[misc]


# Libyaml reads ten times as fast; wheels of PyYAML have it.
class _Data(_OnceEach, getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]
    """Values of the types that YAML gives them."""


class _Written(_OnceEach, getattr(yaml, "CBaseLoader", yaml.BaseLoader)):  # type: ignore[misc]
    """Texts only."""


def _load(text: str, loader: type) -> Any:
    try:
        _assert_plain(text, loader)
        reader = loader(text)
        try:
            return reader.get_single_data()
        finally:
            reader.dispose()
    except yaml.YAMLError as error:
        raise _explained(error, text) from None


def _assert_plain(text: str, loader: type) -> None:
    """Look at the outline of a document before anything is made of it."""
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


def _explained(error: yaml.YAMLError, text: str) -> YamlError:
    """What a line has that is no YAML, and the cure for the usual slips."""
    mark = getattr(error, "problem_mark", None)
    if mark is None:
        return YamlError(" ".join(str(error).split()), "")
    problem = getattr(error, "problem", None) or getattr(error, "context", None)
    line = (text.split("\n")[mark.line : mark.line + 1] or [""])[0]
    fix = ""
    if re.search(r'"[^"]*\\', line):
        fix = _BACKSLASH
    elif line[: len(line) - len(line.lstrip())].count("\t"):
        fix = "indent with spaces, not with tabs"
    elif line.count(": ") > 1:
        fix = "put a value with a colon in quotes"
    return YamlError(f"line {mark.line + 1}: {problem}", fix)
