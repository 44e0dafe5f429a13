# A catalog of your own, with one store and one archive. Save it as ~/.ogive/catalogs/mine.yaml.
# Then og.catalog("mine")["mdg"].read() opens the store, and og.catalog("mine", mdg_store="series") selects another.
version: 2
metadata: {description: what our group has made}
user_parameters:
  mdg_store: matches
  archive: https://stac.example.org/v1
aliases: {mdg: mdg, my-archive: my-archive}
data:
  mdg-store:
    datatype: intake.readers.datatypes:Zarr
    kwargs: {url: "s3://my-bucket/glaciers/{mdg_store}.zarr"}
    metadata: {title: Mer de Glace, matches}
    user_parameters: {}
  my-archive-api:
    datatype: intake.readers.datatypes:STACJSON
    kwargs: {url: "{archive}"}
    metadata: {}
    user_parameters: {}
entries:
  mdg:
    reader: ogive.catalog:Velocity
    output_instance: xarray:Dataset
    kwargs: {args: ["{data(mdg-store)}"]}
    metadata: {}
    user_parameters: {}
  my-archive:
    reader: ogive.catalog:StacItems
    output_instance: pystac:ItemCollection
    kwargs: {args: ["{data(my-archive-api)}"], sensor: sentinel-2}
    metadata: {}
    user_parameters: {}
