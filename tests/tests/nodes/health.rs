//! What watches over a node gets answers without a token: whether it lives, whether it is ready, and its numbers.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, until};

const LIMIT: Duration = Duration::from_secs(30);

/// Status and body.
fn get(address: &str, path: &str) -> Result<(u16, String)> {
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
    ensure!(metrics.contains("\nfieldmark_node_up 1\n"), "{metrics}");
    ensure!(
        get(address, "/api/v1/status")?.0 == 401,
        "the API itself wants its token"
    );
    node.stop()
}
