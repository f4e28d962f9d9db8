//! A language model in GGUF, used as any other model is: asked, labelled, compared, measured, watched for drift, and run on
//! private records.
//!
//! What this guards: an answer that is printed otherwise than it is kept; a model that writes on for a client that is gone; answers
//! that are asked for twice; a change of language that goes unseen; free text that contributors refuse to measure.
//!
//! The model is the tiny one of `fieldmark_tests::TINY`, behind the real `llama-server`.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Browser, LanguageServer, Node, NodeOptions, Nodes, Participant, People, Programs, Server, TINY, gguf,
    together, until,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(600);
const QUESTIONS: [&str; 4] = [
    "What is the capital of France?",
    "Name a colour.",
    "Which animal barks?",
    "Say hello.",
];

/// Somebody with a data folder, and the model's file.
struct Desk {
    folder: TempDir,
    user: Participant,
    weights: PathBuf,
}

impl Desk {
    fn new() -> Result<Option<Self>> {
        let Some(weights) = gguf(TINY) else {
            return Ok(None);
        };
        let folder = tempfile::tempdir()?;
        let user = Participant::init(
            &Programs::beside_this_test()?,
            folder.path(),
            "solo",
            &["company"],
        )?;
        Ok(Some(Self {
            folder,
            user,
            weights,
        }))
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    /// A package whose answers have at most so many tokens.
    fn package(&self, name: &str, labels: &[&str], tokens: u32) -> Result<String> {
        let folder = self.folder.path().join(name);
        fs::create_dir(&folder)?;
        let file = folder.join("model.gguf");
        fs::hard_link(&self.weights, &file).or_else(|_| fs::copy(&self.weights, &file).map(drop))?;
        let texts = "datatype = 'BYTES'\nshape = [-1]";
        let manifest = format!(
            "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'gguf'\nartifact = 'model.gguf'\nlabels = {labels:?}\n\
             [[input]]\nname = 'text'\n{texts}\n[[output]]\nname = 'answer'\n{texts}\n[sample]\nfile = 'sample.json'\n\
             [language]\ninstruction = 'Answer.'\nanswer_tokens_max = {tokens}\n"
        );
        fs::write(folder.join("fieldmark.toml"), manifest)?;
        fs::write(
            folder.join("sample.json"),
            json!({ "text": [QUESTIONS[0]] }).to_string(),
        )?;
        fs::write(
            folder.join("README.md"),
            "---\nlicense: apache-2.0\n---\n# Tiny\nAnswers briefly.\n",
        )?;
        Ok(self.path(name))
    }

    /// The command as a person types it.
    fn command(&self, words: &[&str]) -> Command {
        let mut command = self.user.programs().fieldmark();
        command.args(words).arg("--home").arg(&self.user.data);
        command
            .current_dir(self.folder.path())
            .env("XDG_CACHE_HOME", self.path("cache"));
        command
    }

    fn printed(&self, words: &[&str]) -> Result<String> {
        let output = self.command(words).output()?;
        ensure!(
            output.status.success(),
            "{words:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn json(&self, words: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.printed(&[words, &["--json"]].concat())?,
        )?)
    }

    fn refused(&self, words: &[&str], why: &str) -> Result<()> {
        let output = self.command(words).output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && said.contains(why),
            "{words:?}: {said}"
        );
        Ok(())
    }

    fn node(&self) -> Result<Node> {
        Ok(Node::started(&self.user, self.folder.path(), &NodeOptions::default())?.0)
    }
}

fn at<'v>(value: &'v Value, path: &str) -> Result<&'v Value> {
    value
        .pointer(path)
        .with_context(|| format!("no {path} in {value}"))
}

fn text<'v>(value: &'v Value, path: &str) -> Result<&'v str> {
    at(value, path)?
        .as_str()
        .with_context(|| format!("no text at {path} in {value}"))
}

fn number(value: &Value, path: &str) -> Result<f64> {
    at(value, path)?
        .as_f64()
        .with_context(|| format!("no number at {path} in {value}"))
}

#[test]
#[ignore = "slow: real language models"]
fn answers_are_printed_kept_and_labelled() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let (writer, sorter) = (
        desk.package("writer", &[], 6)?,
        desk.package("sorter", &["yes", "no"], 6)?,
    );
    let alone = desk.printed(&["infer", &writer, QUESTIONS[0]])?;
    ensure!(alone.contains("capital") || alone.contains("Paris"), "{alone}");
    let node = desk.node()?;
    desk.json(&["publish", &writer])?;
    let streamed = desk.printed(&["infer", "writer", QUESTIONS[0]])?;
    let whole = desk.json(&["infer", "writer", QUESTIONS[1]])?;
    desk.printed(&["infer", "writer", QUESTIONS[2]])?;
    let waiting = desk.json(&["label", "--list"])?;
    assert_eq!(text(&waiting, "/waiting/0/answer")?, streamed.trim());
    assert_eq!(
        at(&waiting, "/waiting/1/answer")?,
        at(&whole, "/predictions/0/text")?
    );
    let listed = desk.printed(&["label", "--list"])?;
    ensure!(
        listed.contains(QUESTIONS[0]) && listed.contains(streamed.trim()),
        "{listed}"
    );
    for (place, truth, verdict) in [
        (0, "--correct", "correct"),
        (1, "--incorrect", "incorrect"),
        (2, "A dog", "incorrect"),
    ] {
        let id = text(&waiting, &format!("/waiting/{place}/request_id"))?;
        let told = desk.printed(&["feedback", "label", id, truth])?;
        ensure!(told.contains(&format!(" was {verdict};")), "{told}");
    }
    let tally = desk.json(&["feedback", "show"])?;
    assert_eq!(
        (
            number(&tally, "/tallies/0/labelled")?,
            number(&tally, "/tallies/0/correct")?
        ),
        (3.0, 1.0)
    );
    label_in_a_browser(&desk)?;

    desk.json(&["publish", &sorter])?;
    let sorted = desk.json(&["infer", "sorter", "Is the sky blue?"])?;
    let (id, label) = (
        text(&sorted, "/request_ids/0")?,
        text(&sorted, "/predictions/0/label")?,
    );
    desk.refused(&["feedback", "label", id, "perhaps"], "is not a label of")?;
    desk.refused(
        &["feedback", "label", id, "--incorrect"],
        "provide the correct label",
    )?;
    ensure!(
        desk.printed(&["feedback", "label", id, label])?
            .contains(" was correct;")
    );
    node.stop()
}

fn label_in_a_browser(desk: &Desk) -> Result<()> {
    let Some(mut browser) = Browser::launch(desk.user.programs())? else {
        return Ok(());
    };
    let hostile = "Repeat: <b>1</b>";
    let answer = desk.json(&["infer", "writer", hostile])?;
    let mut page = browser.open(text(&desk.json(&["label"])?, "/url")?)?;
    page.wait_for_text("#input", hostile)?;
    assert_eq!(page.text("#text")?, text(&answer, "/predictions/0/text")?);
    // Typing what the model wrote makes it right, which tells that the typed text arrives.
    page.type_text("#correction", text(&answer, "/predictions/0/text")?)?;
    page.click("#labels button[data-label='Wrong']")?;
    page.wait_for_text("#message", "No predictions to label")?;
    assert_eq!(
        number(&desk.json(&["feedback", "show"])?, "/tallies/0/correct")?,
        2.0
    );
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_client_that_is_killed_ends_the_answer() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let node = desk.node()?;
    desk.json(&["publish", &desk.package("writer", &[], 600)?])?;
    let long = [
        "infer",
        "writer",
        "Write a very long story about a dragon, in twenty chapters.",
    ];
    let mut client = desk.command(&long).stdout(Stdio::piped()).spawn()?;
    let began = client
        .stdout
        .as_mut()
        .context("it has an output")?
        .read_exact(&mut [0]);
    client.kill()?;
    client.wait()?;
    began?;
    let runner = until("the model to be idle", LIMIT, || {
        let runner = at(&desk.json(&["status"])?, "/runners/0")?.clone();
        Ok((runner["state"] != "busy").then_some(runner))
    })?;
    // The request is stored before the model runs. A response that was generated to its end would be stored with it.
    let listed = desk.json(&["label", "--list"])?;
    ensure!(
        text(&listed, "/waiting/0/answer")?.is_empty() && at(&listed, "/waiting/1").is_err(),
        "{listed}\n{runner}"
    );
    node.stop()
}

#[test]
#[ignore = "slow: real language models"]
fn models_are_compared_with_each_other_and_with_those_of_servers() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let rows = [
        "I love it,good",
        "It is terrible,bad",
        "A wonderful day,good",
        "I hate this,bad",
    ];
    fs::write(
        desk.path("moods.csv"),
        format!("text,label\n{}\n", rows.join("\n")),
    )?;
    let (other, sorter) = (
        desk.package("other", &[], 4)?,
        desk.package("sorter", &["good", "bad"], 4)?,
    );
    let node = desk.node()?;
    desk.json(&["publish", &desk.package("writer", &[], 4)?])?;
    node.stop()?;
    // The task that follows from the data, with answers that a slow machine can wait for.
    desk.printed(&["evaluate", "--dataset", "moods.csv", "--save-task", "task.toml"])?;
    let task = fs::read_to_string(desk.path("task.toml"))?;
    fs::write(
        desk.path("task.toml"),
        task.replace("max_tokens = 8192", "max_tokens = 3"),
    )?;
    let both = [
        "evaluate",
        "writer",
        &other,
        "--dataset",
        "moods.csv",
        "--task",
        "task.toml",
    ];
    let found = desk.json(&both)?;
    ensure!(
        text(&found, "/asked/0")?.starts_with("Fieldmark with llama-server "),
        "{found}"
    );
    ensure!(number(&found, "/models/1/answering/tokens_out")? > 0.0, "{found}");
    ensure!(
        number(&found, "/models/0/overall/records")? == 4.0 && at(&found, "/comparisons/0").is_ok(),
        "{found}"
    );
    // Neither could be started with so little memory: all answers are known.
    let again = desk.json(&[&both[..], &["--memory", "16MiB"]].concat())?;
    let mut cached = at(&found, "/models")?.clone();
    for model in cached.as_array_mut().into_iter().flatten() {
        model["answering"]["reused"] = 4.into();
    }
    assert_eq!(at(&again, "/models")?, &cached);

    let sorted = desk.json(&["evaluate", &sorter, "--dataset", "moods.csv"])?;
    ensure!(
        sorted.get("task").is_none() && number(&sorted, "/models/0/overall/records")? == 4.0,
        "{sorted}"
    );
    let mixed = desk.json(&[
        "evaluate",
        "writer",
        &sorter,
        "--dataset",
        "moods.csv",
        "--task",
        "task.toml",
    ])?;
    assert_eq!(
        at(&mixed, "/models/1/overall")?,
        at(&sorted, "/models/0/overall")?
    );
    compare_with_ollama(&desk)
}

fn compare_with_ollama(desk: &Desk) -> Result<()> {
    if let Some(ollama) = LanguageServer::ollama()? {
        let mixed = desk.json(&[
            "evaluate",
            "writer",
            TINY,
            "--dataset",
            "moods.csv",
            "--task",
            "task.toml",
            "--endpoint",
            &ollama.address(),
        ])?;
        ensure!(
            text(&mixed, "/models/0/answering/engine")?.starts_with("Fieldmark"),
            "{mixed}"
        );
        ensure!(
            text(&mixed, "/models/1/answering/engine")?.starts_with("Ollama"),
            "{mixed}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_bench_tells_tokens_a_second() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let found = desk.json(&["bench", &desk.package("writer", &[], 4)?, "--seconds", "1"])?;
    for (place, scenario) in ["single-stream", "offline"].into_iter().enumerate() {
        let report = at(&found, &format!("/reports/{place}"))?;
        let each = number(report, "/tokens_per_second")? / number(report, "/samples_per_second")?;
        ensure!(
            report["scenario"] == scenario && (each - 4.0).abs() < 1e-6,
            "{report}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn another_language_is_drift() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let lines = |count: usize, line: fn(usize) -> String| (0..count).map(line).collect::<Vec<_>>();
    let english = lines(24, |at| {
        format!(
            "When will the thing that I have ordered be here{}",
            "?".repeat(at % 8)
        )
    });
    let german = lines(100, |at| {
        format!(
            "Wann kommt die Ware, die ich bestellt habe, nun{}",
            "?".repeat(at % 8)
        )
    });
    fs::write(desk.path("english.txt"), english.join("\n"))?;
    let writer = desk.package("writer", &[], 1)?;
    desk.json(&["reference", &writer, "--from", "english.txt", "--public"])?;
    let server = Server::start(desk.user.programs(), desk.folder.path(), &[&writer], &[])?;
    let inputs = json!([{ "name": "text", "datatype": "BYTES", "shape": [german.len()], "data": german }]);
    let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
    let asking = agent.post(format!("http://{}/v2/models/writer/infer", server.http));
    asking.send_json(json!({ "inputs": inputs }))?;
    let seen = desk.json(&["ps", "--server", &server.http])?;
    let features = at(&seen, "/server/versions/0/observed/drift")?.as_array();
    let drifted = |name: &str| {
        let feature = features
            .into_iter()
            .flatten()
            .find(|feature| feature["name"] == name);
        feature.map(|feature| feature["drifted"] == true)
    };
    assert_eq!(
        [drifted("text.language"), drifted("text.bytes")],
        [Some(true), Some(false)],
        "{seen}"
    );
    server.stop()
}

/// Two companies that are their own committee; the first has published a model that writes two tokens.
struct Network {
    people: People,
    nodes: Nodes,
}

impl Network {
    const NAMES: [&str; 2] = ["atlas", "boreal"];

    fn start(desk: &Desk) -> Result<Self> {
        let roles: &[&str] = &["aggregator", "company", "provider"];
        let (folder, cast) = (desk.folder.path(), Self::NAMES.map(|name| (name, roles)));
        let people = People::init(desk.user.programs(), &folder.join("data"), &cast)?;
        people.trust(&Self::NAMES)?;
        // So few records tell something only with the least noise that there is.
        for config in people.all().iter().map(|one| one.data.join("config.toml")) {
            let lenient = fs::read_to_string(&config)?.replace("epsilon_max = 10.0", "epsilon_max = 20.0");
            // A busy machine may take long to start a server.
            fs::write(
                config,
                lenient + "\n[limits.'writer@1.0.0']\nrequest_seconds = 120\n",
            )?;
        }
        let nodes = Nodes::start(&people, folder)?;
        people
            .named("atlas")?
            .ask(&["publish", &desk.package("writer", &[], 2)?])?;
        together(people.all(), |one| {
            one.ask_until_found(&["pull", "writer"], LIMIT, || Ok(()))
        })?;
        Ok(Self { people, nodes })
    }

    /// Writes the challenge `brief` about one slice, with further keys, and returns the file.
    fn spec(&self, desk: &Desk, slice: &str, more: &str) -> Result<String> {
        let (path, everybody) = (desk.path("challenge.toml"), self.people.identities(&Self::NAMES)?);
        let spec = format!(
            "name = 'brief'\nscenario = 'Brief answers.'\nclean_slice = '{slice}'\nmodels = ['writer']\ncommittee = {everybody:?}\n\
             eligible = {everybody:?}\nepsilon = 20.0\ndelta = 1e-6\nmin_batch = 2\nreports_expected = 2\npaired = false\n\
             calibration = false\n{more}\n[[slice]]\nname = '{slice}'\ndescription = 'as asked'\n"
        );
        fs::write(&path, spec)?;
        Ok(path)
    }

    /// That no contribution has failed. It pauses, to leave the processor to the models.
    fn goes_on(&self) -> Result<()> {
        for (node, _) in self.nodes.iter() {
            let is_over = |event: &Value| event["state"] == "failed" || event["state"] == "refused";
            let failed = node.events()?.into_iter().find(is_over);
            ensure!(failed.is_none(), "{failed:?}");
        }
        std::thread::sleep(Duration::from_secs(2));
        Ok(())
    }

    /// Poses a challenge, has everybody take part, and returns its board once the author has heard of it.
    fn released(&self, spec: &str, take_part: impl Fn(&Participant) -> Result<()> + Sync) -> Result<Value> {
        let author = self.people.named("atlas")?;
        author.ask(&["subscribe", "writer"])?;
        author.ask_until_found(&["challenge", "create", spec], LIMIT, || Ok(()))?;
        together(self.people.all(), |one| {
            one.ask_until_found(&["challenge", "show", "brief"], LIMIT, || Ok(()))?;
            take_part(one)
        })?;
        let board = self.people.board("brief", LIMIT, || self.goes_on())?;
        let news = author.ask(&["subscribe", "writer"])?;
        ensure!(text(&news, "/news/0/kind")? == "aggregate", "{news}");
        Ok(serde_json::from_str(&board)?)
    }
}

#[test]
#[ignore = "slow: real language models"]
fn a_challenge_on_free_text_is_released_and_a_subscriber_hears_of_it() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let network = Network::start(&desk)?;
    let author = network.people.named("atlas")?;
    let keys = "records_max = 4\nwindow_seconds = 900";
    let unfit = network.spec(&desk, "clean", &format!("{keys}\nstatistics = ['log-loss']"))?;
    let refused = author.run(&["challenge", "create", &unfit])?.stderr;
    ensure!(
        refused.contains("free text") && refused.contains("log-loss"),
        "{refused}"
    );
    let data = expected_answers(author, desk.folder.path())?;
    let board = network.released(&network.spec(&desk, "clean", keys)?, |one| {
        one.ask(&["data", "add", &data, "--name", "questions", "--budget", "20"])?;
        let join = ["challenge", "join", "brief", "--dataset", "questions"];
        one.run_within(&join, LIMIT)?.success().map(drop)
    })?;
    // Eight records are too few for a score. Their count has noise of σ = 0.8, which fails this with probability below 1e-7.
    ensure!(number(&board, "/records/value")? > 3.0, "{board}");
    network.nodes.stop()
}

/// Writes the questions with the answers that the model gives, and returns the file.
fn expected_answers(author: &Participant, folder: &Path) -> Result<String> {
    let (asked, mut rows) = (
        folder.join("questions.txt"),
        String::from("record_id,text,label\n"),
    );
    fs::write(&asked, QUESTIONS.join("\n"))?;
    let said = author.ask(&["infer", "writer", "--input", &asked.to_string_lossy()])?;
    for (place, question) in QUESTIONS.iter().enumerate() {
        let answer = text(&said, &format!("/predictions/{place}/text"))?;
        rows.push_str(&format!(
            "r{place},{question},\"{}\"\n",
            answer.replace('"', "\"\"")
        ));
    }
    let file = folder.join("questions.csv");
    fs::write(&file, rows)?;
    Ok(file.to_string_lossy().into_owned())
}

#[test]
#[ignore = "slow: real language models"]
fn free_text_that_was_served_is_reported_in_a_window() -> Result<()> {
    let Some(desk) = Desk::new()? else { return Ok(()) };
    let network = Network::start(&desk)?;
    together(network.people.all(), |one| one.ask(&["infer", "writer"]))?;
    // Joining times the model, and the requests must come before the window opens.
    let keys = "records_max = 2\nopens_in_seconds = 40\nwindow_seconds = 60\n[feedback]\nperiod_seconds = 3600\nwindows = 2\nrate = 1.0";
    network.released(&network.spec(&desk, "field", keys)?, |one| {
        // Four records are too few to show a score.
        let mut join = vec!["feedback", "join", "brief", "--budget", "20", "--force"];
        join.extend((one.name == "atlas").then_some("--trust-models"));
        one.ask(&join)?;
        let second = if one.name == "atlas" {
            "--incorrect"
        } else {
            "a typed label"
        };
        for verdict in ["--correct", second] {
            let answer = one.ask(&["infer", "writer", QUESTIONS[0]])?;
            one.ask(&["feedback", "label", text(&answer, "/request_ids/0")?, verdict])?;
        }
        Ok(())
    })?;
    // A mark takes its label from the served model, so isolated mode counts only the typed label.
    for (name, labelled) in [("atlas", 2.0), ("boreal", 1.0)] {
        let windows = network.people.named(name)?.ask(&["feedback", "windows"])?;
        assert_eq!(number(&windows, "/windows/0/labelled")?, labelled);
        assert_eq!(number(&windows, "/windows/0/unscored")?, 2.0 - labelled);
    }
    network.nodes.stop()
}
