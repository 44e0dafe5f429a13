"""What a run matches, and how. `area.py` examines the scenes, `decide.py` chooses, and `plan.py` is the result."""
