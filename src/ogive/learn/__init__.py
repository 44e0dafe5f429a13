"""Learning: training sets of image tiles with the displacements that a kernel found, and training of the matchers.

Its modules `train` and `finetune` need the extra `ogive[train]`; nothing here loads PyTorch.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
