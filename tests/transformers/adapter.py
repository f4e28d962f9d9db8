"""Checks the adapter of the runtime `transformers` against the installed libraries: `python adapter.py`.

The adapter runs without the sandbox and without the checks of `import`, so that its own defences are what is tested.
"""

import contextlib
import importlib.util
import json
import os
import pickle
import runpy
import shutil
import sys
import tempfile
import types
from pathlib import Path

import numpy as np
import torch
import transformers as tf
from PIL import Image
from sentence_transformers import SentenceTransformer

ROOT = Path(__file__).parents[2]
TEXTS = ["a good film", "was <s>20</s> now 10", "ada is in berlin, and not bad " * 3, "films"]
PIXELS = np.random.default_rng(0).integers(0, 256, (1, 40, 50, 3), np.uint8)
SPEECH = "automatic-speech-recognition"

adapter = types.ModuleType("adapter")
vars(adapter).update(Failure=RuntimeError, INPUT="input", ARTIFACT="artifact", numpy=np, torch=torch, transformers=tf)
for part in ["transformers", "structured", "generation"]:
    exec((ROOT / f"node/runtime/runners/python/src/bootstrap/{part}.py").read_text(), vars(adapter))


def load(task, name):
    return adapter.TASKS[task](name, torch.device("cpu"))


def predict(model, inputs, **parameters):
    (output,) = model.predict(inputs | {"parameters": [json.dumps(parameters)]}).values()
    return output


def refused(words, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except Exception as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"not refused: {words}")


def close(found, expected):
    np.testing.assert_allclose(found, expected, atol=1e-4)


def tone(seconds, rate):
    return (np.sin(np.arange(round(seconds * rate)) / rate * 2000) / 2).astype(np.float32)


def audio(samples, rate=16_000):
    return {"audio": samples[None], "sampling_rate": np.array([rate])}


def prompts_apply_to_each_text():
    Path("sentences/fieldmark.toml").write_text('[retrieval]\ndocument_prompt = "the film: "')
    prompts, texts = [None, "", "a b c: ", "query: "], {"text": TEXTS}
    for name in ["encoder", "sentences"]:
        model, reference = load("feature-extraction", name), SentenceTransformer(name, device="cpu")
        close(predict(model, texts, prompt=prompts), [reference.encode(text, prompt=one) for text, one in zip(TEXTS, prompts)])
    close(predict(model, {"text": TEXTS * 40}, prompt_name="document"), reference.encode(TEXTS * 40, prompt="the film: "))
    for key, value in [("prompt_name", "other"), ("prompt", ["one"]), ("prompt", 1), ("threshold", 0.5)]:
        refused(f"'{key}'", predict, model, texts, **{key: value})


def an_end_token_in_one_text_changes_no_other():
    model = load("text-classification", "bart")
    alone = [model.model(**model.tokenizer(text, truncation=True, return_tensors="pt")).logits[0] for text in TEXTS]
    close(predict(model, {"text": TEXTS}), np.stack(alone))


def image_encoders_return_the_class_token():
    for name in ["dino", "image"]:
        states = tf.pipeline("image-feature-extraction", name, device="cpu")(Image.fromarray(PIXELS[0]))
        close(predict(load("image-feature-extraction", name), {"image": PIXELS})[0], states[0][0])


def entities_are_whole_words():
    model, reference = load("token-classification", "ner"), tf.pipeline("token-classification", "ner", device="cpu")
    spans = lambda found: [(one["entity_group"], one["start"], one["end"]) for one in found]  # noqa: E731
    for strategy in adapter.AGGREGATIONS:
        for text, found in zip(TEXTS, predict(model, {"text": TEXTS}, aggregation_strategy=strategy)):
            assert spans(json.loads(found)) == spans(reference(text, aggregation_strategy=strategy)), (strategy, text)
    words = lambda text: [text[start:end] for start, end, _ in model.words(text, True)]  # noqa: E731
    assert words("lovelace visited berlin " * 40) == ["lovelace", "visited", "berlin"] * 40
    pieces = ["<s>", "<pad>", "</s>", "<unk>", "<mask>", "▁", "▁Ber", "lin", *"Ada(),.北京"]
    model.tokenizer = tf.XLMRobertaTokenizer(vocab=[(piece, -1.0) for piece in pieces], model_max_length=64)
    assert words("Ada,  Berlin. (Ada) 北京") == ["Ada", ",", "Berlin", ".", "(", "Ada", ")", "北", "京"]
    tags = "B-X E-X S-X U-X B-X I-X L-X I-X O Y Y".split()
    model.config.id2label = dict(enumerate(tags))
    model.words = lambda text, joins: [(at, at + 1, [row]) for at, row in enumerate(np.eye(len(tags)))]
    assert [one["word"] for one in model.entities("abcdefghijk", "first")] == ["ab", "c", "d", "efg", "h", "jk"]


def detection_takes_a_threshold():
    model = load("object-detection", "detection")
    model.model.class_labels_classifier.bias[-1] = 20
    objects = lambda **parameters: json.loads(predict(model, {"image": PIXELS}, **parameters)[0])  # noqa: E731
    every, exact = objects(threshold=0), objects(threshold=0, round_boxes=False)
    assert objects() == [] and len(every) == 4 and exact != every
    assert [one | {"box": {key: int(at) for key, at in one["box"].items()}} for one in exact] == every
    assert objects(threshold=0, top_k=1) == [max(every, key=lambda one: one["score"])]
    refused("from 0 to 1", objects, threshold=50)


def recordings_have_any_length():
    close(adapter._resampled(tone(100, 44_100), 44_100, 16_000)[16_000:-16_000], tone(100, 16_000)[16_000:-16_000])
    model, reference = load(SPEECH, "ctc"), tf.pipeline(SPEECH, "ctc", device="cpu")
    call = tone(50, 16_000)
    call[480_000:484_000] = 0
    parts = list(adapter._parts(call, 16_000, 40))
    assert 480_000 < len(parts[0]) < 484_000 and np.array_equal(np.concatenate(parts), call)
    assert predict(model, audio(call), language="en") == [" ".join(reference(part)["text"] for part in parts)]
    whisper = load(SPEECH, "speech")
    for one in [model, whisper]:
        assert len(predict(one, audio(call[:1], 48_000))) == 1
        for factor in [32768, np.nan]:
            refused("between -1 and 1", predict, one, audio(call * factor))
    assert len(predict(whisper, audio(tone(3, 16_000)), trial_tokens=3)[0]) == len("abc abc")


def a_generator_decodes_greedily():
    tokenizer = tf.AutoTokenizer.from_pretrained("text")
    sizes = {"n_embd": 16, "n_layer": 1, "n_head": 2, "initializer_range": 0.5}
    reference = tf.GPT2LMHeadModel(tf.GPT2Config(vocab_size=len(tokenizer), **sizes)).eval()
    for part in [tokenizer, reference]:
        part.save_pretrained("generator")
    prompt = tokenizer.encode("ada", return_tensors="pt")
    model = load("text-generation", "generator")
    model.configure({"context": 64, "labels": [], "system": "", "tokens_max": 5}, [])
    assert model.plain("ada").run() == model.decode(reference.generate(prompt, max_new_tokens=5)[0, -5:].tolist())
    if int(tf.__version__.split(".")[1]) < 27:
        Path("generator/chat_template.jinja").write_text("{{ messages[0].content }}")
        refused("Jinja sandbox", load, "text-generation", "generator")


def configuration_runs_no_code():
    """Last, because the adapter's restrictions stay in force."""
    os.environ["FIELDMARK_TORCH_DEVICE"] = "cpu"
    package, site, marker = (Path(name).absolute() for name in ["package", "site", "marker"])
    shutil.copytree("text", package)
    site.mkdir()
    for file in [package / "own.py", package / "merges.txt", site / "optional_backend.py"]:
        file.write_text(f"open({str(marker)!r}, 'w')")
    torch.save({}, package / "adapter_model.bin")
    settings = {"package": str(package), "import_paths": [str(site)], "threads": 1, "task": "text-classification"}
    expected = predict(adapter.load_transformers(settings, ""), {"text": TEXTS})
    config = json.loads((package / "config.json").read_text())
    remote = {"auto_map": {name: "own.Own" for name in ["AutoConfig", "AutoModelForSequenceClassification"]}}

    def run(keys):
        (package / "config.json").write_text(json.dumps(config | keys))
        return predict(load("text-classification", str(package)), {"text": TEXTS})

    tokenizer = package / "tokenizer_config.json"
    tokenizer.write_text(json.dumps(json.loads(tokenizer.read_text()) | {"auto_map": {"AutoTokenizer": ["own.Own", None]}}))
    close(run(remote | {"trust_remote_code": True, "custom_pipelines": {"own": {"impl": "own.Own"}}}), expected)
    refused("custom code", run, remote | {"model_type": "own"})
    refused("", run, {"transformers_weights": "adapter_model.bin"})
    # Some versions ignore this key, and others fail to load the kernel.
    with contextlib.suppress(ImportError, OSError, ValueError):
        close(run({"attn_implementation": "own/kernel"}), expected)
    # What a key of a later version could ask for.
    assert importlib.util.find_spec("optional_backend") is None
    refused("not allowed", runpy.run_path, str(package / "merges.txt"))
    refused("not allowed", pickle.loads, pickle.dumps(Path()))
    refused("not allowed", torch.load, package / "adapter_model.bin")
    assert not marker.exists()


with tempfile.TemporaryDirectory() as home, torch.no_grad():
    runpy.run_path(str(ROOT / "tests/python/tiny_hub.py"))["main"](home)
    os.chdir(home)
    prompts_apply_to_each_text()
    an_end_token_in_one_text_changes_no_other()
    image_encoders_return_the_class_token()
    entities_are_whole_words()
    detection_takes_a_threshold()
    recordings_have_any_length()
    a_generator_decodes_greedily()
    configuration_runs_no_code()
    print(f"passed with transformers {tf.__version__}", file=sys.stderr)
