//! `node run`, `node token`, `status` and `events`.

use fieldmark_api::campaigns::Campaigns;
use fieldmark_api::health::HealthProblem;
use fieldmark_api::node::{RunnerView, Status};
use fieldmark_node::home::{Endpoint, Home};
use fieldmark_node::http::api::scope::Scope;
use fieldmark_node::http::hub::{HubOptions, default_token};
use fieldmark_node::{Ready, RunOptions};
use serde_json::Value;

use super::reach::{self, Way};
use crate::args::{Global, Run, TokenScope};
use crate::client::{Client, data_dir};
use crate::output::Output;
use crate::text;

/// `node run`
pub(crate) fn run(global: &Global, args: &Run, out: &Output) -> anyhow::Result<()> {
    fieldmark_process::start_logging(None);
    let home = Home::open(&data_dir(global)?)?;
    let sandbox = super::isolation::supervisor(global, args.isolation)?.sandbox;
    super::isolation::announce(sandbox, out);
    let options = RunOptions {
        listen: args.listen.clone(),
        bootstrap: args.bootstrap.clone(),
        api: loopback(args)?,
        pages: args.pages,
        hub: hub(args, &home)?,
        intake: super::feedback::intake::listener(args, &home)?,
        console: super::console::listener(args, &home, out)?,
        blobs: args.blobs,
        web: args.web,
        announce: args.announce.clone(),
        mdns: args.mdns,
        no_mdns: args.no_mdns,
        webhook_ca: args.webhook_ca.clone(),
        isolation: Some(sandbox.chosen),
        device: args.device,
        while_used: args.while_used,
    };
    let endpoint_of = home.clone();
    let on_ready = |ready: &Ready| {
        out.succeeded();
        // A reader of the output that is gone does not stop the node.
        let _ = out.event(ready, || ready_text(ready));
        if endpoint_of.config.is_private() && ready.pages.is_some() {
            out.note(
                "the pages ask for a password, with any user name; `fieldmark node token pages` prints it",
            );
        }
        if out.is_json() {
            let endpoint = Endpoint {
                address: ready.api,
                token: endpoint_of.token().to_owned(),
            };
            follow(Client::new(endpoint, endpoint_of.path()), out.clone());
        }
    };
    super::block_on(fieldmark_node::run(home, options, &on_ready))??;
    out.note("the node has stopped");
    Ok(())
}

/// `node token`
pub(crate) fn token(global: &Global, scope: TokenScope, out: &Output) -> anyhow::Result<()> {
    let home = Home::open(&data_dir(global)?)?;
    let Some(hub_token) = default_token(&home) else {
        let message = "this network is public, so its pages and metrics need no token; set one for the hub with --hub-token";
        return Err(crate::failure::Failure::usage(message).into());
    };
    let (scope, token) = match scope {
        TokenScope::Pages => ("pages", Scope::PAGES.token(home.token())),
        TokenScope::Hub => ("hub", hub_token),
        TokenScope::Metrics => ("metrics", Scope::METRICS.token(home.token())),
    };
    out.result(&serde_json::json!({ "scope": scope, "token": token }), || {
        token.clone()
    })
}

/// The API's address, which must not leave this machine.
fn loopback(args: &Run) -> anyhow::Result<Option<std::net::SocketAddr>> {
    if let Some(api) = args.api
        && !api.ip().is_loopback()
    {
        let message = format!(
            "--api {api} is not a loopback address; the private API is local only, use --pages for remote access"
        );
        return Err(crate::failure::Failure::usage(message).into());
    }
    Ok(args.api)
}

fn hub(args: &Run, home: &Home) -> anyhow::Result<Option<HubOptions>> {
    let token = args.hub_token.clone().or_else(|| default_token(home));
    let options = args.hub.map(|address| HubOptions::new(address, token));
    let usage = |error| crate::failure::Failure::usage(format!("{error}")).into();
    options.transpose().map_err(usage)
}

/// The hub's endpoint; empty if it is off.
fn hub_url(ready: &Ready) -> String {
    ready.hub.map(|hub| format!("http://{hub}")).unwrap_or_default()
}

/// A listener's address; empty if it is off.
fn socket(address: Option<std::net::SocketAddr>) -> String {
    address
        .filter(|address| address.port() != 0)
        .map_or_else(String::new, |address| address.to_string())
}

/// Prints the node's events beside it, until it ends.
fn follow(client: Client, out: Output) {
    std::thread::spawn(move || {
        // Events end with the node; one that is lost was for watchers only.
        let _ = client.events(|event| {
            out.event(&event, String::new)?;
            Ok(true)
        });
    });
}

fn ready_text(ready: &Ready) -> String {
    let pages = ready
        .pages
        .map_or_else(|| "off".to_owned(), |address| format!("http://{address}/"));
    text::fields(&[
        ("identity", ready.identity.to_string()),
        ("node key", ready.node_key.to_string()),
        ("API", format!("http://{}", ready.api)),
        ("pages", pages),
        ("hub", hub_url(ready)),
        ("feedback", ready.feedback.clone().unwrap_or_default()),
        ("console", ready.console.clone().unwrap_or_default()),
        ("web", socket(ready.web)),
        ("blobs", socket(Some(ready.blobs))),
        ("listening", ready.multiaddrs.join(" ")),
    ])
}

/// `status`
pub(crate) fn status(global: &Global, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let status = client.get::<Status>("status")?;
    let upgrades = || client.get("held").map(|held| super::held::upgrades(&held));
    let offers = || {
        client
            .get::<Campaigns>("campaigns")
            .map(|found| super::feedback::snapshots::offers(global, &found))
    };
    out.result(&status, || {
        status_text(&status) + &upgrades().unwrap_or_default() + &offers().unwrap_or_default()
    })
}

fn status_text(status: &Status) -> String {
    let ready = &status.ready;
    let pages = ready.pages.map(|pages| pages.to_string());
    let health = match status.health.len() {
        0 => "ok".to_owned(),
        count => text::plural(count, "problem"),
    };
    let silent = reach::failed_dials(status).map(|unanswered| unanswered.describe());
    let mut lines = text::fields(&[
        ("name", status.name.clone()),
        ("identity", ready.identity.to_string()),
        ("node key", ready.node_key.to_string()),
        ("API", ready.api.to_string()),
        ("pages", pages.unwrap_or_default()),
        ("hub", hub_url(ready)),
        ("feedback", ready.feedback.clone().unwrap_or_default()),
        ("console", ready.console.clone().unwrap_or_default()),
        ("web", socket(ready.web)),
        ("blobs", socket(Some(ready.blobs))),
        ("reachable at", reach::url_or_address(reach::best(status))),
        ("reachable from", status.reachable_from.clone()),
        ("inbound connections", Way::of(status).name().to_owned()),
        ("peers", status.peers.len().to_string()),
        ("connections", reach::connections(status)),
        ("proxy", status.proxy.clone().unwrap_or_default()),
        (
            "outbound only",
            status.outbound_only.as_deref().unwrap_or_default().join(", "),
        ),
        ("unreachable", silent.unwrap_or_default()),
        ("health", health),
        ("ledger logs", status.logs.to_string()),
        ("ledger records", status.records.to_string()),
        ("forks", status.forks.to_string()),
        ("blobs stored", text::bytes(status.blob_bytes_stored)),
        ("blobs fetched", text::bytes(status.blob_bytes_fetched)),
        ("messages sent", text::bytes(status.message_bytes_sent)),
        ("memory", text::bytes(status.memory_bytes)),
        ("isolation", super::isolation::describe(status.isolation)),
    ]);
    if !status.runners.is_empty() {
        let row = |runner: &RunnerView| {
            vec![
                runner.name.clone(),
                runner.state.clone(),
                text::bytes(runner.memory_bytes),
                runner.restarts.to_string(),
                text::joined(&runner.layers),
            ]
        };
        let rows: Vec<Vec<String>> = status.runners.iter().map(row).collect();
        lines.push_str("\n\n");
        lines.push_str(&text::table(
            &["runner", "state", "memory", "restarts", "isolation"],
            &rows,
        ));
    }
    lines.extend(status.health.iter().map(problem_text));
    lines
}

fn problem_text(problem: &HealthProblem) -> String {
    format!(
        "\n\n{}: {}\n  fix: {}",
        text::plain(&problem.condition),
        text::plain(&problem.detail),
        text::plain(&problem.remedy)
    )
}

/// `events`
pub(crate) fn events(global: &Global, out: &Output) -> anyhow::Result<()> {
    Client::connect(global)?.events(|event| {
        out.event(&event, || event_text(&event))?;
        Ok(true)
    })
}

fn event_text(event: &Value) -> String {
    let mut parts = vec![text::string(event, "event")];
    if let Some(object) = event.as_object() {
        let rest = object.keys().filter(|name| *name != "event");
        parts.extend(rest.map(|name| format!("{name}={}", text::string(event, name))));
    }
    parts.join(" ")
}
