"""Exports model.pt to ONNX with the exporter of torch.onnx that takes TorchScript."""

import ctypes
import importlib.util
import os
import sys
from typing import Any

from given import FOLDER, ORDER, RESULT, array, run

OPSET = 17


def import_torch() -> Any:
    """PyTorch beside the empty libraries that stand for those of GPUs: functions are looked up only when they are called."""
    spec = importlib.util.find_spec("torch")
    # The library that they are copies of brings what they need.
    ctypes.CDLL(os.path.join(os.path.dirname(str(spec and spec.origin)), "lib", ORDER["empty"]))
    for library in ORDER["stand_ins"]:
        ctypes.CDLL(str(FOLDER / library))
    sys.setdlopenflags(os.RTLD_LAZY)
    import torch

    return torch


def free_sizes(tensors: list[tuple[str, list[int]]]) -> dict[str, dict[int, str]]:
    """Names for the sizes that the manifest leaves to the caller."""
    return {name: {axis: f"{name}_{axis}" for axis, size in enumerate(shape) if size < 0} for name, shape in tensors}


def export() -> None:
    torch = import_torch()
    module = torch.jit.load(FOLDER / "model.pt", map_location="cpu").eval()
    given = {tensor["name"]: torch.from_numpy(array(tensor)) for tensor in ORDER["requests"][-1]}
    inputs, outputs = ([name for name, _ in ORDER[side]] for side in ("inputs", "outputs"))
    arguments = tuple(given[name] for name in inputs)
    with torch.no_grad():
        answer = module(*arguments)
    if isinstance(answer, dict):
        # The exporter takes the values in the order of the dictionary.
        outputs = list(answer)
    torch.onnx.export(
        module,
        arguments,
        RESULT,
        dynamo=False,
        opset_version=OPSET,
        input_names=inputs,
        output_names=outputs,
        dynamic_axes=free_sizes(ORDER["inputs"] + ORDER["outputs"]),
    )


run(export)
