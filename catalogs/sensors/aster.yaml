# ASTER on Terra, as GeoTIFFs. See Sensor.
name: aster
title: ASTER, 15 m

products:
  aster: {collections: [aster-l1t, aster], id: "^AST_", scale: 1.0, offset: 0.0}
constellations: [aster]
id: "^$"
id_platform: terra

# Its telescope turns to the side by up to 24 degrees.
orbit_fields: []
orbit_prefix: none
well_placed: false

default_bands: [nir, red, green]
platforms:
  terra:
    codes: [A, T, VNIR]
    # Version 4 and Earth Engine, the datasets of the HDF files, and the orthorectified product AST14OTH.
    bands:
      green: [green, B01, VNIR_Band1, ImageData1, V1]
      red: [red, B02, VNIR_Band2, ImageData2, V2]
      nir: [nir, B3N, B03N, VNIR_Band3N, Band3N, ImageData3N, V3N]

equator_crossing_h: [10.5, 1.5]

# The names of the land archive: AST_L1T_003MMDDYYYYhhmmss_...
file_names:
  - pattern: 'AST\w*?_\d{3}(?P<time>\d{14})(?=_)'
    time: "%m%d%Y%H%M%S"
    properties: {constellation: aster, instruments: [aster]}
other_files:
  heights: ast14dem|dem
  quality: qa|data_?plane\d?
  derived: t$  # the thermal bands in false colours

citation: {name: ASTER}
