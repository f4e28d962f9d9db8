"""Adapts a published model to your own rows, on this machine."""

import os
from collections.abc import Mapping
from pathlib import Path

from fieldmark import exporting
from fieldmark.connection import Connection, Data, LabelMap, Names, StrPath, mappings, option, options
from fieldmark.program import FieldmarkError, Isolation, ask, sandboxed
from fieldmark.table import Row, Table


class Refit(Table):
    """A table with one row per compared model: `parent`, a campaign's `version`, `refitted` and your `own`.

    `score`, `lo` and `hi` are the held-out value of `metric` and its 95% confidence interval; other metrics follow.
    `package` is the directory of the refitted model, `recommended` names the row to use, and `conclusion` says why.
    `differences` has the paired comparisons.
    """

    def __init__(self, result: Row) -> None:
        """Creates the table from the JSON of `fieldmark refit`."""
        self.package = Path(result["package"])
        self.recommended: str = result["recommended"]
        self.conclusion: str = result["conclusion"]
        self.differences = Table(result["differences"])
        self.warnings: list[str] = result["warnings"]
        super().__init__(
            {
                "model": name,
                "metric": result["metric"],
                "score": score["value"],
                "lo": score["low"],
                "hi": score["high"],
                **{metric: (scores[name] or {}).get("value") for metric, scores in result["metrics"].items()},
            }
            for name in ("parent", "version", "refitted", "own")
            if (score := result["scores"].get(name))
        )


class Refitting(Connection):
    """The method of `Node` that wraps `fieldmark refit`."""

    def refit(
        self,
        data: Data,
        model: StrPath,
        *,
        against: StrPath | None = None,
        score_on: "Data | None" = None,
        out: StrPath | None = None,
        label: str | None = None,
        id: str | None = None,
        person: str | None = None,
        text: str | None = None,
        attributes: Names = (),
        fill: float | str | None = None,
        range: tuple[float, float] | None = None,
        weight: str | None = None,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
        isolation: Isolation | None = None,
    ) -> Refit:
        """Refits a model on labelled rows, and writes it as a package. No privacy budget is spent.

        `data` is a DataFrame, a file, a registered dataset or "feedback:MODEL". `model` is a release, a path or an `hf:` name.
        `against` is a model that you already have, and `score_on` is data to score on instead of a held-out fifth of `data`.
        `out` is the new directory, by default NAME-refitted. The other arguments are those of `evaluate`.

        The refitted model can reveal your rows, so `publish` refuses it. Serve `result.package` instead.
        """
        words = [
            *options(out=out, label=label, id=id, person=person, text=text, attributes=attributes, fill=fill, weight=weight),
            *option("against", None if against is None else _model(against)),
            *option("range", None if range is None else "..".join(map(str, range))),
            *mappings(label_map, columns),
        ]
        with sandboxed(isolation), exporting.scratch() as folder:
            words += option("dataset", exporting.table(data, folder, is_temporary=True))
            if score_on is not None:
                words += option("score-on", exporting.table(score_on, folder, "score_on", is_temporary=True))
            command = ["refit", *words, "--", _model(model)]
            try:
                return Refit(ask([*self._home, *command]))
            except FieldmarkError as missing:
                # Only a node can download a release.
                are_paths = all(_model(one).startswith((".", "/", "hf:")) for one in (model, against) if one is not None)
                if are_paths or missing.code not in ("not-found", "no-node"):
                    raise
            return Refit(self._ask(*command))


def _model(model: object) -> str:
    """Returns a model as the command line names it. A `Path` is never taken for a release."""
    if not isinstance(model, str | os.PathLike):
        raise FieldmarkError('pass a name or a path; save an estimator first, with joblib.dump(model, "model.joblib")', "usage")
    return model if isinstance(model, str) else os.path.abspath(model)
