"""Tables in Markdown, as the benchmarks print them."""

from collections.abc import Mapping

import pandas as pd

from ogive.run.report import _find_numeric_columns, _move_index_to_columns, headings, rows


def to_markdown(tables: pd.DataFrame | Mapping[str, pd.DataFrame]) -> str:
    """Return tables in GitHub-style Markdown, numbers to the right, with the same digits as in the report.

    Parameters
    ----------
    tables : DataFrame or mapping title -> DataFrame
        Units of columns: `frame.attrs["units"] = {"v": "m/yr"}`.

    Examples
    --------
    >>> frame = pd.DataFrame({"stake": ["A|1"], "v": [12.345]})
    >>> frame.attrs["units"] = {"v": "m/yr"}
    >>> print(to_markdown(frame))
    | stake | v (m/yr) |
    | :---- | -------: |
    | A\\|1 |     12.3 |
    """
    if isinstance(tables, pd.DataFrame):
        return _format_markdown_table(tables)
    return "\n\n".join(f"### {name}\n\n{_format_markdown_table(frame)}" for name, frame in tables.items())


def _format_markdown_table(frame: pd.DataFrame) -> str:
    frame = _move_index_to_columns(frame)
    lines = []
    for row in (headings(frame), *rows(frame)):
        lines.append([_escape_markdown(cell) for cell in row])
    rule = []
    for column, is_numeric in enumerate(_find_numeric_columns(frame)):
        width = max(3, *(len(line[column]) for line in lines))
        pad = str.rjust if is_numeric else str.ljust
        rule.append(pad(":", width, "-"))
        for line in lines:
            line[column] = pad(line[column], width)
    lines.insert(1, rule)
    return "\n".join("| " + " | ".join(line) + " |" for line in lines)


def _escape_markdown(cell: str) -> str:
    """Escape the bars in a cell of a table, and join its lines."""
    return " ".join(cell.replace("|", "\\|").splitlines())
