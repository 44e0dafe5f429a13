"""Speed and accuracy of the inversion."""
