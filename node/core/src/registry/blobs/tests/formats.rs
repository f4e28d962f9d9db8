//! A model that was exported to ONNX has its weights twice, and a join needs them once.

use fieldmark_protocol::Runtime;
use fieldmark_protocol::release::{Artifact, EXPORTED_ENTRY, Release};

use super::*;
use crate::registry::inventory;

const PATHS: [&str; 3] = ["config.json", EXPORTED_ENTRY, "model.safetensors"];

fn exported() -> Node {
    let mut store = MemoryStore::new();
    let mut ada = Signer::identity(10);
    let certificate = NodeCertificate::new(ada.author, &key(11), PublicKey::new([7; 32]), Roles(0));
    ada.say(&mut store, Kind::NodeCertificate, certificate.encode());
    let mut release = Release::example();
    let file = |path: &str| Artifact {
        path: path.to_owned(),
        blake3: ContentHash::of(path.as_bytes()),
        ..release.artifacts[0].clone()
    };
    (release.artifacts, release.runtime, release.entry) =
        (PATHS.map(file).into(), Runtime::Onnx, EXPORTED_ENTRY.to_owned());
    let release = ada.say(&mut store, Kind::Release, release.encode());
    announce(&mut store, 11, "192.0.2.7:4601");
    Node::on(store, release)
}

fn join(node: &mut Node) {
    let (release, files) = (node.release, Files::ToRun);
    node.command(2, RegistryCommand::Cache { release, files }.into());
}

/// Completes every fetch, and returns whether the original weights were among them.
fn fetches_the_original(node: &mut Node) -> bool {
    let mut found = false;
    while let Some((job, ..)) = node.jobs.pop() {
        found |= node.routes[&job].0 == ContentHash::of(PATHS[2].as_bytes());
        node.done(job, Ok(()));
    }
    found
}

/// Whether it can run, is complete, and is lent.
fn state(node: &Node) -> [bool; 3] {
    [is_runnable, is_complete, inventory::is_lent]
        .map(|test| test(node.driver.store(), &node.release).unwrap())
}

#[test]
fn a_join_fetches_one_format_over_a_restart_and_a_pull_the_rest() {
    let mut node = exported();
    join(&mut node);
    let mut node = Node::on(node.driver.store().clone(), node.release);
    assert!(!fetches_the_original(&mut node));
    assert_eq!(state(&node), [true, false, true]);
    assert!(
        inventory::unfinished(node.driver.store())
            .unwrap()
            .contains(&node.release)
    );
    join(&mut node);
    assert!(node.jobs.is_empty() && matches!(node.replies[..], [(2, Ok(_))]));
    node.pull();
    assert!(fetches_the_original(&mut node));
    assert_eq!(state(&node), [true, true, false]);
}

#[test]
fn a_pull_and_a_join_at_once_get_every_file_in_either_order() {
    for steps in [[join, Node::pull], [Node::pull, join]] {
        let mut node = exported();
        steps.iter().for_each(|step| step(&mut node));
        assert!(fetches_the_original(&mut node));
        assert_eq!((state(&node), node.replies.len()), ([true, true, false], 2));
    }
}
