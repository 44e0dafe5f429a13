"""The explorer's words for settings, and advice that names its controls."""

import re
from functools import cache

from ..._advice import Vocabulary
from ...parameters import Parameter
from ...run._advice import KEYS, name_controls

_TABLE = """
chip | chip size | Width of the patch that is matched. With several sizes, larger ones fill the gaps.
step | step between vectors | Width of a cell of the velocity map.
search | search range | Largest displacement in each direction. It must exceed speed × days / pixel size.
max_speed | fastest ice | The search reaches as far as ice of this speed moves between the images.
max_shift | widest search | Largest displacement that is searched for, in each direction.
enhance | pre-filter | Applied to both images, to bring out crevasses and suppress shading.
search_enhance | pre-filter of the search | For the coarse search only; orientation helps under thin cloud.
backend | computed by | The library that does the matching. The GPU code is untested; default runs do not use it.
refine | sub-pixel method | Translation is accurate, quadric is quick, affine also gives strain.
coarse | coarse search | Search first on images reduced by this factor; 1: no reduction.
min_correlation | min. correlation | Weaker matches are rejected.
max_peak_ratio | second peak | A match is rejected if its second peak exceeds this fraction of the first.
smoothness | smoothness | Larger values give a smoother flow field.
softness | tolerated misfit | Pixels that fit worse than this count less.
bound | weakest gradient | Gradients below this fraction of the local contrast count less.
start | first guess | The method that gives the starting flow.
levels | pyramid levels | Number of pixel sizes, each twice the one before.
median | median filter | Width of a median filter on the flow field; 0: none.
fill | unmeasured cells | Leave them empty, or keep them and mark them as interpolated.
weights | trained network | Name of a supplied network, or the path of your own.
finish | refine the flow | Improve the network's result by dense flow.
tolerance | tolerance | Largest difference between displacements that agree; empty: 1.6 pixels.
share | agreeing fraction | Least fraction of the 5 × 5 neighbours that must agree.
threshold | threshold | Allowed deviation, in units of the neighbours' scatter; empty: the default.
noise | matching noise | Differences below this never count; empty: 0.2 pixels.
min_neighbours | min. neighbours | Fewest valid neighbours that are needed.
max_stride | neighbour spacing | Largest distance between the neighbours that are compared.
window | window | Side of the neighbourhood in cells, an odd number.
form | test | Normalised median test, or median absolute deviation.
rounds | rounds | How often the test is repeated.
minimum | lowest correlation | Weaker matches are rejected; 0.5 to 0.6 suits chips of 24 to 32 pixels.
maximum | highest speed | Faster vectors are rejected.
jump | largest jump | Neighbours that differ by more belong to different patches.
chips | smallest patch | Smaller patches of vectors are rejected as chance matches.
max_distance | widest gap | Cells up to this far from a vector are filled; empty: small holes only.
where | fill within | File of outlines; nothing is filled outside them.
band | band | Such as nir or pan, or several as [red, nir]; empty: the sensor's usual one.
resolution | resample to | Pixel size for matching; empty: that of the images.
buffer | buffer | Image: margin around the area. Stable ground: distance kept from the ice.
loader | image reader | The library that reads the images: odc or stackstac.
resampling | resampling | For images that do not lie on the common grid.
sign | archive login | How requests to the archive are signed; empty: as the archive needs.
cloud_mask | use cloud masks | Untick if the provider's masks take snow for cloud.
ice | glacier outlines | File of outlines; the ground outside them corrects the offset between images.
rock | stable ground | File of polygons on rock, instead of all ground off the ice.
water | lakes and sea | File of polygons that are not stable ground.
crs | coordinate system | For files that name none, such as EPSG:32632.
dem | elevation model | Raster of elevations, to leave steep ground out.
max_slope | steepest slope | Steeper ground does not count as stable.
max_offset | largest offset | Images that lie farther apart are not corrected; empty: the sensor's default.
find | find stable ground | Without outlines, look for ground that stands still; false: no correction.
method | method | One of adaptive, annual and ticoi.
every | time step | Such as 30D for 30 days, MS for months or YS for years; empty: the default.
sunlight | sunlight | Not recommended: map and series allow for seasonal shading anyway.
polygons | polygons | Areas to average: a vector file, or {tongue: [[x, y], [x, y], [x, y]]}.
lines | lines | Lines to average the speed along: a vector file, or {centre: [[x, y], [x, y]]}.
gates | gates | Lines to average the flow across: a vector file, or {front: [[x, y], [x, y]]}.
glaciers | glaciers | File of outlines, for a table with the mean of each glacier.
formats | table formats | Any of csv, gpkg and parquet.
before | earlier period | Such as 2019, 2019-07 or 2019-06-01/2019-09-01, which excludes 1 September.
after | later period | Such as 2020 or 2020-07.
title | title | Heading of the report.
points | points | Places whose time series the report plots, as {stake: [x, y]}.
profile | profile | Line along which the report plots the speed, as [[x, y], [x, y]].
background | background | Raster under the report's map: an image, a hillshade or an elevation model.
names | name column | Column of the files that holds the names; empty: the RGI id, name or id.
min_cover | min. cover | Fraction of a place, and of a period's days, that must have data.
stack | stack pairs within | Match similar pairs within this time together, such as 30D; empty: only for radar.
unreadable | unreadable scenes | Either flag, to leave gaps, or fail, to stop the run.
source | archive | A public archive, the address of a catalogue, or a folder of images.
datetime | period | Such as 2021-06/2022-10.
sensor | sensor | The satellites whose scenes are searched.
max_cloud | max. cloud | Scenes with more cloud are left out.
max_cloud_land | max. cloud on land | Landsat scenes with more cloud over land are left out.
days | days between images | Shortest and longest time between the images of a pair.
same_orbit | same orbit | From another orbit, errors of the elevation model look like motion.
same_sensor | same sensor | Pair only scenes of one family of sensors.
max_sun_difference | max. sun shift | Largest angle between the two directions to the sun; shadows move with it.
exclude_platforms | satellites to leave out | Such as Landsat 7, for its stripes.
season | season, from and to | First and last month of both images.
years_apart | years apart | With 1, each scene is paired with those of the next year.
max_per_scene | pairs per scene (0: any) | Short pairs are kept first.
reference | only pairs with | One scene that is part of every pair.
"""
_WORDS = {name: (label, text) for name, label, text in (row.split(" | ") for row in _TABLE.strip().splitlines())}
_UNITS = {"meter/year": "m/yr", "percent": "%"}
_SECTIONS = {"search": 2, "pairs": 3, "kernel": 4, "cube": 4, "stable": 4, "correct": 4, "invert": 4, "areas": 4}
"""The step that has the controls of each section of a run file."""
_WITHOUT_CONTROL = {f"search.{name}" for name in ("aoi", "outlines", "leave_out", "files", "limit", "borrow")}
_WITHOUT_CONTROL |= {"kernel.prior", "kernel.name"}
CONTROLS = {
    key: (_WORDS.get(name, (name.replace("_", " "),))[0], _SECTIONS[section])
    for key in KEYS - _WITHOUT_CONTROL
    for section, name in [key.split(".")]
    if section in _SECTIONS
} | {
    "search.aoi": ("Glacier or area", 1),
    "pixel_size": ("Pixel size", 1),
    "kernel.name": ("Matching method", 4),
    "stack": (_WORDS["stack"][0], 4),
    "overwrite": ("folder", 5),
}
"""The label and the step of a control, by the name that advice uses for it."""
_KEY = re.compile(r"(?<![\w/\\.'\"])[a-z]+\.[a-z_]+(?![\w/\\]|\.\w)")
"""A key outside a fix: the subject of an error, or a setting in the stored notes of a run."""


def describe(parameter: Parameter) -> tuple[str, str, str]:
    """Return the label, the unit and the explanation of a setting."""
    label, text = _WORDS.get(parameter.name, (parameter.name.replace("_", " "), parameter.help.replace("`", "")))
    return label, _UNITS.get(parameter.unit, parameter.unit), text


def _name_control(key: str) -> str:
    return "“{}” in step {}".format(*CONTROLS[key])


_NO_OVERWRITE = Vocabulary({}, lambda words, _: words, lambda mention: mention.name == "overwrite", in_python=True)
"""The explorer replaces no results, so that alternative is dropped where a fix has others."""
_OTHER_FOLDER = Vocabulary(
    {"overwrite": _name_control("overwrite"), "another output": f"another {_name_control('overwrite')}"},
    lambda words, _: words,
    verb="choose another",
)


@cache
def _load_vocabulary() -> Vocabulary:
    return name_controls({key: _name_control(key) for key in CONTROLS})


def translate(text: str) -> str:
    """Replace the keywords and the keys of a run file in a message by the controls that set them.

    Examples
    --------
    >>> translate("No stable ground. Name outlines in stable.ice.")
    'No stable ground. Name outlines in “glacier outlines” in step 4.'
    """
    text = _OTHER_FOLDER.translate(_NO_OVERWRITE.translate(text))
    text = str(_load_vocabulary().translate(text))
    return _KEY.sub(lambda key: _name_control(key[0]) if key[0] in CONTROLS else key[0], text)
