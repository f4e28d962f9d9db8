//! Runs the models on the unlabelled rows of a table too, so that the analysis can test whether the labelled ones are a random sample.

use fieldmark_node_data::{DataError, DatasetFile, Source};
use fieldmark_results::CommandError;
use tokio::sync::mpsc;

use crate::host::invalid;
use crate::packaged::Sink;
use crate::reading::{Predicted, Selection};
use crate::scoring::{CLEAN, Scoring};

/// Unlabelled rows that are evaluated at a time.
const CHUNK: usize = 1_024;

/// Adds the unlabelled rows. If one cannot be read or predicted, the result has a warning instead of a label check.
///
/// # Errors
/// Those of the sink.
pub(crate) async fn predict(
    file: DatasetFile,
    scoring: &mut Scoring<'_>,
    sink: &mut Option<Sink<'_>>,
) -> Result<(), CommandError> {
    let candidates = scoring.candidates;
    let spelled = Vec::from_iter(
        candidates
            .iter()
            .flat_map(|own| own.fit.inputs.preparation.spelled_columns()),
    );
    let file = file.with_spellings(&spelled);
    let secret = scoring.run.secret;
    let selection = scoring.run.selection.clone();
    let (send, mut chunks) = mpsc::channel(1);
    let reader = tokio::task::spawn_blocking(move || read(file, &secret, &selection, &send));
    let failure = loop {
        let Some(chunk) = chunks.recv().await else {
            break reader.await.map_err(invalid)?.map_err(invalid).err();
        };
        match Predicted::new(candidates, &[CLEAN.to_owned()], chunk, &|_| {}).await {
            Ok(predicted) => predicted
                .records()
                .try_for_each(|(source, outputs)| scoring.add_unlabelled(source, outputs, sink))?,
            Err(error) => break Some(error),
        }
    };
    if let Some(error) = failure {
        let note = format!("the unlabelled rows could not be evaluated: {}", error.message);
        scoring.analysis.sample.notes.push(note);
        scoring.analysis.abandon_label_check();
    }
    Ok(())
}

/// Sends the unlabelled records. `--limit` takes the same fraction of them as of the labelled ones.
fn read(
    file: DatasetFile,
    secret: &[u8; 32],
    selection: &Selection,
    send: &mpsc::Sender<Vec<Source>>,
) -> Result<(), DataError> {
    let records = file.unlabelled_records(secret)?.into_iter().flatten().enumerate();
    let mut taken =
        records.filter_map(|(at, source)| (source.is_err() || selection.contains(at)).then_some(source));
    loop {
        let chunk = taken.by_ref().take(CHUNK).collect::<Result<Vec<_>, _>>()?;
        if chunk.is_empty() || send.blocking_send(chunk).is_err() {
            return Ok(());
        }
    }
}
