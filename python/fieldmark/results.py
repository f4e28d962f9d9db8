"""A model's results and findings as tables, and their export."""

import sys
from collections.abc import Iterable

from fieldmark import exporting
from fieldmark.connection import Connection, Names, StrPath, options, until
from fieldmark.table import Row, Table, selected

_FINDING = ("model", "family", "condition", "share", "is_share_minimum", "metric", "value", "lo", "hi", "overall")
_DIRECTION = ("direction", "positive")
_VERDICT = ("model", "parent", "condition", "verdict", "metric", "change", "lo", "hi")


class Results(Connection):
    """The methods of `Node` that read and export field results."""

    def results(self, model: str, *, wait: float | None = None, include_unvetted: bool = False) -> Table:
        """Returns a release's result on each trusted leaderboard, waiting up to `wait` seconds for the first.

        `lo` and `hi` bound the 95% confidence interval of `score`. `findings` counts the rows of `findings(model)`, and
        `detectable_drop` would be found about 80% of the time under a tested condition with a tenth of the records. Both are
        None if a leaderboard measures no conditions. `untested_columns` names inputs whose values were not tested. `warning`
        gives reasons to doubt the result. On a public network, results that anyone could have stuffed appear only
        with `include_unvetted`.

        A result whose score is hidden ends the wait, with a note.
        """
        rows = map(_result, self._shown(model, wait, include_unvetted)["results"])
        columns = (
            "leaderboard",
            "rank",
            "metric",
            "score",
            "lo",
            "hi",
            "contributors",
            "findings",
            "detectable_drop",
            "warning",
            "untested_columns",
        )
        return selected(rows, *columns)

    def findings(self, model: str, *, wait: float | None = None) -> Table:
        """Returns the conditions under which a release scores significantly worse, waiting up to `wait` seconds for a result.

        `share` is a condition's fraction of the labelled records, or a lower bound of it if `is_share_minimum`. `value` is the
        score under the condition, `lo` and `hi` bound its 95% confidence interval, and `overall` is the score on all records.
        On each `leaderboard`, the finding that costs the most score comes first. `warning` gives reasons to doubt it.
        A regressor's scores are capped mean absolute errors, which can be lower than those of `evaluate`.
        `direction` is None unless it is significant: "too-high", "too-low", or "missed-positives" or "false-alarms"
        of the class `positive`.

        An empty table does not show that the model has no weakness; `results` states what could have been found.
        """
        shown = self._shown(model, wait)
        if not any("findings" in result for result in shown["results"]):
            print(f"note: {model} has no result that measures conditions", file=sys.stderr, flush=True)
        name = f"{shown['name']}@{shown['version']}"
        rows = ({**_result(result), **finding} for result in shown["results"] for finding in finding_table([(name, result)]))
        return selected(rows, *_FINDING, "leaderboard", "warning", *_DIRECTION)

    def verdicts(self, model: str, *, wait: float | None = None) -> Table:
        """Returns what became of the findings of a release's parent, waiting up to `wait` seconds for a result.

        `verdict` is "fixed", "improved", "remaining", "new", "worse" or "undecided".
        `change` is the release's `metric` minus its parent's
        on the same records, and `lo` and `hi` bound it with simultaneous 95% confidence; they are None with too few records.
        """
        shown = self._shown(model, wait)
        name = f"{shown['name']}@{shown['version']}"
        rows = ({**_result(result), **verdict} for result in shown["results"] for verdict in verdict_table([(name, result)]))
        return selected(rows, *_VERDICT, "leaderboard", "warning")

    def model_index(self, challenge: str, proof_url: str, *, model: str | None = None, latest: bool = False) -> str:
        """Returns a result as YAML for the metadata of a Hugging Face model card.

        `proof_url` is the address at which you publish the file from `proof`. `model` is required if the leaderboard has
        several, and `latest` is as in `leaderboard`.
        """
        with exporting.scratch() as folder:
            file = folder / "index.yaml"
            words = options(format="model-index", proof_url=proof_url, model=model, latest=latest, out=file)
            self._ask("leaderboard", *words, "--", challenge)
            return file.read_text("utf-8")

    def site(self, directory: StrPath, *, challenges: Names = (), base_url: str | None = None) -> None:
        """Writes leaderboards and their proofs as a static website: those of `challenges`, or all that you operate."""
        self._ask("site", *options(challenge=challenges, base_url=base_url), "--", directory)

    def _shown(self, model: str, wait: float | None, include_unvetted: bool = False) -> Row:
        def show() -> Row | None:
            shown: Row = self._ask("show", *options(include_unvetted=include_unvetted), "--", model)
            if "unscored" in shown:
                note = f"note: {shown['unscored']['name']} has too few records or biased labels for a score of {model}"
                print(note, file=sys.stderr, flush=True)
            return shown if wait is None or shown["results"] or "unscored" in shown else None

        return until(f"a result of {model}", wait or 0, show)


def finding_table(results: Iterable[tuple[str, Row]]) -> Table:
    """Returns the findings in pairs of a model's name and its result."""
    rows = (
        {"model": model, "is_share_minimum": False, **finding}
        for model, result in results
        for finding in result.get("findings", [])
    )
    return selected(rows, *_FINDING, *_DIRECTION)


def condition_table(results: Iterable[tuple[str, Row]]) -> Table:
    """Returns the score under every condition in pairs of a model's name and its result."""
    rows = (
        {"model": model, "is_share_minimum": False, **result["tested"], **score}
        for model, result in results
        for score in result.get("tested", {}).get("scores", [])
    )
    return selected(rows, *_FINDING)


def verdict_table(results: Iterable[tuple[str, Row]]) -> Table:
    """Returns the verdicts against the parent in pairs of a model's name and its result."""
    rows = []
    for model, result in results:
        for condition in result.get("verdicts", {}).get("conditions", []):
            change = condition["change"] or {}
            rows.append({"model": model, **result["verdicts"], **condition, **change, "change": change.get("value")})
    return selected(rows, *_VERDICT)


def _result(result: Row) -> Row:
    evidence = result["evidence"]
    board, score = evidence["leaderboard"], evidence["score"]
    return {
        "leaderboard": board["name"],
        "rank": evidence["rank"],
        "metric": board["metric"],
        "score": score["value"],
        "lo": score["lo"],
        "hi": score["hi"],
        "contributors": board["contributors"],
        "findings": len(result["findings"]) if "findings" in result else None,
        "detectable_drop": result.get("detectable_drop"),
        "warning": " ".join(board.get("doubts", [])) or None,
        "untested_columns": result.get("tested", {}).get("untested_columns"),
    }
