"""The models of the compiled fits in plain NumPy: slow and easy to read. Tests hold the fast code to them."""
