"""The baseline of `retrieval.py`: prints the nDCG@10 of a sentence-transformers model on a BEIR directory.

python search.py MODEL DATASET
"""

import json
import math
import sys
from pathlib import Path

from sentence_transformers import SentenceTransformer, util


def texts(path: Path) -> dict[str, str]:
    with path.open() as lines:
        return {row["_id"]: f"{row.get('title', '')} {row['text']}".strip() for row in map(json.loads, lines)}


def gain(grades: list[int]) -> float:
    return sum(grade / math.log2(rank + 2) for rank, grade in enumerate(grades[:10]))


def main(name: str, folder: Path) -> None:
    corpus, queries = texts(folder / "corpus.jsonl"), texts(folder / "queries.jsonl")
    judged: dict[str, dict[str, int]] = {}
    for line in (folder / "qrels/test.tsv").read_text().splitlines()[1:]:
        query, passage, grade = line.split("\t")
        judged.setdefault(query, {})[passage] = int(grade)
    model, ids = SentenceTransformer(name, local_files_only=True), list(corpus)
    passages = model.encode_document(list(corpus.values()), convert_to_tensor=True)
    asked = model.encode_query([queries[query] for query in judged], convert_to_tensor=True)
    total = 0.0
    for grades, hits in zip(judged.values(), util.semantic_search(asked, passages, top_k=100), strict=True):
        total += gain([grades.get(ids[hit["corpus_id"]], 0) for hit in hits]) / gain(sorted(grades.values(), reverse=True))
    print(total / len(judged))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
