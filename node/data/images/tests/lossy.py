"""Generates src/sample/lossy.webp: gradients, edges and noise. Requires Pillow and NumPy."""

from pathlib import Path

import numpy as np
from PIL import Image

y, x = np.mgrid[:270, :480]
random = np.random.default_rng(0)
base = (x // 37 + y // 23) % 2 * 48 + random.integers(16, size=x.shape)
planes = [abs(ramp % 360 - 180) + base + random.integers(8, size=x.shape) for ramp in (x // 2, y // 2, (x + y) // 4)]
image = Image.fromarray(np.dstack(planes).astype(np.uint8))
image.save(Path(__file__).parent.parent / "src" / "sample" / "lossy.webp", quality=85)
