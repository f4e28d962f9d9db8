//! What this guards: two copies of a machine that resume with the same memory and draw the same noise.

use fieldmark_fl::seal;
use fieldmark_node_core::NodeOptions;
use fieldmark_node_core::io::{Command, RegistryCommand, Reply, ServedCommand};
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::served::NewRequest;
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{RecordId, SecretKey, ServedId};

use super::*;

/// A node with this very state, as a snapshot holds it.
fn resumed() -> NodeCore {
    let (hpke, hpke_public) = seal::keypair(&[3; 32]);
    NodeCore::new(NodeOptions {
        keys: Keys {
            identity: SecretKey::from_seed(&[1; 32]),
            node: SecretKey::from_seed(&[2; 32]),
            hpke,
            hpke_public,
        },
        name: "acme".into(),
        roles: Roles(Roles::CONTRIBUTOR),
        policy: Policy::default(),
        seed: [9; 32],
    })
}

fn ask(inputs: &mpsc::Sender<Input>, outputs: &mut mpsc::Receiver<Output>, command: Command) -> Reply {
    let command = Box::new(command);
    inputs.blocking_send(Input::Command { id: 1, command }).unwrap();
    loop {
        if let Output::Reply { result, .. } = outputs.blocking_recv().unwrap() {
            return result.unwrap();
        }
    }
}

/// The ids that a resumed node draws for what it serves.
fn drawn() -> Vec<ServedId> {
    let folder = tempfile::tempdir().unwrap();
    let store = RocksStore::open(folder.path()).unwrap();
    let (inputs, input_queue) = mpsc::channel(INPUTS_MAX);
    let (output_queue, mut outputs) = mpsc::channel(OUTPUTS_MAX);
    let thread = std::thread::spawn(move || run(resumed(), store, input_queue, &output_queue));
    let Reply::Recorded(ids) = ask(
        &inputs,
        &mut outputs,
        Command::Registry(RegistryCommand::Publish(Release::example())),
    ) else {
        panic!("a release is a record")
    };
    let release: RecordId = ids[0];
    let answer = NewRequest {
        input: serde_json::json!({ "x": [[1.0, 2.0]] }),
        exact: Vec::new(),
        outlying: None,
    };
    let requests = vec![answer; 3];
    let Reply::Served(ids) = ask(
        &inputs,
        &mut outputs,
        Command::Served(ServedCommand::Serve { release, requests }),
    ) else {
        panic!("answers are served")
    };
    drop((inputs, outputs));
    thread.join().unwrap().unwrap();
    ids
}

#[test]
fn a_machine_that_is_resumed_twice_draws_other_numbers() {
    let (one, other) = (drawn(), drawn());
    assert_eq!((one.len(), other.len()), (3, 3));
    assert!(one.iter().all(|id| !other.contains(id)));
}
