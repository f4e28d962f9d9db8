//! The names of gossip topics, and the ids of messages on them.

use std::fmt;

pub use fieldmark_protocol::machine::Topic;
use libp2p::gossipsub::{IdentTopic, Message, MessageId, TopicHash};

/// The name of a topic on a network.
pub(crate) fn name(topic: Topic, network: &str) -> String {
    format!("/fieldmark/{network}/v1/{}", topic.name())
}

/// The topic as gossipsub knows it.
pub(crate) fn ident(topic: Topic, network: &str) -> IdentTopic {
    IdentTopic::new(name(topic, network))
}

/// The topic with this hash; `None` if it is not one of this network.
pub(crate) fn of_hash(hash: &TopicHash, network: &str) -> Option<Topic> {
    Topic::ALL
        .into_iter()
        .find(|topic| ident(*topic, network).hash() == *hash)
}

/// The id of a gossip message: the same bytes on the same topic have the same id everywhere.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GossipId(pub [u8; 32]);

impl GossipId {
    /// BLAKE3 over the length of the topic's string (8 bytes, little endian), the string and the data.
    #[must_use]
    pub fn of(topic: &str, data: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&u64::try_from(topic.len()).unwrap_or(u64::MAX).to_le_bytes());
        hasher.update(topic.as_bytes());
        hasher.update(data);
        Self(*hasher.finalize().as_bytes())
    }

    /// The id for gossipsub.
    pub(crate) fn to_message_id(self) -> MessageId {
        MessageId::new(&self.0)
    }
}

impl fmt::Debug for GossipId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GossipId({})", crate::identity::hex(&self.0))
    }
}

/// The id function that gossipsub is given.
pub(crate) fn message_id(message: &Message) -> MessageId {
    GossipId::of(message.topic.as_str(), &message.data).to_message_id()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_is_found_by_its_hash() {
        for topic in Topic::ALL {
            assert_eq!(of_hash(&ident(topic, "main").hash(), "main"), Some(topic));
            assert_eq!(of_hash(&ident(topic, "main").hash(), "test"), None);
        }
    }

    #[test]
    fn a_message_id_depends_on_topic_and_data_and_on_where_they_meet() {
        let id = GossipId::of("/a", b"bc");
        assert_eq!(id, GossipId::of("/a", b"bc"));
        assert_ne!(id, GossipId::of("/a", b"bd"));
        assert_ne!(id, GossipId::of("/ab", b"c"));
    }

    #[test]
    fn the_id_of_a_known_message_is_fixed() {
        let id = GossipId::of(&name(Topic::Heads, "main"), b"hello");
        let mut bytes = 24_u64.to_le_bytes().to_vec();
        bytes.extend_from_slice(b"/fieldmark/main/v1/headshello");
        assert_eq!(id.0, *blake3::hash(&bytes).as_bytes());
    }
}
