"""Writes pillow.txt: what Pillow makes of a small picture. Run it with a folder as its argument."""

import io
import pathlib
import sys
from typing import Any

import numpy as np
from PIL import Image

SIZES = [(3, 2), (7, 11), (20, 5), (13, 11), (13, 4), (1, 1), (10, 4), (10, 5)]
FILES: list[tuple[str, dict[str, Any]]] = [
    ("RGB", {"format": "JPEG"}),
    ("RGB", {"format": "JPEG", "subsampling": "4:2:2", "progressive": True, "quality": 90}),
    ("L", {"format": "JPEG"}),
    ("CMYK", {"format": "JPEG"}),
    ("RGB", {"format": "WEBP"}),
]
FILTERS = ["Nearest", "Box", "Bilinear", "Hamming", "Bicubic", "Lanczos"]


def main(folder: pathlib.Path) -> None:
    at = np.arange(13 * 11 * 3, dtype=np.int64)
    pixels = (at * at * 31 + at * 7) % 256
    picture = Image.fromarray(pixels.astype(np.uint8).reshape(11, 13, 3))
    lines = [f"grey 13 11 {picture.convert('L').tobytes().hex()}"]
    for name in FILTERS:
        for size in SIZES:
            made = picture.resize(size, Image.Resampling[name.upper()])
            lines.append(f"{name} {size[0]} {size[1]} {made.tobytes().hex()}")
    smooth = picture.resize((5, 4)).resize((13, 11), Image.Resampling.BICUBIC)
    for mode, options in FILES:
        file = io.BytesIO()
        smooth.convert(mode).save(file, **options)
        read = Image.open(file)
        made = read if mode == "L" else read.convert("RGB")
        lines.append(f"file 13 11 {made.tobytes().hex()} {file.getvalue().hex()}")
    (folder / "pillow.txt").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
