"""Rehearses a challenge before it is created, locally or on a cluster."""

import os
from collections.abc import Iterable, Mapping
from concurrent.futures import Executor
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias

from fieldmark import exporting
from fieldmark.connection import Data, StrPath
from fieldmark.program import FieldmarkError, Progress, ask, several
from fieldmark.table import Table

# A table, or numbers of records.
Sites: TypeAlias = "Data | Iterable[int]"

# Seeds of a part: enough to be worth a start of the program, and few enough that all workers stay busy to the end.
_PART = 100
_PARTS_MAX = 1000


class Study(dict[str, Any]):
    """The results of many simulations of a challenge, as printed by `fieldmark simulate --json`.

    `table` has one row each for the plan, single-window leaderboards, and leaderboards pooled over all windows. `files` lists
    the files written to `out`.
    """

    def __init__(self, report: Mapping[str, Any], folder: Path | None) -> None:
        """Creates a study from a report and its output directory, if any."""
        super().__init__(report)
        self.table = Table(_row(board, report[board]) for board in ("planned", "window", "together"))
        self.files = sorted(folder.iterdir()) if folder else []

    def __repr__(self) -> str:
        """Returns the verdict followed by the table."""
        return f"{self['verdict']}\n{self.table}"

    def _repr_html_(self) -> str:
        return f"<p>{self['verdict']}</p>{self.table._repr_html_()}"


def simulate(
    scenario: StrPath,
    *,
    sites: Sites,
    seeds: range | int = range(500),
    executor: Executor | None = None,
    out: StrPath | None = None,
    windows: int | None = None,
    epsilon: float | None = None,
    score: float | None = None,
    gap: float | None = None,
    view_correlation: float | None = None,
    models: StrPath | Iterable[StrPath] = (),
    data: "Data | None" = None,
    divide: str | None = None,
) -> Study:
    """Simulates a challenge many times before it is created, with different noise and records for each seed.

    `scenario` is the challenge's specification file. `sites` describes the participants: a table with one row per site, or
    their record counts. The same `seeds` give the same result. `out` is a directory for the report and its tables.

    An `executor` runs batches of seeds in parallel. It can be a Dask executor (`client.get_executor()`), an `MPIPoolExecutor`
    or a `ProcessPoolExecutor`. Workers need this module installed, but no shared file system.

    With `models` and `data`, scores come from your own models on your own records, which are split among the sites according
    to `divide`. Otherwise, `score`, `gap` and `view_correlation` set the assumptions about the models.

    >>> study = fieldmark.simulate("tour/digits-in-the-field.toml", sites=[80, 120, 200], seeds=40)
    >>> study["seeds"], len(study.table)
    (40, 3)
    """
    seeds = range(seeds) if isinstance(seeds, int) else seeds
    if seeds.step != 1 or not seeds:
        raise FieldmarkError(f"seeds must be a positive integer or a non-empty range with step 1, got {seeds}", "usage")
    options = {
        "windows": windows,
        "epsilon": epsilon,
        "score": score,
        "gap": gap,
        "view-correlation": view_correlation,
        "partition": divide,
    }
    words = [f"--{name}={value}" for name, value in options.items() if value is not None]
    folder = None if out is None else Path(out)
    with exporting.scratch() as scratch:
        files = {"from": os.fspath(scenario), "sites": _sites(sites, scratch)}
        own = [f"--models={','.join(several(models))}"] if models else []
        own += [] if data is None else [f"--data={exporting.table(data, scratch)}"]
        if executor is None:
            written = [f"--out={folder}"] if folder else []
            return Study(_play(files, [*words, *own, *written], seeds), folder)
        if own:
            files["predictions"] = _answers(files, [*words, *own], seeds, scratch)
        whole = folder or scratch / "study"
        return Study(_divided(executor, files, words, seeds, whole), folder)


def _play(files: Mapping[str, str], words: Iterable[str], seeds: range) -> dict[str, Any]:
    """Runs `fieldmark simulate` for a range of seeds. `files` maps option names to file paths."""
    named = [f"--{option}={file}" for option, file in files.items()]
    return dict(ask(["simulate", *named, *words, f"--seed={seeds.start}", f"--seeds={len(seeds)}"]))


def _answers(files: Mapping[str, str], words: Iterable[str], seeds: range, scratch: Path) -> str:
    """Runs the user's models on their data once, locally, and returns the path of the saved predictions."""
    saved = str(scratch / "answers.json")
    _play({**files, "predictions": saved}, words, seeds[:1])
    return saved


def _divided(executor: Executor, files: Mapping[str, str], words: list[str], seeds: range, whole: Path) -> dict[str, Any]:
    """Runs batches of seeds on an executor and merges the results into the directory `whole`."""
    each = max(_PART, -(-len(seeds) // _PARTS_MAX))
    parts = [seeds[at : at + each] for at in range(0, len(seeds), each)]
    # What is no file is a list of sizes.
    contents = {option: Path(file).read_bytes() if Path(file).is_file() else file for option, file in files.items()}
    progress = Progress()
    with exporting.scratch() as scratch:
        try:
            done = 0
            for part, study in zip(parts, executor.map(partial(play_part, contents, words), parts), strict=True):
                done += len(part)
                progress.show(f"simulating {done} of {len(seeds)} seeds")
                (scratch / str(part.start)).mkdir()
                (scratch / str(part.start) / "study.json").write_bytes(study)
        finally:
            progress.clear()
        merged = [scratch / str(part.start) for part in parts]
        return dict(ask(["simulate", "merge", *merged, f"--out={whole}"]))


def play_part(contents: Mapping[str, bytes | str], words: Iterable[str], seeds: range) -> bytes:
    """Runs a batch of seeds on a worker, given the input files' contents, and returns the result for `merge`."""
    names = {"from": "scenario.toml", "sites": "sites.csv", "predictions": "answers.json"}
    with exporting.scratch() as scratch:
        files = {}
        for option, content in contents.items():
            files[option] = content if isinstance(content, str) else str(scratch / names[option])
            if isinstance(content, bytes):
                Path(files[option]).write_bytes(content)
        # Each worker of an executor is one of several on its machine.
        _play(files, [*words, "--threads=1", f"--out={scratch / 'part'}"], seeds)
        return (scratch / "part/study.json").read_bytes()


def _sites(sites: Any, scratch: Path) -> str:
    """Returns the value for `--sites`: a file path, or comma-separated record counts."""
    if isinstance(sites, str | os.PathLike) or hasattr(sites, "columns"):
        return exporting.table(sites, scratch, "sites")
    return ",".join(str(int(records)) for records in sites)


def _row(board: str, shown: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a leaderboard's figures, with the probability of a significant difference between adjacent models."""
    figures = {name: value for name, value in shown.items() if name != "neighbours"}
    apart = {f"{pair['better']} > {pair['worse']}": pair["apart"] for pair in shown["neighbours"]}
    return {"board": board, **figures, **apart}
