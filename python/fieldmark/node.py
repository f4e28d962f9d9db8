"""Python interface to a local node, built on the command line."""

import datetime
import os
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from fieldmark import exporting, packages, recording, searching
from fieldmark.access import Access
from fieldmark.challenges import Challenges
from fieldmark.connection import Data, LabelMap, StrPath, mappings, option, options
from fieldmark.datasets import Datasets
from fieldmark.evaluation import Evaluation
from fieldmark.joining import Joining
from fieldmark.networks import Networks
from fieldmark.program import FieldmarkError, Isolation, ask, report, sandboxed, several
from fieldmark.refitting import Refitting
from fieldmark.results import Results, condition_table, finding_table, verdict_table
from fieldmark.series import Series
from fieldmark.serving import Serving
from fieldmark.table import Row, Scores, Table
from fieldmark.traffic import Traffic

# What is told of a language model's answers.
_ANSWERING = ("answers_per_second", "half_within", "unread", "truncated", "reused", "engine", "quantization")


class Node(Access, Challenges, Datasets, Joining, Networks, Refitting, Results, Series, Serving, Traffic):
    """The node of a data directory.

    Methods use the node that is running in the directory. If there is none, they start one, which exits when no Python
    process uses it any more. The directory is created if it does not exist. Use `fieldmark node run` for a long-running node.

    >>> Node("company").search("mlp")[0]["model"]
    'digits-mlp@1.0.0'
    """

    def search(
        self,
        text: str = "",
        *,
        tag: str | None = None,
        task: str | Iterable[str] = (),
        language: str | Iterable[str] = (),
        license: str | Iterable[str] = (),
        runtime: str | Iterable[str] = (),
        size_max: int | str | None = None,
        access: str | Iterable[str] = (),
        author: str | Iterable[str] = (),
        fits: bool = False,
        include_unvetted: bool = False,
        sort: Literal["relevance", "field", "newest", "size"] = "relevance",
        limit: int = 100,
        offset: int = 0,
    ) -> Table:
        """Searches the releases known to the node and their model cards. A filter with several values matches any of them.

        `size_max` is in bytes, or a text such as "500MB". `fits` keeps the releases that fit this machine. A release with
        results on a trusted leaderboard has the columns `leaderboard`, `rank`, `score` and others, which are None for the rest.
        With `sort="field"` it has a row for each of its leaderboards. Scores of different leaderboards are not comparable.
        Leaderboards that anyone could have stuffed count only with `include_unvetted`, and then have a `warning`.

        >>> fieldmark.search("handwritten network", tag="cnn")[0]["license"]
        'apache-2.0'
        >>> fieldmark.search(task="image-classification", license=["apache-2.0", "mit"])[0]["rank"]
        1
        """
        lists = {"task": task, "language": language, "license": license, "runtime": runtime, "access": access, "vendor": author}
        words = [f"--{name}={value}" for name, values in lists.items() for value in several(values)]
        words += [
            *option("tag", tag),
            *option("size-max", size_max),
            *["--fits"] * fits,
            *["--include-unvetted"] * include_unvetted,
        ]
        found = self._ask("search", *words, f"--sort={sort}", f"--limit={limit}", f"--offset={offset}", "--", text)
        return searching.table(found)

    def rank(
        self,
        data: Data,
        search: str = "",
        *,
        label: str | None = None,
        text: str | None = None,
        metric: str | None = None,
        target: str | None = None,
        person: str | None = None,
        weight: str | None = None,
        label_map: LabelMap | None = None,
        license: str | Iterable[str] = (),
        top: int = 8,
        download: bool = True,
    ) -> Table:
        """Finds the models that fit `data` and ranks them on it, as `fieldmark search --dataset` does.

        The data stays on this machine, but peers see that the first `top` models are downloaded. The result is that of
        `evaluate`, best first. Without labels (`target="none"`), or if `download=False` and a model is missing, it is that of
        `search`. `search` and `license` narrow the candidates, and the other arguments are as in `evaluate`. A model
        that fails is reported and left out. On imbalanced labels, the models are not ranked unless `metric` is given.
        """
        words = [*options(label=label, text=text, metric=metric, target=target, top=top)]
        words += [*options(person=person, weight=weight), *mappings(label_map, None)]
        words += [f"--license={one}" for one in several(license)]
        with exporting.scratch() as folder:
            words += option("dataset", exporting.table(data, folder))
            found = self._ask("search", *words, *["--yes"] * download, "--", search)
        for one in found["left_out"]:
            report("warning", f"{one['name']} was not scored: {one['reason']}")
        for one in found["near_misses"]:
            report("note", f"{one['name']} does not fit: the data lacks {', '.join(one['missing'])}")
        for note in found["notes"]:
            report("note", note)
        if found["evaluation"] is None:
            return searching.table({"releases": found["candidates"]})
        order = [model["name"] for model in found["evaluation"]["conclusion"]["models"]]
        found["evaluation"]["models"].sort(key=lambda model: order.index(model["name"]))
        return _evaluation(found["evaluation"], None)

    def pull(self, model: str, *, out: StrPath | None = None) -> str:
        """Downloads a release and returns its `name@version`. If `out` is given, also copies its files to that directory.

        >>> fieldmark.pull("digits-mlp")
        'digits-mlp@1.0.0'
        """
        return str(self._ask("pull", *option("out", out), "--", model)["name"])

    def show(self, model: str, *, include_unvetted: bool = False) -> Row:
        """Returns a release's details: inputs, outputs, licence, files and model card, and also its `publisher`, field
        `results`, `versions`, `open_issues`, access `terms` and the commands that `fetch` it.

        On a public network, results that anyone could have stuffed appear only with `include_unvetted`.

        >>> fieldmark.show("digits-mlp")["license"]
        'apache-2.0'
        """
        return dict(self._ask("show", *options(include_unvetted=include_unvetted), "--", model))

    def publisher(self, publisher: str, *, include_unvetted: bool = False) -> Row:
        """Returns a publisher, by name, fingerprint or identity, with its `models` and its `namesakes`.

        >>> len(fieldmark.publisher(fieldmark.show("digits-mlp")["author"])["publisher"]["fingerprint"])
        20
        """
        return dict(self._ask("show", *options(include_unvetted=include_unvetted), f"--vendor={publisher}"))

    def tasks(self, *, include_unvetted: bool = False) -> Table:
        """Returns the tasks that releases are published for, with their numbers of releases, leaderboards and open challenges.

        >>> "image-classification" in [row["task"] for row in fieldmark.tasks()]
        True
        """
        return Table(self._ask("show", *options(include_unvetted=include_unvetted), "--task")["tasks"])

    def task(self, task: str, *, include_unvetted: bool = False) -> Row:
        """Returns a task's trusted `leaderboards` and `open_challenges`. Scores of different leaderboards are not comparable.

        >>> fieldmark.task("image-classification")["releases"] > 0
        True
        """
        if not task:
            raise ValueError("the task is empty; tasks() lists the tasks")
        return dict(self._ask("show", *options(include_unvetted=include_unvetted), f"--task={task}"))

    def predict(
        self,
        data: Any,
        model: StrPath,
        *,
        range: tuple[float, float] | None = None,
        id: Any = None,
        slice: Any = None,
        person: Any = None,
        isolation: Isolation | None = None,
    ) -> Table:
        """Returns a prediction for each row: a `label` and its `probability`, a `value`, a `text`, or the raw outputs.

        A classifier also has the column `probability:CLASS` for each class. For many calls, `serve` is faster.
        With "feedback:MODEL" as `data`, the rows are the stored requests, and the index has their ids.

        `data` is a DataFrame, an array, a list of texts or a file. `model` is a release, "hf:OWNER/NAME", or the path of
        a model file or package directory; only a release needs a node. If `data` is an image, its pixels are scaled to `range`.

        With `id`, `slice` or `person`, the node records the predictions of a release, as `fieldmark serve --feedback` does,
        and the result has the columns by which `feedback` takes their labels. Each is a column of `data`, a sequence with one
        value for each row, or one value for all rows. For a DataFrame a string names a column, so write one value as
        `["north"]`. With one `id`, the rows are a batch and are told apart by `row`. Only a keyed hash of a person is stored.
        `isolation` is as in `evaluate`.

        >>> fieldmark.predict([[0.0] * 64], "digits-mlp").columns[:4]
        ['label', 'probability', 'probability:0', 'probability:1']
        """
        if isinstance(data, str) and data.startswith("feedback:"):
            data = self.export_traffic(data).set_index("record_id").filter(regex=r"^(?!attr\.)")
        data, caller = recording.identify(data, id, slice, person)
        with sandboxed(isolation), exporting.scratch() as folder:
            words = [f"--input={exporting.request(data, folder)}", *option("range", _range(range))]
            if Path(model).is_file():
                model = packages.package(Path(model), None, "model", folder)
            if caller is None:
                said = self._ask_about(several(model), "run", *words)
            else:
                said = self._ask("infer", *words, *caller.options(folder), "--", *several(model))
        rows = [_prediction(row, said.get("classes", [])) for row in said["predictions"]] or _outputs(said["outputs"])
        return Table(rows if caller is None else caller.added_to(rows), index=getattr(data, "index", None))

    def log(
        self,
        data: Data,
        model: str | None = None,
        *,
        id: str | None = "id",
        time: str | None = "time",
        prediction: str | None = None,
        probabilities: str | Iterable[str] = (),
        confidence: str | None = None,
        classes: Iterable[Any] = (),
        positive: Any = None,
        threshold: float | None = None,
        target: str | None = None,
        label: str | None = None,
        slice: str | None = None,
        person: str | None = None,
        weight: str | None = None,
        inputs: str | Iterable[str] | bool = False,
        where: Mapping[str, Any] | None = None,
        one_model: bool = False,
        replace: bool = False,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
        dry_run: bool = False,
    ) -> Row:
        """Stores the predictions of a model that runs elsewhere, and returns counts such as `stored` and `repeated`.

        `data` is a DataFrame, an Arrow table, a file or a directory. `model` is any name, by default the one in a DataFrame's
        column "model". The other arguments are the options of `fieldmark feedback log`; `inputs=True` is `--all-inputs`.
        Without `prediction` and `probabilities`, the column "prediction" is used. `confidence` is a column with the
        probability of the predicted class. If `inputs` is a column with the paths of images, `id` and `time` may be None.
        `where={"variant": "b"}` selects the rows of one model, and `replace` corrects rows that were logged wrongly.
        A column such as "customer_id" names the persons unless `person="none"`. Sample weights need `weight="none"`.

        Repeating a call changes nothing. Invalid rows raise an error that names the first. If the node is stopped,
        the rows are `queued` for it.

        >>> import pandas
        >>> scores = pandas.DataFrame({"id": ["p-1"], "time": ["2025-03-01 08:30"], "p_fraud": [0.9]})
        >>> fieldmark.log(scores, "fraud-model", prediction="p_fraud")["classes"]
        ['not fraud', 'fraud']
        """
        lists = {"probabilities": probabilities, "classes": classes, "inputs": () if isinstance(inputs, bool) else inputs}
        words = [f"--{name}={value}" for name, values in lists.items() for value in several(values)]
        if prediction is None and not any(word.startswith("--probabilities=") for word in words):
            prediction = "prediction"
        named = {"id": id, "time": time, "prediction": prediction, "label": label, "slice": slice, "person": person}
        stated = {**named, "confidence": confidence, "positive": positive, "threshold": threshold, "target": target}
        words += [word for name, value in stated.items() for word in option(name, value)] + list(option("weight", weight))
        words += [f"--where={column}={value}" for column, value in (where or {}).items()]
        words += ["--one-model"] * one_model + ["--replace"] * replace
        words += ["--all-inputs"] * (inputs is True) + ["--dry-run"] * dry_run + mappings(label_map, columns)
        with exporting.scratch() as folder:
            name, file = model or recording.model_of(data), exporting.table(data, folder)
            return dict(self._ask("feedback", "log", *words, "--", name, file))

    def feedback(
        self,
        data: Data,
        *,
        id: str = "id",
        label: str | None = None,
        rating: str | None = None,
        scale: int | None = None,
        comment: str | None = None,
        withdraw: bool = False,
        time: str | None = None,
        label_time: str | None = None,
        keep_last: bool = False,
        row: str | None = None,
        model: str | None = None,
        dry_run: bool = False,
        force: bool = False,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
    ) -> Row:
        """Stores labels or ratings for recorded requests, and returns counts such as `accepted`, `unknown` and `empty`.

        `data` is a DataFrame, an Arrow table or a file. `id`, `label`, `rating` and `row` name its columns; without `label`
        and `rating`, the column "label" is used. Ratings are thumbs (1, 0 or -1), or run from 1 to `scale`. `row` addresses
        the rows of a batch, and `model` names the model if several received the same ids. `label_map` and `columns` are as
        in `evaluate`. `comment` is a column with comments on the ratings, and `withdraw` removes the ratings of all rows.
        `time` is a column with the logged times of the predictions, for ids that recur. Of several labels for one id, the
        newest by the column `label_time` counts, by default one such as "updated_at". Without such a time, they are refused
        unless `keep_last` lets the last row count.

        Repeating a call changes nothing, and a later label corrects an earlier one. It raises an error if no id matches,
        or if most labels are not classes of the model, unless `force` is set. `dry_run` returns the counts and stores nothing.

        >>> import pandas
        >>> fieldmark.predict([[0.0] * 64], "digits-mlp", id="scan-1").columns[:3]
        ['id', 'label', 'probability']
        >>> fieldmark.feedback(pandas.DataFrame({"id": ["scan-1"], "label": [4]}))["accepted"]
        1
        """
        if label is None and rating is None and not withdraw:
            label = "label"
        stated = {"id": id, "label": label, "rating": rating, "scale": scale, "row": row, "model": model}
        words = [word for name, value in stated.items() for word in option(name, value)]
        words += [*option("comment", comment), *option("time", time), *option("label-time", label_time)]
        words += ["--withdraw"] * withdraw + ["--keep-last"] * keep_last
        words += ["--dry-run"] * dry_run + ["--force"] * force + mappings(label_map, columns)
        with exporting.scratch() as folder:
            outcome = dict(self._ask("feedback", "import", *words, "--", exporting.table(data, folder)))
        if not isinstance(data, str | os.PathLike):
            # A row without an id is named by its line in the temporary file.
            outcome["rejected_ids"] = {
                re.sub(r"^line (\d+)$", lambda line: f"row {int(line[1]) - 2}", name): why
                for name, why in outcome["rejected_ids"].items()
            }
        return outcome

    def evaluate(
        self,
        data: "Data | None" = None,
        models: StrPath | Iterable[StrPath] = (),
        *,
        label: str | None = None,
        id: str | None = None,
        person: str | None = None,
        text: str | None = None,
        attributes: str | Iterable[str] = (),
        target: str | None = None,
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
        sheet: str | None = None,
        task: StrPath | Iterable[StrPath] | None = None,
        judge: StrPath | None = None,
        endpoint: str | Iterable[str] = (),
        send_data_to: str | Iterable[str] = (),
        key_from: str | None = None,
        repeat: int = 1,
        limit: int | None = None,
        predictions: bool | StrPath = False,
        scores: "Data | Iterable[Data] | None" = None,
        prediction: str | Iterable[str] = (),
        metric: str | None = None,
        positive: object = None,
        threshold: float | None = None,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
        text_pair: str | None = None,
        query_prompt: str | None = None,
        document_prompt: str | None = None,
        candidates: int | None = None,
        types: str | Iterable[str] = (),
        normaliser: str | None = None,
        language: str | None = None,
        site: str | None = None,
        weight: str | None = None,
        topics: "Data | None" = None,
        isolation: Isolation | None = None,
    ) -> Evaluation:
        """Evaluates models on private data, without spending privacy budget.

        The data stays on this machine unless you pass `send_data_to`.

        `data` is a DataFrame, an Arrow table, a file, the name of a registered dataset, or "feedback:MODEL" for the labelled
        requests to a served model. `models` are releases, paths of model files or directories such as "./risk.onnx" (which
        need no node), or language models on a local server such as "qwen3:8b". GGUF files and releases are language models
        that Fieldmark runs itself. "hf:OWNER/NAME" is downloaded from the Hugging Face Hub.

        Saved scikit-learn, XGBoost and LightGBM models and MLflow directories are converted in the sandbox.

        `metric` ranks the models, such as "auroc" or "f1". `positive` is the positive class, and `threshold` the probability
        from which it is predicted. `label_map` maps your labels to classes, as in `{1: "fraud", 0: "legit"}`, and `columns`
        maps your column names to those of the models.

        `site` is the column that names each record's site, such as a hospital. The rows are then ordered by `within_sites`, the
        mean within sites, and the other scores are pooled. The result's `sites` has the whole analysis.

        `weight` is the column with sampling weights, by default `sample_weight`, or "none". All scores are then weighted, and
        the result's `weighting` has the effective sample size.

        The result's `findings` lists the conditions under which a model fails, such as long texts. `topics` is a DataFrame,
        file or directory of public examples, whose topics are tested too.

        In retrieval, `query_prompt` and `document_prompt` replace the prompts of embedding models, and a reranker gets
        `candidates` passages of a corpus. `types` selects the entities or objects that are scored; `normaliser` and `language`
        apply to speech. `text_pair` is the column with the second text of a pair.

        For language models, `task` is a task file with the prompt, or a list of them: each model and prompt is then a row.
        `judge` is the model that grades responses for an LLM-judge score. `endpoint` lists server URLs, `send_data_to` lists
        other hosts that may receive the data, `key_from` names the environment variable that holds the API key, and `repeat`
        is the number of times to send each prompt.

        `limit` evaluates on that many evenly spaced records. With `predictions=True`, the result's `predictions` is a
        DataFrame with one row per record and model; a path (.csv, .parquet or .jsonl) also saves them to that file.

        `scores` compares saved results instead of running `models` on `data`. It takes such a DataFrame or file, another
        tool's results, or a list of these. `metric` selects one of their metrics. In a table, `prediction` names the columns
        with predictions, by default those with names such as `y_pred`, and the other columns are tested for findings.
        `attributes` are columns that are not models, and `target` is "class" or "value".

        `isolation="best-effort"` runs a model even if this machine cannot keep it from your files, and "full" requires every
        sandbox layer. A node that the call starts keeps this choice, and one that is already running keeps its own.

        The remaining arguments control how the data is read, like the options of `fieldmark data check`: `label` is the label
        column, `attributes` are columns to exclude from the features, `fill` replaces missing values (`"nan"` passes them to
        the model), `slices` maps slice names to conditions, `severity_of` defines slices of corrupted records, and `sheet`
        names the sheet of an Excel workbook. `person` is the column that identifies persons, by default one named like
        `customer_id`, or "none"; confidence intervals treat all rows of a person as one unit.

        In the result, `overall` is the score over all unmodified records, `lo` and `hi` are the bounds of its 95% confidence
        interval, and `score` is the mean over the slices (for `feedback:MODEL`, the same as `overall`). For language models,
        `truncated` counts the responses that were cut off, and `reused` those that came from the response cache.

        >>> scores = fieldmark.evaluate("till-7.csv", ["digits-cnn", "digits-mlp"], range=(0, 16), severity_of={"blur": 2})
        >>> scores[["model", "overall", "score"]]
                      model  overall   score
        0  digits-cnn@1.0.0  0.9...    0...
        1  digits-mlp@1.0.0  0.9...    0...
        """
        models = several(models)
        if scores is None and (not models or (data is None and task is None)):
            raise FieldmarkError("evaluate requires data and models, or scores=", "usage")
        if scores is None and prediction:
            raise FieldmarkError("prediction= names a column of scores=; to save predictions, use predictions=", "usage")
        if scores is not None and (data is not None or models):
            raise FieldmarkError("scores= compares saved results; omit data and models", "usage")
        reading = [
            *option("label", label),
            *option("id", id),
            *option("person", person),
            *option("text", text),
            *(word for name in several(attributes) for word in option("attributes", name)),
            *option("target", None if target == "class" and scores is None else target),
            *(word for name in several(prediction) for word in option("prediction", name)),
            *(word for name in several(labels) for word in option("labels", name)),
            *option("range", _range(range)),
            *option("fill", fill),
            *(word for name, rule in (slices or {}).items() for word in option("slice", f"{name}={rule}")),
            *(word for name, by in (severity_of or {}).items() for word in option("severity-of", f"{name}={by}")),
            *option("base", base),
            *option("size", size),
            *option("channels", channels),
            *option("encoding", encoding),
            *option("decimal", decimal),
            *option("sheet", sheet),
            *(word for file in several(task or ()) for word in option("task", file)),
            *option("judge", judge),
            *(word for url in several(endpoint) for word in option("endpoint", url)),
            *(word for host in several(send_data_to) for word in option("send-data-to", host)),
            *option("text-pair", text_pair),
            *option("query-prompt", query_prompt),
            *option("document-prompt", document_prompt),
            *option("candidates", candidates),
            *option("normaliser", normaliser),
            *option("language", language),
            *(word for name in several(types) for word in option("types", name)),
            *option("api-key-env", key_from),
            *option("repeat", None if repeat == 1 else repeat),
            *option("limit", limit),
            *option("site", site),
            *option("weight", weight),
            *option("metric", metric),
            *option("positive", positive),
            *option("threshold", threshold),
            *mappings(label_map, columns),
        ]
        with sandboxed(isolation), exporting.scratch() as folder:
            dataset = None if data is None else exporting.table(data, folder, is_temporary=True)
            saved = [] if scores is None else exporting.tables(scores, folder, "scores")
            written = folder / "predictions.jsonl" if predictions is True else Path(predictions) if predictions else None
            files = [*option("dataset", dataset), *(f"--scores={file}" for file in saved), *option("predictions", written)]
            files += [] if topics is None else option("topics", exporting.table(topics, folder, "topics"))
            return _evaluation(self._ask_about(models, "evaluate", *files, *reading), written)

    def publish(
        self,
        model: object,
        sample: object = None,
        card: str = "",
        *,
        name: str | None = None,
        version: str | None = None,
        license: str = "unstated",
        labels: Sequence[str] = (),
        dry_run: bool = False,
        confirm_redistribution: bool = False,
        allow_private_data: bool = False,
        access: str | None = None,
        mirrors: Sequence[str] | None = None,
        isolation: Isolation | None = None,
    ) -> str:
        """Publishes a model as a signed release and returns its `name@version`.

        `model` is a fitted scikit-learn, XGBoost or LightGBM estimator or pipeline, a PyTorch module, an ONNX model, or the
        path of a model file. `sample` holds example input rows. Their shape, column names and categorical types are published,
        but no row is. An estimator is rejected if the converted model's probabilities or predictions differ from its own, on
        these rows or on generated ones.

        `labels` names the classes 0, 1, … of a classifier that has no class names.

        `card` is a one-sentence description, or a full model card with a YAML header. Without `version`, a new name gets 1.0.0,
        and a changed model gets the next minor version, with your newest release as its parent.

        A package directory already contains all of this, so pass only its path. A model file or a downloaded model directory
        without `name` is imported into `./NAME`, which a repeated call reuses. A name such as "hf:OWNER/NAME" or
        "ollama:NAME" is imported with its own card. If that model is gated, private or not openly licensed,
        `confirm_redistribution` must confirm that you may redistribute it. A model that was refitted on private records may
        reveal them, so it is rejected without `allow_private_data`. So is a package that holds records of a registered dataset,
        and any model that stores its training rows, such as an SVM, or has identifiers as categories, such as email addresses.

        `access` is "public", "request" or "feedback", and `mirrors` lists the identities that may also serve a restricted
        release. Both default to those of the model's previous version; a new model is public.

        Warnings are printed before the release is signed. `dry_run` runs all checks and signs nothing. `isolation` is as in
        `evaluate`.

        >>> from sklearn.datasets import load_iris
        >>> from sklearn.linear_model import LogisticRegression
        >>> flowers = load_iris(as_frame=True)
        >>> model = LogisticRegression(max_iter=500).fit(flowers.data, flowers.target)
        >>> fieldmark.publish(model, flowers.data, "Classifies iris species.", name="irises", license="mit")
        'irises@1.0.0'
        """
        flags = ["--dry-run"] * dry_run + ["--confirm-redistribution"] * confirm_redistribution
        flags += [f"--labels={label}" for label in labels]
        with sandboxed(isolation), exporting.scratch() as scratch:
            if isinstance(model, str | os.PathLike) and (Path(model) / "fieldmark.toml").exists():
                if sample is not None or card or name:
                    raise FieldmarkError(f"{model} is a package directory, which has its own sample, card and name; omit them")
                folder = Path(model)
            elif packages.is_named(model):
                if sample is not None or card:
                    raise FieldmarkError(f"{model} has its own sample and card; omit them", "usage")
                folder = packages.imported(str(model), name, scratch, version=version or "1.0.0", license=license)
                flags += ["--next-version"] * (version is None)
            elif (
                name is None
                and isinstance(model, str | os.PathLike)
                and sample is None
                and not card
                and version in (None, "1.0.0")
            ):
                folder = Path(model)
                flags += [] if license == "unstated" else [f"--license={license}"]
            elif name is None:
                raise FieldmarkError("a release requires a name: publish(model, sample, card, name=…)")
            else:
                folder = packages.package(model, sample, name, scratch)
                packages.describe(folder, card, version=version or "1.0.0", license=license)
                flags += ["--next-version"] * (version is None)
            flags += ["--allow-private-data"] * allow_private_data
            flags += [] if access is None else [f"--access={access}"]
            flags += [] if mirrors is None else [f"--mirror={mirror}" for mirror in mirrors] or ["--no-mirrors"]
            is_imported = not (folder / "fieldmark.toml").exists()
            published = self._ask("publish", *flags, "--", folder)
        if is_imported:
            print(f"The package is in {published['package']}.", file=sys.stderr)
        release = f"{published['name']}@{published['version']}"
        print(f"{release} passed all checks; nothing was signed." if dry_run else _spread(release, published), file=sys.stderr)
        return release

    def withdraw(self, model: str, reason: str) -> None:
        """Marks one of your releases as withdrawn, with a public reason.

        >>> fieldmark.withdraw("irises@1.0.0", "misclassifies a third of the flowers")
        """
        self._ask("withdraw", f"--reason={reason}", "--", model)

    def subscribe(self, model: str, *, history: bool = False, include_unvetted: bool = False) -> Table:
        """Subscribes to a model and returns the events since the last call: results, drift, issues and new releases.

        >>> for news in fieldmark.subscribe("digits-cnn", history=True)[:1]:
        ...     print(news["title"])
        digits-cnn@1.0.0 was published
        """
        told = self._ask("subscribe", *options(history=history, include_unvetted=include_unvetted), "--", model)
        return Table({name: news[name] for name in ("kind", "title", "detail", "at_ms")} for news in told["news"])

    def invite(self, challenge: str | None = None, *, name: str | None = None, role: str | None = None) -> str:
        """Returns an invite to this network or to one of its challenges, which others pass to `fieldmark.join`.

        With `name`, the invite is single-use, and makes a company eligible for your series if that admits "@invited". `role`
        is "company" (the default), "researcher" (or "vendor") or "aggregator".

        >>> fieldmark.invite("digits-in-the-field")
        'fieldmark://join/...'
        """
        words = option("for", name) + option("role", role)
        return str(self._ask("invite", *words, *([] if challenge is None else ["--", challenge]))["invite"])

    def leaderboard(self, challenge: str, *, wait: int | None = None, latest: bool = False) -> Scores:
        """Returns a challenge's leaderboard with 95% confidence intervals, waiting up to `wait` seconds for the result.

        A wait raises `FieldmarkError` if the window is aborted.

        A series' name means its first window. `latest` selects the last window that has a result. Reasons to doubt the
        result are printed, and are in the table's `warnings` and its column `warning`. `conclusion` says what the scores mean.

        >>> board = fieldmark.leaderboard("digits-in-the-field", wait=60).to_pandas()
        >>> drop = board["slice:clean"] - board["score"]
        >>> board.loc[drop.idxmax(), "model"]  # loses the most accuracy in the field
        'digits-cnn@1.0.0'
        """
        board = self._ask("leaderboard", *options(wait=wait, latest=latest), "--", challenge)
        return _leaderboard(board, self._ask("leaderboard", "--format=disclosures", "--", board["challenge"]))

    def proof(self, challenge: str, file: StrPath, *, wait: int | None = None, latest: bool = False) -> None:
        """Writes the signed records from which a leaderboard follows to `file`, for `verify`.

        >>> fieldmark.proof("digits-in-the-field", "board.proof")
        """
        self._ask("leaderboard", *options(proof=file, wait=wait, latest=latest), "--", challenge)

    def verify(self, file: StrPath, *, witnesses: int = 0, trust: str | Sequence[str] = (), window: str | None = None) -> Row:
        """Checks every signature of a proof and recomputes its leaderboard, without a node or a network.

        `witnesses` is the fewest independent witnesses to accept. `trust` lists keys or fingerprints: it must include the
        operator and every aggregator, and only those count as witnesses. `window` selects another window of the series.
        Returns the JSON of `fieldmark verify`, with the scores as a table in `leaderboard`. Raises `FieldmarkError` with the
        code `invalid` if the proof is not valid, and `refused` if it does not meet the requirements.

        >>> fieldmark.proof("digits-in-the-field", "board.proof")
        >>> best = fieldmark.verify("board.proof")["leaderboard"][0]
        >>> best["score"] == fieldmark.leaderboard("digits-in-the-field")[0]["score"]
        True
        """
        trusted = [f"--trust={key}" for key in several(trust)]
        found: Row = ask(["verify", f"--witnesses={witnesses}", *trusted, *option("window", window), "--", file])
        return {**found, "leaderboard": _leaderboard(found["board"], found["disclosures"])}

    def audit(self, *, since: str | datetime.date | None = None) -> Table:
        """Returns the audit log, oldest entry first: what left this node, and changes to trust, policy and budgets.

        `since` is a date, a time (in UTC unless it has an offset) or a duration such as "7d". No node is started.

        >>> fieldmark.audit(since="2020-01-01")[0]["action"]
        'log-start'
        """
        return Table(ask([*self._home, "audit", *option("since", since)], lines=True))

    def verify_audit(self, file: StrPath | None = None, *, head: str | None = None) -> Row:
        """Verifies the hash chain of the audit log, or of a `file` from `fieldmark audit --format jsonl`.

        Raises `FieldmarkError` with the code `broken-chain` if it is broken. Keep the result's `head` on another machine and
        pass it later, to detect a log that was rewritten or truncated.

        >>> fieldmark.verify_audit()["first"]
        0
        """
        verify = "--verify" if file is None else f"--verify={os.fspath(file)}"
        chain: Row = ask([*self._home, "audit", verify, *option("head", head)])
        return chain

    def _ask_about(self, models: list[str], *words: StrPath) -> Any:
        """Runs a command without a node, and falls back to the node if a release is not stored locally."""
        try:
            return ask([*self._home, *words, "--", *models])
        except FieldmarkError as missing:
            are_paths = all(model.startswith((".", "/", "hf:")) for model in models)
            if are_paths or missing.code not in ("not-found", "no-node"):
                raise
        return self._ask(*words, "--", *models)


def _leaderboard(board: Row, disclosures: Row) -> Scores:
    rows = (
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
    scores = Scores(rows, disclosures["conclusion"])
    for warning in scores.warnings:
        report("warning", f"{board['name']}: {warning['message']}")
    return scores


def _evaluation(result: Row, predictions: Path | None) -> Evaluation:
    for note in result.get("notes", []):
        report("note", note)
    rows = [_scores(model, result.get("scoring", {})) for model in result["models"]]
    parts = {name: result.get(name) for name in ("sites", "site_metric", "weighting", "conclusion")}
    evaluation = Evaluation(rows, predictions, **parts)
    evaluation.findings = finding_table((model["name"], model) for model in result["models"])
    evaluation.conditions = condition_table((model["name"], model) for model in result["models"])
    evaluation.verdicts = verdict_table((model["name"], model) for model in result["models"])
    evaluation.detectable_drops = {model["name"]: model.get("detectable_drop") for model in result["models"]}
    return evaluation


def _range(bounds: tuple[float, float] | None) -> str | None:
    return bounds and f"{bounds[0]}..{bounds[1]}"


def _prediction(prediction: Row, classes: list[str]) -> Row:
    """Gives the probability of each class or label its own column."""
    row = dict(prediction)
    pairs = [*zip(classes, row.pop("probabilities", []), strict=False)]
    pairs += [(one["label"], one["probability"]) for one in row.get("labels", [])]
    return row | {f"probability:{name}": probability for name, probability in pairs}


def _outputs(outputs: list[Row]) -> list[Row]:
    """Splits a model's output tensors into rows, keyed by output name."""
    columns = {}
    for output in outputs:
        width = len(output["data"]) // output["shape"][0]
        columns[output["name"]] = [output["data"][at : at + width] for at in range(0, len(output["data"]), width)]
    return [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=False)]


def _scores(model: Row, scoring: Row) -> Row:
    """Returns a model's row in the evaluation table."""
    overall = model.get("overall") or {}
    is_stated = scoring.get("positive") and not scoring.get("positive_reason")
    with_metrics = is_stated or any(scoring.get(key) for key in ("ranked_by", "threshold", "imbalanced"))
    breakdown = model.get("breakdown", {"overall": {}, "types": {}})
    errors = ("mean_absolute_error", "root_mean_squared_error")
    return {
        "model": model["name"],
        "overall": overall.get("value"),
        **{name: overall.get(name) for name in ("lo", "hi", "metric", "records")},
        "score": model["score"],
        **{f"slice:{name}": score for name, score in model["slices"].items()},
        **{name: model[name] for name in errors if name in model},
        **{name: metric["value"] for name, metric in model.get("metrics", {}).items() if with_metrics},
        **breakdown["overall"],
        **{f"{title}:{name}": value for name, own in breakdown["types"].items() for title, value in own["metrics"].items()},
        **{name: value for name, value in model.get("answering", {}).items() if name in _ANSWERING},
    }


def _spread(release: str, published: Row) -> str:
    """Describes where a newly published release can be downloaded from."""
    if published.get("access", "public") != "public":
        return f"{release} is restricted (access: {published['access']}). Its weights go only to identities with a grant."
    holders = [holder["name"] or holder["node_key"][:10] for holder in published["holders"]]
    if holders:
        return f"{release} is also available from {', '.join(holders)}."
    return (
        f"No other node has {release} yet, so it can be downloaded only while this node is running. A node started by "
        "Python stops when Python exits; use `fieldmark node run` to keep one running."
    )
