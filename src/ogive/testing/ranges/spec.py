"""What a synthetic range contains, and its presets."""

from dataclasses import dataclass, replace
from typing import Any

from ...errors import ParameterError

SENSORS = ("sentinel-2", "landsat")


@dataclass(frozen=True)
class RangeSpec:
    """The contents of a synthetic range; by default 30 glaciers in 14 x 14 km on the border of UTM zones 32 and 33.

    Attributes
    ----------
    seed : int
        Seed of everything random.
    centre : (float, float)
        Longitude and latitude [degrees]. Each tile takes the UTM zone of its own centre.
    glaciers : int
        Number of glaciers.
    speeds : (float, float)
        Median speed of the slowest and of the fastest glacier [m per 365 d]; the others lie between, in equal ratios.
        On an ice sheet: the speed of the slow ice and that of the stream.
    widths, lengths : (float, float)
        Smallest and largest size of a glacier [m].
    years : tuple of int
        The summers: June to October, or in the south from December of the year before to April.
    sensors : tuple of str
        `sentinel-2`, `landsat` or both.
    overpasses, landsat_overpasses : int
        Number for each summer and each Sentinel-2 orbit, or each Landsat path.
    orbits, paths : int
        Number of Sentinel-2 orbits and of Landsat paths, 1 or 2. The second orbit misses the eastern end of the range;
        the second path comes in two rows.
    tiles : (int, int)
        Rows and columns of Sentinel-2 tiles.
    tile_size, overlap : float
        Width of a tile, a multiple of 60, and of the strip that it shares with a neighbour [m].
    clouds : float
        Share of the overpasses that have clouds, over 10 to 35 % of the range.
    misregistration : float
        Shift of an overpass, 1 sigma in each axis [m].
    tilt : float
        Change of that shift over the range, 1 sigma in each component [m per 10 km].
    parallax : float
        Factor on the depth of the ice below the elevation model, which is 10 to 40 m and grows by 1 m a year.
    noise : float
        Sensor noise, 1 sigma [reflectance]. The ice texture has 0.055.
    sheet : bool
        One ice sheet instead of glaciers: see `ice_sheet`.
    winter : bool
        Overpasses are spread over whole calendar years. Snow hides most of the ice from December to April, and ice
        flows a quarter faster than its annual mean in early July; in the south, half a year later.

    Examples
    --------
    >>> RangeSpec().glaciers, RangeSpec.small(clouds=0.0).glaciers
    (30, 6)
    """

    seed: int = 0
    centre: tuple[float, float] = (12.0, 47.0)
    glaciers: int = 30
    speeds: tuple[float, float] = (8.0, 1500.0)
    widths: tuple[float, float] = (800.0, 1100.0)
    lengths: tuple[float, float] = (1200.0, 1800.0)
    years: tuple[int, ...] = (2020, 2021, 2022)
    sensors: tuple[str, ...] = SENSORS
    overpasses: int = 5
    landsat_overpasses: int = 3
    orbits: int = 2
    paths: int = 2
    tiles: tuple[int, int] = (2, 2)
    tile_size: float = 9000.0
    overlap: float = 2700.0
    clouds: float = 0.4
    misregistration: float = 3.0
    tilt: float = 1.5
    parallax: float = 1.0
    noise: float = 0.003
    sheet: bool = False
    winter: bool = False

    def __post_init__(self) -> None:
        rules = {
            "centre": (abs(self.centre[0]) <= 180 and abs(self.centre[1]) < 80, "must be lon, lat below 80 degrees"),
            "glaciers": (self.glaciers >= 1, "must be at least 1"),
            "speeds": (0 < self.speeds[0] <= self.speeds[1], "must be positive, the lower first"),
            "widths": (500 <= self.widths[0] <= self.widths[1], "must be at least 500 m, the lower first"),
            "lengths": (
                self.widths[1] <= self.lengths[0] <= self.lengths[1],
                "must exceed the widths, the lower first",
            ),
            "years": (0 < len(self.years) == len(set(self.years)), "must be one or more different years"),
            "sensors": (bool(self.sensors) and set(self.sensors) <= set(SENSORS), f"must be a tuple out of {SENSORS}"),
            "overpasses": (1 <= self.overpasses <= 28, "must be between 1 and 28"),
            "landsat_overpasses": (1 <= self.landsat_overpasses <= 8, "must be between 1 and 8"),
            "orbits": (self.orbits in (1, 2), "must be 1 or 2"),
            "paths": (self.paths in (1, 2), "must be 1 or 2"),
            "tiles": (min(self.tiles) >= 1, "must be at least 1 row and 1 column"),
            "tile_size": (self.tile_size > 0 and self.tile_size % 60 == 0, "must be a positive multiple of 60 m"),
            "overlap": (0 <= self.overlap < self.tile_size, "must be between 0 and tile_size"),
            "clouds": (0 <= self.clouds <= 1, "must be between 0 and 1"),
        }
        for name in ("seed", "misregistration", "tilt", "parallax", "noise"):
            rules[name] = (getattr(self, name) >= 0, "must not be negative")
        for name, (holds, rule) in rules.items():
            if not holds:
                raise ParameterError(name, rule=rule, value=getattr(self, name))

    @classmethod
    def small(cls, **changes: Any) -> "RangeSpec":
        """Return a range that renders in seconds: 6 glaciers under two tiles, in UTM zones 18 and 19 south."""
        preset = cls(
            seed=1,
            centre=(-72.0, -44.0),
            glaciers=6,
            speeds=(10.0, 1000.0),
            widths=(800.0, 950.0),
            lengths=(1200.0, 1400.0),
            years=(2021, 2022),
            overpasses=3,
            paths=1,
            tiles=(1, 2),
            tile_size=4560.0,
            overlap=1200.0,
        )
        return replace(preset, **changes)

    @classmethod
    def ice_sheet(cls, **changes: Any) -> "RangeSpec":
        """Return an ice stream at 72 degrees north, which flows south across a row of three tiles.

        The western tile has rock at its margin. The middle one has only fast ice, and the same overpasses. The eastern
        one has the other margin of the stream and slow ice, and is the only one that the second orbit sees.
        """
        preset = cls(
            seed=2,
            centre=(-51.0, 72.0),
            glaciers=1,
            speeds=(3.0, 300.0),
            years=(2021, 2022),
            sensors=("sentinel-2",),
            overpasses=4,
            tiles=(1, 3),
            tile_size=3540.0,
            overlap=600.0,
            clouds=0.0,
            sheet=True,
        )
        return replace(preset, **changes)

    @classmethod
    def snowy(cls, **changes: Any) -> "RangeSpec":
        """Return three glaciers under a dense archive: 56 scenes in each of three whole years, with winter snow."""
        preset = cls(
            centre=(9.0, 46.5),
            glaciers=3,
            speeds=(12.0, 300.0),
            widths=(750.0, 800.0),
            lengths=(900.0, 1000.0),
            years=(2023, 2024, 2025),
            sensors=("sentinel-2",),
            overpasses=28,
            tiles=(1, 1),
            tile_size=3600.0,
            winter=True,
        )
        return replace(preset, **changes)

    @classmethod
    def mont_blanc(cls, **changes: Any) -> "RangeSpec":
        """Return six clear scenes of two summers over the massif of Mont Blanc, for `make_range(inventory=)`."""
        preset = cls(
            centre=(6.915, 45.892),
            years=(2021, 2022),
            sensors=("sentinel-2",),
            overpasses=3,
            orbits=1,
            tiles=(1, 1),
            tile_size=30_000.0,
            clouds=0.0,
        )
        return replace(preset, **changes)

    @property
    def local_crs(self) -> str:
        """The map in which the ground is defined: origin at the centre, true to scale within 1e-6 over 9 km."""
        return f"+proj=tmerc +lon_0={self.centre[0]} +lat_0={self.centre[1]} +k=1 +datum=WGS84 +units=m +type=crs"

    @property
    def half_size(self) -> tuple[float, float]:
        """Half the height and half the width of the block of tiles [m]."""
        height, width = (count * (self.tile_size - self.overlap) + self.overlap for count in self.tiles)
        return height / 2, width / 2
