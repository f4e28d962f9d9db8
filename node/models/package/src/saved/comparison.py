"""Compares a converted model's outputs with the original's. As a script, it does so for the requests of `encoder.py`."""

import json
import sys
from pathlib import Path
from typing import Any

import numpy

# An output may differ by this fraction of its largest magnitude.
_TOLERANCE = 1e-4
_HALF_TOLERANCE = 1e-2


def tolerance(expected: Any) -> float:
    if expected.dtype.kind != "f":
        return 0.0
    largest = float(numpy.abs(expected[numpy.isfinite(expected)]).max(initial=1e-3))
    return largest * (_HALF_TOLERANCE if expected.dtype == "float16" else _TOLERANCE)


def difference(name: str, expected: Any, found: Any) -> str | None:
    """Describes how an output differs from the original's, if it does."""
    if expected.shape != found.shape:
        return f"output '{name}' has the shape {found.shape}, but the original's has {expected.shape}"
    if wrong := (~numpy.isclose(found, expected, rtol=0, atol=tolerance(expected), equal_nan=True)).sum():
        return f"output '{name}' differs from the original's in {wrong} of {expected.size} values"
    return None


def array(tensor: dict[str, Any], dtype: Any = numpy.float32) -> Any:
    return numpy.array(tensor["data"], dtype).reshape(tensor["shape"])


if __name__ == "__main__":
    outputs = json.loads(Path(__file__).with_name("outputs.json").read_text())
    for original, output in zip(numpy.load("expected.npz").values(), outputs, strict=True):
        if cause := difference(output["name"], original, array(output)):
            sys.exit(cause)
