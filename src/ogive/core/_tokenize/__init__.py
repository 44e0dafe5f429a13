"""Hashes of values and functions that are equal in every run of a script."""
