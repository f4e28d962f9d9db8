"""Converted `.pt2` files predict as their modules do in PyTorch. `FIELDMARK` names the command."""

import json
import os
import subprocess
import unittest
import venv
import zipfile
from collections.abc import Callable
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import torch
from torch import nn

MLMODEL = """flavors:
  python_function:
    data: data
    loader_module: mlflow.pytorch
  pytorch:
    model_data: data
"""


class Function(nn.Module):
    def __init__(self, function: Callable[[torch.Tensor], torch.Tensor]) -> None:
        super().__init__()
        self.function = function

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.function(x)


class TwoInputs(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.embedding, self.convolution = nn.Embedding(5, 2), nn.Conv2d(3, 2, 3)
        self.norm, self.linear = nn.BatchNorm2d(2), nn.Linear(10, 3)

    def forward(self, image: torch.Tensor, *, ids: torch.Tensor, scale: float) -> dict[str, torch.Tensor]:
        features = self.norm(self.convolution(image)).view(image.size(0), -1)
        hidden = torch.cat([features * scale, self.embedding(ids).mean(1)], 1)
        return {"logits": self.linear(hidden), "hidden": hidden}


def save(path: str, module: nn.Module, *example: torch.Tensor, **options: Any) -> None:
    torch.export.save(torch.export.export(module, example, **options), path)


class ExportedPrograms(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(chdir(self.enterContext(TemporaryDirectory())))
        torch.manual_seed(0)

    def ask(self, *words: str) -> Any:
        done = subprocess.run([os.environ["FIELDMARK"], *words, "--json"], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return json.loads(done.stdout)

    def assert_refused(self, cause: str, *words: str) -> None:
        done = subprocess.run([os.environ["FIELDMARK"], "import", "--from", *words, "refused"], capture_output=True, text=True)
        self.assertNotEqual(done.returncode, 0)
        self.assertRegex(" ".join(done.stderr.split()), cause)
        self.assertFalse(Path("refused").exists())

    def outputs(self, package: str, **inputs: torch.Tensor) -> dict[str, torch.Tensor]:
        Path("input.json").write_text(json.dumps({name: tensor.tolist() for name, tensor in inputs.items()}))
        outputs = self.ask("run", f"./{package}", "--input", "input.json")["outputs"]
        return {output["name"]: torch.tensor(output["data"]).reshape(output["shape"]) for output in outputs}

    def assert_accuracy(self, model: str, module: nn.Module) -> None:
        """The labels are PyTorch's predictions, except in the first of 20 rows."""
        rows = torch.randn(20, 2)
        labels = module(rows).argmax(1).tolist()
        self.assertEqual(set(labels), {0, 1})
        labels[0] = 1 - labels[0]
        lines = [f"{label},{a},{b}\n" for label, (a, b) in zip(labels, rows.tolist(), strict=True)]
        Path("data.csv").write_text("label,a,b\n" + "".join(lines))
        self.assertAlmostEqual(self.ask("evaluate", model, "--dataset", "data.csv")["models"][0]["score"], 0.95)

    def test_several_inputs_and_outputs_get_a_variable_batch_size(self) -> None:
        module = TwoInputs().eval()
        save("two.pt2", module, torch.rand(1, 3, 4, 4), kwargs={"ids": torch.tensor([[0, 3, 4]]), "scale": 3.0})
        self.ask("import", "--from", "two.pt2")
        self.assertEqual(sorted(os.listdir("two")), ["README.md", "fieldmark.toml", "model.onnx", "sample.json"])
        self.assertNotIn(Path(__file__).name.encode(), Path("two/model.onnx").read_bytes())
        image, ids = torch.rand(5, 3, 4, 4), torch.randint(5, (5, 3))
        torch.testing.assert_close(self.outputs("two", image=image, ids=ids), module(image, ids=ids, scale=3.0))

    def test_an_mlflow_directory_is_evaluated_and_takes_labels(self) -> None:
        module = nn.Linear(2, 2, bias=False).eval()
        Path("run/data").mkdir(parents=True)
        Path("run/MLmodel").write_text(MLMODEL)
        save("run/data/model.pt2", module, torch.rand(3, 2), dynamic_shapes=({0: torch.export.Dim.AUTO},))
        self.assert_accuracy("./run", module)
        self.ask("import", "--from", "run", "--labels=no,yes", "named")
        self.assertIn('labels = ["no", "yes"]', Path("named/fieldmark.toml").read_text())
        self.ask("check", "named")
        self.assert_refused("--labels needs a different name for each class", "run", "--labels=a,b,c")

    def test_a_model_that_mixes_records_keeps_its_batch_size(self) -> None:
        module = Function(lambda x: x - x.mean())
        save("mixed.pt2", module, torch.rand(3, 2))
        notes = " ".join(self.ask("import", "--from", "mixed.pt2")["notes"])
        self.assertIn("the batch size is fixed at 3", notes)
        self.assertIn("depends on the other records", notes)
        rows = torch.rand(3, 2)
        torch.testing.assert_close(self.outputs("mixed", x=rows), {"output": module(rows)})
        self.assert_accuracy("mixed.pt2", module)

    def test_an_example_that_cannot_reveal_mixed_records_keeps_its_batch_size(self) -> None:
        # The export makes a constant of the first index, so that every record of a larger batch would read the first.
        module = Function(lambda ids: ids.float()[torch.arange(ids.shape[0]), ids.argmax(1)])
        save("pooled.pt2", module, torch.ones(1, 4, dtype=torch.long))
        notes = " ".join(self.ask("import", "--from", "pooled.pt2")["notes"])
        self.assertIn("the batch size is fixed at 1", notes)
        self.assertIn("otherwise scored as a regression", notes)
        self.assertNotIn("depends on the other records", notes)

    def test_a_statistic_of_one_record_does_not_become_that_of_a_batch(self) -> None:
        pixels = torch.tensor([[0, 3, 9, 16]], dtype=torch.uint8)
        save("scaled.pt2", Function(lambda x: x.float() / x.float().max()), pixels)
        save("filled.pt2", Function(lambda x: x.where(x.isfinite(), x.where(x == x, 0).mean(0))), torch.rand(1, 4))
        for name in ("scaled.pt2", "filled.pt2"):
            self.assertIn("the batch size is fixed at 1", " ".join(self.ask("import", "--from", name)["notes"]))

    def test_a_model_that_reads_earlier_records_is_named(self) -> None:
        save("running.pt2", Function(lambda x: x.cumsum(0)), torch.rand(3, 2))
        self.assertIn("depends on the other records", " ".join(self.ask("import", "--from", "running.pt2")["notes"]))

    def test_programs_without_reproducible_outputs_are_refused(self) -> None:
        save("training.pt2", nn.Dropout(), torch.rand(3, 2))
        self.assert_refused(r"training mode; call model\.eval", "training.pt2")
        save("scalar.pt2", Function(lambda x: x.sum(1).squeeze()), torch.rand(1, 2))
        self.assert_refused(r"no batch dimension; use squeeze\(-1\)", "scalar.pt2")
        save("random.pt2", Function(lambda x: x + torch.rand_like(x)), torch.rand(3, 2))
        self.assert_refused("output 'output' differs from the original's", "random.pt2")

    def test_files_that_cannot_be_converted_are_refused_with_the_cause(self) -> None:
        module = nn.Linear(2, 2)
        save("model.pt2", module, torch.rand(3, 2))
        content = Path("model.pt2").read_bytes()
        weights = module.weight.detach().numpy().tobytes()
        for damaged in (b"", content[: len(content) // 2], content.replace(weights, bytes(len(weights)))):
            Path("damaged.pt2").write_bytes(damaged)
            self.assert_refused("the file is damaged", "damaged.pt2")
        Path("compiled.pt2").write_bytes(content)
        with zipfile.ZipFile("compiled.pt2", "a") as archive:
            archive.writestr("model/data/aotinductor/model/model.wrapper.so", b"")
        self.assert_refused("AOTInductor package.*torch.export.save", "compiled.pt2")
        self.assert_refused("torch.export.*without --no-run", "model.pt2", "--no-run")
        venv.create("empty")
        Path("python").write_text(f'#!/bin/sh\nunset PYTHONPATH\nexec "{Path.cwd()}/empty/bin/python" "$@"\n')
        Path("python").chmod(0o755)
        self.assert_refused("PyTorch is not installed; install the package torch", "model.pt2", "--python=./python")


if __name__ == "__main__":
    unittest.main()
