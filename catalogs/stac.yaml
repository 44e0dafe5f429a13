# Where scenes are searched: an intake-2 catalog. `metadata` of each data entry is what ogive.search needs:
# collections (level of ogive -> collection of this endpoint) and the name of the signer applied when pixels are read.
# Optional: further (collection -> level), searched beside those, but not for a resumed run that has used none of it;
# paid (sensor -> the bucket whose reader pays for it).
# To add an endpoint: one block under `data`, one under `entries`, one alias; a signer, if it needs another one.
version: 2
metadata:
  description: STAC endpoints for glacier velocity
  # What turns the addresses of items into readable ones: see docs/reading.md. kind token: a query token from
  # url/account/container for hosts that end in host; kind s3: own credentials, endpoint, payment, address -> bucket.
  # limit: connections that one user may hold at a time, and requests a minute.
  signers:
    planetary-computer:
      kind: token
      url: https://planetarycomputer.microsoft.com/api/sas/v1/token
      host: .blob.core.windows.net
    usgs:
      kind: s3
      endpoint: https://s3.amazonaws.com
      requester_pays: true
      replace: ["https://landsatlook.usgs.gov/data/", "s3://usgs-landsat/"]
    cdse:
      kind: s3
      endpoint: https://eodata.dataspace.copernicus.eu
      limit: {connections: 4, requests: 2000}
    aws-requester-pays: {kind: s3, endpoint: "https://s3.amazonaws.com", requester_pays: true}
  # Buckets of AWS whose requester pays, and where they are.
  buckets: {usgs-landsat: us-west-2, sentinel-s2-l1c: eu-central-1}
  # Buckets of AWS that anybody may read, and that Earth Search names by s3://. They are read by https://, without keys.
  free_buckets: {sentinel-s2-l2a: eu-central-1, copernicus-dem-30m: eu-central-1, copernicus-dem-90m: eu-central-1}
  # Fields of items that a region asks a server to omit, besides the bands that it does not match.
  unused:
    assets: [
      aot, wvp, visual, cloud, snow, preview, thumbnail, granule_metadata, tileinfo_metadata, product_metadata,
      aot-jp2, wvp-jp2, visual-jp2, scl-jp2, coastal-jp2, blue-jp2, green-jp2, red-jp2, rededge1-jp2, rededge2-jp2,
      rededge3-jp2, nir-jp2, nir08-jp2, nir09-jp2, swir16-jp2, swir22-jp2,
      AOT, WVP, safe-manifest, granule-metadata, inspire-metadata, product-metadata, datastrip-metadata, tilejson,
      rendered_preview, ang, atran, cdist, drad, emis, emsd, lwir, lwir11, trad, urad, qa, qa_aerosol, qa_radsat,
    ]
    properties: [
      "earthsearch:s3_path", "earthsearch:payload_id", "processing:software", "s2:datastrip_id", "s2:granule_id",
    ]
user_parameters: {}
aliases:
  earth-search: earth-search
  planetary-computer: planetary-computer
  usgs: usgs
  cdse: cdse
data:
  earth-search-api:
    datatype: intake.readers.datatypes:STACJSON
    kwargs: {url: "https://earth-search.aws.element84.com/v1"}
    metadata:
      collections: {sentinel-2-l2a: sentinel-2-l2a, sentinel-2-l1c: sentinel-2-l1c, landsat-c2-l2: landsat-c2-l2}
      further: {sentinel-2-c1-l2a: sentinel-2-l2a}
      paid: {landsat: "s3://usgs-landsat"}
      signer: null
    user_parameters: {}
  planetary-computer-api:
    datatype: intake.readers.datatypes:STACJSON
    kwargs: {url: "https://planetarycomputer.microsoft.com/api/stac/v1"}
    metadata:
      # Its landsat-c2-l1 is MSS of Landsat 1 to 5, which is not matched.
      collections: {sentinel-2-l2a: sentinel-2-l2a, landsat-c2-l2: landsat-c2-l2, sentinel-1-rtc: sentinel-1-rtc}
      signer: planetary-computer
    user_parameters: {}
  usgs-api:
    datatype: intake.readers.datatypes:STACJSON
    kwargs: {url: "https://landsatlook.usgs.gov/stac-server"}
    metadata:
      collections: {landsat-c2-l1: landsat-c2l1, landsat-c2-l2: landsat-c2l2-sr}
      signer: usgs
    user_parameters: {}
  cdse-api:
    datatype: intake.readers.datatypes:STACJSON
    kwargs: {url: "https://stac.dataspace.copernicus.eu/v1"}
    metadata:
      collections:
        {sentinel-2-l2a: sentinel-2-l2a, sentinel-2-l1c: sentinel-2-l1c, landsat-c2-l1: landsat-c2-l1-oli-tirs}
      further: {landsat-c2-l1-oli-tirs: landsat-c2-l1, landsat-c2-l1-oli: landsat-c2-l1}
      signer: cdse
    user_parameters: {}
entries:
  earth-search:
    reader: ogive.catalog:StacItems
    output_instance: pystac:ItemCollection
    kwargs: {args: ["{data(earth-search-api)}"]}
    metadata: {}
    user_parameters: {}
  planetary-computer:
    reader: ogive.catalog:StacItems
    output_instance: pystac:ItemCollection
    kwargs: {args: ["{data(planetary-computer-api)}"]}
    metadata: {}
    user_parameters: {}
  usgs:
    reader: ogive.catalog:StacItems
    output_instance: pystac:ItemCollection
    kwargs: {args: ["{data(usgs-api)}"]}
    metadata: {}
    user_parameters: {}
  cdse:
    reader: ogive.catalog:StacItems
    output_instance: pystac:ItemCollection
    kwargs: {args: ["{data(cdse-api)}"]}
    metadata: {}
    user_parameters: {}
