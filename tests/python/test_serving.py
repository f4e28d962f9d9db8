"""A real server that Python starts: its predictions, its recorded traffic, and its end."""

import socket
import subprocess
import sys
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy
import pandas
from people import data_folder, people, pipeline
from sklearn.linear_model import LogisticRegression, Ridge

import fieldmark
from fieldmark.connection import until


def is_listening(url: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(url.rpartition(":")[2]))) == 0


class Serving(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        cls.node = fieldmark.Node(data_folder(cls.folder / "node"))
        cls.rows, cls.truth = people(120)
        cls.model = pipeline(LogisticRegression()).fit(cls.rows, cls.truth)
        cls.node.publish(cls.model, cls.rows, name="risk")

    def test_every_probability_is_that_of_the_estimator(self) -> None:
        regressor = pipeline(Ridge()).fit(self.rows, self.rows.y)
        self.node.publish(regressor, self.rows, name="amount")
        rows = pandas.concat([self.rows] * 10)
        with self.node.serve(["risk", "amount"], token="secret") as server:
            served = server.predict(rows, "risk@1.0.0")
            numpy.testing.assert_allclose(server.predict(rows, "amount")["value"], regressor.predict(rows), atol=1e-4)
            with self.assertRaisesRegex(fieldmark.FieldmarkError, "several models"):
                server.predict(rows)
            with self.assertRaisesRegex(fieldmark.FieldmarkError, "missing columns: 'age'"):
                server.predict(rows.drop(columns="age"), "risk")
        for found in (served, self.node.predict(rows, "risk")):
            self.assertEqual(found.columns, ["label", "probability", "probability:no", "probability:yes"])
            self.assertEqual(found["label"].tolist(), self.model.predict(rows).tolist())
            self.assertEqual(found.to_pandas().index.tolist(), rows.index.tolist())
            numpy.testing.assert_allclose(found[found.columns[2:]], self.model.predict_proba(rows), atol=1e-5)
        self.assertFalse(is_listening(server.url))
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "has stopped"):
            server.predict(rows, "risk")

    def test_served_rows_get_late_labels_and_are_reported_checked_and_exported(self) -> None:
        with self.node.serve("risk", feedback=True) as server:
            named = server.predict(self.rows[:100].assign(ticket=[f"{at:03}" for at in range(100)]), id="ticket")
            unnamed = server.predict(self.rows[100:], slice=["north"])
        served = pandas.concat([named.to_pandas(), unnamed.to_pandas()])
        self.assertEqual(self.node.feedback(served[["id"]].assign(label=self.truth))["accepted"], 120)

        report, accuracy = self.node.show_traffic("risk"), self.model.score(self.rows, self.truth)
        self.assertEqual([report[0][name] for name in ("model", "requests", "labelled")], ["risk@1.0.0", 120, 120])
        self.assertAlmostEqual(report[0]["accuracy"], accuracy, places=4)
        self.assertEqual(len(report.alerts), 0)
        self.assertAlmostEqual(self.node.evaluate("feedback:risk", "risk")[0]["overall"], accuracy, places=4)
        self.assertEqual(self.node.check_traffic("risk", metric="accuracy", min=0.5)["outcome"], "ok")
        self.assertEqual(self.node.check_traffic("risk", metric="accuracy", max=0.5)["outcome"], "alert")
        with self.assertRaises(fieldmark.FieldmarkError):
            self.node.check_traffic("never-served")
        for out in (None, self.folder / "traffic.csv"):
            exported = self.node.export_traffic("risk", out=out)
            exported = exported.set_index("record_id").loc[served["id"]]
            self.assertEqual(exported["label"].tolist(), self.truth.tolist())
            self.assertEqual(exported["age"].tolist(), self.rows.age.tolist())
        again = self.node.predict("feedback:risk", "risk").loc[served["id"]]
        numpy.testing.assert_allclose(again["probability:yes"], served["probability:yes"], atol=1e-4)

    def test_a_pulled_version_is_served_after_a_reload(self) -> None:
        self.node.publish(self.model, self.rows, name="moving")
        inverted = pipeline(LogisticRegression()).fit(self.rows, numpy.where(self.truth == "yes", "no", "yes"))
        with self.node.serve("moving") as server:
            self.node.pull(self.node.publish(inverted, self.rows, name="moving"))
            self.assertEqual(server.reload(), ["moving@1.1.0"])
            self.assertEqual(server.predict(self.rows)["label"].tolist(), inverted.predict(self.rows).tolist())

    def test_a_server_that_cannot_start_raises_its_error(self) -> None:
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "absent"):
            self.node.serve(self.folder / "absent")

    def test_the_server_stops_when_python_is_killed(self) -> None:
        script = "import fieldmark, sys; s = fieldmark.Node(sys.argv[1]).serve('risk'); print(s.url, flush=True); input()"
        command = [sys.executable, "-c", script, self.folder / "node"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as python:
            url = python.stdout.readline().strip()
            self.assertTrue(is_listening(url))
            python.kill()
        until("the server to stop", 120, lambda: None if is_listening(url) else True)


if __name__ == "__main__":
    unittest.main()
