//! Releases and their files: publishing, fetching, storage and access.

pub mod access;
pub mod blobs;
pub mod inventory;
pub(crate) mod issues;
pub mod publishing;
