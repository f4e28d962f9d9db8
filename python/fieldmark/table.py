"""A result table that displays well in terminals and notebooks, and converts to a DataFrame."""

from collections.abc import Iterable, Iterator, Sequence
from html import escape
from numbers import Integral
from typing import TYPE_CHECKING, Any, overload

if TYPE_CHECKING:
    import pandas

Row = dict[str, Any]


class Table(Sequence[Row]):
    """A sequence of rows, each a dict keyed by column name. Other methods, such as `sort_values`, are delegated to pandas.

    >>> models = Table([{"model": "digits-cnn", "score": 0.75}, {"model": "digits-mlp", "score": 0.8375}])
    >>> models
    model       score
    digits-cnn  0.7500
    digits-mlp  0.8375
    >>> models[1]["score"]
    0.8375
    >>> models["score"].tolist()
    [0.75, 0.8375]
    >>> models.sort_values("score", ascending=False).model.tolist()
    ['digits-mlp', 'digits-cnn']
    """

    def __init__(self, rows: Iterable[Row], index: Any = None, columns: Iterable[str] = ()) -> None:
        """Creates a table with `columns` and the rows' other keys, in order of appearance. `index` is the DataFrame's index."""
        self._rows = list(rows)
        self._index = index
        self.columns = list(dict.fromkeys([*columns, *(name for row in self._rows for name in row)]))

    def to_pandas(self) -> "pandas.DataFrame":
        """Returns the rows as a DataFrame.

        >>> Table([{"model": "digits-cnn", "score": 0.75}]).to_pandas().shape
        (1, 2)
        """
        import pandas

        return pandas.DataFrame(self._rows, columns=self.columns, index=self._index)

    @overload
    def __getitem__(self, at: int) -> Row: ...
    @overload
    def __getitem__(self, at: slice) -> "Table": ...
    @overload
    def __getitem__(self, at: str) -> "pandas.Series[Any]": ...
    @overload
    def __getitem__(self, at: Any) -> Any: ...
    def __getitem__(self, at: Any) -> Any:
        """Returns a row for an integer and a table for a slice. Other keys, such as column names, index the DataFrame."""
        if isinstance(at, slice):
            return Table(self._rows[at], None if self._index is None else self._index[at])
        return self._rows[int(at)] if isinstance(at, Integral) else self.to_pandas()[at]

    def __getattr__(self, name: str) -> Any:
        """Delegates unknown attributes to the DataFrame."""
        if name.startswith("_"):
            raise AttributeError(f"'Table' object has no attribute {name!r}")
        return getattr(self.to_pandas(), name)

    def __len__(self) -> int:
        """Returns the number of rows."""
        return len(self._rows)

    def __iter__(self) -> Iterator[Row]:
        """Iterates over the rows in order."""
        return iter(self._rows)

    def _layout(self) -> tuple[list[list[str]], list[str]]:
        """Returns the header with the cells, and the footnotes. A warning is too long for a cell, so it becomes a footnote."""
        warnings = dict.fromkeys(row["warning"] for row in self._rows if isinstance(row.get("warning"), str))
        marks = {warning: f"[{number}]" for number, warning in enumerate(warnings, 1)}
        rows = ({**row, "warning": marks.get(str(row.get("warning")), row.get("warning"))} for row in self._rows)
        cells = [[_shown(row.get(name)) for name in self.columns] for row in rows]
        return [self.columns, *cells], [f"{mark} {warning}" for warning, mark in marks.items()]

    def __repr__(self) -> str:
        """Formats the table as text."""
        lines, footnotes = self._layout()
        widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
        rows = ["  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip() for line in lines]
        return "\n".join(rows + footnotes)

    def _repr_html_(self) -> str:
        (header, *cells), footnotes = self._layout()
        head = "".join(f"<th>{escape(name)}</th>" for name in header)
        rows = ["".join(f"<td>{escape(cell)}</td>" for cell in row) for row in cells]
        body = "".join(f"<tr>{row}</tr>" for row in rows)
        below = "".join(f"<p>{escape(footnote)}</p>" for footnote in footnotes)
        return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>{below}"


class Scores(Table):
    """A table of models' scores, with what they mean.

    `conclusion` has the `metric`, the `winner` if there is one, `statements`, ranks and simultaneous `differences`. `warnings`
    lists the reasons to doubt the scores, each with a stable `code`, a `severity`, a `label` and a `message`. If there are any,
    the column `warning` has their messages, so that they stay with the scores in a DataFrame.
    """

    def __init__(self, rows: Iterable[Row], conclusion: Row) -> None:
        """Creates the table from its rows and the `conclusion` in a command's JSON."""
        self.conclusion = conclusion
        self.warnings: list[Row] = conclusion.get("warnings", [])
        messages = " ".join(warning["message"] for warning in self.warnings)
        super().__init__({**row, "warning": messages} if messages else row for row in rows)

    def __repr__(self) -> str:
        """Formats the table as text, below each class's recall if one is rare."""
        return "\n".join([*self.conclusion.get("headlines", []), super().__repr__()])

    def _repr_html_(self) -> str:
        return "".join(f"<p>{escape(line)}</p>" for line in self.conclusion.get("headlines", [])) + super()._repr_html_()


def selected(rows: Iterable[Row], *columns: str) -> Table:
    """Returns a table with exactly these columns, even if it has no rows. Absent values are None."""
    return Table(({name: row.get(name) for name in columns} for row in rows), columns=columns)


def _shown(value: object) -> str:
    if value is None:
        return "–"
    if isinstance(value, float):
        return f"{value:.2g}" if 0 < abs(value) < 1e-4 else f"{value:.4f}"
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)
