"""The texts and photos on which models are compared."""

import itertools
from collections.abc import Iterator

import numpy as np
from sklearn.datasets import load_sample_images

THINGS = ["The film", "Her new novel", "This phone", "The soup", "Der Kaffee", "The hotel near the station"]
OPINIONS = [
    "is a delight",
    "was NOT worth the money!!",
    "bored me to tears…",
    "isn't bad, but I expected more",
    "ist großartig 🎉",
]
# The last ones are too long, or hardly texts.
TEXTS = [f"{thing} {opinion}." for thing, opinion in itertools.product(THINGS, OPINIONS)]
TEXTS += ["Nothing happens, and then nothing happens again. " * 90, "?", "  two   spaces\tand a tab ", "ＦＵＬＬ width", "4/10"]
QUESTIONS = ["how was the film", "Which phone is worth its money?", "guter Kaffee", "hotel near station", "?"]


def photos(crops: int) -> Iterator[np.ndarray]:
    """This many parts of each of two photos, of many sizes and proportions; for 0, the whole photos."""
    random = np.random.default_rng(4)
    for pixels in load_sample_images().images:
        height, width, _ = pixels.shape
        if crops == 0:
            yield pixels
        for _ in range(crops):
            left, top = random.integers(0, width // 2), random.integers(0, height // 2)
            wide, high = random.integers(60, width - left), random.integers(60, height - top)
            yield pixels[top : top + high, left : left + wide]
