//! Searches all that a stranger can fetch for planted strings: the ledger, the files of packages, and the public pages.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_protocol::machine::{Column, Read as _};
use fieldmark_protocol::record::Record;
use fieldmark_tests::{OPERATOR, Participant};

use super::{Harness, PLANTED, get};
use crate::restricted::peer::{Address, GROUPS, Peer, requests};

/// More than any test here publishes.
const PAGES_MAX: usize = 400;

/// The signed records that a node holds, which any peer can sync.
pub(super) fn records(one: &Participant) -> Result<Vec<Record>> {
    let entries = RocksStore::read_only(&one.data.join("ledger"))?.scan_all(Column::Records, &[])?;
    entries
        .iter()
        .map(|(_, bytes)| Ok(Record::decode_stored(bytes)?))
        .collect()
}

fn is_clean(what: &str, bytes: &[u8]) -> Result<()> {
    let text = String::from_utf8_lossy(bytes).to_lowercase();
    ensure!(
        !text.contains(&PLANTED.to_lowercase()),
        "a stranger finds a planted string in {what}"
    );
    Ok(())
}

/// Searches the records of one node.
pub(super) fn search_ledger(one: &Participant) -> Result<()> {
    let records = records(one)?;
    ensure!(!records.is_empty(), "{} has no records", one.name);
    records.iter().try_for_each(|record| {
        is_clean(
            &format!("a {} record", record.header().kind.name()),
            record.payload(),
        )
    })
}

pub(super) fn search(harness: &Harness) -> Result<()> {
    harness.network.people.all().iter().try_for_each(search_ledger)?;
    search_files(harness)?;
    search_pages(harness)
}

/// Asks the operator's node for every file of its packages, by hash.
fn search_files(harness: &Harness) -> Result<()> {
    let address: Address = serde_json::from_value(harness.ask(OPERATOR, "node status")?)?;
    let (peer, mut delivered) = (Peer::connect(&address)?, 0);
    for package in fs::read_dir(harness.network.path("packages"))? {
        for file in fs::read_dir(package?.path())? {
            let path = file?.path();
            let Ok(content) = fs::read(&path) else { continue };
            for answer in peer.over_quic(&address, None, &requests(&content, None))? {
                delivered += usize::from(answer.first() == Some(&GROUPS));
                is_clean(&path.display().to_string(), &answer)?;
            }
        }
    }
    ensure!(delivered > 0, "no public file was delivered");
    Ok(())
}

/// Follows every link of the operator's public pages.
fn search_pages(harness: &Harness) -> Result<()> {
    let address = harness
        .network
        .nodes
        .of(OPERATOR)?
        .1
        .pages
        .clone()
        .context("no pages")?;
    let (mut seen, mut open) = (BTreeSet::new(), vec!["/".to_owned()]);
    while let Some(path) = open.pop() {
        if !seen.insert(path.clone()) {
            continue;
        }
        ensure!(seen.len() <= PAGES_MAX, "too many pages");
        let page = get(&format!("http://{address}{path}"), None)?;
        is_clean(&format!("the page {path}"), page.as_bytes())?;
        let links = page
            .split("href=\"")
            .skip(1)
            .filter_map(|rest| rest.split(['"', '#', '?']).next());
        open.extend(links.filter(|link| link.starts_with('/')).map(str::to_owned));
    }
    ensure!(
        seen.iter().any(|path| path.starts_with("/models/")),
        "no model's page among {seen:?}"
    );
    Ok(())
}
