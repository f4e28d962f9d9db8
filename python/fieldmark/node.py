"""A node of this machine, asked as the command line asks it."""

import os
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

from fieldmark import exporting, lifetime, packages
from fieldmark.program import FieldmarkError, ask, several
from fieldmark.table import Row, Table

if TYPE_CHECKING:
    import pandas

StrPath: TypeAlias = str | os.PathLike[str]
Data: TypeAlias = "StrPath | pandas.DataFrame"
# What is told of a language model's answers.
_ANSWERING = ("answers_per_second", "half_within", "unread", "engine", "quantization")


class Node:
    """The node of a data folder.

    A call uses the node that runs there. If none does, it starts one, which ends when no Python process uses it any more; a
    folder that is not there yet is made. `fieldmark node run` runs a node for longer.

    >>> Node("company").search("mlp")[0]["model"]
    'digits-mlp@1.0.0'
    """

    def __init__(self, home: StrPath | None = None) -> None:
        """The node of `home`, or of the command line's own data folder."""
        self._home = [] if home is None else ["--home", os.path.abspath(home)]

    def search(self, text: str = "", *, tag: str | None = None) -> Table:
        """The releases that the node knows, the newest first; words are looked for in names and summaries.

        >>> fieldmark.search("handwritten network", tag="cnn")[0]["license"]
        'apache-2.0'
        """
        found = self._ask("search", text, *_option("tag", tag))
        return Table(
            {
                "model": f"{release['name']}@{release['version']}",
                "author": release["author_name"] or release["author"][:10],
                "license": release["license"],
                "summary": release["summary"],
                "release": release["id"],
            }
            for release in found["releases"]
        )

    def pull(self, model: str, *, out: StrPath | None = None) -> str:
        """Fetches a release, and returns its name and version; `out` is a folder for a copy of its files.

        >>> fieldmark.pull("digits-mlp")
        'digits-mlp@1.0.0'
        """
        return str(self._ask("pull", model, *_option("out", out))["name"])

    def show(self, model: str) -> Row:
        """What is known of a release: what it takes and returns, its licence, its files, its card.

        >>> fieldmark.show("digits-mlp")["license"]
        'apache-2.0'
        """
        return dict(self._ask("show", model))

    def predict(self, data: Any, model: StrPath, *, range: tuple[float, float] | None = None) -> Table:
        """What a model answers to each row: a `label` and its `probability`, a `value`, a `text`, or else its outputs.

        `data` is a DataFrame, an array, texts, or a file. `model` is a release, or the path of a model's file or package
        folder, for which no node is started. `range` is what black to white become if `data` is a picture.

        >>> fieldmark.predict([[0.0] * 64], "digits-mlp").columns
        ['label', 'probability']
        """
        with exporting.scratch() as folder:
            file = exporting.request(data, folder)
            if Path(model).is_file():
                model = packages.package(Path(model), None, "model", folder)
            said = self._ask_about(several(model), "run", f"--input={file}", *_option("range", _range(range)))
        return Table(said["predictions"] or _outputs(said["outputs"]), index=getattr(data, "index", None))

    def evaluate(
        self,
        data: Data,
        models: StrPath | Iterable[StrPath],
        *,
        label: str | None = None,
        id: str | None = None,
        text: str | None = None,
        attributes: str | Iterable[str] = (),
        target: str = "class",
        labels: Iterable[object] = (),
        range: tuple[float, float] | None = None,
        fill: float | str | None = None,
        slices: Mapping[str, str] | None = None,
        severity_of: Mapping[str, int] | None = None,
        base: str | None = None,
        size: str | None = None,
        channels: int | None = None,
        encoding: str | None = None,
        decimal: str | None = None,
        task: StrPath | None = None,
        endpoint: str | Iterable[str] = (),
        send_data_to: str | Iterable[str] = (),
        key_from: str | None = None,
        repeat: int = 1,
    ) -> Table:
        """Scores models on private data; nothing leaves this machine, and no budget is spent.

        `data` is a DataFrame, an Arrow table, a file, or the name of a dataset. `models` are releases, or paths of
        models' files and folders such as "./risk.onnx", for which no node is started, or language models such as
        "qwen3:8b" that a server of this machine runs. Files and releases in GGUF are language models too, which Fieldmark runs.

        For language models, `task` is a file that says what is asked, `endpoint` names servers, `send_data_to` other machines
        that may read the data, `key_from` the environment variable with the servers' key, and `repeat` how often each question
        is asked.

        The other arguments say how the data is read, as the options of `fieldmark data check` do: `label` is the column with
        the truth, `attributes` are columns that are no features, `fill` stands for missing features (`"nan"` passes gaps on to
        the model), `slices` are conditions, and `severity_of` makes slices of corrupted records.

        `overall` is the result over all records as they are, its 95% interval from `lo` to `hi`; `score` is the mean over
        the slices.

        >>> scores = fieldmark.evaluate("till-7.csv", ["digits-cnn", "digits-mlp"], range=(0, 16), severity_of={"blur": 2})
        >>> scores[["model", "overall", "score"]]
                      model  overall   score
        0  digits-cnn@1.0.0  0.9...    0...
        1  digits-mlp@1.0.0  0.9...    0...
        """
        reading = [
            *_option("label", label),
            *_option("id", id),
            *_option("text", text),
            *(word for name in several(attributes) for word in _option("attributes", name)),
            *_option("target", None if target == "class" else target),
            *(word for name in several(labels) for word in _option("labels", name)),
            *_option("range", _range(range)),
            *_option("fill", fill),
            *(word for name, rule in (slices or {}).items() for word in _option("slice", f"{name}={rule}")),
            *(word for name, by in (severity_of or {}).items() for word in _option("severity-of", f"{name}={by}")),
            *_option("base", base),
            *_option("size", size),
            *_option("channels", channels),
            *_option("encoding", encoding),
            *_option("decimal", decimal),
            *_option("task", task),
            *(word for url in several(endpoint) for word in _option("endpoint", url)),
            *(word for host in several(send_data_to) for word in _option("send-data-to", host)),
            *_option("key-from", key_from),
            *_option("repeat", None if repeat == 1 else repeat),
        ]
        with exporting.scratch() as folder:
            file = exporting.table(data, folder)
            scores = self._ask_about(several(models), "evaluate", f"--dataset={file}", *reading)
        return Table(_scores(model) for model in scores["models"])

    def publish(
        self,
        model: object,
        sample: object = None,
        card: str = "",
        *,
        name: str | None = None,
        version: str = "1.0.0",
        license: str = "unstated",
    ) -> str:
        """Publishes a model as a signed release, and returns its name and version.

        `model` is a fitted estimator or pipeline of scikit-learn, XGBoost or LightGBM, a module of PyTorch, a model in ONNX, or
        the path of a model's file. `sample` has rows as the model takes them, of which the first one is published, too; of a
        DataFrame the names of the columns are kept. An estimator whose release would answer these rows otherwise than its own
        `predict` is refused. `card` says what the model does, in a sentence or as a whole model card with its YAML header. A
        package folder has all of this in its files, and is published by its path alone.

        >>> from sklearn.datasets import load_iris
        >>> from sklearn.linear_model import LogisticRegression
        >>> flowers = load_iris(as_frame=True)
        >>> model = LogisticRegression(max_iter=500).fit(flowers.data, flowers.target)
        >>> fieldmark.publish(model, flowers.data, "Tells irises apart.", name="irises", license="mit")
        'irises@1.0.0'
        """
        with exporting.scratch() as scratch:
            if isinstance(model, str | os.PathLike) and (Path(model) / "fieldmark.toml").exists():
                if sample is not None or card or name:
                    raise FieldmarkError(f"{model} is a package folder: its files hold sample, card and name")
                folder = Path(model)
            elif name is None:
                raise FieldmarkError("a release needs a name: publish(model, sample, card, name=…)")
            else:
                folder = packages.package(model, sample, name, scratch)
                packages.describe(folder, card, version=version, license=license)
            published = self._ask("publish", folder)
        release = f"{published['name']}@{published['version']}"
        print(_spread(release, published), file=sys.stderr)
        return release

    def withdraw(self, model: str, reason: str) -> None:
        """Says that a release of yours should not be used any more, and why, for everybody to read.

        >>> fieldmark.withdraw("irises@1.0.0", "takes every third flower for another")
        """
        self._ask("withdraw", f"--reason={reason}", "--", model)

    def subscribe(self, model: str, *, history: bool = False) -> Table:
        """Subscribes to a model, and returns what happened since the last call: results, drift, issues, new releases.

        >>> for news in fieldmark.subscribe("digits-cnn", history=True)[:1]:
        ...     print(news["title"])
        digits-cnn@1.0.0 was published
        """
        told = self._ask("subscribe", model, *(["--history"] if history else []))
        return Table({name: news[name] for name in ("kind", "title", "detail", "at_ms")} for news in told["news"])

    def invite(self, challenge: str | None = None) -> str:
        """The line with which others join this network, or a challenge in it: `fieldmark.join(LINE)`.

        >>> fieldmark.invite("digits-in-the-field")
        'fieldmark://join/...'
        """
        return str(self._ask("invite", *([] if challenge is None else ["--", challenge]))["invite"])

    def join(self, what: str, data: StrPath | None = None, *, epsilon: float | None = None, delta: float | None = None) -> None:
        """Joins a network by the line that `fieldmark invite` prints, or takes part in a challenge with a dataset.

        `data` is a file, or the name of a dataset that the node knows. A file becomes a dataset of its name, whose
        budget is ε and δ, 4 and 1e-6 if they are not given, for everything that is ever told about it. Records that the
        node knows keep the budget that they have; leave both away then.

        >>> fieldmark.join("digits-by-night", "till-9.csv", epsilon=8)
        """
        if data is None:
            # Before a node starts, because this makes a data folder for the invite's network if there is none.
            ask([*self._home, "join", what])
            self._ask("status")
            return
        if not isinstance(data, str | os.PathLike):
            raise FieldmarkError("the node reads the data again later: save it, as with to_csv, and give the file", "usage")
        dataset = os.fspath(data)
        if Path(dataset).exists():
            dataset, path = Path(dataset).stem, dataset
            budget = _option("epsilon", epsilon) + _option("delta", delta)
            self._ask("data", "add", path, "--name", dataset, *budget)
        self._ask("challenge", "join", what, "--dataset", dataset)

    def leaderboard(self, challenge: str, *, wait: int | None = None) -> Table:
        """A challenge's leaderboard, each score with its 95% interval; it waits up to `wait` seconds for the result.

        >>> board = fieldmark.leaderboard("digits-in-the-field", wait=60).to_pandas()
        >>> board.loc[board["slice:clean"].idxmax(), "model"]
        'digits-cnn@1.0.0'
        """
        board = self._ask("leaderboard", challenge, *_option("wait", wait))
        return Table(
            {
                "ranks": model["rank"],
                "model": model["name"],
                "score": model["score"],
                "lo": model["lo"],
                "hi": model["hi"],
                **{f"slice:{name}": (model["slices"].get(name) or {}).get("score") for name in board["slices"]},
            }
            for model in board["models"]
        )

    def _ask_about(self, models: list[str], *words: StrPath) -> Any:
        """Asks what needs no node, but for a release that is not here."""
        try:
            return ask([*self._home, *words, "--", *models])
        except FieldmarkError as missing:
            are_paths = all(model.startswith((".", "/")) for model in models)
            if are_paths or missing.code not in ("not-found", "no-node"):
                raise
        return self._ask(*words, "--", *models)

    def _ask(self, *words: StrPath) -> Any:
        """Asks the node, and starts one if none runs, or none any more."""
        lifetime.use(self._home)
        try:
            return ask([*self._home, *words])
        except FieldmarkError as missing:
            if missing.code != "no-node":
                raise
        lifetime.start(self._home)
        return ask([*self._home, *words])


def _option(name: str, value: object) -> list[str]:
    return [] if value is None else [f"--{name}={value}"]


def _range(bounds: tuple[float, float] | None) -> str | None:
    return bounds and f"{bounds[0]}..{bounds[1]}"


def _outputs(outputs: list[Row]) -> list[Row]:
    """What a model returns for each row, by output."""
    columns = {}
    for output in outputs:
        width = len(output["data"]) // output["shape"][0]
        columns[output["name"]] = [output["data"][at : at + width] for at in range(0, len(output["data"]), width)]
    return [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=False)]


def _scores(model: Row) -> Row:
    """A model's row of an evaluation."""
    overall = model.get("overall") or {}
    errors = ("mean_absolute_error", "root_mean_squared_error")
    return {
        "model": model["name"],
        "overall": overall.get("value"),
        **{name: overall.get(name) for name in ("lo", "hi", "metric", "records")},
        "score": model["score"],
        **{f"slice:{name}": score for name, score in model["slices"].items()},
        **{name: model[name] for name in errors if name in model},
        **{name: value for name, value in model.get("answering", {}).items() if name in _ANSWERING},
    }


def _spread(release: str, published: Row) -> str:
    """Where a release that was just published can be fetched from."""
    holders = [holder["name"] or holder["node_key"][:10] for holder in published["holders"]]
    if holders:
        return f"{release} is held by {', '.join(holders)}, too."
    if published["served"]:
        return (
            f"No other node has {release} yet, so it can be fetched only while the one here runs. One that Python started ends "
            "with it; `fieldmark node run` runs one for longer."
        )
    return f"The node here is no provider, so nobody can fetch {release} from it."
