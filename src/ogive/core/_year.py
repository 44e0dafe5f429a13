"""The length of a year, apart from `grid` so that the kernels need no geographic package."""

YEAR_DAYS = 365.0
"""Length of the year in "meter/year" [days]; one constant for the whole package, stored as `year_length_days`."""
