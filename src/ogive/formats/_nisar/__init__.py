"""NISAR's geocoded pixel offsets (GOFF)."""
