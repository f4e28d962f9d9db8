"""What is published answers as the model does that it was made of."""

import contextlib
import io
import json
import sys
import unittest
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy
import pandas
from lightgbm import LGBMClassifier
from people import data_folder, people, pipeline
from skl2onnx import to_onnx
from sklearn.calibration import CalibratedClassifierCV
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier, RandomForestClassifier, StackingClassifier
from sklearn.feature_selection import RFE
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.model_selection import TunedThresholdClassifierCV
from sklearn.neighbors import KNeighborsClassifier, KNeighborsRegressor
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder, OrdinalEncoder, StandardScaler
from sklearn.svm import SVC, SVR, LinearSVC
from xgboost import XGBClassifier, XGBRegressor

import fieldmark
from fieldmark import parity
from fieldmark.graphs import ConversionError
from fieldmark.program import ask


class Publishing(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        folder = cls.enterClassContext(TemporaryDirectory(ignore_cleanup_errors=True))
        cls.node = fieldmark.Node(data_folder(Path(folder) / "node"))
        cls.rows, cls.truth = people()

    def assert_same(self, model: object, rows: pandas.DataFrame, truth: numpy.ndarray, name: str) -> None:
        """Publishes a model with its columns in another order, and has both answer."""
        model.fit(rows, truth)
        self.node.publish(model, rows[rows.columns[::-1]], name=name)
        with self.subTest(name):
            answers = self.node.predict(rows, name)
            expected = model.predict(rows)
            if "value" in answers.columns:
                numpy.testing.assert_allclose(answers["value"], expected, rtol=1e-4, atol=1e-4 * expected.std())
            else:
                self.assertEqual(answers["label"].tolist(), [str(label) for label in expected])
                if "probability" in answers.columns:
                    every = answers[[name for name in answers.columns if name.startswith("probability:")]]
                    numpy.testing.assert_allclose(every.sum(axis=1), 1, atol=1e-4)
                    self.assertEqual([row[f"probability:{row['label']}"] for row in answers], answers["probability"].tolist())
            table = rows.sample(frac=1, axis="columns", random_state=1).assign(outcome=truth)
            scores = self.node.evaluate(table, name, label="outcome", fill="nan")
            self.assertAlmostEqual(scores[0]["overall"], model.score(rows, truth), places=4)

    def test_pipelines_of_words_numbers_flags_and_gaps(self) -> None:
        for estimator in [LogisticRegression(), RandomForestClassifier(random_state=1), HistGradientBoostingClassifier()]:
            self.assert_same(pipeline(estimator), self.rows, self.truth, type(estimator).__name__.lower())

    def test_arrays_with_gaps(self) -> None:
        rows = self.rows[["x", "y"]].to_numpy()
        model = make_pipeline(SimpleImputer(), LogisticRegression()).fit(rows, self.truth)
        self.node.publish(model, rows, name="arrays")
        self.assertEqual(self.node.predict(rows, "arrays")["label"].tolist(), model.predict(rows).tolist())

    def test_numbers_that_need_double_precision(self) -> None:
        seconds = pandas.DataFrame({"seconds": 1.7e9 + numpy.arange(400.0), "x": self.rows.y})
        self.assert_same(LinearRegression(), seconds, seconds.seconds - 1.7e9 + seconds.x, "clock")

    def test_xgboost_and_lightgbm(self) -> None:
        yes = (self.truth == "yes").astype(int)
        numbers = self.rows[["age", "x", "y"]]
        self.assert_same(XGBClassifier(n_estimators=20), numbers, yes, "xgb")
        self.assert_same(XGBRegressor(n_estimators=20), numbers, self.rows["income, net"], "xgb-income")
        self.assert_same(pipeline(XGBClassifier(n_estimators=20)), self.rows, yes, "xgb-pipeline")
        # Their own categories, which are not in the order of the alphabet.
        regions = pandas.Categorical(self.rows.group, ["west", "north", "south"])
        categories = numbers.assign(group=regions)
        self.assert_same(LGBMClassifier(n_estimators=20, verbose=-1), categories, self.truth, "lgbm")
        self.assert_same(XGBClassifier(n_estimators=20, enable_categorical=True), categories, yes, "xgb-categories")

    def test_strings_keep_their_zeros(self) -> None:
        rows = self.rows.assign(group=self.rows.group.map({"north": "01067", "south": "250.00", "west": "1067"}))
        self.assert_same(pipeline(LogisticRegression()), rows, self.truth, "postcodes")

    def test_meta_estimators(self) -> None:
        rows, boosted = self.rows[["age", "x", "y"]], LGBMClassifier(n_estimators=5, n_jobs=1, verbose=-1)
        self.assert_same(TunedThresholdClassifierCV(boosted, cv=2), rows, self.truth, "tuned")
        self.assert_same(CalibratedClassifierCV(boosted, cv=2, method="isotonic"), rows, self.truth, "calibrated")
        self.assert_same(StackingClassifier([("boosted", boosted)], cv=2), rows, self.truth, "stacked")

    def test_xgboost_reads_the_zeros_of_a_sparse_matrix_as_missing(self) -> None:
        columns = make_column_transformer((OneHotEncoder(), ["group", "class"]), ("passthrough", ["y"]), sparse_threshold=1)
        self.assert_same(make_pipeline(columns, XGBClassifier(n_estimators=5)), self.rows, (self.truth == "yes") * 1, "sparse")

    def test_a_lost_rare_class_or_changed_small_probabilities_are_refused(self) -> None:
        with self.assertRaisesRegex(ConversionError, "1 of the 1 rows that the original predicts as 'fraud'"):
            parity.check_classes(["legit"] * 999 + ["fraud"], ["legit"] * 1000, numpy.ones(1000, bool))
        with self.assertRaisesRegex(ConversionError, "probabilities differ"):
            parity.check_numbers("probabilities", [[0.99999, 0.00001]], [[0.99998, 0.00002]])

    def test_a_model_that_onnx_would_change_is_refused(self) -> None:
        numbers = self.rows[["age", "y"]]
        model = make_pipeline(FunctionTransformer(numpy.sign), LogisticRegression()).fit(numbers, self.truth)
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "this Pipeline cannot be converted to ONNX: "):
            self.node.publish(model, numbers, name="signs")

    def test_a_sample_without_a_column_is_refused_with_its_name(self) -> None:
        model = LogisticRegression().fit(self.rows[["age", "y"]], self.truth)
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "sample= is missing columns that the model was fitted on: y"):
            self.node.publish(model, self.rows[["age"]], name="half")

    def test_it_says_whether_anybody_else_holds_a_copy(self) -> None:
        model = LogisticRegression().fit(self.rows[["age", "y"]], self.truth)
        with contextlib.redirect_stderr(io.StringIO()) as said:
            self.assertEqual(self.node.publish(model, self.rows, name="alone"), "alone@1.0.0")
        self.assertIn("No other node has alone@1.0.0 yet", said.getvalue())

    def test_registered_rows_are_published_only_with_consent(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        node, rows = fieldmark.Node(data_folder(folder / "node")), self.rows[["y", "income, net"]].set_axis(["a", "b"], axis=1)
        node.publish(LogisticRegression().fit(rows, self.truth), rows, name="linear")
        node.pull("linear", out=folder / "linear")
        sample = folder / "linear" / "sample.json"
        [(name, values)] = json.loads(sample.read_text()).items()
        self.assertEqual(values, [[0, 0]])

        rows.assign(label=self.truth).to_csv(folder / "visits.csv", index_label="id")
        ask(["--home", folder / "node", "data", "add", folder / "visits.csv", "--name", "visits"])
        sample.unlink()
        sample.write_text(json.dumps({name: rows[7:8].to_numpy("float32").tolist()}))
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "has records of .* 'visits'.*allow_private_data=True"):
            node.publish(folder / "linear")

    def test_training_rows_are_published_only_with_consent(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        rows = self.rows[["age", "y"]]
        for model in (make_pipeline(StandardScaler(), KNeighborsClassifier()), CalibratedClassifierCV(SVC(), cv=2)):
            with self.assertRaisesRegex(fieldmark.FieldmarkError, "stores its training rows.*allow_private_data=True"):
                self.node.publish(model.fit(rows, self.truth), rows, name="machine", access="request")
        self.node.publish(model, rows, name="machine", allow_private_data=True)
        self.node.pull("machine", out=folder / "machine")
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "stores its training rows"):
            self.node.publish(folder / "machine" / "model.onnx", name="imported")
        # Only the selected columns and a weight vector are converted.
        selected = make_pipeline(StandardScaler(), RFE(SVC(kernel="linear")), LinearSVC()).fit(rows, self.truth)
        self.assertEqual(self.node.publish(selected, rows, name="selected"), "selected@1.0.0")

    def test_rows_are_found_in_a_graph_of_another_converter(self) -> None:
        rows = self.rows[["age", "y"]].to_numpy("float32")
        for model in (SVR(), KNeighborsRegressor(), KNeighborsRegressor(metric="cosine")):
            graph = to_onnx(model.fit(rows, rows[:, 1]), rows[:1], target_opset=18)
            with self.assertRaisesRegex(fieldmark.FieldmarkError, "stores its training rows"):
                self.node.publish(graph, name="exported")

    def test_identifiers_are_not_published_as_categories(self) -> None:
        numbers = numpy.arange(len(self.rows))
        for column, values, encoder, kind in [
            ("contact", [f"user{at}@example.org" for at in numbers], OneHotEncoder(), "email addresses"),
            ("contact", [f"+49 30 1234{at:04}" for at in numbers], OrdinalEncoder(), "phone numbers"),
            ("customer_id", 1000 + numbers // 4, OneHotEncoder(), "identifiers"),
        ]:
            rows = self.rows[["y"]].assign(**{column: values})
            model = make_pipeline(make_column_transformer((encoder, [column]), remainder="passthrough"), LogisticRegression())
            with self.assertRaisesRegex(fieldmark.FieldmarkError, f"categories of column '{column}' are {kind}"):
                self.node.publish(model.fit(rows, self.truth), rows, name="encoded")

    def test_another_model_needs_another_version(self) -> None:
        rows = self.rows[["age", "y"]]
        model = LogisticRegression().fit(rows, self.truth)
        self.node.publish(model, rows, name="changing")
        model.C = 0.001
        model.fit(rows, self.truth)
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "raise the version$"):
            self.node.publish(model, rows, name="changing", version="1.0.0")
        self.assertEqual(self.node.publish(model, rows, name="changing"), "changing@1.1.0")
        self.assertEqual(self.node.publish(model, rows, name="changing", version="2.0.0"), "changing@2.0.0")

    def test_releases_are_shown_and_withdrawn_and_others_invited(self) -> None:
        model = LogisticRegression().fit(self.rows[["age", "y"]], self.truth)
        self.node.publish(model, self.rows, "Tells who is at risk.", name="risk", license="mit")
        self.assertEqual(self.node.show("risk")["license"], "mit")
        self.node.withdraw("risk", "it was trained on the wrong year")
        self.assertEqual(self.node.show("risk")["withdrawn_reason"], "it was trained on the wrong year")
        self.assertTrue(self.node.invite().startswith("fieldmark://join/"))

    @unittest.skipUnless(find_spec("torch"), "PyTorch is not installed")
    def test_a_module_of_pytorch_stays_in_training(self) -> None:
        import torch

        model = torch.nn.Sequential(torch.nn.Linear(2, 4), torch.nn.BatchNorm1d(4), torch.nn.Dropout(), torch.nn.Linear(4, 2))
        model[1].eval()
        rows = self.rows[["age", "y"]]
        self.node.publish(model, rows, name="network")
        self.assertEqual([part.training for part in model], [True, False, True, True])
        [output] = self.node.predict(rows, "network").to_pandas().items()
        expected = model.eval()(torch.as_tensor(rows.to_numpy("float32"))).detach()
        numpy.testing.assert_allclose(output[1].tolist(), expected, atol=1e-5)

    @unittest.skipUnless(find_spec("torch"), "PyTorch is not installed")
    def test_a_pytorch_without_torchscript_exports_the_module(self) -> None:
        import torch

        self.addCleanup(setattr, torch.jit, "trace", torch.jit.trace)
        del torch.jit.trace
        model = torch.nn.Linear(2, 2)
        rows = self.rows[["age", "y"]]
        self.node.publish(model, rows[:1], name="newer")
        [output] = self.node.predict(rows, "newer").to_pandas().items()
        numpy.testing.assert_allclose(output[1].tolist(), model(torch.as_tensor(rows.to_numpy("float32"))).detach(), atol=1e-4)


if __name__ == "__main__":
    sys.exit(unittest.main())
