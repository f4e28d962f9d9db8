"""Writes values.json: texts of ours with the scores that the metrics' own packages give them.

pip install sacrebleu rouge-score; put metrics/squad/compute_score.py of github.com/huggingface/evaluate into a folder as
squad.py; then: PYTHONPATH=FOLDER python make.py
"""

import json
import os

import squad
from rouge_score import rouge_scorer
from sacrebleu import sentence_chrf

PAIRS = [
    ("The refund was paid on Monday.", ["A refund was paid on Monday"]),
    ("the cat", ["cat", "a dog"]),
    ("It rained for three days, and the river rose.", ["The river rose after three days of rain.", "Rain fell."]),
    ("Paris", ["paris."]),
    ("in Paris, France", ["Paris", "the city of Paris"]),
    ("", ["empty"]),
    ("a", ["the"]),
    ("Der Zug fährt um acht Uhr ab.", ["Der Zug geht um acht."]),
    ("火车八点出发。", ["火车八点钟开。"]),
    ("x", ["xyz"]),
    ("one two three four five", ["five four three two one"]),
    ("well-known state-of-the-art", ["well known state of the art"]),
    ("a b a b a b", ["b a b b a"]),
    ("He said: “the end”.", ["The “end”, he said"]),
    ("completely different", ["nothing in common"]),
]


def main():
    """Scores each pair by each package."""
    scorer = rouge_scorer.RougeScorer(["rougeL"], use_stemmer=False)
    rows = []
    for answer, references in PAIRS:
        rouge = scorer.score_multi(references, answer)
        rows.append(
            {
                "answer": answer,
                "references": references,
                "exact_match": float(squad.metric_max_over_ground_truths(squad.exact_match_score, answer, references)),
                "f1": float(squad.metric_max_over_ground_truths(squad.f1_score, answer, references)),
                "rouge_l": rouge["rougeL"].fmeasure,
                "chrf": sentence_chrf(answer, references).score / 100,
            }
        )
    with open(os.path.join(os.path.dirname(__file__), "values.json"), "w") as file:
        json.dump(rows, file, ensure_ascii=False, indent=1)


if __name__ == "__main__":
    main()
