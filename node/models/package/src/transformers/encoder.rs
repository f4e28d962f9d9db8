//! Encoders without a task head, which return one vector for each record.

use serde_json::Value;

use super::{Task, architecture};

/// Image encoders whose vector is their class token.
const CLASS_TOKEN: &str = "vit deit dinov2 dinov2_with_registers dinov3_vit";
/// Image encoders that pool in their own way.
const POOLED: &str =
    "beit bit clip_vision_model convnext convnextv2 regnet resnet siglip_vision_model swin swinv2";

/// The task of a bare encoder. The head of a pretraining checkpoint is not used.
pub(super) fn task(config: &Value) -> Option<Task> {
    let name = architecture(config);
    let ends = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
    let is_bare = ends(&["Model", "ForMaskedLM", "ForPreTraining", "ForMaskedImageModeling"])
        && !ends(&["HeadModel", "HeadsModel", "RewardModel"]);
    let has_decoder = config["is_encoder_decoder"] == true && !ends(&["T5EncoderModel"]);
    if !is_bare || has_decoder || takes_audio(config) || config.get("vision_config").is_some() {
        return None;
    }
    let stated = ["hidden_size", "dim", "d_model"]
        .iter()
        .find_map(|key| config.get(key));
    let width = stated
        .or_else(|| config["hidden_sizes"].as_array()?.last())?
        .as_i64()
        .filter(|width| *width > 0)?;
    if is_among(CLASS_TOKEN, config) || is_among(POOLED, config) {
        return Some(Task::ImageEmbedding(width));
    }
    (config.get("vocab_size").is_some() && config.get("patch_size").is_none())
        .then_some(Task::Embedding(width))
}

/// How the adapter computes the vector of a bare encoder.
pub(crate) fn pooling(config: &Value) -> Option<&'static str> {
    Some(match task(config)? {
        Task::Embedding(_) => "the mean of the last hidden states",
        _ if is_among(CLASS_TOKEN, config) => "the last hidden state of the class token",
        _ => "the model's pooler_output",
    })
}

/// The classes of audio models have the same endings as those of text models.
pub(super) fn takes_audio(config: &Value) -> bool {
    let families = ["Wav", "Hubert", "SEW", "Speech", "Audio"];
    families
        .iter()
        .any(|family| architecture(config).contains(family))
        || ["conv_stride", "num_mel_bins", "sampling_rate"]
            .iter()
            .any(|key| config.get(key).is_some())
}

fn is_among(types: &str, config: &Value) -> bool {
    types.split(' ').any(|name| config["model_type"] == name)
}
