"""Runs the findings notebook, and then the other functions of all roles on its network: drive_findings.py NOTEBOOK."""

import runpy
import sys
import tomllib
from contextlib import redirect_stderr
from io import StringIO
from pathlib import Path
from unittest import TestCase

import joblib
import nbformat
import pandas
from nbclient import NotebookClient

import fieldmark

refused = TestCase().assertRaisesRegex


def check_finding(researcher, acme, findings, requests, root):
    first = findings.iloc[0]
    assert "income" in first["condition"] and first["warning"] is None, findings
    # Every company's requests are drawn like those of the last.
    is_correct, is_missing = requests["prediction"] == requests["outcome"], requests["income"].isna()
    assert abs(first["value"] - is_correct[is_missing].mean()) < 0.15, findings
    assert abs(first["overall"] - is_correct.mean()) < 0.05 and abs(first["share"] - 0.2) < 0.05, findings
    assert researcher.results("loans")[0]["contributors"] == 3
    assert acme.list_reports()[0]["labelled"] == 1000
    own = acme.own_scores("loans-in-use")
    assert own[0]["condition"] == "overall" and own[0]["own_lo"] < own[0]["own"] < own[0]["own_hi"], own
    assert all(abs(own[0][side] - is_correct.mean()) < 0.08 for side in ("own", "others")), own
    assert own[1]["condition"] == first["condition"] and own[1]["is_finding"], own

    local = acme.evaluate(requests.drop(columns=["prediction", "time"]), "loans", label="outcome", fill="nan")
    assert abs(local.findings[0]["value"] - is_correct[is_missing].mean()) < 1e-4, local.findings
    assert local.findings[0]["condition"] in list(local.conditions["condition"]), local.conditions
    assert 0.05 < local.detectable_drops["loans@1.0.0"] < 0.3, local.detectable_drops

    researcher.proof("loans-in-use", root / "board.proof", latest=True)
    assert "https://example.org/board.proof" in researcher.model_index("loans-in-use", "https://example.org/board.proof")
    researcher.site(root / "site")
    assert (root / "site/index.html").exists()


def check_warning(researcher, root):
    with redirect_stderr(StringIO()) as printed:
        verified = researcher.verify(root / "board.proof")["leaderboard"]
    assert verified.conclusion["models"][0]["name"] == "loans@1.0.0", verified.conclusion
    assert "made-up identities" not in printed.getvalue()


def check_challenge(operator, companies, applications, root):
    spec = tomllib.loads(operator.new_challenge("loans-2", "loans", out=root / "loans-2.toml").read_text())
    assert spec["conditions"] is True, spec
    spec |= {"records_max": 200, "min_batch": 2, "reports_expected": 2}
    assert len(operator.plan_challenge(spec, sites=[200, 200], epsilon=[1, 4])["epsilons"]) == 2
    operator.create_challenge(spec)
    for seed, company in enumerate(companies[:2], start=10):
        rows = applications(200, seed).rename_axis("id")
        company.add_dataset(rows, "applications", label="outcome", for_challenge="loans-2", epsilon=8)
        company.join("loans-2", "applications", distinct_traffic=company is companies[0])
    assert operator.leaderboard("loans-2", wait=200)[0]["score"] > 0.85
    (budget,) = (row for row in companies[0].budgets() if row["source"] == "applications")
    assert abs(budget["epsilon_spent"] - 4) < 0.01 and budget["epsilon_limit"] == 8, budget
    (shared,) = (row for row in companies[1].budgets() if row["source"] == "applications")
    assert "served.loans-in-use" in shared["datasets"] and shared["epsilon_spent"] > budget["epsilon_spent"], shared


def check_improvement(researcher, companies, root):
    """The last part of the researcher's tutorial."""
    for party in ["researcher", *companies]:
        (root / "files" / party).mkdir(parents=True)
    runpy.run_path(str(Path(__file__).parents[2] / "docs/examples/customers.py"))["main"](root / "files")
    acme, rows = companies["acme"], pandas.read_csv(root / "files/acme/customers.csv")
    researcher.publish(joblib.load(root / "files/researcher/churn.joblib"), rows.drop(columns="label"), name="churn")
    series = researcher.create_series("churn")["name"]
    for name, company in companies.items():
        company.join_series(series, dataset=root / "files" / name / "customers.csv", epsilon=6)
    finding = researcher.findings("churn", wait=600)[0]["condition"]

    assert researcher.improve("churn", dry_run=True)["forecast"]["version"] == "1.1.0"
    campaign = researcher.improve("churn")["name"]
    for company in companies.values():
        company.join_campaign(campaign, "customers")
    finished = acme.show_campaign(campaign, wait=900)
    assert finished["selection"]["decision"] == "kept" and finished["result"]["name"] == "churn@1.1.0", finished
    own_loss = finished["own_gain"]["metrics"][0]
    assert own_loss["candidate"] < own_loss["parent"], own_loss
    assert acme.verify_campaign(campaign)["release"] == finished["result"]["release"]

    verdicts = researcher.verdicts("churn@1.1.0", wait=600)
    assert any(row["condition"] == finding and row["verdict"] in ("fixed", "improved", "remaining") for row in verdicts), (
        verdicts
    )
    exact = acme.evaluate(rows, ["churn@1.0.0", "churn@1.1.0"]).verdicts
    assert any(row["parent"] == "churn@1.0.0" and row["change"] > row["lo"] > 0 for row in exact), exact


def check_network(lab, researcher, acme, url, root):
    with refused(fieldmark.FieldmarkError, "(?s)pass yes=True.*university"):
        fieldmark.Node(root / "undecided").join(url)
    assert not (root / "undecided").exists()
    assert [one["name"] for one in acme.network_defaults()["committee"]] == ["lab", "university"]
    assert researcher.list_aggregators()["completed"].min() >= 1

    assert researcher.invite(name="ada", role="researcher").startswith("fieldmark://")
    acme.leave_series("loans-in-use")
    researcher.stop_series("loans-in-use", "finished")
    assert [row["stopped"] for row in researcher.list_series() if row["name"] == "loans-in-use"] == ["finished"]
    (domain,) = (row["domain"] for row in lab.list_admissions() if row["company"] == "acme")
    lab.deny_admission(domain, reason="not a company")
    with refused(fieldmark.FieldmarkError, "not a company"):
        acme.request_admission(domain)


CHECKS = f"""
import sys
sys.path.append({str(Path(__file__).resolve().parent)!r})
from drive_findings import check_challenge, check_finding, check_improvement, check_network, check_warning

check_finding(researcher, companies["acme"], findings, requests, root)
check_warning(researcher, root)
check_challenge(researcher, list(companies.values()), applications, root)
check_improvement(researcher, companies, root)
check_network(lab, researcher, companies["acme"], url, root)
"""

if __name__ == "__main__":
    notebook = nbformat.read(sys.argv[1], as_version=4)
    notebook.cells.append(nbformat.v4.new_code_cell(CHECKS))
    NotebookClient(notebook, timeout=1800).execute()
