"""Predictions are recorded under the caller's ids, get their labels later, and become a dataset."""

import json
import subprocess
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy
import pandas
from people import data_folder, people, pipeline
from sklearn.linear_model import LogisticRegression

import fieldmark
from fieldmark.program import program
from fieldmark.recording import identify


class Identifying(unittest.TestCase):
    def test_ids_and_slices_are_columns_sequences_or_single_values(self) -> None:
        frame = pandas.DataFrame({"ticket": [7.0, 8.0], "site": ["north", None], "x": [1, 2]})
        data, caller = identify(frame, "Ticket", "Site")
        assert caller is not None
        self.assertEqual((list(data.columns), caller.pairs), (["site", "x"], [("7", "north"), ("8", None)]))
        _, caller = identify(frame, ["batch-1"], ["south"])
        assert caller is not None
        self.assertEqual(caller.added_to([{}, {}]), [{"id": "batch-1", "row": 0}, {"id": "batch-1", "row": 1}])
        _, caller = identify(frame, None, ["south"])
        assert caller is not None
        self.assertEqual(len({id for id, _ in caller.pairs}), 2)
        self.assertIsNone(identify(frame, None, None)[1])
        for id, slice in (("tiket", None), ("ticket", "sight")):
            with self.subTest(id=id), self.assertRaisesRegex(fieldmark.FieldmarkError, "available: ticket, site"):
                identify(frame, id, slice)

    def test_persons_are_passed_on_and_are_not_features(self) -> None:
        frame = pandas.DataFrame({"customer": [7.0, None], "x": [1, 2]})
        data, caller = identify(frame, None, None, "Customer")
        assert caller is not None
        self.assertEqual((list(data.columns), caller.persons), (["x"], ("7", None)))
        _, caller = identify(["one", "two"], "batch", None, "ada")
        assert caller is not None
        self.assertEqual(caller.options(Path()), ["--id=batch", "--person=ada"])
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "1 ids but 2 persons"):
            identify(["one", "two"], "batch", None, ["ada", "bob"])

    def test_ids_that_would_lose_rows_are_refused(self) -> None:
        for id, slice in ((["a", "a"], None), (["a", None], None), (["a", "b"], ["north"]), ("a", ["north", "south"])):
            with self.subTest(id=id), self.assertRaises(fieldmark.FieldmarkError):
                identify(["one", "two"], id, slice)


class Labelling(unittest.TestCase):
    def test_labelled_predictions_are_a_dataset(self) -> None:
        folder = self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True))
        node, (rows, truth) = fieldmark.Node(data_folder(Path(folder) / "node")), people(120)
        node.publish(pipeline(LogisticRegression()).fit(rows, truth), rows, name="risk")  # type: ignore[attr-defined]
        ids = [f"{at:03}" for at in range(100)]
        single = node.predict(rows[:100], "risk", id=ids, slice=["north", "south"] * 50)
        batch = node.predict(rows[100:], "risk", id=["batch"])
        self.assertEqual(single["id"].tolist(), ids)

        labels = pandas.DataFrame({"id": [*ids, "never-served", "000"], "label": [*truth[:100], "yes", None]})
        for _ in range(2):
            outcome = node.feedback(labels)
            self.assertEqual([outcome[name] for name in ("accepted", "corrected", "empty")], [100, 0, 1])
            self.assertEqual(outcome["unknown_ids"], ["never-served"])
        self.assertEqual(node.feedback(batch.to_pandas().assign(label=truth[100:]), row="row")["accepted"], 20)
        unnamed = pandas.DataFrame({"id": ["000", None], "label": [*truth[:2]]})
        self.assertEqual(list(node.feedback(unnamed)["rejected_ids"]), ["row 1"])
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "`fieldmark serve --feedback`"):
            node.feedback(pandas.DataFrame({"id": ["never-served"], "label": ["yes"]}))
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "scale"):
            node.feedback(pandas.DataFrame({"id": ids[:2], "stars": [1, 4]}), rating="stars")

        scores = node.evaluate("feedback:risk", "risk")[0]
        correct = [row["label"] for row in (*single, *batch)] == truth
        self.assertAlmostEqual(scores["overall"], correct.mean(), places=4)
        self.assertAlmostEqual(scores["slice:north"], correct[:100:2].mean(), places=4)


class Logging(unittest.TestCase):
    def test_a_rival_is_evaluated_on_logged_inputs(self) -> None:
        folder = self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True))
        node, (rows, truth) = fieldmark.Node(data_folder(Path(folder) / "node")), people(120)
        model = pipeline(LogisticRegression()).fit(rows, truth)  # type: ignore[attr-defined]
        node.publish(model, rows, name="risk")
        times = pandas.date_range("2025-03-01", periods=120, freq="h", tz="Europe/Berlin")
        log = rows.assign(id=range(120), time=times, scores=list(model.predict_proba(rows)), label=truth)
        for name in ("risk", "not-a-release"):
            for counted in ("stored", "repeated"):
                outcome = node.log(log, name, probabilities="scores", classes=model.classes_, label="label", inputs=True)
                self.assertEqual((outcome[counted], outcome["labels"]["accepted"]), (120, 120))
            self.assertAlmostEqual(node.evaluate(f"feedback:{name}", "risk")[0]["overall"], model.score(rows, truth), places=4)
        broken = pandas.DataFrame(
            {"model": "risk", "id": ["a", "b"], "time": ["2025-03-01", "03/04/2025"], "prediction": "yes"}
        )
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "row 1: .* ambiguous"):
            node.log(broken)


class Reusing(unittest.TestCase):
    """Traffic of 120 requests, of which 100 have a label."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        self.home = data_folder(self.folder / "node")
        self.node, (self.rows, self.truth) = fieldmark.Node(self.home), people(120)
        self.model = pipeline(LogisticRegression()).fit(self.rows, self.truth)  # type: ignore[attr-defined]
        self.node.publish(self.model, self.rows, name="risk")
        self.ids = [f"r{at:03}" for at in range(120)]
        self.node.predict(self.rows, "risk", id=self.ids)
        self.node.feedback(pandas.DataFrame({"id": self.ids[:100], "label": self.truth[:100]}))
        self.accuracy = self.model.score(self.rows[:100], self.truth[:100])

    def command(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run([program(), "--home", self.home, *words, "--json"], capture_output=True, text=True, check=False)

    def test_an_export_is_read_by_pandas_and_evaluate_and_gets_no_second_budget(self) -> None:
        for name in ("all.csv", "all.parquet"):
            path = self.folder / name
            done = self.command("feedback", "export", "risk", "--out", path)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual([json.loads(done.stdout)[count] for count in ("rows", "labelled")], [120, 100])
            self.assertNotEqual(self.command("feedback", "export", "risk", "--out", path).returncode, 0)
            refused = self.command("data", "add", path, "--name", "copy")
            self.assertIn("second privacy budget", refused.stdout + refused.stderr)
        frame = pandas.read_csv(self.folder / "all.csv").set_index("record_id").loc[self.ids]
        self.assertEqual(frame.label[:100].tolist(), self.truth[:100].tolist())
        self.assertEqual(frame.group.fillna("").tolist(), self.rows.group.fillna("").tolist())
        self.assertEqual(frame["attr.prediction"].tolist(), self.model.predict(self.rows).tolist())
        numpy.testing.assert_allclose(frame.x, self.rows.x, rtol=1e-6)
        numpy.testing.assert_allclose(frame["attr.probability_yes"], self.model.predict_proba(self.rows)[:, 1], atol=1e-4)
        self.assertTrue(pandas.to_datetime(frame["attr.time"]).notna().all())
        for name in ("labelled.csv", "labelled.parquet"):
            self.command("feedback", "export", "risk", "--labelled", "--out", self.folder / name).check_returncode()
            self.assertAlmostEqual(self.node.evaluate(self.folder / name, "risk")[0]["overall"], self.accuracy, places=4)

    def test_traffic_is_the_dataset_of_search_and_explain(self) -> None:
        self.node.publish(pipeline(LogisticRegression(C=0.01)).fit(self.rows, self.truth), self.rows, name="rival")  # type: ignore[attr-defined]
        done = self.command("search", "--dataset", "feedback:risk", "--yes")
        self.assertEqual(done.returncode, 0, done.stderr)
        scores = [model["overall"] for model in json.loads(done.stdout)["evaluation"]["models"]]
        self.assertEqual([score["records"] for score in scores], [100, 100])
        self.assertAlmostEqual(max(score["value"] for score in scores), self.accuracy, places=4)
        done = self.command("explain", "rival", "--dataset", "feedback:risk", "--record", "r007")
        self.assertIn("r007", done.stdout, done.stderr)


if __name__ == "__main__":
    unittest.main()
