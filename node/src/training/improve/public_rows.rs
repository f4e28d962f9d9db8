//! The author's public rows of a classifier's original domain, on their way into the basis of a campaign.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use fieldmark_fl::head::last_layer::{Basis, Row};
use fieldmark_fl::head::{Label, Linear};
use fieldmark_fl::holdout;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DataKind, DatasetFile};
use fieldmark_package::last_layer::StoredLayer;
use fieldmark_pipeline::Entrant;
use fieldmark_prediction::{DatasetSchema, LabelRules, Preparation, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::{Campaign, PUBLIC_ROWS_MAX};
use fieldmark_serving::Model;

use super::correction::layer_error;
use crate::services::disclosure;
use crate::services::handle::NodeHandle;
use crate::support::{blocking, invalid};
use crate::training::features;

/// A third of them measures, and fewer than 20 rows measure nothing.
const ROWS_MIN: usize = 60;

/// Opens the public rows at a path for these models.
type Reader = fn(&str, &[&Signature]) -> Result<DatasetFile, CommandError>;

/// A file that fits the model, and may be published.
#[derive(Debug)]
pub(crate) struct PublicRows(DatasetFile);

impl PublicRows {
    /// Opens and checks a file, without running the model. It blocks.
    ///
    /// # Errors
    /// The campaign trains no last layer, or the file does not fit its model, is too small or has registered records.
    pub(crate) fn open(
        node: &NodeHandle,
        campaign: &Campaign,
        (path, read): (&str, Reader),
        allow_private_data: bool,
    ) -> Result<Self, CommandError> {
        let is_classifier = |_: &_| campaign.round.statistics.extra.structure().is_none();
        let Some(base) = campaign
            .method
            .last_layer()
            .and(campaign.base())
            .filter(is_classifier)
        else {
            return Err(invalid(
                "--public-rows applies only to a text or image classifier whose own last layer is trained; omit it",
            ));
        };
        let signature = node.runners.signature(base)?;
        let file = open_whole(path, &signature, read)?;
        Preparation::new(&signature, &DatasetSchema::of(&file))
            .map_err(|error| invalid(format!("{path} does not fit {}: {error}", signature.title)))?;
        enough(
            &file,
            usize::try_from(file.summary().records).unwrap_or(usize::MAX),
            "rows",
        )?;
        if file.summary().kind != DataKind::Table {
            enough(&file, distinct_rows(&file), "distinct rows")?;
        }
        let (rules, labels) = (LabelRules::of(file.reading()), &file.summary().labels);
        let unknown = Vec::from_iter(
            labels
                .iter()
                .filter(|label| !label.is_empty() && rules.class(label, &signature.labels).is_none()),
        );
        if let Some(label) = unknown.first() {
            return Err(invalid(format!(
                "{path} has the label '{label}', which is not a class of {}; correct the labels, or remove their column",
                signature.title
            )));
        }
        if !allow_private_data
            && let Some(source) = disclosure::source_of_file(&node.store, &node.home, &file)?
        {
            return Err(CommandError::new(
                "refused",
                format!(
                    "{path} has records of the private data source '{source}', and the campaign would publish their features and labels \
                 without noise; use public rows or, if they may be disclosed and the model is not restricted, pass --allow-private-data"
                ),
            ));
        }
        Ok(Self(file))
    }

    /// Whether they have labels.
    pub(crate) fn are_labelled(&self) -> bool {
        !self.0.reading().may_lack_label
    }

    /// How many of them are run.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.0.summary().records).map_or(PUBLIC_ROWS_MAX, |rows| rows.min(PUBLIC_ROWS_MAX))
    }

    /// Runs the backbone of the release `id` on evenly spaced rows, and adds them to its basis.
    pub(super) async fn add_to(
        self,
        basis: Basis,
        node: &NodeHandle,
        id: RecordId,
        (model, signature): (Model, Signature),
    ) -> Result<Basis, CommandError> {
        let entrant = Entrant {
            release: Some(id),
            signature: Arc::new(signature),
            model,
            reference: None,
            digest: None,
        };
        let rows = features::of_file(&entrant, &self.0, self.count(), node.home.dataset_secret).await?;
        let (runners, release) = (Arc::clone(&node.runners), node.runners.release(id)?);
        blocking(move || {
            let stored = StoredLayer::read(&release, &|path| runners.file_of(&release, path));
            let parent = stored.map_err(|error| layer_error(&release, &error))?.linear;
            let (rules, classes) = (LabelRules::of(self.0.reading()), &release.labels);
            let rows = rows.iter().filter_map(|row| {
                let class = row.target.class().and_then(|label| rules.class(label, classes));
                Some(Row {
                    input: row.views.first()?,
                    label: classes
                        .iter()
                        .position(|own| Some(own) == class)
                        .map(Label::Class),
                })
            });
            check_labels(&self.0, &parent, rows.clone())?;
            let basis = basis.with_public_rows(&parent, rows);
            enough(
                &self.0,
                basis.public_rows().len(),
                "distinct rows on which the model runs",
            )
            .map(|()| basis)
        })
        .await
    }
}

/// Opens a file of which every row is used.
fn open_whole(path: &str, signature: &Signature, read: Reader) -> Result<DatasetFile, CommandError> {
    if Path::new(path)
        .extension()
        .is_some_and(|extension| extension == "txt")
    {
        return Err(invalid(format!(
            "{path} is not a table; save the texts as CSV or JSON Lines, in a column named 'text'"
        )));
    }
    let partly = || {
        invalid(format!(
            "{path} has rows without a label; label every row, or remove the label column"
        ))
    };
    match read(path, &[signature]) {
        Ok(file) if file.unlabelled_rows() > 0 => Err(partly()),
        Err(error) if error.message.contains("records are unlabelled") => Err(partly()),
        opened => opened,
    }
}

/// The number of different rows, up to [`ROWS_MIN`]. A long file is judged later, by the rows that are run.
fn distinct_rows(file: &DatasetFile) -> usize {
    let Some(Ok(records)) = file.again().map(|again| again.records_with(&[0; 32])) else {
        return ROWS_MIN;
    };
    let mut seen = BTreeSet::new();
    for (at, record) in records.flatten().enumerate() {
        let mut hasher = blake3::Hasher::new();
        for view in record.views.values() {
            hasher.update(view.text().unwrap_or_default().as_bytes());
            if let Some(picture) = view.picture() {
                hasher.update(&picture.bytes);
            }
        }
        seen.insert(*hasher.finalize().as_bytes());
        if seen.len() == ROWS_MIN || at == PUBLIC_ROWS_MAX as usize {
            return ROWS_MIN;
        }
    }
    seen.len()
}

/// Refuses labels on which the model scores under half of chance. On its own domain, they must then mean other classes.
fn check_labels<'r>(
    file: &DatasetFile,
    parent: &Linear,
    rows: impl Iterator<Item = Row<'r>>,
) -> Result<(), CommandError> {
    let is_correct = |row: Row<'_>| {
        let logits = Vec::from_iter(parent.apply(row.input).into_iter().map(f64::from));
        Some(holdout::predicted(&logits, None).map(Label::Class) == Some(row.label?))
    };
    let scores = Vec::from_iter(rows.filter_map(is_correct));
    let correct = scores.iter().filter(|is_correct| **is_correct).count();
    if scores.len() < ROWS_MIN || 2 * correct * parent.outputs() >= scores.len() {
        return Ok(());
    }
    Err(invalid(format!(
        "the model predicts only {correct} of the {} labels in {}, which is far below chance; correct swapped labels, or remove their column",
        scores.len(),
        file.path().display()
    )))
}

fn enough(file: &DatasetFile, count: usize, what: &str) -> Result<(), CommandError> {
    match count {
        ROWS_MIN.. => Ok(()),
        _ => Err(invalid(format!(
            "{} has {count} {what}; --public-rows needs at least {ROWS_MIN}, and works best with {PUBLIC_ROWS_MAX}",
            file.path().display()
        ))),
    }
}
