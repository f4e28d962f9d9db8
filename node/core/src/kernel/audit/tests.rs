//! The chain, its verification, and what is logged.

use fieldmark_api::audit::{AuditChain, AuditEntry, AuditQuery};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::issue::Issue;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::trust::TrustPolicy;

use super::chain::{HEAD, entry_key};
use super::*;
use crate::io::{Command, PrivacyCommand, RegistryCommand};
use crate::lone_node::Node;

const IDENTITY: PublicKey = PublicKey::new([1; 32]);

fn add(store: &mut MemoryStore, at_ms: u64, what: &str) {
    let writes = append(
        store,
        at_ms,
        &IDENTITY,
        Entry::new(Action::Budget, what.to_owned()),
    )
    .unwrap();
    store.commit(&writes).unwrap();
}

/// A log of entries 0 to `last`. Entry `n` was written at `10 * n`.
fn log_of(last: u64, what: &str) -> MemoryStore {
    let mut store = MemoryStore::new();
    (1..=last).for_each(|seq| add(&mut store, 10 * seq, what));
    store
}

fn entries(store: &MemoryStore) -> Vec<AuditEntry> {
    Reader::new(store, 0)
        .unwrap()
        .map(|read| read.unwrap().0)
        .collect()
}

fn lines(store: &MemoryStore) -> Vec<Vec<u8>> {
    Reader::new(store, 0)
        .unwrap()
        .map(|read| read.unwrap().1)
        .collect()
}

fn verified(store: &MemoryStore) -> AuditChain {
    Reader::new(store, 0).unwrap().finish().unwrap()
}

/// Where exported lines are broken first.
fn broken_at(lines: &[Vec<u8>], head: Option<&str>) -> Option<u64> {
    let mut verifier = Verifier::default();
    head.into_iter()
        .for_each(|head| verifier.require(head.parse().unwrap()));
    lines.iter().for_each(|line| drop(verifier.line(line)));
    verifier.finish().broken.map(|broken| broken.seq)
}

fn set(store: &mut MemoryStore, key: &[u8], value: Option<&[u8]>) {
    let mut writes = Batch::new();
    match value {
        Some(value) => writes.put(Column::Meta, key, value),
        None => writes.delete(Column::Meta, key),
    }
    store.commit(&writes).unwrap();
}

/// Exports are verified years later, also by other programs. The hashes are those of `sha256sum`.
#[test]
fn the_format_of_a_line_is_stable() {
    let line = String::from_utf8(lines(&log_of(1, "ε")).remove(1)).unwrap();
    assert_eq!(
        line,
        concat!(
            r#"{"seq":1,"at_ms":10,"action":"budget","what":"ε","cause":"node","#,
            r#""prev":"97563c9794cb1874e819fafbe6e2fd80b4e343c724d1955ff3add5b95a445606","#,
            r#""hash":"f60a14cb04910eeb44bdee91d6380eaf5ec199a4e0671e33cfb8870d72a745ce"}"#
        )
    );
}

#[test]
fn every_changed_byte_and_every_removed_or_moved_line_breaks_an_export() {
    let lines = lines(&log_of(3, "x"));
    assert_eq!(broken_at(&lines, None), None);
    for (seq, line) in lines.iter().enumerate() {
        for at in 0..line.len() {
            let mut changed = lines.clone();
            changed[seq][at] ^= 1;
            assert!(broken_at(&changed, None).is_some(), "byte {at} of entry {seq}");
        }
    }
    let picked = |order: &[usize]| Vec::from_iter(order.iter().map(|seq| lines[*seq].clone()));
    assert_eq!(broken_at(&picked(&[0, 2, 3]), None), Some(1));
    assert_eq!(broken_at(&picked(&[0, 2, 1, 3]), None), Some(1));
    assert_eq!(broken_at(&picked(&[0, 1, 1, 2]), None), Some(2));
    let mut replaced = lines.clone();
    replaced[2] = self::lines(&log_of(3, "y")).remove(2);
    assert_eq!(broken_at(&replaced, None), Some(2));
}

#[test]
fn only_a_noted_head_reveals_a_rewritten_or_truncated_log() {
    let noted = verified(&log_of(3, "x")).head.unwrap();
    let (longer, rewritten) = (lines(&log_of(5, "x")), lines(&log_of(5, "y")));
    for (lines, found) in [
        (&longer[..], None),
        (&longer[4..], None),
        (&longer[5..], Some(3)),
        (&longer[..2], Some(2)),
        (&rewritten[..], Some(3)),
        (&rewritten[4..], Some(3)),
    ] {
        assert_eq!(
            (broken_at(lines, None), broken_at(lines, Some(&noted))),
            (None, found)
        );
    }
}

#[test]
fn the_log_continues_after_damage_at_its_end_and_never_hides_it() {
    let last = entry_key(3);
    let garbage = Some(b"garbage".as_slice());
    for (key, value, is_broken_afterwards) in [
        (last.as_slice(), None, true),
        (last.as_slice(), garbage, true),
        (HEAD, None, false),
        (HEAD, garbage, false),
    ] {
        let mut store = log_of(3, "x");
        set(&mut store, key, value);
        assert!(verified(&store).broken.is_some());
        add(&mut store, 50, "later");
        let end = entries(&store).into_iter().filter(|entry| entry.seq > 3);
        assert_eq!(
            Vec::from_iter(end.map(|entry| entry.action)),
            ["log-damage", "budget"]
        );
        assert_eq!(verified(&store).broken.is_some(), is_broken_afterwards);
        assert_eq!(crate::recovery::unreadable(&store).unwrap().len(), 1);
    }
}

#[test]
fn pages_cover_the_log_once_and_since_survives_a_clock_that_was_set_back() {
    let mut store = log_of(299, "x");
    add(&mut store, 5, "the clock was set back");
    let read = |store: &MemoryStore, since_ms| {
        let (mut seqs, mut breaks, mut next) = (Vec::new(), 0, Some(0));
        while let Some(from) = next {
            let since_ms = if from == 0 { since_ms } else { None };
            let page = page(
                store,
                &AuditQuery {
                    from,
                    since_ms,
                    limit: None,
                },
            )
            .unwrap();
            seqs.extend(page.entries.iter().map(|entry| entry.seq));
            (breaks, next) = (breaks + page.chain.breaks, page.next);
        }
        (seqs, breaks)
    };
    assert_eq!(read(&store, None), (Vec::from_iter(0..=300), 0));
    assert_eq!(read(&store, Some(2_985)), (vec![299, 300], 0));
    assert_eq!(read(&store, Some(9_000)), (vec![], 0));
    set(&mut store, &entry_key(100), None);
    assert_eq!(read(&store, None).1, 1, "a gap between two pages");
}

fn as_ada(command: Command) -> Command {
    Command::AsUser("ada\u{1b}".into(), Box::new(command))
}

#[test]
fn a_record_is_logged_with_its_user_and_without_its_text() {
    let mut node = Node::keeping(0, 0);
    let issue = Issue {
        release: node.release,
        title: "a secret title".into(),
        body: "a secret body".into(),
        slice: None,
        environment: None,
    };
    node.command(as_ada(Command::Registry(RegistryCommand::OpenIssue(issue))))
        .unwrap();
    let before = entries(node.store());
    let last = before.last().unwrap();
    assert_eq!(
        (last.action.as_str(), last.user.as_deref()),
        ("issue", Some("ada "))
    );
    assert_eq!(last.to, ["public"]);
    assert!(!format!("{before:?}").contains("secret"));
    assert_eq!(
        entries(node.restart().store()),
        before,
        "a restart is not an event"
    );
}

#[test]
fn each_change_to_trust_policy_and_budgets_is_logged_once() {
    let mut node = Node::keeping(0, 0);
    let start = entries(node.store()).len();
    let trust = TrustPolicy {
        aggregators: [IDENTITY].into(),
        ..TrustPolicy::default()
    };
    let external = |event, policy: Option<&str>| {
        let policy = policy.map(Vec::from);
        let settings = Settings { trust: None, policy };
        Command::Audit(External { event, settings })
    };
    let limit = |epsilon| {
        Command::Privacy(PrivacyCommand::LimitBudget(fieldmark_api::budgets::LimitBudget {
            epsilon,
            delta: 1e-6,
            raise: true,
        }))
    };
    for command in [
        external(AuditEvent::Trust { trust: trust.clone() }, None),
        Command::Trust(trust),
        Command::Trust(TrustPolicy::default()),
        external(AuditEvent::Settings, Some("runtimes = []")),
        external(AuditEvent::Settings, Some("runtimes = []")),
        external(AuditEvent::Settings, None),
        limit(4.0),
        limit(4.0),
        limit(8.0),
    ] {
        node.command(as_ada(command)).unwrap();
    }
    let logged = entries(node.store()).split_off(start);
    assert_eq!(
        Vec::from_iter(
            logged
                .iter()
                .map(|entry| format!("{}: {}", entry.cause, entry.what))
        ),
        [
            "user: added to the trusted aggregators",
            "file: removed from the trusted aggregators",
            "file: policy.toml was created",
            "file: policy.toml was removed",
            "user: created the budget of the organisation",
            "user: changed the budget of the organisation from epsilon 4 at delta 1e-6",
        ]
    );
    assert_eq!(
        (logged[2].text.as_deref(), logged[5].epsilon),
        (Some("runtimes = []"), Some(8.0))
    );
}
