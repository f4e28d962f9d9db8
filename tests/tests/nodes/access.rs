//! Requests and grants with real nodes: the commands, webhooks, offline parties, kills and restored identities.
//!
//! `node/core/tests/nodes/access.rs` covers the cases of the state machine, including a kill at each of its steps.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Node, NodeOptions, Nodes, Participant, People, Programs, answer, two_class_package, until,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::issues_and_news::Receiver;

const LIMIT: Duration = Duration::from_secs(60);
const LICENSE: &str = "For use in one hospital.\n";
const REQUEST: &str = "access request tumour-net --accept-license";

/// A bystander, a vendor with a restricted model, and a customer who knows of it.
struct Market {
    people: People,
    nodes: Nodes,
    folder: TempDir,
}

impl Market {
    fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let roles: &[&str] = &["provider"];
        let participants = ["bystander", "vendor", "acme"].map(|name| (name, roles));
        let people = People::init(
            &Programs::beside_this_test()?,
            &folder.path().join("data"),
            &participants,
        )?;
        let nodes = Nodes::start(&people, folder.path())?;
        let package = two_class_package(folder.path(), "tumour-net")?;
        fs::write(package.join("LICENSE"), LICENSE)?;
        people
            .named("vendor")?
            .ask(&["publish", &package.to_string_lossy(), "--access", "request"])?;
        for name in ["bystander", "acme"] {
            people
                .named(name)?
                .ask_until_found(&["access", "list", "tumour-net"], LIMIT, || Ok(()))?;
        }
        Ok(Self {
            people,
            nodes,
            folder,
        })
    }

    /// Runs `backup` or `restore` with the participant's backup file.
    fn identity(&self, one: &Participant, action: &str) -> Result<()> {
        let (file, secret) = (
            self.folder.path().join(format!("{}.backup", one.name)),
            self.folder.path().join("secret"),
        );
        fs::write(&secret, "correct horse battery\n")?;
        one.ask(&[
            action,
            &file.to_string_lossy(),
            "--passphrase-file",
            &secret.to_string_lossy(),
        ])?;
        Ok(())
    }

    /// Kills a participant's node, and starts another in a data directory that is restored from its backup.
    fn restore(&mut self, name: &str) -> Result<(Participant, Node)> {
        self.nodes.kill(name)?;
        let restored = self
            .people
            .named(name)?
            .with_data(&self.folder.path().join(format!("restored-{name}")));
        self.identity(&restored, "restore")?;
        let bootstrap = self.nodes.of("bystander")?.1.multiaddrs.clone();
        let (node, _) = Node::started(
            &restored,
            self.folder.path(),
            &NodeOptions {
                bootstrap,
                ..NodeOptions::default()
            },
        )?;
        Ok((restored, node))
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The output of a command without `--json`.
fn printed(one: &Participant, line: &str) -> Result<String> {
    let mut command = one.programs().fieldmark();
    command.args(words(line)).arg("--home").arg(&one.data);
    Ok(answer(one.programs(), command, LIMIT)?.success()?.stdout)
}

fn refused(one: &Participant, line: &str, code: i32, mentions: &str) -> Result<()> {
    let output = one.run(&words(line))?;
    ensure!(
        output.code == Some(code) && output.stderr.contains(mentions),
        "{output:?}"
    );
    Ok(())
}

/// Waits until a node's only row has this state, and returns the row.
fn row(one: &Participant, state: &str) -> Result<Value> {
    until(&format!("{} to list the state {state}", one.name), LIMIT, || {
        let row = one.ask(&["access", "list"])?.pointer("/access/0").cloned();
        Ok(row.filter(|row| row.pointer("/standing/state") == Some(&json!(state))))
    })
}

fn lists_the_acceptance(one: &Participant) -> Result<()> {
    let (hash, row) = (blake3::hash(LICENSE.as_bytes()).to_hex(), row(one, "granted")?);
    assert_eq!(
        row.pointer("/licenses/0/license_hash"),
        Some(&json!(hash.as_str()))
    );
    assert_eq!(row.pointer("/licenses/0/signature_valid"), Some(&json!(true)));
    let table = printed(one, "access list")?;
    for part in [hash.split_at(10).0, "granted until", "order-4711"] {
        ensure!(table.contains(part), "{table}");
    }
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_model_is_requested_and_granted_while_each_party_is_offline_in_turn() -> Result<()> {
    let mut market = Market::start()?;
    let (vendor, acme) = (market.people.named("vendor")?, market.people.named("acme")?);
    let (sales, purchasing) = (Receiver::start()?, Receiver::start()?);
    for (one, receiver) in [(vendor, &sales), (acme, &purchasing)] {
        one.ask(&[
            "subscribe",
            "tumour-net",
            "--webhook",
            &receiver.url,
            "--allow-private",
        ])?;
    }
    refused(
        acme,
        "access request tumour-net",
        2,
        "fieldmark access license tumour-net@1.0.0",
    )?;
    let license = until("the licence text", LIMIT, || {
        Ok(printed(acme, "access license tumour-net").ok())
    })?;
    assert_eq!(license, LICENSE);
    refused(vendor, "access grant tumour-net acme", 3, "acme")?;

    let address = market.nodes.kill("vendor")?;
    refused(
        acme,
        &format!("{REQUEST} --message order-4711 --wait 0"),
        7,
        "this node keeps sending it",
    )?;
    market.nodes.restart(vendor, &address)?;
    let event: Value = serde_json::from_str(&sales.wait_for("access-request")?.body)?;
    assert_eq!(
        (&event["access"]["customer"], &event["detail"]),
        (&json!(acme.identity), &json!("order-4711"))
    );

    let address = market.nodes.kill("acme")?;
    refused(vendor, "access grant tumour-net acme --days 0", 1, "more than 0")?;
    let granted = vendor.ask(&words("access grant tumour-net acme --days 90"))?;
    let time = |pointer| {
        granted
            .pointer(pointer)
            .and_then(Value::as_u64)
            .context("no time")
    };
    assert_eq!(
        time("/standing/until_ms")? - time("/decisions/0/at_ms")?,
        90 * 86_400_000
    );
    assert_eq!(granted["delivered"], false);
    let vendor_address = market.nodes.kill("vendor")?;
    market.nodes.restart(acme, &address)?;
    market.nodes.restart(vendor, &vendor_address)?;
    purchasing.wait_for("access-grant")?;
    assert_eq!(
        acme.ask(&words(&format!("{REQUEST} --wait 60")))?["standing"],
        granted["standing"]
    );
    acme.ask(&["pull", "tumour-net"])?;

    lists_the_acceptance(vendor)?;
    lists_the_acceptance(acme)?;
    let bystander = market.people.named("bystander")?;
    assert_eq!(bystander.ask(&["access", "list"])?, json!({ "access": [] }));
    refused(bystander, "access grant tumour-net acme", 1, "only the vendor")?;

    ensure!(printed(vendor, "access revoke tumour-net acme")?.contains("cannot be taken back"));
    purchasing.wait_for("access-revocation")?;
    acme.ask(&["rm", "tumour-net"])?;
    refused(acme, "pull tumour-net", 1, "your grant has ended")?;
    market.nodes.stop()
}

#[test]
#[ignore = "slow: waits for nodes"]
fn grants_survive_a_restore_of_both_parties_and_a_stale_backup_revives_none() -> Result<()> {
    let mut market = Market::start()?;
    let [bystander, vendor, acme] =
        ["bystander", "vendor", "acme"].map(|name| market.people.named(name).cloned());
    let (bystander, vendor, acme) = (bystander?, vendor?, acme?);
    for customer in [&acme, &bystander] {
        customer.ask(&words(REQUEST))?;
        vendor.ask_until_found(&["access", "grant", "tumour-net", &customer.name], LIMIT, || {
            Ok(())
        })?;
        row(customer, "granted")?;
    }
    market.identity(&vendor, "backup")?;
    market.identity(&acme, "backup")?;
    vendor.ask(&words("access revoke tumour-net bystander"))?;
    row(&bystander, "ended")?;

    let (vendor, _vendor_node) = market.restore("vendor")?;
    let (acme, _acme_node) = market.restore("acme")?;
    until("the restored vendor to learn of the revocation", LIMIT, || {
        let table = printed(&vendor, "access list")?;
        let has = |name: &str, state: &str| {
            table
                .lines()
                .any(|line| line.contains(name) && line.contains(state))
        };
        Ok((has("bystander", "revoked") && has("acme", "granted until")).then_some(()))
    })?;
    // A backup holds no weights, so the vendor publishes the same package again.
    let package = market.folder.path().join("tumour-net");
    vendor.ask(&["publish", &package.to_string_lossy(), "--access", "request"])?;
    until("acme's new node to be certified", LIMIT, || {
        Ok((row(&acme, "granted")?["delivered"] == true).then_some(()))
    })?;
    acme.ask(&["pull", "tumour-net"])?;
    Ok(())
}
