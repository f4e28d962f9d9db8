//! What must hold at the end of a run, over the disks of all honest nodes and what the simulator noted.
//!
//! Each checker is a function from [`Evidence`] to violations, and has a test that plants the bug it
//! looks for. What can be seen in a single write is watched by the disk after each step instead.

mod access;
mod aggregation;
pub(crate) mod audit;
mod budgets;
pub(crate) mod campaigns;
mod committee;
pub(crate) mod consent;
mod ledgers;
pub(crate) mod recovery;
pub(crate) mod results;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::batch;
use fieldmark_ledger::batch::{BatchView, Phase};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, ReportId};

use crate::participant::{HostId, Participant, Role};
use crate::ports::Truth;
use crate::scenario::{Deed, Expect};
use crate::secrecy::Secrets;
use crate::workload::Posed;
use crate::workload::market::Dealings;

/// An honest node's disk after a run.
#[derive(Debug, Clone)]
pub(crate) struct Witness {
    pub(crate) host: HostId,
    pub(crate) identity: PublicKey,
    pub(crate) participant: Participant,
    pub(crate) store: MemoryStore,
}

/// What a run left behind.
#[derive(Debug, Clone)]
pub(crate) struct Evidence {
    pub(crate) witnesses: Vec<Witness>,
    /// Disks of adversaries.
    pub(crate) others: Vec<Witness>,
    /// Whose report is whose, of all that were ever uploaded.
    pub(crate) uploads: BTreeMap<ReportId, PublicKey>,
    /// Who ever uploaded a report to which batch.
    pub(crate) reported: BTreeSet<(BatchId, PublicKey)>,
    /// The first complete result of each batch on each host.
    pub(crate) results: results::Results,
    /// Measurements that nobody else may hold.
    pub(crate) secrets: Secrets,
    /// Identities that forked their log.
    pub(crate) equivocators: Vec<PublicKey>,
    /// Records that a user was told are signed.
    pub(crate) acknowledged: Vec<fieldmark_protocol::RecordId>,
    /// Reports that a contributor holds a receipt for.
    pub(crate) receipts: BTreeMap<(BatchId, PublicKey), ReportId>,
    pub(crate) truth: Truth,
    pub(crate) posed: Option<Posed>,
    pub(crate) dealings: Dealings,
    /// What owners allowed a campaign.
    pub(crate) epsilon_max: f64,
    pub(crate) trust: TrustPolicy,
    pub(crate) expect: Expect,
}

/// What is wrong, in words; empty when everything holds.
pub(crate) type Violations = Vec<String>;

impl Evidence {
    /// The honest nodes with a role.
    fn with(&self, role: impl Fn(Role) -> bool) -> impl Iterator<Item = &Witness> {
        self.witnesses
            .iter()
            .filter(move |witness| role(witness.participant.role))
    }

    /// Everyone with a role, adversaries included.
    fn all(&self, role: impl Fn(Role) -> bool) -> impl Iterator<Item = &Witness> {
        let everyone = self.witnesses.iter().chain(&self.others);
        everyone.filter(move |witness| role(witness.participant.role))
    }

    /// Who does a deed.
    fn who(&self, deed: Deed) -> impl Iterator<Item = &PublicKey> {
        let does = self
            .others
            .iter()
            .filter(move |other| other.participant.deed == Some(deed));
        does.map(|other| &other.identity)
    }

    /// Whether an identity does not follow the protocol.
    fn is_adversary(&self, identity: &PublicKey) -> bool {
        self.others.iter().any(|other| other.identity == *identity)
    }

    /// Every task and its batch, as an honest node sees them: that of the challenge, or those of the campaign.
    fn outcomes(&self) -> Result<Vec<(Task, BatchView)>, StoreError> {
        let Some(anyone) = self.with(|role| role == Role::Operator).next() else {
            return Ok(Vec::new());
        };
        let tasks = match self.posed {
            Some(posed) => posed.tasks(&anyone.store)?,
            None => Vec::new(),
        };
        let outcome = |view: TaskView| {
            let batch = batch::batch(&anyone.store, view.batch())?;
            Ok((view.task, batch))
        };
        tasks.into_iter().map(outcome).collect()
    }
}

/// Runs every checker: some over the whole run, the others over each batch of it.
pub(crate) fn check(evidence: &Evidence) -> Violations {
    type Checker = fn(&Evidence) -> Result<Violations, StoreError>;
    type OfBatch = fn(&Evidence, &Task, &BatchView) -> Result<Violations, StoreError>;
    let checkers: [(&str, Checker); 15] = [
        ("convergence", ledgers::converged),
        ("forks", ledgers::forks_are_proven),
        ("acknowledged records", ledgers::acknowledged_are_held),
        ("audit", audit::logs_are_complete),
        ("boards", ledgers::boards_are_equal),
        ("results", results::stay),
        ("cosignatures", results::cosignatures_agree),
        ("outcome", ended_as_expected),
        ("secrecy", committee::nobody_learns_a_report),
        ("campaign", campaigns::anybody_can_recompute),
        ("blobs", campaigns::blobs_have_records),
        ("withheld shares", campaigns::a_withheld_round_is_repeated),
        ("weights", access::weights_need_a_grant),
        ("grants", access::decisions_survive),
        ("customers", access::customers_are_confidential),
    ];
    let of_batches: [(&str, OfBatch); 7] = [
        ("reports", aggregation::reports_count_once),
        ("aggregate", aggregation::adds_up),
        ("groups", aggregation::groups_are_equal),
        ("budgets", budgets::are_kept),
        ("culprits", committee::culprits_are_named),
        ("silence", committee::silence_has_a_reason),
        ("contributors", committee::contributors_know),
    ];
    let mut violations = Violations::new();
    let mut take = |name: &str, found: Result<Violations, StoreError>| match found {
        Ok(found) => violations.extend(found.into_iter().map(|what| format!("{name}: {what}"))),
        Err(error) => violations.push(format!("{name}: a store is damaged: {error}")),
    };
    for (name, checker) in checkers {
        take(name, checker(evidence));
    }
    match evidence.outcomes() {
        Ok(outcomes) => {
            for (task, view) in &outcomes {
                for (name, checker) in of_batches {
                    take(name, checker(evidence, task, view));
                }
            }
        }
        Err(error) => take("tasks", Err(error)),
    }
    violations
}

/// Name of how the batch ended, for the report.
pub(crate) fn outcome_name(evidence: &Evidence) -> &'static str {
    let last = evidence.outcomes().ok().and_then(|mut all| all.pop());
    last.map_or("none", |(_, view)| {
        fieldmark_node_core::io::phase_name(&view.phase)
    })
}

/// The batch ended as the scenario says.
fn ended_as_expected(evidence: &Evidence) -> Result<Violations, StoreError> {
    let Some((_, view)) = evidence.outcomes()?.pop() else {
        // A campaign can be stopped before its first round, which its own checker looks at.
        let is_campaign = evidence.posed.is_some_and(|posed| posed.task.is_none());
        let missing = (!is_campaign).then(|| "no challenge was created".to_owned());
        return Ok(missing.into_iter().collect());
    };
    let fits = match evidence.expect {
        Expect::Released => view.phase == Phase::Released,
        Expect::Aborted => view.phase == Phase::Aborted,
        // That a batch which is stuck in mid-reveal may be so is looked at on its own.
        Expect::Either => matches!(view.phase, Phase::Released | Phase::Aborted | Phase::Shares),
    };
    let details: Vec<&str> = view
        .aborts
        .iter()
        .map(|abort| abort.value.detail.as_str())
        .collect();
    Ok(if fits {
        Vec::new()
    } else {
        vec![format!("the batch ended {:?} {details:?}", view.phase)]
    })
}
