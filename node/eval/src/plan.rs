//! Decides, before any model runs, which metrics of the registry a local command computes and which class is positive.

use fieldmark_fl::registry::{self, Better, Caps, Definition, Kind, Needs, Setting, Tally};
use fieldmark_results::{CommandError, IMBALANCED_MAJORITY, MetricInfo, MetricOptions, MetricSummary};

/// What is shown unasked if labels are imbalanced or a positive class is stated.
static RARE_CLASS_METRICS: [&Definition; 4] = [
    &registry::AUROC,
    &registry::AVERAGE_PRECISION,
    &registry::PRECISION,
    &registry::RECALL,
];
/// The usual names of the positive one of two classes.
const POSITIVE_NAMES: [&str; 5] = ["1", "true", "yes", "positive", "pos"];
/// Most classes for which metrics are computed, and that an error lists.
const CLASSES_MAX: usize = 4096;
const LISTED_MAX: usize = 10;
const OVERLAPS: &str = "a class of the model is correct for several labels";

/// The ground truth of a dataset.
#[derive(Debug, Clone, Default)]
pub struct Targets {
    pub kind: Kind,
    /// The classes or labels of the data and of all models, in the data's spelling.
    pub classes: Vec<String>,
    /// Records by class, or for multi-label data by set of labels. With weights, only their proportions have a meaning.
    pub counts: Vec<u64>,
}

/// What one model offers to metrics.
#[derive(Debug, Clone)]
pub struct Capability {
    pub name: String,
    pub provides: Needs,
    /// Why it provides no probabilities, as a clause.
    pub limitation: String,
    /// Its spelling of [`Targets::classes`].
    pub classes: Vec<String>,
    /// The positive class of its release, in its spelling.
    pub positive: Option<String>,
}

/// The metrics of one run.
#[derive(Debug, Clone)]
pub struct MetricPlan {
    pub setting: Setting,
    /// The requested metric, or the default of a structured kind.
    pub ranking: Option<&'static Definition>,
    /// They apply to that metric alone.
    pub(crate) caps: Caps,
    /// The metrics that are shown beside it.
    pub shown: Vec<&'static Definition>,
    /// Its `metrics` are still empty.
    pub summary: MetricSummary,
    pub(crate) models: Vec<Capability>,
    has_overlaps: bool,
}

/// The metric that the options name.
///
/// # Errors
/// `usage` for an unknown name.
pub fn ranking_metric(options: &MetricOptions) -> Result<Option<&'static Definition>, CommandError> {
    let find = |name: &str| {
        Definition::named(name).ok_or_else(|| {
            let names = Vec::from_iter(registry::ALL.iter().map(|metric| metric.name)).join(", ");
            CommandError::usage(format!("unknown metric '{name}'; expected one of {names}"))
        })
    };
    options.metric.as_deref().map(find).transpose()
}

impl MetricPlan {
    /// The plan; `None` without `targets`, as for free text.
    ///
    /// # Errors
    /// `usage` for an option that does not apply to the targets or to some model.
    pub fn new(
        options: &MetricOptions,
        targets: Option<&Targets>,
        models: Vec<Capability>,
    ) -> Result<Option<Self>, CommandError> {
        let ranking = ranking_metric(options)?;
        let Some(targets) = targets.filter(|targets| targets.classes.len() <= CLASSES_MAX) else {
            return (*options == MetricOptions::default()).then_some(None).ok_or_else(|| {
                CommandError::usage(
                    "--metric, --positive and --threshold need predicted numbers or a limited set of classes, with their \
                     ground truth; these records are scored differently, so remove the option",
                )
            });
        };
        let default = targets.kind.structured().map(|info| info.metric);
        let ranking = ranking.or(default);
        let (positive, source) = targets.positive(options, &models)?.unzip();
        if options.threshold.is_some()
            && targets.kind == Kind::Class
            && matches!(source, None | Some(Source::Smaller))
        {
            return Err(targets.ask_for_positive("--threshold needs a positive class"));
        }
        let mut plan = Self {
            setting: Setting {
                kind: targets.kind,
                classes: u16::try_from(targets.classes.len()).unwrap_or(u16::MAX),
                positive: positive.and_then(|class| u16::try_from(class).ok()),
                ..Setting::default()
            },
            ranking,
            caps: Caps {
                error_max_micro: options.error_max_micro,
                person_rows: options.person_rows,
            },
            shown: Vec::new(),
            summary: MetricSummary {
                ranked_by: ranking.map(|metric| metric.name.to_owned()),
                positive: positive.and_then(|class| targets.classes.get(class).cloned()),
                positive_reason: source.and_then(Source::reason).map(str::to_owned),
                threshold: options.threshold.map(|threshold| threshold.value()),
                imbalanced: default.is_none() && targets.is_imbalanced(),
                metrics: Vec::new(),
            },
            models,
            has_overlaps: false,
        };
        plan.check(targets)?;
        let is_stated = options.threshold.is_some() || matches!(source, Some(Source::Flag | Source::Release));
        let shown: &[&'static Definition] = match targets.kind {
            Kind::Value => registry::ALL,
            _ if default.is_some() => registry::ALL,
            _ if is_stated || plan.summary.imbalanced => &RARE_CLASS_METRICS,
            _ => &[],
        };
        // Of metrics with several cut-offs, such as recall@k, only that of the default metric is shown.
        let cutoff = |metric: &Definition| metric.title.split('@').nth(1);
        plan.shown = shown
            .iter()
            .copied()
            .filter(|metric| {
                metric.check(&plan.setting).is_ok() && cutoff(metric) == default.and_then(cutoff)
            })
            .collect();
        Ok(Some(plan))
    }

    /// The plan for labels whose groups of classes may overlap. A prediction then has no single label, and only accuracy and recall remain.
    ///
    /// # Errors
    /// `usage` for another metric, or a threshold.
    pub fn with_overlaps(mut self, has_overlaps: bool) -> Result<Self, CommandError> {
        self.has_overlaps = has_overlaps;
        if !has_overlaps {
            return Ok(self);
        }
        let metric = self.ranking.filter(|metric| !metric.needs_only_correctness());
        let option = metric.map(|metric| format!("--metric {}", metric.name));
        if let Some(option) = option.or_else(|| self.summary.threshold.map(|_| "--threshold".to_owned())) {
            return Err(CommandError::usage(format!(
                "{option} is not defined, because {OVERLAPS}; remove the option, or give each class to one label in --label-map"
            )));
        }
        self.shown.retain(|metric| metric.needs_only_correctness());
        Ok(self)
    }

    /// Whether the labels' groups of classes overlap.
    #[must_use]
    pub const fn has_overlaps(&self) -> bool {
        self.has_overlaps
    }

    fn check(&self, targets: &Targets) -> Result<(), CommandError> {
        let require =
            |option: &str, needs: Needs| match self.models.iter().find(|model| model.provides < needs) {
                Some(Capability { name, limitation, .. }) => {
                    let what = if needs == Needs::Scores {
                        "class scores"
                    } else {
                        "probabilities"
                    };
                    Err(CommandError::usage(format!(
                        "{name}: {option} needs {what}, but {limitation}"
                    )))
                }
                None => Ok(()),
            };
        if let Some(metric) = self.ranking {
            metric.check(&self.setting).map_err(|error| {
                match metric.is_binned() && targets.kind == Kind::Class {
                    true => targets.ask_for_positive(&format!("--metric {error}")),
                    false => {
                        let names = Vec::from_iter(self.metrics().map(|metric| metric.name)).join(", ");
                        CommandError::usage(format!("--metric {error}; these metrics apply: {names}"))
                    }
                }
            })?;
            require(&format!("--metric {}", metric.name), metric.needs)?;
        }
        if self.caps.error_max_micro.is_some() && !self.ranking.is_some_and(Definition::has_errors) {
            return Err(CommandError::usage(
                "--error-max applies only to --metric rmse, mae, log-loss and brier; remove it",
            ));
        }
        let takes_rows = |metric: &'static Definition| {
            *metric != registry::ACCURACY && metric.takes_person_rows(&self.setting)
        };
        if self.caps.person_rows.is_some() && !self.ranking.is_some_and(takes_rows) {
            return Err(CommandError::usage(
                "--rows-per-person and --positives-per-person need a positive class, and a --metric such as auroc, average-precision or f1",
            ));
        }
        self.summary
            .threshold
            .filter(|_| targets.kind.structured().is_none())
            .map_or(Ok(()), |_| require("--threshold", Needs::Probabilities))
    }

    /// The metrics that can be computed for at least one model.
    pub fn metrics(&self) -> impl Iterator<Item = &'static Definition> {
        registry::ALL.iter().copied().filter(|metric| {
            metric.check(&self.setting).is_ok()
                && (!self.has_overlaps || metric.needs_only_correctness())
                && self.models.iter().any(|model| model.provides >= metric.needs)
        })
    }

    /// Whether the requested metric gives the overall scores and ranks, and not the mean per-record score.
    pub(crate) fn replaces_mean_score(&self) -> bool {
        self.ranking.is_some_and(|metric| *metric != registry::ACCURACY)
    }

    /// An empty tally of the requested metric.
    pub(crate) fn tally(&self) -> Tally {
        Tally::capped(self.setting, self.ranking, self.models.len(), self.caps)
    }

    /// How a metric is displayed.
    #[must_use]
    pub fn describe(&self, metric: &'static Definition) -> MetricInfo {
        let mut label = match &self.summary.positive {
            _ if !metric.uses_positive() => metric.title.to_owned(),
            Some(class) => format!("{} ({class})", metric.title),
            None => format!("{} (macro average)", metric.title),
        };
        label.extend((self.ranking == Some(metric)).then(|| self.caps.qualifier()));
        MetricInfo {
            name: metric.name.to_owned(),
            label,
            lower_is_better: metric.better == Better::Lower,
            percentage: metric.needs == Needs::Prediction && metric.range == (0.0, 1.0),
            shown: self.shown.contains(&metric),
            ..MetricInfo::default()
        }
    }

    /// Names the models for which a shown metric cannot be computed.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let note = |model: &Capability| {
            let missing = self.shown.iter().filter(|metric| metric.needs > model.provides);
            let missing = Vec::from_iter(missing.map(|metric| metric.title)).join(" or ");
            (!missing.is_empty()).then(|| format!("{} has no {missing}: {}", model.name, model.limitation))
        };
        let overlaps =
            (self.has_overlaps).then(|| format!("only accuracy and recall are defined, because {OVERLAPS}"));
        self.models.iter().filter_map(note).chain(overlaps).collect()
    }
}

/// Why a class is positive.
#[derive(Debug, Clone, Copy)]
enum Source {
    Flag,
    Release,
    Rare,
    Name,
    Smaller,
}

impl Source {
    fn reason(self) -> Option<&'static str> {
        match self {
            Self::Flag => None,
            Self::Release => Some("declared by a model"),
            Self::Rare => Some("the rarest class"),
            Self::Name => Some("by its name"),
            Self::Smaller => Some("the smaller class"),
        }
    }
}

impl Targets {
    fn is_imbalanced(&self) -> bool {
        let (most, all) = (
            self.counts.iter().copied().max().unwrap_or(0),
            self.counts.iter().sum::<u64>(),
        );
        most < all && most as f64 / all as f64 >= IMBALANCED_MAJORITY
    }

    fn ask_for_positive(&self, problem: &str) -> CommandError {
        let listed = Vec::from_iter(self.classes.iter().take(LISTED_MAX).map(String::as_str)).join(", ");
        let more = if self.classes.len() > LISTED_MAX {
            ", …"
        } else {
            ""
        };
        CommandError::usage(format!("{problem}; pass --positive with one of: {listed}{more}"))
    }

    fn positive(
        &self,
        options: &MetricOptions,
        models: &[Capability],
    ) -> Result<Option<(usize, Source)>, CommandError> {
        if self.kind == Kind::Value && (options.positive.is_some() || options.threshold.is_some()) {
            return Err(CommandError::usage(
                "--positive and --threshold apply to classes, but the target is a number; remove the option",
            ));
        }
        if let Some(info) = self.kind.structured().filter(|_| options.positive.is_some()) {
            return Err(CommandError::usage(format!(
                "--positive applies to classes, but the target is '{}'; remove the option",
                info.name
            )));
        }
        if let Some(name) = &options.positive {
            let find = |matches: &dyn Fn(&String) -> bool| {
                let mut spellings =
                    std::iter::once(&self.classes).chain(models.iter().map(|model| &model.classes));
                spellings.find_map(|classes| classes.iter().position(matches))
            };
            return match find(&|class| class == name)
                .or_else(|| find(&|class| class.eq_ignore_ascii_case(name)))
            {
                Some(class) => Ok(Some((class, Source::Flag))),
                None => Err(self.ask_for_positive(&format!("'{name}' is not a class"))),
            };
        }
        let mut declared = models.iter().filter_map(|model| {
            model
                .classes
                .iter()
                .position(|class| Some(class) == model.positive.as_ref())
        });
        if let Some(class) = declared.next() {
            return match declared.all(|other| other == class) {
                true => Ok(Some((class, Source::Release))),
                false => Err(self.ask_for_positive("the models declare different positive classes")),
            };
        }
        // Ties go by name, so that the order of the classes does not matter.
        let present = self
            .counts
            .iter()
            .zip(&self.classes)
            .enumerate()
            .filter(|(_, (count, _))| **count > 0);
        let rarest = present
            .min_by_key(|(_, (count, name))| (**count, std::cmp::Reverse(*name)))
            .map(|(class, _)| class);
        let named = self
            .classes
            .iter()
            .position(|class| POSITIVE_NAMES.contains(&class.to_lowercase().as_str()));
        let absent = (0..2).find(|class| self.counts.get(*class).is_none_or(|count| *count == 0));
        Ok(match self.kind {
            Kind::Class if self.is_imbalanced() => rarest.zip(Some(Source::Rare)),
            Kind::Class if self.classes.len() == 2 => named
                .zip(Some(Source::Name))
                .or(absent.or(rarest).zip(Some(Source::Smaller))),
            _ => None,
        })
    }
}
