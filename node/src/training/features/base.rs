//! The base release of a head or improvement campaign, checked against the campaign. It turns a record's vectors into features.

use std::path::PathBuf;

use fieldmark_fl::head::tags::Tags;
use fieldmark_fl::head::{self, Head, HeadTraining, Label, Linear, Start};
use fieldmark_fl::head::{embedding, last_layer};
use fieldmark_fl::table::Setup;
use fieldmark_node_core::io::{CommandError, Dataset, Declaration};
use fieldmark_node_core::series::campaigns::{self, Lesson};
use fieldmark_node_core::series::contributor::available_ms;
use fieldmark_node_data::PERSON_RECORDS_MAX;
use fieldmark_node_data::{Source, Target};
use fieldmark_package::last_layer::StoredLayer;
use fieldmark_prediction::{LabelRules, binary_names};
use fieldmark_protocol::campaign::{Campaign, Improvement};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Statistics, Structure};

use super::cache;
use super::record::{Record, Vectors};
use super::structured::{Search, Structured, Tagger};
use crate::datasets::reading;
use crate::datasets::split::has_side;
use crate::inference::bounds::Bounds;
use crate::support::{invalid, storage};

/// Reads the head of a release from `path`, which is `None` if the file is not on this node.
pub(crate) fn read_head(release: &Release, path: Option<PathBuf>) -> Result<Head, CommandError> {
    let name = format!("{}@{}", release.name, release.version);
    if !release.has_head() {
        let message = format!("the campaign trains a head, but {name} has none");
        return Err(invalid(message));
    }
    let path = path.ok_or_else(|| {
        let message =
            format!("the artifacts of {name} are not on this node; fetch them with `fieldmark pull {name}`");
        CommandError::new("not-found", message)
    })?;
    fieldmark_package::head::read(&path).map_err(|error| invalid(format!("{name}: {error}")))
}

/// The state of a head's training after the rounds released so far.
pub(crate) fn replay(lesson: &Lesson, start: Start, base: &Linear) -> HeadTraining {
    let mut training = HeadTraining::new(lesson.recipe, start, base);
    for released in &lesson.released {
        training.step(released);
    }
    training
}

/// What a campaign trains on the outputs of its base release.
#[derive(Debug, Clone)]
pub(crate) enum Trainable {
    Head(Head),
    /// An additive correction of a table model.
    Correction(Setup),
    /// The release's own last layer, with its published weights.
    LastLayer(last_layer::Setup, Linear),
    /// That of a token classifier, or a matrix after an embedding model.
    Structured(Box<Structured>),
}

/// The public inputs of a campaign's features.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) trainable: Trainable,
    pub(crate) improvement: Option<Improvement>,
    /// The classes, in the order of the head's outputs; empty for regression.
    pub(crate) labels: Vec<String>,
    /// Those of the campaign's rounds, whose only release is the base.
    pub(crate) statistics: Statistics,
}

impl Base {
    /// The base of a campaign, for a dataset. It blocks to read the trained layer from the release's files, which `file` locates.
    pub(crate) fn of(
        campaign: &Campaign,
        release: &Release,
        file: &dyn Fn(&str) -> Option<PathBuf>,
        (store, data): (&dyn Read, &Dataset),
    ) -> Result<Self, CommandError> {
        let statistics = &campaign.round.statistics;
        let mut base = if let Some(structure) = statistics.extra.structure() {
            let base = Self {
                trainable: Trainable::Structured(Box::new(structured(
                    (campaign, structure),
                    release,
                    file,
                    (store, data),
                )?)),
                labels: Vec::new(),
                improvement: None,
                statistics: statistics.clone(),
            };
            base.within_limit(release)?
        } else if campaign.kind().is_table() {
            let setup = Setup::of(campaign).map_err(invalid)?;
            let base = Self {
                labels: setup.layout.classes().to_vec(),
                trainable: Trainable::Correction(setup),
                improvement: None,
                statistics: statistics.clone(),
            };
            base.within_limit(release)?
        } else if let Some(terms) = campaign.method.last_layer() {
            let stored = StoredLayer::read(release, file);
            let linear = stored
                .map_err(|error| untrainable(release, &error.to_string()))?
                .linear;
            let fits = |setup: &last_layer::Setup| {
                [setup.classes, terms.width as usize] == [linear.outputs(), linear.dimension()]
            };
            let setup = last_layer::Setup::of(campaign).filter(fits);
            let setup =
                setup.ok_or_else(|| untrainable(release, "its last layer does not fit the campaign"))?;
            let base = Self {
                labels: release.labels.clone(),
                trainable: Trainable::LastLayer(setup, linear),
                improvement: None,
                statistics: statistics.clone(),
            };
            base.within_limit(release)?
        } else {
            let length = campaign.round.round().map_or(0, |round| round.length);
            Self::new(release, read_head(release, file(HEAD_FILE))?, statistics, length)?
        };
        base.improvement = campaign.method.improvement().cloned();
        // As in its series, an improvement may have names for a model's classes 0 and 1.
        let extra = &statistics.extra;
        if base.improvement.is_some()
            && let Some(positive) = extra.positive.and_then(|at| extra.classes.get(usize::from(at)))
            && let Some(names) = binary_names(&base.labels, &extra.classes, positive)
        {
            base.labels = names;
        }
        Ok(base)
    }

    /// Checks a release's head against a campaign whose reports have `length` entries.
    pub(crate) fn new(
        release: &Release,
        head: Head,
        statistics: &Statistics,
        length: u32,
    ) -> Result<Self, CommandError> {
        let (outputs, dimension) = (head.linear.outputs(), head.linear.dimension());
        let (classes, parameters) = (release.labels.len(), head::length(dimension, outputs));
        let is_regression = statistics.extra.target_range.is_some();
        let problem = if is_regression && (classes, outputs) != (0, 1) {
            "the campaign has a target range, but the head predicts classes".to_owned()
        } else if !is_regression && classes == 0 {
            "the head predicts a number, but the campaign has no target range".to_owned()
        } else if !is_regression && classes != outputs {
            format!("the head has {outputs} outputs, but the release has {classes} labels")
        } else if u32::try_from(parameters) != Ok(length) {
            format!("the campaign trains {length} parameters, but the head has {parameters}")
        } else {
            let base = Self {
                trainable: Trainable::Head(head),
                improvement: None,
                labels: release.labels.clone(),
                statistics: statistics.clone(),
            };
            return base.within_limit(release);
        };
        Err(untrainable(release, &problem))
    }

    /// The memory of one record. A last layer's selection also holds two logits for each class.
    fn row_bytes(&self) -> usize {
        let logits = match &self.trainable {
            Trainable::LastLayer(setup, _) => 2 * size_of::<f32>() * setup.classes,
            Trainable::Head(_) | Trainable::Correction(_) | Trainable::Structured(_) => 0,
        };
        cache::row_bytes(self.statistics.slices.len(), self.dimension()) + logits
    }

    fn within_limit(self, release: &Release) -> Result<Self, CommandError> {
        let bytes = (self.row_bytes() as u64).saturating_mul(self.statistics.records_max.into());
        if bytes <= cache::BYTES_MAX {
            return Ok(self);
        }
        let problem = format!(
            "the features of {} records take {} MiB, and the limit is {} MiB",
            self.statistics.records_max,
            bytes >> 20,
            cache::BYTES_MAX >> 20
        );
        Err(untrainable(release, &problem))
    }

    /// Whether its features are a backbone's vector, and not the whole model's prediction.
    pub(crate) const fn has_backbone(&self) -> bool {
        match &self.trainable {
            Trainable::Head(_) | Trainable::LastLayer(..) | Trainable::Structured(_) => true,
            Trainable::Correction(_) => false,
        }
    }

    /// `None` unless a head is trained.
    pub(crate) const fn head(&self) -> Option<&Head> {
        match &self.trainable {
            Trainable::Head(head) => Some(head),
            Trainable::Correction(_) | Trainable::LastLayer(..) | Trainable::Structured(_) => None,
        }
    }

    /// `None` unless its records are queries or annotated texts.
    pub(crate) fn structured(&self) -> Option<&Structured> {
        match &self.trainable {
            Trainable::Structured(own) => Some(own),
            Trainable::Head(_) | Trainable::Correction(_) | Trainable::LastLayer(..) => None,
        }
    }

    /// Present if a dataset's corpus has yet to be embedded.
    pub(crate) fn lacks_corpus(&self) -> Option<&Search> {
        match self.structured()? {
            Structured::Search(search) => search.corpus().is_none().then_some(search),
            Structured::Tagger(_) => None,
        }
    }

    /// The number of features of a view.
    pub(crate) fn dimension(&self) -> usize {
        match &self.trainable {
            Trainable::Head(head) => head.projection.dimension(),
            Trainable::Correction(setup) => setup.layout.columns().len() + self.labels.len().max(1),
            Trainable::LastLayer(_, linear) => linear.dimension(),
            Trainable::Structured(own) => own.dimension(),
        }
    }

    /// The number of its head's parameters.
    pub(crate) fn length(&self) -> usize {
        self.head().map_or(0, |head| {
            head::length(head.linear.dimension(), head.linear.outputs())
        })
    }

    /// Most records of one person that train: as many as the cache has room for.
    pub(crate) fn records_each(&self, data: &Declaration) -> u32 {
        let row = self.row_bytes() + cache::PERSON_BYTES;
        let room = cache::BYTES_MAX / (row as u64 * u64::from(self.statistics.records_max)).max(1);
        match data.has_persons {
            true => u32::try_from(room.clamp(1, PERSON_RECORDS_MAX as u64)).unwrap_or(1),
            false => 1,
        }
    }

    /// The features and label of a record.
    pub(crate) fn record(&self, source: &Source, vectors: &Vectors, rules: LabelRules<'_>) -> Record {
        let features = |view: &Option<Vec<f32>>| {
            let features = self.features(view.as_deref()?, source);
            Some(features.unwrap_or_else(|| vec![0.0; self.dimension()]))
        };
        let mut groups = self.statistics.extra.groups.iter();
        let group = groups.position(|group| Some(group) == source.group.as_ref());
        Record {
            person: source.person,
            views: vectors.views.iter().map(features).collect(),
            label: self.label(&source.target, rules).filter(|_| has_side(source)),
            group: group.and_then(|group| u16::try_from(group).ok()),
            held_out: vectors.held_out,
            truncated: false,
        }
    }

    /// `None` for a failure, and for a structured record that is too large.
    fn features(&self, vector: &[f32], source: &Source) -> Option<Vec<f32>> {
        match &self.trainable {
            Trainable::Head(head) => Some(head.projection.features(vector)),
            Trainable::Structured(own) => {
                let fits = Bounds::of_inputs(&self.statistics.extra)?.admits(source);
                own.features(vector, source.target.class().filter(|_| fits)?)
            }
            Trainable::Correction(_) | Trainable::LastLayer(..) => (vector.len() == self.dimension()
                && vector.iter().all(|value| value.is_finite()))
            .then(|| vector.to_vec()),
        }
    }

    fn label(&self, target: &Target, rules: LabelRules<'_>) -> Option<Label> {
        // The annotation is among the features.
        if self.structured().is_some() {
            return Some(Label::Class(0));
        }
        if self.labels.is_empty() {
            return target
                .value()
                .filter(|value| self.statistics.extra.admits_value(*value))
                .map(Label::Value);
        }
        let label = target.class()?;
        let class = rules.class(label, &self.labels)?;
        let index = self.labels.iter().position(|known| known == class);
        index.map(Label::Class)
    }
}

/// What a campaign of a structured kind trains.
fn structured(
    (campaign, structure): (&Campaign, &Structure),
    release: &Release,
    file: &dyn Fn(&str) -> Option<PathBuf>,
    (store, data): (&dyn Read, &Dataset),
) -> Result<Structured, CommandError> {
    if let Some(setup) = embedding::Setup::of(campaign) {
        let passages = if reading(data).shared_corpus {
            0
        } else {
            structure.passages_max as usize
        };
        return Ok(Structured::Search(Search::new(
            setup,
            passages,
            campaign.selection().map_or(0, |task| available_ms(&task, 0)),
        )));
    }
    let stored =
        StoredLayer::read(release, file).map_err(|error| untrainable(release, &error.to_string()))?;
    let basis = campaigns::basis(store, campaign)
        .map_err(storage)?
        .ok_or_else(|| {
            CommandError::new(
                "not-found",
                "the campaign's basis is not on this node yet; try again when its author's node is online",
            )
        })?;
    let has_tags = campaign
        .method
        .improvement()
        .is_some_and(|terms| terms.classes == stored.tags);
    let tags = Tags::new(&stored.tags, &structure.types);
    let tagger = last_layer::Setup::of(campaign)
        .filter(|_| has_tags)
        .and_then(|setup| Tagger::new(setup, stored.linear, tags, basis));
    tagger
        .map(Structured::Tagger)
        .ok_or_else(|| untrainable(release, "its last layer does not fit the campaign"))
}

fn untrainable(release: &Release, problem: &str) -> CommandError {
    invalid(format!(
        "cannot train {}@{}: {problem}; the author must create a new campaign",
        release.name, release.version
    ))
}
