//! What a company gets from its traffic without a network, and how it erases a request.

use std::fmt::Write as _;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    CommandOutput, LanguageServer, Node, NodeOptions, Participant, Programs, Random, Server, TINY, answer,
    skip, until,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::tickets::{RIVAL, SLICES, TRIAGE, Ticket, send_text};
use super::{LIMIT, count, list, number, post, serve, wait_until_stored};
use crate::modes::{at, mentions, row};

const TICKETS: usize = 100;

/// A company that has published two classifiers and serves one.
struct Company {
    server: Server,
    node: Option<Node>,
    user: Participant,
    folder: TempDir,
}

impl Company {
    fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let user = Participant::init(
            &Programs::beside_this_test()?,
            folder.path(),
            "solo",
            &["company"],
        )?;
        let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
        for model in [TRIAGE, RIVAL] {
            user.ask(&[
                "publish",
                &model.package(&folder.path().join("packages").join(model.name))?,
            ])?;
        }
        let server = serve(&user, &folder.path().join("server"), &["triage"], &[])?;
        Ok(Self {
            server,
            node: Some(node),
            user,
            folder,
        })
    }

    fn stop_node(&mut self) -> Result<()> {
        self.node.take().context("the node is not running")?.stop()?;
        Ok(())
    }

    fn start_node(&mut self) -> Result<()> {
        self.node = Some(Node::started(&self.user, self.folder.path(), &NodeOptions::default())?.0);
        Ok(())
    }

    /// Runs a command in its directory.
    fn run(&self, line: &str) -> Result<CommandOutput> {
        let mut command = self.user.command(&Vec::from_iter(line.split_whitespace()));
        command
            .current_dir(&self.folder)
            .env("XDG_CACHE_HOME", self.folder.path().join("cache"));
        answer(self.user.programs(), command, LIMIT)
    }

    /// The result of a command that must succeed.
    fn ask(&self, line: &str) -> Result<Value> {
        self.run(line)?.success()?.json()
    }

    /// The number of labelled predictions, and of correct ones.
    fn tally(&self) -> Result<(usize, usize)> {
        let shown = self.ask("feedback show triage")?;
        Ok((
            count(&shown, "/tallies/0/labelled")?,
            count(&shown, "/tallies/0/correct")?,
        ))
    }
}

#[test]
fn imported_labels_give_the_known_accuracy_in_show_and_in_evaluate() -> Result<()> {
    let company = Company::start()?;
    let mut table = String::from("ticket,category\nnever-served,Refund\nstill-open,\n");
    for ticket in (0..TICKETS).map(Ticket) {
        ticket.send(&company.server.http, &format!("ticket-{}", ticket.0))?;
        writeln!(table, "ticket-{},{}", ticket.0, ticket.label().to_uppercase())?;
    }
    // A request without a label is in no score.
    Ticket(TICKETS).send(&company.server.http, "still-open")?;
    fs::write(company.folder.path().join("resolved.csv"), table)?;
    wait_until_stored(&company.user, TICKETS + 1)?;
    for run in ["first", "repeated"] {
        let outcome = company.ask("feedback import resolved.csv --id ticket --label category")?;
        let counts = ["accepted", "corrected", "empty", "rejected"].map(|name| outcome[name].as_u64());
        ensure!(
            counts == [100, 0, 1, 0].map(Some) && outcome["unknown_ids"] == json!(["never-served"]),
            "the {run} import: {outcome}"
        );
    }
    assert_eq!(company.tally()?, (TICKETS, 75));
    let shown = company.ask("feedback show triage")?;
    let report = row(&shown, &TRIAGE.title())?;
    assert_eq!(
        number(report, "/accuracy/value")?,
        TRIAGE.accuracy(None),
        "{report}"
    );
    ensure!(list(report, "/slices")?.len() == SLICES.len(), "{report}");
    for slice in list(report, "/slices")? {
        let expected = TRIAGE.accuracy(slice["name"].as_str());
        assert_eq!(number(slice, "/accuracy/value")?, expected, "{slice}");
    }

    company.ask("feedback show triage --html report.html")?;
    let page = fs::read_to_string(company.folder.path().join("report.html"))?;
    for expected in [&SLICES[..], &["triage", "75.0", "90.0", "60.0"]].concat() {
        ensure!(page.contains(expected), "the page lacks {expected:?}: {page}");
    }

    let compared = company.ask("evaluate triage rival --dataset feedback:triage")?;
    for (place, model) in [TRIAGE, RIVAL].into_iter().enumerate() {
        let overall = at(&compared, &format!("/models/{place}/overall"))?;
        ensure!(
            number(overall, "/records")? == TICKETS as f64
                && (number(overall, "/value")? - model.accuracy(None)).abs() < 1e-9,
            "{} has an accuracy of {}: {compared}",
            model.name,
            model.accuracy(None)
        );
        let scores = at(&compared, &format!("/models/{place}"))?;
        let slices = scores["slices"].as_object().context("no slices")?;
        ensure!(
            scores["score"] == overall["value"]
                && slices.len() == SLICES.len()
                && !slices.contains_key("clean"),
            "{scores}"
        );
    }
    ensure!(!compared.to_string().contains("request_slice"), "{compared}");
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn evaluate_reports_traffic_that_is_still_in_the_spool() -> Result<()> {
    const EVALUATE: &str = "evaluate ./packages/triage --dataset feedback:triage";
    let mut company = Company::start()?;
    let send = |company: &Company, tickets: std::ops::Range<usize>| {
        let spool = company.user.data.join("spool");
        let sent = |ticket| Ticket(ticket).send(&company.server.http, &format!("ticket-{ticket}"));
        tickets.clone().try_for_each(sent)?;
        until(
            "the server to write to the spool",
            Duration::from_secs(60),
            || {
                let last = format!("ticket-{}", tickets.end - 1);
                let mut files = fs::read_dir(&spool).into_iter().flatten().flatten();
                let has_last = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains(&last);
                Ok(files
                    .any(|file| fs::read(file.path()).is_ok_and(has_last))
                    .then_some(()))
            },
        )
    };
    company.stop_node()?;
    send(&company, 0..10)?;
    mentions(
        &company.run(EVALUATE)?,
        &["no labelled requests", "fieldmark node run"],
    )?;

    company.start_node()?;
    wait_until_stored(&company.user, 10)?;
    for ticket in (5..10).map(Ticket) {
        company.ask(&format!("feedback label ticket-{} {}", ticket.0, ticket.label()))?;
    }
    company.stop_node()?;
    let complete = company.ask(EVALUATE)?;
    ensure!(!complete.to_string().contains("spool"), "{complete}");
    send(&company, 10..11)?;
    mentions(
        &company.run(EVALUATE)?.success()?,
        &["left out", "fieldmark node run"],
    )
}

#[test]
#[ignore = "slow: real language models"]
fn the_traffic_of_an_upstream_model_is_free_text() -> Result<()> {
    let Some(ollama) = LanguageServer::ollama()? else {
        return Ok(());
    };
    let company = Company::start()?;
    let upstream = format!("http://{}/v1", ollama.address());
    let proxy = serve(
        &company.user,
        &company.folder.path().join("proxy"),
        &[],
        &["--upstream", &upstream],
    )?;
    let chat = json!({ "model": TINY, "max_tokens": 4, "messages": [{ "role": "user", "content": "Capital of France?" }] });
    let (status, response) = post(
        &proxy.http,
        "/v1/chat/completions",
        &[("X-Request-Id", "chat-1")],
        &chat,
    )?;
    ensure!(status == 200, "{status} {response}");
    wait_until_stored(&company.user, 1)?;
    company.ask("feedback label chat-1 Paris")?;
    company
        .run(&format!(
            "evaluate --dataset feedback:{TINY} --save-task task.toml"
        ))?
        .success()?;
    let task = fs::read_to_string(company.folder.path().join("task.toml"))?;
    ensure!(
        task.contains("exact_match") && !task.contains("Question:"),
        "{task}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: needs curl"]
fn the_curl_line_of_the_guide_labels_a_request_and_a_later_label_corrects_it() -> Result<()> {
    const LINE: &str = r#"curl localhost:8000/v1/feedback -d '{"id": "ticket-4711", "label": "refund"}'"#;
    assert!(include_str!("../../../../docs/guides/monitor.md").contains(LINE));
    if std::process::Command::new("curl")
        .arg("--version")
        .output()
        .is_err()
    {
        skip("curl not found");
        return Ok(());
    }
    let company = Company::start()?;
    send_text(
        &company.server.http,
        "ticket-4711",
        "web",
        "I want my money back.",
    )?;
    let (_, port) = company
        .server
        .http
        .rsplit_once(':')
        .context("an address without a port")?;
    // `localhost` must reach this test's server: not a proxy, and not the same port on IPv6.
    fs::write(
        company.folder.path().join(".curlrc"),
        "ipv4\nnoproxy = localhost\n",
    )?;
    let mut curl = company.user.programs().leashed(Path::new("/bin/sh"));
    curl.args(["-c", &LINE.replace("8000", port)])
        .env("CURL_HOME", company.folder.path());
    let outcome = answer(company.user.programs(), curl, LIMIT)?.success()?.json()?;
    ensure!(
        count(&outcome, "/accepted")? + count(&outcome, "/queued")? == 1,
        "{outcome}"
    );
    assert_eq!(company.tally()?, (1, 1));

    let correction = json!([{ "id": "ticket-4711", "label": "Billing" }]);
    let (status, outcome) = post(&company.server.http, "/v1/feedback", &[], &correction)?;
    ensure!(status == 202 || outcome["corrected"] == 1, "{status} {outcome}");
    assert_eq!(company.tally()?, (1, 0));
    Ok(())
}

/// Random letters and digits, in which compression finds nothing to shorten.
fn marker(random: &mut Random) -> String {
    let alphabet = Vec::from_iter(('a'..='z').chain('A'..='Z').chain('0'..='9'));
    (0..96).map(|_| random.choose(&alphabet)).collect()
}

/// The files below a directory that contain a sixth of a marker. A whole one could be split between two blocks.
fn files_with(folder: &Path, marker: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() {
            found.extend(files_with(&path, marker)?);
        } else if kind.is_file() {
            let bytes = match fs::read(&path) {
                // The node and the server are running.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => read?,
            };
            let content = String::from_utf8_lossy(&bytes);
            let mut parts = (0..marker.len())
                .step_by(16)
                .filter_map(|from| marker.get(from..from + 16));
            found.extend(parts.any(|part| content.contains(part)).then_some(path));
        }
    }
    Ok(found)
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_forgotten_request_remains_in_no_file_of_the_data_directory() -> Result<()> {
    let mut company = Company::start()?;
    let mut random = Random::new(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs(), "markers");
    let [old, input, label, kept] = [(); 4].map(|()| marker(&mut random));
    let (address, data) = (company.server.http.clone(), company.user.data.clone());
    send_text(&address, "old", "web", &old)?;
    send_text(&address, "kept", "web", &kept)?;
    wait_until_stored(&company.user, 2)?;
    let mut before = vec![files_with(&data, &old)?];
    // A restart moves these two from the store's log into its tables. The next one stays in the log.
    company.stop_node()?;
    company.start_node()?;
    send_text(&address, "new", "web", &input)?;
    post(
        &address,
        "/v1/feedback",
        &[],
        &json!({ "id": "new", "label": label }),
    )?;
    wait_until_stored(&company.user, 3)?;
    before.extend([files_with(&data, &input)?, files_with(&data, &label)?]);
    ensure!(
        before.iter().all(|files| !files.is_empty()),
        "a marker was never on disk: {before:?}"
    );

    let erased = company.ask("feedback forget --id old --id new --id never-served")?;
    ensure!(
        erased["forgotten"] == 2 && erased["unknown_ids"] == json!(["never-served"]),
        "{erased}"
    );
    for (what, marker) in [("older input", old), ("newer input", input), ("label", label)] {
        let files = files_with(&data, &marker)?;
        ensure!(files.is_empty(), "the {what} is still in {files:?}");
    }
    let listed = company.user.run(&["label", "--list"])?.success()?;
    ensure!(list(&listed.json()?, "/waiting")?.len() == 1, "{listed:?}");
    mentions(&listed, &[&kept])
}

#[test]
fn logged_inputs_give_the_same_score_as_their_file() -> Result<()> {
    let company = Company::start()?;
    for (name, options) in [
        ("regression", "--target value"),
        ("pipeline", "--positive leaves"),
    ] {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("fixtures/frameworks")
            .join(name);
        for file in ["model.onnx", "data.csv"] {
            fs::copy(fixture.join(file), company.folder.path().join(file))?;
        }
        let mut log = String::new();
        for (at, line) in fs::read_to_string(fixture.join("data.csv"))?.lines().enumerate() {
            let more = if at == 0 { "time,score" } else { "2024-01-01,0.5" };
            // Such a log names only the positive class.
            writeln!(log, "{},{more}", line.replace(",stays,", ",0,"))?;
        }
        fs::write(company.folder.path().join("log.csv"), log)?;
        company.ask(&format!("import --from model.onnx ./{name}"))?;
        company.ask(&format!("feedback log old-{name} log.csv --id record_id --time time --prediction score --label label --all-inputs {options}"))?;
        let expected = company.ask(&format!("evaluate ./{name} --dataset data.csv"))?;
        let found = company.ask(&format!("evaluate ./{name} --dataset feedback:old-{name}"))?;
        for pointer in ["/records", "/models/0/overall/value"] {
            ensure!(
                (number(&found, pointer)? - number(&expected, pointer)?).abs() < 1e-6,
                "{found}"
            );
        }
    }
    Ok(())
}
