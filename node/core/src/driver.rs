//! Joins the machines to a store: batches go to an overlay that later reads see, one synced write
//! commits many inputs, and outputs are handed out only after it.

use std::collections::VecDeque;

use fieldmark_ledger::store::Pending;
use fieldmark_protocol::machine::{Column, Store, StoreError};

use crate::io::{Input, Output};
use crate::node::NodeCore;

/// Most inputs that wait for the guards. Further ones are handled at once.
const WAITING_MAX: usize = 4_096;

/// A node's machines with their store. The node's core thread and the simulator both run this.
#[derive(Debug)]
pub struct Driver<S> {
    core: NodeCore,
    store: S,
    /// Inputs that wait for the guards, oldest first.
    waiting: Vec<Input>,
}

impl<S: Store> Driver<S> {
    /// Joins machines and store.
    pub fn new(core: NodeCore, store: S) -> Self {
        Self {
            core,
            store,
            waiting: Vec::new(),
        }
    }

    /// The store, for views.
    pub fn store(&self) -> &S {
        &self.store
    }

    /// Takes a node apart, as a crash does: what was not committed is gone.
    pub fn into_store(self) -> S {
        self.store
    }

    /// Mixes fresh entropy into the machines' generator; see [`NodeCore::refresh`].
    pub fn refresh(&mut self, entropy: &[u8]) {
        self.core.refresh(entropy);
    }

    /// Handles inputs and commits what they wrote, in one synced write; returns everything else that
    /// is to be done, in order.
    ///
    /// A value that cannot be read is set aside ([`crate::recovery`]), and the machines start anew from the store, because
    /// they may have stopped half way. What the user asked for is done again then; what a peer sent, peers send again.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails; nothing of these inputs has left then, and the node must
    /// stop.
    pub fn step(
        &mut self,
        inputs: impl IntoIterator<Item = (u64, Input)>,
    ) -> Result<Vec<Output>, StoreError> {
        let mut pending = Pending::new();
        let mut effects = Vec::new();
        let mut inputs: VecDeque<(u64, Input)> = inputs.into_iter().collect();
        let last_ms = inputs.back().map_or(0, |(now, _)| *now);
        while let Some((now, input)) = inputs.pop_front() {
            // The guards change only while an input is handled, so a timer stands in for the one that waits.
            let must_wait = self.waiting.len() < WAITING_MAX && self.core.must_wait(now, &input);
            let input = if must_wait {
                self.waiting.push(input);
                Input::Timer
            } else {
                input
            };
            let asked = input.asked_here();
            match self.core.handle(now, input, &pending.over(&self.store)) {
                Ok(()) => {}
                Err(StoreError::Damaged(damage)) => {
                    let begins = self
                        .core
                        .repair(now, &damage, asked, &pending.over(&self.store))?;
                    begins
                        .into_iter()
                        .rev()
                        .for_each(|input| inputs.push_front((now, input)));
                }
                Err(error) => return Err(error),
            }
            while let Some(output) = self.core.poll() {
                match output {
                    Output::Persist(batch) => pending.absorb(batch),
                    other => effects.push(other),
                }
            }
            let ready = Vec::from_iter(
                self.waiting
                    .extract_if(.., |input| !self.core.must_wait(now, input)),
            );
            ready
                .into_iter()
                .rev()
                .for_each(|input| inputs.push_front((now, input)));
        }
        if !pending.is_empty() {
            let mark = self.core.next_mark(last_ms, &pending.over(&self.store))?;
            let mut writes = pending.into_batch();
            if let Some((mark, has_signed)) = mark {
                let has_spent = writes
                    .writes()
                    .iter()
                    .any(|write| matches!(write.column, Column::Budgets | Column::Contributions));
                mark.put(&mut writes);
                effects.insert(
                    0,
                    Output::Mark {
                        mark,
                        must_sync: has_signed || has_spent,
                    },
                );
            }
            self.store.commit(&writes)?;
        }
        Ok(effects)
    }
}

#[cfg(test)]
mod tests {
    use crate::lone_node::Node;

    #[test]
    fn a_copy_that_gets_other_entropy_draws_other_numbers() {
        let drawn = |entropy: Option<&[u8]>| {
            let mut node = Node::keeping(10, 1_000_000);
            if let Some(entropy) = entropy {
                node.driver.refresh(entropy);
            }
            [node.serve(&[0.9, 0.1]), node.serve(&[0.9, 0.1])]
        };
        assert_eq!(drawn(None), drawn(None));
        assert_eq!(drawn(Some(b"one")), drawn(Some(b"one")));
        let [one, other, kept] = [drawn(Some(b"one")), drawn(Some(b"other")), drawn(None)];
        assert!(one.iter().all(|id| !other.contains(id) && !kept.contains(id)));
    }
}
