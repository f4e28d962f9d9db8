"""Times the commands of the README and the tutorials on a table and its model, from the command line and from Python.

python commands.py FIELDMARK TABLE [--rows N N] [--json]

Each size and interface gets a new network. The rows are drawn with replacement, and the model is scikit-learn's gradient boosting with a
tree for every thousand of them, and at least ten. Python passes DataFrames. A join is timed until it returns, without its report.
The ratio compares a command's time with that of reading the same file with pandas.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, chdir
from functools import partial
from pathlib import Path
from typing import Any

import joblib
import pandas
from nodes import COMMITTEE, Node, parties, start_network
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder

import fieldmark

TRAINING_ROWS, PUBLIC_ROWS = 2_000, 500
# Each joins one task, because a node works on one at a time.
COMPANIES = ["company", "partner", "third"]
PYTHON_PARTIES: dict[str, Any] = {"committee": COMMITTEE, "eligible": COMPANIES}
CHALLENGE = f"""name = "contest"
scenario = "Timing commands."
models = ["bank"]
committee = {COMMITTEE}
eligible = {COMPANIES}
epsilon = 1.0
delta = 1e-6
records_max = 1000
min_batch = 3
reports_expected = 3
window_seconds = 86400
"""
# Who runs it, the command, and the same in Python if the module has it.
Step = tuple[str, str, Callable[[fieldmark.Node], object] | None]


def write_inputs(table: Path, rows: int) -> dict[str, pandas.DataFrame]:
    """Writes the model and the tables into the current directory."""
    source = pandas.read_csv(table).sample(frac=1, random_state=0)
    features = source[:TRAINING_ROWS].drop(columns="id")
    labels = features.pop("label")
    words = list(features.select_dtypes(exclude="number"))
    columns = make_column_transformer(
        (OneHotEncoder(handle_unknown="ignore"), words), remainder="passthrough", sparse_threshold=0
    )
    model = make_pipeline(columns, GradientBoostingClassifier(n_estimators=max(10, rows // 1_000), random_state=0))
    joblib.dump(model.fit(features, labels), "bank.joblib")
    data = source[TRAINING_ROWS + PUBLIC_ROWS :].sample(rows, replace=True, random_state=0)
    data = data.assign(id=[f"r{at}" for at in range(rows)]).reset_index(drop=True)
    scored = data[["id"]].assign(time=int(time.time()) - 60, p_yes=model.predict_proba(data[features.columns])[:, 1])
    frames = {"data": data, "scored": scored, "labels": data[["id", "label"]], "public": source[TRAINING_ROWS:][:PUBLIC_ROWS]}
    for name, frame in frames.items():
        frame.to_csv(f"{name}.csv", index=False)
    Path("contest.toml").write_text(CHALLENGE, encoding="utf-8")
    return frames


def steps(frames: dict[str, pandas.DataFrame]) -> list[Step]:
    data, terms = frames["data"], " ".join(parties(COMPANIES))
    return [
        ("lab", "import --from bank.joblib bank --license mit", None),
        ("lab", "reference ./bank --from data.csv --public", None),
        ("lab", "check ./bank", None),
        ("lab", "run ./bank", None),
        ("lab", "publish ./bank", lambda node: node.publish("./bank")),
        ("company", "pull bank", lambda node: node.pull("bank")),
        ("company", "show bank", lambda node: node.show("bank")),
        ("company", "infer bank", lambda node: node.predict(data[:1].drop(columns=["id", "label"]), "bank")),
        ("company", "serve bank", lambda node: node.serve("bank").stop()),
        ("company", "evaluate bank --dataset data.csv", lambda node: node.evaluate(data, "bank")),
        ("company", "search --dataset data.csv", lambda node: node.rank(data)),
        ("company", "refit bank --dataset data.csv --out refitted", lambda node: node.refit(data, "bank", out="refitted")),
        (
            "company",
            "feedback log live scored.csv --id id --time time --prediction p_yes --classes no,yes",
            lambda node: node.log(frames["scored"], "live", prediction="p_yes", classes=["no", "yes"]),
        ),
        (
            "company",
            "feedback import labels.csv --id id --label label",
            lambda node: node.feedback(frames["labels"], label="label"),
        ),
        ("company", "feedback show live", lambda node: node.show_traffic("live")),
        (
            "lab",
            "campaign plan --dataset data.csv --companies 3 --records 5000 --epsilon 4",
            lambda node: node.plan_campaign(data, companies=3, records=5_000, epsilon=4),
        ),
        ("lab", "challenge create contest.toml", lambda node: node.create_challenge("contest.toml")),
        ("lab", f"feedback create bank {terms}", lambda node: node.create_series("bank", **PYTHON_PARTIES)),
        ("lab", f"campaign create --improve bank {terms}", lambda node: node.improve("bank", **PYTHON_PARTIES)),
        ("company", "data add data.csv --name data --budget 20", lambda node: node.add_dataset(data, "data", epsilon=20)),
        ("company", "backup company.backup", None),
        ("company", "challenge join contest --dataset data --yes", lambda node: node.join("contest", "data")),
        (
            "partner",
            "feedback join bank-in-use --dataset data.csv --yes",
            lambda node: node.join_series("bank-in-use", dataset=data),
        ),
        (
            "third",
            "campaign join bank-improved --dataset data.csv --budget 20 --yes",
            lambda node: node.join_campaign("bank-improved", data, epsilon=20),
        ),
    ]


def result_steps() -> list[Step]:
    """The commands that follow the challenge's result, and those that read no data."""
    return [
        ("lab", "leaderboard contest", lambda node: node.leaderboard("contest")),
        ("lab", "site pages --challenge contest", lambda node: node.site("pages", challenges=["contest"])),
        ("lab", "verify pages/contest/board.proof", lambda node: node.verify("pages/contest/board.proof")),
        ("lab", "campaign show bank-improved", lambda node: node.show_campaign("bank-improved")),
        ("lab", "subscribe bank --history", lambda node: node.subscribe("bank", history=True)),
        ("lab", "invite --for guest", lambda node: node.invite(name="guest")),
        ("lab", "admission list", lambda node: node.list_admissions()),
        ("company", "budget limit --epsilon 30 --delta 1e-5", lambda node: node.limit_budget(30, 1e-5)),
        ("company", "budget", lambda node: node.budgets()),
        ("company", "data views data.csv --out views.csv --severity-of value-noise=3", None),
        ("company", "ps", None),
    ]


def serve(node: Node) -> None:
    """Starts a server, and stops it once it has printed that it is ready."""
    command = [*node.command, "serve", "bank", "--http", "127.0.0.1:0", "--no-grpc"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
        is_ready = server.stdout is not None and server.stdout.readline()
        server.terminate()
    if not is_ready:
        sys.exit("`fieldmark serve` did not start")


def seconds(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return time.perf_counter() - started


def measure(options: argparse.Namespace, rows: int, interface: str) -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(chdir(folder))
        frames = write_inputs(options.table, rows)
        nodes: dict[str, Node] = {node.home.name: node for node in start_network(options.fieldmark, folder, stack, COMPANIES)}
        baseline = seconds(partial(pandas.read_csv, "data.csv"))
        for party, command, call in steps(frames) + result_steps():
            node, words = nodes[party], command.split()
            if words[0] == "pull":
                node.retry("show", "bank")
            if words[0] == "leaderboard":
                for name in COMPANIES[1:]:
                    nodes[name]("challenge", "join", "contest", "--dataset", "public.csv", "--yes")
                node(*words, "--wait", 600)
            if interface == "cli":
                value = seconds(partial(serve, node) if words[0] == "serve" else partial(node, *words))
            elif call:
                value = seconds(partial(call, fieldmark.Node(node.home)))
            else:
                node(*words)
                continue
            name = "-".join(words[: 2 if words[0] in {"feedback", "campaign", "challenge", "data", "budget"} else 1])
            line = {"name": f"commands/{name}/{interface}/{rows}", "value": value, "unit": "s", "baseline": baseline}
            line |= {"baseline_name": "pandas.read_csv", "ratio": value / baseline}
            print(
                json.dumps(line) if options.json else "{name:<44} {value:7.2f} s  ratio {ratio:.1f}".format_map(line),
                flush=True,
            )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("fieldmark", "table"):
        parser.add_argument(name, type=lambda path: Path(path).resolve())
    parser.add_argument("--rows", type=int, nargs="+", default=[2_000, 300_000])
    parser.add_argument("--interface", choices=["cli", "python"], help="default: both")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    os.environ.update(
        PATH=f"{options.fieldmark.parent}{os.pathsep}{os.environ['PATH']}", FIELDMARK_PASSPHRASE="only for this benchmark"
    )
    for rows in options.rows:
        for interface in [options.interface] if options.interface else ["cli", "python"]:
            measure(options, rows, interface)


if __name__ == "__main__":
    main()
