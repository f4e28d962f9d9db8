"""Two Hub classifiers on the real shifts of `../shared/data/shifts`.

shifts.py DATA companies CASE        writes three companies' data to the working directory
shifts.py DATA score CASE FOLDER     prints the accuracy of the model in FOLDER on the other rows, by transformers or timm
shifts.py DATA features OUT          writes each case's features, and each model's last layer and probes, as FP32
"""

import csv
import io
import json
import sys
import tarfile
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import timm
import torch
from PIL import Image, ImageDraw
from sklearn.linear_model import LogisticRegressionCV
from transformers import AutoModelForSequenceClassification, AutoTokenizer

DATA = Path(sys.argv[1])
COMPANIES = ["acme", "globex", "initech"]
# The records of one company.
RECORDS = {"finance": 1000, "products": 600, "sst": 250, "sst_reference": 250, "office": 700}
TEXT_MODEL = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
IMAGE_MODEL = "hf-hub:timm/resnet18.a1_in1k"
BATCH = 32


def rows(case: str) -> list[dict[str, str]]:
    with (DATA / f"{case}.csv").open(newline="") as file:
        return list(csv.DictReader(file))


@cache
def photos() -> dict[str, bytes]:
    with tarfile.open(DATA / "office.tar.gz") as archive:
        return {member.name: file.read() for member in archive if (file := archive.extractfile(member))}


def examples(case: str) -> tuple[list[Any], np.ndarray]:
    if case == "office":
        images = [Image.open(io.BytesIO(photos()[row["image"]])).convert("RGB") for row in rows(case)]
        return images, np.array([int(row["label"]) for row in rows(case)])
    return [row["text"] for row in rows(case)], np.array([int(row["label"] == "POSITIVE") for row in rows(case)])


def companies(case: str) -> None:
    names = timm.data.ImageNetInfo()
    for at, company in enumerate(COMPANIES):
        own = rows(case)[at * RECORDS[case] : (at + 1) * RECORDS[case]]
        path, table = Path(f"{company}.csv"), [("text", "label")] + [(row.get("text", ""), row["label"]) for row in own]
        if case == "office":
            path, table = Path(f"{company}-images", "labels.csv"), [("file", "label")]
            path.parent.mkdir()
            for row in own:
                path.with_name(Path(row["image"]).name).write_bytes(photos()[row["image"]])
                table.append((Path(row["image"]).name, names.index_to_description(int(row["label"]))))
        with path.open("w", newline="") as file:
            csv.writer(file).writerows(table)


def load(case: str, folder: str | None = None) -> tuple[Callable[[list[Any]], Any], Any]:
    """A function from examples to logits, and the model's last layer."""
    if case == "office":
        network = timm.create_model(f"local-dir:{folder}" if folder else IMAGE_MODEL, pretrained=True).eval()
        transform = timm.data.create_transform(**timm.data.resolve_model_data_config(network))
        return lambda images: network(torch.stack([transform(image) for image in images])), network.get_classifier()
    tokenizer = AutoTokenizer.from_pretrained(folder or TEXT_MODEL)
    model = AutoModelForSequenceClassification.from_pretrained(folder or TEXT_MODEL).eval()
    return lambda texts: model(**tokenizer(texts, padding=True, truncation=True, return_tensors="pt")).logits, model.classifier


def run(predict: Callable[[list[Any]], Any], inputs: list[Any]) -> np.ndarray:
    order = sorted(range(len(inputs)), key=lambda at: len(inputs[at]) if isinstance(inputs[at], str) else 0)
    with torch.inference_mode():
        batches = [predict([inputs[at] for at in order[start : start + BATCH]]) for start in range(0, len(order), BATCH)]
    return torch.cat(batches).numpy()[np.argsort(order)]


def score(case: str, folder: str) -> None:
    (inputs, labels), used = examples(case), len(COMPANIES) * RECORDS[case]
    print((run(load(case, folder)[0], inputs[used:]).argmax(1) == labels[used:]).mean())


def probes(case: str) -> list[Any]:
    """Inputs like those that `campaign create --improve` generates."""
    random = np.random.default_rng(0)
    if case != "office":
        tokens = sorted(token.lstrip("#") for token in AutoTokenizer.from_pretrained(TEXT_MODEL).get_vocab())
        words = [token for token in tokens if token.isalnum()]
        return [" ".join(words[at] for at in random.integers(len(words), size=random.integers(3, 12))) for _ in range(1000)]
    images = [Image.new("RGB", (128, 128), tuple(random.integers(256, size=3).tolist())) for _ in range(500)]
    for draw in map(ImageDraw.Draw, images):
        for _ in range(random.integers(3, 28)):
            centre, size = random.uniform(0, 128, 2), 1 + random.uniform(size=2) ** 2 * 128 / 3
            shape = draw.ellipse if random.integers(2) else draw.rectangle
            shape([*(centre - size), *(centre + size)], tuple(random.integers(256, size=3).tolist()))
    return images


def features(out: Path) -> None:
    alone = {}
    for cases in [["finance", "products", "sst", "sst_reference"], ["office"]]:
        predict, layer = load(cases[0])
        layer.register_forward_hook(lambda _layer, inputs, _logits: inputs[0])
        shared = {"probes": run(predict, probes(cases[0])), "weights": layer.weight.detach(), "bias": layer.bias.detach()}
        for case in cases:
            (inputs, labels), count = examples(case), RECORDS[case]
            vectors = run(predict, inputs)
            for name, values in (shared | {"features": vectors, "labels": labels}).items():
                np.asarray(values, "<f4").tofile(out / f"{case}.{name}")
            own = LogisticRegressionCV(Cs=[0.01, 0.1, 1, 10], cv=3, max_iter=300).fit(vectors[:count], labels[:count])
            alone[case] = own.score(vectors[count:], labels[count:])
    (out / "alone.json").write_text(json.dumps(alone))


match sys.argv[2:]:
    case ["companies", name]:
        companies(name)
    case ["score", name, model_folder]:
        score(name, model_folder)
    case ["features", out_folder]:
        features(Path(out_folder))
    case _:
        sys.exit(__doc__)
