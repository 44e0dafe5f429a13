"""Training sets: their sources, their split and their store."""
