"""Writes unicode.js from the tables of the crate `unicode_categories`, by which `tokenizers` classifies characters.

python3 unicode.py ~/.cargo/registry/src/*/unicode_categories-0.1.1/src/tables.rs > unicode.js
"""

import re
import sys
import textwrap
from pathlib import Path

# The crate has these in its code, and only their ends in its tables.
PRIVATE = [(0xE000, 0xF8FF), (0xF0000, 0xFFFFD), (0x100000, 0x10FFFD)]
LETTERS = [(0x3400, 0x4DB5), (0x4E00, 0x9FD5), (0xAC00, 0xD7A3), (0x20000, 0x2A6D6)]
CLASSES = {
    "CONTROL": ("OTHER_", PRIVATE),
    "PUNCTUATION": ("PUNCTUATION_", []),
    "NONSPACING": ("MARK_NONSPACING", []),
    "MARK": ("MARK_", []),
    "ASSIGNED": ("", LETTERS),
}


def main() -> None:
    tables = re.findall(r"pub static (\w+).*?= &\[(.*?)\];", Path(sys.argv[1]).read_text(), re.DOTALL)
    print("// Written by unicode.py: classes of characters as the crate `tokenizers` has them, which are those of Unicode 8.")
    print("// A browser's own are newer. Each is a list of code points and ranges, in hexadecimal.\n")
    print(r"const ranges = (list) => list.replace(/\s*(\w+)\s*/g, '\\u{$1}');")
    for name, (prefix, spans) in CLASSES.items():
        listed = " ".join(body for table, body in tables if table.startswith(prefix))
        points = {int(digits, 16) for digits in re.findall(r"u\{(\w+)\}", listed)}
        points.update(point for first, last in spans for point in range(first, last + 1))
        firsts = sorted(point for point in points if point - 1 not in points)
        lasts = sorted(point for point in points if point + 1 not in points)
        words = [f"{a:x}" if a == b else f"{a:x}-{b:x}" for a, b in zip(firsts, lasts, strict=True)]
        print(f"\nexport const {name} = ranges(`\n{textwrap.fill(' '.join(words), 120, break_on_hyphens=False)}`);")


if __name__ == "__main__":
    main()
