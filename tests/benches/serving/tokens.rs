//! Tokens a second of a language model through `fieldmark serve`, beside the same `llama-server` asked directly.
//!
//! Both run all the time with the same weights, context and slots, and are asked in turn by the same clients for streamed answers
//! of a fixed length. A round's two figures make a ratio, and the round with the median ratio is told.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{LanguageServer, Programs, SMOL_Q4, gguf_package, together, until};
use serde_json::json;

use super::{Options, Row, load};

const ROUNDS: usize = 7;
/// Clients, and the tokens that each asks for.
const LOADS: [(usize, usize); 2] = [(1, 48), (8, 16)];
/// What `fieldmark serve` runs it with unless it is told otherwise.
const SETTINGS: [&str; 5] = ["--ctx-size", "8192", "--parallel", "8", "--kv-unified"];

pub(crate) fn rows(_: &Options) -> Result<Vec<Row>> {
    let folder = tempfile::tempdir()?;
    let package = gguf_package(
        &Programs::beside_this_test()?,
        SMOL_Q4,
        &folder.path().join(SMOL_Q4),
    )?;
    let (Some(package), Some(direct)) = (package, LanguageServer::llama_with(SMOL_Q4, &SETTINGS)?) else {
        return Ok(Vec::new());
    };
    let (server, _scratch) = load::server(&[package], &["--device", "cpu"])?;
    let addresses = [server.http.clone(), direct.address()];
    let loaded = || Ok(answer(&direct.address(), 0, 8).ok());
    until("llama-server to load", std::time::Duration::from_secs(60), loaded)?;
    let mut rows = Vec::new();
    for (clients, tokens) in LOADS {
        let mut rounds = Vec::new();
        for round in 0..=ROUNDS {
            let mut speeds = [0.0; 2];
            let mut turns: Vec<_> = speeds.iter_mut().zip(&addresses).collect();
            turns.rotate_left(round % 2);
            for (speed, address) in turns {
                *speed = tokens_a_second(address, clients, tokens)?;
            }
            // The first warms up.
            rounds.extend((round > 0).then_some(speeds));
        }
        rounds.sort_by(|[a, b], [c, d]| (a / b).total_cmp(&(c / d)));
        let [through, directly] = *rounds.get(ROUNDS / 2).context("there are rounds")?;
        let name = format!("serving/tokens-{clients}-clients");
        rows.push(Row::new(
            name,
            through,
            "tokens/s",
            directly,
            "llama-server asked directly",
        ));
    }
    server.stop()?;
    Ok(rows)
}

fn tokens_a_second(address: &str, clients: usize, tokens: usize) -> Result<f64> {
    let (numbers, started) = (Vec::from_iter(0..clients), Instant::now());
    together(&numbers, |client| answer(address, *client, tokens))?;
    Ok((clients * tokens) as f64 / started.elapsed().as_secs_f64())
}

fn answer(address: &str, client: usize, tokens: usize) -> Result<()> {
    let question = format!("Tell story number {client} about a lighthouse.");
    let body = json!({
        "model": SMOL_Q4, "messages": [{ "role": "user", "content": question }], "stream": true, "temperature": 0,
        "max_tokens": tokens, "ignore_eos": true, "stream_options": { "include_usage": true },
    });
    let request =
        ureq::post(format!("http://{address}/v1/chat/completions")).content_type("application/json");
    let events = request.send(body.to_string())?.into_body().read_to_string()?;
    let counted = format!("\"completion_tokens\":{tokens},");
    ensure!(events.contains(&counted), "not {tokens} tokens: {events}");
    Ok(())
}
