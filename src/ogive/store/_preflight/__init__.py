"""Checks before the first block: archives, workers and shared files."""
