"""Prints a table model's AUROC as plain ONNX Runtime computes it: plain_auroc.py PACKAGE ROWS.csv LABEL.

It uses the packages of the converter that `fieldmark publish` has installed under the working directory.
"""

import sys
from pathlib import Path

sys.path.insert(0, str(next(Path.cwd().glob("**/environments/converter-*/*/onnxruntime")).parent))

import onnxruntime
import pandas as pd
from sklearn.metrics import roc_auc_score

TYPES = {"tensor(string)": object, "tensor(float)": "float32", "tensor(double)": "float64", "tensor(int64)": "int64"}

(graph,) = Path(sys.argv[1]).glob("*.onnx")
session, rows = onnxruntime.InferenceSession(graph), pd.read_csv(sys.argv[2])
inputs = {column.name: rows[[column.name]].to_numpy(TYPES[column.type]) for column in session.get_inputs()}
(probabilities,) = session.run(["probabilities"], inputs)
print(roc_auc_score(rows[sys.argv[3]], probabilities[:, 1]))
