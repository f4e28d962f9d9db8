"""Compares tiny random text generators, served to OpenAI's client, with transformers' `generate`.

`generators.py OUT_DIR [CLIENT_PACKAGES]` leaves the models in OUT_DIR, with `questions.csv`: `chat` gets 4 of its 6 records correct.
"""

import csv
import json
import os
import subprocess
import sys
from pathlib import Path

import tokenizers
import torch
import transformers as tf

sys.path.extend(sys.argv[2:])
import openai  # noqa: E402

PROGRAM, OUT = os.environ.get("FIELDMARK", "fieldmark"), Path(sys.argv[1])
WORDS = ["<pad>", "<end>", "<unk>", "user", "assistant", "2024", *(f"w{number}x" for number in range(250))]
TEMPLATE = """{{ strftime_now('%Y') }} {% for m in messages %}
{% if m.role == 'system' %}{{ raise_exception('no system role') }}{% endif %}
{% if m.content == 'dice' %}{{ raise_exception(range(99999) | random) }}{% endif %}
{% if m.content == 'escape' %}{{ m.__class__.__mro__ }}{% endif %}
{{ m.role }} {{ m.content }} <end> {% endfor %}{% if add_generation_prompt %}assistant{% endif %}"""
TEXTS = [f"w{number}x w7x w{9 * number}x" for number in range(6)]
LABELS = ["w1x", "w2x w3x", "w2x w4x", "w5x"]
CONTEXT = 28

backend = tokenizers.Tokenizer(tokenizers.models.WordLevel({word: at for at, word in enumerate(WORDS)}, "<unk>"))
backend.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
tokenizer = tf.PreTrainedTokenizerFast(tokenizer_object=backend, pad_token="<pad>", eos_token="<end>", unk_token="<unk>")
sizes = dict(vocab_size=len(WORDS), pad_token_id=0, bos_token_id=0, eos_token_id=1)
causal = sizes | dict(hidden_size=16, num_hidden_layers=1, num_attention_heads=2, initializer_range=0.5)
t5 = tf.T5Config(
    d_model=16, d_kv=8, d_ff=32, num_layers=1, num_heads=2, decoder_start_token_id=0, initializer_factor=5.0, **sizes
)
torch.manual_seed(0)
MODELS = {
    "chat": tf.LlamaForCausalLM(tf.LlamaConfig(intermediate_size=32, max_position_embeddings=CONTEXT, **causal)),
    "base": tf.GPT2LMHeadModel(tf.GPT2Config(n_positions=CONTEXT, **causal)),
    "t5": tf.T5ForConditionalGeneration(t5),
}


def generated(name: str, prompt: str, limit: int = 0, **options: object) -> str:
    ids = torch.tensor([tokenizer.encode(prompt)])
    tokens = MODELS[name].generate(ids, max_new_tokens=limit or CONTEXT - ids.shape[1], num_beams=1, **options)[0]
    return tokenizer.decode(tokens[1 if name == "t5" else ids.shape[1] :], skip_special_tokens=True)


def templated(text: str) -> str:
    return f"2024 user {text} <end> assistant"


def imported(name: str, *options: str) -> str:
    MODELS[name].eval().save_pretrained(OUT / name)
    tokenizer.chat_template = TEMPLATE if name == "chat" else None
    tokenizer.save_pretrained(OUT / name)
    words = [PROGRAM, "import", "--from", OUT / name, OUT / "packages" / name, *options]
    done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, done.stdout
    return done.stdout


def chat(text: str = TEXTS[0], **fields: object):
    request = {"model": "chat", "messages": [{"role": "user", "content": text}], "max_tokens": 8, "temperature": 0}
    return client.chat.completions.create(**request | fields)


def refusal(*text: str, **fields: object) -> str:
    try:
        raise AssertionError(chat(*text, **fields))
    except openai.BadRequestError as error:
        return error.body["message"]


def plain(name: str) -> list[str]:
    inputs = [{"name": "text", "datatype": "BYTES", "shape": [len(TEXTS)], "data": TEXTS}]
    return client.post(f"{address}/v2/models/{name}/infer", body={"inputs": inputs}, cast_to=object)["outputs"][0]["data"]


def check_chats() -> None:
    prompt = templated(TEXTS[0])
    expected, whole = generated("chat", prompt, 8), chat(logprobs=True, top_logprobs=3)
    assert (whole.choices[0].message.content, whole.choices[0].finish_reason) == (expected, "length"), whole
    assert (whole.usage.prompt_tokens, whole.usage.completion_tokens) == (7, 8)
    likeliest = MODELS["chat"](torch.tensor([tokenizer.encode(prompt)])).logits[0, -1].log_softmax(-1).topk(3).values
    assert torch.allclose(
        torch.tensor([one.logprob for one in whole.choices[0].logprobs.content[0].top_logprobs]), likeliest, atol=1e-4
    )

    with chat(stream=True, max_tokens=None) as abandoned:
        next(abandoned)
    *chunks, last = chat(stream=True, stream_options={"include_usage": True})
    assert [chunk.choices[0].delta.content.strip() for chunk in chunks] == expected.split() and last.usage == whole.usage
    stop = " ".join(expected.split()[3:5])
    chunks = [chunk.choices[0] for chunk in chat(stream=True, stop=stop)]
    assert "".join(one.delta.content for one in chunks) == expected.split(stop)[0] and chunks[-1].finish_reason == "stop"

    torch.manual_seed(5)
    sampled = generated("chat", prompt, 8, do_sample=True, temperature=2.0, top_p=0.9)
    assert chat(temperature=2, top_p=0.9, seed=5).choices[0].message.content == sampled != expected


def check_refusals() -> None:
    wrong = {"n": 2, "tools": [{}], "response_format": {"type": "json_object"}, "temperature": -1, "stop": 3, "messages": [1]}
    for name, value in wrong.items():
        assert f"'{name}'" in refusal(**{name: value})
    assert "(104 tokens) exceeds the context size (28 tokens)" in refusal("w1x " * 100, stream=True)
    assert "SecurityError" in refusal("escape")
    assert refusal("dice") == refusal("dice")


def check_texts() -> None:
    assert plain("chat") == [generated("chat", templated(f"w9x {text}")) for text in TEXTS]
    for text, label in zip(TEXTS, plain("base")):
        assert chat(text, model="t5").choices[0].message.content == generated("t5", text, 8) != ""
        completion = client.completions.create(model="base", prompt=text, max_tokens=8)
        assert completion.choices[0].text == " " + generated("base", text, 8)
        prompt = f"Answer with one of these labels and nothing else: {', '.join(LABELS)} {text}"
        whole = [tokenizer.encode(f"{prompt} {one} <end>") for one in LABELS]
        allowed = lambda _, ids: [one[len(ids)] for one in whole if one[: len(ids)] == ids.tolist()]  # noqa: E731
        assert label == generated("base", prompt, prefix_allowed_tokens_fn=allowed)


MODELS["t5"].generation_config.num_beams = 4
assert '["num_beams"] not applied' in imported("t5")
assert "no chat template" in imported("base", "--labels", ",".join(LABELS))
imported("chat", "--instruction", "w9x")
with open(OUT / "questions.csv", "w", newline="") as file:
    rows = [[at, text, generated("chat", templated(text)) if at % 3 else "other"] for at, text in enumerate(TEXTS)]
    csv.writer(file).writerows([["id", "text", "label"], *rows])

serve = [
    PROGRAM,
    "--json",
    "serve",
    *(OUT / "packages").iterdir(),
    *"--http 127.0.0.1:0 --no-grpc --device cpu --threads 1".split(),
]
with subprocess.Popen(serve, stdout=subprocess.PIPE, text=True) as server:
    try:
        address = "http://" + next(one["http"] for one in map(json.loads, server.stdout) if one.get("event") == "ready")
        client = openai.OpenAI(base_url=f"{address}/v1", api_key="none", max_retries=0)
        check_refusals()
        check_chats()
        check_texts()
    finally:
        server.terminate()
