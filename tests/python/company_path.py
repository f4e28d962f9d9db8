"""The company acme goes from a file through a refit, serving, labels, a series and a campaign to a second refit and an upgrade.

The network is that of the README, whose script plays the other two companies. Any refusal fails the test.

Arguments: `commands` or `module`, a new directory for the network, and the directory that keeps the converter's environments.
"""

import json
import os
import re
import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import joblib
import pandas

from fieldmark import Node

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "docs/examples"))
network, example = import_module("network"), import_module("customers")

INTERFACE, ROOT, ENVIRONMENTS = sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3])
ACME, RESEARCHER = ROOT / "acme", ROOT / "researcher"
COMMANDS_MAX = 14
# A command between backticks, or at the end of a line after an indent or a colon.
HINT = re.compile(r"`fieldmark ([^`\n]+)`|(?:^ +|: )fieldmark ([^`\n]+)$", re.MULTILINE)
PLACEHOLDERS = {"FILE": "labels.csv", "ID_COLUMN": "id", "LABEL_COLUMN": "label"}


def customers(count: int, prefix: str) -> pandas.DataFrame:
    """Customers that are in no company's file, indexed by their request ids."""
    rows = example.customers(count, ["dsl", "cable", "fibre"])
    return rows.set_axis(pandas.Index([f"{prefix}-{at}" for at in range(count)], name="id"))


TRAFFIC, LATER = customers(1000, "first"), customers(500, "later")


def run(party: Path, words: Sequence[str]) -> str:
    """Runs a command that must succeed, and returns its notes and then its result."""
    command = ["fieldmark", "--home", str(party / "node"), *words]
    done = subprocess.run(command, cwd=party, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600)
    print(f"{party.name}$ fieldmark {shlex.join(words)}\n{done.stderr}{done.stdout}", flush=True)
    assert done.returncode == 0, f"{words} exited with {done.returncode}"
    return done.stderr + done.stdout


def await_at_acme(command: str) -> None:
    """Waits until a record of the researcher has reached acme. A person would not be that fast, so this is not counted."""
    network.wait_for(command, lambda: network.fieldmark(ACME, command))


def publish() -> None:
    """Starts the network, on which the researcher publishes the model and creates its series."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    network.prepare(ROOT, port)
    network.start(ROOT, port)
    network.COMPANIES.remove("acme")
    run(RESEARCHER, f"join http://127.0.0.1:{port} --name researcher --start --yes".split())
    (RESEARCHER / "node/environments").symlink_to(ENVIRONMENTS)
    run(RESEARCHER, ["publish", "churn.joblib", "--license", "apache-2.0"])
    run(RESEARCHER, ["feedback", "create", "churn"])
    await_at_acme("challenge show churn-in-use")


def finish_series_and_create_campaign() -> None:
    """The other companies report their files, and the researcher asks for a better version."""
    network.report(ROOT, "churn")
    assert Node(RESEARCHER / "node").results("churn")[0]["contributors"] == 3
    run(RESEARCHER, ["campaign", "create", "--improve", "churn"])
    await_at_acme("campaign show churn-improved")


def check_campaign(campaign: dict[str, Any]) -> None:
    """Checks that acme's traffic helped to train a version."""
    assert campaign["result"]["name"] == "churn@1.1.0", campaign
    assert len(campaign["participants"]) == 3, campaign
    assert campaign["own"]["dataset"] == "traffic.churn" and campaign["own"]["epsilon_spent"] > 0, campaign


def check_served(title: str, version: str, rows: pandas.DataFrame, predictions: Sequence[str]) -> None:
    """Checks that this version is served, and that it is far more accurate than the researcher's model."""
    assert title.startswith(f"churn@{version}"), title
    parent = joblib.load(RESEARCHER / "churn.joblib").predict(rows.drop(columns="label"))
    accuracy, before = (rows.label == list(predictions)).mean(), (rows.label == parent).mean()
    assert accuracy > before + 0.05, f"{title} has an accuracy of {accuracy}, and its parent {before}"


class Terminal:
    """Runs acme's commands. Each after the first must be a hint that an earlier one printed."""

    def __init__(self, first: str) -> None:
        self.outputs = [run(ACME, first.split())]

    def hint(self, command: str) -> list[str]:
        """Returns the last printed hint for a subcommand, with its placeholders filled in."""
        hints = [quoted or plain for output in self.outputs for quoted, plain in HINT.findall(output)]
        matching = [hint for hint in hints if f"{hint} ".startswith(f"{command} ")]
        assert matching, f"no hint for `{command}` among {hints}"
        return [PLACEHOLDERS.get(word, word) for word in shlex.split(matching[-1])]

    def follow(self, command: str) -> str:
        """Runs the hint for a subcommand, and returns its output."""
        self.outputs.append(run(ACME, self.hint(command)))
        return self.outputs[-1]

    @contextmanager
    def serve(self) -> Iterator[dict[str, Any]]:
        """Runs the hint for `serve`, on a free port because other tests may have the default, and yields its ready file."""
        log, ready = (ACME / f"serve-{len(self.outputs)}.{suffix}" for suffix in ["log", "json"])
        words = [*self.hint("serve"), "--http", "127.0.0.1:0", "--no-grpc", "--ready-file", str(ready)]
        command = ["fieldmark", "--home", str(ACME / "node"), *words]
        with log.open("w") as file, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file) as server:
            try:
                network.wait_for("the server", lambda: server.poll() is not None or "stops the server" in log.read_text())
                self.outputs.append(log.read_text())
                print(f"acme$ fieldmark {shlex.join(words)}\n{self.outputs[-1]}", flush=True)
                assert server.poll() is None, "the server did not start"
                yield json.loads(ready.read_text())
            finally:
                server.terminate()
        assert server.returncode == 0, log.read_text()


def send(ready: dict[str, Any], version: str, rows: pandas.DataFrame) -> None:
    """Sends each row as a request with its id, as the company's application would, and checks the predictions."""
    url, predictions = f"http://{ready['http']}/v2/models/churn/invocations", []
    for name, row in rows.drop(columns="label").to_dict("index").items():
        body = {"dataframe_split": {"columns": list(row), "data": [list(row.values())]}, "id": name}
        with urlopen(Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"}), timeout=60) as response:
            predictions += json.load(response)["predictions"]
    [model] = ready["models"]
    check_served(f"{model['name']}@{model['version']}", version, rows, predictions)


def with_commands() -> None:
    """Follows the hints."""
    terminal = Terminal("search --dataset customers.csv --yes")
    terminal.follow("refit")
    with terminal.serve() as ready:
        send(ready, "1.0.0+refitted", TRAFFIC)
        TRAFFIC.label.to_csv("labels.csv")
        terminal.follow("feedback import")
        terminal.follow("feedback join")
        terminal.follow("feedback report")
        finish_series_and_create_campaign()
        terminal.follow("campaign list")
        terminal.follow("campaign join")
        network.train(ROOT)
        terminal.follow("campaign show")
        check_campaign(network.fieldmark(ACME, "campaign show churn-improved"))
        comparison = terminal.follow("refit")
    for row in ["parent", "version", "refitted"]:
        assert re.search(rf"^ *{row} +\d", comparison, re.MULTILINE), f"no score of '{row}'"
    assert "1000 records of 'feedback:churn'" in comparison and "To upgrade a server" in comparison
    with terminal.serve() as ready:
        send(ready, "1.1.0+refitted" if "Use 'refitted'" in comparison else "1.1.0", LATER)
    assert len(terminal.outputs) <= COMMANDS_MAX, f"{len(terminal.outputs)} commands"


def with_module() -> None:
    """Takes the same steps in Python."""
    node, file = Node(ACME / "node"), pandas.read_csv("customers.csv")

    def predict(server: Any, version: str, rows: pandas.DataFrame) -> None:
        found = server.predict(rows.drop(columns="label"), id=list(rows.index))
        check_served(server.models[0], version, rows, [row["label"] for row in found])

    first = node.refit(file, node.rank(file)[0]["model"])
    assert first.recommended == "refitted", first.conclusion
    with node.serve(first.package, feedback=True) as server:
        predict(server, "1.0.0+refitted", TRAFFIC)
        assert node.feedback(TRAFFIC.label.reset_index())["accepted"] == len(TRAFFIC)
        node.join_series("churn-in-use")
        node.report_series("churn-in-use")
        finish_series_and_create_campaign()
        node.join_campaign("churn-improved", "feedback:churn")
        network.train(ROOT)
        campaign = node.show_campaign("churn-improved", wait=120)
        check_campaign(campaign)
        second = node.refit("feedback:churn", campaign["result"]["name"])
    assert [row["model"] for row in second] == ["parent", "version", "refitted"]
    with node.serve(second.package, feedback=True) as server:
        predict(server, "1.1.0+refitted", LATER)


if __name__ == "__main__":
    try:
        publish()
        os.chdir(ACME)
        {"commands": with_commands, "module": with_module}[INTERFACE]()
    finally:
        network.stop(ROOT)
