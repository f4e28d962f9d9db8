//! What a name means while others publish, and how models come to a machine and leave it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, torchscript, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

/// Time for news to reach a neighbour.
const HEARD_MAX: Duration = Duration::from_secs(30);
/// Bytes of the file that makes the packages large enough to be noticed.
const WEIGHTS_BYTES: usize = 1 << 20;

/// Participants whose nodes know each other.
struct Market {
    folder: TempDir,
    people: Vec<Participant>,
    nodes: Vec<Node>,
}

impl Market {
    /// Starts a node for each name; `prepare` may change a data folder before.
    fn open(names: &[&str], prepare: impl Fn(&Participant) -> Result<()>) -> Result<Self> {
        let (folder, programs) = (tempfile::tempdir()?, Programs::beside_this_test()?);
        let (mut people, mut nodes) = (Vec::new(), Vec::new());
        let mut options = NodeOptions::default();
        for name in names {
            let roles = ["provider", "company"];
            let one = Participant::init(&programs, &folder.path().join("data"), name, &roles)?;
            prepare(&one)?;
            let (node, ready) = Node::started(&one, folder.path(), &options)?;
            if options.bootstrap.is_empty() {
                options.bootstrap = ready.multiaddrs;
            }
            nodes.push(node);
            people.push(one);
        }
        Ok(Self {
            folder,
            people,
            nodes,
        })
    }

    /// A package that answers with `factor` times what it is asked.
    fn package(&self, name: &str, version: &str, factor: u8) -> Result<PathBuf> {
        let folder = self.folder.path().join(format!("{name}-{version}-{factor}"));
        fs::create_dir(&folder)?;
        let code = format!(
            "class Net(Module):\n  __parameters__ = []\n  __buffers__ = []\n  def forward(self: __torch__.Net,\n    \
             x: Tensor) -> Tensor:\n    return torch.mul(x, {factor})\n"
        );
        torchscript(&folder.join("model.pt"), &code)?;
        let tensor = |kind: &str, name: &str| {
            format!("[[{kind}]]\nname = \"{name}\"\ndatatype = \"FP32\"\nshape = [-1, 1]\n")
        };
        let manifest = format!(
            "[model]\nname = \"{name}\"\nversion = \"{version}\"\nruntime = \"torchscript\"\nartifact = \"model.pt\"\n{}{}\
             [sample]\nfile = \"sample.json\"\n",
            tensor("input", "x"),
            tensor("output", "y")
        );
        fs::write(folder.join("fieldmark.toml"), manifest)?;
        fs::write(folder.join("sample.json"), r#"{"x": [[10.0]]}"#)?;
        fs::write(folder.join("weights.bin"), vec![factor; WEIGHTS_BYTES])?;
        fs::write(
            folder.join("README.md"),
            "---\nlicense: mit\n---\n# Times\n\nMultiplies what it is asked.\n",
        )?;
        Ok(folder)
    }

    fn publish(&self, author: &Participant, name: &str, version: &str, factor: u8) -> Result<()> {
        let folder = self.package(name, version, factor)?;
        author.ask(&["publish", &folder.to_string_lossy()]).map(drop)
    }
}

/// What a release answers to its own sample, which asks for 10.
fn answer(answer: &Value) -> Result<f64> {
    let found = answer.pointer("/outputs/0/data/0").and_then(Value::as_f64);
    found.with_context(|| format!("no answer in {answer}"))
}

fn hears_of(one: &Participant, reference: &str) -> Result<Value> {
    until(&format!("{} to hear of {reference}", one.name), HEARD_MAX, || {
        let answer = one.run(&["show", reference])?;
        (answer.code == Some(0)).then(|| answer.json()).transpose()
    })
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_name_means_what_is_held_whatever_others_publish() -> Result<()> {
    let mut market = Market::open(&["ada", "bob", "acme"], |_| Ok(()))?;
    let [ada, bob, acme] = market.people.as_slice() else {
        unreachable!("three were named")
    };
    market.publish(ada, "times", "1.0.0", 2)?;
    market.publish(bob, "times", "1.0.0", 3)?;
    for author in [ada, bob] {
        hears_of(acme, &format!("{}/times@1.0.0", author.identity))?;
    }
    // Nobody guesses, and what to write is told.
    let refused = acme.run(&["pull", "times"])?;
    let exact = format!("{}/times@1.0.0", &ada.identity[..20]);
    ensure!(refused.code == Some(1), "{refused:?}");
    ensure!(refused.stderr.contains(&exact), "{}", refused.stderr);
    acme.ask(&["pull", &exact])?;
    ensure!(answer(&acme.ask(&["infer", "times"])?)? == 20.0);

    market.publish(ada, "times", "2.0.0", 4)?;
    hears_of(acme, "times@2.0.0")?;
    ensure!(answer(&acme.ask(&["infer", "times"])?)? == 20.0);
    // Each author's own is theirs.
    ensure!(answer(&ada.ask(&["infer", "times"])?)? == 40.0);
    ensure!(answer(&bob.ask(&["infer", "times"])?)? == 30.0);

    let typo = acme.run(&["show", "tmies"])?;
    ensure!(
        typo.code == Some(3) && typo.stderr.contains("did you mean 'times'?"),
        "{typo:?}"
    );
    // The newest is that of the same author.
    acme.ask(&["pull", "times"])?;
    ensure!(answer(&acme.ask(&["infer", "times"])?)? == 40.0);
    ensure!(answer(&acme.ask(&["infer", "times@1.0.0"])?)? == 20.0);

    // The same holds where no node runs.
    let node = market.nodes.pop().context("acme's node")?;
    node.stop()?;
    for (name, expected) in [("times", 40.0), ("times@1.0.0", 20.0)] {
        ensure!(answer(&acme.ask(&["run", name])?)? == expected, "{name}");
    }
    Ok(())
}

#[test]
fn refitting_a_newer_version_does_not_change_what_the_name_means() -> Result<()> {
    let market = Market::open(&["ada", "acme"], |_| Ok(()))?;
    let [ada, acme] = market.people.as_slice() else {
        unreachable!("two were named")
    };
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/explain");
    let path = |folder: &Path, name: &str| folder.join(name).to_string_lossy().into_owned();
    let (graph, rows) = (path(&fixtures, "rents.onnx"), path(&fixtures, "rents.csv"));
    let package = path(market.folder.path(), "rents");
    ada.ask(&["import", &package, "--from", &graph, "--license", "mit"])?;
    let manifest = Path::new(&package).join("fieldmark.toml");
    let first = fs::read_to_string(&manifest)?;
    let publish = |version: &str| {
        fs::write(&manifest, first.replace("1.0.0", version))?;
        ada.ask(&["publish", &package])?;
        hears_of(acme, &format!("rents@{version}"))
    };
    publish("1.0.0")?;
    acme.ask(&["pull", "rents"])?;
    publish("2.0.0")?;

    let refit = |model: &str, out: &str| {
        let out = path(market.folder.path(), out);
        acme.ask(&["refit", model, "--dataset", &rows, "--out", &out])
    };
    let newer = refit("rents@2.0.0", "newer")?;
    ensure!(newer["model"] == "rents@2.0.0", "{newer}");
    let kept = refit("rents", "kept")?;
    ensure!(kept["model"] == "rents@1.0.0", "{kept}");
    let has_hint = |refit: &Value| refit["notes"].to_string().contains("name rents@2.0.0");
    ensure!(has_hint(&kept) && !has_hint(&newer), "{kept} {newer}");
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_model_comes_when_it_is_asked_and_leaves_with_what_nothing_needs() -> Result<()> {
    let market = Market::open(&["ada", "acme"], |_| Ok(()))?;
    let [ada, acme] = market.people.as_slice() else {
        unreachable!("two were named")
    };
    market.publish(ada, "times", "1.0.0", 2)?;
    let shown = hears_of(acme, "times")?;
    ensure!(shown.get("whole") == Some(&Value::Bool(false)), "{shown}");
    let question = market.folder.path().join("times-1.0.0-2/sample.json");
    let asked = acme.ask(&["infer", "times", "--input", &question.to_string_lossy()])?;
    ensure!(answer(&asked)? == 20.0, "{asked}");
    let shown = acme.ask(&["show", "times"])?;
    let card = shown.get("card_text").and_then(Value::as_str);
    ensure!(card == Some("# Times\n\nMultiplies what it is asked."), "{shown}");
    let held = acme.ask(&["list"])?;
    ensure!(
        held.pointer("/releases/0/state") == Some(&"held".into()),
        "{held}"
    );

    // A copy to change is a package like any other.
    let copy = market.folder.path().join("copy");
    let copy = copy.to_string_lossy();
    acme.ask(&["pull", "times", "--out", &copy])?;
    let manifest = fs::read_to_string(Path::new(&*copy).join("fieldmark.toml"))?;
    fs::write(
        Path::new(&*copy).join("fieldmark.toml"),
        manifest.replace("1.0.0", "1.0.1"),
    )?;
    ensure!(acme.ask(&["check", &copy])?.get("version") == Some(&"1.0.1".into()));
    let again = acme.run(&["pull", "times", "--out", &copy])?;
    ensure!(
        again.code == Some(1) && again.stderr.contains("not empty"),
        "{again:?}"
    );

    // Its runner is loaded, and ends with it.
    let removed = acme.ask(&["rm", "times"])?;
    let freed = removed.pointer("/removed/0/freed_bytes").and_then(Value::as_u64);
    ensure!(freed >= Some(WEIGHTS_BYTES as u64), "{removed}");
    let held = acme.ask(&["list"])?;
    ensure!(held.get("releases") == Some(&Value::Array(Vec::new())), "{held}");
    ensure!(held.get("used_bytes") == Some(&0.into()), "{held}");

    // Only its author withdraws it.
    let words = ["withdraw", "times", "--reason", "multiplies too much"];
    ensure!(acme.run(&words)?.code == Some(1));
    ada.ask(&words)?;
    until("the withdrawal", HEARD_MAX, || {
        let shown = acme.ask(&["show", "times@1.0.0"])?;
        Ok((shown.get("withdrawn") == Some(&Value::Bool(true))).then_some(()))
    })
}

#[test]
#[ignore = "slow: starts many processes"]
fn what_does_not_fit_in_is_refused_at_once_and_says_how_to_make_room() -> Result<()> {
    let small = |one: &Participant| {
        let path = one.data.join("config.toml");
        let text = fs::read_to_string(&path)?;
        let quota = |line: &str| match line.starts_with("blob_bytes_max") && one.name == "acme" {
            true => format!("blob_bytes_max = {}", 2 * WEIGHTS_BYTES),
            false => line.to_owned(),
        };
        let lines: Vec<String> = text.lines().map(quota).collect();
        Ok(fs::write(&path, lines.join("\n"))?)
    };
    let market = Market::open(&["ada", "acme"], small)?;
    let [ada, acme] = market.people.as_slice() else {
        unreachable!("two were named")
    };
    for (name, factor) in [("once", 1), ("twice", 2)] {
        market.publish(ada, name, "1.0.0", factor)?;
        hears_of(acme, name)?;
    }
    acme.ask(&["pull", "once"])?;
    let refused = acme.run(&["pull", "twice"])?;
    ensure!(
        refused.code == Some(1) && refused.stderr.contains("fieldmark rm"),
        "{refused:?}"
    );
    acme.ask(&["rm", "once"])?;
    acme.ask(&["pull", "twice"]).map(drop)
}

#[test]
#[ignore = "slow: starts many processes"]
fn ctrl_c_stops_a_pull_and_says_how_to_go_on() -> Result<()> {
    let mut market = Market::open(&["acme", "ada"], |_| Ok(()))?;
    let [acme, ada] = market.people.as_slice() else {
        unreachable!("two were named")
    };
    market.publish(ada, "times", "1.0.0", 2)?;
    hears_of(acme, "times")?;
    // Nobody has it now, so that the pull would go on for ever.
    market.nodes.pop().context("ada's node")?.kill();
    let mut command = acme.command(&["pull", "times"]);
    let pull = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    until("the pull to begin", HEARD_MAX, || {
        let held = acme.ask(&["list"])?;
        Ok((held.pointer("/releases/0/state") == Some(&"unfinished".into())).then_some(()))
    })?;
    let pid = i32::try_from(pull.id()).ok().and_then(Pid::from_raw);
    kill_process(pid.context("a process has an id")?, Signal::INT)?;
    let ended = pull.wait_with_output()?;
    let said = String::from_utf8_lossy(&ended.stderr);
    ensure!(ended.status.code() == Some(1), "{said}");
    ensure!(
        said.contains("stopped") && said.contains("fieldmark pull times@1.0.0"),
        "{said}"
    );
    Ok(())
}
