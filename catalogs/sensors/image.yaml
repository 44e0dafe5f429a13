# Images of any camera: aerial photographs, drones, scans, exports whose satellite nobody says. See Sensor.
name: image
title: Images of one's own

products:
  images: {collections: [ogive-images], id: "^$", scale: 1.0, offset: 0.0}
constellations: []
id: "^$"
id_platform: image

# Orthorectified: no orbit tells their viewing geometries apart, so pairs need not share one.
orbit_fields: []
orbit_prefix: none
well_placed: false

# Red suffers less from haze than green and blue; a single band is called pan.
default_bands: [pan, nir, red, green, blue]
platforms:
  image:
    codes: [X, X, IMG]
    bands: &bands {pan: [pan], nir: [nir], red: [red], green: [green], blue: [blue]}
  # Shaded relief of an elevation model. Its light does not change with the date.
  hillshade:
    codes: [X, X, HS]
    bands: *bands

# A methods paragraph calls them just "images".
citation: {name: ""}
