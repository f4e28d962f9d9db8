"""Writes Python data to files that Fieldmark can read."""

import json
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from fieldmark.program import SCRATCH, FieldmarkError

# pyarrow is missing, or has no type for a column.
_UNWRITABLE = (ImportError, ValueError, TypeError, NotImplementedError)


@contextmanager
def scratch() -> Iterator[Path]:
    """Yields a temporary directory. Error messages refer to its files by stem: `data.csv` becomes "the data".

    Its prefix tells the reader (`is_data_frame`) that `NA` is a string in its tables, and not a missing value.
    """
    with TemporaryDirectory(prefix=f"{SCRATCH}frames_") as folder:
        yield Path(folder)


def table(data: Any, folder: Path, name: str = "data", *, is_temporary: bool = False) -> str:
    """Returns `data` if it is a path or name; otherwise writes the table to `folder` and returns the file's path.

    A table that `is_temporary` is written as Parquet if pyarrow is installed, which is many times faster. A dataset that the
    node keeps is not, because its version must not depend on the installed packages, nor its format on one record.
    """
    if isinstance(data, str | os.PathLike):
        return os.fspath(data)
    file = folder / f"{name}.csv"
    if hasattr(data, "write_csv"):
        data.write_csv(file)
    elif hasattr(data, "to_csv") and hasattr(data, "columns"):
        frame = _times_as_text(_lists_as_json(_index_as_columns(data)))
        if is_temporary and _is_plain(frame):
            with suppress(*_UNWRITABLE):
                return _parquet(frame, file.with_suffix(".parquet"))
        frame.to_csv(file, index=False)
    elif hasattr(data, "to_pandas"):
        frame = _from_arrow(data) if type(data).__module__.startswith("pyarrow") else data.to_pandas()
        return table(frame, folder, name, is_temporary=is_temporary)
    else:
        kinds = "a pandas or Polars DataFrame, an Arrow table, a file, or the name of a dataset"
        raise FieldmarkError(f"{name} must be {kinds}, not {type(data).__name__}", "usage")
    return str(file)


def _from_arrow(data: Any) -> Any:
    """Converts an Arrow table. By default, one null would turn every 1 of its column or index into 1.0."""
    frame = data.to_pandas(integer_object_nulls=True)
    names = [name for name in frame.index.names if name in data.column_names and name not in frame.columns]
    for at, name in enumerate(names):
        column = data.select([name]).to_pandas(integer_object_nulls=True, ignore_metadata=True)[name]
        frame.insert(at, name, column.array)
    return frame


def _index_as_columns(data: Any) -> Any:
    """An index with a name is a column; one without only counts rows, and twice where tables were put together."""
    frame = data.reset_index(drop=True)
    names = [name for name in data.index.names if name is not None and name not in data.columns]
    for at, name in enumerate(names):
        # `reset_index` would infer a type from all cells, and turn integers beside a missing one into floats.
        index = data.index
        if index.nlevels > 1 and (level := index.levels[index.names.index(name)]).dtype.kind in "iu":
            index = index.set_levels(level.astype(object), level=name)
        frame.insert(at, name, index.get_level_values(name))
    return frame


def _times_as_text(frame: Any) -> Any:
    """Writes each date and duration with the digits that it needs. pandas would let the finest in a column decide for all."""
    frame = frame.copy(deep=False)
    for at, (_, column) in enumerate(frame.items()):
        dtype = column.dtype.categories.dtype if column.dtype.name == "category" else column.dtype
        if dtype.kind in "Mm":
            text = column.astype(dtype).astype(str).str.replace(r"(?:\.0+|(?:000)+)([+-]\d\d:\d\d)?$", r"\1", regex=True)
            text = text.str.replace(r" \+?00:00:00$", "", regex=True)
            frame.isetitem(at, text.mask(column.isna()))
    return frame


def _is_plain(frame: Any) -> bool:
    """Whether `to_csv` writes its column names and categories as `str` does."""
    categories = [dtype.categories for dtype in frame.dtypes if dtype.name == "category"]
    has_words = all(own.inferred_type == "string" for own in categories)
    return has_words and not frame.empty and all(isinstance(name, str | int) for name in frame.columns)


def _parquet(frame: Any, file: Path) -> str:
    """Writes the cells that `to_csv` would, but numbers in binary. A note makes the reader apply the rules of CSV."""
    import pyarrow
    import pyarrow.parquet

    def cells(column: Any) -> Any:
        kind = column.dtype.name.lower()
        if kind == "float32":
            # 0.7 must not become 0.699999988.
            return pyarrow.array(column).cast(pyarrow.string()).cast(pyarrow.float64())
        if kind == "float64" or kind.removeprefix("u") in {"int8", "int16", "int32", "int64"}:
            return pyarrow.array(column)
        return pyarrow.array(column.astype(str).mask(column.isna()), pyarrow.large_string(), from_pandas=True)

    columns = [cells(column) for _, column in frame.items()]
    written = pyarrow.table(columns, names=[str(name) for name in frame.columns], metadata={"fieldmark.rules": "csv"})
    pyarrow.parquet.write_table(written, file, compression="none", use_dictionary=False, write_statistics=False)
    return str(file)


def _lists_as_json(frame: Any) -> Any:
    """Encodes the lists of tokens, tags, spans and passages, which pandas would write in Python's or NumPy's notation."""

    def encoded(cell: Any) -> Any:
        is_list = isinstance(cell, list | tuple) or getattr(cell, "ndim", 0) > 0
        return json.dumps(cell, ensure_ascii=False, default=lambda value: value.tolist()) if is_list else cell

    marks = {
        "tokens",
        "words",
        "spans",
        "entities",
        "positive",
        "positives",
        "pos",
        "positive_passages",
        "negative",
        "negatives",
    }
    if marks.isdisjoint(frame.columns):
        return frame
    frame = frame.copy(deep=False)
    for at, (_, column) in enumerate(frame.items()):
        if column.dtype == object:
            # `map` would infer a type from all cells.
            frame.isetitem(at, type(column)([encoded(cell) for cell in column], column.index, dtype=object))
    return frame


def tables(data: Any, folder: Path, name: str) -> list[str]:
    """Like `table`, for one table or file or an iterable of them."""
    if isinstance(data, str | os.PathLike) or hasattr(data, "columns") or not isinstance(data, Iterable):
        return [table(data, folder, name)]
    return [table(one, folder, f"{name}_{at}") for at, one in enumerate(data)]


def specification(spec: Any, folder: Path) -> str:
    """Returns `spec` if it is a path; otherwise writes the mapping to a TOML file in `folder` and returns its path."""
    if isinstance(spec, str | os.PathLike):
        return os.fspath(spec)
    file = folder / "specification.toml"
    file.write_text("\n".join(_toml_pairs(spec)) + "\n", "utf-8")
    return str(file)


def _toml_pairs(mapping: Mapping[str, Any]) -> list[str]:
    return [f"{_toml(key)} = {_toml(value)}" for key, value in mapping.items() if value is not None]


def _toml(value: Any) -> str:
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, Mapping):
        return "{" + ", ".join(_toml_pairs(value)) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_toml, value)) + "]"
    if isinstance(value, str | os.PathLike):
        # TOML has the escapes of JSON, but no surrogate pairs and no literal DEL.
        return json.dumps(os.fspath(value), ensure_ascii=False).replace("\x7f", "\\u007f")
    if isinstance(value, int | float):
        return str(value).lower()
    raise FieldmarkError(f"a specification holds strings, numbers, lists and dicts, not {type(value).__name__}", "usage")


def request(data: Any, folder: Path) -> str:
    """Returns the path of a model input file: `data` itself if it is a path, or a new file in `folder`."""
    if isinstance(data, str | os.PathLike):
        return os.fspath(data)
    if hasattr(data, "columns"):
        frame = data.to_pandas() if hasattr(data, "to_pandas") else data
        flags = [name for name in frame if frame[name].dtype.kind == "b"]
        frame = frame.astype(dict.fromkeys(flags, "int8")) if flags else frame
        # A gap between numbers is one that the model gets, and not a fault of the file.
        numbers = {name: "nan" for name in frame if frame[name].dtype.kind in "biuf" and frame[name].hasnans}
        frame = frame.astype(dict.fromkeys(numbers, object)).fillna(numbers) if numbers else frame
        frame.to_csv(folder / "data.csv", index=False)
        return str(folder / "data.csv")
    import numpy

    rows = numpy.asarray(data)
    if rows.dtype.kind in "OUT":
        lines = [json.dumps({"text": text}) for text in rows.ravel().tolist()]
        (folder / "data.jsonl").write_text("\n".join(lines), "utf-8")
        return str(folder / "data.jsonl")
    if rows.ndim == 2 and (rows != rows).any():
        # Files of arrays have no gaps.
        import pandas

        return request(pandas.DataFrame(rows).add_prefix("x"), folder)
    numpy.save(folder / "data.npy", numpy.ascontiguousarray(rows))
    return str(folder / "data.npy")
