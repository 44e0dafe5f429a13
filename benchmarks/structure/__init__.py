"""Strain, fractures, rifts, fronts and outlines."""
