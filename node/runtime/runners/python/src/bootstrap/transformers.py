# The adapter of the runtime `transformers`: one class for each task, with `predict(inputs)`. More are in `structured.py`.
#
# The package holds only JSON, vocabularies and safetensors, whose keys `fieldmark-package` has checked. It is never on
# `sys.path`. Preprocessing and postprocessing are those of transformers' pipelines.

import json
import os
import sys

OFFLINE = {"local_files_only": True, "trust_remote_code": False}
# Python's audit events for unpickling a class and for using the network, which is denied even with `--isolation=off`.
DENIED_EVENTS = frozenset(["pickle.find_class", "socket.connect", "socket.getaddrinfo"])
# The distributions that may be imported, with whatever they require. Optional backends, which a configuration key of any version
# could select, look as if they were not installed. That also shortens the start.
LIBRARIES = "transformers torch optree opt-einsum dill pillow sentencepiece protobuf tiktoken sacremoses rjieba emoji ftfy tomli"
# Images and padded tokens of one forward pass on the CPU and on a GPU, which bound the memory of a request.
BATCH_CPU, BATCH_GPU = 8, 64
BATCH_TOKENS_CPU, BATCH_TOKENS_GPU = 1024, 32_768
# Texts of one call to the tokenizer, which holds their tokens before truncation.
TOKENIZED_MAX = 64
# Tokens of a text, if neither the tokenizer nor the model has a limit.
TOKENS_DEFAULT = 8192
# Kinds of request parameters: a test, and what it expects.
STRING = (lambda value: isinstance(value, str), "a string")
COUNT = (lambda value: type(value) is int and value > 0, "a positive integer")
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

    sys.addaudithook(_guard(settings["package"]))
    sys.path.extend(settings["import_paths"])
    # Libraries ask for a temporary directory when they are imported, and none is writable.
    tempfile.tempdir = settings["package"]
    warnings.simplefilter("ignore")
    gc.disable()
    try:
        import numpy
        import torch

        _restrict_imports(f"{LIBRARIES} {TASKS[settings['task']].LIBRARIES}".split(), settings["import_paths"])
        import huggingface_hub
        import transformers

        # In older versions, importing this RPC module writes generated code to disk. Inference does not use it.
        if torch.__version__ < (2, 11):
            sys.modules["torch.distributed.nn.api.remote_module"] = types.SimpleNamespace(RemoteModule=None)
        # With `backbone_kwargs`, transformers asks the hub whether the name of a timm backbone is a repository.
        huggingface_hub.HfApi.repo_exists = lambda *arguments, **options: False
        # The restricted unpickler of torch raises no audit event.
        torch.load = torch.serialization.load = torch.jit.load = lambda *arguments, **options: _deny("pickle.find_class")
        transformers.logging.set_verbosity_error()
        torch.set_grad_enabled(False)
        torch.set_num_threads(settings["threads"])
        task = TASKS[settings["task"]](settings["package"], _device(settings))
        if hidden_layer:
            task.expose_hidden_layer()
    except ImportError as error:
        cause = " ".join(str(error).split())[:300]
        raise Failure(ARTIFACT, f"a package is missing or not allowed ({cause}); run `pip install 'fieldmark[transformers]'`") from None
    # A collection in a fork would copy every page that holds an object of the libraries.
    gc.freeze()
    gc.enable()
    return task


def _deny(event: str) -> None:
    raise PermissionError(f"{event} is not allowed in the runtime 'transformers'")


def _guard(package: str):
    """An audit hook that also keeps any file of the package from being loaded as source code or as a library."""
    path_arguments, inside = {"compile": 1, "import": 1, "ctypes.dlopen": 0}, os.path.join(package, "")

    def hook(event: str, arguments: tuple) -> None:
        if event in DENIED_EVENTS or event in path_arguments and str(arguments[path_arguments[event]]).startswith(inside):
            _deny(event)

    return hook


def _restrict_imports(wanted: list[str], paths: list[str]) -> None:
    """Hides the modules in `paths` that belong neither to the distributions `wanted` nor to their requirements."""
    import re
    from importlib import machinery, metadata

    modules, installed = set(), tuple(os.path.join(path, "") for path in paths)
    for name in wanted:
        modules.add(name.replace("-", "_"))
        for found in list(metadata.distributions(name=name))[:1]:
            modules.update(re.findall(r"(?m)^\w+", found.read_text("RECORD") or found.read_text("top_level.txt") or ""))
            required = {re.match(r"[\w.-]+", line)[0] for line in found.requires or [] if not re.search(r"extra *==", line)}
            wanted.extend(required.difference(wanted))

    class Finder(machinery.PathFinder):
        @classmethod
        def find_spec(cls, name: str, path=None, target=None):
            if path is None and name not in modules:
                path = [entry for entry in sys.path if os.path.join(entry, "") not in installed]
            return super().find_spec(name, path, target)

    sys.meta_path[sys.meta_path.index(machinery.PathFinder)] = Finder


def _device(settings):
    device = torch.device(os.environ["FIELDMARK_TORCH_DEVICE"])
    if device.type == "cpu":
        return device
    try:
        torch.zeros(1, device=device)
    except (AssertionError, RuntimeError) as error:
        cause = f"PyTorch {torch.__version__} cannot start it: " + str(error).strip().partition("\n")[0][:400]
        fix = "install a PyTorch build that supports this GPU and its driver (see docs/reference/gpus.md)"
        raise Failure(DEVICE, f"{settings['device']} is unavailable: {cause}; {fix}") from None
    if settings["gpu_memory_bytes_max"]:
        backend = getattr(torch, device.type)
        total = backend.get_device_properties(device).total_memory
        backend.set_per_process_memory_fraction(min(1.0, settings["gpu_memory_bytes_max"] / total), device)
    return device


class Task:
    """What all tasks share."""

    # The request parameters that `run` takes, and further distributions that may be imported.
    PARAMETERS, LIBRARIES = {}, ""

    def __init__(self, folder, device):
        self.folder, self.device = folder, device
        self.config = transformers.AutoConfig.from_pretrained(folder, **OFFLINE)
        # timm saves the number of classes here too, and transformers would pass it twice.
        (getattr(self.config, "model_args", None) or {}).pop("num_classes", None)
        self.load()

    def predict(self, inputs: dict) -> dict:
        try:
            (text,) = inputs.get("parameters", ["{}"])
            parameters = {key: value for key, value in json.loads(text).items() if value is not None}
        except (AttributeError, RecursionError, TypeError, ValueError):
            raise Failure(INPUT, "input 'parameters' must be one JSON object") from None
        for key, value in parameters.items():
            if key not in self.PARAMETERS:
                known = ", ".join(self.PARAMETERS) or "none"
                raise Failure(INPUT, f"the parameter {key!r} does not apply to this model, which takes {known}")
            is_valid, expected = self.PARAMETERS[key]
            if not is_valid(value):
                raise Failure(INPUT, f"the parameter {key!r} must be {expected}")
        return self.run(inputs, **parameters)

    def load_model(self, auto_class, unused=(), keeps_precision=False):
        """Loads the weights. Parameters whose names start with one of `unused` may be missing.

        They become FP32, so that scores do not depend on the device. With `keeps_precision`, a GPU gets them as they are stored.
        """
        dtype = "auto" if keeps_precision and self.device.type != "cpu" else torch.float32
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

    def batched(self, forward, columns: list[list[str]], can_pad: bool):
        """The rows of `forward(tokens, indices)` for all texts or pairs, in their order."""
        if not columns[0]:
            raise Failure(INPUT, "the request has no records")
        encoded = {}
        for at in range(0, len(columns[0]), TOKENIZED_MAX):
            for name, rows in self.tokenizer(*(texts[at : at + TOKENIZED_MAX] for texts in columns), truncation=True).items():
                encoded.setdefault(name, []).extend(rows)
        batches, results = self.batches(encoded["input_ids"], can_pad), []
        for batch in batches:
            tokens = {name: [rows[index] for index in batch] for name, rows in encoded.items()}
            tokens = self.tokenizer.pad(tokens) if len(batch) > 1 else tokens
            tokens = {name: torch.from_numpy(numpy.array(rows, numpy.int64)).to(self.device) for name, rows in tokens.items()}
            results.append(forward(tokens, batch))
        return torch.cat(results).float().cpu().numpy()[numpy.argsort(numpy.concatenate(batches))]

    def batches(self, rows: list[list[int]], can_pad: bool) -> list[list[int]]:
        """Groups the indices of rows of similar length, within the token budget."""
        budget = 0 if not can_pad else BATCH_TOKENS_CPU if self.device.type == "cpu" else BATCH_TOKENS_GPU
        # BART and T5 need equally many end tokens in all rows, and a text may contain some: `</s>` is also HTML.
        end = self.tokenizer.eos_token_id if self.config.is_encoder_decoder else None
        batches, previous = [], None
        for ends, length, index in sorted((row.count(end), len(row), index) for index, row in enumerate(rows)):
            if ends != previous or length * (len(batches[-1]) + 1) > budget:
                batches.append([])
            batches[-1].append(index)
            previous = ends
        return batches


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

    def run(self, inputs: dict) -> dict:
        columns = [_strings(inputs[name]) for name in ["text", "text_pair"] if name in inputs]
        if len(columns[0]) != len(columns[-1]):
            raise Failure(INPUT, "inputs 'text' and 'text_pair' must have the same number of texts")
        forward = lambda tokens, _: self.model(**tokens, return_dict=True).logits
        return {"logits": self.batched(forward, columns, self.can_pad)}


def _are_prompts(value: object) -> bool:
    return isinstance(value, str) or isinstance(value, list) and all(one is None or isinstance(one, str) for one in value)


class Embedding(Task):
    """The modules of Sentence Transformers. A bare encoder has none, and gets mean pooling as in that library."""

    PARAMETERS = {"prompt": (_are_prompts, "a string, or a list with a string or null for each text"), "prompt_name": STRING}

    def load(self):
        is_t5 = self.config.model_type in ["t5", "mt5", "umt5"]
        self.load_model(transformers.AutoModelForTextEncoding if is_t5 else transformers.AutoModel, unused=("pooler.",))
        settings, model = self.json_file("sentence_bert_config.json"), self.json_file("config_sentence_transformers.json")
        self.load_tokenizer(settings.get("max_seq_length"))
        self.is_lowercased, self.dimension = settings.get("do_lower_case"), model.get("truncate_dim")
        self.prompts = model.get("prompts") or {}
        self.prompt = self.prompts.get(model.get("default_prompt_name")) or ""
        self.prompts |= self.retrieval_prompts()
        modules = list(self.json_file("modules.json"))[1:]
        pooling = self.json_file(modules[0]["path"], "config.json") if modules else {}
        modes = pooling.get("pooling_mode") or [mode for key, mode in POOLING_KEYS.items() if pooling.get(key)] or "mean"
        self.modes = [modes] if isinstance(modes, str) else modes
        self.pools_prompt = pooling.get("include_prompt", True)
        self.layers = [self.layer(layer["type"].rpartition(".")[2], layer["path"]) for layer in modules[1:]]

    def retrieval_prompts(self) -> dict[str, str]:
        """The prompts for search, by name. Those of the manifest override the model's own."""
        tomllib = __import__("tomllib" if sys.version_info >= (3, 11) else "tomli")
        try:
            with open(os.path.join(self.folder, "fieldmark.toml"), "rb") as file:
                stated = tomllib.load(file).get("retrieval", {})
        except FileNotFoundError:
            stated = {}
        keys = {"query": "query_prompt", "document": "document_prompt", "passage": "document_prompt"}
        return {name: stated.get(key, self.prompts.get(name, self.prompt)) for name, key in keys.items()}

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

    def run(self, inputs: dict, prompt: str | list | None = None, prompt_name: str | None = None) -> dict:
        texts = _strings(inputs["text"])
        if prompt_name is not None:
            if prompt is not None or prompt_name not in self.prompts:
                raise Failure(INPUT, f"the parameter 'prompt_name' must be one of {', '.join(self.prompts)}, without 'prompt'")
            prompt = self.prompts[prompt_name]
        prompts = prompt if isinstance(prompt, list) else [prompt] * len(texts)
        if len(prompts) != len(texts):
            raise Failure(INPUT, f"the parameter 'prompt' has {len(prompts)} entries for {len(texts)} texts")
        cased = str.lower if self.is_lowercased else str
        prompts = [cased(self.prompt if one is None else one) for one in prompts]
        skipped = {one: self.unpooled_tokens(one) for one in set(prompts)}
        forward = lambda tokens, batch: self.forward(tokens, [skipped[prompts[index]] for index in batch])
        texts = [one + cased(text) for one, text in zip(prompts, texts)]
        can_pad = self.tokenizer.pad_token_id is not None and "attention_mask" in self.tokenizer.model_input_names
        return {"embedding": self.batched(forward, [texts], can_pad)}

    def unpooled_tokens(self, prompt: str) -> int:
        tokens = self.tokenizer(prompt)["input_ids"] if prompt and not self.pools_prompt else []
        return len(tokens) - (tokens[-1] in self.tokenizer.all_special_ids) if tokens else 0

    def forward(self, tokens: dict, skipped: list[int]):
        states = self.model(**tokens, return_dict=True).last_hidden_state.float()
        # Positions count from 1 at a text's first token, on whichever side it is padded.
        mask = tokens.get("attention_mask", torch.ones_like(tokens["input_ids"]))
        positions = (mask.cumsum(1) * mask).unsqueeze(-1)
        pooled = positions > torch.tensor(skipped, device=self.device).view(-1, 1, 1)
        vectors = torch.cat([self.pool(mode, states, positions, pooled) for mode in self.modes], dim=-1)
        for layer in self.layers:
            vectors = layer(vectors)
        return vectors[:, : self.dimension]

    def pool(self, mode, states, positions, mask):
        if mode in ["cls", "lasttoken"]:
            index = (mask.int() if mode == "cls" else positions).argmax(1, keepdim=True)
            return states.take_along_dim(index, dim=1).squeeze(1)
        if mode == "max":
            return states.masked_fill(~mask, -torch.inf).amax(1)
        weights = (positions * mask if mode == "weightedmean" else mask).float()
        total = weights.sum(1).clamp(min=1e-9)
        return (states * weights).sum(1) / (total.sqrt() if mode == "mean_sqrt_len_tokens" else total)


class ImageTask(Task):
    LIBRARIES = "torchvision timm"

    def load_model(self, auto_class, unused=()):
        super().load_model(auto_class, unused)
        self.processor = transformers.AutoImageProcessor.from_pretrained(self.folder, **OFFLINE)
        first = next((module for module in self.model.modules() if isinstance(module, torch.nn.Conv2d)), None)
        self.is_grey = first is not None and first.in_channels == 1
        # A timm model with one channel may keep the statistics of three, which timm's loader then averages.
        for step in getattr(getattr(self.processor, "val_transforms", None), "transforms", []):
            if self.is_grey and hasattr(step, "std"):
                step.mean, step.std = (torch.as_tensor(values).mean().reshape(1) for values in (step.mean, step.std))

    def preprocess(self, images: list):
        return self.processor(images=[image.convert("L") for image in images] if self.is_grey else images, return_tensors="pt")

    def forward(self, images: list):
        pixels = self.preprocess(images).to(self.model.dtype).to(self.device)
        return self.model(**pixels, return_dict=True)

    def rows(self, inputs: dict, select):
        """What `select` takes from the model's outputs, for all images."""
        images, size = _images(inputs["image"]), BATCH_CPU if self.device.type == "cpu" else BATCH_GPU
        rows = [select(self.forward(images[at : at + size])).clone() for at in range(0, len(images), size)]
        return torch.cat(rows).float().cpu().numpy()


class ImageClassification(ImageTask):
    def load(self):
        self.load_model(transformers.AutoModelForImageClassification)

    def run(self, inputs: dict) -> dict:
        return {"logits": self.rows(inputs, lambda outputs: outputs.logits)}


class ImageEmbedding(ImageTask):
    def load(self) -> None:
        # The pooler of these is a layer that their classifiers skip, and that many checkpoints lack.
        self.skips_pooler = self.config.model_type in ["vit", "deit"]
        self.load_model(transformers.AutoModel, unused=("pooler.",) if self.skips_pooler else ())

    def run(self, inputs: dict) -> dict:
        select = lambda outputs: outputs.last_hidden_state[:, 0] if self.skips_pooler else outputs.pooler_output.flatten(1)
        return {"embedding": self.rows(inputs, select)}


class DeviceCheck:
    """The task of `fieldmark doctor`: one product on the device, which also starts its BLAS library. It serves no requests."""

    LIBRARIES, predict = "", None

    def __init__(self, folder: str, device: "torch.device") -> None:
        ones = torch.ones(16, 16, device=device)
        (ones @ ones).cpu()


TASKS = {
    "device-check": DeviceCheck,
    "text-classification": TextClassification,
    "feature-extraction": Embedding,
    "image-classification": ImageClassification,
    "image-feature-extraction": ImageEmbedding,
}
