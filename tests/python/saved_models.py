"""Saved models predict in the command as they do in their own libraries. Separate from `test_*.py`: it installs the converter."""

import json
import os
import pickle
import subprocess
import sys
import unittest
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

import joblib
import lightgbm
import numpy
import pandas
import sklearn
import xgboost
from conversion_cases import table
from people import people, pipeline
from sklearn.compose import TransformedTargetRegressor, make_column_transformer
from sklearn.ensemble import RandomForestClassifier, RandomForestRegressor, RandomTreesEmbedding, VotingRegressor
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import KNNImputer, SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.metrics import roc_auc_score
from sklearn.model_selection import FixedThresholdClassifier
from sklearn.multiclass import OneVsRestClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, QuantileTransformer, SplineTransformer, StandardScaler
from sklearn.svm import SVC

import fieldmark
from fieldmark.program import ask, program

CACHE = Path(os.environ["XDG_CACHE_HOME"]) / "fieldmark"


class SavedModels(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(chdir(self.enterContext(TemporaryDirectory())))
        self.rows, self.truth = people()
        self.rows["group"] = self.rows.group.map({"north": "01067", "south": "250.00", "west": "1067"})
        self.native = self.rows[["x", "y"]].assign(group=pandas.Categorical(self.rows.group, ["250.00", "1067", "01067"]))
        self.yes = (self.truth == "yes").astype(int)

    def imported(self, file: str, *options: str) -> fieldmark.Table:
        """Imports a model and returns its predictions."""
        package = Path(f"{file}-package").absolute()
        ask(["import", "--from", file, *options, package])
        self.assertEqual(sorted(os.listdir(package)), ["README.md", "fieldmark.toml", "model.onnx", "sample.json"])
        ask(["check", package])
        return fieldmark.predict(self.rows, package)

    def assert_auroc(self, file: str, scores: numpy.ndarray) -> None:
        self.rows.assign(label=self.truth).to_csv("data.csv", index=False)
        [found] = fieldmark.evaluate("data.csv", f"./{file}", label="label", metric="auroc", positive="yes")
        self.assertAlmostEqual(found["auroc"], roc_auc_score(self.yes, scores), places=4)

    def test_a_text_classifier_states_its_task(self) -> None:
        model = make_pipeline(TfidfVectorizer(), LogisticRegression()).fit(["very good", "very bad"], ["yes", "no"])
        joblib.dump(model, "tone.joblib")
        ask(["import", "--from", "tone.joblib"])
        self.assertIn("\npipeline_tag: text-classification\n", Path("tone/README.md").read_text())

    def test_turkish_and_greek_capitals_keep_their_class(self) -> None:
        texts = ["İade talebi", "İptal talebi", "Kargo talebi", "ΛΟΓΑΡΙΑΣΜΟΣ", "ΚΩΔΙΚΟΣ"]
        rows = pandas.DataFrame({"text": texts * 8, "label": ["return", "cancel", "delivery", "account", "password"] * 8})
        joblib.dump(make_pipeline(TfidfVectorizer(), LogisticRegression()).fit(rows.text, rows.label), "tickets.joblib")
        [found] = fieldmark.evaluate(rows, "./tickets.joblib", label="label")
        self.assertEqual(found["overall"], 1)

    def test_a_pipeline_keeps_its_threshold_and_is_converted_once(self) -> None:
        model = FixedThresholdClassifier(pipeline(LogisticRegression()), threshold=0.9).fit(self.rows, self.truth)
        joblib.dump(model, "my model.joblib", compress=3)
        self.assertEqual(self.imported("my model.joblib")["label"].tolist(), model.predict(self.rows).tolist())
        self.assertIn('positive = "yes"\nthreshold = 0.9\n', Path("my model.joblib-package/fieldmark.toml").read_text())
        ask(["import", "--from", "my model.joblib", "--python=/no/python", "cached"])

    def test_boosters_keep_early_stopping_and_categories(self) -> None:
        fitting = {"X": self.native[:300], "y": self.yes[:300], "eval_set": [(self.native[300:], self.yes[300:])]}
        first = xgboost.XGBClassifier(early_stopping_rounds=5, enable_categorical=True, n_jobs=1).fit(**fitting, verbose=False)
        self.assertLess(first.best_iteration + 1, first.get_booster().num_boosted_rounds())
        first.save_model("xgb.json")
        second = lightgbm.LGBMClassifier(early_stopping_rounds=5, n_jobs=1, verbose=-1).fit(**fitting)
        second.booster_.save_model("lgbm.txt")
        for model, pickled in ((first, "xgb.pkl"), (second, "lgbm.pkl")):
            Path(pickled).write_bytes(pickle.dumps(model))
        for model, file in ((first, "xgb.json"), (first, "xgb.pkl"), (second, "lgbm.txt"), (second, "lgbm.pkl")):
            with self.subTest(file):
                found, expected = self.imported(file, "--labels=no,yes"), model.predict_proba(self.native)
                self.assertEqual(found["label"].tolist(), [["no", "yes"][index] for index in expected.argmax(axis=1)])
                numpy.testing.assert_allclose(found["probability"], expected.max(axis=1), atol=1e-5)
                self.assert_auroc(file, expected[:, 1])
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "needs 2 different names"):
            ask(["import", "--from", "xgb.json", "--labels=a,b,c"])

    def test_an_svm_ranks_by_its_decision_values(self) -> None:
        model = pipeline(SVC()).fit(self.rows, self.truth)
        joblib.dump(model, "svm.joblib")
        self.assert_auroc("svm.joblib", model.decision_function(self.rows))

    def test_the_converter_is_installed_once_or_not_at_all(self) -> None:
        joblib.dump(pipeline(SVC()).fit(self.rows, self.truth), "once.joblib")
        ask(["import", "--from", "once.joblib", "first"])
        packages = next(CACHE.glob(f"environments/converter-*/*/scikit_learn-{sklearn.__version__}.dist-info")).parent
        for home, variables in [
            ("second", {}),
            ("third", {"XDG_CACHE_HOME": os.path.abspath("empty"), "PYTHONPATH": str(packages)}),
        ]:
            environment = os.environ | {"PIP_NO_INDEX": "1"} | variables
            for words in (["init"], ["import", "--from", "once.joblib", f"{home}-package"]):
                subprocess.run([program(), "--home", home, *words], env=environment, check=True, capture_output=True)
            self.assertEqual([*Path(home).glob("environments/*"), *Path("empty").glob("*/environments/*")], [])

    def test_mlflow_names_the_columns_of_a_regressor_in_skops(self) -> None:
        rows = self.rows[["y", "x"]].to_numpy()
        model = RandomForestRegressor(5, random_state=0, n_jobs=-1).fit(rows, self.rows.age)
        joblib.dump(model, "forest.joblib")
        ask(["import", "--from", "forest.joblib"])
        # Only the converter's environment has skops.
        environment = next(CACHE.glob("environments/converter-*/*/skops")).parent
        os.mkdir("run")
        save = "import sys; sys.path.append(sys.argv[1]); import joblib, skops.io as io; io.dump(joblib.load('forest.joblib'), 'run/model.skops')"
        subprocess.run([sys.executable, "-c", save, environment], check=True)
        columns = json.dumps([{"type": "double", "name": name} for name in "yx"])
        Path("run/MLmodel").write_text(
            f"flavors:\n  sklearn:\n    pickled_model: model.skops\nsignature:\n  inputs: '{columns}'\n"
        )
        numpy.testing.assert_allclose(self.imported("run")["value"], model.predict(rows), rtol=1e-5)

    def test_a_transformed_target_is_predicted_on_its_own_scale(self) -> None:
        rows, price = self.rows[["y"]], numpy.exp(self.rows.y / self.rows.y.std())
        quantiles = QuantileTransformer(n_quantiles=50, output_distribution="normal")
        for file, transform in {
            "a.pkl": {"func": numpy.log1p, "inverse_func": numpy.expm1},
            "b.pkl": {"transformer": quantiles},
        }.items():
            model = TransformedTargetRegressor(Ridge(), **transform).fit(rows, price)
            joblib.dump(model, file)
            numpy.testing.assert_allclose(self.imported(file)["value"], model.predict(rows), rtol=1e-4, atol=1e-5)

    def test_multi_label_models_are_matched_with_the_label_columns(self) -> None:
        rows = self.rows[["y"]]
        tags = pandas.DataFrame({"urgent": self.yes, "bug": rows.y > rows.y.median()}).astype(int)
        rows.join(tags).to_csv("tags.csv", index=False)
        # Two trees often tie, and then predict no label.
        for model in (OneVsRestClassifier(LogisticRegression()), RandomForestClassifier(2, random_state=0)):
            joblib.dump(model.fit(rows, tags), "tags.joblib")
            [found] = fieldmark.evaluate("tags.csv", "./tags.joblib", label="urgent,bug")
            self.assertAlmostEqual(found["overall"], model.score(rows, tags), places=4)
        ask(["import", "--from", "tags.joblib", "--labels=urgent,bug", "named"])
        self.assertIn('labels = ["urgent", "bug"]', Path("named/fieldmark.toml").read_text())

    def test_a_hazard_ratio_is_not_scored_as_a_time(self) -> None:
        rows = self.rows[["y"]].assign(days=numpy.arange(len(self.rows)) + 1.0)
        xgboost.XGBRegressor(objective="survival:cox", n_estimators=3, n_jobs=1).fit(rows[["y"]], rows.days).save_model(
            "cox.json"
        )
        rows.to_csv("days.csv", index=False)
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "survival model's hazard ratio"):
            ask(["evaluate", "./cox.json", "--dataset=days.csv", "--label=days", "--target=value"])

    def test_none_is_a_missing_value_unless_the_model_knows_it(self) -> None:
        Path("data.csv").write_text("veneer,label\n" + "None,yes\nBrick,no\nBrick,no\nStone,no\nStone,no\n" * 20)
        for keep_default_na in (True, False):
            rows = pandas.read_csv("data.csv", keep_default_na=keep_default_na)
            imputer = SimpleImputer(strategy="constant", fill_value="absent")
            model = make_pipeline(imputer, OneHotEncoder(), LogisticRegression()).fit(rows[["veneer"]], rows.label)
            joblib.dump(model, "veneer.joblib")
            [found] = fieldmark.evaluate("data.csv", "./veneer.joblib", label="label")
            self.assertEqual(found["overall"], 1)

    def test_stated_types_replace_inferred_ones(self) -> None:
        rows, signal = table("float32", 0)
        days = pandas.date_range("1960-01-01", periods=len(rows), freq="7D", unit="s")
        scalers = make_column_transformer((StandardScaler(), ["a", "b", "c"]), (StandardScaler(), ["first"]))
        rows = rows[["a", "b", "c"]].assign(first=days)
        # It is fitted on float64 but used on float32, and nothing shows that the seconds of the 1960s are dates.
        model = make_pipeline(scalers, xgboost.XGBRegressor(n_estimators=20, n_jobs=1))
        joblib.dump(model.fit(rows.astype(dict.fromkeys("abc", "float64")), signal), "typed.joblib")
        columns = [{"name": name, "type": "date" if name == "first" else "float32"} for name in rows]
        Path("columns.json").write_text(json.dumps(columns))
        self.rows = rows
        found = self.imported("typed.joblib", "--columns-of=columns.json")["value"]
        numpy.testing.assert_allclose(found, model.predict(rows), atol=1e-4)
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "column 'first' contains '45292', but the model expects a date"):
            fieldmark.predict(rows.assign(first=45292), Path("typed.joblib-package").absolute())

    def test_a_date_may_be_the_only_column(self) -> None:
        rows = pandas.DataFrame({"day": pandas.date_range("2024-01-01", periods=60), "label": ["no"] * 30 + ["yes"] * 30})
        joblib.dump(make_pipeline(StandardScaler(), LogisticRegression()).fit(rows[["day"]], rows.label), "days.joblib")
        [found] = fieldmark.evaluate(rows, "./days.joblib", label="label")
        self.assertEqual(found["overall"], 1)

    def test_an_imputer_with_training_rows_is_marked(self) -> None:
        joblib.dump(make_pipeline(KNNImputer(), Ridge()).fit(self.rows[["x", "y"]], self.yes), "knn.joblib")
        ask(["import", "--from", "knn.joblib"])
        self.assertIn(b'"stores_rows": true', Path("knn/model.onnx").read_bytes())

    def test_a_refusal_names_the_step(self) -> None:
        for step in (SplineTransformer(), RandomTreesEmbedding(5, random_state=0)):
            members = [("plain", Ridge()), ("odd", make_pipeline(step, Ridge()))]
            joblib.dump(VotingRegressor(members).fit(self.rows[["y"]], self.yes), "odd.joblib")
            with self.assertRaisesRegex(fieldmark.FieldmarkError, type(step).__name__):
                ask(["import", "--from", "odd.joblib"])

    def test_a_conversion_that_differs_is_refused(self) -> None:
        model = lightgbm.LGBMClassifier(n_estimators=5, linear_tree=True, n_jobs=1, verbose=-1).fit(self.rows[["y"]], self.yes)
        model.booster_.save_model("linear.txt")
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "probabilities differ from the original's .* the Python runtime"):
            ask(["import", "--from", "linear.txt"])
        self.assertEqual(os.listdir(), ["linear.txt"])

    def test_a_pickle_is_loaded_only_in_the_sandbox(self) -> None:
        class CreatesDirectory:
            def __reduce__(self):
                return os.mkdir, (os.path.abspath("created"),)

        Path("model.pkl").write_bytes(pickle.dumps(CreatesDirectory()))
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "it cannot be loaded"):
            ask(["import", "--from", "model.pkl"])
        self.assertEqual(os.listdir(), ["model.pkl"])


if __name__ == "__main__":
    unittest.main()
