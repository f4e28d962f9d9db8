"""Writes generated models, two companies' files with odd labels, and what scikit-learn says about them.

Usage: odd_cases.py SEED, in the directory that gets the files. It prints the cases as JSON.
"""

import json
import sys
from collections.abc import Callable

import joblib
import numpy as np
import pandas as pd
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.metrics import accuracy_score, balanced_accuracy_score

COMPANIES = ("acme", "globex")
ROWS = 600
random = np.random.default_rng(int(sys.argv[1]))

# How a row's class is written, from the class and the row's number; and whether a reader can know what that means.
Spelling = Callable[[str, int], tuple[str, bool]]


def inputs(count: int) -> pd.DataFrame:
    """A signal, an amount that is mostly 0, and a column with missing values."""
    amount = np.where(random.random(count) < 0.7, 0, random.exponential(200, count).round(2))
    gaps = np.where(random.random(count) < 0.2, np.nan, random.normal(size=count).round(4))
    return pd.DataFrame({"signal": random.normal(size=count).round(4), "amount": amount, "gaps": gaps})


def latent(rows: pd.DataFrame) -> pd.Series:
    return rows.signal + 2 * (rows.amount > 0) + 0.3 * rows.gaps.fillna(1) + 0.4 * random.normal(size=len(rows))


def write(name: str, model: object, rows: pd.DataFrame) -> None:
    joblib.dump(model, f"{name}.joblib")
    rows.to_csv(f"{name}.csv", index=False)
    for at, company in enumerate(COMPANIES):
        rows[at * ROWS : (at + 1) * ROWS].to_csv(f"{name}-{company}.csv", index=False)


def classifier(name: str, classes: list[str] | list[int], spell: Spelling) -> dict[str, object]:
    own, rows = inputs(3000), inputs(2 * ROWS)
    edges = np.quantile(latent(own), np.linspace(0, 1, len(classes) + 1)[1:-1])
    model = HistGradientBoostingClassifier(max_iter=20, max_depth=3, random_state=0)
    # Without names, only the model's width says that an empty column is an input.
    has_names = name != "empty"
    model.fit(own if has_names else own.to_numpy(), np.array(classes)[np.digitize(latent(own), edges)])
    if not has_names:
        rows["gaps"] = np.nan
    truth = np.array(classes)[np.digitize(latent(rows), edges)]
    if name == "inverted":
        truth = np.where(truth == classes[0], classes[1], classes[0])
    labels, known = zip(*(spell(str(one), at) for at, one in enumerate(truth)), strict=True)
    is_known = np.array(known)
    write(name, model, rows.assign(label=labels))
    predicted = model.predict(rows if has_names else rows.to_numpy())[is_known]
    return {
        "name": name,
        "accuracy": accuracy_score(truth[is_known], predicted),
        "balanced": balanced_accuracy_score(truth[is_known], predicted),
        "unmatched": 1 - is_known.mean(),
        "zeros": (rows.amount[is_known] == 0).mean() if has_names else None,
    }


def regressor(name: str, shift: Callable[[pd.Series], pd.Series]) -> dict[str, object]:
    own, rows = inputs(3000), inputs(2 * ROWS)
    model = HistGradientBoostingRegressor(max_iter=40, max_depth=3, random_state=0).fit(own, 100 + 10 * latent(own))
    labels = shift(100 + 10 * latent(rows)).round(3)
    write(name, model, rows.assign(label=labels))
    errors = (model.predict(rows) - labels).abs().tolist()
    return {"name": name, "errors": errors, "unmatched": 0, "zeros": (rows.amount == 0).mean()}


def with_neutral(label: str, at: int) -> tuple[str, bool]:
    """Only one class has several spellings, so a mean over labels is not that over classes."""
    spellings = [label.lower(), label.title(), label] if label == "NEGATIVE" else [label]
    return ("neutral", False) if random.random() < 0.27 else (spellings[at % len(spellings)], True)


def as_flags(label: str, at: int) -> tuple[str, bool]:
    return [("0", "1"), ("0.0", "1.0"), ("False", "True")][at % 3][label == "yes"], True


def coded_at_one_company(label: str, at: int) -> tuple[str, bool]:
    """By position, 1 would be `legit`."""
    return (label, True) if at < ROWS else (str(int(label == "fraud")), False)


cases = [
    classifier("neutral", ["NEGATIVE", "POSITIVE"], with_neutral),
    classifier("flags", ["no", "yes"], as_flags),
    classifier("codes", ["fraud", "legit"], coded_at_one_company),
    classifier(
        "synonyms", ["mouse, computer mouse", "notebook, laptop", "mug"], lambda label, _: (label.split(", ")[-1], True)
    ),
    classifier("floats", [1, 2, 3], lambda label, at: (f"{label}.0", True) if at % 9 else ("9.5", False)),
    classifier("inverted", ["ham", "spam"], lambda label, _: (label, True)),
    classifier("empty", ["no", "yes"], lambda label, _: (label, True)),
    regressor("growth", lambda labels: labels * random.uniform(1.5, 1.55)),
    regressor("tail", lambda labels: labels + 10 * random.lognormal(0, 2, len(labels))),
]
json.dump(cases, sys.stdout)
