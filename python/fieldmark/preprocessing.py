"""Converts the transformers of a pipeline.

Column selection, imputers, scalers and encoders are converted here, with scikit-learn's operations in scikit-learn's order: a
difference in the last bit sends a row down the other branch of a tree. Text goes to `vectorizers`, and the rest to skl2onnx.
"""

import copy
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy

from fieldmark import vectorizers
from fieldmark.graphs import OPSETS, Column, ConversionError, Graph, is_missing, spelled

UNKNOWN_STRING = "(an unknown category)"
UNKNOWN_NUMBER = 987654
# What `pandas.read_csv` reads as a missing value by default, besides an empty cell.
_MISSING_STRINGS = (
    *("#N/A", "#N/A N/A", "#NA", "-1.#IND", "-1.#QNAN", "-NaN", "-nan", "1.#IND", "1.#QNAN"),
    *("<NA>", "N/A", "NA", "NULL", "NaN", "None", "n/a", "nan", "null"),
)
# Converters that replace skl2onnx's own inside its meta-estimators, by class.
NESTED: dict[type, Any] = {}


def transform(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Returns the columns that a transformer produces."""
    if step is None or isinstance(step, str):
        return [] if step == "drop" else columns
    # The samplers of imbalanced-learn apply only during training.
    if hasattr(step, "fit_resample") and not hasattr(step, "transform"):
        return columns
    if hasattr(step, "get_support"):
        return [columns[index] for index in step.get_support(indices=True)]
    return _TRANSFORMERS.get(type(step).__name__, _other)(graph, step, columns)


def category_index(graph: Graph, column: Column, categories: Sequence[Any]) -> str:
    """Returns the index of each row's category, or `len(categories)` if it is unknown, with the shape [rows, 1]."""
    missing, fill = column.imputed or (numpy.nan, None)
    present = [value for value in categories if not is_missing(value)]
    # A numeric column whose missing values became a string such as "missing" is still numeric.
    is_string = any(isinstance(value, str) and value != fill for value in present)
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
    try:
        inputs = [("X", kind([None, len(columns)]))]
        settings = {"options": {id(step): options} if options else None, "target_opset": OPSETS}
        model = convert_sklearn(
            step, "step", inputs, custom_conversion_functions={} if type(step) in NESTED else NESTED, **settings
        )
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
    members = getattr(step, "estimators_", [])
    for member in members.ravel() if isinstance(members, numpy.ndarray) else members:
        if hasattr(member, "tree_") and member.n_features_in_ == len(columns):
            for index, threshold in zip(member.tree_.feature, member.tree_.threshold, strict=True):
                if index >= 0:
                    columns[index].mark([threshold])


def _other(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    *_, (tensor, _, shape) = delegate(graph, step, columns).values()
    width = shape[0] if shape and shape[0] else len(step.get_feature_names_out())
    return graph.columns(graph.cast(tensor), width)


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
        produced += _affine(graph, result, [("Mul", weight)]) if result and weight is not None else result
    is_sparse = getattr(step, "sparse_output_", any(column.is_sparse for column in produced))
    return [replace(column, is_sparse=is_sparse) for column in produced]


def _imputer(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    # A column without a statistic was empty during training, and is dropped.
    kept = [(column, fill) for column, fill in zip(columns, step.statistics_, strict=True) if not is_missing(fill)]
    produced = [replace(column, imputed=column.imputed or (step.missing_values, fill)) for column, fill in kept]
    flagged = [columns[index] for index in step.indicator_.features_] if step.add_indicator else []
    if flagged:
        flags = graph.equals(graph.matrix(flagged), [step.missing_values] * len(flagged))
        produced += graph.columns(graph.cast(flags), len(flagged))
    return produced


def _scaler(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    if hasattr(step, "min_"):
        operations = [("Mul", step.scale_), ("Add", step.min_)]
    else:
        center = step.mean_ if getattr(step, "with_mean", False) else getattr(step, "center_", None)
        operations = [("Sub", center), ("Div", step.scale_)]
    if getattr(step, "clip", False):
        operations += zip(("Max", "Min"), getattr(step, "feature_range", (-1, 1)), strict=True)
    scaled = _affine(graph, columns, [(operator, values) for operator, values in operations if values is not None])
    for column in scaled:
        column.mark([-2, -1, 0, 0.5, 1, 2])
    return scaled


def _affine(graph: Graph, columns: list[Column], operations: list[tuple[str, Any]]) -> list[Column]:
    """Applies elementwise operations, and keeps track of how to undo them."""
    tensor = graph.matrix(columns)
    scale, offset = numpy.array([(column.scale, column.offset) for column in columns]).T
    for operator, values in operations:
        tensor = graph.add(operator, tensor, graph.real(values))
        offset = offset + {"Sub": 1, "Add": -1}.get(operator, 0) * scale * values
        scale = scale * numpy.float_power(values, {"Div": 1, "Mul": -1}.get(operator, 0))
    return [
        replace(old, tensor=tensor, index=new.index, scale=scale[new.index], offset=offset[new.index], imputed=None)
        for old, new in zip(columns, graph.columns(tensor, len(columns)), strict=True)
    ]


def _function(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    name = getattr(getattr(step.func, "func", step.func), "__name__", "")
    if step.func is None or name == "check_array":
        return columns
    operator = {numpy.log: "Log", numpy.log1p: "Log", numpy.sqrt: "Sqrt"}.get(step.func)
    if operator is None:
        raise ConversionError(f"a FunctionTransformer calls the Python function '{name}'")
    shifted = graph.add("Add", graph.matrix(columns), graph.real(step.func is numpy.log1p))
    return graph.columns(graph.add(operator, shifted), len(columns))


def _encoder(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Tabulates an encoder by running it on every category, which covers dropped, infrequent and missing ones."""
    step = copy.copy(step)
    step._sklearn_output_config = {"transform": "default"}
    is_one_hot = type(step).__name__ == "OneHotEncoder"
    is_sparse = is_one_hot and getattr(step, "sparse_output", getattr(step, "sparse", False))
    step.sparse_output = True
    produced: list[Column] = []
    for position, (column, categories) in enumerate(zip(columns, step.categories_, strict=True)):
        values = categories.tolist()
        if getattr(step, "handle_unknown", None) != "error":
            values.append(UNKNOWN_STRING if isinstance(values[0], str) else UNKNOWN_NUMBER)
        encoded = step.transform(_varied(step, position, values))
        width = step._n_features_outs[position] if is_one_hot else encoded.shape[1] // len(columns)
        table = encoded[:, len(produced) : len(produced) + width]
        index = category_index(graph, column, categories.tolist())
        # If the original rejects unknown categories, the table has no row for them, and the error shows the node's name.
        name = f"unknown category in column {column.feature.name if column.feature else position} "
        if is_one_hot:
            hot = numpy.arange(1, width + 1)
            tensor = graph.cast(graph.add("Equal", graph.add("Gather", (table @ hot).astype("int64"), index, name=name), hot))
        else:
            tensor = graph.add("Flatten", graph.add("Gather", graph.real(table), index, name=name))
        produced += graph.columns(tensor, width, is_sparse=is_sparse)
    return produced


def _varied(encoder: Any, position: int, values: list[Any]) -> Any:
    """Returns input rows with `values` in one column, and the first category in the others."""
    cells = [numpy.repeat(categories[:1], len(values)) for categories in encoder.categories_]
    cells[position] = numpy.array(values, None if cells[position].dtype.kind in "biuf" else object)
    if not hasattr(encoder, "feature_names_in_"):
        return numpy.column_stack(cells)
    import pandas

    series: list[Any] = [pandas.Series(column, dtype=column.dtype) for column in cells]
    return pandas.DataFrame(dict(zip(encoder.feature_names_in_, series, strict=True)))


_TRANSFORMERS = {
    "Pipeline": _pipeline,
    "SimpleImputer": _imputer,
    "FunctionTransformer": _function,
    "TfidfTransformer": vectorizers.weigh,
    **dict.fromkeys(("ColumnTransformer", "FeatureUnion"), _union),
    **dict.fromkeys(("CountVectorizer", "TfidfVectorizer"), vectorizers.convert),
    **dict.fromkeys(("OneHotEncoder", "OrdinalEncoder", "TargetEncoder"), _encoder),
    **dict.fromkeys(("StandardScaler", "RobustScaler", "MinMaxScaler", "MaxAbsScaler"), _scaler),
}
