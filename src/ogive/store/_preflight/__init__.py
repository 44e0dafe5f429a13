"""Checks before the first block: archives, GPUs and shared files."""
