"""PEP 517 build backend that builds the wheel from a source checkout."""

import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
OLDEST_PYTHON = (3, 10)


def build_wheel(
    wheel_directory: str, config_settings: dict[str, Any] | None = None, metadata_directory: str | None = None
) -> str:
    """Compiles the binaries, writes the wheel to `wheel_directory`, and returns its file name."""
    del config_settings, metadata_directory
    # pip would only compare the version after the build.
    if sys.version_info[:2] < OLDEST_PYTHON:
        sys.exit(f"fieldmark requires Python 3.10 or later, but {sys.executable} is {platform.python_version()}")
    if shutil.which("cargo") is None:
        sys.exit("building fieldmark requires Rust, but cargo was not found on the PATH; install it from https://rustup.rs")
    # pip builds in a copy that it deletes: what was compiled is kept for the next time.
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    environment = {"CARGO_TARGET_DIR": str(cache / "fieldmark" / "target"), **os.environ}
    # Setup downloads with `python3 -m pip`, and only this interpreter has the pip of the build's environment.
    environment["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])
    command = ["cargo", "xtask", "package", "--out", wheel_directory]
    built = subprocess.run(command, cwd=ROOT, env=environment, check=False, stdout=subprocess.PIPE, text=True)
    if built.returncode != 0:
        sys.exit(built.returncode)
    return Path(built.stdout.splitlines()[-1]).name
