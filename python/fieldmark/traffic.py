"""The production traffic that a node has recorded: its report, its alerts and its export."""

import os
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

from fieldmark import exporting
from fieldmark.connection import Connection, Names, StrPath, option, options, warned
from fieldmark.program import FieldmarkError, several
from fieldmark.table import Row, Table, selected

if TYPE_CHECKING:
    import pandas

_ALERT_COLUMNS = ("model", "signal", "message", "baseline", "value", "since_ms", "raised_at_ms")
# The error codes with which `feedback check` states a verdict.
_VERDICTS = ("alert", "insufficient-data", "stale-data")
# Columns of an export in which "007" is not a number. The classes are those of a classifier only.
_TEXT_COLUMNS = ("record_id", "attr.person_id", "attr.request_slice", "attr.comment")
_CLASS_COLUMNS = ("label", "feedback_label", "attr.prediction")


class TrafficReport(Table):
    """A table with a row for each served version: its requests, labels and scores.

    `alerts` has the active alerts, and `warnings` the reasons to doubt the scores. `details` maps each version to its part of
    the JSON of `fieldmark feedback show`, with its `input_drift`, `prediction_drift`, `periods` and `slices`.
    """

    def __init__(self, report: Row) -> None:
        """Creates the table from the command's JSON."""
        models = report["models"]
        super().__init__(map(_summary, models), columns=("model", "requests", "labelled"))
        self.details: dict[str, Row] = {model["name"]: model for model in models}
        self.alerts = selected((alert for model in models for alert in model.get("alerts", [])), *_ALERT_COLUMNS)
        self.warnings: list[Row] = [warning for model in models for warning in _warnings(model)]
        self.storage: Row = report["storage"]


class Traffic(Connection):
    """The methods of `Node` that wrap `fieldmark feedback show`, `check` and `export`."""

    def show_traffic(
        self,
        model: str | None = None,
        *,
        metric: str | None = None,
        positive: object = None,
        threshold: float | None = None,
        types: Names = (),
        normaliser: str | None = None,
        default_label: object = None,
        label_wait: str | None = None,
        html: StrPath | None = None,
    ) -> TrafficReport:
        """Returns the scores, label coverage, drift and alerts of a served or logged model, or by default of all.

        `lo` and `hi` bound the accuracy's 95% confidence interval. A request without a label after `label_wait`, such as "14d",
        has the class `default_label`. `html` also writes the report with plots. The other arguments are as in `evaluate`.
        """
        words = options(metric=metric, threshold=threshold, types=several(types), normaliser=normaliser, html=html)
        words += option("positive", positive) + option("default-label", default_label) + option("label-wait", label_wait)
        found = self._ask("feedback", "show", *words, *([] if model is None else ["--", _name(model)]))
        if "storage" not in found:
            raise FieldmarkError(f"{model} is a series, not a served model; use leaderboard({model!r})", "not-found")
        warned({"warnings": found["storage"].get("warnings")})
        return TrafficReport(found)

    def check_traffic(
        self,
        model: str,
        *,
        metric: str | None = None,
        min: float | None = None,
        max: float | None = None,
        last: str | None = None,
        max_age: str | None = None,
        positive: object = None,
        threshold: float | None = None,
        default_label: object = None,
        label_wait: str | None = None,
    ) -> Row:
        """Checks a model's traffic for drops and drift, or its `metric` over the `last` period against `min` and `max`.

        The result's `outcome` is "ok", "alert", "insufficient-data" or "stale-data"; none of them raises an error. `message`
        has the reason, and `alerts` is a table of the active alerts. The data is stale after `max_age`, by default "7d".
        """
        words = options(metric=metric, min=min, max=max, last=last, max_age=max_age, threshold=threshold)
        words += option("positive", positive) + option("default-label", default_label) + option("label-wait", label_wait)
        try:
            check = self._ask("feedback", "check", *words, "--", _name(model))
        except FieldmarkError as failure:
            if failure.code not in _VERDICTS or failure.result is None:
                raise
            check = failure.result
        return {**check, "alerts": selected(check["alerts"], *_ALERT_COLUMNS)}

    def export_traffic(
        self, model: str, *, labelled: bool = False, keep_incomplete: bool = False, out: StrPath | None = None
    ) -> "pandas.DataFrame":
        """Returns a model's stored requests: their `record_id`, inputs and `label`, and columns such as `attr.prediction`.

        `labelled` leaves out the requests without a label, and `keep_incomplete` keeps those whose inputs are not stored. `out`
        also writes them to a new .csv or .parquet file. Requires pandas. Without pyarrow, the rows pass through CSV, so pandas
        infers the types of the inputs, and a text that looks like a formula gets a leading apostrophe.
        """
        import pandas

        with exporting.scratch() as folder:
            file = folder / ("traffic.parquet" if find_spec("pyarrow") else "traffic.csv") if out is None else Path(out)
            words = options(out=os.path.abspath(file), labelled=labelled, keep_incomplete=keep_incomplete)
            self._ask("feedback", "export", *words, "--", _name(model))
            if file.suffix.lower() == ".parquet":
                return pandas.read_parquet(file)
            is_classifier = any(name.startswith("attr.probability_") for name in pandas.read_csv(file, nrows=0).columns)
            types = dict.fromkeys([*_TEXT_COLUMNS, *(_CLASS_COLUMNS if is_classifier else ())], str)
            return pandas.read_csv(file, dtype=types, keep_default_na=False, na_values=[""])


def _name(model: str) -> str:
    """Accepts the name of the traffic's dataset too."""
    return model.removeprefix("feedback:")


def _warnings(model: Row) -> list[Row]:
    return list(model.get("conclusion", {}).get("warnings", []))


def _summary(model: Row) -> Row:
    accuracy, satisfaction = model.get("accuracy") or {}, model.get("satisfaction")
    messages = " ".join(warning["message"] for warning in _warnings(model))
    return {
        "model": model["name"],
        **{name: model[name] for name in ("requests", "labelled", "failed", "coverage")},
        **{name: metric["value"] for name, metric in model.get("metrics", {}).items()},
        **{"accuracy": accuracy.get("value"), "lo": accuracy.get("lo"), "hi": accuracy.get("hi")},
        **({"rated": model["rated"], "satisfaction": satisfaction["value"]} if satisfaction else {}),
        "active_alerts": len(model.get("alerts", [])),
        **({"warning": messages} if messages else {}),
    }
