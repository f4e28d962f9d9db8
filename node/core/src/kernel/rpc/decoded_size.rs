//! Bounds the memory that a message between nodes takes once it is decoded. An empty entry of a list takes two bytes on the
//! wire and a hundred in memory, so a limit on a message's length is not enough.

use fieldmark_proto::walk::{self, FieldSize, Malformed};
use fieldmark_protocol::wire;

/// Most bytes that a message may take in memory: over three times the longest one. Honest ones stay below twice their length.
pub(super) const DECODED_BYTES_MAX: usize = 16 << 20;

/// The messages that have lists in them, and those on the way there.
#[derive(Debug, Clone, Copy)]
pub(super) enum Shape {
    Request,
    Response,
    Frontier,
    Part,
    /// One list of texts or ids, by the number of its field.
    List(u32),
    Holds,
    KeyShare,
    Init,
    Finish,
    Conclusion,
    Records,
    Proofs,
    Outcomes,
    Access,
    Members,
    Received,
    /// Nothing in it repeats.
    Plain,
}

/// Whether a message stays within [`DECODED_BYTES_MAX`].
///
/// # Errors
/// [`Malformed`] for what is no message.
pub(super) fn fits(bytes: &[u8], shape: Shape) -> Result<bool, Malformed> {
    walk::decoded_bytes(bytes, shape, &field).map(|bytes| bytes <= DECODED_BYTES_MAX)
}

/// A field that holds a message decoded into `T`; `()` where it appears once.
const fn holds<T>(shape: Shape) -> Option<FieldSize<Shape>> {
    Some(FieldSize::message::<T>(shape))
}

fn field(shape: Shape, number: u32) -> Option<FieldSize<Shape>> {
    use Shape as S;
    match (shape, number) {
        (S::Part, 4) => holds::<()>(S::Frontier),
        (S::Request | S::Response, 22) => holds::<()>(S::Part),
        (S::Request | S::Response, 23) => holds::<()>(S::Holds),
        (S::Request, 3 | 4) => holds::<()>(S::List(1)),
        (S::Request, 5) | (S::Response, 20) => holds::<()>(S::List(3)),
        (S::Request, 6) | (S::Response, 5) => holds::<()>(S::KeyShare),
        (S::Request, 7) => holds::<()>(S::Init),
        (S::Request, 8) => holds::<()>(S::Finish),
        (S::Request, 9) => holds::<()>(S::Conclusion),
        (S::Request, 24) => holds::<()>(S::Access),
        (S::Access, 1) => holds::<wire::SignedAccessStatement>(S::Plain),
        (S::Request, 26) | (S::Response, 27) => holds::<()>(S::Members),
        (S::Members, 1) => holds::<wire::MemberStatement>(S::Plain),
        (S::Response, 28) => holds::<()>(S::Received),
        (S::Received, 1) => holds::<wire::ReceivedReport>(S::Plain),
        (S::Response, 2) => holds::<()>(S::Records),
        (S::Response, 3) => holds::<()>(S::Proofs),
        (S::Response, 6) => holds::<()>(S::Outcomes),
        (S::Frontier, 1) => holds::<wire::Head>(S::Plain),
        (S::Frontier, 2) => holds::<wire::ProvenFork>(S::Plain),
        (S::Frontier, 3) => holds::<wire::NodeAddress>(S::List(2)),
        (S::Init, 4) => holds::<wire::HelperReport>(S::List(4)),
        (S::Finish, 3) => holds::<wire::VerifyMessage>(S::Plain),
        (S::Conclusion, 4) => holds::<wire::Verdict>(S::Plain),
        (S::Records, 1) => holds::<wire::SignedRecord>(S::Plain),
        (S::Proofs, 1) => holds::<wire::EquivocationProof>(S::Plain),
        (S::Outcomes, 1) => holds::<wire::VerifyOutcome>(S::Plain),
        (S::KeyShare, 5 | 6) | (S::Init, 5) | (S::Conclusion, 3) => Some(FieldSize::texts()),
        (S::Holds, 1 | 3 | 4) => Some(FieldSize::texts()),
        (S::List(of), number) if of == number => Some(FieldSize::texts()),
        _ => None,
    }
}
