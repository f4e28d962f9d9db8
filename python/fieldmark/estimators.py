"""Converts scikit-learn, XGBoost and LightGBM estimators to ONNX.

`fieldmark.publish` calls this in the user's process. The command embeds it and the modules that it imports, and runs them in
the sandbox (`node/models/package/src/saved.rs`), so they import nothing else from this package.
"""

import json
import sys
import warnings
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeAlias

import numpy
import onnx

from fieldmark import multilabel, parity, targets, trees, vectorizers
from fieldmark.graphs import OPSETS, Column, ConversionError, Feature, Graph, MissingSchemaError, group_inputs, spelled
from fieldmark.preprocessing import NESTED, delegate, mark_inputs, transform

# Runs a serialised graph on tensors, and returns its outputs in order.
Runner: TypeAlias = Callable[[bytes, dict[str, Any]], list[Any]]

# The metadata from which `fieldmark import` writes the manifest.
_DESCRIPTION_KEY = "fieldmark.conversion"
# A manifest has a size limit. Categories that it lists only to report unknown ones are omitted beyond this.
_CATEGORY_BYTES_MAX = 100_000
_SAMPLE_ROWS_MAX = 1000
STORES_ROWS = "the model stores rows of its training data, which anyone who has the package can read"


@dataclass
class _Classifier:
    """The tensors of a converted classifier."""

    # Probabilities or decision values, with one column for each class.
    scores: str | None
    is_probability: bool = True
    # The predicted label, unless it follows from the scores.
    label: str | None = None
    # The index of the positive class, and the score from which it is predicted.
    threshold: tuple[int, float] | None = None


def convert(model: Any, run: Runner, sample: Any = None, stated: dict[str, list[Any]] | None = None) -> bytes:
    """Returns an ONNX model that predicts as `model` does, on generated rows and on those of `sample`.

    `stated` has the names and categories of the columns, for a model that does not record them.
    """
    model = _adapted(model)
    if type(targets.last_estimator(model)).__module__.partition(".")[0] in targets.SURVIVAL_LIBRARIES:
        raise ConversionError(targets.SURVIVAL)
    if not hasattr(model, "predict") and not hasattr(model, "transform"):
        raise ConversionError(f"an object of type {type(model).__name__} has neither `predict` nor `transform`")
    if sample is not None:
        sample = getattr(sample, "iloc", sample)[:: -(-len(sample) // _SAMPLE_ROWS_MAX)]
    if hasattr(sample, "columns"):
        stated = {str(name): list(getattr(sample[name].dtype, "categories", [])) for name in sample.columns}
    _register_trees()
    errors: list[Exception] = []
    # Only real rows can show that single precision is enough.
    for precision in ("double", "mixed", "single") if sample is None else ("single", "double", "mixed"):
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                return _attempt(model, Graph(precision), _features(model, stated or {}), run, sample)
        except (MissingSchemaError, MemoryError, ImportError):
            raise
        except Exception as error:  # skl2onnx and ONNX Runtime have many types of their own.
            errors.append(error)
    if cause := next((error for error in errors if isinstance(error, ConversionError)), None):
        raise ConversionError(str(cause).strip().partition("\n")[0]) from cause
    final = targets.last_estimator(model)
    if not any(name.endswith("_") or name == "_Booster" for name in getattr(final, "__dict__", ["_"])):
        raise ConversionError(f"its {type(final).__name__} has not been fitted") from errors[0]
    raise ConversionError(f"the converter does not support this {type(final).__name__}, or a step before it") from errors[0]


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
    if isinstance(model, list | tuple):
        return any(stores_rows(part) for part in model)
    if not hasattr(model, "get_params") and not hasattr(model, "calibrators") or isinstance(model, type):
        return False
    parts = getattr(model, "__dict__", {})
    return any(name in parts for name in ("support_vectors_", "_fit_X", "X_fit_", "X_train_")) or stores_rows([*parts.values()])


def _adapted(model: Any) -> Any:
    is_native = type(model).__name__ == "Booster" and not isinstance(model, trees.Booster)
    return trees.Booster(model) if is_native else getattr(model, "best_estimator_", model)


def _features(model: Any, stated: dict[str, list[Any]]) -> list[Feature]:
    # Vectorizers, which take one text, do not count their inputs.
    count = getattr(model, "n_features_in_", 1)
    names: list[Any] = column_names(model) or list(stated) or [None] * count
    if len(names) != count:
        raise MissingSchemaError(f"it takes {count} columns, but {len(names)} were named")
    # LightGBM replaces the spaces in names.
    spellings = {name.replace(" ", "_"): name for name in stated if hasattr(model, "booster_")}
    names = [name if name in stated or getattr(model, "is_xgboost", False) else spellings.get(name, name) for name in names]
    return [Feature(name, stated.get(name, []), is_coded=not hasattr(model, "steps")) for name in names]


def _attempt(model: Any, graph: Graph, features: list[Feature], run: Runner, sample: Any) -> bytes:
    """Converts a model in one precision, and compares the result with it."""
    columns = [Column(feature) for feature in features]
    if sample is not None:
        dtypes = sample.dtypes if hasattr(sample, "columns") else [sample.dtype] * len(features)
        for feature, dtype in zip(features, dtypes, strict=True):
            feature.dtype = "float32" if dtype == "float32" else "float64"
    classifier, scores, final = None, None, targets.last_estimator(model)
    if label_count := multilabel.label_count(final):
        tensor, is_probability = multilabel.convert(graph, *_final_step(graph, model, columns), partial(_binary_member, graph))
        outputs, description = _multi_label_outputs(graph, tensor, label_count)
        scores = partial(multilabel.probabilities, model, final) if is_probability else None
    elif _is_classifier(model):
        classifier = _classifier(graph, model, columns)
        outputs, description = _class_outputs(graph, classifier, _classes(model.classes_))
        if classifier.scores is not None:
            scores = model.predict_proba if classifier.is_probability else model.decision_function
    else:
        outputs, description = _other_outputs(graph, model, columns)
    for vectorizer in graph.vectorizers:
        vectorizers.check(vectorizer, run)
    parts = model.get_params().values() if hasattr(model, "get_params") else []
    inputs = group_inputs(features, any(type(part).__name__ == "ColumnTransformer" for part in [model, *parts]), set(outputs))
    generated = parity.generate(model, features, scores)
    batches = [(parity.as_input(features, generated), generated)]
    if sample is not None:
        batches.append((sample, numpy.asarray(sample.astype(object)).reshape(len(sample), -1)))
    if description.get("roles") == {"variable": "value"}:
        width = numpy.size(model.predict(batches[0][0])) // len(generated)
        outputs["variable"] = (graph.add("Reshape", outputs["variable"][0], [-1, width]), graph.dtype, [width])
        description = description if width == 1 else {}
    if not label_count and classifier is None and (name := targets.unscored_output(model)):
        outputs = dict(zip([name, *list(outputs)[1:]], outputs.values(), strict=True))
        description = {"roles": dict.fromkeys(outputs, "unscored")}
    converted = graph.finish(inputs, outputs)
    if stores_rows(model):
        graph.notes.append(STORES_ROWS)
        description |= {"stores_rows": True}
    description |= {"inputs": _describe_inputs(inputs), "notes": list(dict.fromkeys(graph.notes))}
    onnx.helper.set_model_props(converted, {_DESCRIPTION_KEY: json.dumps(description)})
    serialised = bytes(converted.SerializeToString())
    for original, rows in batches:
        found = run(serialised, parity.as_tensors(inputs, features, rows, graph.dtype))
        if label_count:
            _check_labels(model.predict(original), None if scores is None else scores(original), found[0])
            continue
        if classifier is None:
            method = model.predict if hasattr(model, "predict") else model.transform
            parity.check_numbers("predictions", method(original), found[0])
            continue
        is_tied = numpy.zeros(len(rows), bool)
        if scores is not None:
            expected = scores(original)
            is_tied = parity.ties(expected, parity.check_numbers(list(outputs)[1], expected, found[1]), classifier.threshold)
        # Many texts have no word of a small vocabulary, and a model with balanced classes is undecided on all of them.
        compared = ~is_tied if any(feature.vocabulary for feature in features) else numpy.ones(len(rows), bool)
        predicted, converted_classes = (numpy.array(_labels(own))[compared] for own in (model.predict(original), found[0]))
        parity.check_classes(predicted.tolist(), converted_classes.tolist(), is_tied[compared])
    return serialised


def _check_labels(predictions: Any, probabilities: Any, found: Any) -> None:
    """Compares a multi-label model with its original."""
    is_tied = numpy.zeros(found.shape, bool)
    if probabilities is not None:
        is_tied = numpy.abs(probabilities - 0.5) <= 2 * parity.check_numbers("probabilities", probabilities, found) + 1e-7
    for expected, own, ties in zip(multilabel.applies(predictions).T, (found >= 0.5).T, is_tied.T, strict=True):
        parity.check_classes(_labels(expected), _labels(own), ties)


def _is_classifier(model: Any) -> bool:
    return isinstance(getattr(model, "classes_", None), numpy.ndarray) and hasattr(model, "predict")


def _classes(values: Any) -> Any:
    """Returns classes as the graph outputs them: as strings, or else as integers."""
    values = numpy.ravel(values)
    return values.astype(object if isinstance(values[0], str) else "int64")


def _labels(values: Any) -> list[str]:
    return [str(value) for value in _classes(values)]


def _final_step(graph: Graph, model: Any, columns: list[Column]) -> tuple[Any, list[Column]]:
    """Unwraps searches and pipelines, and returns the last estimator with its input."""
    if type(model).__name__ == "FrozenEstimator":
        return _final_step(graph, model.estimator, columns)
    if hasattr(model, "best_estimator_"):
        return _final_step(graph, model.best_estimator_, columns)
    if not hasattr(model, "steps"):
        return model, columns
    for _, step in model.steps[:-1]:
        columns = transform(graph, step, columns)
    return _final_step(graph, model.steps[-1][1], columns)


def _classifier(graph: Graph, model: Any, columns: list[Column], *, decision: bool = False) -> _Classifier:
    """Converts a classifier. With `decision`, its scores are decision values even if it has probabilities."""
    model, columns = _final_step(graph, model, columns)
    kind, count = type(model).__name__, len(model.classes_)
    if kind in ("FixedThresholdClassifier", "TunedThresholdClassifierCV"):
        return _thresholded(graph, model, columns)
    if kind == "CalibratedClassifierCV" and count == 2 and model.method in ("sigmoid", "isotonic"):
        members = [_calibrated(graph, member, columns) for member in model.calibrated_classifiers_]
        return _Classifier(trees.with_complement(graph, graph.add("Div", graph.add("Sum", *members), graph.real(len(members)))))
    if kind == "VotingClassifier" and model.voting == "soft":
        weights = graph.real(model._weights_not_none or [1] * len(model.estimators_))
        votes = zip(model.estimators_, weights / weights.sum(), strict=True)
        members = [graph.add("Mul", _classifier(graph, member, columns).scores, weight) for member, weight in votes]
        return _Classifier(graph.add("Sum", *members))
    if targets.objective(model) == "binary:logitraw":
        # Its `predict_proba` returns margins, which `predict` compares with 0.5.
        margin = graph.add("Gather", trees.convert(graph, model, columns), 1, axis=1)
        return _Classifier(None, False, graph.cast(graph.add("Greater", margin, graph.real(0.5)), "int64"))
    if (tensor := trees.convert(graph, model, columns, decision=decision)) is not None:
        return _Classifier(tensor, not decision)
    is_probability = hasattr(model, "predict_proba") and not decision
    if kind in ("SVC", "NuSVC") and count == 2 and not is_probability:
        return _Classifier(graph.add("Mul", _kernel_machine(graph, model, columns), graph.real([-1, 1])), False)
    options = {"raw_scores": True} if decision and hasattr(model, "predict_proba") else {}
    options |= {} if kind == "LinearSVC" else {"zipmap": False}
    (label, _, _), *others = delegate(graph, model, columns, **options).values()
    is_pairwise = count > 2 and getattr(model, "decision_function_shape", None) == "ovo"
    if not others or not is_probability and (is_pairwise or not hasattr(model, "decision_function")):
        return _Classifier(None, False, label)
    tensor = graph.cast(others[0][0])
    if not is_probability and count == 2:
        value = graph.add("Gather", tensor, [-1], axis=1)
        return _Classifier(graph.add("Mul", value, graph.real([-1, 1])), False)
    return _Classifier(tensor, is_probability, label)


def _kernel_machine(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the decision values of an SVM. ONNX Runtime's operator has single precision, and the opposite sign."""
    mark_inputs(model, columns)
    rows, gamma = graph.matrix(columns), graph.real(model._gamma)
    vectors, weights = (graph.real(parity.dense(values)).T for values in (model.support_vectors_, model.dual_coef_))
    kernel = graph.add("MatMul", rows, vectors)
    if model.kernel == "rbf":
        norms = graph.add("Add", graph.add("ReduceSumSquare", rows, [1]), (vectors**2).sum(axis=0))
        kernel = graph.add("Exp", graph.add("Mul", graph.add("Sub", graph.add("Add", kernel, kernel), norms), gamma))
    elif model.kernel != "linear":
        kernel = graph.add("Add", graph.add("Mul", kernel, gamma), graph.real(model.coef0))
        kernel = graph.add("Pow", kernel, graph.real(model.degree)) if model.kernel == "poly" else graph.add("Tanh", kernel)
    return graph.add("Add", graph.add("MatMul", kernel, weights), graph.real(model.intercept_))


def _thresholded(graph: Graph, model: Any, columns: list[Column]) -> _Classifier:
    estimator = getattr(model, "estimator_", model.estimator)
    inner = _classifier(graph, estimator, columns, decision=model.response_method == "decision_function")
    if hasattr(model, "best_threshold_"):
        threshold, positive = model.best_threshold_, model._curve_scorer._get_pos_label()
    else:
        threshold, positive = 0.5 * inner.is_probability if model.threshold == "auto" else model.threshold, model.pos_label
    index = 1 if positive is None else model.classes_.tolist().index(positive)
    score = "probability" if inner.is_probability else "decision value"
    graph.notes.append(f"threshold: predicts '{_labels(model.classes_)[index]}' from a {score} of {threshold:.6g}")
    return replace(inner, label=None, threshold=(index, float(threshold)))


def _calibrated(graph: Graph, member: Any, columns: list[Column]) -> str:
    """Returns the probability of the second class from one fold of a `CalibratedClassifierCV`."""
    inner = _classifier(graph, member.estimator, columns, decision=hasattr(member.estimator, "decision_function"))
    score, [calibrator] = graph.add("Gather", inner.scores, [1], axis=1), member.calibrators
    if hasattr(calibrator, "a_"):
        margin = graph.add("Sub", graph.add("Mul", score, graph.real(-calibrator.a_)), graph.real(calibrator.b_))
        return trees.inverse_link(graph, margin, "logit")
    return targets.interpolate(graph, score, calibrator.X_thresholds_, calibrator.y_thresholds_)


def _binary_member(graph: Graph, model: Any, columns: list[Column]) -> tuple[str | None, str]:
    """Converts the classifier of one label; see `multilabel.Member`."""
    # The probabilities of an SVM are fitted afterwards, and may contradict its predictions.
    is_svm = hasattr(targets.last_estimator(model), "support_vectors_")
    classifier = _classifier(graph, model, columns, decision=is_svm)
    classes = _classes(model.classes_)
    label = _label(graph, classifier, classes)
    if classes.dtype == object:
        table = {"keys_strings": classes.tolist(), "values_int64s": [0, 1]}
        label = graph.add("LabelEncoder", label, domain="ai.onnx.ml", **table)
    is_soft = classifier.is_probability and classifier.threshold is None
    return classifier.scores if is_soft else None, graph.add("Reshape", label, [-1, 1])


def _multi_label_outputs(graph: Graph, tensor: str, count: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the output of a multi-label classifier and its description. No library records the names of the labels."""
    labels = [f"label_{index}" for index in range(count)]
    graph.notes.append(f"multi-label: {count} labels in the order of training, which `import --labels` names")
    description = {"labels": labels, "roles": {"probabilities": "independent-probabilities"}}
    return {"probabilities": (tensor, graph.dtype, [count])}, description


def _label(graph: Graph, classifier: _Classifier, classes: Any) -> str:
    """Returns the predicted class of each row."""
    if classifier.threshold is not None:
        index, threshold = classifier.threshold
        # Trees return single precision, in which a forest's 3 of 10 votes must still reach 0.3.
        score = graph.cast(graph.add("Gather", classifier.scores, index, axis=1), "float32")
        is_positive = graph.cast(graph.add("GreaterOrEqual", score, numpy.float32(threshold)), "int64")
        return graph.add("Gather", classes[[1 - index, index]], is_positive)
    if classifier.label is None:
        return graph.add("Gather", classes, graph.add("ArgMax", classifier.scores, axis=1, keepdims=0))
    label = graph.add("Reshape", classifier.label, [-1])
    return label if classes.dtype == object else graph.cast(label, "int64")


def _class_outputs(graph: Graph, classifier: _Classifier, classes: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the outputs of a classifier and their description."""
    description: dict[str, Any] = {"labels": _labels(classes), "roles": {"label": "class"}}
    if classifier.threshold is not None and classifier.is_probability and 0 < classifier.threshold[1] < 1:
        description["threshold"] = classifier.threshold
    outputs: dict[str, Any] = {"label": (_label(graph, classifier, classes), classes.dtype.name, [])}
    if classifier.scores is not None:
        name, role = ("probabilities",) * 2 if classifier.is_probability else ("scores", "decision-values")
        outputs[name], description["roles"][name] = (classifier.scores, graph.dtype, [len(classes)]), role
    return outputs, description


def _other_outputs(graph: Graph, model: Any, columns: list[Column]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the outputs of a regressor, a transformer, a clustering or an outlier detector, and their description."""
    if not hasattr(model, "predict"):
        columns = transform(graph, model, columns)
        return {"variable": (graph.matrix(columns), graph.dtype, [len(columns)])}, {}
    model, columns = _final_step(graph, model, columns)
    if type(model).__name__ == "IsolationForest":
        scores = trees.isolation_scores(graph, model, columns)
        label = graph.add("Where", graph.add("Less", scores, graph.real(0)), -1, 1)
        return {"label": (label, "int64", [1]), "scores": (scores, graph.dtype, [1])}, {}
    tensor = trees.convert(graph, model, columns)
    if type(model).__name__ in ("SVR", "NuSVR"):
        tensor = _kernel_machine(graph, model, columns)
    if type(model).__name__ == "TransformedTargetRegressor":
        width = getattr(model.transformer_, "n_features_in_", 1)
        [(inner, _, _)] = _other_outputs(graph, model.regressor_, columns)[0].values()
        tensor = targets.inverse_transform(graph, model.transformer_, graph.add("Reshape", inner, [-1, width]), width)
    if tensor is None:
        outputs = delegate(graph, model, columns)
        if len(outputs) > 1:
            return outputs, {}
        [(tensor, _, _)] = outputs.values()
    return {"variable": (graph.cast(tensor), graph.dtype, [None])}, {"roles": {"variable": "value"}}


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
        columns = [feature.name for feature in features if feature.name is not None]
        described[name] = {"columns": columns, "categories": categories, "example": example}
    return described


def _register_trees() -> None:
    """Makes skl2onnx use `trees` inside its meta-estimators, such as `StackingClassifier`."""
    from skl2onnx import update_registered_converter
    from skl2onnx.common import shape_calculator
    from sklearn import ensemble, tree

    for module, prefix in ((tree, "DecisionTree"), (ensemble, "RandomForest"), (ensemble, "ExtraTrees")):
        NESTED.update({getattr(module, prefix + kind): _nested_trees for kind in ("Classifier", "Regressor")})
    for library, prefix in (("xgboost", "XGB"), ("xgboost", "XGBRF"), ("lightgbm", "LGBM")):
        for kind in ("Classifier", "Regressor") if library in sys.modules else ():
            shapes = getattr(shape_calculator, f"calculate_linear_{kind.lower()}_output_shapes")
            options = {"zipmap": [True, False, "columns"], "nocl": [True, False], "raw_scores": [False]}
            estimator = getattr(sys.modules[library], prefix + kind)
            update_registered_converter(estimator, prefix + kind, shapes, _nested_trees, options=options)


def _nested_trees(scope: Any, operator: Any, container: Any) -> None:
    model, [source] = operator.raw_operator, operator.inputs
    precision = "double" if type(source.type).__name__ == "DoubleTensorType" else "single"
    graph = Graph(precision, scope.get_unique_variable_name("booster"))
    tensors = [trees.convert(graph, model, graph.columns(source.full_name, model.n_features_in_))]
    if _is_classifier(model):
        tensors.insert(0, graph.add("Gather", _classes(model.classes_), graph.add("ArgMax", tensors[0], axis=1, keepdims=0)))
    container.nodes.extend(graph.nodes)
    container.initializers.extend(graph.constants)
    container.node_domain_version_pair_sets.update(OPSETS.items())
    for tensor, output in zip(tensors, operator.outputs, strict=True):
        container.add_node("Identity", tensor, output.full_name, name=scope.get_unique_operator_name("Identity"))
