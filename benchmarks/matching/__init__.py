"""Speed and accuracy of the kernels, on known displacements and on real pairs."""
