//! Embeds a corpus for search. It is read in blocks, each of which is sorted by length, embedded in several requests and cached.

use std::path::Path;
use std::sync::Arc;

use fieldmark_node_data::{Corpus, DataError, Passage};
use fieldmark_prediction::{Embedder, Index, Side};
use fieldmark_results::CommandError;
use fieldmark_tensors::{Elements, Tensor};
use tokio::sync::mpsc;

use crate::checkpoints::Checkpoints;
use crate::evaluate::CHECKPOINTS;
use crate::host::invalid;
use crate::packaged::Entrant;

/// The passages, and the bytes of text, at which a block ends.
const BLOCK_PASSAGES: usize = 1024;
const BLOCK_BYTES: usize = 8 << 20;
/// Limit on rows × bytes of the longest text of a request, as for the texts of records.
const REQUEST_BYTES: usize = 16 << 10;
/// The same for the runtime `transformers`, which allows a request ten times as long.
const TRANSFORMERS_REQUEST_BYTES: usize = 64 << 10;

/// One model's embeddings of a corpus.
#[derive(Debug)]
pub struct Indexed {
    /// For `Settings::corpus`.
    pub index: Arc<Index>,
    /// How many passages were embedded, and how many came from the cache.
    pub note: String,
}

impl Entrant {
    /// Embeds a corpus; `None` unless it is an embedding model. `cache` is the host's, with whether earlier runs are reused.
    /// `advance` receives the number of further passages that are done.
    ///
    /// # Errors
    /// The corpus cannot be read, or the model does not return one finite vector for each passage.
    pub async fn index(
        &self,
        corpus: &Corpus,
        cache: Option<(&Path, bool)>,
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Option<Indexed>, CommandError> {
        let Some(embedder) = Embedder::new(&self.signature) else {
            return Ok(None);
        };
        let key = format!("corpus {} {}", corpus.hash, env!("CARGO_PKG_VERSION"));
        let cache = (cache.zip(self.digest.as_ref())).map(|((root, may_reuse), model)| {
            Checkpoints::new(&root.join(CHECKPOINTS), model, &key, may_reuse)
        });
        let ((send, mut blocks), source) = (mpsc::channel(1), corpus.clone());
        let reader = tokio::task::spawn_blocking(move || read(&source, &send).map_err(invalid));
        let (name, mut index, mut embedded, mut cached) = (&self.signature.title, Index::default(), 0, 0);
        let failed =
            |why: String| CommandError::new("runner", format!("{name}: cannot embed the corpus: {why}"));
        while let Some(block) = blocks.recv().await {
            let (inputs, count) = (request(&embedder, &block), block.len());
            let stored = cache.as_ref().and_then(|cache| cache.load(&inputs, count));
            let destination = cache.as_ref().filter(|_| stored.is_none());
            let outputs = if let Some(outputs) = stored {
                cached += count;
                advance(count);
                outputs
            } else {
                embedded += count;
                Vec::from_iter(self.embed(&embedder, &block, advance).await.map_err(failed)?)
            };
            let ids = block.iter().map(|passage| passage.id.clone()).collect();
            index
                .add(&embedder, ids, &outputs)
                .map_err(|error| failed(error.to_string()))?;
            if let Some(cache) = destination {
                cache.write(&inputs, &outputs, usize::MAX);
            }
        }
        reader.await.map_err(|error| failed(error.to_string()))??;
        Ok(Some(Indexed {
            index: Arc::new(index),
            note: format!(
                "{name} searches all {} passages: {embedded} embedded, {cached} from the cache",
                corpus.count
            ),
        }))
    }

    /// The vectors of passages that are sorted longest first, as one tensor.
    async fn embed(
        &self,
        embedder: &Embedder,
        mut passages: &[Passage],
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Option<Tensor>, String> {
        let limit = if self.signature.requests.takes_parameters {
            TRANSFORMERS_REQUEST_BYTES
        } else {
            REQUEST_BYTES
        };
        let (mut bytes, mut rows, mut last) = (Vec::new(), 0, None::<Tensor>);
        while let Some(longest) = passages.first() {
            let (now, later) =
                passages.split_at((limit / longest.text.len().max(1)).clamp(1, passages.len()));
            let at = |why: &str| format!("{why} (in the request with passage '{}')", longest.id);
            let outputs = self
                .model
                .infer(request(embedder, now))
                .await
                .map_err(|failure| at(&failure.message))?;
            let count = i64::try_from(now.len()).unwrap_or(0);
            let fits = |output: &Tensor| {
                let is_alike = last
                    .as_ref()
                    .is_none_or(|last| last.shape.get(1..) == output.shape.get(1..));
                output.name == embedder.output() && output.shape.first() == Some(&count) && is_alike
            };
            let mut output = outputs
                .into_iter()
                .find(fits)
                .ok_or_else(|| at("expected one vector of the same length for each text"))?;
            bytes.extend_from_slice(&output.elements.to_bytes());
            rows += count;
            output.shape.splice(..1, [rows]);
            (last, passages) = (Some(output), later);
            advance(now.len());
        }
        Ok(last.map(|last| Tensor {
            elements: Elements::Dense(bytes.into()),
            ..last
        }))
    }
}

fn request(embedder: &Embedder, passages: &[Passage]) -> Vec<Tensor> {
    embedder.inputs(
        passages
            .iter()
            .map(|passage| (Side::Document, passage.text.as_str())),
    )
}

/// Sends blocks until the corpus ends or nobody takes them.
fn read(corpus: &Corpus, send: &mpsc::Sender<Vec<Passage>>) -> Result<(), DataError> {
    let mut passages = corpus.passages()?.fuse();
    loop {
        let (mut block, mut bytes) = (Vec::new(), 0);
        while block.len() < BLOCK_PASSAGES
            && bytes < BLOCK_BYTES
            && let Some(passage) = passages.next().transpose()?
        {
            bytes += passage.text.len();
            block.push(passage);
        }
        block.sort_by_key(|passage| std::cmp::Reverse(passage.text.len()));
        if block.is_empty() || send.blocking_send(block).is_err() {
            return Ok(());
        }
    }
}
