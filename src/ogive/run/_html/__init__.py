"""The report of a run: text, figures and template."""
