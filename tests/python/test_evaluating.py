"""Scores, their tables, and what is said meanwhile and when something is wrong."""

import os
import pty
import subprocess
import sys
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

import nbformat
import numpy
import pandas
from nbclient import NotebookClient
from people import people
from skl2onnx import to_onnx
from sklearn.linear_model import LogisticRegression

import fieldmark

# Takes longer than a second everywhere.
LONG = """
import fieldmark.program, numpy, pandas
fieldmark.program.Progress.patience = 0
rows = pandas.DataFrame({"age": numpy.arange(300_000) % 90, "y": 0.5, "outcome": "no"})
fieldmark.evaluate(rows, "./risk.onnx", label="outcome")["overall"].tolist()
"""


class Evaluating(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        folder = cls.enterClassContext(TemporaryDirectory())
        cls.addClassCleanup(os.chdir, os.getcwd())
        os.chdir(folder)
        rows, truth = people()
        cls.rows = rows[["age", "y"]].assign(outcome=truth)
        cls.model = LogisticRegression().fit(cls.rows[["age", "y"]], truth)
        Path("risk.onnx").write_bytes(to_onnx(cls.model, numpy.zeros((1, 2), "float32")).SerializeToString())

    def test_slices_change_the_score_and_not_the_result_over_all_records(self) -> None:
        rows = self.rows.assign(years=self.rows.age)
        plain = fieldmark.evaluate(rows, "./risk.onnx", label="outcome", attributes="years")[0]
        slices = {"young": "years < 30", "old": "years >= 80"}
        sliced = fieldmark.evaluate(rows, "./risk.onnx", label="outcome", attributes=["years"], slices=slices)[0]
        accuracy = self.model.score(self.rows[["age", "y"]], self.rows.outcome)
        for scores in (plain, sliced):
            self.assertAlmostEqual(scores["overall"], accuracy)
            self.assertLess(scores["lo"], accuracy)
            self.assertGreater(scores["hi"], accuracy)
            self.assertEqual((scores["metric"], scores["records"]), ("accuracy", len(rows)))
        self.assertAlmostEqual(plain["score"], accuracy)
        parts = [sliced[f"slice:{name}"] for name in ("clean", "young", "old")]
        self.assertAlmostEqual(sliced["score"], sum(parts) / 3)
        self.assertEqual(list(sliced)[:7], ["model", "overall", "lo", "hi", "metric", "records", "score"])

    def test_gaps_are_filled(self) -> None:
        rows = self.rows.astype({"age": float})
        rows.loc[7, "age"] = None
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "the data: row 7, column 'age'.* fill="):
            fieldmark.evaluate(rows, "./risk.onnx", label="outcome")
        filled = fieldmark.evaluate(rows, "./risk.onnx", label="outcome", fill=40)[0]["overall"]
        expected = self.model.score(rows[["age", "y"]].fillna(40), rows.outcome)
        self.assertAlmostEqual(filled, expected)

    def test_a_table_is_rows_and_does_what_a_dataframe_does(self) -> None:
        Path("again.onnx").write_bytes(Path("risk.onnx").read_bytes())
        scores = fieldmark.evaluate(self.rows, ["./risk.onnx", "./again.onnx"], label="outcome")
        self.assertIsInstance(scores["overall"], pandas.Series)
        self.assertEqual(scores["overall"].max(), scores[0]["overall"])
        self.assertEqual(scores.sort_values("model")["model"].tolist(), ["again", "risk"])
        self.assertEqual([row["model"] for row in scores[1:]], ["again"])
        self.assertEqual(len(scores), 2)

    def test_predictions_are_a_frame_that_scores_takes_back(self) -> None:
        Path("other.onnx").write_bytes(Path("risk.onnx").read_bytes())
        rows = self.rows.assign(id=[f"{at:05}" for at in range(len(self.rows))])
        runs = [fieldmark.evaluate(rows, model, label="outcome", predictions=True) for model in ("./risk.onnx", "./other.onnx")]
        frame = runs[0].predictions
        self.assertEqual(list(frame)[:6], ["id", "model", "prediction", "score", "latency", "error"])
        self.assertEqual(frame["id"].tolist(), rows["id"].tolist())
        self.assertEqual(frame["prediction"].tolist(), self.model.predict(rows[["age", "y"]]).tolist())
        self.assertAlmostEqual(frame["score"].mean(), runs[0][0]["overall"])
        frames = [run.predictions for run in runs]
        for scores in (frames, pandas.concat(frames)):
            joined = fieldmark.evaluate(scores=scores)
            self.assertEqual(sorted(joined["model"]), ["other", "risk"])
            self.assertAlmostEqual(joined[0]["overall"], runs[0][0]["overall"])

    def test_predictions_of_a_limited_run_are_kept_in_a_file(self) -> None:
        for file in ("kept.csv", Path("kept.jsonl")):
            found = fieldmark.evaluate(self.rows, "./risk.onnx", label="outcome", limit=50, predictions=file)
            self.assertEqual((found[0]["records"], len(found.predictions)), (50, 50))
            self.assertAlmostEqual(found.predictions["score"].mean(), found[0]["overall"])
            self.assertAlmostEqual(fieldmark.evaluate(scores=file)[0]["overall"], found[0]["overall"])

    def test_missing_and_conflicting_arguments_are_named(self) -> None:
        for call, expected in [
            (lambda: fieldmark.evaluate(self.rows, "./risk.onnx", label="outcome").predictions, "predictions=True"),
            (lambda: fieldmark.evaluate(self.rows), "requires data and models"),
            (lambda: fieldmark.evaluate(self.rows, "./risk.onnx", scores="kept.csv"), "omit data and models"),
            (lambda: fieldmark.evaluate(scores=7), "scores must be a pandas"),
            (lambda: fieldmark.evaluate(self.rows, "./risk.onnx", topics=["a text"]), "topics must be a pandas"),
        ]:
            with self.assertRaisesRegex(fieldmark.FieldmarkError, expected):
                call()

    def test_answers_are_in_the_rows_of_the_data(self) -> None:
        old = self.rows[self.rows.age > 60].copy()
        old["guess"] = fieldmark.predict(old[["age", "y"]], "./risk.onnx")["label"]
        self.assertEqual(old.guess.tolist(), self.model.predict(old[["age", "y"]]).tolist())

    def test_a_file_that_is_not_there_starts_no_node(self) -> None:
        for data, model in [("nothing.csv", "./risk.onnx"), (self.rows, Path("/nothing.onnx"))]:
            with self.assertRaises(fieldmark.FieldmarkError) as refused:
                fieldmark.Node("new").evaluate(data, model, label="outcome")
            self.assertEqual(refused.exception.code, "not-found")
        self.assertFalse(Path("new").exists())

    def test_errors_name_arguments_and_no_temporary_file(self) -> None:
        apart = self.rows[["age"]].assign(height=self.rows.y)
        for rows, arguments, expected in [
            (apart.assign(a=self.rows.outcome, b=self.rows.outcome), {}, "the data: .* label='b'"),
            (self.rows.assign(student=1), {"label": "outcome"}, "pass person='none' if it does not, or else person='student'"),
            (self.rows, {"label": "truth"}, "the data: column 'truth' given in label= was not found"),
            (self.rows, {"label": "outcome", "fill": "none"}, "invalid value 'none' for fill=: expected a number"),
            (self.rows, {"label": "outcome", "slices": {"young": "age <"}}, "the data: "),
        ]:
            with self.assertRaisesRegex(fieldmark.FieldmarkError, expected) as refused:
                fieldmark.evaluate(rows, "./risk.onnx", **arguments)
            self.assertNotRegex(str(refused.exception), "--|/tmp|\n")

    def test_progress_is_shown_in_a_terminal(self) -> None:
        screen, terminal = pty.openpty()
        words = [sys.executable, "-c", LONG]
        with subprocess.Popen(words, stderr=terminal, stdout=subprocess.PIPE):
            os.close(terminal)
            shown = b""
            # A terminal that everybody has left is an error.
            try:
                while part := os.read(screen, 4096):
                    shown += part
            except OSError:
                os.close(screen)
        self.assertRegex(shown.decode(), r"\r.* evaluating on the data \[")
        self.assertRegex(shown, rb" \r((note|warning): .*\r\n)*\Z")

    def test_progress_is_shown_in_a_notebook(self) -> None:
        notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(LONG)])
        NotebookClient(notebook, timeout=120, kernel_name="python3").execute()
        shown = "".join(output.get("text", "") for output in notebook.cells[0].outputs)
        self.assertIn("evaluating on the data", shown)


if __name__ == "__main__":
    unittest.main()
