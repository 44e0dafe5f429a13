"""Choices of a run where its file is silent, and the survey behind them."""
