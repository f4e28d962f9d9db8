"""Writes synthetic payments and two saved scikit-learn models for docs/tutorials/pilot.md.

Usage: python3 pilot.py DIRECTORY
"""

import sys
from pathlib import Path

import joblib
import numpy as np
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

COMPANIES = ["acme", "globex", "initech"]
NUMBERS = ["amount", "hour", "account_days"]
FEATURES = [*NUMBERS, "channel"]
RANDOM = np.random.default_rng(2027)


def payments(prefix: str, customers: int) -> pd.DataFrame:
    """Two to four payments for each customer, of which the riskiest 3% are fraud."""
    customer = np.repeat(np.arange(customers), RANDOM.integers(2, 5, customers))
    count = len(customer)
    rows = pd.DataFrame(
        {
            "id": [f"{prefix}-p{number}" for number in range(count)],
            "customer_id": [f"{prefix}-c{number}" for number in customer],
            "amount": RANDOM.gamma(2, 40, count).clip(1, 500).round(2),
            "hour": RANDOM.integers(0, 24, count),
            "account_days": RANDOM.integers(0, 1000, customers)[customer],
            "channel": RANDOM.choice(["app", "shop", "web"], count),
        }
    )
    risk = rows.amount / 120 + (rows.channel == "web") - rows.account_days / 1000
    risk += 4 * ((rows.hour < 2) | (rows.hour > 21))  # A linear model misses the nights.
    risk += RANDOM.normal(0, 0.5, customers)[customer] + RANDOM.logistic(size=count)
    return rows.assign(label=np.where(risk > risk.quantile(0.97), "fraud", "legit"))


def main(out: Path) -> None:
    """Creates a directory for each party."""
    for party in ["lab", "north", "modelco", *COMPANIES]:
        (out / party).mkdir(parents=True)
    payments("public", 700).drop(columns="customer_id").to_csv(out / "lab/sample.csv", index=False)

    training = payments("modelco", 3000)
    trees = GradientBoostingClassifier(n_estimators=40, max_depth=2, random_state=0)
    models = {}
    for name, classifier in [("fraud-a", LogisticRegression()), ("fraud-b", trees)]:
        columns = make_column_transformer((StandardScaler(), NUMBERS), (OneHotEncoder(), ["channel"]))
        models[name] = make_pipeline(columns, classifier).fit(training[FEATURES], training.label)
        joblib.dump(models[name], out / f"modelco/{name}.joblib")

    for company in COMPANIES:
        history, today = payments(company, 5000), payments(company, 5000).drop_duplicates("customer_id")
        if company == "initech":
            history["label"] = (history.label == "fraud").astype(int)
        history.to_csv(out / company / "payments.csv", index=False)
        today = today.assign(time="NOW", p_fraud=models["fraud-b"].predict_proba(today[FEATURES])[:, 0])
        today.drop(columns=FEATURES).to_csv(out / company / "scored.csv", index=False)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
