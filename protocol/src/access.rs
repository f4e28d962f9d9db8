//! Signed statements about one customer's access to one restricted model: licence acceptances and requests by the customer,
//! decisions by the publisher.
//!
//! Each is signed with an identity key and names the model, both parties and its place in its signer's order, so it can be
//! verified by whoever holds it and cannot be reused for another model or customer.

use prost::Message as _;

use crate::aggregation::BatchId;
use crate::decode::{self, DecodeError};
use crate::id::ContentHash;
use crate::key::{BadSignature, Domain, SIGNATURE_BYTES};
use crate::text::{self, TextError};
use crate::wire::{access_request, access_statement};
use crate::{PublicKey, RecordId, SecretKey, wire};

/// Longest message of a request or reason of a decision, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 1_000;
/// Longest encoded statement, in bytes.
pub const STATEMENT_BYTES_MAX: usize = 4_096;
/// Most hashes in an inclusion path.
const PATH_MAX: usize = 64;

/// An invalid statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Text(#[from] TextError),
    #[error(transparent)]
    Signature(#[from] BadSignature),
    /// A field is missing or out of range.
    #[error("an access statement has an invalid {0}")]
    Field(&'static str),
    /// A statement of a later version.
    #[error("an access statement is of an unknown kind")]
    Unknown,
}

/// Whose access to which model.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The publisher's identity.
    pub owner: PublicKey,
    /// The model's name.
    pub model: String,
    /// The customer's identity.
    pub customer: PublicKey,
}

/// The customer accepts a licence text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acceptance {
    /// The release whose licence was accepted.
    pub release: RecordId,
    pub license_hash: ContentHash,
}

/// A report's receipt and inclusion path. Neither is verified by decoding.
#[derive(Debug, Clone, PartialEq)]
pub struct ReportProof {
    pub receipt: wire::Receipt,
    pub inclusion: wire::Inclusion,
    /// Opens the report id, which is a commitment to the contributor's identity.
    pub opening: [u8; 16],
}

/// Why a request should be granted.
#[derive(Debug, Clone, PartialEq)]
pub enum Claim {
    /// The customer reported to the model's feedback series.
    Report(ReportProof),
    /// The customer wants to contribute to the challenge with this task.
    Challenge(RecordId),
    /// The customer plans a challenge with this name as its operator. The decision is never automatic.
    Operator(String),
}

/// The customer requests access.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The release that the customer named; a grant covers the whole model.
    pub release: RecordId,
    /// Plain text for the publisher.
    pub message: String,
    pub claim: Option<Claim>,
}

/// What a decision rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// The publisher's own command.
    Manual,
    /// The first request for a model whose price is feedback.
    FirstFeedback,
    /// A proven report to this batch.
    Renewal { batch: BatchId },
    /// Eligibility for the challenge with this task.
    Challenge { task: RecordId },
}

impl Basis {
    /// Its number on the wire.
    #[must_use]
    pub const fn number(self) -> u32 {
        match self {
            Self::Manual => 1,
            Self::FirstFeedback => 2,
            Self::Renewal { .. } => 3,
            Self::Challenge { .. } => 4,
        }
    }
}

/// What the publisher decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Access until this time, exclusive.
    Grant { until_ms: u64 },
    /// The request is refused; a current grant continues.
    Denial,
    /// Every earlier grant ends.
    Revocation,
}

impl Outcome {
    /// Its number on the wire.
    #[must_use]
    pub const fn number(self) -> u32 {
        match self {
            Self::Grant { .. } => 1,
            Self::Denial => 2,
            Self::Revocation => 3,
        }
    }
}

/// The publisher decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub outcome: Outcome,
    pub basis: Basis,
    /// The sequence of the newest request that it answers; 0 for none.
    pub answers: u64,
    /// Plain text for the customer.
    pub reason: String,
}

/// What is stated.
#[derive(Debug, Clone, PartialEq)]
pub enum Body {
    Acceptance(Acceptance),
    Request(Request),
    Decision(Decision),
}

/// The signed part of a statement.
#[derive(Debug, Clone, PartialEq)]
pub struct Content {
    pub subject: Subject,
    /// Orders the statements of one signer about one subject.
    pub sequence: u64,
    /// The signer's clock.
    pub created_at_ms: u64,
    /// The node on which it was signed.
    pub node_key: PublicKey,
    pub body: Body,
}

impl Content {
    /// The identity that must sign it.
    #[must_use]
    pub const fn signer(&self) -> PublicKey {
        match self.body {
            Body::Decision(_) => self.subject.owner,
            Body::Acceptance(_) | Body::Request(_) => self.subject.customer,
        }
    }

    fn encode(&self) -> Vec<u8> {
        let body = match &self.body {
            Body::Acceptance(acceptance) => access_statement::Body::Acceptance(wire::LicenseAcceptance {
                release: acceptance.release.to_vec(),
                license_hash: acceptance.license_hash.to_vec(),
            }),
            Body::Request(request) => access_statement::Body::Request(request.to_wire()),
            Body::Decision(decision) => access_statement::Body::Decision(decision.to_wire()),
        };
        let statement = wire::AccessStatement {
            owner: self.subject.owner.to_vec(),
            model: self.subject.model.clone(),
            customer: self.subject.customer.to_vec(),
            sequence: self.sequence,
            created_at_ms: self.created_at_ms,
            node_key: self.node_key.to_vec(),
            body: Some(body),
        };
        statement.encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, AccessError> {
        let wire: wire::AccessStatement = decode::bounded("an access statement", bytes, STATEMENT_BYTES_MAX)?;
        text::name("the model's name", &wire.model)?;
        let key = |bytes: &[u8], field| PublicKey::from_slice(bytes).map_err(|_| AccessError::Field(field));
        let subject = Subject {
            owner: key(&wire.owner, "owner")?,
            model: wire.model,
            customer: key(&wire.customer, "customer")?,
        };
        if subject.owner == subject.customer {
            return Err(AccessError::Field("customer"));
        }
        if wire.sequence == 0 {
            return Err(AccessError::Field("sequence"));
        }
        let body = match wire.body.ok_or(AccessError::Unknown)? {
            access_statement::Body::Acceptance(acceptance) => Body::Acceptance(Acceptance {
                release: record(&acceptance.release, "release")?,
                license_hash: ContentHash::from_slice(&acceptance.license_hash)
                    .map_err(|_| AccessError::Field("licence hash"))?,
            }),
            access_statement::Body::Request(request) => Body::Request(Request::from_wire(request)?),
            access_statement::Body::Decision(decision) => Body::Decision(Decision::from_wire(decision)?),
        };
        Ok(Self {
            subject,
            sequence: wire.sequence,
            created_at_ms: wire.created_at_ms,
            node_key: key(&wire.node_key, "node key")?,
            body,
        })
    }
}

fn record(bytes: &[u8], field: &'static str) -> Result<RecordId, AccessError> {
    RecordId::from_slice(bytes).map_err(|_| AccessError::Field(field))
}

impl Request {
    fn to_wire(&self) -> wire::AccessRequest {
        let claim = self.claim.as_ref().map(|claim| match claim {
            Claim::Operator(name) => access_request::Claim::PlannedChallenge(name.clone()),
            Claim::Challenge(task) => access_request::Claim::Challenge(task.to_vec()),
            Claim::Report(ReportProof {
                receipt,
                inclusion,
                opening,
            }) => access_request::Claim::Report(wire::ReportProof {
                task: receipt.task.clone(),
                window: receipt.window,
                report_id: receipt.report_id.clone(),
                received_at_ms: receipt.received_at_ms,
                receipt_signature: receipt.signature.clone(),
                index: inclusion.index,
                count: inclusion.count,
                path: inclusion.path.concat(),
                opening: opening.to_vec(),
            }),
        });
        wire::AccessRequest {
            release: self.release.to_vec(),
            message: self.message.clone(),
            claim,
        }
    }

    fn from_wire(wire: wire::AccessRequest) -> Result<Self, AccessError> {
        text::free("the message", &wire.message, MESSAGE_BYTES_MAX)?;
        let claim = match wire.claim {
            None => None,
            Some(access_request::Claim::Challenge(task)) => {
                Some(Claim::Challenge(record(&task, "challenge")?))
            }
            Some(access_request::Claim::PlannedChallenge(name)) => {
                text::name("the challenge's name", &name)?;
                Some(Claim::Operator(name))
            }
            Some(access_request::Claim::Report(proof)) => {
                record(&proof.task, "report's task")?;
                let (path, rest) = proof.path.as_chunks::<32>();
                if !rest.is_empty() || path.len() > PATH_MAX {
                    return Err(AccessError::Field("inclusion path"));
                }
                let inclusion = wire::Inclusion {
                    index: proof.index,
                    count: proof.count,
                    path: path.iter().map(|hash| hash.to_vec()).collect(),
                };
                let receipt = wire::Receipt {
                    task: proof.task,
                    window: proof.window,
                    report_id: proof.report_id,
                    received_at_ms: proof.received_at_ms,
                    signature: proof.receipt_signature,
                };
                let opening = proof
                    .opening
                    .try_into()
                    .map_err(|_| AccessError::Field("opening"))?;
                Some(Claim::Report(ReportProof {
                    receipt,
                    inclusion,
                    opening,
                }))
            }
        };
        Ok(Self {
            release: record(&wire.release, "release")?,
            message: wire.message,
            claim,
        })
    }

    /// The challenge that an operator asks for.
    #[must_use]
    pub fn planned_challenge(&self) -> Option<&str> {
        match &self.claim {
            Some(Claim::Operator(name)) => Some(name),
            _ => None,
        }
    }

    /// The basis of an automatic decision on this request, or [`Basis::Manual`] if there can be none.
    #[must_use]
    pub fn basis(&self) -> Basis {
        match &self.claim {
            None => Basis::FirstFeedback,
            Some(Claim::Operator(_)) => Basis::Manual,
            Some(Claim::Challenge(task)) => Basis::Challenge { task: *task },
            Some(Claim::Report(ReportProof { receipt, .. })) => {
                BatchId::from_wire(&receipt.task, receipt.window)
                    .map_or(Basis::FirstFeedback, |batch| Basis::Renewal { batch })
            }
        }
    }
}

impl Decision {
    fn to_wire(&self) -> wire::AccessDecision {
        let (task, window) = match self.basis {
            Basis::Manual | Basis::FirstFeedback => (Vec::new(), 0),
            Basis::Renewal { batch } => (batch.task.to_vec(), batch.window),
            Basis::Challenge { task } => (task.to_vec(), 0),
        };
        wire::AccessDecision {
            outcome: self.outcome.number(),
            until_ms: self.until_ms().unwrap_or(0),
            basis: self.basis.number(),
            task,
            window,
            answers: self.answers,
            reason: self.reason.clone(),
        }
    }

    fn from_wire(wire: wire::AccessDecision) -> Result<Self, AccessError> {
        text::free("the reason", &wire.reason, MESSAGE_BYTES_MAX)?;
        let basis = match wire.basis {
            1 => Basis::Manual,
            2 => Basis::FirstFeedback,
            3 => Basis::Renewal {
                batch: BatchId {
                    task: record(&wire.task, "task")?,
                    window: wire.window,
                },
            },
            4 => Basis::Challenge {
                task: record(&wire.task, "task")?,
            },
            _ => return Err(AccessError::Unknown),
        };
        let outcome = match wire.outcome {
            1 => Outcome::Grant {
                until_ms: wire.until_ms,
            },
            2 => Outcome::Denial,
            3 => Outcome::Revocation,
            _ => return Err(AccessError::Unknown),
        };
        Ok(Self {
            outcome,
            basis,
            answers: wire.answers,
            reason: wire.reason,
        })
    }

    /// The end of the grant, if it is one.
    #[must_use]
    pub const fn until_ms(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Grant { until_ms } => Some(until_ms),
            Outcome::Denial | Outcome::Revocation => None,
        }
    }
}

/// A statement with the bytes that were signed.
#[derive(Debug, Clone, PartialEq)]
pub struct Statement {
    content: Content,
    signed: wire::SignedAccessStatement,
}

impl Statement {
    /// Signs with the identity key of [`Content::signer`].
    ///
    /// # Errors
    /// [`AccessError`] for what other nodes would refuse.
    pub fn sign(identity: &SecretKey, content: &Content) -> Result<Self, AccessError> {
        if identity.public() != content.signer() {
            return Err(AccessError::Field("signer"));
        }
        let statement = content.encode();
        let signature = identity.sign(Domain::Access, &statement).to_vec();
        Self::decode(wire::SignedAccessStatement { statement, signature })
    }

    /// Checks every field but the signature: call [`Statement::verify`] on what comes from a peer.
    ///
    /// # Errors
    /// [`AccessError`].
    pub fn decode(signed: wire::SignedAccessStatement) -> Result<Self, AccessError> {
        if signed.signature.len() != SIGNATURE_BYTES {
            return Err(AccessError::Field("signature"));
        }
        let content = Content::decode(&signed.statement)?;
        Ok(Self { content, signed })
    }

    /// Checks the signature.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self) -> Result<(), BadSignature> {
        (self.content.signer()).verify(Domain::Access, &self.signed.statement, &self.signed.signature)
    }

    /// What was signed.
    #[must_use]
    pub const fn content(&self) -> &Content {
        &self.content
    }

    /// The wire form.
    #[must_use]
    pub const fn signed(&self) -> &wire::SignedAccessStatement {
        &self.signed
    }

    /// BLAKE3 of the signed bytes.
    #[must_use]
    pub fn id(&self) -> ContentHash {
        ContentHash::of(&self.signed.statement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_seed(&[byte; 32])
    }

    fn content(body: Body) -> Content {
        Content {
            subject: Subject {
                owner: key(1).public(),
                model: "tumour-net".into(),
                customer: key(2).public(),
            },
            sequence: 7,
            created_at_ms: 5,
            node_key: key(3).public(),
            body,
        }
    }

    fn grant() -> Content {
        content(Body::Decision(Decision {
            outcome: Outcome::Grant { until_ms: 9 },
            basis: Basis::Manual,
            answers: 3,
            reason: String::new(),
        }))
    }

    fn request(message: &str, hashes: usize) -> Content {
        let receipt = wire::Receipt {
            task: vec![1; 32],
            window: u64::MAX,
            report_id: vec![2; 16],
            received_at_ms: u64::MAX,
            signature: vec![3; 64],
        };
        let inclusion = wire::Inclusion {
            index: u64::MAX,
            count: u64::MAX,
            path: vec![vec![4; 32]; hashes],
        };
        content(Body::Request(Request {
            release: RecordId::new([5; 32]),
            message: message.into(),
            claim: Some(Claim::Report(ReportProof {
                receipt,
                inclusion,
                opening: [6; 16],
            })),
        }))
    }

    #[test]
    fn the_largest_statement_round_trips_and_larger_ones_are_refused() {
        let largest = request(&"m".repeat(MESSAGE_BYTES_MAX), PATH_MAX);
        let signed = Statement::sign(&key(2), &largest).unwrap();
        assert_eq!((signed.content(), signed.verify()), (&largest, Ok(())));
        let long = "m".repeat(MESSAGE_BYTES_MAX + 1);
        for invalid in [
            request(&long, 1),
            request("", PATH_MAX + 1),
            request("\u{1b}[2J", 1),
        ] {
            assert!(Statement::sign(&key(2), &invalid).is_err());
        }
    }

    #[test]
    fn a_grant_is_bound_to_its_model_parties_order_and_domain() {
        let signed = Statement::sign(&key(1), &grant()).unwrap();
        assert!(Statement::sign(&key(2), &grant()).is_err());
        let changes: [fn(&mut Content); 4] = [
            |content| content.subject.model = "other".into(),
            |content| content.subject.customer = key(4).public(),
            |content| content.subject.owner = key(4).public(),
            |content| content.sequence += 1,
        ];
        let verifies = |statement, signature| {
            let signed = wire::SignedAccessStatement { statement, signature };
            Statement::decode(signed).unwrap().verify().is_ok()
        };
        for change in changes {
            let mut changed = grant();
            change(&mut changed);
            assert!(!verifies(changed.encode(), signed.signed().signature.clone()));
        }
        let bytes = grant().encode();
        assert!(verifies(bytes.clone(), signed.signed().signature.clone()));
        assert!(!verifies(
            bytes.clone(),
            key(1).sign(Domain::Record, &bytes).to_vec()
        ));
        assert!(!verifies(
            bytes.clone(),
            key(2).sign(Domain::Access, &bytes).to_vec()
        ));
    }
}
