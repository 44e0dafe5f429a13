"""Synthetic inputs with known answers that only tests and benchmarks use. The others are in `ogive.testing`."""
