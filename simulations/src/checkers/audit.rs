//! Audit logs: an intact chain with one entry for each report that left the node and for each record that it signed.

use fieldmark_ledger::log;
use fieldmark_node_core::kernel::audit::Reader;
use fieldmark_protocol::ReportId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Evidence, Violations, Witness};

/// Whether a report has its entry on this disk. The world checks it at the moment that the report leaves.
pub(crate) fn is_logged(disk: &dyn Read, report: &ReportId) -> bool {
    let id = Some(report.to_string());
    Reader::new(disk, 0).is_ok_and(|log| log.flatten().any(|(entry, _)| entry.id == id))
}

/// The log of every honest node is complete, whatever crashes it went through.
pub(super) fn logs_are_complete(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    for witness in &evidence.witnesses {
        let found = log_violations(evidence, witness)?.into_iter();
        violations.extend(found.map(|what| format!("{}: {what}", witness.participant.name)));
    }
    Ok(violations)
}

fn log_violations(evidence: &Evidence, witness: &Witness) -> Result<Violations, StoreError> {
    let mut reader = Reader::new(&witness.store, 0)?;
    let entries = reader.by_ref().map(|read| read.map(|(entry, _)| entry));
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    let broken = reader.finish()?.broken;
    let mut violations =
        Violations::from_iter(broken.map(|at| format!("entry {} is broken: {}", at.seq, at.detail)));
    let with_id = |id: String| Vec::from_iter(entries.iter().filter(|entry| entry.id.as_ref() == Some(&id)));
    for (report, _) in evidence
        .uploads
        .iter()
        .filter(|(_, whose)| **whose == witness.identity)
    {
        match with_id(report.to_string()).as_slice() {
            [one]
                if one.to.len() >= 2
                    && one.dataset.is_some()
                    && one.epsilon.is_some()
                    && one.mode.is_some() => {}
            [one] => violations.push(format!("the entry of a report is incomplete: {one:?}")),
            all => violations.push(format!("report {report} left and has {} entries", all.len())),
        }
    }
    // Identities of acquainted networks have records from before the run; their nodes have none.
    let of_node = log::places(&witness.store, &witness.participant.node_key(), 0)?;
    for id in of_node.iter().map(|(_, id)| id).chain(&evidence.acknowledged) {
        let is_own =
            log::record(&witness.store, id)?.is_some_and(|record| record.header().author == witness.identity);
        if is_own && with_id(id.to_string()).is_empty() {
            violations.push(format!("record {} was signed and has no entry", id.short()));
        }
    }
    Ok(violations)
}
