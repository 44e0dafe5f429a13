# Sentinel-2 MSI. The class Sensor of ogive.catalog explains every key.
name: sentinel-2
title: Sentinel-2 MSI

# Level -> the collections of all providers that hold it. The first level is taken when none is asked for.
products:
  sentinel-2-l2a:
    collections: [sentinel-2-l2a, sentinel-2-c1-l2a, sentinel-2-pre-c1-l2a, sentinel-s2-l2a-cogs, sentinel-s2-l2a]
    id: "MSIL2A|_L2A$"
    scale: 0.0001
    offset: 0.0
  sentinel-2-l1c:
    collections: [sentinel-2-l1c, sentinel-s2-l1c]
    # Earth Search names the bucket of the other level for scenes of before July 2023.
    moved: ["s3://sentinel-s2-l2a/", "s3://sentinel-s2-l1c/"]
    id: "MSIL1C|_L1C$"
    scale: 0.0001
    offset: 0.0

constellations: [sentinel-2]
id: "^S2([A-D])_"
id_platform: sentinel-2

# From processing baseline 04.00 (25 January 2022; earlier scenes too once reprocessed) DN are 1000 higher: reflectance
# = 0.0001 * DN - 0.1. Some providers have already subtracted it and say so in one of the fields of `applied`.
baseline_offset:
  from: "04.00"
  since: "2022-01-25"
  offset: -0.1
  applied: ["earthsearch:boa_offset_applied", "sentinel:boa_offset_applied"]
# Earth Search declares an offset of -0.1 on files that it has already shifted, and Planetary Computer declares none,
# so the rule above decides, not raster:bands.
trust_raster_bands: false

baseline_fields: ["s2:processing_baseline", "sentinel:processing_baseline", "processing:version"]
baseline_pattern: "_N(\\d{2})(\\d{2})_"
orbit_fields: ["sat:relative_orbit"]
orbit_pattern: "_R(\\d{3})_"
orbit_prefix: R
tile_pattern: "_T?(\\d{1,2}[C-X][A-Z]{2})_"
product_name_fields: ["s2:product_uri", "sentinel:product_id"]

# Red for pictures in true colours, which have no other.
default_bands: [nir, red]
mask_assets: [scl, SCL, SCL_20m, SCL.jp2]
mask_decoder: scl
pixel_size: {}
swir_pixel_m: 20.0

# Common band name -> asset keys, tried in this order (Earth Search, Planetary Computer, CDSE).
bands: &msi
  coastal: [coastal, B01, B1, B01_60m]
  blue: [blue, B02, B2, B02_10m]
  green: [green, B03, B3, B03_10m]
  red: [red, B04, B4, B04_10m]
  rededge1: [rededge1, B05, B5, B05_20m]
  rededge2: [rededge2, B06, B6, B06_20m]
  rededge3: [rededge3, B07, B7, B07_20m]
  nir: [nir, B08, B8, B08_10m]
  nir08: [nir08, B8A, B8A_20m]
  nir09: [nir09, B09, B9, B09_60m]
  cirrus: [cirrus, B10]
  swir16: [swir16, B11, B11_20m]
  swir22: [swir22, B12, B12_20m]

# ITS_LIVE mission, satellite and sensor codes.
platforms:
  sentinel-2a: {codes: [S, "2A", MSI], bands: *msi}
  sentinel-2b: {codes: [S, "2B", MSI], bands: *msi}
  sentinel-2c: {codes: [S, "2C", MSI], bands: *msi}
  sentinel-2d: {codes: [S, "2D", MSI], bands: *msi}
  # Exports whose names do not tell which of them.
  sentinel-2: {codes: [S, "2", MSI], bands: *msi}
group: S2A_S2B

# ESA states 12 m at 95 % between two scenes, and 5 m since they are fitted to a global reference image.
# A circle of 2.45 sigma holds 95 %.
registration_error_m: 2.0
refinement: {since: "2021-08-23", error_before_m: 4.9}
equator_crossing_h: [10.5, 0.4]
repeat_cycle:
  days: 5
  days_to_neighbour: 3
  pixel_sizes: [10, 20]
  launch: 2015-06-23
  # 2C has taken the place of 2A, which now flies 36 degrees from 2B.
  extra: {platform: sentinel-2a, since: 2025-03-01, days_behind: 2}

other_files:
  mask: msk|cld|snw|clm|clp|cldprb|snwprb|qa[126]0|scene_classification_map|data_mask
  quality: qi|aot|wvp|ddv
  angles: (?:sun|view)_(?:azimuth|zenith)
  derived: pvi|tci

citation:
  name: Sentinel-2
  levels: {Level-1C: "MSIL1C|_L1C$", Level-2A: "MSIL2A|_L2A$"}
  bibtex: |
    @article{drusch2012,
      author = {Drusch, M. and Del Bello, U. and Carlier, S. and Colin, O. and Fernandez, V. and Gascon, F. and others},
      title = {{Sentinel-2}: {ESA}'s optical high-resolution mission for {GMES} operational services},
      journal = {Remote Sensing of Environment},
      volume = {120},
      pages = {25--36},
      year = {2012},
      doi = {10.1016/j.rse.2011.11.026},
    }
