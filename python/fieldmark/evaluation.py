"""The result of `evaluate`: one row per model, and optionally the prediction for every record."""

import json
from collections.abc import Iterable
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fieldmark.program import FieldmarkError
from fieldmark.table import Row, Scores, Table

if TYPE_CHECKING:
    import pandas

_COLUMNS = ("id", "model", "prediction", "score", "latency", "error", "target", "metric", "slice", "repetition", "response")
_NUMBERS = {"score": "float64", "latency": "float64", "repetition": "Int64"}


class Evaluation(Scores):
    """A table with one row per model. `predictions` has one row per record and model, if they were requested.

    `conclusion` says what the scores mean, and `warnings` lists the reasons to doubt them, each with a `code` and a `message`.

    With `site=`, `sites` is the analysis within sites, as in the command's JSON: `sites["winner"]` is the model that is
    significantly better than every other, if there is one. It is None without a site column, and for a single site.

    With `weight=`, `weighting` has the `column` and the effective sample size, `effective_records`. Otherwise it is None.

    `findings` has a row for each condition under which a model scores significantly worse than on the other records.
    `conditions` has the score under every single condition. `detectable_drops` has, for each model, the drop under a tested
    condition with a tenth of the records that would probably have been found, or None.
    If a release is evaluated with its parent, `verdicts` states which findings it fixed, as in `fieldmark.verdicts`.
    """

    def __init__(
        self,
        rows: Iterable[Row],
        predictions: Path | None = None,
        sites: dict[str, Any] | None = None,
        site_metric: str | None = None,
        weighting: dict[str, Any] | None = None,
        conclusion: Row | None = None,
    ) -> None:
        """Creates the table and reads the file `predictions`, which may be deleted afterwards."""
        super().__init__(rows if sites is None else _within_sites(rows, sites, site_metric), conclusion or {})
        self.sites = sites
        self.weighting = weighting
        self.findings = Table([])
        self.conditions = Table([])
        self.verdicts = Table([])
        self.detectable_drops: dict[str, float | None] = {}
        self._file = None if predictions is None else (predictions.suffix.lower(), predictions.read_bytes())
        self._predictions: pandas.DataFrame | None = None

    @property
    def predictions(self) -> "pandas.DataFrame":
        """The predictions as a DataFrame, which `evaluate(scores=...)` accepts. Requires pandas.

        Its columns are id, model, prediction, score, latency, error, target, metric, slice, repetition and response.
        Classifiers also fill positive_probability, and probabilities with a JSON object.
        """
        if self._file is None:
            raise FieldmarkError("predictions were not recorded; pass predictions=True to evaluate", "usage")
        if self._predictions is None:
            self._predictions = _frame(*self._file)
        return self._predictions


def _within_sites(rows: Iterable[Row], sites: dict[str, Any], metric: str | None) -> list[Row]:
    """Returns the rows with each model's mean within sites and its value at each site, best model first."""
    scores = {score["model"]: score for score in sites["scores"]}

    def extended(row: Row) -> Row:
        score = scores[row["model"]]
        mean = score["mean"] or {}
        values = zip(sites["sites"], score["sites"], strict=True)
        return {
            "model": row["model"],
            "within_sites": mean.get("value"),
            "within_lo": mean.get("lo"),
            "within_hi": mean.get("hi"),
            "within_metric": metric,
            **row,
            **{f"site:{site['name']}": value["value"] if value else None for site, value in values},
        }

    return sorted(map(extended, rows), key=lambda row: list(scores).index(row["model"]))


def _frame(suffix: str, content: bytes) -> "pandas.DataFrame":
    """Parses a predictions file. Strings stay strings: the ID "007" is not a number, and the label "NA" is not missing."""
    import pandas

    if suffix == ".parquet":
        frame = pandas.read_parquet(BytesIO(content))
    elif suffix == ".csv":
        frame = pandas.read_csv(BytesIO(content), dtype=str, keep_default_na=False, na_values=[""])
    else:
        frame = pandas.DataFrame([json.loads(line) for line in content.splitlines() if line.strip()])
    others = [name for name in frame.columns if name not in _COLUMNS]
    numbers = _NUMBERS | {name: "float64" for name in others if name in ("positive_probability", "sample_weight")}
    return frame.reindex(columns=[*_COLUMNS, *others]).astype(numbers)
