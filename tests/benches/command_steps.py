"""The inputs and commands that commands.py times. Whatever a scenario does between its steps is not timed."""

import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import joblib
import neural
import pandas
from nodes import COMMITTEE, CommandError, Node, free_port, parties
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder

import fieldmark

TRAINING_ROWS, PUBLIC_ROWS = 2_000, 500
ROWS_PER_TEXT, ROWS_PER_PHOTO, PHOTOS_MIN = 10, 300, 50
ROWS_PER_ROUND, ROUNDS_MIN = 10_000, 5
SMALL_DATA = ["--dataset", "public.csv", "--budget", "20", "--yes"]
# Each joins one task with the timed data, because a node works on one at a time.
COMPANIES = ["company", "partner", "third"]
PARTIES = " ".join(parties(COMPANIES))
PYTHON_PARTIES: dict[str, Any] = {"committee": COMMITTEE, "eligible": COMPANIES}
CHALLENGE = f"""name = "contest"
scenario = "Timing commands."
models = ["bank"]
committee = {COMMITTEE}
eligible = {COMPANIES}
epsilon = 1.0
delta = 1e-6
records_max = 1000
min_batch = 3
reports_expected = 3
window_seconds = 86400
"""


class Step(NamedTuple):
    party: str
    command: str
    python: Callable[[fieldmark.Node], object] | None = None
    # Distinguishes the forms of one command.
    form: str = ""
    # Runs a command that does not end by itself, or prints no JSON.
    run: Callable[[], object] | None = None


@dataclass
class Scene:
    program: Path
    table: Path
    rows: int
    stack: ExitStack
    nodes: dict[str, Node] = field(default_factory=dict)

    def node(self, name: str) -> Node:
        return self.nodes.setdefault(name, Node(self.program, Path(name).resolve()))

    def wait_for(self, *words: str, names: Iterable[str] = COMPANIES) -> None:
        """Waits until a command works at some parties, because a record has arrived."""
        for name in names:
            self.node(name).retry(*words)


def save(model: Any, name: str) -> None:
    """Writes a file that is not in the cache of conversions."""
    model.saved_at = time.time_ns()
    joblib.dump(model, name)


def write_inputs(table: Path, rows: int) -> dict[str, pandas.DataFrame]:
    """Writes the model and the tables into the current directory."""
    source = pandas.read_csv(table).sample(frac=1, random_state=0)
    features = source[:TRAINING_ROWS].drop(columns="id")
    labels = features.pop("label")
    words = list(features.select_dtypes(exclude="number"))
    columns = make_column_transformer(
        (OneHotEncoder(handle_unknown="ignore"), words), remainder="passthrough", sparse_threshold=0
    )
    model = make_pipeline(columns, GradientBoostingClassifier(n_estimators=max(10, rows // 1_000), random_state=0))
    fitted = model.fit(features, labels)
    save(fitted, "bank.joblib")
    save(fitted, "closed.joblib")
    data = source[TRAINING_ROWS + PUBLIC_ROWS :].sample(rows, replace=True, random_state=0)
    data = data.assign(id=[f"r{at}" for at in range(rows)]).reset_index(drop=True)
    scored = data[["id"]].assign(time=int(time.time()) - 60, p_yes=model.predict_proba(data[features.columns])[:, 1])
    frames = {"data": data, "scored": scored, "labels": data[["id", "label"]], "public": source[TRAINING_ROWS:][:PUBLIC_ROWS]}
    for name, frame in frames.items():
        frame.to_csv(f"{name}.csv", index=False)
    Path("contest.toml").write_text(CHALLENGE, encoding="utf-8")
    return frames


def serve(node: Node) -> None:
    """Starts a server, and stops it once it has printed that it is ready."""
    command = [*node.command, "serve", "bank", "--http", "127.0.0.1:0", "--no-grpc"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
        is_ready = server.stdout is not None and server.stdout.readline()
        server.terminate()
    if not is_ready:
        raise CommandError("`fieldmark serve` did not start")


def tables(scene: Scene) -> Iterator[Step]:
    frames = write_inputs(scene.table, scene.rows)
    yield from models(scene, frames["data"])
    yield from traffic(frames)
    yield from joins(scene, frames["data"])
    yield from results(scene)
    yield from joint_model(scene)
    yield from discussion(scene)
    yield from administration(scene)


def models(scene: Scene, data: pandas.DataFrame) -> Iterator[Step]:
    yield Step("lab", "import --from bank.joblib bank --license mit")
    yield Step("lab", "reference ./bank --from data.csv --public")
    yield Step("lab", "check ./bank")
    yield Step("lab", "run ./bank")
    yield Step("lab", "publish ./bank", lambda node: node.publish("./bank"))
    scene.wait_for("show", "bank")
    yield Step("company", "search", lambda node: node.search())
    yield Step("company", "pull bank", lambda node: node.pull("bank"))
    yield Step("company", "show bank", lambda node: node.show("bank"))
    yield Step("company", "infer bank", lambda node: node.predict(data[:1].drop(columns=["id", "label"]), "bank"))
    yield Step("company", "bench bank --seconds 1")
    yield Step("company", "serve bank", lambda node: node.serve("bank").stop(), run=partial(serve, scene.node("company")))
    yield Step("company", "ps")
    yield Step("company", "evaluate bank --dataset data.csv", lambda node: node.evaluate(data, "bank"))
    yield Step("company", "search --dataset data.csv", lambda node: node.rank(data), "dataset")
    yield Step("company", "refit bank --dataset data.csv --out ours", lambda node: node.refit(data, "bank", out="ours"))
    yield Step("company", "data views data.csv --out views.csv --severity-of value-noise=3")


def traffic(frames: dict[str, pandas.DataFrame]) -> Iterator[Step]:
    yield Step(
        "company",
        "feedback log live scored.csv --id id --time time --prediction p_yes --classes no,yes",
        lambda node: node.log(frames["scored"], "live", prediction="p_yes", classes=["no", "yes"]),
    )
    yield Step("company", "label")
    yield Step(
        "company",
        "feedback import labels.csv --id id --label label",
        lambda node: node.feedback(frames["labels"], label="label"),
    )
    yield Step("company", "feedback show live", lambda node: node.show_traffic("live"))


def joins(scene: Scene, data: pandas.DataFrame) -> Iterator[Step]:
    yield Step(
        "lab",
        "campaign plan --dataset data.csv --companies 3 --records 5000 --epsilon 4",
        lambda node: node.plan_campaign(data, companies=3, records=5_000, epsilon=4),
    )
    yield Step("lab", "challenge plan contest.toml", lambda node: node.plan_challenge("contest.toml"))
    yield Step("lab", "challenge create contest.toml", lambda node: node.create_challenge("contest.toml"))
    yield Step("lab", "challenge show contest")
    yield Step("lab", f"feedback create bank {PARTIES}", lambda node: node.create_series("bank", **PYTHON_PARTIES))
    yield Step("lab", f"campaign create --improve bank {PARTIES}", lambda node: node.improve("bank", **PYTHON_PARTIES))
    yield Step("company", "data add data.csv --name data --budget 20", lambda node: node.add_dataset(data, "data", epsilon=20))
    scene.wait_for("campaign", "show", "bank-improved")
    yield Step("company", "challenge join contest --dataset data --yes", lambda node: node.join("contest", "data"))
    yield Step(
        "partner",
        "feedback join bank-in-use --dataset data.csv --yes",
        lambda node: node.join_series("bank-in-use", dataset=data),
    )
    yield Step(
        "third",
        "campaign join bank-improved --dataset data.csv --budget 20 --yes",
        lambda node: node.join_campaign("bank-improved", data, epsilon=20),
    )
    for name in ("partner", "third"):
        scene.node(name)("challenge", "join", "contest", *SMALL_DATA)


def joint_model(scene: Scene) -> Iterator[Step]:
    lab, plan, rounds = scene.node("lab"), Path("joint.toml"), max(ROUNDS_MIN, scene.rows // ROWS_PER_ROUND)
    lab(*f"campaign plan --dataset public.csv --companies 3 --records 500 --epsilon 4 {PARTIES} --out {plan}".split())
    text = re.sub(r"(?m)^rounds = .*", f"rounds = {rounds}", plan.read_text(encoding="utf-8"))
    plan.write_text(text.replace("# license", "license"), encoding="utf-8")
    yield Step("lab", f"campaign create {plan}", lambda node: node.create_campaign(plan), "file")
    scene.wait_for("campaign", "show", "joint")
    for name in COMPANIES:
        scene.node(name)("campaign", "join", "joint", *SMALL_DATA)
    lab("campaign", "show", "joint", "--wait")
    yield Step("lab", "campaign show joint", lambda node: node.show_campaign("joint"))
    yield Step("lab", "campaign verify joint", lambda node: node.verify_campaign("joint"))


def results(scene: Scene) -> Iterator[Step]:
    for name in ("lab", "company"):
        scene.node(name)("leaderboard", "contest", "--wait", 600)
    yield Step("lab", "leaderboard contest", lambda node: node.leaderboard("contest"))
    yield Step("company", "challenge receipt contest")
    yield Step("lab", "site pages --challenge contest", lambda node: node.site("pages", challenges=["contest"]))
    yield Step("lab", "verify pages/contest/board.proof", lambda node: node.verify("pages/contest/board.proof"))
    yield Step("lab", "challenge next contest")


def discussion(scene: Scene) -> Iterator[Step]:
    yield Step("lab", "issue open bank --title Students")
    yield Step("lab", "issue list bank")
    yield Step("lab", "issue comment bank --body Confirmed")
    yield Step("lab", "issue close bank --body Fixed")
    yield Step("lab", "subscribe bank --history", lambda node: node.subscribe("bank", history=True))
    yield Step(
        "lab",
        "publish closed.joblib --license proprietary --access request",
        lambda node: node.publish("closed.joblib", license="proprietary", access="request"),
        "saved",
    )
    scene.wait_for("show", "closed")
    yield Step(
        "company", "access request closed --accept-license", lambda node: node.request_access("closed", accept_license=True)
    )
    yield Step("lab", "access grant closed company", lambda node: node.grant_access("closed", "company"))


def administration(scene: Scene) -> Iterator[Step]:
    yield Step("company", "budget limit --epsilon 30 --delta 1e-5", lambda node: node.limit_budget(30, 1e-5))
    yield Step("company", "budget", lambda node: node.budgets())
    yield Step("company", "backup company.backup")
    scene.node("company").running.close()
    yield Step("restored", "restore company.backup")
    start = partial(scene.node("restored").start, scene.stack, "--bootstrap", scene.node("lab").address)
    yield Step("restored", "node run", run=start)
    yield Step("restored", "budget reconcile --not-joined bank-in-use --not-joined contest --yes")
    yield from membership(scene)


def membership(scene: Scene) -> Iterator[Step]:
    """Newcomers join the network in which all of that has happened."""
    lab, pages, website = scene.node("lab"), f"127.0.0.1:{free_port()}", free_port()
    lab.running.close()
    with (lab.home / "config.toml").open("a", encoding="utf-8") as config:
        config.write("\n[admission]\nallow_private = true\n")
    lab.start(scene.stack, "--pages", pages)
    yield Step("founder", "init --name founder", lambda node: node.init("founder"))
    yield Step("lab", "invite --for visitor", lambda node: node.invite(name="visitor"))
    invite = lab("invite", "--for", "guest")["invite"]
    yield Step("guest", f"join {invite}", lambda node: node.join(invite), "invite")
    yield Step("lab", f"network sign --committee {','.join(COMMITTEE)}", lambda node: node.sign_defaults(COMMITTEE))
    url = f"http://{pages}"
    yield Step("newcomer", f"join {url} --name newcomer --yes", lambda node: node.join(url, name="newcomer", yes=True), "url")
    newcomer, domain = scene.node("newcomer"), f"newcomer.localhost:{website}"
    newcomer.start(scene.stack)
    Path("www/.well-known").mkdir(parents=True)
    command = [sys.executable, "-m", "http.server", str(website), "--bind", "127.0.0.1", "--directory", "www"]
    server = scene.stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    scene.stack.callback(server.terminate)
    proof = newcomer.retry("admission", "request", domain)["file"]
    Path("www/.well-known/fieldmark-admission.txt").write_text(proof, encoding="utf-8")
    deadline = time.monotonic() + 120
    while newcomer("admission", "request", domain)["state"] != "pending" and time.monotonic() < deadline:
        time.sleep(1)
    yield Step("lab", "admission list", lambda node: node.list_admissions())
    yield Step("lab", f"admission approve {domain}", lambda node: node.approve_admission(domain))


def texts(scene: Scene) -> Iterator[Step]:
    source = pandas.read_csv(scene.table.parents[1] / "banking77/train.csv").rename(columns={"category": "label"})
    model = make_pipeline(TfidfVectorizer(), LogisticRegression())
    save(model.fit(source["text"][::4], source["label"][::4]), "model.joblib")
    data = source.sample(scene.rows // ROWS_PER_TEXT, replace=True, random_state=0)
    data.assign(id=range(len(data))).to_csv("data.csv", index=False)
    yield Step("lab", "publish model.joblib --license mit", lambda node: node.publish("model.joblib", license="mit"))
    yield from measuring(scene, "model", "data.csv", pandas.read_csv("data.csv"))


def photos(scene: Scene) -> Iterator[Step]:
    source, case, folder = "hf:timm/resnet18.a1_in1k", neural.CASES["resnet-1k"], Path("photos")
    yield Step("lab", f"publish {source}", lambda node: node.publish(source))
    folder.mkdir()
    files = list(neural.photos(scene.table.parents[1], max(PHOTOS_MIN, scene.rows // ROWS_PER_PHOTO), folder))
    neural.write_dataset(case, folder, files, [("desk", "monitor")[at % 2] for at in range(len(files))])
    model = "resnet18.a1-in1k"
    yield from measuring(scene, model, "photos", "photos")
    yield Step("lab", f"campaign create --improve {model} {PARTIES}", lambda node: node.improve(model, **PYTHON_PARTIES))
    scene.wait_for("campaign", "show", f"{model}-improved", names=["third"])
    yield Step(
        "third",
        f"campaign join {model}-improved --dataset photos --budget 20 --yes",
        lambda node: node.join_campaign(f"{model}-improved", "photos", epsilon=20),
    )


def measuring(scene: Scene, model: str, path: str, data: object) -> Iterator[Step]:
    series = f"{model.replace('.', '-')}-in-use"
    scene.wait_for("show", model)
    yield Step("company", f"pull {model} --out pulled", lambda node: node.pull(model, out="pulled"))
    yield Step("company", f"evaluate {model} --dataset {path}", lambda node: node.evaluate(data, model))
    yield Step("lab", f"feedback create {model} {PARTIES}", lambda node: node.create_series(model, **PYTHON_PARTIES))
    scene.wait_for("feedback", "show", series)
    yield Step("partner", f"feedback join {series} --dataset {path} --yes", lambda node: node.join_series(series, dataset=data))
    # Its report would slow the steps that follow.
    scene.node("partner").running.close()


def demo(scene: Scene) -> Iterator[Step]:
    for form, command in [("", "demo --exit --keep tour"), ("training", "demo --exit --training --keep training")]:
        run = partial(subprocess.run, [scene.program, *command.split()], stdout=subprocess.DEVNULL, check=True)
        yield Step("visitor", command, form=form, run=run)
