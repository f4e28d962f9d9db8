"""How `evaluate` passes its arguments and reads predictions, with a mock in place of the binary."""

import json
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pandas

import fieldmark

RECORDS = [
    {"id": "007", "model": "m", "prediction": "NA", "score": 1, "latency": 0.5, "repetition": 1, "response": "a\u2028b\nc"},
    {"id": "1e3", "model": "m", "prediction": None, "score": None, "error": "timed out"},
]
RESULT = {"models": [{"name": "m", "score": 1.0, "slices": {}, "answering": {"truncated": 2, "reused": 3}}]}


class Arguments(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(patch("fieldmark.node.ask", self.ask))

    def ask(self, words: list[str]) -> object:
        self.words = words
        options = [word.split("=", 1) for word in words if "=" in word]
        self.scores = [Path(file).read_text("utf-8") for name, file in options if name == "--scores"]
        for file in [Path(file) for name, file in options if name == "--predictions"]:
            if file.suffix == ".csv":
                pandas.DataFrame(RECORDS, dtype=object).to_csv(file, index=False)
            else:
                file.write_text("".join(json.dumps(row, ensure_ascii=False) + "\n" for row in RECORDS), "utf-8")
        return RESULT

    def test_options_become_flags(self) -> None:
        found = fieldmark.evaluate("a.xlsx", "m", sheet="Q 1", task=["a.toml", Path("b.yaml")], judge="big", limit=5)
        flags = ["--dataset=a.xlsx", "--sheet=Q 1", "--task=a.toml", "--task=b.yaml", "--judge=big", "--limit=5"]
        self.assertEqual(self.words, ["evaluate", *flags, "--", "m"])
        self.assertEqual((found[0]["truncated"], found[0]["reused"]), (2, 3))
        fieldmark.evaluate(models="m", task=Path("own.yaml"))
        self.assertEqual(self.words, ["evaluate", "--task=own.yaml", "--", "m"])

    def test_the_positive_class_and_mappings_become_flags(self) -> None:
        fieldmark.evaluate("a.csv", "m", positive=0, threshold=0.2, label_map={1: "<=50K"}, columns={"a,b": "c"})
        self.assertEqual(self.words[2:-2], ["--positive=0", "--threshold=0.2", r"--label-map=1=<\=50K", r"--column=a\,b=c"])

    def test_the_roles_of_a_table_of_predictions_become_flags(self) -> None:
        with TemporaryDirectory() as folder:
            table = Path(folder, "t.csv")
            table.touch()
            fieldmark.evaluate(scores=table, prediction=["a", "b"], attributes="sex", target="class")
        flags = ["--attributes=sex", "--target=class", "--prediction=a", "--prediction=b"]
        self.assertEqual([word for word in self.words if word in flags], flags)

    def test_weights_are_passed_on(self) -> None:
        self.assertIsNone(fieldmark.evaluate("a.csv", "m", weight="w").weighting)
        self.assertEqual(self.words[2:-2], ["--weight=w"])

    def test_with_sites_the_best_model_within_them_comes_first(self) -> None:
        self.assertIsNone(fieldmark.evaluate("a.csv", "m", site="hospital").sites)
        self.assertEqual(self.words[2:-2], ["--site=hospital"])
        means = {"b": {"value": 0.7, "lo": 0.6, "hi": 0.8}, "a": {"value": 0.5, "lo": 0.4, "hi": 0.6}}
        scores = [{"model": name, "mean": mean, "sites": [mean, None]} for name, mean in means.items()]
        sites = {"sites": [{"name": "north"}, {"name": "south"}], "scores": scores, "winner": "b"}
        models = [{"name": name, "score": 1.0, "slices": {}} for name in "ab"]
        with patch("fieldmark.node.ask", return_value={"models": models, "sites": sites, "site_metric": "auroc"}):
            found = fieldmark.evaluate("a.csv", ["a", "b"], site="hospital")
        shown = [[row[name] for name in ("model", "within_sites", "site:north", "site:south")] for row in found]
        self.assertEqual(shown, [["b", 0.7, 0.7, None], ["a", 0.5, 0.5, None]])
        self.assertEqual(found.sites, sites)

    def test_predictions_keep_their_strings_and_have_every_column(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory()))
        for where in (True, folder / "kept.jsonl", str(folder / "kept.csv")):
            frame = fieldmark.evaluate("a.csv", "m", predictions=where).predictions
            self.assertEqual(list(frame)[6:], ["target", "metric", "slice", "repetition", "response"])
            self.assertEqual(frame["id"].tolist(), ["007", "1e3"])
            self.assertEqual(frame.loc[0, ["prediction", "score", "response"]].tolist(), ["NA", 1.0, "a\u2028b\nc"])
            self.assertEqual(frame["score"].isna().tolist(), [False, True])
        self.assertEqual(sorted(file.name for file in folder.iterdir()), ["kept.csv", "kept.jsonl"])

    def test_each_frame_of_scores_is_a_file(self) -> None:
        frame = fieldmark.evaluate("a.csv", "m", predictions=True).predictions
        fieldmark.evaluate(scores=[frame, frame.assign(model="other")])
        self.assertIn("\n007,m,NA,1.0,0.5,,,,,1,", self.scores[0])
        self.assertIn("\n1e3,other,,,,timed out,", self.scores[1])

    def test_pandas_is_needed_only_for_the_frame(self) -> None:
        with patch.dict("sys.modules", pandas=None):
            found = fieldmark.evaluate("a.csv", "m", predictions=True)
            self.assertEqual(found[0]["model"], "m")
        self.assertEqual(len(found.predictions), 2)


if __name__ == "__main__":
    unittest.main()
