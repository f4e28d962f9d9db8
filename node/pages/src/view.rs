//! What each page shows, as plain values. Times are milliseconds since 1970 in UTC, sizes are bytes.

use std::collections::BTreeMap;

use crate::directions::{Directions, Network};
use fieldmark_api::boards::Disclosures;
use fieldmark_api::campaigns::{CampaignSummary, JointTable};
use fieldmark_api::challenges::{ChallengeRow, Speed, SubmissionRow};
use fieldmark_api::issues::{CollapsedRow, IssueRow};
use fieldmark_api::marketplace::ModelOverview;
use fieldmark_api::releases::{Releases, Search};
use fieldmark_node_core::registry::lifecycle::Stage;
use fieldmark_node_core::views::board::{Board, Trend};
use fieldmark_node_core::views::news::News;
use fieldmark_protocol::challenge::Slice;
use fieldmark_protocol::invite::Named;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::identity::Identities;

/// What a node says of itself on each of its pages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Site {
    /// Whether its models run without isolation, so that nobody should rely on what it reports.
    pub isolation_off: bool,
    /// Whether the page is a file of a static site: without scripts, and for readers who do not own the node.
    pub is_static: bool,
}

impl Site {
    /// The pages of a node with a sandbox.
    pub const NODE: Self = Self {
        isolation_off: false,
        is_static: false,
    };
    /// The pages of a static site.
    pub const STATIC: Self = Self {
        isolation_off: false,
        is_static: true,
    };
}

/// Who signed something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Author {
    pub identity: PublicKey,
    /// The name of its profile, which nobody vouches for.
    pub name: Option<String>,
}

/// The catalogue: a search and one page of its results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CataloguePage {
    /// The search, as typed.
    pub search: Search,
    /// The results, or why the search is invalid.
    pub results: Result<Releases, String>,
    /// Present if nothing was searched for.
    pub front: Option<FrontPage>,
}

/// What the front page says before the catalogue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrontPage {
    pub network: Network,
    /// The owner of this node.
    pub owner: Named,
}

impl CataloguePage {
    /// Results on a page if the search has no limit.
    pub const RESULTS_DEFAULT: usize = 25;
}

/// One release with its card.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelPage {
    pub overview: ModelOverview,
    /// Open and closed issues of all releases of the model.
    pub issues: IssueList,
    /// The authors of the issues.
    pub identities: Identities,
    /// Whether unvetted results and strangers' issues are left out, if there are any.
    pub vetted_only: bool,
}

/// A model's news as a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedPage<'a> {
    /// Who owns the model.
    pub owner: Author,
    /// Name of the model.
    pub model: String,
    /// The release whose page the feed belongs to.
    pub release: RecordId,
    /// When that was published.
    pub published_at_ms: u64,
    /// `http://host:port` of the pages, if known; links are relative to it.
    pub base: Option<String>,
    /// Oldest first.
    pub items: &'a [News],
}

/// The issues of a model.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IssueList {
    /// What `fieldmark issue open` calls the model.
    pub reference: String,
    /// Issues to show, in order.
    pub issues: Vec<IssueRow>,
    /// What is left out of a flood, by author.
    pub hidden: Vec<CollapsedRow>,
}

/// All challenges a node knows.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ChallengesPage {
    /// The challenges, in order.
    pub challenges: Vec<ChallengeSummary>,
    /// Their operators.
    pub identities: Identities,
    /// Whether unvetted challenges are left out, if there are any.
    pub vetted_only: bool,
}

/// One challenge in the list.
#[derive(Debug, Clone, PartialEq)]
pub struct ChallengeSummary {
    /// Its terms and state.
    pub row: ChallengeRow,
    /// `name@version` of the highest field score, once released.
    pub leader: Option<String>,
    /// Reasons to doubt that result.
    pub warnings: Vec<fieldmark_results::Warning>,
}

/// One challenge with its leaderboard.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ChallengePage<'a> {
    /// The leaderboard, whatever its phase.
    pub board: &'a Board,
    /// Where it stands in its life.
    pub stage: Stage,
    /// Its windows in a row; shown where there are several.
    pub trend: Option<&'a Trend>,
    /// What this node timed of its models.
    pub speeds: &'a BTreeMap<RecordId, Speed>,
    /// The slices with words for people.
    pub slices: &'a [Slice],
    /// Its witnesses, and what else its operator and its authors tried.
    pub disclosures: &'a Disclosures,
    /// Models that their authors asked to enter in its series.
    pub submissions: &'a [SubmissionRow],
    /// The operator, the committee and the publishers of the models.
    pub identities: &'a Identities,
    /// Reports received so far, where this node knows.
    pub reports: Option<u64>,
    /// How to take part in its series.
    pub directions: Option<&'a Directions>,
}

/// One campaign.
#[derive(Debug, Clone, Copy)]
pub struct CampaignPage<'a> {
    pub campaign: &'a CampaignSummary,
    /// The released statistics and effects, if it is on tables.
    pub table: Option<&'a JointTable>,
    /// The comparison of its result with its base model, once there is one.
    pub board: Option<&'a Board>,
    pub identities: &'a Identities,
    /// How to join it.
    pub directions: Option<&'a Directions>,
}

impl<'a> CampaignPage<'a> {
    /// The page with nothing but the campaign's summary.
    #[must_use]
    pub const fn of(campaign: &'a CampaignSummary) -> Self {
        Self {
            campaign,
            table: None,
            board: None,
            identities: Identities::NONE,
            directions: None,
        }
    }
}

/// What a node tells the public about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusPage {
    /// The node's name.
    pub node: String,
    /// The network it belongs to.
    pub network: String,
    /// Version of the program.
    pub version: String,
    /// Who answers for it.
    pub identity: PublicKey,
    /// The node's own key.
    pub node_key: PublicKey,
    /// Its roles: `aggregator`, `contributor`, `provider`, …
    pub roles: Vec<String>,
    pub peers: u64,
    pub logs: u64,
    pub records: u64,
    /// Logs that ended in a fork.
    pub forks: u64,
    pub releases: u64,
    pub challenges: u64,
}
