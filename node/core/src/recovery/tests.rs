//! What a node signs and stores, it can read; and what an earlier one stored without a look, it gets over.

use fieldmark_ledger::{addresses, frontier, log};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::issue::Issue;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::record::{PAYLOAD_BYTES_MAX, RECORD_BYTES_MAX};
use proptest::prelude::*;

use super::*;
use crate::io::{
    Command, CommandError, Dataset, DatasetSketch, Input, NewsCommand, Output, PrivacyCommand,
    RegistryCommand, Reply, ServedCommand, SourceBudget,
};
use crate::lone_node::Node;
use crate::subscriptions::Channel;
use crate::{privacy::spending, series::contributor, series::feedback, served, subscriptions};

/// Reads everything that a store holds, as the node and its readers do.
fn read_everything(store: &dyn Read) -> Result<(), StoreError> {
    for (id, _) in store.scan_all(Column::Records, &[])? {
        log::record(store, &RecordId::from_slice(&id).unwrap())?;
    }
    for head in frontier::heads(store)? {
        frontier::range(
            store,
            &PublicKey::from_slice(&head.log).unwrap(),
            0,
            usize::MAX,
            usize::MAX,
        )?;
    }
    addresses::all(store)?;
    contributor::contributions(store)?;
    datasets::datasets(store)?;
    spending::budgets(store)?;
    served::view::each(store, |_| Ok(()))?;
    feedback::enrolments(store)?;
    subscriptions::subscriptions(store)?;
    assert_eq!(unreadable(store)?, []);
    Ok(())
}

fn issue(release: RecordId, title: &str, body: &str) -> Issue {
    Issue {
        release,
        title: title.to_owned(),
        body: body.to_owned(),
        slice: None,
        environment: None,
    }
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        Just(String::new()),
        "[a-z]{1,20}",
        "\\PC{1,300}",
        (0..200_000_usize).prop_map(|length| "ä".repeat(length))
    ]
}

fn number() -> impl Strategy<Value = f64> {
    prop_oneof![
        Just(f64::NAN),
        Just(f64::INFINITY),
        Just(1e-6),
        Just(4.0),
        any::<f64>()
    ]
}

fn command(node: &Node, (text, more, n, number): (&str, &str, usize, f64)) -> Vec<Command> {
    let mut release = fieldmark_ledger::catalogue::release(node.store(), &node.release)
        .unwrap()
        .unwrap()
        .release;
    release.version = format!("2.0.{n}");
    release.labels = (0..n)
        .map(|at| format!("{at}{}", text.chars().take(60).collect::<String>()))
        .collect();
    release.reference = vec![u32::MAX; n];
    release.summary = more.to_owned();
    let promise = SourceBudget {
        epsilon: Some(number),
        delta: Some(1e-6),
        order: None,
    };
    vec![
        Command::Registry(RegistryCommand::Publish(release)),
        Command::Registry(RegistryCommand::OpenIssue(issue(node.release, text, more))),
        Command::Endorse(Endorsement {
            subject: PublicKey::new([5; 32]),
            role: text.to_owned(),
            expires_at_ms: u64::MAX,
            revoked: false,
        }),
        Command::Privacy(PrivacyCommand::AddDataset {
            dataset: Dataset {
                name: text.to_owned(),
                source: text.to_owned(),
                path: more.to_owned(),
                ..Dataset::default()
            },
            sketch: DatasetSketch::default(),
            budget: promise,
        }),
        Command::Privacy(PrivacyCommand::LimitBudget(fieldmark_api::budgets::LimitBudget {
            epsilon: number,
            delta: 1e-6,
            raise: true,
        })),
        Command::News(NewsCommand::Subscribe {
            release: node.release,
            channel: Channel::Webhook {
                url: more.to_owned(),
                allow_private: true,
            },
            history: true,
            include_unvetted: false,
        }),
        Command::Served(ServedCommand::Serve {
            release: node.release,
            requests: vec![served::NewRequest {
                input: serde_json::json!({ "x": more, "y": number }),
                exact: more.as_bytes().to_vec(),
                outlying: None,
            }],
        }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn whatever_a_node_signs_or_stores_is_read_back(
        text in text(), more in text(), n in 0..1100_usize, number in number(),
    ) {
        let mut node = Node::keeping(10, 1_000_000);
        for command in command(&node, (&text, &more, n, number)) {
            // What cannot be kept is refused, with a reason.
            if let Err(CommandError { message, .. }) = node.command(command) {
                prop_assert!(!message.is_empty());
            }
        }
        let addresses = Input::Listening { multiaddrs: (0..n % 40).flat_map(|_| [text.clone(), more.clone()]).collect(), blobs: Some(more) };
        node.driver.step([(node.now, addresses)]).unwrap();
        read_everything(node.store()).unwrap();
        let longest = node.store().scan_all(Column::Records, &[]).unwrap().into_iter().map(|(_, v)| v.len()).max();
        prop_assert!(longest.unwrap() <= RECORD_BYTES_MAX);
    }
}

/// Signs a record as versions did that did not look at its length.
fn sign_unchecked(node: &mut Node, kind: Kind, payload: Vec<u8>) -> RecordId {
    let identity = &node.options.keys.identity;
    let store = node.driver.store();
    let last = log::last(store, &identity.public()).unwrap();
    let record = Record::sign(identity, identity.public(), last, kind, payload, node.now);
    let log::Ingest::Stored(batch) = log::ingest(store, &record).unwrap() else {
        panic!("the record follows the last one")
    };
    let mut damaged = store.clone();
    damaged.commit(&batch).unwrap();
    node.driver = crate::driver::Driver::new(crate::NodeCore::new(node.options.clone()), damaged);
    record.id()
}

#[test]
fn a_release_that_was_too_long_for_everybody_is_signed_again_with_what_came_after_it() {
    let mut node = Node::keeping(10, 1_000_000);
    let view = fieldmark_ledger::catalogue::release(node.store(), &node.release)
        .unwrap()
        .unwrap();
    let names: Vec<String> = (0..1000)
        .map(|n| format!("{n:04} a class with a longer name, {n:03}"))
        .collect();
    let long = wire::Release {
        labels: names.clone(),
        version: "3.0.0".into(),
        ..wire::Release::decode(view.release.encode().as_slice()).unwrap()
    };
    let payload = long.encode_to_vec();
    assert!(payload.len() > PAYLOAD_BYTES_MAX);
    let lost = sign_unchecked(&mut node, Kind::Release, payload);
    sign_unchecked(&mut node, Kind::Issue, issue(lost, "Too many names", "").encode());

    let identity = node.options.keys.identity.public();
    let ask = wire::rpc_request::Body::FetchRange(wire::FetchRange {
        log: identity.to_vec(),
        from: 0,
        limit: 256,
    });
    let request = |at: u64| Input::Request {
        peer: PublicKey::new([7; 32]),
        inbound: at,
        data: wire::RpcRequest {
            body: Some(ask.clone()),
        }
        .encode_to_vec(),
    };
    let outputs = node
        .driver
        .step([(20, Input::Start), (21, request(1)), (22, request(2))])
        .unwrap();
    let served = outputs.iter().rev().find_map(|output| match output {
        Output::Respond { data, .. } => Some(data.clone()),
        _ => None,
    });
    let Ok(wire::rpc_response::Body::Records(records)) = crate::kernel::rpc::response(&served.unwrap())
    else {
        panic!("a peer gets the log")
    };
    let records: Vec<Record> = records
        .records
        .into_iter()
        .map(|r| Record::check(r).unwrap())
        .collect();
    let of = |kind: Kind| {
        records
            .iter()
            .rfind(|record| record.header().kind == kind)
            .unwrap()
    };
    let release = Release::decode(of(Kind::Release).payload()).unwrap();
    assert_eq!((release.version.as_str(), &release.labels), ("3.0.0", &names));
    assert_eq!(
        Issue::decode(of(Kind::Issue).payload()).unwrap().release,
        of(Kind::Release).id()
    );
    read_everything(node.store()).unwrap();
    // The node signs on.
    let next = node.command(Command::Endorse(Endorsement {
        subject: PublicKey::new([5; 32]),
        role: "contributor".into(),
        expires_at_ms: 0,
        revoked: false,
    }));
    assert!(matches!(next, Ok(Reply::Recorded(_))));
}

#[test]
fn a_folder_whose_own_address_became_too_long_opens() {
    let mut node = Node::keeping(10, 1_000_000);
    let key = node.options.keys.node.public();
    let address = wire::NodeAddress {
        node_key: key.to_vec(),
        multiaddrs: vec!["/ip4/127.0.0.1/tcp/1".into(); 17],
        issued_at_ms: 5,
        ..wire::NodeAddress::default()
    };
    let mut batch = Batch::new();
    batch.put(Column::Addresses, key.to_vec(), address.encode_to_vec());
    let mut store = node.store().clone();
    store.commit(&batch).unwrap();
    node.driver = crate::driver::Driver::new(crate::NodeCore::new(node.options.clone()), store);
    let listening = Input::Listening {
        multiaddrs: vec!["/ip4/127.0.0.1/tcp/2".into()],
        blobs: None,
    };
    node.driver.step([(30, Input::Start), (31, listening)]).unwrap();
    let held = addresses::of(node.store(), &key).unwrap().unwrap();
    assert_eq!(held.multiaddrs, ["/ip4/127.0.0.1/tcp/2"]);
    let notes = unreadable(node.store()).unwrap();
    assert_eq!(notes.len(), 1);
    assert_eq!(notes[0].column, "addresses");
}
