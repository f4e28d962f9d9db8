//! Searching releases: the query and its results.

use fieldmark_protocol::RecordId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::ReleaseRow;
use crate::marketplace::UntrustedLeaderboards;

/// Search query for releases. An empty filter matches every release, and a comma-separated list matches any of its values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
pub struct Search {
    /// Search terms, all of which must appear in a release's name, summary, task, tags, author, origin, columns, classes or model card.
    #[serde(default)]
    pub text: String,
    /// Required tag.
    #[serde(default)]
    pub tag: String,
    /// Tasks, such as `text-classification`.
    #[serde(default)]
    pub task: String,
    /// Languages, such as `en,de`.
    #[serde(default)]
    pub language: String,
    /// Licences, such as `apache-2.0,mit`.
    #[serde(default)]
    pub license: String,
    /// Runtimes, such as `onnx,gguf`.
    #[serde(default)]
    pub runtime: String,
    /// Maximum total size of a release's files, such as `500MB` or `2GiB`.
    #[serde(default)]
    pub size_max: String,
    /// Access terms: `public`, `request` or `feedback`.
    #[serde(default)]
    pub access: String,
    /// Publishers, by name, fingerprint or identity.
    #[serde(default)]
    pub author: String,
    /// Whether to return only releases that fit the memory and the installed runtimes of the node's machine.
    #[serde(default)]
    pub fits: bool,
    /// Whether to rank by, and to display, leaderboards that anyone could have stuffed.
    #[serde(default)]
    pub include_unvetted: bool,
    /// Order of the results.
    #[serde(default)]
    #[param(inline)]
    pub sort: Sort,
    /// Number of results to skip.
    #[serde(default)]
    pub offset: usize,
    /// Maximum number of results to return. Default: 100.
    pub limit: Option<usize>,
}

/// Order of search results.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Sort {
    /// Known publishers first, then by how well the terms match and by leaderboard position.
    #[default]
    Relevance,
    /// Grouped by leaderboard, best first within each; releases without field evidence last.
    Field,
    /// Newest first, by the publishers' clocks.
    Newest,
    /// Smallest first.
    Size,
}

impl Sort {
    /// Every order.
    pub const ALL: [Self; 4] = [Self::Relevance, Self::Field, Self::Newest, Self::Size];

    /// Its name in queries.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Relevance => "relevance",
            Self::Field => "field",
            Self::Newest => "newest",
            Self::Size => "size",
        }
    }
}

/// One page of search results.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Releases {
    /// Releases, in the requested order. With `sort=field`, a release is listed once for each of its leaderboards.
    pub releases: Vec<ReleaseRow>,
    /// Whether further results follow.
    pub more: bool,
    /// Number of connected peers. Without any, the node cannot learn of new releases.
    pub peers: usize,
    /// Number of results on all pages.
    #[serde(default)]
    pub total: usize,
    /// With `sort=field`, the consecutive groups that `releases` consists of; otherwise empty.
    #[serde(default)]
    pub groups: Vec<ResultGroup>,
    /// Remarks about the query, such as a filter value that no release has.
    #[serde(default)]
    pub notes: Vec<String>,
    /// Leaderboards with these releases that were left out because the reader does not trust their committees.
    #[serde(default)]
    pub untrusted: UntrustedLeaderboards,
    /// Number of leaderboards with these releases that do not affect the order, because anyone could have stuffed them. Their results
    /// come last in `evidence`, with `leaderboard.unvetted` set. 0 with `include_unvetted`.
    #[serde(default)]
    pub unvetted: usize,
}

impl Releases {
    /// The results as they are displayed: without unvetted evidence, unless the search asked for it.
    #[must_use]
    pub fn for_display(&self) -> Self {
        let mut shown = self.clone();
        for row in &mut shown.releases {
            row.evidence
                .retain(|one| self.unvetted == 0 || one.leaderboard.unvetted.is_none());
        }
        shown
    }

    /// Says that unvetted leaderboards were left out; `None` if none was.
    #[must_use]
    pub fn unvetted_note(&self) -> Option<String> {
        let left_out = match self.unvetted {
            0 => return None,
            1 => "1 leaderboard is".to_owned(),
            count => format!("{count} leaderboards are"),
        };
        Some(format!(
            "{left_out} left out, because one party could have sent every report under made-up identities."
        ))
    }
}

/// Consecutive results from one leaderboard. The first entry in the `evidence` of each is from that leaderboard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResultGroup {
    /// ID of the leaderboard's challenge; null for the releases without field evidence.
    pub leaderboard: Option<RecordId>,
    /// Number of its releases on this page.
    pub count: usize,
}

/// What a dataset has, as far as its header or its kind tells.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DataOutline {
    /// The names of a table's columns.
    pub columns: Vec<String>,
    /// Whether its records are texts.
    pub texts: bool,
    /// Whether they are images.
    pub images: bool,
    /// `retrieval`, `entities`, `speech` or `detection`, if it has the layout of that kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
}

/// The models that take a dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Matches {
    /// The latest version of each model that fits, known publishers and leaders of leaderboards first.
    pub fitting: Releases,
    /// Other models, which need a few more columns.
    pub near_misses: Vec<NearMiss>,
    /// Number of near misses that are not listed.
    pub more_near_misses: usize,
    /// Table models, as `name@version`, whose columns are restricted. They are matched once they are downloaded.
    pub restricted: Vec<String>,
    /// Number of releases whose inputs are not known, because their manifests have not arrived.
    pub undescribed: usize,
}

/// A model that a table nearly fits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NearMiss {
    /// ID of the Release record.
    pub id: RecordId,
    /// `name@version`.
    pub name: String,
    /// The columns that the table lacks.
    pub missing: Vec<String>,
}
