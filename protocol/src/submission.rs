//! Submissions of models to a challenge's next window, and the operator's rule and decisions.

use prost::Message;

use crate::decode::{self, DecodeError};
use crate::id::IdError;
use crate::record::PAYLOAD_BYTES_MAX;
use crate::text::{self, TextError};
use crate::{RecordId, wire};

/// Longest reason of a decision, in bytes.
pub const REASON_BYTES_MAX: usize = 512;

/// A submission or decision that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubmissionError {
    /// The bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The reason is too long or cannot be shown.
    #[error(transparent)]
    Text(#[from] TextError),
    /// An id has the wrong length.
    #[error(transparent)]
    Id(#[from] IdError),
}

/// Whose submissions are accepted without a decision.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Admission {
    /// Nobody's.
    #[default]
    Manual = 0,
    /// Those of identities that may contribute to the challenge.
    Eligible = 1,
    Anyone = 2,
}

impl Admission {
    /// Every value, with its name in challenge files.
    pub const ALL: [(Self, &str); 3] = [
        (Self::Manual, "manual"),
        (Self::Eligible, "eligible"),
        (Self::Anyone, "anyone"),
    ];

    /// A rule of a later version admits nobody.
    pub(crate) fn from_number(number: u32) -> Self {
        let mut all = Self::ALL.into_iter().map(|(value, _)| value);
        all.find(|value| *value as u32 == number).unwrap_or_default()
    }

    /// The value with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find_map(|(value, known)| (known == name).then_some(value))
    }
}

/// The operator's rule for submissions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rule {
    pub admits: Admission,
    /// Most models of one author in a window that the rule allows; 0: no limit.
    pub models_per_author: u32,
}

/// A request by a release's author to enter the windows after a challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Submission {
    pub challenge: RecordId,
    pub release: RecordId,
}

impl Submission {
    /// Decodes a payload.
    ///
    /// # Errors
    /// [`SubmissionError`]
    pub fn decode(payload: &[u8]) -> Result<Self, SubmissionError> {
        let wire: wire::Submission = decode::bounded("a submission", payload, PAYLOAD_BYTES_MAX)?;
        Ok(Self {
            challenge: RecordId::from_slice(&wire.challenge)?,
            release: RecordId::from_slice(&wire.release)?,
        })
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (challenge, release) = (self.challenge.to_vec(), self.release.to_vec());
        wire::Submission { challenge, release }.encode_to_vec()
    }
}

/// The operator's decision on a submission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub submission: RecordId,
    pub accepted: bool,
    pub reason: String,
}

impl Decision {
    /// Decodes a payload.
    ///
    /// # Errors
    /// [`SubmissionError`]
    pub fn decode(payload: &[u8]) -> Result<Self, SubmissionError> {
        let wire: wire::SubmissionDecision = decode::bounded("a decision", payload, PAYLOAD_BYTES_MAX)?;
        text::free("the reason", &wire.reason, REASON_BYTES_MAX)?;
        Ok(Self {
            submission: RecordId::from_slice(&wire.submission)?,
            accepted: wire.accepted,
            reason: wire.reason,
        })
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::SubmissionDecision {
            submission: self.submission.to_vec(),
            accepted: self.accepted,
            reason: self.reason.clone(),
        }
        .encode_to_vec()
    }
}
