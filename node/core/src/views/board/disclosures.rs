//! What makes selective publication visible: the operator's other challenges, each author's entries, and the witnesses.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::boards::{AuthorEntries, Disclosures, OtherChallenge, Party, Role, Witness, WorseResult};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::board::{self as ledger_board, BoardInputs};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::{catalogue, cosignatures, identity, log};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use super::{Board, BoardError, abort_reason};
use crate::aggregation::reveal;
use crate::registry::lifecycle::phase_name;
use crate::views::verdict::worse_than_parent;

/// Most other challenges that are listed.
const LISTED_MAX: usize = 100;

/// The disclosures of a leaderboard.
///
/// # Errors
/// [`BoardError`] if the challenge is not known, or the store fails.
pub fn disclosures(store: &dyn Read, board: &Board, policy: &TrustPolicy) -> Result<Disclosures, BoardError> {
    let inputs =
        ledger_board::gather(store, &board.challenge)?.ok_or(BoardError::NoChallenge(board.challenge))?;
    let chain = log::places(store, &inputs.challenge.log, 0)?;
    let operator_log: Vec<RecordId> = chain.into_iter().map(|(_, id)| id).collect();
    let mut found = with_log(store, board, &inputs, policy, &operator_log)?;
    for release in &inputs.releases {
        let worse = worse_than_parent(store, release)?.map(|difference| WorseResult {
            release: release.id,
            name: release.label(),
            difference,
        });
        found.worse_than_parent.extend(worse);
    }
    Ok(found)
}

/// The latest window with a result in a challenge's series, or else the challenge itself.
///
/// # Errors
/// [`BoardError`] if the store fails.
pub fn latest(store: &dyn Read, challenge: &RecordId) -> Result<RecordId, BoardError> {
    for window in series::windows(store, challenge)?.iter().rev() {
        let batch = batch::batch(store, window.task.batch())?;
        if batch.phase == Phase::Released && reveal::refusal(&window.task.task, &batch).is_none() {
            return Ok(window.challenge.id);
        }
    }
    Ok(*challenge)
}

/// The disclosures that follow from a proof's records, given the ids of the operator's log as the reader has it.
pub(super) fn with_log(
    store: &dyn Read,
    board: &Board,
    inputs: &BoardInputs,
    policy: &TrustPolicy,
    operator_log: &[RecordId],
) -> Result<Disclosures, StoreError> {
    let own = Window {
        challenge: inputs.challenge.clone(),
        task: inputs.task.clone(),
    };
    let series: Vec<RecordId> = series::windows(store, &own.challenge.id)?
        .iter()
        .map(|window| window.challenge.id)
        .collect();
    let later: BTreeSet<&RecordId> = series
        .iter()
        .skip_while(|id| **id != own.challenge.id)
        .skip(1)
        .collect();
    let (related, mut others) = (series::related(store, &own)?, Vec::new());
    for Window { challenge, task } in &related {
        let batch = batch::batch(store, task.batch())?;
        others.push(OtherChallenge {
            challenge: challenge.id,
            name: challenge.challenge.name.clone(),
            phase: reveal::result_phase(&task.task, &batch).to_owned(),
            abort: abort_reason(&batch).filter(|_| batch.phase == Phase::Aborted),
            opens_at_ms: task.task.opens_at_ms,
            in_series: series.contains(&challenge.id),
        });
    }
    let is_released = |other: &&OtherChallenge| other.phase == phase_name(&Phase::Released);
    let eligible = match &inputs.task.task.eligibility {
        Eligibility::List(listed) | Eligibility::EndorsedBy(listed) | Eligibility::Invited(listed) => {
            listed.iter().map(|key| party(store, *key)).collect()
        }
        _ => Vec::new(),
    };
    let task = &inputs.task.task;
    let sampled = match task.kind() {
        TaskKind::Feedback(_) => None,
        TaskKind::Challenge | TaskKind::Campaign(_) => {
            super::sampled_epsilon(task.privacy.epsilon(), task.privacy.delta())
        }
    };
    Ok(Disclosures {
        conclusion: board.conclusion(),
        epsilon_sampled: sampled.map(super::Fixed::from_f64),
        witnesses: witnesses(store, inputs, policy, operator_log)?,
        eligible: eligible.into_iter().collect::<Result<_, _>>()?,
        authors: authors(store, inputs, &related)?,
        other_challenges_total: others.len(),
        without_result: others.len() - others.iter().filter(is_released).count(),
        operator_forked_at: log::fork(store, &own.challenge.log)?,
        later_windows: later.len(),
        latest: others
            .iter()
            .filter(is_released)
            .rfind(|other| later.contains(&other.challenge))
            .cloned(),
        other_challenges: others.split_off(others.len().saturating_sub(LISTED_MAX)),
        worse_than_parent: Vec::new(),
    })
}

fn party(store: &dyn Read, identity: PublicKey) -> Result<Party, StoreError> {
    let name = identity::name(store, &identity)?;
    Ok(Party { identity, name })
}

fn authors(
    store: &dyn Read,
    inputs: &BoardInputs,
    related: &[Window],
) -> Result<Vec<AuthorEntries>, StoreError> {
    let mut counts = BTreeMap::<PublicKey, (usize, usize)>::new();
    for release in &inputs.releases {
        counts.entry(release.author).or_default().0 += 1;
    }
    let tasks = related.iter().map(|window| &window.task).chain([&inputs.task]);
    for id in tasks
        .flat_map(|view| &view.task.statistics.releases)
        .collect::<BTreeSet<_>>()
    {
        if let Some((_, overall)) =
            catalogue::release(store, id)?.and_then(|view| counts.get_mut(&view.author))
        {
            *overall += 1;
        }
    }
    let entries = |(author, (here, overall))| {
        Ok(AuthorEntries {
            party: party(store, author)?,
            here,
            overall,
        })
    };
    counts.into_iter().map(entries).collect()
}

fn witnesses(
    store: &dyn Read,
    inputs: &BoardInputs,
    policy: &TrustPolicy,
    operator_log: &[RecordId],
) -> Result<Vec<Witness>, StoreError> {
    let named = inputs.cosigners().union(&policy.aggregators).copied().collect();
    let signed = cosignatures::of(store, inputs.batch.batch, &named)?;
    let (records, asked) = (inputs.batch.records(), &inputs.challenge.challenge.witnesses);
    let signers: BTreeSet<&PublicKey> = signed.iter().map(|signed| &signed.author).chain(asked).collect();
    let (committee, mut witnesses) = (&inputs.task.task.committee, Vec::new());
    for identity in signers {
        let own = signed
            .iter()
            .filter(|signed| signed.author == *identity)
            .map(|signed| &signed.value);
        let is_released = inputs.batch.phase == Phase::Released;
        let agreeing = own.clone().filter(|signed| {
            is_released && signed.records == records && signed.challenge == inputs.challenge.id
        });
        let furthest = agreeing.max_by_key(|signed| signed.operator_records);
        let head = |count: u64| operator_log.get(usize::try_from(count.checked_sub(1)?).ok()?);
        let role = match identity {
            _ if *identity == inputs.challenge.author => Role::Operator,
            _ if committee.iter().any(|seat| seat.identity == *identity) => Role::Aggregator,
            _ if asked.contains(identity) => Role::Named,
            _ => Role::Unnamed,
        };
        witnesses.push(Witness {
            party: party(store, *identity)?,
            role,
            cosigned: furthest.is_some(),
            disagrees: own.clone().any(|signed| signed.records != records),
            operator_records: furthest.map_or(0, |signed| signed.operator_records),
            saw_same_log: furthest
                .is_some_and(|signed| head(signed.operator_records) == Some(&signed.operator_head)),
        });
    }
    Ok(witnesses)
}
