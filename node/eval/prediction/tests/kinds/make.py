"""Writes a file of random cases for each structured kind, with the metrics of its reference implementation.

pip install pytrec_eval-terrier seqeval jiwer pycocotools transformers && python make.py
"""

import json
import random
from collections.abc import Callable
from pathlib import Path
from statistics import mean
from typing import Any

import jiwer
import pytrec_eval
from pycocotools.coco import COCO
from pycocotools.cocoeval import COCOeval
from seqeval.metrics.sequence_labeling import classification_report, get_entities
from transformers.models.whisper.english_normalizer import BasicTextNormalizer

# The target and the prediction of each record, and the metrics by name. "TYPE/title" and "/title" are those of the breakdown.
Case = tuple[list[tuple[Any, Any]], dict[str, float]]


def retrieval(rng: random.Random) -> Case:
    """Graded judgements, tied scores, and relevant passages that are not retrieved."""
    ids = [f"d{at}" for at in range(rng.choice([4, 14, 30]))]
    qrels = {query: {passage: rng.randrange(4) for passage in rng.sample(ids, rng.randrange(1, len(ids)))} for query in "abcd"}
    run = {query: {passage: rng.randrange(-3, 6) for passage in rng.sample(ids, len(ids) - 1)} for query in qrels}
    ranks = [1, 3, 5, 10, 20, 100]
    measures = {"ndcg_cut.10", "recip_rank", "recall." + ",".join(map(str, ranks))}
    scores = pytrec_eval.RelevanceEvaluator(qrels, measures).evaluate(run).values()
    values = {f"recall@{rank}": mean(one[f"recall_{rank}"] for one in scores) for rank in ranks}
    values["ndcg@10"] = mean(one["ndcg_cut_10"] for one in scores)
    values["mrr@10"] = mean(one["recip_rank"] * (one["recip_rank"] >= 0.1) for one in scores)
    return [
        ({"grades": qrels[query]}, [{"id": name, "score": score} for name, score in run[query].items()]) for query in qrels
    ], values


def entities(rng: random.Random) -> Case:
    """Any sequence of tags, on tokens of two characters."""
    tags = ["O", "O", "B-PER", "I-PER", "B-LOC", "I-LOC"]
    truth = [rng.choices(tags, k=rng.randrange(1, 10)) for _ in range(5)]
    predicted = [[rng.choice([*tags, "B-MISC"]) if rng.random() < 0.3 else tag for tag in row] for row in truth]

    def spans(row: list[str]) -> list[Any]:
        return [{"label": label, "start": 3 * first, "end": 3 * last + 2} for label, first, last in get_entities(row)]

    report = classification_report(truth, predicted, output_dict=True, zero_division=0)
    values = {}
    for title, key in [("F1", "f1-score"), ("precision", "precision"), ("recall", "recall")]:
        values[f"entity-{title}"] = report["micro avg"][key]
        values |= {f"{label}/{title}": row[key] for label, row in report.items() if "avg" not in label}
    targets = [{"entities": spans(row), "tokens": [[3 * at, 3 * at + 2] for at in range(len(row))]} for row in truth]
    return list(zip(targets, map(spans, predicted), strict=True)), values


def speech(rng: random.Random) -> Case:
    """Case, punctuation, brackets, other scripts, and empty or long predictions."""
    words = ["The", "the", "cat,", "it's", "7", "Straße", "[noise]", "(sighs)", "ﬁne", "well-known", "$5", "Да!", "你好。"]
    records = [
        tuple(" ".join(rng.choices(words, k=rng.choice(sizes))) for sizes in [[3, 8, 80], [0, 3, 8, 70]]) for _ in range(3)
    ]
    spoken, heard = (list(map(BasicTextNormalizer(), texts)) for texts in zip(*records, strict=True))
    return [(one, other) for one, other in records], {"wer": jiwer.wer(spoken, heard), "cer": jiwer.cer(spoken, heard)}


def detection(rng: random.Random) -> Case:
    """Overlapping boxes, duplicates, crowds, tied scores and images without objects."""
    labels, records = ["cat", "dog", "owl"], []
    truth: list[Any] = []
    found: list[Any] = []
    for image in range(1, 5):
        objects, predicted = [], []
        for _ in range(rng.randrange(5)):
            label, box, crowd = rng.randrange(2), [rng.randrange(10, 30) for _ in range(4)], rng.random() < 0.2
            if rng.random() < 0.9:
                objects.append({"label": labels[label], "bbox": box, "crowd": crowd})
                truth.append(
                    {"id": len(truth) + 1, "image_id": image, "category_id": label, "bbox": box, "iscrowd": crowd, "area": 1}
                )
            for _ in range(rng.randrange(4)):
                x, y, width, height = (value + rng.randrange(-3, 4) for value in box)
                guess, score = rng.choice([label] * 5 + [0, 2]), rng.randrange(1, 10) / 10
                corners = {"xmin": x, "ymin": y, "xmax": x + width, "ymax": y + height}
                predicted.append({"label": labels[guess], "score": score, "box": corners})
                found.append({"image_id": image, "category_id": guess, "bbox": [x, y, width, height], "score": score})
        records.append((objects, predicted))
    coco = COCO()
    ids = [{"id": at} for at in range(5)]
    coco.dataset = {"info": {}, "images": ids[1:], "categories": ids[:3], "annotations": truth}
    coco.createIndex()
    scores = COCOeval(coco, coco.loadRes(found), "bbox")
    scores.evaluate()
    scores.accumulate()
    scores.summarize()
    images = [one for one in scores.evalImgs if one and one["aRng"] == scores.params.areaRng[0]]
    boxes = [box for one in images for box in zip(one["dtScores"], one["dtIgnore"][0], one["dtMatches"][0], strict=True)]
    hits = [match > 0 for score, is_ignored, match in boxes if score >= 0.5 and not is_ignored]
    support = sum(not one["iscrowd"] for one in truth)
    if not support:  # Recall and mAP are undefined.
        return records, {"box-f1": 0.0}
    values = {"box-f1": 2 * sum(hits) / (len(hits) + support), "box-recall": sum(hits) / support}
    values |= {"box-precision": sum(hits) / len(hits)} if hits else {}
    return records, values | dict(zip(["/mAP", "/AP50", "/AP75"], scores.stats[:3], strict=True))


def write(make: Callable[[random.Random], Case]) -> None:
    """Writes the file of one kind."""
    with Path(__file__).with_name(f"{make.__name__}.jsonl").open("w") as file:
        for seed in range(20):
            print(json.dumps(make(random.Random(seed)), ensure_ascii=False, separators=(",", ":")), file=file)


if __name__ == "__main__":
    for kind in [retrieval, entities, speech, detection]:
        write(kind)
