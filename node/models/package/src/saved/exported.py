"""Converts a program of `torch.export` to ONNX, and compares the result with the program's own outputs.

`torch.export` fixes every size by default. The graph is therefore first traced again with a variable batch size. If that
fails, or changes any record's outputs, the conversion keeps the sizes of the export.
"""

import copy
import json
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy
import torch
from fieldmark.comparison import difference, tolerance
from torch.export import Dim, ExportedProgram
from torch.export.graph_signature import InputKind, OutputKind
from torch.utils import _pytree as pytree

from fieldmark.graphs import OPSETS, ConversionError

Runner = Callable[[bytes, dict[str, Any]], list[Any]]
# The example, and variations of it.
_TRIALS = 4
# The most that one ONNX file holds.
_WEIGHT_BYTES_MAX = 2**31
_RESHAPES = ("aten.view.default", "aten.reshape.default", "aten._unsafe_view.default", "aten.squeeze.default")


@dataclass(frozen=True)
class Trial:
    """Input tensors, and the outputs that the original returns for them."""

    inputs: list[torch.Tensor]
    outputs: list[torch.Tensor]


class Original:
    """The program as PyTorch runs it, with flat lists of tensors. Other arguments keep the values of the export."""

    def __init__(self, program: ExportedProgram) -> None:
        self.program, self.module = program, program.module()
        self.leaves, self.structure = pytree.tree_flatten(program.example_inputs)
        specs = [spec for spec in program.graph_signature.input_specs if spec.kind == InputKind.USER_INPUT]
        self.names = [spec.arg.name for spec, leaf in zip(specs, self.leaves, strict=True) if torch.is_tensor(leaf)]
        self.example = [leaf.detach() for leaf in self.leaves if torch.is_tensor(leaf)]
        shapes = {node.name: node.meta["val"].shape for node in program.graph.nodes if node.name in self.names}
        # The dimensions of each input that were exported as dynamic.
        self.axes = [[axis for axis, size in enumerate(shapes[name]) if not isinstance(size, int)] for name in self.names]

    def arguments(self, inputs: Sequence[torch.Tensor]) -> list[Any]:
        tensors = iter(inputs)
        return [next(tensors) if torch.is_tensor(leaf) else leaf for leaf in self.leaves]

    def call(self, inputs: list[torch.Tensor]) -> Any:
        arguments, keywords = pytree.tree_unflatten(self.arguments([tensor.clone() for tensor in inputs]), self.structure)
        return self.module(*arguments, **keywords)

    def trial(self, inputs: list[torch.Tensor]) -> Trial:
        return Trial(inputs, [leaf for leaf in pytree.tree_leaves(self.call(inputs)) if torch.is_tensor(leaf)])

    def output_names(self) -> list[str]:
        """Returns the keys of a dictionary, and otherwise `output` or `output_0`, `output_1`, and so on."""
        names: list[str] = []
        for path, leaf in pytree.tree_flatten_with_path(self.call(self.example))[0]:
            if torch.is_tensor(leaf):
                name = "_".join(re.findall(r"\w+", pytree.keystr(path), re.ASCII))
                name = name if name[:1].isalpha() else f"output_{name}".rstrip("_")
                names.append(f"{name}_output_{len(names)}" if name in self.names + names else name)
        return names


class Graph(torch.nn.Module):
    """The program's graph with its weights, and without the checks of its input sizes."""

    def __init__(self, original: Original, batch_size: int | None) -> None:
        super().__init__()
        program = original.program
        self.arguments, self.signature = original.arguments, program.graph_signature
        self.body = torch.fx.GraphModule(program.graph_module, copy.deepcopy(program.graph))
        weights = {**program.state_dict, **program.constants}
        for spec in self.signature.input_specs:
            if spec.kind != InputKind.USER_INPUT:
                self.register_buffer(spec.arg.name, weights[spec.target].detach())
        if batch_size is not None:
            self._free_reshapes(set(original.names), batch_size)

    def _free_reshapes(self, from_inputs: set[str], batch_size: int) -> None:
        """Rewrites calls such as `x.view(x.size(0), -1)`, in which the export recorded the batch size as a constant."""
        for node in self.body.graph.nodes:
            if any(source.name in from_inputs for source in node.all_input_nodes):
                from_inputs.add(node.name)
                shape = list(node.meta["val"].shape) if str(node.target) in _RESHAPES else []
                if shape and all(isinstance(size, int) for size in shape) and shape[0] % batch_size == 0:
                    node.target, node.args = torch.ops.aten.reshape.default, (node.args[0], [-1, *shape[1:]])
        self.body.recompile()

    def forward(self, *inputs: torch.Tensor) -> tuple[torch.Tensor, ...]:
        given, specs = iter(self.arguments(inputs)), self.signature.input_specs
        values = self.body(*(next(given) if s.kind == InputKind.USER_INPUT else getattr(self, s.arg.name) for s in specs))
        outputs = zip(self.signature.output_specs, values, strict=True)
        return tuple(value for spec, value in outputs if spec.kind == OutputKind.USER_OUTPUT and torch.is_tensor(value))


def convert(path: Path, run: Runner) -> bytes:
    """Returns an ONNX model with the outputs of the program in `path`."""
    torch.set_grad_enabled(False)
    torch.manual_seed(0)
    program = _load(path)
    try:
        original = Original(program)
        trials = [original.trial(original.example)]
        for _ in range(_TRIALS - 1):
            # A model may reject values that its example does not have.
            with suppress(RuntimeError, IndexError):
                trials.append(original.trial([_varied(tensor) for tensor in original.example]))
        if not any(output.dim() for output in trials[0].outputs):
            raise ConversionError(
                "its output has no batch dimension; use squeeze(-1) instead of squeeze(), or export two records"
            )
        unusual = _unusual(original)
        notes = _warnings(original, trials, unusual)
        if size := _fixed_batch_size(original, trials[0]):
            with suppress(Exception):
                rebatched = _rebatched(trials)
                if all(map(_varies, rebatched[0].inputs + rebatched[0].outputs)) and not _reduces_to_scalar(original):
                    # A separate batch, whose large outputs do not widen the tolerance of the others.
                    rebatched += _rebatched(trials[:1] + unusual)
                    return _checked(original, rebatched + _shortened(original), run, batch_size=size, notes=notes)
            notes.append(f"the batch size is fixed at {size}; for a variable one, export the model with dynamic_shapes")
        return _checked(original, trials + _shortened(original), run, notes=notes)
    except (ConversionError, MemoryError):
        raise
    except Exception as error:  # The exporter and ONNX Runtime have many types of their own.
        advice = "to run the model without converting it, use the Python runtime (see docs/reference/models.md)"
        raise ConversionError(f"{_cause(error)}; {advice}") from error


def _load(path: Path) -> ExportedProgram:
    try:
        with path.open("rb") as file:
            program = torch.export.load(file)
    except MemoryError:
        raise
    except Exception as error:
        if "ModuleNotFoundError" in _cause(error):
            raise ConversionError(
                f"{_cause(error)}; the converter reads only site-packages and PyTorch's own directory, so install the "
                "package next to PyTorch"
            ) from error
        raise ConversionError(
            f"PyTorch {torch.__version__} cannot load it ({_cause(error)}); select the PyTorch that saved it with --python, "
            "and export on the CPU, without custom operators or classes"
        ) from error
    if program.example_inputs is None:
        raise ConversionError("it was saved without its example inputs, which the comparison with the original needs")
    if sum(weight.nbytes for weight in program.state_dict.values()) >= _WEIGHT_BYTES_MAX:
        raise ConversionError("its weights exceed 2 GiB, the limit of an ONNX file; use the Python or Transformers runtime")
    for node in program.graph.nodes:
        if re.match(r"aten\..*(dropout|batch_norm)", str(node.target)):
            given = dict(zip((argument.name for argument in node.target._schema.arguments), node.args, strict=False))
            if given.get("train") and given.get("p") or given.get("training") and given.get("running_mean") is not None:
                raise ConversionError("it was exported in training mode; call model.eval() before torch.export.export")
    return program


def _cause(error: BaseException) -> str:
    while error.__cause__ is not None:
        error = error.__cause__
    return f"{type(error).__name__}: {str(error).strip()}".partition("\n")[0][:200]


def _varied(example: torch.Tensor) -> torch.Tensor:
    """Returns other values of the example's scale. Integers may be indices or masks, so they are only shuffled."""
    if not example.is_floating_point():
        return example.flatten()[torch.randperm(example.numel())].reshape(example.shape)
    return example + torch.randn_like(example) * (example.abs().nanmean() or 1)


def _unusual(original: Original) -> list[Trial]:
    """Returns trials with what `_varied` never makes: other integers, and missing values if the program looks for them."""
    has_nan = any(
        re.search("nan|isfinite", str(node.target)) or len(node.args) == 2 and node.args[0] is node.args[1] and _is_mask(node)
        for graph in _graphs(original)
        for node in graph.nodes
    )

    def changed(tensor: torch.Tensor, third: int) -> torch.Tensor:
        if not tensor.is_floating_point():
            return tensor if tensor.dtype == torch.bool else tensor // 2
        is_missing = torch.arange(tensor.numel()).reshape(tensor.shape) % 3 == third
        return _varied(tensor).masked_fill(is_missing & has_nan, torch.nan)

    trials = []
    for third in range(3 if has_nan else 1):
        with suppress(RuntimeError, IndexError):
            trials.append(original.trial([changed(tensor, third) for tensor in original.example]))
    return trials


def _is_mask(node: torch.fx.Node) -> bool:
    return getattr(node.meta.get("val"), "dtype", None) == torch.bool


def _graphs(original: Original) -> list[torch.fx.Graph]:
    """Returns the main graph, and then those of blocks such as `torch.no_grad()`."""
    return [module.graph for module in original.program.graph_module.modules() if isinstance(module, torch.fx.GraphModule)]


def _reduces_to_scalar(original: Original) -> bool:
    """Returns whether a step such as `x.max()` makes one number of an input. In a larger batch it would read all records."""
    for index, graph in enumerate(_graphs(original)):
        from_inputs = {node.name for node in graph.nodes if node.op == "placeholder"} if index else set(original.names)
        for node in graph.nodes:
            if any(source.name in from_inputs for source in node.all_input_nodes):
                value = node.meta.get("val")
                if isinstance(value, torch.Tensor) and not value.dim():
                    return True
                from_inputs.add(node.name)
    return False


def _warnings(original: Original, trials: list[Trial], unusual: list[Trial]) -> list[str]:
    """Returns notes on properties of the program that can make its scores misleading."""
    first, notes = trials[0], []
    if len(first.outputs) == 1 and first.outputs[0].shape[1:] in ((), (1,)) and first.outputs[0].is_floating_point():
        notes.append(
            "the model returns a single value: it is read as a class score if the model is imported with --labels "
            "NEGATIVE,POSITIVE, and is otherwise scored as a regression"
        )
    if len({tensor.shape[:1] for tensor in first.inputs + first.outputs}) == 1:
        with suppress(RuntimeError, IndexError):
            # A recurrent layer that runs along the batch leaves one end independent.
            if any(_depends_on_others(original, one, trials[-1], end) for one in [first, *unusual] for end in (0, -1)):
                notes.append(
                    "a prediction depends on the other records of its batch, so scores depend on the order of the rows"
                )
    return notes


def _depends_on_others(original: Original, trial: Trial, other: Trial, record: int) -> bool:
    """Returns whether a record's outputs change when the rest of its batch is taken from another trial."""
    inputs = [tensor.clone() for tensor in other.inputs]
    for tensor, kept in zip(inputs, trial.inputs, strict=True):
        tensor[record] = kept[record]
    pairs = zip(trial.outputs, original.trial(inputs).outputs, strict=True)
    return any(_varies(torch.stack([one[record], two[record]])) for one, two in pairs)


def _fixed_batch_size(original: Original, trial: Trial) -> int | None:
    """Returns the first size of all inputs and outputs, if they share one and it is not dynamic."""
    sizes = {len(tensor) if tensor.dim() else None for tensor in trial.inputs + trial.outputs}
    return sizes.pop() if len(sizes) == 1 and not any(0 in axes for axes in original.axes) else None


def _rebatched(trials: list[Trial]) -> list[Trial]:
    """Returns all records as one batch, and the first record alone."""
    inputs = [torch.cat(parts) for parts in zip(*(trial.inputs for trial in trials * 2), strict=True)]
    outputs = [torch.cat(parts) for parts in zip(*(trial.outputs for trial in trials * 2), strict=True)]
    return [Trial(inputs, outputs), Trial([tensor[:1] for tensor in inputs], [tensor[:1] for tensor in outputs])]


def _varies(tensor: torch.Tensor) -> bool:
    """Returns whether the records have clearly different values. Otherwise no trial could show that a batch mixes them up."""
    values = tensor.numpy()
    return not numpy.isclose(values, values[:1], rtol=0, atol=4 * tolerance(values), equal_nan=True).all()


def _shortened(original: Original) -> list[Trial]:
    """Returns a trial with smaller dynamic dimensions, if the program has any and accepts that size."""
    inputs = list(original.example)
    for index, axes in enumerate(original.axes):
        for axis in axes:
            inputs[index] = inputs[index].narrow(axis, 0, inputs[index].shape[axis] - 1)
    with suppress(RuntimeError, AssertionError):
        return [original.trial(inputs)] if any(original.axes) else []
    return []


def _checked(
    original: Original, trials: list[Trial], run: Runner, batch_size: int | None = None, notes: Sequence[str] = ()
) -> bytes:
    """Returns a conversion that passes the trials. With the `batch_size` of the export, that size becomes variable."""
    batch = {} if batch_size is None else {0: Dim.DYNAMIC}
    shapes = tuple(dict.fromkeys(axes, Dim.AUTO) | batch for axes in original.axes)
    # Inputs that are one object would be traced as one input.
    example = tuple(tensor.clone() for tensor in trials[0].inputs)
    traced = torch.export.export(Graph(original, batch_size).eval(), example, dynamic_shapes=(shapes,), strict=False)
    names = original.output_names()
    model = torch.onnx.export(
        traced, (), input_names=original.names, output_names=names, opset_version=OPSETS[""], dynamo=True, verbose=False
    ).model_proto
    _strip(model.graph)
    model.metadata_props.add(key="fieldmark.conversion", value=json.dumps({"is_program": True, "notes": notes}))
    converted = model.SerializeToString()
    for trial in trials:
        found = run(converted, {name: tensor.numpy() for name, tensor in zip(original.names, trial.inputs, strict=True)})
        for name, expected, values in zip(names, trial.outputs, found, strict=True):
            if cause := difference(name, expected.numpy(), values):
                raise ConversionError(cause)
    return converted


def _strip(graph: Any) -> None:
    """Removes the exporter's stack traces, which contain the author's paths and source code."""
    graph.ClearField("metadata_props")
    for node in graph.node:
        node.ClearField("metadata_props")
        for attribute in node.attribute:
            if attribute.HasField("g"):
                _strip(attribute.g)
