"""Converts scikit-learn's text vectorizers, with its steps in its order: lower case, accents, tokens, stop words, n-grams.

ONNX's `StringNormalizer` lowercases each character alone and by the machine's locale, and cannot strip accents. The graph
therefore splits a text around the characters that change, looks them up in a table made by scikit-learn, and joins the pieces.
Strings are tensors of shape [rows, pieces], padded with empty strings.
"""

from collections.abc import Callable
from functools import cache
from itertools import accumulate
from typing import Any

import numpy
from onnx import TensorProto, helper
from sklearn.feature_extraction.text import CountVectorizer

from fieldmark import patterns, texts
from fieldmark.graphs import Column, ConversionError, Feature, Graph

# The first operator set with StringConcat and RegexFullMatch.
_OPSET = 20
_END = numpy.iinfo("int64").max
# Known tokens have ids from 1.
_UNKNOWN_ID, _STOP_WORD_ID = 0, -1
_CHECKED_TEXTS = 64


def convert(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `CountVectorizer` or a `TfidfVectorizer`."""
    _, counts = _Analyzer(graph, step).apply(graph.read(columns, is_string=True))
    if (feature := columns[0].feature) is not None:
        feature.vocabulary += sorted(step.vocabulary_)
        feature.stop_words += _stop_words(step)
    graph.vectorizers.append(step)
    return _weighted(graph, step, graph.cast(counts), len(step.vocabulary_))


def weigh(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `TfidfTransformer`."""
    return _weighted(graph, step, graph.matrix(columns), len(columns))


def check(step: Any, run: Callable[[bytes, dict[str, Any]], list[Any]]) -> None:
    """Raises an error unless the conversion finds the original's tokens and counts, even those that no later step uses."""
    graph, feature = Graph("double"), Feature(None)
    analyzer = _Analyzer(graph, step)
    tokens, counts = analyzer.apply(graph.read([Column(feature)], is_string=True))
    # A checksum stands for the counts, because a vocabulary may be very large.
    weights = numpy.random.default_rng(0).integers(1, 1 << 30, (len(step.vocabulary_), 1))
    checksum = graph.add("MatMul", graph.cast(counts), graph.real(weights))
    model = graph.finish({"X": [feature]}, {"tokens": (tokens, "object", [None]), "checksum": (checksum, graph.dtype, [1])})
    samples = [*texts.NATURAL, *texts.from_vocabulary(sorted(step.vocabulary_), _stop_words(step), _CHECKED_TEXTS)]
    found = run(model.SerializeToString(), {"X": numpy.array(samples, object).reshape(-1, 1)})
    name, expected = type(step).__name__, CountVectorizer.transform(step, samples) @ weights
    for text, own_tokens, own_checksum, original_checksum in zip(samples, *found, expected, strict=True):
        if step.analyzer == "word":
            words = step.build_tokenizer()(step.build_preprocessor()(text))
            if [analyzer.spelling(word) for word in words] != [token for token in own_tokens if token]:
                cause = "ONNX takes the longest match of a token_pattern, and Python the first"
                raise ConversionError(f"its {name} splits {text!r} into other tokens than ONNX does; {cause}")
        if own_checksum != original_checksum:
            raise ConversionError(f"its {name} counts other terms in {text!r} than ONNX does")


class _Analyzer:
    """Adds the operators that turn texts into counts."""

    def __init__(self, graph: Graph, step: Any) -> None:
        for name in ("analyzer", "preprocessor", "tokenizer", "strip_accents"):
            if callable(getattr(step, name)) and (name != "tokenizer" or step.analyzer == "word"):
                raise ConversionError(f"the {name} of its {type(step).__name__} is a Python function")
        if step.input != "content":
            raise ConversionError(f"its {type(step).__name__} reads files instead of texts")
        self.graph = graph
        self.step = step
        self.pattern = _token_pattern(step.token_pattern) if step.analyzer == "word" else None
        if self.pattern and self.pattern.matches_space and step.ngram_range[1] > 1:
            raise ConversionError(f"the tokens of its {type(step).__name__} may contain spaces, so its n-grams are ambiguous")
        # One empty string for each row.
        self.blank = ""

    def apply(self, text: str) -> tuple[str, str]:
        """Returns the tokens of a column of texts, and the count of each term of the vocabulary."""
        graph, step = self.graph, self.step
        graph.opsets |= {"": _OPSET, "com.microsoft": 1}
        self.blank = graph.add("Expand", _string(""), graph.add("Shape", text))
        if step.lowercase:
            text = self._with_final_sigmas(text)
        if step.lowercase or step.strip_accents:
            text = self._preprocessed(text)
        tokens = self._words(text, self.pattern) if self.pattern else self._characters(text)
        counts = self._counts(tokens)
        return tokens, graph.add("Sign", counts) if step.binary else counts

    def spelling(self, token: str) -> str:
        """Returns a token as the graph writes it."""
        return patterns.wrap(token) if self.pattern and self.pattern.is_wrapped else token

    def _with_final_sigmas(self, text: str) -> str:
        """Replaces Σ with ς at the end of a word, which is the only rule of `str.lower` that depends on context."""
        graph, (cased, ignorable) = self.graph, _sigma_context()
        pieces = self._split(text, "[^Σ]+|Σ")
        padded = graph.join([self.blank, self.blank, pieces, self.blank, self.blank])
        # A neighbour that has only ignorable characters leaves the decision to the next one.
        pairs = self._concat(_slice(graph, padded, 0, -1), _slice(graph, padded, 1, _END))
        follows_letter = self._matches(_slice(graph, pairs, 0, -3), f"(?s).*{cased}{ignorable}*")
        precedes_letter = self._matches(_slice(graph, pairs, 3, _END), f"(?s){ignorable}*{cased}.*")
        is_last = graph.add("And", follows_letter, graph.add("Not", precedes_letter))
        return self._joined(self._replaced(pieces, graph.add("And", self._matches(pieces, "Σ"), is_last), _string("ς")))

    def _preprocessed(self, text: str) -> str:
        changed, unchanged, table = _replacements(bool(self.step.lowercase), self.step.strip_accents)
        pieces = self._split(text, f"{unchanged}+|{changed}")
        attributes = {"keys_strings": list(table), "values_strings": list(table.values()), "default_string": ""}
        replacements = self.graph.add("LabelEncoder", pieces, domain="ai.onnx.ml", **attributes)
        return self._joined(self._replaced(pieces, self._matches(pieces, changed), replacements))

    def _words(self, text: str, pattern: patterns.TokenPattern) -> str:
        if pattern.is_wrapped:
            wrapped = patterns.matching(patterns.WRAPPED)
            pieces = self._split(text, f"{patterns.matching(patterns.WRAPPED, negated=True)}+|{wrapped}")
            inner = self._replaced(pieces, self._matches(pieces, "_"), _string(patterns.UNDERSCORE))
            outer = self._concat(_string("_"), self._concat(inner, _string("_")))
            text = self._joined(self._replaced(pieces, self._matches(pieces, wrapped), outer))
        return self._split(text, pattern.expression)

    def _characters(self, text: str) -> str:
        if self.step.analyzer == "char":
            spaces = patterns.matching(r"\s") + "{2,}"
            pieces = self._split(text, f"{spaces}|(?s:.)")
            return self._replaced(pieces, self._matches(pieces, spaces), _string(" "))
        # `char_wb` pads each word with spaces. No n-gram has a line break, so none spans two words.
        word = patterns.matching(r"\S") + "+"
        words = self._split(text, word)
        padded = self._concat(_string(" "), self._concat(words, _string(" \n")))
        return self._split(self._joined(self._replaced(words, self._matches(words, word), padded)), ".")

    def _counts(self, tokens: str) -> str:
        graph, step = self.graph, self.step
        terms = {index: self._tokens_of(term) for term, index in step.vocabulary_.items()}
        ids = {token: number for number, token in enumerate(sorted({token for term in terms.values() for token in term}), 1)}
        order = sorted(terms, key=lambda index: (len(terms[index]), index))
        # A term without tokens keeps its column through an id that no token has.
        grams = [[ids[token] for token in terms[index]] or [len(ids) + 1 + index] for index in order]
        stop_words = {self.spelling(word): _STOP_WORD_ID for word in _stop_words(step)}
        table = ids | stop_words | {"": _UNKNOWN_ID}
        attributes = {"keys_strings": list(table), "values_int64s": list(table.values()), "default_int64": _UNKNOWN_ID}
        numbers = graph.add("LabelEncoder", tokens, domain="ai.onnx.ml", **attributes)
        longest = len(grams[-1])
        if stop_words and longest > 1:
            # N-grams span stop words. TopK is stable, so this moves them to the end and keeps the order of the others.
            is_stop_word = graph.cast(graph.add("Equal", numbers, _STOP_WORD_ID), "float32")
            _, positions = graph.smallest(is_stop_word, graph.add("Shape", numbers, start=1))
            numbers = graph.add("GatherElements", numbers, positions, axis=1)
        sizes = [sum(len(gram) for gram in grams if len(gram) == length) for length in range(longest)]
        pool = {"pool_int64s": [number for gram in grams for number in gram], "ngram_counts": list(accumulate(sizes))}
        lengths = {"min_gram_length": 1, "max_gram_length": longest, "max_skip_count": 0}
        return graph.add("TfIdfVectorizer", numbers, mode="TF", ngram_indexes=order, **pool, **lengths)

    def _tokens_of(self, term: str) -> list[str]:
        """Returns the tokens of a term, or none if the analyzer never produces it, as may happen in a given vocabulary."""
        least, most = self.step.ngram_range
        tokens = list(term) if self.pattern is None else term.split(" ") if most > 1 else [term]
        # `char_wb` also counts a whole word that is too short.
        is_whole_word = self.step.analyzer == "char_wb" and len(term) > 2 and term[0] == term[-1] == " "
        is_produced = (is_whole_word or least <= len(tokens)) and len(tokens) <= most
        return [self.spelling(token) for token in tokens] if is_produced else []

    def _split(self, text: str, expression: str) -> str:
        """Returns the matches of an RE2 expression. The blank column keeps the tensor from being empty."""
        attributes = {"tokenexp": expression, "mark": 0, "mincharnum": 1, "pad_value": ""}
        pieces = self.graph.add("Tokenizer", self.graph.add("Reshape", text, [-1]), domain="com.microsoft", **attributes)
        return self.graph.join([pieces, self.blank])

    def _joined(self, pieces: str) -> str:
        """Returns each row's pieces as one string. ONNX concatenates only pairs, so a loop halves their number."""
        body = Graph("single", pieces + "/join")
        step, condition, state = (f"{pieces}/{name}" for name in ("step", "condition", "state"))
        padded = body.join([state, self.blank])
        halved = body.add("StringConcat", _slice(body, padded, 0, -1, 2), _slice(body, padded, 1, _END, 2))
        continues = body.add("Greater", body.add("Gather", body.add("Shape", halved), 1), 1)
        value = helper.make_tensor_value_info
        inputs = [value(step, TensorProto.INT64, []), value(condition, TensorProto.BOOL, [])]
        inputs.append(value(state, TensorProto.STRING, [None, None]))
        outputs = [value(continues, TensorProto.BOOL, []), value(halved, TensorProto.STRING, [None, None])]
        loop = helper.make_graph(body.nodes, "join", inputs, outputs, body.constants)
        return self.graph.add("Loop", "", True, pieces, body=loop)

    def _matches(self, strings: str, expression: str) -> str:
        return self.graph.add("RegexFullMatch", strings, pattern=expression)

    def _replaced(self, strings: str, condition: str, replacements: Any) -> str:
        return self.graph.add("Where", condition, replacements, strings)

    def _concat(self, first: Any, second: Any) -> str:
        return self.graph.add("StringConcat", first, second)


def _weighted(graph: Graph, step: Any, tensor: str, width: int) -> list[Column]:
    if getattr(step, "sublinear_tf", False):
        tensor = graph.add("Add", graph.add("Log", graph.add("Max", tensor, graph.real(1))), graph.add("Sign", tensor))
    if getattr(step, "use_idf", False):
        tensor = graph.add("Mul", tensor, graph.real(step.idf_))
    if getattr(step, "norm", None):
        tensor = graph.add("LpNormalization", tensor, p=int(step.norm[1]))
    return graph.columns(tensor, width, is_sparse=True)


def _stop_words(step: Any) -> list[str]:
    return sorted(step.get_stop_words() or ()) if step.analyzer == "word" else []


def _string(value: str) -> Any:
    return numpy.array([value], object)


def _slice(graph: Graph, tensor: str, start: int, end: int, step: int = 1) -> str:
    return graph.add("Slice", tensor, [start], [end], [1], [step])


_token_pattern = cache(patterns.TokenPattern)


@cache
def _replacements(lowercase: bool, strip_accents: str | None) -> tuple[str, str, dict[str, str]]:
    """Returns the classes of the characters that preprocessing changes and keeps, and the replacements that are not empty."""
    preprocess = CountVectorizer(lowercase=lowercase, strip_accents=strip_accents).build_preprocessor()
    changed = "".join(character for character in patterns.characters() if preprocess(character) != character)
    table = {character: replacement for character in changed if (replacement := preprocess(character))}
    return patterns.one_of(changed), patterns.one_of(changed, negated=True), table


@cache
def _sigma_context() -> tuple[str, str]:
    """Returns the classes of Unicode's cased and case-ignorable characters, as `str.lower` applies them."""
    either = [character for character in patterns.characters() if f"a{character}Σ".lower()[-1] == "ς"]
    cased = {character for character in either if f"{character}Σ".lower()[-1] == "ς"}
    return patterns.one_of(sorted(cased)), patterns.one_of(character for character in either if character not in cased)
