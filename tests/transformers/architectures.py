"""Small models of the architectures in docs/reference/models.md are exported to a checked graph with the same outputs."""

import json
import runpy
import tempfile
from pathlib import Path
from typing import Any

import timm
import tokenizers
import transformers as tf

fieldmark = runpy.run_path(str(Path(__file__).parents[1] / "compare/command.py"))["fieldmark"]

TIMM: dict[str, dict[str, Any]] = {
    "test_vit": {},
    "swin_tiny_patch4_window7_224": {"embed_dim": 12, "depths": (2, 2, 2, 2), "num_heads": (1, 1, 2, 2)},
    "mobilenetv3_small_050": {},
    "resnet10t": {},
    "test_resnet": {"in_chans": 1},
    "densenet121": {"block_config": (1, 1, 1, 1), "growth_rate": 8},
}
SMALL = {"hidden_size": 32, "num_hidden_layers": 2, "num_attention_heads": 2, "id2label": dict(enumerate("abc"))}
TOKENS = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "good", "bad", "the", "a", "film"]
TEXT = SMALL | {"vocab_size": len(TOKENS), "intermediate_size": 64, "pad_token_id": 0}
# The relative attention of DeBERTa-v3.
V3 = {"position_buckets": 256, "pos_att_type": ["p2c", "c2p"], "norm_rel_ebd": "layer_norm", "share_att_key": True}
SPECIAL = {"bos_token_id": 2, "cls_token_id": 2, "eos_token_id": 3, "sep_token_id": 3}


def save_timm(folder: Path, name: str) -> None:
    model = timm.create_model(name, num_classes=3, **TIMM[name])
    timm.models._hub.save_for_hf(model, folder, model_config={"label_names": list("abc")}, safe_serialization=True)
    config = json.loads((folder / "config.json").read_text())
    (folder / "config.json").write_text(json.dumps(config | {"model_args": config.get("model_args", {}) | TIMM[name]}))


def save_text(folder: Path, config: Any) -> None:
    tf.AutoModelForSequenceClassification.from_config(config).save_pretrained(folder)
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel({token: at for at, token in enumerate(TOKENS)}, "[UNK]"))
    words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    words.post_processor = tokenizers.processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    tf.PreTrainedTokenizerFast(tokenizer_object=words, pad_token="[PAD]", model_max_length=512).save_pretrained(folder)


with tempfile.TemporaryDirectory() as temporary:
    home = Path(temporary)
    for architecture in TIMM:
        save_timm(home / architecture, architecture)
    relative = {"relative_attention": True, "position_biased_input": False, "pooler_hidden_size": 32}
    save_text(home / "deberta", tf.DebertaV2Config(**TEXT, **V3, **relative))
    save_text(home / "modernbert", tf.ModernBertConfig(**TEXT, **SPECIAL, classifier_pooling="mean"))
    tf.Dinov2ForImageClassification(tf.Dinov2Config(**SMALL, image_size=518, patch_size=14)).save_pretrained(home / "dinov2")
    sizes = {"size": {"shortest_edge": 256}, "crop_size": {"height": 224, "width": 224}}
    tf.BitImageProcessor(**sizes).save_pretrained(home / "dinov2")
    notes = {own.name: str(fieldmark("import", "--from", own, f"{own}-package")) for own in sorted(home.iterdir())}
    failed = {name: note.partition("not exported")[2][:300] for name, note in notes.items() if "same outputs" not in note}
    assert len(notes) == 9 and not failed, failed
