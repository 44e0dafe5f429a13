"""What the ice does: where it stretches, where it breaks, and where it ends.

velocity -> strain_rates, crevassing, classify_motion, check_outlines
images -> fractures, track_rift; find_fronts -> front_positions; map_ice -> draw_outlines
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
