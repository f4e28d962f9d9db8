"""Writes six ordinary models, and for each the rows that it was not trained on, with its predictions.

Usage: six_cases.py DATA GROUP, in the directory that gets the files. Nothing is planted in the tables.
GROUP is `six`, or `held-out` for four models of the tables that no threshold was chosen on, or `further` for four other kinds,
or `regressors` for one that meets larger labels than it knows and one that does not, or `readme` for the README's synthetic customers.
"""

import runpy
import sys
from pathlib import Path

import joblib
import pandas as pd
from real_cases import fit
from sklearn.ensemble import GradientBoostingClassifier, GradientBoostingRegressor, RandomForestClassifier
from sklearn.linear_model import LogisticRegression

UNUSED_ROWS = 300


def write(name: str, own: pd.DataFrame, field: pd.DataFrame, estimator: object, unused: int = UNUSED_ROWS) -> None:
    """Saves a model of the researcher's own rows, and its predictions for those of the field."""
    own = own[unused:]
    fit(name, own.drop(columns="label"), own.label, estimator)
    predict(name, field)


def predict(name: str, field: pd.DataFrame) -> None:
    """Saves the rows of the field, with the predictions of a saved model."""
    model, inputs = joblib.load(f"{name}.joblib"), field.drop(columns="label")
    predictions = model.predict(inputs)
    outputs = model.predict_proba(inputs) if hasattr(model, "predict_proba") else predictions[:, None]
    field.assign(prediction=predictions, outputs=outputs.tolist()).to_json(f"{name}.json", orient="records")


def read(data: Path, name: str, label: str) -> pd.DataFrame:
    """A table's labelled rows, shuffled."""
    rows = pd.read_csv(next(data.glob(f"tables/{name}.csv*")))
    rows["label"] = rows.pop(label)
    return rows.dropna(subset="label").sample(frac=1, random_state=1)


def six(data: Path) -> None:
    """Each table has a model of a random sample, and one whose training lacked a segment."""
    classifier = GradientBoostingClassifier(n_estimators=60, random_state=0)
    regressor = GradientBoostingRegressor(random_state=0)

    rows = read(data, "telco", "Churn").drop(columns="customerID")
    rows["TotalCharges"] = pd.to_numeric(rows.TotalCharges, errors="coerce")
    write("churn", rows[:1300], rows[1300:], LogisticRegression(max_iter=500))
    write("churn-no-fibre", rows[:2300].query("InternetService != 'Fiber optic'"), rows[2300:], classifier)

    rows = read(data, "housing", "median_house_value")
    write("housing", rows[:8000], rows[8000:], regressor)
    write("housing-south", rows[:8000].query("latitude < 36"), rows[8000:], regressor)

    rows = read(data, "adult", "label").drop(columns="id")
    write("adult", rows[:12000], rows[12000:], classifier)
    write("adult-under-30", rows[:12000].query("age < 30"), rows[12000:], classifier)


def held_out(data: Path) -> None:
    """Heart disease from a random sample and from one hospital, and rare positives without and with class weights."""
    rows = pd.read_csv(data / "tables/heart.csv").drop(columns="id").sample(frac=1, random_state=1)
    is_own = rows.pop("site") == "cleveland"
    write("heart", rows[:300], rows[300:], LogisticRegression(max_iter=500), unused=0)
    write("heart-cleveland", rows[is_own], rows[~is_own], LogisticRegression(max_iter=500), unused=0)

    rows = pd.read_csv(data / "tables/bank-rare.csv.gz").drop(columns="id").sample(frac=1, random_state=1)
    write("bank", rows[:12000], rows[12000:], GradientBoostingClassifier(n_estimators=60, random_state=0))
    write("bank-weighted", rows[:12000], rows[12000:], LogisticRegression(max_iter=500, class_weight="balanced"))


def further(data: Path) -> None:
    """Class weights with a missing segment, three classes, a forest with probabilities of zero, and a small regressor."""
    rows = read(data, "adult", "label").drop(columns="id")
    write(
        "adult-weighted",
        rows[:12000].query("age < 30"),
        rows[12000:],
        LogisticRegression(max_iter=500, class_weight="balanced"),
    )

    rows = read(data, "telco", "Contract").drop(columns=["customerID", "TotalCharges"])
    write("contract", rows[:2300].query("tenure < 24"), rows[2300:], LogisticRegression(max_iter=500))

    rows = read(data, "heart", "cp").drop(columns="id")
    write("heart-pain", rows[:150], rows[150:], RandomForestClassifier(n_estimators=30, random_state=0), unused=0)
    rows = read(data, "heart", "thalach").drop(columns="id")
    write("heart-rate", rows[:150], rows[150:], GradientBoostingRegressor(random_state=0), unused=0)


def regressors(data: Path) -> None:
    """Bike rentals, learnt on 2011 and reported on 2012, and house values."""
    rows = read(data, "bikes", "cnt").drop(columns=["instant", "dteday", "casual", "registered"])
    is_own = rows.pop("yr") == 0
    write("bikes", rows[is_own], rows[~is_own], GradientBoostingRegressor(random_state=0), unused=0)
    rows = read(data, "housing", "median_house_value")
    write("housing", rows[:8000], rows[8000:], GradientBoostingRegressor(random_state=0))


def readme(_: Path) -> None:
    """The README's model, and more customers like those of its companies."""
    example = runpy.run_path(str(Path(__file__).parents[2] / "docs/examples/customers.py"))
    for party in ["researcher", "acme", "globex", "initech"]:
        Path("example", party).mkdir(parents=True)
    example["main"](Path("example"))
    Path("example/researcher/churn.joblib").rename("readme.joblib")
    predict("readme", example["customers"](13000, ["dsl", "cable", "fibre"]))


if __name__ == "__main__":
    GROUPS = {"six": six, "held-out": held_out, "further": further, "regressors": regressors, "readme": readme}
    GROUPS[sys.argv[2]](Path(sys.argv[1]))
