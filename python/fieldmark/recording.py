"""The ids, slices and persons under which `predict` has its rows recorded."""

import json
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import zip_longest
from numbers import Integral, Real
from pathlib import Path
from typing import Any, NoReturn
from uuid import uuid4

from fieldmark.program import FieldmarkError
from fieldmark.table import Row

_FIELDS = ("id", "slice", "person")


@dataclass(frozen=True)
class Caller:
    """One id and slice for a batch, or a pair for each row. `persons` has the person of each pair, if any were named."""

    pairs: list[tuple[str, str | None]]
    is_batch: bool
    persons: tuple[str | None, ...] = ()

    def options(self, folder: Path) -> list[str]:
        """Returns the options of `fieldmark infer`, and writes the file that they name to `folder`."""
        rows = [(*pair, person) for pair, person in zip_longest(self.pairs, self.persons)]
        if self.is_batch:
            return [f"--{name}={value}" for name, value in self.tags()[0].items()]
        (folder / "ids.json").write_text(json.dumps(rows), "utf-8")
        return [f"--row-ids={folder / 'ids.json'}"]

    def tags(self) -> list[Row]:
        """Returns each pair with its person, as fields of a request to a server."""
        rows = ((*pair, person) for pair, person in zip_longest(self.pairs, self.persons))
        return [{name: value for name, value in zip(_FIELDS, row, strict=True) if value is not None} for row in rows]

    def added_to(self, rows: list[Row]) -> list[Row]:
        """Returns the predictions with their ids, and with their row numbers if they are a batch of several."""
        if not self.is_batch:
            return [{"id": id, **row} for (id, _), row in zip(self.pairs, rows, strict=True)]
        return [{"id": self.pairs[0][0], **({"row": at} if len(rows) > 1 else {}), **row} for at, row in enumerate(rows)]


def identify(data: Any, id: Any, slice: Any, person: Any = None) -> tuple[Any, Caller | None]:
    """Returns the data without its id and person columns, and its ids, slices and persons. Missing ids are generated."""
    if id is None and slice is None and person is None:
        return data, None
    if hasattr(data, "to_pandas"):
        data = data.to_pandas()
    if hasattr(data, "columns") and isinstance(person, str):
        column = _column(data, person) or _not_a_column(data, "person", person)
        person, data = data[column], data.drop(columns=column)
    persons = tuple(_text(one) for one in person) if _is_sequence(person) else (_text(person),)
    data, caller = _ids_and_slices(data, [uuid4().hex for _ in persons] if id is None and len(persons) > 1 else id, slice)
    if len(set(persons)) == 1 and (caller.is_batch or len(persons) == 1):
        persons = persons[:1] * len(caller.pairs)
    if len(persons) != len(caller.pairs):
        raise FieldmarkError(f"there are {len(caller.pairs)} ids but {len(persons)} persons; pass one of each per row", "usage")
    return data, replace(caller, persons=persons)


def model_of(data: Any) -> str:
    """Returns the one name in a DataFrame's column "model"."""
    column = _column(data, "model") if hasattr(data, "columns") else None
    names = [] if column is None else list(set(data[column]))
    if len(names) != 1 or not isinstance(names[0], str):
        raise FieldmarkError("pass the model's name, as in log(data, 'fraud-model')", "usage")
    return names[0]


def _ids_and_slices(data: Any, id: Any, slice: Any) -> tuple[Any, Caller]:
    id, slice = (list(value) if _is_sequence(value) else value for value in (id, slice))
    is_frame = hasattr(data, "columns")
    if is_frame and isinstance(slice, str):
        slice = data[_column(data, slice) or _not_a_column(data, "slice", slice)]
    elif is_frame and isinstance(slice, list) and len(slice) == 1:
        slice = slice[0]
    if is_frame and isinstance(id, str):
        if column := _column(data, id):
            id, data = data[column], data.drop(columns=column)
        elif len(data) > 1:
            _not_a_column(data, "id", id)
        else:
            id = [id]
    elif is_frame and isinstance(id, list) and len(id) == 1 < len(data):
        id = id[0]
    if id is None and (_is_sequence(slice) or not isinstance(data, str | os.PathLike)):
        slice = list(slice) if _is_sequence(slice) else slice
        id = [uuid4().hex for _ in range(len(slice if _is_sequence(slice) else data))]
    if not _is_sequence(id):
        if _is_sequence(slice):
            raise FieldmarkError("a batch with one id has one slice; pass an id for each row", "usage")
        return data, Caller([(_text(id) or uuid4().hex, _text(slice))], is_batch=True)
    ids = [_text(one) or "" for one in id]
    slices = [_text(one) for one in slice] if _is_sequence(slice) else [_text(slice)] * len(ids)
    if len(slices) != len(ids):
        raise FieldmarkError(f"there are {len(ids)} ids but {len(slices)} slices", "usage")
    if "" in ids or len(set(ids)) < len(ids):
        raise FieldmarkError("every row needs its own id, but some are missing or repeated", "usage")
    return data, Caller(list(zip(ids, slices, strict=True)), is_batch=False)


def _column(frame: Any, name: str) -> str | None:
    """Finds a column as `feedback` does: by its exact name, or else ignoring case, spaces, `-` and `_`."""
    names = [column for column in frame.columns if isinstance(column, str)]
    plain = [re.sub("[ _-]", "", text).lower() for text in (name, *names)]
    return name if name in names else names[plain.index(plain[0], 1) - 1] if plain[0] in plain[1:] else None


def _not_a_column(frame: Any, argument: str, name: str) -> NoReturn:
    available = ", ".join(map(str, frame.columns))
    hint = f"to give all rows this {argument}, pass {argument}=[{name!r}]"
    raise FieldmarkError(f"column {name!r} not found (available: {available}); {hint}", "usage")


def _is_sequence(value: object) -> bool:
    return isinstance(value, Iterable) and not isinstance(value, str)


def _text(value: Any) -> str | None:
    """Returns a value as `feedback` reads it: a missing one is None, and 7.0 is "7"."""
    if isinstance(value, str | int):
        return str(value).strip() or None
    if isinstance(value, Real) and not isinstance(value, Integral):
        number = float(value)
        return None if number != number else str(int(number)) if number.is_integer() else str(value)
    return None if value is None or type(value).__name__ in ("NAType", "NaTType") else str(value).strip() or None
