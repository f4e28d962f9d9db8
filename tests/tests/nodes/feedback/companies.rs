//! Three companies, unchanged clients, late labels, and a series with two models and two slices that follows releases.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, LanguageServer, OPERATOR, Server, TINY, gguf, prepared, together, until};
use serde_json::{Value, json};

use super::tickets::{Classifier, RIVAL, SLICES, TRIAGE, Ticket, WORSE_TRIAGE};
use super::{
    CLIENTS, LIMIT, Series, ensure_before, ensure_contains, first_opening, list, number, send_with_clients,
    serve, sleep_until, wait_until_counted, wait_until_stored,
};
use crate::modes::{at, row};

const COMPANIES: [&str; 3] = ["acme", "globex", "initech"];
/// Tickets of each company in each window.
const TICKETS: usize = 100;
const LABEL_DELAY: Duration = Duration::from_secs(15);
const SERIES: Series<'static> = Series {
    models: &["triage", "rival"],
    slices: &SLICES,
    records_max: TICKETS + 10,
    opens_in_seconds: 60,
    period_seconds: 45,
    feedback: "label_delay = '15s'\nfollow_releases = true",
    ..Series::DEFAULT
};
/// How the 50 tickets of a slice are sent: the client, the number of rows, and whether the request has an id of its own.
const REQUESTS: [(&str, usize, bool); 10] = [
    ("http", 1, true),
    ("http", 1, false),
    ("grpc", 1, true),
    ("grpc", 1, false),
    ("http", 21, true),
    ("grpc", 21, true),
    ("chat", 1, true),
    ("chat", 1, false),
    ("stream", 1, true),
    ("stream", 1, false),
];

/// A company with its servers.
struct Company {
    name: &'static str,
    /// Serves `triage`, and `writer` if there is no proxy.
    server: Server,
    /// Passes OpenAI's API through to another server.
    proxy: Option<Server>,
    mode: &'static str,
}

impl Company {
    fn start(
        network: &Consortium,
        name: &'static str,
        upstream: Option<&str>,
        mode: &'static str,
    ) -> Result<Self> {
        let (company, scratch) = (network.people.named(name)?, network.path(name));
        let models: &[&str] = if upstream.is_some() {
            &["triage"]
        } else {
            &["triage", "writer"]
        };
        let proxy = upstream.map(|url| serve(company, &scratch.join("proxy"), &[], &["--upstream", url]));
        let (proxy, server) = (proxy.transpose()?, serve(company, &scratch, models, &[])?);
        Ok(Self {
            name,
            server,
            proxy,
            mode,
        })
    }

    /// The server and the model that its chat application uses.
    fn chat(&self) -> (&Server, &'static str) {
        self.proxy
            .as_ref()
            .map_or((&self.server, "writer"), |proxy| (proxy, TINY))
    }

    /// Joins with the traffic of both of its models, which take the same text.
    fn join(&self, network: &Consortium) -> Result<Value> {
        let trust = if self.mode == "trusted" {
            "--trust-models"
        } else {
            ""
        };
        let joined = network.ask(
            self.name,
            &SERIES.join(&format!("--model triage --model {} {trust}", self.chat().1)),
        )?;
        ensure!(at(&joined, "/mode")? == self.mode, "{}: {joined}", self.name);
        Ok(joined)
    }

    /// Its requests for a window, each with its tickets.
    fn requests(&self, window: usize) -> Vec<(Value, Vec<Ticket>)> {
        let mut tickets = (window * TICKETS..).map(Ticket);
        let request = |(client, rows, has_id): (&str, usize, bool)| {
            let own: Vec<Ticket> = tickets.by_ref().take(rows).collect();
            let (address, model) = match client {
                "http" => (&self.server.http, "triage"),
                "grpc" => (&self.server.grpc, "triage"),
                _ => (&self.chat().0.http, self.chat().1),
            };
            let request = json!({
                "client": client,
                "address": address,
                "model": model,
                "id": own.first().filter(|_| has_id).map(|first| format!("ticket-{}", first.0)),
                "slice": own.first().map(|first| first.slice()),
                "texts": Vec::from_iter(own.iter().map(|ticket| ticket.text())),
            });
            (request, own)
        };
        REQUESTS.repeat(SLICES.len()).into_iter().map(request).collect()
    }

    fn logs(&self) -> String {
        let proxy = self.proxy.as_ref().map(Server::last_words).unwrap_or_default();
        format!(
            "{}'s servers:\n{}\n{proxy}\n",
            self.name,
            self.server.last_words()
        )
    }
}

/// Sends the traffic of a window, and writes each company's labels to `COMPANY.csv` in upper case.
fn send(network: &Consortium, clients: &Path, companies: &[Company], window: usize) -> Result<()> {
    let requests: Vec<_> = companies.iter().map(|company| company.requests(window)).collect();
    let plan: Vec<Value> = requests
        .iter()
        .flatten()
        .map(|(request, _)| request.clone())
        .collect();
    let ids = send_with_clients(network, clients, &plan);
    let mut ids = ids
        .with_context(|| String::from_iter(companies.iter().map(Company::logs)))?
        .into_iter();
    for (company, requests) in companies.iter().zip(requests) {
        let mut table = String::from("ticket,row,category\n");
        for ((_, tickets), id) in requests.iter().zip(ids.by_ref()) {
            for (row, ticket) in tickets.iter().enumerate() {
                writeln!(table, "{id},{row},{}", ticket.label().to_uppercase())?;
            }
        }
        fs::write(network.path(&format!("{}.csv", company.name)), table)?;
    }
    Ok(())
}

fn import(network: &Consortium, window: usize) -> Result<()> {
    let import = |company: &&str| {
        wait_until_stored(network.people.named(company)?, (window + 1) * TICKETS)?;
        let outcome = network.ask(
            company,
            &format!("feedback import {company}.csv --id ticket --label category --row row"),
        )?;
        ensure!(
            at(&outcome, "/accepted")? == TICKETS && at(&outcome, "/unknown_labels")? == &json!({}),
            "{company}'s labels for window {window}: {outcome}"
        );
        Ok(())
    };
    together(&COMPANIES, import).map(drop)
}

/// Waits for the leaderboard of a window, and compares it with the true scores.
fn check_board(network: &Consortium, window: usize, challenge: &str, models: &[Classifier]) -> Result<()> {
    for company in COMPANIES {
        wait_until_counted(network.people.named(company)?, window, TICKETS)?;
    }
    let board = network.board(challenge)?;
    ensure!(
        at(&board, "/contributors")? == COMPANIES.len() && list(&board, "/models")?.len() == models.len(),
        "{board}"
    );
    for model in models {
        let row = row(&board, &model.title())?;
        for slice in SLICES {
            let checked = ensure_contains(at(row, &format!("/slices/{slice}"))?, model.accuracy(Some(slice)));
            checked.with_context(|| format!("{} in the slice {slice} of {challenge}", model.title()))?;
        }
    }
    Ok(())
}

/// Waits until the author's subscription delivers an item of a kind about a version. `news` holds what was delivered before.
fn wait_for_news(network: &Consortium, news: &mut Vec<Value>, kind: &str, version: &str) -> Result<()> {
    let waited = until(
        &format!("news of the kind {kind} about {version}"),
        Duration::from_secs(60),
        || {
            news.extend_from_slice(list(&network.ask(OPERATOR, "subscribe triage")?, "/news")?);
            Ok(news
                .iter()
                .find(|item| item["kind"] == kind && item["version"] == version)
                .map(drop))
        },
    );
    waited.with_context(|| format!("delivered: {}", json!(news)))
}

/// The ρ that each company has spent, and its limit.
fn spent(network: &Consortium) -> Result<Vec<(f64, f64)>> {
    together(&COMPANIES, |company| {
        let budgets = network.ask(company, "budget")?;
        let rho = |name: &str| number(&budgets, &format!("/budgets/0/rho_{name}"));
        Ok((rho("committed")? + rho("reserved")?, rho("limit")?))
    })
}

#[test]
#[ignore = "slow: real language models"]
fn the_traffic_of_three_companies_ranks_two_models_and_reveals_a_regression() -> Result<()> {
    let (Some(clients), Some(weights), Some(llama)) =
        (prepared(CLIENTS), gguf(TINY), LanguageServer::llama(TINY)?)
    else {
        return Ok(());
    };
    let network = Consortium::with_companies(&COMPANIES)?;
    TRIAGE.publish(&network)?;
    RIVAL.publish(&network)?;
    network.publish("writer", &weights)?;
    network.ask(OPERATOR, "subscribe triage")?;
    let upstream = format!("http://{}", llama.address());
    let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
    until("llama-server to load its model", LIMIT, || {
        Ok(agent.get(format!("{upstream}/health")).call().ok())
    })?;
    let [acme, globex, initech] = COMPANIES;
    let companies = [
        Company::start(&network, acme, None, "isolated")?,
        Company::start(&network, globex, Some(&upstream), "isolated")?,
        Company::start(&network, initech, None, "trusted")?,
    ];
    // The first run compiles the clients' bytecode, which must not count against a window.
    send_with_clients(&network, &clients, &[])?;

    SERIES.create(&network)?;
    let joined = together(&companies, |company| company.join(&network))?;
    let first = first_opening(joined.first().context("nobody joined")?)?;
    let second = first + Duration::from_secs(SERIES.period_seconds);
    send(&network, &clients, &companies, 0)?;
    ensure_before(first - LABEL_DELAY, "the traffic of window 0")?;
    // Its labels arrive when the next window is already filling.
    sleep_until(first - LABEL_DELAY);
    import(&network, 0)?;
    ensure_before(first, "the import for window 0")?;
    send(&network, &clients, &companies, 1)?;
    ensure_before(second - LABEL_DELAY, "the traffic of window 1")?;
    import(&network, 1)?;

    // Nobody pulls the new release or joins again.
    sleep_until(first);
    WORSE_TRIAGE.package(&network.path("worse"))?;
    network.ask(OPERATOR, "publish worse")?;
    ensure_before(second, "publishing the new release")?;
    check_board(&network, 0, SERIES.name, &[TRIAGE, RIVAL])?;
    let (charged, mut news) = (spent(&network)?, Vec::new());
    wait_for_news(&network, &mut news, "aggregate", "1.0.0")?;

    sleep_until(second);
    check_board(&network, 1, "triage-in-use-w1", &[TRIAGE, RIVAL, WORSE_TRIAGE])?;
    // The loss of 0.45 on 300 records is several times the half-width of its interval.
    wait_for_news(&network, &mut news, "regression", "2.0.0")?;
    for ((before, limit), (after, _)) in charged.into_iter().zip(spent(&network)?) {
        // The noise for a third model is rounded anew, which can add a trace.
        ensure!(
            before > limit / 2.0 && (after / before - 1.0).abs() < 0.01,
            "one window cost rho {before} of {limit}, and two cost {after}"
        );
    }
    Ok(())
}
