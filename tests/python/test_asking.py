"""Language models behind a server, compared on a DataFrame."""

import json
import os
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

import pandas

import fieldmark


class Models(BaseHTTPRequestHandler):
    """`smol` knows where every text belongs, and `smol-q4` takes all of them for questions about money."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.answer({"data": [{"id": "smol"}, {"id": "smol-q4"}]} if self.path == "/v1/models" else None)

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        text = asked["messages"][-1]["content"]
        said = "delivery" if asked["model"] == "smol" and "parcel" in text else "billing"
        self.answer({"model": asked["model"], "choices": [{"finish_reason": "stop", "message": {"content": said}}]})

    def answer(self, body: object) -> None:
        data = json.dumps(body).encode()
        self.send_response(404 if body is None else 200)
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_: object) -> None:
        pass


class Asking(unittest.TestCase):
    def test_two_models_are_compared_on_a_frame(self) -> None:
        folder = self.enterContext(TemporaryDirectory())
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder)
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Models))
        Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        texts = [f"Where is {thing} number {at}?" for at in range(40) for thing in ("my parcel", "the invoice")]
        frame = pandas.DataFrame({"text": texts, "label": ["delivery", "billing"] * 40}, index=range(7, 87))
        found = fieldmark.evaluate(frame, ["smol", "smol-q4"], endpoint=f"http://127.0.0.1:{server.server_port}")
        self.assertEqual(found["model"].tolist(), ["smol", "smol-q4"])
        self.assertEqual(found["overall"].tolist(), [1.0, 0.5])
        self.assertGreater(found[0]["answers_per_second"], 0)
        self.assertEqual((found[0]["truncated"], found[0]["reused"]), (0, 0))
        self.assertIn("<td>smol-q4</td>", found._repr_html_())
        self.assertEqual(list(Path().iterdir()), [])


if __name__ == "__main__":
    unittest.main()
