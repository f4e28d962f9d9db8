//! Why a model answers as it does, found by questions alone. No IO: the caller's [`Model`] does the asking, and all
//! chance follows from a seed.
//!
//! | module | owns |
//! | --- | --- |
//! | `model`, `answer` | what a model is asked, and what it answers |
//! | `form`, `parts` | the columns, words or regions of a record, and the record without some of them |
//! | `shapley` | one record: what each part added to the answer |
//! | `overview` | a dataset: its score, and the records that teach most |
//! | `importance`, `correlated` | how far the score falls when columns are shuffled, alone and together |
//! | `suspects` | what goes with wrong answers |
//! | `budget` | how many questions are asked where nobody says |
//! | `report`, `wording` | the results, and their words for terminal and pages |

mod answer;
mod budget;
mod correlated;
mod error;
mod form;
mod importance;
mod model;
mod overview;
mod parts;
mod report;
mod shapley;
mod statistics;
mod suspects;
#[cfg(test)]
mod tests;
mod wording;

pub use answer::{Answer, Truth};
pub use budget::{Budget, Weight};
pub use correlated::correlated;
pub use error::ExplainError;
pub use form::{Column, Form, Place, Shape};
pub use model::{Example, Input, Model, Setting};
pub use overview::{Studied, study};
pub use report::{
    Correlated, Explanation, Importance, Map, Overview, Part, PartKind, Rate, Report, Shuffled, Suspect,
    Suspects,
};
pub use shapley::explain;
pub use wording::{SHADE_MAX, number};
