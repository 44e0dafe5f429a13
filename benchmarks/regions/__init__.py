"""Accuracy and cost of whole ranges."""
