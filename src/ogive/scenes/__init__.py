"""Scene discovery: archives, areas of interest, sensors, and local image files as STAC items."""
