//! One model on chosen records of a dataset, row by row, for its owner alone. It is judged as [`compare`](super::compare) judges, and
//! can be paired with models that are asked before or after it.

use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DatasetFile, Source, TargetKind};
use fieldmark_protocol::task::Extra;

use super::candidate::{Candidate, Fit};
use super::compare::Entrant;
use super::judge::Question;
use super::{Judged, Reading};

/// Records between two words of progress.
const STEP: usize = 64;

/// What a model made of one view of a record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Row {
    /// The place of its record among those that were taken.
    pub record: usize,
    /// Whether it named the right class.
    pub is_right: bool,
    /// The true number and how far the model was off, where the truth is a number.
    pub number: Option<(f64, f64)>,
}

/// Asks a model about the views that are in the file, of the records whose place in `taken` is true. `advance` hears how many more
/// records are done. With the rows comes what is worth knowing about them.
///
/// # Errors
/// What does not fit between the model and the data, is wrong with a record, or went wrong in a runner.
pub async fn rows(
    entrant: &Entrant,
    (name, file): (&str, DatasetFile),
    taken: &[bool],
    mut advance: impl FnMut(usize),
) -> Result<(Vec<Row>, Vec<String>), CommandError> {
    let (summary, order) = (file.summary().clone(), file.classes().to_vec());
    let extra = Extra {
        missing_views: true,
        ..Extra::default()
    };
    let question = Question {
        slices: &summary.file_slices,
        extra: &extra,
        raw_errors: summary.target == TargetKind::Value,
    };
    // No corrupted view is looked at, so none needs a secret.
    let mut reading = Reading::ahead(file, &[0; 32]);
    let data = (name, summary.labels.as_slice(), order.as_slice());
    let candidate = Candidate {
        fit: Fit::own(&entrant.signature, data, &reading.given, &question)?,
        model: entrant.model.clone(),
    };
    let (mut rows, mut records, mut taken) = (Vec::new(), 0, taken.iter());
    while let Some(chunk) = reading.next().await {
        let mut left = chunk
            .into_iter()
            .filter(|_| taken.next() == Some(&true))
            .peekable();
        while left.peek().is_some() {
            let some: Vec<Source> = left.by_ref().take(STEP).collect();
            let judged = Judged::new(std::slice::from_ref(&candidate), &question, some).await?;
            for (source, views) in judged.records() {
                rows.extend(views.iter().flatten().map(|view| Row {
                    record: records,
                    is_right: view.correct,
                    number: source.target.value().map(|truth| (truth, view.error)),
                }));
                records += 1;
            }
            advance(judged.sources.len());
        }
    }
    reading.finish().await?;
    Ok((rows, [candidate.fit.finish()?, candidate.fit.notes].concat()))
}
