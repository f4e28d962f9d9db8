"""Challenges rehearsed here and on an executor, from the same files."""

import os
import unittest
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas

import fieldmark

WARDS = """
name = "wards"
clean_slice = "clean"
models = ["one", "two"]
committee = ["north", "south"]
epsilon = 2.0
delta = 1e-6
records_max = 200
window_seconds = 60
min_batch = 2
[[slice]]
name = "clean"
"""


class Simulating(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        folder = cls.enterClassContext(TemporaryDirectory())
        cls.addClassCleanup(os.chdir, os.getcwd())
        os.chdir(folder)
        Path("wards.toml").write_text(WARDS)
        cls.sites = pandas.DataFrame({"site": ["A", "B", "C"], "records": [80, 120, 200]})

    def test_seeds_divided_among_processes_give_the_same_files(self) -> None:
        here = fieldmark.simulate("wards.toml", sites=self.sites, seeds=range(1, 51), windows=2, out="here")
        with ProcessPoolExecutor(2, get_context("spawn")) as executor:
            there = fieldmark.simulate(
                "wards.toml", sites=self.sites, seeds=range(1, 51), windows=2, out="there", executor=executor
            )
        self.assertEqual(here, there)
        self.assertEqual((here["seeds"], here["sites"], here["windows"]), (50, 3, 2))
        self.assertIn("study.json", [file.name for file in here.files])
        for one, other in zip(here.files, there.files, strict=True):
            self.assertEqual((one.name, one.read_bytes()), (other.name, other.read_bytes()))

    def test_a_study_is_a_verdict_above_a_table(self) -> None:
        study = fieldmark.simulate("wards.toml", sites=[80, 120, 200], seeds=20)
        self.assertEqual([row["board"] for row in study.table], ["planned", "window", "together"])
        self.assertTrue(repr(study).startswith(study["verdict"]))

    def test_a_mistake_is_told_alike_wherever_it_is_found(self) -> None:
        Path("wrong.toml").write_text(WARDS.replace("epsilon = 2.0", 'epsilon = "much"'))
        with ProcessPoolExecutor(2, get_context("spawn")) as executor:
            for place in (None, executor):
                with self.assertRaisesRegex(fieldmark.FieldmarkError, "epsilon") as refused:
                    fieldmark.simulate("wrong.toml", sites=[80, 120], seeds=2, executor=place)
                self.assertNotRegex(str(refused.exception), "--|/tmp")
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "a non-empty range with step 1"):
            fieldmark.simulate("wards.toml", sites=[80, 120], seeds=range(0, 10, 2))


if __name__ == "__main__":
    unittest.main()
