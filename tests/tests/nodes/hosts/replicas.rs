//! Servers and applications that send predictions and labels to a node on another host, over TLS.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Host, Hosts, Participant, Programs, Running, Server, or_skip, until};
use serde_json::{Value, json};

use super::{FOUND_MAX, model};

/// The listener on the first host.
const NODE: &str = "https://10.77.1.2:8443";
/// The rows of a request. Each belongs to another person, and the labels make seven correct.
const ROWS: u64 = 10;

/// A node's data directory, and one certificate for all listeners.
struct Company {
    owner: Participant,
    certificate: String,
    key: String,
}

/// `curl` on a host.
struct Client<'a> {
    host: &'a Host,
    certificate: &'a str,
    base: String,
    token: String,
}

impl Company {
    fn new(office: &Host) -> Result<Self> {
        let [certificate, key] =
            ["tls.crt", "tls.key"].map(|name| office.folder().join(name).display().to_string());
        let company = Self {
            owner: office.init("acme", &["company"])?,
            certificate,
            key,
        };
        company.renew_certificate().map(|()| company)
    }

    fn renew_certificate(&self) -> Result<()> {
        let made = rcgen::generate_simple_self_signed(["10.77.1.2", "127.0.0.1"].map(str::to_owned))?;
        fs::write(&self.certificate, made.cert.pem())?;
        Ok(fs::write(&self.key, made.signing_key.serialize_pem())?)
    }

    fn tls(&self) -> [&str; 4] {
        ["--tls-cert", &self.certificate, "--tls-key", &self.key]
    }

    fn node(&self) -> Result<Running> {
        Running::start_with(
            &self.owner,
            &[&["--feedback", "10.77.1.2:8443"][..], &self.tls()].concat(),
        )
    }

    fn token(&self, options: &[&str]) -> Result<String> {
        let printed = self.owner.ask(&[&["feedback", "token"], options].concat())?;
        Ok(printed
            .get("token")
            .and_then(Value::as_str)
            .context("no token")?
            .to_owned())
    }

    fn client<'a>(&'a self, host: &'a Host, base: &str, token: &str) -> Client<'a> {
        Client {
            host,
            certificate: &self.certificate,
            base: base.to_owned(),
            token: token.to_owned(),
        }
    }

    fn server<'a>(&'a self, host: &'a Host, options: &[&str]) -> Result<(Server, Client<'a>)> {
        let options = [
            options,
            &self.tls(),
            &["--token", "owner", "--client-token", "client"],
        ]
        .concat();
        let server = Server::start(
            host.programs(),
            host.folder(),
            &[model(host.folder(), "sides")?],
            &options,
        )?;
        let client = self.client(host, &format!("https://{}", server.http), "client");
        Ok((server, client))
    }

    fn replica<'a>(&'a self, host: &'a Host) -> Result<(Server, Client<'a>)> {
        let token = self.token(&["--replica"])?;
        self.server(
            host,
            &[
                "--feedback-to",
                NODE,
                "--feedback-token",
                &token,
                "--feedback-ca",
                &self.certificate,
            ],
        )
    }

    fn shows(&self, model: &str, expected: &[(&str, Value)]) -> Result<()> {
        let shown = self.owner.ask(&["feedback", "show", model])?;
        for (path, value) in expected {
            ensure!(
                shown.pointer(&format!("/models/0/{path}")) == Some(value),
                "{path} is not {value}: {shown}"
            );
        }
        Ok(())
    }
}

impl Client<'_> {
    /// The headers and the body of the response, and then its status.
    fn curl(&self, path: &str, options: &[&str]) -> Result<String> {
        let mut curl = self.host.command("curl");
        curl.args([
            "-sSi",
            "--noproxy",
            "*",
            "-m",
            "60",
            "-w",
            " %{http_code}",
            "--cacert",
            self.certificate,
        ]);
        let output = curl
            .args(["--oauth2-bearer", &self.token])
            .args(options)
            .arg(format!("{}{path}", self.base))
            .output()?;
        Ok(String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned())
    }

    fn post(&self, path: &str, body: impl ToString, status: u16, mentions: &str) -> Result<()> {
        let file = self.host.folder().join("body");
        fs::write(&file, body.to_string())?;
        let kind = if path.contains("GRPC") { "grpc" } else { "json" };
        let (header, data) = (
            format!("Content-Type: application/{kind}"),
            format!("@{}", file.display()),
        );
        let response = self.curl(path, &["-H", &header, "--data-binary", &data])?;
        ensure!(
            response.ends_with(&format!(" {status}")) && response.contains(mentions),
            "{path}: {response}"
        );
        Ok(())
    }

    fn infer(&self, id: &str) -> Result<()> {
        let persons = Vec::from_iter((0..ROWS).map(|row| format!("customer-{row}")));
        let inputs = json!([
            { "name": "x", "datatype": "FP32", "shape": [ROWS, 2], "data": ([0.25, 0.75].repeat(persons.len())) },
            { "name": "fieldmark_person", "datatype": "BYTES", "shape": [ROWS], "data": persons },
        ]);
        self.post(
            "/v2/models/sides/infer",
            json!({ "id": id, "inputs": inputs }),
            200,
            id,
        )
    }

    fn label(&self, id: &str, status: u16) -> Result<()> {
        let label = |row| json!({ "id": id, "row": row, "label": if row < 7 { "right" } else { "left" } });
        self.post("/v1/feedback", Value::from_iter((0..ROWS).map(label)), status, "")
    }

    fn wait_for_metric(&self, sample: &str) -> Result<()> {
        let line = format!("\nfieldmark_feedback_forward_{sample}\n");
        until(sample, FOUND_MAX, || {
            Ok(self.curl("/metrics", &[])?.contains(&line).then_some(()))
        })
    }
}

fn spool_files(host: &Host) -> Result<Vec<PathBuf>> {
    let node = fs::read_dir(host.folder().join("data/forward"))?
        .next()
        .context("no spool")??;
    fs::read_dir(node.path().join("spool"))?
        .map(|file| Ok(file?.path()))
        .collect()
}

fn wait_until_forwarded(host: &Host) -> Result<()> {
    until("an empty spool", FOUND_MAX, || {
        Ok(spool_files(host)?.is_empty().then_some(()))
    })
}

fn wait_for_log(server: &Server, text: &str) -> Result<()> {
    until(text, FOUND_MAX, || {
        Ok(server.last_words().contains(text).then_some(()))
    })
    .with_context(|| server.last_words())
}

fn log(rows: &[(&str, f64)]) -> Value {
    let row = |(id, p): &(&str, f64)| json!({ "id": id, "time": "2024-05-01T08:00:00Z", "probabilities": { "fraud": p } });
    json!({ "model": "fraud", "predictions": Value::from_iter(rows.iter().map(row)) })
}

#[test]
#[ignore = "slow: several hosts"]
fn two_replicas_lose_and_double_nothing_through_kills_and_a_partition() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let [office, east, west] = hosts.first()?;
    let company = Company::new(office)?;
    let node = company.node()?;
    let ((east_server, to_east), (west_server, to_west)) = (company.replica(east)?, company.replica(west)?);
    // A load balancer repeats a request on the other replica.
    for client in [&to_east, &to_west] {
        client.infer("retried")?;
        client.label("retried", 202)?;
        client.post("/v1/predictions", log(&[("p1", 0.9), ("p2", 0.1)]), 200, "")?;
        client.wait_for_metric("rows_total 20")?;
    }

    // Each label reaches the replica that did not serve its request, and one overtakes its prediction.
    west.partition(true)?;
    to_east.infer("east")?;
    to_west.infer("west")?;
    to_east.label("west", 202)?;
    to_west.label("east", 202)?;
    wait_until_forwarded(east)?;
    node.kill();
    to_east.infer("no-node")?;
    to_east.label("no-node", 202)?;
    drop(east_server);
    to_west.wait_for_metric("up 0")?;
    wait_for_log(&west_server, "cannot forward to the node")?;
    to_west.post("/v1/predictions", log(&[("p3", 0.5)]), 503, "retry-after")?;
    drop(west_server);
    let mut spooled = Vec::new();
    for path in [spool_files(east)?, spool_files(west)?].concat() {
        let bytes = fs::read(&path)?;
        ensure!(!String::from_utf8_lossy(&bytes).contains("customer-"));
        spooled.push((path, bytes));
    }
    ensure!(spooled.len() >= 4 && !west.folder().join("data/identity.key").exists());

    let (west_server, to_west) = company.replica(west)?;
    to_west.infer("restarted")?;
    let node = company.node()?;
    company
        .client(east, NODE, &company.token(&[])?)
        .label("restarted", 200)?;
    west.partition(false)?;
    company.replica(east)?.0.stop()?;
    wait_until_forwarded(west)?;
    drop((node, west_server));
    let _node = company.node()?;
    let expected = [
        ("requests", json!(5 * ROWS)),
        ("labelled", json!(5 * ROWS)),
        ("failed", json!(0)),
        ("accuracy/value", json!(0.7)),
        ("persons/count", json!(ROWS)),
    ];
    company.shows("sides", &expected)?;

    // As if both had been killed between the node's acknowledgement and the removal of their files.
    spooled
        .iter()
        .try_for_each(|(path, bytes)| fs::write(path, bytes))?;
    for host in [east, west] {
        company.replica(host)?.0.stop()?;
        ensure!(spool_files(host)?.is_empty());
    }
    company.shows("sides", &expected)?;
    company.shows("fraud", &[("requests", json!(2))])
}

#[test]
#[ignore = "slow: several hosts"]
fn invalid_uploads_are_refused_with_their_row_and_tokens_keep_to_their_scope() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let [office, east] = hosts.first()?;
    let company = Company::new(office)?;
    let (_local, to_local) = company.server(
        office,
        &["--feedback", "--home", &company.owner.data.to_string_lossy()],
    )?;
    to_local.post("/v1/predictions", log(&[("p1", 0.9)]), 202, r#""queued":1"#)?;
    let _node = company.node()?;
    company.renew_certificate()?;
    let (server, to_replica) = company.replica(east)?;
    let to_node = company.client(east, NODE, &company.token(&[])?);
    for client in [&to_node, &to_replica, &to_local] {
        client.post("/v1/predictions", log(&[("p2", 0.1)]), 200, "stored")?;
        client.post("/v1/predictions", log(&[("p3", 0.5), ("p4", 7.0)]), 400, "row 2")?;
        client.post(
            "/v1/predictions",
            log(&[("p3", 0.5), (&"x".repeat(300), 0.5)]),
            400,
            "row 2",
        )?;
        client.post("/v1/feedback", "[{\"id\": ", 400, "line 1")?;
        // The announced body never comes, so the refusal cannot have waited for it.
        let oversized = client.curl(
            "/v1/predictions",
            &["-H", "Content-Length: 1000000000", "-d", "{"],
        )?;
        ensure!(oversized.ends_with(" 413"), "{oversized}");
    }
    company.shows("fraud", &[("requests", json!(2))])?;

    to_node.post("/v1/spool", "", 403, "can only call")?;
    ensure!(to_node.curl("/api/v1/served", &[])?.ends_with(" 403"));
    let stranger = company.client(east, NODE, "wrong");
    stranger.post("/v1/feedback", "[]", 401, "fieldmark feedback token")?;
    ensure!(stranger.curl("/healthz", &[])?.ends_with(" 200"));
    let token = company.token(&["--replica"])?;
    let forwarder = company.client(east, NODE, token.split('.').nth(1).context("no bearer")?);
    forwarder.post("/v1/spool", "FMSPOOL1 junk", 400, "row 1")?;

    let unload = "/v2/repository/models/sides/unload";
    to_replica.post(unload, "", 403, "client token")?;
    let grpc = company.client(east, &format!("https://{}", server.grpc), "client");
    grpc.post(
        "/inference.GRPCInferenceService/ServerMetadata",
        "\0\0\0\0\0",
        200,
        "grpc-status: 0",
    )?;
    grpc.post(
        "/inference.GRPCInferenceService/RepositoryModelUnload",
        "",
        200,
        "grpc-status: 7",
    )?;
    company
        .client(east, &to_replica.base, "owner")
        .post(unload, "", 200, "")
}

#[test]
#[ignore = "slow: several hosts"]
fn a_misconfigured_replica_keeps_its_spool_and_reports_why() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let [office, east] = hosts.first()?;
    let (company, other) = (Company::new(office)?, Company::new(east)?);
    let _node = company.node()?;
    let (own, foreign) = (company.token(&["--replica"])?, other.token(&["--replica"])?);
    let foreign_keys = Vec::from_iter(own.split('.').take(2).chain(foreign.split('.').skip(2))).join(".");
    for (token, ca, logged, metric) in [
        (
            &foreign_keys,
            &company.certificate,
            "row 1: its hashes",
            "refused_files 1",
        ),
        (&foreign, &company.certificate, "wrong or revoked", "up 0"),
        (&foreign_keys, &other.certificate, "--feedback-ca", "up 0"),
    ] {
        let (server, client) = company.server(
            east,
            &[
                "--feedback-to",
                NODE,
                "--feedback-token",
                token,
                "--feedback-ca",
                ca,
            ],
        )?;
        let input = json!({ "name": "x", "datatype": "FP32", "shape": [1, 2], "data": [0, 1] });
        client.post("/v2/models/sides/infer", json!({ "inputs": [input] }), 200, "")?;
        wait_for_log(&server, logged)?;
        client.wait_for_metric(metric)?;
        server.stop()?;
        ensure!(fs::read_to_string(east.folder().join("serve.log"))?.contains("is incomplete"));
        ensure!(!spool_files(east)?.is_empty());
    }
    Ok(())
}
