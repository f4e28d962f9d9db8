"""Converts multi-label classifiers to one probability for each label.

Fieldmark predicts a label from a probability of 0.5. A model whose decisions follow another rule outputs them as 0 and 1.
"""

import json
from typing import Any

import numpy

from fieldmark import parity, predictors, targets, trees
from fieldmark.graphs import Column, ConversionError, Graph, spelled
from fieldmark.preprocessing import delegate, mark_inputs

# The meta-estimators with a binary classifier for each label.
WRAPPERS = ("OneVsRestClassifier", "MultiOutputClassifier", "ClassifierChain")
_APPLIES = {"0": False, "no": False, "false": False, "1": True, "yes": True, "true": True}
# The libraries do not predict a label at exactly 0.5, which an even number of trees or neighbours often gives.
_BELOW_HALF = 0.499999
_ACTIVATIONS = {"identity": "Identity", "tanh": "Tanh"}


def label_count(model: Any) -> int:
    """Returns the number of labels of a final estimator, or 0 if it is not a multi-label classifier."""
    classes = getattr(model, "classes_", None)
    if classes is None:
        return 0
    if isinstance(classes, list) and isinstance(classes[0], numpy.ndarray):
        if any(len(values) > 2 for values in classes):
            raise ConversionError("it predicts several targets, of which one has more than two classes")
        return len(classes)
    if hasattr(model, "get_booster") or getattr(model, "is_xgboost", False):
        booster = model.get_booster() if hasattr(model, "get_booster") else model.booster_
        count = int(json.loads(booster.save_config())["learner"]["learner_model_param"].get("num_target", 1))
        return count if count > 1 else 0
    binarizer = getattr(model, "label_binarizer_", getattr(model, "_label_binarizer", None))
    return len(classes) if getattr(binarizer, "y_type_", "") == "multilabel-indicator" else 0


def convert(graph: Graph, model: Any, columns: list[Column]) -> tuple[str, bool]:
    """Returns a value from 0 to 1 for each label, and whether these are probabilities."""
    if type(model).__name__ in WRAPPERS:
        tensor, is_probability = _members(graph, model, columns)
    elif type(model).__name__ == "KNeighborsClassifier":
        tensor, is_probability = _neighbours(graph, model, columns), True
    elif type(model).__name__ in ("RidgeClassifier", "RidgeClassifierCV"):
        mark_inputs(model, columns)
        margins = _layer(graph, graph.matrix(columns), model.coef_.T, model.intercept_)
        tensor, is_probability = graph.cast(graph.add("Greater", margins, graph.real(0))), False
    else:
        tensor, is_probability = _native(graph, model, columns), True
    if not is_probability:
        graph.notes.append("probabilities: 0 or 1, because the model has none from which its predictions follow")
    is_predicted = graph.add("Greater", graph.cast(tensor, "float32"), numpy.float32(0.5))
    return graph.add("Where", is_predicted, tensor, graph.add("Min", tensor, graph.real(_BELOW_HALF))), is_probability


def probabilities(model: Any, final: Any, rows: Any) -> Any:
    """Returns the original's probability of each label."""
    values = model.predict_proba(rows)
    if not isinstance(values, list):
        return values
    return numpy.column_stack([part @ applies(classes) for part, classes in zip(values, final.classes_, strict=True)])


def applies(values: Any) -> Any:
    """Returns for each class or prediction whether it means that the label applies."""
    values = numpy.asarray(parity.dense(values))
    flags = [_APPLIES.get(spelled(value).lower()) for value in values.ravel()]
    if None in flags:
        raise ConversionError("it predicts several targets, whose classes are not 0 and 1")
    return numpy.array(flags).reshape(values.shape)


def _members(graph: Graph, model: Any, columns: list[Column]) -> tuple[str, bool]:
    """Converts one binary classifier for each label. In a chain, each also reads the predictions of those before it."""
    is_chain = hasattr(model, "order_")
    if is_chain and getattr(model, "chain_method_", "predict") != "predict":
        raise ConversionError(f"there is no converter for a ClassifierChain with chain_method='{model.chain_method_}'")
    soft: dict[int, str | None] = {}
    hard: dict[int, str] = {}
    constants = {}
    for label, part in zip(model.order_ if is_chain else range(len(model.estimators_)), model.estimators_, strict=True):
        # A label that was constant during training has a single class, or in OneVsRestClassifier only its value.
        flags = applies(part.y_ if type(part).__name__ == "_ConstantPredictor" else part.classes_).ravel()
        if len(flags) == 1 and not is_chain:
            constants[label] = flags[0]
            continue
        both, is_second = _member(graph, part, columns)
        soft[label], hard[label] = both and graph.add("Gather", both, [1], axis=1), graph.cast(is_second)
        columns = columns + graph.columns(hard[label], 1) if is_chain else columns
    is_probability = all(soft.values()) and hasattr(model, "predict_proba")
    tensors: dict[int, Any] = dict(soft if is_probability else hard)
    shape = graph.add("Shape", next(iter(hard.values())))
    tensors |= {label: graph.add("Expand", graph.real(value), shape) for label, value in constants.items()}
    return graph.join([tensors[label] for label in sorted(tensors)]), is_probability


def _member(graph: Graph, model: Any, columns: list[Column]) -> tuple[str | None, str]:
    """Converts a binary classifier. Returns its probabilities, if they decide at 0.5, and its predicted index."""
    # The probabilities of an SVM are fitted afterwards, and may contradict its predictions.
    is_svm = hasattr(targets.last_estimator(model), "support_vectors_")
    member = predictors.classifier(graph, model, columns, decision=is_svm)
    is_soft = member.is_probability and member.threshold is None
    return member.scores if is_soft else None, graph.add(
        "Reshape", member.position(graph, predictors.classes_of(model)), [-1, 1]
    )


def _neighbours(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the probability of each label, which is the mean of its indicator among the neighbours."""
    from sklearn.neighbors import KNeighborsRegressor

    flags = numpy.column_stack([applies(classes)[codes] for classes, codes in zip(model.classes_, model._y.T, strict=True)])
    if predictors.weighs_by_distance(model):
        return predictors.weighted_neighbours(graph, model, columns, flags)
    regressor = KNeighborsRegressor(**model.get_params()).fit(model._fit_X, flags.astype("float64"))
    [(tensor, _, _)] = delegate(graph, regressor, columns).values()
    return graph.add("Reshape", graph.cast(tensor), [-1, flags.shape[1]])


def _native(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the probabilities of an estimator that learns all labels together."""
    kind = type(model).__name__
    if kind == "MLPClassifier":
        tensor = graph.matrix(columns)
        for weights, bias in zip(model.coefs_[:-1], model.intercepts_, strict=False):
            tensor = _activation(graph, _layer(graph, tensor, weights, bias), model.activation)
        return _activation(graph, _layer(graph, tensor, model.coefs_[-1], model.intercepts_[-1]), "logistic")
    ensemble = trees.convert(graph, model, columns)
    if ensemble is None:
        raise ConversionError(f"there is no converter for a multi-label {kind}")
    if not isinstance(model.classes_, list):
        return ensemble
    # A forest has a column for each label and class.
    size = max(len(classes) for classes in model.classes_)
    selection = numpy.zeros((len(model.classes_) * size, len(model.classes_)))
    for label, classes in enumerate(model.classes_):
        selection[label * size : label * size + len(classes), label] = applies(classes)
    return graph.add("MatMul", ensemble, graph.real(selection))


def _layer(graph: Graph, tensor: str, weights: Any, bias: Any) -> str:
    return graph.add("Add", graph.add("MatMul", tensor, graph.real(weights)), graph.real(bias))


def _activation(graph: Graph, tensor: str, name: str) -> str:
    if name == "relu":
        return graph.add("Max", tensor, graph.real(0))
    return trees.inverse_link(graph, tensor, "logit") if name == "logistic" else graph.add(_ACTIVATIONS[name], tensor)
