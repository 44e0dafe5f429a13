"""Reading pixels: loaders, decoding, the tile cache and prefetching."""
