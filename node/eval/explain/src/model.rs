//! What a model is asked, and by whom.

use std::collections::BTreeMap;

use fieldmark_node_data::View;

use crate::{Answer, ExplainError, Form, Truth};

/// Most inputs that a model is handed at once.
const BATCH_MAX: usize = 4096;
/// Bytes of inputs from which on a batch takes no further one.
const BATCH_BYTES: usize = 32 << 20;
/// Most classes that an error lists.
const LISTED_MAX: usize = 12;

/// Whatever answers questions: a runner, a server, a formula.
pub trait Model {
    /// What ends an explanation.
    type Error: From<ExplainError>;

    /// One answer for each input, in their order.
    ///
    /// # Errors
    /// Whatever keeps the model from answering.
    fn ask(&mut self, inputs: &[Input]) -> Result<Vec<Answer>, Self::Error>;

    /// Hears what the next so many questions are for, to show progress.
    fn begin(&mut self, _purpose: &str, _questions: usize) {}
}

/// What a model is given: a record, or a variant of it.
#[derive(Debug, Clone, PartialEq)]
pub struct Input {
    /// The caller's number of the record that it was made of.
    pub record: usize,
    /// Its numbers, text or picture.
    pub view: View,
    /// Its words, by column.
    pub words: BTreeMap<String, String>,
}

/// A record with what is known of it.
#[derive(Debug, Clone, PartialEq)]
pub struct Example {
    pub id: String,
    pub input: Input,
    pub truth: Option<Truth>,
    /// The slices and groups that it is in, as phrases: `slice night`.
    pub slices: Vec<String>,
    /// Its other views, such as corrupted ones, by slice.
    pub views: Vec<(String, View)>,
}

/// How a model is explained.
#[derive(Debug, Clone, PartialEq)]
pub struct Setting {
    pub form: Form,
    /// The model's classes, in the order of its probabilities.
    pub classes: Vec<String>,
    /// The class that is explained; `None`: the answer.
    pub class: Option<String>,
    /// Regions along a side of a picture; `None`: as many as the questions allow.
    pub regions: Option<usize>,
    pub seed: u64,
}

impl Setting {
    /// That the class which is to be explained is one of the model's.
    ///
    /// # Errors
    /// [`ExplainError::Class`]
    pub fn check(&self) -> Result<(), ExplainError> {
        let Some(class) = self.class.clone().filter(|class| !self.classes.contains(class)) else {
            return Ok(());
        };
        let listed: Vec<&str> = self.classes.iter().take(LISTED_MAX).map(String::as_str).collect();
        let known = match self.classes.len() {
            0 => "no classes".to_owned(),
            1..=LISTED_MAX => listed.join(", "),
            _ => format!("{}, …", listed.join(", ")),
        };
        Err(ExplainError::Class { class, known })
    }
}

/// Asks about inputs that are made as they are needed, and keeps what `keep` makes of each answer with its place.
pub(crate) fn ask_all<M: Model, T>(
    model: &mut M,
    inputs: impl Iterator<Item = Input>,
    mut keep: impl FnMut(usize, Answer) -> T,
) -> Result<Vec<T>, M::Error> {
    let (mut inputs, mut kept) = (inputs.peekable(), Vec::new());
    while inputs.peek().is_some() {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_MAX
            && bytes < BATCH_BYTES
            && let Some(input) = inputs.next()
        {
            bytes += input.view.bytes() + input.words.values().map(String::len).sum::<usize>();
            batch.push(input);
        }
        let answers = model.ask(&batch)?;
        let (asked, answered) = (batch.len(), answers.len());
        if asked != answered {
            return Err(ExplainError::Answers { asked, answered }.into());
        }
        for answer in answers {
            if !answer.is_finite() {
                return Err(ExplainError::NotANumber.into());
            }
            kept.push(keep(kept.len(), answer));
        }
    }
    Ok(kept)
}
