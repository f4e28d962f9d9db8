"""OpenAI's own client, unchanged, asks a server of one language model: `chat.py URL MODEL KEY`."""

import json
import sys

import openai
import pytest

url, model, key = sys.argv[1:]
client = openai.OpenAI(base_url=url, api_key=key, max_retries=0)


def ask(question, **more):
    messages = [{"role": "user", "content": question}]
    return client.chat.completions.create(**{"model": model, "messages": messages, "temperature": 0, "max_tokens": 24, **more})


assert [listed.id for listed in client.models.list()] == [model]
assert client.models.retrieve(model).id == model

capital = "What is the capital of France?"
chunks = list(ask(capital, stream=True, stream_options={"include_usage": True}))
pieces = [chunk.choices[0].delta.content for chunk in chunks if chunk.choices and chunk.choices[0].delta.content]
assert len(pieces) > 3 and "Paris" in "".join(pieces), pieces
assert chunks[-1].usage.completion_tokens >= len(pieces)

stopped = ask(capital, stop=["Paris"]).choices[0]
assert stopped.finish_reason == "stop" and "Paris" not in stopped.message.content, stopped
assert "".join(pieces).startswith(stopped.message.content), stopped

city = {
    "type": "object",
    "properties": {"city": {"enum": ["Paris", "Rome"]}},
    "required": ["city"],
    "additionalProperties": False,
}
shaped = ask(capital, max_tokens=100, response_format={"type": "json_schema", "json_schema": {"name": "city", "schema": city}})
assert json.loads(shaped.choices[0].message.content)["city"] in ["Paris", "Rome"], shaped

# This model's template has no place for tools, so all that shows is that they reach its server.
weather = {"type": "function", "function": {"name": "weather", "parameters": city}}
assert ask(capital, max_tokens=1, tools=[weather]).usage.completion_tokens == 1
with pytest.raises(openai.APIStatusError, match="tool"):
    ask(capital, tools=[{"type": "function"}])

completed = client.completions.create(model=model, prompt="1, 2, 3, 4,", max_tokens=4, temperature=0)
assert "5" in completed.choices[0].text, completed

texts = ["The cat sleeps on the sofa.", "A cat is asleep on the couch.", "Quarterly revenue fell by 3%."]
cat, same, other = (one.embedding for one in client.embeddings.create(model=model, input=texts).data)
assert sum(a * b for a, b in zip(cat, same)) > sum(a * b for a, b in zip(cat, other))

with pytest.raises(openai.NotFoundError, match=f"available language models: {model}"):
    ask(capital, model="gpt-4o")
with pytest.raises(openai.BadRequestError, match="context"):
    ask("word " * 9000, stream=True)
with pytest.raises(openai.AuthenticationError, match="invalid token"):
    openai.OpenAI(base_url=url, api_key="wrong").models.list()
print("".join(pieces))
