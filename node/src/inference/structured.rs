//! How the predictions of a served model of a structured kind are named, checked and scored.

use fieldmark_fl::registry::{KindInfo, STRUCTURED};
use fieldmark_node_data::DataKind;
use fieldmark_prediction::{Decoder, Settings, Signature, Structured};
use fieldmark_results::traffic::ServedModel;

/// The structured kind that a model is scored as by default.
#[must_use]
pub fn kind_of(signature: &Signature) -> Option<&'static KindInfo> {
    let fits = |info: &&KindInfo| Decoder::of_kind(info.kind, signature, Settings::default()).is_ok();
    let is_classifier = signature.structured_kind().is_none() && Decoder::of(signature).classes().len() > 1;
    STRUCTURED.iter().find(fits).filter(|_| !is_classifier)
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

/// Why a text is not a prediction of this kind, if it is not.
pub(crate) fn check_prediction(model: &dyn Structured, prediction: &str) -> Result<(), String> {
    model
        .measure(model.empty_target(), Some(prediction))
        .map(drop)
        .map_err(|error| error.to_string())
}
