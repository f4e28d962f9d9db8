"""A local Hugging Face Hub for tests: `python3 mock_hub.py ROOT` serves each directory ROOT/OWNER/NAME and prints its URL.

Like the real hub, it paginates listings and redirects weights to a second host, which rejects tokens. Every request is
appended to ROOT/requests.log. A repository's optional `.hub.json` is read for each request:

    gated, private   access needs the token "hf_test"
    moved            the name that the repository is redirected to
    cut              weights responses end after this many bytes
    stop             nothing beyond this offset of the weights is ever sent
    corrupt          the path of a file whose last byte is changed
    rate_limit       the RateLimit header of a 429 response to the next request, which also deletes `.hub.json`
    no_ranges        Range headers are ignored
    task             the pipeline_tag that the API reports
"""

import hashlib
import json
import re
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from socketserver import TCPServer, ThreadingMixIn
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

TOKEN = "hf_test"
PAGE = 3
LFS = (".safetensors", ".gguf", ".onnx", ".bin")


def entry(repository: Path, file: Path) -> dict[str, Any]:
    """Returns a file's entry in the listing."""
    content = file.read_bytes()
    oid = hashlib.sha1(b"blob %d\0" % len(content) + content).hexdigest()
    listed: dict[str, Any] = {"type": "file", "path": str(file.relative_to(repository)), "size": len(content), "oid": oid}
    if file.suffix in LFS:
        listed["lfs"] = {"oid": hashlib.sha256(content).hexdigest(), "size": len(content), "pointerSize": 130}
    return listed


class Server(ThreadingMixIn, HTTPServer):
    """Serves `root` on a free loopback port."""

    daemon_threads = True

    def __init__(self, root: Path, storage: "Server | None") -> None:
        """Creates the hub if `storage` is given, and otherwise the host of its weights."""
        super().__init__(("127.0.0.1", 0), Handler)
        self.root, self.storage = root, storage
        self.url = f"http://127.0.0.1:{self.server_address[1]}"

    def server_bind(self) -> None:
        """Binds without the reverse DNS lookup of `HTTPServer`."""
        TCPServer.server_bind(self)


class Handler(BaseHTTPRequestHandler):
    """Handles one request."""

    server: Server

    def do_GET(self) -> None:
        """Serves a revision, a listing or a file."""
        url = urlsplit(self.path)
        found = re.fullmatch(r"(?:/api/models)?/([\w-]+/\w[\w.-]*)(?:/(revision|tree|resolve)/([^/]+)/?(.*))?", url.path)
        if found is None or not (repository := self.server.root / found[1]).is_dir():
            return self.fail(401, "RepoNotFound")
        name, route, revision, path = found[1], found[2], unquote(found[3] or "main"), unquote(found[4] or "")
        options = json.loads(file.read_text()) if (file := repository / ".hub.json").exists() else {}
        files = [entry(repository, file) for file in sorted(repository.rglob("[!.]*")) if file.is_file()]
        commit = hashlib.sha1(json.dumps(files).encode()).hexdigest()
        is_allowed = self.headers["Authorization"] == f"Bearer {TOKEN}" or self.server.storage is None
        if "rate_limit" in options:
            (repository / ".hub.json").unlink()
            self.reply(429, {"RateLimit": options["rate_limit"]})
        elif "moved" in options:
            self.reply(307, {"Location": self.path.replace(name, options["moved"])})
        elif options.get("private") and not is_allowed:
            self.fail(401, "RepoNotFound")
        elif revision not in ("main", "refs/pr/1", commit):
            self.fail(404, "RevisionNotFound")
        elif route == "tree":
            start = int(parse_qs(url.query).get("cursor", ["0"])[0])
            link = f'<{self.server.url}{url.path}?recursive=true&cursor={start + PAGE}>; rel="next"'
            self.reply(200, {"Link": link} if start + PAGE < len(files) else {}, json.dumps(files[start:][:PAGE]).encode())
        elif route != "resolve":
            access = {"gated": options.get("gated", False), "private": options.get("private", False)}
            task = {"pipeline_tag": options["task"]} if "task" in options else {}
            siblings = [{"rfilename": file["path"]} for file in files]
            self.reply(200, {}, json.dumps({"id": name, "sha": commit, "siblings": siblings, **access, **task}).encode())
        elif options.get("gated") and not is_allowed:
            self.fail(401, "GatedRepo")
        elif (listed := next((file for file in files if file["path"] == path), None)) is None:
            self.reply(404, {"X-Error-Code": "EntryNotFound", "X-Repo-Commit": commit})
        else:
            self.send_file(repository, listed, commit, options)
        return None

    def do_HEAD(self) -> None:
        """Sends the headers of a GET request."""
        self.do_GET()

    def send_file(self, repository: Path, listed: dict[str, Any], commit: str, options: dict[str, Any]) -> None:
        """Sends a file or a range of it, or redirects to the host of the weights."""
        etag = f'"{listed.get("lfs", listed)["oid"]}"'
        if "lfs" in listed and self.server.storage is not None:
            linked = {"X-Repo-Commit": commit, "X-Linked-Etag": etag, "X-Linked-Size": str(listed["size"])}
            return self.reply(302, {"Location": self.server.storage.url + self.path, **linked})
        if self.server.storage is None and "Authorization" in self.headers:
            return self.fail(400, "TokenSentToStorage")
        content = (repository / listed["path"]).read_bytes()
        if options.get("corrupt") == listed["path"]:
            content = content[:-1] + bytes([content[-1] ^ 1])
        asked = None if options.get("no_ranges") else re.fullmatch(r"bytes=(\d+)-", self.headers["Range"] or "")
        start, size = int(asked[1]) if asked else 0, len(content)
        end = min(start + options.get("cut", size), options.get("stop", size)) if "lfs" in listed else size
        headers = {"ETag": etag, "X-Repo-Commit": commit, "Content-Length": str(size - start)}
        if asked:
            headers["Content-Range"] = f"bytes {start}-{size - 1}/{size}"
        return self.reply(206 if asked else 200, headers, content[start:end])

    def fail(self, status: int, code: str) -> None:
        """Sends an error as the hub does."""
        self.reply(status, {"X-Error-Code": code})

    def reply(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        """Logs the request and sends a response."""
        with (self.server.root / "requests.log").open("a") as log:
            print(self.command, status, self.path, self.headers["Range"] or "", file=log)
        self.send_response_only(status)
        for name, value in {"Content-Length": str(len(body)), "Connection": "close", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)


def main() -> None:
    """Serves until standard input is closed."""
    root = Path(sys.argv[1])
    storage = Server(root, None)
    hub = Server(root, storage)
    for server in (storage, hub):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    print(hub.url, flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
