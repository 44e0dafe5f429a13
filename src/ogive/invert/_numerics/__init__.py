"""Compiled numerics of the estimators: band matrices and splines."""
