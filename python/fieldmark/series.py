"""Feedback series: a researcher creates one, and companies report their labelled requests to it."""

from collections.abc import Iterable

from fieldmark import exporting
from fieldmark.connection import Connection, Data, Names, option, options, until, warned
from fieldmark.program import FieldmarkError, several
from fieldmark.table import Row, Table, selected

# States of a report in `fieldmark feedback windows`.
_ACCEPTED = ("uploaded", "counted")
_FAILED = ("skipped", "refused", "refunded", "failed", "lost")


class Series(Connection):
    """The methods of `Node` that wrap the series of `fieldmark feedback`."""

    def create_series(
        self,
        models: Names,
        *,
        name: str | None = None,
        purpose: str | None = None,
        contact: str | None = None,
        committee: Names = (),
        eligible: Names = (),
        open: bool = False,
        reports_expected: int | None = None,
        epsilon: float | None = None,
        records_max: int | None = None,
        text_bytes_max: int | None = None,
        per_person: bool = False,
        every: str | None = None,
        windows: int | None = None,
        label_delay: str | None = None,
        default_label: object = None,
        slices: Names = (),
        conditions: bool = True,
        publish_levels: bool = False,
        topics: "Data | None" = None,
        ratings: bool = False,
        metric: str | None = None,
        positive: object = None,
        threshold: float | None = None,
        classes: Iterable[object] = (),
        target_range: tuple[float, float] | None = None,
        public_rows: "Data | None" = None,
        allow_private_data: bool = False,
        dry_run: bool = False,
    ) -> Row:
        """Creates a series that measures models on companies' traffic, and returns its `name` and its `forecast`.

        The arguments are the options of `fieldmark feedback create`. On a public network, the committee is the network's, and
        only admitted companies may report, unless you pass `eligible` or `open`. Elsewhere, pass one of them.
        `every` and `label_delay` are durations such as "7d".
        `conditions=False` measures only the overall scores. `topics` holds public examples: a directory, a file, or
        a DataFrame with the column "text" and optionally "topic". The topics' names and centroids are published, so
        records of a registered dataset need `allow_private_data`. Companies read `purpose` and `contact` before they join.

        A table's columns are tested by levels from the model, or from `public_rows`. The series publishes them, so those of
        your restricted model need `publish_levels`. By default, `records_max` follows from the models' speed.

        `dry_run` signs nothing, and returns the `forecast` and the text of the challenge `file`.
        """
        words = [
            *options(name=name, committee=committee, eligible=eligible, open=open, reports_expected=reports_expected),
            *options(purpose=purpose, contact=contact, allow_private_data=allow_private_data, publish_levels=publish_levels),
            *options(epsilon=epsilon, records_max=records_max, text_bytes_max=text_bytes_max, per_person=per_person),
            *options(every=every, windows=windows, label_delay=label_delay, slices=slices, no_conditions=not conditions),
            *options(ratings=ratings, metric=metric, threshold=threshold, classes=classes),
            *option("default-label", default_label),
            *option("positive", positive),
            *option("target-range", None if target_range is None else ",".join(map(str, target_range))),
        ]
        with exporting.scratch() as folder:
            for keyword, data in {"topics": topics, "public_rows": public_rows}.items():
                words += [] if data is None else options(**{keyword: exporting.table(data, folder, keyword)})
            return warned(self._ask("feedback", "plan" if dry_run else "create", *words, "--", *several(models)))

    def list_series(self, *, include_unvetted: bool = False) -> Table:
        """Returns the feedback series that this node knows, each with the state of its latest window."""
        return series_table(self._ask("feedback", "list", *options(include_unvetted=include_unvetted))["series"])

    def stop_series(self, series: str, reason: str) -> None:
        """Stops one of your series with a public reason, and aborts its unfinished windows."""
        self._ask("feedback", "stop", f"--reason={reason}", "--", series)

    def report_series(self, series: str, *, wait: float | None = None) -> Row:
        """Reports the requests that you have logged since joining to a series' first window, and returns `starts_at_ms`.

        The node must run until the report is sent, and a node that Python started stops when Python exits. In a script, pass
        `wait`: the call then raises an error unless the report is accepted within that many seconds. A report is made
        only once; `list_reports` shows its state.
        """
        report: Row = self._ask("feedback", "report", "--", series)

        def accepted() -> Row | None:
            own = (row for row in self.list_reports() if row["series"] == report["series"] and row["window"] == 0)
            window = next(own, {"state": None})
            if window["state"] in _FAILED:
                raise FieldmarkError(f"the report to {report['series']} is {window['state']}: {window['detail']}")
            return report if window["state"] in _ACCEPTED else None

        return report if wait is None else until(f"the report to {report['series']}", wait, accepted)

    def list_reports(self) -> Table:
        """Returns this node's report to each window of the series that it has joined: its `records`, `state` and `detail`."""
        rows = self._ask("feedback", "windows")["windows"]
        return selected(rows, "series", "window", "records", "labelled", "logged", "state", "detail")

    def leave_series(self, series: str) -> None:
        """Withdraws your consent, and stops the reports that have not been sent."""
        self._ask("feedback", "leave", "--", series)


def series_table(series: list[Row]) -> Table:
    """Returns a row for each series, with its latest window."""
    rows = ({**one["latest"], **one, "operator": one["latest"].get("operator_name")} for one in series)
    return selected(rows, "name", "operator", "stage", "window", "models", "reports", "epsilon", "stopped", "id")
