"""Cleaning of matches before they are inverted: corrections that move them, filters that flag them."""
