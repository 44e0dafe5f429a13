"""Building blocks that all other folders use: grids, distances on the ground, limits, options and provenance."""
