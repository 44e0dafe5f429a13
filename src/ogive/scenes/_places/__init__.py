"""The one reader of points, lines and polygons: `features.read_features`.

    vector files and their layers (`files`, `glims`) ─┐
    tables of coordinates (`tables`)                  ├─► a GeoDataFrame ─► its coordinate system (`systems`)
    RGI ids (`inventory`); GeoJSON, boxes, geometries ─┘

Lines that are drawn as an outline become polygons (`rings`), and dense polygons are simplified (`thinning`).
`names` finds a glacier of an inventory (`glaciers`, `labels`, `outlines`) by its id, by its name, however that is spelt
(`spelling`), by the table of well-known glaciers (`known`), or beneath a point (`points`).
`scenes.aoi` unites the features to an area in degrees; `cube.places` puts them on the map of a grid.
"""
