//! Scores the records of a row-wise graph in batches of one size. Rounding can depend on a row's position, so each record draws its own,
//! independently and in secret, and the model's public sample fills the gaps.
//!
//! `docs/explanation/privacy-reports.md` derives the number of batches that a plan allows for.

use std::time::Duration;

use fieldmark_node_core::io::CommandError;
use fieldmark_package::inspect::RowWise;
use fieldmark_serving::Model;
use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;
use fieldmark_tensors::Tensor;

use crate::inference::runners::stateless::{BATCH_ROWS as ROWS, row, stacked};
use crate::support::storage;

/// A plan allows one batch for so many records, so many more for each chunk, and so many of those tails for a whole report.
pub(in crate::private_eval) const PLANNED_ROWS: u32 = 98;
pub(in crate::private_eval) const TAIL_BATCHES: u32 = 10;
pub(in crate::private_eval) const RESERVE_TAILS: u32 = 32;
/// A runner gets at most this much of a string.
const SENT_BYTES_MAX: usize = STATELESS_STRING_BYTES_MAX + 4;

/// The record at each position, by its index.
type Batch = [Option<usize>; ROWS];
/// The outputs for each record; `None` where it failed.
type Outputs = Vec<Option<Vec<Tensor>>>;

/// How the records of one model become batches.
#[derive(Debug)]
pub(in crate::private_eval) struct Batches {
    /// One public record on which the model succeeds.
    pub(in crate::private_eval) filler: Vec<Tensor>,
    pub(in crate::private_eval) checked: RowWise,
}

/// A secret position for each of so many records.
pub(in crate::private_eval) fn positions(records: usize) -> Result<Vec<usize>, CommandError> {
    let mut bytes = vec![0; records];
    getrandom::fill(&mut bytes).map_err(storage)?;
    Ok(bytes.into_iter().map(|byte| usize::from(byte) % ROWS).collect())
}

impl Batches {
    /// The outputs for records at these positions, and the runner's CPU time.
    ///
    /// # Errors
    /// The runner has ended, which no record can cause.
    pub(in crate::private_eval) async fn infer(
        &self,
        model: &Model,
        records: &[Vec<Tensor>],
        positions: &[usize],
    ) -> Result<(Outputs, Duration), CommandError> {
        let (mut batches, mut taken) = (Vec::<Batch>::new(), [0; ROWS]);
        for (at, (record, &position)) in records.iter().zip(positions).enumerate() {
            if let Some(taken) = taken.get_mut(position).filter(|_| self.admits(record)) {
                *taken += 1;
                batches.resize(batches.len().max(*taken), [None; ROWS]);
                place(batches.get_mut(*taken - 1), position, at);
            }
        }
        let mut outputs = vec![None; records.len()];
        let (failed, time) = self.run(model, records, &batches, &mut outputs).await?;
        // Only a fault of the runtime fails a batch. Even then, it must fail no other record than its cause.
        for alone in failed.chunks(ROWS) {
            self.run(model, records, alone, &mut outputs).await?;
        }
        Ok((outputs, time))
    }

    /// Whether a record has the form of the sample, and no string on which the runner or the graph would fail.
    pub(in crate::private_eval) fn admits(&self, record: &[Tensor]) -> bool {
        let is_admitted = |(at, (input, filler)): (usize, (&Tensor, &Tensor))| {
            let known = self.checked.known_strings.get(&at);
            let is_known = |text: &[u8]| {
                let sent = text.get(..SENT_BYTES_MAX).unwrap_or(text);
                !sent.contains(&0) && known.is_none_or(|known| known.contains(sent))
            };
            (&input.name, input.datatype, &input.shape) == (&filler.name, filler.datatype, &filler.shape)
                && input.check().is_ok()
                && input.text_elements().iter().all(|text| is_known(text))
        };
        record.len() == self.filler.len() && record.iter().zip(&self.filler).enumerate().all(is_admitted)
    }

    /// Stores the outputs of these batches. Returns a batch of its own for each record of one that failed, and the runner's CPU time.
    async fn run(
        &self,
        model: &Model,
        records: &[Vec<Tensor>],
        batches: &[Batch],
        outputs: &mut Outputs,
    ) -> Result<(Vec<Batch>, Duration), CommandError> {
        let requests = batches.iter().map(|batch| {
            let row = |at: &Option<usize>| at.and_then(|at| records.get(at)).unwrap_or(&self.filler);
            stacked(&batch.each_ref().map(|at| row(at).as_slice()))
        });
        let result = model.infer_each(requests.collect()).await;
        let result = result.map_err(|failure| CommandError::new("runner", failure.message))?;
        let mut failed = Vec::new();
        for (batch, found) in batches.iter().zip(result.outputs) {
            for (position, at) in batch
                .iter()
                .enumerate()
                .filter_map(|(position, at)| Some((position, (*at)?)))
            {
                if let Some((found, own)) = found.as_ref().zip(outputs.get_mut(at)) {
                    *own = row(found, position);
                } else {
                    place(Some(failed.push_mut([None; ROWS])), position, at);
                }
            }
        }
        Ok((failed, result.cpu_time))
    }
}

fn place(batch: Option<&mut Batch>, position: usize, record: usize) {
    if let Some(slot) = batch.and_then(|batch| batch.get_mut(position)) {
        *slot = Some(record);
    }
}
