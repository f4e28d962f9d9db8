//! Binds a file to its models: the roles and types of its columns, the class of each label, and typed warnings.
//!
//! Every command that reads data calls [`bind`], which runs every [`Check`]. A caller states [`Facts`], and chooses no check. A binding
//! describes the whole file, so it is for the file's owner: a private report matches each label by itself, with the same [`LabelRules`].

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{
    DatasetFile, LabelMap, ReadOptions, SchemaColumn, TargetKind, alike, ignored_weights_warning,
    may_be_weights,
};
use fieldmark_prediction::{Decoder, Independent, LabelRules, Signature};
use fieldmark_protocol::task::Extra;
use fieldmark_results::{BindingWarning, CommandError, Refusal, Warning};
use serde_json::{Value, json};

use crate::host::invalid;

mod advice;
mod assumptions;
mod identifiers;
mod labels;
mod maps;
mod stored;
#[cfg(test)]
mod tests;

pub use advice::{describe_map, listed, map_option};
pub use assumptions::Assumptions;
pub use identifiers::Identifiers;
use labels::Labels;
pub use maps::{complete_map, inherited_map};
pub use stored::check_codes;

/// Declares [`Check`], so that no variant is missing from [`Check::ALL`].
macro_rules! checks {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// A check of data. The end-to-end test `binding` has a case for each, and crosses it with every command.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Check {
            $($(#[$doc])* $name,)+
        }

        impl Check {
            /// Every check, in the order of their warnings.
            pub const ALL: &[Self] = &[$(Self::$name),+];
        }
    };
}

checks! {
    /// A model does not accept the missing values of a column.
    MissingValues,
    /// A model has a class for none of the labels.
    NoMatchingLabel,
    /// Codes were matched by position in stored requests.
    LabelsByPosition,
    /// Some labels match and others do not, as with the codes 1 and 2.
    DoubtfulLabelMatch,
    /// Some labels are classes of no model.
    LabelsWithoutClass,
    /// One model lacks a class that another has.
    MissingClass,
    /// The label map lists a class that no model has.
    UnknownMappedClass,
    /// A column seems to identify persons with several records.
    RepeatedIdentifier,
    /// A column seems to hold sample weights.
    UnappliedWeights,
    /// A model scores below chance. That needs predictions, so it is tested wherever a model may run.
    BelowChance,
}

/// What the data is read for.
#[derive(Debug, Clone, Copy)]
pub enum Purpose<'a> {
    /// Scores that stay with its owner.
    Local {
        /// The label that a model with the classes 0 and 1 predicts as 1.
        positive: Option<&'a str>,
        /// The column of `--site`.
        site: Option<&'a str>,
    },
    /// A private task.
    Task {
        extra: &'a Extra,
        is_campaign: bool,
        /// Whether it trains a head or a part of a model, which takes no missing values.
        trains_network: bool,
    },
    /// Private tasks that are not known yet.
    Registration,
    /// The labels of requests, with the class that each was stored as if it is spelled differently.
    Log(&'a BTreeMap<String, String>),
}

/// The classes of a model or of a data contract.
#[derive(Debug, Clone)]
pub struct Classes {
    /// Whose they are, for messages.
    pub owner: String,
    /// Empty for a model that declares none, and so can predict any label.
    pub names: Vec<String>,
    /// Set for a multi-label model, whose labels are sets of its classes.
    pub sets: Option<Independent>,
}

impl Classes {
    /// Classes of which a label is one.
    #[must_use]
    pub fn new(owner: &str, names: &[String]) -> Self {
        Self {
            owner: owner.to_owned(),
            names: names.to_vec(),
            sets: None,
        }
    }

    /// Those that a model declares.
    pub(crate) fn of(model: &Signature) -> Self {
        match Decoder::of(model) {
            Decoder::Class(own) => Self::new(&model.title, &own.classes),
            _ => Self::new(&model.title, &[]),
        }
    }
}

/// How far the records can be read.
#[derive(Debug, Clone, Copy)]
pub enum Records<'a> {
    /// From this file.
    Readable(&'a DatasetFile),
    /// The caller has read them for another reason, and a second pass would overrun its planned time.
    Counted(&'a Identifiers),
    /// Not at all, or not now.
    Unread,
}

/// All that a binding depends on.
#[derive(Debug, Clone)]
pub struct Facts<'a> {
    /// How the file is read, with its label maps.
    pub reading: &'a ReadOptions,
    /// The name of the label column, after and before renaming.
    pub label_column: [&'a str; 2],
    /// The records with each label; 0 where that is unknown. Empty unless labels are classes.
    pub labels: BTreeMap<String, u64>,
    /// The number of labelled records.
    pub count: u64,
    /// The numeric columns.
    pub features: Vec<String>,
    /// The other columns.
    pub attributes: Vec<String>,
    pub records: Records<'a>,
    pub models: &'a [&'a Signature],
    /// What labels are matched with.
    pub classes: Vec<Classes>,
    pub purpose: Purpose<'a>,
}

impl<'a> Facts<'a> {
    /// Of an opened file, whose labels are matched with each model's own classes.
    #[must_use]
    pub fn of(file: &'a DatasetFile, models: &'a [&'a Signature], purpose: Purpose<'a>) -> Self {
        let (summary, profile) = (file.summary(), file.profile());
        Self {
            reading: file.reading(),
            label_column: LabelRules::of(file.reading()).column,
            labels: match summary.target {
                TargetKind::Class => profile.labels.clone(),
                _ => BTreeMap::new(),
            },
            count: summary.records,
            features: summary.columns.clone(),
            attributes: Vec::from_iter(profile.attributes.iter().map(|column| column.name.clone())),
            records: Records::Readable(file),
            models,
            classes: models.iter().map(|model| Classes::of(model)).collect(),
            purpose,
        }
    }

    /// Of records that are not read, and of which nothing is known yet.
    #[must_use]
    pub fn unread(reading: &'a ReadOptions, purpose: Purpose<'a>) -> Self {
        Self {
            reading,
            label_column: [""; 2],
            labels: BTreeMap::new(),
            count: 0,
            features: Vec::new(),
            attributes: Vec::new(),
            records: Records::Unread,
            models: &[],
            classes: Vec::new(),
            purpose,
        }
    }

    /// Of a file whose scores stay with its owner, without sites.
    #[must_use]
    pub fn local(file: &'a DatasetFile, models: &'a [&'a Signature], positive: Option<&'a str>) -> Self {
        Self::of(file, models, Purpose::Local { positive, site: None })
    }
}

/// How a file's labels are matched with the classes of one model or contract.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelMapping {
    /// The model or contract.
    pub owner: String,
    /// The classes of each label that has any. A prediction of any is correct.
    pub classes: BTreeMap<String, Vec<String>>,
    /// The labels that were matched by position.
    pub guessed: BTreeSet<String>,
}

impl LabelMapping {
    /// A name for each class that is the ground truth of several labels: the label that spells it, or else its name in the label map.
    pub(crate) fn merged_names(&self, rules: &LabelRules<'_>) -> BTreeMap<String, String> {
        let mut by_class = BTreeMap::<&String, Vec<&str>>::new();
        for (label, class) in self
            .classes
            .iter()
            .filter_map(|(label, classes)| Some((label, classes.first()?)))
        {
            by_class.entry(class).or_default().push(label);
        }
        let name = |(class, labels): (&String, Vec<&str>)| {
            let first = labels.first().filter(|_| labels.len() > 1)?;
            let stated = || {
                rules
                    .stated(first)
                    .filter(|name| alike(name, class) && !self.classes.contains_key(*name))
            };
            let own = labels.iter().copied().find(|label| alike(label, class));
            Some((class.clone(), own.or_else(stated).unwrap_or(first).to_owned()))
        };
        by_class.into_iter().filter_map(name).collect()
    }
}

/// A file, bound to its models.
#[derive(Debug, Clone, Default)]
pub struct Binding {
    /// The columns with their roles and types. Local scores do without them, because listing them opens the file again.
    pub columns: Vec<SchemaColumn>,
    /// The label map of this use of the file, with the models' own codes.
    pub label_map: BTreeMap<String, String>,
    /// In the order of [`Facts::classes`].
    pub labels: Vec<LabelMapping>,
    /// The labels that are classes of no model, or that the map drops.
    pub left_out: BTreeSet<String>,
    /// Label maps under which more labels would match, for a user to choose from.
    pub suggestions: Vec<BTreeMap<String, String>>,
    /// How columns and labels are mapped.
    pub notes: Vec<String>,
    pub warnings: Vec<Warning>,
    /// Why the file cannot be used. Labels refuse no task.
    pub refusals: Vec<String>,
    /// Why the label map should not be stated for a join. It follows from the map and the models alone.
    pub map_refusal: Option<Refusal>,
    /// What local scores assume about the labels, which the predictions must not contradict.
    pub assumptions: Assumptions,
}

impl Binding {
    /// Whether the file has labels, but no record would be scored.
    #[must_use]
    pub fn lacks_labels(&self) -> bool {
        !self.left_out.is_empty() && self.labels.iter().all(|own| own.classes.is_empty())
    }

    /// Fails with its refusals.
    ///
    /// # Errors
    /// `invalid`, if it has any.
    pub fn check(&self, dataset: &str) -> Result<(), CommandError> {
        match self.refusals.first() {
            Some(refusal) => Err(invalid(format!("dataset '{dataset}': {refusal}"))),
            None => Ok(()),
        }
    }

    /// The binding as commands print it.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let column =
            |column: &SchemaColumn| json!({ "name": column.name, "role": column.role, "kind": column.kind });
        let labels = |own: &LabelMapping| json!({ "of": own.owner, "classes": own.classes });
        json!({
            "columns": Vec::from_iter(self.columns.iter().map(column)),
            "label_map": self.label_map,
            "labels": Vec::from_iter(self.labels.iter().map(labels)),
            "left_out": self.left_out,
            "warnings": self.warnings,
        })
    }

    fn refuse(&mut self, refusal: impl Into<Refusal>) {
        self.refusals.push(refusal.into().to_string());
    }

    fn warn(&mut self, warning: impl Into<Warning>) {
        self.warnings.push(warning.into());
    }
}

/// Binds a file to its models. It reads the records again if a column may identify persons, which blocks.
#[must_use]
pub fn bind(facts: &Facts<'_>) -> Binding {
    let mut reading = facts.reading.clone();
    reading.label_map = LabelMap::new(complete_map(facts.models, &reading, facts.purpose));
    let labels = Labels::new(facts, &reading);
    let mut binding = labels.binding();
    if let Records::Readable(file) = facts.records
        && !matches!(facts.purpose, Purpose::Local { .. })
    {
        binding.columns = file.schema().unwrap_or_default();
    }
    binding.assumptions = Assumptions::of(facts, &binding);
    for check in Check::ALL {
        match check {
            Check::MissingValues => binding.refusals.extend(missing_values(facts)),
            Check::NoMatchingLabel => labels.check_any_match(&mut binding),
            Check::LabelsByPosition => labels.check_guesses(&mut binding),
            Check::DoubtfulLabelMatch => labels.check_coding(&mut binding),
            Check::LabelsWithoutClass => labels.check_left_out(&mut binding),
            Check::MissingClass => labels.check_each_model(&mut binding),
            Check::UnknownMappedClass => labels.check_map(&mut binding),
            Check::RepeatedIdentifier => check_identifiers(facts, &mut binding),
            Check::UnappliedWeights => check_weights(facts, &mut binding),
            Check::BelowChance => {}
        }
    }
    binding
}

/// The columns of a table of scores that look like identifiers and repeat, apart from its sites.
pub(crate) fn repeated_in_scores(samples: &fieldmark_eval::Samples) -> Vec<String> {
    let site = samples.sample.site_column.as_deref();
    let columns = Identifiers::of_scores(samples)
        .repeated()
        .into_iter()
        .map(|(column, _)| column);
    columns
        .filter(|column| !site.is_some_and(|site| alike(site, column)))
        .collect()
}

/// Binds the labels of requests to one model. Of `count` labels, some were stored as the classes in `mapped`, and `unknown` are
/// those without a class.
#[must_use]
pub fn bind_log(
    classes: Classes,
    column: &str,
    mapped: &BTreeMap<String, String>,
    unknown: &BTreeMap<String, u64>,
    count: u64,
) -> Binding {
    let mut labels = unknown.clone();
    labels.extend(mapped.keys().map(|label| (label.clone(), 0)));
    bind(&Facts {
        label_column: [column; 2],
        labels,
        count,
        classes: vec![classes],
        ..Facts::unread(&ReadOptions::default(), Purpose::Log(mapped))
    })
}

/// Binds the other columns of a log, as far as its rows have been counted. Its labels can arrive later.
#[must_use]
pub fn bind_log_columns(identifiers: &Identifiers) -> Binding {
    bind(&Facts {
        records: Records::Counted(identifiers),
        ..Facts::unread(&ReadOptions::default(), Purpose::Log(&BTreeMap::new()))
    })
}

fn missing_values(facts: &Facts<'_>) -> Vec<String> {
    let incomplete = facts.reading.incomplete_columns();
    if let (
        Purpose::Task {
            trains_network: true, ..
        },
        Some(column),
    ) = (facts.purpose, incomplete.first())
    {
        return vec![format!(
            "column '{column}' has missing values, on which this campaign cannot train; replace them with --fill NUMBER"
        )];
    }
    let refusal = |model: &&Signature| model.missing_refusal(&facts.features, incomplete);
    facts.models.iter().filter_map(refusal).collect()
}

fn check_identifiers(facts: &Facts<'_>, binding: &mut Binding) {
    let repeated = match facts.records {
        Records::Readable(file) => Identifiers::read(file).repeated(),
        Records::Counted(identifiers) => identifiers.repeated(),
        Records::Unread => return,
    };
    for (column, most) in repeated {
        if !matches!(facts.purpose, Purpose::Local { site: Some(site), .. } if alike(site, &column)) {
            binding.warn(BindingWarning::RepeatedIdentifier { column, most });
        }
    }
}

/// Warns of the columns that look like weights in a dataset that was registered without a statement about them. Local commands
/// apply or refuse them before they bind.
fn check_weights(facts: &Facts<'_>, binding: &mut Binding) {
    let contract = match facts.purpose {
        Purpose::Local { .. } => return,
        _ if facts.reading.no_weight => return,
        Purpose::Task { extra, .. } => extra.contract.as_deref(),
        _ => None,
    };
    let is_input = |name: &str, is_feature: bool| {
        let has = |names: &[String]| names.iter().any(|own| alike(own, name));
        let takes = |model: &&Signature| {
            let used = Signature::used_columns(&[*model]);
            has(&model.columns()) || has(&used.strings) || used.numbers.as_deref().map_or(is_feature, has)
        };
        let mut stated = contract.iter().flat_map(|contract| &contract.columns);
        facts.models.iter().any(takes) || stated.any(|column| alike(&column.name, name))
    };
    let attributes = facts.attributes.iter().map(|name| (name, false));
    let columns = attributes.chain(facts.features.iter().map(|name| (name, true)));
    for (name, _) in columns.filter(|(name, is_feature)| may_be_weights(name) && !is_input(name, *is_feature))
    {
        binding.warn(BindingWarning::UnweightedReport {
            sentence: ignored_weights_warning(name),
        });
    }
}
