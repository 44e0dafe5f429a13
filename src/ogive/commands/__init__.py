"""Groups of commands, and what all commands share. `ogive.cli` registers them."""
