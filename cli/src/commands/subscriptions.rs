//! `subscribe`, `unsubscribe`, `subscriptions` and `webhook verify`.

use std::io::Read as _;

use anyhow::Context as _;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_api::subscriptions::{
    Channel, ConfirmNews, ConfirmedNews, EndedSubscription, News, PendingNews, Subscribe as Ask, Subscribed,
    Subscription, SubscriptionRow, Subscriptions,
};
use fieldmark_node::home::now_ms;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::webhook::Received;
use serde_json::{Value, json};

use crate::answer::Answer;
use crate::args::Global;
use crate::args::scopes::Fact;
use crate::args::subscriptions::{Subscribe, Unsubscribe, Verify, Webhook, WebhookAction};
use crate::client::{Client, encoded};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// Seconds that one request for news waits.
const WAIT_SECONDS: u64 = 30;
/// Most bytes of a message that is verified.
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024;

/// `subscribe`
pub(crate) fn subscribe(global: &Global, args: &Subscribe, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let request = Ask {
        model: args.model.clone(),
        webhook: args.webhook.clone(),
        allow_private: args.allow_private,
        history: args.history,
        alerts: args.alerts,
        include_unvetted: args.include_unvetted,
    };
    let made = client.post::<Subscribed>("subscriptions", &request)?;
    out.observe(&[(Fact::Registered, made.known)]);
    out.warn_unused();
    let (id, model) = (made.subscription.id, subject(&made.subscription));
    if args.follow {
        out.note(&format!("subscribed to {model}; press Ctrl-C to stop"));
        return follow(&client, id, out);
    }
    if args.webhook.is_some() {
        return out.result(&made, || webhook_text(&made));
    }
    let pending = news(&client, id, 0)?;
    let answer = json!({ "subscription": made.subscription, "known": made.known, "news": pending.news });
    out.result(&answer, || {
        let head = format!("subscribed to {model} ({})", id.short());
        let lines: Vec<String> = pending.news.iter().map(news_text).collect();
        if lines.is_empty() {
            format!(
                "{head}\nno updates; wait for updates with `fieldmark subscribe {} --follow`",
                args.model.clone()
                    + if args.alerts {
                        " --alerts"
                    } else if args.include_unvetted {
                        " --include-unvetted"
                    } else {
                        ""
                    }
            )
        } else {
            format!("{head}\n{}", lines.join("\n"))
        }
    })?;
    confirm(&client, id, &pending.news)
}

fn subject(subscription: &Subscription) -> String {
    text::plain(&subscription.model) + if subscription.alerts { " (alerts)" } else { "" }
}

fn webhook_text(made: &Subscribed) -> String {
    text::fields(&[
        ("subscription", made.subscription.id.to_string()),
        ("model", subject(&made.subscription)),
        ("posts to", url(&made.subscription.channel).to_owned()),
        ("signed by", made.key.to_string()),
        ("verify with", "fieldmark webhook verify".to_owned()),
    ])
}

/// Where a channel posts; nothing for a reader.
fn url(channel: &Channel) -> &str {
    match channel {
        Channel::Reader => "",
        Channel::Webhook { url, .. } => url,
    }
}

/// Prints news until the node ends or the reader goes away.
fn follow(client: &Client, id: ContentHash, out: &Output) -> anyhow::Result<()> {
    loop {
        let pending = news(client, id, WAIT_SECONDS)?;
        for item in &pending.news {
            out.event(&json!(item), || news_text(item))?;
        }
        confirm(client, id, &pending.news)?;
    }
}

fn news(client: &Client, id: ContentHash, wait: u64) -> anyhow::Result<Answer<PendingNews>> {
    client.get(&format!("subscriptions/{id}/news?wait={wait}"))
}

/// What was printed is not told again.
fn confirm(client: &Client, id: ContentHash, items: &[News]) -> anyhow::Result<()> {
    if items.is_empty() {
        return Ok(());
    }
    let body = ConfirmNews {
        items: items.iter().map(|item| item.id).collect(),
    };
    client.post::<ConfirmedNews>(&format!("subscriptions/{id}/confirm"), &body)?;
    Ok(())
}

pub(super) fn news_text(item: &News) -> String {
    let head = format!(
        "{}  {}: {}",
        text::when(item.at_ms),
        item.kind.name(),
        text::plain(&item.title)
    );
    if item.detail.is_empty() {
        head
    } else {
        format!("{head}\n    {}", text::plain(&item.detail))
    }
}

/// `unsubscribe`
pub(crate) fn unsubscribe(global: &Global, args: &Unsubscribe, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let all = client.get::<Subscriptions>("subscriptions")?;
    let ids = matching(&client, &all, &args.which)?;
    let mut ended = Vec::new();
    for id in ids {
        let answer = client.delete::<EndedSubscription>(&format!("subscriptions/{id}"))?;
        ended.push(answer.into_read().ended);
    }
    out.result(&json!({ "ended": ended }), || {
        let rows = ended
            .iter()
            .map(|s| format!("removed subscription {} to {}", s.id.short(), subject(s)));
        rows.collect::<Vec<_>>().join("\n")
    })
}

/// The subscriptions that the word names: by the start of an id, or all of a model.
fn matching(client: &Client, all: &Subscriptions, which: &str) -> anyhow::Result<Vec<ContentHash>> {
    let all = || all.subscriptions.iter().map(|row| &row.subscription);
    let digits = which.to_ascii_lowercase();
    let by_id: Vec<ContentHash> = all()
        .map(|subscription| subscription.id)
        .filter(|id| digits.len() >= 6 && id.to_string().starts_with(&digits))
        .collect();
    if !by_id.is_empty() {
        return Ok(by_id);
    }
    // A model with alerts need not be a release.
    let has_alerts = |subscription: &Subscription| subscription.alerts && subscription.model == which;
    let release = match client.get::<ReleaseDetail>(&format!("releases/{}", encoded(which))) {
        Err(error) if classify(&error).0 == Exit::NotFound && all().any(has_alerts) => None,
        release => Some(release?),
    };
    let is_of_release = |subscription: &Subscription| {
        release.as_ref().is_some_and(|release| {
            subscription.model == release.row.name
                && (subscription.alerts || subscription.owner == release.row.author)
        })
    };
    let found: Vec<ContentHash> = all()
        .filter(|subscription| has_alerts(subscription) || is_of_release(subscription))
        .map(|subscription| subscription.id)
        .collect();
    if found.is_empty() {
        return Err(Failure::not_found(format!("not subscribed to {which}")).into());
    }
    Ok(found)
}

/// `subscriptions`
pub(crate) fn list(global: &Global, out: &Output) -> anyhow::Result<()> {
    let all = Client::connect(global)?.get::<Subscriptions>("subscriptions")?;
    out.result(&all, || {
        let rows: Vec<Vec<String>> = all.subscriptions.iter().map(row).collect();
        if rows.is_empty() {
            return "no subscriptions".to_owned();
        }
        text::table(&["id", "model", "destination", "pending", "since"], &rows)
    })
}

fn row(row: &SubscriptionRow) -> Vec<String> {
    let subscription = &row.subscription;
    let to = match url(&subscription.channel) {
        "" => "this terminal".to_owned(),
        url if subscription.gone_at_ms.is_some() => format!("{url} (gone)"),
        url => url.to_owned(),
    };
    vec![
        subscription.id.short(),
        subject(subscription),
        to,
        row.pending.to_string(),
        text::when(subscription.created_at_ms),
    ]
}

/// `webhook`
pub(crate) fn webhook(args: &Webhook, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        WebhookAction::Verify(args) => verify(args, out),
    }
}

fn verify(args: &Verify, out: &Output) -> anyhow::Result<()> {
    let key: PublicKey = args
        .key
        .parse()
        .map_err(|e| Failure::usage(format!("--key is not a valid node key: {e}")))?;
    let failed = || format!("{}: cannot read the file", args.body.display());
    let file = std::fs::File::open(&args.body).with_context(failed)?;
    let mut body = Vec::new();
    file.take(MESSAGE_BYTES_MAX + 1)
        .read_to_end(&mut body)
        .with_context(failed)?;
    if u64::try_from(body.len()).unwrap_or(u64::MAX) > MESSAGE_BYTES_MAX {
        let message = format!(
            "{} exceeds the maximum message size of {MESSAGE_BYTES_MAX} bytes",
            args.body.display()
        );
        return Err(Failure::usage(message).into());
    }
    let received = Received {
        key,
        timestamp_ms: args.timestamp,
        signature: &args.signature,
        body: &body,
    };
    let allowed_ms = args.max_age.saturating_mul(1000);
    received
        .check(now_ms(), allowed_ms)
        .map_err(|e| Failure::new("signature", e.to_string()))?;
    let item: Value = serde_json::from_slice(&body).unwrap_or_default();
    let id = text::string(&item, "id");
    out.result(&json!({ "valid": true, "key": key, "event": id }), || {
        format!("valid: signed by {key}\nevent  {id}; discard it if you have already seen this id")
    })
}
