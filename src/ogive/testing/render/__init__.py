"""Rendering of synthetic scenes: surface, sky and STAC items."""
