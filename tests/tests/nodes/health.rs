//! What watches over a node gets answers without a token: whether it lives, whether it is ready, and its numbers.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, Node, NodeOptions, OPERATOR, Participant, Programs, until};

const LIMIT: Duration = Duration::from_secs(30);

/// Status and body.
pub(crate) fn get(address: &str, path: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .context("an answer has no end of its head")?;
    let status = head.split(' ').nth(1).context("an answer has no status")?;
    Ok((status.parse()?, body.to_owned()))
}

#[test]
fn a_node_tells_that_it_lives_is_ready_and_how_much_it_holds() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let ada = Participant::init(&programs, folder.path(), "ada", &["provider"])?;
    let (node, ready) = Node::started(&ada, folder.path(), &NodeOptions::default())?;
    let address = ready.api.as_str();

    ensure!(get(address, "/healthz")? == (200, "ok\n".to_owned()));
    until("a ready node", LIMIT, || {
        Ok((get(address, "/readyz")?.0 == 200).then_some(()))
    })?;
    let (status, metrics) = get(address, "/metrics")?;
    ensure!(
        status == 200 && metrics.contains("# TYPE fieldmark_node_peers gauge\nfieldmark_node_peers 0\n"),
        "{metrics}"
    );
    ensure!(
        metrics.contains("\nfieldmark_node_windows{state=\"aborted\"} 0\n"),
        "{metrics}"
    );
    ensure!(metrics.contains("\nfieldmark_node_up 1\n"), "{metrics}");
    ensure!(
        get(address, "/api/v1/status")?.0 == 401,
        "the API itself wants its token"
    );
    node.stop()
}

#[test]
fn only_aggregators_see_who_has_reported() -> Result<()> {
    let network = Consortium::start()?;
    let keys = "models = ['external:triage']\nmetric = 'supplied'\nscore_range = [0, 1]\nscoring = 'Correct.'\n\
        records_max = 20\nwindow_seconds = 600";
    network.create("ward", keys)?;
    std::fs::write(network.path("ids.csv"), "id\na\nb\n")?;
    std::fs::write(network.path("scores.csv"), "id,score\na,1\nb,0\n")?;
    network.ask("acme", "data add ids.csv --name own --target none")?;
    network.ask("acme", "challenge join ward --dataset own --scores scores.csv")?;
    for aggregator in [OPERATOR, "two"] {
        let progress = until("the report", LIMIT, || {
            let shown = network.ask(aggregator, "challenge show ward").unwrap_or_default();
            Ok(shown
                .get("progress")
                .filter(|it| it.get("received") == Some(&1.into()))
                .cloned())
        })?;
        for (at, name) in [
            ("/reported/0/identity", "acme"),
            ("/not_reported/0/identity", "globex"),
            ("/reachable/1/identity", "two"),
        ] {
            let identity = network.people.named(name)?.identity.as_str();
            ensure!(progress.pointer(at) == Some(&identity.into()), "{progress}");
        }
    }
    ensure!(
        network
            .ask("globex", "challenge show ward")?
            .get("progress")
            .is_none()
    );
    Ok(())
}
