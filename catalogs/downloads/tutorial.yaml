# What `ogive fetch tutorial` downloads for docs/first-map.md: the path of each file, its address and its SHA-256.
# With the environment variable OGIVE_MIRROR, each file comes from <that address>/<last part of its path> instead.
credit: >-
  Landsat images courtesy of the U.S. Geological Survey, cut by the authors of CARST.
  Velocities of Columbia Glacier from NASA's ITS_LIVE project, saved by the authors of ITS_LIVE_TOOL.
files:
  yahtse/LC80630182016200LGN00_B8_yahtse.TIF:
    url: "https://raw.githubusercontent.com/whyjz/CARST/9db3cdef19cfbbff6d6649f5d5d8d39cea13ea71/\
      pixeltrack/Landsat8_example/IMAGES/LC80630182016200LGN00_B8_yahtse.TIF"
    sha256: 5d922a6705765ac8e27d26b6fd092d552ae8073260cb285fc383c1cc6baba6ed
  yahtse/LC80630182016216LGN00_B8_yahtse.TIF:
    url: "https://raw.githubusercontent.com/whyjz/CARST/9db3cdef19cfbbff6d6649f5d5d8d39cea13ea71/\
      pixeltrack/Landsat8_example/IMAGES/LC80630182016216LGN00_B8_yahtse.TIF"
    sha256: 3486b59b606562477983c61dc173e4a6b8e9e6e35cdffe02772ab0f7774a012e
  yahtse/LC80630182016200LGN00_MTL.txt:
    url: "https://raw.githubusercontent.com/whyjz/CARST/9db3cdef19cfbbff6d6649f5d5d8d39cea13ea71/\
      pixeltrack/Landsat8_example/IMAGES/LC80630182016200LGN00_MTL.txt"
    sha256: 300fc9af741e833e8f96d2dae2fb544ed8dcfd13fc715633f12d244a4e71db1f
  yahtse/LC80630182016216LGN00_MTL.txt:
    url: "https://raw.githubusercontent.com/whyjz/CARST/9db3cdef19cfbbff6d6649f5d5d8d39cea13ea71/\
      pixeltrack/Landsat8_example/IMAGES/LC80630182016216LGN00_MTL.txt"
    sha256: f6be70ac29573153a470893ef9c17ee4bda8a1a3934eef1395e73c95e410da3b
  columbia.csv:
    url: "https://raw.githubusercontent.com/vdevauxchupin/ITS_LIVE_TOOL/b20aa8992bb73892892ba8a8cdd7a02e99063378/\
      process_regression/data/LAT61.1804--LON-146.9751.csv"
    sha256: 84e27b53968abe5a0898c260322ee5caa9988cc75bcc16bafa61000f8a298aa1
