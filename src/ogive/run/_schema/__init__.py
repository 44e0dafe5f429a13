"""The parser of run files, and the sections that act on finished velocities."""
