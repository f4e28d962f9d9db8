//! Why a release answered as it did about a prediction that it served, for whoever labels it.
//!
//! The questions go to the loaded model itself, past [`Runners::answer`](crate::inference::runners::Runners): they are not kept as predictions,
//! enter no window, and drift does not see them. Absent columns take the values of other inputs that were kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_explain::{
    Answer, Budget, Column, Example, ExplainError, Explanation, Form, Input, Model, Place, Setting, Shape,
    Weight, explain,
};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::View;
use fieldmark_prediction::{Decoder, Signature};
use fieldmark_protocol::release::{Release, TensorSpec};
use fieldmark_tensors::{Tensor, values};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::inference::runners::ask;
use crate::support::invalid;

/// Somebody waits, so there are so many times fewer questions than `fieldmark explain` asks.
const FEWER: usize = 4;
/// Fewest other inputs that make a background; else absent numbers are 0.
const OTHERS_MIN: usize = 5;
/// Most records of a request to a small model, a large one and a language model: served requests wait behind it.
const ROWS_MAX: [usize; 3] = [256, 8, 1];

/// A served prediction that is to be explained.
#[derive(Debug)]
pub(crate) struct Served {
    pub(crate) id: String,
    pub(crate) release: Release,
    pub(crate) signature: Arc<Signature>,
    /// As it was kept: numbers or a text by the name of each input.
    pub(crate) input: Value,
    /// Those of other predictions of the release.
    pub(crate) others: Vec<Value>,
}

impl Served {
    /// Asks the model, from a thread that may wait, for as long as `is_wanted`.
    ///
    /// # Errors
    /// `invalid` for an input that cannot be divided, `runner` where the model fails.
    pub(crate) fn explained(
        &self,
        model: &fieldmark_serving::Model,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Explanation, CommandError> {
        let signature = &self.signature;
        let unfit = || {
            invalid(format!(
                "the input of prediction {} was not stored in a form that can be explained",
                self.id
            ))
        };
        let (own, sizes) = self.read(&self.input).ok_or_else(unfit)?;
        let others = self.others.iter().filter_map(|other| self.read(other));
        let others = others.filter(|(other, its)| *its == sizes && *other != own);
        let mut others: Vec<Input> = others.map(|(other, _)| other).collect();
        let form = self.form(&own, &sizes);
        let is_blank = others.len() < OTHERS_MIN && matches!(form, Form::Columns(_) | Form::Pixels(_));
        if is_blank {
            others = vec![Input {
                record: 0,
                view: View::Numbers(vec![0.0; sizes.iter().flatten().sum()]),
                words: own
                    .words
                    .keys()
                    .map(|name| (name.clone(), String::new()))
                    .collect(),
            }];
        }
        let decoder = decoder(signature)?;
        let weight = Weight::of(
            self.release.artifacts.iter().map(|file| file.size).sum(),
            signature.is_language,
        );
        let questions = Budget::of(&form, weight).record / FEWER;
        let setting = Setting {
            form,
            classes: decoder.classes().to_vec(),
            class: None,
            regions: None,
            seed: 1,
        };
        let example = Example {
            id: self.id.clone(),
            input: own,
            truth: None,
            slices: Vec::new(),
            views: Vec::new(),
        };
        let [small, large, language] = ROWS_MAX;
        let rows = match weight {
            Weight::Small if signature.is_by_record() => small,
            Weight::Large if signature.is_by_record() => large,
            _ => language,
        };
        let mut asked = Asked {
            served: self,
            model,
            decoder,
            sizes,
            rows,
            is_wanted,
        };
        let background: Vec<&Input> = others.iter().collect();
        let mut found =
            explain(&mut asked, &setting, &example, &background, questions).map_err(|Ended(error)| error)?;
        if is_blank {
            "an input of zeros".clone_into(&mut found.baseline_of);
        }
        Ok(found)
    }

    /// A kept input, with how many numbers each of the release's inputs has; none for a text.
    fn read(&self, kept: &Value) -> Option<(Input, Vec<Option<usize>>)> {
        let (mut numbers, mut words, mut sizes) = (Vec::new(), BTreeMap::new(), Vec::new());
        for spec in &self.release.inputs {
            match kept.get(&spec.name)? {
                Value::String(text) => {
                    words.insert(spec.name.clone(), text.clone());
                    sizes.push(None);
                }
                other => {
                    let values = other.as_array()?;
                    let number = |value: &Value| value.as_f64().or(value.is_null().then_some(f64::NAN));
                    numbers.extend(values.iter().map(number).collect::<Option<Vec<_>>>()?);
                    sizes.push(Some(values.len()));
                }
            }
        }
        let view = View::Numbers(numbers);
        Some((
            Input {
                record: 0,
                view,
                words,
            },
            sizes,
        ))
    }

    fn form(&self, own: &Input, sizes: &[Option<usize>]) -> Form {
        let (mut columns, mut places) = (Vec::new(), 0..);
        for (input, size) in self.signature.inputs.iter().zip(sizes) {
            let Some(size) = *size else {
                let (name, place) = (input.name.clone(), Place::Word(input.name.clone()));
                columns.push(Column { name, place });
                continue;
            };
            let name = |at: usize| match input.columns.get(at) {
                Some(name) => name.clone(),
                None if size == 1 => input.name.clone(),
                None => format!("{}[{at}]", input.name),
            };
            columns.extend((0..size).zip(&mut places).map(|(at, place)| Column {
                name: name(at),
                place: Place::Number(place),
            }));
        }
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        match Shape::told_by(&self.signature, &names) {
            Some(shape) => Form::Pixels(shape),
            None => Form::of_columns(columns, std::iter::once(own)),
        }
    }
}

fn decoder(signature: &Signature) -> Result<Decoder, CommandError> {
    match Decoder::of(signature) {
        Decoder::Vector(_) => Err(invalid(format!(
            "{} predicts neither classes, numbers nor text",
            signature.title
        ))),
        decoder => Ok(decoder),
    }
}

/// Why the questions ended.
struct Ended(CommandError);

impl From<ExplainError> for Ended {
    fn from(error: ExplainError) -> Self {
        Self(invalid(match error {
            ExplainError::Budget { parts, .. } => {
                format!(
                    "explaining {parts} features would take too long on the node; use `fieldmark explain` with a file instead"
                )
            }
            error => error.to_string(),
        }))
    }
}

/// The model, asked with tensors like those that it served.
struct Asked<'a> {
    served: &'a Served,
    model: &'a fieldmark_serving::Model,
    decoder: Decoder,
    sizes: Vec<Option<usize>>,
    /// Most records of a request.
    rows: usize,
    is_wanted: &'a dyn Fn() -> bool,
}

impl Asked<'_> {
    fn tensors(&self, inputs: &[Input]) -> Result<Vec<Tensor>, CommandError> {
        let (specs, mut first) = (&self.served.release.inputs, 0);
        let tensor = |(spec, size): (&TensorSpec, &Option<usize>)| {
            let range = first..first + size.unwrap_or(0);
            first = range.end;
            let data: Vec<Value> = match size {
                None => inputs
                    .iter()
                    .map(|input| json!(input.words.get(&spec.name)))
                    .collect(),
                Some(_) => {
                    let numbers = inputs
                        .iter()
                        .filter_map(|input| input.view.numbers()?.get(range.clone()));
                    numbers.flatten().map(|number| element(spec, *number)).collect()
                }
            };
            // A model that always takes several records gets the one again and again.
            let shape = shape(&spec.shape, inputs.len(), size.unwrap_or(1));
            let count = usize::try_from(shape.iter().product::<i64>()).unwrap_or(0);
            let data: Vec<Value> = data.into_iter().cycle().take(count).collect();
            json!({ "name": spec.name, "shape": shape, "data": data })
        };
        let tensors: Vec<Value> = specs.iter().zip(&self.sizes).map(tensor).collect();
        values::read(&Value::Array(tensors), specs).map_err(|error| invalid(error.to_string()))
    }
}

/// A number as an input's datatype has it in JSON.
fn element(spec: &TensorSpec, number: f64) -> Value {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "it was a whole number before it was kept"
    )]
    match spec.datatype.as_str() {
        "BOOL" => json!(number != 0.0),
        whole if whole.contains("INT") => json!(number as i64),
        _ => json!(number),
    }
}

/// The sizes of so many records with so many elements each. The first free size counts records where it stands first; two
/// further ones are the sides of a square.
fn shape(stated: &[i64], records: usize, elements: usize) -> Vec<i64> {
    let record = stated.get(1..).unwrap_or_default();
    let fixed: i64 = record.iter().filter(|size| **size > 0).product();
    let left = i64::try_from(elements).unwrap_or(0) / fixed.max(1);
    let free = match record.iter().filter(|size| **size < 0).count() {
        2 => left.isqrt(),
        _ => left,
    };
    let size = |(at, size): (usize, &i64)| match (at, *size) {
        (0, ..0) => i64::try_from(records).unwrap_or(0),
        (_, ..0) => free,
        (_, size) => size,
    };
    stated.iter().enumerate().map(size).collect()
}

impl Model for Asked<'_> {
    type Error = Ended;

    fn ask(&mut self, inputs: &[Input]) -> Result<Vec<Answer>, Ended> {
        let mut answers = Vec::with_capacity(inputs.len());
        for some in inputs.chunks(self.rows) {
            if !(self.is_wanted)() {
                return Err(Ended(invalid(
                    "the explanation was cancelled because the client disconnected".to_owned(),
                )));
            }
            let tensors = self.tensors(some).map_err(Ended)?;
            let outputs = Handle::current()
                .block_on(ask(self.model, tensors))
                .map_err(Ended)?;
            let read = self.decoder.decode(&outputs, some.len());
            let read = read.map_err(|error| Ended(CommandError::new("runner", error.to_string())))?;
            answers.extend(
                read.into_iter()
                    .take(some.len())
                    .map(|prediction| Answer::of(&self.decoder, prediction)),
            );
        }
        Ok(answers)
    }
}
