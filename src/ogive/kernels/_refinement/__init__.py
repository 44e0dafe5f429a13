"""Sub-pixel refinement on the images, with strain and an error for each vector."""
