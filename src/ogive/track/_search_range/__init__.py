"""The search range of a kernel, and the check during `write` that the ice has not left it.

A block's ledger row lists areas where matching failed. After the last block, a few are searched over a wide range.
"""
