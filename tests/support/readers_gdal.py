"""What GDAL says of a variable of a store, as JSON: `readers_gdal.py STORE VARIABLE`."""

import json
import sys
from typing import Any

import rasterio


def found(store: str, variable: str) -> dict[str, Any]:
    """Place, unit, missing value and all values."""
    with rasterio.open(f'ZARR:"{store}":/{variable}') as source:
        return {
            "epsg": source.crs and source.crs.to_epsg(),
            "transform": list(source.transform)[:6],
            "unit": source.units[0],
            "nodata": source.nodata,
            "values": source.read().tolist(),
        }


if __name__ == "__main__":
    sys.stdout.write(json.dumps(found(*sys.argv[1:])))
