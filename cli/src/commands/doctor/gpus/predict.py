"""The Python model with which `fieldmark doctor` checks a GPU. It has no framework, and calls the driver directly."""

import ctypes
import os
from pathlib import Path

from __main__ import DEVICE, Failure  # The runner's bootstrap.

FIX = "check that CUDA starts outside Fieldmark (see docs/reference/gpus.md)"


def load(folder: Path) -> None:
    """Creates a CUDA context. For AMD and Intel, the runner has already checked access to the device nodes."""
    kind, _, number = os.environ["FIELDMARK_DEVICE"].partition(":")
    if kind != "cuda":
        return
    driver, device, context = ctypes.CDLL("libcuda.so.1"), ctypes.c_int(), ctypes.c_void_p()
    calls = {
        "cuInit": [0],
        "cuDeviceGet": [ctypes.byref(device), int(number)],
        "cuDevicePrimaryCtxRetain": [ctypes.byref(context), device],
    }
    for name, arguments in calls.items():
        if status := getattr(driver, name)(*arguments):
            raise Failure(DEVICE, f"{name} returned CUDA error {status}; {FIX}")


def predict(model: None, inputs: dict[str, object]) -> None:
    """Is never called, but the runner requires it."""
