"""Translates Python's regular expressions to RE2, which ONNX Runtime uses.

In RE2, `\\w`, `\\d`, `\\s` and `\\b` know only ASCII. Every class is therefore spelled out as the characters that Python
matches. `\\b` cannot be, so a pattern with it runs on *wrapped* text, in which each word character outside ASCII stands
between two underscores.
"""

import importlib
import re
import sys
from collections.abc import Iterable
from functools import cache
from typing import Any

from fieldmark.graphs import ConversionError

_parser = importlib.import_module("re._parser" if sys.version_info >= (3, 11) else "sre_parse")
_compiler = importlib.import_module("re._compiler" if sys.version_info >= (3, 11) else "sre_compile")

# The characters that are wrapped. A real underscore first becomes this noncharacter, so that every underscore is a wrapper.
WRAPPED = r"(?![a-zA-Z0-9])\w"
UNDERSCORE = "\ufdd0"


@cache
def characters() -> str:
    """Returns all characters of Unicode, in order."""
    return "".join(map(chr, [*range(0xD800), *range(0xE000, sys.maxunicode + 1)]))


def one_of(members: Iterable[str], *, negated: bool = False) -> str:
    """Returns the RE2 class of some characters, which are in order."""
    ranges: list[list[int]] = []
    for code in map(ord, members):
        if ranges and ranges[-1][1] == code - 1:
            ranges[-1][1] = code
        else:
            ranges.append([code, code])
    return "[" + "^" * negated + "".join(rf"\x{{{first:x}}}-\x{{{last:x}}}" for first, last in ranges) + "]"


@cache
def matching(pattern: str, *, negated: bool = False) -> str:
    """Returns the RE2 class of the characters that a Python pattern matches."""
    return one_of(re.findall(pattern, characters()), negated=negated)


def wrap(text: str) -> str:
    """Returns a text as a wrapped pattern expects it."""
    return re.sub(WRAPPED, lambda found: f"_{found[0].replace('_', UNDERSCORE)}_", text)


class TokenPattern:
    """The `token_pattern` of a vectorizer in RE2.

    Among alternatives, ONNX Runtime takes the longest match and Python the first. `vectorizers.check` looks for that.
    """

    def __init__(self, pattern: str) -> None:
        """Raises `ConversionError` if RE2 has no equivalent."""
        self._pattern = pattern
        # A greedy run of word characters starts and ends at a boundary anyway.
        run = re.fullmatch(r"(?:\(\?u\))?\\b((?:\\w)+\+)\\b", pattern)
        parsed = _parser.parse(run[1] if run else pattern)
        # With the flags, and without the groups.
        self._state = _parser.State()
        self._state.flags = parsed.state.flags
        if parsed.getwidth()[0] == 0:
            raise self._unsupported("can match an empty string")
        # The token is the group, if there is one.
        groups = [value[0] if str(kind) == "SUBPATTERN" else None for kind, value in parsed if str(kind) != "AT"]
        if parsed.state.groups > 1 and groups != [1]:
            raise self._unsupported("captures only a part of its match")
        self.is_wrapped = not run and r"\b" in pattern
        self.matches_space = False
        self.expression = self._sequence(parsed)

    def _sequence(self, nodes: Any) -> str:
        return "".join(self._node(kind, value) for kind, value in nodes)

    def _node(self, kind: Any, value: Any) -> str:
        match str(kind):
            case "LITERAL" | "NOT_LITERAL" | "IN" | "ANY":
                return self._class(_compiler.compile(_parser.SubPattern(self._state, [(kind, value)])).findall(characters()))
            case "MAX_REPEAT":
                least, most, repeated = value
                return f"(?:{self._sequence(repeated)}){{{least},{'' if most == _parser.MAXREPEAT else most}}}"
            case "BRANCH":
                return f"(?:{'|'.join(map(self._sequence, value[1]))})"
            case "SUBPATTERN" if not any(value[1:3]):
                return self._sequence(value[3])
            case "AT" if str(value) == "AT_BOUNDARY" and not self._state.flags & re.ASCII:
                return r"\b"
        raise self._unsupported("has a lookaround, an anchor, a lazy repetition, a backreference or a flag that ONNX lacks")

    def _class(self, members: list[str]) -> str:
        self.matches_space |= " " in members
        if not self.is_wrapped:
            return one_of(members)
        text = "".join(members).replace(UNDERSCORE, "")
        plain, wrapped = re.sub(WRAPPED, "", text), sorted("".join(re.findall(WRAPPED, text)).replace("_", UNDERSCORE))
        return f"(?:{'|'.join([one_of(plain)] * bool(plain) + [f'_{one_of(wrapped)}_'] * bool(wrapped))})"

    def _unsupported(self, cause: str) -> ConversionError:
        return ConversionError(f"the token_pattern '{self._pattern}' of its vectorizer {cause}")
