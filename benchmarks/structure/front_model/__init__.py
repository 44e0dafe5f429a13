"""The training of the model of `structure.find_fronts`."""
