"""Builds package directories from Python models."""

import copy
import json
import os
import re
import sys
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from fieldmark import exporting
from fieldmark.program import FieldmarkError, ask

# Columns that a table for a given model may have beside its features.
_LABELS = ("label", "target", "class", "y", "y_true", "true_label", "ground_truth")
_NO_FEATURES = ("record_id", "id", "sample_id", "doc_id", "question_id", *_LABELS, "slice", "group")


def package(model: Any, sample: Any, name: str, scratch: Path) -> Path:
    """Builds a package directory from a model."""
    if hasattr(sample, "to_pandas"):
        sample = sample.to_pandas()
    torch = sys.modules.get("torch")
    if isinstance(model, str | os.PathLike):
        return _given(Path(model), sample, scratch / name)
    if torch is not None and isinstance(model, torch.nn.Module):
        return _module(torch, model, sample, scratch / name)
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


def _module(torch: Any, model: Any, sample: Any, folder: Path) -> Path:
    """Packages a PyTorch module through a .pt2 file or, with a PyTorch whose traces the runner reads, as TorchScript."""
    if sample is None:
        raise FieldmarkError("a PyTorch module requires sample=: a tensor or rows of example input")
    rows = sample.detach().cpu() if isinstance(sample, torch.Tensor) else torch.tensor(_numbers(sample))
    # A copy is saved, so that the caller's module stays in training if it was, and on its device.
    module = copy.deepcopy(model).cpu().eval()
    if torch.__version__ < (2, 12) and hasattr(torch.jit, "trace"):
        torch.jit.trace(module, rows[:1]).save(str(folder.parent / "model.pt"))
        return _started(folder.parent / "model.pt", sample, folder)
    try:
        # An example of one row would fix the batch size.
        program = torch.export.export(module, (rows[[0, -1]].contiguous(),), dynamic_shapes=({0: torch.export.Dim.AUTO},))
    except Exception as error:
        fix = "check sample=, or use the Python runtime (see docs/reference/models.md)"
        raise FieldmarkError(f"torch.export cannot export this {type(model).__name__}; {fix}: {error}") from error
    torch.export.save(program, folder.parent / "model.pt2")
    return _started(folder.parent / "model.pt2", sample, folder)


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
    """Builds a package from a model file, using the sample's column names, type and shape, but none of its rows."""
    stated = []
    if hasattr(sample, "columns"):
        columns = folder.parent / "columns.json"
        columns.write_text(json.dumps([_column(sample, name) for name in sample.columns]), "utf-8")
        stated = [f"--columns-of={columns}"]
    if file.suffix == ".pt2" and "torch" in sys.modules:
        # A notebook's interpreter need not be on the PATH.
        stated.append(f"--python={sys.executable}")
    ask(["import", "--from", file, *stated, "--", folder])
    example = folder / "sample.json"
    inputs = json.loads(example.read_text("utf-8")) if example.exists() else {}
    rows = _numbers(sample) if sample is not None and len(inputs) == 1 else None
    # A converted pipeline does not take the columns that it drops.
    if hasattr(sample, "columns") and rows is not None and _numbers(*inputs.values()).size < len(sample.columns):
        return folder
    if rows is not None and rows.dtype.kind in "biuf":
        _generate_sample(example, inputs, rows[:1])
    return folder


def _generate_sample(file: Path, imported: dict[str, Any], like: Any) -> None:
    """Writes a sample input with the shape of `like` on which the model runs, or else keeps the `imported` one."""
    import numpy

    [(name, known)] = imported.items()
    # The imported sample has categories that the model accepts. Lengths and divisors must not be zero.
    candidates = [known] * (numpy.shape(known) == like.shape) + [numpy.full_like(like, value).tolist() for value in (0, 1)]
    for values in candidates:
        file.write_text(json.dumps({name: values}), "utf-8")
        with suppress(FieldmarkError):
            ask(["run", file.parent, "--input", file])
            return
    file.write_text(json.dumps(imported), "utf-8")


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
    """Converts and packages an estimator."""
    if sample is None:
        raise FieldmarkError("a scikit-learn model requires sample=: rows of example input")
    if find_spec("skl2onnx") is None:
        raise FieldmarkError("converting scikit-learn models to ONNX requires `pip install skl2onnx`")
    from fieldmark.estimators import STORES_ROWS, column_names, convert, stores_rows
    from fieldmark.graphs import ConversionError, MissingSchemaError

    try:
        rows = _as_fitted(sample, column_names(model))
        (scratch / "model.onnx").write_bytes(convert(model, _run, rows))
    except ConversionError as error:
        fix = "to run it without converting it, use the Python runtime (see docs/reference/models.md)"
        fix = "pass a DataFrame like the training data as sample=" if isinstance(error, MissingSchemaError) else fix
        raise FieldmarkError(f"this {type(model).__name__} cannot be converted to ONNX: {error}; {fix}") from error
    folder = _started(scratch / "model.onnx", rows, scratch / name)
    if stores_rows(model):
        print(f"warning: {STORES_ROWS}", file=sys.stderr)
    return folder


def _as_fitted(sample: Any, names: list[str] | None) -> Any:
    """Returns the sample with the columns that the model was fitted on, in the same order."""
    import numpy

    if names is None:
        return sample if hasattr(sample, "columns") else numpy.asarray(sample)
    if not hasattr(sample, "columns"):
        import pandas

        return pandas.DataFrame(numpy.asarray(sample), columns=names).infer_objects()
    # LightGBM writes names without spaces.
    known = {str(name).replace(" ", "_"): name for name in sample.columns} | {name: name for name in sample.columns}
    if lacking := [name for name in names if name not in known]:
        raise FieldmarkError(f"sample= is missing columns that the model was fitted on: {', '.join(lacking)}", "usage")
    return sample[[known[name] for name in names]]


def _run(model: bytes, tensors: dict[str, Any]) -> list[Any]:
    """Runs an ONNX model in Fieldmark's runner, and returns its outputs."""
    import numpy

    request = []
    for name, rows in tensors.items():
        # Numbers are sent as bytes, which keeps NaN and every bit.
        data = rows.tolist() if rows.dtype == object else {"bytes": list(rows.tobytes())}
        request.append({"name": name, "shape": rows.shape, "data": data})
    with exporting.scratch() as scratch:
        (scratch / "model.onnx").write_bytes(model)
        (scratch / "rows.json").write_text(json.dumps(request, separators=(",", ":")), "utf-8")
        ask(["import", "--no-run", "--from", scratch / "model.onnx", "--", scratch / "package"])
        outputs = ask(["run", scratch / "package", "--input", scratch / "rows.json"])["outputs"]
    return [numpy.array(output["data"]).reshape(output["shape"]) for output in outputs]
