"""Statistics of velocity cubes that cleaning, inversion and products share."""
