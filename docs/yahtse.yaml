# Yahtse Glacier, Alaska, from two Landsat 8 scenes 16 days apart.
# It repeats the first map with the kernel ncc, chosen parameters and CARST's outlines of rock. Square chips suit this
# wide trunk, but not narrow ice. `make yahtse` copies the test data, runs this file, and writes yahtse/result/report.html.
# The folder ../yahtse holds the scenes with their MTL files, rock.gmt, and items.json from `ogive items`.
title: Yahtse Glacier, 18 July to 3 August 2016
output: ../yahtse/result

search:
  source: ../yahtse/items.json

cube:
  band: pan  # 15 m

pairs:
  days: [15, 17]

kernel:
  name: ncc
  chip: 32  # 480 m: crevasse fields give enough texture, and the trunk is 2 km wide
  # The ice moves up to 17 px. With a search of 12 px, the lower trunk is flagged peak_on_rim_of_search_window.
  search: 24  # 24 px x 15 m in 16 days = 8200 m/yr in each direction
  step: 8  # 120 m, a quarter of the chip
  min_correlation: 0.35  # at 0.2 one in six cells of the open fjord passes all tests, at 0.35 one in ten

stable:
  rock: ../yahtse/rock.gmt
  crs: EPSG:32607  # rock.gmt names none
  ice: yahtse_trunk.geojson
  buffer: 480  # one chip, so that no chip on rock touches fast ice

filters:
  local_median:
    noise: 3  # [m], 0.2 px: what two good matches in crevassed ice differ by

invert: null  # one pair has no time series

background: ../yahtse/LC80630182016200LGN00_B8_yahtse.TIF

# Down the trunk, from the upper basin to the calving front.
profile:
  - [471000, 6680400]
  - [473500, 6679300]
  - [475800, 6678000]
  - [477500, 6676500]
  - [478700, 6674700]
  - [479500, 6673200]
  - [480000, 6671800]
  - [480000, 6670600]
  - [479600, 6669300]
  - [479100, 6668100]
  - [478800, 6667500]
