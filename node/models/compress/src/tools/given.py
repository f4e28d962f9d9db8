"""What a script is given, and how it says that it failed."""

import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

import numpy as np

FOLDER = Path(__file__).parent
ORDER = json.loads((FOLDER / "order.json").read_text())
RESULT = "result.onnx"


def array(tensor: dict[str, Any]) -> Any:
    """A tensor of a request."""
    if "texts" in tensor:
        return np.array(tensor["texts"], dtype=object).reshape(tensor["shape"])
    kind = tensor["datatype"].lower().replace("fp", "float")
    return np.fromfile(FOLDER / tensor["file"], dtype=kind).reshape(tensor["shape"])


def run(work: Callable[[], None]) -> NoReturn:
    """Does the work. The last line of standard error is the cause of a failure."""
    try:
        work()
    except MemoryError:
        sys.exit("the memory limit was exceeded; raise it with --memory")
    except Exception as error:
        sys.exit(f"{type(error).__name__}: {' '.join(str(error).split())[:1000]}")
    sys.exit(0)
