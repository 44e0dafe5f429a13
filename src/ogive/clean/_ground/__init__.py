"""Stable ground: how it is found and tested, and the offsets and errors that it reveals."""
