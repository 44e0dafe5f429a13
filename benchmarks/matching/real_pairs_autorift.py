"""autoRIFT on pairs of GeoTIFFs. Runs in the Python of the peer, which has no ogive.

Reads a JSON list of jobs from standard input. Each names two `files`, `chips` and `spacing` [px], and the `output`: an
.npz file with the displacements `dx`, `dy` [px, y down] of its grid, CPU `seconds` from files to arrays, those of
`reading` alone, and `version`.
`sparse` lowers the step of autoRIFT's first search from its default, 4, which misses narrow ice.
Pixels of 0 have no data. They get no vector, and are filled so that chips do not match the edge of the data.
"""

import json
import math
import sys
import time

import autoRIFT
import cv2
import numpy as np
from osgeo import gdal
from scipy import ndimage

OVERSAMPLING = {16: 16, 32: 32, 64: 64}
"""Steps per pixel of the peak of each chip size, as ITS_LIVE has them for optical images."""


def pad(image, least_size):
    """Add no-data below and to the right of an image, until each side has at least this size [px]."""
    return np.pad(image, [(0, max(0, least_size - size)) for size in image.shape])


def fill_gaps(image):
    """Give each pixel without data the value of the nearest one that has data."""
    is_gap = image == 0
    if is_gap.all() or not is_gap.any():
        return image
    nearest = ndimage.distance_transform_edt(is_gap, return_distances=False, return_indices=True)
    return image[tuple(nearest)]


def track(images, chips, spacing, centre, sparse=4):
    """Displacements at every `spacing`-th pixel from `centre` on, which counts the edges of pixels."""
    tracker = autoRIFT.autoRIFT()
    n_rows, n_columns = (len(range(centre - 1, size, spacing)) for size in images[0].shape)
    # Its first, sparse search needs five points along a side at the largest chip, or it returns nothing at all.
    least_points = 5 * max(1, min(chips) // spacing)
    least_cells = math.ceil((least_points + 2) * max(chips) / min(chips))
    tracker.I1, tracker.I2 = (pad(image, centre + (least_cells - 1) * spacing) for image in images)
    # A chip of even width is centred on the far edge of the pixel that the grid names.
    height, width = tracker.I1.shape
    tracker.yGrid, tracker.xGrid = np.mgrid[centre - 1 : height : spacing, centre - 1 : width : spacing]
    shape = tracker.xGrid.shape
    has_data = np.minimum(tracker.I1, tracker.I2)[tracker.yGrid, tracker.xGrid] > 0
    tracker.I1, tracker.I2 = fill_gaps(tracker.I1), fill_gaps(tracker.I2)
    tracker.SearchLimitX = np.where(has_data, tracker.SearchLimitX, 0)
    tracker.SearchLimitY = np.where(has_data, tracker.SearchLimitY, 0)
    tracker.ChipSize0X, tracker.ChipSizeMinX, tracker.ChipSizeMaxX = min(chips), min(chips), max(chips)
    tracker.GridSpacingX, tracker.OverSampleRatio = spacing, OVERSAMPLING
    points = min(shape) * min(chips) // max(chips) - 2
    fitting = points // least_points
    tracker.sparseSearchSampleRate = int(np.clip(fitting, 1, sparse))
    tracker.preprocess_filt_hps()
    tracker.uniform_data_type()
    tracker.runAutorift()
    if tracker.Dx is None:  # the sparse search has found too little
        return np.full((2, n_rows, n_columns), np.nan)
    return tracker.Dx[:n_rows, :n_columns], -tracker.Dy[:n_rows, :n_columns]


def main():
    """Do the jobs on one thread."""
    cv2.setNumThreads(1)
    # autoRIFT 1.5 uses aliases that NumPy 1.24 has removed.
    vars(np).update({kind.__name__: kind for kind in (bool, int) if kind.__name__ not in vars(np)})
    for job in json.load(sys.stdin):
        start = time.process_time()
        images = [gdal.Open(name).ReadAsArray().astype(np.float32) for name in job["files"]]
        reading = time.process_time() - start
        dx, dy = track(images, job["chips"], job["spacing"], job["centre"], job.get("sparse", 4))
        seconds = time.process_time() - start
        np.savez(job["output"], dx=dx, dy=dy, seconds=seconds, reading=reading, version=autoRIFT.__version__)


if __name__ == "__main__":
    main()
