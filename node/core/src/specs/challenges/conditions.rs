//! The conditions of a new task: whether it has any, and which families fit its models.

use std::collections::BTreeSet;

use fieldmark_api::boards::Fixed;
use fieldmark_api::challenges::{InputsSpec, LevelsSpec};
use fieldmark_fl::findings::{RESIDUAL_SCALE_MICRO, affordable_columns};
use fieldmark_fl::schema::Schema;
use fieldmark_protocol::record::PAYLOAD_BYTES_MAX;
use fieldmark_protocol::task::{
    CATEGORIES_MAX, ColumnLevels, ConditionFamily, ConditionInputs, Conditions, ContractColumn,
    ENTITY_TYPES_MAX, Extra, LossEncoding, Statistics,
};

use super::ranking::placeholder_classes;
use super::scoring::invalid;
use super::{ChallengeSpec, Draft, PlanOptions, SiteSpec, SpecError};

#[cfg(test)]
mod tests;

/// The least ε · `records_max` at which a series has conditions by default. Below it, noise would hide nearly every finding, and
/// their share of the budget would widen the score's interval by more than a quarter.
const EPSILON_RECORDS_MIN: f64 = 1000.0;
/// The most that conditions may widen an interval by, unless they were asked for.
const WIDENING_MAX: f64 = 1.25;
/// A window that follows releases has at most so many of each model.
const RELEASES_PER_MODEL: u16 = 3;
/// The bytes of a task's record that are left for its committee, its releases, and those of later windows with their bin edges.
const RECORD_RESERVE_BYTES: usize = 4096;
/// The bytes of each listed participant in that record.
const PARTICIPANT_BYTES: usize = 35;
/// The number of tested columns that a summary names.
const NAMED_COLUMNS_MAX: usize = 3;

/// Adds the conditions. It comes last, because by default they only take the room that is left in a report.
pub(super) fn choose(draft: Draft<'_>, extra: &mut Extra) -> Result<(), SpecError> {
    let families = families(draft, extra)?;
    let is_selected = draft.inputs.is_some() || !draft.levels.is_empty();
    if is_selected && draft.conditions.is_none() && draft.feedback.is_none() {
        return invalid(
            if draft.inputs.is_some() {
                "inputs"
            } else {
                "levels"
            },
            "this section selects conditions; add `conditions = true`, or remove it",
        );
    }
    if !draft.conditions.unwrap_or_else(|| is_default(draft, extra)) {
        return super::topics::add(draft, extra);
    }
    if !extra.has_record_scores() {
        let message = format!(
            "'{}' gives a model no score on a single record; remove this line",
            extra.metric()
        );
        return invalid("conditions", message);
    }
    extra.conditions = families;
    if draft.conditions.is_some() && extra.conditions.is_empty() {
        let message = "neither the models' inputs nor their classes are known; state them in [inputs], or remove this line";
        return invalid("conditions", message);
    }
    if let Some(positive) = &draft.positive {
        extra.conditions.set_positive(positive);
    }
    if extra.target_range.is_some() {
        extra.conditions.loss = LossEncoding::Residual {
            scale_micro: RESIDUAL_SCALE_MICRO,
        };
    }
    extra
        .conditions
        .keep_columns(affordable_columns(draft.epsilon, draft.records_max));
    super::topics::add(draft, extra)?;
    while !fits(draft, extra) && extra.conditions.shrink() {}
    if extra.conditions.is_empty() || draft.conditions.is_none() && !is_affordable(draft, extra) {
        extra.conditions = Conditions::default();
    }
    Ok(())
}

/// Tests the outputs of a classifier of texts or images, or the types of entities, if that fits beside the conditions. A table's columns need the whole budget.
pub(super) fn choose_outputs(draft: Draft<'_>, extra: &mut Extra) {
    if matches!(draft.input_kind(), Some("text" | "image")) && extra.can_test_outputs() {
        extra.conditions.tests_outputs = true;
        extra.conditions.tests_outputs = fits(draft, extra);
    }
    let named = if draft.tested_types.is_empty() {
        &draft.types
    } else {
        &draft.tested_types
    };
    let types = BTreeSet::from_iter(
        named
            .iter()
            .take(ENTITY_TYPES_MAX)
            .map(|name| name.to_uppercase()),
    );
    if types.len() > 1 && extra.can_test_entities() {
        extra.conditions.entity_types = types.into_iter().collect();
        if !fits(draft, extra) {
            extra.conditions.entity_types.clear();
        }
    }
}

/// Whether the task fits its record, and its sums fit a report, in later windows too.
fn fits(draft: Draft<'_>, extra: &Extra) -> bool {
    let statistics = Statistics {
        releases: Vec::new(),
        slices: draft.slice.iter().map(|slice| slice.name.clone()).collect(),
        records_max: draft.records_max,
        paired: false,
        calibration: false,
        extra: extra.clone(),
    };
    let params = draft.params(extra);
    // Single classes matter more than a second new version in one window.
    let releases = RELEASES_PER_MODEL - u16::from(params.statistics.extra.conditions.has_many_classes());
    let participants = draft.eligible.iter().chain(&draft.endorsed_by).flatten().count();
    statistics.encoded_len() + participants * PARTICIPANT_BYTES + RECORD_RESERVE_BYTES <= PAYLOAD_BYTES_MAX
        && draft.has_room_for(extra, params.models.saturating_mul(releases))
}

/// A challenge file keeps its meaning unless it asks for conditions.
fn is_default(draft: Draft<'_>, extra: &Extra) -> bool {
    let is_scored = extra.supplied.is_none() && extra.has_record_scores();
    let is_large = draft.epsilon * f64::from(draft.records_max) >= EPSILON_RECORDS_MIN;
    draft.feedback.is_some() && is_scored && is_large && !draft.per_site
}

/// Whether a series can take these conditions by default. The interval of a ranking metric may be mostly noise, so that is bounded.
/// A regressor's is mostly sampling error.
fn is_affordable(draft: Draft<'_>, extra: &Extra) -> bool {
    let is_cheap = || noise_factor(draft, extra).is_some_and(|factor| factor <= WIDENING_MAX);
    fits(draft, extra) && (extra.ranking.is_none() || extra.target_range.is_some() || is_cheap())
}

/// The factor by which the conditions multiply the noise in all other sums.
fn noise_factor(draft: Draft<'_>, extra: &Extra) -> Option<f64> {
    let noise = |extra: &Extra| {
        let schema = Schema::new(&draft.params(extra)).ok()?;
        Some((draft.sensitivity_squared(&schema) as f64).sqrt() / schema.entries().first()?.weight as f64)
    };
    let without = Extra {
        conditions: Conditions::default(),
        ..extra.clone()
    };
    Some(noise(extra)? / noise(&without)?)
}

/// Until the inputs are known, where a file is checked or planned, the most families that any model gets stand in for them.
fn families(draft: Draft<'_>, extra: &Extra) -> Result<Conditions, SpecError> {
    let columns = draft
        .levels
        .iter()
        .map(column_levels)
        .collect::<Result<Vec<_>, _>>()?;
    if let Some(info) = draft.kind() {
        if draft.inputs.is_some() {
            let message = format!("the inputs of {} are fixed; remove this section", info.name);
            return invalid("inputs", message);
        }
        return Ok(Conditions::for_model(info.inputs.clone(), &[], &columns));
    }
    let Some(stated) = &draft.inputs else {
        return Ok(Conditions::for_model(
            ConditionInputs::Image,
            &placeholder_classes(None),
            &columns,
        ));
    };
    let contract = extra.contract.as_deref().cloned().unwrap_or_default();
    let named = |name: &String| ContractColumn {
        name: name.clone(),
        ..ContractColumn::default()
    };
    let classes = [
        extra.classes.clone(),
        contract.class_names(),
        stated.classes.clone(),
    ];
    let has_one_class = extra.target_range.is_none() && !draft.multi_label;
    let classes = classes
        .into_iter()
        .find(|classes| has_one_class && !classes.is_empty());
    let inputs = match stated.kind.as_str() {
        "text" | "image" | "audio" if !stated.columns.is_empty() => {
            return invalid("inputs", "`columns` needs the kind table");
        }
        "text" => ConditionInputs::Text,
        "image" => ConditionInputs::Image,
        "audio" => ConditionInputs::Audio,
        "table" | "" if contract.columns.is_empty() => {
            ConditionInputs::Table(stated.columns.iter().map(named).collect())
        }
        "table" | "" => ConditionInputs::Table(contract.columns),
        kind => {
            return invalid(
                "inputs",
                format!("unknown kind '{kind}'; expected text, image, audio or table"),
            );
        }
    };
    Ok(Conditions::for_model(
        inputs,
        &classes.unwrap_or_default(),
        &columns,
    ))
}

fn column_levels(spec: &LevelsSpec) -> Result<ColumnLevels, SpecError> {
    let are_edges_valid = spec.edges.is_sorted() && spec.edges.iter().all(|edge| edge.is_finite());
    if spec.categories.is_empty() == spec.edges.is_empty()
        || spec.categories.len() + spec.edges.len() > CATEGORIES_MAX
        || !are_edges_valid
    {
        let column = &spec.column;
        return invalid(
            "levels",
            format!("'{column}' needs either `categories` or ascending `edges`, at most {CATEGORIES_MAX}"),
        );
    }
    Ok(ColumnLevels {
        name: spec.column.clone(),
        categories: spec.categories.clone(),
        edges_micro: spec.edges.iter().map(|edge| Fixed::from_f64(*edge).0).collect(),
    })
}

/// The families in a few words, such as "true class, 19 columns (contract, tenure, age, …)"; `None` without any.
#[must_use]
pub fn name_conditions(conditions: &Conditions) -> Option<String> {
    let columns = Vec::from_iter(conditions.families.iter().filter_map(ConditionFamily::column));
    let first = columns
        .get(..NAMED_COLUMNS_MAX)
        .filter(|first| first.len() < columns.len());
    let is_named = |family: &&ConditionFamily| first.is_none() || family.column().is_none();
    let mut names = Vec::from_iter(
        conditions
            .families
            .iter()
            .filter(is_named)
            .map(ConditionFamily::name),
    );
    names.extend(first.map(|first| format!("{} columns ({}, …)", columns.len(), first.join(", "))));
    (!names.is_empty()).then(|| names.join(", "))
}

/// A sentence on the families, one on grouped classes, and one on the columns that have no family; `None` without conditions.
#[must_use]
pub fn describe_tested(conditions: &Conditions) -> Option<String> {
    let mut text = format!("Scores are also measured by {}.", name_conditions(conditions)?);
    if let Some(ConditionFamily::TrueClass(groups)) = conditions.families.first()
        && let Some(largest @ 2..) = groups.iter().map(Vec::len).max()
    {
        let classes: usize = groups.iter().map(Vec::len).sum();
        text += &format!(
            " A report has no room for each of the {classes} classes, so they are tested in {} groups of up to {largest}.",
            groups.len()
        );
    }
    if conditions.tests_outputs {
        text +=
            " The predictions are tested for over-confidence, and with more than two classes for confusions.";
    }
    if !conditions.entity_types.is_empty() {
        text += &format!(
            " The recall of these entity types is tested: {}.",
            conditions.entity_types.join(", ")
        );
    }
    let mut untested = conditions.untested.clone();
    let unnamed = (conditions.untested_count as usize).saturating_sub(untested.len());
    untested.extend((unnamed > 0).then(|| format!("{unnamed} more")));
    if !untested.is_empty() {
        text += &format!(" Columns whose values are not tested: {}.", untested.join(", "));
    }
    Some(text)
}

/// What is known of the inputs without a manifest: only the first release's classes.
pub(super) fn inputs_without_manifest(classes: &[String]) -> InputsSpec {
    InputsSpec {
        kind: String::new(),
        columns: Vec::new(),
        classes: classes.to_vec(),
    }
}

impl Draft<'_> {
    /// Whether it has conditions. Without `inputs`, whether it would have them for some.
    #[must_use]
    pub fn has_conditions(&self) -> bool {
        self.conditions
            .unwrap_or_else(|| self.extra().is_ok_and(|extra| !extra.conditions.is_empty()))
    }

    /// Whether its conditions depend on inputs that are yet to be taken from its first model.
    #[must_use]
    pub fn lacks_inputs(&self) -> bool {
        self.input_kind().is_none() && self.has_conditions()
    }

    /// Whether nothing that it states rules out conditions on the columns of a table.
    #[must_use]
    pub fn may_test_columns(&self) -> bool {
        let is_table = |inputs: &InputsSpec| matches!(inputs.kind.as_str(), "table" | "");
        self.conditions.unwrap_or(self.feedback.is_some()) && self.inputs.as_ref().is_none_or(is_table)
    }

    /// What its models take, such as `text`, if the metric or `[inputs]` states it.
    pub(super) fn input_kind(&self) -> Option<&str> {
        let stated = || self.inputs.as_ref().map(|inputs| inputs.kind.as_str());
        self.kind().map(|info| info.inputs.name()).or_else(stated)
    }

    /// Whether a new challenge should ask for conditions: there are some, they fit a report, and with the fewest full reports they
    /// widen the intervals of scores and of their differences by at most a quarter.
    #[must_use]
    pub fn suits_conditions(&self) -> bool {
        let site = SiteSpec {
            records: self.records_max,
            ..SiteSpec::default()
        };
        let sites = vec![site; self.least() as usize];
        let expected = |has_conditions: bool| {
            let spec = ChallengeSpec {
                conditions: Some(has_conditions),
                ..self.0.clone()
            };
            let draft = Draft(&spec);
            draft.extra().ok().filter(|extra| fits(draft, extra))?;
            draft
                .rehearsed(&sites, &PlanOptions::default())
                .ok()?
                .expect()
                .ok()
        };
        expected(true)
            .zip(expected(false))
            .is_some_and(|(with, without)| {
                with.field <= WIDENING_MAX * without.field
                    && with.difference <= WIDENING_MAX * without.difference
            })
    }

    /// A sentence on the conditions and on what they cost the scores; `None` without any.
    #[must_use]
    pub fn describe_conditions(&self) -> Option<String> {
        let extra = self.extra().ok().filter(|extra| !extra.conditions.is_empty())?;
        let (tested, bound) = match self.input_kind() {
            Some(_) => (describe_tested(&extra.conditions)?, ""),
            None => (
                "Scores are also measured by the conditions that fit the models' inputs and classes."
                    .to_owned(),
                "up to ",
            ),
        };
        Some(format!(
            "{tested} The conditions multiply the noise in the overall scores by {bound}{:.1}, which the expected intervals include.",
            noise_factor(*self, &extra)?
        ))
    }
}
