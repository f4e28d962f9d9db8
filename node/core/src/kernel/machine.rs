//! The events that every state machine of a node receives.

use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::Record;
use fieldmark_protocol::machine::StoreError;

use crate::kernel::context::Context;

/// A state machine. Its fields are lost in a crash; whatever must last is in the store.
pub(crate) trait Machine {
    /// The node has started: resume what the store says was in progress.
    fn start(&mut self, _ctx: &mut Context<'_>) -> Result<(), StoreError> {
        Ok(())
    }

    /// A record was added to the ledger.
    fn stored(&mut self, _ctx: &mut Context<'_>, _record: &Record) -> Result<(), StoreError> {
        Ok(())
    }

    /// A valid task was added to the ledger.
    fn task(&mut self, _ctx: &mut Context<'_>, _task: &TaskView) -> Result<(), StoreError> {
        Ok(())
    }

    /// Does what is due. Called after every input.
    fn tick(&mut self, _ctx: &mut Context<'_>) -> Result<(), StoreError> {
        Ok(())
    }

    /// When something is next due, in milliseconds since 1970.
    fn deadline(&self, _ctx: &Context<'_>) -> u64 {
        u64::MAX
    }
}
