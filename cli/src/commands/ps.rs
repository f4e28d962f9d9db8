//! `ps`: what runs here: a server's models, and the running node's runners.

use std::time::Duration;

use fieldmark_api::feedback::{ReleaseTally, Served};
use fieldmark_api::node::{Drifted, FeatureDrift, RunnerView, Status};
use fieldmark_api::traffic::ModelDrift;
use fieldmark_http::client;
use fieldmark_supervisor::IsolationLevel;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};

use crate::args::Global;
use crate::args::serving::Ps;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// A server on this machine answers at once.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// `ps`
pub(crate) fn ps(global: &Global, args: &Ps, out: &Output) -> anyhow::Result<()> {
    let server = server(args);
    let node = node(global);
    if let (Err(server), Err(node)) = (&server, &node) {
        let message = format!(
            "nothing is running: {server}; {node}; start a server with `fieldmark serve`, or specify one with --server"
        );
        return Err(Failure::new("no-node", message).into());
    }
    let (server, node) = (server.ok(), node.ok());
    let seen = json!({ "server": server, "node": node });
    out.result(&seen, || {
        let server = server.map(|server| format!("server at {}\n\n{}", args.server, versions(&server)));
        let parts: Vec<String> = server.into_iter().chain(node.as_ref().map(runners)).collect();
        parts.join("\n\n")
    })
}

/// The state of a server.
fn server(args: &Ps) -> anyhow::Result<Value> {
    let url = args.server.trim_end_matches('/');
    let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
    let mut config = client::config();
    if scheme == "https" {
        config = config.tls_config(client::tls(client::roots(&[])));
    }
    let agent = config.timeout_global(Some(ANSWER_MAX)).build().new_agent();
    let mut request = agent.get(format!("{scheme}://{address}/fieldmark/ps"));
    if let Some(token) = &args.token {
        request = request.header("Authorization", format!("Bearer {token}"));
    }
    let mut answer = request
        .call()
        .map_err(|_| anyhow::anyhow!("cannot connect to a server at {address}"))?;
    let body = answer.body_mut().read_to_string()?;
    let parsed: Value = serde_json::from_str(&body).unwrap_or_default();
    if !answer.status().is_success() {
        let detail = text::string(&parsed, "error");
        anyhow::bail!(
            "the server at {address} returned {}: {}",
            answer.status(),
            text::plain(&detail)
        );
    }
    state(address, parsed)
}

/// What a server says, if it is one of ours.
fn state(address: &str, parsed: Value) -> anyhow::Result<Value> {
    if !parsed.get("versions").is_some_and(Value::is_array) {
        anyhow::bail!("the server at {address} is not `fieldmark serve`");
    }
    Ok(parsed)
}

/// What runs on the node, and how what it was asked has drifted.
#[derive(Debug, Serialize)]
struct Node {
    name: String,
    isolation: Option<IsolationLevel>,
    runners: Vec<RunnerView>,
    drift: Vec<Drifted>,
    /// Against each model's earlier requests, where `drift` is against its vendor's reference.
    traffic_drift: Vec<ModelDrift>,
    served: Vec<ReleaseTally>,
}

fn node(global: &Global) -> anyhow::Result<Node> {
    let client = Client::connect(global)?;
    let status = client.get::<Status>("status")?.into_read();
    let served = client.get::<Served>("served?limit=0")?.into_read();
    Ok(Node {
        name: status.name,
        isolation: status.isolation,
        runners: status.runners,
        drift: status.drift,
        traffic_drift: client.get::<Vec<ModelDrift>>("served/drift")?.into_read(),
        served: served.tallies,
    })
}

fn versions(server: &Value) -> String {
    let versions = text::list(server, "versions");
    if versions.is_empty() {
        return "no models are loaded".to_owned();
    }
    let mut lines = vec![text::columns(versions.iter().map(version_row))];
    lines.extend(versions.iter().flat_map(troubles));
    for version in versions {
        // A server without a reference watches nothing.
        let drift = version
            .pointer("/observed/drift")
            .map(Vec::<FeatureDrift>::deserialize);
        let drift = drift.and_then(Result::ok).unwrap_or_default();
        lines.extend(drifted(&title(version), &drift));
    }
    lines.join("\n")
}

fn title(version: &Value) -> String {
    text::plain(&format!(
        "{}@{}",
        text::string(version, "name"),
        text::string(version, "version")
    ))
}

fn version_row(version: &Value) -> Vec<(&'static str, String)> {
    let number = |name: &str| text::number(version, name);
    let replicas = text::list(version, "replicas");
    let memory: u64 = replicas
        .iter()
        .map(|replica| text::number(replica, "memory_bytes"))
        .sum();
    let isolation = match version.get("isolated") {
        Some(Value::Bool(false)) => "OFF".to_owned(),
        _ => replicas
            .first()
            .map(|replica| text::plain(&text::string(replica, "isolation")))
            .unwrap_or_default(),
    };
    let device = replicas.first().map(|replica| text::string(replica, "device"));
    let latency = |name: &str| {
        let found = version
            .pointer(&format!("/latency/{name}"))
            .and_then(Value::as_f64);
        found.map_or_else(|| "-".to_owned(), |us| format!("{:.2} ms", us / 1e3))
    };
    vec![
        ("model", title(version)),
        ("state", text::string(version, "state").to_lowercase()),
        ("runners", replicas.len().to_string()),
        ("memory", text::bytes(memory)),
        ("limit", text::bytes(number("memory_bytes_max"))),
        ("device", device.unwrap_or_default()),
        ("threads", number("threads").to_string()),
        ("timeout", format!("{} s", number("request_timeout_ms") / 1000)),
        ("queued", format!("{}/{}", number("queue"), number("queue_max"))),
        ("completed", number("answered").to_string()),
        ("failed", number("failed").to_string()),
        ("p50", latency("p50_us")),
        ("p99", latency("p99_us")),
        ("isolation", isolation),
    ]
}

/// Why something is not as it should be, a line each.
fn troubles(version: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    let reason = text::string(version, "reason");
    if !reason.is_empty() {
        lines.push(format!("{}: {}", title(version), text::plain(&reason)));
    }
    for replica in text::list(version, "replicas") {
        let restarts = text::number(replica, "restarts");
        let failure = text::string(replica, "last_failure");
        if !failure.is_empty() {
            lines.push(format!(
                "{}: restarted {restarts} times; last failure: {}",
                title(version),
                text::plain(&failure)
            ));
        }
        let (failures, pause_ms) = (
            text::number(replica, "failures"),
            text::number(replica, "pause_ms"),
        );
        if pause_ms > 0 {
            lines.push(format!(
                "{}: failed {failures} times in a row; backing off for {pause_ms} ms",
                title(version)
            ));
        }
    }
    lines
}

/// The features that have drifted.
fn drifted(title: &str, features: &[FeatureDrift]) -> Vec<String> {
    let line = |feature: &FeatureDrift| {
        let against = |what: &str, found: Option<f64>, chance: Option<f64>| {
            let (found, chance) = (found?, chance?);
            Some(format!("{what} {found:.3} (threshold {chance:.3})"))
        };
        let told = [
            against("χ²", feature.chi_squared, feature.chi_squared_threshold),
            feature.psi.map(|psi| format!("PSI {psi:.3}")),
            against("KS", feature.ks, feature.ks_threshold),
        ];
        let mut told: Vec<String> = told.into_iter().flatten().collect();
        if feature.not_finite_drifted {
            let count = feature.not_finite;
            told.push(format!("{count} rows with NaN or infinite values"));
        }
        format!(
            "{title}: drift in {}: {}, {} rows with finite values, against the vendor's reference",
            text::plain(fieldmark_api::node::feature_title(&feature.name)),
            told.join(", "),
            feature.records,
        )
    };
    features
        .iter()
        .filter(|feature| feature.drifted)
        .map(line)
        .collect()
}

fn runners(node: &Node) -> String {
    let row = |runner: &RunnerView| {
        let isolation = match runner.layers.len() {
            0 => "OFF".to_owned(),
            _ => node.isolation.map(|level| level.to_string()).unwrap_or_default(),
        };
        vec![
            ("release", runner.name.clone()),
            ("state", runner.state.clone()),
            ("memory", text::bytes(runner.memory_bytes)),
            ("limit", text::bytes(runner.memory_bytes_max)),
            ("device", runner.device.clone()),
            ("threads", runner.threads.to_string()),
            ("timeout", format!("{} s", runner.request_timeout_ms / 1000)),
            ("restarts", runner.restarts.to_string()),
            ("isolation", isolation),
        ]
    };
    let mut lines = vec![format!(
        "node {}\nisolation level: {}\n",
        text::plain(&node.name),
        super::isolation::describe(node.isolation)
    )];
    lines.push(if node.runners.is_empty() {
        "no runners are loaded".to_owned()
    } else {
        text::columns(node.runners.iter().map(row))
    });
    lines.extend(node_drift(node));
    lines.join("\n")
}

/// What has drifted of the releases that the node was asked: inputs and answers, and calibration where truths came.
fn node_drift(node: &Node) -> Vec<String> {
    let mut lines = Vec::new();
    for release in &node.drift {
        lines.extend(drifted(&text::plain(&release.name), &release.features));
    }
    for model in &node.traffic_drift {
        let columns =
            (model.input_drift.iter().chain(&model.prediction_drift)).flat_map(|drift| &drift.columns);
        let columns = columns.map(|column| format!("drift in {}", column.message));
        let daily = model.alerts.iter().filter(|alert| alert.columns.is_empty());
        let daily = daily.map(|alert| format!("{}: {}", alert.signal.name(), alert.message));
        lines.extend((columns.chain(daily)).map(|line| text::plain(&format!("{}: {line}", model.name))));
    }
    for tally in node.served.iter().filter(|tally| tally.calibration.drifted) {
        lines.push(format!(
            "{}: confidence no longer matches accuracy: {}, {} labels",
            text::plain(&tally.name),
            super::feedback::calibration(&tally.calibration),
            tally.calibration.records
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_server_of_ours_is_not_shown_as_an_empty_one() {
        for answer in [json!(null), json!({}), json!([]), json!({ "versions": 1 })] {
            assert!(state("x", answer.clone()).is_err(), "{answer}");
        }
        assert!(state("x", json!({ "versions": [] })).is_ok());
    }

    #[test]
    fn a_line_of_drift_tells_what_was_found() {
        let lines = |feature: FeatureDrift| drifted("m@1", &[feature]).join("\n");
        let far = FeatureDrift {
            name: "x".to_owned(),
            records: 200,
            not_finite: 0,
            chi_squared: Some(50.0),
            chi_squared_threshold: Some(30.0),
            psi: Some(0.4),
            psi_threshold: None,
            ks: Some(0.3),
            ks_threshold: Some(0.2),
            not_finite_drifted: false,
            drifted: true,
        };
        let found = lines(far.clone());
        assert!(
            found.contains("χ² 50.000 (threshold 30.000), PSI 0.400, KS"),
            "{found}"
        );
        let gone = FeatureDrift {
            records: 0,
            not_finite: 120,
            chi_squared: None,
            psi: None,
            ks: None,
            not_finite_drifted: true,
            ..far.clone()
        };
        let gone = lines(gone);
        assert!(
            gone.contains("120 rows with NaN or infinite values") && !gone.contains("PSI"),
            "{gone}"
        );
        let near = FeatureDrift {
            drifted: false,
            ..far
        };
        assert_eq!(lines(near), "");
    }
}
