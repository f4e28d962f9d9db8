//! What a node of a private network publishes: its site, its proofs, and its pages in a browser.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::Profile;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::views::simulated::{Signer, publish};
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::{Column, Read as _, Store as _};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::submission::{Rule, Submission};
use fieldmark_protocol::task::{Eligibility, Task};
use fieldmark_protocol::{Kind, PublicKey, RecordId};
use fieldmark_tests::{Browser, Node, NodeOptions, Participant, Programs};
use serde_json::{Value, json};

fn key(seed: u8) -> PublicKey {
    Signer::identity(seed).seat().identity
}

/// `tills` and `rehearsal` have results and the same model; `loans` is open. `bystander` has only submitted a model.
fn ledger() -> Result<MemoryStore> {
    let mut store = MemoryStore::new();
    let named = [
        (1, "lab"),
        (2, "bystander"),
        (5, "acme"),
        (6, "boreal"),
        (7, "lender"),
    ];
    let [mut operator, mut bystander, ..] = named.map(|(seed, name)| {
        let (mut signer, name, about) = (Signer::identity(seed), name.to_owned(), String::new());
        signer.say(&mut store, Kind::Profile, Profile { name, about }.encode());
        signer
    });
    let mut committee = [3, 4].map(|seed| Signer::aggregator(seed, &mut store));
    let model = |name| Release::example().with_name(name, "1.0.0").encode();
    let [cnn, credit] = ["cnn", "credit"].map(|name| operator.say(&mut store, Kind::Release, model(name)));
    let release = bystander.say(&mut store, Kind::Release, model("unentered"));
    for (name, entered, contributor) in [("tills", cnn, 6), ("rehearsal", cnn, 6), ("loans", credit, 7)] {
        let mut task = Task::example()
            .with_name(name)
            .with_committee(committee.iter().map(Signer::seat))
            .with_statistics(&[entered], &["clean"], 10);
        task.eligibility = Eligibility::List([key(5), key(contributor)].into());
        let id = operator.say(&mut store, Kind::Task, task.encode());
        let challenge = Challenge {
            name: name.to_owned(),
            scenario: "Generated.".to_owned(),
            task: id,
            slices: vec![Slice {
                name: "clean".to_owned(),
                description: String::new(),
            }],
            clean_slice: "clean".to_owned(),
            metric: "accuracy".to_owned(),
            previous: None,
            witnesses: Vec::new(),
            submissions: Rule::default(),
        };
        let challenge = operator.say(&mut store, Kind::Challenge, challenge.encode());
        bystander.say(
            &mut store,
            Kind::Submission,
            Submission { challenge, release }.encode(),
        );
        if entered == cnn {
            let sums = vec![500; Schema::new(&schema_params(&task))?.entries().len()];
            publish(&mut store, &mut committee, (id, &task), 5, &sums);
        }
    }
    Ok(store)
}

/// Copies all records into a node's ledger, in as many passes as their order requires.
fn copy(from: &MemoryStore, data: &Path) -> Result<()> {
    let (mut store, mut has_changed) = (RocksStore::open(&data.join("ledger"))?, true);
    while std::mem::take(&mut has_changed) {
        for (id, _) in from.scan_all(Column::Records, &[])? {
            let record = log::record(from, &RecordId::from_slice(&id)?)?.context("no record")?;
            if let Ingest::Stored(batch) = log::ingest(&store, &record)? {
                store.commit(&batch)?;
                has_changed = true;
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow: a browser"]
fn a_private_network_publishes_only_what_it_is_asked_to() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let public = Participant::init(&programs, folder.path(), "public", &[])?;
    assert_eq!(public.run(&["node", "token"])?.code, Some(2));
    let founder = public.with_data(&folder.path().join("private"));
    founder.ask(&["init", "--name", "foundry", "--network", "pilot", "--private"])?;
    copy(&ledger()?, &founder.data)?;
    let options = NodeOptions {
        pages: true,
        ..NodeOptions::default()
    };
    let (_node, ready) = Node::started(&founder, folder.path(), &options)?;
    publish_a_site(&founder, &folder.path().join("site"))?;
    browse(&founder, &ready.pages.context("no pages")?)
}

fn publish_a_site(founder: &Participant, root: &Path) -> Result<()> {
    let directory = root.to_string_lossy();
    let refused = founder.run(&["site", &directory])?;
    ensure!(
        refused.stderr.contains("network is private") && !root.exists(),
        "{refused:?}"
    );
    let open = founder.ask(&["site", &directory, "--challenge", "loans"])?;
    assert_eq!(
        open.pointer(&format!("/reveals/identities/{}", key(7))),
        Some(&json!("lender"))
    );

    let site = founder.ask(&["site", &directory, "--challenge", "tills"])?;
    let hex = |seed| key(seed).to_string();
    let expected = json!({
        "identities": { hex(1): "lab", hex(3): null, hex(4): null, hex(5): "acme", hex(6): "boreal", hex(7): null },
        "challenges": ["loans", "rehearsal", "tills"],
        "results": ["rehearsal", "tills"],
        "models": ["cnn@1.0.0", "credit@1.0.0"],
    });
    assert_eq!(site.get("reveals"), Some(&expected));
    ensure!(!root.join("loans").exists());
    for path in super::check_links(root)? {
        ensure!(path == "index.html" || path.starts_with("tills/"), "{path}");
        let content = fs::read(root.join(&path))?;
        for secret in [
            "bystander",
            "unentered",
            "lender",
            "foundry",
            "pilot",
            "127.0.0.1",
        ] {
            ensure!(
                !String::from_utf8_lossy(&content).contains(secret),
                "{path} contains {secret}"
            );
        }
    }
    let proof = format!("{directory}.proof");
    let export = ["leaderboard", "tills", "--proof", &proof];
    assert_eq!(founder.ask(&export)?.get("reveals"), Some(&expected));
    founder.ask(&["verify", &proof])?;
    for words in [export, ["site", &directory, "--challenge", "tills"]] {
        let mut command = founder.programs().command("fieldmark");
        let output = command.arg("--home").arg(&founder.data).args(words).output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(text.contains("results of  rehearsal, tills\n"), "{text}");
    }
    Ok(())
}

/// After one sign-in, plain links and live updates work.
fn browse(founder: &Participant, address: &str) -> Result<()> {
    let Some(mut browser) = Browser::launch(founder.programs())? else {
        return Ok(());
    };
    let token = founder.ask(&["node", "token", "pages"])?;
    let token = token.get("token").and_then(Value::as_str).context("no token")?;
    // A headless browser has no password dialog.
    let mut page = browser.open(&format!("http://reader:{token}@{address}/"))?;
    page.goto(&format!("http://{address}/challenges/tills"))?;
    ensure!(page.eval("document.body.textContent.includes('unentered')")? == true);
    page.click("main a[href^='/models/']")?;
    page.wait_for_text("h1", "cnn")?;
    page.wait_for("main[data-connected]")?;
    let mut commands = page.texts("pre.commands code")?;
    commands.retain(|line| line.contains("fieldmark join"));
    assert_eq!(commands, ["fieldmark join"]);
    founder.ask(&[
        "issue",
        "open",
        "cnn",
        "--title",
        "Sevens",
        "--body",
        "Read as ones.",
    ])?;
    page.wait_for_text("ul.issues", "Sevens")
}
