"""Converted models predict as their originals do, in `evaluate`, on `/invocations` and over the Open Inference Protocol.

Every case of `conversion_cases.py` is crossed with every type of column. As for a saved file, the converter gets no rows, and
hardly ever types. It runs in this process, which saves starting the sandbox for each model; `saved_models.py` tests that part.
"""

import argparse
import json
import os
import random
import re
import subprocess
import sys
import time
import warnings
from collections import Counter
from contextlib import chdir, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import conversion_cases
import joblib
import numpy
import pandas
from conversion_cases import CASES, EXCLUDED, KINDS

from fieldmark import estimators
from fieldmark.graphs import ConversionError
from fieldmark.program import FieldmarkError, ask, program

MODELS_PER_SERVER = 30
# Each sample has these, because their mistakes were silent.
ALWAYS = [
    ("StandardScaler", "float32"),
    ("StandardScaler", "date"),
    ("LinearRegression values", "float64"),
    ("StackingClassifier", "category"),
    ("KNNImputer", "integer"),
    ("XGBRegressor", "boolean"),
]
DATATYPES = {"float32": "FP32", "float64": "FP64", "int64": "INT64", "bool": "BOOL"}


@dataclass
class Imported:
    """A package, and what its original predicts for `rows`."""

    package: str
    target: str
    rows: pandas.DataFrame
    predictions: numpy.ndarray
    # The probability of each class or label, if the original has them.
    probabilities: numpy.ndarray
    classes: list


def runner():
    """Returns a function that runs a graph, with the ONNX Runtime that the command installs for its converter."""
    try:
        import onnxruntime
    except ImportError:
        joblib.dump(conversion_cases.fitted("Ridge", "float64")[0], "first.joblib")
        ask(["import", "--from", "first.joblib"])
        environments = Path(os.environ["XDG_CACHE_HOME"]) / "fieldmark/environments"
        version = f"cpython-{sys.version_info.major}{sys.version_info.minor}"
        sys.path.append(str(next(environments.glob(f"converter-*/*/onnxruntime/capi/*{version}*.so")).parents[2]))
        import onnxruntime
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 4
    return lambda model, tensors: onnxruntime.InferenceSession(model, options).run(None, tensors)


def imported(name, kind, run):
    """Converts and imports a case, and writes its test rows. Returns None if it is refused as it should be."""
    saved, model, rows, labels, target = conversion_cases.fitted(name, kind)
    package = f"{name}-{kind}".lower().replace(" ", "-").replace("_", "-")
    types = rows.select_dtypes(["floating", "datetime"]).dtypes.astype(str).to_dict() if CASES[name].states_types else {}
    try:
        Path(f"{package}.onnx").write_bytes(estimators.convert(saved, run, types=types))
    except ConversionError as error:
        assert CASES[name].is_refused and name in str(error), f"refused: {error}"
        return None
    assert not CASES[name].is_refused, "it is converted now, so its case must no longer expect a refusal"
    ask(["import", "--from", f"{package}.onnx", package])
    predictions = model.predict(rows)
    probabilities = model.predict_proba(rows) if hasattr(model, "predict_proba") and target != "unscored" else None
    classes = list(model.classes_) if target in ("binary", "classes") else [0, 1]
    if target == "flags":
        predictions, probabilities = (predictions > 0.5) * 1, numpy.column_stack([1 - predictions, predictions])
    if isinstance(probabilities, list):
        probabilities = numpy.column_stack([both[:, 1] for both in probabilities])
    columns = (
        {"first": labels[:, 0], "second": labels[:, 1]}
        if target == "labels"
        else {"label": labels.reshape(len(rows), -1)[:, 0]}
    )
    rows.assign(**columns).to_csv(f"{package}.csv", index=False)
    return Imported(package, target, rows, predictions, probabilities, classes)


def compare(model, predictions, probabilities):
    """Asserts that a route has returned what the original does."""
    expected = model.predictions
    if model.target in ("value", "values", "unscored"):
        found = numpy.array(predictions, float).reshape(expected.shape)
        numpy.testing.assert_allclose(found, expected, rtol=1e-5, atol=2e-4 * expected.std())
        return
    if model.probabilities is not None:
        numpy.testing.assert_allclose(numpy.array(probabilities, float), model.probabilities, rtol=0, atol=1e-4)
    expected = expected.astype(int) if model.target == "labels" else expected
    assert numpy.ravel(predictions).astype(str).tolist() == expected.ravel().astype(str).tolist(), "other predictions"


def flags(labels, names):
    """Returns 0 or 1 for each row and name."""
    return numpy.array([[name in own for name in names] for own in labels]) * 1


def evaluate(model):
    label = "first,second" if model.target == "labels" else "label"
    words = ["evaluate", f"./{model.package}", f"--dataset={model.package}.csv", f"--label={label}"]
    if model.target == "unscored" or model.target != "labels" and model.predictions.size > len(model.rows):
        try:
            ask(words)
        except FieldmarkError as error:
            assert re.search("multi-output regressor|scor", str(error)), error
            return
        raise AssertionError("it was scored, although it has no single target")
    ask([*words, f"--predictions={model.package}.out.csv"])
    found = pandas.read_csv(f"{model.package}.out.csv", comment="#", dtype=str, keep_default_na=False)
    predictions = flags(found.prediction, label.split(",")) if model.target == "labels" else found.prediction
    probabilities = None
    if model.probabilities is not None:
        names = label.split(",") if model.target == "labels" else map(str, model.classes)
        cells = found.label_probabilities if model.target == "labels" else found.probabilities
        probabilities = pandas.DataFrame(map(json.loads, cells))[list(names)]
    compare(model, predictions, probabilities)


def post(url, body):
    try:
        with urlopen(Request(url, body.encode(), {"Content-Type": "application/json"})) as response:
            return json.load(response)
    except HTTPError as error:
        raise AssertionError(error.read().decode()) from None


def invocations(model, url):
    """Sends the rows as pandas writes them, with dates as ISO 8601 and as milliseconds."""
    rows = model.rows.apply(lambda column: column.astype(str) if column.dtype == "category" else column)
    dates = {name: rows[name].dt.as_unit("ms").astype("int64") for name in rows.select_dtypes("datetime")}
    for frame in [rows, rows.assign(**dates)][: 1 + bool(dates)]:
        found = post(f"{url}/invocations", frame.to_json(orient="records", date_format="iso", double_precision=15))
        predictions = found["predictions"]
        if model.target == "labels":
            predictions = flags(predictions, found["classes"])
        elif model.probabilities is not None:
            assert found["classes"] == model.classes, found["classes"]
        compare(model, predictions, found.get("probabilities"))


def open_inference(model, url):
    """Sends each column in its own datatype."""
    inputs = []
    for name, column in model.rows.items():
        datatype = DATATYPES.get(str(column.dtype), "BYTES")
        data = [None if value != value else value for value in (column.astype(str) if datatype == "BYTES" else column).tolist()]
        inputs.append({"name": name, "datatype": datatype, "shape": [len(data), 1], "data": data})
    found = post(f"{url}/infer", json.dumps({"inputs": inputs}))["outputs"]
    first, *others = (numpy.reshape(output["data"], output["shape"]) for output in found)
    if model.target == "labels":
        compare(model, (first >= 0.5) * 1, first)
    else:
        compare(model, first, others[0] if others else None)


@contextmanager
def served(packages):
    ready = Path("ready.json")
    ready.unlink(missing_ok=True)
    options = ["--http=127.0.0.1:0", "--no-grpc", f"--ready-file={ready}"]
    with subprocess.Popen(
        [program(), "serve", *(f"./{name}" for name in packages), *options], stdout=subprocess.DEVNULL
    ) as server:
        try:
            while not (ready.exists() and ready.read_text().endswith("\n")):
                assert server.poll() is None, "the server has ended"
                time.sleep(0.05)
            yield f"http://{json.loads(ready.read_text())['http']}/v2/models"
        finally:
            server.terminate()


def check(cases, run, counts):
    """Compares some cases on all routes, with one server, and prints each failure."""

    @contextmanager
    def counted(route, what):
        try:
            yield
        except Exception as error:
            counts["failed"] += 1
            print(f"FAILED {what}, {route}: {' '.join(repr(error).split())[:400]}", flush=True)
        else:
            counts[route] += 1

    models = []
    for name, kind in cases:
        with counted("conversion", f"{name} on {kind}"):
            models.append(imported(name, kind, run))
    counts["refused as expected"] += models.count(None)
    if not (models := list(filter(None, models))):
        return
    with served([model.package for model in models]) as url:
        for model in models:
            with counted("evaluate", model.package):
                evaluate(model)
            for route in (invocations, open_inference):
                with counted(route.__name__, model.package):
                    route(model, f"{url}/{model.package}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sample", type=int, help="how many of the combinations to draw")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--only", default="", help="a regular expression for `CASE KIND`")
    arguments = parser.parse_args()
    covered, registry = {name.split()[0] for name in CASES} | set(EXCLUDED), estimators.registry()
    assert not registry - covered, f"add a case to conversion_cases.py for {sorted(registry - covered)}"
    assert not covered - registry, f"the converter does not have {sorted(covered - registry)}"
    cases = [(name, kind) for name in CASES for kind in KINDS if re.search(arguments.only, f"{name} {kind}")]
    if arguments.sample:
        cases = list(dict.fromkeys(ALWAYS + random.Random(arguments.seed).sample(cases, arguments.sample)))
    warnings.simplefilter("ignore")
    counts = Counter()
    with TemporaryDirectory() as folder, chdir(folder):
        run = runner()
        for start in range(0, len(cases), MODELS_PER_SERVER):
            check(cases[start : start + MODELS_PER_SERVER], run, counts)
    print(f"{len(cases)} combinations: {dict(counts)}")
    return bool(counts["failed"])


if __name__ == "__main__":
    sys.exit(main())
