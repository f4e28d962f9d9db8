"""A network of real nodes on loopback, for benchmarks: two aggregators, and some companies."""

import json
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

COMMITTEE = ["lab", "helper"]


class CommandError(Exception):
    pass


class Node:
    def __init__(self, program: Path, home: Path) -> None:
        self.home = home
        self.command = [str(program), "--home", str(home), "--json"]
        self.running = ExitStack()
        self.address = ""

    def __call__(self, *words: object) -> Any:
        command = [*self.command, *map(str, words)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise CommandError(f"{' '.join(command)} failed: {done.stdout}{done.stderr}")
        return json.loads(done.stdout)

    def retry(self, *words: object) -> Any:
        """Repeats a command that fails until the node has started, or a record has reached it."""
        deadline = time.monotonic() + 30
        while True:
            try:
                return self(*words)
            except CommandError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)

    def spawn(self, stack: ExitStack, *words: str) -> Path:
        """Runs a command until the stack closes, and returns the file with its output."""
        path = self.home.with_suffix(f".{words[0]}.log")
        with path.open("w") as log:
            process = subprocess.Popen([*self.command, *words], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        stack.enter_context(process)
        stack.callback(process.terminate)
        return path

    def start(self, stack: ExitStack, *options: str) -> None:
        """Runs the node until the stack or `running` closes."""
        self.address = f"/ip4/127.0.0.1/tcp/{free_port()}"
        words = ["node", "run", "--no-mdns", "--listen", self.address, "--blobs", "127.0.0.1:0", *options]
        self.spawn(stack.enter_context(self.running), *words)
        self.retry("status")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


def parties(companies: list[str]) -> list[str]:
    """The options of a task for these companies."""
    return ["--committee", ",".join(COMMITTEE), "--eligible", ",".join(companies)]


def start_network(program: Path, folder: Path, stack: ExitStack, companies: list[str]) -> list[Node]:
    roles = {"lab": ["aggregator", "provider"], "helper": ["aggregator"]} | {name: ["company"] for name in companies}
    nodes = [Node(program, folder / name) for name in roles]
    peers: list[str] = []
    for node in nodes:
        node("init", "--name", node.home.name, *(f"--role={role}" for role in roles[node.home.name]))
        node.start(stack, *peers)
        peers += ["--bootstrap", node.address]
    committee = [node("status")["identity"] for node in nodes[:2]]
    for node in nodes:
        node.retry("trust", "add", *committee)
    return nodes
