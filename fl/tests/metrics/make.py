"""Writes cases.jsonl: random records with ties, rare and absent classes, and scikit-learn's metrics on them.

python make.py [CASES [SEED]] > cases.jsonl
python make.py 80 1 weighted > weighted.jsonl
"""

import json
import sys
import warnings
from typing import Any

import numpy as np
from scipy.special import softmax
from sklearn import metrics as m


def rates(truth: Any, predicted: Any, positive: int | None, w: Any) -> dict[str, float]:
    """The metrics that classes and sets of labels share."""
    labels = None if positive is None else [positive]
    scores = m.precision_recall_fscore_support(truth, predicted, labels=labels, average="macro", sample_weight=w)
    precision, recall, f1, _ = scores
    tables = m.multilabel_confusion_matrix(truth, predicted, labels=labels, sample_weight=w)
    negatives = tables[:, 0]
    return {
        "accuracy": m.accuracy_score(truth, predicted, sample_weight=w),
        "precision": precision,
        "recall": recall,
        "specificity": np.mean(negatives[:, 0] / np.maximum(negatives.sum(1), 1)),
        "npv": np.mean(negatives[:, 0] / np.maximum(tables[:, :, 0].sum(1), 1)),
        "f1": f1,
        "f1-macro": m.f1_score(truth, predicted, average="macro", sample_weight=w),
        "f1-micro": m.f1_score(truth, predicted, average="micro", sample_weight=w),
    }


def classes(rng: Any, rows: int, count: int, positive: int | None, w: Any) -> tuple[Any, Any, dict[str, float]]:
    """Labels, logits and metrics of a random classifier."""
    truth = rng.choice(count, rows, p=rng.dirichlet([0.6] * count))
    # Few distinct outputs give many ties.
    outputs = np.round(rng.normal(size=(rng.integers(1, 12), count)) * rng.choice([0.5, 2, 6]), 2)
    drawn = outputs[rng.integers(len(outputs), size=rows)]
    logits = np.round(drawn + np.eye(count)[truth] * rng.integers(2, size=(rows, 1)), 2)
    predicted, p = logits.argmax(1), softmax(logits, 1)
    bins = np.searchsorted(np.linspace(0, 1, 11)[1:-1], p.max(1))
    values = rates(truth, predicted, positive, w) | {
        "balanced-accuracy": m.balanced_accuracy_score(truth, predicted, sample_weight=w),
        "mcc": m.matthews_corrcoef(truth, predicted, sample_weight=w),
        "log-loss": m.log_loss(truth, p.astype("float32"), labels=range(count), sample_weight=w if w.std() else None),
        "brier": m.brier_score_loss(truth, p, labels=range(count), sample_weight=w),
        # scikit-learn has no calibration error. These are the bins of its calibration_curve.
        "ece": np.abs(np.bincount(bins, w * ((predicted == truth) - p.max(1)))).sum() / w.sum(),
    }
    if positive is not None and 0 < (truth == positive).sum() < rows:
        exact = logits.astype("float32").astype(float)
        score = (exact[:, positive] - np.logaddexp.reduce(np.delete(exact, positive, 1), 1)).astype("float32")
        values["auroc"] = m.roc_auc_score(truth == positive, score, sample_weight=w)
        values["average-precision"] = m.average_precision_score(truth == positive, score, sample_weight=w)
    return truth[:, None], logits, values


def case(rng: Any, weighted: bool) -> dict[str, Any]:
    """One line of the file."""
    kind = rng.choice(["class"] * 5 + ["labels", "value", "speech"])
    rows, count = int(rng.integers(3, 40)), int(rng.choice([2, 2, 3, 5]))
    positive = int(rng.integers(count)) if rng.random() < 0.7 else None
    w = np.round(1 + rng.lognormal(0, 2, rows), 2) if weighted else np.ones(rows)
    if kind == "class":
        truth, output, values = classes(rng, rows, count, positive, w)
    elif kind == "labels":
        truth, output = (rng.random((2, rows, count)) < rng.random(count) ** 3).astype(int)
        values = rates(truth, output, positive, w)
    else:
        truth, output = np.round(rng.uniform(0, 10, (2, rows, 1)), 1)
        errors = {"mae": m.mean_absolute_error, "rmse": m.root_mean_squared_error, "r2": m.r2_score}
        values = {name: error(truth, output, sample_weight=w) for name, error in errors.items()}
        if kind == "speech":
            values = {"wer": w @ output[:, 0] / (w @ truth[:, 0])}
    setting = {"kind": kind, "classes": count, "positive": positive, "bins": 16, "range_micro": [0, 10_000_000]}
    values = {name: round(float(value), 8) for name, value in values.items()}
    line = {"setting": setting, "truth": truth.tolist(), "output": output.tolist(), "values": values}
    return line | {"weights": w.tolist()} if weighted else line


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    generator = np.random.default_rng(int(sys.argv[2]) if len(sys.argv) > 2 else 0)
    for _ in range(int(sys.argv[1]) if len(sys.argv) > 1 else 250):
        print(json.dumps(case(generator, "weighted" in sys.argv), separators=(",", ":")))
