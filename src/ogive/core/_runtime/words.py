"""Counts, shares and sizes in words, for every message, report and title."""

import math


def format_count(number: object, singular: str, plural: str = "") -> str:
    """Return a number, or the text of one, with the words that agree with it; by default the plural adds an s.

    Examples
    --------
    >>> format_count(1, "pair"), format_count("1,200", "pair"), format_count(2, "scene is", "scenes are")
    ('1 pair', '1,200 pairs', '2 scenes are')
    """
    return f"{number} {singular if str(number) == '1' else plural or singular + 's'}"


def format_size(gigabytes: float) -> str:
    """Return a size to three digits, in the unit that suits it.

    Examples
    --------
    >>> [format_size(size) for size in (0, 2e-5, 0.004, 0.9996, 52.34, 83_475)]
    ['0 Bytes', '20 kB', '4 MB', '1 GB', '52.3 GB', '83.5 TB']
    """
    import humanize  # `ogive --help` need not wait for it

    return humanize.naturalsize(gigabytes * 1e9, format="%.3g")


def format_percent(share: float) -> str:
    """Return a share in percent; only none and all read 0 and 100.

    Examples
    --------
    >>> [format_percent(share) for share in (0, 0.001, 0.5, 0.999, 1)]
    ['0 %', 'under 1 %', '50 %', 'over 99 %', '100 %']
    """
    percent = 0 if math.isnan(share) else round(100 * float(share), 3)
    return f"{'under 1' if 0 < percent < 1 else 'over 99' if 99 < percent < 100 else round(percent)} %"
