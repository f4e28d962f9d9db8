"""Traces the network that `fieldmark-train --model cnn` trains: python cnn.py, with torch 2.11.

The trace is made in Python because it keeps its weights trainable; they are zeros here, and drawn before each training.
"""

from pathlib import Path

import torch
from torch import Tensor, nn

SIDE = 8
PIXEL_MAX = 16.0


class Digits(nn.Module):
    """Two convolutions, a hidden layer and a head for ten classes."""

    def __init__(self) -> None:
        super().__init__()
        self.first = nn.Conv2d(1, 16, 3, padding=1)
        self.second = nn.Conv2d(16, 32, 3, padding=1)
        self.hidden = nn.Linear(32 * 16, 64)
        self.head = nn.Linear(64, 10)

    def forward(self, image: Tensor) -> Tensor:
        x = (image / PIXEL_MAX).reshape(-1, 1, SIDE, SIDE)
        x = torch.relu(self.second(torch.relu(self.first(x))))
        x = nn.functional.max_pool2d(x, 2).flatten(1)
        return self.head(torch.relu(self.hidden(x)))


model = Digits().eval()
with torch.no_grad():
    for parameter in model.parameters():
        parameter.zero_()
traced = torch.jit.trace(model, torch.rand(1, SIDE * SIDE))
traced.save(str(Path(__file__).with_name("cnn.pt")))
