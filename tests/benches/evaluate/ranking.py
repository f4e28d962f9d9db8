"""Ranks five models on a table with categories, and prints the rows per second of `evaluate` and of pandas with ONNX Runtime.

python ranking.py FIELDMARK ADULT_CSV ROWS [FOLDER]

The rows are drawn from Adult with replacement. Both sides read the file, load the same graphs, and must get the same accuracies.
`FOLDER` keeps the models and the table, for a profiler.
"""

import json
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path
from typing import Any

import joblib
import lightgbm
import numpy as np
import onnxruntime
import pandas
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier, RandomForestClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder, StandardScaler

RUNS, BATCH, TRAINING_ROWS, TREES = 3, 4096, 5000, 30
NAMES = ["logistic", "forest", "boosting", "xgboost", "lightgbm"]
DTYPES = {"BYTES": object, "FP32": np.float32, "FP64": np.float64, "INT64": np.int64}


def estimators(words: list[str]) -> list[Any]:
    def encoded(encoder: Any, last: Any) -> Any:
        return make_pipeline(make_column_transformer((encoder, words), remainder=StandardScaler(), sparse_threshold=0), last)

    def ordinal() -> Any:
        return OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1)

    return [
        encoded(OneHotEncoder(handle_unknown="ignore"), LogisticRegression(max_iter=500)),
        encoded(OneHotEncoder(handle_unknown="ignore"), RandomForestClassifier(TREES, max_depth=8, random_state=0)),
        encoded(ordinal(), HistGradientBoostingClassifier(max_iter=TREES, random_state=0)),
        xgboost.XGBClassifier(n_estimators=TREES, enable_categorical=True),
        lightgbm.LGBMClassifier(n_estimators=TREES, verbose=-1),
    ]


def prepare(command: list[str], source: str, rows: int, folder: Path) -> None:
    frame = pandas.read_csv(source).drop(columns="id")
    frame["label"] = (frame["label"] == "yes").astype(int)
    frame[TRAINING_ROWS:].sample(rows, replace=True, random_state=0).to_csv(folder / "table.csv", index=False)
    features, labels = frame[:TRAINING_ROWS].drop(columns="label"), frame["label"][:TRAINING_ROWS]
    words = list(features.select_dtypes(exclude="number"))
    for name, model in zip(NAMES, estimators(words), strict=True):
        model.fit(features if hasattr(model, "steps") else features.astype(dict.fromkeys(words, "category")), labels)
        joblib.dump(model, folder / f"{name}.joblib")
        arguments = ["import", "--from", f"{name}.joblib", name, "--license", "mit"]
        subprocess.run([*command, *arguments], cwd=folder, check=True, stdout=subprocess.DEVNULL)


def column(frame: pandas.DataFrame, name: str, categories: list[str] | None, dtype: Any) -> np.ndarray:
    if dtype is object:
        return frame[name].fillna("").to_numpy(object)
    if categories is None:
        return frame[name].to_numpy(dtype)
    codes = pandas.Index(categories).get_indexer(frame[name])
    return np.where(codes < 0, np.nan, codes).astype(dtype)


def baseline(folder: Path) -> dict[str, float]:
    frame, scores = pandas.read_csv(folder / "table.csv"), {}
    for name in NAMES:
        manifest = tomllib.loads((folder / name / "fieldmark.toml").read_text())
        session = onnxruntime.InferenceSession(folder / name / manifest["model"]["artifact"])
        inputs = {}
        for spec in manifest["input"]:
            categories, dtype = spec.get("categories", {}), DTYPES[spec["datatype"]]
            columns = [column(frame, own, categories.get(own), dtype) for own in spec.get("columns", [spec["name"]])]
            inputs[spec["name"]] = np.column_stack(columns)
        [output] = [spec["name"] for spec in manifest["output"] if spec["datatype"].startswith("FP")]
        batches = ({own: values[at : at + BATCH] for own, values in inputs.items()} for at in range(0, len(frame), BATCH))
        probabilities = np.concatenate([session.run([output], batch)[0] for batch in batches])
        scores[name] = float((probabilities.argmax(1) == frame["label"].to_numpy()).mean())
    return scores


def evaluate(command: list[str], folder: Path) -> dict[str, float]:
    arguments = ["evaluate", *(f"./{name}" for name in NAMES), "--dataset", "table.csv", "--metric", "accuracy", "--json"]
    found = json.loads(subprocess.check_output([*command, *arguments], cwd=folder))
    return {model["name"].split("@")[0]: model["overall"]["value"] for model in found["models"]}


def main(program: str, source: str, rows: int, folder: Path) -> None:
    command = [program, "--home", str(folder / "home")]
    if not (folder / NAMES[-1]).exists():
        prepare(command, source, rows, folder)
    pairs = []
    for _ in range(RUNS):
        started = time.perf_counter()
        ours = evaluate(command, folder)
        middle = time.perf_counter()
        theirs = baseline(folder)
        pairs.append([rows / (middle - started), rows / (time.perf_counter() - middle)])
        if any(abs(ours[name] - theirs[name]) > 1e-4 for name in NAMES):
            sys.exit(f"the accuracies differ: {ours}, but {theirs} in Python")
    print(json.dumps(sorted(pairs, key=lambda pair: pair[0] / pair[1])[RUNS // 2]))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(sys.argv[1], sys.argv[2], int(sys.argv[3]), Path(*sys.argv[4:5] or [scratch]).resolve())
