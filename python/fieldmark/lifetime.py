"""Keeps a node that Python started running for as long as any Python process uses it.

Each process holds a shared lock on a file in the data directory, and the node exits once it acquires that lock exclusively
(`fieldmark node run --exit-when-unused`). The kernel releases locks however a process exits, so a killed process does not
leave a node behind.
"""

import fcntl
import os
import subprocess
import time
import warnings
from pathlib import Path
from tempfile import TemporaryFile

from fieldmark.program import FieldmarkError, ask, environment, error, program

_held: dict[Path, int] = {}


def use(home: list[str]) -> None:
    """Keeps a data directory's node running until this process exits, first waiting for any node that is shutting down.

    `home` holds the command-line arguments that select the data directory, which is created if it does not exist.
    """
    shared = os.environ.get("XDG_DATA_HOME") or Path.home() / ".local/share"
    folder = Path(home[-1] if home else os.environ.get("FIELDMARK_DATA") or Path(shared) / "fieldmark").resolve()
    if folder in _held:
        return
    if not (folder / "config.toml").exists():
        _make(home, folder)
    users = os.open(folder / "users.lock", os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(users, fcntl.LOCK_SH)
    _held[folder] = users


def start(home: list[str]) -> None:
    """Starts a node, or waits for one that another interpreter is starting."""
    with TemporaryFile() as said:
        node = subprocess.Popen(
            [program(), *home, "node", "run", "--exit-when-unused"],
            stdin=subprocess.DEVNULL,
            stdout=said,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            env=environment(),
        )
        while not _runs(home):
            if node.poll() is not None:
                said.seek(0)
                raise error(said.read().decode(errors="replace"), node.returncode)
    with warnings.catch_warnings():
        # Others may use it for longer than this process lives, of which Python would warn.
        warnings.simplefilter("ignore", ResourceWarning)
        del node


def _make(home: list[str], folder: Path) -> None:
    try:
        ask([*home, "init"])
    except FieldmarkError:
        # Another interpreter may be making it just now; its settings are written last.
        for _ in range(20):
            if (folder / "config.toml").exists():
                return
            time.sleep(0.05)
        raise


def _runs(home: list[str]) -> bool:
    """Returns whether a node responds. The command waits for a node that has already opened the data directory."""
    try:
        ask([*home, "status"])
    except FieldmarkError:
        return False
    return True


def _let_go() -> None:
    """Closes a forked child's copies of the locks, which would keep nodes running after the parent is killed."""
    for users in _held.values():
        os.close(users)
    _held.clear()


os.register_at_fork(after_in_child=_let_go)
