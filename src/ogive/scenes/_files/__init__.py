"""Image files on disk: their headers, names, dates and sidecar documents."""
