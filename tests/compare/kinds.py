"""Scores real models of each kind with their own libraries and the reference metrics, and compares `fieldmark evaluate` with that.

    pip install 'fieldmark[transformers]' sentence-transformers pytrec_eval-terrier seqeval jiwer pycocotools soundfile
    FIELDMARK=target/debug/fieldmark python tests/compare/kinds.py ../shared/data WORK [MODEL ...]

WORK keeps the derived datasets and the reference scores between runs.
"""

import contextlib
import csv
import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import jiwer
import pytrec_eval
import soundfile
import torch
import transformers
from PIL import Image
from pycocotools.coco import COCO
from pycocotools.cocoeval import COCOeval
from scipy.signal import resample
from sentence_transformers import CrossEncoder, SentenceTransformer
from seqeval.metrics import f1_score
from transformers.models.whisper.english_normalizer import BasicTextNormalizer

TOLERANCE = 0.005


def lines(path: Path) -> list[Any]:
    """The records of a JSON Lines file."""
    return [json.loads(line) for line in path.open()]


def beir(folder: Path) -> tuple[dict[str, str], dict[str, str], dict[str, dict[str, int]]]:
    """The passages, queries and judgements, by id."""
    qrels: dict[str, dict[str, int]] = {}
    for row in csv.DictReader((folder / "qrels/test.tsv").open(), delimiter="\t"):
        qrels.setdefault(row["query-id"], {})[row["corpus-id"]] = int(row["score"])
    corpus = {row["_id"]: f"{row['title']} {row['text']}" for row in lines(folder / "corpus.jsonl")}
    return corpus, {row["_id"]: row["text"] for row in lines(folder / "queries.jsonl")}, qrels


def ndcg(qrels: Any, run: Any) -> float:
    """The mean nDCG@10."""
    scores = pytrec_eval.RelevanceEvaluator(qrels, {"ndcg_cut.10"}).evaluate(run)
    return float(sum(one["ndcg_cut_10"] for one in scores.values()) / len(scores))


def retrieval(name: str, folder: Path) -> float:
    """Searches the whole corpus. E5's prompts are those of its model card."""
    (corpus, queries, qrels), model = beir(folder), SentenceTransformer(name)
    prompts = ["query: ", "passage: "] if "e5" in name else ["", ""]
    vectors = [
        model.encode(list(texts.values()), prompt=prompt) for texts, prompt in zip([queries, corpus], prompts, strict=True)
    ]
    rows = zip(queries, model.similarity(*vectors).tolist(), strict=True)
    return ndcg(qrels, {query: dict(zip(corpus, scores, strict=True)) for query, scores in rows})


def reranking(name: str, file: Path) -> float:
    """Ranks each query's own passages."""
    model, run = CrossEncoder(name, activation_fn=torch.nn.Identity()), {}
    for row in lines(file):
        scores = model.predict([(row["query"], passage) for passage in row["positive"] + row["negative"]])
        run[row["id"]] = {str(at): float(score) for at, score in enumerate(scores)}
    return ndcg({query: {"0": 1} for query in run}, run)


def entities(name: str, file: Path) -> float:
    """Each word gets the tag of its first piece."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    model, predicted = transformers.AutoModelForTokenClassification.from_pretrained(name), []
    for row in lines(file):
        pieces = tokenizer(row["tokens"], is_split_into_words=True, return_tensors="pt")
        tags = model(**pieces).logits[0].argmax(-1).tolist()
        predicted.append([model.config.id2label[tags[pieces.word_ids().index(word)]] for word in range(len(row["tokens"]))])
    return float(f1_score([row["ner_tags"] for row in lines(file)], predicted))


def speech(name: str, folder: Path) -> float:
    """The corpus WER, with Whisper's basic normaliser."""
    pipeline, normalise = transformers.pipeline("automatic-speech-recognition", name), BasicTextNormalizer()
    spoken, heard = [], []
    for row in csv.DictReader((folder / "metadata.csv").open()):
        samples, rate = soundfile.read(folder / row["file_name"], dtype="float32")
        spoken.append(normalise(row["transcription"]))
        heard.append(normalise(pipeline(resample(samples, len(samples) * 16_000 // rate))["text"]))
    return float(jiwer.wer(spoken, heard))


def detection(name: str, file: Path) -> float:
    """The mAP of all predicted boxes."""
    processor = transformers.AutoImageProcessor.from_pretrained(name)
    model, coco, found = transformers.AutoModelForObjectDetection.from_pretrained(name), COCO(file), []
    for entry in coco.imgs.values():
        image = Image.open(file.parent / "images" / entry["file_name"]).convert("RGB")
        [result] = processor.post_process_object_detection(
            model(**processor(image, return_tensors="pt")), 0, [image.size[::-1]]
        )
        for score, label, (x, y, right, bottom) in zip(
            *(result[key].tolist() for key in ["scores", "labels", "boxes"]), strict=True
        ):
            found.append({"image_id": entry["id"], "category_id": label, "score": score, "bbox": [x, y, right - x, bottom - y]})
    scores = COCOeval(coco, coco.loadRes(found), "bbox")
    scores.evaluate()
    scores.accumulate()
    scores.summarize()
    return float(scores.stats[0])


def derive(data: Path, work: Path) -> None:
    """Writes 100 queries with the five paragraphs of their article, and one recording of each digit and speaker."""
    (work / "digits").mkdir(parents=True, exist_ok=True)
    corpus, queries, qrels = beir(data / "retrieval-xquad")
    # With whole paragraphs, the reranker is always right.
    corpus = {passage: text[:200] for passage, text in corpus.items()}
    with (work / "candidates.jsonl").open("w") as file:
        for query in random.Random(0).sample(sorted(queries), 100):
            positive = [corpus[passage] for passage in qrels[query]]
            negative = [text for text in corpus.values() if text.split()[0] == positive[0].split()[0] and text not in positive]
            print(json.dumps({"id": query, "query": queries[query], "positive": positive, "negative": negative}), file=file)
    header, *rows = (data / "speech-fsdd/metadata.csv").read_text().splitlines()
    (work / "digits/metadata.csv").write_text("\n".join([header, *rows[::5], ""]))
    for row in rows[::5]:
        shutil.copy(data / "speech-fsdd" / row.split(",")[0], work / "digits")


def main(data: Path, work: Path, wanted: list[str]) -> bool:
    """Prints a row for each model, and returns whether all agree."""
    derive(data, work)
    torch.set_grad_enabled(False)
    agrees = True
    for name, reference, dataset, metric in [
        ("intfloat/e5-small-v2", retrieval, data / "retrieval-xquad", "ndcg-10"),
        ("sentence-transformers/all-MiniLM-L6-v2", retrieval, data / "retrieval-xquad", "ndcg-10"),
        ("cross-encoder/ms-marco-MiniLM-L6-v2", reranking, work / "candidates.jsonl", "ndcg-10"),
        ("dslim/bert-base-NER", entities, data / "ner-uner-pud/test.jsonl", "entity-f1"),
        ("openai/whisper-tiny", speech, work / "digits", "wer"),
        ("facebook/wav2vec2-base-960h", speech, work / "digits", "wer"),
        ("facebook/detr-resnet-50", detection, data / "detection-coco/instances.json", "mAP"),
    ]:
        if wanted and not any(part in name for part in wanted):
            continue
        kept = work / f"{name.split('/')[1]}.txt"
        if not kept.exists():
            with contextlib.redirect_stdout(sys.stderr):
                kept.write_text(str(reference(name, dataset)))
        command = [os.environ["FIELDMARK"], "evaluate", f"hf:{name}", "--dataset", str(dataset), "--json"]
        [model] = json.loads(subprocess.check_output(command))["models"]
        ours = model["metrics"][metric]["value"] if metric in model["metrics"] else model["breakdown"]["overall"][metric]
        theirs = float(kept.read_text())
        print(f"| {name} | {metric} | {ours:.4f} | {theirs:.4f} |", flush=True)
        agrees &= abs(ours - theirs) <= TOLERANCE
    return agrees


if __name__ == "__main__":
    sys.exit(not main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]))
