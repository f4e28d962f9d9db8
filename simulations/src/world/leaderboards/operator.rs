//! An operator who hides a window: aborts it, and leaves it out of a proof.

use fieldmark_api::challenges::NextWindow;
use fieldmark_node_core::io::{RegistryCommand, SeriesCommand};
use fieldmark_node_core::specs::challenges::{self, Next};
use fieldmark_node_core::views::board::Requirements;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::proof::{Entry, Proof};
use fieldmark_protocol::record::Header;

use super::*;

/// A released window, and the next one, which was aborted before anyone cosigned the first.
struct Series {
    world: World,
    shown: RecordId,
    /// The Challenge and Task of the aborted window.
    hidden: Vec<RecordId>,
}

impl Series {
    fn new() -> Self {
        let mut world = World::scripted(2);
        let spec = world.duel();
        let shown = world.create(&spec);
        let operator = world.host(OPERATOR);
        let (identity, now) = (operator.participant.identity(), operator.clock(world.now));
        let next = challenges::next(operator.disk(), "field", &identity, &NextWindow::default(), now);
        let Next { task, challenge, .. } = next.unwrap();
        let hidden = world.command(
            OPERATOR,
            Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
        );
        let batch = BatchId {
            task: hidden[1],
            window: 1,
        };
        let detail = "wrong slice".to_owned();
        world.command(OPERATOR, Command::Series(SeriesCommand::Abort { batch, detail }));
        // The operator's log goes on after the window.
        world.command(
            OPERATOR,
            Command::Registry(RegistryCommand::Publish(release("unrelated"))),
        );
        world.contribute(&shown);
        Self { world, shown, hidden }
    }

    /// The operator's proof with some entries changed or left out.
    fn proof(&self, edit: impl Fn(&Record) -> Option<Entry>, headers_below: u64) -> Vec<u8> {
        let bytes = board::proof(self.world.host(OPERATOR).disk(), &self.shown, &self.world.trust).unwrap();
        let mut proof = Proof::decode(&bytes).unwrap();
        let edited = proof.entries.into_iter().filter_map(|entry| match &entry {
            Entry::Record(record) => edit(record),
            Entry::Header(signed) if signed.header().seq >= headers_below => None,
            _ => Some(entry),
        });
        proof.entries = edited.collect();
        proof.encode().unwrap()
    }

    /// The position of the aborted window in the operator's log.
    fn position(&self) -> u64 {
        let task = log::record(self.world.host(OPERATOR).disk(), &self.hidden[1])
            .unwrap()
            .unwrap();
        task.header().seq
    }
}

fn kept(record: &Record) -> Entry {
    Entry::Record(record.clone())
}

#[test]
fn an_aborted_window_is_listed_beside_the_released_one() {
    let Series {
        mut world,
        shown,
        hidden,
    } = Series::new();
    world.start_late(NEWCOMER);
    let is_listed = |store: &dyn Read| mentions(&world.notes(store, &shown), "field-w1 (aborted)");
    assert!(is_listed(world.host(READER).disk()) && is_listed(world.host(NEWCOMER).disk()));

    // Guard off: the reader accepts the operator's log without these records.
    assert!(!is_listed(
        &world.without(READER, |record| hidden.contains(&record.id()))
    ));
    world.finish();
}

#[test]
fn a_window_cannot_be_left_out_of_a_proof() {
    let series = Series::new();
    let verify = |bytes: &[u8], witnesses| {
        board::verify(
            bytes,
            &Requirements {
                witnesses,
                ..Requirements::default()
            },
        )
    };
    let complete = verify(&series.proof(|record| Some(kept(record)), u64::MAX), 1).unwrap();
    assert_eq!(complete.unmet, Vec::<String>::new());
    assert!(mentions(&sentences(&complete.disclosures), "field-w1 (aborted)"));

    let (position, is_hidden) = (series.position(), |record: &Record| {
        series.hidden.contains(&record.id())
    });
    let refusal = |bytes: Vec<u8>| verify(&bytes, 0).unwrap_err().to_string();
    let gap = refusal(series.proof(|record| (!is_hidden(record)).then(|| kept(record)), u64::MAX));
    assert!(
        gap.contains(&format!("lacks record number {position} of the operator's log")),
        "{gap}"
    );
    let header_only = |record: &Record| match is_hidden(record) {
        true => Some(Entry::Header(record.signed_header().clone())),
        false => Some(kept(record)),
    };
    let withheld = refusal(series.proof(header_only, u64::MAX));
    assert!(
        withheld.contains("withholds the content of task record"),
        "{withheld}"
    );

    // A log that ends before the window has no gap, but the cosignatures contradict it.
    let operator = series.world.host(OPERATOR).participant.identity();
    let truncated = |dropped: &[Kind]| {
        let is_kept = |header: &Header| {
            !dropped.contains(&header.kind) && (header.log != operator || header.seq < position)
        };
        series.proof(|record| is_kept(record.header()).then(|| kept(record)), position)
    };
    let contradicted = verify(&truncated(&[]), 1).unwrap();
    assert!(!contradicted.verified);
    assert!(mentions(
        &sentences(&contradicted.disclosures),
        "challenges may be hidden"
    ));

    // Guard off: no cosignatures, and a reader who requires none. The window is hidden without a trace.
    let unwitnessed = truncated(&[Kind::Checkpoint]);
    let fooled = verify(&unwitnessed, 0).unwrap();
    assert_eq!(
        (fooled.verified, sentences(&fooled.disclosures)),
        (true, Vec::new())
    );
    assert!(!verify(&unwitnessed, 1).unwrap().verified);
    series.world.finish();
}
