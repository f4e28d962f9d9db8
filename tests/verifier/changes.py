"""Checks that the example verifier rejects every change: changes.py PROOF CHANGES, with a JSON list of [offset, mask, entry]."""

import json
import sys
from pathlib import Path

from blake3 import blake3

sys.path.insert(0, str(Path(__file__).parent / "../../docs/examples"))
import verify  # noqa: E402

proof, changes = Path(sys.argv[1]).read_bytes(), json.loads(Path(sys.argv[2]).read_text())
verify.verify(proof)
for offset, mask, entry in changes:
    content = bytearray(proof[:-32])
    content[offset] ^= mask
    try:
        verify.verify(bytes(content) + blake3(content).digest())
    except verify.Invalid as error:
        assert str(error).startswith(f"entry {entry}: "), (offset, mask, error)
    else:
        sys.exit(f"accepted with byte {offset} changed by {mask}")
print(len(changes))
