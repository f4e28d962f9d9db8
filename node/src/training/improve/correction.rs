//! Whether a published model can be improved, and the graph or head of its next version.

use std::fs;

use fieldmark_fl::head::Linear;
use fieldmark_fl::head::embedding::Matrix;
use fieldmark_fl::holdout::Selection;
use fieldmark_fl::registry::Kind;
use fieldmark_fl::table::{Setup, TableTraining};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns::{Finished, ImprovedPart, Trained};
use fieldmark_package::embedding::Extensible;
use fieldmark_package::last_layer::{LayerError, StoredLayer};
use fieldmark_package::table::Correctable;
use fieldmark_prediction::{Decoder, Embedder, Signature};
use fieldmark_protocol::campaign::LastLayer;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::ColumnLevels;
use fieldmark_protocol::{RecordId, Runtime};

use super::{held, probes};
use crate::inference::structured::kind_of;
use crate::services::handle::NodeHandle;
use crate::support::{invalid, storage};
use crate::training::features::read_head;

/// Checks that a campaign can make the next version of a release. Returns what it trains, and those `columns` that a correction can
/// read. It blocks.
///
/// # Errors
/// `refused` with the reason and what to do, or `not-found` if the release's files are not here.
pub(crate) fn correctable(
    node: &NodeHandle,
    base: RecordId,
    columns: &[ColumnLevels],
) -> Result<(ImprovedPart, Vec<ColumnLevels>), CommandError> {
    let release = super::whole(node, base)?;
    held(node, &release, MANIFEST_FILE)?;
    let path = held(node, &release, &release.entry)?;
    if release.has_head() {
        let linear = read_head(&release, node.runners.file_of(&release, HEAD_FILE))?.linear;
        return Ok((
            ImprovedPart::Head(Trained::head(linear.dimension(), linear.outputs())),
            Vec::new(),
        ));
    }
    let signature = node.runners.signature(base)?;
    // The samples and the rate of a recording have the shapes of columns.
    let facts = node
        .runners
        .table_facts(&release)
        .filter(|_| signature.structured_kind().is_none());
    let facts = facts.unwrap_or_default();
    let reason = if !facts.positional.is_empty() {
        "it does not name its columns; list them as `columns` in [[input]] of its fieldmark.toml, and publish that version"
    } else if facts.columns.is_empty() {
        return Ok((layer(node, base, &release)?, Vec::new()));
    } else if release.runtime != Runtime::Onnx {
        "a correction can only be added to an ONNX graph; publish it as an ONNX file, or as a saved scikit-learn, XGBoost, \
         LightGBM or .pt2 model"
    } else {
        let file = fs::read(path).map_err(storage)?;
        let model = Correctable::new(&file, &signature).map_err(|reason| refused(&release, &reason))?;
        let readable = Vec::from_iter(columns.iter().filter(|column| model.reads(column)).cloned());
        if !readable.is_empty() {
            return Ok((ImprovedPart::Correction, readable));
        }
        "none of its columns has known categories or ranges; create its feedback series with --public-rows"
    };
    Err(refused(&release, reason))
}

/// The terms of a model's last layer or matrix, without their basis.
fn layer(node: &NodeHandle, id: RecordId, release: &Release) -> Result<ImprovedPart, CommandError> {
    let signature = node.runners.signature(id)?;
    let (file, unfit) = (
        |path: &str| node.runners.file_of(release, path),
        |error| layer_error(release, &error),
    );
    let size = |size: usize| u32::try_from(size).unwrap_or(u32::MAX);
    if let Some(reason) = untrainable(&signature) {
        return Err(refused(release, reason));
    }
    if Embedder::new(&signature).is_some() {
        let model = Extensible::read(release, &signature, &file).map_err(unfit)?;
        model.with_matrix(&Matrix::identity(model.width)).map_err(unfit)?;
        return Ok(ImprovedPart::Embedding(LastLayer::new(size(model.width), 0)));
    }
    let stored = StoredLayer::read(release, &file).map_err(unfit)?;
    stored.places(release, &file).map_err(unfit)?;
    let terms = LastLayer::new(size(stored.linear.dimension()), size(stored.linear.outputs()));
    Ok(match stored.tags.is_empty() {
        true => ImprovedPart::LastLayer(terms),
        false => ImprovedPart::Tagger(terms, stored.tags),
    })
}

/// Why neither a campaign nor `refit` can train a model of texts, images or audio without a head, and what to do instead.
pub(in crate::training) fn untrainable(signature: &Signature) -> Option<&'static str> {
    Some(
        match (kind_of(signature).map(|info| info.kind), Decoder::of(signature)) {
            (Some(Kind::Entities), _) => return None,
            (Some(Kind::Retrieval), _) if Embedder::new(signature).is_some() => return None,
            (_, Decoder::Class(_)) if probes::schema(signature).is_some() => return None,
            (Some(Kind::Retrieval), _) => {
                "the last layer of a reranker gains almost nothing; name the embedding model that retrieves its passages. If its score is \
             the logit of two classes, import it with --labels NEGATIVE,POSITIVE"
            }
            (_, Decoder::Value(_)) => {
                "it predicts a number from a text or an image; if that is the logit of two classes, import it with --labels \
             NEGATIVE,POSITIVE. Otherwise fit a head with `fieldmark campaign plan MODEL --dataset FILE --out FILE`"
            }
            (None, Decoder::Vector(_)) => {
                "it has no classes; fit a head on public examples with \
             `fieldmark campaign plan MODEL --dataset FILE --companies 3 --records 1000 --out FILE`, then \
             publish the package that it writes, and name that"
            }
            _ => {
                "only table models, heads, classifiers with one class for each text or image, token classifiers and embedding models can \
             be. Train it elsewhere, and compare the versions with `fieldmark evaluate OLD NEW --dataset FILE`"
            }
        },
    )
}

pub(super) fn layer_error(release: &Release, error: &LayerError) -> CommandError {
    match error {
        LayerError::Unsupported(reason) => refused(release, reason),
        other => storage(other),
    }
}

/// The fraction of the correction that the held-out records chose.
pub(super) fn kept(finished: &Finished) -> Result<f64, CommandError> {
    let kept = finished.selection.as_ref().and_then(Selection::kept);
    kept.ok_or_else(|| CommandError::new("refused", "the campaign kept no correction, so it has no result"))
}

/// The base's graph with the kept correction.
pub(super) fn graph(
    node: &NodeHandle,
    base: &Release,
    finished: &Finished,
    (setup, levels): (&Setup, &[ColumnLevels]),
) -> Result<Vec<u8>, CommandError> {
    let lesson = &finished.lesson;
    held(node, base, MANIFEST_FILE)?;
    let file = fs::read(held(node, base, &base.entry)?).map_err(storage)?;
    let signature = node.runners.signature(lesson.base)?;
    let correction = TableTraining::new(setup, &lesson.released).correction(kept(finished)?);
    Correctable::new(&file, &signature)
        .and_then(|model| model.encode(levels, &setup.layout, &correction))
        .map_err(|reason| refused(base, &reason))
}

/// The published head, moved towards the trained one by the kept fraction.
pub(super) fn head(
    published: &Linear,
    trained: &Linear,
    finished: &Finished,
) -> Result<Linear, CommandError> {
    #[expect(clippy::cast_possible_truncation, reason = "a head has single precision")]
    let fraction = kept(finished)? as f32;
    let moved = |from: &[f32], to: &[f32]| {
        Vec::from_iter(
            from.iter()
                .zip(to)
                .map(|(from, to)| from + fraction * (to - from)),
        )
    };
    Linear::new(
        moved(published.weights(), trained.weights()),
        moved(published.bias(), trained.bias()),
    )
    .map_err(invalid)
}

pub(super) fn refused(base: &Release, reason: &str) -> CommandError {
    CommandError::new(
        "refused",
        format!("{}@{} cannot be improved: {reason}", base.name, base.version),
    )
}
