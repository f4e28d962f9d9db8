"""Writes the models and tables of the README's refit from IBM's Telco Customer Churn sample.

The vendor's model has never seen a fibre customer. The company fits a logistic regression on its 250 labelled customers.

Usage: python3 telco.py TELCO.csv
"""

import sys

import joblib
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler


def main(path: str) -> None:
    """Writes churn.joblib, own.joblib, customers.csv and others.csv into the working directory."""
    table = pd.read_csv(path, na_values=" ").drop(columns="customerID").dropna().sample(frac=1, random_state=1)
    vendor, own, others = table[:2300].query("InternetService != 'Fiber optic'"), table[2300:2550], table[2550:]
    numbers = list(table.select_dtypes("number"))
    fits = [("churn", vendor, GradientBoostingClassifier(random_state=0)), ("own", own, LogisticRegression())]
    for name, rows, model in fits:
        encoder = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
        categories = [column for column in table if column not in [*numbers, "Churn"]]
        pipeline = make_pipeline(make_column_transformer((StandardScaler(), numbers), (encoder, categories)), model)
        joblib.dump(pipeline.fit(rows.drop(columns="Churn"), rows.Churn), f"{name}.joblib")
    own.to_csv("customers.csv", index=False)
    others.to_csv("others.csv", index=False)


if __name__ == "__main__":
    main(sys.argv[1])
