"""Archives on the web: STAC APIs, OData, signing and rate limits."""
