//! `[[input]]`, `[[output]]` and `[tokenizer]` of a manifest: how a record becomes the inputs of a model, and what its
//! outputs are. Whoever makes inputs or reads answers follows this; a release record holds names, datatypes and
//! shapes alone.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::release::TensorSpec;

/// Name of the input for the second of two texts that a model compares.
pub const TEXT_PAIR: &str = "text_pair";
/// Longest side of a picture that a model is given, in pixels.
pub const SIDE_MAX: u32 = 4096;

/// An input.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Input {
    /// Name of the tensor.
    pub name: String,
    /// Open Inference Protocol datatype.
    pub datatype: String,
    /// Dimensions; -1 is dynamic.
    pub shape: Vec<i64>,
    /// The table columns of this input, in order. Without it, each of several inputs takes the column with its own name.
    #[serde(default)]
    pub columns: Vec<String>,
    /// Ordinal encodings: for each categorical column, the categories that become 0, 1, and so on.
    #[serde(default)]
    pub categories: BTreeMap<String, Vec<String>>,
    /// Image preprocessing.
    pub picture: Option<Picture>,
}

/// An output.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Output {
    /// Name of the tensor.
    pub name: String,
    /// Open Inference Protocol datatype.
    pub datatype: String,
    /// Dimensions; -1 is dynamic.
    pub shape: Vec<i64>,
    /// What the values mean. Default: inferred from the datatype, shape and values.
    pub role: Option<Role>,
}

/// What an output is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The class itself. A number is the label where labels are numbers, else its place among them, from 0 on.
    Class,
    /// The class's place among the labels, from 0 on, even where those are numbers.
    Index,
    /// A probability for each label; they add up to 1. One alone is that of the second of two labels.
    Probabilities,
    /// A number for each label, of which the softmax is the probabilities. One alone is the log-odds of the second of
    /// two labels.
    Logits,
    /// A number for each label that is higher for a likelier label, but gives no probability, such as an SVM's margin. One alone
    /// is that of the second of two labels.
    DecisionValues,
    /// A probability for each label, of which any number may hold at once: those of one half or more do.
    IndependentProbabilities,
    /// A number for each label, whose sigmoid is its probability; any number of labels may hold at once.
    IndependentLogits,
    /// A predicted number.
    Value,
    /// Numbers that stand for the input, which are no answer by themselves.
    Embedding,
    /// A result that Fieldmark serves but has no scorer for, such as entities, boxes or a transcript.
    Unscored,
}

impl Role {
    /// Its name in a manifest.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Class => "class",
            Self::Index => "index",
            Self::Probabilities => "probabilities",
            Self::Logits => "logits",
            Self::IndependentProbabilities => "independent-probabilities",
            Self::IndependentLogits => "independent-logits",
            Self::DecisionValues => "decision-values",
            Self::Value => "value",
            Self::Embedding => "embedding",
            Self::Unscored => "unscored",
        }
    }

    /// Whether any number of labels may hold at once.
    #[must_use]
    pub const fn is_independent(self) -> bool {
        matches!(self, Self::IndependentProbabilities | Self::IndependentLogits)
    }
}

/// `[input.picture]`: from a picture as people see it to numbers, in this order: resize, crop, scale, mean and
/// deviation. Whether channels come first or last is what the input's shape says.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Picture {
    /// Order of the channels.
    pub colour: Colour,
    /// The shorter side in pixels, or `[height, width]`. Default: the crop size, or else the input size.
    pub resize: Option<Resize>,
    /// Rounding of the longer side, if `resize` gives the shorter one.
    pub resize_rounding: Rounding,
    /// Height and width of the centre crop.
    pub crop: Option<[u32; 2]>,
    /// Rounding of the crop's top and left offsets.
    pub crop_rounding: Rounding,
    /// Resampling filter.
    pub filter: Filter,
    /// Factor for pixel values of 0 to 255. Default: 1/255, or 1 for an integer input.
    pub scale: Option<f64>,
    /// Mean to subtract after scaling: one for each channel in the model's order, or one for all.
    pub mean: Vec<f64>,
    /// Standard deviation to divide by after that.
    pub deviation: Vec<f64>,
}

impl Default for Picture {
    fn default() -> Self {
        Self {
            colour: Colour::Rgb,
            resize: None,
            resize_rounding: Rounding::Down,
            crop: None,
            crop_rounding: Rounding::Down,
            filter: Filter::Bilinear,
            scale: None,
            mean: Vec::new(),
            deviation: Vec::new(),
        }
    }
}

/// Order of the channels.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Colour {
    /// Red, green, blue; grey where the input has one channel.
    #[default]
    Rgb,
    /// Blue, green, red.
    Bgr,
}

/// How a picture is brought to its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum Resize {
    /// The shorter side gets so many pixels, the longer one in proportion.
    ShorterSide(u32),
    /// Height and width.
    Exactly([u32; 2]),
}

/// How a size that is no whole number of pixels becomes one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rounding {
    /// As the processors of Hugging Face do it.
    #[default]
    Down,
    /// To the nearest, and halves to the even number: what `round` does in Python, as torchvision and timm use it.
    Nearest,
}

/// How pixels of a resized picture are made, as Pillow's filters of these names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Filter {
    Nearest,
    Box,
    #[default]
    Bilinear,
    Hamming,
    Bicubic,
    Lanczos,
}

/// `[tokenizer]`: the model takes texts, and a file of the package says how they become tokens. The manifest then has
/// one input, a BYTES of shape [-1], or [1] if it takes one text at a time, and two of them where the model compares two
/// texts; the graph's own inputs for tokens are filled by the runner.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tokenizer {
    /// The file, in the format of Hugging Face's `tokenizer.json`.
    pub file: String,
    /// Texts are truncated to this many tokens. Default: the file's setting, or 512.
    pub length_max: Option<u32>,
    /// Prefix of every text, or of the first of a pair, such as `query: ` for some embedding models.
    #[serde(default)]
    pub prefix: String,
    /// Whether every text is padded to `length_max`, for a TorchScript module that was traced for that length only. An ONNX graph
    /// declares a fixed length itself.
    #[serde(default)]
    pub pad_to_max: bool,
}

/// A description that contradicts itself or the tensor it belongs to.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{of}: {problem}")]
pub struct DescriptionError {
    /// What is described, such as `input 'image'`.
    pub of: String,
    /// What is wrong and what to do.
    pub problem: String,
}

impl Input {
    /// Whether it says more than name, datatype and shape.
    #[must_use]
    pub fn is_described(&self) -> bool {
        !self.columns.is_empty() || !self.categories.is_empty() || self.picture.is_some()
    }

    /// Name, datatype and shape.
    #[must_use]
    pub fn spec(&self) -> TensorSpec {
        TensorSpec {
            name: self.name.clone(),
            datatype: self.datatype.clone(),
            shape: self.shape.clone(),
        }
    }

    /// That its parts go together.
    ///
    /// # Errors
    /// [`DescriptionError`] naming the input.
    pub fn check(&self) -> Result<(), DescriptionError> {
        let wrong = |problem: String| {
            Err(DescriptionError {
                of: format!("input '{}'", self.name),
                problem,
            })
        };
        if !self.columns.is_empty() && self.picture.is_some() {
            return wrong(
                "an input is either an image or table columns; set only one of `picture` and `columns`"
                    .to_owned(),
            );
        }
        let taken = self.shape.get(1..).unwrap_or_default();
        let taken = taken.iter().try_fold(1_i64, |all, size| all.checked_mul(*size));
        let named = i64::try_from(self.columns.len()).ok();
        if !self.columns.is_empty() && taken.is_some_and(|taken| taken > 0) && taken != named {
            return wrong(format!(
                "`columns` lists {} columns, but a record of shape {:?} needs {}",
                self.columns.len(),
                self.shape,
                taken.unwrap_or_default()
            ));
        }
        if let Some(other) = self
            .categories
            .keys()
            .find(|name| !self.columns.contains(name) && **name != self.name)
        {
            return wrong(format!(
                "`categories` lists '{other}', which is not one of the input's columns"
            ));
        }
        match self.picture.as_ref().and_then(Picture::problem) {
            Some(problem) => wrong(problem),
            None => Ok(()),
        }
    }
}

impl Output {
    /// Why an output with [`Role::Unscored`] has no metrics, and how to compare such models. The converter of saved models names an
    /// output after what it holds.
    #[must_use]
    pub fn unscored(&self) -> String {
        let reason = match self.name.as_str() {
            _ if self.datatype == "BYTES" => "",
            "hazard_ratio" => ": a survival model's hazard ratio does not predict the time to the event",
            "ranking_score" => {
                ": a ranker's score orders the items of a query, and does not predict their relevance"
            }
            "raw_margin" => ": a classifier's raw margin is neither a probability nor a predicted value",
            "cluster" => ": the index of a cluster is neither a class nor a predicted value",
            "inlier" => {
                ": an outlier detector's 1 (inlier) or -1 (outlier) is neither a class nor a predicted value"
            }
            _ => {
                ": like a ranker's score, a survival model's hazard or a value on a log scale, it does not predict the target"
            }
        };
        format!(
            "the model can be served, but Fieldmark has no scorer for its output '{}'{reason}; score each record with your own metric, \
             and compare models by passing those scores with --scores",
            self.name
        )
    }

    /// Name, datatype and shape.
    #[must_use]
    pub fn spec(&self) -> TensorSpec {
        TensorSpec {
            name: self.name.clone(),
            datatype: self.datatype.clone(),
            shape: self.shape.clone(),
        }
    }
}

impl Picture {
    fn problem(&self) -> Option<String> {
        let sides = match self.resize {
            Some(Resize::ShorterSide(side)) => vec![side],
            Some(Resize::Exactly(sides)) => sides.to_vec(),
            None => Vec::new(),
        };
        let mut sides = sides.into_iter().chain(self.crop.into_iter().flatten());
        if let Some(side) = sides.find(|side| !(1..=SIDE_MAX).contains(side)) {
            return Some(format!(
                "an image side must be 1 to {SIDE_MAX} pixels, found {side}"
            ));
        }
        let channels = |values: &[f64]| [0, 1, 3].contains(&values.len());
        if !channels(&self.mean) || !channels(&self.deviation) {
            return Some("mean and deviation must have one value, or three (one per channel)".to_owned());
        }
        let finite = self.mean.iter().chain(&self.scale).all(|value| value.is_finite());
        let positive = self
            .deviation
            .iter()
            .all(|value| value.is_finite() && *value > 0.0);
        (!finite || !positive)
            .then(|| "scale and mean must be finite, and deviation must be greater than 0".to_owned())
    }
}
