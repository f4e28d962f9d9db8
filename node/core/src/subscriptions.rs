//! Subscriptions to models: pending news, their receivers, and what was delivered.
//!
//! There is no queue that could lose something: what is pending is the model's news ([`crate::views::news`]) and
//! its private access requests and decisions ([`crate::registry::access`]), less what is marked as delivered, and both are durable. A mark is written after a webhook acknowledged an item,
//! or a reader fetched and confirmed it. A crash between an acknowledgement and its mark delivers the item
//! once more under the same id; nothing is lost, and receivers drop what they know.
//!
//! Alerts ([`crate::served::alerts`]) contain private figures, so they have subscriptions of their own.
//!
//! Webhooks get what is pending, in the order and with the waits of `subscriptions/delivery.rs`, until it is acknowledged
//! or unsubscribed, or the receiver says that it is gone.
//!
//! Layout in the column `meta` (numbers are big endian):
//!
//! | key | value |
//! | --- | --- |
//! | `subscription/` id | JSON of [`Subscription`] |
//! | `delivered/` id, item | time of delivery in milliseconds, 8 bytes |

mod delivery;
pub mod subscription;

pub mod message;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::catalogue::{self};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId, webhook};
use fieldmark_results::Remedy;

use crate::kernel::context::{CommandResult, Context, Work, not_found, refuse, refuse_with};
use crate::kernel::machine::Machine;
use crate::kernel::output::{Computation, Event, Reply};
use crate::kernel::table::Table;
use crate::registry::access;
use crate::series::contributor;
use crate::served::alerts::{self, Monitor};
use crate::views::news::{self, News};

use delivery::Delivery;
pub use delivery::{REFUSALS, RETRY_MS_MAX, RETRY_MS_MIN, WAIT_MS_MAX};
pub use subscription::{Channel, Subscription};

/// Most subscriptions of a node.
pub const SUBSCRIPTIONS_MAX: usize = 256;
/// Longest address of a webhook, in bytes.
pub const URL_BYTES_MAX: usize = 2048;
/// Shortest time between two looks for news, in milliseconds: a busy ledger costs one look, not thousands.
pub const LOOK_MS: u64 = 1_000;

const SUBSCRIPTIONS: Table<Subscription> = Table::new(Column::Meta, b"subscription/");
const DELIVERED: &[u8] = b"delivered/";

fn key(prefix: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    [prefix, &parts.concat()].concat()
}

/// Every subscription of this node, by id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn subscriptions(store: &dyn Read) -> Result<Vec<Subscription>, StoreError> {
    SUBSCRIPTIONS.all(store)
}

/// Ids of what was delivered to a subscription.
fn delivered(store: &dyn Read, id: &ContentHash) -> Result<BTreeSet<ContentHash>, StoreError> {
    let prefix = key(DELIVERED, &[id.as_bytes()]);
    let entries = store.scan_all(Column::Meta, &prefix)?;
    let item = |(key, _): (Vec<u8>, Vec<u8>)| {
        ContentHash::from_slice(key.get(prefix.len()..).unwrap_or_default())
            .map_err(|e| StoreError::damaged(Column::Meta, &key, e))
    };
    entries.into_iter().map(item).collect()
}

/// What a subscription has not been told yet, oldest first.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn pending(
    store: &dyn Read,
    subscription: &Subscription,
    policy: &TrustPolicy,
) -> Result<Vec<News>, StoreError> {
    let told = delivered(store, &subscription.id)?;
    let mut items = events(store, subscription, policy, false)?;
    items.sort_by_key(|item| item.at_ms);
    items.retain(|item| !told.contains(&item.id));
    Ok(items)
}

/// The events of a subscription. `settled_only` leaves out unanswered access requests and active alerts, which later subscribers
/// receive too.
fn events(
    store: &dyn Read,
    subscription: &Subscription,
    policy: &TrustPolicy,
    settled_only: bool,
) -> Result<Vec<News>, StoreError> {
    if subscription.alerts {
        return alerts::news(store, subscription, settled_only);
    }
    let model = subscription::model(subscription);
    let policy = match subscription.include_unvetted {
        true => policy.clone().including_unvetted(),
        false => contributor::with_joined(store, policy.clone())?,
    };
    let mut items = news::news(store, &model, &policy)?;
    items.extend(access::view::news(store, &model, settled_only)?);
    Ok(items)
}

/// The machine.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    all: Vec<Subscription>,
    pending: BTreeMap<ContentHash, Vec<News>>,
    deliveries: BTreeMap<ContentHash, Delivery>,
    /// Items sent to watchers since the start.
    told: BTreeSet<(ContentHash, ContentHash)>,
    /// The ledger's revision that `pending` describes.
    seen: Option<u64>,
    next_look_ms: u64,
}

impl Machine for Subscriptions {
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.all = subscriptions(&ctx.view)?;
        Ok(())
    }

    /// Looks for news when the ledger has changed, and sends what is due.
    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if self.all.is_empty() {
            return Ok(());
        }
        let revision = ctx.shared.ledger_revision;
        // A clock that was set back does not extend the wait.
        self.next_look_ms = self.next_look_ms.min(ctx.now.saturating_add(LOOK_MS));
        if self.seen != Some(revision) && (ctx.now >= self.next_look_ms || self.seen.is_none()) {
            self.seen = Some(revision);
            self.next_look_ms = ctx.now.saturating_add(LOOK_MS);
            self.look(ctx)?;
        }
        self.send(ctx);
        Ok(())
    }

    /// When it wants to be called.
    fn deadline(&self, ctx: &Context<'_>) -> u64 {
        if self.all.is_empty() {
            return u64::MAX;
        }
        let look = if self.seen == Some(ctx.shared.ledger_revision) {
            u64::MAX
        } else {
            self.next_look_ms
        };
        let next = self.deliveries.iter().filter_map(|(id, delivery)| {
            let (at, _) = delivery.next(self.pending.get(id)?)?;
            Some(at)
        });
        next.min().unwrap_or(u64::MAX).min(look)
    }
}

impl Subscriptions {
    /// The owner changed whom it trusts: other boards count.
    pub(crate) fn look_again(&mut self) {
        self.seen = None;
    }

    /// Adds a subscription. Without `history` only what happens from now on is news.
    fn subscribe(
        &mut self,
        ctx: &mut Context<'_>,
        subscription: Subscription,
        history: bool,
    ) -> CommandResult {
        if let Channel::Webhook { url, .. } = &subscription.channel
            && url.len() > URL_BYTES_MAX
        {
            let found = url.len();
            return refuse(
                "invalid",
                format!("the URL is {found} bytes long; the limit is {URL_BYTES_MAX}"),
            );
        }
        let id = subscription.id;
        let before = self.all.iter().position(|s| s.id == id);
        if before.is_none() && self.all.len() >= SUBSCRIPTIONS_MAX {
            return refuse_with(
                "refused",
                format!("this node has reached the limit of {SUBSCRIPTIONS_MAX} subscriptions"),
                Remedy::Unsubscribe,
            );
        }
        let mut batch = Batch::new();
        SUBSCRIPTIONS.put(&mut batch, subscription.id.as_bytes(), &subscription);
        if before.is_none() && !history {
            for item in events(&ctx.view, &subscription, &reading(ctx), true)? {
                mark(&mut batch, &id, &item.id, ctx.now);
            }
        }
        ctx.persist(batch);
        match before.and_then(|at| self.all.get_mut(at)) {
            Some(known) => *known = subscription,
            None => self.all.push(subscription),
        }
        self.deliveries.remove(&id);
        self.look_again();
        Ok(Ok(Reply::Subscribed {
            subscription: id,
            known: before.is_some(),
        }))
    }

    /// Forgets a subscription and what it was told.
    fn unsubscribe(&mut self, ctx: &mut Context<'_>, id: ContentHash) -> CommandResult {
        let mut batch = Batch::new();
        SUBSCRIPTIONS.delete(&mut batch, id.as_bytes());
        for (key, _) in ctx
            .view
            .scan_all(Column::Meta, &key(DELIVERED, &[id.as_bytes()]))?
        {
            batch.delete(Column::Meta, key);
        }
        ctx.persist(batch);
        self.all.retain(|s| s.id != id);
        self.pending.remove(&id);
        self.deliveries.remove(&id);
        self.told.retain(|(subscription, _)| *subscription != id);
        Ok(Ok(Reply::Recorded(Vec::new())))
    }

    fn deliver(&mut self, ctx: &mut Context<'_>, id: ContentHash, items: &[ContentHash]) {
        let mut batch = Batch::new();
        for item in items {
            mark(&mut batch, &id, item, ctx.now);
        }
        ctx.persist(batch);
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.retain(|news| !items.contains(&news.id));
        }
    }

    /// A webhook was asked to take an item.
    pub(crate) fn posted(
        &mut self,
        ctx: &mut Context<'_>,
        id: ContentHash,
        item: ContentHash,
        result: Result<(), Unsent>,
    ) -> Result<(), StoreError> {
        let Some(subscription) = self.all.iter_mut().find(|s| s.id == id) else {
            // Unsubscribed meanwhile.
            return Ok(());
        };
        let delivery = self.deliveries.entry(id).or_default();
        delivery.sending = false;
        let Err(Unsent { cause, detail }) = result else {
            delivery.taken(&item);
            self.deliver(ctx, id, &[item]);
            ctx.event(Event::Delivered {
                subscription: id,
                item,
            });
            return Ok(());
        };
        let again_in_ms = match cause {
            Cause::Away { wait_ms } => delivery.away(ctx.now, wait_ms),
            Cause::Refused => delivery.refused(ctx.now, item),
            Cause::Gone => {
                subscription.gone_at_ms = Some(ctx.now);
                ctx.write(|batch| SUBSCRIPTIONS.put(batch, subscription.id.as_bytes(), subscription));
                self.deliveries.remove(&id);
                ctx.event(Event::WebhookGone { subscription: id });
                return Ok(());
            }
        };
        ctx.event(Event::DeliveryFailed {
            subscription: id,
            item,
            detail,
            again_in_ms,
        });
        Ok(())
    }

    fn look(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for subscription in &self.all {
            let items = pending(&ctx.view, subscription, &reading(ctx))?;
            for item in &items {
                if self.told.insert((subscription.id, item.id)) {
                    ctx.event(Event::News {
                        subscription: subscription.id,
                        news: Box::new(item.clone()),
                    });
                }
            }
            self.pending.insert(subscription.id, items);
        }
        Ok(())
    }

    fn send(&mut self, ctx: &mut Context<'_>) {
        for subscription in &self.all {
            let Channel::Webhook { url, allow_private } = &subscription.channel else {
                continue;
            };
            if subscription.gone_at_ms.is_some() {
                continue;
            }
            let delivery = self.deliveries.entry(subscription.id).or_default();
            let items = self.pending.get(&subscription.id).map_or(&[][..], Vec::as_slice);
            let Some((_, item)) = delivery.next(items).filter(|(at, _)| ctx.now >= *at) else {
                continue;
            };
            let Ok(body) = message::body(item, url) else {
                continue;
            };
            delivery.sending = true;
            let post = Post {
                url: url.clone(),
                allow_private: *allow_private,
                key: ctx.node_key(),
                timestamp_ms: ctx.now,
                signature: webhook::sign(&ctx.keys().node, ctx.now, &body),
                item: item.id,
                body,
            };
            let work = Work::Post {
                subscription: subscription.id,
                item: item.id,
            };
            ctx.compute(post, work);
        }
    }
}

fn mark(batch: &mut Batch, subscription: &ContentHash, item: &ContentHash, now: u64) {
    let key = key(DELIVERED, &[subscription.as_bytes(), item.as_bytes()]);
    batch.put(Column::Meta, key, now.to_be_bytes());
}

/// The trust policy with which this node's owner reads results.
fn reading(ctx: &Context<'_>) -> TrustPolicy {
    ctx.shared.policy.trust.clone().for_reader(ctx.identity())
}

/// A signed message for a webhook, as `fieldmark_protocol::webhook` describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Post {
    /// Where, http or https.
    pub url: String,
    /// Whether the address may be of this machine or of a private network.
    pub allow_private: bool,
    /// The node key that signed.
    pub key: PublicKey,
    /// When it was signed.
    pub timestamp_ms: u64,
    /// The signature, in hex.
    pub signature: String,
    /// The item's id, by which receivers tell repeats.
    pub item: ContentHash,
    /// The item as JSON.
    pub body: Vec<u8>,
}

impl Computation for Post {}

/// A message that a webhook did not acknowledge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsent {
    /// What it means for this message and others.
    pub cause: Cause,
    /// What happened, for people.
    pub detail: String,
}

/// Why a message was not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The receiver cannot be reached or has no time, whatever the message is.
    Away {
        /// For how long it asks to be left alone, in milliseconds.
        wait_ms: Option<u64>,
    },
    /// The receiver does not take this message.
    Refused,
    /// There is no receiver any more.
    Gone,
}

/// Commands about subscriptions.
#[derive(Debug, Clone)]
pub enum NewsCommand {
    /// Subscribe to the model of a release; the same wish twice is one subscription.
    Subscribe {
        /// Any release of the model.
        release: RecordId,
        /// Where its news goes.
        channel: Channel,
        /// Whether what happened before is news, too.
        history: bool,
        /// Whether it also receives what a `vetted_only` policy leaves out.
        include_unvetted: bool,
    },
    /// Subscribe to the alerts on this node's traffic of all versions of the model with this name.
    SubscribeToAlerts {
        name: String,
        channel: Channel,
        history: bool,
    },
    /// Store the result of a look at a model's traffic, and announce its new events.
    StoreAlerts(Monitor),
    /// End a subscription and forget what it was told.
    Unsubscribe { subscription: ContentHash },
    /// A reader has these items of news.
    ConfirmNews {
        subscription: ContentHash,
        items: Vec<ContentHash>,
    },
}

impl NewsCommand {
    pub(crate) fn run(self, ctx: &mut Context<'_>, news: &mut Subscriptions) -> CommandResult {
        match self {
            Self::Subscribe {
                release,
                channel,
                history,
                include_unvetted,
            } => match catalogue::release(&ctx.view, &release)? {
                Some(view) => {
                    let subscription = Subscription {
                        include_unvetted,
                        ..subscription::subscription(&view.model(), channel, ctx.now)
                    };
                    news.subscribe(ctx, subscription, history)
                }
                None => not_found("release", release.short()),
            },
            Self::SubscribeToAlerts {
                name,
                channel,
                history,
            } => {
                let model = catalogue::Model {
                    owner: ctx.identity(),
                    name,
                };
                news.subscribe(ctx, subscription::to_alerts(&model, channel, ctx.now), history)
            }
            Self::StoreAlerts(monitor) => {
                ctx.write(|batch| alerts::MONITORS.put(batch, monitor.model.as_bytes(), &monitor));
                news.look_again();
                Ok(Ok(Reply::Recorded(Vec::new())))
            }
            Self::Unsubscribe { subscription: id } | Self::ConfirmNews { subscription: id, .. }
                if !news.all.iter().any(|known| known.id == id) =>
            {
                refuse("not-found", format!("subscription {} not found", id.short()))
            }
            Self::Unsubscribe { subscription } => news.unsubscribe(ctx, subscription),
            Self::ConfirmNews { subscription, items } => {
                news.deliver(ctx, subscription, &items);
                Ok(Ok(Reply::Recorded(Vec::new())))
            }
        }
    }
}

#[cfg(test)]
mod tests;
