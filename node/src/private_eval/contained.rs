//! Keeps a panic in the node's own code with the record that it was working on.
//!
//! If it ended the evaluation, one record would empty the report of all others, which no sensitivity covers.

use std::panic::{AssertUnwindSafe, catch_unwind};

use fieldmark_node_data::Target;
use futures::FutureExt as _;

/// The label of the records on which tests make all such work panic.
#[cfg(test)]
pub(super) const FAULTY_LABEL: &str = "injected-fault";

/// Does work that reads one record, whose label is `target`; `None` if it panics. The work must change no shared state.
pub(super) fn contained<T>(target: &Target, work: impl FnOnce() -> T) -> Option<T> {
    let work = || {
        inject_fault(target);
        work()
    };
    catch_unwind(AssertUnwindSafe(work)).ok()
}

/// The same for work that waits for a model.
pub(super) async fn contained_async<T>(target: &Target, work: impl Future<Output = T>) -> Option<T> {
    let work = async {
        inject_fault(target);
        work.await
    };
    AssertUnwindSafe(work).catch_unwind().await.ok()
}

#[cfg(test)]
fn inject_fault(target: &Target) {
    assert_ne!(target.class(), Some(FAULTY_LABEL));
}

#[cfg(not(test))]
const fn inject_fault(_: &Target) {}
