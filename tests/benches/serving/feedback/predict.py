"""Prints the seconds of `predict` with and without an id for each row, for several rounds. Arguments: DATA_DIR MODEL."""

import json
import random
import sys
import time
from pathlib import Path

import fieldmark

ROWS, PIXELS, ROUNDS = 10_000, 64, 5
node, file = fieldmark.Node(sys.argv[1]), Path("rows.csv")


def seconds(ids: list[str] | None) -> float:
    """Times one call."""
    started = time.perf_counter()
    assert len(node.predict(file, sys.argv[2], id=ids)) == ROWS
    return time.perf_counter() - started


file.write_text("".join(",".join(f"{random.random():.6f}" for _ in range(PIXELS)) + "\n" for _ in range(ROWS)))
print(json.dumps([[seconds([f"scan-{turn}-{row}" for row in range(ROWS)]), seconds(None)] for turn in range(ROUNDS)]))
