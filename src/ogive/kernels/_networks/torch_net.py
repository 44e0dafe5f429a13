"""The network of `flow_net` in PyTorch, from its file of weights."""

import json
from collections.abc import Callable

import numpy as np
import torch
from numpy.typing import NDArray
from safetensors.torch import load
from torch import Tensor

from .layers import Plain, answer


def read(content: bytes) -> Callable[[NDArray[np.float32]], NDArray[np.float32]]:
    """Return the network of a safetensors file, as a function of an array (channels, h, w)."""
    length = int.from_bytes(content[:8], "little")
    apart = json.loads(json.loads(content[8 : 8 + length])["__metadata__"]["apart"])
    arrays = load(content)
    names = {name.partition(".")[0] for name in arrays}
    plain = Plain({name: (arrays[f"{name}.w"].float(), arrays[f"{name}.b"].float()) for name in names})

    def run(seen: NDArray[np.float32]) -> NDArray[np.float32]:
        with torch.inference_mode():
            answers: Tensor = answer(plain, torch.from_numpy(seen)[None], apart)
        return np.asarray(answers[0].numpy())

    return run
