"""Sends requests with `tritonclient` and `openai`, both unchanged: `traffic.py PLAN`.

PLAN is a JSON list of requests, each with `client` (`http`, `grpc`, `chat` or `stream`), `address`, `model`, `id` (or null),
`slice` and `texts`. The output is a JSON list of the ids that the clients saw.
"""

import functools
import json
import pathlib
import sys
from typing import Any

import numpy as np
import openai
import tritonclient.grpc
import tritonclient.http

TRITON = {"http": tritonclient.http, "grpc": tritonclient.grpc}


@functools.cache
def connect(client: str, address: str) -> Any:
    if client in TRITON:
        return TRITON[client].InferenceServerClient(address)
    return openai.OpenAI(base_url=f"http://{address}/v1", api_key="none", max_retries=0)


def infer(request: dict[str, Any]) -> str:
    """A batch names its slice in a parameter, and a single row in a header."""
    client, texts = request["client"], request["texts"]
    tensor = TRITON[client].InferInput("text", [len(texts)], "BYTES")
    tensor.set_data_from_numpy(np.array([text.encode() for text in texts], dtype=np.object_))
    name = request["slice"]
    options = {"parameters": {"slice": name}} if len(texts) > 1 else {"headers": {"x-fieldmark-slice": name}}
    result = connect(client, request["address"]).infer(request["model"], [tensor], request_id=request["id"] or "", **options)
    assert len(result.as_numpy("logits")) == len(texts), request
    seen = result.get_response()["id"] if client == "http" else result.get_response().id
    assert seen and request["id"] in (None, seen), (request, seen)
    return seen


def chat(request: dict[str, Any]) -> str:
    """Without an id of its own, an application keeps that of the completion."""
    is_stream = request["client"] == "stream"
    own = {"X-Request-Id": request["id"]} if request["id"] else {}
    raw = connect("chat", request["address"]).chat.completions.with_raw_response.create(
        model=request["model"],
        messages=[{"role": "system", "content": "Which team?"}, {"role": "user", "content": request["texts"][0]}],
        max_tokens=2,
        temperature=0,
        stream=is_stream,
        extra_headers={"X-Fieldmark-Slice": request["slice"], **own},
    )
    header = raw.headers.get("x-request-id")
    assert header and request["id"] in (None, header), (request, header)
    if is_stream:
        parts = list(raw.parse())
        text = "".join(choice.delta.content or "" for part in parts for choice in part.choices)
    else:
        parts = [raw.parse()]
        text = parts[0].choices[0].message.content
    assert text.strip(), (request, parts)
    return request["id"] or parts[0].id


plan = json.loads(pathlib.Path(sys.argv[1]).read_text())
print(json.dumps([infer(request) if request["client"] in TRITON else chat(request) for request in plan]))
