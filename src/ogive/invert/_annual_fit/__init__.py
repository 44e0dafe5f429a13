"""Annual means, trend and season of one pixel, compiled."""
