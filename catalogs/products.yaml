# Outlines and published velocities: an intake-2 catalog. The Randolph Glacier Inventory needs a (free) login at its
# archive, so it is read from your disk: put it at these paths (a file, or a folder with one file for each region), or
# name another one with og.catalog("products", rgi70_path=...), or with outlines= in ogive.search and in the run file.
#
# ITS_LIVE: itslive-cubes is the static table of all cubes, with their addresses in zarr_url; itslive-cube is the one at
# the address itslive_cube; itslive-mosaic and itslive-annual are mosaics of the region itslive_region.
# ogive.itslive_cubes searches the STAC API at itslive_stac, and reads the table if that fails.
#
# region, region-mosaic and region-glaciers open your own run of a region, in the folder or bucket region_output.
version: 2
metadata:
  description: glacier outlines and published velocity products
  # The values of a parameter that there is something for; others are refused before the network is asked. They hold for
  # the address in the parameter named by `at`, and not for another that the user gives. `instead` is the cure for some.
  # Regions and years: itslive_mosaic_downloader.m and the map of regions in github.com/chadagreene/ITS_LIVE.
  user_parameters:
    itslive_region:
      at: itslive_mosaics
      one_of: [RGI01A, RGI02A, RGI03A, RGI04A, RGI05A, RGI06A, RGI07A, RGI08A, RGI09A, RGI10A, RGI11A, RGI12A, RGI14A,
               RGI17A, RGI18A, RGI19A]
      instead:
        RGI13A: use RGI14A, one mosaic of the regions 13, 14 and 15 (High Mountain Asia)
        RGI15A: use RGI14A, one mosaic of the regions 13, 14 and 15 (High Mountain Asia)
        RGI16A: no mosaic covers region 16 (low latitudes); og.itslive_cubes(area) lists the cubes that there are
    itslive_year: {at: itslive_mosaics, from: 1985, to: 2024}
user_parameters:
  rgi60_path: "~/.ogive/rgi60.gpkg"
  rgi70_path: "~/.ogive/rgi70.gpkg"
  itslive_url: "https://its-live-data.s3.amazonaws.com/datacubes/catalog_v02.json"
  itslive_stac: "https://stac.itslive.cloud"
  itslive_cube: ""
  itslive_mosaics: "https://its-live-data.s3.amazonaws.com/velocity_mosaic/v2.1"
  itslive_region: RGI11A
  itslive_year: 2022
  region_output: "."
aliases:
  rgi60: rgi60
  rgi70: rgi70
  itslive-cubes: itslive-cubes
  itslive-cube: itslive-cube
  itslive-mosaic: itslive-mosaic
  itslive-annual: itslive-annual
  region: region
  region-mosaic: region-mosaic
  region-glaciers: region-glaciers
data:
  rgi60-file:
    datatype: intake.readers.datatypes:GeoPackage
    kwargs: {url: "{rgi60_path}"}
    metadata: {title: RGI 6.0, id_column: RGIId, id_pattern: "RGI60-\\d\\d\\.\\d{5}", doi: 10.7265/4m1f-gd79}
    user_parameters: {}
  rgi70-file:
    datatype: intake.readers.datatypes:GeoPackage
    kwargs: {url: "{rgi70_path}"}
    metadata:
      title: RGI 7.0
      id_column: rgi_id
      id_pattern: "RGI2000-v7\\.0-[GC]-\\d\\d-\\d{5}"
      doi: 10.5067/f6jmovy5navz
    user_parameters: {}
  itslive-file:
    datatype: intake.readers.datatypes:GeoJSON
    kwargs: {url: "{itslive_url}"}
    metadata: {title: ITS_LIVE datacube footprints, id_column: zarr_url}
    user_parameters: {}
  itslive-cube-store:
    datatype: intake.readers.datatypes:Zarr
    kwargs: {url: "{itslive_cube}"}
    metadata: {title: ITS_LIVE datacube}
    user_parameters: {}
  itslive-mosaic-files:
    datatype: intake.readers.datatypes:TIFF
    kwargs: {url: "{itslive_mosaics}/static/cog/ITS_LIVE_velocity_120m_{itslive_region}_0000_V02.1"}
    metadata: {title: ITS_LIVE mosaic of all years}
    user_parameters: {}
  itslive-annual-files:
    datatype: intake.readers.datatypes:TIFF
    kwargs: {url: "{itslive_mosaics}/annual/cog/ITS_LIVE_velocity_120m_{itslive_region}_{itslive_year}_V02.1"}
    metadata: {title: ITS_LIVE mosaic of one year}
    user_parameters: {}
  region-output:
    datatype: intake.readers.datatypes:STACJSON
    kwargs: {url: "{region_output}"}
    metadata: {title: your run of a region}
    user_parameters: {}
entries:
  rgi60:
    reader: intake.readers.readers:GeoPandasReader
    output_instance: geopandas:GeoDataFrame
    kwargs: {args: ["{data(rgi60-file)}"]}
    metadata: {}
    user_parameters: {}
  rgi70:
    reader: intake.readers.readers:GeoPandasReader
    output_instance: geopandas:GeoDataFrame
    kwargs: {args: ["{data(rgi70-file)}"]}
    metadata: {}
    user_parameters: {}
  itslive-cubes:
    reader: intake.readers.readers:GeoPandasReader
    output_instance: geopandas:GeoDataFrame
    kwargs: {args: ["{data(itslive-file)}"]}
    metadata: {}
    user_parameters: {}
  itslive-cube:
    reader: ogive.catalog:Velocity
    output_instance: xarray:Dataset
    kwargs: {args: ["{data(itslive-cube-store)}"]}
    metadata: {}
    user_parameters: {}
  itslive-mosaic:
    reader: ogive.catalog:Mosaic
    output_instance: xarray:Dataset
    kwargs: {args: ["{data(itslive-mosaic-files)}"]}
    metadata: {}
    user_parameters: {}
  itslive-annual:
    reader: ogive.catalog:Mosaic
    output_instance: xarray:Dataset
    kwargs: {args: ["{data(itslive-annual-files)}"]}
    metadata: {}
    user_parameters: {}
  region:
    reader: ogive.catalog:RegionItems
    output_instance: pystac:ItemCollection
    kwargs: {args: ["{data(region-output)}"]}
    metadata: {}
    user_parameters: {}
  region-mosaic:
    reader: ogive.catalog:RegionMosaic
    output_instance: xarray:Dataset
    kwargs: {args: ["{data(region-output)}"]}
    metadata: {}
    user_parameters: {}
  region-glaciers:
    reader: ogive.catalog:RegionGlaciers
    output_instance: geopandas:GeoDataFrame
    kwargs: {args: ["{data(region-output)}"]}
    metadata: {}
    user_parameters: {}
