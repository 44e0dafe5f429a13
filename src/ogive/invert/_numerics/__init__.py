"""Compiled numerics of the estimators: band matrices, medians and splines."""
