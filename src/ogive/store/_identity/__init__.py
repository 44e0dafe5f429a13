"""The identity of a job: its graph, its metadata and its scene files."""
