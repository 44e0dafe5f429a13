"""Widgets that the steps of the explorer share."""
