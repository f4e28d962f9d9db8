//! How a record becomes a prompt for a language model, and its answer a score.
//!
//! | module | owns |
//! | --- | --- |
//! | `question` | what a model is asked, and what it answers |
//! | `task` | the task: from a record to a question, from an answer to a score, and `task.toml` |
//! | `infer` | the task that follows from the data |
//! | `answer` | the answer without its reasoning, and why one cannot be read |
//! | `labels`, `choices`, `json` | what an answer says, of labels, choices or fields |
//! | `conversation` | data that is a conversation with its answer |
//! | `chat` | recorded chat requests, and the text of a response |
//! | `checks` | promptfoo's assertions on a response |
//! | `imported` | tasks of promptfoo and lm-eval |
//! | `judge` | another model's opinion |
//! | `template`, `record` | texts with places for columns, and the cells of records |
//!
//! Nothing here asks a model: a server's client does.

mod answer;
pub mod chat;
mod checks;
mod choices;
mod conversation;
mod error;
mod imported;
mod infer;
mod json;
mod judge;
mod labels;
mod question;
mod record;
mod task;
mod template;

pub use answer::{Unread, final_answer};
pub use error::{DefinitionError, TaskError};
pub use infer::Stated;
pub use judge::{Judge, Preference};
pub use labels::Labels;
pub use question::{Message, Parameters, Question, Record, Reply, Role};
pub use task::{Loaded, Scored, Task, definition::Metric};
