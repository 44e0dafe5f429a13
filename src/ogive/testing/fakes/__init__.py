"""Fake readers and small stores for tests."""
