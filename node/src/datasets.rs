//! Reads registered datasets. Independent of a running node.

pub(crate) mod checked;
pub(crate) mod sketch;
