"""Products made of velocities: maps, lines, overviews, and files for other programs."""
