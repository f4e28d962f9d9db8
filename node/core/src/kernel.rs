//! What every state machine uses. It knows no feature.

pub mod admission_rules;
pub mod audit;
pub mod author;
pub(crate) mod clocks;
pub mod company_policy;
pub mod connections;
pub mod context;
pub mod coverage;
pub(crate) mod damage;
pub(crate) mod guard;
pub mod limits;
pub(crate) mod machine;
pub mod mark;
pub mod names;
pub mod output;
pub mod own_log;
pub mod retention;
pub mod roster;
pub mod rpc;
pub(crate) mod table;
