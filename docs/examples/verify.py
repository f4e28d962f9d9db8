"""Checks the signatures of a Fieldmark proof and recomputes its field and slice scores, following docs/reference/protocol.md.

    pip install blake3 pynacl
    python verify.py board.proof

It prints JSON, or exits with 1. It refuses a proof with a fork or with a record signed beyond a revocation, and computes no
confidence intervals, findings or label check, which can hide a score: `fieldmark verify` handles these. With results for each
site, it prints each site's scores but not their random-effects mean, whose weights follow from those intervals. Compare the
printed keys with those that you trust.
"""

import json
import sys
from dataclasses import dataclass
from math import copysign, floor, inf, isnan, isqrt, log, nan, sqrt
from pathlib import Path
from typing import Any

from blake3 import blake3
from nacl.exceptions import CryptoError
from nacl.signing import VerifyKey

MAGIC = b"fieldmark-proof 1\n"
BYTES_MAX, ENTRIES_MAX = 256 << 20, 200_000
MODULUS = 2**128 - 28 * 2**64 + 1
CERTIFICATE, REVOCATION, RELEASE, TASK, CHALLENGE, TRANSCRIPT, COMMITMENT, SHARE, RESTRICTED = 2, 3, 4, 6, 7, 9, 10, 11, 19


class Invalid(Exception):
    """The proof is invalid, or uses something that this program does not implement."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Invalid(message)


class Reader:
    """Consumes bytes."""

    def __init__(self, data: bytes) -> None:
        self.rest = memoryview(data)

    def take(self, count: int) -> bytes:
        require(count <= len(self.rest), "truncated")
        taken, self.rest = self.rest[:count], self.rest[count:]
        return bytes(taken)

    def varint(self) -> int:
        value = 0
        for shift in range(0, 70, 7):
            byte = self.take(1)[0]
            value |= (byte & 127) << shift
            if byte < 128:
                return value
        raise Invalid("varint too long")


class Message:
    """A Protocol Buffers message, by field number."""

    def __init__(self, data: bytes) -> None:
        self.fields: dict[int, list[Any]] = {}
        reader = Reader(data)
        while reader.rest:
            number, wire_type = divmod(reader.varint(), 8)
            require(wire_type in (0, 2), f"unsupported wire type {wire_type}")
            value = reader.varint()
            self.fields.setdefault(number, []).append(reader.take(value) if wire_type == 2 else value)

    def repeated(self, number: int) -> list[bytes]:
        values = self.fields.get(number, [])
        require(all(isinstance(value, bytes) for value in values), f"field {number} is not bytes")
        return values

    def data(self, number: int) -> bytes:
        value, *others = self.repeated(number) or [b""]
        require(not others, f"field {number} is repeated")
        return value

    def integer(self, number: int, bits: int = 32) -> int:
        value, *others = self.fields.get(number, [0])
        require(not others and isinstance(value, int) and value < 2**bits, f"field {number} is not one {bits}-bit integer")
        return int(value)


@dataclass
class Record:
    """A signed header, and its payload if the proof has it."""

    id: bytes
    author: bytes
    log: bytes
    seq: int
    prev: bytes
    kind: int
    payload: bytes | None

    def body(self) -> Message:
        require(self.payload is not None, f"the payload of record {self.id.hex()} is withheld")
        return Message(self.payload or b"")


def check_signature(key: bytes, domain: bytes, message: bytes, signature: bytes) -> None:
    try:
        VerifyKey(key).verify(b"fieldmark/v1/" + domain + b"\0" + message, signature)
    except CryptoError:
        raise Invalid("invalid signature") from None


def read_entry(reader: Reader) -> Record:
    tag = reader.take(1)[0]
    require(tag in (1, 2), "a log forked; use `fieldmark verify`" if tag == 3 else f"unknown type {tag}")
    raw, signature, *rest = (reader.take(int.from_bytes(reader.take(2), "big")) for _ in range(3 if tag == 1 else 2))
    header, payload = Message(raw), rest[0] if rest else None
    check_signature(header.data(2), b"record", raw, signature)
    require(payload is None or blake3(payload).digest() == header.data(6), "the payload does not match its hash")
    seq, kind = header.integer(3, 64), header.integer(5)
    return Record(blake3(raw).digest(), header.data(1), header.data(2), seq, header.data(4), kind, payload)


class Proof:
    """The records of a proof whose signatures are valid."""

    def __init__(self, data: bytes) -> None:
        require(data.startswith(MAGIC) and len(data) <= BYTES_MAX, "not a Fieldmark proof of version 1, or too large")
        require(blake3(data[:-32]).digest() == data[-32:], "the checksum does not match")
        reader = Reader(data[len(MAGIC) : -32])
        self.challenge = reader.take(32)
        self.records: list[Record] = []
        while reader.rest:
            try:
                require(len(self.records) < ENTRIES_MAX, "too many entries")
                self.records.append(read_entry(reader))
            except Invalid as error:
                raise Invalid(f"entry {len(self.records) + 1}: {error}") from None
        places = {(record.log, record.seq) for record in self.records}
        require(len(places) == len(self.records), "two entries have the same position in a log; use `fieldmark verify`")

    def signed(self, kind: int, author: bytes, log: bytes) -> list[Record]:
        return [record for record in self.records if (record.kind, record.author, record.log) == (kind, author, log)]

    def counted(self, record: Record) -> Record:
        """Returns the record if its key was certified by its author, and not revoked at that position."""
        author, key = record.author, record.log
        if key != author:
            certificates, revocations = (
                [body for body in map(Record.body, self.signed(kind, author, author)) if body.data(1) == key]
                for kind in (CERTIFICATE, REVOCATION)
            )
            require(certificates, f"key {key.hex()} has no certificate")
            for body in certificates:
                agreed = author + key + body.data(2) + body.integer(3).to_bytes(4, "big")
                check_signature(key, b"possession", agreed, body.data(4))
            is_valid = all(record.seq < body.integer(3, 64) for body in revocations)
            require(is_valid, f"key {key.hex()} was revoked; use `fieldmark verify`")
        return record

    def get(self, record_id: bytes, *kinds: int) -> Record:
        found = [record for record in self.records if record.id == record_id and record.kind in kinds]
        require(found, f"record {record_id.hex()} is missing")
        return self.counted(found[0])

    def check_chain(self, log: bytes) -> int:
        """Checks that the operator's log has no gap and withholds no challenge, and returns its length."""
        chain, previous = sorted((record for record in self.records if record.log == log), key=lambda r: r.seq), b""
        for seq, record in enumerate(chain):
            require((record.seq, record.prev) == (seq, previous), f"record {seq} of the operator's log is missing")
            is_withheld = record.payload is None and record.kind in (REVOCATION, TASK, CHALLENGE)
            require(not is_withheld, f"the payload of record {seq} of the operator's log is withheld")
            previous = record.id
        return len(chain)

    def result(self, seat: Message, task: bytes, window: int) -> tuple[bytes, bytes]:
        """Returns an aggregator's transcript, and the share that opens its commitment."""

        def only(kind: int) -> Record:
            records = self.signed(kind, seat.data(1), seat.data(2))
            found = [r for r in records if (r.body().data(1), r.body().integer(2, 64)) == (task, window)]
            require(len(found) == 1, f"expected exactly one record of kind {kind} by aggregator {seat.data(1).hex()}")
            return self.counted(found[0])

        transcript, commitment, share = only(TRANSCRIPT).payload or b"", only(COMMITMENT).body(), only(SHARE).body()
        require(commitment.data(3) == blake3(transcript).digest(), "a commitment refers to another transcript")
        require(len(share.data(4)) == 32, "a nonce does not have 32 bytes")
        opened = blake3(task + window.to_bytes(8, "big") + share.data(3), key=share.data(4)).digest()
        require(opened == commitment.data(4), "a share does not open its commitment")
        return transcript, share.data(3)


def varints(data: bytes) -> list[int]:
    reader, values = Reader(data), []
    while reader.rest:
        values.append(reader.varint())
    return values


def divide(numerator: float, denominator: float, least: float) -> float:
    """A denominator that is lost in noise counts as zero, which hides the score."""
    return numerator / (denominator if denominator > least else 0)


def of_counts(metric: str, classes: list[list[float]], least: float) -> float:
    """Returns a metric of the counts TN, FP, FN and TP of each class."""
    if metric in ("f1-micro", "mcc"):
        least *= sqrt(len(classes))
    if metric == "f1-micro":
        classes = [[sum(column) for column in zip(*classes, strict=True)]]
    if metric == "mcc":
        n = sum(fn + tp for _, _, fn, tp in classes)
        covariance = sum(tp - (tp + fn) * (tp + fp) / n for _, fp, fn, tp in classes)
        a, b = (divide(covariance, sum((c[3] + c[k]) * (1 - (c[3] + c[k]) / n) for c in classes), least) for k in (1, 2))
        return copysign(sqrt(a * b), covariance)
    total = 0.0
    for tn, fp, fn, tp in classes:
        rates = {
            "precision": (tp, fp),
            "recall": (tp, fn),
            "balanced-accuracy": (tp, fn),
            "specificity": (tn, fp),
            "npv": (tn, fn),
        }
        hits, misses = rates.get(metric, (tp, (fp + fn) / 2))
        total += divide(hits, hits + misses, least)
    return total / len(classes)


def of_histogram(metric: str, counts: list[float], least: float, rows_min: float | None) -> float:
    """Returns the midpoint of the areas that the order within the bins allows. Only a paired task has `rows_min`."""

    def precision(fp: float, tp: float) -> float:
        return max(tp, 0) / (max(tp, 0) + fp) if fp > 0 else 1

    negatives, positives, least = counts[: len(counts) // 2], counts[len(counts) // 2 :], least * sqrt(len(counts) / 4)
    area = fp = tp = 0.0
    for n, p in zip(reversed(negatives), reversed(positives), strict=True):
        height = 1 - divide(fp + n / 2, sum(negatives), least)
        if metric == "average-precision" and rows_min is not None:
            height = min(max((tp + p / 2) / max(fp + tp + (n + p) / 2, rows_min), 0), 1)
        elif metric == "average-precision":
            worst = sum(weight * precision(fp + n, tp + part * p) for weight, part in ((1 / 8, 0), (1 / 2, 1 / 4), (3 / 8, 1)))
            height = (worst + precision(fp, tp + p)) / 2
        area, fp, tp = area + divide(p, sum(positives), least) * height, fp + n, tp + p
    return area


class Ranking:
    """The sums of a ranking metric for one model and slice."""

    def __init__(self, statistics: Message) -> None:
        ranking, classes = Message(statistics.data(20)), len(statistics.repeated(8))
        self.metric = metric = ranking.data(1).decode()
        self.has_constant_base = ranking.integer(5)
        low, high = (end >> 1 ^ -(end & 1) for end in (Message(statistics.data(12)).integer(number, 64) for number in (1, 2)))
        self.width = width = (high - low) / 1e6
        self.bounds = {"accuracy": 1, "log-loss": 23 * log(2), "brier": 2, "mae": width, "rmse": width**2, "r2": width**2}
        self.pairing = Message(ranking.data(6)) if ranking.repeated(6) else None
        if self.pairing and (most := self.pairing.integer(2, 64) / 1e6):
            self.bounds = {name: min(bound, most**2 if name == "rmse" else most) for name, bound in self.bounds.items()}
        ranges = {
            "mcc": (-1, 1),
            "log-loss": (0, 23 * log(2)),
            "brier": (0, 2),
            "mae": (0, inf),
            "rmse": (0, inf),
            "r2": (-inf, 1),
            "wer": (0, inf),
            "cer": (0, inf),
        }
        self.range = ranges.get(metric, (0, 1))
        if ranking.repeated(4):
            is_mean = metric.split("-")[0] in ("ndcg", "mrr", "recall")
            is_known = is_mean or metric.split("-")[-1] in ("wer", "cer", "f1", "precision", "recall")
            require(is_known, f"cannot compute the metric {metric!r}; use `fieldmark verify`")
            shape = ("terms", 7, 1, 4096) if is_mean else ("terms", 14, 2, 4096)
        elif metric in ("auroc", "average-precision"):
            require(ranking.repeated(3), "no bin edges")
            edges = len(varints(Message(ranking.repeated(3)[0]).data(1)))
            shape = ("histogram", 2 * edges, 1, 4) if self.pairing else ("histogram", 2 * edges + 2, 1, 1)
        elif metric in self.bounds:
            shape = ("means", 14, 2, 4096) if metric == "r2" else ("means", 7, 1, 4096)
        elif metric == "ece":
            shape = "calibration", 21, 1, 4096
        else:
            is_of_one = metric in ("precision", "recall", "specificity", "npv", "f1")
            is_known = is_of_one or metric in ("balanced-accuracy", "f1-macro", "f1-micro", "mcc")
            require(is_known and classes >= 2, f"cannot compute the metric {metric!r}; use `fieldmark verify`")
            labels = 1 if is_of_one and statistics.data(9) else classes * ranking.integer(2)
            shape = ("binary", 4, 1, 1) if classes == 2 else ("classes", 3 * classes, 2, 1)
            shape = ("labels", 4 * labels, labels, 1) if labels else shape
        self.shape, self.cells, self.tables, self.steps = shape

    def strata(self) -> list[tuple[int, list[float]]]:
        """Returns the first cell of each stratum, and the scores of its cells."""
        if self.shape == "histogram":
            scores, bins = self.pairing.data(1) if self.pairing else b"", self.cells // 2
            require(len(scores) == self.cells, "the cell scores do not match the knots")
            return [(at, [score / 255 for score in scores[at : at + bins]]) for at in (0, bins)]
        if self.shape in ("means", "terms"):
            knots = [0.0, *(4.0**power for power in range(-5, 1))]
            return [(at, knots) for at in range(0, 7 if self.metric == "r2" else self.cells, 7)]
        return [(at, [0.0, 1.0]) for at in range(0, self.cells, 3 if self.shape == "classes" else 2)]

    def corrected(self, tables: list[list[float]], contrasts: list[float], model: int) -> list[float]:
        """Returns a model's table with the mean total of all models in each stratum, and with the released contrast."""
        table, models = list(tables[model]), len(tables)
        for index, (start, scores) in enumerate(self.strata()):
            centred = [score - sum(scores) / len(scores) for score in scores]
            cells, norm = [one[start : start + len(scores)] for one in tables], sum(score * score for score in centred)
            released = contrasts[index * models :][:models]
            errors = [
                contrast - sum(score * cell for score, cell in zip(centred, own, strict=True))
                for contrast, own in zip(released, cells, strict=True)
            ]
            shift = (sum(map(sum, cells)) / models - sum(cells[model])) / len(scores)
            tilt = (errors[model] - sum(errors) / models) / norm if norm > 1e-9 else 0
            for at, score in enumerate(centred, start):
                table[at] += shift + tilt * score
        return table

    def value(self, sums: list[float], least: float, model: int, rows_min: float | None = None) -> float:
        """Returns the metric, or raises ZeroDivisionError if it divides by a count below `least`."""
        n = sum(sums) - sum(sums[2::3]) if self.shape == "classes" else sum(sums[: self.cells // self.tables])
        each = divide(1, n, least)
        if self.shape == "terms":
            terms = (sums[at : at + 7] for at in range(0, self.cells, 7))
            a, *b = (sum(term[knot] * 4.0 ** (knot - 6) for knot in range(1, 7)) / sum(term) for term in terms)
            return divide(a, b[0] if self.metric in ("wer", "cer") else a + b[0], 0) if b else a
        if self.shape == "histogram":
            area = of_histogram(self.metric, sums, least, rows_min)
            tied = 0.5 if self.metric == "auroc" else each * sum(sums[self.cells // 2 :])
            return tied if self.has_constant_base and model == 0 else area
        if self.shape == "calibration":
            return each * sum(abs(sums[at] - sums[at + 1]) for at in range(0, 20, 2))
        if self.shape == "classes":
            triples = (sums[at : at + 3] for at in range(0, self.cells, 3))
            return of_counts(self.metric, [[n - tp - fn - fp, fp, fn, tp] for tp, fn, fp in triples], least)
        if self.shape != "means":
            tables = [sums[::-1], sums] if self.shape == "binary" else [sums[at : at + 4] for at in range(0, self.cells, 4)]
            return of_counts(self.metric, tables, least)
        mean = each * self.bounds[self.metric] * sum(sums[knot] * 4.0 ** (knot - 6) for knot in range(1, 7))
        if self.metric == "r2":
            n = sum(sums[7:])
            centre = sum(knot * sums[7 + knot] for knot in range(7)) / n
            variance = sum((knot - centre) ** 2 * sums[7 + knot] for knot in range(7)) / n - 1 / 4
            return 1 - divide(mean / (self.width / 5) ** 2, variance, 0.001 + least * max(centre, 6 - centre) ** 2 / n)
        return copysign(sqrt(abs(mean)), mean) if self.metric == "rmse" else mean


def levels(family: Message) -> int:
    """Returns the number of levels in a family of conditions."""
    kind = family.data(1)
    if kind == b"class":
        return len(family.repeated(4))
    names, edges = len(family.repeated(2)), len(varints(family.data(3)))
    if kind == b"classes":
        return names
    if kind == b"values":
        return names + edges + 1
    if kind == b"language-or-unknown":
        return names + 2
    return 1 + (names if kind in (b"language", b"missing", b"topic") else edges)


def condition_cells(family: Message, loss: bytes) -> int:
    """Returns the number of cells in one model's table for a family of conditions."""
    if loss in (b"binary", b"residual") and family.data(1) not in (b"class", b"classes", b"missing"):
        return 3 * levels(family) + (loss == b"residual")
    return 2 * levels(family)


class Layout:
    """The length and weights of a task's vector."""

    def __init__(self, statistics: Message) -> None:
        self.models = m = len(statistics.repeated(1)) + len(statistics.repeated(15))
        self.slices = s = len(statistics.repeated(2))
        paired, calibration, by_slice, self.missing = (bool(statistics.integer(number)) for number in (4, 5, 13, 14))
        require(1 <= m <= 16 and 1 <= s <= 32 and not (self.missing and (paired or calibration)), "invalid statistics")
        kind, collected = statistics.integer(6), set(varints(statistics.data(7)))
        classes, groups, bins = len(statistics.repeated(8)), len(statistics.repeated(10)), statistics.integer(11)
        require(kind <= 6 and collected <= set(range(1, 14)), "unknown score kind or statistic")
        steps = [2 if self.missing else 1, 64, 64, 2 * max(m - 1, 1), 2, 1000, 1000][kind]

        pairs, t = m * (m - 1) // 2, s if by_slice else 1
        cells = {1: classes**2, 2: 3 * bins, 3: 1, 4: 1, 6: 2 * bins, 9: classes or bins, 10: 10, 11: 1}
        sizes = {key: m * t * count for key, count in cells.items()} | {
            5: (3 * m + 2) * t,
            7: 2 * pairs,
            8: 4 * m * groups,
            12: 1,
            13: 1,
        }
        self.length = 1 + m * s + paired * (m * (s > 1 or steps > 1) + pairs) + calibration * m + self.missing * s
        self.version_differences = int(statistics.integer(45) > 0 and s == 1)
        self.length += sum(sizes[key] for key in collected) + self.version_differences

        w = 20 * s * s
        r = max(1, isqrt(isqrt(36 * m * s * isqrt(s * 10**6) * w**4 // 10**5)))
        per_site, checks_labels, families = statistics.integer(33), statistics.integer(35), statistics.repeated(37)
        if any((kind, self.missing, by_slice, collected, classes, groups, bins, per_site, checks_labels, families)):
            of_classes = [levels(one) for one in map(Message, families) if one.data(1) in (b"class", b"classes")]
            while 4 * (r * r + m * s * w * w) <= 2 ** (30 if sum(of_classes) > 250 else 38):
                r, w = 2 * r, 2 * w
        self.records_weight, self.views_weight, self.amplitude = r, w, max(1, w // steps) * steps

        self.ranking, self.ranking_start = Ranking(statistics) if statistics.repeated(20) else None, self.length
        if ranking := self.ranking:
            self.length += m * s * ranking.cells
            counts, has_contrasts = r * r + m * s * w * w, ranking.pairing is not None and m > 1
            # With several rows of a person, the negative and the positive stratum each have their own scale.
            rows = Message(ranking.pairing.data(3)) if ranking.pairing and ranking.pairing.repeated(3) else None
            parts = [(rows.integer(1), rows.integer(3)), (rows.integer(2), 100 - rows.integer(3))] if rows else [(1, 100)] * 2
            budgets = [(most, counts * percent // 100) for most, percent in parts]
            factor, copies = 5 if has_contrasts else 4, m * s * ranking.tables
            weights = [max(1, isqrt(factor * budget // copies) // (most * ranking.steps)) for most, budget in budgets]
            self.cell_weights = [weights[2 * cell >= ranking.cells] * ranking.steps for cell in range(ranking.cells)]
            self.contrasts_start, self.contrast_units = self.length, []
            if has_contrasts:
                strata, is_clipped = len(ranking.strata()), ranking.shape == "histogram" and m > 3
                tables = 1 if ranking.shape == "classes" or ranking.metric == "r2" else ranking.tables
                radius = sqrt(1 - 1 / m if is_clipped else m * m // 4 / m)
                units = [most * radius / (isqrt(10 * budget // (s * tables)) // 2 * 2) for most, budget in budgets]
                self.contrast_units = [units[at // m % 2] for at in range(strata * m)]
                self.length += s * strata * (2 * m + pairs + is_clipped)

        self.has_shares = any(Message(one).repeated(3) for one in Message(statistics.data(30)).repeated(4))
        self.class_counts = slice(self.length, self.length + classes * self.has_shares)
        label_groups = 2 if statistics.data(9) or statistics.repeated(12) else min(classes or 4, 4)
        self.length = self.class_counts.stop + checks_labels * 9 * label_groups
        loss = Message(statistics.data(42)).data(1)
        self.length += m * sum(condition_cells(Message(family), loss) for family in families)
        if statistics.integer(46):
            has_r2 = 5 in collected or self.ranking is not None and self.ranking.metric == "r2"
            self.length += 1 + (m + has_r2 if statistics.repeated(12) else 0)

    def sums(self, shares: list[bytes], groups: int) -> list[list[int]]:
        """Adds the shares of all aggregators, and returns the vector of each replicate group or site."""
        is_packed = self.length > 1900
        count = (self.length + 2) // 3 if is_packed else groups * self.length
        require(all(len(share) == 16 * count for share in shares), "a share has the wrong length")
        elements = [[int.from_bytes(share[at : at + 16], "little") for at in range(0, len(share), 16)] for share in shares]
        require(all(element < MODULUS for share in elements for element in share), "a share is not in the field")
        sums = [sum(column) % MODULUS for column in zip(*elements, strict=True)]
        signed = [value - MODULUS if value > MODULUS // 2 else value for value in sums]
        if is_packed:
            packed, signed = signed, []
            for rest in packed:
                for _ in range(min(3, self.length - len(signed)) - 1):
                    rest, low = divmod(rest + 2**41, 2**42)
                    signed.append(low - 2**41)
                signed.append(rest)
        require(all(abs(value) < 2**80 for value in signed), "the shares do not belong together")
        return [signed[at : at + self.length] for at in range(0, len(signed), self.length)]

    def class_shares(self, total: list[int]) -> list[float | None]:
        """Returns each class's fraction of the labelled records, even where the leaderboard hides it as too noisy."""
        counts = total[self.class_counts]
        labelled = sum(counts)
        return [floor(min(max(count / labelled, 0), 1) * 1e6 + 0.5) / 1e6 if labelled > 0 else None for count in counts]

    def scores(self, total: list[int], sigma: float, model: int) -> tuple[float | None, list[float | None]]:
        """Returns a model's field score and slice scores, with None for a hidden one."""

        def count(at: int, weight: int) -> tuple[float, bool, bool]:
            value, deviation = total[at] / weight, sigma / weight
            is_estimable = value >= max(1, 5 * deviation)
            return value, is_estimable, is_estimable and value - 1.959963984540054 * deviation >= 20

        def score(value: float) -> float | None:
            low, high = self.ranking.range if self.ranking else (0, 1)
            return None if isnan(value) else floor(min(max(value, low), high) * 1e6 + 0.5) / 1e6

        def table(ranking: Ranking, copy: int) -> list[float]:
            cells = total[self.ranking_start + copy * ranking.cells :]
            return [one / weight for one, weight in zip(cells, self.cell_weights, strict=False)]

        def ranked(ranking: Ranking, at: int) -> float:
            tables = [table(ranking, one * self.slices + at) for one in range(self.models)]
            sums, deviation, of_negatives = tables[model], sigma / self.cell_weights[-1], sigma / self.cell_weights[0]
            if units := self.contrast_units:
                released = total[self.contrasts_start + at * len(units) :]
                sums = ranking.corrected(tables, [one * unit for one, unit in zip(released, units, strict=False)], model)
            try:
                if not ranking.pairing:
                    return ranking.value(sums, 6 * deviation, model)
                least, rows_min = 6 * deviation / sqrt(self.models), max(3 * deviation, 3 * of_negatives, 1e-9)
                half = len(sums) // 2
                summed = half if ranking.shape == "histogram" else 1
                further = 6 * max(of_negatives - deviation, 0) / sqrt(self.models * summed)
                ranking.value([one - further for one in sums[:half]] + sums[half:], least, model, rows_min)
                return ranking.value(sums, least, model, rows_min)
            except ZeroDivisionError:
                return nan

        records, values, slices, is_shown = count(0, self.records_weight), [], [], True
        for at in range(self.slices):
            views_at = 1 + self.models * self.slices + self.version_differences + at
            views, is_estimable, is_enough = count(views_at, self.views_weight) if self.missing else records
            copy = model * self.slices + at
            if self.ranking:
                values.append(ranked(self.ranking, at))
            else:
                values.append(0.5 + total[1 + copy] / (2 * self.amplitude) / max(views, 1))
                is_shown &= is_estimable
            slices.append(score(values[-1]) if is_enough else None)
        return score(sum(values) / self.slices) if is_shown and records[2] else None, slices


def verify(data: bytes) -> dict[str, Any]:
    """Returns the scores that follow from a proof, in the task's order of models, or raises Invalid."""
    proof = Proof(data)
    challenge = proof.get(proof.challenge, CHALLENGE)
    operator_records = proof.check_chain(challenge.log)
    task_id = challenge.body().data(3)
    task = proof.get(task_id, TASK).body()
    require(1 <= task.integer(2) <= 13, "unknown task version")
    seats, statistics, groups = [Message(seat) for seat in task.repeated(3)], Message(task.data(4)), max(1, task.integer(22))
    require(2 <= len(seats) == len({seat.data(1) for seat in seats}) <= 5, "a committee has 2 to 5 different aggregators")

    results = [proof.result(seat, task_id, task.integer(11, 64)) for seat in seats]
    require(len({transcript for transcript, _ in results}) == 1, "the aggregators' transcripts differ")
    transcript = Message(results[0][0])
    require(transcript.integer(3, 64) >= task.integer(7) * groups, "fewer reports than the minimum batch")
    per_site = bool(statistics.integer(33))
    require(len(transcript.data(6)) == 32 * (groups > 1 or per_site), "the transcript does not match the replicate groups")
    if per_site:
        require(groups == 1 and 1 <= transcript.integer(3, 64) <= 50, "a per-site task needs 1 to 50 reports, no groups")
        groups = transcript.integer(3, 64)

    models = []
    for release in statistics.repeated(1):
        body = proof.get(release, RELEASE, RESTRICTED).body()
        models.append((release, f"{body.data(1).decode()}@{body.data(2).decode()}"))
    for external in statistics.repeated(15):
        models.append((blake3(b"fieldmark/v1/external-model\0" + external).digest(), Message(external).data(1).decode()))
    layout, rows = Layout(statistics), []
    sums = layout.sums([share for _, share in results], groups)
    total = [sum(column) for column in zip(*sums, strict=True)]
    variance = Message(task.data(5)).integer(5, 64) * len(seats)

    def scores(vector: list[int], noises: int, model: int) -> dict[str, Any]:
        field, slices = layout.scores(vector, sqrt(variance * noises), model)
        cells = {key.decode(): {"score": score} for key, score in zip(statistics.repeated(2), slices, strict=True)}
        return {"score": field, "slices": cells}

    for at, (release, name) in enumerate(models):
        found = {"sites": [scores(site, 1, at) for site in sums]} if per_site else scores(total, groups, at)
        rows.append({"release": release.hex(), "name": name, **found})
    shares = [
        {"class": name.decode(), "share": {"value": share}}
        for name, share in zip(statistics.repeated(8), layout.class_shares(total), strict=False)
    ]
    return {
        "challenge": challenge.id.hex(),
        "name": challenge.body().data(1).decode(),
        "operator": challenge.author.hex(),
        "operator_records": operator_records,
        "aggregators": [seat.data(1).hex() for seat in seats],
        "signatures": len(proof.records),
        **({"per_person": True} if statistics.integer(31) else {}),
        "contributors": transcript.integer(3, 64),
        **({"per_site": True, "not_recomputed": "the means within sites; use `fieldmark verify`"} if per_site else {}),
        **({"class_shares": shares} if shares else {}),
        "models": rows,
    }


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python verify.py PROOF")
    try:
        with Path(sys.argv[1]).open("rb") as file:
            print(json.dumps(verify(file.read(BYTES_MAX + 1)), indent=2))
    except (Invalid, OSError, UnicodeDecodeError) as failure:
        sys.exit(f"{sys.argv[1]}: {failure}")
