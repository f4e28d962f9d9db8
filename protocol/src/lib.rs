//! Identities, records, manifests, tasks and reports of Fieldmark as checked types over canonical
//! bytes, and the contract that every sans-IO machine keeps ([`machine`]).
//!
//! Bytes from peers, files and users enter through constructors that check every bound and return an
//! error; a value of a type in this package is valid. Nothing here reads a clock, a file or a socket.
#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "the standard functions are an independent reference for `libm`"
    )
)]

pub mod access;
pub mod address;
pub mod aggregation;
pub mod archive;
pub mod campaign;
pub mod card;
pub mod challenge;
pub mod cosignature;
pub mod decode;
pub mod defaults;
pub mod encoding;
pub mod endorsement;
pub mod fork;
pub mod groups;
pub mod id;
pub mod invite;
pub mod issue;
pub mod key;
pub mod machine;
pub mod manifest;
pub mod membership;
pub mod merkle;
pub mod proof;
pub mod record;
pub mod release;
pub mod report;
pub mod runtime;
pub mod submission;
pub mod task;
pub mod text;
pub mod trust;
pub mod webhook;

pub use fieldmark_proto::v1 as wire;
pub use id::{PersonId, RecordId, ReportId, ServedId};
pub use key::{PublicKey, SecretKey};
pub use record::{Kind, Record};
pub use runtime::Runtime;
