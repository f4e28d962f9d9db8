//! The conditions of a new task: whether it has any, and which families fit its models.

use fieldmark_api::challenges::InputsSpec;
use fieldmark_fl::schema::Schema;
use fieldmark_protocol::task::{ConditionFamily, ConditionInputs, Conditions, ContractColumn, Extra};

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

/// Adds the conditions. It comes last, because by default they only take the room that is left in a report.
pub(super) fn choose(draft: Draft<'_>, extra: &mut Extra) -> Result<(), SpecError> {
    let families = families(draft, extra)?;
    if draft.inputs.is_some() && draft.conditions.is_none() && draft.feedback.is_none() {
        return invalid(
            "inputs",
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
    if draft.conditions.is_none() && !is_affordable(draft, extra) {
        extra.conditions = Conditions::default();
    }
    if draft.conditions.is_some() && extra.conditions.is_empty() {
        let message = "neither the models' inputs nor their classes are known; state them in [inputs], or remove this line";
        return invalid("conditions", message);
    }
    super::topics::add(draft, extra)
}

/// A challenge file keeps its meaning unless it asks for conditions, and a series that is kept open to older nodes stays so.
fn is_default(draft: Draft<'_>, extra: &Extra) -> bool {
    let Some(series) = &draft.feedback else {
        return false;
    };
    let is_current = (series.score_logs || extra.proves_totals()) && draft.paired != Some(false);
    let is_scored = extra.supplied.is_none() && extra.has_record_scores();
    let is_large = draft.epsilon * f64::from(draft.records_max) >= EPSILON_RECORDS_MIN;
    is_current && is_scored && is_large && !draft.per_site
}

/// Whether a series can take these conditions by default. The interval of a ranking metric may be mostly noise, so that is bounded.
fn is_affordable(draft: Draft<'_>, extra: &Extra) -> bool {
    let is_cheap = || noise_factor(draft, extra).is_some_and(|factor| factor <= WIDENING_MAX);
    draft.has_room(extra) && (extra.ranking.is_none() || is_cheap())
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
    if let Some(info) = draft.kind() {
        if draft.inputs.is_some() {
            let message = format!("the inputs of {} are fixed; remove this section", info.name);
            return invalid("inputs", message);
        }
        return Ok(Conditions::for_inputs(info.inputs.clone(), &[]));
    }
    let Some(stated) = &draft.inputs else {
        return Ok(Conditions::for_inputs(
            ConditionInputs::Image,
            &placeholder_classes(None),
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
    Ok(Conditions::for_inputs(inputs, &classes.unwrap_or_default()))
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
            draft.extra().ok().filter(|extra| draft.has_room(extra))?;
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
        let families = &extra.conditions.families;
        let (names, bound) = match self.input_kind() {
            Some(_) => (
                Vec::from_iter(families.iter().map(ConditionFamily::name)).join(", "),
                "",
            ),
            None => (
                "the conditions that fit the models' inputs and classes".to_owned(),
                "up to ",
            ),
        };
        Some(format!(
            "Scores are also measured by {names}. That multiplies the noise in the overall scores by {bound}{:.1}, \
             which the expected intervals include.",
            noise_factor(*self, &extra)?
        ))
    }
}
