//! What the windows of a consent have cost, and whether the owner's limit allows another.

use std::collections::BTreeSet;

use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_fl::privacy::{self, Delta, Epsilon, Rho};
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Consent, Scope};
use crate::kernel::context::Checked;
use crate::kernel::output::CommandError;
use crate::privacy::{budgets, generations};
use crate::series::contributor::{self, Contribution, State};

/// The charges and reports of all consents, which a list reads once.
pub(super) struct Accounts {
    filters: Result<Vec<(String, Filter)>, CommandError>,
    contributions: Vec<Contribution>,
}

impl Accounts {
    pub(super) fn read(store: &dyn Read) -> Result<Self, StoreError> {
        Ok(Self {
            filters: budgets::closed(budgets::filters(store))?,
            contributions: contributor::contributions(store)?,
        })
    }
}

impl Consent {
    pub(super) fn epsilon(&self, rho: Rho) -> f64 {
        match Delta::new(self.delta) {
            Ok(delta) if rho > Rho::ZERO => privacy::epsilon_of(rho, delta),
            _ => 0.0,
        }
    }

    pub(super) fn limit(&self) -> Option<Rho> {
        let epsilon = Epsilon::new(self.choice.epsilon_max?).ok();
        let bound = epsilon.zip(Delta::new(self.delta).ok());
        Some(bound.map_or(Rho::ZERO, |(epsilon, delta)| privacy::rho_limit(epsilon, delta)))
    }

    /// Whether a total cost is within the owner's limit.
    pub(super) fn allows(&self, total: Rho) -> bool {
        // The two conversions round differently, and each is a valid bound.
        let is_within = |limit| Some(total) <= self.limit() || self.epsilon(total) <= limit;
        self.choice.epsilon_max.is_none_or(is_within)
    }

    /// The total cost of the windows that count, and their tasks.
    ///
    /// A window counts from the write that joins it, until its report provably never left, or a standing consent's dataset is
    /// refunded. A campaign repeats aborted rounds, so its steps count while they are charged.
    /// A noisy send time always counts.
    pub(super) fn spent(&self, store: &dyn Read) -> Result<(Rho, BTreeSet<RecordId>), StoreError> {
        self.spent_of(store, &Accounts::read(store)?)
    }

    /// As [`Self::spent`], with accounts that were already read.
    pub(super) fn spent_of(
        &self,
        store: &dyn Read,
        accounts: &Accounts,
    ) -> Result<(Rho, BTreeSet<RecordId>), StoreError> {
        let filters = &accounts.filters;
        let (mut total, mut joined) = (Rho::ZERO, BTreeSet::new());
        let agreed = self
            .enrolment()
            .map(|_| tasks::task(store, &self.terms))
            .transpose()?
            .flatten();
        let windows_max = agreed
            .and_then(|agreed| agreed.task.windows_per_person())
            .unwrap_or(1) as usize;
        let counts_reports = self.choice.scope != Scope::Campaign;
        // Each generation has other records, so it has the limit to itself.
        let earlier = match self.reports_dataset() {
            true => generations::earlier_sources(store, &self.choice.dataset)?,
            false => Vec::new(),
        };
        for own in &accounts.contributions {
            // A dataset is reported again after every window without a result for it, which must not use up the limit.
            let is_repeated = own.state == State::Refunded
                && (self.reports_dataset() || matches!(self.choice.scope, Scope::Challenge(_)));
            // The limit of a feedback series is that of one dataset.
            if self.reports_dataset() && (own.dataset != self.choice.dataset || earlier.contains(&own.source))
            {
                continue;
            }
            let id = contributor::charge_id(own.batch());
            let mut charges = filters
                .iter()
                .flatten()
                .filter_map(|(_, filter)| filter.charge(&id));
            let rho = match self.tracked(&own.task) {
                Some(window) => window.rho.saturating_sub(own.covered.unwrap_or_default()),
                // The step was revoked before this row was created.
                None if own.campaign == Some(self.series) => {
                    charges.clone().map(|charge| charge.rho).fold(Rho::ZERO, plus)
                }
                None => continue,
            };
            let was_sent = counts_reports && !own.schedule.held_back;
            let is_charged = charges.any(|charge| charge.state != ChargeState::Refunded || was_sent);
            let counts = !is_repeated
                && (is_charged || filters.is_err() || counts_reports && own.state != State::Failed);
            let mut sources = filters.iter().flatten();
            let time = sources.find_map(|(_, filter)| filter.charge(own.time_charge?.as_bytes()));
            let time = time.map_or(Rho::ZERO, |charge| charge.rho);
            let rho = if counts { plus(rho, time) } else { time };
            total = match self.choice.scope {
                // A request enters only one window, and a person only so many.
                Scope::Feedback(_) if !own.is_per_person || counts && joined.len() >= windows_max => {
                    total.max(rho)
                }
                _ => plus(total, rho),
            };
            joined.extend(counts.then_some(own.task));
        }
        Ok((total, joined))
    }

    /// Whether the owner's limit allows a window at this cost, and leaves `reserve` for later ones.
    pub(in crate::series) fn affords(
        &self,
        store: &dyn Read,
        (task, cost): (&RecordId, Rho),
        reserve: Rho,
    ) -> Checked<()> {
        let Some(limit) = self.choice.epsilon_max else {
            return Ok(Ok(()));
        };
        let (spent, joined) = self.spent(store)?;
        let new = self.tracked(task).filter(|_| !joined.contains(task));
        let total = plus(plus(spent, reserve), new.map_or(Rho::ZERO, |_| cost));
        if self.allows(total) {
            return Ok(Ok(()));
        }
        let message = format!(
            "with this window the series would cost epsilon {:.3} per record, but your limit is {limit}; join with a larger budget",
            (self.epsilon(total) * 1e3).ceil() / 1e3
        );
        Ok(Err(CommandError::new("budget", message)))
    }
}

pub(super) fn plus(one: Rho, other: Rho) -> Rho {
    Rho::from_units(one.units().saturating_add(other.units()))
}
