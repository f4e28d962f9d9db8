//! Options that `challenge join`, `feedback join` and `campaign join` share.

use clap::Args;
use fieldmark_api::joins::{JoinOptions, JoinRequest};
use fieldmark_api::series::JoinKind;
use fieldmark_api::traffic_rate::TrafficRate;

#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Preview without joining or spending privacy budget
    ///
    /// Shows what would be sent and to whom, the most it could reveal, its privacy cost, and whether the node would join.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Join without a question
    ///
    /// Accepts the terms and any warnings, but the label check can still refuse the join.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Accept that anyone may report to the series
    ///
    /// One party could then send all other reports, and read your totals. One window of a challenge does not need this option.
    #[arg(long, hide_short_help = true)]
    pub(crate) open: bool,
    /// State that none of the dataset's records is among the served or logged requests
    ///
    /// A dataset and the traffic of the same model then keep separate privacy budgets. A row that is in both would lose their sum.
    #[arg(long, hide_short_help = true)]
    pub(crate) distinct_traffic: bool,
    /// Use this fraction of the stored requests: 1 (the default), 0.5, 0.25, …
    ///
    /// Applies to `--dataset feedback:MODEL`, and to the requests from before `feedback join`, where 0 uses none. Other values are
    /// rounded down. Heavy traffic needs a lower rate, because the node keeps only a sample of it.
    #[arg(long, value_name = "RATE", hide_short_help = true)]
    pub(crate) traffic_rate: Option<TrafficRate>,
}

impl JoinArgs {
    /// A request with these options, to which each command adds its own.
    pub(crate) fn request(&self, kind: JoinKind, series: &str) -> JoinRequest {
        JoinRequest {
            options: JoinOptions {
                open: self.open,
                distinct_traffic: self.distinct_traffic,
                traffic_rate: self.traffic_rate,
                dry_run: self.dry_run,
                ..JoinOptions::default()
            },
            ..JoinRequest::new(kind, series)
        }
    }
}
