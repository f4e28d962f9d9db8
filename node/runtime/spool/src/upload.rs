//! Content on its way to a node on another machine: batches of a bounded size, and the checks that the node applies to each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fieldmark_protocol::manifest::MANIFEST_BYTES_MAX;
use fieldmark_results::traffic::{
    ID_BYTES_MAX, INPUT_BYTES_MAX, ROWS_MAX, Response, Sample, ServedModel, TEXT_BYTES_MAX, is_sampled,
    request_row,
};

use crate::format::{response_bytes, sample_bytes};
use crate::{Content, Keys, Occasion};

/// The most samples of a batch, and the most responses and labels.
const BATCH_ROWS_MAX: usize = 16_384;
/// The most models of a batch.
const BATCH_MODELS_MAX: usize = 256;
/// The size at which a batch takes no further row.
const BATCH_BYTES: usize = 4 << 20;
/// The most classes of a model, and probabilities of a response.
const CLASSES_MAX: usize = 1 << 16;
/// How far a time may be ahead of the node's clock.
const AHEAD_MS_MAX: u64 = 86_400_000;

impl Content {
    /// Splits it into batches that have the same effect if they are stored in order. A sample stays with its model and its response.
    #[must_use]
    pub fn batches(self) -> Vec<Self> {
        let Self { recorded, feedback } = self;
        let models = BTreeMap::from_iter(recorded.models.iter().map(|model| (model.id, model)));
        let mut responses = BTreeMap::<_, VecDeque<_>>::new();
        for response in recorded.responses {
            responses.entry(response.id).or_default().push_back(response);
        }
        let mut batches = Batches::default();
        batches.last.recorded.dropped = recorded.dropped;
        for sample in recorded.samples {
            let response = responses.get_mut(&sample.id).and_then(VecDeque::pop_front);
            batches.make_room(sample_bytes(&sample) + response.as_ref().map_or(0, response_bytes));
            let batch = &mut batches.last.recorded;
            if !batch.models.iter().any(|model| model.id == sample.model)
                && let Some(&model) = models.get(&sample.model)
            {
                batches.bytes += serde_json::to_vec(model).map_or(0, |json| json.len());
                batch.models.push(model.clone());
            }
            batch.samples.push(sample);
            batch.responses.extend(response);
        }
        for response in responses.into_values().flatten() {
            batches.make_room(response_bytes(&response));
            batches.last.recorded.responses.push(response);
        }
        for item in feedback {
            batches.make_room(serde_json::to_vec(&item).map_or(0, |json| json.len()));
            batches.last.feedback.push(item);
        }
        batches.full.push(batches.last);
        for batch in &mut batches.full {
            batch.recorded.logged_at_ms = recorded.logged_at_ms;
        }
        batches.full
    }

    /// Checks that a server with these keys could have written this batch. It does not check inputs or the ids of models.
    ///
    /// # Errors
    /// The first model, row, response or label that is invalid, counted from 1, and why.
    pub fn check(&self, keys: &Keys, now_ms: u64) -> Result<(), String> {
        let recorded = &self.recorded;
        require(
            u32::try_from(recorded.dropped).is_ok(),
            "the number of dropped rows is too large",
        )?;
        check_time(recorded.logged_at_ms.unwrap_or(0), now_ms)?;
        let mut models = BTreeSet::new();
        check_each("model", &recorded.models, BATCH_MODELS_MAX, |model| {
            require(models.insert(model.id), "an earlier model has the same id")?;
            check_model(model)
        })?;
        check_each("row", &recorded.samples, BATCH_ROWS_MAX, |sample| {
            require(
                models.contains(&sample.model),
                "the batch does not describe its model",
            )?;
            check_sample(sample).and_then(|()| check_time(sample.at_ms, now_ms))?;
            // The other bytes of the id only tell the predictions of one request apart.
            let id = keys.id(&sample.request, "", sample.row, Occasion::Logged { at_ms: 0 });
            require(
                request_row(&sample.id) == request_row(&id) && sample.draw == keys.draw(&id),
                "its hashes do not match its request id, so it was altered or recorded for another node",
            )
        })?;
        check_each("response", &recorded.responses, BATCH_ROWS_MAX, check_response)?;
        check_each("label", &self.feedback, BATCH_ROWS_MAX, |item| {
            item.check().and_then(|()| check_time(item.at_ms, now_ms))
        })
    }

    /// Clamps probabilities to 0 to 1, and removes those that a node would still refuse, so that a faulty model holds up no batch.
    pub fn sanitize_probabilities(&mut self) {
        for response in &mut self.recorded.responses {
            response
                .probabilities
                .iter_mut()
                .for_each(|value| *value = value.clamp(0.0, 1.0));
            if check_response(response).is_err() {
                response.probabilities.clear();
            }
        }
    }
}

#[derive(Default)]
struct Batches {
    full: Vec<Content>,
    last: Content,
    /// The size of `last`.
    rows: usize,
    bytes: usize,
}

impl Batches {
    /// Counts a row, after starting another batch if the last one is full.
    fn make_room(&mut self, bytes: usize) {
        if self.rows == BATCH_ROWS_MAX
            || self.bytes >= BATCH_BYTES
            || self.last.recorded.models.len() == BATCH_MODELS_MAX
        {
            self.full.push(std::mem::take(&mut self.last));
            (self.rows, self.bytes) = (0, 0);
        }
        self.rows += 1;
        self.bytes += bytes;
    }
}

fn check_each<T>(
    noun: &str,
    items: &[T],
    count_max: usize,
    mut check: impl FnMut(&T) -> Result<(), String>,
) -> Result<(), String> {
    if items.len() > count_max {
        return Err(format!(
            "{noun} {}: a batch must have at most {count_max} {noun}s",
            count_max + 1
        ));
    }
    (items.iter().zip(1..))
        .try_for_each(|(item, number)| check(item).map_err(|reason| format!("{noun} {number}: {reason}")))
}

fn check_model(model: &ServedModel) -> Result<(), String> {
    check_name("the name", &model.name)?;
    check_name("the kind", model.kind.as_deref().unwrap_or_default())?;
    check_name("the version", &model.version)?;
    check_size(
        "the manifest",
        model.manifest.as_ref().map_or(0, String::len),
        MANIFEST_BYTES_MAX,
    )?;
    require(model.labels.len() <= CLASSES_MAX, "it has too many classes")?;
    check_size(
        "the list of classes",
        model.labels.iter().map(String::len).sum(),
        BATCH_BYTES,
    )
}

fn check_sample(sample: &Sample) -> Result<(), String> {
    require(!sample.request.is_empty(), "the request id is empty")?;
    check_name("the request id", &sample.request)?;
    check_name("the slice", sample.slice.as_deref().unwrap_or_default())?;
    check_size("the input", sample.input.len(), INPUT_BYTES_MAX)?;
    require(
        sample.row < sample.rows && usize::from(sample.row) < ROWS_MAX,
        "its request has no such row",
    )?;
    require(
        sample.rate_ppm <= 1_000_000 && is_sampled(sample.draw, sample.rate_ppm),
        "it is not in the sample at its stated rate",
    )
}

fn check_response(
    Response {
        answer,
        probabilities,
        ..
    }: &Response,
) -> Result<(), String> {
    check_size("the prediction", answer.len(), TEXT_BYTES_MAX)?;
    require(
        probabilities.len() <= CLASSES_MAX,
        "it has too many probabilities",
    )?;
    require(
        probabilities.iter().all(|value| (0.0..=1.0).contains(value)),
        "probabilities must be between 0 and 1",
    )
}

fn check_time(at_ms: u64, now_ms: u64) -> Result<(), String> {
    require(
        at_ms.saturating_sub(now_ms) <= AHEAD_MS_MAX,
        "its time is more than a day ahead of the node's; check both clocks",
    )
}

fn check_name(what: &str, name: &str) -> Result<(), String> {
    if name.contains(char::is_control) {
        return Err(format!("{what} contains a control character"));
    }
    check_size(what, name.len(), ID_BYTES_MAX)
}

fn check_size(what: &str, bytes: usize, bytes_max: usize) -> Result<(), String> {
    if bytes > bytes_max {
        return Err(format!("{what} has {bytes} bytes, but the limit is {bytes_max}"));
    }
    Ok(())
}

fn require(holds: bool, reason: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| reason.to_owned())
}

#[cfg(test)]
mod tests {
    use fieldmark_results::traffic::{Feedback, ServedOutput};

    use super::*;
    use crate::Spool;

    const NOW_MS: u64 = 1_700_000_000_000;

    fn keys() -> Keys {
        Keys::from_bytes(Keys::new(&[7; 32]).to_bytes())
    }

    fn logged(rows: usize, input_bytes: usize) -> Content {
        let (keys, mut content) = (Keys::new(&[7; 32]), Content::default());
        let model = ServedModel::described("fraud", "", Vec::new(), ServedOutput::Text, None);
        for request in (0..rows).map(|row| row.to_string()) {
            let id = keys.id(&request, "fraud", 0, Occasion::Logged { at_ms: NOW_MS });
            content.feedback.push(Feedback {
                id: request.clone(),
                label: Some("yes".into()),
                ..Feedback::default()
            });
            content.recorded.responses.push(Response {
                id,
                answer: "no".into(),
                probabilities: vec![0.75, 0.25],
            });
            content.recorded.samples.push(Sample {
                id,
                model: model.id,
                request,
                row: 0,
                rows: 1,
                at_ms: NOW_MS,
                slice: None,
                person: None,
                draw: keys.draw(&id),
                rate_ppm: 1_000_000,
                outlying: None,
                input: vec![0; input_bytes],
            });
        }
        (content.recorded.models, content.recorded.logged_at_ms) = (vec![model], Some(NOW_MS));
        content
    }

    #[test]
    fn batches_are_valid_and_keep_every_row_with_its_response() {
        for (rows, input_bytes, sizes) in [(20_000, 0, [16_384, 3_616, 0]), (5, 3 << 20, [2, 2, 1])] {
            let (whole, mut joined) = (logged(rows, input_bytes), logged(0, 0));
            for (batch, size) in whole.clone().batches().iter().zip(sizes) {
                let batch = Content::decode(&batch.encode()).unwrap();
                assert_eq!(batch.check(&keys(), NOW_MS), Ok(()));
                assert_eq!(
                    [batch.recorded.samples.len(), batch.recorded.responses.len()],
                    [size; 2]
                );
                joined.recorded.samples.extend(batch.recorded.samples);
                joined.recorded.responses.extend(batch.recorded.responses);
                joined.feedback.extend(batch.feedback);
            }
            assert!(joined == whole);
        }
    }

    #[test]
    fn an_invalid_batch_is_refused_with_its_row() {
        let refuses = |expected: &str, change: fn(&mut Content)| {
            let mut batch = logged(3, 0);
            change(&mut batch);
            let reason = batch.check(&keys(), NOW_MS).unwrap_err();
            assert!(reason.starts_with(expected), "{reason}");
        };
        refuses("row 2: its hashes", |batch| {
            batch.recorded.samples[1].request.push('x')
        });
        refuses("row 3: its hashes", |batch| batch.recorded.samples[2].draw = 0);
        refuses("row 1: it is not in", |batch| {
            batch.recorded.samples[0].rate_ppm = 1
        });
        refuses("row 1: its request has", |batch| {
            batch.recorded.samples[0].rows = 0
        });
        refuses("row 1: its time", |batch| {
            batch.recorded.samples[0].at_ms = u64::MAX
        });
        refuses("row 1: the batch does not", |batch| batch.recorded.models.clear());
        refuses("row 1: the input has", |batch| {
            *batch = logged(1, INPUT_BYTES_MAX + 1)
        });
        refuses("row 16385: a batch", |batch| *batch = logged(16_385, 0));
        refuses("model 1: the name", |batch| {
            batch.recorded.models[0].name.push('\n')
        });
        refuses("response 2: prob", |batch| {
            batch.recorded.responses[1].probabilities[0] = f32::NAN
        });
        refuses("label 3: its time", |batch| batch.feedback[2].at_ms = u64::MAX);
        refuses("label 1: there is neither", |batch| {
            batch.feedback[0].label = None
        });
        refuses("the number of dropped", |batch| batch.recorded.dropped = u64::MAX);
    }

    #[test]
    fn a_faulty_model_loses_only_its_probabilities() {
        let mut batch = logged(2, 0);
        batch.recorded.responses[0].probabilities[0] = f32::NAN;
        batch.recorded.responses[1].probabilities[0] = 1.0001;
        batch.sanitize_probabilities();
        assert_eq!(batch.check(&keys(), NOW_MS), Ok(()));
        assert_eq!(batch.recorded.responses[1].probabilities, [1.0, 0.25]);
    }

    #[test]
    fn small_uploads_share_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let spool = Spool::new(directory.path());
        (0..3).for_each(|_| spool.queue_content(&logged(2, 0)).unwrap());
        let batches = spool.claim().unwrap()[0].read().unwrap().batches();
        assert_eq!(batches[0].recorded.samples.len(), 6);
        assert_eq!(batches[0].check(&keys(), NOW_MS), Ok(()));
    }
}
