"""How the functions for networks, series and challenges build their commands, with a mock in place of the binary."""

import tomllib
import unittest
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import numpy

import fieldmark
from fieldmark import exporting

HOSTILE = "--open"


class Stop(Exception):
    pass


class Commands(unittest.TestCase):
    def words(self, function, *arguments, **keywords):
        """The first command that a call runs."""
        with patch("subprocess.Popen", side_effect=Stop) as run, patch("fieldmark.program.program"):
            with patch("fieldmark.lifetime.use"), suppress(Stop):
                function(*arguments, **keywords)
        return run.call_args.args[0][3:]

    def test_no_value_becomes_an_option(self):
        one = "pull show subscribe join leaderboard own_scores results findings site trust request_admission approve_admission deny_admission create_series join_series report_series leave_series plan_challenge create_challenge leave_challenge create_campaign show_campaign improve verify_campaign verdicts show_traffic check_traffic export_traffic remove_dataset init sign_defaults"
        two = "join proof model_index stop_series stop_challenge new_challenge add_dataset"
        for count, names in [(1, one), (2, two)]:
            for name in names.split():
                words = self.words(getattr(fieldmark, name), *[HOSTILE] * count)
                self.assertTrue(any(word.endswith(HOSTILE) for word in words), (name, words))
                self.assertNotIn(HOSTILE, words[: words.index("--")] if "--" in words else words, name)

    def test_zero_and_false_are_values_where_a_class_is_meant(self):
        words = self.words(fieldmark.create_series, "m", positive=False, threshold=0, classes=[False, True], conditions=False)
        expected = ["--no-conditions", "--threshold=0", "--classes=False", "--classes=True", "--positive=False"]
        self.assertEqual(words, ["feedback", "create", *expected, "--", "m"])

    def test_no_endorsers_differs_from_the_default(self):
        self.assertEqual(self.words(fieldmark.sign_defaults, "a,b")[2:], ["--committee=a,b"])
        self.assertEqual(self.words(fieldmark.sign_defaults, "a,b", endorsers=[])[2:], ["--committee=a,b", "--no-endorsers"])

    def test_aggregators_are_trusted_alone_only_on_request(self) -> None:
        self.assertEqual(self.words(fieldmark.trust, ["a", "b"]), ["trust", "add", "--", "a", "b"])
        self.assertEqual(self.words(fieldmark.trust, ["a", "b"], alone=True), ["trust", "add", "--alone", "--", "a", "b"])

    def test_joining_by_url_consents_only_if_told_to(self):
        self.assertEqual(self.words(fieldmark.join, "URL"), ["join", "--", "URL"])
        self.assertEqual(self.words(fieldmark.join, "URL", yes=True), ["join", "--yes", "--", "URL"])

    def test_a_specification_survives_toml(self):
        spec = {"name": 'a"\n\\\x7f😀\nepsilon = 9', "delta": 1e-6, "per_site": True, "slice": [{"name": "x", "a.b": [1, 2]}]}
        with TemporaryDirectory() as folder:
            file = exporting.specification({**spec, "eligible": None, "records_max": numpy.int64(7)}, Path(folder))
            self.assertEqual(tomllib.loads(Path(file).read_text("utf-8")), {**spec, "records_max": 7})

    def test_waiting_for_a_report_ends_with_its_failure(self):
        window = {"series": "s", "window": 0, "state": "skipped", "detail": "no budget"}
        with patch.object(fieldmark.Node, "_ask", side_effect=[{"series": "s"}, {"windows": [window]}]):
            with self.assertRaisesRegex(fieldmark.FieldmarkError, "skipped: no budget"):
                fieldmark.report_series("s", wait=60)


if __name__ == "__main__":
    unittest.main()
