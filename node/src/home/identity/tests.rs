//! Backups that open, that do not, and the folders made from them.

use std::fs;

use fieldmark_api::audit::AuditEvent;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::machine::{Column, Read};

use super::*;
use crate::home::InitOptions;

const PASSPHRASE: &str = "correct horse battery staple";

fn backup() -> Backup {
    let identity = SecretKey::from_seed(&[7; 32]);
    Backup {
        trust: TrustPolicy {
            aggregators: [identity.public()].into(),
            ..TrustPolicy::default()
        },
        identity,
        name: "Ada's Lab".into(),
        network: "main".into(),
        private: None,
        roles: vec![Role::Provider],
        join: vec!["/ip4/203.0.113.5/udp/4600/quic-v1".into()],
        records: 12,
        state: None,
        spent: vec![Spent {
            source: "ward-7".into(),
            epsilon: 2.5,
            limit: 4.0,
        }],
    }
}

fn assert_same(read: &Backup, written: &Backup) {
    assert_eq!(read.identity.public(), written.identity.public());
    assert_eq!(
        (&read.name, &read.network, &read.roles),
        (&written.name, &written.network, &written.roles)
    );
    assert_eq!(
        (&read.trust, &read.join, read.records, &read.spent),
        (&written.trust, &written.join, written.records, &written.spent)
    );
}

/// A file is opened years after it was written.
#[test]
fn the_file_stays_as_it_is() {
    let text = backup().seal_with(PASSPHRASE, [1; 16], [2; 24]).unwrap();
    assert_eq!(text, include_str!("identity.backup"));
    assert_same(&Backup::open(&text, PASSPHRASE).unwrap(), &backup());
    assert!(!text.contains("Ada") && !text.contains(&hex::encode([7; 32])));
}

#[test]
fn only_the_passphrase_opens_it_and_only_as_it_was_written() {
    let text = backup().seal(PASSPHRASE).unwrap();
    assert_ne!(text, backup().seal(PASSPHRASE).unwrap());
    let refused = |text: &str, passphrase: &str| Backup::open(text, passphrase).unwrap_err();
    assert!(matches!(refused(&text, "correct horse"), BackupError::Passphrase));
    let other = SecretKey::from_seed(&[8; 32]).public().to_string();
    let renamed = text.replace(&backup().identity.public().to_string(), &other);
    assert!(matches!(refused(&renamed, PASSPHRASE), BackupError::Passphrase));
    assert!(matches!(
        refused(&text.replace("format = 1", "format = 4\nnew = 1"), PASSPHRASE),
        BackupError::Newer { found: 4 }
    ));
    // A file that would take the machine's memory is refused before it does.
    let greedy = text.replace("memory_kib = 65536", "memory_kib = 4000000000");
    assert!(matches!(refused(&greedy, PASSPHRASE), BackupError::Malformed(_)));
    for text in ["", "format = 1", &text[..text.len() / 2], "\u{0}"] {
        assert!(
            matches!(refused(text, PASSPHRASE), BackupError::Malformed(_)),
            "{text}"
        );
    }
    assert!(matches!(backup().seal("short"), Err(BackupError::Short)));
}

#[test]
fn a_restored_folder_has_the_identity_a_new_node_key_and_waits_for_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let (one, other) = (dir.path().join("one"), dir.path().join("other"));
    let home = Home::restore(&one, &backup(), &mut io::empty(), "ada")
        .unwrap()
        .home;
    assert_eq!(home.identity.public(), backup().identity.public());
    assert_eq!(
        (home.trust.clone(), home.config.name.as_str()),
        (backup().trust, "Ada's Lab")
    );
    assert_eq!(home.joined().unwrap(), backup().join);
    let again = Home::restore(&other, &backup(), &mut io::empty(), "ada")
        .unwrap()
        .home;
    assert_ne!(home.node_key.public(), again.node_key.public());
    let store = home.open_ledger().unwrap();
    assert_eq!(own_log::awaited(&store).unwrap(), Some(12));
    assert!(restore::reconciled(&store).unwrap().is_err());
    drop(store);
    assert!(matches!(
        Home::restore(&one, &backup(), &mut io::empty(), "ada"),
        Err(RestoreError::Home(HomeError::Exists { .. }))
    ));
    home.put_back(true, "ada").unwrap();
    assert_eq!(own_log::awaited(&home.open_ledger().unwrap()).unwrap(), None);
}

/// The advice for a damaged store is to move it away.
#[test]
fn a_ledger_that_was_moved_away_is_learned_again_before_anything_is_signed() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::create(&dir.path().join("data"), InitOptions::default()).unwrap();
    let awaited = |home: &Home| own_log::awaited(&home.open_ledger().unwrap()).unwrap();
    assert_eq!(awaited(&home), None, "a new folder signs at once");
    // The first run of a node makes it.
    fs::create_dir(home.blobs_dir()).unwrap();
    assert_eq!(awaited(&home), None);
    fs::rename(home.ledger_dir(), dir.path().join("damaged")).unwrap();
    assert_eq!(awaited(&home), Some(0));
    assert_eq!(awaited(&home), Some(0), "until it is learned");
}

/// The actions of a log that verifies.
fn actions(store: &dyn Read) -> Vec<String> {
    let mut reader = audit::Reader::new(store, 0).unwrap();
    let actions = reader.by_ref().map(|read| read.unwrap().0.action).collect();
    assert_eq!(reader.finish().unwrap().broken, None);
    actions
}

/// A backup file whose state has several chunks.
fn with_state() -> String {
    let (mut store, key) = (MemoryStore::new(), StateKey::generate().unwrap());
    let backup = Backup {
        state: Some(key.clone()),
        ..backup()
    };
    for _ in 0..500 {
        let entry = Entry::new(Action::Budget, "x".repeat(900));
        let writes = audit::append(&store, 1, &backup.identity.public(), entry).unwrap();
        store.commit(&writes).unwrap();
    }
    let mut writes = Batch::new();
    for key in ["access/case/a", "access/delivered/a", "names/a"] {
        writes.put(Column::Meta, key, "value");
    }
    for (key, value) in [("v-reported", ""), ("v-pooled", "place"), ("x-input", "")] {
        writes.put(Column::Served, key, value);
    }
    store.commit(&writes).unwrap();
    let mut file = backup.seal(PASSPHRASE).unwrap().into_bytes();
    let dir = tempfile::tempdir().unwrap();
    let home = Home::create(dir.path(), InitOptions::default()).unwrap();
    fs::write(dir.path().join(POLICY_FILE), "trusted_mode = false").unwrap();
    let config = home.config.to_toml().replace("[serving]", "[serving]\ndays = 7");
    fs::write(dir.path().join(CONFIG), config).unwrap();
    fs::write(dir.path().join("network.toml"), "outbound_only = ['localhost']").unwrap();
    home.keep_api_port(40_123);
    key.write(&home, (&store, 1), &mut file).unwrap();
    String::from_utf8(file).unwrap()
}

#[test]
fn a_backup_carries_the_audit_log_the_grants_and_the_policy_or_fails_without_a_trace() {
    let (dir, file) = (tempfile::tempdir().unwrap(), with_state());
    let (text, _) = Backup::split(file.as_bytes()).unwrap();
    let opened = Backup::open(&text, PASSPHRASE).unwrap();
    let restore = |file: &str| {
        let (_, mut state) = Backup::split(file.as_bytes()).unwrap();
        Home::restore(dir.path(), &opened, &mut state, "ada")
    };
    let chunks: Vec<&str> = file[text.len()..].split_inclusive('\n').collect();
    assert_eq!(chunks.len(), 4);
    let changed = chunks[1].replace('A', "B");
    for damaged in [
        vec![],
        chunks[..3].to_vec(),
        vec![chunks[0], chunks[2], chunks[3]],
        vec![chunks[1], chunks[0], chunks[2], chunks[3]],
        vec![chunks[0], &changed, chunks[2], chunks[3]],
    ] {
        let error = restore(&format!("{text}{}", damaged.concat())).unwrap_err();
        assert!(
            matches!(error, RestoreError::Backup(BackupError::State)),
            "{error}"
        );
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    let home = restore(&file.replace('\n', "\r\n")).unwrap().home;
    assert!(text.contains("format = 3"));
    assert_eq!(home.config.serving.days, Some(7));
    assert!(home.network.outbound_only.is_some());
    assert_eq!(home.last_backup_ms(), Some(1));
    assert_eq!(home.settings().policy.unwrap(), b"trusted_mode = false");
    assert_eq!(home.kept_api_port(), Some(40_123));
    let store = home.open_ledger().unwrap();
    let actions = actions(&store);
    assert_eq!((actions.len(), actions[501].as_str()), (502, "restore"));
    let has = |key: &str| store.get(Column::Meta, key.as_bytes()).unwrap().is_some();
    assert_eq!(
        ["access/case/a", "access/delivered/a", "names/a"].map(has),
        [true, false, false]
    );
    // A reported request cannot be reported again, and no traffic is in the backup.
    let has = |key: &str| store.get(Column::Served, key.as_bytes()).unwrap().is_some();
    assert_eq!(
        ["v-reported", "v-pooled", "x-input"].map(has),
        [true, false, false]
    );
}

#[test]
fn a_backup_of_an_earlier_version_starts_a_new_audit_log() {
    let dir = tempfile::tempdir().unwrap();
    let (text, mut state) = Backup::split(include_bytes!("identity.backup").as_slice()).unwrap();
    let home = Home::restore(
        dir.path(),
        &Backup::open(&text, PASSPHRASE).unwrap(),
        &mut state,
        "ada",
    )
    .unwrap()
    .home;
    home.put_back(false, "ada").unwrap();
    assert_eq!(
        actions(&home.open_ledger().unwrap()),
        ["log-start", "restore", "restore"]
    );
}

#[test]
fn logging_without_a_node_does_not_hide_a_lost_ledger() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::create(dir.path(), InitOptions::default()).unwrap();
    fs::create_dir(home.blobs_dir()).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| home.log(AuditEvent::Backup, "ada").unwrap());
        }
    });
    let store = home.open_ledger().unwrap();
    assert_eq!(own_log::awaited(&store).unwrap(), Some(0));
    assert_eq!(
        actions(&store),
        ["log-start", "restore", "backup", "backup", "backup"]
    );
}

#[test]
fn skipping_the_catch_up_does_not_skip_reconciling() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::create(dir.path(), InitOptions::default()).unwrap();
    home.put_back(true, "ada").unwrap();
    let store = home.open_ledger().unwrap();
    assert_eq!(own_log::awaited(&store).unwrap(), None);
    assert!(restore::reconciled(&store).unwrap().is_err());
}

#[test]
fn a_reader_notices_a_store_that_was_lost_before_the_first_run() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::restore(dir.path(), &backup(), &mut io::empty(), "ada")
        .unwrap()
        .home;
    fs::remove_dir_all(home.ledger_dir()).unwrap();
    assert!(restore::reconciled(&*home.snapshot().unwrap()).unwrap().is_err());
}
