"""TICOI's estimator at one pixel, and its prior."""
