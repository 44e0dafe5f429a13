"""Checks before the first block: archives and shared files."""
