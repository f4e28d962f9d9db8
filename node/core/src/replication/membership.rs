//! Membership of a private network: checks what peers present, spreads the roster, and disconnects those who no longer belong.

pub mod invites;

use std::collections::BTreeMap;

use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::membership::{Claim, Hello, Rejection, Roster, Standing, Statement};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, wire};

use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{CommandResult, Context, Purpose, refuse};
use crate::kernel::machine::Machine;
use crate::kernel::output::{CommandId, InboundId, Output, Reply, Transition};
use crate::kernel::rpc::RefusalCode;
use crate::kernel::{own_log, roster};

/// Why a command about membership does not apply.
pub const PUBLIC: &str = "this network is public: anyone can join it, and it has no list of members";
/// Pause before a roster is sent again, or a peer is disconnected again, in milliseconds.
const RETRY_MS: u64 = 1_000;
/// Nodes whose identity is remembered, besides the connected ones.
const PROVED_MAX: usize = 4_096;

/// The outcome of [`Request::Verify`] and [`Request::Redeem`].
pub type Admission = Result<(), Rejection>;

/// A command about membership.
#[derive(Debug, Clone)]
pub enum Request {
    /// Check the hello of a peer that is not connected yet. Replies with an [`Admission`].
    Verify { peer: PublicKey, hello: Hello },
    /// Have the node that created an invite redeem it. Replies with an [`Admission`].
    Redeem(Claim),
    /// Register a single-use invite.
    Invite(invites::Issued),
    /// Cancel an unused invite, or revoke the admission to a series that a used one gave.
    Cancel(PublicKey),
    /// Change an identity's standing.
    Decide { subject: PublicKey, standing: Standing },
}

/// The state machine. On a public network it only handles invites.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    is_private: bool,
    /// The identity of each node that passed the handshake and still belongs.
    proved: BTreeMap<PublicKey, PublicKey>,
    /// When a connected peer is sent the roster or, if it does not belong, is disconnected.
    due: BTreeMap<PublicKey, u64>,
}

impl Membership {
    /// Whether a peer's requests are served. Its connection may outlast its membership by a moment.
    pub(crate) fn serves(&self, ctx: &Context<'_>, peer: &PublicKey) -> bool {
        !self.is_private || self.proved.contains_key(peer) || *peer == ctx.node_key()
    }

    pub(crate) fn connected(&mut self, peer: PublicKey) {
        if self.is_private {
            self.due.insert(peer, 0);
        }
    }

    pub(crate) fn disconnected(&mut self, peer: &PublicKey) {
        self.due.remove(peer);
    }

    pub(crate) fn command(
        &mut self,
        ctx: &mut Context<'_>,
        id: CommandId,
        request: Request,
    ) -> Result<(), StoreError> {
        let result = match (roster::load(&ctx.view)?, request) {
            (roster, Request::Redeem(claim)) => return invites::forward(ctx, id, roster.as_ref(), &claim),
            (roster, Request::Invite(invite)) => invites::create(ctx, roster.as_ref(), &invite),
            (_, Request::Cancel(key)) => invites::cancel(ctx, &key),
            (None, _) => refuse("refused", PUBLIC),
            (_, Request::Verify { peer, hello }) => Ok(Ok(Reply::of(self.verify(ctx, peer, &hello)?))),
            (Some(roster), Request::Decide { subject, standing }) => {
                self.decide(ctx, &roster, subject, standing)
            }
        };
        ctx.reply(id, result?);
        Ok(())
    }

    /// Handles a member's roster, or a claim that it forwards.
    pub(crate) fn request(
        &mut self,
        ctx: &mut Context<'_>,
        inbound: InboundId,
        body: rpc_request::Body,
    ) -> Result<(), StoreError> {
        match (roster::load(&ctx.view)?, body) {
            (Some(_), rpc_request::Body::Members(received)) => {
                self.merge(ctx, &received.statements)?;
                ctx.respond(inbound, rpc_response::Body::Done(wire::Done::default()));
            }
            (before, rpc_request::Body::Claim(claim)) => {
                let mut redemption = wire::Redemption::default();
                match invites::redeem(ctx, before.as_ref(), claim)? {
                    Ok((after, identity)) => {
                        if let Some((before, after)) = before.zip(after) {
                            self.save(ctx, &before, &after)?;
                            redemption.statements = after.credential(&identity);
                        }
                    }
                    Err(rejection) => redemption.rejection = rejection as u32,
                }
                ctx.respond(inbound, rpc_response::Body::Redemption(redemption));
            }
            _ => ctx.refuse(inbound, RefusalCode::Rejected, PUBLIC),
        }
        Ok(())
    }

    pub(crate) fn response(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        purpose: Purpose,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let Purpose::Claim(id) = purpose else {
            if ctx.connected(&peer) && !matches!(body, Some(rpc_response::Body::Done(_))) {
                self.due.entry(peer).or_insert(ctx.now + RETRY_MS);
            }
            return Ok(());
        };
        let admission: Admission = match body {
            Some(rpc_response::Body::Redemption(redemption)) if redemption.rejection == 0 => {
                self.merge(ctx, &redemption.statements)?;
                Ok(())
            }
            Some(rpc_response::Body::Redemption(redemption)) => {
                Err(Rejection::from_code(redemption.rejection))
            }
            _ => Err(Rejection::InviterOffline),
        };
        ctx.reply(id, Ok(Reply::of(admission)));
        Ok(())
    }

    fn verify(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        hello: &Hello,
    ) -> Result<Admission, StoreError> {
        self.merge(ctx, &hello.statements)?;
        let admission = belongs(&ctx.view, &hello.identity, &peer)?;
        if admission.is_ok() {
            if self.proved.len() >= PROVED_MAX + ctx.shared.connected.len() {
                self.proved.retain(|node, _| ctx.connected(node));
            }
            self.proved.insert(peer, hello.identity);
        }
        Ok(admission)
    }

    fn decide(
        &mut self,
        ctx: &mut Context<'_>,
        before: &Roster,
        subject: PublicKey,
        standing: Standing,
    ) -> CommandResult {
        match before.decide(&ctx.keys().identity, subject, standing, ctx.now) {
            Ok(after) => self.save(ctx, before, &after).map(|()| Ok(Reply::of(()))),
            Err(error) => refuse("refused", error.to_string()),
        }
    }

    fn merge(
        &mut self,
        ctx: &mut Context<'_>,
        statements: &[wire::MemberStatement],
    ) -> Result<(), StoreError> {
        let Some(before) = roster::load(&ctx.view)? else {
            return Ok(());
        };
        let mut after = before.clone();
        after.merge(statements);
        self.save(ctx, &before, &after)
    }

    /// Every member audits each change, because it decides who can read what that member publishes.
    fn save(&mut self, ctx: &mut Context<'_>, before: &Roster, after: &Roster) -> Result<(), StoreError> {
        if before == after {
            return Ok(());
        }
        ctx.persist(roster::changes(before, after));
        ctx.shared.is_roster_changed = true;
        for one in after
            .decisions()
            .filter(|one| before.standing(&one.subject) != Some(one.standing))
        {
            let (standing, issuer) = (
                one.standing.name(),
                format!("decided by {}", one.issuer.fingerprint()),
            );
            let what = format!("{}: {standing}, {issuer}", one.subject.fingerprint());
            ctx.audit(Entry::new(Action::Membership, what).id(one.subject));
            ctx.log(Transition::new("member", one.subject, standing, issuer));
        }
        for one in before
            .decisions()
            .filter(|one| after.standing(&one.subject).is_none())
        {
            let what = format!(
                "{}: not a member, because {} is no longer an administrator",
                one.subject.fingerprint(),
                one.issuer.fingerprint()
            );
            ctx.audit(Entry::new(Action::Membership, what).id(one.subject));
        }
        self.review(ctx)
    }

    /// Forgets the nodes that no longer belong, and makes every peer due.
    fn review(&mut self, ctx: &Context<'_>) -> Result<(), StoreError> {
        for (node, identity) in std::mem::take(&mut self.proved) {
            if belongs(&ctx.view, &identity, &node)?.is_ok() {
                self.proved.insert(node, identity);
            }
        }
        ctx.shared.connected.iter().for_each(|peer| self.connected(*peer));
        Ok(())
    }
}

impl Machine for Membership {
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.is_private = roster::founder(&ctx.view)?.is_some();
        invites::prune(ctx)
    }

    fn stored(&mut self, ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
        match record.header().kind {
            Kind::NodeRevocation => self.review(ctx),
            _ => Ok(()),
        }
    }

    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        // A time beyond the longest pause means that the clock was set back.
        let due = self
            .due
            .extract_if(.., |_, at| *at <= ctx.now || *at > ctx.now + RETRY_MS);
        for (peer, _) in due.collect::<Vec<_>>() {
            if !self.proved.contains_key(&peer) || !ctx.connected(&peer) {
                ctx.push(Output::Disconnect { peer });
                self.due.insert(peer, ctx.now + RETRY_MS);
            } else if let Some(roster) = roster::load(&ctx.view)? {
                let statements = roster.statements().map(Statement::to_wire).collect();
                ctx.send(
                    peer,
                    rpc_request::Body::Members(wire::MemberStatements { statements }),
                    Purpose::Roster,
                );
            }
        }
        Ok(())
    }

    fn deadline(&self, _: &Context<'_>) -> u64 {
        self.due.values().copied().min().unwrap_or(u64::MAX)
    }
}

fn belongs(store: &dyn Read, identity: &PublicKey, node: &PublicKey) -> Result<Admission, StoreError> {
    Ok(match roster::is_member(store, identity)? {
        None => Err(Rejection::NotMember),
        Some(false) => Err(Rejection::Removed),
        Some(true) if own_log::is_revoked(store, identity, node)? => Err(Rejection::Revoked),
        Some(true) => Ok(()),
    })
}

#[cfg(test)]
mod tests;
