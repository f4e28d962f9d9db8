//! Between tasks and their wire form. What a conversion cannot represent is refused; bounds are
//! checked in the task itself.

use std::collections::BTreeSet;

use super::{
    Aggregator, Eligibility, Privacy, Recurrence, Statistics, Task, TaskError, TaskVersion, Training,
};
use crate::{PublicKey, wire};

/// One source record with everything derived from it.
const UNIT: u32 = 1;

impl Privacy {
    pub(crate) fn from_wire(wire: &wire::PrivacyParameters) -> Self {
        Self {
            epsilon_micro: wire.epsilon_micro,
            delta_pico: wire.delta_pico,
            sigma_squared: wire.sigma_squared,
            l2_squared: wire.l2_squared,
        }
    }

    pub(crate) fn to_wire(self, relation: u32) -> wire::PrivacyParameters {
        wire::PrivacyParameters {
            unit: UNIT,
            relation,
            epsilon_micro: self.epsilon_micro,
            delta_pico: self.delta_pico,
            sigma_squared: self.sigma_squared,
            l2_squared: self.l2_squared,
        }
    }
}

pub(super) fn from_wire(wire: wire::Task) -> Result<Task, TaskError> {
    let statistics = wire.statistics.ok_or(TaskError::Missing("statistics"))?;
    let privacy = wire.privacy.ok_or(TaskError::Missing("privacy parameters"))?;
    let eligibility = wire.eligibility.ok_or(TaskError::Missing("eligibility"))?;
    if privacy.unit != UNIT {
        return Err(TaskError::Unknown {
            what: "privacy unit",
            found: privacy.unit.into(),
        });
    }
    let id = |field| move |source| TaskError::Id { field, source };
    let seat = |a: wire::Aggregator| {
        Ok::<_, TaskError>(Aggregator {
            identity: PublicKey::from_slice(&a.identity).map_err(id("an aggregator's identity"))?,
            node_key: PublicKey::from_slice(&a.node_key).map_err(id("an aggregator's node key"))?,
            hpke_key: PublicKey::from_slice(&a.hpke_key).map_err(id("an aggregator's HPKE key"))?,
        })
    };
    let task = Task {
        version: TaskVersion::stored(wire.protocol_version),
        name: wire.name,
        committee: wire.committee.into_iter().map(seat).collect::<Result<_, _>>()?,
        statistics: Statistics::from_wire(statistics)?,
        privacy: Privacy::from_wire(&privacy),
        eligibility: eligibility_from(&eligibility)?,
        min_batch: wire.min_batch,
        reports_expected: wire.reports_expected,
        opens_at_ms: wire.opens_at_ms,
        closes_at_ms: wire.closes_at_ms,
        window: wire.window,
        patience_ms: wire.patience_ms,
        recurrence: wire.recurrence.as_ref().map(Recurrence::from_wire),
        // A task without groups says nothing of them.
        replicate_groups: wire.replicate_groups.max(1),
        training: wire.training.map(Training::from_wire).transpose()?,
    };
    if privacy.relation != relation(&task) {
        return Err(TaskError::Unknown {
            what: "neighbour relation",
            found: privacy.relation.into(),
        });
    }
    Ok(task)
}

/// The neighbour relation on the wire, which follows from the rest of a task.
const fn relation(task: &Task) -> u32 {
    if task.covers_exchange() { 2 } else { 1 }
}

fn eligibility_from(wire: &wire::Eligibility) -> Result<Eligibility, TaskError> {
    match wire.kind() {
        wire::EligibilityKind::EligibilityOpen => Ok(Eligibility::Open),
        wire::EligibilityKind::EligibilityList => Ok(Eligibility::List(identities(wire)?)),
        wire::EligibilityKind::EligibilityEndorsedBy => Ok(Eligibility::EndorsedBy(identities(wire)?)),
        wire::EligibilityKind::EligibilityMembers => Ok(Eligibility::Members),
        wire::EligibilityKind::EligibilityInvited => Ok(Eligibility::Invited(identities(wire)?)),
        wire::EligibilityKind::EligibilityUnspecified => Err(TaskError::Unknown {
            what: "eligibility",
            found: u64::from(wire.kind.unsigned_abs()),
        }),
    }
}

fn identities(wire: &wire::Eligibility) -> Result<BTreeSet<PublicKey>, TaskError> {
    let source = |source| TaskError::Id {
        field: "an eligible identity",
        source,
    };
    let keys = wire
        .identities
        .iter()
        .map(|k| PublicKey::from_slice(k).map_err(source));
    let keys: Vec<PublicKey> = keys.collect::<Result<_, _>>()?;
    if !keys.is_sorted_by(|a, b| a < b) {
        return Err(TaskError::Order {
            what: "the eligible identities",
        });
    }
    Ok(keys.into_iter().collect())
}

pub(super) fn to_wire(task: &Task) -> wire::Task {
    let bytes = |list: &BTreeSet<PublicKey>| list.iter().map(|k| k.to_vec()).collect();
    let (kind, identities) = match &task.eligibility {
        Eligibility::Open => (wire::EligibilityKind::EligibilityOpen, Vec::new()),
        Eligibility::Members => (wire::EligibilityKind::EligibilityMembers, Vec::new()),
        Eligibility::Invited(list) => (wire::EligibilityKind::EligibilityInvited, bytes(list)),
        Eligibility::List(list) => (wire::EligibilityKind::EligibilityList, bytes(list)),
        Eligibility::EndorsedBy(list) => (wire::EligibilityKind::EligibilityEndorsedBy, bytes(list)),
    };
    let seat = |a: &Aggregator| wire::Aggregator {
        identity: a.identity.to_vec(),
        node_key: a.node_key.to_vec(),
        hpke_key: a.hpke_key.to_vec(),
    };
    wire::Task {
        name: task.name.clone(),
        protocol_version: task.version.to_wire(),
        committee: task.committee.iter().map(seat).collect(),
        statistics: Some(task.statistics.to_wire()),
        privacy: Some(task.privacy.to_wire(relation(task))),
        eligibility: Some(wire::Eligibility {
            kind: kind.into(),
            identities,
        }),
        min_batch: task.min_batch,
        reports_expected: task.reports_expected,
        opens_at_ms: task.opens_at_ms,
        closes_at_ms: task.closes_at_ms,
        window: task.window,
        patience_ms: task.patience_ms,
        recurrence: task.recurrence.map(Recurrence::to_wire),
        replicate_groups: match task.replicate_groups {
            1 => 0,
            groups => groups,
        },
        training: task.training.as_ref().map(Training::to_wire),
    }
}
