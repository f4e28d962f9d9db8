"""Finds the library versions that a model was saved with, without loading it. Uses only the standard library."""

import bz2
import gzip
import json
import lzma
import re
import sys
import zipfile
import zlib
from pathlib import Path

FOLDER = Path(__file__).parent
# The compressors of joblib, by the first bytes of their files.
DECOMPRESSORS = {b"x": zlib, b"\x1f\x8b": gzip, b"BZ": bz2, b"\xfd7zXZ": lzma, b"]\x00": lzma}
OPTIONAL = {b"imblearn.": "imbalanced-learn", b"pyarrow.": "pyarrow"}


def unpacked(path: Path) -> bytes:
    data = path.read_bytes()
    if data.startswith(b"PK"):
        with zipfile.ZipFile(path) as archive:
            return b"".join(archive.read(name) for name in archive.namelist() if not name.endswith(".npy"))
    if data.startswith(b"\x04\x22\x4d\x18"):
        sys.exit("LZ4 compression is not supported; save the model with joblib.dump(model, file, compress=3)")
    return next((module.decompress(data) for start, module in DECOMPRESSORS.items() if data.startswith(start)), data)


def xgboost_version(data: bytes) -> tuple[int, ...] | None:
    if data.startswith(b"binf"):
        return (1, 0, 0)
    if b"gradient_booster" not in data:
        return None
    if found := re.search(rb"(?s)\x07version\[#L\0{7}\x03i(.)i(.)i(.)", data):
        return tuple(map(ord, found.groups()))
    found = re.search(rb'"version":\s*\[\s*(\d+),\s*(\d+),\s*(\d+)\s*\]', data)
    return tuple(map(int, found.groups())) if found else None


def versions(data: bytes, order: dict) -> dict[str, str]:
    """Returns the packages that the model needs. An empty version means any."""
    needed = {package: "" for module, package in OPTIONAL.items() if module in data}
    if version := xgboost_version(data):
        # Only pickles need the exact version. Those before 2.1.1 have no small wheel without CUDA.
        version = max(version, (2, 1, 4)) if order["format"] == "xgboost" else version
        needed["xgboost-cpu" if version >= (2, 1, 1) else "xgboost"] = ".".join(map(str, version))
        if version < (2, 1, 4):
            # These fail on the estimator tags of later versions.
            needed["scikit-learn"] = "1.5.2"
    if b"tree\nversion=" in data or b"lightgbm." in data:
        needed["lightgbm"] = order["lightgbm"]
    if found := re.search(rb"(?s)_sklearn_version.{1,999}?(\d\.\d+(?:\.\d+)?(?:\.post\d+|rc\d+|\.dev\d+)?)", data):
        needed["scikit-learn"] = found[1].decode()
        if tuple(map(int, re.findall(rb"\d+", found[1])[:3])) < (1, 4, 2):
            # These were built for NumPy 1, but not all of them declare that.
            needed |= {"numpy": "1.26.4", "scipy": "1.11.4", "pandas": "2.2.3"}
    return needed


def check_program(path: Path) -> None:
    """Exits unless the file is an intact archive of `torch.export.save`."""
    with zipfile.ZipFile(path) as archive:
        if any("/data/aotinductor/" in f"/{name}" for name in archive.namelist()):
            sys.exit("it is an AOTInductor package, which contains compiled code; save the program with torch.export.save")
        # PyTorch does not verify the checksums of weights.
        if member := archive.testzip():
            raise zipfile.BadZipFile(f"wrong checksum of {member}")


ORDER = json.loads((FOLDER / "order.json").read_text())
try:
    if ORDER["format"] == "program":
        check_program(FOLDER / "model")
    content = b"" if ORDER["format"] == "program" else unpacked(FOLDER / "model")
except Exception as error:  # Each decompressor has its own types.
    sys.exit(f"the file is damaged or too large to decompress ({type(error).__name__}: {error})")
Path("versions.json").write_text(json.dumps(versions(content, ORDER)))
