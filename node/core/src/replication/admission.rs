//! Admission by domain: a company asks an endorser for an endorsement, and proves that it controls a domain.
//!
//! The request is an invite claim that has a domain instead of an invite, so it travels between the two parties only. Approval is an
//! ordinary endorsement record, which does not name the domain. This file has the commands and the company's side.
//!
//! | module | responsibility |
//! | --- | --- |
//! | `domain` | domains, their registrable part, and the file that proves one |
//! | `endorser` | the state machine that receives requests and fetches their files |
//! | `published` | the domains that operators and aggregators prove to everyone |
//! | `requests` | the stored requests, and the decisions on them |

use fieldmark_api::admission::{AdmissionState, DecideAdmission};
use fieldmark_ledger::identity;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, text, wire};

use crate::kernel::context::{Context, Purpose, invalid};
use crate::kernel::output::{CommandId, Reply};

mod domain;
mod endorser;
pub mod published;
mod requests;
#[cfg(test)]
mod tests;

pub use domain::{Domain, DomainError, PROOF_BYTES_MAX, proof};
pub(crate) use endorser::Endorser;
pub use endorser::FetchProof;
pub use requests::{VERIFIED_PREFIX, list};

/// Most bytes of the reason for a refusal.
const REASON_BYTES_MAX: usize = 500;
/// Most nodes of an endorser that are dialled.
const DIALS_MAX: usize = 8;
/// The states by their numbers on the wire, from 1.
const STATES: [AdmissionState; 4] = [
    AdmissionState::Unverified,
    AdmissionState::Pending,
    AdmissionState::Approved,
    AdmissionState::Refused,
];

/// A command about admission.
#[derive(Debug, Clone)]
pub enum Request {
    /// Send a request to an endorser. Replies with a [`Response`].
    Ask { endorser: PublicKey, domain: Domain },
    /// Approve or deny a request. Replies with its `AdmissionRow`.
    Decide(DecideAdmission),
    /// Publish a domain in this identity's profile, or withdraw it.
    Publish(Option<Domain>),
}

/// The endorser's response, or why there is none. Another attempt may get one.
pub type Response = Result<Status, String>;

/// What an endorser discloses about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub state: AdmissionState,
    /// The domain on file, if the endorser has one.
    pub domain: Option<Domain>,
    /// Why it is refused; otherwise empty.
    pub reason: String,
}

impl Status {
    fn refused(reason: impl ToString) -> Self {
        Self {
            state: AdmissionState::Refused,
            domain: None,
            reason: reason.to_string(),
        }
    }

    fn into_wire(self) -> wire::DomainStatus {
        let number = (1..).zip(STATES).find(|(_, state)| *state == self.state);
        wire::DomainStatus {
            state: number.map_or(0, |(number, _)| number),
            domain: self.domain.map(String::from).unwrap_or_default(),
            reason: self.reason,
        }
    }

    fn from_wire(status: wire::DomainStatus) -> Option<Self> {
        let (_, state) = (1..).zip(STATES).find(|(number, _)| *number == status.state)?;
        text::free("the reason", &status.reason, REASON_BYTES_MAX).ok()?;
        Some(Self {
            state,
            domain: Domain::parse(&status.domain).ok(),
            reason: status.reason,
        })
    }
}

impl Request {
    pub(crate) fn run(self, ctx: &mut Context<'_>, id: CommandId) -> Result<(), StoreError> {
        let result = match self {
            Self::Decide(decision) => requests::decide(ctx, &decision)?.map(Reply::of),
            Self::Publish(domain) => published::publish(ctx, domain)?,
            Self::Ask { endorser, .. } if endorser == ctx.identity() => {
                Err(invalid("this identity is the endorser, and cannot admit itself"))
            }
            Self::Ask { endorser, domain } => {
                let Some(node) = connected_node(ctx, &endorser)? else {
                    reply(ctx, id, Err("no node of the endorser can be reached".to_owned()));
                    return Ok(());
                };
                let claim = wire::InviteClaim {
                    identity: ctx.identity().to_vec(),
                    domain: domain.into(),
                    ..wire::InviteClaim::default()
                };
                ctx.send(node, rpc_request::Body::Claim(claim), Purpose::Admission(id));
                return Ok(());
            }
        };
        ctx.reply(id, result);
        Ok(())
    }
}

/// Passes the endorser's response on to the command that waits for it.
pub(crate) fn responded(ctx: &mut Context<'_>, id: CommandId, body: Option<rpc_response::Body>) {
    let response = match body {
        Some(rpc_response::Body::Redemption(redemption)) => match redemption.status {
            Some(status) => Status::from_wire(status).ok_or("the endorser's response is not valid"),
            None => Ok(Status::refused(
                "the endorser runs a version of Fieldmark without admission by domain",
            )),
        },
        Some(rpc_response::Body::Refusal(_)) => {
            Err("the endorser has too many requests, or has not received this node's certificate yet")
        }
        _ => Err("the endorser did not respond"),
    };
    reply(ctx, id, response.map_err(str::to_owned));
}

fn reply(ctx: &mut Context<'_>, id: CommandId, response: Response) {
    ctx.reply(id, Ok(Reply::of(response)));
}

/// The first node of an identity that is connected. Those before it are dialled.
fn connected_node(ctx: &mut Context<'_>, endorser: &PublicKey) -> Result<Option<PublicKey>, StoreError> {
    for node in identity::nodes_of(&ctx.view, endorser)?.iter().take(DIALS_MAX) {
        if ctx.reach(&node.certificate.node_key)? {
            return Ok(Some(node.certificate.node_key));
        }
    }
    Ok(None)
}
