"""Scores scikit-learn's boosting and linear models, at one site and pooled, for the task that case.rs writes."""

import json
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from sklearn import dummy, ensemble, impute, linear_model, metrics, pipeline, preprocessing


def encoded(values: Any, kind: str) -> Any:
    """Returns a numeric column standardised, and a categorical one as indicators."""
    if kind == "category":
        return pd.get_dummies(values, dummy_na=True).to_numpy(float)
    return preprocessing.scale(pd.to_numeric(values, errors="coerce").to_numpy(float))


def main() -> None:
    """Prints AUROC for two classes, log-loss for more, and RMSE for regression."""
    task = json.loads(Path(sys.argv[1]).read_text())
    table, classes = pd.read_csv(task["table"]).rename(columns=str.strip), task["classes"]
    x = np.column_stack([encoded(table[column["name"]], column["type"]) for column in task["columns"]])
    y, sites = np.array(task["labels"], float), np.array(task["sites"], float)
    x, y, sites = (values[~np.isnan(y)] for values in (x, y, sites))
    test = np.isnan(sites)

    def score(model: Any, training: Any) -> float:
        # A site may lack a column altogether.
        known = x[:, ~np.isnan(x[training]).all(axis=0)]
        if classes and len(set(y[training])) == 1:
            model = dummy.DummyClassifier()
        model.fit(known[training], y[training])
        if not classes:
            return float(metrics.root_mean_squared_error(y[test], model.predict(known[test])))
        risks = np.zeros((test.sum(), classes))
        risks[:, model.classes_.astype(int)] = model.predict_proba(known[test])
        if classes == 2:
            return float(metrics.roc_auc_score(y[test], risks[:, 1]))
        return float(metrics.log_loss(y[test], risks, labels=range(classes)))

    boosting = ensemble.HistGradientBoostingClassifier if classes else ensemble.HistGradientBoostingRegressor
    linear = linear_model.LogisticRegression(max_iter=1000) if classes else linear_model.Ridge()
    models = {
        "boosting": boosting(random_state=0),
        "linear": pipeline.make_pipeline(impute.SimpleImputer(add_indicator=True), linear),
    }
    scores = {}
    for name, model in models.items():
        alone = [score(model, sites == site) for site in np.unique(sites[~test])[: task["alone"]]]
        scores[f"alone/{name}"] = sum(alone) / len(alone)
        scores[f"pooled/{name}"] = score(model, ~test)
    json.dump(scores, sys.stdout)


if __name__ == "__main__":
    main()
