"""NCC on an NVIDIA card: its tests, the memory checker and its benchmarks, in one command (`__main__.py`)."""

FIGURES = "figures: "
"""The start of a line on which a step prints figures, as JSON."""
LEFT_OUT = 77
"""The exit code of a step that lacks a package."""
REHEARSAL = "OGIVE_GPU_REHEARSAL"
"""The variable that has the steps run the CUDA source on the CPU, on tiny images. Their times then mean nothing."""
