"""Compares Hugging Face models, imported unchanged and served by Fieldmark, with transformers' own pipelines.

    pip install 'fieldmark[transformers]' sentence-transformers
    FIELDMARK=target/debug/fieldmark python tests/compare/hub.py [--speech FILE.wav…] [PART-OF-A-NAME…]

It prints the parity figures of `docs/reference/benchmarks.md`, and fails if a model differs. With `--tiny`, as in `cargo xtask test`, it uses the random
models of `tests/python/tiny_hub.py` and downloads nothing. The reference gets one record at a time, and Fieldmark several texts.
"""

import argparse
import contextlib
import itertools
import json
import pathlib
import subprocess
import sys
import tempfile
import tomllib
import urllib.request
import wave

import numpy as np
import transformers
from command import PROGRAM, fieldmark
from PIL import Image
from records import QUESTIONS, TEXTS, photos

MODELS = {
    "distilbert/distilbert-base-uncased-finetuned-sst-2-english": "text-classification",
    "cross-encoder/ms-marco-MiniLM-L6-v2": "pairs",
    "sentence-transformers/all-MiniLM-L6-v2": "embedding",
    "timm/resnet18.a1_in1k": "image-classification",
    "google/vit-base-patch16-224": "image-classification",
    "dslim/bert-base-NER": "token-classification",
    "facebook/detr-resnet-50": "object-detection",
    "openai/whisper-tiny": "automatic-speech-recognition",
}
TINY = dict(zip(["text", "pairs", "sentences", "timm", "image", "ner", "detection", "speech"], MODELS.values(), strict=True))
PEOPLE = ["Ada Lovelace", "Søren", "The United Nations", "Dr. Chidi Okonkwo of Siemens"]
PLACES = ["Berlin", "São Paulo", "the Grand Canyon"]
RATE = 16_000
TEXTS_AT_ONCE = 12
TOLERANCE = 1e-4


def records(task, options):
    if task in ["image-classification", "object-detection"]:
        whole = [Image.fromarray(pixels) for pixels in photos(crops=0)]
        crops = [Image.fromarray(pixels) for pixels in photos(crops=1 if options.tiny or task == "object-detection" else 14)]
        return crops if options.tiny else whole + crops
    if task == "automatic-speech-recognition":
        tones = [np.sin(np.arange(RATE) * step).astype(np.float32) / 2 for step in [0.05, 0.4]]
        return [samples(file) for file in options.speech] or tones
    if task == "token-classification":
        return [f"{who} visited {where}." for who, where in itertools.product(PEOPLE, PLACES)]
    return list(itertools.product(QUESTIONS, TEXTS[:10])) if task == "pairs" else TEXTS


def samples(file):
    with wave.open(file) as audio:
        assert audio.getparams()[:3] == (1, 2, RATE), f"{file} must be 16-bit mono at {RATE} Hz"
        return np.frombuffer(audio.readframes(audio.getnframes()), "<i2").astype(np.float32) / 32768


def reference(task, source):
    """A function from a record to its labels, entities, boxes or transcript, and its numbers."""
    if task == "embedding":
        from sentence_transformers import SentenceTransformer

        model = SentenceTransformer(source, device="cpu")
        return lambda text: (None, model.encode(text))
    pipeline = transformers.pipeline("text-classification" if task == "pairs" else task, source, device="cpu")
    if task == "automatic-speech-recognition":
        return lambda audio: (pipeline(audio)["text"].strip(), [])
    if task == "token-classification":
        # The pipeline's `word` is decoded from tokens, and Fieldmark's is the text of the span.
        spelled = lambda text, one: one | {"word": text[one["start"] : one["end"]]}  # noqa: E731
        return lambda text: split([spelled(text, one) for one in pipeline(text, aggregation_strategy="first")])
    if task == "object-detection":
        return lambda image: split(pipeline(image))
    if task == "image-classification":
        return lambda image: split(pipeline(image, top_k=5, function_to_apply="none"))
    named = lambda record: dict(zip(["text", "text_pair"], record)) if task == "pairs" else record  # noqa: E731
    return lambda record: split(pipeline(named(record), top_k=5, truncation=True, function_to_apply="none"))


def split(results):
    return [{key: value for key, value in one.items() if key != "score"} for one in results], [one["score"] for one in results]


def requests(records):
    """The inputs of each request, as (name, datatype, array)."""
    if isinstance(records[0], Image.Image):
        return [[("image", "UINT8", np.asarray(image)[None])] for image in records]
    if isinstance(records[0], np.ndarray):
        return [[("audio", "FP32", audio[None]), ("sampling_rate", "INT32", np.array([RATE]))] for audio in records]
    table = np.array(records, object).reshape(len(records), -1)
    parts = [table[at : at + TEXTS_AT_ONCE] for at in range(0, len(table), TEXTS_AT_ONCE)]
    return [[(name, "BYTES", column) for name, column in zip(["text", "text_pair"], part.T)] for part in parts]


@contextlib.contextmanager
def served(package):
    """A function from the inputs of a request to the model's output."""
    words = [PROGRAM, "--json", "serve", package, "--http", "127.0.0.1:0", "--no-grpc", "--device", "cpu"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as server:
        address = None

        def infer(inputs):
            nonlocal address
            address = address or next(one["http"] for one in map(json.loads, server.stdout) if one.get("event") == "ready")
            tensors = [
                {"name": name, "datatype": kind, "shape": data.shape, "data": data.ravel().tolist()}
                for name, kind, data in inputs
            ]
            url = f"http://{address}/v2/models/{package.name}/infer"
            request = urllib.request.Request(
                url, json.dumps({"inputs": tensors}).encode(), {"Content-Type": "application/json"}
            )
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
                return json.load(response)["outputs"][0]

        try:
            yield infer
        finally:
            server.terminate()


def decoded(output, labels):
    """Fieldmark's output for each record, in the form of the reference."""
    if output["name"] == "transcript":
        return [(text, []) for text in output["data"]]
    if output["datatype"] == "BYTES":
        return [split(json.loads(text)) for text in output["data"]]
    rows = np.reshape(output["data"], output["shape"])
    if output["name"] == "embedding":
        return [(None, row) for row in rows]
    top = lambda row: np.argsort(-row)[:5]  # noqa: E731
    return [([{"label": labels[at] if labels else f"LABEL_{at}"} for at in top(row)], row[top(row)]) for row in rows]


def compare(name, task, source, home, options):
    """Prints a row of the table, and returns whether the outputs are equal."""
    package, given = home / "model", records(task, options)
    imported = fieldmark("import", "--no-onnx", "--from", source if options.tiny else f"hf:{source}", package)
    assert not [line for line in imported["to_fill_in"] if "fieldmark.toml" in line], imported
    labels = tomllib.loads((package / "fieldmark.toml").read_text())["model"].get("labels")
    with served(package) as infer:
        expected = list(map(reference(task, source), given))
        found = [record for inputs in requests(given) for record in decoded(infer(inputs), labels)]
    assert task == "embedding" or any(results for results, _ in expected), f"{name} predicts nothing"
    equal = [(ours[1], theirs[1]) for ours, theirs in zip(found, expected, strict=True) if ours[0] == theirs[0]]
    differences = [abs(ours - theirs) for pair in equal for ours, theirs in zip(*pair, strict=True)]
    cells = ["" if task == "embedding" else f"{len(equal)} of {len(given)}", f"{max(differences):.1g}" if differences else ""]
    print(f"| {name} | {task} | {len(given)} | {' | '.join(cells)} |", flush=True)
    return len(equal) == len(given) and all(difference < TOLERANCE for difference in differences)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("parts", nargs="*")
    parser.add_argument("--tiny", action="store_true")
    parser.add_argument("--speech", action="append", default=[])
    options = parser.parse_args()
    transformers.logging.set_verbosity_error()
    transformers.logging.disable_progress_bar()
    print("| model | task | records | equal results | greatest difference |\n| --- | --- | --- | --- | --- |")
    different = []
    for name, task in (TINY if options.tiny else MODELS).items():
        if options.parts and not any(part in name for part in options.parts):
            continue
        with tempfile.TemporaryDirectory() as home:
            source = f"{home}/{name}" if options.tiny else name
            if options.tiny:
                sys.path.append(str(pathlib.Path(__file__).parents[1] / "python"))
                import tiny_hub

                tiny_hub.main(home, [name])
            if not compare(name, task, source, pathlib.Path(home), options):
                different.append(name)
    sys.exit(f"different outputs: {', '.join(different)}" if different else 0)


if __name__ == "__main__":
    main()
