"""Refits a vendor's boosted model on four public tables, and compares it with the company's own scikit-learn fits.

python refit.py FIELDMARK TABLES

With a shift, the vendor has one part of a table and the company the other. Without one, the parts are random. Each score is the
log-loss or the MAE on further rows of the company's part, as the mean of six draws.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import joblib
import numpy as np
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.metrics import log_loss, mean_absolute_error
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

SIZES, DRAWS, SCORED = (100, 250, 2000), 6, 3000


def tables(folder: Path) -> Iterator[tuple[str, pd.DataFrame, Any, Any]]:
    """Each table with a column `label`, and the rows of the vendor and of the company."""

    def read(name: str) -> pd.DataFrame:
        return pd.read_csv(folder / f"{name}.csv.gz").sample(frac=1, random_state=1).reset_index(drop=True)

    table = read("telco").drop(columns="customerID").rename(columns={"Churn": "label"})
    table["TotalCharges"] = pd.to_numeric(table.TotalCharges, errors="coerce").fillna(0)
    yield "telco", table, (table.index < 2300) & (table.InternetService != "Fiber optic"), table.index >= 2300
    table = read("adult").drop(columns="id")[:22000]
    yield "adult", table, (table.index < 12000) & (table.age < 32), table.index >= 12000
    table = read("bikes").drop(columns=["casual", "registered", "instant", "dteday"], errors="ignore")
    yield "bikes", table.rename(columns={"cnt": "label"}), table.yr == 0, table.yr == 1
    table = read("housing").fillna(0)
    table["label"] = table.pop("median_house_value") / 1000
    yield "housing", table, table.latitude > 36, table.latitude <= 36


def is_regression(rows: pd.DataFrame) -> bool:
    return rows.label.nunique() > 2


def fit(rows: pd.DataFrame, *, is_boosted: bool) -> Any:
    inputs = rows.drop(columns="label")
    encoder = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
    columns = make_column_transformer((encoder, list(inputs.select_dtypes(exclude="number"))), remainder="passthrough")
    if is_boosted:
        booster = HistGradientBoostingRegressor if is_regression(rows) else HistGradientBoostingClassifier
        return make_pipeline(columns, booster(early_stopping=True, random_state=0)).fit(inputs, rows.label)
    linear = Ridge() if is_regression(rows) else LogisticRegression(C=0.1)
    return make_pipeline(columns, StandardScaler(), linear).fit(inputs, rows.label)


def score(model: Any, rows: pd.DataFrame) -> float:
    if is_regression(rows):
        return float(mean_absolute_error(rows.label, model.predict(rows)))
    return float(log_loss(rows.label, model.predict_proba(rows)))


def run(folder: Path, line: str) -> Any:
    command = [sys.argv[1], *line.split(), "--json"]
    return json.loads(subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=True).stdout)


def refit(folder: Path, own: pd.DataFrame, other: pd.DataFrame) -> tuple[float, bool]:
    """The score of the refitted model on the `other` rows, and whether the command recommends it."""
    own.to_csv(folder / "own.csv", index=False)
    other.to_csv(folder / "other.csv", index=False)
    result = run(folder, "refit ./vendor --dataset own.csv --label label")
    metric = "mae" if is_regression(own) else "log-loss"
    scored = run(folder, f"evaluate {result['package']} --dataset other.csv --label label --metric {metric}")
    return scored["models"][0]["metrics"][metric]["value"], result["recommended"] == "refitted"


def compare(name: str, vendor: pd.DataFrame, company: pd.DataFrame, folder: Path) -> None:
    parent = fit(vendor, is_boosted=True)
    joblib.dump(parent, folder / "vendor.joblib")
    run(folder, "import vendor --from vendor.joblib --license mit")
    for size in SIZES:
        scores = []
        for seed in range(DRAWS):
            rows = company.sample(frac=1, random_state=seed)
            own, other = rows[:size], rows[max(SIZES) :][:SCORED]
            before, (refitted, is_recommended) = score(parent, other), refit(folder, own, other)
            fits = [score(fit(own, is_boosted=is_boosted), other) for is_boosted in (False, True)]
            scores.append([before, *fits, refitted, refitted if is_recommended else before])
        before, linear, boosted, refitted, recommended = np.mean(scores, axis=0)
        print(
            f"{name}, {size} rows: parent {before:.3f}, own {min(linear, boosted):.3f}, refitted {refitted:.3f}; "
            f"the recommended model has {recommended / before:.3f} of the parent's loss",
            flush=True,
        )


def main() -> None:
    for name, table, vendor, company in tables(Path(sys.argv[2])):
        count = int(vendor.sum())
        for title, parts in [(name, (table[vendor], table[company])), (f"{name}, no shift", (table[:count], table[count:]))]:
            with tempfile.TemporaryDirectory() as folder:
                compare(title, *parts, Path(folder))


if __name__ == "__main__":
    main()
