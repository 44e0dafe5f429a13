"""The explorer outside a notebook: a Voila server and its kernel."""
