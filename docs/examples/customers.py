"""Writes a saved churn model and three companies' labelled synthetic customers for network.py.

The model has never seen a fibre customer, and those are the most likely to leave. For the README, the company acme also gets
100 other customers, and the same pipeline fitted on those alone.

Usage: python3 customers.py DIRECTORY
"""

import sys
from pathlib import Path

import joblib
import numpy as np
import pandas as pd
from sklearn.base import clone
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

RANDOM = np.random.default_rng(2027)


def customers(count: int, services: list[str]) -> pd.DataFrame:
    """Labelled customers, each with one of these services."""
    rows = pd.DataFrame(
        {
            "service": RANDOM.choice(services, count),
            "contract": RANDOM.choice(["monthly", "yearly"], count),
            "tenure": RANDOM.integers(1, 72, count),
            "charges": RANDOM.uniform(20, 120, count).round(2),
        }
    )
    log_odds = 4 * (rows.service == "fibre") + 2 * (rows.contract == "monthly") - rows.tenure / 15 + rows.charges / 50 - 2
    return rows.assign(label=np.where(log_odds > RANDOM.logistic(size=count), "yes", "no"))


def main(out: Path) -> None:
    """Writes a file to the directory of the researcher and of each company."""
    training = customers(2000, ["dsl", "cable"])
    columns = make_column_transformer(
        (OneHotEncoder(handle_unknown="ignore"), ["service", "contract"]), (StandardScaler(), ["tenure", "charges"])
    )
    model = make_pipeline(columns, LogisticRegression()).fit(training.drop(columns="label"), training.label)
    joblib.dump(model, out / "researcher/churn.joblib")

    for company in ["acme", "globex", "initech"]:
        customers(1000, ["dsl", "cable", "fibre"]).to_csv(out / company / "customers.csv", index=False)

    sample = customers(100, ["dsl", "cable", "fibre"])
    sample.to_csv(out / "acme/sample.csv", index=False)
    joblib.dump(clone(model).fit(sample.drop(columns="label"), sample.label), out / "acme/own.joblib")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
