"""Checks what the pilot tutorial left in the parties' directories, with scikit-learn as the reference.

Usage: python3 check.py DIRECTORY SQUID_LOG
"""

import json
import sys
from pathlib import Path

import joblib
import numpy as np
import pandas as pd
from sklearn.metrics import roc_auc_score

PILOT, SQUID_LOG = map(Path, sys.argv[1:])
COMPANIES = ["acme", "globex", "initech"]
MODELS = ["fraud-a", "fraud-b"]
# A 95% interval misses once in 20 runs. Widened by this factor, to 5 standard errors, it misses once in a million.
WIDENING = 5 / 1.96


def saved(party, name):
    return json.loads((PILOT / party / f"{name}.json").read_text())


def audited(company, action):
    entries = map(json.loads, (PILOT / company / "audit.jsonl").read_text().splitlines())
    return [entry for entry in entries if entry["action"] == action]


def by_name(models):
    return {model["name"].split("@")[0]: model for model in models}


def payments(company):
    rows = pd.read_csv(PILOT / company / "payments.csv")
    assert set(rows.label) == ({0, 1} if company == "initech" else {"fraud", "legit"})
    rows["fraud"] = rows.label.isin([1, "fraud"])
    rows["weight"] = 1 / rows.groupby("customer_id").id.transform("size")
    assert round(rows.fraud.mean(), 3) == 0.03
    assert rows.weight.max() <= 1 / 2
    for name in MODELS:
        rows[name] = joblib.load(PILOT / f"modelco/{name}.joblib").predict_proba(rows)[:, 0]
    return rows


def compare(name, cell, expected, binning=0.0):
    """Checks a private estimate, and returns the half-width of its interval."""
    score, lo, hi = cell["score"], cell["lo"], cell["hi"]
    half = max(score - lo, hi - score)
    bound = binning + WIDENING * (half - binning)
    print(f"{name}: {score:.3f} [{lo:.3f}, {hi:.3f}]; scikit-learn {expected:.3f}, tolerance {bound:.3f}")
    assert abs(score - expected) <= bound
    return half


def check_leaderboard(rows):
    board, verified = saved("lab", "board"), saved("lab", "verify")
    assert (board["metric"], board["contributors"], board["eligibility"]) == ("auroc", 3, "invited")
    assert abs(board["records"]["value"] - rows.customer_id.nunique()) < 100
    assert list(by_name(board["models"])) == ["fraud-b", "fraud-a"]
    # A customer contributes one row of each class.
    weight = 1 / rows.groupby(["customer_id", "fraud"]).id.transform("size")
    customers, names = pd.factorize(rows.customer_id)
    resamples = np.random.default_rng(0).poisson(size=(60, len(names)))
    for name, model in by_name(board["models"]).items():
        expected = roc_auc_score(rows.fraud, rows[name], sample_weight=weight)
        half = compare(name, model, expected, model["metrics"][0]["binning_error"])
        sampling = 1.96 * np.std(
            [roc_auc_score(rows.fraud, rows[name], sample_weight=weight * times[customers]) for times in resamples]
        )
        print(f"  half-width {half:.3f}; bootstrap over customers, without noise or bins, {sampling:.3f}")
        assert sampling < half < 0.08
        proved = by_name(verified["board"]["models"])[name]
        assert all(proved[key] == model[key] for key in ["score", "lo", "hi"])
    assert verified["verified"]


def check_company(company, rows):
    status = saved(company, "status")
    assert status["isolation"].startswith("reduced"), status
    assert any(connection["proxy"] for connection in status["connections"]), status
    scores = {name: model["overall"]["value"] for name, model in by_name(saved(company, "evaluate")["models"]).items()}
    for name in MODELS:
        assert abs(scores[name] - roc_auc_score(rows.fraud, rows[name])) < 1e-4, scores
    assert scores["fraud-joint"] > 0.8, scores
    (budget,) = saved(company, "budget")["budgets"]
    spent = budget["population"]["epsilon_largest"]
    print(f"{company}: {status['isolation']}, joint model {scores['fraud-joint']:.3f}, largest ε {spent:.2f}")
    # Three tasks of ε = 4, of which globex reported one before its restore. Two would be 5.9.
    assert 7.3 < spent < 8, budget


def check_series():
    trend = saved("lab", "trend")
    logs = pd.concat(pd.read_csv(PILOT / company / "scored.csv") for company in COMPANIES)
    # The three logs may fall into different windows.
    counts = [round((window["records"] or {"value": 0})["value"] / 5000) for window in trend["windows"]]
    assert sum(counts) == 3, trend
    (point,) = (point for point in trend["models"][0]["points"] if point["window"] == np.argmax(counts))
    compare("series", point["field"], roc_auc_score(logs.label == "fraud", logs.p_fraud))


def main():
    tables = {company: payments(company) for company in COMPANIES}
    check_leaderboard(pd.concat(tables.values(), ignore_index=True))
    for company, rows in tables.items():
        check_company(company, rows)
    check_series()
    campaign = saved("lab", "campaign")
    assert campaign["stage"] == "finished"
    assert {step["contributors"] for step in campaign["steps"]} == {3}
    assert set(by_name(saved("lab", "members")["members"])) == {"lab", "north", "modelco", *COMPANIES}
    assert len(saved("globex", "identity")["nodes"]) == 2
    approvals = audited("globex", "approval-given")
    assert [entry["user"] for entry in approvals] == ["dpo"] * 3, approvals
    assert approvals[0]["seq"] < audited("globex", "charge")[0]["seq"]
    requests = [line.split() for line in SQUID_LOG.read_text().splitlines()]
    assert len({client for client, _, _, host in requests if host == "pilot.example.org"}) == 5


main()
