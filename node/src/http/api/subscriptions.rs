//! Subscriptions: make, list, end, fetch and confirm news; and a model's news as a feed.

use std::time::Duration;

use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use fieldmark_api::marketplace::Listing;
use fieldmark_api::subscriptions::{
    ConfirmNews, ConfirmedNews, EndedSubscription, ModelNews, PendingNews, Subscribe, Subscribed,
    SubscriptionRow, Subscriptions, WaitForNews,
};
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::{Event, NewsCommand, Reply};
use fieldmark_node_core::subscriptions::{self, Channel, Subscription};
use fieldmark_node_core::views::news::{self, News};
use fieldmark_pages::{Author, FEED_ITEMS_MAX, FeedPage};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::Read;
use tokio::time::{Instant, timeout_at};

use super::extract::{Json, JsonResult, Path, Query};
use super::models::{resolve_to_read, unexpected};
use crate::services::cards::Audience;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::webhook;

/// Longest time that a request for news waits for some.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Fewest hex digits that name a subscription.
const DIGITS_MIN: usize = 6;

/// Lists this node's subscriptions.
#[utoipa::path(get, path = "/subscriptions", responses((status = OK, body = Subscriptions), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Subscriptions> {
    let trust = handle.trust()?;
    super::read(&handle, move |store| {
        let mut rows = Vec::new();
        for subscription in subscriptions::subscriptions(store)? {
            let pending = subscriptions::pending(store, &subscription, &trust)?.len();
            rows.push(SubscriptionRow {
                subscription,
                pending,
            });
        }
        Ok(Json(Subscriptions { subscriptions: rows }))
    })
    .await
}

/// Subscribes to a model.
#[utoipa::path(post, path = "/subscriptions", responses((status = OK, body = Subscribed), Failure))]
pub(crate) async fn create(handle: NodeHandle, Json(wish): Json<Subscribe>) -> JsonResult<Subscribed> {
    let channel = match wish.webhook {
        None => Channel::Reader,
        Some(url) => {
            webhook::check_address(&url, wish.allow_private)
                .and_then(|()| handle.route().check(&url))
                .map_err(|e| Failure::refused(e.to_string()))?;
            Channel::Webhook {
                url,
                allow_private: wish.allow_private,
            }
        }
    };
    let history = wish.history;
    let subscribe = if wish.alerts {
        let name = super::alerts::model_name(&handle, wish.model).await?;
        NewsCommand::SubscribeToAlerts {
            name,
            channel,
            history,
        }
    } else {
        let model = wish.model;
        let release = super::read_with(&handle, move |node, store| {
            resolve_to_read(node, store, &model, Audience::Owner)
        })
        .await?;
        NewsCommand::Subscribe {
            release,
            channel,
            history,
            include_unvetted: wish.include_unvetted,
        }
    };
    let Reply::Subscribed { subscription, known } = handle.command(subscribe).await? else {
        return Err(unexpected());
    };
    let found = super::read(&handle, move |store| find(store, &subscription.to_string())).await?;
    let key = handle.home.node_key.public();
    Ok(Json(Subscribed {
        subscription: found,
        known,
        key,
    }))
}

/// Deletes a subscription.
#[utoipa::path(
    delete, path = "/subscriptions/{id}", responses((status = OK, body = EndedSubscription), Failure)
)]
pub(crate) async fn end(handle: NodeHandle, Path(id): Path<String>) -> JsonResult<EndedSubscription> {
    let found = super::read(&handle, move |store| find(store, &id)).await?;
    let subscription = found.id;
    handle.command(NewsCommand::Unsubscribe { subscription }).await?;
    Ok(Json(EndedSubscription { ended: found }))
}

/// Returns a subscription's unconfirmed news, optionally waiting for new items.
#[utoipa::path(
    get, path = "/subscriptions/{id}/news", params(WaitForNews), responses((status = OK, body = PendingNews), Failure)
)]
pub(crate) async fn news_of(
    handle: NodeHandle,
    Path(id): Path<String>,
    Query(wait): Query<WaitForNews>,
) -> JsonResult<PendingNews> {
    // Before the first look, so that nothing falls between the two.
    let mut events = handle.subscribe();
    let until = Instant::now() + Duration::from_secs(wait.wait).min(WAIT_MAX);
    loop {
        let (id, trust) = (id.clone(), handle.trust()?);
        let (subscription, items) = super::read(&handle, move |store| {
            let subscription = find(store, &id)?;
            let items = subscriptions::pending(store, &subscription, &trust)?;
            Ok((subscription.id, items))
        })
        .await?;
        if !items.is_empty() || !heard(&mut events, subscription, until).await {
            return Ok(Json(PendingNews {
                subscription,
                news: items,
            }));
        }
    }
}

/// Whether there is news of a subscription before the time is over.
async fn heard(
    events: &mut tokio::sync::broadcast::Receiver<Event>,
    of: ContentHash,
    until: Instant,
) -> bool {
    use tokio::sync::broadcast::error::RecvError;
    loop {
        match timeout_at(until, events.recv()).await {
            Ok(Ok(Event::News { subscription, .. })) if subscription == of => return true,
            Ok(Ok(_)) => {}
            // What was missed may have been some.
            Ok(Err(RecvError::Lagged(_))) => return true,
            Ok(Err(RecvError::Closed)) | Err(_) => return false,
        }
    }
}

/// Confirms news items so that they are not delivered again.
#[utoipa::path(
    post, path = "/subscriptions/{id}/confirm", responses((status = OK, body = ConfirmedNews), Failure)
)]
pub(crate) async fn confirm(
    handle: NodeHandle,
    Path(id): Path<String>,
    Json(ConfirmNews { items }): Json<ConfirmNews>,
) -> JsonResult<ConfirmedNews> {
    let subscription = super::read(&handle, move |store| find(store, &id)).await?.id;
    let count = items.len();
    handle
        .command(NewsCommand::ConfirmNews { subscription, items })
        .await?;
    Ok(Json(ConfirmedNews { confirmed: count }))
}

/// Lists all news of a model, whether or not this node subscribes to it.
#[utoipa::path(
    get, path = "/models/{reference}/news", params(Listing), responses((status = OK, body = ModelNews), Failure)
)]
pub(crate) async fn all(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(listing): Query<Listing>,
) -> JsonResult<ModelNews> {
    let (_, items) = of_model(&handle, reference, Audience::Owner, listing).await?;
    Ok(Json(ModelNews { news: items }))
}

/// `GET /models/{id}/feed.atom` of the public pages.
pub(crate) async fn feed(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(listing): Query<Listing>,
    headers: HeaderMap,
) -> Response {
    let (view, mut items) = match of_model(&handle, reference, Audience::Public, listing).await {
        Ok(found) => found,
        Err(failure) if failure.status == StatusCode::NOT_FOUND => return failure.into_response(),
        Err(failure) => return failure.status.into_response(),
    };
    items.drain(..items.len().saturating_sub(FEED_ITEMS_MAX));
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.filter(|host| is_authority(host));
    let feed = atom(view, &items, host.map(|host| format!("http://{host}")));
    ([(CONTENT_TYPE, "application/atom+xml; charset=utf-8")], feed).into_response()
}

/// A model's news as an Atom feed, whose links start with `base`.
pub(super) fn atom(view: catalogue::ReleaseView, items: &[News], base: Option<String>) -> String {
    fieldmark_pages::feed(&FeedPage {
        owner: Author {
            identity: view.author,
            name: view.author_name,
        },
        model: view.release.name,
        release: view.id,
        published_at_ms: view.created_at_ms,
        base,
        items,
    })
}

/// Whether a `Host` header can stand in a link.
fn is_authority(host: &str) -> bool {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':' | '[' | ']');
    !host.is_empty() && host.len() <= 255 && host.chars().all(fits)
}

/// The news of a model.
pub(crate) async fn of_model(
    handle: &NodeHandle,
    reference: String,
    audience: Audience,
    listing: Listing,
) -> Result<(catalogue::ReleaseView, Vec<News>), Failure> {
    super::read_with(handle, move |node, store| {
        let trust = node.reader_for(store, audience, listing)?.trust;
        let id = resolve_to_read(node, store, &reference, audience)?;
        let view = super::models::known(store, &id)?;
        let items = news::news(store, &view.model(), &trust)?;
        Ok((view, items))
    })
    .await
}

/// The subscription that `text` means: the start of its id.
fn find(store: &dyn Read, text: &str) -> Result<Subscription, Failure> {
    let digits = text.trim().to_ascii_lowercase();
    let mut all = subscriptions::subscriptions(store)?;
    all.retain(|s| digits.len() >= DIGITS_MIN && s.id.to_string().starts_with(&digits));
    match all.len() {
        1 => Ok(all.swap_remove(0)),
        0 => Err(Failure::not_found(format!(
            "subscription '{text}' not found; `fieldmark subscriptions` lists the subscriptions"
        ))),
        _ => Err(Failure::new(
            StatusCode::CONFLICT,
            "ambiguous",
            format!("'{text}' matches several subscriptions; use a longer id prefix"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_can_stand_in_a_link() {
        for host in ["127.0.0.1:8080", "fieldmark.example.org", "[::1]:80"] {
            assert!(is_authority(host), "{host}");
        }
        for bad in ["", "a/b", "a\"b", "a b", "user@host", &"x".repeat(256)] {
            assert!(!is_authority(bad), "{bad}");
        }
    }
}
