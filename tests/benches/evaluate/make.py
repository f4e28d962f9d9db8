"""Makes what `cargo xtask bench evaluate` measures: four models with random weights, and data for each.

python make.py FOLDER ROWS [PICTURES TEXTS]

A small network on ten columns and one on 10,000, a ResNet-18 on pictures of 224 × 224, and an encoder of texts with 6 layers
of 384. They are folders as they are downloaded from a hub. With ROWS alone, only the first is made.
"""

import json
import pathlib
import sys
from typing import Any

import numpy as np
import pandas
from onnx import TensorProto, checker, helper, numpy_helper, save
from PIL import Image
from tokenizers import Tokenizer, models, normalizers, pre_tokenizers, processors

RANDOM = np.random.default_rng(1)
CLASSES = ["black", "green", "white"]
COLUMNS = 10
WIDE_COLUMNS = 10_000
WIDE_ROWS = 5000
WORDS = 4000
LONGEST = 64


class Network:
    """A graph that grows node by node."""

    def __init__(self) -> None:
        self.nodes: list[Any] = []
        self.weights: list[Any] = []

    def constant(self, values: np.ndarray) -> str:
        name = f"w{len(self.weights)}"
        self.weights.append(numpy_helper.from_array(values, name))
        return name

    def weight(self, *shape: int) -> str:
        """Random numbers that keep the size of what goes through them."""
        fan_in = int(np.prod(shape[1:])) if len(shape) == 4 else shape[0]
        return self.constant((RANDOM.standard_normal(shape) * np.sqrt(2 / fan_in)).astype(np.float32))

    def add(self, kind: str, *inputs: str, **attributes: Any) -> str:
        output = f"n{len(self.nodes)}"
        self.nodes.append(helper.make_node(kind, list(inputs), [output], **attributes))
        return output

    def dense(self, values: str, width_in: int, width: int) -> str:
        bias = self.constant(np.zeros(width, np.float32))
        return self.add("Add", self.add("MatMul", values, self.weight(width_in, width)), bias)

    def save(self, folder: pathlib.Path, inputs: dict[str, tuple[int, list[int | str]]], logits: str) -> None:
        """Writes the network and the names of its classes."""
        self.nodes.append(helper.make_node("Identity", [logits], ["logits"]))
        given = [helper.make_tensor_value_info(name, kind, shape) for name, (kind, shape) in inputs.items()]
        output = helper.make_tensor_value_info("logits", TensorProto.FLOAT, ["batch", len(CLASSES)])
        graph = helper.make_graph(self.nodes, folder.name, given, [output], self.weights)
        model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
        checker.check_model(model)
        folder.mkdir(parents=True)
        save(model, folder / "model.onnx")
        names = {"id2label": dict(enumerate(CLASSES)), "max_position_embeddings": LONGEST}
        (folder / "config.json").write_text(json.dumps(names))


def labels(count: int) -> list[str]:
    return [CLASSES[at] for at in RANDOM.integers(0, len(CLASSES), count)]


def perceptron(folder: pathlib.Path, columns: int) -> None:
    """A network with one hidden layer."""
    network = Network()
    hidden = network.add("Relu", network.dense("features", columns, 64))
    logits = network.dense(hidden, 64, len(CLASSES))
    network.save(folder, {"features": (TensorProto.FLOAT, ["batch", columns])}, logits)


def wide(folder: pathlib.Path) -> None:
    """A small network, and long rows of numbers in an NPZ file."""
    perceptron(folder / "wide", WIDE_COLUMNS)
    features = RANDOM.standard_normal((WIDE_ROWS, WIDE_COLUMNS), np.float32)
    np.savez(folder / "wide.npz", record_id=np.arange(WIDE_ROWS), label=np.array(labels(WIDE_ROWS)), features=features)


def table(folder: pathlib.Path, rows: int) -> None:
    """A small network, and rows of numbers in a CSV file."""
    perceptron(folder / "table", COLUMNS)
    values = RANDOM.standard_normal((rows, COLUMNS)).round(4)
    frame = pandas.DataFrame(values, columns=[f"x{at}" for at in range(COLUMNS)])
    frame["label"] = labels(rows)
    frame.to_csv(folder / "table.csv", index_label="record_id")


def pictures(folder: pathlib.Path, count: int) -> None:
    """A ResNet-18 as it is exported, with its normalisation folded into the convolutions, and JPEGs."""
    network = Network()

    def convolution(values: str, channels_in: int, channels: int, side: int, stride: int) -> str:
        kernel = network.weight(channels, channels_in, side, side)
        bias = network.constant(np.zeros(channels, np.float32))
        return network.add("Conv", values, kernel, bias, kernel_shape=[side] * 2, strides=[stride] * 2, pads=[side // 2] * 4)

    values = network.add("Relu", convolution("pixel_values", 3, 64, 7, 2))
    values = network.add("MaxPool", values, kernel_shape=[3, 3], strides=[2, 2], pads=[1] * 4)
    channels_in = 64
    for channels in [64, 128, 256, 512]:
        for stride in [1 if channels == 64 else 2, 1]:
            inner = network.add("Relu", convolution(values, channels_in, channels, 3, stride))
            inner = convolution(inner, channels, channels, 3, 1)
            if channels != channels_in:
                values = convolution(values, channels_in, channels, 1, stride)
            values = network.add("Relu", network.add("Add", values, inner))
            channels_in = channels
    values = network.add("Flatten", network.add("GlobalAveragePool", values))
    logits = network.dense(values, channels_in, len(CLASSES))
    network.save(folder / "pictures", {"pixel_values": (TensorProto.FLOAT, ["batch", 3, 224, 224])}, logits)
    settings = {
        "image_processor_type": "ConvNextImageProcessor",
        "size": {"shortest_edge": 224},
        "crop_pct": 0.875,
        "resample": 3,
        "image_mean": [0.485, 0.456, 0.406],
        "image_std": [0.229, 0.224, 0.225],
    }
    (folder / "pictures" / "preprocessor_config.json").write_text(json.dumps(settings))
    for at, label in enumerate(labels(count)):
        rough = RANDOM.integers(0, 256, (9, 12, 3), np.uint8)
        path = folder / "photos" / label / f"{at:05}.jpg"
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(rough).resize((400, 300), Image.Resampling.BICUBIC).save(path, quality=85)


def texts(folder: pathlib.Path, count: int) -> None:
    """An encoder in the shape of MiniLM with its tokenizer, and sentences of 5 to 25 words."""
    width, heads, layers = 384, 12, 6
    network = Network()

    def normal(values: str) -> str:
        scale, bias = (network.constant(np.full(width, fill, np.float32)) for fill in [1, 0])
        return network.add("LayerNormalization", values, scale, bias)

    def split(values: str, order: list[int]) -> str:
        shape = network.constant(np.array([0, 0, heads, width // heads], np.int64))
        return network.add("Transpose", network.add("Reshape", values, shape), perm=order)

    words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", *(f"word{at}" for at in range(WORDS))]
    positions = network.add("Gather", network.add("Shape", "input_ids"), network.constant(np.array(1)))
    positions = network.add("Range", network.constant(np.array(0)), positions, network.constant(np.array(1)))
    values = network.add("Gather", network.weight(len(words), width), "input_ids")
    values = normal(network.add("Add", values, network.add("Gather", network.weight(LONGEST, width), positions)))
    mask = network.add("Cast", "attention_mask", to=TensorProto.FLOAT)
    mask = network.add("Unsqueeze", mask, network.constant(np.array([1, 2])))
    hidden = network.add("Mul", network.add("Sub", mask, network.constant(np.float32(1))), network.constant(np.float32(1e9)))
    for _ in range(layers):
        query, key, value = (network.dense(values, width, width) for _ in range(3))
        scores = network.add("MatMul", split(query, [0, 2, 1, 3]), split(key, [0, 2, 3, 1]))
        scores = network.add("Mul", scores, network.constant(np.float32((width // heads) ** -0.5)))
        shares = network.add("Softmax", network.add("Add", scores, hidden), axis=-1)
        seen = network.add("Transpose", network.add("MatMul", shares, split(value, [0, 2, 1, 3])), perm=[0, 2, 1, 3])
        seen = network.add("Reshape", seen, network.constant(np.array([0, 0, width])))
        values = normal(network.add("Add", values, network.dense(seen, width, width)))
        inner = network.dense(values, width, 4 * width)
        curve = network.add("Erf", network.add("Mul", inner, network.constant(np.float32(0.5**0.5))))
        curve = network.add("Add", curve, network.constant(np.float32(1)))
        inner = network.add("Mul", network.add("Mul", inner, curve), network.constant(np.float32(0.5)))
        values = normal(network.add("Add", values, network.dense(inner, 4 * width, width)))
    first = network.add("Gather", values, network.constant(np.array(0)), axis=1)
    shape: list[int | str] = ["batch", "sequence"]
    inputs = {name: (TensorProto.INT64, shape) for name in ["input_ids", "attention_mask"]}
    network.save(folder / "texts", inputs, network.dense(first, width, len(CLASSES)))
    tokenizer = Tokenizer(models.WordPiece({word: at for at, word in enumerate(words)}, unk_token="[UNK]"))
    tokenizer.normalizer = normalizers.BertNormalizer()
    tokenizer.pre_tokenizer = pre_tokenizers.BertPreTokenizer()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    tokenizer.save(str(folder / "texts" / "tokenizer.json"))
    lines = [" ".join(f"word{at}" for at in RANDOM.integers(0, WORDS, RANDOM.integers(5, 26))) for _ in range(count)]
    pandas.DataFrame({"text": lines, "label": labels(count)}).to_csv(folder / "texts.csv", index_label="record_id")


if __name__ == "__main__":
    place = pathlib.Path(sys.argv[1])
    table(place, int(sys.argv[2]))
    if sys.argv[3:]:
        pictures(place, int(sys.argv[3]))
        texts(place, int(sys.argv[4]))
        wide(place)
