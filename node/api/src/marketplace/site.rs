//! The files of a static site, as `fieldmark site` writes them.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The series that a site shows.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct SiteSelection {
    /// Comma-separated references to one window of each series. Defaults to the series that this node's identity operates.
    #[serde(default)]
    pub challenges: String,
}

/// A file to render.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct SiteSource {
    /// The `source` of a file in the site's layout.
    pub source: String,
}

/// The files of a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteLayout {
    /// Changes when this node stores a record or its trust policy changes.
    pub revision: String,
    /// The directory of each series.
    pub leaderboards: Vec<String>,
    /// All files.
    pub files: Vec<SiteFile>,
}

/// A file of a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteFile {
    /// Path relative to the site's root.
    pub path: String,
    /// The root-relative address by which pages link to it, such as `/challenges/ID`.
    pub source: String,
    /// Other addresses that should lead to this file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
}
