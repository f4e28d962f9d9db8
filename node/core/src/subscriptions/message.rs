//! The body of a webhook message, with the fields that Slack and Microsoft Teams require.

use serde_json::json;

use super::News;

/// Part of the URL of every Teams workflow. Their hosts differ by cloud and have changed before.
const TEAMS_PATH: &str = "/triggers/manual/paths/invoke";
/// Longest text in a card, which Teams drops above 28 KB.
const CARD_CHARACTERS_MAX: usize = 2_000;

/// An item as JSON, with the `text` that Slack's incoming webhooks require, and a card if `url` may be a Teams workflow.
///
/// # Errors
/// The item cannot be serialised.
pub fn body(item: &News, url: &str) -> serde_json::Result<Vec<u8>> {
    #[derive(serde::Serialize)]
    struct Message<'a> {
        #[serde(flatten)]
        item: &'a News,
        text: &'a str,
        #[serde(flatten)]
        card: Option<serde_json::Value>,
    }
    // Strangers write issues, and Slack reads `<…>` as a mention or a link.
    let text = format!("{}\n{}", item.title, item.detail)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    serde_json::to_vec(&Message {
        item,
        text: text.trim_end(),
        card: url.contains(TEAMS_PATH).then(|| teams_card(item)),
    })
}

/// The fields of a Teams message with an Adaptive Card. A workflow acknowledges any JSON, but posts only cards.
fn teams_card(item: &News) -> serde_json::Value {
    // Unlike a `TextBlock`, a `TextRun` does not render the Markdown links that strangers could put in an issue.
    let block = |(text, weight): (&String, &str)| {
        let text = String::from_iter(text.chars().take(CARD_CHARACTERS_MAX));
        json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": text, "weight": weight }] })
    };
    let texts = [(&item.title, "bolder"), (&item.detail, "default")];
    let body = Vec::from_iter(texts.into_iter().filter(|(text, _)| !text.is_empty()).map(block));
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.2",
                "body": body,
            },
        }],
    })
}
