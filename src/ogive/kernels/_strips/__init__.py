"""The last pass of `Multipass`: margins and narrow glaciers, matched in strips along the flow."""
