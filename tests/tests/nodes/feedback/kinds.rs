//! Labels, marks and ratings for every structured kind, served or logged, in the local report and in a series.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, Consortium, Node, NodeOptions, OPERATOR, Participant, Programs, Server, until,
};
use serde_json::{Value, json};

use super::{LIMIT, Series, count, ensure_before, ensure_contains, first_opening, list, number, post, serve};
use crate::modes::at;
use cases::Case;

mod cases;

/// Labelled requests of each company to each series.
const RECORDS: usize = 40;

fn show(user: &Participant, line: &str) -> Result<Value> {
    let words = Vec::from_iter(["feedback", "show"].into_iter().chain(line.split(' ')));
    at(&user.ask(&words)?, "/models/0").cloned()
}

fn ensure_metrics(shown: &Value, metrics: &[(&str, f64)]) -> Result<()> {
    for (name, expected) in metrics {
        let found = number(shown, &format!("/metrics/{name}/value"))?;
        ensure!(
            (found - expected).abs() < 1e-6,
            "{name} is not {expected}: {shown}"
        );
    }
    Ok(())
}

fn ensure_refused(result: Result<Value>, why: &str) -> Result<()> {
    ensure!(
        result
            .as_ref()
            .is_err_and(|error| format!("{error:#}").contains(why)),
        "expected '{why}': {result:?}"
    );
    Ok(())
}

fn upload(server: &Server, path: &str, body: &Value) -> Result<Value> {
    let (status, outcome) = post(&server.http, path, &[], body)?;
    ensure!(status < 300, "{outcome}");
    Ok(outcome)
}

fn logged_row(case: &Case, id: &str) -> Value {
    json!({ "id": id, "time": "2025-03-01T08:30:00Z", "prediction": case.prediction, "label": case.label })
}

#[test]
fn served_and_logged_predictions_get_the_metrics_of_their_kind() -> Result<()> {
    let (programs, folder, cases) = (Programs::beside_this_test()?, tempfile::tempdir()?, cases::all());
    let user = Participant::init(&programs, folder.path(), "acme", &["company"])?;
    let _node = Node::started(&user, folder.path(), &NodeOptions::default())?;
    let packages: Vec<String> = cases
        .iter()
        .map(|case| case.write(folder.path()))
        .collect::<Result<_>>()?;
    let server = serve(
        &user,
        folder.path(),
        &Vec::from_iter(packages.iter().map(String::as_str)),
        &[],
    )?;
    let file = folder.path().join("rows.jsonl").display().to_string();
    for case in &cases {
        let ids = [0, 1, 2, 3].map(|at| format!("{}-{at}", case.name));
        ids.iter().try_for_each(|id| case.send(&server, id))?;
        let [posted, imported, right, wrong] = &ids;
        upload(
            &server,
            "/v1/feedback",
            &json!({ "id": posted, "label": case.label, "rating": 4, "scale": 5 }),
        )?;
        fs::write(&file, logged_row(case, imported).to_string())?;
        user.ask(&["feedback", "import", &file, "--id", "id", "--label", "label"])?;
        user.ask(&["feedback", "label", right, "--correct"])?;
        user.ask(&["feedback", "label", wrong, "--incorrect"])?;
        ensure_refused(
            user.ask(&["feedback", "label", posted, r#"[{"start": 1}]"#]),
            &format!("invalid {} label", case.kind),
        )?;
        let (option, metric) = case.option;
        ensure_metrics(&show(&user, &format!("{} {option}", case.name))?, &[metric])?;
        let shown = show(&user, case.name)?;
        ensure_metrics(&shown, &case.metrics)?;
        let scores = ["requests", "accuracy/value", "satisfaction/value"]
            .map(|key| number(&shown, &format!("/{key}")).ok());
        assert_eq!(scores, [4.0, 0.5, 0.75].map(Some), "{shown}");

        a_log_gets_the_same_metrics(&user, &server, case, &file)?;
    }
    ensure_refused(show(&user, "tagger --normaliser none"), "does not apply")?;
    let tagger = folder.path().join("tagger").display().to_string();
    ensure_refused(
        user.ask(&["evaluate", &tagger, "--dataset", "feedback:tagger"]),
        "cannot be used as a dataset",
    )?;
    what_cannot_be_scored_is_named(&user, &server)
}

fn a_log_gets_the_same_metrics(user: &Participant, server: &Server, case: &Case, file: &str) -> Result<()> {
    let name = format!("logged-{}", case.name);
    let options = format!(
        "--id id --time time --prediction prediction --label label --target {}",
        case.kind
    );
    user.ask(&Vec::from_iter(
        ["feedback", "log", &name, file]
            .into_iter()
            .chain(options.split(' ')),
    ))?;
    let log = |row| {
        upload(
            server,
            "/v1/predictions",
            &json!({ "model": name, "predictions": [row] }),
        )
    };
    log(logged_row(case, "posted"))?;
    ensure_refused(
        log(json!({ "id": "bad", "time": "2025-03-01", "prediction": [7] })),
        "row 1: invalid prediction",
    )?;
    let shown = show(user, &name)?;
    ensure_metrics(&shown, &case.metrics)?;
    assert_eq!(
        (
            count(&shown, "/labelled")?,
            number(&shown, "/accuracy/value").ok()
        ),
        (2, None)
    );
    Ok(())
}

fn what_cannot_be_scored_is_named(user: &Participant, server: &Server) -> Result<()> {
    let inputs =
        json!([{ "name": "text", "datatype": "BYTES", "shape": [1], "data": ["a very long response"] }]);
    upload(
        server,
        "/v2/models/tagger/infer",
        &json!({ "id": "cut", "inputs": inputs }),
    )?;
    for headers in [&[("X-Request-Id", "plain")][..], &[]] {
        post(
            &server.http,
            "/v1/embeddings",
            headers,
            &json!({ "model": "embedder", "input": "a" }),
        )?;
    }
    cases::embedder().send(server, "beyond")?;
    let items = json!([{ "id": "cut", "label": [] }, { "id": "beyond", "label": [3] }, { "id": "plain", "rating": 1 }]);
    upload(server, "/v1/feedback", &items)?;
    for (model, metric, id) in [
        ("tagger", ("entity-f1", 0.4), "cut"),
        ("embedder@1.0.0+rerank", ("ndcg-10", 0.5), "beyond"),
    ] {
        let shown = show(user, model)?;
        ensure_metrics(&shown, &[metric])?;
        ensure!(
            shown.to_string().contains(&format!("'{id}': left out")),
            "{shown}"
        );
    }
    ensure_refused(
        user.ask(&["feedback", "label", "plain", "[0]"]),
        "ratings but not labels",
    )?;
    user.ask(&["feedback", "label", "plain", "--correct"])?;
    let plain = show(user, "embedder")?;
    let scores = ["requests", "accuracy/value", "satisfaction/value"]
        .map(|key| number(&plain, &format!("/{key}")).ok());
    ensure!(scores == [Some(1.0); 3], "{plain}");
    Ok(())
}

/// Besides the labelled requests, one is only marked. With `logs`, every other one is logged instead of served.
fn send_traffic(company: &Participant, server: &Server, case: &Case, logs: bool) -> Result<()> {
    let (mut labels, mut rows) = (Vec::new(), Vec::new());
    for at in 0..RECORDS {
        let id = format!("{}-{at}", case.name);
        if logs && at.is_multiple_of(2) {
            rows.push(logged_row(case, &id));
        } else {
            case.send(server, &id)?;
            labels.push(json!({ "id": id, "label": case.label }));
        }
    }
    case.send(server, case.name)?;
    upload(server, "/v1/feedback", &json!(labels))?;
    upload(
        server,
        "/v1/predictions",
        &json!({ "model": case.name, "target": case.kind, "predictions": rows }),
    )?;
    company
        .ask(&["feedback", "label", case.name, "--correct"])
        .map(drop)
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_series_releases_the_metric_of_each_kind_from_both_modes() -> Result<()> {
    let (network, mut cases) = (Consortium::start()?, cases::all());
    for case in &cases {
        case.write(&network.path("packages"))?;
        network.publish_package(case.name)?;
    }
    let author = network.people.identities(&[OPERATOR])?.concat();
    for company in COMPANIES {
        network.ask(company, &format!("trust add --vendor {author}"))?;
    }
    // The reranker is the embedder's rival.
    cases.retain(|case| case.name != "reranker");
    let names = Vec::from_iter(cases.iter().map(|case| case.name));
    let start = |name: &&str| serve(network.people.named(name)?, &network.path(name), &names, &[]);
    let servers: Vec<Server> = COMPANIES.iter().map(start).collect::<Result<_>>()?;
    for case in &cases {
        let has_rival = case.kind == "retrieval";
        let series = Series {
            name: case.kind,
            models: &Vec::from_iter([case.name].into_iter().chain(has_rival.then_some("reranker"))),
            records_max: RECORDS + 1,
            opens_in_seconds: 40,
            period_seconds: 600,
            keys: case.keys,
            feedback: "label_delay = 1\nscore_logs = true",
            ..Series::DEFAULT
        };
        series.create(&network)?;
        for ((name, server), mode) in COMPANIES.iter().zip(&servers).zip(["", "--trust-models"]) {
            let opening = first_opening(&network.ask(name, &series.join(mode))?)?;
            send_traffic(
                network.people.named(name)?,
                server,
                case,
                !has_rival && !mode.is_empty(),
            )?;
            ensure_before(opening - Duration::from_secs(1), "the traffic")?;
        }
    }
    for company in COMPANIES {
        let windows = until("the reports", LIMIT, || {
            std::thread::sleep(Duration::from_secs(1));
            let windows = list(&network.ask(company, "feedback windows")?, "/windows")?.to_vec();
            let counted = Vec::from_iter(windows.into_iter().filter(|window| window["state"] == "counted"));
            Ok((counted.len() == cases.len()).then_some(counted))
        });
        for window in windows.with_context(|| format!("{:?}", network.ask(company, "feedback windows")))? {
            assert_eq!(
                (count(&window, "/records")?, count(&window, "/labelled")?),
                (RECORDS + 1, RECORDS),
                "{window}"
            );
        }
    }
    for Case {
        kind,
        metrics: [(_, expected), _],
        ..
    } in cases
    {
        for model in list(&network.board(kind)?, "/models")? {
            ensure_contains(at(model, "/slices/field")?, expected).context(kind)?;
        }
    }
    Ok(())
}
