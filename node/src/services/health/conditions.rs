//! The list of health conditions. Each also has a runbook entry and an example alert rule.

use fieldmark_api::health::HealthProblem;

/// A state of the node that needs its owner's attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Condition {
    /// Stable, because scripts and alert rules match on it.
    pub(crate) name: &'static str,
    /// A description that quotes no data, for the log.
    pub(super) summary: &'static str,
    pub(super) remedy: &'static str,
}

pub(crate) const ALL: [Condition; 18] = [
    UNRECONCILED,
    CLOCK,
    DISK,
    BACKUP,
    BUDGET,
    CONSENT,
    SKIPPED,
    REFUSED,
    FAILED,
    EMPTY,
    CAMPAIGN_WAITING,
    STALE,
    AGGREGATOR,
    UNCONFIRMED_KEYS,
    EXPOSED,
    ROWS_AS_UNITS,
    RETIRED,
    UNCHECKED,
];

/// The conditions that reveal nothing about datasets, budgets or consents.
pub(crate) const PUBLIC: [Condition; 2] = [CLOCK, DISK];

pub(super) const UNRECONCILED: Condition = Condition {
    name: "unreconciled",
    summary: "the store was restored or rolled back, so the node sends no reports",
    remedy: "let the node reach its peers, then run `fieldmark budget reconcile`",
};
pub(super) const CLOCK: Condition = Condition {
    name: "clock",
    summary: "this machine's clock may be wrong",
    remedy: "check the time on this machine and on its peers, and correct the wrong clock, because \
        windows open and close at fixed times",
};
pub(super) const DISK: Condition = Condition {
    name: "disk",
    summary: "the data directory's disk is nearly full",
    remedy: "free up disk space, or use --home to choose a data directory on another disk",
};
pub(super) const BACKUP: Condition = Condition {
    name: "backup",
    summary: "the node has no recent backup",
    remedy: "run `fieldmark backup FILE`, and keep the file on another machine",
};
pub(super) const BUDGET: Condition = Condition {
    name: "budget",
    summary: "a privacy budget is nearly spent",
    remedy: "see what remains with `fieldmark budget`, and leave the series that you do not need; after \
             a restore, `fieldmark budget reconcile --persons DATASET` spares new persons",
};
pub(super) const CONSENT: Condition = Condition {
    name: "consent-waiting",
    summary: "a consent waits for its owner's decision",
    remedy: "review it with `fieldmark consents`, then join again or leave; approvers decide in \
        `fieldmark console`",
};
pub(super) const SKIPPED: Condition = Condition {
    name: "window-skipped",
    summary: "the node skipped the latest window of a series",
    remedy: "fix the cause before the next window; `fieldmark consents` lists the skipped windows",
};
pub(super) const REFUSED: Condition = Condition {
    name: "window-refused",
    summary: "the leader refused the latest report to a series",
    remedy: "check this machine's clock, and ask the operator whether this identity is eligible",
};
pub(super) const FAILED: Condition = Condition {
    name: "window-failed",
    summary: "the latest report to a series was not counted",
    remedy: "fix the cause before the next window; if the window was aborted, contact its operator",
};
pub(super) const EMPTY: Condition = Condition {
    name: "window-empty",
    summary: "the latest report to a series had no labelled records",
    remedy: "check that predictions and labels arrive in time (`fieldmark feedback windows`), that the \
        dataset is readable, and that its persons have budget left",
};
pub(super) const CAMPAIGN_WAITING: Condition = Condition {
    name: "campaign-waiting",
    summary: "a campaign waits, because fewer companies are ready than a round needs",
    remedy: "ask the missing companies to start their nodes, or another eligible one to join; otherwise the \
             operator runs `fieldmark campaign stop NAME --reason TEXT`",
};
pub(super) const STALE: Condition = Condition {
    name: "dataset-stale",
    summary: "a followed dataset could not be refreshed, so reports use its previous snapshot",
    remedy: "check its file, then run `fieldmark data refresh NAME`",
};
pub(super) const AGGREGATOR: Condition = Condition {
    name: "aggregator-gone",
    summary: "an aggregator of a series is revoked, removed or unreachable",
    remedy: "contact the aggregator's owner; if it will not return, the operator aborts its open windows \
             and runs `fieldmark feedback next NAME --committee FIRST,SECOND` (or `challenge next`); a sent \
             report is then refunded with `fieldmark budget refund CHALLENGE --trust-abort`",
};
pub(super) const UNCONFIRMED_KEYS: Condition = Condition {
    name: "trusted-alone",
    summary: "aggregators that an earlier version or an editor stored without a set count as one set",
    remedy: "for each committee, run `fieldmark trust add FIRST SECOND`; to trust an aggregator by itself, run \
             `fieldmark trust add --alone IDENTITY`",
};
pub(super) const EXPOSED: Condition = Condition {
    name: "restricted-exposed",
    summary: "a restricted release of an earlier version serves its categories or its sample to anyone",
    remedy: "publish the package again with a higher version, and remove the old release here and at its mirrors with `fieldmark model rm MODEL`. While \
             a window measures it, that needs --force, and new companies then cannot fetch it. What was public may have been copied",
};
pub(super) const ROWS_AS_UNITS: Condition = Condition {
    name: "persons-unprotected",
    summary: "a dataset names persons, but its budget and its intervals treat each row as independent",
    remedy: "register it again with --person COLUMN, which keeps its spending, or with --person none if its rows are independent",
};
pub(super) const RETIRED: Condition = Condition {
    name: "series-retired",
    summary: "a series or campaign has earlier rules that can give wrong scores, so it gets no further window or report",
    remedy: "its operator stops it and creates it again; companies leave it and join the new one",
};
pub(super) const UNCHECKED: Condition = Condition {
    name: "check-failed",
    summary: "a health check failed, so other conditions may go unnoticed",
    remedy: "check the disk; if the store is damaged, restore a backup",
};

impl Condition {
    pub(super) fn problem(self, detail: impl Into<String>) -> HealthProblem {
        HealthProblem {
            condition: self.name.to_owned(),
            detail: detail.into(),
            remedy: self.remedy.to_owned(),
        }
    }

    pub(crate) fn is_among(self, problems: &[HealthProblem]) -> bool {
        problems.iter().any(|problem| problem.condition == self.name)
    }
}
