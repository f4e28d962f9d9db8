//! The traffic of structured kinds: labels as targets, stored predictions, and stored inputs as views.

use fieldmark_fl::registry::{KindInfo, STRUCTURED};
use fieldmark_node_data::{Audio, DataKind, Query, View, annotation};
use fieldmark_results::traffic::{QUERY, ServedModel, TEXT_BYTES_MAX};
use fieldmark_tensors::Tensor;
use serde_json::Value;

use super::columns;
pub(crate) use crate::inference::structured::{check_prediction, ranking_variant, scorer};

/// The structured kind of a recorded model.
pub(crate) fn kind(model: &ServedModel) -> Option<&'static KindInfo> {
    STRUCTURED
        .iter()
        .find(|info| model.kind.as_deref() == Some(info.name))
}

/// A label as a canonical target. Cells and arguments hold lists and objects as JSON text.
pub(crate) fn target(info: &KindInfo, label: &str) -> Result<String, String> {
    annotation(info.kind, &nested(label).unwrap_or_else(|| label.into()))
        .map_err(|why| format!("invalid {} label: {why:.300}", info.name))
}

/// Whether a prediction is as long as one that was cut to the storage limit, between characters.
pub(crate) fn is_cut(prediction: &str) -> bool {
    prediction.len() + size_of::<char>() > TEXT_BYTES_MAX
}

/// A stored input as a dataset would hold it; `None` for an image, which is stored as the model took it.
#[expect(clippy::cast_possible_truncation, reason = "samples have single precision")]
pub(crate) fn view(data: DataKind, stored: &[Tensor]) -> Option<View> {
    if let Some(cells) = columns::of(stored) {
        let (_, text) = cells
            .iter()
            .find(|(name, _)| cells.len() == 1 || name == "text")?;
        return (data == DataKind::Texts).then(|| View::Text(text.clone()));
    }
    let (first, named) = (stored.first()?, |name: &str| {
        stored.iter().find(|tensor| tensor.name == name)
    });
    let mut texts = first
        .text_elements()
        .iter()
        .map(|text| String::from_utf8_lossy(text).into_owned());
    Some(match data {
        DataKind::Texts => View::Text(texts.next()?),
        DataKind::Queries if first.name == QUERY => View::Query(Query {
            text: texts.next()?,
            passages: texts.collect(),
        }),
        DataKind::Audio => View::Audio(Audio {
            samples: named("audio")?
                .numbers()
                .into_iter()
                .map(|sample| sample as f32)
                .collect(),
            rate: fieldmark_fl::cast::to_u32(*named("sampling_rate")?.numbers().first()?),
        }),
        _ => return None,
    })
}

/// The JSON list or object that a text holds.
pub(super) fn nested(text: &str) -> Option<Value> {
    text.parse()
        .ok()
        .filter(|value: &Value| value.is_array() || value.is_object())
}
