"""Time and memory of whole runs, on a laptop and on a cluster."""
