//! The verification key as a helper sees it: its own share, the commitments it was shown, the key they make;
//! and the nonces behind the shares, from which the replicate groups are drawn.

use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, groups, wire};

use super::{HelperResult, assigned, invalid};
use crate::aggregation::member;
use crate::kernel::context::Context;

/// This node's part of the verification key, drawn once: the first round is answered with a commitment to
/// it, the second, in which the leader shows all commitments, with the share.
pub(super) fn key_share(
    ctx: &mut Context<'_>,
    peer: PublicKey,
    message: &wire::VerifyKeyShare,
) -> HelperResult<rpc_response::Body> {
    let (batch, task, seat_of) = assigned(ctx, peer, &message.task, message.window)?;
    if !message.group_nonces.is_empty() {
        return group_nonces(ctx, batch, &task, &message.group_nonces);
    }
    let seats = task.committee.len();
    let stored = match member::get_key(&ctx.view, batch, member::KEY_SHARE)? {
        Some(stored) => stored,
        None => {
            let drawn = ctx.random::<32>();
            member::save(ctx, batch, member::KEY_SHARE, drawn);
            drawn
        }
    };
    let share = member::key_share(&task, &stored);
    let mut answer = wire::VerifyKeyShare {
        task: message.task.clone(),
        window: message.window,
        ..Default::default()
    };
    let own = member::key_commitment(batch, seat_of, &share);
    let (tag, value) = match (message.commitment.len(), message.commitments.len()) {
        (32, 0) => (member::LEADER_COMMITMENT, message.commitment.clone()),
        (0, listed) if listed == seats => (member::COMMITMENTS, message.commitments.concat()),
        _ => {
            return invalid("expected either one commitment or the commitments of all seats");
        }
    };
    if tag == member::COMMITMENTS {
        let leaders = member::get(&ctx.view, batch, member::LEADER_COMMITMENT, &[])?;
        if leaders.as_ref() != message.commitments.first()
            || message.commitments.get(seat_of).map(Vec::as_slice) != Some(&own)
        {
            return invalid("the commitments do not match those made earlier");
        }
        answer.share = share.to_vec();
    } else {
        answer.commitment = own.to_vec();
    }
    match member::get(&ctx.view, batch, tag, &[])? {
        Some(held) if held != value => {
            return invalid("a different commitment was sent earlier");
        }
        Some(_) => {}
        None => {
            member::save(ctx, batch, tag, value);
        }
    }
    Ok(rpc_response::Body::VerifyKeyShare(answer))
}

/// What is wrong with a verification key, if anything: its shares must open the commitments.
pub(super) fn wrong_key(
    ctx: &Context<'_>,
    batch: BatchId,
    key: &[u8; 32],
    shares: &[Vec<u8>],
) -> Result<Option<&'static str>, StoreError> {
    if member::get_key(&ctx.view, batch, member::VERIFY_KEY)?.is_some_and(|held| held != *key) {
        return Ok(Some(
            "a different verification key was already used for this batch",
        ));
    }
    let read = |share: &Vec<u8>| <[u8; 32]>::try_from(share.as_slice()).ok();
    let Some(shares) = shares.iter().map(read).collect::<Option<Vec<_>>>() else {
        return Ok(Some("a share of the verification key is not 32 bytes long"));
    };
    let opened = member::key_commitments(batch, &shares);
    if member::get(&ctx.view, batch, member::COMMITMENTS, &[])? != Some(opened) {
        return Ok(Some(
            "the shares of the verification key do not open the commitments",
        ));
    }
    let derived = member::joint_key(batch, &shares);
    Ok((derived != *key).then_some("the verification key does not match its shares"))
}

/// The group nonces of all: they must open what was committed to, and come after the conclusion, which fixes
/// the reports. What the groups are drawn from is durable before the answer leaves.
fn group_nonces(
    ctx: &mut Context<'_>,
    batch: BatchId,
    task: &Task,
    shown: &[Vec<u8>],
) -> HelperResult<rpc_response::Body> {
    if !task.has_groups() || shown.len() != task.committee.len() {
        return invalid("the task has no replicate groups, or the request does not have one nonce per seat");
    }
    if member::get(&ctx.view, batch, member::CONCLUDED, &[])?.is_none() {
        return invalid("the batch is not concluded on this node");
    }
    let read = |nonce: &Vec<u8>| <[u8; 32]>::try_from(nonce.as_slice()).ok();
    let Some(nonces) = shown.iter().map(read).collect::<Option<Vec<_>>>() else {
        return invalid("a group nonce is not 32 bytes long");
    };
    if member::false_nonce(&ctx.view, batch, &nonces)?.is_some() {
        return invalid("the group nonces do not open the commitments");
    }
    let seed = groups::seed(batch, &nonces);
    member::save(ctx, batch, member::GROUP_SEED, *seed.as_bytes());
    Ok(rpc_response::Body::Done(wire::Done::default()))
}
