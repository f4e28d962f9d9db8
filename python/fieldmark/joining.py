"""Joining a network, a challenge, a feedback series or a campaign."""

import hashlib
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from fieldmark import exporting
from fieldmark.connection import Connection, Data, LabelMap, Names, StrPath, mappings, option, options, warned
from fieldmark.datasets import NO_SNAPSHOT
from fieldmark.program import FieldmarkError, Isolation, ask, sandboxed
from fieldmark.table import Row


class Joining(Connection):
    """The methods of `Node` that wrap `fieldmark join`, and the `join` of each kind of series."""

    def join(
        self,
        what: str,
        data: "Data | None" = None,
        *,
        epsilon: float | None = None,
        delta: float | None = None,
        person: str | None = None,
        weight: str | None = None,
        population: str | None = None,
        no_population: bool = False,
        distinct_persons: bool = False,
        trust_models: bool = False,
        scores: StrPath | None = None,
        metric: str | None = None,
        label: str | None = None,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
        accept_license: bool = False,
        open: bool = False,
        distinct_traffic: bool = False,
        traffic_rate: float | None = None,
        name: str | None = None,
        yes: bool = False,
        start: bool = False,
    ) -> str | None:
        """Joins a network by its URL or with an invite from `fieldmark invite`, or joins a challenge with a dataset.

        Joining by URL trusts the network's aggregators and endorsers. Without `yes=True`, the call changes nothing, and raises
        an error that lists them. `name` is the public name of a new data directory. `start` leaves a node running after Python
        exits.

        `data` is a DataFrame, an Arrow table, a file or the name of a registered dataset. A file is registered as a dataset
        under its own name, and a table as `frame-HASH`, with a lifetime privacy budget of `epsilon` (default 4) and `delta`
        (default 1e-6).
        "feedback:MODEL" is a snapshot of the labelled requests to that model, with a default budget of 6.
        Records that the node already knows keep their existing budget; omit both arguments in that case.

        `person` is the file's column that identifies persons, by default one named like `patient_id`, or "none". The budget is
        then that of each person of the `population`. A file with sample weights needs `weight="none"`.
        A file with a population's person column needs `person`, or `no_population` for a separate budget. `distinct_persons`
        accepts new identifiers whose spelling or rows resemble known ones.

        With `trust_models`, the records are scored as by `evaluate`, with a GPU, batches and your own servers; `scores` is a
        file of per-record scores from another tool. Both assume that a model scores each record from that record alone.
        `metric` selects the scores in that file, and `label` names its ground-truth column if it holds predictions.
        `label_map` and `columns` map your labels and column names to the challenge's, as in `evaluate`. A join is refused if
        its labels are unusable or look inverted; any `label_map`, even the identity, skips the second test.
        `accept_license` accepts the licences of the challenge's restricted models. `open` is as in `join_series`; one
        window of a challenge does not need it. `distinct_traffic` and `traffic_rate` are also as in `join_series`.

        If the node's policy requires approval, returns the console address at which the request waits, and otherwise None.

        >>> fieldmark.join("digits-by-night", "till-9.csv", epsilon=8)
        """
        if data is None:
            # Before a node starts, because this makes a data folder for the invite's network if there is none.
            joined = ask([*self._home, "join", *options(name=name, yes=yes, start=start), "--", what])
            if start and joined.get("pid"):
                print(f"The node runs in the background as process {joined['pid']}.", file=sys.stderr)
            self._ask("status")
            return None
        if name is not None or yes or start:
            raise FieldmarkError("name, yes and start apply to joining a network; omit them with data", "usage")
        mode = options(trust_models=trust_models, scores=scores)
        mode += option("metric", metric) + option("label", label)
        mapped = mappings(label_map, columns)
        persons = options(person=person, weight=weight, population=population)
        persons += ["--no-population"] if no_population else []
        persons += ["--distinct-persons"] if distinct_persons else []
        budget = option("budget", epsilon) + option("delta", delta)
        if not isinstance(data, str | os.PathLike) or isinstance(data, str) and data.startswith("feedback:"):
            mode += budget + persons
        elif persons and not Path(data).exists():
            raise FieldmarkError("person, weight and population apply to a file; a registered dataset keeps its own", "usage")
        elif mode and delta is None and not persons:
            # The command knows which columns the challenge's prompt needs.
            mode += budget
        elif Path(data).exists():
            self._ask("data", "add", f"--name={Path(data).stem}", *budget, *persons, *mapped, "--", os.fspath(data))
            data = Path(data).stem
            # Only a map that the join itself states skips the test against chance.
            mapped = mappings(label_map, None)
        words = [*options(accept_license=accept_license, open=open, distinct_traffic=distinct_traffic), *mode, *mapped]
        words += options(traffic_rate=traffic_rate)
        url: str | None = self._join("challenge", what, data, words).get("approval_url")
        return url

    def join_series(
        self,
        series: str,
        *,
        dataset: "Data | None" = None,
        label: str | None = None,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
        person: str | None = None,
        weight: str | None = None,
        new_records: bool = False,
        new_budget: bool = False,
        distinct_records: bool = False,
        version_windows: int | None = None,
        source: str | None = None,
        epsilon: float | None = None,
        delta: float | None = None,
        population: str | None = None,
        no_population: bool = False,
        trust_models: bool = False,
        model: Names = (),
        open: bool = False,
        distinct_traffic: bool = False,
        traffic_rate: float | None = None,
        dry_run: bool = False,
        force: bool = False,
        isolation: Isolation | None = None,
    ) -> Row:
        """Consents to report to a series: a labelled `dataset`, or else your stored and later requests.

        `label`, `label_map`, `columns`, `person` and `weight` are as in `join`.
        `dataset` is a table, a file or a registered dataset. It enters one result for each
        set of releases; `new_records` states that it has other records than your earlier reports, and allows one more. The node
        must run until the report is sent; `list_reports` shows its state. `source` names a data source that has the same
        records, whose budget they then share. `version_windows` (default 1) limits how many new versions the dataset scores at
        once beside their parents, each at the full cost. `new_budget` and `distinct_records` are as in `add_dataset`, and
        `new_budget` implies `new_records`.

        `epsilon` (default 4) and `delta` limit what all series together may cost one request. `trust_models` is required for
        ratings and for logs without inputs; privacy then assumes that the model scores each record from that record alone.
        `model` names your traffic, if it is not logged under the series' models. `force` joins even if no score is expected.
        `open` is required if anyone may report to the series, because one party could then read your totals.
        A dataset and the traffic of the same model share a budget, unless `distinct_traffic` states that no record is in both.
        `traffic_rate` (1, 0.5, 0.25, …) is the fraction of the stored requests that is used, also in `feedback:MODEL`.
        Heavy traffic needs a rate below 1. With 0, a series takes only new requests.

        The result's `preview` states what is sent and to whom, and `dry_run` returns it without joining. If the node's policy
        requires approval, the result has the `approval_url` instead. `isolation` is as in `evaluate`.
        """
        words = options(budget=epsilon, delta=delta, population=population, no_population=no_population)
        words += options(label=label, person=person, weight=weight, new_records=new_records, source=source)
        words += options(version_windows=version_windows, new_budget=new_budget, distinct_records=distinct_records)
        words += options(trust_models=trust_models, model=model, open=open, dry_run=dry_run, force=force)
        words += options(distinct_traffic=distinct_traffic, traffic_rate=traffic_rate)
        with sandboxed(isolation):
            return warned(self._join("feedback", series, dataset, words + mappings(label_map, columns)))

    def join_campaign(
        self,
        campaign: str,
        dataset: Data,
        *,
        epsilon: float | None = None,
        trust_models: bool = False,
        label: str | None = None,
        person: str | None = None,
        weight: str | None = None,
        population: str | None = None,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
        open: bool = False,
        distinct_traffic: bool = False,
        traffic_rate: float | None = None,
        dry_run: bool = False,
    ) -> Row:
        """Contributes a table, file, registered dataset or "feedback:MODEL" to every round, within `epsilon` for each record.

        `epsilon` is required, except for a campaign that improves a published model, where it defaults to 4.5.
        `label_map` and `columns` map a file's labels and column names to the campaign's, as in `evaluate`, and `label`,
        `person`, `weight` and `population` are as in `join`, and `open`, `distinct_traffic` and `traffic_rate` as in
        `join_series`.
        """
        words = options(budget=epsilon, trust_models=trust_models, open=open, dry_run=dry_run)
        words += options(distinct_traffic=distinct_traffic, traffic_rate=traffic_rate)
        words += options(label=label, person=person, weight=weight, population=population)
        return warned(self._join("campaign", campaign, dataset, words + mappings(label_map, columns)))

    def _join(self, kind: str, series: str, data: "Data | None", words: list[str]) -> Row:
        """Runs a kind's `join`. A table becomes a file, which a join reads in padded time, and a dry run does not register."""

        def run(dataset: StrPath | None) -> Row:
            return dict(self._ask(kind, "join", *options(dataset=dataset), *words, "--", series))

        if data is None or isinstance(data, str | os.PathLike):
            return run(data)
        with exporting.scratch() as folder:
            file = Path(exporting.table(data, folder))
            file = file.rename(file.with_stem(f"frame-{hashlib.sha256(file.read_bytes()).hexdigest()[:8]}"))
            # A repeated cell of a notebook is then a repeated join.
            if known := self._registered(file):
                return run(known["name"])
            try:
                return run(file)
            finally:
                self._require_snapshot(kind, series, file)

    def _registered(self, file: Path) -> Row | None:
        """Returns the dataset that was registered from a temporary file of this name."""
        return next((row for row in self._ask("data", "list")["datasets"] if Path(row["path"]).name == file.name), None)

    def _require_snapshot(self, kind: str, series: str, file: Path) -> None:
        """Undoes a join whose dataset the node would read from a temporary file."""
        added = self._registered(file)
        if added is None or added.get("snapshot"):
            return
        if any(row["dataset"] == added["name"] for row in self._ask("consents")["consents"]):
            self._ask(kind, "leave", "--", series)
        # It stays while a request for approval names it.
        with suppress(FieldmarkError):
            self._ask("data", "remove", "--", added["name"])
        raise FieldmarkError(NO_SNAPSHOT, "usage")
