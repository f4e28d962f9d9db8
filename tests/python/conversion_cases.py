"""The models and tables of `differential.py`: a case for each class in the converter's registry, on each type of column."""

import zlib
from dataclasses import dataclass, field, replace

import lightgbm
import numpy
import pandas
import xgboost
from sklearn.base import ClusterMixin, DensityMixin, OutlierMixin, is_classifier, is_regressor
from sklearn.compose import make_column_transformer
from sklearn.feature_selection import f_regression
from sklearn.pipeline import make_pipeline
from sklearn.utils import all_estimators

KINDS = ("float32", "float64", "integer", "boolean", "date", "category")
TRAINING_ROWS, TEST_ROWS = 240, 60
_CLASSES = dict(all_estimators()) | {
    name: getattr(library, name)
    for library, prefix in ((xgboost, "XGB"), (lightgbm, "LGBM"))
    for name in dir(library)
    if name.startswith(prefix)
}
_DEFAULTS = {"random_state": 0, "n_estimators": 8, "n_jobs": 1, "cv": 2}

# The classes of the registry that have no case, and why.
EXCLUDED = {
    **dict.fromkeys(("CountVectorizer", "TfidfVectorizer", "TfidfTransformer"), "it reads texts; see test_texts.py"),
    **dict.fromkeys(("DictVectorizer", "FeatureHasher"), "it reads dictionaries, which a table does not hold"),
    **dict.fromkeys(("LabelBinarizer", "LabelEncoder"), "it encodes targets, and is not a step of a pipeline"),
    **dict.fromkeys(("XGBModel", "LGBMModel", "_ConstantPredictor"), "it is a base class or a part of another"),
    "KernelCenterer": "it reads a kernel matrix",
    "NearestNeighbors": "it has neither `predict` nor `transform`",
}


def new(name, *arguments, **options):
    """Returns a small, reproducible estimator."""
    model = _CLASSES[name](*arguments, **options)
    defaults = _DEFAULTS | ({"verbose": -1, "min_child_samples": 5} if name.startswith("LGBM") else {})
    if name.startswith("LGBM"):
        return model.set_params(**{key: value for key, value in defaults.items() if key not in options and key != "cv"})
    known = model.get_params(deep=False)
    return model.set_params(**{key: value for key, value in defaults.items() if key in known and key not in options})


def table(kind, seed):
    """Returns rows, and a signal in them. `a`, `b` and `c` repeat their values, so that rows lie on the thresholds of trees."""
    random, count = numpy.random.default_rng(seed), TRAINING_ROWS + TEST_ROWS
    a, b, c = (random.integers(0, size, count) for size in ((2, 2, 2) if kind == "boolean" else (9, 5, 40)))
    u, v = random.normal(3, 1, count), random.normal(-20, 5, count)
    if kind == "date":
        unit = ("ns", "us", "ms", "s")[seed % 4]
        start = numpy.datetime64("2021-03-01")
        days = [start + a * 45, start + (b * 7001).astype("timedelta64[m]") * 13, start - c * 31]
        columns = [values.astype(f"datetime64[{unit}]") for values in days]
    elif kind == "category":
        words = numpy.array(["north", "south", "01067", "west", "Zürich"])
        columns = [pandas.cut(a, [-1, 2, 5, 9]), words[b], pandas.Categorical(words[c % 3], words[::-1])]
    elif kind.startswith("float"):
        columns = [values.astype(kind) for values in (a + 1, (b * 0.3 - 0.2).round(1), (c * 1.7 + 100).round(1))]
    else:
        columns = [values.astype("bool" if kind == "boolean" else "int64") for values in (a, b, c)]
    precision = "float32" if kind == "float32" else "float64"
    rows = pandas.DataFrame(dict(zip("abc", columns, strict=True)) | {"u": u.astype(precision), "v": v.astype(precision)})
    signal = sum(values / values.std() * weight for values, weight in zip((a, b, c, u, v), (3, -2, 2, 1, 1), strict=True))
    return rows, (signal - signal.mean()) / signal.std() + random.normal(0, 0.4, count)


def prepared(kind, *steps, scaler="StandardScaler", **options):
    """Returns a pipeline that makes numbers of a table with this kind of columns, and then applies `steps`."""
    first = new(scaler, **options)
    if kind in ("date", "category"):
        own = new("OneHotEncoder", sparse_output=False) if kind == "category" else new(scaler, **options)
        first = make_column_transformer((own, ["a", "b", "c"]), (first, ["u", "v"]))
    return make_pipeline(first, *steps)


@dataclass
class Case:
    """How a class is used."""

    # Takes the kind of columns, and returns an estimator.
    build: object
    # binary, classes, value, values or labels. By default it follows from the estimator.
    target: str = None
    # Whether `v`, and `a` if it has floats, have missing values.
    has_gaps: bool = False
    # Whether the converter does not reproduce the class, and must name it in its refusal.
    is_refused: bool = False
    # Whether the converter is told the types of the columns, because the model cannot show them.
    states_types: bool = False
    # Turns the fitted estimator into the model that is saved.
    saved: object = field(default=lambda model: model)


def last(name, *arguments, target=None, scaler="StandardScaler", is_refused=False, **options):
    """The case of an estimator at the end of a pipeline."""
    scaling = {"scaler": scaler, "clip": True} if scaler == "MinMaxScaler" else {}
    return Case(lambda kind: prepared(kind, new(name, *arguments, **options), **scaling), target, is_refused=is_refused)


def step(name, *arguments, is_exact=True, has_gaps=False, is_refused=False, **options):
    """The case of a transformer. XGBoost after it shows an error in the last bit, if the conversion is meant to have none."""

    def build(kind):
        members = [("linear", new("Ridge"))] + [("trees", new("XGBRegressor"))] * is_exact
        steps = [new(name, *arguments, **options), new("VotingRegressor", members)]
        return prepared(kind, *steps) if kind in ("date", "category") else make_pipeline(*steps)

    return Case(build, has_gaps=has_gaps, is_refused=is_refused)


def scaler(name, **options):
    return Case(lambda kind: prepared(kind, new("XGBRegressor"), scaler=name, **options), states_types=name == "MaxAbsScaler")


def encoder(name, **options):
    def build(_):
        columns = make_column_transformer((new(name, **options), ["a", "b", "c"]), remainder="passthrough")
        return make_pipeline(columns, new("XGBRegressor"))

    return Case(build)


def of_pipelines(name, members, target=None, **options):
    """The case of a meta-estimator whose members are whole pipelines. A single member is not in a list."""

    def build(kind):
        if isinstance(members, str):
            return new(name, prepared(kind, new(members)), **options)
        return new(name, [(member, prepared(kind, new(member))) for member in members], **options)

    return Case(build, target)


def native(library, target, **parameters):
    """The case of a booster of the native API, which takes no dates, and categories only as those of pandas."""

    def build(kind):
        options = {"enable_categorical": True} if library == "XGB" else {}
        return new(library + ("Classifier" if target == "classes" else "Regressor"), **options, **parameters)

    return Case(build, target, has_gaps=True, saved=lambda model: model.get_booster() if library == "XGB" else model.booster_)


_WITH_DEFAULTS = """
    ARDRegression AdaBoostClassifier AdaBoostRegressor BaggingClassifier BaggingRegressor BayesianRidge BernoulliNB
    DecisionTreeClassifier DecisionTreeRegressor ElasticNetCV ExtraTreeClassifier ExtraTreeRegressor ExtraTreesClassifier
    ExtraTreesRegressor GaussianNB GaussianProcessRegressor GradientBoostingClassifier GradientBoostingRegressor HuberRegressor
    IsolationForest KNeighborsClassifier KNeighborsRegressor LGBMClassifier LGBMRegressor Lars LarsCV LassoCV LassoLarsCV
    LinearDiscriminantAnalysis LinearRegression LinearSVC LinearSVR LogisticRegression LogisticRegressionCV NuSVC NuSVR
    OneClassSVM OrthogonalMatchingPursuit OrthogonalMatchingPursuitCV PLSRegression PassiveAggressiveClassifier
    PassiveAggressiveRegressor Perceptron RANSACRegressor RandomForestClassifier RandomForestRegressor Ridge RidgeCV
    RidgeClassifier RidgeClassifierCV SGDClassifier SGDOneClassSVM SGDRegressor SVC SVR XGBClassifier XGBRFClassifier
    XGBRFRegressor XGBRegressor
"""
_CLASSIFIERS = ["LogisticRegression", "XGBClassifier", "RandomForestClassifier"]
_REGRESSORS = ["Ridge", "XGBRegressor", "LGBMRegressor"]

# By the name of a class. What follows a space names a further case.
CASES = {name: last(name) for name in _WITH_DEFAULTS.split()} | {
    **{name: last(name, alpha=0.01) for name in ("ElasticNet", "Lasso", "LassoLars", "QuantileRegressor")},
    **{name: last(name, alpha=0.01) for name in ("GammaRegressor", "PoissonRegressor", "TweedieRegressor")},
    **{name: last(name, max_iter=15) for name in ("HistGradientBoostingClassifier", "HistGradientBoostingRegressor")},
    **{name: last(name, hidden_layer_sizes=(8,), max_iter=30) for name in ("MLPClassifier", "MLPRegressor")},
    **{name: last(name, scaler="MinMaxScaler") for name in ("ComplementNB", "MultinomialNB")},
    "CategoricalNB": Case(lambda kind: prepared(kind, new("KBinsDiscretizer", encode="ordinal"), new("CategoricalNB"))),
    **{name: last(name, 3) for name in ("KMeans", "MiniBatchKMeans")},
    **{name: last(name, n_components=2, reg_covar=0.01) for name in ("BayesianGaussianMixture", "GaussianMixture")},
    **{name: last(name, 1e4, weights="distance") for name in ("RadiusNeighborsClassifier", "RadiusNeighborsRegressor")},
    **{name: last(name, alpha=0.01, target="values") for name in ("MultiTaskElasticNet", "MultiTaskLasso")},
    **{name: last(name, target="values") for name in ("MultiTaskElasticNetCV", "MultiTaskLassoCV")},
    **{f"{name} values": last(name, target="values") for name in ("LinearRegression", "RandomForestRegressor", "XGBRegressor")},
    **{f"{name} distance": last(name, weights="distance") for name in ("KNeighborsClassifier", "KNeighborsRegressor")},
    "GaussianProcessClassifier": last("GaussianProcessClassifier", optimizer=None, target="binary", is_refused=True),
    "LassoLarsIC": last("LassoLarsIC", noise_variance=1.0),
    "LocalOutlierFactor": last("LocalOutlierFactor", novelty=True),
    "QuadraticDiscriminantAnalysis": last("QuadraticDiscriminantAnalysis", reg_param=0.1),
    "SVC probability": last("SVC", probability=True),
    "TheilSenRegressor": last("TheilSenRegressor", max_subpopulation=50),
    "XGBRegressor quantiles": last("XGBRegressor", objective="reg:quantileerror", quantile_alpha=numpy.array([0.1, 0.5, 0.9])),
    "XGBClassifier booster": native("XGB", "classes"),
    "LGBMRegressor booster": native("LGBM", "value"),
    "LGBMRegressor cross_entropy": native("LGBM", "flags", objective="cross_entropy"),
    # Meta-estimators.
    "BaggingClassifier features": last("BaggingClassifier", new("LogisticRegression"), max_features=0.6),
    "CalibratedClassifierCV": of_pipelines("CalibratedClassifierCV", "LinearSVC", "classes"),
    "CalibratedClassifierCV binary": of_pipelines("CalibratedClassifierCV", "LGBMClassifier", "binary"),
    "CalibratedClassifierCV isotonic": of_pipelines("CalibratedClassifierCV", "SVC", "classes", method="isotonic"),
    "CalibratedClassifierCV temperature": of_pipelines("CalibratedClassifierCV", "GaussianNB", method="temperature"),
    "ClassifierChain": last("ClassifierChain", new("LogisticRegression"), target="labels", cv=None),
    "FixedThresholdClassifier": of_pipelines("FixedThresholdClassifier", "LogisticRegression", "binary", threshold=0.7),
    "FrozenEstimator": Case(lambda kind: prepared(kind, new("Ridge")), saved=lambda model: _CLASSES["FrozenEstimator"](model)),
    "GridSearchCV": of_pipelines("GridSearchCV", "Ridge", param_grid={"ridge__alpha": [1, 50]}),
    "MultiOutputClassifier": of_pipelines("MultiOutputClassifier", "LogisticRegression", "labels"),
    "MultiOutputRegressor": of_pipelines("MultiOutputRegressor", "XGBRegressor", "values"),
    "OneVsOneClassifier": last("OneVsOneClassifier", new("LogisticRegression")),
    "OneVsRestClassifier": of_pipelines("OneVsRestClassifier", "LogisticRegression", "classes"),
    "OneVsRestClassifier labels": of_pipelines("OneVsRestClassifier", "LinearSVC", "labels"),
    "RandomizedSearchCV": of_pipelines("RandomizedSearchCV", "SVC", param_distributions={"svc__C": [1, 5]}, n_iter=2),
    "RegressorChain": last("RegressorChain", new("Ridge"), target="values", order=[1, 0], cv=None),
    "RFE": last("RFE", new("LogisticRegression")),
    "RFECV": last("RFECV", new("Ridge")),
    "SelfTrainingClassifier": last("SelfTrainingClassifier", new("LogisticRegression")),
    "StackingClassifier": of_pipelines("StackingClassifier", [*_CLASSIFIERS, "SVC"], "classes"),
    "StackingClassifier binary": of_pipelines("StackingClassifier", [*_CLASSIFIERS, "LinearSVC"], "binary"),
    "StackingClassifier predict": of_pipelines("StackingClassifier", _CLASSIFIERS, stack_method="predict"),
    "StackingRegressor": of_pipelines("StackingRegressor", _REGRESSORS),
    "StackingRegressor passthrough": last("StackingRegressor", [("trees", new("XGBRegressor"))], passthrough=True),
    "TransformedTargetRegressor": of_pipelines("TransformedTargetRegressor", "Ridge", func=numpy.log, inverse_func=numpy.exp),
    "TunedThresholdClassifierCV": of_pipelines("TunedThresholdClassifierCV", "LogisticRegression", "binary"),
    "VotingClassifier": of_pipelines("VotingClassifier", _CLASSIFIERS, voting="soft", weights=[2, 1, 1]),
    "VotingClassifier hard": of_pipelines("VotingClassifier", [*_CLASSIFIERS, "SVC"]),
    "VotingRegressor": of_pipelines("VotingRegressor", _REGRESSORS, weights=[1, 2, 3]),
    # Transformers.
    **{name: scaler(name) for name in ("MaxAbsScaler", "MinMaxScaler", "RobustScaler", "StandardScaler")},
    **{name: step(name, is_exact=False, n_components=3) for name in ("IncrementalPCA", "KernelPCA", "PCA", "TruncatedSVD")},
    "Binarizer": replace(step("Binarizer", threshold=0.4), states_types=True),
    "ColumnTransformer": step("ColumnTransformer", [("scaled", new("StandardScaler"), [0, 3])], remainder="passthrough"),
    "FeatureUnion": step("FeatureUnion", [("standard", new("StandardScaler")), ("range", new("MinMaxScaler"))]),
    "FunctionTransformer": step(
        "Pipeline", [("range", new("MinMaxScaler", clip=True)), ("root", new("FunctionTransformer", numpy.sqrt))]
    ),
    "GaussianRandomProjection": step("GaussianRandomProjection", 3, is_exact=False),
    "KBinsDiscretizer": step("KBinsDiscretizer"),
    "KBinsDiscretizer ordinal": step("KBinsDiscretizer", 4, encode="ordinal", strategy="uniform"),
    "KNeighborsTransformer": step("KNeighborsTransformer", is_exact=False),
    "KNNImputer": step("KNNImputer", is_exact=False, has_gaps=True),
    "KNNImputer distance": step("KNNImputer", is_exact=False, has_gaps=True, weights="distance", add_indicator=True),
    "NeighborhoodComponentsAnalysis": Case(
        lambda kind: prepared(kind, new("NeighborhoodComponentsAnalysis", max_iter=3), new("LogisticRegression"))
    ),
    "Normalizer": step("Normalizer"),
    "OneHotEncoder": encoder("OneHotEncoder", handle_unknown="ignore"),
    "OrdinalEncoder": encoder("OrdinalEncoder", handle_unknown="use_encoded_value", unknown_value=-1),
    "Pipeline": step("Pipeline", [("imputed", new("SimpleImputer")), ("scaled", new("StandardScaler"))], has_gaps=True),
    "PolynomialFeatures": replace(step("PolynomialFeatures"), states_types=True),
    "PowerTransformer": step("PowerTransformer"),
    "PowerTransformer box-cox": step(
        "Pipeline", [("range", new("MinMaxScaler", (1, 9), clip=True)), ("power", new("PowerTransformer", "box-cox"))]
    ),
    "QuantileTransformer": step("QuantileTransformer", n_quantiles=50),
    "QuantileTransformer normal": step("QuantileTransformer", n_quantiles=50, output_distribution="normal"),
    "RandomTreesEmbedding": step("RandomTreesEmbedding", is_refused=True, max_depth=3, sparse_output=False),
    "SelectFromModel": step("SelectFromModel", new("Ridge")),
    **{name: step(name, f_regression) for name in ("GenericUnivariateSelect", "SelectFdr", "SelectFpr", "SelectFwe")},
    "SelectKBest": step("SelectKBest", f_regression, k=3),
    "SelectPercentile": step("SelectPercentile", f_regression, percentile=60),
    "SimpleImputer": step("SimpleImputer", has_gaps=True, strategy="median", add_indicator=True),
    "TargetEncoder": encoder("TargetEncoder", target_type="continuous"),
    "VarianceThreshold": step("VarianceThreshold", 0.22),
}


def fitted(name, kind):
    """Returns the saved model of a case, its estimator, the test rows, their labels, and the kind of its target."""
    case, seed = CASES[name], zlib.crc32(f"{name} {kind}".encode())
    rows, signal = table(kind, seed)
    model = case.build(kind)
    if case.has_gaps:
        gaps = numpy.random.default_rng(seed).random((2, len(rows))) < 0.15
        rows = rows.assign(v=rows.v.mask(gaps[0]), a=rows.a.mask(gaps[1]) if kind.startswith("float") else rows.a)
    if type(model).__name__.startswith(("XGB", "LGBM")) and kind in ("date", "category"):
        # A booster takes a date as a number, and a category only as one of pandas, in ASCII.
        convert = (lambda column: column.astype("int64")) if kind == "date" else _ascii_category
        rows = rows.assign(**{column: convert(rows[column]) for column in "abc"})
    target = case.target or _target(model, seed)
    three = numpy.digitize(signal, [-0.5, 0.5])
    labels = {
        "binary": numpy.array(["no", "yes"], object)[(signal > 0) * 1],
        "classes": three if "XGB" in name else numpy.array(["low", "medium", "high"], object)[three],
        "flags": (signal > 0) * 1,
        "labels": numpy.column_stack([signal > 0, rows.u > 3]) * 1,
        "values": numpy.column_stack([signal, 100 * rows.u - 30 * signal]),
    }.get(target, numpy.exp(signal / 2) * 10)
    if target == "binary" and name.startswith("XGB"):
        labels = (signal > 0) * 1
    model.fit(rows[:TRAINING_ROWS], labels[:TRAINING_ROWS])
    return case.saved(model), model, rows[TRAINING_ROWS:], labels[TRAINING_ROWS:], target


def _ascii_category(column):
    return column.astype(str).str.replace("ü", "u").astype("category")


def _target(model, seed):
    if is_classifier(model):
        return ("binary", "classes")[seed // 4 % 2]
    final = model[-1] if hasattr(model, "steps") else model
    return "value" if is_regressor(model) or not isinstance(final, ClusterMixin | DensityMixin | OutlierMixin) else "unscored"
