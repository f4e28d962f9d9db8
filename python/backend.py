"""PEP 517 build backend that builds the wheel from a source checkout."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent


def build_wheel(
    wheel_directory: str, config_settings: dict[str, Any] | None = None, metadata_directory: str | None = None
) -> str:
    """Compiles the binaries, writes the wheel to `wheel_directory`, and returns its file name."""
    del config_settings, metadata_directory
    if shutil.which("cargo") is None:
        sys.exit("building fieldmark requires Rust, but cargo was not found on the PATH; install it from https://rustup.rs")
    # pip builds in a copy that it deletes: what was compiled is kept for the next time.
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    environment = {"CARGO_TARGET_DIR": str(cache / "fieldmark" / "target"), **os.environ}
    command = ["cargo", "xtask", "package", "--out", wheel_directory]
    built = subprocess.run(command, cwd=ROOT, env=environment, check=False, stdout=subprocess.PIPE, text=True)
    if built.returncode != 0:
        sys.exit(built.returncode)
    return Path(built.stdout.splitlines()[-1]).name
