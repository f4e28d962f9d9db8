"""Predictions are recorded under the caller's ids, get their labels later, and become a dataset."""

import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas
from people import data_folder, people, pipeline
from sklearn.linear_model import LogisticRegression

import fieldmark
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


if __name__ == "__main__":
    unittest.main()
