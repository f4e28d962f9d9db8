"""Compares a conversion with its original.

A saved model comes without data, and a sample rarely reaches every branch. Rows are therefore also generated from the model:
its categories, split thresholds and scales, with missing values and unknown categories wherever the original accepts them.
Rows are held as an array of objects with one column for each feature.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

import numpy

from fieldmark import texts
from fieldmark.graphs import ConversionError, Feature, is_missing, spelled
from fieldmark.preprocessing import UNKNOWN_NUMBER, UNKNOWN_STRING, is_word

# Rounding may change a probability by this much, plus a fraction of the probability, so that small ones keep their order.
_PROBABILITY_ABSOLUTE = 2e-6
_PROBABILITY_RELATIVE = 2e-4
# Other numbers may change by this fraction of their standard deviation, plus a few steps of single precision.
_VALUE_SPREAD = 1e-4
_VALUE_RELATIVE = 2e-6
# An original that computes in single precision has larger errors of its own, which also move a few rows across a threshold.
_SINGLE_FACTOR = 20
_SINGLE_OUTLIERS = 0.005
_ROWS = (200, 2000)
_CELLS = 100_000
# The conversion holds a text as a dense row with one cell for each term.
_TERM_CELLS = 20_000_000


class DifferenceError(ConversionError):
    """The conversion predicts otherwise than the original."""


def generate(model: Any, features: list[Feature], scores: Callable[[Any], Any] | None) -> Any:
    """Returns rows that the original accepts. With the `scores` of a classifier, they also seek out its rare classes."""
    random = numpy.random.default_rng(0)
    terms = sum(len(feature.vocabulary) for feature in features)
    count = int(numpy.clip(min(_CELLS // len(features), _TERM_CELLS // max(terms, 1)), *_ROWS))
    rows = numpy.column_stack([_values(feature, count, random) for feature in features])
    if not _accepts(model, features, rows):
        # Logarithms and counts need positive numbers.
        numeric = [not (feature.is_string or feature.categories) for feature in features]
        rows[:, numeric] = numpy.maximum(numpy.abs(rows[:, numeric]), 1e-3)
    for index, feature in enumerate(features):
        unknown = [UNKNOWN_STRING if is_word(category) else UNKNOWN_NUMBER for category in feature.categories[:1]]
        is_float = feature.is_string or feature.dtype.startswith("float")
        for special in [feature.missing] * ("" not in feature.categories) + unknown if is_float else []:
            trial = rows[:1].copy()
            trial[0, index] = special
            if _accepts(model, features, trial):
                rows[random.integers(count // 2, count, count // 20), index] = special
                feature.is_nullable |= is_missing(special)
    for _ in range(4):
        if scores is None:
            break
        # New rows mix the cells of the rows that score highest for a class.
        best = numpy.argsort(-_by_class(scores(as_input(features, rows))), axis=0, kind="stable")[: count // 100 + 5]
        parents = [random.choice(indices, (max(count // 8 // best.shape[1], 1), len(features))) for indices in best.T]
        rows = numpy.vstack([rows, numpy.take_along_axis(rows, numpy.vstack(parents), axis=0)])
    return rows


def as_input(features: list[Feature], rows: Any) -> Any:
    """Returns rows in the form that the original takes."""
    if features[0].name is None and not any(feature.is_native for feature in features):
        if len(features) == 1 and features[0].vocabulary:
            return rows[:, 0]
        dtype = numpy.result_type(*(feature.dtype for feature in features))
        return rows if any(feature.is_string for feature in features) else rows.astype(dtype)
    import pandas

    columns: dict[Any, Any] = {}
    for index, (feature, cells) in enumerate(zip(features, rows.T, strict=True)):
        name = index if feature.name is None else feature.name
        if feature.is_native:
            codes = numpy.nan_to_num(_codes(feature, cells), nan=-1).astype(int)
            columns[name] = pandas.Categorical.from_codes(codes, pandas.Index(feature.categories))
        elif feature.date_unit and feature.categories:
            columns[name] = cells.astype("float64").astype(f"datetime64[{feature.date_unit}]")
        else:
            columns[name] = pandas.Series(cells, dtype=object) if feature.is_string else cells.astype(feature.dtype)
    return pandas.DataFrame(columns)


def from_sample(features: list[Feature], sample: Any) -> tuple[Any, Any]:
    """Returns a sample with its dates in the units of the original, and its rows."""
    if not hasattr(sample, "columns"):
        return sample, numpy.asarray(sample.astype(object)).reshape(len(sample), -1)
    sample, rows = sample.copy(), numpy.array(sample.astype(object))
    for index, (feature, name) in enumerate(zip(features, sample.columns, strict=True)):
        if feature.date_unit and sample[name].dtype.kind == "M":
            sample[name] = sample[name].dt.as_unit(feature.date_unit)
            dates = sample[name].to_numpy(f"datetime64[{feature.date_unit}]")
            rows[:, index] = numpy.where(numpy.isnat(dates), numpy.nan, dates.astype("float64"))
    return sample, rows


def as_tensors(inputs: dict[str, list[Feature]], features: list[Feature], rows: Any, dtype: str) -> dict[str, Any]:
    """Returns rows in the form that the conversion takes."""

    def column(feature: Feature) -> Any:
        cells = rows[:, features.index(feature)]
        if feature.is_string:
            return numpy.array([spelled(cell) for cell in cells], object)
        if feature.is_native and feature.is_coded:
            return _codes(feature, cells).astype(dtype)
        return numpy.array([numpy.nan if is_missing(cell) else cell for cell in cells], feature.dtype).astype(dtype)

    return {name: numpy.column_stack([column(feature) for feature in group]) for name, group in inputs.items()}


def check_numbers(what: str, expected: Any, found: Any, *, is_single: bool = False) -> Any:
    """Raises an error unless the `probabilities`, `scores` or `predictions` agree. Returns the differences."""
    expected = dense(expected)
    expected = numpy.asarray(_by_class(expected) if what == "scores" else expected, "float64").reshape(len(expected), -1)
    found = numpy.asarray(found, "float64").reshape(expected.shape)
    if what == "probabilities":
        tolerance = _PROBABILITY_ABSOLUTE + _PROBABILITY_RELATIVE * numpy.abs(expected)
    else:
        spread = numpy.nanstd(numpy.where(numpy.isinf(expected), numpy.nan, expected), axis=0)
        tolerance = _VALUE_SPREAD * spread + _VALUE_RELATIVE * numpy.abs(expected)
    differences = numpy.where((expected == found) | numpy.isnan(expected) & numpy.isnan(found), 0, numpy.abs(expected - found))
    wrong = (~(differences <= numpy.nan_to_num(tolerance) * (_SINGLE_FACTOR if is_single else 1))).any(axis=1).sum()
    if wrong > is_single * _SINGLE_OUTLIERS * len(found):
        largest = f"by up to {differences.max():.2g}"
        raise DifferenceError(f"the {what} differ from the original's on {wrong} of {len(found)} rows, {largest}")
    return differences


def check_classes(expected: list[str], found: list[str], is_tied: Any) -> None:
    """Raises an error unless the rows of each class keep it. Rounding may decide ties, in at most 1% of a class's rows."""
    original, differs = numpy.array(expected), numpy.array(expected) != numpy.array(found)
    for label in sorted(set(expected)):
        rows = original == label
        if (differs & rows & ~is_tied).any() or differs[rows].mean() > 0.01:
            counts = f"{differs[rows].sum()} of the {rows.sum()} rows"
            raise DifferenceError(f"{counts} that the original predicts as '{label}' get another class")


def ties(scores: Any, differences: Any, threshold: tuple[int, float] | None) -> Any:
    """Returns which rows are so close to the decision boundary that the `differences` of rounding explain another class."""
    scores = _by_class(scores)
    margin = numpy.diff(numpy.sort(scores)[:, -2:])[:, 0] if threshold is None else scores[:, threshold[0]] - threshold[1]
    return numpy.abs(margin) <= 2 * differences.max(axis=1) + 1e-7


def dense(values: Any) -> Any:
    """Returns a sparse matrix as an array."""
    return values.toarray() if hasattr(values, "toarray") else values


def _by_class(scores: Any) -> Any:
    return scores if scores.ndim == 2 else numpy.column_stack([-scores, scores])


def _codes(feature: Feature, cells: Any) -> Any:
    codes = {spelled(category): code for code, category in enumerate(feature.categories)}
    return numpy.array([codes.get(spelled(cell), numpy.nan) for cell in cells], "float64")


def _accepts(model: Any, features: list[Feature], rows: Any) -> bool:
    with suppress(ValueError, TypeError, AttributeError):
        (model.predict if hasattr(model, "predict") else model.transform)(as_input(features, rows))
        return True
    return False


def _values(feature: Feature, count: int, random: numpy.random.Generator) -> Any:
    if feature.vocabulary:
        written = texts.from_vocabulary(feature.vocabulary, feature.stop_words, count - len(texts.NATURAL))
        return numpy.array([*texts.NATURAL, *written], object)
    if feature.categories:
        return random.permutation(numpy.resize(random.permutation(numpy.array(feature.categories, object)), count))
    if not feature.dtype.startswith("float"):
        bounds = numpy.iinfo(feature.dtype)
        values = _values(replace(feature, dtype="float64"), count, random).astype("float64")
        return values.round().clip(bounds.min, bounds.max).astype(object)
    if not feature.landmarks:
        return (random.normal(size=count) * 10.0 ** random.integers(-1, 3, count)).astype(object)
    landmarks = numpy.unique(feature.landmarks)
    values = random.choice(landmarks, count)
    moved = values + random.normal(size=count) * (landmarks.std() or abs(landmarks[0]) or 1) / 4
    values = numpy.choose(random.integers(0, 4, count), [values, moved, moved, moved.round()])
    # LightGBM splits at ±1e-35, and reads anything between those as zero.
    return numpy.where(numpy.abs(values) < 1e-30, 0.0, values).astype(object)
