//! Names for the messages between libp2p's behaviours and their connection handlers. They are part of its public traits, as one
//! side of an `Either`, but their modules are private.

use libp2p::swarm::derive_prelude::Either;

pub(crate) trait HasLeft {
    type Left;
}

impl<L, R> HasLeft for Either<L, R> {
    type Left = L;
}

/// The left type of an `Either`.
pub(crate) type Left<E> = <E as HasLeft>::Left;
