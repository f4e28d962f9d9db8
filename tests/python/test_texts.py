"""Converted vectorizers read texts as scikit-learn does, and the comparison notices when they do not."""

import random
import unittest
from collections.abc import Sequence
from typing import Any
from unittest.mock import patch

import numpy
import pandas
from sklearn.compose import make_column_transformer
from sklearn.feature_extraction.text import CountVectorizer, TfidfTransformer, TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline, make_union
from sklearn.tree import DecisionTreeClassifier

from fieldmark import texts, vectorizers
from fieldmark.estimators import convert
from fieldmark.graphs import ConversionError
from fieldmark.packages import _run

# Characters whose case, class or accent depends on Unicode's rules or on their neighbours.
AWKWARD = "ΣΣΣσςΑαİIıiß.'’:_\u0307\u0345ʰé1-\n\tǅ™ﬃ한中ाabAB    "
DRAW = random.Random(0)
TEXTS = [*texts.NATURAL, *("".join(DRAW.choices(AWKWARD, k=DRAW.randrange(12))) for _ in range(200))]


def converted_output(model: Any, inputs: Sequence[str]) -> Any:
    """Converts a model, and returns its last output in Fieldmark's runner."""
    return _run(convert(model, _run), {"X": numpy.array(inputs, object).reshape(-1, 1)})[-1]


def classifier(vectorizer: Any, inputs: Sequence[str] = TEXTS) -> Any:
    return make_pipeline(vectorizer, LogisticRegression()).fit(inputs, numpy.arange(len(inputs)) % 2)


class Vectorizers(unittest.TestCase):
    def assert_same(self, vectorizer: Any, inputs: Sequence[str] = TEXTS) -> None:
        with self.subTest(str(vectorizer)):
            model = classifier(vectorizer)
            numpy.testing.assert_allclose(converted_output(model, inputs), model.predict_proba(inputs), atol=1e-9)

    def test_capitals_and_accents_of_every_script(self) -> None:
        for options in [{}, {"lowercase": False}, {"strip_accents": "unicode"}, {"strip_accents": "ascii"}]:
            self.assert_same(TfidfVectorizer(**options), [*TEXTS, *map(str.upper, TEXTS), *map(str.title, TEXTS)])

    def test_a_request_without_any_token(self) -> None:
        self.assert_same(TfidfVectorizer(stop_words="english", ngram_range=(1, 2)), [""])

    def test_ngrams_span_stop_words(self) -> None:
        self.assert_same(TfidfVectorizer(stop_words="english", ngram_range=(1, 3)))
        self.assert_same(CountVectorizer(stop_words=["the", "und", "και"], ngram_range=(2, 2), binary=True))

    def test_character_ngrams(self) -> None:
        characters = TfidfVectorizer(analyzer="char", ngram_range=(1, 3))
        self.assert_same(make_union(characters, TfidfVectorizer(analyzer="char_wb", ngram_range=(4, 5))))

    def test_token_patterns_know_unicode(self) -> None:
        for pattern in [r"(?u)\b\w+\b", r"\b[a-z]{2,}\b", r"\b(\w[\w']{1,9})\b", r"\w+|[^\w\s]", r"[^,]+"]:
            self.assert_same(CountVectorizer(token_pattern=pattern))

    def test_a_given_vocabulary_may_have_terms_that_never_occur(self) -> None:
        self.assert_same(CountVectorizer(vocabulary=["bad", "the", "the film", "a", "Bad"], stop_words=["the"]))

    def test_counts_are_weighted_in_a_separate_step(self) -> None:
        self.assert_same(make_pipeline(CountVectorizer(), TfidfTransformer(sublinear_tf=True)))

    def test_a_text_is_one_column_of_a_table(self) -> None:
        table = pandas.DataFrame({"note": TEXTS, "amount": numpy.arange(len(TEXTS)) / len(TEXTS)})
        model = classifier(make_column_transformer((TfidfVectorizer(), "note"), remainder="passthrough"), table)
        tensors = {"note": table[["note"]].to_numpy(object), "amount": table[["amount"]].to_numpy()}
        numpy.testing.assert_allclose(_run(convert(model, _run), tensors)[-1], model.predict_proba(table), atol=1e-9)

    def test_what_onnx_cannot_do_is_refused_with_its_cause(self) -> None:
        for options, cause in [
            ({"tokenizer": str.split, "token_pattern": None}, "the tokenizer of its CountVectorizer is a Python function"),
            ({"token_pattern": r"(?<=a)\w+"}, "has a lookaround"),
            ({"token_pattern": r"#(\w+)"}, "captures only a part"),
            ({"token_pattern": r"\w+|\S+"}, "ONNX takes the longest match"),
            ({"token_pattern": r"[^,]+", "ngram_range": (1, 2)}, "may contain spaces"),
        ]:
            with self.subTest(cause), self.assertRaisesRegex(ConversionError, cause):
                convert(classifier(CountVectorizer(**options)), _run)

    def test_the_comparison_notices_a_wrong_case_that_the_vocabulary_lacks(self) -> None:
        model = classifier(TfidfVectorizer(), ["very good", "very bad"])
        without_sigmas = patch.object(vectorizers._Analyzer, "_with_final_sigmas", lambda _, text: text)
        with without_sigmas, self.assertRaisesRegex(ConversionError, "splits 'Ο ΛΟΓΑΡΙΑΣΜΟΣ"):
            convert(model, _run)

    def test_the_comparison_notices_lost_ngrams_that_the_classifier_ignores(self) -> None:
        vectorizer = CountVectorizer(stop_words="english", ngram_range=(1, 2))
        model = make_pipeline(vectorizer, DecisionTreeClassifier()).fit(["cancel transfer", "frozen account"], [0, 0])
        with patch.object(vectorizers, "_stop_words", lambda _: []), self.assertRaisesRegex(ConversionError, "counts other"):
            convert(model, _run)


if __name__ == "__main__":
    unittest.main()
