"""MLflow's own scoring client gets from `fieldmark serve` what MLflow predicts, for directories that MLflow saved."""

import json
import os
import subprocess
import time
import unittest
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import lightgbm
import mlflow
import numpy
import pandas
import requests
import xgboost
from mlflow.models import infer_signature
from mlflow.pyfunc.scoring_server.client import ScoringServerClient
from sklearn.compose import make_column_transformer
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder

from fieldmark.program import ask, program

assert os.environ["MLFLOW_DISABLE_TELEMETRY"] == "true"

RANDOM = numpy.random.default_rng(0)
NUMBERS = pandas.DataFrame(RANDOM.normal(size=(400, 3)).round(3), columns=["amount", "PAY_-1", "PAY_1"])
SCORE = NUMBERS.amount - NUMBERS["PAY_-1"] + RANDOM.normal(size=400)
IS_FRAUD, GRADE = SCORE > 0, numpy.digitize(SCORE, [-1, 1])
NUMBERS = NUMBERS.mask(RANDOM.random(NUMBERS.shape) < 0.15)
ROWS = NUMBERS.assign(plan=pandas.Series(RANDOM.choice(["basic", "gold"], 400)).mask(RANDOM.random(400) < 0.15))
LIGHTGBM = {"verbose": -1, "num_threads": 1}


def pipeline() -> Any:
    plan = make_pipeline(SimpleImputer(strategy="most_frequent"), OneHotEncoder(handle_unknown="ignore"))
    return make_pipeline(make_column_transformer((SimpleImputer(), list(NUMBERS)), (plan, ["plan"])), LogisticRegression())


class Scoring(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(chdir(self.enterContext(TemporaryDirectory())))

    @contextmanager
    def served(self, flavor: Any, model: Any, **options: Any) -> Iterator[ScoringServerClient]:
        """Saves a model with MLflow, and imports and serves that directory."""
        if flavor is mlflow.sklearn:
            options["skops_trusted_types"] = ["numpy.dtype"]
        flavor.save_model(model, "saved", pip_requirements=[], **options)
        self.original = mlflow.pyfunc.load_model("saved")
        ask(["import", "--from", "saved", Path("model").absolute()])
        ready = Path("ready.json")
        command = [program(), "serve", "./model", "--http=127.0.0.1:0", "--no-grpc", f"--ready-file={ready}"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as server:
            try:
                while not (ready.exists() and ready.read_text().endswith("\n")):
                    self.assertIsNone(server.poll())
                    time.sleep(0.05)
                client = ScoringServerClient(*json.loads(ready.read_text())["http"].split(":"))
                client.wait_server_ready()
                yield client
            finally:
                server.terminate()

    def assert_same(self, response: Any, data: Any) -> None:
        """Compares the values, the shape and the kind of type."""
        found, expected = numpy.array(response["predictions"]), numpy.array(self.original.predict(data).tolist())
        self.assertEqual((found.shape, found.dtype.kind), (expected.shape, expected.dtype.kind))
        if expected.dtype.kind == "f":
            numpy.testing.assert_allclose(found, expected, rtol=1e-5, atol=1e-6)
        else:
            self.assertEqual(found.tolist(), expected.tolist())

    def check(self, flavor: Any, model: Any, data: Any, **options: Any) -> None:
        with self.served(flavor, model, **options) as client:
            self.assert_same(client.invoke(data), data)

    def test_scikit_learn_takes_every_form(self) -> None:
        model = pipeline().fit(ROWS, IS_FRAUD)
        with self.served(mlflow.sklearn, model, pyfunc_predict_fn="predict_proba", input_example=ROWS) as client:
            self.assertRegex(client.get_version(), r"^\d+\.\d+")
            columns = {name: ROWS[name].to_numpy() for name in ROWS}
            records = [row.dropna().to_dict() for _, row in ROWS.iterrows()]
            for data in [ROWS, columns, records, json.dumps({"dataframe_records": records, "client": "batch"})]:
                self.assert_same(client.invoke(data, params={"undeclared": 1}), ROWS)
            url, row = client.url_prefix, ROWS.dropna()[:1]
            self.assert_same(client.invoke(json.dumps({"inputs": row.iloc[0].to_dict()})), row)
            self.assert_same(
                requests.post(f"{url}/invocations", ROWS.to_csv(), headers={"Content-Type": "text/csv"}).json(), ROWS
            )
            self.assertIn("column 'plan'", client.invoke(row.assign(plan="Gold plan"))["warnings"][0])
            for shape in [3], [3, 1]:
                values = {"FP64": [0.5] * 3, "BYTES": ["gold", "Gold plan", ""]}
                specs = requests.get(f"{url}/v2/models/model").json()["inputs"]
                inputs = [spec | {"shape": shape, "data": values[spec["datatype"]]} for spec in specs]
                response = requests.post(f"{url}/v2/models/model/infer", json={"inputs": inputs})
                self.assertEqual(response.headers.get("X-Fieldmark-Unknown-Categories"), "1", response.text)

    def test_scikit_learn_returns_boolean_classes(self) -> None:
        self.check(mlflow.sklearn, pipeline().fit(ROWS, IS_FRAUD), ROWS)

    def test_scikit_learn_returns_two_targets_for_an_array(self) -> None:
        model = make_pipeline(SimpleImputer(), LinearRegression()).fit(NUMBERS.to_numpy(), numpy.c_[SCORE, GRADE])
        self.check(mlflow.sklearn, model, NUMBERS.to_numpy())

    def test_scikit_learn_takes_texts(self) -> None:
        texts = ["very good", " very bad", "good, NaN"]
        model = make_pipeline(TfidfVectorizer(), LogisticRegression()).fit(texts, ["5", "1", "5"])
        self.check(mlflow.sklearn, model, texts)

    def test_a_lightgbm_booster_returns_a_probability(self) -> None:
        model = lightgbm.train(LIGHTGBM | {"objective": "binary"}, lightgbm.Dataset(NUMBERS, IS_FRAUD), 10)
        self.check(mlflow.lightgbm, model, NUMBERS, input_example=NUMBERS)

    def test_a_lightgbm_booster_does_not_normalise_one_against_all(self) -> None:
        parameters = LIGHTGBM | {"objective": "multiclassova", "num_class": 3}
        self.check(mlflow.lightgbm, lightgbm.train(parameters, lightgbm.Dataset(NUMBERS, GRADE), 5), NUMBERS.to_numpy())

    def test_a_lightgbm_classifier_returns_its_class(self) -> None:
        self.check(mlflow.lightgbm, lightgbm.LGBMClassifier(n_estimators=5, **LIGHTGBM).fit(NUMBERS, GRADE * 1.0), NUMBERS)

    def test_an_xgboost_booster_uses_all_rounds_and_refuses_its_parameters(self) -> None:
        train, valid = xgboost.DMatrix(NUMBERS[:200], IS_FRAUD[:200]), xgboost.DMatrix(NUMBERS[200:], IS_FRAUD[200:])
        options = {"evals": [(valid, "valid")], "early_stopping_rounds": 3, "verbose_eval": False}
        model = xgboost.train({"objective": "binary:logistic"}, train, 50, **options)
        self.assertLess(model.best_iteration + 1, model.num_boosted_rounds())
        signature = infer_signature(NUMBERS, params={"output_margin": False})
        with self.served(mlflow.xgboost, model, signature=signature) as client:
            self.assert_same(client.invoke(NUMBERS, params={"output_margin": False}), NUMBERS)
            with self.assertRaisesRegex(Exception, "cannot apply the parameter 'output_margin'"):
                client.invoke(NUMBERS, params={"output_margin": True})

    def test_an_xgboost_classifier_returns_its_class(self) -> None:
        self.check(mlflow.xgboost, xgboost.XGBClassifier(n_estimators=5).fit(NUMBERS, IS_FRAUD), NUMBERS)

    def test_an_xgboost_classifier_of_margins_returns_its_class(self) -> None:
        model = xgboost.XGBClassifier(n_estimators=5, objective="binary:logitraw").fit(NUMBERS, IS_FRAUD)
        self.check(mlflow.xgboost, model, NUMBERS)


if __name__ == "__main__":
    unittest.main()
