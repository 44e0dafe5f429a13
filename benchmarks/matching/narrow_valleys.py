"""Narrow glaciers of known flow, painted with real textures. Lengths are pixels of 10 m unless a name says metres."""

import warnings
from dataclasses import dataclass, replace
from functools import cache

import numpy as np
import rasterio
from scipy import ndimage

from support import DATA

IMAGERY = DATA / "imagery"
SIZE, PIXEL_M = 224, 10.0
_YAHTSE, _EVEREST = "yahtse_landsat8_2016/*200LGN00_B8*", "everest_landsat7_20001030/*B4.tif"
_FLIPS = ((1, 1), (-1, -1), (1, -1), (-1, 1), (0.7, -1.3))
TEXTURES = {
    # Ice and rock: file, row and column of the middle, and the real direction of flow [degrees from down to right].
    "Yahtse tongue": ((_YAHTSE, 640, 975, 0), (_YAHTSE, 530, 260, 0)),
    "Yahtse basin": ((_YAHTSE, 160, 520, 60), (_YAHTSE, 640, 1300, 0)),
    "Perito Moreno": (("perito_moreno/20200220.jpg", 560, 1000, 115), (_EVEREST, 530, 430, 0)),
    "Khumbu debris": ((_EVEREST, 470, 160, -27), ("s2_berlin_arosics_2016/ref*", 2300, 1500, 0)),
}
TUNING, SCORING = list(TEXTURES)[:2], list(TEXTURES)[2:]
"""The constants of the strips were chosen on the first two alone."""


@dataclass(frozen=True)
class Valley:
    """A glacier through the middle of an image."""

    width_m: float = 250.0
    texture: str = TUNING[0]
    angle: float = 0.0
    """Direction of flow [degrees from down to right]."""
    speed: float = 200.0
    """At the centre [m/yr]."""
    days: tuple[int, ...] = (0, 20, 40, 60, 80)
    power: float = 2.0
    """The profile is 1 - |q|^power."""
    shape: str = "straight"
    rock_contrast: float = 2.0
    noise: float = 0.1
    """Both relative to the contrast of the ice."""
    lifetime: float = np.inf
    """Time in which the surface loses its correlation to 1/e [day]."""
    light: bool = False
    outline_off_m: float = 0.0
    shrunk_m: float = 0.0
    change: str = "none"
    """Along the flow, in the middle of the image: an "icefall" of five times the speed around it, or the end of a
    "tongue", whose outdated outline goes on over bare ground."""
    change_m: float = 180.0
    """The distance in which the icefall's excess falls to 1/e, or in which the tongue comes to rest."""

    def to_valley(self, y, x):
        """Return the distances along and across the valley of image coordinates."""
        c, s = np.cos(np.radians(self.angle)), np.sin(np.radians(self.angle))
        y, x = y - SIZE / 2 - 1.3, x - SIZE / 2 - 2.4
        return c * y + s * x, c * x - s * y

    def locate(self, u, v, wider=0.0):
        """Return for each branch the place across it, -1 ... 1 on the ice."""
        half, places = self.width_m / PIXEL_M / 2, []
        for side in (-1, 1) if self.shape == "confluence" else (0,):
            centre, slope = side * 8 * np.logaddexp(0, -u / 16), -side * 0.5 / (1 + np.exp(u / 16))
            if self.shape == "bend":  # a radius of 700 m at the apex
                centre, slope = 23 * (np.cos(u / 40) - 0.5), -23 / 40 * np.sin(u / 40)
            places.append((v - centre) / ((half + wider) * np.hypot(1, slope)))
        return np.array(places)

    def is_ice(self, u, v, wider=0.0):
        """Test whether points lie on the ice, or on the ground that a tongue has left."""
        return (np.abs(self.locate(u, v, wider)) < 1).any(0) & ((self.shape != "short") | (np.abs(u) < 50 + wider))

    def is_bare(self, u):
        """Test whether points lie below the end of the tongue."""
        return (self.change == "tongue") & (u > 0)

    def flow(self, u, v):
        """Return the velocity along and across the valley [m/yr], from a stream function for each branch."""
        q, step = self.locate(u, v), 1e-3
        speed = self.speed * (1 - np.abs(q).clip(0, 1) ** self.power) * self.width_m / PIXEL_M / 2 / step
        if self.shape == "short":  # 1 km from its head to its snout
            speed = speed * (1 - (u / 50) ** 2).clip(0)
        if self.change == "icefall":
            speed = speed * (0.2 + 0.8 * np.exp(-((u * PIXEL_M / self.change_m) ** 2)))
        if self.change == "tongue" and self.change_m:  # otherwise the ice melts at a cliff, at its full speed
            speed = speed * (-u * PIXEL_M / self.change_m).clip(0, 1)
        return np.array([speed * (self.locate(u, v + step) - q), speed * (q - self.locate(u + step, v))]).mean(1)

    def velocity(self, y, x):
        """Return the velocity down and to the right at image coordinates [m/yr]."""
        u, v = self.to_valley(y, x)
        along, across = self.flow(u, v) * ~self.is_bare(u)
        c, s = np.cos(np.radians(self.angle)), np.sin(np.radians(self.angle))
        return np.array([c * along - s * across, s * along + c * across])

    def outline(self):
        """Return the mask that a user has."""
        u, v = self.to_valley(*(np.indices((SIZE, SIZE)) + 0.5))
        return self.is_ice(u, v - self.outline_off_m / PIXEL_M, self.shrunk_m / PIXEL_M)

    def render(self):
        """Return the images, and by how much each is misregistered [px]. Pixels on the margin are mixed."""
        rng, (ice_source, rock_source) = np.random.default_rng(int(self.width_m + self.angle)), TEXTURES[self.texture]
        offsets, images, layers = rng.normal(0, 0.2, (len(self.days), 2)), [], np.zeros(0)
        for k, day in enumerate(self.days):
            y, x = (np.indices((2 * SIZE, 2 * SIZE)) + 0.5) / 2 - offsets[k][:, None, None]
            u, v = self.to_valley(y, x)
            image = self.rock_contrast * _sample(rock_source, y - SIZE / 2, x - SIZE / 2)
            # Follow the ice to where it is on the middle date.
            ice, dt = self.is_ice(u, v) & ~self.is_bare(u), (np.median(self.days) - day) / 365 / PIXEL_M / 2
            place = np.array([u[ice], v[ice]])
            for _ in range(2):
                place = place + dt * self.flow(*(place + dt / 2 * self.flow(*place)))
            # On each date a part of the surface gives way to a mirror image of the texture.
            kept = np.exp(-(day - self.days[k - 1]) / self.lifetime) if k else 0.0
            layers = np.append(kept * layers, np.sqrt(1 - kept**2))
            pieces = (w * _sample(ice_source, *(place.T * flip).T) for flip, w in zip(_FLIPS, layers) if w)
            image[ice] = 8 + sum(pieces)
            if self.light:
                # The sun turns by 10 degrees from image to image, and the shadow of a ridge creeps over the ice.
                down, right = np.gradient(ndimage.gaussian_filter(image, 2))
                image += 3 * (np.cos(np.radians(10 * k)) * down + np.sin(np.radians(10 * k)) * right)
                edge = self.width_m / PIXEL_M / 2 - 1.5 * k + 4 * np.sin(u / 9) + 2 * np.sin(u / 3.7)
                image = (image + 30) * (0.75 - 0.25 * np.tanh(v - edge)) - 30
            image = image.reshape(SIZE, 2, SIZE, 2).mean((1, 3)) + rng.normal(0, self.noise, (SIZE, SIZE))
            images.append((20_000 + 150 * image).clip(1, 65_000).astype(np.uint16))
        return np.array(images), offsets


CONDITIONS = {
    "parabolic flow": {},
    "plug flow": {"power": 200.0},
    "bends": {"shape": "bend"},
    "confluence": {"shape": "confluence"},
    "1 km long": {"shape": "short"},
    "15 m/yr, pairs of a year": {"speed": 15.0, "days": (0, 20, 365, 385, 730), "lifetime": 1200.0},
    "1000 m/yr": {"speed": 1000.0, "days": (0, 10, 20, 30, 40), "power": 4.0},
    "rock of six times the contrast": {"rock_contrast": 6.0},
    "changing light": {"light": True},
    "decaying surface": {"lifetime": 60.0},
    "faint surface": {"noise": 0.7},
    "outline 20 m off": {"outline_off_m": 20.0},
    "outline 50 m off": {"outline_off_m": 50.0},
    "shrunk by 80 m on each side": {"shrunk_m": 80.0},
}
CHANGES = {
    "icefall": {"change": "icefall", "speed": 300.0, "power": 4.0},
    "icefall in a bend": {"change": "icefall", "change_m": 250.0, "speed": 400.0, "shape": "bend"},
    "tongue that slows to its end": {"change": "tongue", "change_m": 250.0, "speed": 100.0},
    "tongue that ends in a cliff": {"change": "tongue", "change_m": 0.0, "speed": 100.0, "power": 4.0},
}
"""Conditions in which the speed changes along the flow. They are scored around that place alone."""
WIDTHS_M = (100, 150, 250, 400, 800)


def make_valley(condition: str, width_m: int, texture: str) -> Valley:
    """Return a valley of the benchmark; each flows in another direction."""
    settings = CONDITIONS | CHANGES
    angle = (67 * list(settings).index(condition) + 0.83 * width_m + 29 * list(TEXTURES).index(texture)) % 360
    return replace(Valley(width_m, texture, angle), **settings[condition])


@cache
def _read_spline(name, row, column):
    """Return the spline of the 512 px around a place, scaled to a fine contrast of 1."""
    with warnings.catch_warnings(action="ignore"), rasterio.open(next(IMAGERY.glob(name))) as file:
        pixels = np.pad(file.read(1), 256, "reflect")[row : row + 512, column : column + 512].astype(float)
    middle = pixels[216:296, 216:296]
    return ndimage.spline_filter((pixels - middle.mean()) / (middle - ndimage.gaussian_filter(middle, 3)).std())


def _sample(source, u, v):
    c, s = np.cos(np.radians(source[3])), np.sin(np.radians(source[3]))
    at = [256 + c * u - s * v, 256 + s * u + c * v]
    return ndimage.map_coordinates(_read_spline(*source[:3]), at, prefilter=False, mode="mirror")
