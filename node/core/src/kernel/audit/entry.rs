//! An entry before it has its place in the chain.

use fieldmark_api::audit::AuditEntry;
use fieldmark_api::challenges::Mode;
use fieldmark_protocol::text::is_obeyed;
use fieldmark_protocol::{Kind, PublicKey, RecordId};
use serde::{Deserialize, Serialize};

/// Most characters of a description or name.
const TEXT_CHARS_MAX: usize = 1_000;
/// Most characters of a file's text.
const FILE_CHARS_MAX: usize = 16_000;
/// Most recipients. A trust policy has no more identities in one list.
const RECIPIENTS_MAX: usize = fieldmark_protocol::trust::TRUSTED_MAX;

/// The kind of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// The first entry.
    LogStart,
    /// The end of the chain was found damaged.
    LogDamage,
    /// The identity was backed up.
    Backup,
    /// The data directory was restored from a backup or a copy.
    Restore,
    /// A report on a dataset.
    Report,
    /// A report on a feedback window.
    Feedback,
    /// A report on a training round.
    Gradient,
    /// A signed, public record.
    Record(Kind),
    /// A command was allowed to send records to a model server.
    DataTransfer,
    /// A request for a restricted release.
    AccessRequest,
    /// A signed acceptance of a licence.
    LicenseAcceptance,
    /// A grant of access to a restricted release.
    AccessGrant,
    /// The end of a grant, or the denial of a request.
    AccessEnd,
    /// The proof of a report, sent to renew a grant.
    ReportProof,
    /// A change to the members of a private network, or to an invite.
    Membership,
    /// An invitation to a series was declined.
    InvitationDeclined,
    /// A change to the trust policy.
    Trust,
    /// A change to the policy file.
    Policy,
    /// A budget was created, changed or removed.
    Budget,
    /// A budget was charged.
    Charge,
    /// A charge was refunded.
    Refund,
    /// A standing consent was given or changed.
    ConsentGiven,
    /// A standing consent ended.
    ConsentEnded,
    /// An approver was added or removed.
    Approver,
    /// A join was submitted for approval.
    ApprovalRequest,
    /// An approver accepted its terms.
    ApprovalGiven,
    /// An approver declined them.
    ApprovalDeclined,
    /// A request or an approval was withdrawn or replaced.
    ApprovalWithdrawn,
}

impl Action {
    /// Its name in the log, which never changes.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::LogStart => "log-start",
            Self::LogDamage => "log-damage",
            Self::InvitationDeclined => "invitation-declined",
            Self::Backup => "backup",
            Self::Restore => "restore",
            Self::Report => "report",
            Self::Feedback => "feedback",
            Self::Gradient => "gradient",
            Self::Record(kind) => kind.name(),
            Self::DataTransfer => "data-transfer",
            Self::AccessRequest => "access-request",
            Self::LicenseAcceptance => "license-acceptance",
            Self::AccessGrant => "access-grant",
            Self::AccessEnd => "access-end",
            Self::ReportProof => "report-proof",
            Self::Membership => "membership",
            Self::Trust => "trust",
            Self::Policy => "policy",
            Self::Budget => "budget",
            Self::Charge => "charge",
            Self::Refund => "refund",
            Self::ConsentGiven => "consent-given",
            Self::ConsentEnded => "consent-ended",
            Self::Approver => "approver",
            Self::ApprovalRequest => "approval-request",
            Self::ApprovalGiven => "approval-given",
            Self::ApprovalDeclined => "approval-declined",
            Self::ApprovalWithdrawn => "approval-withdrawn",
        }
    }
}

/// What caused an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// A command of a local user, with the name that its client stated, if any.
    User(Option<String>),
    /// A standing consent, such as `feedback series 'tickets'`.
    Consent(String),
    /// A file was edited.
    File,
    /// The node, following the protocol.
    Node,
}

impl Default for Cause {
    fn default() -> Self {
        Self::User(None)
    }
}

/// An event for the audit log.
#[derive(Debug, Clone)]
#[must_use]
pub struct Entry {
    pub(crate) fields: AuditEntry,
    cause: Option<Cause>,
}

impl Entry {
    /// An event with its description. Keep the content of records, and anything computed from private data, out of it.
    pub fn new(action: Action, what: String) -> Self {
        Self {
            fields: AuditEntry {
                action: action.name().to_owned(),
                what,
                ..AuditEntry::default()
            },
            cause: None,
        }
    }

    /// The identities that receive it.
    pub fn to(mut self, identities: impl IntoIterator<Item = PublicKey>) -> Self {
        self.fields
            .to
            .extend(identities.into_iter().map(|key| key.to_string()));
        self
    }

    /// What caused it.
    pub fn cause(mut self, cause: Cause) -> Self {
        self.cause = Some(cause);
        self
    }

    /// The id of the record, release or report.
    pub fn id(mut self, id: impl std::fmt::Display) -> Self {
        self.fields.id = Some(id.to_string());
        self
    }

    /// The task that it belongs to.
    pub fn task(mut self, task: RecordId) -> Self {
        self.fields.task = Some(task);
        self
    }

    /// The standing consent that is given or ended.
    pub fn consent(mut self, consent: String) -> Self {
        self.fields.consent = Some(consent);
        self
    }

    /// The dataset, and its version unless that is empty.
    pub fn dataset(mut self, name: &str, version: &str) -> Self {
        self.fields.dataset = Some(name.to_owned());
        self.fields.version = (!version.is_empty()).then(|| version.to_owned());
        self
    }

    /// ε and δ of a task or a limit.
    pub fn privacy(mut self, epsilon: f64, delta: f64) -> Self {
        (self.fields.epsilon, self.fields.delta) = (Some(epsilon), Some(delta));
        self
    }

    /// How records are scored.
    pub fn mode(mut self, mode: Mode) -> Self {
        self.fields.mode = Some(mode);
        self
    }

    /// Sets the cause, unless the entry has one.
    pub(crate) fn or_cause(mut self, cause: Option<Cause>) -> Self {
        self.cause = self.cause.or(cause);
        self
    }

    /// The fields with their cause, bounded in length and without characters that a terminal would interpret.
    pub(crate) fn into_fields(self) -> AuditEntry {
        let mut fields = self.fields;
        let cause = match self.cause.unwrap_or(Cause::Node) {
            Cause::User(name) => {
                fields.user = name;
                "user"
            }
            Cause::Consent(consent) => {
                fields.consent = Some(consent);
                "consent"
            }
            Cause::File => "file",
            Cause::Node => "node",
        };
        fields.cause = cause.to_owned();
        fields.to.truncate(RECIPIENTS_MAX);
        let optional = [
            &mut fields.id,
            &mut fields.dataset,
            &mut fields.version,
            &mut fields.source,
            &mut fields.user,
            &mut fields.consent,
        ];
        let texts = optional.into_iter().flatten().chain(&mut fields.to);
        for text in texts.chain([&mut fields.what]) {
            *text = cleaned(text, TEXT_CHARS_MAX, &[]);
        }
        fields.text = fields
            .text
            .map(|text| cleaned(&text, FILE_CHARS_MAX, &['\n', '\t']));
        fields
    }
}

fn cleaned(text: &str, chars_max: usize, kept: &[char]) -> String {
    let mut chars = text.chars();
    let visible = |c: char| {
        if is_obeyed(c) && !kept.contains(&c) {
            ' '
        } else {
            c
        }
    };
    let mut text: String = chars.by_ref().take(chars_max).map(visible).collect();
    text.extend(chars.next().map(|_| '…'));
    text
}
