//! A series of ratings for a model behind Ollama.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, LanguageServer, Server, TINY, prepared};
use serde_json::{Value, json};

use super::{
    CLIENTS, Series, ensure_before, ensure_contains, first_opening, post, send_with_clients, serve,
    sleep_until, wait_until_counted,
};
use crate::modes::{at, refused};

/// Rated responses of each company.
const RESPONSES: usize = 40;
const LABEL_DELAY: Duration = Duration::from_secs(5);
const SERIES: Series<'static> = Series {
    name: "assistant-in-use",
    models: &["ollama:tiny"],
    opens_in_seconds: 50,
    period_seconds: 60,
    keys: "metric = 'rating'",
    feedback: "label_delay = 5",
    ..Series::DEFAULT
};

/// A request without an id of its own, so that it is rated by the id of its completion.
fn request(address: &str, number: usize) -> Value {
    let client = if number.is_multiple_of(2) {
        "chat"
    } else {
        "stream"
    };
    json!({ "client": client, "address": address, "model": TINY, "id": null, "slice": "web", "texts": [format!("Question {number}")] })
}

/// Thumbs and stars with a mean satisfaction of 0.75.
fn rating((number, id): (usize, &String)) -> Value {
    match number % 4 {
        0 => json!({ "id": id, "rating": 1 }),
        1 => json!({ "id": id, "rating": "up" }),
        2 => json!({ "id": id, "rating": 5, "scale": 5 }),
        _ => json!({ "id": id, "rating": 1, "scale": 5 }),
    }
}

#[test]
#[ignore = "slow: real language models"]
fn ratings_are_refused_in_isolated_mode_and_reported_in_trusted_mode() -> Result<()> {
    let (Some(clients), Some(ollama)) = (prepared(CLIENTS), LanguageServer::ollama()?) else {
        return Ok(());
    };
    let network = Consortium::start()?;
    let upstream = format!("http://{}/v1", ollama.address());
    let proxy = |name: &&str| {
        serve(
            network.people.named(name)?,
            &network.path(name),
            &[],
            &["--upstream", &upstream],
        )
    };
    let proxies = COMPANIES.iter().map(proxy).collect::<Result<Vec<_>>>()?;
    let send = |numbers: std::ops::Range<usize>| {
        let of = |proxy: &Server| Vec::from_iter(numbers.clone().map(|number| request(&proxy.http, number)));
        let ids = send_with_clients(&network, &clients, &Vec::from_iter(proxies.iter().flat_map(of)));
        ids.with_context(|| String::from_iter(proxies.iter().map(Server::last_words)))
    };
    // This loads the model. Requests from before a company joined enter no window of ratings.
    send(RESPONSES..RESPONSES + 1)?;

    SERIES.create(&network)?;
    let mut joined = Value::Null;
    for company in COMPANIES {
        refused(
            &network,
            company,
            &SERIES.join(""),
            &["ratings", "--trust-models"],
        )?;
        joined = network.ask(company, &SERIES.join("--trust-models"))?;
    }
    let (opening, ids) = (first_opening(&joined)?, send(0..RESPONSES)?);
    for (proxy, ids) in proxies.iter().zip(ids.chunks(RESPONSES)) {
        let ratings = Value::from_iter(ids.iter().enumerate().map(rating));
        let (status, outcome) = post(&proxy.http, "/v1/feedback", &[], &ratings)?;
        let acknowledged = if status == 202 { "/queued" } else { "/accepted" };
        ensure!(at(&outcome, acknowledged)? == RESPONSES, "{status} {outcome}");
    }
    ensure_before(opening - LABEL_DELAY, "the traffic")?;

    sleep_until(opening);
    for company in COMPANIES {
        wait_until_counted(network.people.named(company)?, 0, RESPONSES)?;
    }
    // Neither erasing a request nor leaving the series changes what was reported.
    let first = network.people.named(COMPANIES[0])?;
    first.ask(&["feedback", "forget", "--id", ids.first().context("no ids")?])?;
    first.ask(&["feedback", "leave", SERIES.name])?;
    wait_until_counted(first, 0, RESPONSES)?;
    ensure_contains(at(&network.board(SERIES.name)?, "/models/0/slices/field")?, 0.75)
}
