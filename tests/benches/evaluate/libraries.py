"""Times `evaluate` beside pandas, each model's own `predict_proba` and scikit-learn's accuracy and AUROC.

python libraries.py FIELDMARK ADULT_CSV ROWS [--json] [--folder FOLDER] [CASE ...]

The rows with categories are drawn from Adult with replacement, and 2% of their numbers are then removed for the boosted trees. The
other tables are generated, and the wide one has a tenth of the rows. Both sides read the file, and must get the same AUROC. Python's
imports and the conversion of a model are not timed. `FOLDER` keeps the models and the tables, for a profiler.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import joblib
import lightgbm
import numpy as np
import pandas
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.ensemble import RandomForestClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import accuracy_score, roc_auc_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder, StandardScaler

import fieldmark

RUNS, TRAINING_ROWS, TREES = 3, 10_000, 300
# By name: the model, the table and its format.
CASES = {
    "xgboost": ("xgboost", "gaps", "csv"),
    "lightgbm": ("lightgbm", "gaps", "csv"),
    "categories": ("linear", "adult", "csv"),
    "categories-parquet": ("linear", "adult", "parquet"),
    "wide": ("linear", "wide", "csv"),
    "wide-parquet": ("linear", "wide", "parquet"),
    "numbers": ("linear", "numbers", "csv"),
    "forest": ("forest", "adult", "csv"),
    "scores": (None, "scores", "csv"),
    "data-frame": ("linear", "numbers", "frame"),
}


def generated(rows: int, columns: int, seed: int) -> pandas.DataFrame:
    random = np.random.default_rng(seed)
    numbers = random.standard_normal((rows, columns)).round(4)
    margins = numbers @ np.random.default_rng(0).standard_normal(columns) / columns**0.5
    return pandas.DataFrame(numbers).add_prefix("x").assign(label=(margins + random.logistic(size=rows) / 2 > 0).astype(int))


def scores(rows: int) -> pandas.DataFrame:
    random = np.random.default_rng(1)
    labels = random.integers(2, size=rows)
    margins = {name: random.normal(strength * (labels - 0.5)) for name, strength in (("a", 1.0), ("b", 1.5))}
    probabilities = {f"{name}_probability": (1 / (1 + np.exp(-own))).round(6) for name, own in margins.items()}
    return pandas.DataFrame({"id": range(rows), "label": labels, **probabilities})


def estimator(name: str, words: list[str]) -> Any:
    def encoded(encoder: Any, last: Any) -> Any:
        return make_pipeline(make_column_transformer((encoder, words), remainder=StandardScaler()), last)

    if name == "xgboost":
        return xgboost.XGBClassifier(n_estimators=TREES, enable_categorical=True)
    if name == "lightgbm":
        return lightgbm.LGBMClassifier(n_estimators=TREES, verbose=-1)
    if name == "forest":
        return encoded(
            OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1), RandomForestClassifier(random_state=0)
        )
    linear = LogisticRegression(max_iter=500)
    return encoded(OneHotEncoder(handle_unknown="ignore"), linear) if words else linear


def as_input(model: Any, features: pandas.DataFrame) -> pandas.DataFrame:
    """The boosting libraries take categories instead of strings."""
    words = [] if hasattr(model, "steps") else features.select_dtypes(exclude="number")
    return features.astype(dict.fromkeys(words, "category"))


def timed(work: Callable[[], list[float]]) -> tuple[list[float], float, float]:
    """Its AUROCs, and its CPU and wall seconds with those of its processes."""
    before, started = os.times(), time.perf_counter()
    found = work()
    return found, sum(os.times()[:4]) - sum(before[:4]), time.perf_counter() - started


@dataclass
class Bench:
    program: str
    adult: Path
    rows: int
    folder: Path

    def table(self, name: str, *, trains: bool) -> pandas.DataFrame:
        if name == "scores":
            return scores(self.rows)
        if name in {"numbers", "wide"}:
            columns, rows = (20, self.rows) if name == "numbers" else (300, self.rows // 10)
            return generated(TRAINING_ROWS if trains else rows, columns, 1 + trains)
        frame = pandas.read_csv(self.adult).drop(columns="id")
        frame = frame[:TRAINING_ROWS] if trains else frame[TRAINING_ROWS:].sample(self.rows, replace=True, random_state=0)
        if name == "gaps":
            numbers = frame.select_dtypes("number")
            frame = frame.assign(**numbers.mask(np.random.default_rng(0).random(numbers.shape) < 0.02))
        return frame.assign(label=(frame["label"] == "yes").astype(int))

    def file(self, table: str, form: str) -> Path:
        path = self.folder / f"{table}.{'csv' if form == 'csv' else 'parquet'}"
        if not path.exists():
            frame = self.table(table, trains=False)
            (frame.to_csv if form == "csv" else frame.to_parquet)(path, index=False)
        return path

    def model(self, name: str, table: str) -> tuple[Any, Path]:
        package = self.folder / f"{name}-{table}"
        saved = package.with_suffix(".joblib")
        if not package.exists():
            features = self.table(table, trains=True)
            labels = features.pop("label")
            model = estimator(name, list(features.select_dtypes(exclude="number")))
            joblib.dump(model.fit(as_input(model, features), labels), saved)
            self.run("import", "--from", saved, package, "--license", "mit")
        return joblib.load(saved), package

    def run(self, *words: object) -> Any:
        return json.loads(subprocess.check_output([self.program, "--json", *map(str, words)], cwd=self.folder))

    def evaluate(self, *words: object) -> list[float]:
        found = self.run("evaluate", *words, "--metric", "auroc", "--positive", "1")
        return [model["overall"]["value"] for model in found["models"]]

    def sides(self, case: str) -> tuple[Callable[[], list[float]], Callable[[], list[float]]]:
        """What Fieldmark does, and what the script does."""
        name, table, form = CASES[case]
        path = self.file(table, form)
        model, package = self.model(name, table) if name else (None, None)
        held = pandas.read_parquet(path) if form == "frame" else None

        def ours() -> list[float]:
            if held is not None:
                return [fieldmark.evaluate(held, package, metric="auroc", positive=1)[0]["score"]]
            return self.evaluate(package, "--dataset", path) if model else self.evaluate("--scores", path)

        def theirs() -> list[float]:
            frame = held if held is not None else (pandas.read_csv if form == "csv" else pandas.read_parquet)(path)
            labels, features = frame["label"], frame.drop(columns="label")
            outputs = (
                [model.predict_proba(as_input(model, features))[:, 1]]
                if model
                else [features[own] for own in features.columns[1:]]
            )
            return [(accuracy_score(labels, own > 0.5), float(roc_auc_score(labels, own)))[1] for own in outputs]

        return ours, theirs

    def measure(self, case: str) -> dict[str, Any]:
        """The pair of runs with the median ratio of CPU times."""
        ours, theirs = self.sides(case)
        pairs = []
        for _ in range(RUNS):
            (found, cpu, wall), (expected, their_cpu, their_wall) = timed(ours), timed(theirs)
            if not np.allclose(sorted(found), sorted(expected), rtol=0, atol=1e-4):
                sys.exit(f"{case}: the AUROC is {found}, but {expected} in Python")
            pairs.append(
                {"value": cpu, "baseline": their_cpu, "ratio": their_cpu / cpu, "wall": wall, "baseline_wall": their_wall}
            )
        median = sorted(pairs, key=lambda pair: pair["ratio"])[RUNS // 2]
        return {"name": f"evaluate/{case}", "unit": "CPU s", "baseline_name": "pandas and the model's library", **median}


def main() -> None:
    parser = argparse.ArgumentParser()
    for name, kind in (("program", Path), ("adult", Path), ("rows", int), ("--folder", Path)):
        parser.add_argument(name, type=kind)
    parser.add_argument("cases", nargs="*", metavar="CASE")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_intermixed_args()
    with tempfile.TemporaryDirectory() as scratch:
        folder = (options.folder or Path(scratch)).resolve()
        os.environ.update(FIELDMARK_DATA=str(folder / "home"), PATH=f"{options.program.parent}{os.pathsep}{os.environ['PATH']}")
        bench = Bench(str(options.program), options.adult, options.rows, folder)
        text = "{name:<28} {value:6.2f} CPU s, {wall:6.2f} s; Python {baseline:6.2f} CPU s, {baseline_wall:6.2f} s; ratio {ratio:.2f}"
        for line in map(bench.measure, options.cases or CASES):
            print(json.dumps(line) if options.json else text.format(**line), flush=True)


if __name__ == "__main__":
    main()
