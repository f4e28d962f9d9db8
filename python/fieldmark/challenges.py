"""Creating challenges and training campaigns. `Joining` contributes to them."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, TypeAlias

from fieldmark import exporting
from fieldmark.connection import Connection, Data, Names, StrPath, option, options, until, warned
from fieldmark.series import series_table
from fieldmark.table import Row, Table

Specification: TypeAlias = StrPath | Mapping[str, Any]


class Challenges(Connection):
    """The methods of `Node` that wrap `fieldmark challenge` and `campaign`."""

    def new_challenge(
        self,
        name: str,
        models: Names,
        *,
        metric: str | None = None,
        positive: object = None,
        threshold: float | None = None,
        classes: Iterable[object] = (),
        target_range: tuple[float, float] | None = None,
        public_rows: "Data | None" = None,
        committee: Names = (),
        open: bool = False,
        out: StrPath | None = None,
    ) -> Path:
        """Writes a challenge file with a data contract drafted from the models, and returns its path, by default NAME.toml.

        The arguments are the options of `fieldmark challenge new`. Review the file, then pass it to `create_challenge`.
        """
        words = options(models=models, metric=metric, threshold=threshold, classes=classes, committee=committee, open=open)
        words += option("positive", positive)
        words += option("target-range", None if target_range is None else "..".join(map(str, target_range)))
        with exporting.scratch() as folder:
            rows = None if public_rows is None else exporting.table(public_rows, folder, "public_rows")
            return Path(warned(self._ask("challenge", "new", *words, *options(public_rows=rows, out=out), "--", name))["file"])

    def plan_challenge(
        self,
        spec: Specification,
        *,
        sites: StrPath | Iterable[int] | None = None,
        epsilon: float | Iterable[float] = (),
        gap: float | None = None,
        score: float | None = None,
    ) -> Row:
        """Estimates the precision of a challenge's scores, and returns the JSON of `fieldmark challenge plan`.

        `spec` is as in `create_challenge`. `sites` is a file of expected sites, or their numbers of records. `epsilon` lists
        values to compare. `gap` and `score` are the assumed gap between adjacent ranks and the typical score.
        """
        stated = ",".join(map(str, sites)) if isinstance(sites, Iterable) and not isinstance(sites, str) else sites
        words = options(sites=stated, epsilon=epsilon, gap=gap, score=score)
        with exporting.scratch() as folder:
            return dict(self._ask("challenge", "plan", *words, "--", exporting.specification(spec, folder)))

    def create_challenge(self, spec: Specification) -> Row:
        """Signs and opens a challenge, and returns its ID as `challenge`, and its `plan`.

        `spec` is a challenge file, or a dict with the same keys. Paths in a dict must be absolute.
        """
        with exporting.scratch() as folder:
            return warned(self._ask("challenge", "create", "--", exporting.specification(spec, folder)))

    def list_challenges(self, *, include_unvetted: bool = False) -> Table:
        """Returns the challenges that this node knows, each with the state of its latest window."""
        return series_table(self._ask("challenge", "list", *options(include_unvetted=include_unvetted))["series"])

    def own_scores(self, challenge: str, *, latest: bool = True) -> Table:
        """Returns your exact scores beside the other contributors', for each model overall and by slice and condition.

        `challenge` is a challenge or feedback series that counted your report. With `latest=False`, it names one window.
        """
        found = self._ask("leaderboard", "--own", *options(latest=latest), "--", challenge)
        warned({"warnings": [warning["message"] for warning in found["warnings"]]})
        for row in found["scores"]:
            for side in ("own", "others"):
                score = row.pop(side) or {}
                row.update({side: score.get("value"), f"{side}_lo": score.get("lo"), f"{side}_hi": score.get("hi")})
        first = ("model", "condition", "metric", "own", "others", "is_worse", "is_shared_weakness")
        return Table(found["scores"], columns=first)

    def stop_challenge(self, challenge: str, reason: str) -> None:
        """Stops one of your challenges with a public reason, and aborts its unfinished windows."""
        self._ask("challenge", "stop", f"--reason={reason}", "--", challenge)

    def leave_challenge(self, challenge: str) -> None:
        """Withdraws your consent, and stops the reports that have not been sent."""
        self._ask("challenge", "leave", "--", challenge)

    def plan_campaign(
        self,
        data: Data,
        model: StrPath | None = None,
        *,
        companies: int,
        records: int,
        epsilon: float | Iterable[float] = (),
        label: str | None = None,
        text: str | None = None,
        positive: object = None,
        person: str | None = None,
        weight: str | None = None,
        out: StrPath | None = None,
    ) -> Row:
        """Forecasts a training campaign for each `epsilon`, and returns the JSON of `fieldmark campaign plan`.

        `data` holds public rows that resemble the companies' data, and `model` is the backbone, or None for a table. `records`
        is the number of records of each company. `out` writes a campaign file for `create_campaign`.
        """
        words = options(companies=companies, records=records, epsilon=epsilon, label=label, text=text, out=out)
        words += options(person=person, weight=weight)
        with exporting.scratch() as folder:
            words += option("positive", positive) + option("dataset", exporting.table(data, folder))
            return warned(self._ask("campaign", "plan", *words, *([] if model is None else ["--", model])))

    def create_campaign(
        self, spec: Specification, *, confirm_redistribution: bool = False, allow_private_data: bool = False
    ) -> Row:
        """Signs and opens a training campaign. `spec` is as in `create_challenge`, and the other arguments as in `publish`."""
        words = options(confirm_redistribution=confirm_redistribution, allow_private_data=allow_private_data)
        with exporting.scratch() as folder:
            return warned(self._ask("campaign", "create", *words, "--", exporting.specification(spec, folder)))

    def improve(
        self,
        model: str,
        *,
        epsilon: float | None = None,
        companies: int | None = None,
        records: int | None = None,
        name: str | None = None,
        committee: Names = (),
        eligible: Names = (),
        endorsed_by: Names = (),
        open: bool = False,
        dry_run: bool = False,
    ) -> Row:
        """Opens a campaign that trains the next version of your published model, and returns its `name` and its `forecast`.

        The arguments are the options of `fieldmark campaign create --improve`, and default to the terms of the model's series.
        `dry_run` signs nothing, and returns only the forecast. Your node opens each round and signs the version, so it must
        keep running: in a script, call `show_campaign` with `wait`.
        """
        words = options(improve=model, epsilon=epsilon, companies=companies, records=records, name=name)
        words += options(committee=committee, eligible=eligible, endorsed_by=endorsed_by, open=open, dry_run=dry_run)
        return warned(self._ask("campaign", "create", *words))

    def show_campaign(self, campaign: str, *, wait: float | None = None) -> Row:
        """Returns the JSON of `fieldmark campaign show`, waiting up to `wait` seconds until it is finished or stopped.

        After `improve`, `selection` compares the candidate with its parent on held-out records, and `result` is the new
        version, or None if the selection kept nothing. A company that took part also gets its private `own_gain`.
        """

        def show() -> Row | None:
            shown: Row = self._ask("campaign", "show", "--", campaign)
            return shown if wait is None or shown["stage"] in ("finished", "stopped") else None

        return until(f"the end of {campaign}", wait or 0, show)

    def verify_campaign(self, campaign: str) -> Row:
        """Recomputes a campaign's result from its base and its released rounds, and raises an error if the release differs."""
        return dict(self._ask("campaign", "verify", "--", campaign))
