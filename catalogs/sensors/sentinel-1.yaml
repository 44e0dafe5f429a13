# Sentinel-1, terrain-corrected backscatter in linear power. See Sensor, and docs/radar.md.
name: sentinel-1
title: Sentinel-1 RTC
radar: true

products:
  sentinel-1-rtc: {collections: [sentinel-1-rtc, sentinel1-rtc-aws], id: "(?i)^S1.*_rtc", scale: 1.0, offset: 0.0}
  # Another processor and elevation model: a search never gives both.
  opera-rtc-s1: {collections: [OPERA_L2_RTC-S1_V1_1], id: "^OPERA_L2_RTC-S1_", scale: 1.0, offset: 0.0}
constellations: [sentinel-1]
id: "^(?:OPERA_L2_RTC-S1_.*_)?S1([A-D])_"
id_platform: sentinel-1

orbit_pattern: "_T(\\d{3})-\\d{6}-IW"
orbit_prefix: R

# The co-polarised bands lie furthest above the noise.
default_bands: [vv, hh, vh, hv]
bands: &polarisations
  vv: [vv, VV, vv-rtc, gamma0_vv]
  hh: [hh, HH, hh-rtc]
  vh: [vh, VH, vh-rtc, gamma0_vh]
  hv: [hv, HV, hv-rtc]

platforms:
  sentinel-1a: {codes: [S, "1A", C], bands: *polarisations}
  sentinel-1b: {codes: [S, "1B", C], bands: *polarisations}
  sentinel-1c: {codes: [S, "1C", C], bands: *polarisations}
  sentinel-1d: {codes: [S, "1D", C], bands: *polarisations}
group: S1A_S1B

citation:
  name: Sentinel-1
  qualifier: terrain-corrected
  bibtex: |
    @article{torres2012,
      author = {Torres, R. and Snoeij, P. and Geudtner, D. and Bibby, D. and Davidson, M. and Attema, E. and others},
      title = {{GMES} {Sentinel-1} mission},
      journal = {Remote Sensing of Environment},
      volume = {120},
      pages = {9--24},
      year = {2012},
      doi = {10.1016/j.rse.2011.05.028},
    }
