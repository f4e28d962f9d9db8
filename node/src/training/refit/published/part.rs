//! What is refitted of each kind of model: its features, its fit, and the files that change.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_fl::head::anchored::layer::{self, Origin};
use fieldmark_fl::head::anchored::table::{self, Boosted};
use fieldmark_fl::head::anchored::{Refitted, Row};
use fieldmark_fl::head::embedding::Matrix;
use fieldmark_fl::head::tags::Tags;
use fieldmark_fl::head::{Head, Linear};
use fieldmark_fl::registry::Observation;
use fieldmark_package::Package;
use fieldmark_package::embedding::Extensible;
use fieldmark_package::last_layer::{LayerError, Place, StoredLayer};
use fieldmark_package::refitted::{self, Parameters};
use fieldmark_package::table::{Correctable, InputCells};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{BoundModels, Context, Inputs, RecordOutput, Selection, Wanted};
use fieldmark_prediction::conditions::inputs_of;
use fieldmark_prediction::{Decoder, Embedder, Prediction, Signature};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Release;

use super::records::Record;
use super::structured::{self, Annotation, Search};
use crate::inference::structured::kind_of;
use crate::training::features::softmax;
use crate::training::improve::untrainable;
use crate::training::refused;

/// Records on which a patched graph is compared with the fit.
const CHECKED_RECORDS: u32 = 500;

/// The part of a model that is refitted.
#[derive(Debug)]
pub(super) struct Part {
    kind: Kind,
    /// Whether the model is itself the result of a refit.
    pub(super) was_refitted: bool,
}

#[derive(Debug)]
enum Kind {
    Table {
        graph: Vec<u8>,
        cells: InputCells,
        columns: usize,
    },
    Layer {
        layer: Linear,
        /// The layer before a campaign trained it.
        parent: Option<Linear>,
        places: Vec<(String, Place)>,
        /// Present for a token classifier.
        tags: Option<Tags>,
    },
    Head(Head),
    Search(Search),
}

/// The result of a fit.
#[derive(Debug)]
pub(super) enum Fitted {
    Table(Boosted),
    Linear(Linear),
    Matrix(Matrix),
}

impl Fitted {
    /// A record's logits, log-odds or value.
    pub(super) fn scores(&self, features: &[f32]) -> Vec<f32> {
        match self {
            Self::Table(model) => model.scores(features).unwrap_or_default(),
            Self::Linear(layer) => layer.apply(features),
            Self::Matrix(_) => Vec::new(),
        }
    }
}

impl Part {
    /// Of the first model. If it `has_parent`, that is the second.
    pub(super) fn of(bound: &BoundModels, has_parent: bool) -> anyhow::Result<Self> {
        let (_, directory, release) = bound.models.first().context("the model was not found")?;
        let (package, signature) = (Package::read(directory)?, signature(bound)?);
        let cannot = |reason: &str| refused(format!("{} cannot be refitted: {reason}", signature.title));
        let unfit = |error: LayerError| match error {
            LayerError::Unsupported(reason) => cannot(&reason),
            other => other.into(),
        };
        let (was_refitted, data) = (
            package.refitted_notice().is_some(),
            bound.file.summary().target.kind(),
        );
        let is_table = !package.table_facts().columns.is_empty() || inputs_of(signature).is_none();
        let is_plain = matches!(Decoder::of(signature), Decoder::Class(_) | Decoder::Value(_));
        let has_layer = !(is_plain && (release.has_head() || is_table));
        if let Some(reason) = untrainable(signature).filter(|_| has_layer) {
            return Err(cannot(reason));
        }
        if let Some(info) = kind_of(signature).filter(|info| has_layer && data != Some(info.kind)) {
            return Err(cannot(&format!(
                "{} needs {}; see docs/guides/model-kinds.md for their formats",
                info.metric.title, info.needs
            )));
        }
        let kind = if release.has_head() {
            Kind::Head(fieldmark_package::head::read(&directory.join(HEAD_FILE))?)
        } else if has_layer && Embedder::new(signature).is_some() {
            let model = Extensible::read(release, signature, &|path| Some(directory.join(path)));
            Kind::Search(Search::new(model.map_err(unfit)?, directory, was_refitted))
        } else if has_layer {
            let stored = stored_layer(directory, release).map_err(unfit)?;
            let places = stored
                .places(release, &|path| Some(directory.join(path)))
                .map_err(unfit)?;
            let parent = bound.models.package(1).filter(|_| has_parent);
            let parent = parent.and_then(|(_, directory, release)| stored_layer(directory, release).ok());
            Kind::Layer {
                places: Vec::from_iter(places.into_iter().map(|(path, place)| (path.to_owned(), place))),
                parent: parent.map(|parent| parent.linear),
                tags: data
                    .map(|_| structured::tags(&stored.tags, (&bound.name, &bound.file)))
                    .transpose()?,
                layer: stored.linear,
            }
        } else if release.runtime == Runtime::Onnx {
            let graph = fs::read(directory.join(&release.entry))?;
            Correctable::new(&graph, signature).map_err(|reason| cannot(&reason))?;
            let cells =
                InputCells::new(signature).ok_or_else(|| cannot("no input has a row for each record"))?;
            Kind::Table {
                graph,
                columns: cells.are_categories().len(),
                cells,
            }
        } else {
            return Err(cannot(
                "a correction can only be added to an ONNX graph; pass an ONNX file, or a saved scikit-learn, XGBoost, LightGBM or \
                 .pt2 model that can be converted to one",
            ));
        };
        Ok(Self { kind, was_refitted })
    }

    pub(super) const fn name(&self) -> &'static str {
        match self.kind {
            Kind::Table { .. } => "correction and trees",
            Kind::Layer { .. } => "last layer",
            Kind::Head(_) => "head",
            Kind::Search(_) => "matrix",
        }
    }

    pub(super) const fn is_table(&self) -> bool {
        matches!(self.kind, Kind::Table { .. })
    }

    /// The number of a table's columns.
    pub(super) const fn columns(&self) -> Option<usize> {
        match self.kind {
            Kind::Table { columns, .. } => Some(columns),
            Kind::Layer { .. } | Kind::Head(_) | Kind::Search(_) => None,
        }
    }

    /// Whether it changes the model's vectors.
    pub(super) const fn is_matrix(&self) -> bool {
        matches!(self.kind, Kind::Search(_))
    }

    /// Forgets what belongs to the dataset that was read before.
    pub(super) fn begin_dataset(&mut self) {
        if let Kind::Search(search) = &mut self.kind {
            search.corpus = None;
        }
    }

    /// A record's features; `None` if the model's output is not finite. `inputs` makes the model's tensors.
    pub(super) fn features(
        &mut self,
        inputs: &Inputs,
        output: RecordOutput<'_>,
    ) -> Option<(Vec<f32>, Option<Annotation>)> {
        let numbers = numbers(output.prediction);
        if numbers.is_empty() || numbers.iter().any(|number| !number.is_finite()) {
            return None;
        }
        let annotated = |(features, annotation)| (features, Some(annotation));
        let features = match &mut self.kind {
            Kind::Search(search) => return search.read(&numbers, output).map(annotated),
            Kind::Layer {
                layer,
                tags: Some(tags),
                ..
            } => return structured::read_words((layer, tags), numbers, output).map(annotated),
            Kind::Table { cells, .. } => {
                let (request, _) = inputs.alone(output.source, &[output.slice])?.pop()?;
                let mut features = cells.read(&request.inputs, 0)?;
                features.extend(match output.prediction {
                    Prediction::Class(..) => table::offsets(&numbers),
                    _ => numbers,
                });
                Some(features)
            }
            Kind::Layer { layer, .. } => (numbers.len() == layer.dimension()).then_some(numbers),
            Kind::Head(head) => {
                (numbers.len() == head.projection.inputs()).then(|| head.projection.features(&numbers))
            }
        };
        Some((features?, None))
    }

    /// For a structured kind: how the model scores on each record, as it is or as `fitted`.
    pub(super) fn observe(&self, records: &[&Record], fitted: Option<&Fitted>) -> Option<Vec<Observation>> {
        Some(match (&self.kind, fitted) {
            (Kind::Search(search), Some(Fitted::Matrix(matrix))) => search.observe(records, Some(matrix)),
            (Kind::Search(search), _) => search.observe(records, None),
            (Kind::Layer { tags: Some(tags), .. }, Some(Fitted::Linear(layer)))
            | (
                Kind::Layer {
                    layer,
                    tags: Some(tags),
                    ..
                },
                _,
            ) => structured::observe_words((layer, tags), records),
            _ => return None,
        })
    }

    /// The [`Fitted::scores`] of the model as it is.
    pub(super) fn scores(&self, features: &[f32]) -> Vec<f32> {
        match &self.kind {
            Kind::Table { columns, .. } => features.get(*columns..).unwrap_or_default().to_vec(),
            Kind::Layer { layer, .. } => layer.apply(features),
            Kind::Head(head) => head.linear.apply(features),
            Kind::Search(_) => Vec::new(),
        }
    }

    pub(super) fn fit(&self, records: &[&Record]) -> anyhow::Result<Refitted<Fitted>> {
        let owned = match &self.kind {
            Kind::Layer {
                layer,
                tags: Some(tags),
                ..
            } => structured::rows((layer, tags), records),
            _ => Vec::from_iter(
                records
                    .iter()
                    .map(|record| (record.features.as_slice(), record.truth.clone(), record.unit)),
            ),
        };
        let rows = Vec::from_iter(owned.iter().map(|(features, truth, unit)| Row {
            features,
            truth,
            unit: *unit,
        }));
        let linear = |own: &Linear, origin: Origin<'_>| {
            let Refitted { model, evidence } = layer::refit(own, origin, &rows)?;
            // The scores are those of the weights that are written.
            let model = match &self.kind {
                Kind::Layer { places, .. } => places.first()?.1.rounded(&model)?,
                _ => model,
            };
            Some((Fitted::Linear(model), evidence))
        };
        let fitted = match &self.kind {
            Kind::Table { cells, .. } => table::refit(&cells.are_categories(), &rows)
                .map(|Refitted { model, evidence }| (Fitted::Table(model), evidence)),
            Kind::Layer { layer, .. } if self.was_refitted => linear(layer, Origin::Calibrated),
            Kind::Layer { layer, parent, .. } => {
                linear(layer, parent.as_ref().map_or(Origin::Network, Origin::Campaign))
            }
            Kind::Head(head) => linear(&head.linear, Origin::Calibrated),
            Kind::Search(search) => Some(
                search
                    .fit(records)
                    .map(|Refitted { model, evidence }| (Fitted::Matrix(model), evidence))?,
            ),
        };
        let (model, evidence) = fitted.context("the model's outputs are too large to be refitted")?;
        Ok(Refitted { model, evidence })
    }

    /// Writes the package.
    pub(super) fn write(&self, bound: &BoundModels, fitted: &Fitted, out: &Path) -> anyhow::Result<()> {
        let (id, directory, _) = bound.models.first().context("the model was not found")?;
        let write = |parameters: Parameters<'_>| refitted::write(directory, id, parameters, out);
        match (&self.kind, fitted) {
            (Kind::Table { graph, cells, .. }, Fitted::Table(model)) => {
                let patched = Correctable::new(graph, signature(bound)?)
                    .and_then(|own| own.encode_boosted(cells, model));
                write(Parameters::Graph(&patched.map_err(refused)?))?;
            }
            (Kind::Layer { places, .. }, Fitted::Linear(layer)) => write(Parameters::Layer(layer, places))?,
            (Kind::Head(head), Fitted::Linear(linear)) => write(Parameters::Head(&Head {
                projection: head.projection.clone(),
                linear: linear.clone(),
            }))?,
            (Kind::Search(search), Fitted::Matrix(matrix)) => {
                write(Parameters::Files(&search.model.with_matrix(matrix)?))?
            }
            _ => anyhow::bail!("the fit is of another kind of model"),
        }
        Ok(())
    }

    /// Checks on a draft that a patched table model runs, and predicts what was fitted. Converters write many kinds of graph.
    pub(super) fn check_written(
        &self,
        host: &Context,
        bound: &BoundModels,
        fitted: &Fitted,
        records: &[Record],
    ) -> anyhow::Result<()> {
        if !self.is_table() {
            return Ok(());
        }
        let scratch = tempfile::tempdir()?;
        let draft = scratch.path().join("refitted");
        self.write(bound, fitted, &draft)?;
        let spinner = host.spinner("checking the refitted model");
        let models = Models::find(host, &[draft.to_string_lossy().into_owned()], &spinner);
        spinner.finish_and_clear();
        let by_index = BTreeMap::from_iter(records.iter().map(|record| (record.index, record)));
        let selection = Selection::limited(
            Some(CHECKED_RECORDS),
            usize::try_from(bound.file.summary().records)?,
        );
        let (mut checked, mut differing) = (0_usize, 0_usize);
        let ran = bound.predict(Wanted::Ungrouped(&models?), &selection, &mut |output| {
            if let Some(record) = by_index.get(&output.index) {
                checked += 1;
                let before = self.scores(&record.features);
                differing += usize::from(!agrees(
                    output.prediction,
                    fitted.scores(&record.features),
                    &before,
                ));
            }
        });
        ran.context("the refitted graph does not run; export the model with ai.onnx.ml opset 3 or lower")?;
        // Rounding can move a rare score across the threshold of a tree.
        if differing > 1 + checked / 50 {
            return Err(refused(format!(
                "the refitted graph differs from the fit on {differing} of {checked} records, so it was not written; the model's \
                 prediction for a record must not be random, or depend on other records"
            )));
        }
        Ok(())
    }
}

/// The logit of each class, given a classifier's [`Fitted::scores`].
pub(super) fn logits(mut scores: Vec<f32>) -> Vec<f32> {
    if scores.len() == 1 {
        scores.insert(0, 0.0);
    }
    scores
}

/// Whether a prediction is that of these scores. A value is rounded like the parent's, which is in `before`.
fn agrees(prediction: &Prediction, scores: Vec<f32>, before: &[f32]) -> bool {
    let (expected, unit) = match prediction {
        Prediction::Class(..) => (softmax(&logits(scores)), 1.0),
        _ => {
            let largest = scores
                .iter()
                .chain(before)
                .fold(0.0_f32, |most, value| value.abs().max(most));
            (scores, largest)
        }
    };
    let found = numbers(prediction);
    found.len() == expected.len()
        && found
            .iter()
            .zip(expected)
            .all(|(found, own)| (found - own).abs() <= 1e-3 * unit)
}

/// The probabilities, the value or the vector.
#[expect(clippy::cast_possible_truncation, reason = "a refit has single precision")]
fn numbers(prediction: &Prediction) -> Vec<f32> {
    match prediction {
        Prediction::Class(_, scores) => softmax(&scores.logits),
        Prediction::Value(value) => vec![*value as f32],
        Prediction::Vector(vector) => vector.iter().map(|value| *value as f32).collect(),
        Prediction::Labels(..) | Prediction::Text(_) => Vec::new(),
    }
}

fn signature(bound: &BoundModels) -> anyhow::Result<&Signature> {
    let signatures = bound.models.signatures();
    signatures.into_iter().next().context("the model was not found")
}

fn stored_layer(directory: &Path, release: &Release) -> Result<StoredLayer, LayerError> {
    StoredLayer::read(release, &|path| Some(directory.join(path)))
}
