"""Makes packages of distilbert-SST-2 and ResNet-18 from their hubs, on which `docs/reference/benchmarks.md` compresses, explains and exports.

    FIELDMARK=target/debug/fieldmark python tests/compare/packages.py DIR

It needs the libraries of `models.py`.
"""

import json
import pathlib
import sys
import tempfile

from command import fieldmark
from huggingface_hub import snapshot_download
from models import pictures_of_timm, sentiment
from timm.data import ImageNetInfo

MODELS = [
    ("distilbert/distilbert-base-uncased-finetuned-sst-2-english", sentiment, "distilbert-sst2"),
    ("timm/resnet18.a1_in1k", pictures_of_timm, "resnet18"),
]


def imagenet_labels() -> list[str]:
    """The first name of each class, with its WordNet id where two have the same."""
    about = ImageNetInfo()
    names = [description.split(",")[0] for description in about.label_descriptions()]
    return [name if names.count(name) == 1 else f"{name} {id}" for name, id in zip(names, about.label_names(), strict=True)]


def main(packages: pathlib.Path) -> None:
    for name, export, package in MODELS:
        with tempfile.TemporaryDirectory() as home:
            folder = pathlib.Path(home, package)
            snapshot_download(name, local_dir=folder, allow_patterns=["*.json", "*.txt", "*.md"])
            export(name, folder)
            print(package, fieldmark("import", "--from", folder, packages / package)["to_fill_in"])
    # timm's folders do not name their classes.
    manifest = packages / "resnet18" / "fieldmark.toml"
    manifest.write_text(manifest.read_text().replace("[model]\n", f"[model]\nlabels = {json.dumps(imagenet_labels())}\n", 1))


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
