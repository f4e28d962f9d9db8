//! What a first-time user gets wrong, and what goes wrong around them.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_tests::{LanguageServer, Node, NodeOptions, Participant, Programs, TINY};
use serde_json::json;

use super::joining::printed;
use super::tickets::{TRIAGE, send_text};
use super::{count, list, post, serve, wait_until_stored};
use crate::modes::mentions;

fn company(folder: &Path) -> Result<(Participant, Node)> {
    let user = Participant::init(&Programs::beside_this_test()?, folder, "solo", &["company"])?;
    let (node, _) = Node::started(&user, folder, &NodeOptions::default())?;
    Ok((user, node))
}

#[test]
#[ignore = "slow: starts many processes"]
fn the_wrong_column_is_refused_and_the_callers_ids_work_everywhere() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (user, node) = company(folder.path())?;
    user.ask(&["publish", &TRIAGE.package(&folder.path().join("triage"))?])?;
    let server = serve(&user, &folder.path().join("server"), &["triage"], &[])?;
    for id in ["4725", "t-2", "t-3"] {
        send_text(&server.http, id, "web", "I want my money back.")?;
    }
    wait_until_stored(&user, 3)?;
    let file = folder.path().join("labels.csv");
    fs::write(
        &file,
        "id,text,category\n4725.0,Hello,refund\nt-2,Thanks,refund\n",
    )?;
    let file = file.to_string_lossy();
    let import = |options: &[&str]| {
        user.run(&[&["feedback", "import", &file, "--id", "id", "--label"], options].concat())
    };
    let labelled = || count(&user.ask(&["feedback", "show"])?, "/tallies/0/labelled");

    mentions(&import(&["text"])?, &["0 of 2", "--force"])?;
    let planned = import(&["category", "--dry-run"])?.success()?.json()?;
    ensure!(planned["accepted"] == 2 && labelled()? == 0, "{planned}");
    mentions(&printed(&user, "label --list triage")?, &["t-3"])?;
    import(&["text", "--force"])?.success()?;
    user.ask(&["feedback", "label", "t-3", "--correct"])?;
    assert_eq!(labelled()?, 3);

    let (status, body) = post(
        &server.http,
        "/v1/feedback",
        &[],
        &json!({ "id": "t-2", "row": 1, "label": "refund" }),
    )?;
    ensure!(
        status == 202 || status == 400 && body.to_string().contains("no row 1"),
        "{status} {body}"
    );
    mentions(&printed(&user, "infer triage Hello")?, &["request id: "])?;
    node.stop()?;
    mentions(&import(&["text"])?, &["nothing was imported"])
}

#[test]
#[ignore = "slow: real language models"]
fn a_request_during_an_outage_of_the_upstream_is_recorded() -> Result<()> {
    let Some(ollama) = LanguageServer::ollama()? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let (user, _node) = company(folder.path())?;
    let upstream = format!("http://{}", ollama.address());
    let proxy = serve(
        &user,
        &folder.path().join("server"),
        &[],
        &["--upstream", &upstream],
    )?;
    drop(ollama);
    let chat = json!({ "model": TINY, "messages": [{ "role": "user", "content": "Hello" }] });
    let (status, body) = post(
        &proxy.http,
        "/v1/chat/completions",
        &[("x-request-id", "chat-1")],
        &chat,
    )?;
    ensure!(status == 502, "{status} {body}");
    wait_until_stored(&user, 1)?;
    let listed = user.ask(&["label", "--list", TINY])?;
    ensure!(
        list(&listed, "/waiting")?
            .iter()
            .any(|kept| kept["id"] == "chat-1"),
        "{listed}"
    );
    Ok(())
}
