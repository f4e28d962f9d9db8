"""Every function that takes a dataset passes a DataFrame and "feedback:MODEL" to its command, with a mock in place of the binary."""

import inspect
import re
import unittest
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pandas

import fieldmark

FRAME = pandas.DataFrame({"id": ["a", "b"], "marker": [17, 19], "label": ["no", "yes"]})
# Besides the required arguments, what a parameter needs with it.
COMPANIONS = {
    ("evaluate", "data"): {"models": "m"},
    ("evaluate", "topics"): {"data": "d.csv", "models": "m"},
    ("simulate", "data"): {"models": "m"},
}


class Stop(Exception):
    pass


def dataset_parameters():
    """The parameters that have the type `Data`, or a dataset's name. A new function is found by itself."""
    for name in fieldmark.__all__:
        function = getattr(fieldmark, name)
        for parameter in inspect.signature(function).parameters.values() if inspect.isroutine(function) else ():
            if parameter.name in ("data", "dataset") or re.search(r"\bData(Frame)?\b", str(parameter.annotation)):
                yield name, parameter.name


class Datasets(unittest.TestCase):
    def passed(self, name, parameter, value, **others):
        """The values in the commands of a call, up to the first that has the dataset. A file stands for its content."""
        found = []

        def run(command, **_):
            for word in map(str, command):
                text = word.partition("=")[2] if word.startswith("--") else word
                found.append(Path(text).read_text() if text.endswith(".csv") and Path(text).is_file() else text)
            raise Stop

        function = getattr(fieldmark, name)
        parameters = inspect.signature(function).parameters.values()
        required = {one.name: "x" for one in parameters if one.default is one.empty}
        if name == "simulate":
            scenario = Path(self.enterContext(TemporaryDirectory()), "scenario.toml")
            scenario.touch()
            required = {"scenario": scenario, "sites": [100]}
        arguments = {**required, **COMPANIONS.get((name, parameter), {}), parameter: value, **others}
        with patch("subprocess.Popen", run), patch("fieldmark.program.program"), patch("fieldmark.lifetime.use"):
            with patch.object(fieldmark.Node, "_registered", return_value=None), suppress(Stop):
                function(**arguments, **({"model": "m"} if name == "log" else {}))
        return found

    def test_the_functions_are_found(self) -> None:
        expected = "add_dataset evaluate feedback join join_campaign join_series log plan_campaign predict rank simulate"
        self.assertLessEqual(set(expected.split()), {name for name, _ in dataset_parameters()})

    def test_a_frame_becomes_a_file(self) -> None:
        for name, parameter in dataset_parameters():
            with self.subTest(function=name, parameter=parameter):
                self.assertIn(FRAME.to_csv(index=False), self.passed(name, parameter, FRAME))

    def test_traffic_keeps_its_name(self) -> None:
        for name, parameter in dataset_parameters():
            if parameter in ("data", "dataset"):
                with self.subTest(function=name):
                    # `predict` exports the requests first.
                    expected = {"export", "risk"} if name == "predict" else {"feedback:risk"}
                    self.assertLessEqual(expected, set(self.passed(name, parameter, "feedback:risk")))

    def test_a_join_with_traffic_keeps_its_budget(self) -> None:
        self.assertIn("2.5", self.passed("join", "data", "feedback:risk", epsilon=2.5))


if __name__ == "__main__":
    unittest.main()
