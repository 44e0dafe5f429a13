"""The networks of the learned matchers, and their weights."""
