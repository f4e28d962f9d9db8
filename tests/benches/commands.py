"""Times the commands of the README and the tutorials, from the command line and from Python.

python commands.py FIELDMARK TABLE [--only SCENARIO] [--rows N N] [--json]

Each scenario, size and interface gets a new network. A table's rows are drawn with replacement, and its model is scikit-learn's gradient
boosting with a tree for every thousand of them, and at least ten. The number of texts and photos follows from that of the rows. Python
passes DataFrames. A join is timed until it returns, without its report. The ratio compares a command's time with that of reading TABLE with
pandas.
"""

import argparse
import json
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, chdir
from functools import partial
from pathlib import Path

import pandas
from command_steps import COMPANIES, Scene, demo, photos, tables, texts
from nodes import start_network

import fieldmark

ROOT = Path(__file__).resolve().parents[2]
SCENARIOS = {scenario.__name__: scenario for scenario in (tables, texts, photos, demo)}
GROUPS = {"access", "admission", "budget", "campaign", "challenge", "data", "feedback", "issue", "network", "node"}


def command_name(words: list[str]) -> str:
    return "-".join(words[: 2 if words[0] in GROUPS else 1])


def documented() -> set[str]:
    """The commands that the README and the tutorials show."""
    text = "\n".join(page.read_text(encoding="utf-8") for page in [ROOT / "README.md", *ROOT.glob("docs/tutorials/*.md")])
    lines = re.findall(r"^(?:\$ )?fieldmark (?:--home \S+ )?([a-z]+(?: [a-z]+)?)", text, re.MULTILINE)
    return {command_name(line.split()) for line in lines}


def seconds(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return time.perf_counter() - started


def measure(options: argparse.Namespace, scenario: str, rows: int, interface: str) -> set[str]:
    """Prints the time of each step, and returns the names of their commands."""
    timed = set()
    baseline = seconds(partial(pandas.read_csv, options.table))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(chdir(folder))
        nodes = [] if scenario == "demo" else start_network(options.fieldmark, folder, stack, COMPANIES)
        scene = Scene(options.fieldmark, options.table, rows, stack, {node.home.name: node for node in nodes})
        for step in SCENARIOS[scenario](scene):
            node, words = scene.node(step.party), step.command.split()
            in_shell = step.run or partial(node, *words)
            if interface == "cli":
                value = seconds(in_shell)
            elif step.python:
                value = seconds(partial(step.python, fieldmark.Node(node.home)))
            else:
                in_shell()
                continue
            timed.add(command_name(words))
            name = f"commands/{scenario}/{command_name(words)}{step.form and '-'}{step.form}/{interface}/{rows}"
            line = {"name": name, "value": value, "unit": "s", "baseline": baseline}
            line |= {"baseline_name": "pandas.read_csv", "ratio": value / baseline}
            text = "{name:<56} {value:7.2f} s  ratio {ratio:.1f}".format_map(line)
            print(json.dumps(line) if options.json else text, flush=True)
    return timed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("fieldmark", "table"):
        parser.add_argument(name, type=lambda path: Path(path).resolve())
    parser.add_argument("--only", choices=SCENARIOS)
    parser.add_argument("--rows", type=int, nargs="+", default=[2_000, 300_000])
    parser.add_argument("--interface", choices=["cli", "python"], help="default: both")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    os.environ.update(
        PATH=f"{options.fieldmark.parent}{os.pathsep}{os.environ['PATH']}", FIELDMARK_PASSPHRASE="only for this benchmark"
    )
    timed: set[str] = set()
    for scenario in [options.only] if options.only else SCENARIOS:
        if scenario == "demo":
            timed |= measure(options, scenario, 0, "cli")
            continue
        for rows in options.rows:
            for interface in [options.interface] if options.interface else ["cli", "python"]:
                timed |= measure(options, scenario, rows, interface)
    if not options.only and options.interface != "python" and (missing := documented() - timed):
        sys.exit(f"these commands of the manual have no step: {', '.join(sorted(missing))}")


if __name__ == "__main__":
    main()
