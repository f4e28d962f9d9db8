"""Decides the type of each numeric column: float32, float64 or a date.

A scaler computes in the precision of its input, and a tree splits at or between scaled training values, so the last bit
decides a branch. A scaler also reads a date as a count of its unit. Estimators record neither type, so it is stated, or else
inferred from what they have learned.
"""

import re
from collections import defaultdict
from typing import Any

import numpy

from fieldmark.graphs import Feature, MissingSchemaError, Splits

_PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
# NumPy combines these with float32 to float32.
_NARROW = {"bool": "uint8", "int8": "int8", "uint8": "uint8", "int16": "int16", "uint16": "uint16"}
_DATE_WORDS = {
    "date",
    "datetime",
    "timestamp",
    "time",
    "day",
    "dob",
    "birth",
    "birthday",
    "birthdate",
    "born",
    "at",
    "ts",
    "dt",
}
_SPLITS_MAX = 200
_EPSILON = float(numpy.finfo("float32").eps)


def state(features: list[Feature], types: list[str | None]) -> None:
    """Applies the stated types, which have NumPy's or pandas' names, or are `date`."""
    names = [re.sub(r"^boolean$", "bool", (name or "").lower()) for name in types]
    for feature, name in zip(features, names, strict=True):
        if date := re.fullmatch(r"date|datetime64(?:\[(s|ms|us|ns)\b.*)?", name):
            feature.stated_type, feature.date_unit = "date", date[1]
        elif name in ("float32", "float64"):
            feature.stated_type = feature.dtype = name
        elif name in _NARROW and "float32" in names:
            feature.stated_type = feature.dtype = _NARROW[name]
        elif name in _NARROW or re.fullmatch("u?int(32|64)", name):
            feature.stated_type = "integer"


def is_known(name: str) -> bool:
    """Returns whether `state` understands a type."""
    feature = Feature(None)
    state([feature], [name])
    return feature.stated_type is not None


def fitted_in_single(features: list[Feature]) -> list[int]:
    """Returns the indices of the features without a stated type that were float32 during training."""
    by_scaler: dict[int, list[Splits]] = defaultdict(list)
    for feature in features:
        if feature.stated_type is None and feature.fitted_dtype is None:
            by_scaler[feature.scaler] += feature.splits
    is_single = {scaler: _shows_single(splits) for scaler, splits in by_scaler.items()}
    return [
        index
        for index, feature in enumerate(features)
        if feature.stated_type is None
        and not feature.is_string
        and (feature.fitted_dtype == "float32" if feature.fitted_dtype else is_single[feature.scaler])
    ]


def find_dates(features: list[Feature]) -> None:
    """Sets the unit of each column of dates. The model's unit counts more than a file's, which saving may change."""
    for feature in features:
        if feature.name is None or feature.is_string is not False or feature.is_native:
            feature.date_unit = None
        elif not feature.categories and feature.stated_type in (None, "integer", "date"):
            feature.date_unit = _learned_unit(feature) or feature.date_unit
            if feature.stated_type == "date" and feature.date_unit is None:
                unit = "state it as datetime64[UNIT]"
                raise MissingSchemaError(f"it does not show in which unit it reads the dates in '{feature.name}', so {unit}")


def _learned_unit(feature: Feature) -> str | None:
    values = numpy.array(feature.typical or feature.landmarks or [0.0])
    # The coefficients of a linear model give landmarks around 0, which are not values of the column.
    if not feature.typical and abs(values.mean()) <= values.std() / 100:
        return None
    words = re.findall("[a-z]+", re.sub("(?<=[a-z])(?=[A-Z])", " ", str(feature.name)).lower())
    for unit, count in _PER_SECOND.items():
        mean, spread = values.mean() / count, values.std() / count
        # From 1973 to 2100, or as far before 1970.
        if not 1e8 <= max(abs(mean), spread) <= 4.1e9:
            continue
        # Amounts can be as large as counts of seconds or milliseconds, but do not crowd after 1995.
        is_large, is_recent = unit in ("us", "ns"), mean > 8e8 and spread < mean / 5
        is_named = not _DATE_WORDS.isdisjoint(words)
        is_evident = is_recent or is_named if is_large else is_recent and len(set(feature.typical)) > 1
        return unit if is_evident or feature.stated_type == "date" else None
    return None


def _shows_single(splits: list[Splits]) -> bool:
    """Returns whether the thresholds of trees were computed from values that a scaler had rounded to float32."""
    single = double = rare = 0.0
    for split in splits:
        thresholds = numpy.array(split.thresholds[:: len(split.thresholds) // _SPLITS_MAX + 1])
        in_single, in_double = _reproduced(split, thresholds)
        # A midpoint can also be reproduced by chance.
        single += (in_single & ~in_double).sum() * (1 if split.is_at_values else 0.5)
        double += (in_double & ~in_single).sum()
        if split.is_at_values:
            # The outermost thresholds may only separate missing values.
            inner = thresholds[1:-1].astype("float32")
            double += 10 * (~_is_reachable(split, inner)).sum()
            rare += (~_is_reachable(split, numpy.nextafter(inner, numpy.float32(numpy.inf)))).sum()
    return bool(single >= 1 and single > 2 * double or rare >= 10 and double == 0)


def _reproduced(split: Splits, thresholds: Any) -> tuple[Any, Any]:
    """Returns which thresholds follow from values with few digits in single precision, and which in double precision."""
    raw = thresholds * split.scale + split.offset
    error = 4 * _EPSILON * (numpy.abs(raw) + abs(split.offset))
    in_single, in_double = numpy.zeros((2, len(raw)), bool)
    for digits in range(7):
        units = 10**digits
        total = numpy.round(2 * raw * units)
        is_round = (numpy.abs(total / units - 2 * raw) <= 2 * error) & (error * units < 0.01)
        for gap in [0] if split.is_at_values else [1, 2, 3, 4]:
            pair = numpy.array([total - gap, total + gap]) / 2 / units
            single, double = (split.scaled(pair, dtype).astype("float64") for dtype in ("float32", "float64"))
            forms = [single, double, double.astype("float32").astype("float64")]
            matches = [numpy.isclose(form.mean(axis=0), thresholds, rtol=1e-13, atol=0) for form in forms]
            is_candidate = is_round & ((total + gap) % 2 == 0)
            in_single |= is_candidate & matches[0]
            in_double |= is_candidate & (matches[1] | matches[2])
    return in_single, in_double


def _is_reachable(split: Splits, values: Any) -> Any:
    """Returns for each value whether scaling some float32 gives it. Scaling is monotonic, so bisection finds that."""
    raw = values.astype("float64") * split.scale + split.offset
    error = 8 * _EPSILON * (numpy.abs(raw) + abs(split.offset))
    low, high = raw - error, raw + error
    for _ in range(30):
        middle = (low + high) / 2
        is_below = split.scaled(middle, "float32") < values
        low, high = numpy.where(is_below, middle, low), numpy.where(is_below, high, middle)
    return split.scaled(high, "float32") == values
