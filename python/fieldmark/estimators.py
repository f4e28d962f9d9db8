"""Converts scikit-learn, XGBoost and LightGBM estimators to ONNX.

`fieldmark.publish` calls this in the user's process. The command embeds it and the modules that it imports, and runs them in
the sandbox (`node/models/package/src/saved.rs`), so they import nothing else from this package.
"""

import json
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

import numpy
import onnx

from fieldmark import dtypes, multilabel, parity, predictors, targets, trees, vectorizers
from fieldmark.graphs import (
    Column,
    ConversionError,
    Feature,
    Graph,
    MissingSchemaError,
    converting,
    group_inputs,
    spelled,
    summary,
)
from fieldmark.predictors import Classifier, class_names
from fieldmark.preprocessing import TRANSFORMERS, delegate, transform

# Runs a serialised graph on tensors, and returns its outputs in order.
Runner: TypeAlias = Callable[[bytes, dict[str, Any]], list[Any]]

# The metadata from which `fieldmark import` writes the manifest.
_DESCRIPTION_KEY = "fieldmark.conversion"
# A manifest has a size limit. Categories that it lists only to report unknown ones are omitted beyond this.
_CATEGORY_BYTES_MAX = 100_000
_SAMPLE_ROWS_MAX = 1000
STORES_ROWS = "the model stores rows of its training data, which anyone who has the package can read"


@dataclass
class _Converted:
    """A graph that has not been compared with its original yet."""

    graph: Graph
    features: list[Feature]
    outputs: dict[str, Any]
    description: dict[str, Any]
    classifier: Classifier | None = None
    is_multi_label: bool = False
    # Returns the original's probabilities or decision values.
    scores: Callable[[Any], Any] | None = None


def convert(
    model: Any, run: Runner, sample: Any = None, stated: dict[str, list[Any]] | None = None, types: dict[str, str] | None = None
) -> bytes:
    """Returns an ONNX model that predicts as `model` does, on generated rows and on those of `sample`.

    `stated` has the names and categories of the columns, for a model that does not record them, and `types` the types of some.
    """
    model = _adapted(model)
    _check_convertible(model, types or {})
    if sample is not None:
        sample = getattr(sample, "iloc", sample)[:: -(-len(sample) // _SAMPLE_ROWS_MAX)]
    if hasattr(sample, "columns"):
        stated = {str(name): list(getattr(sample[name].dtype, "categories", [])) for name in sample.columns}
    errors: list[Exception] = []
    steps: list[Any] = []
    # Only real rows can show that single precision is enough.
    for precision in ("double", "mixed", "single") if sample is None else ("single", "double", "mixed"):
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                converted = _typed(model, precision, partial(_features, model, stated or {}, types or {}, sample))
                steps = converted.graph.delegated
                return _compared(model, converted, run, sample)
        except (MissingSchemaError, MemoryError, ImportError):
            raise
        except Exception as error:  # ONNX Runtime has many types of its own.
            errors.append(error)
    raise _refusal(model, errors, steps, run) from errors[0]


def registry() -> set[str]:
    """Returns the names of the classes that have a converter, here or in skl2onnx. Subclasses and selectors work too."""
    from skl2onnx._supported_operators import sklearn_operator_name_map

    delegated = {kind.__name__ for kind in sklearn_operator_name_map if kind and kind.__module__.startswith("sklearn.")}
    tables = (TRANSFORMERS, trees.ENSEMBLES, predictors.WRAPPERS, predictors.CLASSIFIERS, predictors.REGRESSORS)
    return delegated.union(*tables, multilabel.WRAPPERS)


def column_names(model: Any) -> list[str] | None:
    """Returns the names of the columns that a model was fitted on, if it records them."""
    model = _adapted(model)
    names = getattr(model, "feature_names_in_", getattr(model, "feature_name_", None))
    # LightGBM invents names for the columns of an array.
    if names is None or all(name == f"Column_{index}" for index, name in enumerate(names)):
        return None
    return [str(name) for name in names]


def stores_rows(model: Any) -> bool:
    """Returns whether any part of a model keeps training rows, as SVMs, nearest neighbours and Gaussian processes do."""
    if isinstance(model, dict):
        return stores_rows([*model.values()])
    if isinstance(model, list | tuple) or isinstance(model, numpy.ndarray) and model.dtype == object and model.ndim:
        return any(stores_rows(part) for part in model)
    if not hasattr(model, "get_params") and not hasattr(model, "calibrators") or isinstance(model, type):
        return False
    if steps := getattr(model, "__dict__", {}).get("steps"):
        return stores_rows([step for _, step in steps[:-1] if not _is_only_trained(step)] + [steps[-1][1]])
    if _is_only_trained(model) and not hasattr(model, "predict"):
        return False
    parts = getattr(model, "__dict__", {})
    return any(name in parts for name in ("support_vectors_", "_fit_X", "X_fit_", "X_train_")) or stores_rows(parts)


def _is_only_trained(step: Any) -> bool:
    """Returns whether a step is a feature selector or a sampler such as SMOTE, whose inner models are not converted."""
    return hasattr(step, "get_support") or hasattr(step, "fit_resample") and not hasattr(step, "transform")


def _adapted(model: Any) -> Any:
    is_native = type(model).__name__ == "Booster" and not isinstance(model, trees.Booster)
    return trees.Booster(model) if is_native else getattr(model, "best_estimator_", model)


def _check_convertible(model: Any, types: dict[str, str]) -> None:
    final = targets.last_estimator(model)
    if type(final).__module__.partition(".")[0] in targets.SURVIVAL_LIBRARIES:
        raise ConversionError(targets.SURVIVAL)
    if not hasattr(model, "predict") and not hasattr(model, "transform"):
        raise ConversionError(f"an object of type {type(model).__name__} has neither `predict` nor `transform`")
    attributes = getattr(final, "__dict__", ["_"])
    if hasattr(final, "predict") and not any(name.endswith("_") or name == "_Booster" for name in attributes):
        raise ConversionError(f"its {type(final).__name__} has not been fitted")
    for name, dtype in types.items():
        if not dtypes.is_known(dtype):
            known = "float32, float64, int64, bool, date or datetime64[UNIT]"
            raise MissingSchemaError(f"the type '{dtype}' of column '{name}' is unknown, and must be {known}")


def _refusal(model: Any, errors: list[Exception], steps: list[Any], run: Runner) -> ConversionError:
    """Returns the error that names the step that failed. `steps` are those that skl2onnx has converted."""
    cause = next((error for error in errors if isinstance(error, ConversionError)), errors[0])
    if isinstance(cause, ConversionError) and not isinstance(cause, parity.DifferenceError):
        return ConversionError(str(cause).strip().partition("\n")[0])
    for step in {type(step): step for step in steps if type(step) is not type(model)}.values():
        try:
            convert(step, run)
        except ConversionError as error:
            return error
    name = type(targets.last_estimator(model)).__name__
    if isinstance(cause, parity.DifferenceError):
        return ConversionError(f"after converting its {name}, {cause}")
    return ConversionError(f"the converter does not support this {name} ({summary(cause)})")


def _features(model: Any, stated: dict[str, list[Any]], types: dict[str, str], sample: Any) -> list[Feature]:
    # Vectorizers, which take one text, do not count their inputs.
    count = getattr(model, "n_features_in_", 1)
    names: list[Any] = column_names(model) or list(stated) or [None] * count
    if len(names) != count:
        raise MissingSchemaError(f"it takes {count} columns, but {len(names)} were named")
    # LightGBM replaces the spaces in names.
    spellings = {name.replace(" ", "_"): name for name in stated if hasattr(model, "booster_")}
    names = [name if name in stated or getattr(model, "is_xgboost", False) else spellings.get(name, name) for name in names]
    # Other steps or members may read the strings of the same column.
    is_coded = not hasattr(model, "steps") and not hasattr(model, "named_estimators_")
    features = [Feature(name, stated.get(name, []), is_coded=is_coded) for name in names]
    if sample is None:
        dtypes.state(features, [types.get(name) for name in names])
    else:
        dtypes.state(
            features, [str(dtype) for dtype in (sample.dtypes if hasattr(sample, "columns") else [sample.dtype] * count)]
        )
    return features


def _typed(model: Any, precision: str, new_features: Callable[[], list[Feature]]) -> _Converted:
    """Converts a model, and does so again if that shows that it was fitted on float32 columns."""
    converted = _build(model, Graph(precision), new_features())
    if indices := dtypes.fitted_in_single(converted.features):
        features = new_features()
        for index in indices:
            features[index].dtype = "float32"
        converted = _build(model, Graph(precision), features)
    features, notes = converted.features, converted.graph.notes
    dtypes.find_dates(features)
    if precision == "single" and any(feature.date_unit for feature in features):
        raise parity.DifferenceError("single precision cannot hold its dates")
    if single := [feature for feature in features if feature.dtype == "float32" and feature.is_string is False and indices]:
        notes.append(f"float32, as in training: {_listed([feature.name or 'all columns' for feature in single])}")
    if dates := [f"{feature.name} (datetime64[{feature.date_unit}])" for feature in features if feature.date_unit]:
        notes.append(f"dates: {_listed(dates)}")
    return converted


def _listed(names: list[str]) -> str:
    names = list(dict.fromkeys(names))
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")


def _build(model: Any, graph: Graph, features: list[Feature]) -> _Converted:
    columns, final = [Column(feature) for feature in features], targets.last_estimator(model)
    if count := multilabel.label_count(final):
        tensor, is_probability = multilabel.convert(graph, *predictors.final_step(graph, model, columns))
        scores = partial(multilabel.probabilities, model, final) if is_probability else None
        return _Converted(graph, features, *_multi_label_outputs(graph, tensor, count), is_multi_label=True, scores=scores)
    if not predictors.is_classifier(model):
        return _Converted(graph, features, *_other_outputs(graph, model, columns))
    classifier = predictors.classifier(graph, model, columns)
    converted = _Converted(graph, features, *_class_outputs(graph, classifier, predictors.classes_of(model)), classifier)
    if classifier.scores is not None:
        converted.scores = model.predict_proba if classifier.is_probability else model.decision_function
    return converted


def _compared(model: Any, converted: _Converted, run: Runner, sample: Any) -> bytes:
    """Finishes a graph, and compares it with the original."""
    graph, features, outputs, description = converted.graph, converted.features, converted.outputs, converted.description
    for vectorizer in graph.vectorizers:
        vectorizers.check(vectorizer, run)
    parts = model.get_params().values() if hasattr(model, "get_params") else []
    inputs = group_inputs(features, any(type(part).__name__ == "ColumnTransformer" for part in [model, *parts]), set(outputs))
    generated = parity.generate(model, features, converted.scores)
    batches = [(parity.as_input(features, generated), generated)]
    if sample is not None:
        batches.append(parity.from_sample(features, sample))
    if description["roles"] == {"variable": "value"}:
        width = numpy.size(model.predict(batches[0][0])) // len(generated)
        outputs["variable"] = (graph.add("Reshape", outputs["variable"][0], [-1, width]), graph.dtype, [width])
    if converted.classifier is None and not converted.is_multi_label and (name := targets.unscored_output(model)):
        outputs = dict(zip([name, *list(outputs)[1:]], outputs.values(), strict=True))
        description = {"roles": dict.fromkeys(outputs, "unscored")}
    finished = graph.finish(inputs, outputs)
    if stores_rows(model):
        graph.notes.append(STORES_ROWS)
        description |= {"stores_rows": True}
    description |= {"inputs": _describe_inputs(inputs), "notes": list(dict.fromkeys(graph.notes))}
    onnx.helper.set_model_props(finished, {_DESCRIPTION_KEY: json.dumps(description)})
    serialised = bytes(finished.SerializeToString())
    for original, rows in batches:
        if graph.ties:
            ties = graph.finish(inputs, {"_ties": (graph.join(graph.ties), graph.dtype, [None])}).SerializeToString()
            is_decided = ~run(ties, parity.as_tensors(inputs, features, rows, graph.dtype))[0].any(axis=1)
            original, rows = original[is_decided], rows[is_decided]
        if len(rows):
            _check(model, converted, original, run(serialised, parity.as_tensors(inputs, features, rows, graph.dtype)))
    return serialised


def _check(model: Any, converted: _Converted, rows: Any, found: list[Any]) -> None:
    """Raises an error unless the outputs are the original's for these rows."""
    features, classifier, scores = converted.features, converted.classifier, converted.scores
    is_single = converted.graph.has_lowered_thresholds or any(feature.dtype == "float32" for feature in features)
    # A graph in single precision is only a smaller alternative, and has to be as good as the others.
    is_single &= converted.graph.precision != "single"
    check_numbers = partial(parity.check_numbers, is_single=is_single)
    predictions = (model.predict if hasattr(model, "predict") else model.transform)(rows)
    if converted.is_multi_label:
        is_tied = numpy.zeros(found[0].shape, bool)
        if scores is not None:
            expected = scores(rows)
            is_tied = numpy.abs(expected - 0.5) <= 2 * check_numbers("probabilities", expected, found[0]) + 1e-7
        for labels, own, ties in zip(multilabel.applies(predictions).T, (found[0] >= 0.5).T, is_tied.T, strict=True):
            parity.check_classes(class_names(labels), class_names(own), ties)
    elif classifier is None:
        check_numbers("predictions", predictions, found[0])
    else:
        is_tied = numpy.zeros(len(rows), bool)
        if scores is not None:
            expected = scores(rows)
            is_tied = parity.ties(expected, check_numbers(list(converted.outputs)[1], expected, found[1]), classifier.threshold)
        # Many texts have no word of a small vocabulary, and a model with balanced classes is undecided on all of them.
        compared = ~is_tied if any(feature.vocabulary for feature in features) else numpy.ones(len(rows), bool)
        predicted, own = (numpy.array(class_names(labels))[compared].tolist() for labels in (predictions, found[0]))
        parity.check_classes(predicted, own, is_tied[compared])


def _multi_label_outputs(graph: Graph, tensor: str, count: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the output of a multi-label classifier and its description. No library records the names of the labels."""
    labels = [f"label_{index}" for index in range(count)]
    graph.notes.append(f"multi-label: {count} labels in the order of training, which `import --labels` names")
    description = {"labels": labels, "roles": {"probabilities": "independent-probabilities"}}
    return {"probabilities": (tensor, graph.dtype, [count])}, description


def _class_outputs(graph: Graph, classifier: Classifier, classes: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the outputs of a classifier and their description."""
    description: dict[str, Any] = {"labels": class_names(classes), "roles": {"label": "class"}}
    if classifier.threshold is not None and classifier.is_probability and 0 < classifier.threshold[1] < 1:
        description["threshold"] = classifier.threshold
    outputs: dict[str, Any] = {"label": (classifier.predicted(graph, classes), classes.dtype.name, [])}
    if classifier.scores is not None:
        name, role = ("probabilities",) * 2 if classifier.is_probability else ("scores", "decision-values")
        outputs[name], description["roles"][name] = (classifier.scores, graph.dtype, [len(classes)]), role
    return outputs, description


def _other_outputs(graph: Graph, model: Any, columns: list[Column]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the outputs of a regressor, a transformer, a clustering or an outlier detector, and their description."""
    if not hasattr(model, "predict"):
        columns = transform(graph, model, columns)
        return {"variable": (graph.matrix(columns), graph.dtype, [len(columns)])}, {"roles": {"variable": "embedding"}}
    if targets.unscored_output(model) not in ("inlier", "cluster"):
        return {"variable": (predictors.values(graph, model, columns), graph.dtype, [None])}, {"roles": {"variable": "value"}}
    model, columns = predictors.final_step(graph, model, columns)
    with converting(model):
        if type(model).__name__ == "IsolationForest":
            scores = trees.isolation_scores(graph, model, columns)
            label = graph.add("Where", graph.add("Less", scores, graph.real(0)), -1, 1)
            outputs = {"label": (label, "int64", [1]), "scores": (scores, graph.dtype, [1])}
        else:
            outputs = delegate(graph, model, columns)
    return outputs, {"roles": dict.fromkeys(outputs, "unscored")}


def _describe_inputs(inputs: dict[str, list[Feature]]) -> dict[str, Any]:
    described, size = {}, 0
    for name, features in inputs.items():
        categories, example = {}, {}
        for index, feature in enumerate(features):
            values = [spelled(value) for value in feature.categories]
            is_coded = feature.is_native and feature.is_coded
            if is_coded and feature.name is None:
                raise MissingSchemaError("it has categorical features, but does not record the names of its columns")
            if is_coded or values and feature.is_string and feature.name and size + len(str(values)) <= _CATEGORY_BYTES_MAX:
                categories[feature.name], size = values, size + len(str(values))
            if values and not is_coded:
                example[index] = values[0] if feature.is_string else float(feature.categories[0])
        described[name] = {
            "columns": [feature.name for feature in features if feature.name is not None],
            "categories": categories,
            "example": example,
            "nullable": [index for index, feature in enumerate(features) if feature.is_nullable and not feature.is_string],
            "dates": {index: feature.date_unit for index, feature in enumerate(features) if feature.date_unit},
        }
    return described
