//! The origin of a release that was imported from a model hub.

use serde::{Deserialize, Serialize};

use crate::text::{self, TextError};
use crate::wire;

/// Maximum length of a source or a commit, in bytes.
const BYTES_MAX: usize = 256;
/// Number of characters in an abbreviated commit.
const SHORT_COMMIT: usize = 12;

/// The source of a republished model. It is stated by the author of the release, and nodes do not verify it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HubOrigin {
    /// `hf:OWNER/NAME` or `ollama:NAME:TAG`.
    pub source: String,
    /// Git commit of the repository, or SHA-256 of the Ollama manifest, in hex.
    pub commit: String,
    /// Whether the weights differ from those at the source.
    pub modified: bool,
}

impl HubOrigin {
    /// Only lengths and characters are checked, so that later versions can add other hubs.
    pub(super) fn check(&self) -> Result<(), TextError> {
        if self.source.is_empty() {
            let what = "the origin's source";
            return Err(TextError::Empty { what });
        }
        text::free("the origin's source", &self.source, BYTES_MAX)?;
        text::free("the origin's commit", &self.commit, BYTES_MAX)
    }

    /// How the release relates to its source: `republished from` or `derived from`.
    #[must_use]
    pub fn relation(&self) -> &'static str {
        if self.modified {
            "derived from"
        } else {
            "republished from"
        }
    }

    /// The source with its abbreviated commit.
    #[must_use]
    pub fn short(&self) -> String {
        let commit: String = self.commit.chars().take(SHORT_COMMIT).collect();
        format!("{}@{commit}", self.source)
    }
}

impl From<wire::HubOrigin> for HubOrigin {
    fn from(wire: wire::HubOrigin) -> Self {
        Self {
            source: wire.source,
            commit: wire.commit,
            modified: wire.modified,
        }
    }
}

impl From<HubOrigin> for wire::HubOrigin {
    fn from(origin: HubOrigin) -> Self {
        Self {
            source: origin.source,
            commit: origin.commit,
            modified: origin.modified,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::release::Release;

    fn republished(source: &str) -> Release {
        let origin = HubOrigin {
            source: source.to_owned(),
            commit: "ab".repeat(20),
            modified: false,
        };
        Release {
            origin: Some(origin),
            ..Release::example()
        }
    }

    #[test]
    fn an_origin_is_appended_to_the_payload_that_released_nodes_read() {
        let release = republished("hf:acme/cats");
        assert_eq!(Release::decode(&release.encode()).unwrap(), release);
        assert!(release.encode().starts_with(&Release::example().encode()));
    }

    #[test]
    fn an_origin_is_bounded_text() {
        for source in ["", "hf:\u{1b}[2J", &"a".repeat(BYTES_MAX + 1)] {
            assert!(
                Release::decode(&republished(source).encode()).is_err(),
                "{source}"
            );
        }
    }
}
