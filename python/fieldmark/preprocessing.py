"""Converts the transformers of a pipeline.

Column selection, imputers, scalers and encoders are converted here, with scikit-learn's operations in scikit-learn's order: a
difference in the last bit sends a row down the other branch of a tree. Text goes to `vectorizers`, a few steps to `numeric`,
and the rest to skl2onnx.
"""

import copy
from collections.abc import Sequence
from dataclasses import replace
from numbers import Number
from typing import Any

import numpy

from fieldmark import numeric, vectorizers
from fieldmark.graphs import (
    OPSETS,
    Column,
    ConversionError,
    Graph,
    Operation,
    common_dtype,
    converting,
    is_missing,
    is_single,
    spelled,
)

UNKNOWN_STRING = "(an unknown category)"
UNKNOWN_NUMBER = 987654
# What `pandas.read_csv` reads as a missing value by default, besides an empty cell.
_MISSING_STRINGS = (
    *("#N/A", "#N/A N/A", "#NA", "-1.#IND", "-1.#QNAN", "-NaN", "-nan", "1.#IND", "1.#QNAN"),
    *("<NA>", "N/A", "NA", "NULL", "NaN", "None", "n/a", "nan", "null"),
)


def transform(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Returns the columns that a transformer produces."""
    if step is None or isinstance(step, str):
        return [] if step == "drop" else columns
    # The samplers of imbalanced-learn apply only during training.
    if hasattr(step, "fit_resample") and not hasattr(step, "transform"):
        return columns
    with converting(step):
        if type(step).__name__ == "FrozenEstimator":
            return transform(graph, step.estimator, columns)
        if hasattr(step, "get_support"):
            columns = _stacked(step, columns)
            return [columns[index] for index in step.get_support(indices=True)]
        return TRANSFORMERS.get(type(step).__name__, _other)(graph, step, columns)


def is_word(category: Any) -> bool:
    """Returns whether a category is looked up by its text, as strings and the intervals of `pandas.cut` are."""
    return not isinstance(category, Number | numpy.bool_) and not is_missing(category)


def category_index(graph: Graph, column: Column, categories: Sequence[Any]) -> str:
    """Returns the index of each row's category, or `len(categories)` if it is unknown, with the shape [rows, 1]."""
    missing, fill = column.imputed or (numpy.nan, None)
    present = [value for value in categories if not is_missing(value)]
    # A numeric column whose missing values became a string such as "missing" is still numeric.
    is_string = any(is_word(value) and value != fill for value in present)
    feature = None if column.tensor else column.feature
    if feature is not None:
        feature.categories = [value for value in present if is_string or not isinstance(value, str)]
        if missing is None or any(value is None for value in categories):
            feature.missing = None
    indices = {spelled(value): index for index, value in reversed(list(enumerate(categories)))}
    if is_string:
        if column.imputed:
            indices.setdefault(spelled(missing), indices.get(spelled(fill), len(categories)))
        if "" in indices:
            indices |= {word: indices[""] for word in _MISSING_STRINGS if word not in indices}
        table = {"keys_strings": list(indices), "values_int64s": list(indices.values()), "default_int64": len(categories)}
        return graph.add("LabelEncoder", graph.read([column], is_string=True), domain="ai.onnx.ml", **table)
    if isinstance(fill, str):
        column, categories = replace(column, imputed=None), [missing if value == fill else value for value in categories]
    matches = graph.cast(graph.equals(graph.matrix([column]), categories), "float32")
    return graph.add("ArgMax", graph.add("Pad", matches, [0, 0, 0, 1], numpy.float32(0.5)), axis=1)


def delegate(graph: Graph, step: Any, columns: list[Column], **options: Any) -> dict[str, tuple[str, str, list[Any]]]:
    """Converts one step with skl2onnx. Returns the tensor, the dtype and the row shape of each output, by name."""
    from onnx.helper import tensor_dtype_to_np_dtype
    from skl2onnx import convert_sklearn
    from skl2onnx.common import data_types, exceptions

    if graph.precision == "double":
        tensor, kind = graph.matrix(columns), data_types.DoubleTensorType
    else:
        tensor, kind = graph.cast(graph.matrix(columns), "float32"), data_types.FloatTensorType
    mark_inputs(step, columns)
    graph.delegated.append(step)
    try:
        inputs = [("X", kind([None, len(columns)]))]
        settings = {"options": {id(step): options} if options else None, "target_opset": OPSETS}
        model = convert_sklearn(step, "step", inputs, **settings)
    except (exceptions.MissingShapeCalculator, exceptions.MissingConverter) as error:
        raise ConversionError(f"there is no converter for {type(step).__name__} or one of its parts") from error
    outputs = {}
    for output, name in zip(model.graph.output, graph.inline(model, tensor), strict=True):
        declared = output.type.tensor_type
        shape = [size.dim_value or None for size in declared.shape.dim[1:]]
        outputs[output.name] = (name, tensor_dtype_to_np_dtype(declared.elem_type).name, shape)
    return outputs


def mark_inputs(step: Any, columns: list[Column]) -> None:
    """Records what the fitted attributes of a step reveal about the scale of its inputs."""
    for name in ("support_vectors_", "_fit_X", "theta_", "means_", "cluster_centers_", "quantiles_", "mean_", "coef_"):
        rows = getattr(step, name, None)
        if isinstance(rows, numpy.ndarray) and rows.shape[-1:] == (len(columns),):
            rows = numpy.atleast_2d(rows)[:1000]
            if name == "coef_":
                rows = numpy.outer([-1, 0, 1], 1 / numpy.maximum(numpy.abs(rows).max(axis=0), 1e-6))
            for column, values in zip(columns, rows.T, strict=True):
                if column.feature is not None and not column.feature.landmarks:
                    column.mark(values)
                # k-means accepts only the precision of its centres.
                column.learned("float32" if name == "cluster_centers_" and rows.dtype == "float32" else None)
    members = getattr(step, "estimators_", [])
    for member in members.ravel() if isinstance(members, numpy.ndarray) else members:
        if hasattr(member, "tree_") and member.n_features_in_ == len(columns):
            for index in set(member.tree_.feature.tolist()) - {-1, -2}:
                columns[index].split(sorted(set(member.tree_.threshold[member.tree_.feature == index].tolist())))


def _stacked(step: Any, columns: list[Column]) -> list[Column]:
    """Returns columns as a step passes them on: with their own types in a DataFrame, and with a common one in an array."""
    if getattr(step, "_sklearn_output_config", {}).get("transform", "default") != "default":
        return columns
    dtype = common_dtype(columns)
    return [replace(column, dtype=dtype) for column in columns]


def _other(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    *_, (tensor, _, shape) = delegate(graph, step, columns).values()
    width = shape[0] if shape and shape[0] else len(step.get_feature_names_out())
    produced = graph.results(graph.cast(tensor), width, columns)
    return produced if graph.precision == "double" else [replace(column, is_inexact=True) for column in produced]


def _pipeline(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    for _, part in step.steps:
        columns = transform(graph, part, columns)
    return columns


def _union(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    indices = getattr(step, "_transformer_to_input_indices", None)
    produced = []
    for name, part, *_ in step.transformer_list if indices is None else step.transformers_:
        selected = columns if indices is None else [columns[index] for index in indices[name]]
        result = transform(graph, part, selected) if selected else []
        weight = (step.transformer_weights or {}).get(name)
        produced += (
            _affine(graph, result, [Operation("Mul", weight, is_rounded=True)]) if result and weight is not None else result
        )
    is_sparse = getattr(step, "sparse_output_", any(column.is_sparse for column in produced))
    return [replace(column, is_sparse=is_sparse) for column in _stacked(step, produced)]


def _imputer(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    # A column without a statistic was empty during training, and is dropped.
    kept = [(column, fill) for column, fill in zip(columns, step.statistics_, strict=True) if not is_missing(fill)]
    dtype, produced = common_dtype(columns), []
    for column, fill in kept:
        column.learned({"float32": "float32", "float64": "float64"}.get(str(getattr(step, "_fit_dtype", None))))
        fill = float(numpy.float32(fill)) if dtype == "float32" and not isinstance(fill, str) else fill
        produced.append(replace(column, imputed=column.imputed or (step.missing_values, fill), dtype=dtype))
    flagged = [columns[index] for index in step.indicator_.features_] if step.add_indicator else []
    if flagged:
        flags = graph.equals(graph.matrix(flagged), [step.missing_values] * len(flagged))
        produced += graph.columns(graph.cast(flags), len(flagged), dtype=dtype)
    return produced


def _scaler(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    if hasattr(step, "min_"):
        steps = [("Mul", step.scale_), ("Add", step.min_)]
    elif step.scale_ is not None and any(column.is_sparse for column in columns):
        steps = [("Mul", 1 / step.scale_)]
    else:
        center = step.mean_ if getattr(step, "with_mean", False) else getattr(step, "center_", None)
        steps = [("Sub", center), ("Div", step.scale_)]
    if getattr(step, "clip", False):
        steps += zip(("Max", "Min"), getattr(step, "feature_range", (-1, 1)), strict=True)
    operations = [Operation(operator, values) for operator, values in steps if values is not None]
    if _rounds_statistics(step, operations):
        operations = [replace(operation, is_rounded=True) for operation in operations]
    _note_statistics(step, columns)
    scaled = _affine(graph, columns, operations)
    for column in scaled:
        column.mark([-2, -1, 0, 0.5, 1, 2])
    return scaled


def _rounds_statistics(step: Any, operations: list[Operation]) -> bool:
    """Returns whether a scaler rounds its statistics for float32 input, which depends on the version of scikit-learn."""
    probe = numpy.random.default_rng(0).normal(size=(20, step.n_features_in_)).astype("float32")
    expected = numpy.asarray(step.transform(probe))
    for operation in operations:
        probe = operation.apply(probe)
    return not numpy.array_equal(probe, expected, equal_nan=True)


def _note_statistics(step: Any, columns: list[Column]) -> None:
    """Records what the statistics of a scaler reveal about the types of its columns."""
    zeros = numpy.zeros(len(columns))
    center, spread = (getattr(step, name, None) for name in ("mean_" if hasattr(step, "mean_") else "center_", "scale_"))
    if hasattr(step, "min_"):
        center, spread = (step.data_min_ + step.data_max_) / 2, step.data_range_ / 4
    elif hasattr(step, "max_abs_"):
        center, spread = step.max_abs_, None
    # A StandardScaler sums in double precision, whatever it gets.
    dtype = None if hasattr(step, "mean_") else numpy.asarray(spread if center is None else center).dtype.name
    center, spread = (zeros if values is None else values for values in (center, spread))
    for column, low, high in zip(columns, center - spread, center + spread, strict=True):
        column.learned(dtype, [low, high])
        if column.feature is not None:
            column.feature.scaler = column.feature.scaler or id(step)


def _affine(graph: Graph, columns: list[Column], operations: list[Operation]) -> list[Column]:
    """Applies elementwise operations in the precision of the original, and keeps track of how to undo them."""
    tensor, dtype = graph.matrix(columns), "float32" if is_single(columns) else "float64"
    scale, offset = numpy.array([(column.scale, column.offset) for column in columns]).T
    for operation in operations:
        operator, values = operation.operator, numpy.asarray(operation.operand, "float64")
        tensor = graph.add(operator, tensor, graph.real(values.astype(dtype) if operation.is_rounded else values))
        tensor = graph.rounded(tensor) if dtype == "float32" else tensor
        offset = offset + {"Sub": 1, "Add": -1}.get(operator, 0) * scale * values
        scale = scale * numpy.float_power(values, {"Div": 1, "Mul": -1}.get(operator, 0))
    produced = []
    for old, new in zip(columns, graph.columns(tensor, len(columns)), strict=True):
        own = [replace(step, operand=numpy.broadcast_to(step.operand, len(columns))[new.index]) for step in operations]
        moved = replace(old, tensor=tensor, index=new.index, imputed=None, dtype=dtype, operations=(*old.operations, *own))
        produced.append(replace(moved, scale=scale[new.index], offset=offset[new.index]))
    return produced


def _power(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    columns = numeric.power(graph, step, columns)
    return _scaler(graph, step._scaler, columns) if step.standardize else columns


def _function(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    name = getattr(getattr(step.func, "func", step.func), "__name__", "")
    if step.func is None or name == "check_array":
        return columns
    operator = {numpy.log: "Log", numpy.log1p: "Log", numpy.sqrt: "Sqrt"}.get(step.func)
    if operator is None:
        raise ConversionError(f"a FunctionTransformer calls the Python function '{name}'")
    shifted = graph.add("Add", graph.matrix(columns), graph.real(step.func is numpy.log1p))
    return graph.results(graph.add(operator, shifted), len(columns), columns)


def _encoder(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Tabulates an encoder by running it on every category, which covers dropped, infrequent and missing ones."""
    step = copy.copy(step)
    step._sklearn_output_config = {"transform": "default"}
    is_one_hot = type(step).__name__ == "OneHotEncoder"
    is_sparse = is_one_hot and getattr(step, "sparse_output", getattr(step, "sparse", False))
    step.sparse_output = True
    produced: list[Column] = []
    for position, (column, categories) in enumerate(zip(columns, step.categories_, strict=True)):
        known = _known_values(column, categories)
        values = categories.tolist() if categories.dtype.kind != "M" else categories.astype("int64").tolist()
        if getattr(step, "handle_unknown", None) != "error":
            values.append(UNKNOWN_STRING if is_word(values[0]) else UNKNOWN_NUMBER)
        encoded = step.transform(_varied(step, position, values))
        width = step._n_features_outs[position] if is_one_hot else encoded.shape[1] // len(columns)
        table = encoded[:, len(produced) : len(produced) + width]
        index = category_index(graph, column, known)
        # If the original rejects unknown categories, the table has no row for them, and the error shows the node's name.
        name = f"unknown category in column {column.feature.name if column.feature else position} "
        if is_one_hot:
            hot = numpy.arange(1, width + 1)
            tensor = graph.cast(graph.add("Equal", graph.add("Gather", (table @ hot).astype("int64"), index, name=name), hot))
        else:
            tensor = graph.add("Flatten", graph.add("Gather", graph.real(table), index, name=name))
        produced += graph.columns(tensor, width, is_sparse=is_sparse, dtype="float32" if table.dtype == "float32" else None)
    return produced


def _known_values(column: Column, categories: Any) -> list[Any]:
    """Returns the categories of an encoder as the graph gets them, and records what they reveal about the column's type."""
    if categories.dtype.kind != "M":
        column.learned("float32" if categories.dtype == "float32" else None)
        return list(categories.tolist())
    if column.feature is not None:
        column.feature.date_unit = numpy.datetime_data(categories.dtype)[0]
    return list(numpy.where(numpy.isnat(categories), numpy.nan, categories.astype("float64")).tolist())


def _varied(encoder: Any, position: int, values: list[Any]) -> Any:
    """Returns input rows with `values` in one column, and the first category in the others."""
    cells = [numpy.repeat(categories[:1], len(values)) for categories in encoder.categories_]
    dtype = cells[position].dtype
    cells[position] = numpy.array(values, dtype if dtype.kind in "fM" else None if dtype.kind in "biu" else object)
    if not hasattr(encoder, "feature_names_in_"):
        return numpy.column_stack(cells)
    import pandas

    series: list[Any] = [pandas.Series(column, dtype=column.dtype) for column in cells]
    return pandas.DataFrame(dict(zip(encoder.feature_names_in_, series, strict=True)))


# The transformers that are converted without skl2onnx, besides feature selectors.
TRANSFORMERS = {
    "Binarizer": numeric.binarize,
    "KBinsDiscretizer": numeric.discretize,
    "KNNImputer": numeric.impute_from_neighbours,
    "PolynomialFeatures": numeric.polynomial,
    "PowerTransformer": _power,
    "QuantileTransformer": numeric.quantiles,
    "Pipeline": _pipeline,
    "SimpleImputer": _imputer,
    "FunctionTransformer": _function,
    "TfidfTransformer": vectorizers.weigh,
    **dict.fromkeys(("ColumnTransformer", "FeatureUnion"), _union),
    **dict.fromkeys(("CountVectorizer", "TfidfVectorizer"), vectorizers.convert),
    **dict.fromkeys(("OneHotEncoder", "OrdinalEncoder", "TargetEncoder"), _encoder),
    **dict.fromkeys(("StandardScaler", "RobustScaler", "MinMaxScaler", "MaxAbsScaler"), _scaler),
}
