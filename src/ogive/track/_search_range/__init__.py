"""The search range of a kernel, and the check during `write` that the ice has not left it."""
