"""The formats of one date and of its time of day. A text is parsed completely or not at all.

The formats are matched here because those of `strptime` and `pandas.to_datetime` misread without an error: "2021111",
day 111, is 1 November to "%Y%m%d"; "1030" is 10:03 to "%H%M%S"; "08:30-09:00" has a zone; "03.06.60" is in 2060.
"""

import datetime as dt
import re
import unicodedata
from collections.abc import Sequence
from functools import cache, lru_cache
from typing import NamedTuple

SECOND_NS = 10**9
DAY_NS = 86400 * SECOND_NS
_EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)
_LEAP_YEAR = "2000"
"""The year of a date that names none."""


class Day(dt.datetime):
    """Midnight in UTC that stands for a day whose time is unknown."""


def has_time(when: dt.datetime) -> bool:
    """Return whether a date was specified with a time of day: "2021-07-01 00:00" was, "2021-07-01" was not."""
    return not isinstance(when, Day)


class Span(NamedTuple):
    """The period that a date names: a year, a month, a day, or an instant of zero length [ns since 1970, UTC]."""

    start: int
    end: int

    def to_datetime(self) -> dt.datetime:
        """Return the start in UTC; a `Day` unless the span is an instant."""
        when = _EPOCH + dt.timedelta(microseconds=self.start // 1000)
        return when if self.start == self.end else Day(when.year, when.month, when.day, tzinfo=dt.UTC)


_MONTHS = (
    "january januar janner jaenner janvier gennaio enero janeiro januari",
    "february februar feber fevrier febbraio febrero fevereiro februari",
    "march marz maerz mrz mars marzo marco maart mrt marts",
    "april avril aprile abril",
    "may mai maggio mayo maio mei maj",
    "june juni juin giugno junio junho",
    "july juli juillet luglio julio julho",
    "august aout agosto augustus augusti agust",
    "september septembre settembre septiembre setiembre setembro",
    "october oktober octobre ottobre octubre outubro",
    "november novembre noviembre novembro",
    "december dezember decembre dicembre diciembre dezembro desember",
)
"""Names of the months in languages of the Alps, the Andes and the north, without accents."""
_WEEKDAYS = (
    "monday tuesday wednesday thursday friday saturday sunday montag dienstag mittwoch donnerstag freitag samstag "
    "sonntag lundi mardi mercredi jeudi vendredi samedi dimanche lunedi martedi mercoledi giovedi venerdi sabato "
    "domenica lunes martes miercoles jueves viernes sabado domingo maandag dinsdag woensdag donderdag vrijdag "
    "zaterdag zondag mandag tirsdag tisdag onsdag torsdag fredag lørdag lordag søndag sondag"
)

_DAYS = (
    "%Y-%-m-%-d%T", "%Y/%-m/%-d%T", "%-d~%b~%y%T", "%b~%-d~%C%T", "%C%m%d%T", "%C%m%d%t", "%Y.%-m.%-d%T",
    "%Y:%-m:%-d%T", "%Y_%-m_%-d%T", "%Y %-m %-d%T", "%Y~%b~%-d%T", "%b %-d%X %Y", "%C[-]%j%T", "%C_%j%T",
)  # fmt: skip
"""Days with one reading: the year comes first, or the month is a word. Common ones are tried first."""
_PERIODS = ("%Y", "%Y[-]Q%q", "%Y Q%q", "%Y-%-m", "%-m-%Y", "%-m/%Y", "%-m.%Y", "%b~%Y", "%Y~%b")
"""Years, quarters and months."""
_DAYS_OF_YEAR = ("%-m-%-d", "%m%d", "%-d.%-m.", "%-d~%b", "%b~%-d", "%b", "%-m")
_ORDERS_OF_YEAR = (("%-d/%-m", "%-d.%-m"), ("%-m/%-d", "%-m.%-d"))
"""Days without a year: those with one reading, and those with the day first or the month first."""
_TIMES = ("%-H:%M[:%S][%p]", "%-H.%M.%S[%p]", "%-H[ ]h[ ]%M[m[in][%S[s]]][%p]", "%-H[.%M]%p", "%H%M[%S]%p")
"""Times of day that can be nothing else."""
_TIMES_AFTER_DAY = (*_TIMES, "%-H-%M[-%S][%p]", "%-H_%M[_%S][%p]", "%H%M[%S]")
_TIMES_BY_JOINT = {"": _TIMES, "T": (*_TIMES_AFTER_DAY, "%-H"), " ": (*_TIMES_AFTER_DAY, "%-H.%M", "%H")}
"""Times by what separates them from their date. In ISO 8601, T08.50 is half past eight."""
_OFFSET = r"(?P<sign>[+-])(?P<hours>\d\d?)(?::?(?P<minutes>\d\d))?"
_FIELDS = {
    "%Y": r"(?P<year>\d{4})",
    "%C": r"(?P<year>(?:18|19|2\d)\d\d)",  # where other numbers look alike
    "%y": r"(?P<year>\d{4}|\d\d)",
    "%q": r"(?P<quarter>[1-4])",
    "%m": r"(?P<month>\d\d)",
    "%-m": r" ?(?P<month>\d\d?)",
    "%b": r"(?P<word>[^\W\d_]{3,})\.?",
    "%d": r"(?P<day>\d\d)",
    "%-d": r" ?(?P<day>\d\d?)(?:st|nd|rd|th|er)?",
    "%j": r"(?P<ordinal>\d{3})(?![^T ])",
    "%T": r"\.?(?P<rest>(?:[TZ ,_-].*)?)",  # a time, if any
    "%t": r"(?P<rest>\d{4}(?:\d\d\D?.*|Z)?)",  # a time without a separator
    "%X": r"(?P<rest> \d\d:\d\d:\d\d(?: UTC| GMT)?)",  # a time before the year
    "%H": r"(?P<hour>\d\d)",
    "%-H": r"(?P<hour>\d\d?)",
    "%M": r"(?P<minute>\d\d)",
    "%S": r"(?P<second>\d\d(?:[.,]\d+)?)",
    "%p": r" ?(?:(?P<half>[ap])\.? ?m\.?|h|hrs?|uhr)",
    "%z": rf" ?(?P<zone>(?:Z|UTC?|GMT)? ?{_OFFSET}|Z|\(?(?:UTC?|GMT)\)?)",
    "~": r"\.?(?: of | del? |[ /,._-]*)(?!(?<=\d)\d)",  # any separator; beside a word, also none
    "[": "(?:",
    "]": ")?",
}
"""The parts of a format, as regular expressions. Brackets enclose what may be left out."""
_HEADING_ZONE = re.compile(rf"(?:UTC|GMT)\s?{_OFFSET}", re.IGNORECASE)
_JOINT = re.compile(r"T|,? (?:at|um|à|alle|a las|kl\.?|-) |[ ,_-]+", re.IGNORECASE)
"""The separator between a date and its time."""
YEAR_LAST = re.compile(
    rf"(?P<a>\d\d?)(?P<mark>[-/._ ]) ?(?P<b>\d\d?)(?P=mark) ?{_FIELDS['%y']}{_FIELDS['%T']}", re.IGNORECASE
)
"""Three numbers whose order must be inferred from other dates."""


@cache
def _compile(formats: tuple[str, ...], ending: str = "") -> list[re.Pattern[str]]:
    parts = (re.findall(r"%-?\w|.", text + ending) for text in formats)
    return [re.compile("".join(_FIELDS.get(part, re.escape(part)) for part in text), re.IGNORECASE) for text in parts]


def tidy(text: str) -> str:
    """Normalize the blanks and hyphens of a text, and remove a leading weekday.

    Examples
    --------
    >>> tidy("Thu,  3 Jun 2021"), tidy("Mar 3 2021"), tidy("before 3 Jun 2021")
    ('3 Jun 2021', 'Mar 3 2021', 'before 3 Jun 2021')
    """
    if not text.isascii():
        text = re.sub("[\u2010-\u2013\u2212]", "-", unicodedata.normalize("NFKC", text))
    text = " ".join(text.split())
    first = re.match(r"([^\W\d_]{2,})\.?,? ", text) if text[:1].isalpha() else None
    if not first or f" {_fold_word(first[1])}" not in f" {_WEEKDAYS}":
        return text
    # "mar" is a Tuesday if a month follows, and else March.
    rest = text[first.end() :]
    return text if parse_month(first[1]) and not re.match(r"\d+\.? ?[^\W\d_]{3}", rest) else rest


def _fold_word(word: str) -> str:
    return "".join(
        character for character in unicodedata.normalize("NFD", word.lower()) if not unicodedata.combining(character)
    )


@lru_cache(1000)
def parse_month(word: str) -> int:
    """Return the month for a name or for at least its first three letters; 0 if none or several match.

    Examples
    --------
    >>> parse_month("Okt"), parse_month("août"), parse_month("jui"), parse_month("marker")
    (10, 8, 0, 0)
    """
    months = [k for k, names in enumerate(_MONTHS, 1) if f" {_fold_word(word)}" in f" {names}"]
    return months[0] if len(months) == 1 and len(word) >= 3 else 0


def full_year(digits: str) -> int:
    """Expand a two-digit year to the latest such year up to next year, since measurements are in the past.

    Examples
    --------
    >>> full_year("21"), full_year("60"), full_year("2060")
    (2021, 1960, 2060)
    """
    if len(digits) > 2:
        return int(digits)
    latest = dt.datetime.now(dt.UTC).year + 1
    return latest - (latest - int(digits)) % 100


@lru_cache(10_000)
def midnight(year: int, month: int, day: int) -> int | None:
    """Return the start of a day [ns since 1970]; None if there is no such day."""
    try:
        return (dt.date(year, month, day).toordinal() - _EPOCH.toordinal()) * DAY_NS
    except ValueError:
        return None


def month_span(year: int, month: int, count: int) -> Span | None:
    """Return the span of `count` calendar months; None if the first one does not exist."""
    years, last = divmod(month + count - 2, 12)
    start = midnight(year, month, 1)
    ends = (midnight(year + years, last + 1, day) for day in (31, 30, 29, 28))
    end = next((day for day in ends if day is not None), None)
    return None if start is None or end is None else Span(start, end + DAY_NS)


def heading_offset(heading: str) -> int:
    """Return the UTC offset that a heading such as "time (UTC+2)" declares [ns]."""
    match = _HEADING_ZONE.search(heading)
    return (_utc_offset(match) or 0) if match else 0


def _utc_offset(match: re.Match[str]) -> int | None:
    hours = int(match["hours"] or 0)
    minutes = int(match["minutes"] or 0)
    if hours > 14 or minutes not in (0, 30, 45):
        return None
    return (-1 if match["sign"] == "-" else 1) * (hours * 3600 + minutes * 60) * SECOND_NS


@lru_cache(100_000)
def read_clock(text: str, joint: str = "", offset: int = 0) -> int | None:
    """Parse a time of day to UTC [ns since midnight]; None if the text is not one, or may be something else.

    Parameters
    ----------
    text : str
    joint : str
        The separator between the date and the time; "" for a time alone, where 8.30 and 0830 may be any numbers.
    offset : int
        The UTC offset of a time that names no zone [ns].

    Examples
    --------
    >>> [read_clock(text) / 3600e9 for text in ("8:30", "8.30 PM", "12 am", "8h30", "08:30+02:00")]
    [8.5, 20.5, 0.0, 8.5, 6.5]
    >>> read_clock("8.30"), read_clock("8:75"), read_clock("08:30-09:00")
    (None, None, None)
    """
    formats = _TIMES_BY_JOINT.get(joint.upper(), (*_TIMES_AFTER_DAY, "%-H.%M"))
    match = next(filter(None, (pattern.fullmatch(text) for pattern in _compile(formats, "[%z]"))), None)
    if match is None:
        return None
    parts = match.groupdict("")
    hour = int(parts["hour"])
    minute = int(parts.get("minute") or 0)
    second = float(parts.get("second", "").replace(",", ".") or 0)
    am_pm = parts.get("half", "").lower()
    if am_pm == "a" and hour > 12:
        return None
    hour = hour % 12 + 12 * (am_pm == "p") if am_pm and hour < 24 else hour
    clock_ns = (hour * 3600 + minute * 60) * SECOND_NS + round(second * SECOND_NS)
    utc_offset = _utc_offset(match) if match["zone"] else offset
    if utc_offset is None or minute > 59 or second >= 61 or clock_ns > DAY_NS + (SECOND_NS if second >= 60 else 0):
        return None
    # 08:30-09:00 may as well be the start and the end of a flight.
    if parts["zone"].startswith("-") and joint.upper() != "T" and not parts.get("second") and -utc_offset > clock_ns:
        return None
    return clock_ns - utc_offset


def span_on_day(start: int | None, rest: str, offset: int = 0) -> Span | None:
    """Return the day that begins at `start`, or the instant on that day which the rest of the text names."""
    span = _read_rest(rest, offset)
    return None if start is None or span is None else Span(start + span.start, start + span.end)


@lru_cache(100_000)
def _read_rest(rest: str, offset: int) -> Span | None:
    if rest.strip().upper() in ("", "Z", "UTC", "GMT"):
        return Span(0, DAY_NS)
    joint = _JOINT.match(rest)
    clock_ns = read_clock(rest[joint.end() :], joint[0], offset) if joint else read_clock(rest, "T", offset)
    return None if clock_ns is None else Span(clock_ns, clock_ns)


def read_unambiguous(text: str, offset: int = 0) -> Span | None:
    """Parse a day or an instant in a spelling that has only one interpretation.

    Examples
    --------
    >>> for text in ("3. Okt 2021, 8:30", "2021:10:03 10:30:00+02:00", "20211003T0830Z", "2021-276 08:30"):
    ...     print(read_unambiguous(text).to_datetime())
    2021-10-03 08:30:00+00:00
    2021-10-03 08:30:00+00:00
    2021-10-03 08:30:00+00:00
    2021-10-03 08:30:00+00:00
    """
    return _read(text, _DAYS, offset)


def read_months(text: str) -> Span | None:
    """Parse a year, a quarter or a month: 2021, 2021-Q3, 2021-07, July 2021."""
    return _read(text, _PERIODS)


def _read(text: str, formats: tuple[str, ...], offset: int = 0) -> Span | None:
    """Parse a text by the first format that makes a date of it."""
    for pattern in _compile(formats):
        if (match := pattern.fullmatch(text)) and (span := _to_span(match.groupdict(), offset)):
            return span
    return None


def _to_span(parts: dict[str, str], offset: int) -> Span | None:
    year = full_year(parts.get("year", _LEAP_YEAR))
    month = parse_month(parts["word"]) if "word" in parts else int(parts.get("month", 1))
    if "day" in parts:
        return span_on_day(midnight(year, month, int(parts["day"])), parts.get("rest", ""), offset)
    if "quarter" in parts:
        return month_span(year, 3 * int(parts["quarter"]) - 2, 3)
    span = month_span(year, month, 1 if parts.keys() & {"word", "month"} else 12)
    if span is None or "ordinal" not in parts:
        return span
    day = span.start + (int(parts["ordinal"]) - 1) * DAY_NS
    # Seven digits beyond the year 2099 are a coordinate or a Julian Day.
    return span_on_day(day, parts["rest"], offset) if span.start <= day < span.end and year < 2100 else None


def read_days_of_year(texts: Sequence[str]) -> list[tuple[int, int, int]] | None:
    """Parse dates without a year to month, day and time [ns]; None if any is invalid or ambiguous.

    With a hyphen the month comes first (06-01), with a point after each number the day (01.06.). The order of 01.06 or
    1/6 is known only if one of the texts has a day above 12. A month alone stands for its first day.

    Examples
    --------
    >>> [day[:2] for day in read_days_of_year(["6-1", "01.06.", "June 1", "June", "1/6", "30/9"])]
    [(6, 1), (6, 1), (6, 1), (6, 1), (6, 1), (9, 30)]
    >>> read_days_of_year(["1/6", "1/10"]), read_days_of_year(["6-31"])
    (None, None)
    """
    orders = ([_day_of_year(tidy(text), order) for text in texts] for order in _ORDERS_OF_YEAR)
    candidates = {tuple(filter(None, days)) for days in orders if all(days)}
    return list(candidates.pop()) if len(candidates) == 1 else None


def _day_of_year(text: str, order: tuple[str, ...]) -> tuple[int, int, int] | None:
    date, *time = re.split(r"([T ]\d\d?:.*)", text)
    day = _read(date, (*_DAYS_OF_YEAR, *order))
    clock = span_on_day(0, "".join(time))
    return (day.to_datetime().month, day.to_datetime().day, clock.start) if day and clock else None
