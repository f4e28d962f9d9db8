//! A language model whose server, node or client is killed: nothing stays behind, and who is left goes on.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Participant, Programs, Server, TINY, descendants, gguf_package, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

/// On a machine that runs other tests as well.
const WAIT_MAX: Duration = Duration::from_secs(120);

fn package() -> Result<Option<(TempDir, PathBuf, Programs)>> {
    let (folder, programs) = (tempfile::tempdir()?, Programs::beside_this_test()?);
    let package = gguf_package(&programs, TINY, &folder.path().join("tiny"))?;
    Ok(package.map(|package| (folder, package, programs)))
}

fn kill(pid: u32) -> Result<()> {
    let pid = Pid::from_raw(pid.try_into()?).context("no process")?;
    Ok(kill_process(pid, Signal::KILL)?)
}

/// The `llama-server` below a process, once there is one.
fn llama_below(root: u32) -> Result<u32> {
    let is_llama =
        |pid: &u32| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"llama-server\n");
    until("llama-server", WAIT_MAX, || {
        Ok(descendants(root).into_iter().find(is_llama))
    })
}

/// Kills this one process alone, and waits until all below it have ended.
fn kill_and_outlast(mut child: Child) -> Result<()> {
    let below = descendants(child.id());
    child.kill()?;
    child.wait()?;
    outlast(&below)
}

fn outlast(processes: &[u32]) -> Result<()> {
    let runs =
        |pid: &u32| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    until("all processes to end", WAIT_MAX, || {
        Ok((!processes.iter().any(runs)).then_some(()))
    })
}

/// Every file below a folder that is a socket or looks unfinished.
fn leftovers(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let found = entries.flat_map(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => leftovers(&entry.path()),
        Ok(kind) if kind.is_file() && !entry.file_name().to_string_lossy().starts_with(".tmp") => Vec::new(),
        _ => vec![entry.path()],
    });
    found.collect()
}

/// A streamed answer that would go on for many seconds, after its first event.
fn endless(server: &Server) -> Result<BufReader<TcpStream>> {
    let body =
        json!({ "prompt": "Once", "stream": true, "ignore_eos": true, "max_tokens": 8000 }).to_string();
    let mut socket = TcpStream::connect(&server.http)?;
    socket.set_read_timeout(Some(WAIT_MAX))?;
    let head = "POST /v1/completions HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json";
    write!(socket, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    let (mut reader, mut line) = (BufReader::new(socket), String::new());
    while !line.starts_with("data:") {
        line.clear();
        ensure!(
            reader.read_line(&mut line)? > 0,
            "no event: {}",
            server.last_words()
        );
    }
    Ok(reader)
}

/// What `/fieldmark/ps` says after two tokens more were asked for.
fn after_an_answer(server: &Server) -> Result<Value> {
    let base = format!("http://{}", server.http);
    let request = ureq::post(format!("{base}/v1/completions")).content_type("application/json");
    let answer = request
        .send(r#"{"prompt": "1, 2,", "max_tokens": 2}"#)?
        .into_body()
        .read_to_string()?;
    ensure!(answer.contains(r#""completion_tokens":2"#), "{answer}");
    let seen = ureq::get(format!("{base}/fieldmark/ps")).call()?;
    Ok(serde_json::from_reader(seen.into_body().into_reader())?)
}

#[test]
#[ignore = "slow: real language models"]
fn a_client_that_leaves_frees_its_slot_and_a_killed_llama_server_is_replaced() -> Result<()> {
    let Some((folder, package, programs)) = package()? else {
        return Ok(());
    };
    let server = Server::start(
        &programs,
        folder.path(),
        &[package],
        &["--slots", "1", "--threads", "1"],
    )?;
    drop(endless(&server)?);
    after_an_answer(&server)?;

    let mut broken = endless(&server)?;
    kill(llama_below(server.process())?)?;
    let mut rest = String::new();
    broken.read_to_string(&mut rest)?;
    ensure!(
        rest.contains(r#"data: {"error""#) && rest.contains("signal 9"),
        "{rest}"
    );
    let seen = &after_an_answer(&server)?["versions"][0];
    let counts = [
        &seen["cancelled"],
        &seen["failed"],
        &seen["replicas"][0]["restarts"],
    ];
    ensure!(counts == [&json!(1); 3], "{seen}");
    ensure!(seen["replicas"][0]["tokens_written"].as_u64() > Some(4), "{seen}");

    let (_streaming, below) = (endless(&server)?, descendants(server.process()));
    kill(server.process())?;
    outlast(&below)?;
    ensure!(leftovers(folder.path()).is_empty());
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn the_error_after_a_crash_does_not_quote_what_another_request_logged() -> Result<()> {
    let Some((folder, package, programs)) = package()? else {
        return Ok(());
    };
    let server = Server::start(&programs, folder.path(), &[package], &["--threads", "1"])?;
    // llama-server logs a grammar that it cannot parse, whether or not its version then rejects the request.
    let other = ureq::post(format!("http://{}/v1/completions", server.http)).content_type("application/json");
    drop(other.send(r#"{"prompt": "a", "max_tokens": 1, "grammar": "confidential"}"#));
    let mut broken = endless(&server)?;
    kill(llama_below(server.process())?)?;
    let mut rest = String::new();
    broken.read_to_string(&mut rest)?;
    ensure!(rest.contains("signal 9"), "{rest}");
    for public in [rest, after_an_answer(&server)?.to_string()] {
        ensure!(
            !public.contains("last output") && !public.contains("grammar"),
            "{public}"
        );
    }
    let log = server.last_words();
    ensure!(log.contains("last output") && log.contains("grammar"), "{log}");
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_server_that_is_killed_while_it_loads_leaves_nothing() -> Result<()> {
    let Some((folder, package, programs)) = package()? else {
        return Ok(());
    };
    let temporary = folder.path().join("tmp");
    fs::create_dir(&temporary)?;
    for pause_ms in [0, 30, 200] {
        let mut serve = programs.fieldmark();
        serve
            .args(["serve", "--no-grpc", "--http", "127.0.0.1:0"])
            .arg(&package);
        serve
            .env("TMPDIR", &temporary)
            .env("FIELDMARK_DATA", folder.path().join("data"));
        let child = serve.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        llama_below(child.id())?;
        std::thread::sleep(Duration::from_millis(pause_ms));
        kill_and_outlast(child)?;
    }
    ensure!(fs::read_dir(&temporary)?.next().is_none() && leftovers(folder.path()).is_empty());
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_node_that_is_killed_in_an_answer_leaves_nothing_and_answers_after_its_next_start() -> Result<()> {
    let Some((folder, package, programs)) = package()? else {
        return Ok(());
    };
    // The response must still be under way when the node is killed.
    let manifest = package.join("fieldmark.toml");
    let lines =
        fs::read_to_string(&manifest)?.replace("[language]\n", "[language]\nanswer_tokens_max = 500\n");
    ensure!(lines.contains("\nanswer_tokens_max = 500"), "{lines}");
    fs::write(manifest, lines)?;
    let ada = Participant::init(&programs, folder.path(), "ada", &["provider"])?;
    let start = || -> Result<Child> {
        let mut run = ada.command(&[
            "node",
            "run",
            "--no-mdns",
            "--listen",
            "/ip4/127.0.0.1/udp/0/quic-v1",
        ]);
        let node = run.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        until("the node", WAIT_MAX, || Ok(ada.ask(&["status"]).ok()))?;
        Ok(node)
    };
    let node = start()?;
    ada.run_within(&["publish", &package.to_string_lossy()], WAIT_MAX)?
        .success()?;
    let mut infer = programs.fieldmark();
    infer
        .args(["infer", "tiny", "Tell a very long story.", "--home"])
        .arg(&ada.data);
    let mut client = infer.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    client
        .stdout
        .as_mut()
        .context("no output")?
        .read_exact(&mut [0])?;
    llama_below(node.id())?;
    kill_and_outlast(node)?;
    ensure!(
        !client.wait()?.success(),
        "half an answer was taken for a whole one"
    );
    ensure!(leftovers(folder.path()).is_empty());
    let node = start()?;
    ada.run_within(&["infer", "tiny", "What is the capital of France?"], WAIT_MAX)?
        .success()?;
    kill_and_outlast(node)
}
