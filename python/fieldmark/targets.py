"""Decides whether a model's output is its target, and converts the inverse transform of a `TransformedTargetRegressor`."""

import itertools
import json
from typing import Any

import numpy

from fieldmark.graphs import ConversionError, Graph
from fieldmark.trees import inverse_link

SURVIVAL_LIBRARIES = ("sksurv", "lifelines")
SURVIVAL = (
    "it is a survival model, for which there is no converter. Fieldmark has no survival metrics, so its output needs "
    'role = "unscored"'
)
# The name of the output, from which `Output::unscored` in the protocol package gives the reason.
_OBJECTIVES = {"survival:cox": "hazard_ratio", "binary:logitraw": "raw_margin"}
_OBJECTIVES |= dict.fromkeys(("rank:ndcg", "rank:map", "rank:pairwise", "lambdarank", "rank_xendcg"), "ranking_score")


def last_estimator(model: Any) -> Any:
    """Returns the estimator that makes the predictions of a pipeline or a search."""
    if type(model).__name__ == "FrozenEstimator":
        return last_estimator(model.estimator)
    if hasattr(model, "best_estimator_"):
        return last_estimator(model.best_estimator_)
    return last_estimator(model.steps[-1][1]) if hasattr(model, "steps") else model


def objective(model: Any) -> str:
    """Returns the objective of an XGBoost or LightGBM model, or else an empty string."""
    booster: Any = model.get_booster() if hasattr(model, "get_booster") else getattr(model, "booster_", None)
    if hasattr(booster, "save_config"):
        return str(json.loads(booster.save_config())["learner"]["objective"]["name"])
    return "" if booster is None else str(booster.dump_model(num_iteration=1).get("objective", "custom").split()[0])


def unscored_output(model: Any) -> str | None:
    """Returns the name of what a model without classes predicts, unless that is its target."""
    from sklearn.base import ClusterMixin, DensityMixin, OutlierMixin

    model = last_estimator(model)
    kind = type(model).__name__
    if kind in ("VotingRegressor", "BaggingRegressor", "MultiOutputRegressor"):
        return next(filter(None, map(unscored_output, model.estimators_)), None)
    if kind in ("TransformedTargetRegressor", "StackingRegressor"):
        return unscored_output(model.regressor_ if hasattr(model, "regressor_") else model.final_estimator_)
    if isinstance(model, ClusterMixin | DensityMixin | OutlierMixin):
        return "inlier" if isinstance(model, OutlierMixin) else "cluster"
    return _OBJECTIVES.get(objective(model))


def inverse_transform(graph: Graph, step: Any, tensor: str, width: int) -> str:
    """Maps predictions of the shape [rows, width] back to the scale of the target."""
    kind = type(step).__name__
    if step is None or isinstance(step, str):
        return tensor
    if kind == "Pipeline":
        for _, part in reversed(step.steps):
            tensor = inverse_transform(graph, part, tensor, width)
        return tensor
    if kind == "FunctionTransformer":
        return _function(graph, step, tensor, width)
    if kind in ("StandardScaler", "RobustScaler", "MinMaxScaler", "MaxAbsScaler"):
        offset, shifted = step.inverse_transform(numpy.outer([0.0, 1.0], numpy.ones(width)))
        return graph.add("Add", graph.add("Mul", tensor, graph.real(shifted - offset)), graph.real(offset))
    if kind not in ("PowerTransformer", "QuantileTransformer"):
        raise ConversionError(f"there is no converter for a target that is transformed with {kind}")
    if getattr(step, "standardize", False):
        tensor = inverse_transform(graph, step._scaler, tensor, width)
    inverse = _power if kind == "PowerTransformer" else _quantile
    return graph.join([inverse(graph, step, graph.add("Gather", tensor, [index], axis=1), index) for index in range(width)])


def interpolate(graph: Graph, tensor: str, x: Any, y: Any) -> str:
    """Interpolates one column linearly: each segment adds its rise, times the fraction of it that lies below the value."""
    x, y = graph.real(x), graph.real(y)
    fractions = graph.add("Div", graph.add("Sub", tensor, x[:-1]), numpy.diff(x))
    rises = graph.add("MatMul", graph.add("Clip", fractions, graph.real(0), graph.real(1)), numpy.diff(y)[:, None])
    return graph.add("Min", graph.add("Add", rises, y[0]), y[-1])


def _function(graph: Graph, step: Any, tensor: str, width: int) -> str:
    """Recognises a function by its values, which also covers `lambda y: 10**y`."""
    points = numpy.outer([-1.5, 0.3, 1.7, 5.0, 12.0], numpy.ones(width))
    values = numpy.asarray(step.inverse_transform(points.copy()), "float64").reshape(points.shape)

    def equals(candidate: Any) -> bool:
        return numpy.allclose(values, candidate, rtol=1e-9, atol=0)

    def exponential(rate: float) -> str:
        return graph.add("Exp", graph.add("Mul", tensor, graph.real(rate)))

    slope = (values[-1] - values[0]) / (points[-1] - points[0])
    if equals(values[0] + slope * (points - points[0])):
        return graph.add("Add", graph.add("Mul", tensor, graph.real(slope)), graph.real(values[0] - slope * points[0]))
    for base, shift in itertools.product((numpy.e, 2, 10), (0, 1)):
        if equals(base**points - shift):
            return graph.add("Sub", exponential(numpy.log(base)), graph.real(shift))
    for exponent in (2, 3, -1):
        if equals(points**exponent):
            return graph.add("Pow", tensor, graph.real(exponent))
    if equals(numpy.sinh(points)):
        return graph.add("Div", graph.add("Sub", exponential(1), exponential(-1)), graph.real(2))
    if equals(1 / (1 + numpy.exp(-points))):
        return inverse_link(graph, tensor, "logit")
    name = getattr(step.inverse_func, "__name__", type(step.inverse_func).__name__)
    raise ConversionError(f"its target is transformed back with the Python function '{name}'")


def _power(graph: Graph, step: Any, tensor: str, index: int) -> str:
    def box_cox(values: str, exponent: float) -> str:
        if abs(exponent) < numpy.spacing(1.0):
            return graph.add("Exp", values)
        base = graph.add("Add", graph.add("Mul", values, graph.real(exponent)), graph.real(1))
        return graph.add("Pow", base, graph.real(1 / exponent))

    exponent, one = step.lambdas_[index], graph.real(1)
    if step.method == "box-cox":
        return box_cox(tensor, exponent)
    positive = graph.add("Sub", box_cox(tensor, exponent), one)
    negative = graph.add("Sub", one, box_cox(graph.add("Neg", tensor), 2 - exponent))
    return graph.add("Where", graph.add("Less", tensor, graph.real(0)), negative, positive)


def _quantile(graph: Graph, step: Any, tensor: str, index: int) -> str:
    if step.output_distribution == "normal":
        # scikit-learn takes the extreme quantiles within this distance of 0 and 1.
        tail = _normal_tail(graph, graph.add("Abs", tensor))
        tail = graph.add("Where", graph.add("Less", tail, graph.real(1e-7)), graph.real(0), tail)
        tensor = graph.add("Where", graph.add("Less", tensor, graph.real(0)), tail, graph.add("Sub", graph.real(1), tail))
    return interpolate(graph, tensor, step.references_, step.quantiles_[:, index])


def _normal_tail(graph: Graph, z: str) -> str:
    """Returns P(Z > z) for z ≥ 0, as exp(-z²/2) times a polynomial in 1 / (1 + z/4). Erf has only single precision."""
    from scipy.special import erfcx

    points = numpy.linspace(0.35, 1, 200)
    coefficients = numpy.polyfit(points, erfcx(4 * (1 / points - 1) / numpy.sqrt(2)) / 2, 11)
    t = graph.add("Div", graph.real(4), graph.add("Add", z, graph.real(4)))
    total = graph.real(coefficients[0])
    for coefficient in coefficients[1:]:
        total = graph.add("Add", graph.add("Mul", t, total), graph.real(coefficient))
    return graph.add("Mul", total, graph.add("Exp", graph.add("Mul", graph.add("Mul", z, z), graph.real(-0.5))))
