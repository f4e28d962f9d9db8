"""Converts classifiers and regressors.

Every meta-estimator is converted here, from its members, because a member may be a pipeline that reads strings, and skl2onnx
would give it one matrix of numbers. Trees go to `trees`, and other single estimators to skl2onnx.
"""

import itertools
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import numpy

from fieldmark import parity, targets, trees
from fieldmark.graphs import Column, ConversionError, Graph, converting
from fieldmark.preprocessing import delegate, mark_inputs, transform

# The estimators that only pass their input on, and the attribute with the one that gets it.
WRAPPERS = {
    "FrozenEstimator": "estimator",
    **dict.fromkeys(("GridSearchCV", "RandomizedSearchCV"), "best_estimator_"),
    **dict.fromkeys(("RANSACRegressor", "RFE", "RFECV", "SelfTrainingClassifier"), "estimator_"),
}


@dataclass
class Classifier:
    """The tensors of a converted classifier."""

    # Probabilities or decision values, with one column for each class. The decision value d of two classes is [-d, d].
    scores: str | None
    is_probability: bool = True
    # The predicted label, or else its index among the classes, unless it follows from the scores.
    label: str | None = None
    index: str | None = None
    # The index of the positive class, and the score from which it is predicted.
    threshold: tuple[int, float] | None = None

    def predicted(self, graph: Graph, classes: Any) -> str:
        """Returns the predicted class of each row."""
        if self.label is None:
            return graph.add("Gather", classes, self.position(graph, classes))
        label = graph.add("Reshape", self.label, [-1])
        return label if classes.dtype == object else graph.cast(label, "int64")

    def position(self, graph: Graph, classes: Any) -> str:
        """Returns the index of each row's predicted class."""
        if self.threshold is not None:
            index, threshold = self.threshold
            # Trees return single precision, in which a forest's 3 of 10 votes must still reach 0.3.
            score = graph.cast(graph.add("Gather", self.scores, index, axis=1), "float32")
            return graph.cast(graph.add("GreaterOrEqual" if index else "Less", score, numpy.float32(threshold)), "int64")
        if self.label is None:
            return self.index or graph.add("ArgMax", self.scores, axis=1, keepdims=0)
        if classes.tolist() == list(range(len(classes))):
            return self.predicted(graph, classes)
        keys = {"keys_strings" if classes.dtype == object else "keys_int64s": classes.tolist()}
        indices = list(range(len(classes)))
        return graph.add("LabelEncoder", self.predicted(graph, classes), domain="ai.onnx.ml", values_int64s=indices, **keys)


def is_classifier(model: Any) -> bool:
    """Returns whether a model predicts one of its classes."""
    return isinstance(getattr(model, "classes_", None), numpy.ndarray) and hasattr(model, "predict")


def classes_of(model: Any) -> Any:
    """Returns the classes as the graph outputs them: as strings, or else as integers."""
    return _as_classes(model.classes_)


def class_names(labels: Any) -> list[str]:
    """Returns classes as a manifest has them."""
    return [str(label) for label in _as_classes(labels)]


def final_step(graph: Graph, model: Any, columns: list[Column]) -> tuple[Any, list[Column]]:
    """Unwraps searches and pipelines, and returns the last estimator with its input."""
    if attribute := WRAPPERS.get(type(model).__name__, hasattr(model, "best_estimator_") and "best_estimator_"):
        columns = transform(graph, model, columns) if hasattr(model, "get_support") and attribute == "estimator_" else columns
        return final_step(graph, getattr(model, attribute), columns)
    if not hasattr(model, "steps"):
        return model, columns
    for _, step in model.steps[:-1]:
        columns = transform(graph, step, columns)
    return final_step(graph, model.steps[-1][1], columns)


def classifier(graph: Graph, model: Any, columns: list[Column], *, decision: bool = False) -> Classifier:
    """Converts a classifier. With `decision`, its scores are decision values even if it has probabilities."""
    model, columns = final_step(graph, model, columns)
    with converting(model):
        decision = hasattr(model, "decision_function") and (decision or not hasattr(model, "predict_proba"))
        return CLASSIFIERS.get(type(model).__name__, _single_classifier)(graph, model, columns, decision)


def values(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Converts a regressor. The result has a row for each row, but its other axes vary."""
    model, columns = final_step(graph, model, columns)
    with converting(model):
        return REGRESSORS.get(type(model).__name__, _single_regressor)(graph, model, columns)


def weighs_by_distance(model: Any) -> bool:
    """Returns whether nearest neighbours have weights that skl2onnx gets wrong, and `weighted_neighbours` converts."""
    return bool(model.weights == "distance" and model.effective_metric_ == "euclidean")


def weighted_neighbours(graph: Graph, model: Any, columns: list[Column], table: Any) -> str:
    """Returns the weighted mean of the rows of `table` that belong to the nearest training rows."""
    mark_inputs(model, columns)
    stored = graph.constant(graph.real(parity.dense(model._fit_X)))

    def mean(row: str) -> list[str]:
        distances = graph.add("ReduceSumSquare", graph.add("Sub", stored, row), [1], keepdims=0)
        squares, indices = graph.smallest(distances, model.n_neighbors)
        weights = graph.add("Reciprocal", graph.add("Sqrt", graph.add("Max", squares, graph.real(1e-30))))
        weights = graph.add("Div", weights, graph.add("ReduceSum", weights))
        return [graph.add("MatMul", weights, graph.add("Gather", graph.real(table).reshape(len(table), -1), indices))]

    return graph.scan(graph.matrix(columns), mean)[0]


def _as_classes(labels: Any) -> Any:
    labels = numpy.ravel(labels)
    return labels.astype(object if isinstance(labels[0], str) else "int64")


def _single_classifier(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    count = len(model.classes_)
    if targets.objective(model) == "binary:logitraw":
        # Its `predict_proba` returns margins, which `predict` compares with 0.5.
        margin = graph.add("Gather", trees.convert(graph, model, columns), 1, axis=1)
        return Classifier(None, False, index=graph.cast(graph.add("Greater", margin, graph.real(0.5)), "int64"))
    if (tensor := trees.convert(graph, model, columns, decision=decision)) is not None:
        return Classifier(tensor, not decision)
    is_probability = hasattr(model, "predict_proba") and not decision
    options = {"raw_scores": True} if decision and hasattr(model, "predict_proba") else {}
    options |= {} if type(model).__name__ == "LinearSVC" else {"zipmap": False}
    (label, _, _), *others = delegate(graph, model, columns, **options).values()
    if not others or not is_probability and not decision:
        return Classifier(None, False, label)
    tensor = graph.cast(others[0][0])
    if decision and count == 2:
        return _decided(graph, graph.add("Gather", tensor, [-1], axis=1))
    return Classifier(tensor, is_probability, label)


def _decided(graph: Graph, value: str) -> Classifier:
    """Returns the classifier of two classes that has this decision value."""
    return Classifier(graph.add("Mul", value, graph.real([-1, 1])), False)


def _linear_classifier(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    mark_inputs(model, columns)
    weights = graph.real(numpy.atleast_2d(parity.dense(model.coef_))).T
    margins = graph.add("Add", graph.add("MatMul", graph.matrix(columns), weights), graph.real(model.intercept_))
    if len(model.classes_) > 2:
        return Classifier(margins if decision else graph.add("Softmax", margins), not decision)
    if decision:
        return _decided(graph, margins)
    return Classifier(trees.with_complement(graph, trees.inverse_link(graph, margins, "logit")))


def _neighbours_classifier(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    if not weighs_by_distance(model):
        return _single_classifier(graph, model, columns, decision)
    return Classifier(weighted_neighbours(graph, model, columns, numpy.eye(len(model.classes_))[model._y]))


def _kernel(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the kernel of each row and each support vector. ONNX Runtime's operator for SVMs has single precision."""
    if model.kernel not in ("linear", "poly", "rbf", "sigmoid"):
        raise ConversionError(f"there is no converter for a {type(model).__name__} with a kernel of its own")
    mark_inputs(model, columns)
    rows, gamma, vectors = graph.matrix(columns), graph.real(model._gamma), graph.real(parity.dense(model.support_vectors_)).T
    kernel = graph.add("MatMul", rows, vectors)
    if model.kernel == "rbf":
        norms = graph.add("Add", graph.add("ReduceSumSquare", rows, [1]), (vectors**2).sum(axis=0))
        kernel = graph.add("Exp", graph.add("Mul", graph.add("Sub", graph.add("Add", kernel, kernel), norms), gamma))
    elif model.kernel != "linear":
        kernel = graph.add("Add", graph.add("Mul", kernel, gamma), graph.real(model.coef0))
        kernel = graph.add("Pow", kernel, graph.real(model.degree)) if model.kernel == "poly" else graph.add("Tanh", kernel)
    return kernel


def _kernel_machine(graph: Graph, model: Any, columns: list[Column], weights: Any = None) -> str:
    """Returns the decision values of an SVM."""
    weights = graph.real(parity.dense(model.dual_coef_) if weights is None else weights).T
    return graph.add("Add", graph.add("MatMul", _kernel(graph, model, columns), weights), graph.real(model.intercept_))


def _support_vectors(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    count = len(model.classes_)
    if not decision:
        return _single_classifier(graph, model, columns, decision)
    if count == 2:
        return _decided(graph, _kernel_machine(graph, model, columns))
    owners, duals = numpy.repeat(range(count), model.n_support_), parity.dense(model.dual_coef_)
    pairs = itertools.combinations(range(count), 2)
    weights = [duals[second - 1] * (owners == first) + duals[first] * (owners == second) for first, second in pairs]
    margins = graph.add("Neg", _kernel_machine(graph, model, columns, weights))
    votes, scores = _pairwise(graph, graph.cast(graph.add("GreaterOrEqual", margins, graph.real(0))), margins, count)
    index = graph.add("ArgMax", scores if model.break_ties else votes, axis=1, keepdims=0)
    return Classifier(scores if model.decision_function_shape == "ovr" else None, False, index=index)


def _pairwise(graph: Graph, wins: str, margins: str, count: int) -> tuple[str, str]:
    """Returns the votes and the decision values of the classes, given how the second class of each pair does."""
    first, second = (numpy.eye(count)[list(side)] for side in zip(*itertools.combinations(range(count), 2), strict=True))
    votes = graph.add("Add", graph.add("MatMul", wins, graph.real(second - first)), graph.real(first.sum(axis=0)))
    total = graph.add("MatMul", margins, graph.real(second - first))
    bound = graph.add("Mul", graph.add("Add", graph.add("Abs", total), graph.real(1)), graph.real(3))
    return votes, graph.add("Add", votes, graph.add("Div", total, bound))


def _thresholded(graph: Graph, model: Any, columns: list[Column], _: bool) -> Classifier:
    estimator = getattr(model, "estimator_", model.estimator)
    inner = classifier(graph, estimator, columns, decision=model.response_method == "decision_function")
    if hasattr(model, "best_threshold_"):
        threshold, positive = model.best_threshold_, model._curve_scorer._get_pos_label()
    else:
        threshold, positive = 0.5 * inner.is_probability if model.threshold == "auto" else model.threshold, model.pos_label
    index = 1 if positive is None else model.classes_.tolist().index(positive)
    score = "probability" if inner.is_probability else "decision value"
    graph.notes.append(f"threshold: predicts '{class_names(model.classes_)[index]}' from a {score} of {threshold:.6g}")
    return replace(inner, label=None, index=None, threshold=(index, float(threshold)))


def _scores(graph: Graph, model: Any, columns: list[Column], *, decision: bool = False) -> str:
    """Returns the scores of a member, with a column for each of its classes."""
    scores = classifier(graph, model, columns, decision=decision).scores
    if scores is None:
        raise ConversionError(f"there is no converter for the scores of this {type(targets.last_estimator(model)).__name__}")
    return scores


def _votes(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns 1 for the class that a member predicts, and 0 for its other classes."""
    position = classifier(graph, model, columns, decision=_has_exact_decisions(model)).position(graph, classes_of(model))
    return graph.add("Gather", graph.real(numpy.eye(len(model.classes_))), position)


def _has_exact_decisions(model: Any) -> bool:
    return hasattr(targets.last_estimator(model), "support_vectors_")


def _spread(graph: Graph, tensor: str, member: Any, classes: Any) -> str:
    """Gives the columns of a member, which may not have seen every class, their places among all `classes`."""
    if len(member.classes_) == len(classes):
        return tensor
    return graph.add("MatMul", tensor, graph.real(numpy.equal.outer(member.classes_, classes)))


def _mean(graph: Graph, tensors: list[str], weights: Any = None) -> str:
    if weights is not None:
        tensors = [graph.add("Mul", tensor, graph.real(weight)) for tensor, weight in zip(tensors, weights, strict=True)]
    return graph.add("Div", graph.add("Sum", *tensors), graph.real(len(tensors) if weights is None else sum(weights)))


def _normalised(graph: Graph, tensor: str, default: float) -> str:
    """Divides each row by its sum. A row of zeros gets the `default`."""
    total = graph.add("ReduceSum", tensor, [1])
    return graph.add("Where", graph.add("Greater", total, graph.real(0)), graph.add("Div", tensor, total), graph.real(default))


def _calibrated(graph: Graph, model: Any, columns: list[Column], _: bool) -> Classifier:
    return Classifier(_mean(graph, [_calibrated_fold(graph, fold, columns) for fold in model.calibrated_classifiers_]))


def _calibrated_fold(graph: Graph, fold: Any, columns: list[Column]) -> str:
    """Returns the probabilities of one fold of a `CalibratedClassifierCV`."""
    decision, count = hasattr(fold.estimator, "decision_function"), len(fold.classes)
    scores = _scores(graph, fold.estimator, columns, decision=decision)
    if fold.method == "temperature":
        logits = scores if decision else graph.add("Log", graph.add("Add", scores, graph.real(1e-12)))
        return graph.add("Softmax", graph.add("Mul", logits, graph.real(fold.calibrators[0].beta_)))
    parts = []
    for index, calibrator in enumerate(fold.calibrators, count == 2):
        score = graph.add("Gather", scores, [int(index)], axis=1)
        if hasattr(calibrator, "a_"):
            margin = graph.add("Sub", graph.add("Mul", score, graph.real(-calibrator.a_)), graph.real(calibrator.b_))
            parts.append(trees.inverse_link(graph, margin, "logit"))
        else:
            parts.append(targets.interpolate(graph, score, calibrator.X_thresholds_, calibrator.y_thresholds_))
    if count == 2:
        return trees.with_complement(graph, parts[0])
    return _normalised(graph, _spread(graph, graph.join(parts), fold.estimator, fold.classes), 1 / count)


def _voting_classifier(graph: Graph, model: Any, columns: list[Column], _: bool) -> Classifier:
    members = [(_scores if model.voting == "soft" else _votes)(graph, member, columns) for member in model.estimators_]
    mean = _mean(graph, members, model._weights_not_none)
    return (
        Classifier(mean)
        if model.voting == "soft"
        else Classifier(None, False, index=graph.add("ArgMax", mean, axis=1, keepdims=0))
    )


def _stacked_columns(graph: Graph, model: Any, columns: list[Column]) -> list[Column]:
    """Returns the input of a stack's final estimator."""
    stacked: list[Column] = []
    methods = [method for method in model.stack_method_ if method != "drop"]
    for member, method in zip(model.estimators_, methods, strict=True):
        if not is_classifier(member):
            stacked += graph.columns(_column(graph, member, columns), 1)
        elif method == "predict":
            stacked += graph.columns(
                graph.add("MatMul", _votes(graph, member, columns), graph.real(member.classes_)[:, None]), 1
            )
        else:
            count = len(member.classes_)
            stacked += graph.columns(_scores(graph, member, columns, decision=method == "decision_function"), count)[
                count == 2 :
            ]
    return stacked + columns * bool(model.passthrough)


def _stacking_classifier(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    final = classifier(graph, model.final_estimator_, _stacked_columns(graph, model, columns), decision=decision)
    # The final estimator was fitted on the indices of the classes.
    return (
        final
        if final.label is None
        else replace(final, label=None, index=final.position(graph, classes_of(model.final_estimator_)))
    )


def _bagged(model: Any, columns: list[Column]) -> list[tuple[Any, list[Column]]]:
    members = zip(model.estimators_, model.estimators_features_, strict=True)
    return [(member, [columns[index] for index in indices]) for member, indices in members]


def _bagging_classifier(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    members = []
    for member, own in _bagged(model, columns):
        has_scores = decision or hasattr(member, "predict_proba")
        tensor = _scores(graph, member, own, decision=decision) if has_scores else _votes(graph, member, own)
        members.append(_spread(graph, tensor, member, numpy.arange(len(model.classes_))))
    return Classifier(_mean(graph, members), not decision)


def _adaboost_classifier(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    count, weights = len(model.classes_), model.estimator_weights_[: len(model.estimators_)]
    # scikit-learn 1.6 has removed this algorithm, which was the default.
    if getattr(model, "algorithm", None) == "SAMME.R":
        floor = graph.real(numpy.finfo("float64").eps)
        members = [graph.add("Log", graph.add("Max", _scores(graph, member, columns), floor)) for member in model.estimators_]
        factor = count - 1.0
    else:
        members, factor = [_votes(graph, member, columns) for member in model.estimators_], count / (count - 1)
    margins = graph.add("MatMul", _mean(graph, members, weights), graph.real((numpy.eye(count) - 1 / count) * factor))
    if decision:
        return Classifier(graph.add("Mul", margins, graph.real(2 if count == 2 else 1)), False)
    return Classifier(graph.add("Softmax", graph.add("Div", margins, graph.real(count - 1))))


def _binary_scores(graph: Graph, model: Any, columns: list[Column], *, decision: bool) -> str:
    """Returns for each member the score of its second class."""
    members = [_scores(graph, member, columns, decision=decision) for member in model.estimators_]
    return graph.join([graph.add("Gather", scores, [1], axis=1) for scores in members])


def _one_vs_rest(graph: Graph, model: Any, columns: list[Column], decision: bool) -> Classifier:
    if len(model.estimators_) == 1:
        member = classifier(graph, model.estimators_[0], columns, decision=decision)
        return replace(member, label=None, index=member.position(graph, numpy.arange(2)))
    margins = _binary_scores(graph, model, columns, decision=True)
    if decision:
        return Classifier(margins, False)
    probabilities = _binary_scores(graph, model, columns, decision=False) if hasattr(model, "decision_function") else margins
    return Classifier(_normalised(graph, probabilities, 0), index=graph.add("ArgMax", margins, axis=1, keepdims=0))


def _one_vs_one(graph: Graph, model: Any, columns: list[Column], _: bool) -> Classifier:
    wins = graph.join([graph.add("Gather", _votes(graph, member, columns), [1], axis=1) for member in model.estimators_])
    scores = _pairwise(graph, wins, _binary_scores(graph, model, columns, decision=True), len(model.classes_))[1]
    return _decided(graph, graph.add("Gather", scores, [1], axis=1)) if len(model.classes_) == 2 else Classifier(scores, False)


def _single_regressor(graph: Graph, model: Any, columns: list[Column]) -> str:
    return trees.convert(graph, model, columns) or graph.cast(next(iter(delegate(graph, model, columns).values()))[0])


def _neighbours_regressor(graph: Graph, model: Any, columns: list[Column]) -> str:
    if not weighs_by_distance(model):
        return _single_regressor(graph, model, columns)
    return weighted_neighbours(graph, model, columns, model._y)


def _column(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the predictions of a regressor with one target, in the shape [rows, 1]."""
    return graph.add("Reshape", values(graph, model, columns), [-1, 1])


def _transformed_target(graph: Graph, model: Any, columns: list[Column]) -> str:
    width = getattr(model.transformer_, "n_features_in_", 1)
    inner = graph.add("Reshape", values(graph, model.regressor_, columns), [-1, width])
    return targets.inverse_transform(graph, model.transformer_, inner, width)


def _voting_regressor(graph: Graph, model: Any, columns: list[Column]) -> str:
    return _mean(graph, [_column(graph, member, columns) for member in model.estimators_], model._weights_not_none)


def _stacking_regressor(graph: Graph, model: Any, columns: list[Column]) -> str:
    return values(graph, model.final_estimator_, _stacked_columns(graph, model, columns))


def _bagging_regressor(graph: Graph, model: Any, columns: list[Column]) -> str:
    return _mean(graph, [values(graph, member, own) for member, own in _bagged(model, columns)])


def _adaboost_regressor(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the weighted median of the members' predictions."""
    weights = graph.real(model.estimator_weights_[: len(model.estimators_)])
    ordered, indices = graph.smallest(
        graph.join([_column(graph, member, columns) for member in model.estimators_]), len(weights)
    )
    is_upper = graph.add("GreaterOrEqual", graph.add("CumSum", graph.add("Gather", weights, indices), 1), weights.sum() / 2)
    return graph.add("GatherElements", ordered, graph.add("ArgMax", graph.cast(is_upper, "float32"), axis=1), axis=1)


def _multi_output(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Converts one regressor for each target. In a chain, each also reads the predictions of those before it."""
    predictions = {}
    for target, member in zip(getattr(model, "order_", itertools.count()), model.estimators_, strict=False):
        predictions[target] = _column(graph, member, columns)
        columns = columns + graph.columns(predictions[target], 1) if hasattr(model, "order_") else columns
    return graph.join([predictions[target] for target in sorted(predictions)])


# The estimators that are converted here, by the name of their class.
CLASSIFIERS: dict[str, Callable[[Graph, Any, list[Column], bool], Classifier]] = {
    "AdaBoostClassifier": _adaboost_classifier,
    "BaggingClassifier": _bagging_classifier,
    "CalibratedClassifierCV": _calibrated,
    "KNeighborsClassifier": _neighbours_classifier,
    "OneVsOneClassifier": _one_vs_one,
    "OneVsRestClassifier": _one_vs_rest,
    "StackingClassifier": _stacking_classifier,
    "VotingClassifier": _voting_classifier,
    **dict.fromkeys(("FixedThresholdClassifier", "TunedThresholdClassifierCV"), _thresholded),
    **dict.fromkeys(("LinearDiscriminantAnalysis", "RidgeClassifier", "RidgeClassifierCV"), _linear_classifier),
    **dict.fromkeys(("SVC", "NuSVC"), _support_vectors),
}
REGRESSORS: dict[str, Callable[[Graph, Any, list[Column]], str]] = {
    "AdaBoostRegressor": _adaboost_regressor,
    "BaggingRegressor": _bagging_regressor,
    "KNeighborsRegressor": _neighbours_regressor,
    "StackingRegressor": _stacking_regressor,
    "TransformedTargetRegressor": _transformed_target,
    "VotingRegressor": _voting_regressor,
    **dict.fromkeys(("MultiOutputRegressor", "RegressorChain"), _multi_output),
    **dict.fromkeys(("SVR", "NuSVR"), _kernel_machine),
}
