"""Cube and pairs to a lazy velocity cube."""

from ._track import STACK_SPANS, describe_kernel, matcher, pair_error, stack_of, stack_rows, track

__all__ = ["STACK_SPANS", "describe_kernel", "matcher", "pair_error", "stack_of", "stack_rows", "track"]
