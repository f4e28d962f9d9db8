"""Converts the tree ensembles of XGBoost, LightGBM and scikit-learn.

The libraries' usual converters round thresholds to single precision, and lose early stopping, categorical splits or the branch
that missing values take.
"""

import itertools
import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

import numpy
from onnx import numpy_helper

from fieldmark.graphs import Column, ConversionError, Graph, MissingSchemaError
from fieldmark.preprocessing import category_index, transform

# The relative error of a few operations in single precision.
_ROUNDING_ERROR = 1e-6
_LINKS = {
    **dict.fromkeys(("binary:logistic", "reg:logistic", "binary", "cross_entropy", "multiclassova", "LogitLink"), "logit"),
    **dict.fromkeys(("multi:softprob", "multi:softmax", "multiclass", "MultinomialLogit"), "softmax"),
    **dict.fromkeys(("count:poisson", "reg:gamma", "reg:tweedie", "survival:cox", "survival:aft"), "log"),
    **dict.fromkeys(("poisson", "gamma", "tweedie", "LogLink"), "log"),
}


@dataclass
class _Split:
    column: int
    # `EQ` holds for any of the values; `LT` and `LEQ` have one.
    test: str
    values: Sequence[float]
    yes: Any
    no: Any
    missing_is_yes: bool


# A leaf maps outputs to the values that it adds to them.
_Node: TypeAlias = _Split | dict[int, float]
# A tensor, its number of columns, and the link function.
_Margins: TypeAlias = tuple[str, int, str | None]


class Booster:
    """Gives a booster of XGBoost's or LightGBM's native API the interface of a scikit-learn estimator."""

    def __init__(self, booster: Any) -> None:
        """Reads the columns and the classes, which a booster numbers from 0."""
        self.booster_ = booster
        self.is_xgboost = hasattr(booster, "save_raw")
        self.is_multi_label = False
        if self.is_xgboost:
            learner = json.loads(booster.save_config())["learner"]
            self.is_multi_label = int(learner["learner_model_param"].get("num_target", 1)) > 1
            self.objective, count = learner["objective"]["name"], int(learner["learner_model_param"]["num_class"])
            self.feature_names_in_, self.n_features_in_ = booster.feature_names, booster.num_features()
        else:
            header = booster.dump_model(num_iteration=1)
            self.objective, count = header.get("objective", "custom"), header["num_class"]
            self.feature_names_in_, self.n_features_in_ = booster.feature_name(), booster.num_feature()
        if self.objective in ("custom", "binary:hinge"):
            raise ConversionError(f"the objective '{self.objective}' is not supported")
        name = self.objective.split()[0]
        if name.startswith(("binary", "multi")) and name != "binary:logitraw" or name == "cross_entropy":
            self.classes_ = numpy.arange(max(count, 2))

    def predict(self, rows: Any) -> Any:
        """Returns classes or values."""
        if not hasattr(self, "classes_"):
            return self._outputs(rows)
        probabilities = self.predict_proba(rows)
        return probabilities > 0.5 if self.is_multi_label else probabilities.argmax(axis=1)

    def predict_proba(self, rows: Any) -> Any:
        """Returns the probability of each class."""
        outputs = self._outputs(rows)
        return outputs if outputs.ndim == 2 else numpy.column_stack([1 - outputs, outputs])

    def _outputs(self, rows: Any) -> Any:
        if not self.is_xgboost:
            return self.booster_.predict(rows)
        from scipy.special import softmax
        from xgboost import DMatrix

        is_margin = self.objective == "multi:softmax"
        rounds = (0, _best_rounds(self.booster_))
        outputs = self.booster_.predict(DMatrix(rows, enable_categorical=True), output_margin=is_margin, iteration_range=rounds)
        return softmax(outputs, axis=1) if is_margin else outputs


def convert(graph: Graph, model: Any, columns: list[Column], *, decision: bool = False) -> str | None:
    """Returns an ensemble's values, probabilities or `decision` values, or None if the model is not one."""
    if isinstance(model, Booster):
        read = ENSEMBLES["XGBModel" if model.is_xgboost else "LGBMModel"]
    elif names := [kind.__name__ for kind in type(model).__mro__ if kind.__name__ in ENSEMBLES]:
        read = ENSEMBLES[names[0]]
    else:
        return None
    tensor, width, link = read(graph, model, columns)
    if decision:
        return graph.add("Mul", tensor, graph.real([-1, 1])) if width == 1 else tensor
    tensor = inverse_link(graph, tensor, link)
    return with_complement(graph, tensor) if width == 1 and hasattr(model, "classes_") else tensor


def isolation_scores(graph: Graph, model: Any, columns: list[Column]) -> str:
    """Returns the decision values of an `IsolationForest`, which are negative for outliers."""
    from sklearn.ensemble._iforest import _average_path_length

    trees = []
    for member, features in zip(model.estimators_, model.estimators_features_, strict=True):
        nodes = member.tree_.__getstate__()["nodes"].copy()
        if len(features) < len(columns):
            nodes["feature"] = features[nodes["feature"].clip(0)]
        lengths = member.tree_.compute_node_depths() - 1 + _average_path_length(nodes["n_node_samples"])
        trees.append((0, partial(_forest_node, nodes.tolist(), lengths[:, None])))
    total = _ensemble(graph, graph.cast(graph.matrix(columns), "float32"), columns, trees, 1)
    rate = -numpy.log(2) / len(trees) / _average_path_length([model.max_samples_])
    return graph.add("Sub", graph.real(-model.offset_), graph.add("Exp", graph.add("Mul", total, graph.real(rate))))


def with_complement(graph: Graph, probability: str) -> str:
    """Returns the columns 1 - p and p."""
    return graph.join([graph.add("Sub", graph.real(1), probability), probability])


def inverse_link(graph: Graph, margin: str, link: str | None) -> str:
    """Turns margins into probabilities or values."""
    if link == "half logit":
        return inverse_link(graph, graph.add("Add", margin, margin), "logit")
    if link == "logit":
        # ONNX Runtime's Sigmoid is an approximation that loses small probabilities.
        return graph.add("Reciprocal", graph.add("Add", graph.add("Exp", graph.add("Neg", margin)), graph.real(1)))
    return margin if link is None else graph.add("Exp" if link == "log" else "Softmax", margin)


def _ensemble(
    graph: Graph, matrix: str, columns: list[Column], trees: Iterable[tuple[Any, Callable[[Any], _Node]]], width: int
) -> str:
    """Sums trees, each of which is its root and a function that reads a node."""
    nodes, leaves = [], []
    thresholds: dict[int, set[float]] = defaultdict(set)
    for tree, (root, read) in enumerate(trees):
        numbers = itertools.count(1)
        pending = [(0, root)]
        while pending:
            number, source = pending.pop()
            node = read(source)
            if isinstance(node, dict):
                nodes.append((tree, number, 0, "LEAF", 0, 0, 0, 0.0))
                leaves += [(tree, number, target, weight) for target, weight in node.items()]
                continue
            thresholds[node.column].update(node.values)
            yes = next(numbers)
            for value in _lowered(node.values, columns[node.column]) if node.test == "LT" else node.values:
                no = next(numbers)
                nodes.append((tree, number, int(node.column), f"BRANCH_{node.test}", yes, no, int(node.missing_is_yes), value))
                number = no
            pending += [(yes, node.yes), (number, node.no)]
    # Only XGBoost uses this test, and splits at training values.
    is_at_values = any(node[3] == "BRANCH_LT" for node in nodes)
    for index, values in thresholds.items():
        columns[index].split(sorted(values), is_at_values=is_at_values)
        graph.has_lowered_thresholds |= is_at_values and columns[index].is_inexact
    keys = ("treeids", "nodeids", "featureids", "modes", "truenodeids", "falsenodeids", "missing_value_tracks_true", "values")
    names = [f"nodes_{key}" for key in keys] + [f"target_{key}" for key in ("treeids", "nodeids", "ids", "weights")]
    attributes: dict[str, Any] = dict(zip(names, [*zip(*nodes, strict=True), *zip(*leaves, strict=True)], strict=True))
    for name in ("nodes_values", "target_weights"):
        attributes[f"{name}_as_tensor"] = numpy_helper.from_array(numpy.array(attributes.pop(name), "float64"))
    matrix = graph.cast(matrix, "float64")
    return graph.cast(graph.add("TreeEnsembleRegressor", matrix, domain="ai.onnx.ml", n_targets=width, **attributes))


def _lowered(thresholds: Sequence[float], column: Column) -> Sequence[float]:
    """XGBoost splits at a training value. If the graph computes it slightly lower, it must still reach the split."""
    if not column.is_inexact:
        return thresholds
    return [value - _ROUNDING_ERROR * (abs(value) + abs(column.offset / column.scale)) for value in thresholds]


def _encoded(graph: Graph, columns: list[Column], categories: dict[int, list[Any]]) -> list[Column]:
    """Replaces native categorical features by their codes. An unknown category counts as a missing value."""
    columns = list(columns)
    for index, values in categories.items():
        feature = columns[index].feature
        if feature is None or columns[index].tensor:
            raise ConversionError("a native categorical feature is computed by an earlier step")
        feature.is_native, feature.categories = True, values
        if not feature.is_coded:
            codes = graph.real([*range(len(values)), numpy.nan])
            [columns[index]] = graph.columns(graph.add("Gather", codes, category_index(graph, columns[index], values)), 1)
    return columns


def _with_missing(graph: Graph, columns: list[Column], markers: list[float]) -> str:
    """Returns the columns, with NaN where a column has its marker for missing values."""
    matrix = graph.matrix(columns)
    if numpy.isnan(markers).all():
        return matrix
    for column, marker in zip(columns, markers, strict=True):
        column.mark([marker])
    return graph.add("Where", graph.add("Equal", matrix, graph.real(markers)), graph.real(numpy.nan), matrix)


def _best_rounds(booster: Any) -> int:
    """Returns the number of rounds that early stopping selected, or 0 for all."""
    return int(booster.attr("best_iteration") or -1) + 1


def _xgboost(graph: Graph, model: Any, columns: list[Column]) -> _Margins:
    booster = model.booster_ if isinstance(model, Booster) else model.get_booster()
    learner = json.loads(booster.save_raw("json"))["learner"]
    boosting, parameters = learner["gradient_booster"], learner["learner_model_param"]
    forest = boosting.get("gbtree", boosting)["model"]
    if "trees" not in forest or any(int(tree["tree_param"]["size_leaf_vector"]) > 1 for tree in forest["trees"]):
        raise ConversionError("XGBoost's linear booster and its multi-output trees are not supported")
    total = booster.num_boosted_rounds()
    rounds = min(_best_rounds(booster) or total, total)
    if rounds < total:
        graph.notes.append(f"early stopping: uses the first {rounds} of {total} boosting rounds")
    stored = dict(enumerate(forest.get("cats", {}).get("enc", [])))
    native = [index for index, kind in enumerate(learner.get("feature_types", [])) if kind == "c"]
    columns = _encoded(graph, columns, {index: _xgboost_categories(stored.get(index), columns[index]) for index in native})
    # XGBoost treats the zeros that a sparse matrix omits as missing values.
    missing = getattr(model, "missing", None)
    markers = [0 if column.is_sparse else numpy.nan if missing is None else missing for column in columns]
    matrix = graph.cast(_with_missing(graph, columns, markers), "float32")
    used = forest["trees"][: len(forest["trees"]) * rounds // total]
    weights = boosting.get("weight_drop") or forest.get("weight_drop") or itertools.repeat(1)
    trees = [(0, partial(_xgboost_node, *tree)) for tree in zip(used, forest["tree_info"], weights, strict=False)]
    width, link = max(forest["tree_info"]) + 1, _LINKS.get(learner["objective"]["name"])
    base = numpy.array(json.loads(parameters["base_score"]), "float64")
    base = numpy.log(base / (1 - base)) if link == "logit" else numpy.log(base) if link == "log" else base
    return graph.add("Add", _ensemble(graph, matrix, columns, trees, width), graph.real(base)), width, link


def _xgboost_categories(stored: dict[str, Any] | None, column: Column) -> list[Any]:
    if stored and "offsets" not in stored:
        return list(stored["values"])
    # XGBoost counts characters but stores bytes, so it truncates categories outside ASCII.
    if stored and stored["values"] and min(stored["values"]) >= 0:
        return [bytes(stored["values"][start:end]).decode() for start, end in itertools.pairwise(stored["offsets"])]
    if column.feature is None or not column.feature.stated:
        name = f"'{column.feature.name}'" if column.feature and column.feature.name else "a categorical feature"
        raise MissingSchemaError(f"it does not record the categories of {name} (XGBoost 3.1 and later record those in ASCII)")
    return column.feature.stated


def _xgboost_node(tree: dict[str, Any], target: int, weight: float, node: int) -> _Node:
    left, right, column = tree["left_children"][node], tree["right_children"][node], tree["split_indices"][node]
    value, missing_is_left = float(numpy.float32(tree["split_conditions"][node])), bool(tree["default_left"][node])
    if left < 0:
        return {target: value * weight}
    if not tree["split_type"][node]:
        return _Split(column, "LT", [value], left, right, missing_is_left)
    position = tree["categories_nodes"].index(node)
    start, size = tree["categories_segments"][position], tree["categories_sizes"][position]
    return _Split(column, "EQ", tree["categories"][start : start + size], right, left, not missing_is_left)


def _lightgbm(graph: Graph, estimator: Any, columns: list[Column]) -> _Margins:
    booster = estimator.booster_
    # Like `predict`, this stops at the best iteration.
    model = booster.dump_model()
    parameters = dict(re.findall(r"(?m)^\[(\w+): (.*)\]$", booster.model_to_string(num_iteration=1)))
    if categories := model["pandas_categorical"]:
        # LightGBM lists the categories of every pandas Categorical, but not which columns they belong to.
        native = sorted(map(int, re.findall(r"\d+", parameters.get("categorical_feature", ""))))
        if len(native) != len(categories):
            native = [index for index, column in enumerate(columns) if column.feature and column.feature.stated]
        if len(native) != len(categories):
            raise MissingSchemaError(f"it does not record which {len(categories)} of its columns were pandas categoricals")
        columns = _encoded(graph, columns, dict(zip(native, categories, strict=True)))
    width = model["num_tree_per_iteration"]
    objective, *options = model.get("objective", "custom").split()
    weight = next((float(option.partition(":")[2]) for option in options if option.startswith("sigmoid:")), 1.0)
    weight /= len(model["tree_info"]) // width if model["average_output"] else 1
    roots = [tree["tree_structure"] for tree in model["tree_info"]]
    trees = [(root, partial(_lightgbm_node, index % width, weight)) for index, root in enumerate(roots)]
    is_coded = [bool(model["feature_infos"].get(name, {}).get("values")) for name in model["feature_names"]]
    markers = [0 if parameters.get("zero_as_missing") == "1" and not coded else numpy.nan for coded in is_coded]
    matrix = _with_missing(graph, columns, markers)
    if any(is_coded):
        # LightGBM truncates codes to integers.
        whole = graph.add("Mul", graph.add("Sign", matrix), graph.add("Floor", graph.add("Abs", matrix)))
        matrix = graph.add("Where", is_coded, whole, matrix)
    return _ensemble(graph, matrix, columns, trees, width), width, _LINKS.get(objective)


def _lightgbm_node(target: int, weight: float, node: dict[str, Any]) -> _Node:
    if "leaf_value" in node:
        return {target: node["leaf_value"] * weight}
    column, threshold, left, right = node["split_feature"], node["threshold"], node["left_child"], node["right_child"]
    if node["decision_type"] == "==":
        return _Split(column, "EQ", [int(code) for code in str(threshold).split("||")], left, right, False)
    # If a feature had no missing values during training, NaN counts as 0.
    missing_is_left = threshold >= 0 if node["missing_type"] == "None" else node["default_left"]
    return _Split(column, "LEQ", [threshold], left, right, missing_is_left)


def _histogram(graph: Graph, model: Any, columns: list[Column]) -> _Margins:
    columns = transform(graph, getattr(model, "_preprocessor", None), columns)
    width = model.n_trees_per_iteration_
    trees = [(0, partial(_histogram_node, tree, target)) for step in model._predictors for target, tree in enumerate(step)]
    total = _ensemble(graph, graph.matrix(columns), columns, trees, width)
    margin = graph.add("Add", total, graph.real(model._baseline_prediction))
    return margin, width, _LINKS.get(type(model._loss.link).__name__)


def _histogram_node(tree: Any, target: int, index: int) -> _Node:
    node = tree.nodes[index]
    if node["is_leaf"]:
        return {target: node["value"]}
    test, values = "LEQ", [node["num_threshold"]]
    if node["is_categorical"]:
        bits = tree.raw_left_cat_bitsets[node["bitset_idx"]]
        # Without categories, only missing values go left.
        test, values = "EQ", [code for code in range(256) if bits[code // 32] >> code % 32 & 1] or [-1]
    return _Split(node["feature_idx"], test, values, node["left"], node["right"], node["missing_go_to_left"])


def _forest(graph: Graph, model: Any, columns: list[Column]) -> _Margins:
    members, trees = getattr(model, "estimators_", [model]), []
    for member in members:
        values = member.tree_.value
        values = values / values.sum(axis=2, keepdims=True) if hasattr(model, "classes_") else values
        values = values.reshape(member.tree_.node_count, -1)
        trees.append((0, partial(_forest_node, member.tree_.__getstate__()["nodes"].tolist(), values / len(members))))
    width = values.shape[1]
    return _ensemble(graph, graph.cast(graph.matrix(columns), "float32"), columns, trees, width), width, None


def _gradient_boosting(graph: Graph, model: Any, columns: list[Column]) -> _Margins:
    if model.init not in (None, "zero"):
        raise ConversionError(f"there is no converter for a {type(model).__name__} that starts from another estimator")
    width, trees = model.estimators_.shape[1], []
    for (_, target), member in numpy.ndenumerate(model.estimators_):
        values = model.learning_rate * member.tree_.value[:, 0] * (numpy.arange(width) == target)
        trees.append((0, partial(_forest_node, member.tree_.__getstate__()["nodes"].tolist(), values)))
    total = _ensemble(graph, graph.cast(graph.matrix(columns), "float32"), columns, trees, width)
    margin = graph.add("Add", total, graph.real(model._raw_predict_init(numpy.zeros((1, len(columns)), "float32"))))
    if not hasattr(model, "classes_"):
        return margin, width, None
    return margin, width, "softmax" if width > 1 else "half logit" if model.loss == "exponential" else "logit"


def _forest_node(nodes: list[Any], values: Any, index: int) -> _Node:
    # The branch of missing values was added in scikit-learn 1.3.
    left, right, column, threshold, _, _, _, *missing_is_left = nodes[index]
    if left < 0:
        return {target: value for target, value in enumerate(values[index].tolist()) if value} or {0: 0.0}
    return _Split(column, "LEQ", [threshold], left, right, any(missing_is_left))


_FAMILIES: dict[str, Callable[[Graph, Any, list[Column]], _Margins]] = {
    **dict.fromkeys(("DecisionTree", "ExtraTree", "ExtraTrees", "RandomForest"), _forest),
    **dict.fromkeys(("XGB", "XGBRF"), _xgboost),
    "LGBM": _lightgbm,
    "GradientBoosting": _gradient_boosting,
    "HistGradientBoosting": _histogram,
}
# By the name of a class, which also stands for its subclasses.
ENSEMBLES = {family + kind: read for family, read in _FAMILIES.items() for kind in ("Classifier", "Regressor")}
ENSEMBLES |= {"XGBModel": _xgboost, "LGBMModel": _lightgbm}
