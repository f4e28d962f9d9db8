"""Private datasets and their privacy budgets."""

import os
from collections.abc import Mapping

from fieldmark import exporting
from fieldmark.connection import Connection, Data, LabelMap, Names, mappings, option, options, warned
from fieldmark.program import FieldmarkError
from fieldmark.table import Row, Table, selected

NO_SNAPSHOT = "the node keeps no copy of this kind of data; save it to a file, and pass the path"


class Datasets(Connection):
    """The methods of `Node` that wrap `fieldmark data` and `budget`."""

    def add_dataset(
        self,
        data: Data,
        name: str,
        *,
        epsilon: float | None = None,
        delta: float | None = None,
        source: str | None = None,
        new_budget: bool = False,
        distinct_records: bool = False,
        for_challenge: str | None = None,
        label: str | None = None,
        id: str | None = None,
        text: str | None = None,
        target: str | None = None,
        attributes: Names = (),
        fill: float | str | None = None,
        range: tuple[float, float] | None = None,
        slices: Mapping[str, str] | None = None,
        person: str | None = None,
        weight: str | None = None,
        population: str | None = None,
        no_population: bool = False,
        distinct_persons: bool = False,
        label_map: LabelMap | None = None,
        columns: Mapping[str, str] | None = None,
    ) -> Row:
        """Registers a DataFrame, an Arrow table or a file as a private dataset, which `join` then takes by `name`.

        It needs a column "id", or the one that `id` names. The node keeps a copy of a table, and uploads nothing. To update it,
        repeat the call. With `new_budget`, the records whose id (without ids: whose values) no earlier version had get their
        own budget, and the others are left out. If neither shows that, `distinct_records` states that no other record had an
        earlier budget.

        `epsilon` (default 4) and `delta` are the lifetime privacy budget of new records, and `source` names a data source
        whose budget they share. `for_challenge` reads the data under the contract of that challenge or campaign. The
        arguments about persons and weights are as in `join`, and the others as in `evaluate`.
        """
        words = [
            *options(name=name, budget=epsilon, delta=delta, source=source),
            *options(new_budget=new_budget, distinct_records=distinct_records),
            *option("for", for_challenge),
            *options(label=label, id=id, text=text, target=target, attributes=attributes, fill=fill, weight=weight),
            *option("range", None if range is None else "..".join(map(str, range))),
            *options(slice=[f"{slice}={rule}" for slice, rule in (slices or {}).items()]),
            *options(person=person, population=population, no_population=no_population, distinct_persons=distinct_persons),
            *mappings(label_map, columns),
        ]
        with exporting.scratch() as folder:
            added: Row = self._ask("data", "add", *words, "--", exporting.table(data, folder))
        warned({"warnings": dict.fromkeys([*added.get("warnings", []), *added["profile"].get("warnings", [])])})
        if not isinstance(data, str | os.PathLike) and not added["dataset"].get("snapshot"):
            self.remove_dataset(name)
            raise FieldmarkError(NO_SNAPSHOT, "usage")
        return added

    def list_datasets(self) -> Table:
        """Returns the registered datasets."""
        return selected(self._ask("data", "list")["datasets"], "name", "source", "kind", "records", "slices", "labels")

    def remove_dataset(self, name: str) -> None:
        """Unregisters a dataset and erases the node's copy. Its privacy spending remains."""
        self._ask("data", "remove", "--", name)

    def budgets(self) -> Table:
        """Returns the privacy budget of each data source. The organisation's, if there is one, has the `source` None.

        `epsilon_spent` and `fraction_used` include the charges of reports whose results are not public yet.
        """
        return _budgets(self._ask("budget"))

    def limit_budget(self, epsilon: float, delta: float, *, allow_raise: bool = False) -> Table:
        """Sets a budget for all data sources together, and returns `budgets`. Raising it gives up the previous guarantee."""
        return _budgets(self._ask("budget", "limit", *options(epsilon=epsilon, delta=delta), *["--raise"] * allow_raise))


def _budgets(found: Row) -> Table:
    def row(budget: Row) -> Row:
        spent = budget["epsilon_composed"]
        return {**budget, "source": budget["source"] or None, "epsilon_spent": spent, "fraction_used": budget["part_used"]}

    budgets = filter(None, [*found["budgets"], found.get("organisation")])
    return selected(map(row, budgets), "source", "datasets", "epsilon_spent", "epsilon_limit", "delta", "fraction_used")
