"""The audit log, read and verified without a node."""

import datetime
import subprocess
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

import fieldmark
from fieldmark.program import program


class Audit(unittest.TestCase):
    def test_entries_are_rows_and_a_modified_export_raises(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory()))
        command, node, export = [program(), "--home", folder / "node"], fieldmark.Node(folder / "node"), folder / "audit.jsonl"
        subprocess.run([*command, "init", "--trust", "ab" * 32], check=True, capture_output=True)
        log = node.audit(since=datetime.date(2020, 1, 1))
        self.assertEqual([(entry["action"], entry["cause"]) for entry in log], [("log-start", "node"), ("trust", "user")])
        self.assertEqual(len(node.audit(since=datetime.datetime(2999, 1, 1, tzinfo=datetime.UTC))), 0)

        head = node.verify_audit()["head"]
        self.assertEqual(head, f"1:{log[1]['hash']}")
        export.write_bytes(subprocess.check_output([*command, "audit", "--format", "jsonl"]))
        self.assertEqual(node.verify_audit(export, head=head)["entries"], 2)
        export.write_bytes(export.read_bytes().replace(b"abab", b"cdcd"))
        with self.assertRaises(fieldmark.FieldmarkError) as raised:
            node.verify_audit(export)
        self.assertEqual(raised.exception.code, "broken-chain")
