//! The public web pages of Fieldmark: views in, HTML out.
//!
//! What it does not do: no IO, no clock, no loads, and no script but one: pages about something that
//! changes renew themselves when the node says so by server-sent events (`live.js`, allowed by its hash);
//! without scripts they read the same. The file about compared models has one too, which asks nobody (`comparison.js`). Whoever serves the pages turns ledger views into the structs of
//! [`view`] and sends the markup with [`content_security_policy`].
//! Everything in a page that an author wrote is escaped; model cards are rendered by `fieldmark-card`.
//!
//! ```
//! use fieldmark_pages::{ChallengesPage, Site, challenges};
//!
//! let page = challenges(Site::default(), &ChallengesPage::default()).into_string();
//! assert!(page.starts_with("<!DOCTYPE html>"));
//! assert!(!page.contains("<script"));
//! ```

mod campaign;
mod catalogue;
mod challenge;
mod challenges;
mod comparison;
pub mod console;
mod contract;
mod curves;
pub mod directions;
mod evidence;
mod explanation;
mod feed;
mod findings;
mod forest;
mod identity;
mod issues;
mod joining;
mod label;
mod layout;
mod leaderboard;
pub mod metrics;
mod model;
mod model_index;
mod notices;
mod phase;
mod publisher;
mod server;
mod share;
mod simulation;
mod site;
mod status;
mod task;
mod text;
mod traffic;
pub mod view;

pub use campaign::{campaign, campaigns, table_report};
pub use catalogue::catalogue;
pub use challenge::{challenge, standalone, with_distinct_names};
pub use challenges::challenges;
pub use comparison::comparison;
pub use explanation::explanation;
pub use feed::{FEED_ITEMS_MAX, feed};
pub use identity::Identities;
pub use issues::issue;
pub use label::{label, label_content_security_policy};
pub use layout::content_security_policy;
pub use model::model;
pub use model_index::model_index;
pub use publisher::publisher;
pub use server::{ServedModel, ServerPage, server};
pub use share::{badge, every_eval_ever, markdown_table};
pub use simulation::{Comparison, HalfWidth, SimulationPage, simulation};
pub use site::{Links, Paths};
pub use status::{ambiguous, not_found, status};
pub use task::{task, tasks};
pub use text::{count as thousands, quantity, query_value, ranks, utc};
pub use traffic::{
    SATISFACTION_NOTE, estimate_text, period_start, traffic, traffic_findings, traffic_metrics,
};
pub use view::{
    Author, CampaignPage, CataloguePage, ChallengePage, ChallengeSummary, ChallengesPage, FeedPage,
    FrontPage, IssueList, ModelPage, Site, StatusPage,
};
