"""Checks that every table of scores has its warning: drive_warnings.py CASES.

`cli/src/commands/warning_tests.rs` writes the cases, each a warning and the JSON with which the commands return it.
"""

import json
import sys
from contextlib import redirect_stderr
from html import escape
from io import StringIO
from pathlib import Path
from unittest.mock import patch

import fieldmark


def check(case):
    def respond(words):
        if words[0] == "leaderboard":
            return case["disclosures" if "--format=disclosures" in words else "board"]
        return case if words[0] == "verify" else case[words[0]]

    node = fieldmark.Node()
    node._ask = lambda *words: respond(words)
    with patch("fieldmark.node.ask", respond), redirect_stderr(StringIO()) as printed:
        scores = [node.leaderboard("a"), node.verify("a.proof")["leaderboard"], node.evaluate("a.csv", "a")]
        quoted = [node.search("a"), node.results("a"), node.findings("a")]
    message = case["warning"]["message"]
    assert printed.getvalue().count("warning: ") == 2, printed.getvalue()
    for table in scores:
        assert table.warnings == [case["warning"]], table.conclusion
    for table in scores + quoted:
        assert table[0]["warning"] == message, table
        assert repr(table).count(message) == 1 and escape(message) in table._repr_html_(), table


if __name__ == "__main__":
    for one in json.loads(Path(sys.argv[1]).read_text("utf-8")):
        check(one)
