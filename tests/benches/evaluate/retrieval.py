"""Measures retrieval in `fieldmark evaluate`, and prints a JSON list of [value, baseline] pairs.

python retrieval.py FIELDMARK speed DATASET     seconds, nDCG@10 and embedded passages, beside `search.py`
python retrieval.py FIELDMARK memory PASSAGES   peak MB of the largest process, beside the vectors plus 500 MB
"""

import json
import os
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
RUNS, DIMENSIONS, QUERIES = 3, 384, 256
MANIFEST = f"""
model = {{ name = "hashes", version = "1.0.0", runtime = "python", artifact = "predict.py" }}
input = [{{ name = "text", datatype = "BYTES", shape = [-1] }}]
output = [{{ name = "embedding", datatype = "FP32", shape = [-1, {DIMENSIONS}] }}]
"""
# Each number is 0.5 or -0.5, by the hash of the text.
PREDICT = f"""
from hashlib import shake_128

def predict(model, inputs):
    noise = b"".join(shake_128(text.encode()).digest({DIMENSIONS}) for text in inputs["text"])
    numbers = bytearray(4 * len(noise))
    numbers[3::4] = noise.translate(bytes([0x3F, 0xBF]) * 128)
    return {{"embedding": memoryview(numbers).cast("f", [len(inputs["text"]), {DIMENSIONS}])}}
"""


def run(command: list[str], **variables: str) -> tuple[float, Any]:
    """The wall time of a command, and the JSON that it prints."""
    started = time.perf_counter()
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} failed: {done.stdout}{done.stderr}")
    return time.perf_counter() - started, json.loads(done.stdout)


def fieldmark(scratch: Path, *words: str) -> tuple[float, Any]:
    hub = os.environ.get("HF_HOME", str(Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "huggingface")))
    return run([sys.argv[1], "--json", *words], FIELDMARK_DATA=str(scratch / "none"), XDG_CACHE_HOME=str(scratch), HF_HOME=hub)


def speed(scratch: Path, dataset: str) -> list[tuple[float, float]]:
    """Runs alternate. The first of each downloads the model or compiles bytecode, and is not timed."""
    package = str(scratch / "minilm")
    fieldmark(scratch, "import", "--no-onnx", "--from", f"hf:{MODEL}", package)
    ours, theirs = [], []
    for _ in range(1 + RUNS):
        seconds, expected = run([sys.executable, str(Path(__file__).with_name("search.py")), package, dataset])
        theirs.append(seconds)
        seconds, found = fieldmark(scratch, "evaluate", package, "--dataset", dataset, "--no-cache")
        ours.append(seconds)
    embedded = sum(map(int, re.findall(r"(\d+) embedded", " ".join(found["notes"]))))
    return [
        (statistics.median(ours[1:]), statistics.median(theirs[1:])),
        (100 * found["models"][0]["overall"]["value"], 100 * expected),
        (embedded, len(Path(dataset, "corpus.jsonl").read_bytes().splitlines())),
    ]


def memory(scratch: Path, passages: int) -> list[tuple[float, float]]:
    """Each query is the text of its one relevant passage."""
    asked = range(0, passages, -(-passages // QUERIES))
    row = '{{"_id": "{0}{1}", "text": "Passage {1}.' + " Some further words." * 15 + '"}}\n'
    files = {
        "model/fieldmark.toml": [MANIFEST],
        "model/predict.py": [PREDICT],
        "model/README.md": ["---\nlicense: mit\n---\nHashes texts.\n"],
        "beir/corpus.jsonl": (row.format("passage-", at) for at in range(passages)),
        "beir/queries.jsonl": (row.format("query-", at) for at in asked),
        "beir/qrels/test.tsv": ["query-id\tcorpus-id\tscore\n", *(f"query-{at}\tpassage-{at}\t1\n" for at in asked)],
    }
    for name, lines in files.items():
        (scratch / name).parent.mkdir(exist_ok=True)
        with (scratch / name).open("w") as file:
            file.writelines(lines)
    _, found = fieldmark(scratch, "evaluate", str(scratch / "model"), "--dataset", str(scratch / "beir"))
    if found["models"][0]["overall"]["value"] < 0.9999:
        sys.exit(f"a query did not find its own text: {found}")
    peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return [(peak / 1e6, passages * DIMENSIONS * 4 / 1e6 + 500)]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        part, subject = sys.argv[2:]
        print(json.dumps(speed(Path(folder), subject) if part == "speed" else memory(Path(folder), int(subject))))
