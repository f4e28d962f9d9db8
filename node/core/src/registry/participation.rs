//! Who may contribute to a task, and the proof that a report was counted.

use std::collections::BTreeSet;

use fieldmark_api::challenges::Included;
use fieldmark_ledger::batch::BatchView;
use fieldmark_ledger::endorsement::{self, Standing};
use fieldmark_ledger::series::Series;
use fieldmark_protocol::access::ReportProof;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::endorsement::invitee_role;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::task::{CONTRIBUTOR_ROLE, Eligibility, Task};
use fieldmark_protocol::{PublicKey, RecordId, ReportId, SecretKey, groups, merkle, wire};
use prost::Message;

pub(crate) const RECEIPT: u8 = b'r';
pub(crate) const INCLUSION: u8 = b'i';
pub(crate) const OPENING: u8 = b'n';
/// Most endorsed identities that are searched for eligible ones. With more, a window waits for its deadline.
const SUBJECTS_MAX: usize = 4_096;

/// Whether an identity may contribute to a task; `None` when an endorsement or its admission could still arrive.
/// `record` is the Task record, or any other record of its series.
pub(crate) fn eligible(
    store: &dyn Read,
    (record, task): (&RecordId, &Task),
    contributor: &PublicKey,
) -> Result<Option<bool>, StoreError> {
    let endorsers = match (&task.eligibility, task.eligibility.admits(contributor)) {
        (_, Some(admitted)) => return Ok(Some(admitted)),
        (Eligibility::EndorsedBy(endorsers), None) => endorsers,
        (Eligibility::Members, None) => return crate::kernel::roster::is_member(store, contributor),
        (Eligibility::Invited(_), None) => return invited(store, record, contributor),
        _ => return Ok(Some(false)),
    };
    endorsement::standing(store, endorsers, contributor, CONTRIBUTOR_ROLE, task.closes_at_ms).map(decided)
}

/// How many reports complete a feedback window: one from every identity that is eligible now, and never fewer than a result needs.
/// `None` if the window does not [close that way](Task::closes_when_complete).
pub(crate) fn complete_at(
    store: &dyn Read,
    (record, task): (&RecordId, &Task),
) -> Result<Option<u64>, StoreError> {
    if !task.closes_when_complete() {
        return Ok(None);
    }
    let mut candidates = match &task.eligibility {
        Eligibility::List(listed) => return Ok(Some(listed.len() as u64)),
        Eligibility::Invited(listed) => listed.clone(),
        _ => BTreeSet::new(),
    };
    let subjects = endorsement::subjects(store, SUBJECTS_MAX + 1)?;
    if subjects.len() > SUBJECTS_MAX {
        return Ok(None);
    }
    candidates.extend(subjects);
    let mut count = 0;
    for candidate in &candidates {
        count += u64::from(eligible(store, (record, task), candidate)? == Some(true));
    }
    Ok(Some(task.reports_needed().max(count)))
}

/// Whether the operator has admitted an identity to the series of a record. Removal from a private network overrides that.
fn invited(store: &dyn Read, record: &RecordId, identity: &PublicKey) -> Result<Option<bool>, StoreError> {
    if crate::kernel::roster::is_member(store, identity)? == Some(false) {
        return Ok(Some(false));
    }
    let Some(series) = Series::of(store, record)? else {
        return Ok(None);
    };
    let role = invitee_role(&series.id);
    endorsement::standing(store, &[series.operator].into(), identity, &role, u64::MAX).map(decided)
}

const fn decided(standing: Standing) -> Option<bool> {
    match standing {
        Standing::Endorsed => Some(true),
        Standing::Unknown => None,
        _ => Some(false),
    }
}

/// The opening of the report that a node of this identity makes for a batch. It is pseudorandom, so nobody else can predict the
/// report's id, and a node that has lost its store still recognises that id.
pub(crate) fn opening(identity: &SecretKey, node: &PublicKey, batch: BatchId) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new_derive_key("fieldmark/v1/report-opening");
    hasher
        .update(identity.seed().as_slice())
        .update(node.as_bytes())
        .update(&batch.key());
    let mut opening = [0; 16];
    hasher.finalize_xof().fill(&mut opening);
    opening
}

/// The id of a contributor's report with this opening.
pub(crate) fn report_id(contributor: &PublicKey, opening: &[u8; 16]) -> ReportId {
    let domain = b"fieldmark/v1/report-id\0".as_slice();
    let hash = ContentHash::of(&[domain, contributor.as_bytes(), opening].concat());
    ReportId::new(hash.as_bytes().first_chunk().copied().unwrap_or_default())
}

/// The path in `inclusion`, if it leads from the report to the root that the committee agreed on.
pub(crate) fn verified(
    task: &Task,
    view: &BatchView,
    report: &ReportId,
    inclusion: &wire::Inclusion,
) -> Option<Included> {
    let transcript = view.transcript()?;
    let path: Vec<ContentHash> = inclusion
        .path
        .iter()
        .map(|hash| ContentHash::from_slice(hash).ok())
        .collect::<Option<_>>()?;
    let index = usize::try_from(inclusion.index).ok()?;
    let count = usize::try_from(inclusion.count).ok()?;
    let holds = inclusion.count == transcript.count
        && path.len() <= 64
        && merkle::verify(report, index, count, &path, &transcript.report_root);
    let groups = task.groups(transcript.count);
    let group = groups::group_at(index, count, groups).filter(|_| task.has_groups());
    holds.then(|| Included {
        index: inclusion.index,
        group: group.and_then(|group| u64::try_from(group + 1).ok()),
        count: inclusion.count,
        path,
        root: transcript.report_root,
        transcripts: view
            .transcripts()
            .unwrap_or_default()
            .iter()
            .map(|held| held.id)
            .collect(),
    })
}

/// The proof that this node reported to a batch. If the report was left out, its inclusion is empty. Reports of earlier versions have
/// no opening, and so no proof.
pub(crate) fn report_proof(store: &dyn Read, batch: BatchId) -> Result<Option<ReportProof>, StoreError> {
    let [receipt, inclusion, opening] = [RECEIPT, INCLUSION, OPENING]
        .map(|tag| store.get(Column::Contributions, &[&[tag][..], &batch.key()].concat()));
    let inclusion = inclusion?.unwrap_or_default();
    Ok(receipt?.zip(opening?).and_then(|(receipt, opening)| {
        Some(ReportProof {
            receipt: wire::Receipt::decode(receipt.as_slice()).ok()?,
            inclusion: wire::Inclusion::decode(inclusion.as_slice()).ok()?,
            opening: opening.try_into().ok()?,
        })
    }))
}
