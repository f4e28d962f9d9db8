//! Releases and their files: publishing, fetching, storage and access.

pub mod access;
pub mod announce;
pub mod blobs;
pub mod inventory;
pub(crate) mod issues;
pub mod lifecycle;
pub mod news;
pub(crate) mod participation;
pub mod publishing;
