# Text generation for the runtime `transformers`, driven by `runner/generator.rs` of the supervisor.
#
# A private record gets its response in one call. Any other response is fetched token by token, so that it can be streamed and
# abandoned: `generate` then runs in a second thread, which works only while this one waits for it.
#
# The chat template is the author's code, and runs in Jinja's sandbox with a fixed date and seed. For plain texts it runs once,
# on a placeholder, so it never sees a record in isolated mode.

import atexit
import datetime
import json
import os
import queue
import random
import threading
import time
import types
from collections.abc import Callable, Iterator
from typing import Any

PLACEHOLDER = "fieldmark7f3a9c1e"
# The date that Llama's templates use where there is no clock.
TEMPLATE_DATE = datetime.datetime(2024, 7, 26)
PROMPT_CHARACTERS_MAX = 4 << 20
STOPS_MAX = 64
# The type and range of each numeric field of a request.
NUMERIC_FIELDS = {
    **dict.fromkeys(["max_tokens", "max_completion_tokens"], (int, 1, 1 << 32)),
    **dict.fromkeys(["top_p", "min_p"], (float, 0, 1)),
    **dict.fromkeys(["repetition_penalty", "repeat_penalty"], (float, 0.01, 100)),
    "temperature": (float, 0, 100),
    "top_k": (int, 0, 1 << 32),
    "top_logprobs": (int, 0, 20),
    "seed": (int, -(1 << 63), 1 << 63),
}
COMMON_FIELDS = {"stream": bool, "stream_options": dict, "stop": (str, list)}
ENDPOINT_FIELDS = {
    "chat": {"messages": list, "logprobs": bool, "chat_template_kwargs": dict},
    "completion": {"prompt": (str, list)},
}
# Fields that do not affect a response, and unsupported ones with the values at which they do not.
INERT_FIELDS = (
    "model user slice metadata store service_tier safety_identifier prompt_cache_key cache_prompt parallel_tool_calls".split()
)
NEUTRAL_VALUES = {
    **dict.fromkeys(["presence_penalty", "frequency_penalty", "echo", "tools", "logit_bias"], [0, [], {}]),
    **dict.fromkeys(["n", "best_of"], [1]),
    "tool_choice": ["none", "auto"],
    "response_format": [{"type": "text"}],
}


def _openai_request(body: str, endpoint: str) -> dict[str, Any]:
    """The checked fields of a request, without those that are null."""
    request = {name: value for name, value in json.loads(body).items() if value is not None}
    typed = COMMON_FIELDS | ENDPOINT_FIELDS[endpoint]
    for name, value in request.items():
        if name in NUMERIC_FIELDS:
            kind, least, most = NUMERIC_FIELDS[name]
            if type(value) not in (int, kind) or not least <= value <= most:
                raise Failure(INPUT, f"'{name}' must be {'an integer' if kind is int else 'a number'} from {least} to {most}")
            request[name] = kind(value)
        elif name in typed:
            if not isinstance(value, typed[name]):
                raise Failure(INPUT, f"'{name}' has the wrong type: {json.dumps(value)[:40]}")
        elif name not in INERT_FIELDS and value not in NEUTRAL_VALUES.get(name, []):
            raise Failure(INPUT, f"{name[:40]!r} is not supported by the runtime 'transformers'; omit it, or use a GGUF model")
    if request.get("chat_template_kwargs", {}).keys() - {"enable_thinking"}:
        raise Failure(INPUT, "'chat_template_kwargs' supports only 'enable_thinking'")
    return request


def _text_list(value: Any, name: str, most: int) -> list[str]:
    texts = [value] if isinstance(value, str) else value
    if len(texts) > most or not all(isinstance(text, str) and text for text in texts):
        raise Failure(INPUT, f"'{name}' must be a non-empty string, or a list of at most {most}")
    return texts


def _chat_message(entry: Any) -> dict[str, Any]:
    role, content = (entry.get("role"), entry.get("content")) if isinstance(entry, dict) else (None, None)
    if isinstance(content, list) and all(isinstance(part, dict) and isinstance(part.get("text"), str) for part in content):
        content = "\n".join(part["text"] for part in content)
    if role not in ["system", "developer", "user", "assistant"] or not isinstance(content, str) or entry.get("tool_calls"):
        raise Failure(
            INPUT, "each of 'messages' must be text with the role system, user or assistant, without images or tool calls"
        )
    return entry | {"role": "system" if role == "developer" else role, "content": content}


class Generation:
    """One response. It is complete once it has a finish `reason`."""

    def __init__(self, task: "TextGeneration", prompt: list[int], request: dict[str, Any]) -> None:
        self.task, self.prompt, self.request = task, prompt, request
        if not prompt:
            raise Failure(INPUT, "the prompt is empty")
        if len(prompt) >= task.context:
            fix = (
                "shorten it"
                if task.context == task.positions()
                else "shorten it, or increase --context or context in config.toml"
            )
            raise Failure(INPUT, f"the request ({len(prompt)} tokens) exceeds the context size ({task.context} tokens); {fix}")
        room = task.context - (1 if task.is_seq2seq else len(prompt))
        self.limit = min(room, request.get("max_completion_tokens") or request.get("max_tokens") or room)
        self.stops = _text_list(request.get("stop", []), "stop", STOPS_MAX) + task.stops
        self.ends, self.labels = task.ends, request.get("labels", {})
        # SentencePiece drops the space before the first token, which a completion needs.
        self.lead = prompt[-4:] if "prompt" in request and not task.is_seq2seq else []
        self.tokens, self.text, self.reason = [], "", None

    def run(self, proceed: Callable[[], bool] = lambda: True) -> str:
        """Generates the text. `proceed` is called between tokens."""

        def is_done(ids: Any, scores: Any, **_: Any) -> Any:
            if not self.reason:
                self.append(int(ids[0, -1]))
            if not self.reason and not proceed():
                self.reason = "abort"
            return ids.new_full((1,), bool(self.reason), dtype=torch.bool)

        request = {name.replace("repeat_", "repetition_"): value for name, value in self.request.items()}
        options = {
            name: request[name] for name in ["temperature", "top_p", "top_k", "min_p", "repetition_penalty"] if name in request
        }
        if options.keys() - {"repetition_penalty"}:
            # A lower temperature would overflow the logits.
            options["do_sample"] = options.get("temperature", 1) > 1e-5
        if not self.ends:
            options["min_new_tokens"] = self.limit
        if options.get("do_sample", True):
            torch.manual_seed(request.get("seed", time.time_ns()))
        ids = torch.tensor([self.prompt], device=self.task.device)
        options |= {"stopping_criteria": [is_done], "logits_processor": [self.constrain] if self.labels else []}
        self.task.model.generate(input_ids=ids, attention_mask=torch.ones_like(ids), max_new_tokens=self.limit, **options)
        self.reason = self.reason or "stop"
        return self.text

    def constrain(self, ids: Any, scores: Any) -> Any:
        """Allows only tokens that continue a label, without the model's penalties."""
        allowed = [token for tokens in self.labels for token in tokens[len(self.tokens) :][:1]]
        scores = torch.full_like(scores, -torch.inf)
        scores[0, allowed] = self.task.logits[allowed]
        return scores

    def append(self, token: int) -> None:
        self.tokens.append(token)
        if self.labels:
            self.labels = {tokens: label for tokens, label in self.labels.items() if tokens[len(self.tokens) - 1] == token}
            if len(remaining := set(self.labels.values())) == 1:
                self.text, self.reason = remaining.pop(), "stop"
            return
        if token not in self.ends:
            self.text = self.task.decode(self.lead + self.tokens)[len(self.task.decode(self.lead)) :]
        found = [self.text.index(stop) for stop in self.stops if stop in self.text]
        self.text = self.text[: min(found, default=None)]
        self.reason = "stop" if found or token in self.ends else "length" if len(self.tokens) >= self.limit else None

    def pieces(self, trim: Callable[[str], str] = str) -> Iterator[str]:
        """The new text after each token. What may become a stop sequence or another character is held back."""
        paused, resumed, sent = queue.SimpleQueue(), queue.SimpleQueue(), 0

        def work(threads: int) -> None:
            try:
                torch.set_num_threads(threads)
                self.run(lambda: paused.put(True) or resumed.get())
                paused.put(None)
            except BaseException as error:
                paused.put(error)

        thread = threading.Thread(target=work, args=[torch.get_num_threads()], daemon=True)
        thread.start()
        held = max(map(len, self.stops), default=1) - 1
        try:
            while (outcome := paused.get()) is True:
                piece = trim(self.text.rstrip("\ufffd")[: -held or None])[sent:]
                sent += len(piece)
                yield piece
                resumed.put(True)
        finally:
            resumed.put(False)
            thread.join()
        if outcome:
            raise outcome
        yield trim(self.text)[sent:]

    def logprobs(self) -> dict[str, Any]:
        """The log-probabilities of the last token and its alternatives, before temperature and penalties."""
        values = self.task.logits.log_softmax(-1).clamp(min=-9999)

        def entry(token: int) -> dict[str, Any]:
            return {"token": self.task.tokenizer.decode([token]), "logprob": float(values[token]), "bytes": None}

        top = values.topk(min(len(values), self.request.get("top_logprobs", 0))).indices.tolist()
        return entry(self.tokens[-1]) | {"top_logprobs": [entry(token) for token in top]}


class TextGeneration(Task):
    def load(self) -> None:
        self.is_seq2seq = getattr(self.config, "is_encoder_decoder", False)
        # In FP32, most language models would not fit a GPU.
        self.load_model(transformers.AutoModelForSeq2SeqLM if self.is_seq2seq else transformers.AutoModelForCausalLM, keeps_precision=True)
        self.load_tokenizer()
        self.model.register_forward_hook(
            lambda _, inputs, output: setattr(self, "logits", output.logits[0, -1].float().clone())
        )
        self.settings = self.frame = self.steps = None
        atexit.register(lambda: self.steps and self.steps.close())
        if self.tokenizer.chat_template:
            self.confine_template()

    def confine_template(self) -> None:
        if tuple(map(int, transformers.__version__.split(".")[:2])) < (5, 27):
            fix = "run `pip install -U transformers`"
            raise Failure(ARTIFACT, f"a chat template needs the stricter Jinja sandbox of transformers 5.27 or later; {fix}")
        transformers.utils.chat_template_utils.datetime = types.SimpleNamespace(now=lambda: TEMPLATE_DATE)
        date = self.tokenizer.apply_chat_template([{"role": "user"}], chat_template="{{ strftime_now('%F') }}", tokenize=False)
        if date != f"{TEMPLATE_DATE:%F}":
            raise Failure(ARTIFACT, f"transformers {transformers.__version__} lets chat templates read the clock; install 5.27")

    def configure(self, settings: dict[str, Any], keys: list[str]) -> None:
        """Applies the release's settings, which are the same in every call."""
        kept = {
            key: value for key, value in self.model.generation_config.to_dict().items() if key in keys and value is not None
        }
        self.stops = _text_list(kept.pop("stop_strings", []), "stop_strings", STOPS_MAX)
        ends = kept.get("eos_token_id", self.tokenizer.eos_token_id)
        self.ends = [ends] if isinstance(ends, int) else ends or []
        self.model.generation_config = transformers.GenerationConfig(**kept)
        self.context = min(settings["context"], max(0, self.positions()) or settings["context"])
        self.labels = {tuple(tokens): label for label in settings["labels"] for tokens in self.spellings(label)}
        if lost := set(settings["labels"]) - set(self.labels.values()):
            raise Failure(ARTIFACT, f"the tokenizer cannot distinguish the label {min(lost)!r} from another; rename it")
        self.settings = settings

    def spellings(self, label: str) -> list[list[int]]:
        if self.is_seq2seq:
            return [self.tokenizer(text_target=label)["input_ids"] + self.ends[:1]]
        tokens = self.tokenizer.encode(label if self.tokenizer.chat_template else f" {label}", add_special_tokens=False)
        return [[*tokens, end] for end in self.ends or self.tokenizer.encode("\n")[-1:]]

    def decode(self, tokens: list[int]) -> str:
        return self.tokenizer.decode(tokens, skip_special_tokens=True, clean_up_tokenization_spaces=False)

    def render(self, messages: list[dict[str, Any]], tokenize: bool, **variables: Any) -> Any:
        """The prompt for a conversation. Without a chat template, the messages become paragraphs."""
        if not self.tokenizer.chat_template:
            prompt = "\n\n".join(entry["content"] for entry in messages)
            return self.tokenizer.encode(prompt) if tokenize else prompt
        random.seed(0)
        variables["continue_final_message" if messages[-1]["role"] == "assistant" else "add_generation_prompt"] = True
        try:
            return self.tokenizer.apply_chat_template(messages, tokenize=tokenize, return_dict=False, **variables)
        except Exception as error:
            raise Failure(INPUT, f"the chat template failed: {type(error).__name__}: {error}") from None

    def around_text(self) -> list[str]:
        """What precedes and follows a plain text. Without a system role, the instruction is part of the message."""
        system, problem = self.settings["system"], "the chat template omits the user message"
        separate = [{"role": "system", "content": system}, {"role": "user", "content": PLACEHOLDER}]
        joined = [{"role": "user", "content": f"{system}\n\n{PLACEHOLDER}".strip()}]
        for messages in [separate, joined] if system else [joined]:
            try:
                prompt = self.render(messages, False, enable_thinking=False)
                if PLACEHOLDER in prompt and (system in prompt or messages is joined):
                    return prompt.split(PLACEHOLDER)
            except Failure as failure:
                problem = failure.line
        raise Failure(ARTIFACT, problem)

    def plain(self, text: str, is_trial: bool = False) -> Generation:
        """Greedy decoding for a plain text. A trial has the longest prompt and response that a record can have."""
        self.frame = self.frame or self.around_text()
        prompt = self.tokenizer.encode(text.join(self.frame), add_special_tokens=not self.tokenizer.chat_template)
        limit = max(map(len, self.labels), default=self.settings["tokens_max"])
        if is_trial:
            padded = prompt + prompt[-1:] * (self.settings["trial_tokens"] * (len(self.frame) - 1))
            prompt = padded[: self.context - (1 if self.is_seq2seq else min(limit, self.context // 2))]
        generation = Generation(self, prompt, {"temperature": 0.0, "max_tokens": limit, "labels": self.labels})
        if is_trial:
            generation.ends, generation.stops, generation.labels = [], [], {}
        return generation

    def predict(self, inputs: dict[str, Any]) -> dict[str, list[str]]:
        order, texts = json.loads(inputs["parameters"][0]), _strings(inputs["text"])
        action = order["action"]
        if any(len(text) > PROMPT_CHARACTERS_MAX for text in texts):
            raise Failure(INPUT, f"the request has more than {PROMPT_CHARACTERS_MAX} characters; shorten it")
        if action != "next":
            if self.steps:
                self.steps.close()
            if not self.settings:
                self.configure(order["settings"], order["config_keys"])
            if action in ["record", "trial"]:
                return {"answer": [self.plain(text, action == "trial").run().strip() for text in texts]}
            self.current = self.plain(texts[0]) if action == "text" else self.requested(_openai_request(texts[0], action))
            self.steps = self.current.pieces(str.strip) if action == "text" else self.respond(self.current, action == "chat")
        elif not self.steps:
            raise Failure(MODEL, "the runner restarted during the response; send the request again")
        data, current = next(self.steps), self.current
        step = {"data": data, "prompt_tokens": len(current.prompt), "text": current.text.strip() if current.reason else None}
        return {"answer": [json.dumps(step)]}

    def requested(self, request: dict[str, Any]) -> Generation:
        if request.get("prompt"):
            return Generation(self, self.tokenizer.encode(_text_list(request["prompt"], "prompt", 1)[0]), request)
        if not request.get("messages"):
            raise Failure(INPUT, "a chat completion needs 'messages', and a completion a 'prompt'")
        messages = [_chat_message(entry) for entry in request["messages"]]
        return Generation(self, self.render(messages, True, **request.get("chat_template_kwargs", {})), request)

    def respond(self, generation: Generation, is_chat: bool) -> Iterator[str]:
        """What an OpenAI client gets after each token: server-sent events, or nothing until the whole response."""
        request, role, logprobs = generation.request, {"role": "assistant"}, []
        is_stream = request.get("stream")
        kind = "text_completion" if not is_chat else "chat.completion.chunk" if is_stream else "chat.completion"
        head = {
            "id": f"chatcmpl-{os.urandom(12).hex()}",
            "object": kind,
            "created": int(time.time()),
            "model": self.settings["name"],
        }

        def event(**fields: Any) -> str:
            return f"data: {json.dumps(head | fields)}\n\n"

        def choices(text: str, entries: list[Any]) -> list[Any]:
            content = {"delta" if is_stream else "message": role | {"content": text}} if is_chat else {"text": text}
            return [
                {
                    "index": 0,
                    **content,
                    "logprobs": {"content": entries} if entries else None,
                    "finish_reason": generation.reason,
                }
            ]

        for piece in generation.pieces():
            logprobs += [generation.logprobs()] if request.get("logprobs") else []
            read, written = len(generation.prompt), len(generation.tokens)
            usage = {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}
            if not is_stream:
                yield (
                    json.dumps(head | {"choices": choices(generation.text, logprobs), "usage": usage})
                    if generation.reason
                    else ""
                )
                continue
            events, role = event(choices=choices(piece, logprobs[-1:])), {}
            if generation.reason and request.get("stream_options", {}).get("include_usage"):
                events += event(choices=[], usage=usage)
            yield events + ("data: [DONE]\n\n" if generation.reason else "")


TASKS["text-generation"] = TextGeneration
