"""The passes of `Multipass`: guide, deformation, margins and patches."""
