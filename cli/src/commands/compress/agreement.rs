//! Where there is no truth, the original's answers stand in for it: the same class, labels or words; R² of predicted numbers; the
//! cosine of anything else, such as embeddings.

use std::collections::BTreeSet;

use anyhow::Context as _;
use fieldmark_node::evaluate::Entrant;
use fieldmark_node_data::Source;
use fieldmark_prediction::{Classifier, Independent, Record, Regressor, Signature, written};
use fieldmark_protocol::manifest::Role;
use fieldmark_tensors::Tensor;

use super::data::Data;
use super::paired::Scores;

/// Records that are read before a model is asked about them.
const STEP: usize = 64;
/// Most numbers of all answers of one model, which are held in memory.
const NUMBERS_MAX: usize = 1 << 27;

/// What a model said of one view.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Prediction {
    Classes(BTreeSet<usize>),
    Words(String),
    Number(f64),
    Vector(Vec<f64>),
}

/// How outputs are read.
enum Reader {
    Labels(Independent),
    Class(Classifier),
    Number(Regressor),
    Words,
    /// The output of this name.
    Vector(String),
}

/// Whether `evaluate` can compare a model's answers with labels.
pub(super) fn is_scored_by_labels(model: &Signature) -> bool {
    !matches!(Reader::new(model), Reader::Vector(_))
}

impl Reader {
    fn new(model: &Signature) -> Self {
        if let Some(independent) = Independent::new(model) {
            return Self::Labels(independent);
        }
        match (Classifier::new(model, &[]), Regressor::new(model)) {
            (Ok(classifier), _) if classifier.classes.is_empty() => Self::Words,
            (Ok(classifier), _) => Self::Class(classifier),
            (_, Ok(regressor)) => Self::Number(regressor),
            _ => {
                // Of a vector for each text and one for each of its tokens, the first is what is used.
                let outputs = model.outputs.iter();
                let output =
                    outputs.min_by_key(|output| (output.role != Some(Role::Embedding), output.shape.len()));
                Self::Vector(output.map(|output| output.name.clone()).unwrap_or_default())
            }
        }
    }

    /// An answer for each of so many rows.
    fn read(&self, outputs: &[Tensor], rows: usize) -> anyhow::Result<Vec<Prediction>> {
        Ok(match self {
            Self::Labels(labels) => {
                let held = |row: &Vec<f64>| Prediction::Classes(Independent::held(row));
                labels.read(outputs)?.iter().map(held).collect()
            }
            Self::Class(classifier) => {
                let answers = classifier.read(outputs)?;
                answers
                    .iter()
                    .map(|answer| Prediction::Classes(answer.class().into_iter().collect()))
                    .collect()
            }
            Self::Number(regressor) => regressor
                .read(outputs)?
                .into_iter()
                .map(Prediction::Number)
                .collect(),
            Self::Words => {
                let at = outputs
                    .iter()
                    .position(|output| !output.text_elements().is_empty());
                let words = written(outputs.get(at.unwrap_or(0)..).unwrap_or_default());
                words.into_iter().map(Prediction::Words).collect()
            }
            Self::Vector(name) => {
                let output = outputs.iter().find(|output| output.name == *name);
                let numbers = output
                    .with_context(|| format!("the model returned no output '{name}'"))?
                    .numbers();
                let each = (numbers.len() / rows.max(1)).max(1);
                numbers
                    .chunks(each)
                    .map(|row| Prediction::Vector(row.to_vec()))
                    .collect()
            }
        })
    }
}

/// What a model says of the views of the records that are taken, each with the place of its record.
pub(super) async fn answers(
    entrant: &Entrant,
    data: &Data,
    taken: &[bool],
    advance: impl Fn(usize),
) -> anyhow::Result<Vec<(usize, Prediction)>> {
    let reader = Reader::new(&entrant.signature);
    let records = data
        .records()?
        .zip(taken)
        .filter(|(source, is_taken)| **is_taken || source.is_err());
    let mut records = records.map(|(source, _)| source).peekable();
    let (mut all, mut done, mut numbers) = (Vec::new(), 0, 0);
    while records.peek().is_some() {
        let sources: Vec<Source> = records.by_ref().take(STEP).collect::<Result<_, _>>()?;
        let views = (done..)
            .zip(&sources)
            .flat_map(|(at, source)| data.views(source).map(move |view| (at, view)));
        let (places, views): (Vec<usize>, Vec<Record<'_>>) = views.unzip();
        let mut said = Vec::new();
        for request in data.preparation.requests(&views) {
            let mut request = request?;
            let outputs = entrant.model.infer(std::mem::take(&mut request.inputs)).await?;
            said.extend(request.answers(reader.read(&outputs, request.rows)?)?);
        }
        numbers += said.iter().map(Prediction::numbers).sum::<usize>();
        anyhow::ensure!(
            numbers <= NUMBERS_MAX,
            "the model's outputs exceed {NUMBERS_MAX} values, too many to compare; evaluate fewer records with --limit {done}"
        );
        all.extend(places.into_iter().zip(said));
        done += sources.len();
        advance(sources.len());
    }
    Ok(all)
}

impl Prediction {
    fn numbers(&self) -> usize {
        match self {
            Self::Vector(numbers) => numbers.len(),
            _ => 0,
        }
    }
}

/// How far answers agree with those of the original.
pub(super) fn scores(
    answers: &[(usize, Prediction)],
    original: &[(usize, Prediction)],
) -> anyhow::Result<Scores> {
    let pairs = || {
        answers
            .iter()
            .zip(original)
            .map(|((record, own), (_, other))| (*record, own, other))
    };
    let numbers = pairs().map(|pair| match pair {
        (record, Prediction::Number(own), Prediction::Number(other)) => Some((record, *other, own - other)),
        _ => None,
    });
    let row = |(record, own, other): (usize, &Prediction, &Prediction)| match (own, other) {
        _ if own == other => (record, 1.0),
        (Prediction::Vector(own), Prediction::Vector(other)) => (record, cosine(own, other)),
        _ => (record, 0.0),
    };
    let scores = match (numbers.collect::<Option<Vec<_>>>(), original.first()) {
        (Some(numbers), _) => Scores::explained("agreement-r2", &numbers)?,
        (None, first) => Scores {
            metric: match first {
                Some((_, Prediction::Vector(_))) => "agreement-cosine".to_owned(),
                _ => "agreement".to_owned(),
            },
            rows: pairs().map(row).collect(),
            ..Scores::default()
        },
    };
    Ok(Scores {
        is_of_original: true,
        ..scores
    })
}

/// 0 for vectors that have no angle.
fn cosine(one: &[f64], other: &[f64]) -> f64 {
    let dot = |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
    let cosine = dot(one, other) / (dot(one, one) * dot(other, other)).sqrt();
    if one.len() == other.len() && cosine.is_finite() {
        cosine.min(1.0)
    } else {
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreement(own: Vec<Prediction>, original: Vec<Prediction>) -> (String, f64) {
        let rows = |said: Vec<Prediction>| said.into_iter().enumerate().collect::<Vec<_>>();
        let found = scores(&rows(own), &rows(original)).unwrap();
        (found.metric.clone(), found.mean())
    }

    #[test]
    fn each_kind_of_answer_agrees_in_its_own_way() {
        let classes = |all: [usize; 4]| all.map(|class| Prediction::Classes([class].into())).to_vec();
        assert_eq!(
            agreement(classes([0, 1, 2, 2]), classes([0, 1, 2, 3])),
            ("agreement".into(), 0.75)
        );
        let numbers = |all: [f64; 2]| all.map(Prediction::Number).to_vec();
        assert_eq!(
            agreement(numbers([0.5, 2.0]), numbers([0.0, 2.0])),
            ("agreement-r2".into(), 0.875)
        );
        let vectors = |all: [[f64; 2]; 2]| all.map(|row| Prediction::Vector(row.to_vec())).to_vec();
        let (own, original) = (vectors([[3.0, 4.0], [f64::NAN, 0.0]]), vectors([[2.0, 0.0]; 2]));
        assert_eq!(agreement(own, original), ("agreement-cosine".into(), 0.3));
    }
}
