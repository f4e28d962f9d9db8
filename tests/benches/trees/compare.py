"""Times the tree kernel alone beside each model's own library, ONNX Runtime and lleaves, all on one thread.

python compare.py KERNEL_PROGRAM

The tables are generated. It exits with 1 if the kernel's predictions differ from the library's.
"""

import subprocess
import sys
import tempfile
import timeit
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import lightgbm
import lleaves
import numpy as np
import onnx
import onnxruntime
import xgboost
from onnx import TensorProto, helper
from sklearn.ensemble import RandomForestRegressor

from fieldmark.estimators import convert

ROWS, TRAINING_ROWS, NUMBERS, CATEGORIES, RUNS = 50_000, 20_000, 20, 6, 3


def table(*, has_categories: bool) -> tuple[np.ndarray, np.ndarray]:
    """Values that single precision can hold, of which 2% are missing. The first columns may hold the codes of 40 categories."""
    random = np.random.default_rng(0)
    rows = random.standard_normal((ROWS, NUMBERS), np.float32).astype(np.float64)
    targets = np.sin(rows @ random.standard_normal((NUMBERS, 8)) / 3).sum(axis=1) + random.standard_normal(ROWS) / 2
    for column in range(CATEGORIES * has_categories):
        codes = random.integers(40, size=ROWS)
        rows[:, column], targets = codes, targets + random.standard_normal(40)[codes] / 2
    rows[random.random(rows.shape) < 0.02] = np.nan
    return rows, targets


def models() -> Iterator[tuple[str, Any, np.ndarray]]:
    (numbers, targets), (mixed, mixed_targets) = table(has_categories=False), table(has_categories=True)
    own = numbers[:TRAINING_ROWS], targets[:TRAINING_ROWS]
    booster = lightgbm.LGBMRegressor(n_estimators=300, n_jobs=1, verbose=-1)
    yield "LightGBM, 300 trees", booster.fit(*own), numbers
    booster.fit(mixed[:TRAINING_ROWS], mixed_targets[:TRAINING_ROWS], categorical_feature=list(range(CATEGORIES)))
    yield "the same, with categories", booster, mixed
    yield "XGBoost, 300 trees", xgboost.XGBRegressor(n_estimators=300, n_jobs=1, base_score=0).fit(*own), numbers
    yield "random forest, 100 trees", RandomForestRegressor(max_features=0.3, random_state=0).fit(*own), numbers


def session(model: bytes) -> onnxruntime.InferenceSession:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return onnxruntime.InferenceSession(model, options)


def ensemble_alone(model: Any) -> bytes:
    """The ensemble of the converted model, without the nodes around it."""
    converted = onnx.load_from_string(convert(model, lambda graph, tensors: session(graph).run(None, tensors)))
    [node] = (node for node in converted.graph.node if node.op_type == "TreeEnsembleRegressor")
    given = helper.make_tensor_value_info(node.input[0], TensorProto.DOUBLE, None)
    graph = helper.make_graph([node], "trees", [given], [helper.make_empty_tensor_value_info(node.output[0])])
    return helper.make_model(graph, opset_imports=converted.opset_import, ir_version=converted.ir_version).SerializeToString()


def seconds(predict: Callable[[], Any]) -> float:
    return min(timeit.repeat(predict, number=1, repeat=RUNS))


def measure(model: Any, rows: np.ndarray, folder: Path) -> dict[str, float]:
    graph, predictions = ensemble_alone(model), folder / "predictions"
    (folder / "model.onnx").write_bytes(graph)
    rows.tofile(folder / "rows")
    command = [sys.argv[1], folder / "model.onnx", folder / "rows", str(NUMBERS), predictions]
    times = {"kernel": float(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)}
    np.testing.assert_allclose(np.fromfile(predictions, np.float32), model.predict(rows), atol=1e-4)
    runtime = session(graph)
    times["its library"] = seconds(lambda: model.predict(rows))
    times["ONNX Runtime"] = seconds(lambda: runtime.run(None, {runtime.get_inputs()[0].name: rows}))
    if isinstance(model, lightgbm.LGBMModel):
        model.booster_.save_model(folder / "model.txt")
        compiled = lleaves.Model(str(folder / "model.txt"))
        compiled.compile()
        times["lleaves"] = seconds(lambda: compiled.predict(rows, n_jobs=1))
    return times


def main() -> None:
    for name, model, rows in models():
        with tempfile.TemporaryDirectory() as folder:
            times = measure(model, rows, Path(folder))
        kernel = times.pop("kernel")
        ratios = ", ".join(f"{other} {time / kernel:.1f}" for other, time in times.items())
        print(f"{name}: {kernel / ROWS * 1e6:.2f} µs for each row; times as long: {ratios}", flush=True)


if __name__ == "__main__":
    main()
