"""Locates and runs the binaries that are installed with this module."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import Any, Literal, NoReturn, TypeAlias, get_args

BESIDE = Path(__file__).resolve().parent / "bin"
# What begins the names of temporary folders, which no message repeats.
SCRATCH = "fieldmark-"
_ARGUMENTS = {"slice": "slices", "column": "columns", "dataset": "data", "columns-of": "sample", "api-key-env": "key_from"}
# An option with a name from the data, as one word for a shell. Unless that is quoted, it ends its clause, which prose does not.
_ADVISED = (
    r"--(?P<advised>label-map|labels?|person|weight|text-pair|text|id|attributes|types|positive)[ =]"
    r"(?P<quoted>(?:'[^']*'|\\')+|none\b|[\w./:@=+,-]+?(?=$|[;`)]|[,.] | or | if | to ))"
)

Isolation: TypeAlias = Literal["auto", "full", "best-effort"]
_isolation: ContextVar[Isolation | None] = ContextVar("isolation", default=None)


class FieldmarkError(Exception):
    """An error from `fieldmark`. `code` is a machine-readable error code, such as `not-found`.

    `result` is the JSON that the command printed before it failed, if any.
    """

    def __init__(self, message: str, code: str = "failed") -> None:
        """Creates an error from the command line's message and code."""
        super().__init__(message)
        self.code = code
        self.result: Any = None


def program(name: str = "fieldmark") -> Path:
    """Returns the path of the binary `name`, looking next to this module first and then on the PATH."""
    beside = BESIDE / name
    found = beside if beside.is_file() else shutil.which(name)
    if found is None:
        raise FieldmarkError(f"{name} not found in {BESIDE} or on the PATH; install the Fieldmark package or binaries")
    return Path(found)


@contextmanager
def sandboxed(isolation: Isolation | None) -> Iterator[None]:
    """Applies a choice of isolation to the commands and nodes that start inside the block."""
    if isolation not in (None, *get_args(Isolation)):
        raise FieldmarkError(f"isolation is {isolation!r}; expected 'auto', 'full' or 'best-effort'", "usage")
    token = _isolation.set(isolation)
    try:
        yield
    finally:
        _isolation.reset(token)


def environment() -> dict[str, str] | None:
    """Returns the environment of a new command, or None if it inherits this one."""
    isolation = _isolation.get()
    return None if isolation is None else {**os.environ, "FIELDMARK_ISOLATION": isolation}


def ask(words: Sequence[str | os.PathLike[str]], *, lines: bool = False) -> Any:
    """Runs `fieldmark` with these arguments, showing its progress, and returns its parsed JSON output or JSON `lines`."""
    said, progress = [], Progress()
    command = [program(), "--json", "--progress", *words]
    with (
        TemporaryFile("w+", encoding="utf-8") as answer,
        subprocess.Popen(
            command, stdout=answer, stderr=subprocess.PIPE, encoding="utf-8", errors="replace", env=environment()
        ) as asked,
    ):
        try:
            for line in asked.stderr or []:
                if line.startswith('{"progress":'):
                    progress.show(_spoken(json.loads(line)["progress"]))
                elif line.startswith('{"warning":'):
                    progress.clear()
                    report("warning", json.loads(line)["warning"])
                else:
                    said.append(line)
        except BaseException:
            asked.kill()
            raise
        finally:
            progress.clear()
        if asked.wait() != 0:
            failure = error("".join(said), asked.returncode)
            answer.seek(0)
            with suppress(ValueError):
                failure.result = json.load(answer)
            raise failure
        answer.seek(0)
        if lines:
            return [json.loads(line) for line in answer]
        text = answer.read()
    return json.loads(text) if text.strip() else None


def report(kind: str, text: str) -> None:
    """Prints a warning or a note of a command. As in the terminal, a note that starts with `warning: ` is a warning."""
    if text.startswith("warning: "):
        kind, text = "warning", text.removeprefix("warning: ")
    # The temporary file of a registered DataFrame is always gone or another one, and its snapshot is meant to be read.
    file = rf"/{SCRATCH}\w+/(?:data|frame-\w+)\.\w+"
    if not re.search(rf"{file}(?:'? no longer exists; .* snapshot| and is now read from .*{file}$)", text):
        print(f"{kind}: {_spoken(text)}", file=sys.stderr, flush=True)


def several(names: Any) -> list[str]:
    """Converts one name or an iterable of names to a list."""
    return [os.fspath(names)] if isinstance(names, str | os.PathLike) else [str(name) for name in names]


def error(text: str, status: int) -> FieldmarkError:
    """Parses the error from the last line of a command's output."""
    last = text.strip().splitlines()[-1:] or [f"fieldmark exited with status {status}"]
    try:
        told = json.loads(last[0])["error"]
        return FieldmarkError(_spoken(told["message"]), told["code"])
    except (ValueError, KeyError, TypeError):
        return FieldmarkError(text.strip().removeprefix("error: ") or last[0])


def main() -> NoReturn:
    """Entry point of the `fieldmark` command."""
    os.execv(program(), ["fieldmark", *sys.argv[1:]])


class Progress:
    """A progress line, shown in a terminal or notebook once a command has run for `patience` seconds."""

    patience = 1.0

    def __init__(self) -> None:
        """Starts the timer without showing anything."""
        self._begins = time.monotonic() + self.patience
        self._width = 0
        # Notebooks show a stream that is no terminal.
        is_notebook = type(sys.stderr).__module__.startswith("ipykernel")
        self._is_watched = sys.stderr is not None and (is_notebook or sys.stderr.isatty())

    def show(self, text: str) -> None:
        """Replaces the progress line with `text`."""
        if self._is_watched and time.monotonic() >= self._begins:
            # What wraps would not be written over by the next state.
            text = text[: shutil.get_terminal_size().columns - 1]
            print(f"\r{text.ljust(self._width)}", end="", file=sys.stderr, flush=True)
            self._width = len(text)

    def clear(self) -> None:
        """Clears the progress line."""
        if self._width:
            print(f"\r{' ' * self._width}\r", end="", file=sys.stderr, flush=True)


def _spoken(text: str) -> str:
    """Adapts a command-line message for Python: options become argument names, and temporary paths are removed."""
    scratch = re.escape(os.path.join(gettempdir(), SCRATCH)) + r"\w+/"
    # Of a model that is no folder, the version is an argument.
    text = text.replace("raise the version in fieldmark.toml", "raise the version")
    text = text.replace("--confirm-redistribution", "confirm_redistribution=True")
    text = text.replace("--allow-private-data", "allow_private_data=True")
    text = text.replace("to adopt them without a terminal, pass --yes", "to adopt them, pass yes=True")
    text = text.replace("--announce HOST, or pass --address", "`fieldmark node run --announce HOST`, or pass addresses=")
    text = text.replace("join with --trust-models", "join with trust_models=True")
    text = re.sub(r"\b(pass|needs) --open\b", r"\1 open=True", text)
    text = re.sub(rf"({scratch})frame-\w+", r"\1data", text)
    if re.search(rf"{scratch}data\.(csv|parquet)", text):
        # The first line of a table is its header, and the first row of a DataFrame is row 0.
        text = re.sub(r"\bline 1\b", "header", text)
        text = re.sub(r"\bline (\d+)", lambda found: f"row {int(found[1]) - 2}", text)
    text = re.sub(rf"(?:dataset )?('?){scratch}(?:(\w+)\.\w+)?\1", lambda found: found[2] and f"the {found[2]}" or "", text)

    def argument(found: re.Match[str]) -> str:
        if found["advised"]:
            return _advised(found["advised"], shlex.split(found["quoted"])[0])
        if found["option"] is None:
            return found[0]
        name = _ARGUMENTS.get(found["option"], found["option"].replace("-", "_"))
        value = found["word"] and repr(found["word"])
        return f"{name}={value or found['value'] or ''}"

    # What is in backticks is for a shell, and the last lines of a usage error say how to get help there.
    words = "best-effort|nan|value|(?<=target )text|comma|point|utf-8|utf-16le|windows-1252"
    value = rf"(?: (?:(?P<value>'[^']*'|\d[\d.]*)|(?P<word>{words})\b))?"
    option = rf"`fieldmark [^`]*`|{_ADVISED}|'?--(?P<option>[a-z][a-z-]+)(?: <[^>]*>)?(?:'|{value})"
    return re.sub(option, argument, re.split(r"\n\n(?:Usage:|For more information)", text)[0])


def _advised(option: str, value: str) -> str:
    """Returns an option with its value as an argument."""
    if option == "label-map" and "=" in value and "\\" not in value:
        return f"label_map={dict(entry.partition('=')[::2] for entry in value.split(','))}"
    return f"{option.replace('-', '_')}={value!r}"
