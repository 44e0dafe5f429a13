"""Thickness change, thickness and flux."""
