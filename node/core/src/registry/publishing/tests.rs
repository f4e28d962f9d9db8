//! Tests of `publishing`: what a new release inherits, and when its publisher has to choose.

use fieldmark_ledger::store::MemoryStore;

use super::*;
use crate::testing::{Signer, release};

const MIRROR: PublicKey = PublicKey::new([9; 32]);

/// A store with Ada's `digits@1.0.0`, restricted and with a mirror.
fn published() -> (MemoryStore, Signer, RecordId) {
    let (mut store, mut ada) = (MemoryStore::new(), Signer::identity(1));
    let first = release("1.0.0").with_access(Access::Feedback, vec![MIRROR]);
    let id = ada.say(&mut store, first.kind(), first.encode());
    (store, ada, id)
}

fn intent(name: &str) -> Intent {
    Intent {
        name: name.into(),
        version: "2.0.0".into(),
        ..Intent::default()
    }
}

#[test]
fn the_same_files_are_already_published_although_they_now_truncate_pairs_otherwise() {
    let (store, ada, id) = published();
    let mut again = release("1.0.0").with_access(Access::Feedback, vec![MIRROR]);
    again.mark = fieldmark_protocol::archive::ReleaseMark::new(true, false);
    let found = crate::registry::announce::published(&store, &ada.author, &again);
    assert_eq!(found.unwrap().unwrap(), Some(id));
}

#[test]
fn new_versions_and_children_inherit_access_and_mirrors() {
    let (store, ada, id) = published();
    let of = |intent| terms(&store, &ada.author, &intent).unwrap().unwrap();
    let (inherited, parent) = ((Access::Feedback, vec![MIRROR]), Some(id));
    assert_eq!(of(intent("digits")), inherited);
    assert_eq!(
        of(Intent {
            parent,
            ..intent("small")
        }),
        inherited
    );
    assert_eq!(of(intent("other")), (Access::Public, Vec::new()));
    let (access, mirrors) = (Some(Access::Request), Some(Vec::new()));
    assert_eq!(
        of(Intent {
            access,
            mirrors,
            ..intent("digits")
        }),
        (Access::Request, Vec::new())
    );
}

#[test]
fn the_publisher_has_to_choose_where_public_would_be_a_surprise() {
    let (mut store, mut ada, id) = published();
    ada.release(&mut store, "1.1.0");
    let (stranger, parent) = (Signer::identity(2).author, Some(id));
    for (me, intent, cause) in [
        (
            ada.author,
            Intent {
                is_gated: true,
                ..intent("other")
            },
            "'gated: true'",
        ),
        (
            ada.author,
            intent("digits"),
            "follows the restricted release digits@1.0.0",
        ),
        (
            stranger,
            Intent {
                parent,
                ..intent("tuned")
            },
            "follows the restricted release",
        ),
    ] {
        let refused = terms(&store, &me, &intent).unwrap().unwrap_err();
        assert!(refused.message.contains(cause), "{}", refused.message);
        let access = Some(Access::Public);
        assert_eq!(
            terms(&store, &me, &Intent { access, ..intent })
                .unwrap()
                .unwrap()
                .0,
            Access::Public
        );
    }
    let mirrors = Some(vec![MIRROR]);
    assert!(
        terms(
            &store,
            &ada.author,
            &Intent {
                mirrors,
                ..intent("other")
            }
        )
        .unwrap()
        .is_err()
    );
}

#[test]
fn the_same_weights_under_another_name_do_not_become_public_by_default() {
    let (mut store, mut ada, _) = published();
    let same_weights = |release: Release| Release {
        artifacts: self::release("1.0.0").artifacts,
        ..release
    };
    let renamed = same_weights(release("2.0.0").with_name("renamed", "2.0.0"));
    let mut intent = intent("renamed");
    let refused = review(&store, &ada.author, &intent, &renamed)
        .unwrap()
        .unwrap_err();
    assert!(
        refused
            .message
            .starts_with("model.pt belongs to a restricted release")
    );
    intent.access = Some(Access::Public);
    assert_eq!(
        review(&store, &ada.author, &intent, &renamed).unwrap(),
        Ok(Vec::new())
    );

    assert!(!needs_early_review(&store, &ada.author, &intent).unwrap());
    assert!(needs_early_review(&store, &ada.author, &Intent::default()).unwrap());
    ada.say(&mut store, renamed.kind(), renamed.encode());
    let late = same_weights(release("3.0.0").with_access(Access::Request, Vec::new()));
    let warnings = review(&store, &ada.author, &intent, &late).unwrap().unwrap();
    assert!(
        warnings[0].starts_with("model.pt is already public in renamed@2.0.0"),
        "{warnings:?}"
    );
}

#[test]
fn a_restricted_adapter_beside_larger_public_weights_does_not_become_public_by_default() {
    let (mut store, mut ada) = (MemoryStore::new(), Signer::identity(1));
    let with = |name: &str, paths: &[&str]| {
        let mut release = release("1.0.0").with_name(name, "1.0.0");
        release.artifacts[0].size = 1 << 30;
        release.artifacts.extend(paths.iter().map(|path| Artifact {
            path: (*path).to_owned(),
            blake3: ContentHash::of(path.as_bytes()),
            sha256: ContentHash::of(b"sha"),
            size: 1 << 20,
        }));
        release
    };
    let tuned = with("tuned", &["tokenizer.json", "tuning.gguf"]).with_access(Access::Request, Vec::new());
    for release in [with("base", &[]), tuned] {
        ada.say(&mut store, release.kind(), release.encode());
    }
    let review = |path| review(&store, &ada.author, &intent("copy"), &with("copy", &[path])).unwrap();
    assert!(
        review("tuning.gguf")
            .unwrap_err()
            .message
            .starts_with("tuning.gguf belongs")
    );
    assert_eq!(review("tokenizer.json"), Ok(Vec::new()));
}
