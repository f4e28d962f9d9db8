//! Privacy, secure aggregation, metrics and ranking of Fieldmark.
//!
//! A task's statistics are one bounded integer vector ([`schema`]). A contributor measures its
//! records, shards the sum among k aggregators with a proof of its bounds ([`vdaf`], [`seal`]),
//! and each aggregator adds exact discrete Gaussian noise ([`noise`]) calibrated to the task's
//! (ε, δ) ([`privacy`]), which the contributor's filter has charged ([`budget`]). The sum of the
//! k noisy shares is read as scores with intervals ([`interval`]), further metrics ([`metrics`]), rank
//! sets ([`rank`]) and a table ([`board`]).
//!
//! Gradients are reported the same way ([`gradient`]), and [`training`] moves a model by what was released of them.
//! [`head`] trains a linear head on frozen features with such reports, and [`table`] an additive model.
//!
//! Everything here is pure: no socket, file, clock, thread or entropy of its own; randomness
//! arrives as seeds or generators. What the package deliberately does not know: identities,
//! signatures, records of the ledger and wire messages.
#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "the standard functions are an independent reference for `libm`"
    )
)]

#[cfg(any(test, feature = "test-support"))]
pub mod audit;
pub mod board;
pub mod bradley_terry;
pub mod budget;
pub mod cast;
pub mod corrupt;
pub mod coverage;
pub mod drift;
pub mod findings;
pub mod gradient;
pub mod head;
pub mod holdout;
pub mod improvement;
pub mod interval;
pub mod jobs;
pub mod label_check;
pub mod metrics;
pub mod noise;
pub mod normal;
pub mod omissions;
pub mod paired;
pub mod privacy;
pub mod rank;
pub mod registry;
pub mod regression;
pub mod rehearsal;
pub mod schema;
pub mod seal;
pub mod selection;
pub mod sites;
pub mod softmax;
pub mod splitmix;
mod student;
pub mod synthetic;
pub mod table;
pub mod training;
pub mod vdaf;
pub mod widening;
