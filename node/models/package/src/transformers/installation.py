"""Prints where this interpreter has torch and transformers, as one line of JSON. Runs outside the sandbox, without a model."""

import importlib.metadata
import importlib.util
import json
import os
import sys
from pathlib import Path

PACKAGES = ["torch", "transformers", "timm", "onnxscript", "onnxruntime"]


def location(name):
    spec = importlib.util.find_spec(name)
    return Path(spec.origin).parent.resolve() if spec and spec.origin else None


def compile_once(transformers):
    """uv installs no bytecode, and the sandbox cannot write any, so every start would compile the libraries again."""
    cached = Path(importlib.util.cache_from_source(transformers / "pipelines" / "base.py"))
    if cached.exists() or not os.access(transformers, os.W_OK):
        return
    for module in ["timm", "transformers.modeling_utils", "transformers.pipelines"]:
        try:
            importlib.import_module(module)
        except Exception:  # The adapter reports it, if the model needs this module.
            pass


# Only directories with installed distributions are shown to a runner, so a project on PYTHONPATH is not.
entries = [Path(entry).resolve() for entry in sys.path if os.path.isabs(entry)]
sys.path[:] = map(str, entries)
packages = {name: path for name in PACKAGES if (path := location(name))}
parents = [path.parent for path in packages.values()]
paths = [entry for entry in entries if entry in parents or any(entry.glob("*.dist-info")) or any(entry.glob("*.egg-info"))]
# Packages of conda link to libraries in the lib directory of their environment.
sites = [path for path in paths if path.name == "site-packages" and len(path.parents) > 2]
libraries = [path.parents[1] for path in sites if (path.parents[2] / "conda-meta").is_dir()]
answer = {
    "import_paths": list(dict.fromkeys(paths + parents)),
    "library_paths": libraries,
    "packages": packages,
    "version": importlib.metadata.version("transformers") if "transformers" in packages else "",
}
print(json.dumps(answer, default=str), flush=True)
if "torch" in packages and "transformers" in packages:
    compile_once(packages["transformers"])
