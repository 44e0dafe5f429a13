# NISAR L-band, geocoded covariance: its diagonal terms are backscatter in linear power. See Sensor, and docs/radar.md.
name: nisar
title: NISAR GCOV
radar: true

products:
  nisar-gcov: {collections: [nisar-gcov], id: "_GCOV_", scale: 1.0, offset: 0.0}
constellations: [nisar]
id: "^NISAR()_L2_"
id_platform: nisar

orbit_pattern: "_GCOV_\\d{3}_(\\d{3})_"
orbit_prefix: R

default_bands: [hh, vv, hv, vh]
bands: &polarisations {hh: [hh, HHHH], vv: [vv, VVVV], hv: [hv, HVHV], vh: [vh, VHVH]}
platforms:
  nisar: {codes: ["N", "1", L], bands: *polarisations}

citation: {name: NISAR GCOV}
