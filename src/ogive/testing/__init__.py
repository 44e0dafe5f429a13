"""Synthetic worlds with exactly known answers, and fakes of the seams; used by the demo, tests, docs and benchmarks.

Import from the modules: `glacier` (a tongue with known motion), `mass` (its bed, DEMs and balance), `scenes` (an
archive of images of it), `pairs` (image pairs with known displacement), `ranges` (many glaciers under many tiles),
`relief` (shading that stands on the ice), `outlet` (fast ice with relief and melange), `textures`, and what
serves them to tests.
"""
