"""A company finds the best of twelve models for its file, serves it, and gets the original estimator's predictions.

Arguments: the public tables, the data directories of a researcher and a company with running nodes, and tritonclient's packages.
"""

import json
import os
import shlex
import signal
import subprocess
import sys
import time
import unittest
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import joblib
import lightgbm
import numpy
import pandas
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.metrics import accuracy_score, r2_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

from fieldmark import Node
from fieldmark.program import program

TABLES, LAB, ACME, CLIENTS = sys.argv[1:5]
LABELS = {"telco": "Churn", "adult": "label", "housing": "median_house_value", "bikes": "cnt"}
UNUSED = ["customerID", "id", "TotalCharges", "instant", "dteday", "casual", "registered"]
TRITON = """
import json, sys, numpy, tritonclient.grpc, tritonclient.http
from tritonclient.utils import np_to_triton_dtype
job, found = json.load(sys.stdin), []
for module, address in [(tritonclient.http, job["http"]), (tritonclient.grpc, job["grpc"])]:
    inputs = []
    for name, values in job["columns"].items():
        is_text = any(isinstance(value, str) for value in values)
        array = numpy.array([value or "" for value in values], object) if is_text else numpy.array(values, float)
        inputs.append(module.InferInput(name, array.shape, np_to_triton_dtype(array.dtype)))
        inputs[-1].set_data_from_numpy(array)
    found.append(module.InferenceServerClient(address).infer(job["model"], inputs).as_numpy(job["output"]).tolist())
print(json.dumps(found))
"""


def run(home, *words):
    done = subprocess.run([program(), "--home", home, *words], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def post(url, body):
    try:
        with urlopen(Request(url, body.encode(), {"Content-Type": "application/json"})) as response:
            return json.load(response)
    except HTTPError as error:
        return {"status": error.code, **json.load(error)}


def wait(what, is_done):
    deadline = time.monotonic() + 120
    while not is_done():
        assert time.monotonic() < deadline, what
        time.sleep(0.1)


@contextmanager
def served(*words, home=ACME):
    ready = Path("ready.json")
    ready.unlink(missing_ok=True)
    ports = ["--http=127.0.0.1:0", "--grpc=127.0.0.1:0", f"--ready-file={ready}"]
    with subprocess.Popen([program(), "--home", home, "serve", *words, *ports], stdout=subprocess.PIPE, text=True) as server:
        try:
            wait("the server", lambda: server.poll() is not None or (ready.exists() and ready.read_text().endswith("\n")))
            yield json.loads(ready.read_text()), server
        finally:
            server.send_signal(signal.SIGTERM)


class Model:
    """An estimator that is trained on some rows, and published."""

    def __init__(self, table, library, rows, version="1.0.0"):
        self.name, features, truth = f"{table}-{library}", rows.drop(columns=LABELS[table]), rows[LABELS[table]]
        words = list(features.select_dtypes(exclude="number"))
        self.columns, self.is_classifier = list(features), table in ("telco", "adult")
        self.categories = {} if library == "sklearn" else {name: sorted(features[name].dropna().unique()) for name in words}
        if library == "sklearn":
            encoder = make_pipeline(SimpleImputer(strategy="most_frequent"), OneHotEncoder(handle_unknown="ignore"))
            numbers = make_pipeline(SimpleImputer(), StandardScaler())
            steps = [(numbers, [name for name in features if name not in words]), *([(encoder, words)] if words else [])]
            self.model = make_pipeline(make_column_transformer(*steps), LogisticRegression() if self.is_classifier else Ridge())
        elif library == "lightgbm":
            self.model = (lightgbm.LGBMClassifier if self.is_classifier else lightgbm.LGBMRegressor)(
                n_estimators=30, verbose=-1
            )
        else:
            kind = xgboost.XGBClassifier if self.is_classifier else xgboost.XGBRegressor
            self.model = kind(n_estimators=30, enable_categorical=True)
        self.classes = sorted(truth.unique()) if self.is_classifier and library == "xgboost" else []
        self.model.fit(self.native(features), truth.map(self.classes.index) if self.classes else truth)
        file = f"{self.name}-{version}"
        joblib.dump(self.model, f"{file}.joblib")
        labels = [f"--labels={','.join(self.classes)}"] if self.classes else []
        run(LAB, "import", "--from", f"{file}.joblib", f"{version}/{self.name}", "--license", "mit", *labels)
        manifest = Path(version, self.name, "fieldmark.toml")
        manifest.write_text(manifest.read_text().replace('version = "1.0.0"', f'version = "{version}"'))
        run(LAB, "publish", f"./{version}/{self.name}")

    def native(self, rows):
        typed = {name: pandas.Categorical(rows[name].where(rows[name].isin(own)), own) for name, own in self.categories.items()}
        return rows[self.columns].assign(**typed)

    def predict(self, rows):
        predicted = self.model.predict(self.native(rows)).tolist()
        return [self.classes[at] for at in predicted] if self.classes else predicted

    def scores(self, rows):
        return self.model.predict_proba(self.native(rows)) if self.is_classifier else numpy.array(self.predict(rows))


class Market(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.models, cls.rows = {}, {}
        for table in LABELS:
            rows = pandas.read_csv(Path(TABLES, f"{table}.csv.gz")).drop(columns=UNUSED, errors="ignore")
            rows = rows.sample(3000, random_state=0).reset_index(drop=True)
            rows = rows.dropna() if table == "housing" else rows
            cls.rows[table], training = rows[2000:], rows[:2000]
            cls.rows[table].to_csv(f"{table}.csv", index=False)
            cls.models[table] = [Model(table, library, training) for library in ("sklearn", "xgboost", "lightgbm")]
        texts = ["good film", "great book", "bad film", "awful book"]
        for name, classes in [("tone", ["happy", "happy", "sad", "sad"]), ("medium", ["film", "book", "film", "book"])]:
            joblib.dump(make_pipeline(TfidfVectorizer(), LogisticRegression()).fit(texts, classes), f"{name}.joblib")
            run(LAB, "publish", f"{name}.joblib", "--license", "mit")
        wait("the releases", lambda: len(json.loads(run(ACME, "search", "--json"))["releases"]) == 14)

    def search(self, file, *words):
        return json.loads(run(ACME, "search", "--dataset", file, "--json", *words))

    def test_1_nothing_is_downloaded_without_consent(self):
        found = self.search("telco.csv")
        self.assertEqual((len(found["candidates"]), found["evaluation"]), (3, None))
        self.assertEqual(json.loads(run(ACME, "list", "--json"))["releases"], [])
        self.assertEqual({one["task"] for one in found["candidates"]}, {"tabular-classification"})
        self.assertEqual(
            len(json.loads(run(ACME, "search", "windspeed", "--task=tabular-regression", "--json"))["releases"]), 3
        )

    def test_2_a_page_has_commands_that_work(self):
        for name in ("adult-xgboost", "tone"):
            usage = {step["kind"]: step["lines"] for step in json.loads(run(ACME, "show", name, "--json"))["fetch"]["usage"]}
            with served(*usage["serve"][0].split()[2:]) as (ready, _):
                request = usage["predict"][0].replace("127.0.0.1:8000", ready["http"])
                subprocess.run(f"{request} --fail --silent --output /dev/null", shell=True, check=True)
            subprocess.run(
                [sys.executable, "-c", "\n".join(usage["python"])], env=os.environ | {"FIELDMARK_DATA": ACME}, check=True
            )

    def test_3_the_search_finds_the_models_that_fit_with_their_scores(self):
        for table, label in LABELS.items():
            found, rows = self.search(f"{table}.csv", "--label", label, "--yes"), self.rows[table]
            self.assertEqual(found["left_out"], [])
            metric = accuracy_score if self.models[table][0].is_classifier else r2_score
            expected = {model.name: metric(rows[label], model.predict(rows)) for model in self.models[table]}
            self.assertEqual({one["name"] for one in found["candidates"]}, set(expected))
            scores = {one["name"].split("@")[0]: one["overall"]["value"] for one in found["evaluation"]["models"]}
            for name, score in expected.items():
                self.assertAlmostEqual(scores[name], score, places=4, msg=name)
            self.assertAlmostEqual(expected[found["best"].split("@")[0]], max(expected.values()), places=4)
        self.assertAlmostEqual(found["constant_rmse"] / rows[label].std(ddof=0), 1, places=3)
        for table, label in LABELS.items():
            scores = [row["overall"] for row in Node(ACME).rank(self.rows[table], label=label)]
            self.assertEqual((len(scores), scores), (3, sorted(scores, reverse=True)), table)

    def test_4_misses_failures_and_missing_labels_are_named(self):
        self.rows["telco"].drop(columns="tenure").to_csv("near.csv", index=False)
        self.assertIn("does not fit: the data has no column 'tenure'", run(ACME, "search", "--dataset", "near.csv"))
        self.rows["bikes"].drop(columns="cnt").to_csv("unlabelled.csv", index=False)
        self.assertIn("No label column was found", run(ACME, "search", "--dataset", "unlabelled.csv", "--yes"))
        rows = [(f"{word} story {at}", label) for at in range(30) for word, label in [("good", "happy"), ("awful", "sad")]]
        pandas.DataFrame(rows, columns=["text", "label"]).to_csv("texts.csv", index=False)
        found = self.search("texts.csv", "--yes")
        self.assertEqual(([one["name"] for one in found["left_out"]], found["best"]), (["medium@1.0.0"], "tone"))
        pandas.DataFrame(rows, columns=["text", "mood"]).replace({"happy": "HAPPY", "sad": "SAD"}).to_csv(
            "mood.csv", index=False
        )
        self.assertEqual(self.search("mood.csv", "--yes")["best"], "tone")

    def test_4_one_label_serves_all_models_and_a_wrong_one_gives_no_advice(self):
        rows = self.rows["telco"]
        rows.assign(Moved=rows.Churn.to_numpy()[::-1]).to_csv("two.csv", index=False)
        with self.assertRaisesRegex(AssertionError, "ambiguous label column"):
            self.search("two.csv", "--yes")
        rows.assign(Churn=rows.Churn.map({"Yes": "bleibt", "No": "kündigt"})).to_csv(
            "words.csv", index=False, encoding="cp1252"
        )
        for classes, has_best in [("bleibt=Yes,kündigt=No", True), ("bleibt=No,kündigt=Yes", False)]:
            found = self.search("words.csv", "--encoding=windows-1252", "--label=Churn", f"--label-map={classes}", "--yes")
            self.assertEqual((len(found["evaluation"]["models"]), found["best"] is not None), (3, has_best))

    def test_4_a_file_without_labels_can_say_so(self):
        rows = self.rows["telco"]
        rows.drop(columns="Churn").assign(Moved=rows.Partner, Called=rows.Dependents).to_csv("flags.csv", index=False)
        with self.assertRaisesRegex(AssertionError, "if the data has no labels, pass --target none"):
            self.search("flags.csv", "--yes")
        found = self.search("flags.csv", "--target=none")
        self.assertEqual((len(found["candidates"]), found["evaluation"]), (3, None))
        self.assertEqual(len(Node(ACME).rank("flags.csv", target="none")), 3)

    def test_4_a_shortened_list_of_columns_says_so(self):
        self.rows["telco"].assign(**{f"extra{at}": at for at in range(20)}).to_csv("wide.csv", index=False)
        with self.assertRaisesRegex(AssertionError, r"available: .*, …\)"):
            run(ACME, "evaluate", "telco-sklearn", "--dataset=wide.csv", "--label=churnn")

    def test_4_imbalanced_labels_need_a_metric(self):
        rows = self.rows["telco"]
        pandas.concat([rows[rows.Churn == "No"], rows[rows.Churn == "Yes"][:30]]).to_csv("rare.csv", index=False)
        found = self.search("rare.csv", "--yes")
        self.assertEqual((len(found["evaluation"]["models"]), found["best"]), (3, None))
        found = self.search("rare.csv", "--yes", "--metric=auroc")
        self.assertEqual(found["best"], found["evaluation"]["conclusion"]["models"][0]["name"].split("@")[0])
        self.assertIn('no more accurate than always predicting "No"', " ".join(found["notes"]))

    def test_4_a_restricted_model_is_matched_only_where_it_is_held(self):
        rows = self.rows["bikes"][["temp", "hum", "cnt"]].set_axis(["warmth", "damp", "label"], axis=1)
        rows.to_csv("private.csv", index=False)
        joblib.dump(
            lightgbm.LGBMRegressor(n_estimators=5, verbose=-1).fit(rows[["warmth", "damp"]], rows.label), "secret.joblib"
        )
        run(LAB, "publish", "secret.joblib", "--license", "mit", "--access", "request")
        wait(
            "the release",
            lambda: "The columns of secret@1.0.0 are restricted" in run(ACME, "search", "--dataset", "private.csv"),
        )
        self.assertEqual(json.loads(run(LAB, "search", "--dataset", "private.csv", "--json"))["best"], "secret")
        self.assertEqual(json.loads(run(LAB, "search", "warmth", "--json"))["releases"], [])

    def test_5_a_strict_encoder_names_the_row_and_the_column(self):
        rows = self.rows["telco"][["Contract", "tenure"]]
        encoder = make_column_transformer((OneHotEncoder(), ["Contract"]), remainder="passthrough")
        joblib.dump(make_pipeline(encoder, LogisticRegression()).fit(rows, self.rows["telco"].Churn), "strict.joblib")
        run(LAB, "import", "--from", "strict.joblib", "strict", "--license", "mit")
        with served("./strict") as (ready, _):
            body = rows[:2].assign(Contract=["One year", "Weekly"]).to_json(orient="records")
            error = post(f"http://{ready['http']}/invocations", body)["error"]
        self.assertIn("row 2, column 'Contract': the model does not know this category", error)

    def test_5_named_requests_equal_the_estimators(self):
        for model in self.models["adult"] + self.models["housing"]:
            rows = self.rows[model.name.split("-")[0]][:60].copy()
            word, number = ("occupation", "age") if model.is_classifier else ("ocean_proximity", "median_income")
            rows[number] = rows[number].astype(float)
            rows.loc[rows.index[:5], word], rows.loc[rows.index[5:10], word] = "unheard of", numpy.nan
            rows.loc[rows.index[8:14], number] = numpy.nan
            rows, expected = rows[rows.columns[::-1]], model.scores(rows)
            with served(model.name, "--feedback") as (ready, _):
                url = f"http://{ready['http']}"
                records, split = (rows.to_json(orient=form, double_precision=15) for form in ("records", "split"))
                for body in [records, split, f'{{"dataframe_records": {records}}}', f'{{"dataframe_split": {split}}}']:
                    found = post(f"{url}/invocations", body)
                    scores = found.get("probabilities", found.get("predictions", found))
                    numpy.testing.assert_allclose(scores, expected, rtol=1e-4, atol=1e-5, err_msg=model.name)
                    self.assertIn(
                        f"row 1 (and 4 more), column '{word}': the model does not know this category", found["warnings"]
                    )
                if model.is_classifier:
                    self.assertEqual(found["predictions"], model.predict(rows))
                    self.assertEqual(
                        post(f"{url}/v1/feedback", json.dumps({"id": found["id"], "row": 0, "label": "no"})).get("status"), None
                    )
                metadata = json.load(urlopen(f"{url}/v2/models/{model.name}"))
                self.assertEqual({column["name"] for column in metadata["columns"]}, set(model.columns))
                output = next(one["name"] for one in metadata["outputs"] if one["datatype"].startswith("FP"))
                columns = pandas.DataFrame(json.loads(records)).astype(object)
                job = {
                    **ready,
                    "model": model.name,
                    "output": output,
                    "columns": columns.where(columns.notna(), None).to_dict("list"),
                }
                environment = os.environ | {"PYTHONPATH": CLIENTS}
                for scores in json.loads(
                    subprocess.check_output([sys.executable, "-c", TRITON], input=json.dumps(job).encode(), env=environment)
                ):
                    numpy.testing.assert_allclose(numpy.reshape(scores, expected.shape), expected, rtol=1e-4, atol=1e-5)
                first, second = json.loads(records)[20:22]
                for body, message in [
                    ([first, second | {number: "old"}], f"row 2, column '{number}': expected a number"),
                    ([{name: value for name, value in second.items() if name != word}], f"missing columns: '{word}'"),
                    ([{"x": 1}], "missing columns: '"),
                    ({"columns": list(first), "data": [[1]]}, "row 1 has 1 values"),
                    (rows.to_dict(), "to_json"),
                ]:
                    self.assertIn(message, post(f"{url}/invocations", json.dumps(body))["error"])

    def test_6_an_upgrade_with_another_category_changes_no_request_silently(self):
        old, rows = self.models["housing"][2], self.rows["housing"]
        inland = rows[rows.ocean_proximity == "INLAND"][:1]
        with served(old.name) as (ready, _):
            url = f"http://{ready['http']}/v2/models/{old.name}"
            [spec] = json.load(urlopen(url))["inputs"]
            data = (
                inland.assign(ocean_proximity=old.categories["ocean_proximity"].index("INLAND"))[old.columns]
                .to_numpy()
                .tolist()
            )
            coded = json.dumps({"inputs": [spec | {"shape": [1, len(old.columns)], "data": data}]})
            before = post(f"{url}/infer", coded)["outputs"]
            more = rows.assign(ocean_proximity=rows.ocean_proximity.mask(rows.index % 7 == 0, "DESERT"))
            new = Model("housing", "lightgbm", more, "1.1.0")
            sample = rows[:200]
            log = sample[old.columns].assign(id=range(200), time="2025-03-01", prediction=old.predict(sample))
            log.assign(label=sample.median_house_value).to_csv("served.csv", index=False)
            columns = ["--id=id", "--time=time", "--prediction=prediction", "--label=label", "--all-inputs"]
            run(ACME, "feedback", "log", old.name, "served.csv", *columns)
            wait("the upgrade", lambda: "roll back" in run(ACME, "status"))
            [upgrade] = [one["upgrade"] for one in json.loads(run(ACME, "list", "--json"))["releases"] if "upgrade" in one]
            self.assertEqual((upgrade["version"], upgrade["is_better"]), ("1.1.0", False))
            self.assertIn(upgrade["compare"], run(ACME, "status"))
            compared = json.loads(run(ACME, *shlex.split(upgrade["compare"])[1:], "--json"))
            self.assertEqual([model["overall"]["records"] for model in compared["models"]], [200, 200])
            load = f"http://{ready['http']}/v2/repository/models/{old.name}/load"
            self.assertIn(
                "housing-lightgbm@1.1.0", run(ACME, "search", "--dataset=housing.csv", "--label=median_house_value", "--yes")
            )
            post(load, "")
            self.assertEqual(json.load(urlopen(url))["versions"], ["1.0.0"])
            run(ACME, *upgrade["command"].split()[1:])
            self.assertIn("column 'ocean_proximity' gained categories: 'DESERT'", post(load, "")["warnings"][0])
            self.assertIn("row 1, column 'ocean_proximity': this code now means another", post(f"{url}/infer", coded)["error"])
            self.assertIn("outputs", post(f"{url}/versions/1.1.0/infer", coded))
            named = post(f"{url}/invocations", inland.to_json(orient="records"))["predictions"]
            numpy.testing.assert_allclose(named, new.predict(inland), rtol=1e-4)
            run(ACME, *upgrade["rollback"].split()[1:])
            post(load, "")
            self.assertEqual(post(f"{url}/infer", coded)["outputs"], before)

    def test_7_a_new_company_serves_the_best_model_after_three_commands(self):
        invite, rows = json.loads(run(LAB, "invite", "--for", "newco", "--json"))["invite"], self.rows["telco"]
        joined = json.loads(run("newco", "join", invite, "--trust", "--start", "--json"))
        self.addCleanup(os.kill, joined["pid"], signal.SIGTERM)
        printed = run("newco", "search", "--dataset", "telco.csv", "--yes").splitlines()[-1].split()
        best = max(self.models["telco"], key=lambda model: accuracy_score(rows["Churn"], model.predict(rows)))
        self.assertEqual(printed, ["fieldmark", "serve", best.name, "--feedback"])
        with served(*printed[2:], home="newco") as (ready, _):
            found = post(f"http://{ready['http']}/invocations", rows[:50].to_json(orient="records"))
        self.assertEqual(found["predictions"], best.predict(rows[:50]))

    def test_8_a_model_for_another_task_is_named_as_such(self):
        rows = self.rows["telco"]
        joblib.dump(Ridge().fit(rows[["tenure", "SeniorCitizen"]], rows.MonthlyCharges), "charges.joblib")
        run(LAB, "publish", "charges.joblib", "--license", "mit")
        wait("the release", lambda: len(self.search("telco.csv", "--target=none")["candidates"]) == 4)
        [regressor] = self.search("telco.csv", "--label=Churn", "--yes")["left_out"]
        self.assertIn("a regressor cannot be compared with classifiers", regressor["reason"])
        found = self.search("telco.csv", "--label=MonthlyCharges", "--yes")
        self.assertEqual((found["best"], found["near_misses"]), ("charges", []))
        self.assertIn("the label column 'MonthlyCharges' is one of its inputs", " ".join(found["notes"]))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
