"""How the three joins pass a table and their options, with a mock in place of the binary."""

import unittest
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pandas

import fieldmark

FRAME = pandas.DataFrame({"id": ["a", "b"], "x": [1, 2], "label": ["yes", "no"]})
JOINS = {
    "challenge": lambda data, **keywords: fieldmark.join("s", data, **keywords),
    "feedback": lambda data, **keywords: fieldmark.join_series("s", dataset=data, **keywords),
    "campaign": lambda data, **keywords: fieldmark.join_campaign("s", data, **keywords),
}


class Joins(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(patch.object(fieldmark.Node, "_ask", side_effect=self.ask))
        self.datasets: list[dict[str, Any]] = []
        self.commands: list[tuple[str, ...]] = []
        self.snapshot: dict[str, str] | None = {"file": "copy"}

    def ask(self, *words: str) -> object:
        """Lists datasets and consents, and registers the file of a join."""
        if words == ("data", "list"):
            return {"datasets": self.datasets}
        if words == ("consents",):
            return {"consents": [{"dataset": row["name"]} for row in self.datasets]}
        self.commands.append(words)
        file = Path(words[2].removeprefix("--dataset="))
        if file.is_file():
            self.assertEqual(file.read_text("utf-8"), FRAME.to_csv(index=False))
            self.datasets.append({"name": file.stem, "path": str(file), "snapshot": self.snapshot})
        return {}

    def test_a_table_is_joined_as_a_file_and_then_by_its_name(self) -> None:
        for kind, join in JOINS.items():
            with self.subTest(kind):
                self.datasets.clear()
                self.commands.clear()
                for _ in range(2):
                    join(FRAME.copy(), epsilon=6, open=True, distinct_traffic=True)
                (dataset,), (first, second) = self.datasets, self.commands
                self.assertRegex(dataset["name"], "^frame-[0-9a-f]{8}$")
                self.assertEqual(first[:3], (kind, "join", f"--dataset={dataset['path']}"))
                self.assertEqual(second, (kind, "join", f"--dataset={dataset['name']}", *first[3:]))
                self.assertLessEqual({"--budget=6", "--open", "--distinct-traffic"}, set(first))

    def test_a_table_that_the_node_does_not_copy_is_not_joined(self) -> None:
        self.snapshot = None
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "save it to a file"):
            fieldmark.join_series("s", dataset=FRAME)
        name = self.datasets[0]["name"]
        self.assertEqual(self.commands[1:], [("feedback", "leave", "--", "s"), ("data", "remove", "--", name)])

    def test_the_label_map_of_a_file_is_stated_to_the_join(self) -> None:
        with patch.object(Path, "exists", return_value=True):
            fieldmark.join("s", "own.csv", label_map={1: "yes"})
        add, join = self.commands
        self.assertEqual(add[:3], ("data", "add", "--name=own"))
        self.assertEqual(join, ("challenge", "join", "--dataset=own", "--label-map=1=yes", "--", "s"))

    def test_a_series_takes_a_label_map_and_column_names(self) -> None:
        fieldmark.join_series("s", dataset="own", label_map={1: "yes"}, columns={"a": "x"})
        self.assertEqual(self.commands, [("feedback", "join", "--dataset=own", "--label-map=1=yes", "--column=a=x", "--", "s")])


if __name__ == "__main__":
    unittest.main()
