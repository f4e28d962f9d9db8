"""Explains why a compression method cannot make an ONNX model smaller, from where the model's bytes are."""

import sys
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn

import onnx
from onnx import TensorProto
from onnxruntime import InferenceSession

# Marks the reason for the caller; `script.rs` has the same prefix.
PREFIX = "not applicable: "
# A result must be smaller than the original by this fraction.
SAVING_MIN = 0.02
TREES = {"TreeEnsemble", "TreeEnsembleClassifier", "TreeEnsembleRegressor"}
QUANTIZED = {"DequantizeLinear", "MatMulInteger", "ConvInteger", "MatMulNBits", "QLinearConv", "QLinearMatMul"}
# The operators whose weights each quantizer converts.
LAYERS = {
    "int8": ["MatMul", "Gemm", "Conv", "Gather"],
    "int8-dynamic": ["MatMul", "Gemm", "Conv", "Gather", "LSTM", "Attention"],
    "int4": ["MatMul", "Gemm"],
}


def graphs(graph: onnx.GraphProto) -> Iterator[onnx.GraphProto]:
    """A graph and its subgraphs."""
    yield graph
    for node in graph.node:
        for attribute in node.attribute:
            for inner in [attribute.g] if attribute.HasField("g") else attribute.graphs:
                yield from graphs(inner)


class Contents:
    """What a model consists of."""

    def __init__(self, file: Path) -> None:
        model = onnx.load(file)
        parts = list(graphs(model.graph))
        nodes = [node for part in [*parts, *model.functions] for node in part.node]
        tensors = [tensor for part in parts for tensor in part.initializer]
        tensors += [attribute.t for node in nodes if node.op_type == "Constant" for attribute in node.attribute]
        self.bytes = file.stat().st_size
        self.operators = {node.op_type for node in nodes}
        self.tensor_bytes: Counter[int] = Counter()
        for tensor in tensors:
            self.tensor_bytes[tensor.data_type] += tensor.ByteSize()
        # Classical operators hold their parameters in attributes, where no quantizer looks.
        self.classical_bytes: Counter[str] = Counter()
        for node in nodes:
            if node.domain == "ai.onnx.ml" or node.op_type == "TfIdfVectorizer":
                self.classical_bytes[node.op_type] += node.ByteSize()

    def classical(self) -> str:
        """The largest classical operators."""
        return ", ".join(name for name, _ in self.classical_bytes.most_common(3))

    def may_shrink(self, method: str) -> bool:
        """Whether the tensors of the types that the method converts are large enough to matter."""
        types = [TensorProto.FLOAT] if method == "fp16" else [TensorProto.FLOAT, TensorProto.FLOAT16]
        return sum(self.tensor_bytes[kind] for kind in types) >= SAVING_MIN * self.bytes

    def reason(self, method: str) -> str:
        """Why the method does not make the model smaller."""
        only = f"{method} converts only the weight tensors of neural networks"
        main_type, main_bytes = max(self.tensor_bytes.items(), key=lambda found: found[1], default=(0, 0))
        if self.classical_bytes.total() > main_bytes:
            if self.classical_bytes.most_common(1)[0][0] in TREES:
                return f"the model is a tree ensemble, and {only}; to make it smaller, train fewer or shallower trees"
            return f"the model's parameters are stored in scikit-learn operators ({self.classical()}), and {only}"
        if self.operators & QUANTIZED:
            return "the model is already quantized; compress the original model instead"
        if main_type == TensorProto.DOUBLE:
            return f"the weights are float64, which {method} does not convert; export the model with float32"
        if main_type == TensorProto.FLOAT16 and method == "fp16":
            return "the weights are already float16"
        if method in LAYERS and not self.operators.intersection(LAYERS[method]):
            return f"nothing to quantize: the model has none of the layers that {method} converts ({', '.join(LAYERS[method])})"
        return f"the model has too few weights that {method} can convert; it would save less than {SAVING_MIN:.0%} of the file"


def refuse(reason: str) -> NoReturn:
    sys.exit(PREFIX + reason)


def compress(method: str, work: Callable[[], None], model: Path, result: Path) -> None:
    """Calls `work`, which writes `result`, and exits with the reason if the method does not apply to the model."""
    contents = Contents(model)
    if not contents.may_shrink(method):
        refuse(contents.reason(method))
    try:
        work()
        if contents.operators & QUANTIZED:
            # A second conversion may produce a graph with mismatched types.
            InferenceSession(result)
    except (MemoryError, OSError):
        raise
    except Exception:
        if contents.operators & QUANTIZED or contents.classical_bytes.total() > contents.tensor_bytes.total():
            refuse(contents.reason(method))
        if contents.classical_bytes:
            refuse(f"ONNX Runtime cannot apply {method} to this model with scikit-learn operators ({contents.classical()})")
        raise
    if result.stat().st_size >= (1 - SAVING_MIN) * contents.bytes:
        refuse(contents.reason(method))
