"""Numbers as people write them: decimal points or commas, signs between thousands, empty cells of many kinds."""

import re
import unicodedata
from collections.abc import Iterable

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError

NOTHING = frozenset(("", "nan", "na", "n/a", "none", "null", "<na>", "nat", "-", "--", "–", "—", "#n/a", "#na"))
"""What stands in cells without a value, in lower case."""
_SHOWN = r"[+-]?(?:\d{1,3}(?:T\d{3})+D\d*|0?D\d+|\d+D(?:\d{1,2}|\d{4,})|\d{4,}D\d+|\d{1,3}(?:T\d{3}){2,})(?:e[+-]?\d+)?"
"""Numbers that show which sign (D) is the decimal one, and which (T) stands between thousands; 1,204 does not."""
_SIGN = {
    sign: re.compile(_SHOWN.replace("T", re.escape(other)).replace("D", re.escape(sign)), re.IGNORECASE)
    for sign, other in ((",", "."), (".", ","))
}
_GAPS = re.compile(r"(?<=\d)[ '’](?=\d{3}(?!\d))")
"""What stands between thousands, apart from points and commas."""


def texts_of(given: Iterable[object]) -> list[str]:
    """Cells as text, "" where they hold no value.

    Examples
    --------
    >>> texts_of(pd.Series([None, "n/a", " ", "0 "])), texts_of(pd.Series([1.5, np.nan]))
    (['', '', '', '0'], ['1.5', ''])
    """
    return ["" if (text := str(cell).strip()).lower() in NOTHING else text for cell in given]


def signs_of(texts: Iterable[str]) -> set[str]:
    """The decimal signs that these numbers show.

    Examples
    --------
    >>> sorted(signs_of(["46,4521", "1.204", "7"])), sorted(signs_of(["1,204.5", "8.25"]))
    ([','], ['.'])
    """
    texts, shown = list(texts), set()
    for sign, other in ((",", "."), (".", ",")):
        if any(_SIGN[sign].fullmatch(_plain(text)) for text in texts if sign in text or text.count(other) > 1):
            shown.add(sign)
    return shown


def numbers_of(given: pd.Series, what: str, kind: type[OgiveError], *, sign: str = "") -> NDArray[np.float64]:
    """A column as float64, NaN where empty.

    Parameters
    ----------
    given : pd.Series
        Numbers or texts.
    what : str
        The column, for the error.
    kind : type
        Of the error.
    sign : str
        The decimal sign of the other columns, which tells what 1,204 is; "" where they do not show it, ",." where they
        show both.

    Raises
    ------
    OgiveError
        An entry is not a number, or may be two.

    Examples
    --------
    >>> numbers_of(pd.Series(["1,204.0", "98.5", "n/a"]), "v", OgiveError).tolist()
    [1204.0, 98.5, nan]
    >>> numbers_of(pd.Series(["1.204", "112,5"]), "v", OgiveError).tolist()
    [1204.0, 112.5]
    >>> numbers_of(pd.Series(["1,204"]), "v", OgiveError)
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: v: may be 1204 or 1.204 (found '1,204'). Fix: write nothing between ...
    """
    if pd.api.types.is_numeric_dtype(given):
        return np.asarray(given.to_numpy(np.float64, na_value=np.nan), np.float64)
    if "," not in sign:  # what a program writes needs no second look
        plain = np.asarray(pd.to_numeric(given, errors="coerce"), np.float64)
        if np.isfinite(plain).all():
            return plain
    texts = texts_of(given)
    shown = signs_of(texts) if "," in sign or any("," in text for text in texts) else set()
    if len(shown) > 1:
        examples = " and ".join(next(t for t in texts if _SIGN[s].fullmatch(_plain(t))) for s in sorted(shown))
        raise kind(what, rule="mixes decimal points and decimal commas", value=examples, fix="use points only")
    sign = next(iter(shown), sign)
    if sign in ("", ",."):
        unclear = re.compile(rf"[+-]?\d{{1,3}}[{sign or ','}]\d{{3}}")
        if one := next((text for text in texts if unclear.fullmatch(text)), ""):
            rule = f"may be {re.sub('[.,]', '', one)} or {one.replace(',', '.')}"
            raise kind(what, rule=rule, value=repr(one), fix="write nothing between thousands, and points for decimals")
        sign = ""
    pointed = pd.Series([_pointed(text, sign) if text else "nan" for text in texts], dtype=object)
    values = np.asarray(pd.to_numeric(pointed, errors="coerce"), np.float64)
    wrong = next((text for text, value in zip(texts, values, strict=True) if text and not np.isfinite(value)), "")
    if wrong:
        rule = "must hold numbers, with a decimal point or, in the whole column, a decimal comma"
        raise kind(what, rule=rule, value=repr(wrong))
    return values


def _plain(text: str) -> str:
    """Without spaces between thousands, and with the usual digits and signs."""
    if not text.isascii():
        text = unicodedata.normalize("NFKC", text).replace("−", "-").strip()
    return _GAPS.sub("", text) if " " in text or "'" in text or "’" in text else text


def _pointed(text: str, sign: str) -> str:
    """The number as Python writes it; "" where its thousands are not where they belong.

    Examples
    --------
    >>> _pointed("1.204,5", ","), _pointed("1 204,5", ","), _pointed("8,0312", "."), _pointed("−3", "")
    ('1204.5', '1204.5', '', '-3')
    """
    text, other = _plain(text), "." if sign == "," else ","
    if other in text:
        whole, mark, fraction = text.partition(sign or ".")
        if not re.fullmatch(rf"[+-]?\d{{1,3}}(?:{re.escape(other)}\d{{3}})+", whole) or other in fraction:
            return ""
        text = whole.replace(other, "") + mark + fraction
    return text.replace(",", ".")
