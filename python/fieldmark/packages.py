"""Builds package directories from Python models."""

import copy
import json
import os
import re
import sys
from pathlib import Path
from typing import Any

from fieldmark import exporting
from fieldmark.estimators import as_fitted, in_onnx
from fieldmark.program import FieldmarkError, ask

# Rows of a sample on which an estimator is compared with what was made of it.
_COMPARED_MAX = 1000
# The part of them that may differ, because numbers are rounded otherwise.
_DIFFERENT_MAX = 0.01
# A difference that no score shows.
_ROUNDED_MAX = 1e-4
# Columns that a table for a given model may have beside its features.
_NO_FEATURES = ("record_id", "id", "label", "target", "class", "y", "slice", "group")


def package(model: Any, sample: Any, name: str, scratch: Path) -> Path:
    """Builds a package directory from a model."""
    if hasattr(sample, "to_pandas"):
        sample = sample.to_pandas()
    torch = sys.modules.get("torch")
    if isinstance(model, str | os.PathLike):
        return _given(Path(model), sample, scratch / name)
    if torch is not None and isinstance(model, torch.nn.Module):
        if sample is None:
            raise FieldmarkError("a PyTorch module requires sample=: a tensor or rows of example input")
        # A copy is traced, so that the caller's module stays in training if it was, and on its device.
        rows = sample.detach().cpu() if isinstance(sample, torch.Tensor) else torch.as_tensor(_numbers(sample))
        torch.jit.trace(copy.deepcopy(model).cpu().eval(), rows[:1]).save(str(scratch / "model.pt"))
        return _started(scratch / "model.pt", sample, scratch / name)
    if not hasattr(model, "SerializeToString"):
        return _estimator(model, sample, name, scratch)
    (scratch / "model.onnx").write_bytes(model.SerializeToString())
    return _given(scratch / "model.onnx", sample, scratch / name)


def is_named(model: object) -> bool:
    """Returns whether `model` is a name on the Hugging Face Hub or in the Ollama store."""
    return isinstance(model, str) and model.startswith(("hf:", "ollama:"))


def imported(model: str, name: str | None, scratch: Path, *, version: str, license: str) -> Path:
    """Builds a package directory from an `hf:` or `ollama:` name, keeping the model's own card."""
    stated = [] if license == "unstated" else [f"--license={license}"]
    folder = scratch / (name or model.partition(":")[2].partition("@")[0].rpartition("/")[2].replace(":", "-") or "model")
    ask(["import", "--from", model, *stated, "--", folder])
    _set_version(folder, version)
    return folder


def describe(folder: Path, card: str, *, version: str, license: str) -> None:
    """Writes the version and the model card to a package directory."""
    _set_version(folder, version)
    if not card.startswith("---"):
        header = f"license: other\nlicense_name: {json.dumps(license)}"
        card = f"---\n{header}\n---\n\n# {folder.name}\n\n{card}\n"
    (folder / "README.md").write_text(card, "utf-8")


def _set_version(folder: Path, version: str) -> None:
    manifest = folder / "fieldmark.toml"
    text = manifest.read_text("utf-8")
    manifest.write_text(re.sub('(?m)^version = "1.0.0"$', f"version = {json.dumps(version)}", text, count=1), "utf-8")


def _given(file: Path, sample: Any, folder: Path) -> Path:
    """Like `_started`, for a model file that does not declare which columns of the sample it uses."""
    try:
        return _started(file, sample, folder)
    except FieldmarkError:
        features = [name for name in getattr(sample, "columns", []) if str(name).lower() not in _NO_FEATURES]
        if len(features) == len(getattr(sample, "columns", [])):
            raise
        return _started(file, sample[features], folder)


def _started(file: Path, sample: Any, folder: Path) -> Path:
    """Builds a package from a model file, using the DataFrame's column names and its first row as the sample input."""
    stated = []
    if hasattr(sample, "columns"):
        columns = folder.parent / "columns.json"
        columns.write_text(json.dumps([_column(sample, name) for name in sample.columns]), "utf-8")
        stated = [f"--columns-of={columns}"]
    ask(["import", "--from", file, *stated, "--", folder])
    example = folder / "sample.json"
    inputs = json.loads(example.read_text("utf-8")) if example.exists() else {}
    rows = _numbers(sample) if sample is not None and len(inputs) == 1 else None
    if rows is not None and rows.dtype.kind in "biuf":
        whole = (row.tolist() for row in rows if (row == row).all())
        if (first := next(whole, None)) is not None:
            example.write_text(json.dumps(dict.fromkeys(inputs, [first])), "utf-8")
    return folder


def _column(frame: Any, name: Any) -> dict[str, Any]:
    categories = getattr(frame[name].dtype, "categories", [])
    return {"name": str(name), "categories": [str(category) for category in categories]}


def _numbers(sample: Any) -> Any:
    """Returns the rows as an array, with categories encoded as numbers."""
    import numpy

    if hasattr(sample, "columns"):
        codes = {name: sample[name].cat.codes for name in sample if hasattr(sample[name].dtype, "categories")}
        sample = sample.assign(**codes) if codes else sample
        if all(dtype.kind in "biuf" for dtype in sample.dtypes):
            return sample.to_numpy("float32", na_value=numpy.nan)
    rows = numpy.asarray(sample)
    return rows.astype("float32") if rows.dtype == "float64" else rows


def _estimator(model: Any, sample: Any, name: str, scratch: Path) -> Path:
    """Packages an estimator in the lowest precision that reproduces its predictions, or else in the closest one."""
    if sample is None:
        raise FieldmarkError("a scikit-learn model requires sample=: rows of example input")
    rows = as_fitted(model, sample)
    some = getattr(rows, "iloc", rows)[:: -(-len(rows) // _COMPARED_MAX)]
    expected = model.predict(some) if hasattr(model, "predict") else None
    made, problem = [], None
    for precision in ("single", "mixed", "double"):
        file = scratch / precision / "model.onnx"
        file.parent.mkdir()
        try:
            file.write_bytes(in_onnx(model, rows, precision))
            folder = _started(file, rows, file.parent / name)
            difference = 0.0 if expected is None else _difference(folder, some, expected)
        except Exception as error:  # Converters have many of their own.
            problem = problem or error
            continue
        made.append((difference, folder))
        if difference < _ROUNDED_MAX:
            break
    if not made:
        reason = str(problem).partition("\n")[0]
        raise FieldmarkError(f"this {type(model).__name__} cannot be converted to ONNX: {reason}") from problem
    difference, folder = min(made)
    if difference > _DIFFERENT_MAX:
        raise FieldmarkError(
            f"this {type(model).__name__} was not published: after conversion to ONNX, its predictions on the "
            f"rows of sample= differ from its own predict() by {difference:.1%}"
        )
    return folder


def _difference(folder: Path, rows: Any, expected: Any) -> float:
    """Returns the fraction of mismatched labels or, for regression, the mean absolute difference relative to the spread."""
    import numpy

    with exporting.scratch() as scratch:
        answers = ask(["run", folder, "--input", exporting.request(rows, scratch)])["predictions"]
    expected = numpy.asarray(expected).ravel()
    if len(answers) != len(expected):
        return 0.0
    if all("value" in answer for answer in answers):
        off = numpy.abs(numpy.array([answer["value"] for answer in answers], float) - expected.astype(float)).mean()
        return float(off / (expected.std() or numpy.abs(expected).mean() or 1))
    pairs = zip(answers, expected, strict=True)
    return sum(_class(answer.get("label")) != _class(label) for answer, label in pairs) / len(expected)


def _class(label: object) -> str:
    """Normalises a class label across types: 1.0 and True both become 1."""
    return {"True": "1", "False": "0"}.get(str(label), str(label).removesuffix(".0"))
