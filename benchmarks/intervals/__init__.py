"""Whether the stated 95 % intervals hold the truth."""
