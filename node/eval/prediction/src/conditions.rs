//! The levels of one record under a task's conditions, from a dataset's record or from the stored inputs of a request.
//!
//! Both are read as one model takes them, so a record has the same levels either way. No level depends on a model's output or on
//! another record, and a value that cannot be read gives no level. The true class is left to the caller, who matches the labels.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{
    Audio, Picture, View, cell_number, column_position as position, is_gap, plain_name,
};
use fieldmark_protocol::manifest::{Input, TEXT_PAIR};
use fieldmark_protocol::task::{
    ColumnLevels, ConditionFamily, ConditionInputs, Conditions, Feature, LevelSet, Measure,
};
use fieldmark_tensors::{Datatype, PARAMETERS, Tensor, numbers};

use self::image::{ImageInput, Thumbnail};
pub use self::values::ValueMatcher;
use crate::{DatasetSchema, Preparation, Record, Signature};

mod image;
mod language;
#[cfg(test)]
mod tests;
mod text;
pub mod topics;
mod values;

/// Most samples of a recording from which its loudness is computed.
const AUDIO_SAMPLES_MAX: usize = 16_384;
/// The column with the text of a record, unless a model names another.
const TEXT: &str = "text";

/// Finds the levels of the records of one dataset.
#[derive(Debug, Clone)]
pub struct DatasetConditions {
    conditions: Conditions,
    /// `None` without a model that takes images.
    image: Option<ImageInput>,
    text_column: String,
    /// The columns that a prompt shows, which replace that one.
    prompt_columns: Vec<String>,
    /// By the task's name for a column.
    columns: BTreeMap<String, ColumnPlace>,
    matchers: BTreeMap<String, ValueMatcher>,
    pixels_max: usize,
}

/// Where a dataset's record has a column.
#[derive(Debug, Clone)]
enum ColumnPlace {
    Number { name: String, at: usize },
    Word(String),
}

impl DatasetConditions {
    /// For records with this schema, as `model` takes them. Without a model, images are resized to 224 × 224 pixels.
    #[must_use]
    pub fn new(conditions: &Conditions, schema: &DatasetSchema, model: Option<&Signature>) -> Self {
        let place = |name: &String| {
            let number = position(&schema.columns, name).and_then(|at| {
                let name = schema.columns.get(at)?.clone();
                Some(ColumnPlace::Number { name, at })
            });
            let word = || schema.words.get(position(&schema.words, name)?).cloned();
            Some((name.clone(), number.or_else(|| word().map(ColumnPlace::Word))?))
        };
        let preparation = model.and_then(|model| Preparation::new(model, schema).ok());
        let text_column = preparation.and_then(|preparation| preparation.columns().into_iter().next());
        Self {
            conditions: conditions.clone(),
            image: model.and_then(|model| ImageInput::of(model, schema.image)),
            text_column: text_column.unwrap_or_else(|| TEXT.to_owned()),
            columns: column_names(conditions).filter_map(place).collect(),
            matchers: ValueMatcher::all(conditions, model),
            prompt_columns: Vec::new(),
            pixels_max: usize::MAX,
        }
    }

    /// Gives no level to an image of which preprocessing would make more pixels, which bounds the time for a record.
    #[must_use]
    pub const fn within(mut self, pixels_max: usize) -> Self {
        self.pixels_max = pixels_max;
        self
    }

    /// Takes a record's text from the longest of these columns of a prompt.
    #[must_use]
    pub fn prompted_with(mut self, columns: Vec<String>) -> Self {
        self.prompt_columns = columns;
        self
    }

    /// The levels of a record in each family.
    #[must_use]
    pub fn levels(&self, record: Record<'_>) -> Vec<LevelSet> {
        let mut content = Content::of_view(record.view);
        match record.view {
            View::Picture(picture) if reads_images(&self.conditions) => {
                content.image = self.thumbnail(picture)
            }
            View::Picture(_) | View::Text(_) | View::Query(_) | View::Audio(_) => {}
            View::Numbers(values) => {
                content.text = record
                    .words
                    .get(&self.text_column)
                    .map(|text| text.as_str().into());
                let image = self.image.as_ref().filter(|_| reads_images(&self.conditions));
                content.image = image.and_then(|image| image.of_values(values));
            }
        }
        let shown = self.prompt_columns.iter().filter_map(|name| match record.view {
            View::Text(text) if name == TEXT => Some(text),
            _ => record.words.get(name),
        });
        if let Some(text) = shown.max_by_key(|text| text.len()) {
            content.text = Some(text.as_str().into());
        }
        let value = |name: &str| {
            self.matchers
                .get(name)?
                .of_record(record, self.columns.get(name)?)
        };
        content.levels(&self.conditions, value, |name| match self.columns.get(name)? {
            ColumnPlace::Number { at, .. } => Some(Cell::of_number(*record.view.numbers()?.get(*at)?)),
            ColumnPlace::Word(own) => Some(Cell::of_text(record.words.get(own).map_or("", String::as_str))),
        })
    }

    fn thumbnail(&self, picture: &Picture) -> Option<Thumbnail> {
        match &self.image {
            Some(input) => input.of_picture(picture, self.pixels_max),
            None => Thumbnail::at_usual_size(picture),
        }
    }
}

/// Finds the levels of stored requests.
#[derive(Debug, Clone)]
pub struct RequestConditions {
    conditions: Conditions,
    image: Option<ImageInput>,
    /// By the task's name for a column: the name of its input, and its index there.
    columns: BTreeMap<String, (String, usize)>,
    matchers: BTreeMap<String, ValueMatcher>,
    /// The task's names for columns, by their spelling without case, spaces, `-` and `_`.
    spellings: BTreeMap<String, BTreeSet<String>>,
}

impl RequestConditions {
    /// For the inputs of `model`. Without one, only logged columns are read.
    #[must_use]
    pub fn new(conditions: &Conditions, model: Option<&Signature>) -> Self {
        let place = |name: &String| {
            let (input, at) = input_of(model?, name)?;
            Some((name.clone(), (input.name.clone(), at)))
        };
        let model_of_images = model.filter(|_| reads_images(conditions));
        let mut spellings: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for name in column_names(conditions).map(String::as_str).chain([TEXT]) {
            spellings
                .entry(plain_name(name).collect())
                .or_default()
                .insert(name.to_owned());
        }
        Self {
            spellings,
            matchers: ValueMatcher::all(conditions, model),
            conditions: conditions.clone(),
            image: model_of_images.and_then(|model| ImageInput::of(model, None)),
            columns: column_names(conditions).filter_map(place).collect(),
        }
    }

    /// By the task's name for a column, the logged column that [`position`] would choose. It reads each logged name once.
    fn find_logged<'a>(&'a self, logged: &'a [(String, String)]) -> BTreeMap<&'a str, &'a (String, String)> {
        let (mut found, mut spelling) = (BTreeMap::new(), String::new());
        for column in logged {
            spelling.clear();
            spelling.extend(plain_name(&column.0));
            for name in self.spellings.get(&spelling).into_iter().flatten() {
                let chosen = found.entry(name.as_str()).or_insert(column);
                if chosen.0 != *name && column.0 == *name {
                    *chosen = column;
                }
            }
        }
        found
    }

    /// The levels of a request that is a text, a query or a recording.
    #[must_use]
    pub fn levels_of_view(&self, view: &View) -> Vec<LevelSet> {
        Content::of_view(view).levels(&self.conditions, |_| None, |_| None)
    }

    /// The levels of one request in each family, from the model's `inputs` and the names and cells of the `logged` columns. Either
    /// may be empty.
    #[must_use]
    pub fn levels(&self, inputs: &[Tensor], logged: &[(String, String)]) -> Vec<LevelSet> {
        let logged = self.find_logged(logged);
        let logged_cell = |name: &str| logged.get(name).map(|(_, cell)| cell.as_str());
        let mut tensors = inputs.iter().filter(|input| input.name != PARAMETERS);
        let text = tensors.find_map(|input| input.text_elements().first());
        let content = Content {
            text: text
                .map(|bytes| text::of_bytes(bytes))
                .or_else(|| logged_cell(TEXT).map(Cow::Borrowed)),
            image: self.image.as_ref().and_then(|image| image.of_tensors(inputs)),
            audio: None,
        };
        let element = |name: &str| {
            let (input, at) = self.columns.get(name)?;
            Some((inputs.iter().find(|tensor| tensor.name == *input)?, *at))
        };
        let value = |name: &str| {
            let matcher = self.matchers.get(name)?;
            match logged_cell(name) {
                Some(cell) => Some(matcher.of_cell(cell, cell)),
                None => element(name).and_then(|(tensor, at)| matcher.of_tensor(tensor, at)),
            }
        };
        content.levels(&self.conditions, value, |name| {
            logged_cell(name).map(Cell::of_text).or_else(|| {
                let (tensor, at) = element(name)?;
                Cell::of_tensor(tensor, at)
            })
        })
    }
}

/// Whether a model takes images or texts. `None` for other inputs, such as the rows of a table.
#[must_use]
pub fn inputs_of(model: &Signature) -> Option<ConditionInputs> {
    let is_image = |input: &Input| input.picture.is_some() || input.shape.len() == 4;
    if model.inputs.iter().any(is_image) {
        return Some(ConditionInputs::Image);
    }
    let is_one_or_pair = model.inputs.len() == 1 || model.inputs.iter().any(|input| input.name == TEXT_PAIR);
    let takes_strings = model.inputs.iter().all(|input| input.datatype == "BYTES");
    (is_one_or_pair && takes_strings && model.columns().len() <= 1).then_some(ConditionInputs::Text)
}

/// Whether any family describes images.
#[must_use]
pub fn reads_images(conditions: &Conditions) -> bool {
    conditions.families.iter().any(|family| match family {
        ConditionFamily::Range { measure, .. } => {
            matches!(
                measure,
                Measure::Brightness | Measure::Contrast | Measure::Sharpness
            )
        }
        ConditionFamily::Topics(topics) => topics.features == topics::IMAGE_FEATURES,
        _ => false,
    })
}

/// What a record has besides columns.
#[derive(Default)]
struct Content<'a> {
    text: Option<Cow<'a, str>>,
    image: Option<Thumbnail>,
    audio: Option<&'a Audio>,
}

impl<'a> Content<'a> {
    /// The text or the recording of a view. Images depend on the model, so they are left to the caller.
    fn of_view(view: &'a View) -> Self {
        let mut content = Self::default();
        match view {
            View::Text(text) => content.text = Some(text.as_str().into()),
            View::Query(query) => content.text = Some(query.text.as_str().into()),
            View::Audio(audio) => content.audio = Some(audio),
            View::Picture(_) | View::Numbers(_) => {}
        }
        content
    }

    /// `value` reads a column for its family of values, and `cell` for the others. Both return `None` if the data lacks it.
    fn levels(
        &self,
        conditions: &Conditions,
        value: impl Fn(&str) -> Option<Feature>,
        cell: impl Fn(&str) -> Option<Cell>,
    ) -> Vec<LevelSet> {
        conditions.levels(|family| match family {
            ConditionFamily::TrueClass(_) | ConditionFamily::Classes(_) => None,
            ConditionFamily::Column(column) => value(&column.name),
            ConditionFamily::LanguageOrUnknown(_) => {
                Some(text::likely_language(self.text.as_deref()?).map_or(Feature::Absent, Feature::Language))
            }
            ConditionFamily::Range { measure, .. } => self.measure(measure, &cell).map(Feature::Number),
            ConditionFamily::Language(_) => text::language(self.text.as_deref()?).map(Feature::Language),
            ConditionFamily::Missing(columns) => {
                columns.iter().find_map(|name| cell(name))?;
                let is_missing = |name: &String| cell(name) == Some(Cell::Missing);
                Some(Feature::Missing(columns.iter().map(is_missing).collect()))
            }
            ConditionFamily::Topics(topics) => match topics.features.as_str() {
                topics::TEXT_FEATURES => Some(Feature::Vector(text::vector(self.text.as_deref()?))),
                topics::IMAGE_FEATURES => Some(Feature::Vector(self.image.as_ref()?.vector())),
                _ => None,
            },
        })
    }

    fn measure(&self, measure: &Measure, cell: impl Fn(&str) -> Option<Cell>) -> Option<f64> {
        let audio = self
            .audio
            .filter(|audio| audio.rate > 0 && !audio.samples.is_empty());
        match measure {
            Measure::TextLength => Some(text::length(self.text.as_deref()?) as f64),
            Measure::Brightness => Some(self.image.as_ref()?.brightness()),
            Measure::Contrast => Some(self.image.as_ref()?.contrast()),
            Measure::Sharpness => self.image.as_ref()?.sharpness(),
            Measure::Duration => audio.map(|audio| audio.samples.len() as f64 / f64::from(audio.rate)),
            Measure::Loudness => audio.map(|audio| loudness(&audio.samples)),
            Measure::Column(name) => match cell(name)? {
                Cell::Number(value) => Some(value),
                Cell::Missing | Cell::Other => None,
            },
        }
    }
}

/// The value of a record in one column.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Cell {
    Missing,
    Number(f64),
    Other,
}

impl Cell {
    const fn of_number(value: f64) -> Self {
        if value.is_nan() {
            Self::Missing
        } else {
            Self::Number(value)
        }
    }

    fn of_text(text: &str) -> Self {
        /// A longer cell is not parsed, which bounds its time.
        const NUMBER_BYTES_MAX: usize = 64;
        match text {
            _ if text.len() > NUMBER_BYTES_MAX => Self::Other,
            _ if is_gap(text.trim()) => Self::Missing,
            _ => cell_number(text.trim()).map_or(Self::Other, Self::Number),
        }
    }

    fn of_tensor(tensor: &Tensor, at: usize) -> Option<Self> {
        let Some(width) = tensor.datatype.width() else {
            return Some(Self::of_text(&text::of_bytes(tensor.text_elements().get(at)?)));
        };
        let bytes = tensor.elements.to_bytes();
        let element = bytes.chunks_exact(width).nth(at)?;
        Some(Self::of_number(match tensor.datatype {
            // 0.7 is stored as 0.69999999, which would fall below an edge at 0.7.
            Datatype::Fp32 => f32::from_le_bytes(element.try_into().ok()?)
                .to_string()
                .parse()
                .ok()?,
            datatype => *numbers(datatype, element).first()?,
        }))
    }
}

/// The RMS level in dBFS of evenly spaced samples; −∞ for silence.
fn loudness(samples: &[f32]) -> f64 {
    // An odd step rarely stays in phase with a tone.
    let taken = samples
        .iter()
        .step_by(samples.len().div_ceil(AUDIO_SAMPLES_MAX) | 1);
    let count = taken.len() as f64;
    let energy: f64 = taken.map(|sample| f64::from(*sample).powi(2)).sum();
    10.0 * (energy / count).log10()
}

/// Whether any family describes texts.
#[must_use]
pub fn reads_texts(conditions: &Conditions) -> bool {
    conditions.families.iter().any(|family| match family {
        ConditionFamily::Range { measure, .. } => *measure == Measure::TextLength,
        ConditionFamily::Topics(topics) => topics.features == topics::TEXT_FEATURES,
        ConditionFamily::Language(_) | ConditionFamily::LanguageOrUnknown(_) => true,
        _ => false,
    })
}

/// The columns that the families name.
pub fn column_names(conditions: &Conditions) -> impl Iterator<Item = &String> {
    conditions.families.iter().flat_map(|family| match family {
        ConditionFamily::Missing(columns) => columns.as_slice(),
        ConditionFamily::Range {
            measure: Measure::Column(name),
            ..
        }
        | ConditionFamily::Column(ColumnLevels { name, .. }) => std::slice::from_ref(name),
        _ => &[],
    })
}

/// The input of a model that takes a column, and the column's index there.
#[must_use]
pub fn input_of<'m>(model: &'m Signature, name: &str) -> Option<(&'m Input, usize)> {
    let mut inputs = model.inputs.iter();
    inputs.find_map(|input| Some((input, position(model.column_names(input), name)?)))
}
