"""A DataFrame gives the same result or error through Parquet as through CSV, and a user's Parquet file the score of its model."""

import subprocess
import unittest
import warnings
from contextlib import redirect_stderr
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

import joblib
import numpy as np
import pandas as pd
import pyarrow
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder

import fieldmark
from fieldmark import exporting
from fieldmark.program import program, report

ROWS = 300
RANDOM = np.random.default_rng(0)
FRAME = pd.DataFrame(
    {"a": RANDOM.normal(size=ROWS), "code": RANDOM.choice([1.0, 2.0, 2.5], ROWS), "flag": RANDOM.random(ROWS) < 0.5}
)
FRAME["label"] = (FRAME["a"] + 3 * (FRAME["code"] == 1) - 3 * FRAME["flag"] > 0).astype(int)
TENTHS = RANDOM.integers(1, 6, ROWS) / 10
MARKED = RANDOM.choice(["x", "y", "?", "N/A", ""], ROWS)
CASES: dict[str, tuple[Any, dict[str, Any]]] = {
    "plain": (FRAME, {}),
    "float32": (FRAME.assign(c=TENTHS.astype("float32")), {"attributes": "c", "slices": {"s": "c <= 0.3"}}),
    "whole floats": (FRAME.assign(c=TENTHS * 5), {"attributes": "c", "slices": {"s": "c == '1.0'"}}),
    "categories": (FRAME.assign(c=pd.Categorical(MARKED)), {"slices": {"s": "c == 'x'"}}),
    "exponents": (FRAME.assign(c=[1e-5, 1.5, 1e16] * 100), {"site": "c"}),
    "thousands": (FRAME.assign(c=["1,234", "2,345", "17"] * 100), {}),
    "rounded person": (FRAME.assign(customer_id=[1582218195625938944.0, 1482218195625938944.0, np.nan] * 100), {}),
    "markers": (FRAME.assign(group=MARKED, c=MARKED), {"slices": {"s": "c != 'x'"}}),
    "north america": (FRAME.assign(region=["NA", "EU", "?"] * 100), {"site": "region"}),
    "unlabelled": (FRAME.assign(label=FRAME["label"].astype(str).mask(FRAME.index % 7 == 0, "?")), {}),
    "float labels": (FRAME.assign(label=FRAME["label"].mask(FRAME.index % 7 == 0)), {}),
    "nullable": (FRAME.convert_dtypes().assign(c=pd.array([None, 1, 2] * 100, dtype="Int64")), {}),
    "persons": (FRAME.assign(customer_id=[f"c{at // 2}" if at > 50 else "N/A" for at in range(ROWS)]), {}),
    "dates": (
        FRAME.assign(day=pd.Timestamp("2026-01-01") + pd.to_timedelta(FRAME.index, "D")),
        {"slices": {"s": "day > '2026-03-01'"}},
    ),
    "objects": (FRAME.assign(c=[None, 1, True, "x", [1], 2.0] * 50, empty=np.nan), {"slices": {"s": "c == 'True'"}}),
    "other numbers": (
        FRAME.astype({"a": np.longdouble}).assign(c=pd.arrays.SparseArray(TENTHS), d=TENTHS.astype("float16")),
        {},
    ),
    "index": (FRAME.reset_index().rename_axis("id"), {}),
    "corruptions": (FRAME, {"severity_of": {"value-noise": 3}}),
    "repeated id": (FRAME.assign(id=[f"row {at % 299}" for at in range(ROWS)]), {"id": "id"}),
    "infinite": (FRAME.assign(a=FRAME["a"].mask(FRAME.index == 5, np.inf)), {}),
    "repeated name": (pd.concat([FRAME, FRAME[["a"]]], axis=1), {}),
}
REFUSED = {"rounded person", "repeated id", "infinite", "repeated name"}


class TypedFrames(unittest.TestCase):
    folder: Path
    accuracy: float

    @classmethod
    def setUpClass(cls) -> None:
        scratch = TemporaryDirectory()
        cls.addClassCleanup(scratch.cleanup)
        cls.folder = Path(scratch.name)
        strings = FRAME.drop(columns="label").astype({"code": str, "flag": str})
        encoder = make_column_transformer((OneHotEncoder(handle_unknown="ignore"), ["code", "flag"]), remainder="passthrough")
        model = make_pipeline(encoder, LogisticRegression()).fit(strings, FRAME["label"])
        cls.accuracy = model.score(strings, FRAME["label"])
        joblib.dump(model, cls.folder / "model.joblib")
        subprocess.run([program(), "import", "--from", "model.joblib", "model", "--license", "mit"], cwd=cls.folder, check=True)

    def outcome(self, frame: Any, options: dict[str, Any]) -> object:
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            try:
                found = fieldmark.evaluate(frame, self.folder / "model", predictions=True, **options)
            except fieldmark.FieldmarkError as error:
                return str(error)
        saved = found.predictions.drop(columns=["latency", "person"], errors="ignore")
        return repr(list(found)), saved.to_csv(), [str(warning.message) for warning in warned]

    def test_the_format_changes_no_result(self) -> None:
        for name, (frame, options) in CASES.items():
            with self.subTest(name):
                self.assertTrue(exporting.table(frame, self.folder, is_temporary=True).endswith(".parquet"))
                found = self.outcome(frame, options)
                with mock.patch.object(exporting, "_parquet", side_effect=ImportError):
                    self.assertEqual(found, self.outcome(frame, options))
                self.assertEqual(isinstance(found, str), name in REFUSED, found)

    def test_what_parquet_would_spell_differently_or_refuse_is_written_as_csv(self) -> None:
        for column in (pd.Categorical([1, None, 2] * 100), TENTHS.astype(">f8"), [b"\xff"] * ROWS):
            self.assertTrue(exporting.table(FRAME.assign(c=column), self.folder, is_temporary=True).endswith(".csv"))
        self.assertTrue(exporting.table(FRAME.rename(columns={"a": None}), self.folder, is_temporary=True).endswith(".csv"))

    def test_a_column_of_mixed_types_does_not_make_a_region_missing(self) -> None:
        frame = FRAME.assign(region=["NA", "EU", "AS"] * 100)
        plain, mixed = (
            fieldmark.evaluate(own, self.folder / "model", site="region") for own in (frame, frame.assign(c=[1, "a"] * 150))
        )
        self.assertEqual(plain.sites, mixed.sites)
        self.assertIn("'NA'", repr(mixed.sites))
        alone = fieldmark.evaluate(FRAME.assign(region="NA"), self.folder / "model", slices={"s": "region == 'NA'"})
        self.assertAlmostEqual(alone[0]["slice:s"], self.accuracy)

    def test_one_cell_na_changes_neither_the_file_nor_the_reading_of_other_records(self) -> None:
        frame = FRAME.assign(region=["EU", "AS", "?"] * 100)
        more = pd.concat([frame, frame[:1].assign(region="NA")])
        written = [Path(exporting.table(own, self.folder)).read_text() for own in (frame, more)]
        self.assertTrue(written[1].startswith(written[0]))
        for own in (frame, more):
            self.assertNotIn("'?'", repr(fieldmark.evaluate(own, self.folder / "model", site="region").sites))

    def test_one_record_changes_the_spelling_of_no_other(self) -> None:
        days = ["2000-01-01", "2000-01-02 10:00:00", "2000-01-03 00:00:00.5", "2000-01-04 00:00:00.000010", None]
        times = pd.to_datetime(days, format="ISO8601")
        durations = pd.to_timedelta(["-1D", "1D", "1h", "1ms", None])
        numbers = [1, 2, 3, 4, None]

        def tables(rows: int) -> list[Any]:
            columns = {"day": times[:rows], "took": durations[:rows], "tokens": pd.Series(numbers[:rows], dtype=object)}
            columns["utc"] = times[:rows].tz_localize("UTC")
            frame, arrow = pd.DataFrame(columns), pyarrow.table({"group": numbers[:rows], "a": [0.5] * rows})
            indexed = [frame.set_index("tokens"), frame.set_index(["took", "tokens"], append=True)]
            return [frame, frame.astype({"day": "category"}), *indexed, arrow, pyarrow.Table.from_pandas(indexed[0])]

        whole = [Path(exporting.table(own, self.folder)).read_text().splitlines() for own in tables(5)]
        self.assertEqual(whole[0][1], "2000-01-01,-1 days,1,2000-01-01 00:00:00+00:00")
        self.assertEqual(whole[0][3], "2000-01-03 00:00:00.500,0 days 01:00:00,3,2000-01-03 00:00:00.500+00:00")
        for rows in range(1, 5):
            for own, lines in zip(tables(rows), whole, strict=True):
                self.assertEqual(Path(exporting.table(own, self.folder)).read_text().splitlines(), lines[: rows + 1])

    def test_only_a_change_to_a_real_file_is_reported(self) -> None:
        moved = "dataset 'a' was read from /tmp/fieldmark-frames_1/data.csv and is now read from "
        with redirect_stderr(StringIO()) as printed:
            for path in ("/tmp/fieldmark-frames_2/data.csv", "/home/a.csv"):
                report("warning", moved + path)
        self.assertEqual([line.rsplit(" ", 1)[1] for line in printed.getvalue().splitlines()], ["/home/a.csv"])

    def test_unknown_categories_and_a_repeated_name_are_named(self) -> None:
        with redirect_stderr(StringIO()) as printed:
            fieldmark.evaluate(FRAME.assign(code=FRAME["code"].replace(2.5, 7.5)), self.folder / "model")
        self.assertIn("does not know the category in column 'code'", printed.getvalue())
        self.assertIn("header: duplicate column 'a'", str(self.outcome(*CASES["repeated name"])))

    def test_typed_numbers_and_flags_find_their_categories(self) -> None:
        FRAME.to_parquet(self.folder / "own.parquet")
        for data in (FRAME, self.folder / "own.parquet"):
            self.assertAlmostEqual(fieldmark.evaluate(data, self.folder / "model")[0]["score"], self.accuracy)


if __name__ == "__main__":
    unittest.main()
