"""Runs commands against the node of a data directory, and builds their options.

A value is always passed as `--name=value` or after `--`, so that it cannot become an option itself.
"""

import os
import re
import time
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from fieldmark import lifetime
from fieldmark.program import FieldmarkError, ask, report
from fieldmark.table import Row

if TYPE_CHECKING:
    import pandas

StrPath: TypeAlias = str | os.PathLike[str]
Data: TypeAlias = "StrPath | pandas.DataFrame"
Names: TypeAlias = str | Iterable[str]
T = TypeVar("T")

_POLL_SECONDS = 1.0


class Connection:
    """The data directory that all methods of `Node` share."""

    def __init__(self, home: StrPath | None = None) -> None:
        """Uses the data directory `home`, or by default the same one as the command line."""
        self._home = [] if home is None else ["--home", os.path.abspath(home)]

    def _ask(self, *words: StrPath) -> Any:
        """Runs a command against the node, starting one if none is running."""
        lifetime.use(self._home)
        try:
            return ask([*self._home, *words])
        except FieldmarkError as missing:
            if missing.code != "no-node":
                raise
        lifetime.start(self._home)
        return ask([*self._home, *words])


def option(name: str, value: object) -> list[str]:
    """Returns the option `name`, or nothing if its value is None."""
    return [] if value is None else [f"--{name}={value}"]


def options(**values: object) -> list[str]:
    """Returns an option for each keyword: a flag for True, nothing for False or None, and one for each item of a list."""
    words = []
    for keyword, value in values.items():
        name = keyword.replace("_", "-")
        if isinstance(value, bool):
            words += [f"--{name}"] * value
        elif isinstance(value, Iterable) and not isinstance(value, str):
            words += [f"--{name}={item}" for item in value]
        else:
            words += option(name, os.fspath(value) if isinstance(value, os.PathLike) else value)
    return words


LabelMap: TypeAlias = Mapping[Any, Any] | str | os.PathLike[str]


def mappings(label_map: LabelMap | None, columns: Mapping[str, str] | None) -> list[str]:
    """Returns the options that map labels to classes, and rename columns. A label has a class, a list of classes, or None."""
    if isinstance(label_map, str | os.PathLike):
        return [f"--label-map={os.path.abspath(label_map)}", *mappings(None, columns)]
    labels = {
        label: "|".join(map(str, classes)) if isinstance(classes, list | tuple) else "" if classes is None else classes
        for label, classes in (label_map or {}).items()
    }
    pairs = [(name, pair) for name, mapping in (("label-map", labels), ("column", columns)) for pair in (mapping or {}).items()]
    return ["=".join([f"--{name}", *(re.sub(r"[,=\\]", r"\\\g<0>", str(side)) for side in pair)]) for name, pair in pairs]


def warned(result: Row) -> Row:
    """Prints a result's warnings and notes, which the command leaves to the reader of its JSON, and returns the result."""
    for kind in ("warning", "note"):
        for text in filter(None, [*(result.get(f"{kind}s") or []), result.get(kind)]):
            report(kind, text)
    return result


def until(what: str, seconds: float, attempt: Callable[[], T | None]) -> T:
    """Repeats `attempt` until it returns something other than None, for at most `seconds`."""
    deadline = time.monotonic() + seconds
    while (found := attempt()) is None:
        if time.monotonic() >= deadline:
            raise FieldmarkError(f"still waiting for {what} after {seconds} s", "timed-out")
        time.sleep(_POLL_SECONDS)
    return found
