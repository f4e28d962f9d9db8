"""An exported pair model reads long pairs as transformers does, and an export that reads texts otherwise is refused."""

import json
import runpy
import tempfile
from pathlib import Path

import torch
import transformers as tf

TESTS = Path(__file__).parents[1]
fieldmark = runpy.run_path(str(TESTS / "compare/command.py"))["fieldmark"]


def long_pairs_get_the_logits_of_transformers(home: Path) -> None:
    imported = fieldmark("import", "--from", home / "pairs", home / "pairs-package")
    assert "exported to ONNX with the same outputs" in str(imported), imported
    # The model has room for 61 tokens of the two texts.
    lengths = [(90, 70), (70, 90), (70, 70), (90, 5)]
    texts = {"text": ["good " * first for first, _ in lengths], "text_pair": ["bad " * second for _, second in lengths]}
    (home / "pairs.json").write_text(json.dumps(texts))
    [output] = fieldmark("run", home / "pairs-package", "--input", home / "pairs.json")["outputs"]
    tokens = tf.AutoTokenizer.from_pretrained(home / "pairs")(*texts.values(), truncation=True, return_tensors="pt")
    expected = tf.AutoModelForSequenceClassification.from_pretrained(home / "pairs")(**tokens).logits
    torch.testing.assert_close(torch.tensor(output["data"]).reshape(output["shape"]), expected, atol=1e-4, rtol=0)


def lowercasing_outside_the_tokenizer_is_noticed_in_any_vocabulary(home: Path) -> None:
    """No natural text has a word of this model, and the export would not lowercase its texts."""
    folder, words = home / "sentences", ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "բարև", "քարտ", "հաշիվ"]
    vocabulary = {word: at for at, word in enumerate(words)}
    tf.BertTokenizer(vocab=vocabulary, do_lower_case=False, model_max_length=64).save_pretrained(folder)
    (folder / "config_sentence_transformers.json").unlink()
    (folder / "modules.json").write_text(json.dumps(json.loads((folder / "modules.json").read_text())[:2]))
    (folder / "1_Pooling/config.json").write_text(json.dumps({"word_embedding_dimension": 16, "pooling_mode": "mean"}))
    (folder / "sentence_bert_config.json").write_text(json.dumps({"do_lower_case": True}))
    imported = fieldmark("import", "--from", folder, home / "sentences-package")
    assert "not exported to ONNX: output 'embedding' differs" in json.dumps(imported), imported


with tempfile.TemporaryDirectory() as temporary:
    runpy.run_path(str(TESTS / "python/tiny_hub.py"))["main"](temporary, ["pairs", "sentences"])
    long_pairs_get_the_logits_of_transformers(Path(temporary))
    lowercasing_outside_the_tokenizer_is_noticed_in_any_vocabulary(Path(temporary))
