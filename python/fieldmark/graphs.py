"""Builds the ONNX graph of a converted estimator.

A fitted estimator does not record the types of its columns. A column is therefore a `Feature` whose type is decided by the
first step that reads it, and the graph's inputs are declared last.
"""

import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy
import onnx
from onnx import helper, numpy_helper

OPSETS = {"": 18, "ai.onnx.ml": 3}
# The most inputs that a release may have.
_INPUTS_MAX = 32


class ConversionError(Exception):
    """An estimator cannot be converted faithfully."""


class MissingSchemaError(ConversionError):
    """The estimator does not record the names or categories of its columns, so the user has to state them."""


@dataclass(eq=False)
class Feature:
    """A column of the table that the estimator reads."""

    name: str | None
    # The user's categories, for models that store only their codes.
    stated: list[Any] = field(default_factory=list)
    # The precision in which the original receives numbers.
    dtype: str = "float64"
    # None until a step reads it.
    is_string: bool | None = None
    categories: list[Any] = field(default_factory=list)
    # Whether the original needs a pandas Categorical.
    is_native: bool = False
    # Whether the graph receives the category's code, which Fieldmark looks up in the manifest.
    is_coded: bool = False
    # How the original spells a missing value.
    missing: Any = numpy.nan
    # The terms and stop words of the vectorizers that read it.
    vocabulary: list[str] = field(default_factory=list)
    stop_words: list[str] = field(default_factory=list)
    # Values around which predictions change, such as split thresholds.
    landmarks: list[float] = field(default_factory=list)


@dataclass(frozen=True)
class Column:
    """A column between two steps: column `index` of `tensor`, or without a tensor the feature itself."""

    feature: Feature | None = None
    tensor: str = ""
    index: int = 0
    # The feature's value is this column's value * scale + offset.
    scale: float = 1.0
    offset: float = 0.0
    # An imputer's (missing value, replacement), which is applied once the column's type is known.
    imputed: tuple[Any, Any] | None = None
    is_sparse: bool = False

    def mark(self, values: Any) -> None:
        """Records values of this column at which the conversion should be compared with the original."""
        if self.feature is not None:
            self.feature.landmarks.extend(float(value) * self.scale + self.offset for value in values if abs(value) < 1e30)


def is_missing(value: Any) -> bool:
    """Returns whether a value is None, NaN or `pandas.NA`."""
    return value is None or type(value).__name__ == "NAType" or bool(value != value)


def spelled(value: Any) -> str:
    """Returns a category or class as text. Strings stay as they are, and a missing value is empty."""
    if isinstance(value, bool | numpy.bool_):
        return str(int(value))
    if isinstance(value, float | numpy.floating) and not is_missing(value):
        return str(value).removesuffix(".0")
    return "" if is_missing(value) else str(value)


class Graph:
    """A graph under construction. Internal names contain a slash, which the names of inputs and outputs never do."""

    def __init__(self, precision: str, prefix: str = "") -> None:
        """`precision` is `single`, `double`, or `mixed`: double, except in the steps that skl2onnx converts."""
        self.precision = precision
        self.dtype = "float32" if precision == "single" else "float64"
        self.nodes: list[onnx.NodeProto] = []
        self.constants: list[onnx.TensorProto] = []
        self.opsets = dict(OPSETS)
        self.notes: list[str] = []
        # The text vectorizers that were converted, which are also compared on their own.
        self.vectorizers: list[Any] = []
        self._names = (f"{prefix}/{number}" for number in itertools.count())
        self._widths: dict[str, int] = {}
        self._reads: dict[str, list[Feature]] = {}

    def add(self, operator: str, *inputs: Any, **attributes: Any) -> str:
        """Adds a node and returns its output. An input is the name of a tensor, or a constant."""
        names = [value if isinstance(value, str) else self._constant(value) for value in inputs]
        output = next(self._names)
        attributes["name"] = attributes.get("name", operator) + output
        self.nodes.append(helper.make_node(operator, names, [output], **attributes))
        return output

    def smallest(self, tensor: str, count: int | str) -> tuple[str, str]:
        """Returns the smallest values of each row, and their indices. `count` is a number or a tensor with one."""
        values = self.add("TopK", tensor, count if isinstance(count, str) else [count], largest=0)
        indices = next(self._names)
        self.nodes[-1].output.append(indices)
        return values, indices

    def real(self, values: Any) -> Any:
        """Returns a constant in the graph's precision."""
        return numpy.asarray(values, self.dtype)

    def cast(self, tensor: str, dtype: str | None = None) -> str:
        """Casts a tensor, by default to the graph's precision."""
        return self.add("Cast", tensor, to=_element_type(dtype or self.dtype))

    def join(self, tensors: Sequence[str]) -> str:
        """Concatenates the columns of tensors."""
        return tensors[0] if len(tensors) == 1 else self.add("Concat", *tensors, axis=1)

    def columns(self, tensor: str, width: int, *, is_sparse: bool = False) -> list[Column]:
        """Returns the columns of a tensor of shape [rows, width]."""
        self._widths[tensor] = width
        return [Column(None, tensor, index, is_sparse=is_sparse) for index in range(width)]

    def matrix(self, columns: Sequence[Column]) -> str:
        """Returns numeric columns as one tensor."""
        parts = []
        for tensor, group in itertools.groupby(columns, lambda column: column.tensor):
            run = list(group)
            parts.append(self._select(tensor, [column.index for column in run]) if tensor else self.read(run, is_string=False))
        matrix = self.join(parts)
        if not any(column.imputed for column in columns):
            return matrix
        missing, fills = zip(*(column.imputed or (numpy.nan, numpy.nan) for column in columns), strict=True)
        return self.add("Where", self.equals(matrix, missing), self.real(fills), matrix)

    def equals(self, matrix: str, values: Sequence[Any]) -> str:
        """Compares each row with `values`, where NaN equals NaN."""
        numbers = self.real([numpy.nan if is_missing(value) else value for value in values])
        both_missing = self.add("And", self.add("IsNaN", matrix), numpy.isnan(numbers))
        return self.add("Or", self.add("Equal", matrix, numbers), both_missing)

    def read(self, columns: Sequence[Column], *, is_string: bool) -> str:
        """Returns features as one tensor, which decides their type."""
        features = []
        for column in columns:
            if column.tensor or column.feature is None or column.feature.is_string not in (None, is_string):
                raise ConversionError("a column is read both as a number and as a string")
            column.feature.is_string = is_string
            features.append(column.feature)
        name = next(self._names)
        self._reads[name] = features
        return name

    def inline(self, model: onnx.ModelProto, tensor: str) -> list[str]:
        """Applies a model with one input to a tensor, and returns its outputs."""
        graph = onnx.compose.add_prefix(model, next(self._names) + "/").graph
        self.nodes += [helper.make_node("Identity", [tensor], [graph.input[0].name]), *graph.node]
        self.constants += graph.initializer
        self.opsets = {opset.domain: opset.version for opset in model.opset_import} | self.opsets
        return [output.name for output in graph.output]

    def finish(self, inputs: dict[str, list[Feature]], outputs: dict[str, tuple[str, str, list[Any]]]) -> onnx.ModelProto:
        """Returns the model. Each output is a tensor, its dtype and the shape of one row."""
        body, self.nodes = self.nodes, []
        places, declared, returned = {}, [], []
        for name, features in inputs.items():
            places.update(dict(zip(features, self.columns(name, len(features)), strict=True)))
            dtype = "object" if features[0].is_string else self.dtype
            declared.append(helper.make_tensor_value_info(name, _element_type(dtype), [None, len(features)]))
        for name, features in self._reads.items():
            tensor = self.matrix([places[feature] for feature in features])
            self.nodes.append(helper.make_node("Identity", [tensor], [name]))
        for name, (tensor, dtype, shape) in outputs.items():
            body.append(helper.make_node("Identity", [tensor], [name]))
            returned.append(helper.make_tensor_value_info(name, _element_type(dtype), [None, *shape]))
        graph = helper.make_graph(self.nodes + body, "estimator", declared, returned, self.constants)
        opsets = [helper.make_opsetid(domain, version) for domain, version in sorted(self.opsets.items())]
        ir_version = helper.find_min_ir_version_for(opsets, ignore_unknown=True)
        return helper.make_model(graph, opset_imports=opsets, ir_version=ir_version, producer_name="fieldmark")

    def _constant(self, values: Any) -> str:
        self.constants.append(numpy_helper.from_array(numpy.asarray(values), next(self._names)))
        return str(self.constants[-1].name)

    def _select(self, tensor: str, indices: list[int]) -> str:
        return tensor if indices == list(range(self._widths[tensor])) else self.add("Gather", tensor, indices, axis=1)


def group_inputs(features: list[Feature], by_column: bool, reserved: set[str]) -> dict[str, list[Feature]]:
    """Assigns features to inputs: one for each column if that is wanted and possible, otherwise one for each type."""
    if features[0].name is None:
        if len(features) > 1 and len({bool(feature.is_string) for feature in features}) > 1:
            raise MissingSchemaError("it reads both strings and numbers, but does not record the names of its columns")
        return {"X": features}
    used = [feature for feature in features if feature.is_string is not None]
    strings = [feature for feature in used if feature.is_string]
    if len(used) > _INPUTS_MAX or not (by_column or strings):
        groups = {"X": [feature for feature in used if not feature.is_string], "strings": strings}
        return {name: group for name, group in groups.items() if group}
    inputs: dict[str, list[Feature]] = {}
    for feature in used:
        name = re.sub(r"[^\w+]|^(?=\d|$)", "_", str(feature.name)).encode()[:60].decode(errors="ignore")
        candidates = (f"{name}{number or ''}" for number in itertools.count())
        inputs[next(one for one in candidates if one not in inputs and one not in reserved)] = [feature]
    return inputs


def _element_type(dtype: str) -> int:
    return int(helper.np_dtype_to_tensor_dtype(numpy.dtype(dtype)))
