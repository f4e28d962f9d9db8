"""The clients of OpenAI, Hugging Face and Triton send texts, images and audio to `fieldmark serve`.

Two tiny Transformers models are compared with their libraries. The others are arithmetic, so that their predictions are known.
"""

import io
import json
import math
import os
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
import wave
from pathlib import Path
from typing import Any

import numpy as np
import openai
import pytest
import transformers
import tritonclient.grpc as triton
from huggingface_hub import InferenceClient, constants
from PIL import Image
from pytest import approx
from sentence_transformers import SentenceTransformer

PROGRAM, TOKEN = os.environ["FIELDMARK"], "a-token-for-applications"
TEXT, LOGITS = ("text", "BYTES", [-1]), ("logits", "FP64", [-1, 2])
# Inputs, the output, more of the manifest, and the prediction for a record whose inputs are `x`.
MODELS: dict[str, Any] = {
    "length": ([TEXT], LOGITS, 'labels = ["short", "long"]', "[2.0, len(x[0])]"),
    "single": ([("text", "BYTES", [1])], LOGITS, 'labels = ["short", "long"]', "[2.0, len(x[0])]"),
    "colour": ([("image", "FP32", [-1, 3, 4, 4])], LOGITS, 'labels = ["red", "green"]', "[x[0][0][0][0], x[0][1][0][0]]"),
    "letters": (
        [TEXT],
        ("embedding", "FP64", [-1, 3]),
        '[retrieval]\nquery_prompt = "a"\ndocument_prompt = "c"',
        "[float(x[0].count(letter)) for letter in 'abc']",
    ),
    "matches": ([TEXT, ("text_pair", "BYTES", [-1])], ("logits", "FP64", [-1, 1], "value"), "", "[float(x[1].count(x[0]))]"),
    "tagger": (
        [TEXT],
        ("entities", "BYTES", [-1], "unscored"),
        "",
        "json.dumps([dict(entity_group='PER', score=0.5, word=x[0], start=0, end=len(x[0]))])",
    ),
    "listener": (
        [("audio", "FP32", [-1, -1]), ("sampling_rate", "INT32", [-1])],
        ("transcript", "BYTES", [-1], "unscored"),
        "",
        "f'{len(x[0])} samples of {x[0][0]} at {x[1]} Hz'",
    ),
}


def fieldmark(*words: Any) -> Any:
    return json.loads(subprocess.check_output([PROGRAM, "--json", *words]))


def write_packages() -> None:
    for name, (inputs, output, more, prediction) in MODELS.items():
        lines = [f'[model]\nname = "{name}"\nversion = "1.0.0"\nruntime = "python"\nartifact = "predict.py"', more]
        for tensor in [*inputs, output]:
            lines.append("[[output]]" if tensor is output else "[[input]]")
            lines += [f"{key} = {json.dumps(value)}" for key, value in zip(["name", "datatype", "shape", "role"], tensor)]
        records = "zip(*(one if isinstance(one, list) else one.tolist() for one in inputs.values()))"
        Path(name).mkdir()
        Path(name, "fieldmark.toml").write_text("\n".join(lines))
        Path(name, "README.md").write_text("---\nlicense: mit\n---\n# A test model\n")
        Path(name, "predict.py").write_text(f"import json\npredict = lambda _, inputs: [{prediction} for x in {records}]")
    sys.path.append(str(Path(__file__).parents[1] / "python"))
    import tiny_hub

    tiny_hub.main("hub", ["sentences", "detection"])
    prompts = {"prompts": {"query": "query: ", "document": "the ", "review": "a film "}}
    Path("hub/sentences/config_sentence_transformers.json").write_text(json.dumps(prompts))
    for name in ["sentences", "detection"]:
        fieldmark("import", "--no-run", "--from", f"hub/{name}", f"./{name}")


def sigmoid(logit: float) -> Any:
    return approx(1 / (1 + math.exp(-logit)))


def png(side: int) -> bytes:
    Image.new("RGB", (side, side), (0, 255, 0)).save(file := io.BytesIO(), "PNG")
    return file.getvalue()


def wav(seconds: int) -> bytes:
    with wave.open(file := io.BytesIO(), "wb") as audio:
        audio.setparams((1, 2, 8000, 0, "NONE", ""))
        audio.writeframes(b"\x00\x40" * 8000 * seconds)
    return file.getvalue()


class Checks:
    def __init__(self, ready: dict[str, str]) -> None:
        self.url, self.grpc = f"http://{ready['http']}", ready["grpc"]
        self.openai = openai.OpenAI(base_url=f"{self.url}/v1", api_key=TOKEN, max_retries=0)

    def hub(self, model: str) -> Any:
        return InferenceClient(f"{self.url}/models/{model}", token=TOKEN)

    def send(self, path: str, body: Any = None, token: str = TOKEN) -> Any:
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "X-Request-Id": "r1"}
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        return urllib.request.urlopen(urllib.request.Request(self.url + path, data, headers))

    def embed(self, model: str, texts: Any, **options: Any) -> Any:
        return np.array([one.embedding for one in self.openai.embeddings.create(model=model, input=texts, **options).data])

    def embeddings(self) -> None:
        assert [model.id for model in self.openai.models.list()] == ["letters", "listener", "matches", "sentences"]
        assert self.embed("letters", ["abb", "c"]).tolist() == [[1, 2, 0], [0, 0, 1]]
        assert self.embed("letters", "abb", encoding_format="float", dimensions=2).tolist() == [[1, 2]]
        assert self.embed("letters", "b", extra_body={"input_type": "search_document"}).tolist() == [[0, 1, 1]]
        assert self.hub("letters").feature_extraction("aabbbb", prompt_name="query", normalize=True) == approx([0.6, 0.8, 0])
        Path("b.txt").write_text("b\n")
        ran = fieldmark("run", "./letters", "--input", "b.txt", "--parameter", "prompt_name=query")
        assert ran["outputs"][0]["data"] == [1, 1, 0]

    def prompts(self) -> None:
        model, texts = SentenceTransformer("hub/sentences", device="cpu"), ["good film", "ada was not in berlin"]
        for name in [None, "query", "review"]:
            expected = approx(model.encode(texts, prompt_name=name), abs=1e-5)
            assert self.embed("sentences", texts, extra_body={"prompt_name": name}) == expected
        assert self.embed("sentences", texts) != expected
        tensor = triton.InferInput("text", [2], "BYTES").set_data_from_numpy(np.array(texts, object))
        options = {"parameters": {"prompt_name": "review", "language": "de"}, "headers": {"authorization": f"Bearer {TOKEN}"}}
        assert triton.InferenceServerClient(self.grpc).infer("sentences", [tensor], **options).as_numpy("embedding") == expected
        short = model.encode(texts, truncate_dim=3, normalize_embeddings=True)
        assert self.embed("sentences", texts, dimensions=3) == approx(short, abs=1e-5)
        similar = model.similarity(model.encode_query("bad"), model.encode_document(texts))[0].tolist()
        assert self.hub("sentences").sentence_similarity("bad", texts) == approx(similar, abs=1e-5)

    def samples(self) -> float:
        metrics = dict(line.rpartition(" ")[::2] for line in self.send("/metrics").read().decode().splitlines())
        return float(metrics["fieldmark_feedback_samples_total"])

    def reranking(self) -> None:
        before, body = self.samples(), {"model": "matches", "query": "b", "documents": ["a", {"text": "bb"}, "ab"]}
        response = self.send("/v1/rerank", body | {"top_n": 2, "person": "ada"})
        assert (response.headers["X-Request-Id"], self.samples()) == ("r1", before + 1)
        assert json.load(response)["results"] == [
            {"index": 1, "relevance_score": sigmoid(2), "document": {"text": "bb"}},
            {"index": 2, "relevance_score": sigmoid(1), "document": {"text": "ab"}},
        ]
        assert json.load(self.send("/v2/models/matches/stats"))["model_stats"][0]["inference_count"] == 3
        # LangChain's CohereRerank sends `max_tokens_per_doc` as null.
        response = self.send("/v2/rerank", body | {"model": "letters", "return_documents": False, "max_tokens_per_doc": None})
        cosines = [(2, 2 / 6**0.5), (1, 2 / 10**0.5), (0, 0.5)]
        assert json.load(response)["results"] == [{"index": at, "relevance_score": approx(score)} for at, score in cosines]
        response = self.send("/models/matches", {"inputs": {"text": "b", "text_pair": "bbb"}})
        assert json.load(response) == [[{"label": "LABEL_0", "score": sigmoid(3)}]]

    def labels(self) -> None:
        before = self.samples()
        for found, expected in [
            (self.hub("length@1.0.0").text_classification("abc"), [("long", sigmoid(1)), ("short", sigmoid(-1))]),
            (self.hub("single").text_classification("a", top_k=1), [("short", sigmoid(1))]),
            (self.hub("colour").image_classification(png(9)), [("green", sigmoid(1)), ("red", sigmoid(-1))]),
            (self.hub("colour").image_classification(png(9), top_k=1), [("green", sigmoid(1))]),
        ]:
            assert [(one.label, one.score) for one in found] == expected
        assert self.samples() == before + 4
        assert [(one.entity_group, one.end) for one in self.hub("tagger").token_classification("Ada")] == [("PER", 3)]

    def objects(self) -> None:
        pipeline = transformers.pipeline("object-detection", "hub/detection", device="cpu")
        expected, found = pipeline(Image.open(io.BytesIO(png(40)))), self.hub("detection").object_detection(png(40))
        assert found
        for ours, theirs in zip(found, expected, strict=True):
            assert (ours.label, ours.box.xmax) == (theirs["label"], theirs["box"]["xmax"])
            assert ours.score == approx(theirs["score"], abs=1e-4)
        assert self.hub("detection").object_detection(png(40), threshold=1.0) == []

    def speech(self) -> None:
        create, expected = self.openai.audio.transcriptions.create, "8000 samples of 0.5 at 8000 Hz"
        assert create(model="listener", file=wav(1), temperature=0).text == expected
        assert create(model="listener", file=wav(1), response_format="text") == expected + "\n"
        assert self.hub("listener").automatic_speech_recognition(wav(1)).text == expected
        for name, value in [("language", "de"), ("response_format", "srt"), ("prompt", "Hello")]:
            with pytest.raises(openai.BadRequestError, match=name):
                create(model="listener", file=wav(1), extra_body={name: value})

    def refusals(self) -> None:
        text = {"name": "text", "datatype": "BYTES", "shape": [1], "data": ["a"]}
        embedding, ranking = {"model": "letters", "input": "a"}, {"model": "matches", "query": "a", "documents": ["a"]}
        for path, body, status, words in [
            ("/v1/embeddings", embedding | {"input": [[1, 2]]}, 400, "check_embedding_ctx_length=False"),
            ("/v1/embeddings", embedding | {"input": ["a"] * 2049}, 400, "1 to 2048"),
            ("/v1/embeddings", embedding | {"dimensions": 4}, 400, "at most 3"),
            ("/v1/embeddings", embedding | {"prompt_name": "review"}, 400, "prompt_name"),
            ("/v1/embeddings", embedding | {"model": "sentences", "language": "de"}, 400, "language"),
            ("/v1/embeddings", embedding | {"model": "length"}, 400, "does not return one embedding"),
            ("/v1/embeddings", embedding | {"model": "other"}, 404, "letters, sentences"),
            ("/v1/rerank", ranking | {"documents": []}, 400, "0 items"),
            ("/v1/rerank", ranking | {"max_chunks_per_doc": 2}, 400, "max_chunks_per_doc"),
            ("/v1/rerank", ranking | {"query": "a" * 5000, "documents": ["a"] * 1000}, 413, "repeated"),
            ("/v1/audio/transcriptions", {}, 415, "multipart"),
            ("/models/length", png(9), 400, "takes texts"),
            ("/models/length", b"{", 400, "invalid request"),
            ("/models/single", {"inputs": ["a", "b"]}, 400, "batch size of 1"),
            ("/models/colour", {"inputs": "cat.png"}, 400, "not opened"),
            ("/models/colour", png(9)[:40], 400, "cannot decode"),
            ("/models/colour", png(1300), 413, "--body-max"),
            ("/models/listener", wav(30), 413, "--body-max"),
            ("/models/colour?top_k=1", png(8), 400, "in the URL"),
            ("/models/listener", b"", 400, "WAV"),
            ("/v2/models/sentences/infer", {"inputs": [text], "parameters": {"prompt_name": "x"}}, 400, "prompt_name"),
            ("/v2/models/sentences/infer", {"inputs": [text, text | {"name": "parameters"}]}, 400, "unknown input"),
        ]:
            with pytest.raises(urllib.error.HTTPError) as refusal:
                self.send(path, body)
            message = refusal.value.read().decode()
            assert refusal.value.code == status and words in message, (path, words, message)
            with pytest.raises(urllib.error.HTTPError, match="401"):
                self.send(path, b"", token="wrong")


def main() -> None:
    write_packages()
    fieldmark("init", "--name", "acme")
    words = [PROGRAM, "--json", "serve", *(f"./{name}" for name in [*MODELS, "sentences", "detection"])]
    words += f"--http 127.0.0.1:0 --grpc 127.0.0.1:0 --device cpu --feedback --body-max 1MiB --client-token {TOKEN}".split()
    with subprocess.Popen(words, stdout=subprocess.PIPE) as server:
        try:
            checks = Checks(next(one for one in map(json.loads, server.stdout or []) if one.get("event") == "ready"))
            for name in "embeddings prompts reranking labels speech refusals objects".split():
                getattr(checks, name)()
        finally:
            server.terminate()


if __name__ == "__main__":
    # Offline mode would also block the local server. Every model here is a local directory.
    constants.HF_HUB_OFFLINE, constants.HF_HUB_DISABLE_TELEMETRY = False, True
    os.environ["no_proxy"] = "127.0.0.1"
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        main()
