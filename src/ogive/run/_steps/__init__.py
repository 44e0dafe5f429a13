"""Steps of a run before and after the matching."""
