"""A rift in one scene: its whole line from a first point or from a guide, its two ends, and its opening."""

from dataclasses import dataclass, replace

import numpy as np
from scipy import ndimage

from . import ridges
from .curves import Places, cut, heading_at, measure, place_at, project
from .ends import End, find_end
from .opening import RESOLVED_PX, Band, fit_band
from .pixels import RiftScene
from .ridges import Node, half_width, unit_of

_MIN_LENGTH_PX, _MIN_ELONGATION = 20.0, 6.0
"""A shorter or stouter mark is no rift."""
_PROMINENT = 10.0
"""Strength, in standard deviations of the ice around, that a rift reaches."""
_FAINT = 0.25
"""Share of the usual strength below which a rift is about to close."""
_BREAK = 0.65
"""A line is broken where its size falls below this share of what it reaches on both sides."""
_NEAR_PX = 2.5
"""The edge of a rift lies within this distance of its guide."""
_BENDING = 0.02
"""The distance that a rift may stray from its guide for each pixel along it: the ice turns and shears."""


@dataclass(frozen=True)
class Detection:
    """A rift as one scene shows it.

    Attributes
    ----------
    line : complex array
        From the root to the tip.
    nodes : list of Node
        The points at which it was seen, in the same order.
    root, tip : End
    """

    line: Places
    nodes: list[Node]
    root: End
    tip: End

    @property
    def scale(self) -> int:
        """The usual scale of the rift."""
        return int(np.median([node.scale for node in self.nodes]))

    @property
    def places(self) -> Places:
        """The places of the nodes."""
        return np.array([node.place for node in self.nodes])

    def reverse(self) -> "Detection":
        """Swap root and tip."""
        return replace(self, line=self.line[::-1], nodes=self.nodes[::-1], root=self.tip, tip=self.root)

    def orient(self, tip: complex | None) -> "Detection":
        """Make the tip the end that is nearer to a place; without one, the end away from the water, or the thinner."""
        if tip is not None:
            is_reversed = abs(self.line[0] - tip) < abs(self.line[-1] - tip)
        elif (self.root.kind == "open") != (self.tip.kind == "open"):
            is_reversed = self.tip.kind == "open"
        else:
            sizes = [node.strength * half_width(node.scale) for node in self.nodes]
            count = len(sizes) // 4 + 1
            is_reversed = sum(sizes[:count]) < sum(sizes[-count:])
        return self.reverse() if is_reversed else self


def trace(scene: RiftScene, seed: Node, top: int, guide: Places | None = None) -> Detection | None:
    """Follow a rift both ways from a node; None if it is too short. A guide leads over clouds and past forks."""
    backward = _follow_guided(scene, _turn(seed), top, None if guide is None else guide[::-1])
    forward = _follow_guided(scene, seed, top, guide)
    nodes = [*(_turn(node) for node in backward[0][:0:-1]), *forward[0]]
    places = np.array([*backward[1][:0:-1], *forward[1]])
    width = 2 * half_width(float(np.median([node.scale for node in nodes])))
    if len(nodes) < 6 or measure(places)[-1] < max(_MIN_LENGTH_PX, _MIN_ELONGATION * width):
        return None
    line = np.r_[_find_last(_turn(nodes[0]), nodes)[::-1], places[1:-1], _find_last(nodes[-1], nodes)]
    # Smoothing keeps the scatter of the nodes out of the length.
    line[1:-1] = ndimage.correlate1d(line, [0.2, 0.6, 0.2])[1:-1]
    root = find_end(scene, line[::-1], nodes[::-1])
    tip = find_end(scene, line, nodes)
    start = measure(line)[-1] - root.distance
    if tip.distance - start < _MIN_LENGTH_PX:
        return None
    return Detection(cut(line, start, tip.distance), nodes, root, tip)


def _find_last(last: Node, nodes: list[Node]) -> list[complex]:
    """Return the last vertices of a line: a faint node shows how it goes on, and a strong one may lie past its end."""
    if last.strength > _FAINT * np.median([node.strength for node in nodes]):
        return []
    return [last.place, last.place + ridges.STEP * unit_of(last.scale) * last.heading]


def _turn(node: Node) -> Node:
    return node._replace(heading=-node.heading)


def _follow_guided(scene: RiftScene, seed: Node, top: int, guide: Places | None) -> tuple[list[Node], list[complex]]:
    """Return the nodes from a seed to one end, and the vertices of the line, which is the guide where it is hidden."""
    nodes = ridges.follow(scene, seed, top)
    if guide is None:
        return nodes, [node.place for node in nodes]
    along = measure(guide)
    origin = project(guide, seed.place)[0][0]
    all_nodes: list[Node] = []
    vertices: list[complex] = []
    while True:
        # 1. Cut off what has left the guide. Near its end, a rift may take a new course.
        distances, offsets = project(guide, np.array([node.place for node in nodes]))
        allowed = [_NEAR_PX + 2 * half_width(node.scale) for node in nodes] + _BENDING * np.abs(distances - origin)
        strays = np.flatnonzero((offsets > allowed) & (distances < along[-1] - 10))
        if len(strays):
            nodes = nodes[: max(strays[0] - 2, 1)]
        all_nodes += nodes
        vertices += [node.place for node in nodes]
        # 2. Take the rift up again further along the guide.
        reached = max(distances[len(nodes) - 1], distances[0])
        stride = 2 * ridges.STEP * unit_of(nodes[-1].scale)
        for distance in np.arange(reached + stride, along[-1], stride):
            node = find_on_guide(scene, guide, distance, nodes[-1].scale, top)
            if node is not None and len(further := ridges.follow(scene, node, top)) >= 3:
                break
        else:
            return all_nodes, vertices
        vertices += list(guide[(along > reached + stride / 2) & (along < distance - stride / 2)])
        nodes = further


def find_on_guide(scene: RiftScene, guide: Places, distance: float, scale: int, top: int) -> Node | None:
    """Return the clear line that runs along a guide at a distance; None if there is none."""
    place = complex(place_at(guide, distance))
    heading = complex(heading_at(guide, distance, 12 * unit_of(scale)))
    node = ridges.settle(scene, Node(place, heading, scale, 0.0), top, _NEAR_PX + half_width(scale) / 2)
    if node is None or abs(np.angle(node.heading / heading)) > 0.45:
        return None
    return node if abs(node.place - place) <= _NEAR_PX + half_width(node.scale) else None


def trace_guide(scene: RiftScene, guide: Places, first: float, scale: int, top: int) -> Detection | None:
    """Trace the rift that lies on a guide, from the clear point that is nearest to the distance `first`."""
    length = measure(guide)[-1]
    distances = np.linspace(0, length, int(np.clip(length / 8, 3, 24)) + 2)[1:-1]
    attempts = 0
    for distance in distances[np.argsort(np.abs(distances - first), kind="stable")]:
        if attempts < 3 and (seed := find_on_guide(scene, guide, distance, scale, top)) is not None:
            attempts += 1
            if (detection := trace(scene, seed, top, guide)) is not None:
                return detection
    return None


def stands_out(scene: RiftScene, detection: Detection) -> bool:
    """Test whether a line is anywhere much stronger than the ice around it, which faint flow stripes are not."""
    nodes = sorted(detection.nodes, key=lambda node: node.strength)
    strong = [nodes[int(share * len(nodes))] for share in (0.9, 0.8, 0.7, 0.6, 0.5)]
    return any(node.strength > _PROMINENT * ridges.estimate_noise(scene, node) for node in strong)


def measure_doubtful_ends(detection: Detection) -> tuple[float, float]:
    """Return the lengths at the root and at the tip that may belong to other fractures [px].

    A rift tapers towards its ends. Where the line fades and grows strong again, it may have crossed to a neighbour.
    """
    sizes = ndimage.median_filter([node.strength * half_width(node.scale) for node in detection.nodes], 3)
    beside = np.minimum(np.maximum.accumulate(sizes), np.maximum.accumulate(sizes[::-1])[::-1])
    length = measure(detection.line)[-1]
    along = project(detection.line, detection.places)[0].clip(0, length)
    breaks = np.r_[0.0, np.sort(along[sizes < _BREAK * beside]), length]
    longest = np.diff(breaks).argmax()
    return float(breaks[longest]), float(length - breaks[longest + 1])


def share_found(scene: RiftScene, detection: Detection, guide: Places) -> float:
    """Return the share of a guide, where it is not hidden, at which the rift was seen."""
    unit = unit_of(detection.scale)
    distances = np.arange(0, measure(guide)[-1], unit)
    is_hidden = np.isnan(scene.sample_strip(place_at(guide, distances), unit))
    is_open = ~ndimage.binary_dilation(is_hidden, iterations=8)
    seen = np.sort(project(guide, detection.places)[0])
    apart = np.abs(distances - seen[np.clip(np.searchsorted(seen, distances), 0, len(seen) - 1)])
    is_found = apart <= 2 * ridges.STEP * unit_of(max(node.scale for node in detection.nodes))
    return float(is_found[is_open].mean()) if is_open.any() else 0.0


def measure_opening(scene: RiftScene, detection: Detection, distance: float) -> Band | str:
    """Measure the opening at a distance along the line, or return the reason why that is impossible."""
    along = project(detection.line, detection.places)[0]
    length = measure(detection.line)[-1]
    scales = ndimage.median_filter([node.scale for node in detection.nodes], 5, mode="nearest")
    nearest = int(np.abs(along - distance).argmin())
    if abs(along[nearest] - distance) > 2 * ridges.STEP * unit_of(scales[nearest]) or not 0 <= distance <= length:
        return "the rift is not seen where its opening is measured"
    sizes = [node.strength * half_width(scale) for node, scale in zip(detection.nodes, scales, strict=True)]
    is_inner = np.abs(along - length / 2) < length / 2 - 6
    widest = [k for k in np.argsort(sizes, kind="stable")[::-1] if is_inner[k]][:6:2]
    bands = [band for k in widest if (band := fit_band(scene, detection.line, along[k], scales[k])) is not None]
    if not (resolved := [band for band in bands if band.width >= RESOLVED_PX]):
        return "the rift is too narrow for its opening to be measured" if bands else "the sides of the rift are hidden"
    floor = sorted(resolved, key=lambda band: band.depth)[len(resolved) // 2]
    band = fit_band(scene, detection.line, distance, scales[nearest], floor)
    return "the rift is not seen where its opening is measured" if band is None else band
