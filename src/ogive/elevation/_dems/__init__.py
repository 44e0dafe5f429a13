"""The machinery of `open_dems`: which files are DEMs, and their dates, errors and units."""
