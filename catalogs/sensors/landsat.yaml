# Landsat 4 to 9, Collection 2 (Collection 1 and pre-collection files through ogive.local). See ogive.catalog.Sensor.
name: landsat
title: Landsat TM, ETM+, OLI

# Level 1 first: it alone has the 15 m panchromatic band.
products:
  landsat-c2-l1:
    collections:
      [landsat-c2-l1, landsat-c2l1, landsat-c1-l1, landsat-8-l1-c1, landsat-c2-l1-oli-tirs, landsat-c2-l1-oli]
    id: "^L[A-Z]\\d\\d_L1|^L[A-Z]\\d{14}"
    # Top-of-atmosphere reflectance has one fixed scale for OLI only; TM, ETM+ and MSS differ by band and date: DN kept.
    scale: 2.0e-5
    offset: -0.1
    platforms: [landsat-8, landsat-9]
  landsat-c2-l2:
    collections: [landsat-c2-l2, landsat-c2l2-sr, landsat-c2l2alb-sr]
    id: "^L[A-Z]\\d\\d_L2"
    scale: 2.75e-5
    offset: -0.2

constellations: [landsat]
id: "^L[A-Z]0?(\\d)"
# MSS of Landsat 1 to 5: pixels of 60 m and bands of their own, in the same collections as TM.
id_other: "^LM"
id_platform: landsat-

baseline_offset: null
trust_raster_bands: true

baseline_fields: ["landsat:collection_number"]
baseline_pattern: ""
orbit_fields: ["landsat:wrs_path", "landsat:wrs_row"]
orbit_pattern: "^L[A-Z]\\d\\d_L\\w{3}_(\\d{6})_|^L[A-Z]\\d(\\d{6})\\d{7}"
orbit_prefix: ""
tile_pattern: ""
looks_aside: true
# How ids end, the best last: RT is replaced by one of the others after some weeks.
tiers: [RT, T2, T1]
product_name_fields: ["landsat:scene_id"]

default_bands: [pan, nir]
mask_assets: [qa_pixel, QA_PIXEL, QA_PIXEL.TIF]
mask_decoder: qa_pixel
# The proj:* fields of the item describe the 30 m bands; an asset of another pixel size needs fields of its own.
pixel_size: {pan: 15.0}
swir_pixel_m: 30.0

bands: {}

# ITS_LIVE codes, and asset keys, whose numbers mean other bands on other instruments.
platforms:
  landsat-4:
    codes: [L, "4", T]
    group: L4_L5
    # Tier 1 is within 12 m at 90 %, or 2.15 sigma. Scenes of ice sheets can be hundreds of metres off.
    registration_error_m: 5.6
    may_lack_ground_control: true
    equator_crossing_h: [9.6, 1.0]
    bands: &tm-bands
      blue: [blue, B1, SR_B1, SR_B1.TIF]
      green: [green, B2, SR_B2, SR_B2.TIF]
      red: [red, B3, SR_B3, SR_B3.TIF]
      nir: [nir08, nir, B4, SR_B4, SR_B4.TIF]
      swir16: [swir16, B5, SR_B5, SR_B5.TIF]
      swir22: [swir22, B7, SR_B7, SR_B7.TIF]
  landsat-5:
    codes: [L, "5", T]
    group: L4_L5
    registration_error_m: 5.6
    may_lack_ground_control: true
    equator_crossing_h: [9.6, 1.0]
    bands: *tm-bands
  landsat-7:
    codes: [L, "7", E]
    group: L7
    registration_error_m: 5.6
    may_lack_ground_control: true
    equator_crossing_h: [10.0, 2.5]
    bands:
      blue: [blue, B1, SR_B1, SR_B1.TIF]
      green: [green, B2, SR_B2, SR_B2.TIF]
      red: [red, B3, SR_B3, SR_B3.TIF]
      nir: [nir08, nir, B4, SR_B4, SR_B4.TIF]
      swir16: [swir16, B5, SR_B5, SR_B5.TIF]
      swir22: [swir22, B7, SR_B7, SR_B7.TIF]
      pan: [pan, B8, B8.TIF]
  landsat-8:
    codes: [L, "8", C]
    group: L8_L9
    bands: &oli
      coastal: [coastal, B1, SR_B1, SR_B1.TIF]
      blue: [blue, B2, SR_B2, SR_B2.TIF]
      green: [green, B3, SR_B3, SR_B3.TIF]
      red: [red, B4, SR_B4, SR_B4.TIF]
      nir: [nir08, nir, B5, SR_B5, SR_B5.TIF]
      swir16: [swir16, B6, SR_B6, SR_B6.TIF]
      swir22: [swir22, B7, SR_B7, SR_B7.TIF]
      pan: [pan, B8, B8.TIF]
      cirrus: [cirrus, B9, B9.TIF]
  landsat-9: {codes: [L, "9", C], group: L8_L9, bands: *oli}
# The second letter of a Landsat id is the ITS_LIVE sensor code (C both instruments, O OLI only, E, T, M).
id_sensor_code: "^L([COETM])\\d"

# Landsat 8 and 9; the error is a fifth of a panchromatic pixel. The older platforms have their own values above.
registration_error_m: 3.0
equator_crossing_h: [10.15, 0.5]
repeat_cycle: {days: 8, days_to_neighbour: 7, pixel_sizes: [15, 30], launch: 1982-07-16}

other_files:
  mask: cfmask|fmask|gm_b\d
  quality: b?qa|sr_aerosol|atmos_opacity|st_(?:atran|cdist|drad|emis|emsd|trad|urad)
  angles: "[sv][az]a|(?:solar|sensor)_(?:azimuth|zenith)"

citation:
  name: Landsat
  numbered: true
  levels: {Level-1: '^L[A-Z]\d\d_L1', Level-2: '^L[A-Z]\d\d_L2'}
  bibtex: |
    @article{wulder2022,
      author = {Wulder, M. A. and Roy, D. P. and Radeloff, V. C. and Loveland, T. R. and Anderson, M. C. and others},
      title = {Fifty years of {Landsat} science and impacts},
      journal = {Remote Sensing of Environment},
      volume = {280},
      pages = {113195},
      year = {2022},
      doi = {10.1016/j.rse.2022.113195},
    }
