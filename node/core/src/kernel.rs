//! What every state machine uses. It knows no feature.

pub mod audit;
pub mod author;
pub mod context;
pub mod limits;
pub(crate) mod machine;
pub mod output;
pub mod rpc;
pub(crate) mod table;
