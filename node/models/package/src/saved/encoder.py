"""Exports a text encoder or image classifier in the sandbox. The last line of standard error is the cause of a failure.

It writes `model.onnx`, and `expected.npz` with the outputs of the runtime `transformers` for some requests. Those of images are
in `order.json`. For texts it writes them to `requests.json`, next to `tokenizer.json`, and their tokens precede the outputs.
That runtime's adapter loads the model, with all its restrictions.
"""

import json
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import adapter
import numpy
import texts
import tokenizers
import torch
from comparison import array, difference

FOLDER = Path(__file__).parent
# The first opset with LayerNormalization.
OPSET = 17
# Pillow, torchvision and Fieldmark round differently when they resize, by up to so many of a pixel's 255 levels.
PIXEL_LEVELS_MAX = 2.5
# These versions of tokenizers truncate each text of a pair before they compare the two lengths.
EARLY_TRUNCATION = ("0.23.1", "0.23.2")
# The tokens whose words are used, the texts that are made of them, and the texts of one request.
WORDS_MAX, VOCABULARY_TEXTS, BATCH_TEXTS = 2000, 12, 4


class ExportError(Exception):
    """The model cannot be exported faithfully. The last argument is the cause."""


class Graph(torch.nn.Module):
    """The adapter's computation from tokens or pixels to the output, in plain operators."""

    def __init__(self, task: Any, names: list[str], expands_mask: bool = False) -> None:
        super().__init__()
        self.task = task
        self.model = task.model
        self.names = names
        self.expands_mask = expands_mask

    def forward(self, *tensors: torch.Tensor) -> torch.Tensor:
        inputs = dict(zip(self.names, tensors, strict=True))
        mask = inputs.get("attention_mask")
        if self.expands_mask:
            # transformers would build it by indexing, which the stateless check does not admit.
            inputs["attention_mask"] = (1 - mask.float()).unsqueeze(1).unsqueeze(1) * torch.finfo(torch.float32).min
        outputs = self.model(**inputs, return_dict=True)
        if not isinstance(self.task, adapter.Embedding):
            return outputs.logits
        vectors = torch.cat([self.pool(mode, outputs.last_hidden_state, mask) for mode in self.task.modes], dim=-1)
        for layer in self.task.layers:
            vectors = layer(vectors)
        return vectors[:, : self.task.dimension]

    def pool(self, mode: str, states: torch.Tensor, mask: torch.Tensor) -> torch.Tensor:
        if mode == "cls":
            return states[:, 0]
        return self.task.pool(mode, states, (mask.cumsum(1) * mask).unsqueeze(-1), mask.unsqueeze(-1).bool())


def export_text(task: Any, order: dict[str, Any]) -> list[Any]:
    tokenizer, output = task.tokenizer, order["output"]
    if task.config.is_encoder_decoder or hasattr(task.model, "score"):
        raise ExportError("it has a decoder, and only encoders are exported")
    if tokenizer.model_max_length > order["tokens_max"]:
        raise ExportError(
            f"it reads texts of more than {order['tokens_max']} tokens; if that many suffice, import it with --no-onnx, set "
            f"model_max_length to {order['tokens_max']} in tokenizer_config.json, and import that directory"
        )
    if not hasattr(tokenizer, "backend_tokenizer"):
        raise ExportError("its tokenizer runs only in Python")
    if len(order["inputs"]) > 1 and tokenizers.__version__ in EARLY_TRUNCATION:
        raise ExportError(f"tokenizers {tokenizers.__version__} truncates long pairs incorrectly; install 0.23.3")
    requests = text_requests(tokenizer, order["inputs"])
    Path("requests.json").write_text(json.dumps(requests))
    expected = []
    for request in requests:
        # Each record runs alone, so the reference has no padding.
        records = [{name: [column[row]] for name, column in request.items()} for row in range(len(request["text"]))]
        expected.append(numpy.concatenate([task.run(record)[output] for record in records]))
    settings = {"padding": True, "truncation": True, "return_tensors": "pt"}
    tokens = [tokenizer(*request.values(), padding_side="right", **settings)["input_ids"].numpy() for request in requests]
    example = tokenizer(*requests[0].values(), **settings)
    # That call has stored the length limit and the padding token in it.
    tokenizer.backend_tokenizer.save("tokenizer.json", pretty=False)
    task.model.set_attn_implementation("eager")
    graph = Graph(task, list(example))
    # Some architectures take only the tokenizer's own mask.
    with suppress(Exception):
        plainer = Graph(task, list(example), expands_mask=True)
        if not difference(output, expected[0], plainer(*example.values()).numpy()):
            graph = plainer
    save(graph, tuple(example.values()), {name: {0: "batch", 1: "length"} for name in example}, output)
    return tokens + expected


def text_requests(tokenizer: Any, names: list[str]) -> list[dict[str, list[str]]]:
    """Padded batches, of which the first is traced; one text alone; and truncated texts, also beside a padded one."""
    ids = range(0, len(tokenizer), -(-len(tokenizer) // WORDS_MAX))
    decoded = (tokenizer.decode([one], skip_special_tokens=True).strip() for one in ids)
    words = [word for word in decoded if word.isalnum()] or texts.NATURAL[0].split()
    short = [*texts.NATURAL, *texts.from_vocabulary(words, [], VOCABULARY_TEXTS)]
    long, less_long = texts.overlong(words, tokenizer.model_max_length)
    batches = [short[at : at + BATCH_TEXTS] for at in range(0, len(short), BATCH_TEXTS)] + [short[:1], [long, short[1]]]
    if len(names) > 1:
        batches.append([long, less_long])
    # The second text of a pair is the next one.
    return [{name: batch[at:] + batch[:at] for at, name in enumerate(names)} for batch in batches]


def export_image(task: Any, order: dict[str, Any]) -> list[Any]:
    def preprocess(images: Any) -> Any:
        return task.preprocess(adapter._images(images))["pixel_values"].numpy()

    graph = Graph(task, ["pixel_values"])
    black, white = preprocess(numpy.array([numpy.full((64, 64, 3), value) for value in (0, 255)], numpy.uint8))
    allowed = numpy.abs(white - black).max() * PIXEL_LEVELS_MAX / 255
    batches = [array(tensor) for (tensor,) in order["requests"]]
    for images, ours in zip(order["images"], batches, strict=True):
        theirs = preprocess(array(images, numpy.uint8))
        if ours.shape != theirs.shape or not numpy.allclose(ours, theirs, rtol=0, atol=allowed):
            raise ExportError("Fieldmark's image preprocessing differs from that of its image processor")
    expected = [torch.cat([graph(image) for image in torch.from_numpy(batch).split(1)]).numpy() for batch in batches]
    fix_image_size(graph, torch.from_numpy(batches[0]))
    task.model.set_attn_implementation("eager")
    save(graph, (torch.from_numpy(batches[0]),), {"image": {0: "batch"}}, order["output"])
    return expected


def fix_image_size(graph: Graph, images: torch.Tensor) -> None:
    """Computes now what follows from the image size alone, which is fixed. The graph then resizes and pads nothing in vain."""
    for module in graph.modules():
        if callable(getattr(module, "interpolate_pos_encoding", None)):
            module.interpolate_pos_encoding = first_result(module.interpolate_pos_encoding)
    graph(images)
    pad = torch.nn.functional.pad

    def pad_if_needed(tensor: torch.Tensor, sizes: Any, *arguments: Any, **options: Any) -> torch.Tensor:
        return pad(tensor, sizes, *arguments, **options) if any(int(size) for size in sizes) else tensor

    torch.nn.functional.pad = pad_if_needed


def first_result(function: Callable[..., torch.Tensor]) -> Callable[..., torch.Tensor]:
    results: list[torch.Tensor] = []

    def repeat(*arguments: Any, **options: Any) -> torch.Tensor:
        if not results:
            results.append(function(*arguments, **options).detach().clone())
        return results[0]

    return repeat


def save(graph: Graph, example: tuple[torch.Tensor, ...], axes: dict[str, dict[int, str]], output: str) -> None:
    # This exporter imports onnx only to look for custom operators. There are none, so users need not install it.
    empty = SimpleNamespace(graph=SimpleNamespace(node=[]))
    sys.modules["onnx"] = SimpleNamespace(load_model_from_string=lambda _: empty)
    names = {"input_names": list(axes), "output_names": [output], "dynamic_axes": axes | {output: {0: "batch"}}}
    torch.onnx.export(graph.eval(), example, "model.onnx", opset_version=OPSET, dynamo=False, **names)


def main() -> str | None:
    order = json.loads((FOLDER / "order.json").read_bytes())
    # What the runner otherwise provides.
    vars(adapter).update(Failure=ExportError, ARTIFACT=None, INPUT=None)
    os.environ.update(FIELDMARK_TORCH_DEVICE="cpu", HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", USER="fieldmark")
    os.environ.update(TORCHINDUCTOR_CACHE_DIR=os.getcwd(), TORCH_COMPILE_DISABLE="1", TOKENIZERS_PARALLELISM="false")
    os.environ.update(HF_DEACTIVATE_ASYNC_LOAD="1", USE_HUB_KERNELS="0", TIMM_FUSED_ATTN="0")
    try:
        task = adapter.load_transformers(order | {"package": str(FOLDER / "model"), "threads": torch.get_num_threads()}, "")
        numpy.savez("expected.npz", *(export_image if order["images"] else export_text)(task, order))
    except ExportError as error:
        return error.args[-1]
    except Exception as error:  # transformers and the exporter have many types of their own.
        cause = f"{type(error).__name__}: {error}".partition("\n")[0][:200]
        return f"PyTorch {torch.__version__} cannot export it ({cause})"
    return None


if __name__ == "__main__":
    sys.exit(main())
