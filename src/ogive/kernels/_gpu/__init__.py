"""NCC on a GPU: the device, its scenes and the CUDA source."""
