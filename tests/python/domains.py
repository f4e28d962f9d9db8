"""MiniLM and bert-base-NER on the data of `../shared/data/domains`, and on XQuAD.

domains.py DATA companies CASE NAME…    writes each company's block of records to the working directory
domains.py DATA score CASE FOLDER       prints the score of the model in FOLDER on the other records, by sentence-transformers or seqeval
domains.py DATA search OUT              writes the embeddings of each retrieval case as FP32, and its judgements as JSON
domains.py DATA entities OUT            writes the word features of each entity case as FP32, and its annotations as JSON
domains.py DATA conll OUT               the same for the file of CoNLL-2003 in the variable FIELDMARK_CONLL
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import torch
from transformers import AutoModelForTokenClassification, AutoTokenizer

DATA = Path(sys.argv[1])
SEARCH = {"banking77": "domains/banking77-faq", "nl2bash": "domains/nl2bash", "xquad": "retrieval-xquad"}
ENTITIES = {"sec": "domains/sec-filings.conll", "wnut": "domains/wnut17.conll"}
# The companies, and the records of each.
SIZES = {"banking77": (3, 1000), "sec": (5, 200)}
EMBEDDER, TAGGER = "sentence-transformers/all-MiniLM-L6-v2", "dslim/bert-base-NER"
BATCH = 32


def texts(case: str, name: str) -> dict[str, str]:
    rows = map(json.loads, (DATA / SEARCH[case] / f"{name}.jsonl").read_text().splitlines())
    return {row["_id"]: f"{row.get('title', '')} {row['text']}".strip() for row in rows}


def judgements(case: str) -> list[list[str]]:
    return [line.split("\t") for line in (DATA / SEARCH[case] / "qrels/test.tsv").read_text().splitlines()[1:]]


def sentences(case: str) -> list[list[list[str]]]:
    """Each word with its tag."""
    path = Path(os.environ["FIELDMARK_CONLL"]) if case == "conll" else DATA / ENTITIES[case]
    blocks = (block for block in path.read_text().strip().split("\n\n") if not block.startswith("-DOCSTART-"))
    return [[[cells[0], cells[-1]] for cells in map(str.split, block.splitlines())] for block in blocks]


def companies(case: str, names: list[str]) -> None:
    size = SIZES[case][1]
    for at, name in enumerate(names):
        own = slice(at * size, (at + 1) * size)
        if case in ENTITIES:
            Path(f"{name}.conll").write_text("".join("\n".join(map(" ".join, one)) + "\n\n" for one in sentences(case)[own]))
            continue
        folder, queries, judged = Path(f"{name}-faq"), texts(case, "queries"), judgements(case)[own]
        (folder / "qrels").mkdir(parents=True)
        shutil.copyfile(DATA / SEARCH[case] / "corpus.jsonl", folder / "corpus.jsonl")
        lines = (json.dumps({"_id": query, "text": queries[query]}) + "\n" for query, *_ in judged)
        (folder / "queries.jsonl").write_text("".join(lines))
        (folder / "qrels/test.tsv").write_text(
            "".join("\t".join(row) + "\n" for row in [["query-id", "corpus-id", "score"], *judged])
        )


def first_pieces(model: Any, tokenizer: Any, inputs: list[Any], is_split: bool) -> list[list[tuple[int, int, np.ndarray]]]:
    """For each word of each input: its span, and the model's output at its first piece."""
    order, found = sorted(range(len(inputs)), key=lambda at: len(inputs[at])), {}
    for start in range(0, len(order), BATCH):
        batch = order[start : start + BATCH]
        tokens = tokenizer([inputs[at] for at in batch], is_split_into_words=is_split, padding=True, return_tensors="pt")
        with torch.inference_mode():
            outputs = model(**tokens).logits.numpy()
        for row, at in enumerate(batch):
            words = dict.fromkeys(word for word in tokens.word_ids(row) if word is not None)
            found[at] = [
                (*tokens.word_to_chars(row, word), outputs[row, tokens.word_to_tokens(row, word).start]) for word in words
            ]
    return [found[at] for at in range(len(inputs))]


def score(case: str, folder: str) -> float:
    used = SIZES[case][0] * SIZES[case][1]
    if case in ENTITIES:
        # It has no wheel, so it is not among the pinned packages.
        subprocess.run(
            [sys.executable, "-m", "pip", "install", "--no-deps", "--upgrade", "--target=packages-seqeval", "seqeval==1.2.2"],
            check=True,
            capture_output=True,
        )
        sys.path.append("packages-seqeval")
        from seqeval.metrics import f1_score

        model, others = AutoModelForTokenClassification.from_pretrained(folder).eval(), sentences(case)[used:]
        outputs = first_pieces(
            model, AutoTokenizer.from_pretrained(folder), [[word for word, _ in one] for one in others], True
        )
        predicted = [[model.config.id2label[int(logits.argmax())] for *_, logits in one] for one in outputs]
        return f1_score([[tag for _, tag in one] for one in others], predicted)
    from sentence_transformers import SentenceTransformer
    from sentence_transformers.evaluation import InformationRetrievalEvaluator

    relevant, queries = {query: {passage} for query, passage, _ in judgements(case)[used:]}, texts(case, "queries")
    evaluator = InformationRetrievalEvaluator({query: queries[query] for query in relevant}, texts(case, "corpus"), relevant)
    return evaluator(SentenceTransformer(folder))["cosine_ndcg@10"]


def annotated(sentence: list[list[str]]) -> dict[str, list[Any]]:
    """The spans of a sentence's tokens and entities, if its tokens are joined by spaces. Its tags are IOB1 or IOB2."""
    tokens, entities, start, before = [], [], 0, "O"
    for word, tag in sentence:
        tokens.append([start, start + len(word)])
        if tag.startswith("B-") or (tag != "O" and tag[2:] != before[2:]):
            entities.append({"start": start, "end": start + len(word), "label": tag[2:]})
        elif tag != "O":
            entities[-1]["end"] = start + len(word)
        start += len(word) + 1
        before = tag
    return {"tokens": tokens, "entities": entities}


def search_features(out: Path) -> None:
    from sentence_transformers import SentenceTransformer

    embedder = SentenceTransformer(EMBEDDER)
    for case in SEARCH:
        corpus, queries, judged = dict(sorted(texts(case, "corpus").items())), texts(case, "queries"), judgements(case)
        positions = {passage: at for at, passage in enumerate(corpus)}
        embedder.encode(list(corpus.values())).astype("<f4").tofile(out / f"{case}.corpus")
        embedder.encode([queries[query] for query, *_ in judged]).astype("<f4").tofile(out / f"{case}.queries")
        (out / f"{case}.json").write_text(json.dumps([positions[passage] for _, passage, _ in judged]))


def entity_features(out: Path, cases: list[str]) -> None:
    model, tokenizer = AutoModelForTokenClassification.from_pretrained(TAGGER).eval(), AutoTokenizer.from_pretrained(TAGGER)
    for name in ["weight", "bias"]:
        getattr(model.classifier, name).detach().numpy().astype("<f4").tofile(out / f"tagger.{name}")
    model.classifier = torch.nn.Identity()
    # These are like the probes that `campaign create --improve` generates.
    random, words = (
        np.random.default_rng(0),
        sorted(filter(str.isalnum, (token.lstrip("#") for token in tokenizer.get_vocab()))),
    )
    probes = [[[words[at], "O"] for at in random.integers(len(words), size=random.integers(3, 12))] for _ in range(500)]
    for case, all_sentences in {"probes": probes, **{case: sentences(case) for case in cases}}.items():
        outputs = first_pieces(model, tokenizer, [" ".join(word for word, _ in one) for one in all_sentences], False)
        np.array([hidden for one in outputs for *_, hidden in one], "<f4").tofile(out / f"{case}.words")
        described = (annotated(one) | {"words": [word[:2] for word in own]} for one, own in zip(all_sentences, outputs))
        (out / f"{case}.json").write_text(json.dumps(list(described)))
    (out / "tags.json").write_text(json.dumps([tag for _, tag in sorted(model.config.id2label.items())]))


match sys.argv[2:]:
    case ["companies", name, *company_names]:
        companies(name, company_names)
    case ["score", name, model_folder]:
        print(score(name, model_folder))
    case ["search", out_folder]:
        search_features(Path(out_folder))
    case ["entities", out_folder]:
        entity_features(Path(out_folder), list(ENTITIES))
    case ["conll", out_folder]:
        entity_features(Path(out_folder), ["conll"])
    case _:
        sys.exit(__doc__)
