"""Times a feedback report on a neural model in isolated mode, from `feedback join` until it is sent, with real nodes on loopback.
`campaign-1k` times a whole campaign on its last layer instead. `load-1k` times one report on the idle machine, and then five beside
two busy processes for each core. Its baseline is the idle time, multiplied by the slowdown of ONNX Runtime under that load.

The baseline is ONNX Runtime on one thread at batch 1, on the same graph and records, without tokenising, decoding or preprocessing.

Each record's label is the prediction of `fieldmark evaluate`, whose accuracy is therefore 1. A report's exact sums never leave its
node, so the check is that no record fails, and that the leaderboard's score is 1 within its noise.
"""

import argparse
import csv
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
from nodes import Node, parties, start_network
from PIL import Image, ImageOps, JpegImagePlugin
from tokenizers import Tokenizer


@dataclass(frozen=True)
class Case:
    model: str
    has_images: bool
    records: int
    goal: float
    is_campaign: bool = False
    is_loaded: bool = False


@dataclass(frozen=True)
class Run:
    """Times are in seconds since `feedback join` started. `run_time` is the worst case that it stated."""

    # The duration of `data add`, which comes before the timed part.
    registering: float
    sent: float
    joined: float
    charged: float
    scored: float
    planned: float
    run_time: dict[str, Any]
    failed: int
    score: float
    tolerance: float
    matches_evaluate: bool


@dataclass(frozen=True)
class CampaignRun:
    """Times are in seconds since `campaign join` started."""

    # Until the campaign has finished, with its verdict and any new version.
    sent: float
    joined: float
    first_round: float
    rounds: int
    # Whether the selection scored the parent on its own predictions as 1, within its noise.
    matches_evaluate: bool


DISTILBERT = "hf:distilbert/distilbert-base-uncased-finetuned-sst-2-english"
CASES = {
    "distilbert-1k": Case(DISTILBERT, has_images=False, records=1_000, goal=7),
    "distilbert-10k": Case(DISTILBERT, has_images=False, records=10_000, goal=3),
    "resnet-1k": Case("hf:microsoft/resnet-18", has_images=True, records=1_000, goal=4),
    "campaign-1k": Case(DISTILBERT, has_images=False, records=1_000, goal=10, is_campaign=True),
    "load-1k": Case(DISTILBERT, has_images=False, records=1_000, goal=1.5, is_loaded=True),
}
RECORDS_DEFAULT = 1_000
LOADED_RUNS, BUSY_PER_CORE = 5, 2
# A window is released only with a second company's report, which is not timed.
PARTNER_RECORDS = 20
COMPANIES = ["company", "partner"]
PARTIES = parties(COMPANIES)
SERIES = "bench"
DATASET = "records"


def texts(data: Path, count: int) -> list[str]:
    with (data / "banking77/train.csv").open(newline="", encoding="utf-8") as file:
        return random.Random(0).sample([row["text"].strip() for row in csv.DictReader(file)], count)


def photos(data: Path, count: int, folder: Path) -> Iterator[str]:
    """Distinct crops of COCO's photos, with nearly their size and with their JPEG settings."""
    originals = [JpegImagePlugin.JpegImageFile(path) for path in sorted((data / "detection-coco/images").iterdir())]
    for at in range(count):
        variant, index = divmod(at, len(originals))
        photo = originals[index]
        cropped = photo.crop((variant % 16, variant // 16, photo.width, photo.height))
        cropped.save(folder / f"{at}.jpg", qtables=photo.quantization, subsampling=JpegImagePlugin.get_sampling(photo))
        yield f"{at}.jpg"


def write_dataset(case: Case, folder: Path, inputs: list[str], labels: list[str]) -> Path:
    with (folder / "labels.csv").open("w", newline="", encoding="utf-8") as file:
        table = csv.writer(file)
        table.writerow(["record_id", "file" if case.has_images else "text", "label"])
        table.writerows((f"r{at}", *row) for at, row in enumerate(zip(inputs, labels, strict=True)))
    return folder if case.has_images else folder / "labels.csv"


def labelled_dataset(case: Case, tool: Node, package: Path, data: Path, folder: Path) -> Path:
    """Records whose labels are the predictions of `evaluate`."""
    folder.mkdir()
    inputs = list(photos(data, case.records, folder)) if case.has_images else texts(data, case.records)
    classes = manifest(package)["model"]["labels"]
    dataset = write_dataset(case, folder, inputs, [classes[at % 2] for at in range(case.records)])
    output = folder.with_suffix(".csv")
    tool("evaluate", package, "--dataset", dataset, "--predictions", output)
    with output.open(newline="", encoding="utf-8") as file:
        predictions = {row["id"]: row["prediction"] for row in csv.DictReader(file)}
    return write_dataset(case, folder, inputs, [predictions[f"r{at}"] for at in range(case.records)])


def manifest(package: Path) -> dict[str, Any]:
    return tomllib.loads((package / "fieldmark.toml").read_text(encoding="utf-8"))


def requests(case: Case, package: Path, folder: Path) -> Iterator[dict[str, Any]]:
    with (folder / "labels.csv").open(newline="", encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    if case.has_images:
        for row in rows:
            pixels = np.asarray(ImageOps.fit(Image.open(folder / row["file"]).convert("RGB"), (224, 224)), dtype=np.float32)
            image = np.ascontiguousarray((pixels.transpose(2, 0, 1)[None] / 255 - 0.45) / 0.225)
            yield {"image": image, "pixel_values": image}
        return
    tokenizer = Tokenizer.from_file(str(package / manifest(package)["tokenizer"]["file"]))
    tokenizer.no_padding()
    for row in rows:
        ids = np.array([tokenizer.encode(row["text"]).ids], dtype=np.int64)
        yield {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}


def baseline(case: Case, package: Path, folder: Path, clock: Callable[[], float] = time.thread_time) -> float:
    """The time of ONNX Runtime. Other programs cannot inflate it on the default clock."""
    graph = next(package.rglob("*.onnx"), None)
    if graph is None:
        sys.exit(f"{case.model} was not exported to ONNX")
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    session = onnxruntime.InferenceSession(graph, options, providers=["CPUExecutionProvider"])
    seconds = 0.0
    for request in requests(case, package, folder):
        inputs = {declared.name: request[declared.name] for declared in session.get_inputs()}
        started = clock()
        session.run(None, inputs)
        seconds += clock() - started
    return seconds


def wait_for(state: str, events: Path, started: float, timeout: float) -> float:
    """The seconds until a contribution reaches a state. Polling the node instead would take CPU time from it."""
    while f'"state":"{state}"' not in (text := events.read_text()):
        if '"state":"failed"' in text or time.time() > started + timeout:
            sys.exit(f"the report did not reach the state {state}:\n{text}")
        time.sleep(0.1)
    print(f"{time.time() - started:7.1f} s  {state}", file=sys.stderr)
    return time.time() - started


def report(case: Case, options: argparse.Namespace, package: Path, datasets: list[Path]) -> Run:
    """One report in a new network, whose nodes have timed nothing yet."""
    with ExitStack() as stack:
        lab, _, company, partner = start_network(
            options.fieldmark, Path(tempfile.mkdtemp(dir=package.parent)), stack, COMPANIES
        )
        model = manifest(package)["model"]["name"]
        lab("publish", package)
        size = [] if case.records == RECORDS_DEFAULT else ["--records-max", case.records]
        lab.retry("feedback", "create", model, "--name", SERIES, *PARTIES, "--reports-expected", 2, *size)
        for node in (company, partner):
            node.retry("pull", model)
            node.retry("feedback", "show", SERIES)
        partner("data", "add", datasets[1], "--name", DATASET)
        started = time.time()
        company("data", "add", datasets[0], "--name", DATASET)
        registering = time.time() - started
        print(f"registering took {registering:.1f} s", file=sys.stderr)
        events = company.spawn(stack, "events")
        started = time.time()
        joining = company("feedback", "join", SERIES, "--dataset", DATASET, "--yes", "--force")
        joined = time.time() - started
        run_time = joining["run_time"]
        print(f"{joined:7.1f} s  joined: {run_time}", file=sys.stderr)
        charged = wait_for("reserved", events, started, options.timeout)
        scored = wait_for("outbox", events, started, options.timeout)
        contribution = company("challenge", "show", SERIES)["contribution"]
        planned = contribution.get("sends_at_ms", 1_000 * time.time()) / 1_000 - started
        print(f"{scored:7.1f} s  planned for {planned:.1f} s: {contribution['counts']}", file=sys.stderr)
        # The company only waits from here on, so the partner takes no CPU time from it.
        with ThreadPoolExecutor() as pool:
            second = pool.submit(partner, "feedback", "join", SERIES, "--dataset", DATASET, "--yes", "--force")
            sent = wait_for("uploaded", events, started, options.timeout)
            second.result()
        board = lab("leaderboard", SERIES, "--wait", options.timeout)["models"][0]
    counts = contribution["counts"]
    failed = case.records - counts["labelled"] + counts["models"][0]["failed"]
    # The margin of a 95% interval alone would fail one correct run in forty.
    tolerance = 1.5 * (board["score"] - board["lo"])
    return Run(
        registering=registering,
        sent=sent,
        joined=joined,
        charged=charged,
        scored=scored,
        planned=planned,
        run_time=run_time,
        failed=failed,
        score=board["score"],
        tolerance=tolerance,
        matches_evaluate=failed == 0 and board["score"] + tolerance >= 1,
    )


def campaign(options: argparse.Namespace, package: Path, datasets: list[Path]) -> CampaignRun:
    """A whole campaign on the last layer in a new network. The partner joins first, and has few records."""
    with ExitStack() as stack:
        lab, _, company, partner = start_network(
            options.fieldmark, Path(tempfile.mkdtemp(dir=package.parent)), stack, COMPANIES
        )
        model = manifest(package)["model"]["name"]
        lab("publish", package)
        terms = [*PARTIES, "--companies", 2, "--records", RECORDS_DEFAULT]
        lab.retry("campaign", "create", "--improve", model, "--name", SERIES, *terms)
        for node, dataset in zip((company, partner), datasets, strict=True):
            node.retry("pull", model)
            node.retry("campaign", "show", SERIES)
            node("data", "add", dataset, "--name", DATASET)
        partner("campaign", "join", SERIES, "--dataset", DATASET, "--yes")
        events = company.spawn(stack, "events")
        started = time.time()
        company("campaign", "join", SERIES, "--dataset", DATASET, "--yes")
        joined = time.time() - started
        first_round = wait_for("uploaded", events, started, options.timeout)
        finished = lab("campaign", "show", SERIES, "--wait")
        sent = time.time() - started
    parent = finished["selection"]["metrics"][1]["parent"]
    return CampaignRun(sent, joined, first_round, finished["released"], parent["hi"] >= 0.97)


def under_load(case: Case, options: argparse.Namespace, package: Path, datasets: list[Path]) -> tuple[list[Run], float]:
    """The reports beside busy processes, and their baseline."""
    plain = baseline(case, package, package.parent / "company", time.perf_counter)
    idle = report(case, options, package, datasets)
    with ExitStack() as stack:
        for _ in range(BUSY_PER_CORE * len(os.sched_getaffinity(0))):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"])).kill)
        slowdown = baseline(case, package, package.parent / "company", time.perf_counter) / plain
        print(f"the idle report took {idle.sent:.1f} s; the load slows ONNX Runtime {slowdown:.2f} times", file=sys.stderr)
        return [report(case, options, package, datasets) for _ in range(LOADED_RUNS)], idle.sent * slowdown


def measure(name: str, options: argparse.Namespace, scratch: Path) -> bool:
    case = CASES[name]
    case = replace(case, model=options.model or case.model, records=options.records or case.records)
    tool = Node(options.fieldmark, scratch / "none")
    package = scratch / "model"
    tool("import", "--from", case.model, package, "--license", "apache-2.0")
    datasets = [
        labelled_dataset(replace(case, records=records), tool, package, options.data, scratch / owner)
        for owner, records in [("company", case.records), ("partner", PARTNER_RECORDS)]
    ]
    runs: list[Run | CampaignRun] = []
    if case.is_loaded:
        loaded, plain = under_load(case, options, package, datasets)
        runs += loaded
        value, baseline_name = max(run.sent for run in runs), "the idle time, multiplied by the slowdown of ONNX Runtime"
    else:
        baselines = []
        for _ in range(options.runs):
            baselines.append(baseline(case, package, scratch / "company"))
            print(f"{name}: ONNX Runtime took {baselines[-1]:.1f} s", file=sys.stderr)
            runs.append((campaign if case.is_campaign else report)(case, options, package, datasets))
            print(f"{name}: {runs[-1]}", file=sys.stderr)
        value, plain = statistics.median(run.sent for run in runs), statistics.median(baselines)
        baseline_name = "ONNX Runtime on one thread at batch 1"
    line = {
        "name": f"neural/{name}",
        "value": value,
        "unit": "s",
        "baseline": plain,
        "baseline_name": baseline_name,
        "ratio": value / plain,
        "goal": case.goal,
        "records": case.records,
        "matches_evaluate": all(run.matches_evaluate for run in runs),
        "runs": [asdict(run) for run in runs],
    }
    text = "{name:<22} {value:7.1f} s  baseline {baseline:6.1f} s  ratio {ratio:.2f}  goal {goal}  matches evaluate: {matches_evaluate}"
    print(json.dumps(line) if options.json else text.format_map(line), flush=True)
    return bool(line["matches_evaluate"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fieldmark", type=Path, help="the binary")
    parser.add_argument("--case", choices=CASES, help="default: all")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--records", type=int, help="default: the case's")
    parser.add_argument("--model", help="another source for `fieldmark import`")
    parser.add_argument(
        "--data", type=Path, default=Path(__file__).parents[3] / "shared/data", help="has banking77 and detection-coco"
    )
    parser.add_argument("--timeout", type=int, default=3_600, help="seconds to wait for a report")
    parser.add_argument("--keep", action="store_true", help="keep the package, the datasets and the nodes' logs")
    parser.add_argument("--json", action="store_true")
    # `cargo xtask bench private` passes the same arguments to all its programs.
    options, _ = parser.parse_known_args()
    matches = []
    for name in [options.case] if options.case else CASES:
        with ExitStack() as stack:
            scratch = tempfile.mkdtemp() if options.keep else stack.enter_context(tempfile.TemporaryDirectory())
            print(f"{name}: working in {scratch}", file=sys.stderr)
            matches.append(measure(name, options, Path(scratch)))
    sys.exit(0 if all(matches) else "the scores differ from those of `evaluate`")


if __name__ == "__main__":
    main()
