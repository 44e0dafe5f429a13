"""Mean maps of default runs on real images, against stakes, peers and still ground."""
