"""Compares what models answer in Fieldmark with what they answer in the library they come from, record by record.

    pip install torch torchvision transformers timm sentence-transformers onnx onnxscript
    FIELDMARK=target/debug/fieldmark python tests/compare/models.py [PART-OF-A-NAME…]

Models are downloaded from Hugging Face, exported to ONNX, imported with `fieldmark import` and asked with `fieldmark run`.
Their library gets one record at a time: a text, two texts, or the picture in a file. It prints figures for `docs/reference/benchmarks.md`.
"""

import inspect
import itertools
import json
import pathlib
import sys
import tempfile
import tomllib
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import timm
import torch
from command import fieldmark, imported
from huggingface_hub import snapshot_download
from PIL import Image
from records import QUESTIONS, TEXTS, photos
from sentence_transformers import CrossEncoder, SentenceTransformer
from transformers import (
    AutoImageProcessor,
    AutoModel,
    AutoModelForImageClassification,
    AutoModelForSequenceClassification,
    AutoTokenizer,
)

# Texts that are asked at once.
TOGETHER = 5

Answer = Callable[[Any], Any]


def export(model: torch.nn.Module, inputs: dict[str, torch.Tensor], output: str, folder: pathlib.Path) -> None:
    """`model.onnx`, for any number of records and of tokens."""
    taken = {name: inputs[name] for name in inspect.signature(model.forward).parameters if name in inputs}
    free = {name: {0: "batch"} | ({1: "sequence"} if value.ndim == 2 else {}) for name, value in taken.items()}
    options = {"input_names": list(taken), "output_names": [output], "dynamic_shapes": free}
    torch.onnx.export(model, kwargs=taken, f=folder / "model.onnx", dynamo=True, verbose=False, **options)


def of_texts(kind: type, output: str, name: str, folder: pathlib.Path) -> tuple[Any, Any]:
    """Exports a model of texts with its tokenizer."""
    tokenizer, model = AutoTokenizer.from_pretrained(name), kind.from_pretrained(name).eval()
    tokenizer.save_pretrained(folder)
    export(model, tokenizer(["one text", "and another, longer one"], padding=True, return_tensors="pt"), output, folder)
    return tokenizer, model


def sentiment(name: str, folder: pathlib.Path) -> Answer:
    tokenizer, model = of_texts(AutoModelForSequenceClassification, "logits", name, folder)
    return lambda text: model(**tokenizer(text, truncation=True, return_tensors="pt")).logits[0]


def relevance(name: str, folder: pathlib.Path) -> Answer:
    of_texts(AutoModelForSequenceClassification, "logits", name, folder)
    return CrossEncoder(name, device="cpu").predict


def meaning(name: str, folder: pathlib.Path) -> Answer:
    of_texts(AutoModel, "last_hidden_state", name, folder)
    return SentenceTransformer(name, device="cpu").encode


def pictures(name: str, folder: pathlib.Path) -> Answer:
    processor = AutoImageProcessor.from_pretrained(name, backend="pil")
    model = AutoModelForImageClassification.from_pretrained(name).eval()
    export(model, processor([Image.new("RGB", (300, 200))] * 2, return_tensors="pt"), "logits", folder)
    return lambda file: model(**processor(Image.open(file), return_tensors="pt")).logits[0]


def pictures_of_timm(name: str, folder: pathlib.Path) -> Answer:
    model = timm.create_model(f"hf-hub:{name}", pretrained=True).eval()
    prepare = timm.data.create_transform(**timm.data.resolve_model_data_config(model))
    export(model, {"x": torch.zeros(2, *model.pretrained_cfg["input_size"])}, "logits", folder)
    return lambda file: model(prepare(Image.open(file))[None])[0]


# Model, library, how it is made, and its records.
MODELS: list[tuple[str, str, Callable[[str, pathlib.Path], Answer], str]] = [
    ("distilbert/distilbert-base-uncased-finetuned-sst-2-english", "transformers", sentiment, "texts"),
    ("google/vit-base-patch16-224", "transformers", pictures, "photos"),
    ("timm/resnet18.a1_in1k", "timm", pictures_of_timm, "photos"),
    ("cross-encoder/ms-marco-MiniLM-L6-v2", "sentence-transformers", relevance, "pairs"),
    ("sentence-transformers/all-MiniLM-L6-v2", "sentence-transformers", meaning, "texts"),
]


def requests(package: pathlib.Path, records: list[Any]) -> Iterator[pathlib.Path]:
    """Files for `fieldmark run`: photos one by one, texts together with others of another length."""
    if isinstance(records[0], pathlib.Path):
        yield from records
        return
    inputs = tomllib.loads((package / "fieldmark.toml").read_text())["input"]
    for at in range(0, len(records), TOGETHER):
        some = records[at : at + TOGETHER]
        columns = zip(*some, strict=True) if isinstance(some[0], tuple) else [some]
        file = package.with_name(f"{at}.json")
        file.write_text(json.dumps({one["name"]: list(column) for one, column in zip(inputs, columns, strict=True)}))
        yield file


def compare(name: str, library: str, make: Callable[[str, pathlib.Path], Answer], records: list[Any]) -> str:
    """A row of the table."""
    with tempfile.TemporaryDirectory() as home:
        folder = pathlib.Path(home, "model")
        snapshot_download(name, local_dir=folder, allow_patterns=["*.json", "*.txt", "*.md"])
        answer = make(name, folder)
        with torch.inference_mode():
            right = np.array([np.asarray(answer(record), float).reshape(-1) for record in records])
        package, _ = imported(folder)
        answers = [fieldmark("run", package, "--input", file)["outputs"][0]["data"] for file in requests(package, records)]
        found = np.concatenate(answers).astype(float).reshape(right.shape)
    equal = (found.argmax(1) == right.argmax(1)).sum() if make in [sentiment, pictures, pictures_of_timm] else None
    classes = "" if equal is None else f"{equal} of {len(records)}"
    return f"| {name} | {library} | {len(records)} | {np.abs(found - right).max():.1g} | {classes} |"


def main(parts: list[str]) -> None:
    print("| model | library | records | greatest difference | equal classes |\n| --- | --- | --- | --- | --- |")
    with tempfile.TemporaryDirectory() as home:
        records = {"texts": TEXTS, "pairs": list(itertools.product(QUESTIONS, TEXTS[:10])), "photos": []}
        for at, photo in enumerate(photos(crops=15)):
            records["photos"].append(pathlib.Path(home, f"{at}.png"))
            Image.fromarray(photo).save(records["photos"][-1])
        for name, library, make, kind in MODELS:
            if not parts or any(part in name for part in parts):
                print(compare(name, library, make, records[kind]), flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
