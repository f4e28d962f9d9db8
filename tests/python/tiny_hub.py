"""Writes tiny random models as Hugging Face directories: `python tiny_hub.py OUT_DIR [NAME…]`. Nothing is downloaded."""

import json
import string
import sys
from pathlib import Path

import torch
import transformers as tf
from safetensors.torch import load_file, save_file

WORDS = "the a film is was good bad not and of in ada berlin query".split()
LETTERS = string.ascii_lowercase + string.digits
VOCABULARY = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", *WORDS, *LETTERS, *".,!?':", *(f"##{one}" for one in LETTERS)]
# Weights larger than the default make the outputs depend clearly on the input.
SIZES = dict(hidden_size=16, num_hidden_layers=1, num_attention_heads=2, intermediate_size=32, initializer_range=0.5)
SEQ2SEQ = dict(d_model=16, encoder_layers=1, decoder_layers=1, encoder_attention_heads=2, decoder_attention_heads=2)
SEQ2SEQ |= dict(encoder_ffn_dim=32, decoder_ffn_dim=32, init_std=0.5)


def write(path, value):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(value, indent=2))


def labelled(*labels):
    return {"id2label": dict(enumerate(labels)), "label2id": {label: at for at, label in enumerate(labels)}}


def bert(model, folder, shard="1GB", **settings):
    vocabulary = {token: at for at, token in enumerate(dict.fromkeys(VOCABULARY))}
    tf.BertTokenizer(vocab=vocabulary, model_max_length=64).save_pretrained(folder)
    config = tf.BertConfig(vocab_size=len(vocabulary), max_position_embeddings=64, **SIZES, **settings)
    model(config).save_pretrained(folder, max_shard_size=shard)


def text(folder):
    bert(tf.BertForSequenceClassification, folder, **labelled("negative", "positive"))
    return "text-classification"


def pairs(folder):
    """Its weights are split into shards."""
    bert(tf.BertForSequenceClassification, folder, "12KB", **labelled("entailment", "neutral", "contradiction"))
    return "text-classification"


def reranker(folder):
    bert(tf.BertForSequenceClassification, folder, num_labels=1)
    return "text-ranking"


def encoder(folder):
    """It has no pooler, and names remote code that transformers does not need."""
    bert(tf.BertForMaskedLM, folder, auto_map={"AutoModel": "own.Model", "AutoConfig": "own.Config"})
    return "fill-mask"


def bart(folder):
    vocabulary = {token: at for at, token in enumerate(["<s>", "<pad>", "</s>", "<unk>", "<mask>", *LETTERS])}
    tf.BartTokenizer(vocab=vocabulary, merges=[], model_max_length=64).save_pretrained(folder)
    config = tf.BartConfig(vocab_size=len(vocabulary), **SEQ2SEQ, **labelled("no", "maybe", "yes"))
    tf.BartForSequenceClassification(config).save_pretrained(folder)
    return "text-classification"


def ner(folder):
    bert(tf.BertForTokenClassification, folder, **labelled("B-PER", "I-PER", "B-LOC", "I-LOC", "O"))
    return "token-classification"


def sentences(folder):
    """Every pooling mode, a prompt that is not pooled, and every kind of layer."""
    bert(tf.BertModel, folder)
    kinds = ["Transformer", "Pooling", "Dense", "LayerNorm", "Dense", "Normalize"]
    module = lambda at, kind: {"idx": at, "name": str(at), "path": f"{at}_{kind}" if at else ""}  # noqa: E731
    modules = [module(at, kind) | {"type": f"sentence_transformers.models.{kind}"} for at, kind in enumerate(kinds)]
    write(folder / "modules.json", modules)
    write(folder / "sentence_bert_config.json", {"max_seq_length": 48, "do_lower_case": False})
    write(
        folder / "config_sentence_transformers.json",
        {"prompts": {"query": "query: "}, "default_prompt_name": "query", "truncate_dim": 6},
    )
    modes = ["cls_token", "max_tokens", "mean_tokens", "mean_sqrt_len_tokens", "weightedmean_tokens", "lasttoken"]
    pooling = {"word_embedding_dimension": 16, "include_prompt": False} | {f"pooling_mode_{mode}": True for mode in modes}
    write(folder / "1_Pooling/config.json", pooling)
    for name, width, activation in [("2_Dense", 96, "activation.Tanh"), ("4_Dense", 8, "linear.Identity")]:
        config = {
            "in_features": width,
            "out_features": 8,
            "bias": True,
            "activation_function": f"torch.nn.modules.{activation}",
        }
        write(folder / name / "config.json", config | {"use_residual": width == 8})
        weights = {"linear.weight": torch.randn(8, width) / width, "linear.bias": torch.randn(8) / 8}
        save_file(weights, folder / name / "model.safetensors")
    write(folder / "3_LayerNorm/config.json", {"dimension": 8})
    save_file({"norm.weight": torch.randn(8), "norm.bias": torch.randn(8)}, folder / "3_LayerNorm/model.safetensors")
    return "sentence-similarity"


def image(folder):
    config = tf.ViTConfig(image_size=32, patch_size=8, **SIZES, **labelled("cat", "dog", "bird"))
    tf.ViTForImageClassification(config).save_pretrained(folder)
    tf.ViTImageProcessor(size={"height": 32, "width": 32}).save_pretrained(folder)
    return "image-classification"


def dino(folder):
    tf.Dinov2Model(tf.Dinov2Config(image_size=32, patch_size=8, **SIZES)).save_pretrained(folder)
    tf.ViTImageProcessor(size={"height": 32, "width": 32}).save_pretrained(folder)
    return "image-feature-extraction"


def timm(folder):
    """Like timm's own ImageNet models, it has 1000 classes and does not name them."""
    from timm import create_model

    save_file(create_model("test_resnet", num_classes=1000).state_dict(), folder / "model.safetensors")
    preprocessing = {
        "input_size": [3, 32, 32],
        "crop_pct": 0.9,
        "interpolation": "bicubic",
        "mean": [0.5] * 3,
        "std": [0.2] * 3,
    }
    write(folder / "config.json", {"architecture": "test_resnet", "num_classes": 1000, "pretrained_cfg": preprocessing})
    return "image-classification"


def detection(folder):
    backbone = tf.ResNetConfig(embedding_size=8, hidden_sizes=[8, 8], depths=[1, 1], layer_type="basic", out_indices=[2])
    config = tf.DetrConfig(backbone_config=backbone, num_queries=4, **SEQ2SEQ, **labelled("cat", "dog"))
    model = tf.DetrForObjectDetection(config)
    # The last class means "no object".
    model.class_labels_classifier.bias.data[-1] = -100
    model.save_pretrained(folder)
    tf.DetrImageProcessor(size={"shortest_edge": 32, "longest_edge": 48}).save_pretrained(folder)
    return "object-detection"


def speech(folder):
    special = ["<|endoftext|>", "<|startoftranscript|>", "<|notimestamps|>"]
    vocabulary = {token: at for at, token in enumerate([*string.ascii_lowercase, "Ġ", *special])}
    tf.WhisperTokenizer(vocab=vocabulary, merges=[], extra_special_tokens=special[1:]).save_pretrained(folder)
    tf.WhisperFeatureExtractor(feature_size=8, chunk_length=2).save_pretrained(folder)
    end, start, no_timestamps = (vocabulary[token] for token in special)
    tokens = {"bos_token_id": end, "eos_token_id": end, "pad_token_id": end, "decoder_start_token_id": start}
    sizes = {"vocab_size": len(vocabulary), "num_mel_bins": 8, "max_source_positions": 100, "max_target_positions": 300}
    model = tf.WhisperForConditionalGeneration(tf.WhisperConfig(begin_suppress_tokens=None, **sizes, **tokens, **SEQ2SEQ))
    generation = {"max_new_tokens": 12, "suppress_tokens": [end, start, no_timestamps], "no_timestamps_token_id": no_timestamps}
    model.generation_config = tf.GenerationConfig(is_multilingual=False, **generation, **tokens)
    model.save_pretrained(folder)
    return "automatic-speech-recognition"


def ctc(folder):
    tokens = ["<pad>", "<s>", "</s>", "<unk>", "|", *"ABCD"]
    write(folder / "vocab.json", {token: at for at, token in enumerate(tokens)})
    tf.Wav2Vec2CTCTokenizer(str(folder / "vocab.json")).save_pretrained(folder)
    tf.Wav2Vec2FeatureExtractor().save_pretrained(folder)
    tf.Wav2Vec2ForCTC(tf.Wav2Vec2Config(vocab_size=len(tokens), conv_dim=[4] * 7, **SIZES)).save_pretrained(folder)
    return "automatic-speech-recognition"


def change_weights(folder, change):
    save_file(change(load_file(folder / "model.safetensors")), folder / "model.safetensors", {"format": "pt"})


def hostile(weights):
    """Its hidden states are huge, and NaN if the text has a question mark."""
    for name, tensor in weights.items():
        if name.endswith("word_embeddings.weight"):
            tensor[list(dict.fromkeys(VOCABULARY)).index("?")] = torch.nan
        elif name.endswith("layer.0.output.LayerNorm.weight"):
            tensor *= 1e12
    return weights


def hostile_ner(folder):
    task = ner(folder)
    change_weights(folder, hostile)
    return task


def hostile_encoder(folder):
    bert(tf.BertModel, folder)
    change_weights(folder, hostile)
    return "feature-extraction"


def logit(folder):
    """A classifier with one logit, stored in BF16."""
    reranker(folder)
    change_weights(folder, lambda weights: {name: tensor.bfloat16() for name, tensor in weights.items()})
    return "text-classification"


def topics(folder):
    bert(tf.BertForSequenceClassification, folder, problem_type="multi_label_classification", **labelled("film", "berlin"))
    return "text-classification"


MODELS = {make.__name__: make for make in [text, pairs, sentences, image, timm, ner, detection, speech]}
MODELS |= {make.__name__: make for make in [reranker, encoder, bart, dino, ctc, hostile_ner, hostile_encoder, logit, topics]}


def main(out, names=()):
    tf.logging.set_verbosity_error()
    tf.logging.disable_progress_bar()
    for name in names or MODELS:
        folder = Path(out, name)
        folder.mkdir(parents=True, exist_ok=True)
        torch.manual_seed(0)
        task = MODELS[name](folder)
        (folder / "README.md").write_text(f"---\nlicense: mit\npipeline_tag: {task}\n---\n# {name}\n\nA tiny random model.\n")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
