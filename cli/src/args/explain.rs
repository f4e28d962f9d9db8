//! `fieldmark explain`.

use std::path::PathBuf;

use clap::{Args, value_parser};

use super::language::Language;
use super::{Evaluate, datasets, models};

/// What the help puts the options for servers under.
const SERVERS: &str = "Language models";

#[derive(Debug, Clone, Args)]
pub(crate) struct Explain {
    /// A release, a package folder or a model's file, of which write the path, such as ./risk.onnx; or a language model behind a
    /// server, such as qwen3:8b
    #[arg(value_name = "REF|PATH|MODEL")]
    pub(crate) reference: String,
    /// A dataset, any file or folder with data, or one picture
    #[arg(long, value_name = "NAME|FILE", required_unless_present = "task")]
    pub(crate) dataset: Option<String>,
    /// Explain the answer about this record, which needs no label, and not the whole dataset; may be given several times
    #[arg(long, value_name = "ID")]
    pub(crate) record: Vec<String>,
    /// The class whose probability is explained [default: the answer]
    #[arg(long, value_name = "LABEL")]
    pub(crate) class: Option<String>,
    /// Write one page with all of it and the most instructive records; it holds those records as they are
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Explain so many instructive records, right and wrong ones [default: with --html 6, or 4 for a large model]
    #[arg(long, value_name = "N", conflicts_with = "record", value_parser = value_parser!(u32).range(0..=100))]
    pub(crate) examples: Option<u32>,
    /// Most questions about each record, and for shuffling columns; four times as many halve the error [default: by the model's
    /// size, such as 600 about a picture for ResNet-18]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub(crate) questions: Option<u32>,
    /// Times that each column is shuffled [default: 10]
    #[arg(long, value_name = "N", conflicts_with = "record", value_parser = value_parser!(u32).range(2..=1_000))]
    pub(crate) repeats: Option<u32>,
    /// Look at so many records, evenly spread over the data [default: 200 to 10,000, by the model's size]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub(crate) limit: Option<u32>,
    /// The same seed asks the same questions
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Take the numbers of a row for a picture of this size, such as 8x8, or with `no` for columns [default: a picture where the
    /// data or the model's input tells of one]
    #[arg(long, value_name = "WxH|no", value_parser = picture)]
    pub(crate) picture: Option<Picture>,
    /// Regions along a side of a picture [default: as many as the questions allow, at most 14]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=64))]
    pub(crate) regions: Option<u32>,
    /// The slice whose view of a record is explained [default: clean, else the first that it has]
    #[arg(long, value_name = "SLICE")]
    pub(crate) view: Option<String>,
    #[command(flatten)]
    pub(crate) reading: datasets::Reading,
    #[command(flatten)]
    pub(crate) runner: models::RunnerArgs,
    /// A server that speaks OpenAI's API; several share the work [default: those that answer on this machine at the usual ports]
    #[arg(long, value_name = "URL", help_heading = SERVERS)]
    pub(crate) endpoint: Vec<String>,
    /// Another machine, or another user's server on this one, that may read the records
    #[arg(long, value_name = "HOST", help_heading = SERVERS)]
    pub(crate) send_data_to: Vec<String>,
    /// Environment variable with the key for --endpoint
    #[arg(long, value_name = "VARIABLE", default_value = "FIELDMARK_ENDPOINT_KEY", help_heading = SERVERS)]
    pub(crate) key_from: String,
    /// What is asked and how answers are scored, as for `evaluate` [default: follows from the data]
    #[arg(long, value_name = "FILE", help_heading = SERVERS)]
    pub(crate) task: Option<PathBuf>,
    /// Questions at a time on each server [default: as many as keep it busy]
    #[arg(long, value_name = "N", help_heading = SERVERS, value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) at_once: Option<u32>,
    /// Ask everything again, also what earlier runs have answers to
    #[arg(long, help_heading = SERVERS)]
    pub(crate) fresh: bool,
}

/// What the numbers of a row are taken for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Picture {
    No,
    /// Width and height.
    Of(usize, usize),
}

fn picture(text: &str) -> Result<Picture, String> {
    let side = |side: &str| side.parse().ok().filter(|side| *side > 0);
    match text.split_once('x') {
        None if text == "no" => Some(Picture::No),
        sides => sides.and_then(|(width, height)| Some(Picture::Of(side(width)?, side(height)?))),
    }
    .ok_or_else(|| "write WIDTHxHEIGHT, such as 8x8, or no".to_owned())
}

impl Explain {
    /// What `evaluate` would be told to find the same model and data.
    pub(crate) fn as_evaluate(&self) -> Evaluate {
        Evaluate {
            references: vec![self.reference.clone()],
            dataset: self.dataset.clone(),
            reading: self.reading.clone(),
            runner: self.runner.clone(),
            language: Language {
                endpoint: self.endpoint.clone(),
                send_data_to: self.send_data_to.clone(),
                key_from: self.key_from.clone(),
                task: self.task.clone(),
                at_once: self.at_once,
                fresh: self.fresh,
                html: self.html.clone(),
                repeat: 1,
                ..Language::default()
            },
        }
    }
}
