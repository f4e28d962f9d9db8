//! The input shapes for which a graph was checked, and how a record gets one of them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fieldmark_package::inspect::Graph;
use fieldmark_serving::{Failure, Instance as _};
use fieldmark_supervisor::{Runner, RunnerSpec, SupervisorConfig, TokenizerFile, token_length};
use fieldmark_tensors::size_class::{BySize, classes, request_size, text_size};
use fieldmark_tensors::{Datatype, Elements, Tensor};
use serde::Deserialize;

use crate::inference::largest::{Largest, TOKENS, prose, with_text};
use crate::inference::runners::SAMPLE_TRIES;
use crate::support::spawn_blocking;

/// The tokenizer's output that distinguishes tokens from padding.
const MASK: &str = "attention_mask";
/// The highest limit on tokens that a runner accepts.
const TOKENS_LIMIT: u32 = 1 << 16;
/// Most output elements of a record. A chunk holds those of 256 records.
const OUTPUT_ELEMENTS_MAX: usize = 1 << 18;
/// The size classes with their own time limit for the tokenizer. More would gain little, because its fork costs most.
const TOKENIZER_CLASSES: [u32; 2] = [128, TOKENS];
/// Text that is slow to tokenize: unknown words, and nearly a token for each byte.
const DENSE_TEXT: &str = "qzxj 7;é.";
/// If a task does not limit texts, a tokenizer gets so many bytes for each token that the model takes. Prose needs about 4.
const BYTES_PER_TOKEN_MAX: u32 = 32;
const TOKENIZED_BYTES_MIN: u32 = 4 << 10;

/// One input shape.
#[derive(Debug, Default)]
pub(super) struct Class {
    /// The largest request in it.
    pub(super) size_max: u32,
    /// Its tokens; 0 without a tokenizer.
    pub(super) length: u32,
    /// The names, datatypes and shapes of the graph's inputs.
    pub(super) template: Vec<Tensor>,
    /// How much longer any values can take than others.
    pub(super) bound: Duration,
    /// The inputs that are indices, with their exclusive upper limits.
    pub(super) index_limits: BTreeMap<String, i64>,
    /// Public records of this shape.
    pub(super) probes: Vec<Vec<Tensor>>,
}

/// All input shapes of a graph.
#[derive(Debug, Default)]
pub(super) struct Classes {
    /// Those of private records, in ascending order.
    pub(super) padded: Vec<Class>,
    /// Those of each probe without padding, unless the release always pads.
    pub(super) unpadded: Vec<Class>,
    pub(super) tokenizer: Option<Runner>,
    /// Whether the size of a request selects its class. Otherwise its token count does, which must not affect its allowance.
    pub(super) by_size: bool,
    /// Present if the task does not limit texts, so that a very long one would exceed the tokenizer's time limit.
    pub(super) truncation: Option<Truncation>,
}

impl Classes {
    /// Checks a graph for each shape that it needs, and starts its tokenizer. The error is the reason why it needs forks.
    pub(super) async fn check(
        config: &SupervisorConfig,
        spec: &RunnerSpec,
        sample: &[Tensor],
        largest: &Largest,
    ) -> Result<Self, String> {
        if spec.tokenizer.is_none() && sample.iter().any(|input| input.datatype == Datatype::Bytes) {
            return Err("it reads texts without a separate tokenizer".to_owned());
        }
        // The runner gets the bytes of this file, which is in the content-addressed store.
        let artifact = spec.artifact.clone();
        let graph = Arc::new(in_background(move || Graph::open(&artifact)).await?);
        let checker = Checker {
            graph,
            spec,
            output_shapes: OnceLock::new(),
        };
        if let Some(file) = &spec.tokenizer {
            return Box::pin(checker.for_texts(config, file, sample, largest)).await;
        }
        let mut class = checker.class(sample.to_vec()).await?;
        if !class.index_limits.is_empty() {
            return Err("it uses its inputs as indices, which could be out of range".to_owned());
        }
        class.probes.push(sample.to_vec());
        Ok(Self {
            padded: vec![class],
            ..Self::default()
        })
    }

    /// What runs the graph alone, and admits only these shapes.
    pub(super) fn graph_spec(&self, release: &RunnerSpec) -> RunnerSpec {
        let all = self.padded.iter().chain(&self.unpadded);
        let mut samples =
            BTreeMap::from_iter(all.filter_map(|class| Some((class.length, class.probes.first()?.clone()))));
        RunnerSpec {
            private: samples.pop_last().map(|(_, sample)| sample),
            smaller_samples: Vec::from_iter(samples),
            stateless: self.padded.iter().map(|class| class.bound).max(),
            inputs: Vec::new(),
            tokenizer: None,
            postprocessor: None,
            ..release.clone()
        }
    }

    /// The time of a request in the tokenizer and in the graph.
    pub(super) fn allowance(&self, graph: &BySize<Duration>) -> BySize<Duration> {
        let tokenizer = self
            .tokenizer
            .as_ref()
            .and_then(|runner| runner.status().record_time);
        let tokenizer = tokenizer.unwrap_or_default();
        if !self.by_size {
            return BySize::uniform(graph.highest() + tokenizer.highest());
        }
        let sizes = graph.smaller.iter().chain(&tokenizer.smaller);
        let sums = sizes.map(|(size, _)| (*size, *graph.get(*size) + *tokenizer.get(*size)));
        BySize {
            smaller: Vec::from_iter(BTreeMap::from_iter(sums)),
            largest: graph.largest + tokenizer.largest,
        }
    }

    /// The graph's inputs for each record. A record that fails gets none, and the runner does not admit it.
    pub(super) async fn inputs(&self, mut records: Vec<Vec<Tensor>>) -> Result<Vec<Vec<Tensor>>, Failure> {
        let Some(tokenizer) = &self.tokenizer else {
            return Ok(records);
        };
        for record in &mut records {
            if let Some(truncation) = self.truncation {
                truncation.shorten(record);
            }
            let size = if self.by_size {
                request_size(record)
            } else {
                u32::MAX
            };
            let class = self.padded.iter().find(|class| size <= class.size_max);
            let tokens = tokenize(tokenizer, record, class.map_or(0, |class| class.length)).await?;
            let inputs = tokens.and_then(|tokens| {
                let count = token_count(&tokens);
                let shortest = self.padded.iter().find(|class| count <= class.length);
                class.filter(|_| self.by_size).or(shortest)?.inputs(&tokens)
            });
            *record = inputs.unwrap_or_default();
        }
        Ok(records)
    }
}

impl Class {
    /// A tokenizer's outputs as the graph's inputs, without excess padding; `None` if a token is out of range.
    fn inputs(&self, tokens: &[Tensor]) -> Option<Vec<Tensor>> {
        let input = |template: &Tensor| {
            let values = integers(tokens, &template.name)?;
            let values = values.get(..self.length as usize)?;
            // Both datatypes hold every such value.
            let limit = self
                .index_limits
                .get(&template.name)
                .map_or(1 << 31, |limit| (*limit).min(1 << 31));
            let are_valid = values.iter().all(|value| (0..limit).contains(value));
            (are_valid && matches!(template.datatype, Datatype::Int32 | Datatype::Int64))
                .then(|| filled(template, values.iter().copied()))
        };
        self.template.iter().map(input).collect()
    }

    /// Adds a public text to the probes.
    async fn add_probe(&mut self, tokenizer: &Runner, text: &[Tensor]) -> Result<(), String> {
        let inputs = self.inputs(&tokenize_public(tokenizer, text, self.length).await?);
        self.probes
            .push(inputs.ok_or("its tokenizer produces tokens that its graph does not know")?);
        Ok(())
    }
}

/// Checks the graph of one release.
struct Checker<'a> {
    graph: Arc<Graph>,
    spec: &'a RunnerSpec,
    /// The same in every class, because the node's work on outputs is timed in only one.
    output_shapes: OnceLock<BTreeMap<String, Vec<usize>>>,
}

impl Checker<'_> {
    async fn class(&self, template: Vec<Tensor>) -> Result<Class, String> {
        let graph = Arc::clone(&self.graph);
        let record = template.clone();
        let layer = self.spec.hidden_layer.clone();
        let mut checked = in_background(move || graph.check(&record, layer.as_deref())).await?;
        if self.spec.hidden_layer.is_none() && !self.spec.outputs.is_empty() {
            checked
                .output_shapes
                .retain(|name, _| self.spec.outputs.contains(name));
        }
        if *self.output_shapes.get_or_init(|| checked.output_shapes.clone()) != checked.output_shapes {
            return Err("the size of its output depends on the length of the text".to_owned());
        }
        let elements = checked
            .output_shapes
            .values()
            .map(|shape| shape.iter().product::<usize>());
        if elements.sum::<usize>() > OUTPUT_ELEMENTS_MAX {
            return Err(format!(
                "it returns more than {OUTPUT_ELEMENTS_MAX} numbers for one record"
            ));
        }
        Ok(Class {
            size_max: u32::MAX,
            template,
            bound: checked.bound,
            index_limits: checked.index_limits,
            ..Class::default()
        })
    }

    async fn of_length(&self, length: u32) -> Result<Class, String> {
        let class = self.class(self.graph.token_inputs(length)).await?;
        Ok(Class { length, ..class })
    }

    async fn for_texts(
        &self,
        config: &SupervisorConfig,
        file: &TokenizerFile,
        sample: &[Tensor],
        largest: &Largest,
    ) -> Result<Classes, String> {
        let truncation = Truncation::read(file.clone()).await?;
        let limit = truncation.tokens_max;
        let fixed = self.graph.fixed_length().or(file.pads_to_max.then_some(limit));
        let prefix = text_size(file.prefix.as_bytes()) - text_size(b"");
        let longest = fixed.unwrap_or(limit.min(largest.tokens_max(sample.len()).saturating_add(prefix)));
        let mut padded = Vec::new();
        let size_max = fixed.map_or(longest.saturating_sub(prefix), |_| 0);
        for size_max in classes(size_max).filter(|size| *size < size_max) {
            padded.push(Class {
                size_max,
                ..self.of_length(size_max + prefix).await?
            });
        }
        padded.push(self.of_length(longest).await?);
        let tokenizer = Box::pin(Runner::start(
            config,
            self.tokenizer_spec(sample, largest, longest),
        ))
        .await;
        let tokenizer = tokenizer.map_err(|error| error.to_string())?;
        let mut unpadded = Vec::new();
        let mut by_size = largest.by_size;
        for text in [
            with_text(sample, &prose(12)),
            sample.to_vec(),
            with_text(sample, &prose(64)),
        ] {
            for class in &mut padded {
                class.add_probe(&tokenizer, &text).await?;
            }
            if fixed.is_none() {
                let count = token_count(&tokenize_public(&tokenizer, &text, longest).await?);
                // Classes by size would cut ordinary texts of a tokenizer that works on characters.
                by_size &= count <= request_size(&text).saturating_add(prefix);
                let mut class = self.of_length(count).await?;
                class.add_probe(&tokenizer, &text).await?;
                unpadded.push(class);
            }
        }
        Ok(Classes {
            padded,
            unpadded,
            tokenizer: Some(tokenizer),
            by_size,
            truncation: (largest.text_bytes == 0).then_some(Truncation {
                tokens_max: longest,
                ..truncation
            }),
        })
    }

    /// What runs the tokenizer alone, in a fork for each record.
    fn tokenizer_spec(&self, sample: &[Tensor], largest: &Largest, longest: u32) -> RunnerSpec {
        let mut names = Vec::from_iter(self.graph.token_inputs(1).into_iter().map(|input| input.name));
        names.retain(|name| name != MASK);
        names.push(MASK.to_owned());
        let request = |bytes: u32| {
            let text = DENSE_TEXT.repeat((bytes as usize).div_ceil(DENSE_TEXT.len()));
            [with_text(sample, &text), vec![token_length(longest)]].concat()
        };
        let bytes = match largest.text_bytes {
            // The margin of the time limit covers the other half.
            0 => tokenized_bytes(longest) / 2,
            stated => stated,
        };
        let smaller = TOKENIZER_CLASSES
            .into_iter()
            .filter(|class| largest.by_size && 2 * class < bytes);
        RunnerSpec {
            smaller_samples: smaller.map(|class| (class, request(2 * class))).collect(),
            record_room: self.spec.record_room,
            ..self.spec.tokenizer_only(names).private(request(bytes))
        }
    }
}

/// Which tokens of a long text a runner keeps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Truncation {
    tokens_max: u32,
    keeps_end: bool,
}

impl Truncation {
    async fn read(file: TokenizerFile) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Settings {
            truncation: Option<Stated>,
        }
        #[derive(Deserialize)]
        struct Stated {
            max_length: u64,
            direction: Option<String>,
        }
        let path = file.path;
        let read = move || -> std::io::Result<Settings> {
            Ok(serde_json::from_reader(BufReader::new(File::open(path)?))?)
        };
        let settings = in_background(read).await;
        let stated = settings
            .map_err(|_| "its tokenizer file cannot be read")?
            .truncation;
        let tokens_max = match (file.tokens_max, &stated) {
            (0, None) => TOKENS,
            (0, Some(stated)) => u32::try_from(stated.max_length).unwrap_or(u32::MAX),
            (declared, _) => declared,
        };
        Ok(Self {
            tokens_max: tokens_max.clamp(1, TOKENS_LIMIT),
            keeps_end: stated.is_some_and(|stated| stated.direction.as_deref() == Some("Left")),
        })
    }

    /// Removes the part of each text that lies far beyond those tokens.
    fn shorten(self, record: &mut [Tensor]) {
        let bytes_max = tokenized_bytes(self.tokens_max) as usize;
        for input in record {
            let Elements::Texts(texts) = &mut input.elements else {
                continue;
            };
            for text in texts.iter_mut().filter(|text| text.len() > bytes_max) {
                let cut = if self.keeps_end {
                    text.len() - bytes_max
                } else {
                    bytes_max
                };
                // A character has at most 4 bytes.
                let starts_character = |at: &usize| text.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
                let cut = (cut..cut + 4).find(starts_character).unwrap_or(cut);
                *text = if self.keeps_end {
                    text.slice(cut..)
                } else {
                    text.slice(..cut)
                };
            }
        }
    }
}

/// The bytes of a text that are tokenized for a model of so many tokens, if the task has no limit.
fn tokenized_bytes(tokens: u32) -> u32 {
    tokens
        .saturating_mul(BYTES_PER_TOKEN_MAX)
        .max(TOKENIZED_BYTES_MIN)
}

/// The tokens of one record, cut or padded to `length`; `None` if its fork fails.
async fn tokenize(tokenizer: &Runner, texts: &[Tensor], length: u32) -> Result<Option<Vec<Tensor>>, Failure> {
    let request = [texts, &[token_length(length)]].concat();
    Ok(tokenizer.ask_each(vec![request]).await?.outputs.pop().flatten())
}

/// The same for a public text, which is retried because a busy machine can make it exceed its limit.
async fn tokenize_public(tokenizer: &Runner, texts: &[Tensor], length: u32) -> Result<Vec<Tensor>, String> {
    for _ in 0..SAMPLE_TRIES {
        if let Ok(Some(tokens)) = tokenize(tokenizer, texts, length).await {
            return Ok(tokens);
        }
    }
    Err("its tokenizer fails on an ordinary text".to_owned())
}

/// The length of a text without its padding; at least 1.
fn token_count(tokens: &[Tensor]) -> u32 {
    let last = integers(tokens, MASK).and_then(|mask| mask.iter().rposition(|value| *value != 0));
    u32::try_from(last.unwrap_or(0) + 1).unwrap_or(u32::MAX)
}

/// The only row of a tokenizer's output.
fn integers(tokens: &[Tensor], name: &str) -> Option<Vec<i64>> {
    let is_row = |output: &&Tensor| output.name == name && matches!(output.shape.as_slice(), [1, _]);
    let bytes = tokens.iter().find(is_row)?.elements.to_bytes();
    Some(
        bytes
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(i64::from_le_bytes)
            .collect(),
    )
}

/// A tensor like `template` whose elements have the low bits of `values`.
pub(super) fn filled(template: &Tensor, values: impl Iterator<Item = i64>) -> Tensor {
    let width = template.datatype.width().unwrap_or(1);
    let bytes = values.flat_map(|value| value.to_le_bytes().into_iter().take(width));
    Tensor {
        elements: Elements::Dense(bytes.take(template.elements.bytes()).collect()),
        ..template.clone()
    }
}

/// Runs blocking work off the async threads.
pub(super) async fn in_background<T: Send + 'static, E: ToString>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = spawn_blocking(move || work().map_err(|error| error.to_string())).await;
    done.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_keeps_whole_characters_at_the_end_that_the_model_reads() {
        let long = format!("<{}>", "é".repeat(9_000));
        for (keeps_end, expected) in [
            (false, format!("<{}", "é".repeat(2_048))),
            (true, format!("{}>", "é".repeat(2_047))),
        ] {
            let mut record = [Tensor::texts("text", [2], [long.as_str(), "short"])];
            Truncation {
                tokens_max: 128,
                keeps_end,
            }
            .shorten(&mut record);
            assert_eq!(record, [Tensor::texts("text", [2], [expected.as_str(), "short"])]);
        }
    }
}
