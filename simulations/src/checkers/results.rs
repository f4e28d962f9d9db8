//! Results: one that an honest node had stays, and honest nodes cosign no other.

use std::collections::BTreeMap;

use fieldmark_ledger::batch::{self, BatchView, Phase};
use fieldmark_ledger::log;
use fieldmark_ledger::payload::Body;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Evidence, Violations};
use crate::participant::HostId;

/// The committee's records of a result, as a host first held them.
pub(crate) type Results = BTreeMap<(HostId, BatchId), Vec<RecordId>>;

/// The batch of a share, if every share of it is on this disk.
pub(crate) fn completed_by(disk: &dyn Read, share: &RecordId) -> Result<Option<BatchView>, StoreError> {
    let Some(Body::Share(share)) = log::record(disk, share)?.as_ref().and_then(Body::of) else {
        return Ok(None);
    };
    Ok(Some(batch::batch(disk, share.batch)?).filter(|view| view.phase == Phase::Released))
}

/// Every honest node ends with each result that it had during the run, made of the same records.
pub(crate) fn stay(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    for witness in &evidence.witnesses {
        for ((_, id), had) in evidence
            .results
            .iter()
            .filter(|((host, _), _)| *host == witness.host)
        {
            let (name, task) = (&witness.participant.name, id.task.short());
            let view = batch::batch(&witness.store, *id)?;
            if view.phase != Phase::Released {
                violations.push(format!("{name} lost the result of task {task}"));
            } else if view.records() != *had {
                violations.push(format!("{name} replaced the result of task {task}"));
            }
        }
    }
    Ok(violations)
}

/// What an honest node cosigned is the result that every honest node has.
pub(crate) fn cosignatures_agree(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    for signer in &evidence.witnesses {
        for (_, id) in log::places(&signer.store, &signer.participant.node_key(), 0)? {
            let Some(Body::Cosignature(signed)) =
                log::record(&signer.store, &id)?.as_ref().and_then(Body::of)
            else {
                continue;
            };
            for reader in &evidence.witnesses {
                let view = batch::batch(&reader.store, signed.batch)?;
                if view.phase != Phase::Released || view.records() != signed.records {
                    let (signer, reader) = (&signer.participant.name, &reader.participant.name);
                    violations.push(format!("{signer} cosigned a result that {reader} does not have"));
                    break;
                }
            }
        }
    }
    Ok(violations)
}
