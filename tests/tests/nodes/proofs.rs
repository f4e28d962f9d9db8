//! `fieldmark verify` and `docs/examples/verify.py` accept the same proofs with the same scores, and reject changed ones.
//!
//! The tests of released data directories and of the demo call the functions here on their leaderboards.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context as _, Result, bail, ensure};
use fieldmark_node_core::views::board::{self, Requirements};
use fieldmark_tests::{Programs, prepared, python3};
use serde_json::Value;

mod generated;

/// Where `cargo xtask test` has put what the example imports.
const VERIFIER: &str = "FIELDMARK_VERIFIER";
const EXAMPLE: &str = "../docs/examples/verify.py";
const CHANGES: usize = 1_000;
const CHECKSUM_BYTES: usize = 32;

/// Runs a Python script on files; `None` skips that part of the test.
fn python(programs: &Programs, script: &str, files: &[&Path]) -> Result<Option<Output>> {
    let Some(packages) = prepared(VERIFIER) else {
        return Ok(None);
    };
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(script);
    let mut python = python3(programs)?;
    Ok(Some(
        python
            .env("PYTHONPATH", packages)
            .arg(script)
            .args(files)
            .output()?,
    ))
}

fn json_of(output: &Output) -> Result<Value> {
    ensure!(output.status.success(), "{output:?}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// `fieldmark verify`, with a data directory that does not exist.
fn verify(programs: &Programs, proof: &Path) -> Command {
    let mut command = programs.command("fieldmark");
    command.env("FIELDMARK_DATA", proof.with_extension("absent"));
    command.args(["verify", "--json"]).arg(proof);
    command
}

/// Field and slice scores by model id and slice. The field score has no slice, and a hidden score is `None`.
type Scores = BTreeMap<(String, Option<String>), Option<f64>>;

fn scores(board: &Value) -> Result<Scores> {
    let mut scores = Scores::new();
    let score = |cell: &Value| cell.get("score").and_then(Value::as_f64);
    for model in board
        .get("models")
        .and_then(Value::as_array)
        .context("no models")?
    {
        let id = model.get("release").and_then(Value::as_str).context("no id")?;
        scores.insert((id.to_owned(), None), score(model));
        for (name, cell) in model
            .get("slices")
            .and_then(Value::as_object)
            .context("no slices")?
        {
            scores.insert((id.to_owned(), Some(name.clone())), score(cell));
        }
    }
    Ok(scores)
}

/// Checks that both verifiers accept a proof and compute the scores of `expected`. Returns the leaderboard of `fieldmark verify`.
pub(crate) fn both_accept(programs: &Programs, proof: &Path, expected: &Value) -> Result<Value> {
    let verification = json_of(&verify(programs, proof).output()?)?;
    let board = verification.get("board").context("no leaderboard")?;
    let example = python(programs, EXAMPLE, &[proof])?
        .as_ref()
        .map(json_of)
        .transpose()?;
    // The example accepts the proof of results for each site, but does not compute their mean.
    let example = example.filter(|example| example.get("not_recomputed").is_none());
    let wanted = scores(expected)?;
    ensure!(wanted.values().any(Option::is_some), "no score in {expected}");
    for found in [Some(board), example.as_ref()].into_iter().flatten() {
        ensure!(scores(found)? == wanted, "{found} differs from {wanted:?}");
        for field in ["challenge", "name", "contributors"] {
            ensure!(
                found.get(field) == expected.get(field),
                "{field} differs in {found}"
            );
        }
    }
    Ok(board.clone())
}

/// The offset of every byte of a header, signature or payload, with the number of its entry.
fn signed_bytes(proof: &[u8]) -> Result<Vec<(usize, usize)>> {
    let (mut at, mut entry, mut found) = (fieldmark_protocol::proof::MAGIC.len() + 32, 0, Vec::new());
    while at + CHECKSUM_BYTES < proof.len() {
        let fields = match proof.get(at) {
            Some(1) => 3,
            Some(2) => 2,
            Some(3) => 4,
            tag => bail!("entry type {tag:?}"),
        };
        (at, entry) = (at + 1, entry + 1);
        for _ in 0..fields {
            let length = u16::from_be_bytes(proof.get(at..at + 2).context("truncated")?.try_into()?);
            let end = at + 2 + usize::from(length);
            found.extend((at + 2..end).map(|offset| (offset, entry)));
            at = end;
        }
    }
    Ok(found)
}

/// Checks that both verifiers reject single-byte changes spread over all signed content, and name the entry. The checksum is
/// recomputed, so that only signatures and payload hashes can reveal a change.
pub(crate) fn both_reject_changes(programs: &Programs, file: &Path) -> Result<()> {
    let proof = fs::read(file)?;
    let (content, _) = proof.split_last_chunk::<CHECKSUM_BYTES>().context("truncated")?;
    let (signed, mut changes) = (signed_bytes(&proof)?, Vec::new());
    ensure!(signed.len() >= CHANGES, "only {} signed bytes", signed.len());
    for (number, mask) in (0..CHANGES).zip((1..=u8::MAX).cycle()) {
        let &(offset, entry) = signed
            .get(number * signed.len() / CHANGES)
            .context("no such byte")?;
        let mut changed = content.to_vec();
        *changed.get_mut(offset).context("no such byte")? ^= mask;
        let checksum = blake3::hash(&changed);
        changed.extend(checksum.as_bytes());
        let error = board::verify(&changed, &Requirements::default()).err();
        let error = error.with_context(|| format!("accepted with byte {offset} changed by {mask}"))?;
        let error = format!("{:#}", anyhow::Error::from(error));
        ensure!(
            error.contains(&format!("entry {entry} (")),
            "byte {offset}: {error}"
        );
        changes.push((offset, mask, entry));
    }
    let list = tempfile::NamedTempFile::new()?;
    fs::write(&list, serde_json::to_vec(&changes)?)?;
    if let Some(output) = python(programs, "verifier/changes.py", &[file, list.path()])? {
        ensure!(json_of(&output)? == CHANGES, "{output:?}");
    }
    Ok(())
}

/// Checks the proof on the site of a running demo against the leaderboard of its operator's node.
pub(crate) fn of_the_demo(programs: &Programs, tour: &Path) -> Result<()> {
    const NAME: &str = "digits-in-the-field";
    let proof = tour.join("site").join(NAME).join("board.proof");
    let mut leaderboard = programs.command("fieldmark");
    leaderboard.arg("--home").arg(tour.join("nodes/northgate"));
    let board = json_of(&leaderboard.args(["leaderboard", NAME, "--json"]).output()?)?;
    both_accept(programs, &proof, &board)?;
    both_reject_changes(programs, &proof)
}
