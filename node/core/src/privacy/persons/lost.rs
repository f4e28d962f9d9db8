//! Charges for lost reports. Their persons are unknown, so everyone pays until the owner lists who can have been in them.
//!
//! The listed persons are entered first, and only then are the others released, so an interruption never lowers anybody's spending.

use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::{Batch, Read, StoreError};

use super::{Population, sum, visit};
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{CommandResult, Context, or_refuse};
use crate::kernel::output::Reply;

impl Population {
    /// The admissions of lost reports. Their key is their charge.
    #[must_use]
    pub fn lost_admissions(&self) -> Vec<u32> {
        let lost = self
            .numbered()
            .filter(|(_, admission)| admission.charges == [admission.terms.key]);
        lost.map(|(number, _)| number).collect()
    }

    /// Releases every hold, so that no report is made for the persons who were admitted under one.
    pub(crate) fn release_holds(&mut self) {
        for admission in &mut self.ledger.admissions {
            admission.terms.hold = Rho::ZERO;
        }
        self.is_changed = true;
    }

    /// What a new person has spent, and how many known persons cannot afford a further `cost`.
    pub(crate) fn exhaustion(&self, store: &dyn Read, cost: Rho) -> Result<(Rho, u64), StoreError> {
        let costs = self.costs(self.now);
        let mut exhausted = 0;
        self.each(store, |history| {
            exhausted += u64::from(sum([costs.spent(history), cost]) > self.filter.limit());
        })?;
        Ok((costs.everyone, exhausted))
    }
}

/// Enters persons into admissions, whatever they can afford.
pub(in crate::privacy) fn charge(
    ctx: &mut Context<'_>,
    name: &str,
    admissions: &[u32],
    mut persons: Vec<PersonId>,
) -> CommandResult {
    persons.sort_unstable();
    for number in admissions {
        let mut writes = Batch::new();
        visit(&ctx.view, name, &persons, Some(&mut writes), |_, _| Some(*number))?;
        ctx.persist(writes);
    }
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Leaves admissions to the persons who have been entered from a dataset.
pub(in crate::privacy) fn release_others(
    ctx: &mut Context<'_>,
    name: &str,
    admissions: &[u32],
    dataset: &str,
) -> CommandResult {
    let mut population = or_refuse!(Population::named(&ctx.view, name, ctx.confirmed_now())?);
    for (number, admission) in (0..).zip(&mut population.ledger.admissions) {
        admission.is_everyones &= !admissions.contains(&number);
    }
    population.is_changed = true;
    ctx.write(|writes| population.save(writes));
    let what = format!(
        "stated that only the persons of dataset '{dataset}' can have been in the lost reports of population '{name}'"
    );
    ctx.audit(Entry::new(Action::Budget, what));
    Ok(Ok(Reply::Recorded(Vec::new())))
}
