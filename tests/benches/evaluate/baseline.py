"""Scores a model of `make.py` with ONNX Runtime, as one does it in Python, and prints how long it took.

python baseline.py FOLDER table|wide|pictures|texts [POSITIVE]

The score is the accuracy or, with a positive class, its AUROC.
"""

import json
import pathlib
import sys
import time
from collections.abc import Iterator

import numpy as np
import onnxruntime
import pandas
from PIL import Image
from scipy.special import softmax
from sklearn.metrics import roc_auc_score
from tokenizers import Tokenizer

BATCH = 256
Batch = tuple[dict[str, np.ndarray], np.ndarray]


def table(folder: pathlib.Path) -> Iterator[Batch]:
    frame = pandas.read_csv(folder / "table.csv")
    features, labels = frame.drop(columns=["record_id", "label"]).to_numpy(np.float32), frame["label"].to_numpy()
    for at in range(0, len(frame), BATCH):
        yield {"features": features[at : at + BATCH]}, labels[at : at + BATCH]


def wide(folder: pathlib.Path) -> Iterator[Batch]:
    with np.load(folder / "wide.npz") as arrays:
        features, labels = arrays["features"], arrays["label"]
    for at in range(0, len(labels), BATCH):
        yield {"features": features[at : at + BATCH]}, labels[at : at + BATCH]


def pictures(folder: pathlib.Path) -> Iterator[Batch]:
    files = sorted((folder / "photos").glob("*/*.jpg"))
    mean, deviation = np.float32([0.485, 0.456, 0.406]), np.float32([0.229, 0.224, 0.225])

    def pixels(file: pathlib.Path) -> np.ndarray:
        with Image.open(file) as picture:
            width, height = picture.size
            shorter = min(width, height)
            size = (width * 256 // shorter, height * 256 // shorter)
            made = picture.convert("RGB").resize(size, Image.Resampling.BICUBIC)
        left, top = (size[0] - 224) // 2, (size[1] - 224) // 2
        values = np.asarray(made.crop((left, top, left + 224, top + 224)), np.float32) / 255
        return ((values - mean) / deviation).transpose(2, 0, 1)

    for at in range(0, len(files), BATCH):
        some = files[at : at + BATCH]
        yield {"pixel_values": np.stack([pixels(file) for file in some])}, np.array([file.parent.name for file in some])


def texts(folder: pathlib.Path) -> Iterator[Batch]:
    frame = pandas.read_csv(folder / "texts.csv")
    tokenizer = Tokenizer.from_file(str(folder / "texts" / "tokenizer.json"))
    tokenizer.enable_padding()
    for at in range(0, len(frame), BATCH):
        some = frame[at : at + BATCH]
        encoded = tokenizer.encode_batch(some["text"].tolist())
        inputs = {"input_ids": [one.ids for one in encoded], "attention_mask": [one.attention_mask for one in encoded]}
        yield {name: np.array(values, np.int64) for name, values in inputs.items()}, some["label"].to_numpy()


def main(folder: pathlib.Path, name: str, positive: str | None = None) -> None:
    classes = json.loads((folder / name / "config.json").read_text())["id2label"]
    classes = np.array([classes[str(at)] for at in range(len(classes))])
    session = onnxruntime.InferenceSession(folder / name / "model.onnx")
    started = time.perf_counter()
    within, right, count = 0.0, 0, 0
    outputs, targets = [], []
    for inputs, labels in {"table": table, "wide": wide, "pictures": pictures, "texts": texts}[name](folder):
        asked = time.perf_counter()
        (logits,) = session.run(None, inputs)
        within += time.perf_counter() - asked
        right += int((classes[logits.argmax(-1)] == labels).sum())
        count += len(labels)
        if positive:
            outputs.append(logits)
            targets.append(labels == positive)
    score = right / count
    if positive:
        probabilities = softmax(np.concatenate(outputs), axis=1)[:, list(classes).index(positive)]
        score = float(roc_auc_score(np.concatenate(targets), probabilities))
    seconds = time.perf_counter() - started
    print(json.dumps({"seconds": seconds, "seconds_in_model": within, "records": count, "score": score}))


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]), *sys.argv[2:])
