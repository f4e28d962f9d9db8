//! The states of the windows that this node operates or aggregates, for the log and for metrics.

use std::collections::BTreeMap;

use fieldmark_api::challenges::Stage;
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};

use crate::aggregation::member;
use crate::kernel::context::Context;
use crate::kernel::machine::Machine;
use crate::kernel::output::Transition;
use crate::registry::lifecycle::{self, phase_name};

/// Whether the node with this identity and key operates or aggregates a task.
#[must_use]
pub fn is_own(view: &TaskView, identity: &PublicKey, node: &PublicKey) -> bool {
    view.author == *identity || view.task.seat(node).is_some()
}

/// Logs each state that a window enters, and after a restart the current one.
#[derive(Debug, Default)]
pub(crate) struct Monitor {
    /// Windows that have not ended, with their phase and the state that was logged last.
    windows: BTreeMap<RecordId, (TaskView, Phase, &'static str)>,
    /// The ledger revision at which the phases were read.
    revision: u64,
}

impl Machine for Monitor {
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        tasks::tasks(&ctx.view)?
            .iter()
            .try_for_each(|view| self.task(ctx, view))
    }

    fn task(&mut self, ctx: &mut Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        if is_own(view, &ctx.identity(), &ctx.node_key()) {
            let phase = batch::batch(&ctx.view, view.batch())?.phase;
            if !has_ended(phase) {
                self.windows.insert(view.id, (view.clone(), phase, ""));
            }
        }
        Ok(())
    }

    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for (view, phase, logged) in self.windows.values_mut() {
            let mut abort = None;
            if self.revision != ctx.shared.ledger_revision {
                let batch = batch::batch(&ctx.view, view.batch())?;
                (*phase, abort) = (batch.phase, batch.aborts.first().map(|first| first.value.clone()));
            }
            let state = state(&ctx.view, view, *phase, ctx.now)?;
            if std::mem::replace(logged, state) != state {
                let why = abort.map(|abort| format!(": {}: {}", abort.reason.name(), abort.detail));
                let detail = view.task.name.clone() + &why.unwrap_or_default();
                ctx.log(Transition::new("window", view.id, state, detail));
            }
        }
        self.revision = ctx.shared.ledger_revision;
        self.windows.retain(|_, (_, phase, _)| !has_ended(*phase));
        Ok(())
    }
}

fn has_ended(phase: Phase) -> bool {
    matches!(phase, Phase::Released | Phase::Aborted)
}

/// The stage until the committee has signed something, and then the phase.
fn state(store: &dyn Read, view: &TaskView, phase: Phase, now: u64) -> Result<&'static str, StoreError> {
    Ok(match phase {
        Phase::Open if member::get(store, view.batch(), member::CLOSED, &[])?.is_some() => {
            Stage::Closing.name()
        }
        Phase::Open => lifecycle::stage(&view.task, phase, now).name(),
        _ => phase_name(&phase),
    })
}
