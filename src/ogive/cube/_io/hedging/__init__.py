"""Hedged requests: a slow open or read of a remote file is sent a second time, and the first answer counts.

`race` runs the two; `hosts` decides what is slow and how many second requests a host gets.
"""

from .race import allow_hedging, hedge

__all__ = ["allow_hedging", "hedge"]
