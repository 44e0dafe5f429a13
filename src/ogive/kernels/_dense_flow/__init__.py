"""Dense optical flow: features, solver and quality."""
