"""Reading pixels: loaders, decoding, the tile cache, prefetching and hedged requests."""
