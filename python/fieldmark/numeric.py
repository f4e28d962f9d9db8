"""Converts the numeric transformers that skl2onnx gets wrong or rounds to single precision."""

from dataclasses import replace
from typing import Any

import numpy

from fieldmark.graphs import Column, ConversionError, Graph, common_dtype, is_single

TIED_NEIGHBOURS = "KNNImputer: of equally near training rows the first ones count, where scikit-learn's choice is arbitrary"
# The distance to a training row that cannot be a neighbour.
_FAR = {"float32": 1e38, "float64": 1e300}


def discretize(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `KBinsDiscretizer`. A value's bin is the number of inner edges that it has reached."""
    dtype = numpy.dtype(step.dtype or ("float32" if is_single(columns) else "float64")).name
    # The outer edges are training values.
    fitted_dtype = _precision_of([edges[[0, -1]] for edges in step.bin_edges_ if numpy.isfinite(edges).all()])
    produced: list[Column] = []
    for column, edges in zip(columns, step.bin_edges_, strict=True):
        column.mark(edges)
        column.learned(fitted_dtype, edges[numpy.isfinite(edges)])
        values = graph.rounded(graph.matrix([column])) if step.dtype == numpy.float32 else graph.matrix([column])
        reached = graph.add("GreaterOrEqual", values, graph.real([*edges[1:-1], numpy.inf]))
        tensor, width = graph.add("ReduceSum", graph.cast(reached), [1]), 1
        if step.encode != "ordinal":
            width = len(edges) - 1
            tensor = graph.cast(graph.add("Equal", graph.cast(tensor, "int64"), numpy.arange(width)))
        produced += graph.columns(tensor, width, is_sparse=step.encode == "onehot", dtype=dtype)
    return produced


def binarize(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `Binarizer`, for which a value at the threshold is not above it."""
    for column in columns:
        column.mark([step.threshold])
    threshold = numpy.float32(step.threshold) if is_single(columns) else step.threshold
    tensor = graph.cast(graph.add("Greater", graph.matrix(columns), graph.real(threshold)))
    is_sparse = any(column.is_sparse for column in columns)
    return graph.columns(tensor, len(columns), is_sparse=is_sparse, dtype=common_dtype(columns))


def polynomial(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts `PolynomialFeatures`, which multiplies the columns of a term from the last to the first."""
    degree, ones = int(step.powers_.sum(axis=1).max()), len(columns)
    terms = [numpy.repeat(range(ones), powers)[::-1] for powers in step.powers_]
    factors = numpy.array([numpy.pad(term, (0, max(degree, 1) - len(term)), constant_values=ones) for term in terms])
    matrix = graph.add("Pad", graph.matrix(columns), [0, 0, 0, 1], graph.real(1))
    tensor, *others = (graph.add("Gather", matrix, indices, axis=1) for indices in factors.T)
    for other in others:
        tensor = graph.rounded(graph.add("Mul", tensor, other)) if is_single(columns) else graph.add("Mul", tensor, other)
    is_sparse = any(column.is_sparse for column in columns)
    return graph.columns(tensor, len(terms), is_sparse=is_sparse, dtype="float32" if is_single(columns) else None)


def power(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `PowerTransformer` without its scaler."""
    exponents, one, matrix = step.lambdas_, graph.real(1), graph.matrix(columns)

    def box_cox(values: str, exponents: Any) -> str:
        logarithm, is_zero = graph.add("Log", values), numpy.abs(exponents) < numpy.spacing(1.0)
        grown = graph.add("Sub", graph.add("Exp", graph.add("Mul", logarithm, graph.real(exponents))), one)
        return graph.add("Where", is_zero, logarithm, graph.add("Div", grown, graph.real(exponents + is_zero)))

    if step.method == "box-cox":
        tensor = box_cox(matrix, exponents)
    else:
        size = graph.add("Add", graph.add("Abs", matrix), one)
        negative = graph.add("Neg", box_cox(size, 2 - exponents))
        tensor = graph.add("Where", graph.add("Less", matrix, graph.real(0)), negative, box_cox(size, exponents))
    typical = (
        numpy.outer([-1.5, -0.5, 0.5, 1.5], numpy.ones(len(columns))) if step.standardize else numpy.ones((1, len(columns)))
    )
    for column, values in zip(columns, numpy.asarray(step.inverse_transform(typical)).T, strict=True):
        column.mark(values)
        column.learned(exponents.dtype.name)
    return graph.results(tensor, len(columns), columns)


def quantiles(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `QuantileTransformer`."""
    if any(column.is_sparse for column in columns):
        raise ConversionError("there is no converter for a QuantileTransformer that reads a sparse matrix")
    is_normal, references, parts = step.output_distribution == "normal", step.references_, []
    for column, points in zip(columns, step.quantiles_.T, strict=True):
        column.mark(points)
        column.learned(_precision_of(step.quantiles_[[0, -1]]), points)
        values = graph.matrix([column])
        # A value that spans several quantiles gets their middle.
        rising = _interpolated(graph, values, points, references)
        falling = _interpolated(graph, graph.add("Neg", values), -points[::-1], -references[::-1])
        part = graph.add("Mul", graph.add("Sub", rising, falling), graph.real(0.5))
        for bound, test, margin, result in ((points[-1], "Greater", 1e-7, 1), (points[0], "Less", -1e-7, 0)):
            [moved] = graph.results(graph.add("Add", values, graph.real(margin)), 1, columns)
            is_end = (
                graph.add(test, moved.tensor, graph.real(bound)) if is_normal else graph.add("Equal", values, graph.real(bound))
            )
            part = graph.add("Where", is_end, graph.real(result), part)
        parts.append(part)
    produced = graph.results(graph.join(parts), len(columns), columns)
    return graph.results(_normal_quantile(graph, produced[0].tensor), len(columns), columns) if is_normal else produced


def _precision_of(values: Any) -> str | None:
    """Returns `float32` if training values have evidently been rounded to it."""
    values = numpy.asarray(values, "float64")
    single = values.astype("float32")
    return "float32" if (values == single).all() and (values != single.astype(str).astype(float)).any() else None


def _interpolated(graph: Graph, values: str, x: Any, y: Any) -> str:
    """Computes `numpy.interp` for one column."""
    x = numpy.asarray(x, "float64")
    reached = graph.add("GreaterOrEqual", values, graph.real(x))
    segment = graph.cast(graph.add("ReduceSum", graph.cast(reached, "float32"), [1]), "int64")
    slopes = numpy.diff(y) / numpy.where(numpy.diff(x) > 0, numpy.diff(x), numpy.inf)
    start, slope, base = (
        graph.add("Gather", graph.real(table), segment) for table in ([x[0], *x], [0, *slopes, 0], [y[0], *y])
    )
    return graph.add("Add", graph.add("Mul", graph.add("Sub", values, start), slope), base)


def _normal_quantile(graph: Graph, probability: str) -> str:
    """Inverts the normal distribution up to a tail of 1e-7, as a Chebyshev series in sqrt(-2 ln tail)."""
    from scipy.special import ndtri

    low, high = numpy.sqrt(-2 * numpy.log([0.5, 1e-7 - numpy.spacing(1)]))
    series = numpy.polynomial.Chebyshev.interpolate(lambda t: -ndtri(numpy.exp(-t * t / 2)), 32, domain=[low, high])
    centered = graph.add("Sub", probability, graph.real(0.5))
    tail = graph.add("Sub", graph.real(0.5), graph.add("Abs", centered))
    root = graph.add("Min", graph.add("Sqrt", graph.add("Mul", graph.add("Log", tail), graph.real(-2))), graph.real(high))
    x = graph.add("Div", graph.add("Sub", root, graph.real((high + low) / 2)), graph.real((high - low) / 2))
    twice = graph.add("Add", x, x)
    current, previous = graph.real(0), graph.real(0)
    for degree in reversed(range(len(series.coef))):
        step = graph.add("Sub", graph.add("Mul", twice if degree else x, current), previous)
        current, previous = graph.add("Add", step, graph.real(series.coef[degree])), current
    return graph.add("Mul", current, graph.add("Sign", centered))


def impute_from_neighbours(graph: Graph, step: Any, columns: list[Column]) -> list[Column]:
    """Converts a `KNNImputer`. Only incomplete rows are compared with the training rows, one at a time, which bounds memory."""
    if step.metric != "nan_euclidean" or callable(step.weights):
        raise ConversionError("a KNNImputer calls a Python function as its metric or weights")
    stored = numpy.where(step._mask_fit_X, numpy.nan, step._fit_X)
    for column, values in zip(columns, stored[:1000].T, strict=True):
        column.mark(values)
        column.learned(step._fit_X.dtype.name, values[~numpy.isnan(values)])
    matrix = graph.matrix(columns)
    is_missing = graph.equals(matrix, [step.missing_values] * len(columns))
    marked = graph.add("Where", is_missing, graph.real(numpy.nan), matrix)
    counts = graph.add("ReduceSum", graph.cast(is_missing, "float32"), [1], keepdims=0)
    # ONNX Runtime cannot scan an empty sequence, so the first row is always among them.
    indices = graph.add("Concat", [[0]], graph.add("Transpose", graph.add("NonZero", counts)), axis=0)
    noise = 1e-6 if is_single(columns) or graph.dtype == "float32" else 1e-14
    found, ties = graph.scan(graph.add("Gather", marked, indices), lambda row: _impute_row(graph, step, stored.T, row, noise))
    zeros = graph.add("Expand", graph.real(0), graph.add("Shape", matrix))
    graph.ties.append(graph.add("Where", is_missing, graph.add("ScatterND", zeros, indices, ties), zeros))
    graph.notes.append(TIED_NEIGHBOURS)
    fills = graph.add("ScatterND", zeros, indices, graph.rounded(found) if is_single(columns) else found)
    is_valid = step._valid_mask
    filled = graph.add("Where", graph.add("Or", is_missing, ~is_valid), graph.add("Mul", fills, graph.real(is_valid)), matrix)
    dtype = "float32" if is_single(columns) else "float64"
    produced = [
        replace(old, tensor=filled, index=new.index, imputed=None, dtype=dtype)
        for old, new in zip(columns, graph.columns(filled, len(columns)), strict=True)
        if is_valid[new.index] or getattr(step, "keep_empty_features", False)
    ]
    flags = graph.columns(graph.cast(is_missing), len(columns), dtype=dtype)
    return produced + [flags[index] for index in (step.indicator_.features_ if step.add_indicator else [])]


def _impute_row(graph: Graph, step: Any, stored: Any, row: str, noise: float) -> list[str]:
    """Returns the neighbours' mean for each column of one row, and 1 where a tie chose them. `stored` is [columns, rows]."""
    far, zero, present = graph.real(_FAR[graph.dtype]), graph.real(0), ~numpy.isnan(stored)
    # Two more rows that are never neighbours leave one to compare the last neighbour with.
    values, presence = (graph.constant(numpy.pad(part, [(0, 0), (0, 2)])) for part in (graph.real(stored), present))
    row = graph.add("Transpose", row)
    is_known = graph.add("Not", graph.add("IsNaN", row))
    shared = graph.add("And", is_known, presence)
    squares = graph.add("ReduceSumSquare", graph.add("Where", shared, graph.add("Sub", values, row), zero), [0])
    count = graph.add("ReduceSum", graph.cast(shared), [0])
    is_donor = graph.add("And", presence, graph.add("Greater", count, zero))
    neighbours = min(step.n_neighbors, stored.shape[1] + 1)
    nearest, indices = graph.smallest(graph.add("Where", is_donor, graph.add("Div", squares, count), far), neighbours + 1)
    is_near = graph.add("And", graph.add("Less", nearest, far), numpy.arange(neighbours + 1) < neighbours)
    weights = graph.real(1)
    if step.weights == "distance":
        weights = graph.add("Reciprocal", graph.add("Sqrt", graph.add("Max", nearest, graph.real(1 / far))))
    weights = graph.add("Where", is_near, weights, zero)
    donors = graph.add("Where", is_near, graph.add("GatherElements", values, indices, axis=1), zero)
    total = graph.add("ReduceSum", weights, [1])
    mean = graph.add("Div", graph.add("ReduceSum", graph.add("Mul", donors, weights), [1]), total)
    column_means = numpy.nansum(stored, axis=1, keepdims=True) / present.sum(axis=1, keepdims=True).clip(1)
    mean = graph.add("Where", graph.add("Greater", total, zero), mean, graph.real(column_means))
    # scikit-learn expands the squares, so its rounding errors grow with the values.
    size = graph.add("ReduceSumSquare", graph.add("Where", is_known, row, zero))
    error = graph.add("Mul", graph.add("Add", size, graph.real(numpy.nansum(stored**2, axis=0).max())), graph.real(noise))
    last, following = (graph.add("Gather", nearest, [at], axis=1) for at in (neighbours - 1, neighbours))
    margin = graph.add("Where", graph.add("Less", last, far), graph.add("Sub", following, last), far)
    if step.weights == "distance":
        margin = graph.add("Min", margin, graph.add("Div", graph.add("Gather", nearest, [0], axis=1), graph.real(1e3)))
    return [graph.add("Reshape", tensor, [-1]) for tensor in (mean, graph.cast(graph.add("LessOrEqual", margin, error)))]
