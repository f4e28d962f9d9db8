# The adapter of the runtime `transformers`: one class for each task, with `predict(inputs)`.
#
# The package holds only JSON, vocabularies and safetensors, whose keys `fieldmark-package` has checked. It is never on
# `sys.path`. Preprocessing and postprocessing are those of transformers' pipelines.

import json
import os
import sys

OFFLINE = {"local_files_only": True, "trust_remote_code": False}
# Python's audit events for unpickling a class and for using the network, which is denied even with `--isolation=off`.
DENIED_EVENTS = frozenset(["pickle.find_class", "socket.connect", "socket.getaddrinfo"])
# Records of one forward pass on the CPU and on a GPU, which bounds the memory of a request.
BATCH_CPU, BATCH_GPU = 8, 64
# Tokens of a text, if neither the tokenizer nor the model has a limit.
TOKENS_DEFAULT = 8192
# Tokens that two consecutive windows of a long text share, in token classification.
STRIDE_MAX = 64
SAMPLING_RATES = range(1_000, 768_001)
# Keys of older Sentence Transformers, in the order in which their results are concatenated.
POOLING_KEYS = {
    "pooling_mode_cls_token": "cls",
    "pooling_mode_max_tokens": "max",
    "pooling_mode_mean_tokens": "mean",
    "pooling_mode_mean_sqrt_len_tokens": "mean_sqrt_len_tokens",
    "pooling_mode_weightedmean_tokens": "weightedmean",
    "pooling_mode_lasttoken": "lasttoken",
}


def load_transformers(settings, hidden_layer):
    """Imports the libraries, and loads the package with the class for its task."""
    global numpy, torch, transformers
    import gc
    import tempfile
    import types
    import warnings

    sys.addaudithook(_deny)
    sys.path.extend(settings["import_paths"])
    # Libraries ask for a temporary directory when they are imported, and none is writable.
    tempfile.tempdir = settings["package"]
    warnings.simplefilter("ignore")
    gc.disable()
    try:
        import huggingface_hub
        import numpy
        import torch
        import transformers

        # In older versions, importing this RPC module writes generated code to disk. Inference does not use it.
        if torch.__version__ < (2, 11):
            sys.modules["torch.distributed.nn.api.remote_module"] = types.SimpleNamespace(RemoteModule=None)
        # With `backbone_kwargs`, transformers asks the hub whether the name of a timm backbone is a repository.
        huggingface_hub.HfApi.repo_exists = lambda *arguments, **options: False
        # The restricted unpickler of torch raises no audit event.
        torch.load = torch.serialization.load = torch.jit.load = lambda *arguments, **options: _deny("pickle.find_class", ())
        transformers.logging.set_verbosity_error()
        torch.set_grad_enabled(False)
        torch.set_num_threads(settings["threads"])
        task = TASKS[settings["task"]](settings["package"], _device(settings))
        if hidden_layer:
            task.expose_hidden_layer()
    except ImportError as error:
        cause = " ".join(str(error).split())[:300]
        raise Failure(ARTIFACT, f"a package is missing ({cause}); run `pip install 'fieldmark[transformers]'`") from None
    # A collection in a fork would copy every page that holds an object of the libraries.
    gc.freeze()
    gc.enable()
    return task


def _deny(event, arguments):
    if event in DENIED_EVENTS:
        raise PermissionError(f"{event} is not allowed in the runtime 'transformers'")


def _device(settings):
    device = torch.device(os.environ["FIELDMARK_TORCH_DEVICE"])
    if device.type == "cpu":
        return device
    try:
        torch.zeros(1, device=device)
    except (AssertionError, RuntimeError) as error:
        raise Failure(DEVICE, f"{settings['device']} is unavailable to PyTorch {torch.__version__}: {error}") from None
    if settings["gpu_memory_bytes_max"]:
        backend = getattr(torch, device.type)
        total = backend.get_device_properties(device).total_memory
        backend.set_per_process_memory_fraction(min(1.0, settings["gpu_memory_bytes_max"] / total), device)
    return device


class Task:
    """What all tasks share."""

    def __init__(self, folder, device):
        self.folder, self.device = folder, device
        self.config = transformers.AutoConfig.from_pretrained(folder, **OFFLINE)
        self.load()

    def load_model(self, auto_class, unused=()):
        """Loads the weights. Parameters whose names start with one of `unused` may be missing."""
        dtype = torch.float32 if self.device.type == "cpu" else "auto"
        model, report = auto_class.from_pretrained(
            self.folder, config=self.config, dtype=dtype, use_safetensors=True, output_loading_info=True, **OFFLINE
        )
        missing = sorted(key for key in report["missing_keys"] if not key.startswith(unused) and "masked_spec_embed" not in key)
        if missing:
            raise Failure(ARTIFACT, f"the weights lack {', '.join(missing[:4])}, so the model's predictions would be random")
        self.model = model.to(self.device).eval()

    def expose_hidden_layer(self):
        """Makes a classifier return the input of its last linear layer. One without such a layer keeps its logits."""
        is_classifier = lambda layer: isinstance(layer, torch.nn.Linear) and layer.out_features == self.config.num_labels
        layers = [layer for layer in self.model.modules() if is_classifier(layer)]
        # A distilled model, such as DeiT, averages two classifiers.
        is_pair = len(layers) > 1 and layers[-2].in_features == layers[-1].in_features != self.config.num_labels
        for layer in layers[-2 if is_pair else -1 :]:
            layer.forward = lambda hidden: hidden

    def load_tokenizer(self, limit=None):
        self.tokenizer = transformers.AutoTokenizer.from_pretrained(self.folder, **OFFLINE)
        # Without its files, a tokenizer loads with the special tokens alone.
        if len(self.tokenizer) <= len(self.tokenizer.all_special_ids):
            raise Failure(ARTIFACT, "the tokenizer has no vocabulary; save it into the model's directory with save_pretrained()")
        limits = [limit or self.tokenizer.model_max_length, self.positions()]
        self.tokenizer.model_max_length = min((n for n in limits if 0 < n < 1 << 30), default=TOKENS_DEFAULT)

    def positions(self):
        """The number of tokens that the model has positions for, or 0."""
        table = getattr(getattr(self.model.base_model, "embeddings", None), "position_embeddings", None)
        if isinstance(table, torch.nn.Embedding):
            # RoBERTa counts from the padding index.
            return table.num_embeddings - (0 if table.padding_idx is None else table.padding_idx + 1)
        return getattr(self.config, "max_position_embeddings", None) or 0

    def json_file(self, *path):
        try:
            with open(os.path.join(self.folder, *path), encoding="utf-8") as file:
                return json.load(file)
        except FileNotFoundError:
            return {}

    def batched(self, forward, records, length=len, can_pad=True):
        """The rows of `forward` for all records, in their order. Records of similar length share a batch."""
        if not records:
            raise Failure(INPUT, "the request has no records")
        size = 1 if not can_pad else BATCH_CPU if self.device.type == "cpu" else BATCH_GPU
        order = sorted(range(len(records)), key=lambda index: length(records[index]))
        rows = [forward([records[index] for index in order[at : at + size]]) for at in range(0, len(order), size)]
        return torch.cat(rows).float().cpu().numpy()[numpy.argsort(order)]

    def tokens(self, *texts):
        padding = len(texts[0]) > 1
        return self.tokenizer(*texts, padding=padding, truncation=True, return_tensors="pt").to(self.device)


def _strings(texts):
    return [text if isinstance(text, str) else text.decode("utf-8", "replace") for text in texts]


def _images(pixels):
    from PIL import Image

    if pixels.dtype != numpy.uint8 or pixels.ndim != 4 or pixels.shape[3] != 3 or 0 in pixels.shape:
        raise Failure(INPUT, "input 'image' must be UINT8 RGB pixels of shape [images, height, width, 3]")
    return [Image.fromarray(image) for image in pixels]


def _json(results):
    return json.dumps(results, ensure_ascii=False, default=lambda value: value.item())


class TextClassification(Task):
    def load(self):
        self.load_model(transformers.AutoModelForSequenceClassification)
        self.load_tokenizer(self.json_file("sentence_bert_config.json").get("max_seq_length"))
        # A decoder finds the last token by the padding token of its configuration.
        padding = self.tokenizer.pad_token_id
        is_decoder = hasattr(self.model, "score")
        is_known = padding == getattr(self.config, "pad_token_id", None) and self.tokenizer.padding_side == "right"
        self.can_pad = padding is not None and "attention_mask" in self.tokenizer.model_input_names
        self.can_pad &= is_known or not is_decoder

    def predict(self, inputs):
        columns = [_strings(inputs[name]) for name in ["text", "text_pair"] if name in inputs]
        if len(columns[0]) != len(columns[-1]):
            raise Failure(INPUT, "inputs 'text' and 'text_pair' must have the same number of texts")
        length = lambda record: sum(map(len, record))
        return {"logits": self.batched(self.forward, list(zip(*columns)), length, self.can_pad)}

    def forward(self, records):
        return self.model(**self.tokens(*map(list, zip(*records))), return_dict=True).logits


class Embedding(Task):
    """The modules of Sentence Transformers."""

    def load(self):
        is_t5 = self.config.model_type in ["t5", "mt5", "umt5"]
        self.load_model(transformers.AutoModelForTextEncoding if is_t5 else transformers.AutoModel, unused=("pooler.",))
        settings, model = self.json_file("sentence_bert_config.json"), self.json_file("config_sentence_transformers.json")
        self.load_tokenizer(settings.get("max_seq_length"))
        self.is_lowercased, self.dimension = settings.get("do_lower_case"), model.get("truncate_dim")
        self.prompt = (model.get("prompts") or {}).get(model.get("default_prompt_name")) or ""
        _, pooling, *layers = self.json_file("modules.json")
        pooling = self.json_file(pooling["path"], "config.json")
        modes = pooling.get("pooling_mode") or [mode for key, mode in POOLING_KEYS.items() if pooling.get(key)] or "mean"
        self.modes = [modes] if isinstance(modes, str) else modes
        self.skipped = 0
        if self.prompt and not pooling.get("include_prompt", True):
            prompt = self.tokenizer(self.prompt.lower() if self.is_lowercased else self.prompt)["input_ids"]
            self.skipped = len(prompt) - (prompt[-1] in self.tokenizer.all_special_ids)
        self.layers = [self.layer(layer["type"].rpartition(".")[2], layer["path"]) for layer in layers]

    def layer(self, kind, path):
        from safetensors.torch import load_file

        functional = torch.nn.functional
        if kind == "Normalize":
            return lambda x: functional.normalize(x, dim=-1)
        config, weights = self.json_file(path, "config.json"), load_file(os.path.join(self.folder, path, "model.safetensors"))
        weights = {name: tensor.to(self.device, torch.float32) for name, tensor in weights.items()}
        if kind == "LayerNorm":
            return lambda x: functional.layer_norm(x, x.shape[-1:], weights["norm.weight"], weights["norm.bias"])
        nn = torch.nn
        known = {one.__name__: one for one in [nn.Identity, nn.Tanh, nn.ReLU, nn.GELU, nn.SiLU, nn.Sigmoid, nn.LeakyReLU]}
        activation = known[config.get("activation_function", "Tanh").rpartition(".")[2]]()

        def dense(x):
            y = activation(functional.linear(x, weights["linear.weight"], weights.get("linear.bias")))
            if not config.get("use_residual"):
                return y
            return y + (functional.linear(x, weights["residual.weight"]) if "residual.weight" in weights else x)

        return dense

    def predict(self, inputs):
        texts = [self.prompt + text for text in _strings(inputs["text"])]
        texts = [text.lower() for text in texts] if self.is_lowercased else texts
        return {"embedding": self.batched(self.forward, texts, can_pad=self.tokenizer.pad_token_id is not None)}

    def forward(self, texts):
        tokens = self.tokens(texts)
        states = self.model(**tokens, return_dict=True).last_hidden_state.float()
        # Positions count from 1 at a text's first token, on whichever side it is padded.
        mask = tokens.get("attention_mask", torch.ones_like(tokens["input_ids"]))
        positions = (mask.cumsum(1) * mask).unsqueeze(-1)
        vectors = torch.cat([self.pool(mode, states, positions) for mode in self.modes], dim=-1)
        for layer in self.layers:
            vectors = layer(vectors)
        return vectors[:, : self.dimension]

    def pool(self, mode, states, positions):
        mask = positions > self.skipped
        if mode in ["cls", "lasttoken"]:
            index = (mask.int() if mode == "cls" else positions).argmax(1, keepdim=True)
            return states.take_along_dim(index, dim=1).squeeze(1)
        if mode == "max":
            return states.masked_fill(~mask, -torch.inf).amax(1)
        weights = (positions * mask if mode == "weightedmean" else mask).float()
        total = weights.sum(1).clamp(min=1e-9)
        return (states * weights).sum(1) / (total.sqrt() if mode == "mean_sqrt_len_tokens" else total)


class ImageClassification(Task):
    def load(self):
        self.load_model(transformers.AutoModelForImageClassification)
        self.processor = transformers.AutoImageProcessor.from_pretrained(self.folder, **OFFLINE)

    def predict(self, inputs):
        return {"logits": self.batched(self.forward, _images(inputs["image"]), length=lambda image: 0)}

    def forward(self, images):
        pixels = self.processor(images=images, return_tensors="pt").to(self.model.dtype).to(self.device)
        return self.model(**pixels, return_dict=True).logits


class TokenClassification(Task):
    def load(self):
        self.load_model(transformers.AutoModelForTokenClassification)
        self.load_tokenizer()
        # With a stride, a long text is read in overlapping windows instead of being truncated.
        can_slide = self.tokenizer.is_fast and self.tokenizer.pad_token_id is not None
        stride = min(STRIDE_MAX, self.tokenizer.model_max_length // 4) if can_slide else None
        self.pipeline = transformers.TokenClassificationPipeline(
            model=self.model, tokenizer=self.tokenizer, device=self.device, aggregation_strategy="simple", stride=stride
        )

    def predict(self, inputs):
        return {"entities": [_json(self.pipeline(text) if text else []) for text in _strings(inputs["text"])]}


class ObjectDetection(Task):
    def load(self):
        self.load_model(transformers.AutoModelForObjectDetection)
        processor = transformers.AutoImageProcessor.from_pretrained(self.folder, **OFFLINE)
        self.pipeline = transformers.ObjectDetectionPipeline(model=self.model, image_processor=processor, device=self.device)

    def predict(self, inputs):
        return {"objects": [_json(self.pipeline(image)) for image in _images(inputs["image"])]}


class SpeechRecognition(Task):
    def load(self):
        generates = self.config.is_encoder_decoder
        self.load_model(transformers.AutoModelForSpeechSeq2Seq if generates else transformers.AutoModelForCTC)
        self.load_tokenizer()
        self.extractor = transformers.AutoFeatureExtractor.from_pretrained(self.folder, **OFFLINE)
        self.pipeline = transformers.AutomaticSpeechRecognitionPipeline(
            model=self.model, tokenizer=self.tokenizer, feature_extractor=self.extractor, device=self.device
        )

    def predict(self, inputs):
        audio, rates = inputs["audio"], inputs["sampling_rate"].tolist()
        if len(audio) != len(rates) or 0 in audio.shape or any(rate not in SAMPLING_RATES for rate in rates):
            limits = f"{SAMPLING_RATES[0]} to {SAMPLING_RATES[-1]} Hz"
            raise Failure(INPUT, f"each row of 'audio' needs samples and one 'sampling_rate' of {limits}")
        return {"transcript": [self.transcribe(samples, rate) for samples, rate in zip(audio, rates)]}

    def transcribe(self, samples, rate):
        if rate != self.extractor.sampling_rate:
            # Band-limited resampling, by truncating or padding the spectrum.
            length = max(1, round(len(samples) * self.extractor.sampling_rate / rate))
            samples = numpy.fft.irfft(numpy.fft.rfft(samples), length) * (length / len(samples))
        # Whisper continues after 30 seconds from its last timestamp.
        is_long = self.config.model_type == "whisper" and len(samples) > self.extractor.n_samples
        options = {"return_timestamps": True} if is_long else {}
        return self.pipeline(samples.astype(numpy.float32), **options)["text"].strip()


TASKS = {
    "text-classification": TextClassification,
    "feature-extraction": Embedding,
    "image-classification": ImageClassification,
    "token-classification": TokenClassification,
    "object-detection": ObjectDetection,
    "automatic-speech-recognition": SpeechRecognition,
}
