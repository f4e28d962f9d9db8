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
//! | `request` | the body of a request, for each engine |
//! | `refusal` | what a server objects to when it rejects a request |
//! | `ask` | one request, repeated without what the server refuses |
//! | `embeddings` | requests to an embedding model |
//! | `ollama` | requests to Ollama, and the size of its context |
//! | `reply` | what the answers of all engines have in common |
//! | `pace` | how many questions a server gets at a time, and when it is left alone |
//! | `queue` | which question goes to which server next, and what to do when one fails |
//! | `work` | many questions at the same time |
//! | `kept` | the response cache |
//! | `limits` | the token limit of each attempt, and when a response is final |
//! | `session` | all requests of one command; the entry point is [`Session`] |
//! | `responses` | the responses of one model, and the notes about them |

mod address;
mod ask;
mod client;
mod embeddings;
mod kept;
mod limits;
mod listing;
mod ollama;
mod owner;
mod pace;
mod queue;
mod refusal;
mod reply;
mod request;
mod resolver;
mod responses;
mod server;
mod session;
mod work;

pub use ask::AskError;
pub use kept::{Forgotten, Kept};
pub use listing::{Listed, ModelServers, NoModel, Served, that_have};
pub use responses::Responses;
pub use server::{Engine, Server, ServerError};
pub use session::{Session, SessionError, Watcher};
pub use work::{Effort, Stopped, Unanswered, ask_all};
