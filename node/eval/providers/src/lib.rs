//! Servers of language models: found on this machine, known by what they answer, and asked many questions.
//!
//! Private records go to them. So before anything is asked, a server must list the model, and its port must belong to this user or
//! to a service of the system. Models that only seem to run here are refused, and other machines are asked only if the user
//! named them.
//!
//! | module | owns |
//! | --- | --- |
//! | `address` | what the user may write for a server, and whether that is this machine |
//! | `owner` | whose process listens at a port |
//! | `client` | requests over HTTP: key, time limits, connections that stay open |
//! | `resolver` | the addresses of a server's name, remembered for a while |
//! | `server` | which servers there are, and what runs behind them |
//! | `listing` | the models of a server, and which servers have the one that is meant |
//! | `ask` | one question, in the words of each engine |
//! | `reply` | what the answers of all engines have in common |
//! | `pace` | how many questions a server gets at a time, and when it is left alone |
//! | `queue` | which question goes to which server next, and what to do when one fails |
//! | `work` | many questions at the same time |
//! | `kept` | answers on disk, so that nothing is asked twice |

mod address;
mod ask;
mod client;
mod kept;
mod listing;
mod owner;
mod pace;
mod queue;
mod reply;
mod resolver;
mod server;
mod work;

pub use ask::AskError;
pub use kept::{Forgotten, Kept};
pub use listing::{Listed, ModelServers, NoModel, Served, that_have};
pub use server::{Engine, Server, ServerError};
pub use work::{Effort, Stopped, Unanswered, ask_all};
