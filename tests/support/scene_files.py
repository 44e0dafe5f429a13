"""Scenes as files of one's own: single bands, and the MTL file of a Landsat product."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import rasterio
from rasterio.transform import from_origin

from ogive.scenes._files import mtl


def image(path: Path, crs: Any = "EPSG:32645", pixel: float = 15.0, shape: tuple[int, int] = (20, 30)) -> None:
    """A GeoTIFF of ones; without a coordinate system it has no place either."""
    transform = from_origin(480000, 3090000, pixel, pixel) if crs else None
    path.parent.mkdir(parents=True, exist_ok=True)
    profile = {"driver": "GTiff", "height": shape[0], "width": shape[1], "count": 1, "dtype": "uint16"}
    with rasterio.open(path, "w", crs=crs, transform=transform or rasterio.Affine.scale(2), **profile) as file:
        file.write(np.ones((1, *shape), np.uint16))


def collection2(
    folder: Path, level: str = "L2SP", platform: str = "LANDSAT_9", sensor: str = "OLI_TIRS", drop: Sequence[str] = ()
) -> str:
    """Write the MTL file of a Landsat scene of Collection 2, and give the scene's name.

    The groups are in their order: a Level-2 file repeats its Level-1 fields further down.
    """
    name = f"LC09_{level}_138041_20240120_20240121_02_T1"
    sr = "SR_" if level == "L2SP" else ""
    level1 = ["GROUP = LEVEL1_RADIOMETRIC_RESCALING", "REFLECTANCE_MULT_BAND_5 = 2.0000E-05"]
    level1 += ["REFLECTANCE_ADD_BAND_5 = -0.100000", "REFLECTANCE_MULT_BAND_8 = 2.0000E-05"]
    level1 += ["REFLECTANCE_ADD_BAND_8 = -0.100000", "END_GROUP = LEVEL1_RADIOMETRIC_RESCALING"]
    level2 = ["GROUP = LEVEL2_SURFACE_REFLECTANCE_PARAMETERS", "REFLECTANCE_MULT_BAND_5 = 2.75e-05"]
    level2 += ["REFLECTANCE_ADD_BAND_5 = -0.2", "END_GROUP = LEVEL2_SURFACE_REFLECTANCE_PARAMETERS"]
    lines = [
        "GROUP = LANDSAT_METADATA_FILE",
        "GROUP = PRODUCT_CONTENTS",
        f'LANDSAT_PRODUCT_ID = "{name}"',
        f'PROCESSING_LEVEL = "{level}"',
        "COLLECTION_NUMBER = 02",
        f'FILE_NAME_BAND_1 = "{name}_{sr}B1.TIF"',
        f'FILE_NAME_BAND_5 = "{name}_{sr}B5.TIF"',
        *([f'FILE_NAME_BAND_8 = "{name}_B8.TIF"', f'FILE_NAME_BAND_10 = "{name}_B10.TIF"'] if not sr else []),
        f'FILE_NAME_QUALITY_L1_PIXEL = "{name}_QA_PIXEL.TIF"',
        "END_GROUP = PRODUCT_CONTENTS",
        "GROUP = IMAGE_ATTRIBUTES",
        f'SPACECRAFT_ID = "{platform}"',
        f'SENSOR_ID = "{sensor}"',
        "WRS_PATH = 138",
        "WRS_ROW = 41",
        "DATE_ACQUIRED = 2024-01-20",
        'SCENE_CENTER_TIME = "04:30:03.6586180Z"',
        "CLOUD_COVER = 25.87",
        "CLOUD_COVER_LAND = -1",
        "SUN_AZIMUTH = 150.13469876",
        "SUN_ELEVATION = 36.41626805",
        "END_GROUP = IMAGE_ATTRIBUTES",
        *(level2 if sr else []),
        *level1,
        "END_GROUP = LANDSAT_METADATA_FILE",
        "END",
    ]
    folder.mkdir(parents=True, exist_ok=True)
    text = "\n".join(line for line in lines if not any(line.startswith(field) for field in drop))
    (folder / f"{name}_MTL.txt").write_text(text)
    return name


def read_mtl(path: Path) -> dict[str, str]:
    """Read the fields of a Landsat MTL file, as `local_items` does."""
    return mtl.parse_fields(path.read_bytes(), path)
