"""Runs a public network on loopback for the README: two aggregators, and three companies with customers and reviews.

The user plays the researcher. docs/guides/network.md and docs/guides/joining.md explain the commands of the other parties.

Usage: python3 network.py start DIRECTORY [--port PORT]   starts the nodes, and admits the companies
       DIRECTORY/report [--model polarity]                has the companies report on a model, and waits for the result
       DIRECTORY/train                                    has them train churn's next version, and waits for its result
       DIRECTORY/stop                                     stops all nodes, including the researcher's
"""

import argparse
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

COMPANIES = ["acme", "globex", "initech"]
JOIN_OPTIONS = {"churn": "--dataset customers.csv --budget 6", "polarity": "--dataset reviews.csv"}
LOOPBACK = "/ip4/127.0.0.1/udp/0/quic-v1"


class CommandError(Exception):
    """A `fieldmark` command failed."""


def fieldmark(party: Path, command: str) -> Any:
    """Runs a command in a party's directory, and returns its JSON output."""
    words = ["fieldmark", "--json", "--home", str(party / "node"), *command.split()]
    done = subprocess.run(words, cwd=party, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise CommandError(f"{party.name}: fieldmark {command}: {done.stderr.strip()}")
    return json.loads(done.stdout)


def wait_for(what: str, condition: Callable[[], object], seconds: float = 120) -> None:
    """Polls a condition. Its commands may fail meanwhile, because records take a moment to reach every node."""
    deadline, reason = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except CommandError as error:
            reason = f": {error}"
        time.sleep(1)
    raise CommandError(f"timed out waiting for {what}{reason}")


def run_node(party: Path, *options: str) -> None:
    """Starts a party's node in the background."""
    with (party / "node/node.log").open("w") as log:
        words = ["fieldmark", "node", "run", "--home", str(party / "node"), "--listen", LOOPBACK, "--no-mdns", *options]
        subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    wait_for(f"the node that logs to {log.name}", lambda: fieldmark(party, "status"))


def admit(company: Path) -> None:
    """Requests admission, and serves the proof of the company's domain until the lab has approved it."""
    proof = b""

    class Website(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(proof)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Website) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        request = f"admission request {company.name}.localhost:{server.server_port}"
        proof = fieldmark(company, request)["file"].encode()
        wait_for(f"the admission of {company.name}", lambda: fieldmark(company, request)["state"] == "approved")
        server.shutdown()


def start(root: Path, port: int) -> None:
    """Starts the network, with the lab's pages at `port`."""
    lab, north, url = root / "lab", root / "north", f"http://127.0.0.1:{port}"
    fieldmark(lab, "init --name lab --network open-models --role aggregator --role provider")
    with (lab / "node/config.toml").open("a") as config:
        config.write('\n[admission]\nallow_private = true\napprove = "domain"\n')
    run_node(lab, "--pages", f"127.0.0.1:{port}")
    fieldmark(north, "join " + fieldmark(lab, "invite --for north --role aggregator")["invite"])
    run_node(north)
    wait_for("the second aggregator", lambda: fieldmark(lab, "network sign --committee lab,north"))
    print("The aggregators lab and north are running.", flush=True)
    for name in COMPANIES:
        fieldmark(root / name, f"join {url} --name {name} --yes")
        run_node(root / name)
        admit(root / name)
        print(f"The company {name} is admitted.", flush=True)
    print(f"The network's URL is {url}. Stop it with {root / 'stop'}")


def join(root: Path, show: str, command: str) -> None:
    """Has each company run a join command, once `show` finds on its node what the researcher has created."""
    for name in COMPANIES:
        wait_for("the researcher's request", partial(fieldmark, root / name, show), seconds=30)
        print(f"{name}: fieldmark {command}", flush=True)
        fieldmark(root / name, command)


def wait_for_result(root: Path, release: str) -> None:
    """Waits until the researcher's node has a result of a release."""
    wait_for("the result", lambda: fieldmark(root / "researcher", f"show {release}")["results"], seconds=1800)
    print("The result is released.")


def report(root: Path, model: str) -> None:
    """Has each company report its records to a model's series, and waits for the result."""
    join(root, f"challenge show {model}-in-use", f"feedback join {model}-in-use {JOIN_OPTIONS[model]}")
    print(f"The companies run {model} on their records, which takes about a minute.", flush=True)
    wait_for_result(root, model)


def train(root: Path) -> None:
    """Has each company join the campaign that improves churn, and waits for the new version's result."""
    show = "campaign show churn-improved"
    join(root, show, "campaign join churn-improved --dataset customers --budget 4.5")
    print("The companies train a correction, which takes about two minutes.", flush=True)
    campaign = fieldmark(root / "researcher", f"{show} --wait")
    if not campaign["result"]:
        raise CommandError(f"the campaign published no version; `fieldmark {show}` gives the reason")
    wait_for_result(root, f"churn@{campaign['version']}")


def stop(root: Path) -> None:
    """Stops the nodes whose data directories are under `root`."""
    homes = {home.resolve() for home in root.glob("*/node")}

    def nodes() -> list[int]:
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                words = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
                if words[1:4] == ["node", "run", "--home"] and (process / "cwd" / words[4]).resolve() in homes:
                    found.append(int(process.name))
        return found

    for pid in nodes():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
    wait_for("the nodes to stop", lambda: not nodes())


def prepare(root: Path, port: int) -> None:
    """Writes the models, the companies' records, and the scripts `report`, `train` and `stop`."""
    if root.exists():
        sys.exit(f"error: {root} already exists; stop its network and delete it, or name another directory")
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError as error:
        sys.exit(f"error: cannot listen on port {port}: {error}; choose another with --port")
    script = Path(__file__).resolve()
    for generator in ["reviews.py", "customers.py"]:
        subprocess.run([sys.executable, script.with_name(generator), root], check=True)
    for action in ["report", "train", "stop"]:
        command = shlex.join([sys.executable, str(script), action, str(root)])
        (root / action).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (root / action).chmod(0o755)


def main() -> None:
    """Runs the action of the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=["start", "report", "train", "stop"])
    parser.add_argument("directory", type=Path)
    parser.add_argument("--port", type=int, default=8080, help="port of the network's URL (default: 8080)")
    parser.add_argument("--model", choices=JOIN_OPTIONS, default="churn", help="model to report on (default: churn)")
    args = parser.parse_args()
    root = args.directory.resolve()
    if args.action == "report":
        report(root, args.model)
    elif args.action == "train":
        train(root)
    elif args.action == "stop":
        stop(root)
    else:
        prepare(root, args.port)
        try:
            start(root, args.port)
        except BaseException:
            stop(root)
            raise


if __name__ == "__main__":
    try:
        main()
    except CommandError as error:
        sys.exit(f"error: {error}")
