"""`hf:` names, with a mock hub."""

import contextlib
import io
import os
import shutil
import subprocess
import sys
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

from people import data_folder

import fieldmark

HERE = Path(__file__).resolve().parent


class Sources(unittest.TestCase):
    def test_a_hub_model_predicts_and_is_published_after_confirmation(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        repository = folder / "hub/acme/digits"
        repository.mkdir(parents=True)
        shutil.copy(HERE / "../../demo/assets/mlp/model.onnx", repository)
        command = [sys.executable, str(HERE / "mock_hub.py"), str(folder / "hub")]
        hub = self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert hub.stdout is not None
        variables = {name: value for name, value in os.environ.items() if not name.startswith(("HF_", "HUGGING"))}
        variables |= {"HF_ENDPOINT": hub.stdout.readline().strip(), "HF_HUB_ETAG_TIMEOUT": "120"}
        variables |= {"XDG_CACHE_HOME": str(folder / "cache"), "HF_HUB_DOWNLOAD_TIMEOUT": "120"}
        self.enterContext(mock.patch.dict(os.environ, variables, clear=True))
        node = fieldmark.Node(data_folder(folder / "node"))

        self.assertEqual(len(node.predict([[0.0] * 64] * 2, "hf:acme/digits")), 2)
        with contextlib.redirect_stderr(io.StringIO()) as printed:
            with self.assertRaisesRegex(fieldmark.FieldmarkError, "states no licence.*pass confirm_redistribution=True$"):
                node.publish("hf:acme/digits")
            self.assertEqual(node.publish("hf:acme/digits", dry_run=True, confirm_redistribution=True), "digits@1.0.0")
            self.assertIn("is unfinished: its licence is 'unstated'", printed.getvalue())
            self.assertEqual(len(node.search()), 0)
            published = node.publish("hf:acme/digits", name="mine", version="2.0.0", confirm_redistribution=True)
        self.assertEqual(published, "mine@2.0.0")
        self.assertEqual(node.show("mine")["origin"]["source"], "hf:acme/digits")

    def test_a_model_file_is_imported_and_published_without_a_name(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True))).resolve()
        self.enterContext(contextlib.chdir(folder))
        shutil.copy(HERE / "../../demo/assets/mlp/model.onnx", "digits.onnx")
        node = fieldmark.Node(data_folder(folder / "node"))
        with contextlib.redirect_stderr(io.StringIO()) as printed:
            self.assertEqual([node.publish("digits.onnx", license="mit") for _ in range(2)], ["digits@1.0.0"] * 2)
        self.assertIn(f"The package is in {folder / 'digits'}.", printed.getvalue())
        self.assertEqual([release["license"] for release in node.search()], ["mit"])
