# Pléiades and Pléiades Neo, in DIMAP. See Sensor.
name: pleiades
title: Pléiades, 0.3 to 2 m

products:
  pleiades: {collections: [pleiades], id: "^$", scale: 1.0, offset: 0.0}
constellations: [pleiades]
id: "^$"
id_platform: pleiades-

# Looks wherever it is told to.
orbit_fields: []
orbit_prefix: none
well_placed: false

default_bands: [pan, red, nir, green]
platforms:
  pleiades-1a:
    codes: [PH, "1A", HIRI]
    bands: &bands {pan: [pan], nir: [nir], red: [red], green: [green], blue: [blue]}
  pleiades-1b: {codes: [PH, "1B", HIRI], bands: *bands}
  pleiades-neo3: {codes: [PN, "3", NEO], bands: *bands}
  pleiades-neo4: {codes: [PN, "4", NEO], bands: *bands}

equator_crossing_h: [10.5, 1.0]
citation: {name: Pléiades}
