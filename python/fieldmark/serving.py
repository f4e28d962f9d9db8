"""Runs `fieldmark serve` for as long as Python needs it, and sends rows to it."""

import json
import os
import subprocess
import threading
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any
from urllib.parse import quote
from uuid import uuid4

from fieldmark import exporting, packages, recording
from fieldmark.connection import Connection, LabelMap, StrPath, mappings, options
from fieldmark.program import FieldmarkError, Isolation, environment, error, program, report, sandboxed
from fieldmark.table import Row, Table

# The rows of one request. With 1,000 classes, their response is far below the server's limits.
_REQUEST_ROWS = 1000
# How long a server may take to finish its requests before it is killed.
_STOP_SECONDS = 120
_CODES = {400: "invalid", 401: "refused", 403: "refused", 404: "not-found", 413: "invalid", 504: "timed-out"}


class Server:
    """A running model server. `url` is its address, and `models` lists what it serves, each as `name@version`.

    It stops at the end of its `with` block, with `stop`, or when Python exits.
    """

    def __init__(self, command: Sequence[StrPath], token: str | None, resources: ExitStack) -> None:
        """Starts the server and waits until it is ready. It closes `resources` when it stops. Use `fieldmark.serve` instead."""
        variables = dict(environment() or os.environ)
        self._token = token or variables.get("FIELDMARK_SERVE_TOKEN") or variables.get("FIELDMARK_CLIENT_TOKEN")
        if token:
            # Other users can read a command line.
            variables["FIELDMARK_SERVE_TOKEN"] = token
        self._log: IO[str] = resources.enter_context(TemporaryFile("a+", encoding="utf-8", errors="replace"))
        # In its own session, interrupting a notebook's cell does not stop it.
        self._process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log, env=variables, start_new_session=True
        )
        resources.callback(_terminate, self._process)
        _stop_with_python(self._process, resources)
        ready = self._wait_until_ready()
        self.url = f"http://{ready['http']}"
        self.grpc: str | None = ready["grpc"]
        self.models = [f"{model['name']}@{model['version']}" for model in ready["models"]]
        self._records = "feedback" in ready
        self._connection = HTTPConnection(ready["http"])
        resources.callback(self._connection.close)
        self._lock = threading.Lock()
        self._warned: set[str] = set()
        # If the start fails before this line, the caller closes them.
        self._resources = resources.pop_all()

    def __enter__(self) -> "Server":
        """Returns the server, which is already running."""
        return self

    def __exit__(self, *_: object) -> None:
        """Stops the server."""
        self.stop()

    def __repr__(self) -> str:
        """Names the models, and the address or that the server has stopped."""
        return f"<Server of {', '.join(self.models)}: {self.url if self._process.poll() is None else 'stopped'}>"

    def predict(self, data: Any, model: str | None = None, *, id: Any = None, slice: Any = None, person: Any = None) -> Table:
        """Returns a row for each row of `data`: a `label`, its `probability` and `probability:CLASS`, or a `value`.

        `data` is a DataFrame, an Arrow table, an array, or a list of texts or dicts. `model` is a name or `name@version`, and
        is needed only if the server has several. Other predictions, such as a list of labels, are in the column `prediction`.

        `id`, `slice` and `person` are as in `fieldmark.predict`. On a server with `feedback`, each row without an id gets
        one, and the column `id` is the key by which `fieldmark.feedback` takes its label.
        """
        if isinstance(data, str | os.PathLike):
            raise FieldmarkError("pass a DataFrame, an array or a list of texts; fieldmark.predict reads files", "usage")
        data = data.to_pandas() if hasattr(data, "to_pandas") else data
        if self._records and id is None and len(data):
            id = [uuid4().hex for _ in range(len(data))]
        data, caller = recording.identify(data, id, slice, person)
        columns, rows = _cells(data)
        route = f"{self._route(model)}/invocations"
        found: list[Row] = []
        for part, tag in _requests(rows, caller, self._records):
            body = {"inputs": part} if columns is None else {"dataframe_split": {"columns": columns, "data": part}}
            try:
                found += _predictions(self._request(route, {**body, **tag}))
            except FieldmarkError as failure:
                if not found:
                    raise
                raise FieldmarkError(f"after the first {len(found)} rows: {failure}", failure.code) from None
        index = data.index if hasattr(data, "columns") else None
        return Table(found if caller is None else caller.added_to(found), index=index)

    def reload(self) -> list[str]:
        """Loads the versions that `pull` has fetched and the packages that have changed, without downtime. Returns `models`."""
        for name in self._names():
            self._request(f"/v2/repository/models/{quote(name, safe='')}/load", {})
        self.models = [f"{one['name']}@{one['version']}" for one in self._request("/v2/repository/index", {"ready": True})]
        return self.models

    def stop(self) -> None:
        """Finishes the running requests, writes what was recorded, and stops. Repeating the call changes nothing."""
        self._resources.close()

    def _names(self) -> list[str]:
        return list(dict.fromkeys(model.rpartition("@")[0] for model in self.models))

    def _route(self, model: str | None) -> str:
        names = self._names()
        if model is None and len(names) > 1:
            raise FieldmarkError(f"the server has several models; pass one of {', '.join(names)} as model=", "usage")
        return "/v2/models/" + "/versions/".join(quote(part, safe="") for part in (model or names[0]).split("@", 1))

    def _wait_until_ready(self) -> Row:
        line = self._process.stdout.readline() if self._process.stdout else b""
        status = None if line else self._process.wait()
        self._log.seek(0)
        lines = self._log.readlines()
        for warning in (line for line in lines if line.startswith('{"warning":')):
            report("warning", json.loads(warning)["warning"])
        if status is not None:
            raise error("".join(line for line in lines if not line.startswith(('{"warning":', '{"progress":'))), status)
        return dict(json.loads(line))

    def _request(self, route: str, body: Row) -> Any:
        if self._process.poll() is not None:
            raise FieldmarkError("the server has stopped; use it inside its `with` block, or call serve again", "usage")
        headers = {"Content-Type": "application/json", **({"Authorization": f"Bearer {self._token}"} if self._token else {})}
        content = json.dumps(body, default=_plain).encode()
        with self._lock:
            try:
                try:
                    status, text = self._exchange(route, content, headers)
                except ConnectionError:
                    # The server closes idle connections. A request that is repeated under its id is recorded once.
                    status, text = self._exchange(route, content, headers)
            except (OSError, HTTPException) as failure:
                raise FieldmarkError(f"the server at {self.url} did not respond: {failure}") from failure
        response = json.loads(text) if text else None
        if status != 200:
            raise FieldmarkError((response or {}).get("error", f"status {status}"), _CODES.get(status, "failed"))
        for warning in response.get("warnings", []) if isinstance(response, dict) else []:
            if warning not in self._warned:
                self._warned.add(warning)
                report("warning", warning)
        return response

    def _exchange(self, route: str, content: bytes, headers: dict[str, str]) -> tuple[int, bytes]:
        try:
            self._connection.request("POST", route, content, headers)
            response = self._connection.getresponse()
            return response.status, response.read()
        except BaseException:
            # Also after an interrupt, whose response would otherwise be taken for that of the next request.
            self._connection.close()
            raise


class Serving(Connection):
    """The method of `Node` that wraps `fieldmark serve`."""

    def serve(
        self,
        models: StrPath | Iterable[StrPath],
        *,
        feedback: bool = False,
        feedback_rate: float | None = None,
        label_map: LabelMap | None = None,
        http: str = "127.0.0.1:0",
        grpc: str | None = None,
        token: str | None = None,
        replicas: int | None = None,
        batch_max: int | None = None,
        timeout: int | None = None,
        device: str | None = None,
        memory: str | None = None,
        isolation: Isolation | None = None,
    ) -> Server:
        """Starts a model server, and returns it once it is ready. Use it in a `with` block, which stops it.

        `models` are releases, "hf:OWNER/NAME", or the paths of package directories or ONNX files. With `feedback`, the node
        records the requests, or the fraction `feedback_rate` of them, as the dataset "feedback:MODEL".

        The server listens on a free port of this machine, unless `http` states an address. gRPC needs an address in `grpc`.
        An address that other machines can reach needs a `token`. The other arguments are the options of `fieldmark serve`.
        """
        words = options(feedback=feedback, feedback_rate=feedback_rate, http=http, grpc=grpc, no_grpc=grpc is None)
        words += options(replicas=replicas, batch_max=batch_max, timeout=timeout, device=device, memory=memory)
        words += mappings(label_map, None)
        given = [models] if isinstance(models, str | os.PathLike) else list(models)
        with sandboxed(isolation), ExitStack() as resources:
            named = [_servable(model, resources) for model in given]
            if feedback or not all(name.startswith((".", "/", "hf:")) for name in named):
                # The node downloads releases, and stores what is recorded.
                self._ask("status")
            command: list[StrPath] = [program(), "--json", "--progress", *self._home, "serve", *words, "--", *named]
            return Server(command, token, resources)


def _servable(model: StrPath, resources: ExitStack) -> str:
    """Returns a model as the command names it. A file is imported into a temporary package."""
    if Path(model).is_file():
        folder = resources.enter_context(exporting.scratch())
        return os.path.abspath(packages.package(Path(model), None, Path(model).stem, folder))
    return model if isinstance(model, str) else os.path.abspath(model)


def _terminate(process: "subprocess.Popen[bytes]") -> None:
    with process:
        process.terminate()
        try:
            process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            report("warning", f"the server did not stop within {_STOP_SECONDS} s and was killed")
        finally:
            process.kill()


def _stop_with_python(process: "subprocess.Popen[bytes]", resources: ExitStack) -> None:
    """Has a shell stop the server when its input closes, which the kernel does however this process exits."""
    command = ["/bin/sh", "-c", 'read -r _; kill "$0"', str(process.pid)]
    watcher = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True)
    resources.callback(_terminate, watcher)


def _cells(data: Any) -> tuple[list[str] | None, list[Any]]:
    """Returns the column names, if there are any, and the rows. A missing value of a DataFrame is None."""
    if not hasattr(data, "columns"):
        return None, data.tolist() if hasattr(data, "tolist") else list(data)
    cells = data.astype(object).to_numpy(copy=True)
    cells[data.isna().to_numpy()] = None
    return [str(name) for name in data.columns], cells.tolist()


def _plain(value: Any) -> Any:
    """Converts what JSON lacks: NumPy's values, and dates as a CSV file has them."""
    return value.tolist() if hasattr(value, "tolist") else str(value)


def _requests(rows: list[Any], caller: recording.Caller | None, records: bool) -> Iterable[tuple[list[Any], Row]]:
    """Splits rows into requests, each with its id, slice and person. The server records one id for each request."""
    tags = [] if caller is None else caller.tags()
    if caller is not None and not caller.is_batch and len(tags) != len(rows):
        raise FieldmarkError(f"there are {len(tags)} ids but {len(rows)} rows", "usage")
    if caller is None or not records:
        return ((rows[at : at + _REQUEST_ROWS], {}) for at in range(0, len(rows), _REQUEST_ROWS))
    return zip([rows] if caller.is_batch else ([row] for row in rows), tags, strict=True)


def _predictions(response: Row) -> list[Row]:
    """Converts a response of `/invocations` to rows like those of `fieldmark.predict`."""
    classes, predictions = response.get("classes", []), response["predictions"]
    if isinstance(predictions, dict):
        predictions = [dict(zip(predictions, row, strict=True)) for row in zip(*predictions.values(), strict=True)]
    kind, key = ("probability", "probabilities") if "probabilities" in response else ("score", "scores")
    names = [f"{kind}:{name}" for name in classes]
    # An imported MLflow model may predict a probability or a list instead of its class.
    are_labels = all(one in classes if classes else isinstance(one, str | int) for one in predictions)
    are_values = not classes and all(isinstance(one, float) for one in predictions)
    rows: list[Row] = []
    all_scores: list[list[float]] = response.get(key) or [[]] * len(predictions)
    for prediction, scores in zip(predictions, all_scores, strict=True):
        row: Row = {"label": str(prediction)} if are_labels else {"value" if are_values else "prediction": prediction}
        if are_labels and kind == "probability":
            row["probability"] = scores[classes.index(prediction)]
        rows.append(row | dict(zip(names, scores, strict=False)))
    return rows
