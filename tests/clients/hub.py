"""Unchanged transformers code, run with HF_ENDPOINT set to a Fieldmark hub: `hub.py NAME ORIGINAL COPY AMBIGUOUS`.

NAME is a text classifier on the hub, ORIGINAL the directory that it was imported from, and COPY a path at which
`fieldmark pull --out` puts it before the standard input is closed. AMBIGUOUS is a name that two authors use.
"""

import sys
from pathlib import Path

from huggingface_hub import snapshot_download
from transformers import AutoModel, pipeline

TEXT = "a good film"


def error_of(name: str) -> str:
    try:
        AutoModel.from_pretrained(name)
    except OSError as error:
        return f"{error}\n{error.__cause__}"
    raise AssertionError(f"{name} was loaded")


def main() -> None:
    name, original, copy, ambiguous = sys.argv[1:]
    expected = pipeline("text-classification", model=original)(TEXT)
    # The task comes from the hub too.
    assert pipeline(model=name)(TEXT) == expected  # type: ignore[call-overload, unused-ignore]
    snapshot = Path(snapshot_download(name, revision="1.0.0"))
    for file in ["config.json", "model.safetensors"]:
        assert (snapshot / file).read_bytes() == (Path(original) / file).read_bytes(), file
    for wrong, reason in [(ambiguous, "several authors"), (f"{name}s", "did you mean")]:
        assert reason in error_of(wrong), error_of(wrong)
    print("downloaded", flush=True)
    sys.stdin.read()
    assert pipeline("text-classification", model=copy)(TEXT) == expected


if __name__ == "__main__":
    main()
