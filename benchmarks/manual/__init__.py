"""The figures that `make figures` writes into the README and the manual."""
