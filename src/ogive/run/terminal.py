"""Tables in a terminal. Words are never broken: columns that do not fit are left out."""

import pandas as pd
from pandas.api.types import is_numeric_dtype
from rich.console import Console, JustifyMethod
from rich.table import Table
from rich.text import Text

from .report import headings, rows

_FRAME = 3
"""Characters that each column needs besides its text: two blanks and a line."""
_FIRST = ["id", "datetime", "cloud_cover", "overlap"]
"""The columns by which users choose scenes, which are shown first."""


def show(console: Console, title: str, frame: pd.DataFrame) -> None:
    """Print a table without its empty columns. Columns that do not fit are left out, and named below the table.

    Parameters
    ----------
    console : Console
    title : str
    frame : DataFrame
        The most important columns first: those at the end are left out first.

    Examples
    --------
    >>> frame = pd.DataFrame({"id": ["S2A [1]"], "nothing": [None], "speed": [3.5], "a very long remark": ["x" * 30]})
    >>> show(Console(width=40, color_system=None), "Scenes", frame)
    Scenes
    ┏━━━━━━━━━┳━━━━━━━┓
    ┃ id      ┃ speed ┃
    ┡━━━━━━━━━╇━━━━━━━┩
    │ S2A [1] │  3.50 │
    └─────────┴───────┘
    Without room here: a very long remark. --json prints all.
    """
    if set(_FIRST) <= set(frame):
        frame = frame[[*_FIRST, *frame.columns.difference(_FIRST, sort=False)]]
    cells = pd.DataFrame(rows(frame), columns=range(frame.shape[1]), dtype=object)
    shown: dict[int, str] = {}  # the headings, by the position of their column
    left_out: list[str] = []
    room = console.width - 1
    for column, heading in enumerate(headings(frame)):
        is_empty = len(cells) > 0 and not cells[column].str.strip(" –").any()
        if is_empty:
            continue
        # Headings and notes may break between words, other cells may not.
        texts = " ".join(cells[column]).split() if heading == "Note" else cells[column]
        unbreakable = [*heading.split(), *texts]
        width = max(map(len, unbreakable), default=0) + _FRAME
        if shown and (left_out or width > room):
            left_out.append(heading)
            continue
        shown[column] = heading
        room -= width
    table = Table(title=Text(title), title_justify="left")
    for column, heading in shown.items():
        justify: JustifyMethod = "right" if is_numeric_dtype(frame.dtypes.iloc[column]) else "left"
        table.add_column(Text(heading), justify=justify)
    for row in cells[list(shown)].itertuples(index=False, name=None):
        table.add_row(*map(Text, row))
    console.print(table)
    if left_out:
        console.print(Text(f"Without room here: {', '.join(left_out)}. --json prints all."))
