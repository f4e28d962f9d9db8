//! The name of a piece of news.

pub use fieldmark_api::subscriptions::{News, NewsKind};
use fieldmark_ledger::catalogue::Model;
use fieldmark_protocol::id::ContentHash;

/// The id of an item: BLAKE3 of its kind, the model and what it is about, each led by its length.
#[must_use]
pub fn news_id(kind: NewsKind, model: &Model, about: &[&[u8]]) -> ContentHash {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"fieldmark/v1/news\0");
    let head: [&[u8]; 3] = [
        kind.name().as_bytes(),
        model.owner.as_bytes(),
        model.name.as_bytes(),
    ];
    for part in head.iter().chain(about) {
        hasher.update(&(part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    ContentHash::new(*hasher.finalize().as_bytes())
}
