//! Restricted releases: who may download the weights, and which files stay public.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Artifact, Release, ReleaseError, count};
use crate::id::ContentHash;
use crate::manifest::{CARD_FILE, MANIFEST_FILE};
use crate::{Kind, PublicKey, wire};

/// Most mirrors of a release.
pub const MIRRORS_MAX: usize = 16;
/// Largest licence file, in bytes.
pub const LICENSE_BYTES_MAX: u64 = 1 << 20;

/// Who may download the weights of a release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// Anyone.
    #[default]
    Public,
    /// Identities whose request the publisher has granted.
    Request,
    /// Identities that report feedback: the first grant is automatic, and reports renew it.
    Feedback,
}

impl Access {
    /// Every value.
    pub const ALL: [Self; 3] = [Self::Public, Self::Request, Self::Feedback];

    /// Its name in flags and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Public => "public",
            Self::Request => "request",
            Self::Feedback => "feedback",
        }
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl std::str::FromStr for Access {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|access| access.name() == text);
        found.ok_or("expected public, request or feedback")
    }
}

/// The terms of a restricted release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restriction {
    /// Never [`Access::Public`].
    pub access: Access,
    /// Identities whose nodes may hold and serve the weights, besides the publisher's; sorted.
    pub mirrors: Vec<PublicKey>,
    /// What a customer signs to accept the licence: the BLAKE3 of [`Release::license_file`], or of the licence's name if the
    /// package has no such file.
    pub license_hash: ContentHash,
    /// Path of a sample input that is public. Only versions before 0.6.0 set it.
    pub sample: Option<String>,
    /// Whether the manifest needs a grant too, because it lists categories. Versions before 0.6.0 would serve it to anyone, so the
    /// access then has a number that they refuse.
    pub has_restricted_manifest: bool,
}

impl Release {
    /// The same release with this access, and with no sample among its public files.
    #[must_use]
    pub fn with_access(mut self, access: Access, mut mirrors: Vec<PublicKey>) -> Self {
        mirrors.sort_unstable();
        mirrors.dedup();
        self.restriction = None;
        let name = ContentHash::of(self.license.as_bytes());
        let license_hash = self.license_file().map_or(name, |file| file.blake3);
        self.restriction = (access != Access::Public).then_some(Restriction {
            access,
            mirrors,
            license_hash,
            sample: None,
            has_restricted_manifest: false,
        });
        self
    }

    /// Who may download its weights.
    #[must_use]
    pub fn access(&self) -> Access {
        self.restriction
            .as_ref()
            .map_or(Access::Public, |terms| terms.access)
    }

    /// The identities that it names as mirrors.
    #[must_use]
    pub fn mirrors(&self) -> &[PublicKey] {
        self.restriction.as_ref().map_or(&[], |terms| &terms.mirrors)
    }

    /// The kind of its record.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self.restriction {
            Some(_) => Kind::RestrictedRelease,
            None => Kind::Release,
        }
    }

    /// Whether a file is public whatever the access: the card, the licence text, and the manifest and sample unless the terms restrict
    /// them. The entry never is.
    #[must_use]
    pub fn is_public_file(&self, path: &str) -> bool {
        let sample = self
            .restriction
            .as_ref()
            .and_then(|terms| terms.sample.as_deref());
        let is_license = self.license_file().is_some_and(|file| file.path == path);
        let is_manifest = path == MANIFEST_FILE && !self.has_restricted_manifest();
        path != self.entry && (path == CARD_FILE || is_manifest || is_license || sample == Some(path))
    }

    /// See [`Restriction::has_restricted_manifest`].
    #[must_use]
    pub fn has_restricted_manifest(&self) -> bool {
        self.restriction
            .as_ref()
            .is_some_and(|terms| terms.has_restricted_manifest)
    }

    /// Whether downloading a file needs a grant.
    #[must_use]
    pub fn is_restricted_file(&self, path: &str) -> bool {
        self.restriction.is_some() && !self.is_public_file(path)
    }

    /// The file with the licence text: the one that the terms name by its hash, or in a public release `LICENSE`, `LICENSE.md`
    /// and the like.
    #[must_use]
    pub fn license_file(&self) -> Option<&Artifact> {
        let files = self.artifacts.iter();
        let mut texts = files.filter(|file| file.path != self.entry && file.size <= LICENSE_BYTES_MAX);
        match &self.restriction {
            Some(terms) => texts.find(|file| file.blake3 == terms.license_hash),
            None => texts.find(|file| is_license_name(&file.path)),
        }
    }

    pub(super) fn check_restriction(&self) -> Result<(), ReleaseError> {
        let Some(terms) = &self.restriction else {
            return Ok(());
        };
        count("mirrors", 0, MIRRORS_MAX, terms.mirrors.len())?;
        let is_listed = |path: &String| self.artifacts.iter().any(|file| file.path == *path);
        let names_license = terms.license_hash == ContentHash::of(self.license.as_bytes());
        let problem = if terms.access == Access::Public {
            "a restricted release cannot have public access"
        } else if !terms.mirrors.is_sorted_by(|a, b| a < b) {
            "a mirror is listed twice or out of order"
        } else if !terms.sample.iter().all(is_listed) {
            "the sample is not among the artifacts"
        } else if self.license_file().is_none() && !names_license {
            "the licence hash matches neither a text file of at most 1 MiB nor the licence's name"
        } else {
            return Ok(());
        };
        Err(ReleaseError::Restriction(problem))
    }
}

fn is_license_name(path: &str) -> bool {
    let path = path.to_ascii_lowercase();
    let (stem, extension) = path.split_once('.').unwrap_or((&path, "txt"));
    ["license", "licence", "copying", "eula"].contains(&stem) && ["txt", "md", "rst"].contains(&extension)
}

impl TryFrom<wire::Restriction> for Restriction {
    type Error = ReleaseError;

    fn try_from(wire: wire::Restriction) -> Result<Self, ReleaseError> {
        let hash = |field| move |source| ReleaseError::Hash { field, source };
        let mirrors = wire.mirrors.iter().map(|key| PublicKey::from_slice(key));
        Ok(Self {
            access: match wire.access {
                1 | 3 => Access::Request,
                2 | 4 => Access::Feedback,
                _ => return Err(ReleaseError::Restriction("unknown kind of access")),
            },
            mirrors: mirrors.collect::<Result<_, _>>().map_err(hash("a mirror"))?,
            license_hash: ContentHash::from_slice(&wire.license_hash).map_err(hash("the licence hash"))?,
            sample: Some(wire.sample).filter(|path| !path.is_empty()),
            has_restricted_manifest: wire.access > 2,
        })
    }
}

impl From<&Restriction> for wire::Restriction {
    fn from(terms: &Restriction) -> Self {
        Self {
            access: match (terms.access, terms.has_restricted_manifest) {
                (Access::Public, _) => 0,
                (Access::Request, false) => 1,
                (Access::Feedback, false) => 2,
                (Access::Request, true) => 3,
                (Access::Feedback, true) => 4,
            },
            mirrors: terms.mirrors.iter().map(|key| key.to_vec()).collect(),
            license_hash: terms.license_hash.to_vec(),
            sample: terms.sample.clone().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restricted(paths: &[&str]) -> Release {
        let mut release = Release::example();
        release.artifacts.extend(paths.iter().map(|path| Artifact {
            path: (*path).to_owned(),
            blake3: ContentHash::of(path.as_bytes()),
            sha256: ContentHash::of(b"sha"),
            size: 9,
        }));
        release.artifacts.sort_by(|a, b| a.path.cmp(&b.path));
        release.languages = vec!["de".into()];
        let mirrors = [3, 2, 3].map(|byte| PublicKey::new([byte; 32]));
        release.with_access(Access::Feedback, mirrors.to_vec())
    }

    #[test]
    fn only_card_licence_manifest_and_sample_are_public() {
        let mut release = restricted(&[
            "LICENSE.md",
            "README.md",
            "fieldmark.toml",
            "in.json",
            "license.bin",
        ]);
        release.restriction.as_mut().unwrap().sample = Some("in.json".into());
        assert_eq!(Release::decode(&release.encode()).unwrap(), release);
        assert_eq!(
            (release.kind(), release.mirrors().len()),
            (Kind::RestrictedRelease, 2)
        );
        let paths = release.artifacts.iter().map(|file| file.path.as_str());
        let closed: Vec<&str> = paths.filter(|path| release.is_restricted_file(path)).collect();
        assert_eq!(closed, ["license.bin", "model.pt"]);
        release.restriction.as_mut().unwrap().sample = Some("model.pt".into());
        assert!(release.is_restricted_file("model.pt"));
    }

    #[test]
    fn a_restricted_manifest_has_an_access_number_that_earlier_versions_refuse() {
        let mut release = restricted(&["fieldmark.toml"]);
        release.restriction.as_mut().unwrap().has_restricted_manifest = true;
        assert_eq!(Release::decode(&release.encode()).unwrap(), release);
        assert_eq!(
            wire::Restriction::from(release.restriction.as_ref().unwrap()).access,
            4
        );
        assert!(release.is_restricted_file("fieldmark.toml"));
    }

    #[test]
    fn the_licence_hash_is_that_of_the_text_or_else_of_the_name() {
        let hash = |paths| restricted(paths).restriction.unwrap().license_hash;
        assert_eq!(hash(&["LICENSE"]), ContentHash::of(b"LICENSE"));
        assert_eq!(hash(&[]), ContentHash::of(b"MIT"));
    }

    #[test]
    fn contradictory_terms_are_refused() {
        for change in [
            (|terms| terms.access = Access::Public) as fn(&mut Restriction),
            |terms| terms.mirrors.reverse(),
            |terms| terms.mirrors = (0..17).map(|byte| PublicKey::new([byte; 32])).collect(),
            |terms| terms.sample = Some("absent.json".into()),
            |terms| terms.license_hash = ContentHash::of(b"another text"),
            |terms| terms.license_hash = ContentHash::of(b"model"),
        ] {
            let mut release = restricted(&["LICENSE"]);
            change(release.restriction.as_mut().unwrap());
            assert!(Release::decode(&release.encode()).is_err());
        }
    }
}
