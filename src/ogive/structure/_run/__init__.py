"""The section `structure` of a run file: its fields, inputs and steps, its part of the report, and its sentences."""

# `run` loads `section` while it is imported, and would find it unfinished if that import had begun first.
from ... import run as run
