//! Answers of the node: read by their types, printed as they came.

use std::ops::Deref;

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// An answer of the node. `--json` prints it as the node sent it, fields that this version does not know included.
#[derive(Debug, Clone)]
pub(crate) struct Answer<T> {
    read: T,
    sent: Value,
}

impl<T: DeserializeOwned> Answer<T> {
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let sent = text.parse::<Value>().context("the node's response is not JSON")?;
        let read = T::deserialize(&sent).context("cannot parse the node's response")?;
        Ok(Self { read, sent })
    }
}

impl<T> Answer<T> {
    /// What was read of it, to be changed.
    pub(crate) fn into_read(self) -> T {
        self.read
    }
}

impl<T> Deref for Answer<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.read
    }
}

impl<T> Serialize for Answer<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.sent.serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_api::node::Stopping;

    use super::*;

    #[test]
    fn an_answer_keeps_what_this_version_does_not_know() {
        let sent = r#"{"also":null,"stopping":true}"#;
        let answer = Answer::<Stopping>::parse(sent).unwrap();
        assert!(answer.stopping);
        assert_eq!(serde_json::to_string(&answer).unwrap(), sent);
        assert!(Answer::<Stopping>::parse("{}").is_err());
    }
}
