//! Fetches releases for other nodes, which reach nobody who has them, and serves them on: what a node that everybody can
//! dial does for two nodes behind routers ([`help`](super::help)).
//!
//! Such a release is lent ([`held`]): it never counts as pulled by the owner, who limits the bytes of a day. It is given
//! up when nobody asks for it any more, and nobody else is asked for help with it, so that no two nodes wait for each
//! other.
//!
//! `Column::Meta` keeps `for-others` → when the day began, in milliseconds, and the bytes that were fetched in it, 8 bytes
//! each, big endian.

use fieldmark_ledger::catalogue;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Column, Read as _, StoreError};
use fieldmark_protocol::release::Files;

use super::{Blobs, Download, restricted};
use crate::kernel::context::{Context, or_refuse};
use crate::registry::inventory;

/// Most releases that are fetched for others at a time.
const RELEASES_MAX: usize = 4;
/// Most of them that a file is being fetched of, for this node's own downloads need room as well.
const FETCHES_MAX: usize = 2;
/// Time after which a release that nobody asks for is given up, in milliseconds.
const UNASKED_MS: u64 = 30_000;
/// How long after a start those who have a release may take to connect again, in milliseconds: they have to find out first
/// that this node was away.
const CONNECT_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 3_600_000;

const FETCHED: &[u8] = b"for-others";

/// When the day began, and what was fetched for others in it.
fn fetched(ctx: &Context<'_>) -> Result<(u64, u64), StoreError> {
    let kept = ctx.view.get(Column::Meta, FETCHED)?.unwrap_or_default();
    let number = |at| kept.get(at..).and_then(<[u8]>::first_chunk).copied();
    let kept = number(0).zip(number(8));
    let kept = kept.map(|(day, bytes)| (u64::from_be_bytes(day), u64::from_be_bytes(bytes)));
    Ok(kept
        .filter(|(day, _)| ctx.now.abs_diff(*day) < DAY_MS)
        .unwrap_or((ctx.now, 0)))
}

/// Counts a file that was fetched for others.
pub(super) fn count(ctx: &mut Context<'_>, size: u64) -> Result<(), StoreError> {
    let (day, bytes) = fetched(ctx)?;
    let kept = [day, bytes.saturating_add(size)].map(u64::to_be_bytes);
    ctx.put(Column::Meta, FETCHED, kept.concat());
    Ok(())
}

impl Blobs {
    fn lent(&self) -> impl Iterator<Item = (&RecordId, &Download)> {
        let downloads = self.downloads.iter();
        downloads.filter(|(_, download)| download.lent_at.is_some())
    }

    /// Whether enough is being fetched for others.
    pub(super) fn others_are_busy(&self) -> bool {
        let fetching = self.lent().filter(|(_, download)| download.asking.is_some());
        fetching.count() >= FETCHES_MAX
    }

    /// Another node wants a release that is not here. The inner error says why it is not fetched for it.
    pub(super) fn lend(
        &mut self,
        ctx: &mut Context<'_>,
        id: RecordId,
    ) -> Result<Result<(), String>, StoreError> {
        if restricted::is_restricted(&ctx.view, &id)? {
            return Ok(Err(
                "restricted releases are not fetched for other nodes".to_owned()
            ));
        }
        if self
            .downloads
            .get(&id)
            .is_some_and(|download| download.files != Files::All)
        {
            return Ok(Err("it is downloading only a part of the release".to_owned()));
        }
        let Some(download) = self.downloads.get_mut(&id) else {
            or_refuse!(self.has_room(ctx, &id)?);
            inventory::lend(ctx, &id);
            self.begin(ctx, id, Files::All, true)?;
            return Ok(Ok(()));
        };
        if let Some(asked_at) = &mut download.lent_at {
            *asked_at = ctx.now;
        }
        let is_new = ctx.now.abs_diff(self.started_at) < CONNECT_MS;
        if is_new || !download.is_hopeless(ctx.now, download.moved_at) {
            return Ok(Ok(()));
        }
        if download.lent_at.is_some() {
            self.cancel(ctx, id);
        }
        Ok(Err(
            "it cannot reach any node that has the release either".to_owned()
        ))
    }

    /// Whether the owner's limits allow another release.
    fn has_room(&self, ctx: &Context<'_>, id: &RecordId) -> Result<Result<(), String>, StoreError> {
        let most = ctx.shared.policy.fetch_for_others_bytes_per_day;
        if most == 0 {
            return Ok(Err(
                "it is configured not to fetch models for other nodes".to_owned()
            ));
        }
        let Some(view) = catalogue::release(&ctx.view, id)? else {
            return Ok(Err("it does not know the release yet".to_owned()));
        };
        if crate::kernel::company_policy::release(ctx, id)?.is_err() {
            return Ok(Err("its policy does not allow the release".to_owned()));
        }
        if self.lent().count() >= RELEASES_MAX {
            return Ok(Err(format!(
                "it is already fetching {RELEASES_MAX} other releases"
            )));
        }
        let under_way = self.lent().flat_map(|(_, download)| download.missing.values());
        let under_way = under_way.fold(0, |sum: u64, size| sum.saturating_add(*size));
        let (_, fetched) = fetched(ctx)?;
        let sum = fetched.saturating_add(under_way);
        if sum.saturating_add(view.release.size()) > most {
            let most = most / 1_000_000;
            return Ok(Err(format!(
                "it fetches at most {most} MB per day for other nodes"
            )));
        }
        Ok(Ok(()))
    }

    /// Gives up what nobody has asked for lately.
    pub(super) fn end_unasked(&mut self, ctx: &mut Context<'_>) {
        self.end_lent(ctx, |now, asked_at| now.abs_diff(asked_at) > UNASKED_MS);
    }

    /// Gives up all that is fetched for others, because this node needs the room.
    pub(crate) fn end_lending(&mut self, ctx: &mut Context<'_>) {
        self.end_lent(ctx, |_, _| true);
    }

    fn end_lent(&mut self, ctx: &mut Context<'_>, ends: impl Fn(u64, u64) -> bool) {
        let lent = self.downloads.iter();
        let ended = lent.filter(|(_, download)| download.lent_at.is_some_and(|at| ends(ctx.now, at)));
        let ended: Vec<RecordId> = ended.map(|(id, _)| *id).collect();
        for id in ended {
            self.cancel(ctx, id);
        }
    }
}
