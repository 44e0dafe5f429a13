"""Docstrings of functions, classes and constants are sentences that stand alone."""

import ast
import re
from collections.abc import Iterator

import pytest

from support import ROOT

SOURCE = ROOT / "src" / "ogive"
RIDDLE = re.compile(r"(Of|What|As|Less|The same|Those|These|Where|Whose|Its|Their|Such|So|By|For|Likewise)\b(?!-)")


def find_riddles(source: str) -> Iterator[tuple[int, str]]:
    """Yield the number and the text of each first line that lacks a subject. A module's docstring is a title."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        match node:
            case ast.Expr(ast.Constant(str(text))) if node is not tree.body[0] and RIDDLE.match(text):
                yield node.lineno, text.splitlines()[0]


@pytest.mark.parametrize(
    ("source", "count"),
    [
        ('def f():\n    """The same for a larger chip."""', 1),
        ('class A:\n    """What is read."""\n    width: int\n    """Of the chip."""', 2),
        ('DENSITY = 917\n"""Of ice."""', 1),
        ('"""What a run prints."""\ndef f():\n    """Offer the stores."""', 0),
    ],
)
def test_riddles_are_found(source, count):
    assert len(list(find_riddles(source))) == count


def test_a_docstring_begins_with_its_subject_or_a_verb():
    names = [path.relative_to(SOURCE).as_posix() for path in SOURCE.rglob("*.py")]
    assert names
    riddles = [
        f"{name}:{line}: {text}"
        for name in names
        for line, text in find_riddles((SOURCE / name).read_text(encoding="utf-8"))
    ]
    assert not riddles, "Begin with the subject, or for a function with a verb:\n" + "\n".join(riddles)
