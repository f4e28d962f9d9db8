//! How fast a blob moves over a long line that loses packets: 50 MB over 60 ms there and back, of which 1% are lost, beside
//! `curl` over TCP on the same line.
//!
//! `cargo xtask bench blobs` prints a line of {name, value, unit, baseline, baseline_name, ratio} for each way in which TCP
//! can answer to a loss: `cubic`, as nearly all systems do, and `bbr`. `curl` has half a minute; its speed counts.

#![expect(
    clippy::cast_precision_loss,
    reason = "a bench prints, and computes with counts"
)]

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use fieldmark_blobs::{BlobServer, Provider};
use fieldmark_libp2p::public_key_of;
use fieldmark_store::{BlobHash, BlobStore};
use fieldmark_tests::{Host, Hosts, Line, Programs};
use serde_json::json;

const BYTES: usize = 50_000_000;
const LINE: Line = Line {
    milliseconds: 30,
    lost_per_mille: 10,
};
const SERVER_KEY: [u8; 32] = [1; 32];
const CLIENT_KEY: [u8; 32] = [2; 32];
/// What both hosts listen on; the first host's first address.
const SERVER: &str = "10.77.1.2";
/// Serves its folder with a way of TCP, and says when it does.
const WEB: &str = "\
import http.server, socket, sys
class Server(http.server.ThreadingHTTPServer):
    def server_bind(self):
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, sys.argv[1].encode())
        super().server_bind()
server = Server(('', int(sys.argv[2])), http.server.SimpleHTTPRequestHandler)
print(flush=True)
server.serve_forever()
";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match words.as_slice() {
        ["serve", folder] => serve(Path::new(folder)).await,
        ["fetch", folder] => fetch(Path::new(folder)).await,
        words => measure(words.contains(&"--json")),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn measure(as_json: bool) -> Result<()> {
    let hosts = Hosts::on_a_line(&Programs::beside_this_test()?, LINE)?;
    let [from, to] = hosts.first()?;
    std::fs::write(from.folder().join("blob"), blob())?;
    let itself = std::env::current_exe()?;
    let _server = Serving::start(from.programs().leashed(&itself).arg("serve").arg(from.folder()))?;
    let fetched = said(to.programs().leashed(&itself).arg("fetch").arg(to.folder()))?;
    for (way, port) in ["bbr", "cubic"].into_iter().zip(8000..) {
        let curled = curl(from, to, way, port)?;
        tell(as_json, fetched, curled, &format!("curl over TCP with {way}"));
    }
    Ok(())
}

fn tell(as_json: bool, value: f64, baseline: f64, baseline_name: &str) {
    let (name, ratio) = ("blobs/50-mb-over-a-bad-line", value / baseline);
    if as_json {
        let line = json!({
            "name": name, "value": value, "unit": "MB/s",
            "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<28} {value:>7.2} MB/s {ratio:>6.2} of {baseline:.2} ({baseline_name})");
    }
}

/// Megabytes per second that `curl` gets.
fn curl(from: &Host, to: &Host, way: &str, port: u16) -> Result<f64> {
    let mut web = from.programs().leashed(Path::new("/usr/bin/env"));
    web.args(["python3", "-c", WEB, way, &port.to_string()]);
    let _web = Serving::start(web.current_dir(from.folder()))?;
    let mut curl = to.programs().leashed(Path::new("/usr/bin/env"));
    curl.args([
        "curl",
        "--silent",
        "--fail",
        "--output",
        "/dev/null",
        "--max-time",
        "30",
    ]);
    curl.args([
        "--write-out",
        "%{speed_download}",
        &format!("http://{SERVER}:{port}/blob"),
    ]);
    Ok(said(&mut curl)? / 1e6)
}

/// The number that a program prints.
fn said(command: &mut Command) -> Result<f64> {
    let done = command.stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8_lossy(&done.stdout);
    let number = text.trim().parse().ok().filter(|number| *number > 0.0);
    number.with_context(|| format!("{command:?} ended with {} and said {text:?}", done.status))
}

/// A program that serves; killed when dropped.
struct Serving(Child);

impl Serving {
    /// Starts it and waits for its first line.
    fn start(command: &mut Command) -> Result<Self> {
        let child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let mut serving = Self(child);
        let output = serving.0.stdout.as_mut().context("its output is piped")?;
        if BufReader::new(output).read_line(&mut String::new())? == 0 {
            bail!("{command:?} ended at once");
        }
        Ok(serving)
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn blob() -> Vec<u8> {
    let mut bytes = vec![0; BYTES];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes
}

async fn serve(folder: &Path) -> Result<()> {
    let store = BlobStore::open(folder.join("store"))?;
    store.import_bytes(&blob())?;
    let _server = BlobServer::start(store, &SERVER_KEY, server()?, Arc::new(|_, _| true), None)?;
    println!();
    std::future::pending().await
}

async fn fetch(folder: &Path) -> Result<()> {
    let (store, hash) = (BlobStore::open(folder.join("store"))?, BlobHash::of(&blob()));
    let (client, _) = BlobServer::start(
        store,
        &CLIENT_KEY,
        BlobServer::everywhere(0),
        Arc::new(|_, _| false),
        None,
    )?;
    let provider = Provider {
        node_key: public_key_of(&SERVER_KEY)?,
        addrs: vec![server()?],
    };
    let started = Instant::now();
    // Where a node fetches: on a thread of the runtime.
    tokio::spawn(async move { client.fetch(&provider, hash, BYTES as u64, None).await }).await??;
    println!(
        "{}",
        BYTES as f64 / 1e6 / started.elapsed().max(Duration::from_millis(1)).as_secs_f64()
    );
    Ok(())
}

fn server() -> Result<SocketAddr> {
    Ok(format!("{SERVER}:4601").parse()?)
}
