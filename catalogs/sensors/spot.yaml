# SPOT 1 to 7, in DIMAP. See Sensor.
name: spot
title: SPOT, 1.5 to 20 m

products:
  spot: {collections: [spot], id: "^$", scale: 1.0, offset: 0.0}
constellations: [spot]
id: "^$"
id_platform: spot-

# Its mirror looks aside on request, so that no orbit names a viewing geometry.
orbit_fields: []
orbit_prefix: none
well_placed: false

default_bands: [pan, red, nir, green]
platforms:
  spot-1:
    codes: [SP, "1", HRV]
    bands: &bands {pan: [pan], nir: [nir], red: [red], green: [green], blue: [blue], swir16: [swir16]}
  spot-2: {codes: [SP, "2", HRV], bands: *bands}
  spot-3: {codes: [SP, "3", HRV], bands: *bands}
  spot-4: {codes: [SP, "4", HRVIR], bands: *bands}
  spot-5: {codes: [SP, "5", HRG], bands: *bands}
  spot-6: {codes: [SP, "6", NAOMI], bands: *bands}
  spot-7: {codes: [SP, "7", NAOMI], bands: *bands}

equator_crossing_h: [10.25, 1.0]
citation: {name: SPOT}
