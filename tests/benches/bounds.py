"""Times each value-dependent operator of a checked graph on extreme values, and compares the slowest with what a plan allows.

python bounds.py BOUNDS_PROGRAM

A plan allows 1.5 times the time of a generated record, plus the graph's bound. This script assumes that the generated record was the
fastest. It runs ONNX Runtime as the sandbox does: on one thread, without the optimiser, and with subnormal numbers flushed to zero.
It exits with 1 if an operator exceeds its allowance.
"""

import platform
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import onnxruntime
from onnx import helper, numpy_helper

MARGIN, RUNS = 1.5, 31
RANDOM = np.random.default_rng(0)
DATATYPES = {np.float32: "FP32", np.float64: "FP64", np.int64: "INT64", np.object_: "BYTES"}
UNARY = "Abs Neg Sign Floor Ceil Relu Reciprocal Sqrt Exp Log Sin Cos Sigmoid Tanh Erf HardSwish HardSigmoid Gelu IsNaN Softmax"
REDUCING = "ArgMax ReduceSum ReduceSumSquare ReduceMean ReduceL2 LpNormalization"
BINARY = "Add Sub Mul Div Pow Min Max Sum Mean Equal Less Greater"
ROW, IMAGE, COLUMNS = (64, 1024), (1, 16, 64, 64), (1, 1024)
Values = Callable[[tuple[int, ...]], np.ndarray]


@dataclass
class Case:
    operator: str
    dtype: Any
    shape: tuple[int, ...] = ROW
    # Further inputs: "x" again, or constants.
    others: list[Any] = field(default_factory=list)
    attributes: dict[str, Any] = field(default_factory=dict)
    # For a lookup, whose input is indices: the table.
    table: np.ndarray | None = None
    is_ml: bool = False


def trees(count: int, depth: int) -> dict[str, Any]:
    """Chains of branches, in which only large values reach the end."""
    nodes, leaves = range(2 * depth + 1), range(depth, 2 * depth + 1)
    return {
        "n_targets": 1,
        "nodes_treeids": [tree for tree in range(count) for _ in nodes],
        "nodes_nodeids": [*nodes] * count,
        "nodes_featureids": RANDOM.integers(0, COLUMNS[1], count * len(nodes)).tolist(),
        "nodes_modes": ["BRANCH_LEQ" if node < depth else "LEAF" for node in nodes] * count,
        "nodes_values": [0.0] * (count * len(nodes)),
        "nodes_truenodeids": [node + depth + 1 if node < depth else 0 for node in nodes] * count,
        "nodes_falsenodeids": [node + 1 if node < depth else 0 for node in nodes] * count,
        "target_treeids": [tree for tree in range(count) for _ in leaves],
        "target_nodeids": [*leaves] * count,
        "target_ids": [0] * (count * len(leaves)),
        "target_weights": [1.0] * (count * len(leaves)),
    }


def cases() -> Iterator[Case]:
    def weights(*shape: int) -> np.ndarray:
        return RANDOM.standard_normal(shape, np.float32)

    for dtype in (np.float32, np.float64, np.int64):
        yield from (Case(operator, dtype) for operator in f"{UNARY} {REDUCING}".split())
        yield from (Case(operator, dtype, others=["x"]) for operator in BINARY.split())
        yield Case("Div", dtype, others=[np.array(7, dtype)])
        yield Case("Clip", dtype, others=[np.array(-1, dtype), np.array(1, dtype)])
        yield from (Case("Cast", dtype, attributes={"to": to}) for to in (1, 7, 11))
    yield Case("CumSum", np.float32, others=[np.array(1)])
    yield Case("LayerNormalization", np.float32, others=[weights(1024)])
    yield Case("MatMul", np.float32, others=[weights(1024, 64)])
    yield Case("Conv", np.float32, IMAGE, [weights(16, 16, 3, 3)], {"kernel_shape": [3, 3]})
    yield Case("BatchNormalization", np.float32, IMAGE, [np.ones(16, np.float32)] * 4)
    yield from (Case(pool, np.float32, IMAGE, attributes={"kernel_shape": [3, 3]}) for pool in ("MaxPool", "AveragePool"))
    yield from (Case(lookup, np.int64, (65536,), table=weights(1 << 25)) for lookup in ("Gather", "GatherElements"))
    words = ["w" * 250 + str(at) for at in range(2)]
    for operator, dtype, attributes in [
        ("Scaler", np.float32, {"offset": [1.0], "scale": [3.0]}),
        ("Normalizer", np.float32, {"norm": "L2"}),
        ("Imputer", np.float32, {"imputed_value_floats": [0.0], "replaced_value_float": float("nan")}),
        ("TreeEnsembleRegressor", np.float32, trees(200, 30)),
        ("OneHotEncoder", np.object_, {"cats_strings": words}),
        ("LabelEncoder", np.object_, {"keys_strings": words, "values_int64s": [0, 1]}),
    ]:
        yield Case(operator, dtype, COLUMNS, attributes=attributes, is_ml=True)


def inputs(case: Case) -> list[Values]:
    """Generators of inputs: each of one extreme value, and random mixtures, which defeat branch prediction."""
    if (table := case.table) is not None:
        return [lambda shape: np.zeros(shape, np.int64), lambda shape: RANDOM.integers(0, len(table), shape)]
    if case.dtype is np.object_:
        extremes = ["", "w" * 250 + "0", "w" * 256]
    elif case.dtype is np.int64:
        extremes = [1, -3, 2**31, 2**63 - 1, -(2**63)]
    else:
        limits = np.finfo(case.dtype)
        extremes = [0, 1, -1, 0.3, 88.0, -103.0, 709.0, -744.0, 1e22, np.nan, np.inf, -np.inf]
        extremes += [limits.max, limits.min, limits.tiny, limits.tiny * 2**12, 0]
    values = np.array(extremes, case.dtype)
    if values.dtype.kind == "f":
        # The last is the smallest subnormal number. ONNX Runtime has this thread flush any that is computed.
        values.view(f"u{values.itemsize}")[-1] = 1
    pools = [*values[:, None], values, values[:3]]
    return [lambda shape, pool=pool: RANDOM.choice(pool, shape) for pool in pools]


def save(case: Case, path: Path) -> None:
    names = ["x", *(own if isinstance(own, str) else f"w{at}" for at, own in enumerate(case.others))]
    constants = {f"w{at}": own for at, own in enumerate(case.others) if not isinstance(own, str)}
    if case.table is not None:
        names, constants = ["table", "x"], {"table": case.table}
    node = helper.make_node(case.operator, names, ["y"], domain="ai.onnx.ml" if case.is_ml else "", **case.attributes)
    given = helper.make_tensor_value_info("x", helper.np_dtype_to_tensor_dtype(np.dtype(case.dtype)), case.shape)
    stored = [numpy_helper.from_array(values, name) for name, values in constants.items()]
    graph = helper.make_graph([node], "case", [given], [helper.make_empty_tensor_value_info("y")], stored)
    opsets = [helper.make_opsetid("", 20), helper.make_opsetid("ai.onnx.ml", 3)]
    onnx.save(helper.make_model(graph, opset_imports=opsets, ir_version=9), path)


def bounds(program: str, case: Case, path: Path) -> list[str]:
    save(case, path)
    line = f"{path} {DATATYPES[case.dtype]} {' '.join(map(str, case.shape))}"
    return subprocess.run([program], input=line, text=True, capture_output=True, check=True).stdout.split()


def nanoseconds(session: onnxruntime.InferenceSession, kinds: list[Values], shape: tuple[int, ...]) -> list[float]:
    """The median time of each kind of values. They take turns in one buffer, so that neither its address nor a change in the
    machine's speed is taken for an effect of the values."""
    times: list[list[int]] = [[] for _ in kinds]
    buffer = kinds[0](shape)
    for _ in range(RUNS):
        for at in RANDOM.permutation(len(kinds)):
            # Caches and branch history are then those of this kind.
            session.run(None, {"x": kinds[at](shape)})
            buffer[...] = kinds[at](shape)
            started = time.thread_time_ns()
            session.run(None, {"x": buffer})
            times[at].append(time.thread_time_ns() - started)
    return [statistics.median(own) for own in times]


def measure(program: str, case: Case, path: Path) -> tuple[float, float, float] | None:
    """The fastest time, the slowest and the bound. None if the check refuses the case, or ONNX Runtime has no kernel for it."""
    bound = bounds(program, case, path)[case.is_ml]
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 4
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    options.add_session_config_entry("session.set_denormal_as_zero", "1")
    state = onnxruntime.capi.onnxruntime_pybind11_state
    try:
        session = onnxruntime.InferenceSession(path, options)
    except (state.NotImplemented, state.InvalidGraph):
        return None
    if bound == "-":
        return None
    times = nanoseconds(session, inputs(case), case.shape)
    # A table model's bound also covers the node's work on its outputs, which an identity has too.
    outputs = session.run(None, {"x": inputs(case)[0](case.shape)})[0].shape
    fixed = int(bounds(program, Case("Identity", np.float32, outputs), path)[1]) if case.is_ml else 0
    return min(times), max(times), int(bound) - fixed


def main(program: str) -> int:
    shares = []
    print(f"{'operator':22} {'type':5} {'fastest µs':>11} {'slowest µs':>11} {'bound µs':>10} {'of allowance':>12}")
    with tempfile.TemporaryDirectory() as folder:
        for case in cases():
            if measured := measure(program, case, Path(folder, "case.onnx")):
                fastest, slowest, bound = (value / 1000 for value in measured)
                shares.append(slowest / (MARGIN * fastest + bound))
                name = f"{case.operator:22} {DATATYPES[case.dtype]:5}"
                print(f"{name} {fastest:11.1f} {slowest:11.1f} {bound:10.1f} {shares[-1]:12.2f}", flush=True)
    exceeding = sum(share > 1 for share in shares)
    print(
        f"{platform.machine()}: {exceeding} of {len(shares)} cases exceed their allowance; the highest uses {max(shares):.2f}"
    )
    return int(exceeding > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
