"""The whole-pixel search of NCC on the CPU: correlation surfaces, their peaks and quality."""
