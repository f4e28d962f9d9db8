"""The result of `evaluate`: one row per model, and optionally the prediction for every record."""

import json
from collections.abc import Iterable
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING

from fieldmark.program import FieldmarkError
from fieldmark.table import Row, Table

if TYPE_CHECKING:
    import pandas

_COLUMNS = ("id", "model", "prediction", "score", "latency", "error", "target", "metric", "slice", "repetition", "response")
_NUMBERS = {"score": "float64", "latency": "float64", "repetition": "Int64"}


class Evaluation(Table):
    """A table with one row per model. `predictions` has one row per record and model, if they were requested."""

    def __init__(self, rows: Iterable[Row], predictions: Path | None = None) -> None:
        """Creates the table and reads the file `predictions`, which may be deleted afterwards."""
        super().__init__(rows)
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
    numbers = _NUMBERS | {name: "float64" for name in others if name == "positive_probability"}
    return frame.reindex(columns=[*_COLUMNS, *others]).astype(numbers)
