//! The traffic of structured kinds: labels as targets, stored predictions, and stored inputs as views.

use fieldmark_fl::registry::{KindInfo, STRUCTURED};
use fieldmark_node_data::{Audio, DataKind, Query, View, annotation};
use fieldmark_prediction::{Decoder, Settings, Signature, Structured};
use fieldmark_results::traffic::{QUERY, ServedModel, TEXT_BYTES_MAX};
use fieldmark_tensors::Tensor;
use serde_json::Value;

use super::columns;

/// The structured kind of a recorded model.
pub(crate) fn kind(model: &ServedModel) -> Option<&'static KindInfo> {
    STRUCTURED
        .iter()
        .find(|info| model.kind.as_deref() == Some(info.name))
}

/// Scores the stored predictions of any model of a kind.
pub(crate) fn scorer(info: &KindInfo, settings: Settings) -> Result<Decoder, String> {
    Decoder::of_kind(info.kind, &Signature::stand_in(info), settings).map_err(|error| error.to_string())
}

/// The variant under which a model's rankings are stored; `None` unless it can rank passages.
pub(crate) fn ranking_variant(model: &ServedModel, signature: &Signature) -> Option<ServedModel> {
    let ranks = |info: &&KindInfo| {
        let decoder = Decoder::of_kind(info.kind, signature, Settings::default());
        decoder.is_ok_and(|decoder| {
            decoder
                .structured()
                .is_some_and(|own| own.data() == DataKind::Queries)
        })
    };
    Some(variant(model, STRUCTURED.iter().find(ranks)?, "rerank"))
}

/// The description of those requests to a model that are scored separately.
pub(crate) fn variant(model: &ServedModel, info: &KindInfo, suffix: &str) -> ServedModel {
    let version = format!("{}+{suffix}", model.version);
    ServedModel::structured(
        &model.name,
        &version,
        info.name,
        model.manifest.clone(),
        Some(model.id),
    )
}

/// A label as a canonical target. Cells and arguments hold lists and objects as JSON text.
pub(crate) fn target(info: &KindInfo, label: &str) -> Result<String, String> {
    annotation(info.kind, &nested(label).unwrap_or_else(|| label.into()))
        .map_err(|why| format!("invalid {} label: {why:.300}", info.name))
}

/// Why a text is not a prediction of this kind, if it is not.
pub(crate) fn check_prediction(model: &dyn Structured, prediction: &str) -> Result<(), String> {
    model
        .measure(model.empty_target(), Some(prediction))
        .map(drop)
        .map_err(|error| error.to_string())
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
