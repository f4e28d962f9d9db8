//! What a package contributes to the terms of a restricted release.

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::card::{self, Card};
use fieldmark_protocol::release::{Access, LICENSE_BYTES_MAX, Release};

use crate::Package;

impl Package {
    /// Whether its card has `gated: true`.
    #[must_use]
    pub fn is_gated(&self) -> bool {
        card::is_gated(&self.card)
    }

    /// Its release with this access. A licence file that the card links to stays public. The sample does not, and nor does a
    /// manifest with categories: both have values of the training data.
    #[must_use]
    pub fn with_access(&self, release: Release, access: Access, mirrors: Vec<PublicKey>) -> Release {
        let mut release = release.with_access(access, mirrors);
        let link = Card::parse(&self.card)
            .map(|card| card.license_link)
            .unwrap_or_default();
        let link = link.trim_start_matches("./");
        let linked = release.artifacts.iter().find(|file| file.path == link);
        let linked = linked.filter(|file| file.path != release.entry && file.size <= LICENSE_BYTES_MAX);
        if let Some(terms) = &mut release.restriction {
            terms.has_restricted_manifest = self.manifest.has_categories();
            terms.license_hash = linked.map_or(terms.license_hash, |file| file.blake3);
        }
        release
    }
}
