# PlanetScope (Dove, SuperDove): files with their JSON and usable-data mask. See Sensor.
name: planetscope
title: PlanetScope, 3 m

products:
  planetscope: {collections: [planetscope, PSScene, PSScene4Band], id: "^\\d{8}_\\d{6}_", scale: 0.0001, offset: 0.0}
constellations: [planetscope]
id: "^$"
id_platform: planetscope

# Some hundred satellites, none of which comes back to its track.
orbit_fields: []
orbit_prefix: none
many_satellites: true

default_bands: [nir, red, pan]
mask_assets: [udm2]
mask_decoder: udm2
platforms:
  planetscope:
    codes: [P, S, PSB]
    bands: {nir: [nir], red: [red], green: [green], blue: [blue], pan: [pan]}

equator_crossing_h: [10.25, 2.0]
other_files: {mask: udm}
citation: {name: PlanetScope}
