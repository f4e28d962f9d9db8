//! Proofs of leaderboards, as `fieldmark verify` reads them.

use std::collections::BTreeMap;

use fieldmark_fl::schema::{RecordOutcome, Schema};
use fieldmark_fl::vdaf::AggregateShare as Elements;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::views::board::{self, Requirements};
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::aggregation::{
    AggregateShare, BatchId, Share, ShareCommitment, Transcript, commitment,
};
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::cosignature::Cosignature;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::proof::{Entry, Proof};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::submission::Rule;
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::{Kind, Record, RecordId, SecretKey};

/// Seeds of keys: an identity, and the key that signs for it.
type Signer = (u8, u8);

const OPERATOR: Signer = (1, 1);
const COMMITTEE: [Signer; 2] = [(2, 12), (3, 13)];

/// The file as it is, and with a matching checksum.
pub(super) fn file(bytes: &[u8]) {
    verify(bytes);
    if let Some((content, _)) = bytes.split_last_chunk::<32>() {
        verify(&[content, blake3::hash(content).as_bytes()].concat());
    }
}

pub(super) fn files() -> Vec<Vec<u8>> {
    Sample::default().proof().encode().into_iter().collect()
}

/// The first byte is a kind. The rest is signed as the payload of every record of that kind, in an otherwise valid proof.
pub(super) fn signed(bytes: &[u8]) {
    let sample = Sample {
        replaced: bytes.split_first(),
        ..Sample::default()
    };
    if let Ok(bytes) = sample.proof().encode() {
        verify(&bytes);
    }
}

pub(super) fn payloads() -> Vec<Vec<u8>> {
    let tagged = |entry| match entry {
        Entry::Record(record) => {
            let kind = u8::try_from(record.header().kind.number()).ok()?;
            Some([vec![kind], record.to_wire().payload].concat())
        }
        Entry::Header(_) | Entry::Fork(_) => None,
    };
    Sample::default()
        .proof()
        .entries
        .into_iter()
        .filter_map(tagged)
        .collect()
}

fn verify(bytes: &[u8]) {
    drop(board::verify(bytes, &Requirements::default()));
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

/// Signs a released and cosigned leaderboard.
#[derive(Default)]
struct Sample<'a> {
    /// A kind, and the payload of its records.
    replaced: Option<(&'a u8, &'a [u8])>,
    heads: BTreeMap<u8, (u64, RecordId)>,
    entries: Vec<Entry>,
}

impl Sample<'_> {
    fn payload(&self, kind: Kind, valid: Vec<u8>) -> Vec<u8> {
        let replaced = self
            .replaced
            .filter(|(number, _)| u32::from(**number) == kind.number());
        replaced.map_or(valid, |(_, payload)| payload.to_vec())
    }

    fn sign(&mut self, (identity, log): Signer, kind: Kind, payload: Vec<u8>) -> RecordId {
        let (head, payload) = (self.heads.get(&log).copied(), self.payload(kind, payload));
        let record = Record::sign(&key(log), key(identity).public(), head, kind, payload, 2_000);
        let id = record.id();
        self.heads.insert(log, (record.header().seq, id));
        self.entries.push(Entry::Record(record));
        id
    }

    fn proof(mut self) -> Proof {
        let seats = COMMITTEE.map(|(identity, node)| {
            let seat = Aggregator {
                identity: key(identity).public(),
                node_key: key(node).public(),
                hpke_key: key(node).public(),
            };
            let certificate =
                NodeCertificate::new(seat.identity, &key(node), seat.hpke_key, Roles(Roles::AGGREGATOR));
            self.sign((identity, identity), Kind::NodeCertificate, certificate.encode());
            seat
        });
        let releases = [(); 2].map(|()| self.sign(OPERATOR, Kind::Release, Release::example().encode()));
        let mut task = Task::example()
            .with_committee(seats)
            .with_statistics(&releases, &["clean"], 1_000)
            .with_window(1_000, 2_000);
        (task.privacy.sigma_squared, task.min_batch) = (1, 3);
        let batch = BatchId {
            task: self.sign(OPERATOR, Kind::Task, task.encode()),
            window: task.window,
        };
        let challenge = Challenge {
            name: "digits".into(),
            scenario: "Generated.".into(),
            task: batch.task,
            slices: vec![Slice {
                name: "clean".into(),
                description: String::new(),
            }],
            clean_slice: "clean".into(),
            metric: "accuracy".into(),
            previous: None,
            witnesses: vec![key(4).public()],
            submissions: Rule::default(),
        };
        let challenge = self.sign(OPERATOR, Kind::Challenge, challenge.encode());
        let cosignature = Cosignature {
            challenge,
            batch,
            records: self.result(batch, &sums(&task).unwrap_or_default()),
            operator_records: 4,
            operator_head: challenge,
        };
        self.sign((4, 4), Kind::Checkpoint, cosignature.encode());
        Proof {
            challenge,
            entries: self.entries,
        }
    }

    /// The commitments match a replaced transcript or share, so that it reaches the scoring.
    fn result(&mut self, batch: BatchId, sums: &[i128]) -> Vec<RecordId> {
        let transcript = Transcript {
            batch,
            count: 5,
            report_root: ContentHash::of(b"root"),
            group_seed: None,
            rejections: Vec::new(),
        };
        let transcript =
            Transcript::decode(&self.payload(Kind::Transcript, transcript.encode())).unwrap_or(transcript);
        let share = AggregateShare {
            batch,
            share: Share::Inline(Elements::of(sums).encode()),
            nonce: [9; 32],
        };
        let share =
            AggregateShare::decode(&self.payload(Kind::AggregateShare, share.encode())).unwrap_or(share);
        let promise = ShareCommitment {
            batch,
            transcript: transcript.digest(),
            commitment: commitment(batch, &share.share, &share.nonce),
        };
        let sign = |node| {
            [
                self.sign(node, Kind::Transcript, transcript.encode()),
                self.sign(node, Kind::ShareCommitment, promise.encode()),
                self.sign(node, Kind::AggregateShare, share.encode()),
            ]
        };
        COMMITTEE.into_iter().flat_map(sign).collect()
    }
}

/// The sums over 20 records, on which the models have an accuracy of 0.75 and 0.5.
fn sums(task: &Task) -> Option<Vec<i128>> {
    let outcome = |record: usize| RecordOutcome {
        correct: vec![vec![record < 15], vec![record < 10]],
        confidence: vec![vec![0.5]; 2],
        details: None,
    };
    let schema = Schema::new(&schema_params(task)).ok()?;
    let sums = schema.measure(&(0..20).map(outcome).collect::<Vec<_>>()).ok()?;
    Some(schema.release(&sums))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_is_a_valid_proof() {
        let verified = board::verify(&files()[0], &Requirements::default()).unwrap();
        let scores = verified
            .board
            .models
            .iter()
            .map(|row| row.field.score.unwrap().to_string());
        assert_eq!(scores.collect::<Vec<_>>(), ["0.750", "0.500"]);
    }
}
