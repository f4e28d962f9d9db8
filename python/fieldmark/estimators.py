"""Converts scikit-learn, XGBoost and LightGBM estimators to ONNX."""

import copy
import sys
from importlib import import_module
from typing import Any

from fieldmark.program import FieldmarkError


def as_fitted(model: Any, sample: Any) -> Any:
    """Returns the sample with the columns that the model was fitted on, in the same order."""
    import numpy

    names = getattr(model, "feature_names_in_", None)
    if names is None:
        return sample if hasattr(sample, "columns") else numpy.asarray(sample)
    if not hasattr(sample, "columns"):
        import pandas

        return pandas.DataFrame(numpy.asarray(sample), columns=names).infer_objects()
    # LightGBM writes names without spaces.
    known = {str(name).replace(" ", "_"): name for name in sample.columns} | {name: name for name in sample.columns}
    if lacking := [str(name) for name in names if name not in known]:
        raise FieldmarkError(f"sample= is missing columns that the model was fitted on: {', '.join(lacking)}", "usage")
    return sample[[known[name] for name in names]]


def in_onnx(model: Any, rows: Any, precision: str) -> bytes:
    """Converts an estimator to a serialised ONNX graph that accepts inputs like `rows`.

    `precision` is `single`, `double` or `mixed`. With `mixed`, the last step of a pipeline uses single precision, which is
    the only precision that trees support.
    """
    _register()
    from skl2onnx import convert_sklearn
    from skl2onnx.common import data_types
    from sklearn.impute import SimpleImputer

    model, parts = _convertible(model, precision)
    kinds = {type(part).__name__ for part in parts}
    number = data_types.FloatTensorType if precision == "single" else data_types.DoubleTensorType
    words = _columns_of_words(rows, parts)
    if "ColumnTransformer" in kinds or words and "Pipeline" in kinds:
        types = [data_types.StringTensorType if name in words else number for name in rows.columns]
        inputs = [(str(name), kind([None, 1])) for name, kind in zip(rows.columns, types, strict=True)]
    else:
        # One input for all columns, where a category is its number.
        are_texts = not hasattr(rows, "columns") and rows.dtype.kind in "OUT"
        width = 1 if rows.ndim == 1 else rows.shape[1]
        inputs = [("X", (data_types.StringTensorType if are_texts else number)([None, width]))]
    graph = convert_sklearn(
        model,
        initial_types=inputs,
        # Probabilities as one array instead of a dictionary for each row.
        options={"zipmap": False} if hasattr(model, "predict_proba") else None,
        target_opset={"": 18, "ai.onnx.ml": 3},
        custom_conversion_functions={SimpleImputer: _impute},
    )
    return bytes(graph.SerializeToString())


def _columns_of_words(rows: Any, parts: list[Any]) -> set[Any]:
    """Returns a DataFrame's string columns, and the columns that share a transformer with one."""
    words = {name for name in getattr(rows, "columns", []) if rows[name].dtype.kind not in "biuf"}
    for part in parts:
        for places in getattr(part, "_transformer_to_input_indices", {}).values():
            together = {rows.columns[place] for place in places}
            words |= together if together & words else set()
    return words


def _convertible(model: Any, precision: str) -> tuple[Any, list[Any]]:
    """Returns a copy of an estimator, patched to work around converter failures, and its components."""
    import numpy
    from skl2onnx.sklapi import CastTransformer

    copies: dict[int, Any] = {}
    copied = copy.deepcopy(model, copies)
    parts = list(copies.values())
    for part in parts:
        kind = type(part).__name__
        if kind == "Booster" and hasattr(part, "feature_names"):
            # The converter of XGBoost knows columns by their numbers alone.
            part.feature_names = None
        elif kind == "SimpleImputer" and getattr(part, "statistics_", numpy.zeros(0)).dtype == object:
            part.missing_values = ""
            part.statistics_ = numpy.concatenate([_as_words([value]) for value in part.statistics_])
        elif kind == "Pipeline" and precision == "mixed" and hasattr(part.steps[-1][1], "predict"):
            part.steps.insert(-1, ("single", CastTransformer()))
        elif any(words.dtype == object for words in getattr(part, "categories_", [])):
            part.categories_ = [_as_words(words) for words in part.categories_]
    return copied, parts


def _as_words(values: Any) -> Any:
    """Returns categories as the model receives them: "" for a missing value, and the shortest form if all are numeric."""
    import numpy

    words = ["" if value is None or value != value else str(value) for value in values]
    try:
        words = [word and repr(float(value)).removesuffix(".0") for word, value in zip(words, values, strict=True)]
    except ValueError:
        pass
    return numpy.array(words, dtype=object)


def _register() -> None:
    """Registers the XGBoost and LightGBM converters with skl2onnx, if those libraries are imported."""
    try:
        from skl2onnx import update_registered_converter
        from skl2onnx.common import shape_calculator
    except ImportError as missing:
        raise FieldmarkError("converting scikit-learn models to ONNX requires `pip install skl2onnx`") from missing
    for library, module, names in (
        ("xgboost", "XGBoost", ("XGBClassifier", "XGBRFClassifier", "XGBRegressor", "XGBRFRegressor")),
        ("lightgbm", "LightGbm", ("LGBMClassifier", "LGBMRegressor")),
    ):
        if library not in sys.modules:
            continue
        try:
            converters = import_module(f"onnxmltools.convert.{library}.operator_converters.{module}")
        except ImportError as missing:
            raise FieldmarkError(f"converting {library} models to ONNX requires `pip install onnxmltools`") from missing
        for name in names:
            is_classifier = name.endswith("Classifier")
            update_registered_converter(
                getattr(sys.modules[library], name),
                f"{module}{name}",
                shape_calculator.calculate_linear_classifier_output_shapes
                if is_classifier
                else shape_calculator.calculate_linear_regressor_output_shapes,
                getattr(converters, f"convert_{library}"),
                options={"nocl": [True, False], "zipmap": [True, False, "columns"]} if is_classifier else {"split": None},
            )


def _impute(scope: Any, operator: Any, container: Any) -> None:
    """Imputes missing double-precision values, for which ONNX Runtime has no operator."""
    from skl2onnx.common.data_types import DoubleTensorType
    from skl2onnx.operator_converters.common import concatenate_variables
    from skl2onnx.operator_converters.imputer_op import convert_sklearn_imputer
    from skl2onnx.proto import onnx_proto

    if not isinstance(operator.inputs[0].type, DoubleTensorType):
        convert_sklearn_imputer(scope, operator, container)
        return
    rows = concatenate_variables(scope, operator.inputs, container)
    gaps, fillers = scope.get_unique_variable_name("gaps"), scope.get_unique_variable_name("fillers")
    values = operator.raw_operator.statistics_.astype(float)
    container.add_initializer(fillers, onnx_proto.TensorProto.DOUBLE, [1, len(values)], values)
    container.add_node("IsNaN", [rows], [gaps], op_version=13)
    container.add_node("Where", [gaps, fillers, rows], [operator.outputs[0].full_name], op_version=16)
