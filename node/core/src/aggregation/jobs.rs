//! Pure computations on secret shares, which run outside the state machines.

use fieldmark_fl::gradient;
use fieldmark_fl::jobs::{self, InitInput, Recipient, ShardJob, Verifier};
use fieldmark_fl::privacy::NoiseScale;
use fieldmark_fl::schema::{Measurement, Schema, SchemaParams};
use fieldmark_fl::seal::SecretKey as HpkeSecret;
use fieldmark_fl::vdaf::{AggregateShare, Payload, Vdaf};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::report::{Metadata, SeatReport, seal_info};

use crate::aggregation::committee::CertifiedCommittee;
use crate::kernel::output::Computation;

/// What the reports of a task hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "it is copied into a job, which does far more work"
)]
pub enum Form {
    /// Sums of what records say about models.
    Statistics(SchemaParams),
    /// The sum of clipped gradients.
    Gradient {
        /// Numbers of a gradient.
        length: u32,
        /// Largest norm of a report, in steps of the grid.
        norm_max: u32,
        /// Steps of the grid in one clip norm.
        steps: u32,
    },
}

/// What reports hold, and for how large a committee.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// What reports hold.
    pub form: Form,
    /// Members of the committee.
    pub aggregators: u8,
}

impl Shape {
    /// How reports of this shape are shared, proved and added up.
    ///
    /// # Errors
    /// What the shape asks for does not exist.
    pub fn vdaf(&self) -> Result<Vdaf, String> {
        let vdaf = match &self.form {
            Form::Statistics(schema) => {
                let schema = Schema::new(schema).map_err(|e| e.to_string())?;
                Vdaf::new(&schema, self.aggregators)
            }
            Form::Gradient {
                length,
                norm_max,
                steps,
            } => {
                let shape = gradient_shape(*length, *norm_max, *steps).ok_or(
                    "the gradient's length or norm is outside the range that a \
                        report supports",
                )?;
                Vdaf::new(shape, self.aggregators)
            }
        };
        vdaf.map_err(|e| e.to_string())
    }
}

/// Gradients of a length in reports with a bound, if there can be such.
#[must_use]
pub fn gradient_shape(length: u32, norm_max: u32, steps: u32) -> Option<gradient::Shape> {
    gradient::Shape::new(length, norm_max, steps)
}

/// What a port measured, as a report takes it.
#[derive(Debug, Clone)]
pub enum Measured {
    Statistics(Measurement),
    /// A sum of gradients.
    Gradient(Vec<i64>),
}

impl Measured {
    /// Reads the numbers of an evaluation.
    ///
    /// # Errors
    /// They are of another form than the task's reports.
    pub fn new(vdaf: &Vdaf, values: &[u64]) -> Result<Self, String> {
        match vdaf.schema() {
            Some(schema) => Measurement::new(schema, values.to_vec())
                .map(Self::Statistics)
                .map_err(|e| e.to_string()),
            None => Ok(Self::Gradient(
                values.iter().map(|value| value.cast_signed()).collect(),
            )),
        }
    }

    /// What is split into shares.
    #[must_use]
    pub fn payload(&self) -> Payload<'_> {
        match self {
            Self::Statistics(measurement) => measurement.into(),
            Self::Gradient(values) => Payload::Gradient(values),
        }
    }
}

/// Work on secret shares.
#[derive(Debug, Clone)]
pub enum ShareJob {
    /// Split a measurement into sealed shares.
    Shard {
        shape: Shape,
        /// Whose report.
        metadata: Metadata,
        values: Vec<u64>,
        recipients: CertifiedCommittee,
        /// Fresh randomness.
        seed: [u8; 32],
    },
    /// Open and start to verify one seat's shares.
    VerifyInit {
        shape: Shape,
        seat: u8,
        /// The committee's verification key.
        verify_key: [u8; 32],
        /// This seat's HPKE key.
        hpke: HpkeSecret,
        reports: Vec<SeatReport>,
    },
    /// The leader's second step: combine all verifier shares, then finish its own.
    Combine {
        shape: Shape,
        batch: BatchId,
        /// Own state and all verifier shares in seat order, by report.
        reports: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    },
    /// A helper's second step: finish with the leader's messages.
    VerifyFinish {
        shape: Shape,
        batch: BatchId,
        /// Own state and the message, by report.
        reports: Vec<(Vec<u8>, Vec<u8>)>,
    },
    /// Add output shares to a running sum.
    Add {
        shape: Shape,
        /// The encoded sum so far; empty: zero.
        sum: Vec<u8>,
        /// Encoded output shares.
        outputs: Vec<Vec<u8>>,
    },
    /// Add this aggregator's noise to the sum of its output shares, to that of each replicate group its own.
    Noise {
        shape: Shape,
        /// σ² of the discrete Gaussian.
        sigma_squared: u64,
        /// Replicate groups.
        groups: usize,
        /// The encoded sums, of one group after the other; empty: zero.
        sums: Vec<u8>,
        /// Fresh randomness.
        seed: [u8; 32],
    },
}

impl Computation for ShareJob {}

/// Verification state and verifier share of one report, or what is wrong with it.
pub type Initiated = Result<(Vec<u8>, Vec<u8>), Fault>;

/// Verifier message and own output share of one report, or what is wrong with it.
pub type Combined = Result<(Vec<u8>, Vec<u8>), Fault>;

/// What is wrong with one share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It does not open.
    Seal,
    /// The share is invalid, or its proof fails.
    Proof,
    /// The verifier share of this seat is invalid: the aggregator is to blame, not the contributor.
    VerifierShare { seat: u8 },
}

/// The context that binds every proof to its task.
fn context(batch: BatchId) -> Vec<u8> {
    batch.key()
}

pub(crate) fn shard(
    shape: &Shape,
    metadata: &Metadata,
    values: &[u64],
    recipients: &[[u8; 32]],
    seed: [u8; 32],
) -> Result<(Vec<u8>, Vec<Vec<u8>>), String> {
    let vdaf = shape.vdaf()?;
    let measured = Measured::new(&vdaf, values)?;
    let recipient = |(seat, key): (u8, &[u8; 32])| Recipient {
        public_key: *key,
        info: seal_info(seat),
    };
    let recipients: Vec<Recipient> = (0..).zip(recipients).map(recipient).collect();
    let job = ShardJob {
        vdaf: &vdaf,
        ctx: &context(metadata.batch),
        payload: measured.payload(),
        nonce: *metadata.report_id.as_bytes(),
        recipients: &recipients,
        seed,
    };
    let report = jobs::shard_and_seal(&job, |public| metadata.associated_data(public));
    let report = report.map_err(|e| e.to_string())?;
    Ok((report.public, report.sealed))
}

pub(crate) fn verify_init(
    shape: &Shape,
    seat: u8,
    verify_key: &[u8; 32],
    hpke: &HpkeSecret,
    reports: &[SeatReport],
) -> Vec<Initiated> {
    let Ok(vdaf) = shape.vdaf() else {
        return reports.iter().map(|_| Err(Fault::Proof)).collect();
    };
    let info = seal_info(seat);
    let one = |report: &SeatReport| {
        let ctx = context(report.metadata.batch);
        let verifier = Verifier {
            vdaf: &vdaf,
            ctx: &ctx,
            index: seat,
            verify_key: *verify_key,
            secret: hpke,
            info: &info,
        };
        let input = InitInput {
            nonce: *report.metadata.report_id.as_bytes(),
            public: report.public_share.clone(),
            sealed: report.sealed.clone(),
            aad: report.metadata.associated_data(&report.public_share),
        };
        match jobs::verify_batch_init(&verifier, &[input]).pop() {
            Some(Ok((state, share))) => state
                .encode()
                .map(|state| (state, share))
                .map_err(|_| Fault::Proof),
            Some(Err(jobs::JobError::Seal(_))) => Err(Fault::Seal),
            _ => Err(Fault::Proof),
        }
    };
    reports.iter().map(one).collect()
}

pub(crate) fn combine(shape: &Shape, batch: BatchId, reports: &[(Vec<u8>, Vec<Vec<u8>>)]) -> Vec<Combined> {
    let Ok(vdaf) = shape.vdaf() else {
        return reports.iter().map(|_| Err(Fault::Proof)).collect();
    };
    let ctx = context(batch);
    let one = |(state, shares): &(Vec<u8>, Vec<Vec<u8>>)| {
        let message = vdaf.combine(&ctx, shares).map_err(|_| culprit(&vdaf, shares))?;
        let finish = || {
            let state = vdaf.decode_state(state).ok()?;
            Some(vdaf.verify_next(&ctx, state, &message).ok()?.encode())
        };
        let output = finish().ok_or(Fault::Proof)?;
        Ok((message, output))
    };
    reports.iter().map(one).collect()
}

/// Why verifier shares do not combine: the first seat whose share is invalid, or else the report itself.
fn culprit(vdaf: &Vdaf, shares: &[Vec<u8>]) -> Fault {
    let malformed = (0u8..)
        .zip(shares)
        .find(|(_, share)| !vdaf.is_verifier_share(share));
    malformed.map_or(Fault::Proof, |(seat, _)| Fault::VerifierShare { seat })
}

pub(crate) fn finish(shape: &Shape, batch: BatchId, reports: &[(Vec<u8>, Vec<u8>)]) -> Vec<Option<Vec<u8>>> {
    let Ok(vdaf) = shape.vdaf() else {
        return reports.iter().map(|_| None).collect();
    };
    let ctx = context(batch);
    let one = |(state, message): &(Vec<u8>, Vec<u8>)| {
        let state = vdaf.decode_state(state).ok()?;
        Some(vdaf.verify_next(&ctx, state, message).ok()?.encode())
    };
    reports.iter().map(one).collect()
}

pub(crate) fn add(shape: &Shape, sum: &[u8], outputs: &[Vec<u8>]) -> Result<Vec<u8>, String> {
    let vdaf = shape.vdaf()?;
    let mut sum = read_sum(&vdaf, sum)?;
    for output in outputs {
        let output = vdaf.decode_output(output).map_err(|e| e.to_string())?;
        sum.accumulate(&output).map_err(|e| e.to_string())?;
    }
    Ok(sum.encode())
}

pub(crate) fn noise(
    shape: &Shape,
    sigma_squared: u64,
    (groups, sums): (usize, &[u8]),
    seed: [u8; 32],
) -> Result<Vec<u8>, String> {
    let vdaf = shape.vdaf()?;
    let each = sums.len() / groups.max(1);
    if sums.len() != each * groups {
        return Err(format!(
            "{} bytes cannot be split into the sums of {groups} groups",
            sums.len()
        ));
    }
    let mut share = Vec::new();
    for group in 0..groups {
        let sum = sums.get(group * each..(group + 1) * each).unwrap_or_default();
        let sum = read_sum(&vdaf, sum)?;
        let noisy = jobs::noisy_share(&sum, NoiseScale { sigma_squared }, group_seed(seed, group));
        share.extend(noisy.map_err(|e| e.to_string())?.encode());
    }
    Ok(share)
}

/// The randomness of a group's noise: that of the first is the seed itself, as where there are no groups.
fn group_seed(seed: [u8; 32], group: usize) -> [u8; 32] {
    if group == 0 {
        return seed;
    }
    let number = u64::try_from(group).unwrap_or(u64::MAX);
    *blake3::keyed_hash(&seed, &number.to_be_bytes()).as_bytes()
}

fn read_sum(vdaf: &Vdaf, sum: &[u8]) -> Result<AggregateShare, String> {
    if sum.is_empty() {
        return Ok(vdaf.zero());
    }
    vdaf.decode_share(sum).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_fl::seal;
    use fieldmark_protocol::report::{Edition, Report};
    use fieldmark_protocol::{PublicKey, RecordId, ReportId, SecretKey};

    const SEATS: u8 = 3;

    /// Own state and all verifier shares of one report.
    type Started = (Vec<u8>, Vec<Vec<u8>>);

    fn verified() -> (Shape, BatchId, Started) {
        let shape = crate::aggregation::params::shape(&fieldmark_protocol::task::Task::example());
        let batch = BatchId {
            task: RecordId::new([1; 32]),
            window: 0,
        };
        let node = SecretKey::from_seed(&[5; 32]);
        let metadata = Metadata {
            batch,
            report_id: ReportId::new([2; 16]),
            contributor: PublicKey::new([3; 32]),
            node_key: node.public(),
            edition: Edition::FIRST,
        };
        let keys: Vec<_> = (1..=SEATS).map(|seat| seal::keypair(&[seat; 32])).collect();
        let values = vec![0; shape.vdaf().unwrap().schema().unwrap().len()];
        let recipients: Vec<[u8; 32]> = keys.iter().map(|(_, public)| *public).collect();
        let (public, sealed) = shard(&shape, &metadata, &values, &recipients, [6; 32]).unwrap();
        let report = Report::sign(&node, metadata, public, sealed);
        let (mut states, mut shares) = (Vec::new(), Vec::new());
        for (seat, (secret, _)) in (0u8..).zip(&keys) {
            let own = report.for_seat(usize::from(seat)).unwrap();
            let started = verify_init(&shape, seat, &[7; 32], secret, &[own]).pop().unwrap();
            let (state, share) = started.unwrap();
            states.push(state);
            shares.push(share);
        }
        (shape, batch, (states.swap_remove(0), shares))
    }

    #[test]
    fn a_malformed_verifier_share_names_its_seat_and_a_wrong_one_cannot() {
        let (shape, batch, good) = verified();
        assert!(combine(&shape, batch, std::slice::from_ref(&good))[0].is_ok());
        let spoilt = |spoil: &dyn Fn(&mut Vec<u8>)| {
            let mut spoilt = good.clone();
            spoil(&mut spoilt.1[2]);
            combine(&shape, batch, &[spoilt]).pop().unwrap().unwrap_err()
        };
        let named = Fault::VerifierShare { seat: 2 };
        assert_eq!(spoilt(&|share| share.truncate(5)), named);
        assert_eq!(spoilt(&|share| share.fill(0xff)), named);
        assert_eq!(spoilt(&|share| share[0] ^= 1), Fault::Proof);
    }

    #[test]
    fn a_committee_of_one_computes_nothing() {
        let (mut shape, batch, good) = verified();
        shape.aggregators = 1;
        assert_eq!(combine(&shape, batch, &[good]), [Err(Fault::Proof)]);
    }
}
