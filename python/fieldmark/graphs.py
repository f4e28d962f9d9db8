"""Builds the ONNX graph of a converted estimator.

A fitted estimator does not record the types of its columns. A column is therefore a `Feature` whose type is decided by the
first step that reads it, and the graph's inputs are declared last.
"""

import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

import numpy
import onnx
from onnx import helper, numpy_helper

OPSETS = {"": 18, "ai.onnx.ml": 3}
# The most inputs that a release may have.
_INPUTS_MAX = 32
_OPERATORS = {"Add": numpy.add, "Sub": numpy.subtract, "Mul": numpy.multiply, "Div": numpy.divide}
_OPERATORS |= {"Max": numpy.maximum, "Min": numpy.minimum}


class ConversionError(Exception):
    """An estimator cannot be converted faithfully."""


class MissingSchemaError(ConversionError):
    """The estimator does not record the names or categories of its columns, so the user has to state them."""


@contextmanager
def converting(step: Any) -> Iterator[None]:
    """Names the step in an error of another library, or of an attribute that this version of the step lacks."""
    try:
        yield
    except (ConversionError, MemoryError, ImportError):
        raise
    except Exception as error:
        raise ConversionError(f"the converter does not support this {type(step).__name__} ({summary(error)})") from error


def summary(error: Exception) -> str:
    """Returns the beginning of an error's message."""
    return str(error).strip().partition("\n")[0][:200] or type(error).__name__


@dataclass(frozen=True)
class Operation:
    """One step of a scaler."""

    operator: str
    operand: Any
    # Whether the operand is rounded to the precision of the input first.
    is_rounded: bool = False

    def apply(self, values: Any) -> Any:
        """Computes it in the precision of `values`, as scikit-learn does."""
        operand = numpy.asarray(self.operand, values.dtype if self.is_rounded else "float64")
        return _OPERATORS[self.operator](values.astype("float64"), operand).astype(values.dtype)


@dataclass(frozen=True)
class Splits:
    """The thresholds at which trees split a scaled feature, in ascending order."""

    thresholds: list[float]
    # Whether they are training values, and not midpoints between two.
    is_at_values: bool
    operations: tuple[Operation, ...]
    # As in `Column`.
    scale: float
    offset: float

    def scaled(self, values: Any, dtype: str) -> Any:
        """Returns what the trees get for values of the feature that have this type."""
        values = values.astype(dtype)
        for operation in self.operations:
            values = operation.apply(values)
        return values


@dataclass(eq=False)
class Feature:
    """A column of the table that the estimator reads."""

    name: str | None
    # The user's categories, for models that store only their codes.
    stated: list[Any] = field(default_factory=list)
    # The type in which the original receives numbers.
    dtype: str = "float64"
    # What the user or the data's schema says of that type; see `dtypes.state`.
    stated_type: str | None = None
    # The unit in which the original counts dates since 1970.
    date_unit: str | None = None
    # Whether the original accepts a missing number.
    is_nullable: bool = False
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
    # What training has left of its type: the precision of a step's statistics, values with its mean and spread, and the
    # thresholds of trees after its first scaler.
    fitted_dtype: str | None = None
    typical: list[float] = field(default_factory=list)
    scaler: int = 0
    splits: list[Splits] = field(default_factory=list)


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
    # The type that it has in the original, unless that is the feature's.
    dtype: str | None = None
    # Whether the original or the graph computes it in single precision, with rounding errors that the other lacks.
    is_inexact: bool = False
    # What has been applied to the feature.
    operations: tuple[Operation, ...] = ()

    def learned(self, dtype: str | None, typical: Any = ()) -> None:
        """Records the precision and the typical values that a step saw in this column, unless an earlier step has."""
        # Scalers keep single precision, but double precision may come from other columns.
        if self.feature is not None and (dtype == "float32" or not self.operations):
            self.feature.fitted_dtype = self.feature.fitted_dtype or dtype
        if self.feature is not None and not self.operations:
            self.feature.typical = self.feature.typical or [float(value) for value in typical]

    def split(self, thresholds: list[float], *, is_at_values: bool = False) -> None:
        """Records the ascending thresholds at which trees split this column."""
        self.mark(thresholds)
        if self.feature is not None and self.operations:
            finite = [threshold for threshold in thresholds if abs(threshold) < 1e30]
            self.feature.splits.append(Splits(finite, is_at_values, self.operations, self.scale, self.offset))

    def mark(self, values: Any) -> None:
        """Records values of this column at which the conversion should be compared with the original."""
        if self.feature is not None:
            self.feature.landmarks.extend(float(value) * self.scale + self.offset for value in values if abs(value) < 1e30)


def common_dtype(columns: Sequence[Column]) -> str:
    """Returns the type of the array that the original makes of these columns."""
    dtypes = {column.dtype or (column.feature.dtype if column.feature else "float64") for column in columns}
    return numpy.result_type(*dtypes or ["float64"]).name


def is_single(columns: Sequence[Column]) -> bool:
    """Returns whether the original computes with these columns in single precision."""
    return common_dtype(columns) == "float32"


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
        # Tensors of the shape [rows, n] that are positive where the original's result depends on how it breaks a tie.
        self.ties: list[str] = []
        # Whether thresholds were lowered for inexact columns, which moves the few rows just below them.
        self.has_lowered_thresholds = False
        # The steps that skl2onnx has converted, which are compared on their own if the whole model fails.
        self.delegated: list[Any] = []
        self._names = (f"{prefix}/{number}" for number in itertools.count())
        self._widths: dict[str, int] = {}
        self._reads: dict[str, list[Feature]] = {}

    def add(self, operator: str, *inputs: Any, **attributes: Any) -> str:
        """Adds a node and returns its output. An input is the name of a tensor, or a constant."""
        names = [value if isinstance(value, str) else self.constant(value) for value in inputs]
        output = next(self._names)
        attributes["name"] = attributes.get("name", operator) + output
        self.nodes.append(helper.make_node(operator, names, [output], **attributes))
        return output

    def constant(self, values: Any) -> str:
        """Adds a constant and returns its name."""
        self.constants.append(numpy_helper.from_array(numpy.asarray(values), next(self._names)))
        return str(self.constants[-1].name)

    def scan(self, tensor: str, body: Callable[[str], list[str]]) -> list[str]:
        """Applies `body` to each element of a tensor's first axis, and stacks each of its results."""
        outer, self.nodes = self.nodes, []
        element = next(self._names)
        results = body(element)
        inputs, outputs = (
            [helper.make_tensor_value_info(name, _element_type(self.dtype), None) for name in names]
            for names in ([element], results)
        )
        inner, self.nodes = helper.make_graph(self.nodes, "row", inputs, outputs), outer
        self.add("Scan", tensor, body=inner, num_scan_inputs=1)
        self.nodes[-1].output.extend(next(self._names) for _ in results[1:])
        return list(self.nodes[-1].output)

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

    def rounded(self, tensor: str) -> str:
        """Rounds a tensor to single precision."""
        return tensor if self.dtype == "float32" else self.cast(self.cast(tensor, "float32"))

    def join(self, tensors: Sequence[str]) -> str:
        """Concatenates the columns of tensors."""
        return tensors[0] if len(tensors) == 1 else self.add("Concat", *tensors, axis=1)

    def columns(self, tensor: str, width: int, *, is_sparse: bool = False, dtype: str | None = None) -> list[Column]:
        """Returns the columns of a tensor of shape [rows, width]."""
        self._widths[tensor] = width
        return [Column(None, tensor, index, is_sparse=is_sparse, dtype=dtype) for index in range(width)]

    def results(self, tensor: str, width: int, inputs: Sequence[Column]) -> list[Column]:
        """Returns the columns that a step computes from `inputs`, in their precision but not with the original's rounding."""
        if not is_single(inputs):
            return self.columns(tensor, width)
        return [replace(column, is_inexact=True) for column in self.columns(self.rounded(tensor), width, dtype="float32")]

    def matrix(self, columns: Sequence[Column]) -> str:
        """Returns numeric columns as one tensor."""
        parts = []
        for (tensor, is_rounded), group in itertools.groupby(columns, _source):
            run = list(group)
            part = self._select(tensor, [column.index for column in run]) if tensor else self.read(run, is_string=False)
            parts.append(self.rounded(part) if is_rounded else part)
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
        nodes, body, self.nodes = self.nodes, list(self.nodes), []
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
        self.nodes = nodes
        return helper.make_model(graph, opset_imports=opsets, ir_version=ir_version, producer_name="fieldmark")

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


def _source(column: Column) -> tuple[str, bool]:
    """Returns the tensor of a column, and whether it is an input that the original gets as float32."""
    return column.tensor, not column.tensor and column.feature is not None and column.feature.dtype == "float32"


def _element_type(dtype: str) -> int:
    return int(helper.np_dtype_to_tensor_dtype(numpy.dtype(dtype)))
