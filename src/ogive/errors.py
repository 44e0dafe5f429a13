"""The exception tree.

Every error that ogive raises on purpose names four things: *what* is concerned (a file, a parameter, a scene), the
*rule* it breaks, the *value* found, and the *fix*. They all derive from `OgiveError`, so one `except` catches them all.

Messages shorten long input: a user who pastes an outline must not get all of it back. The fix is never shortened,
because its commands are copied into a shell.
"""

import os
import re
import reprlib
import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from typing import Any

QUOTED, ENTRIES = 200, 5
"""Maximum characters of a quoted name or value, and maximum entries of a quoted list."""
_MAX_RULE_CHARS = 600
"""A rule may list all choices, so it gets more room than a value."""
_MAX_NESTED_CHARS = 2000
"""Maximum length of an ogive message that is quoted inside another one."""
_FOUND = " (found "
_FIX_SEPARATOR = ". Fix: "
_SEE_CAUSE = " See previous exception for details."
"""Suffix of rasterio messages whose reason is only in the chained exception."""
_PLUGIN_HINT = re.compile(
    r"It could have been recognized by driver \w+, but plugin .{,300}?installation\.(?: You .{,200}?'\.)?"
)
"""GDAL's hint at a driver that is packaged separately; it may hold the command that installs it."""
_FOLDERS = re.compile(r"""(?<!/)(?:[/\\][^/\\'":\n]*[^/\\'":\s]){2,}(?=[/\\])""")
_short_repr = reprlib.Repr()
_short_repr.maxstring = _short_repr.maxother = _short_repr.maxlong = QUOTED
_short_repr.maxlist = _short_repr.maxtuple = _short_repr.maxdict = ENTRIES
_short_repr.maxset = _short_repr.maxfrozenset = ENTRIES


class Quoted(str):
    """Text that `quote_value` leaves unchanged: its parts (a path, a library's message) are already shortened."""


def quote_value(value: Any) -> str:
    """Shorten a value, or a library's exception, for use in a message.

    Examples
    --------
    >>> quote_value(["a", "b"]), quote_value(range(17)), quote_value(list(range(17)))
    ("['a', 'b']", 'range(0, 17)', '[0, 1, 2, 3, 4] and 12 more')
    >>> len(quote_value("8.0 46.4 " * 10_000))
    200
    """
    if isinstance(value, Quoted):
        return value
    if isinstance(value, Exception) and not isinstance(value, OgiveError):
        cause = value.__cause__ if str(value).endswith(_SEE_CAUSE) else None
        return diagnosis(f"{value} {cause}" if cause else str(value))
    if isinstance(value, list | tuple | set | frozenset | Mapping) and len(value) > ENTRIES:
        first = [_short_repr.repr(entry) for entry in islice(value, ENTRIES)]
        if isinstance(value, Mapping):
            first = [f"{key}: {_short_repr.repr(value[entry])}" for key, entry in zip(first, value, strict=False)]
        left, right = "[]" if isinstance(value, list) else "()" if isinstance(value, tuple) else "{}"
        more = f" and {len(value) - ENTRIES:,} more"
        return _shorten(f"{left}{', '.join(first)}{right}", QUOTED - len(more)) + more
    text = _short_repr.repr(value) if isinstance(value, list | tuple | set | frozenset | dict) else get_message(value)
    # An ogive message is already shortened, and must not lose the fix at its end.
    return _shorten(text, _MAX_NESTED_CHARS if _FIX_SEPARATOR in text[:_MAX_NESTED_CHARS] else QUOTED)


def get_message(error: object) -> str:
    """Return `str(error)`, with the marks by which the command line or the explorer translates its fix.

    Examples
    --------
    >>> get_message(OgiveError("chip", fix="use 32"))
    'chip. Fix: use 32'
    """
    marked = error._format_message() if isinstance(error, OgiveError) else error
    return marked if isinstance(marked, Quoted) and marked == str(error) else str(error)


def diagnosis(text: str) -> str:
    """Shorten a library's message. Folders are dropped first, because they would crowd out the reason.

    GDAL's hint at a missing plugin stays complete.

    Examples
    --------
    >>> diagnosis(f"'{'/my data' * 30}/ice.gpkg' is no database")
    "'/.../ice.gpkg' is no database"
    """
    text = text.replace(_SEE_CAUSE, "")
    if _FIX_SEPARATOR not in text and (hint := _PLUGIN_HINT.search(text)):
        return Quoted(f"{diagnosis(text[: hint.start()])}{hint[0]}")
    if len(text) > QUOTED and _FIX_SEPARATOR not in text:
        text = _FOLDERS.sub("/...", _shorten(text, _MAX_NESTED_CHARS))
    return quote_value(text)


def join_names(names: Any) -> str:
    """Join the first few names with commas, and count the rest.

    Examples
    --------
    >>> join_names("abc"), join_names("abcdefgh")
    ('a, b, c', 'a, b, c, d, e and 3 more')
    """
    texts = list(map(str, names))
    more = f" and {len(texts) - ENTRIES:,} more" if len(texts) > ENTRIES else ""
    return ", ".join(_shorten(name, QUOTED) for name in texts[:ENTRIES]) + more


def command(*words: Any, windows: bool = os.name == "nt") -> str:
    """Quote a command for this system's shell: cmd.exe on Windows, a POSIX shell elsewhere.

    Examples
    --------
    >>> print(command("ogive", "run", "my run.yaml", windows=False))
    ogive run 'my run.yaml'
    >>> print(command("ogive", "run", "R&D.yaml", windows=True))
    ogive run "R&D.yaml"
    """
    return " ".join(map(_quote_for_cmd if windows else shlex.quote, map(str, words)))


def _quote_for_cmd(word: str) -> str:
    """Add double quotes, which `subprocess.list2cmdline` omits around `&`, `^` and `|`. None protect `%NAME%`."""
    if re.fullmatch(r"[\w+:./\\-]+", word):
        return word
    # Backslashes are doubled before a quote only. A quote is doubled too, so that cmd.exe stays inside the word.
    inside = re.sub(r'(\\+)(?="|\Z)', r"\1\1", word).replace('"', '""')
    return f'"{inside}"'


def _shorten(text: str, max_chars: int) -> str:
    """Drop the middle of a long text: a path is recognised by its end, a document by its beginning."""
    if len(text) <= max_chars:
        return text
    tail = max_chars // 3
    return f"{text[: max_chars - tail - 5]} ... {text[-tail:]}"


def _restore_error(error_class: "type[OgiveError]", message: str) -> "OgiveError":
    """Unpickle an error with its message unchanged. Pickle then restores its parts."""
    error = error_class.__new__(error_class)
    error.args = (message,)
    return error


MEMORY = "a smaller area, fewer scenes or fewer workers; what is finished stays, and the same call goes on"
"""The fix for running out of memory."""


class OgiveError(Exception):
    """Base class of every error raised on purpose.

    Parameters
    ----------
    what : str
        The thing concerned.
    rule : str, optional
        The rule that it breaks.
    value : Any, optional
        The value found, quoted by `quote_value`; left out of the message when None.
    fix : str, optional
        What to do about it; never shortened.

    Attributes
    ----------
    what, rule, fix : str
    value : str or None
        The four parts, as the text that the message shows. They survive pickling.

    Examples
    --------
    >>> print(OgiveError("search_range", rule="must be at least 1 px", value=0, fix="use 16"))
    search_range: must be at least 1 px (found 0). Fix: use 16
    >>> error = OgiveError("chip", rule="must be even", value=33, fix="use 32")
    >>> error.value, error.problem, error.fix
    ('33', 'chip: must be even (found 33)', 'use 32')
    """

    def __init__(self, what: str, *, rule: str = "", value: Any = None, fix: str = "") -> None:
        self.what = _shorten(what, QUOTED)
        self.rule = _shorten(rule, _MAX_RULE_CHARS)
        self.value = None if value is None else quote_value(value)
        self.fix = fix
        super().__init__(str(self._format_message()))

    @property
    def problem(self) -> str:
        """The message without its fix."""
        rule = f": {self.rule}" if self.rule else ""
        if self.value is None:
            return f"{self.what}{rule}"
        value = get_message(self.value)
        # A value that quotes another error has its own "found".
        return f"{self.what}{rule}" + (": " + value if _FOUND in value else _FOUND + value + ")")

    def reword(self, *, what: str | None = None, fix: str | None = None) -> None:
        """Replace parts of the message, for a caller whose user knows the thing or the fix by another name."""
        self.what = self.what if what is None else what
        self.fix = self.fix if fix is None else fix
        self.args = (str(self._format_message()),)

    def _format_message(self) -> str:
        # Unlike an f-string, `+` keeps the marks of `_advice.py`.
        return self.problem + _FIX_SEPARATOR + get_message(self.fix) if self.fix else self.problem

    @property
    def _render_traceback_(self) -> Callable[[], list[str]]:
        """Give IPython the message in place of the traceback, but only once, so that `%tb` shows the traceback."""
        if "_is_shown" in vars(self):
            raise AttributeError("_render_traceback_")

        def render() -> list[str]:
            vars(self)["_is_shown"] = True
            fix = [f"Fix: {self.fix}"] if self.fix else []
            return [f"{type(self).__name__}: {self.problem}", *fix, "(%tb shows the traceback.)"]

        return render

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the finished message and its parts, so that an error from a Dask worker is not shortened twice."""
        return _restore_error, (type(self), str(self)), self.__dict__


class ParameterError(OgiveError, ValueError):
    """A parameter is outside its range, or two parameters contradict each other."""


class SearchError(OgiveError):
    """A search cannot be made, or finds nothing that can be used."""


class ItemError(OgiveError):
    """A STAC item lacks what is needed: a band, its projection, its date."""


class GridError(OgiveError):
    """Scenes and grid do not fit: two coordinate systems, almost equal pixels, no overlap."""


class ReadError(OgiveError, OSError):
    """Pixels could not be read; names scene, URL, window and cause.

    Parameters
    ----------
    what : str
    scene, url, window : str
        The scene, its URL without a signature, and a description of the window.
    permanent : bool
        True if a retry cannot help, because the file is missing or damaged.
    rule, value, fix
        As in `OgiveError`.

    Examples
    --------
    >>> ReadError("scene a", scene="a", permanent=True).permanent
    True
    """

    def __init__(
        self, what: str, *, scene: str = "", url: str = "", window: str = "", permanent: bool = False, **parts: Any
    ) -> None:
        super().__init__(what, **parts)
        self.scene = scene
        self.url = url
        self.window = window
        self.permanent = permanent


class PairError(OgiveError):
    """No pair of scenes can be formed."""


class MaskError(OgiveError):
    """A mask or an outline cannot be used: nothing in it, everything in it, no coordinate system."""


class StoreError(OgiveError):
    """A store cannot be written, resumed or opened."""


class WriteError(StoreError, OSError):
    """A file cannot be written: no folder, no permission, no space. An existing file is unchanged."""


class CancelledError(OgiveError):
    """The user stopped a run; finished blocks remain in the store."""


class ClusterError(OgiveError):
    """The Dask cluster cannot be used: no worker, other package versions."""


class FullMemoryError(OgiveError, MemoryError):
    """A computation needs more memory than is available."""


@contextmanager
def enough_memory(what: str) -> Iterator[None]:
    """Turn a `MemoryError` into a `FullMemoryError` with a fix; a decorator for functions that compute eagerly.

    Examples
    --------
    >>> with enough_memory("median"):
    ...     raise MemoryError("Unable to allocate 4.00 PiB")
    Traceback (most recent call last):
        ...
    ogive.errors.FullMemoryError: median: needs more memory than there is (found Unable to allocate 4.00 PiB). Fix: ...
    """
    try:
        yield
    except FullMemoryError:
        raise
    except MemoryError as error:
        rule = "needs more memory than there is"
        raise FullMemoryError(what, rule=rule, value=str(error) or None, fix=MEMORY) from None
