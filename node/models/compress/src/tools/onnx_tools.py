"""Calls ONNX Runtime's own tools on model.onnx: quantization, half precision, and the format for phones."""

import os
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import applicability
import numpy as np
import onnx
import onnxruntime
from given import FOLDER, ORDER, RESULT, array, run
from onnxruntime import quantization
from onnxruntime.quantization.onnx_model import ONNXModel

MODEL = FOLDER / "model.onnx"
# The first set of operators with a scale for each channel.
PER_CHANNEL_OPSET = 13
# As the runner cuts and fills texts.
TOKENS_MAX = 512
PADDING = ["[PAD]", "<pad>", "<|endoftext|>", "</s>"]
LINEAR = ["Gemm", "MatMul"]
# Between convolutions activations stay at 8 bits. Other networks lose much by that, so only their layers with weights get them.
OF_CONVOLUTIONS = [*LINEAR, "Conv", "Add", "Relu", "Clip", "MaxPool", "AveragePool", "GlobalAveragePool", "Concat"]
OF_OTHERS = [*LINEAR, "Conv", "Gather"]


def limit_threads() -> None:
    """Gives the tools' sessions the runner's thread count. ONNX Runtime would start one thread per core."""
    create = onnxruntime.InferenceSession.__init__

    def limited(session: Any, model: Any, sess_options: Any = None, *arguments: Any, **keywords: Any) -> None:
        options = sess_options or onnxruntime.SessionOptions()
        options.intra_op_num_threads = int(os.environ["OMP_NUM_THREADS"])
        create(session, model, options, *arguments, **keywords)

    onnxruntime.InferenceSession.__init__ = limited


def opset(model: onnx.ModelProto) -> int:
    return max((found.version for found in model.opset_import if found.domain in ("", "ai.onnx")), default=0)


def source() -> onnx.ModelProto:
    """The model. The tensor that a head reads becomes an output, because only outputs survive fusion under their names."""
    model, name = onnx.load(MODEL), ORDER.get("keep")
    if name and all(value.name != name for value in [*model.graph.input, *model.graph.output]):
        inferred = onnx.shape_inference.infer_shapes(model).graph.value_info
        unknown = onnx.helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, [None, None])
        known = (value for value in inferred if value.name == name and value.type.tensor_type.HasField("shape"))
        model.graph.output.append(next(known, unknown))
        notes = [note for note in model.graph.value_info if note.name != name]
        del model.graph.value_info[:]
        model.graph.value_info.extend(notes)
    return model


def prepared() -> onnx.ModelProto:
    """The model with constants and normalisations folded into its weights, and with a set of operators that is new enough."""
    path = MODEL
    if ORDER.get("keep"):
        path = Path("source.onnx")
        onnx.save(source(), path)
    quantization.quant_pre_process(path, "prepared.onnx", skip_symbolic_shape=True)
    model = onnx.load("prepared.onnx")
    # skl2onnx imports the default operator set twice, which the quantizers reject.
    imports = {found.domain: found.version for found in model.opset_import}
    del model.opset_import[:]
    model.opset_import.extend(onnx.helper.make_opsetid(*found) for found in imports.items())
    # The quantizers transpose weights, and then stumble over what some exporters note of their shapes.
    weights = {tensor.name for tensor in model.graph.initializer}
    notes = [note for note in model.graph.value_info if note.name not in weights]
    del model.graph.value_info[:]
    model.graph.value_info.extend(notes)
    if opset(model) < PER_CHANNEL_OPSET:
        try:
            return onnx.version_converter.convert_version(model, PER_CHANNEL_OPSET)
        except Exception as error:
            print(f"using per-tensor scales, because the opset could not be upgraded: {error}")
    return model


def operators(model: onnx.ModelProto) -> Counter[str]:
    return Counter(node.op_type for node in model.graph.node)


def tokenizer(model: onnx.ModelProto) -> Callable[[list[Any]], dict[str, Any]]:
    """What makes the graph's inputs of the texts of a request."""
    from tokenizers import Tokenizer

    stated, found = ORDER["tokenizer"], Tokenizer.from_file(str(FOLDER / "tokenizer.json"))
    kinds = {given.name: given.type.tensor_type for given in model.graph.input}
    fixed = min((size.dim_value for kind in kinds.values() for size in kind.shape.dim[1:2] if size.dim_value > 0), default=None)
    length = stated["length_max"] or (found.truncation or {}).get("max_length", TOKENS_MAX)
    found.enable_truncation(min(length, fixed or length))
    known = [found.token_to_id(token) for token in PADDING]
    padding = (found.padding or {}).get("pad_id", next((number for number in known if number is not None), 0))
    found.enable_padding(pad_id=padding, length=fixed)

    def inputs(texts: list[Any]) -> dict[str, Any]:
        first = [stated["prefix"] + text for text in texts[0]]
        rows = found.encode_batch(list(zip(first, texts[1], strict=True)) if len(texts) > 1 else first)
        made = {
            "input_ids": [row.ids for row in rows],
            "attention_mask": [row.attention_mask for row in rows],
            "token_type_ids": [row.type_ids for row in rows],
            "position_ids": [range(len(row.ids)) for row in rows],
        }
        return {
            name: np.array(made[name], onnx.helper.tensor_dtype_to_np_dtype(kind.elem_type)) for name, kind in kinds.items()
        }

    return inputs


class Requests(quantization.CalibrationDataReader):
    """The requests of the order, one at a time."""

    def __init__(self, model: onnx.ModelProto) -> None:
        self.left = iter(ORDER["requests"])
        self.tokens = tokenizer(model) if ORDER["tokenizer"] else None

    def get_next(self) -> dict[str, Any] | None:
        request = next(self.left, None)
        if request is None:
            return None
        inputs = {tensor["name"]: array(tensor) for tensor in request}
        return self.tokens(list(inputs.values())) if self.tokens else inputs


def int8() -> None:
    model = prepared()
    counts = operators(model)
    quantization.quantize_static(
        model,
        RESULT,
        Requests(model),
        op_types_to_quantize=OF_CONVOLUTIONS if counts["Conv"] > counts["MatMul"] else OF_OTHERS,
        per_channel=opset(model) >= PER_CHANNEL_OPSET,
        activation_type=quantization.QuantType.QUInt8,
        weight_type=quantization.QuantType.QInt8,
        # With all 8 bits, sums overflow on x86 processors without VNNI, and the score would depend on the machine.
        reduce_range=True,
        # Scores of classes would be rounded into ties.
        extra_options={"OpTypesToExcludeOutputQuantization": LINEAR},
    )


def int8_dynamic() -> None:
    model = prepared()
    # ConvInteger takes unsigned weights only; their sums do not overflow.
    is_signed = operators(model)["Conv"] == 0
    weights = quantization.QuantType.QInt8 if is_signed else quantization.QuantType.QUInt8
    quantization.quantize_dynamic(
        model,
        RESULT,
        per_channel=is_signed,
        reduce_range=is_signed,
        weight_type=weights,
        # Shape inference finds no types after scikit-learn's operators.
        extra_options={"DefaultTensorType": onnx.TensorProto.FLOAT},
    )


def int4() -> None:
    from onnxruntime.quantization.matmul_nbits_quantizer import MatMulNBitsQuantizer

    model = ONNXModel(prepared())
    # The quantizer knows linear layers as MatMul alone.
    model.replace_gemm_with_matmul()
    quantizer = MatMulNBitsQuantizer(model.model, block_size=32, is_symmetric=True, accuracy_level=4)
    quantizer.process()
    quantizer.model.save_model_to_file(RESULT)


def fp16() -> None:
    from onnxruntime.transformers.float16 import DEFAULT_OP_BLOCK_LIST, convert_float_to_float16

    float32_only = [*DEFAULT_OP_BLOCK_LIST, "TfIdfVectorizer"]
    model = convert_float_to_float16(source(), keep_io_types=True, op_block_list=float32_only)
    ONNXModel(model).save_model_to_file(RESULT)


def ort() -> None:
    from onnxruntime.tools.convert_onnx_models_to_ort import OptimizationStyle, convert_onnx_models_to_ort

    convert_onnx_models_to_ort(MODEL, Path.cwd(), [OptimizationStyle.Fixed], target_platform="arm")


def compress() -> None:
    methods = {"int8": int8, "int8-dynamic": int8_dynamic, "int4": int4, "fp16": fp16}
    applicability.compress(ORDER["do"], methods[ORDER["do"]], MODEL, Path(RESULT))


limit_threads()
run(ort if ORDER["do"] == "ort" else compress)
