//! A subscription to a model: who receives its news, and how.

pub use fieldmark_api::subscriptions::{Channel, Subscription};
use fieldmark_ledger::catalogue::Model;
use fieldmark_protocol::id::ContentHash;

/// A subscription to `model`.
#[must_use]
pub fn subscription(model: &Model, channel: Channel, created_at_ms: u64) -> Subscription {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"fieldmark/v1/subscription\0");
    hasher.update(model.owner.as_bytes());
    hasher.update(&(model.name.len() as u64).to_be_bytes());
    hasher.update(model.name.as_bytes());
    if let Channel::Webhook { url, .. } = &channel {
        hasher.update(url.as_bytes());
    }
    Subscription {
        id: ContentHash::new(*hasher.finalize().as_bytes()),
        model: model.name.clone(),
        owner: model.owner,
        channel,
        created_at_ms,
        gone_at_ms: None,
        alerts: false,
        include_unvetted: false,
    }
}

/// A subscription to the alerts on this node's traffic of `model`. It is separate from one to the model's news.
#[must_use]
pub fn to_alerts(model: &Model, channel: Channel, created_at_ms: u64) -> Subscription {
    let news = subscription(model, channel, created_at_ms);
    Subscription {
        id: ContentHash::of(&[b"fieldmark/v1/alerts\0".as_slice(), news.id.as_bytes()].concat()),
        alerts: true,
        ..news
    }
}

/// The model that a subscription is to.
#[must_use]
pub fn model(subscription: &Subscription) -> Model {
    Model {
        owner: subscription.owner,
        name: subscription.model.clone(),
    }
}
