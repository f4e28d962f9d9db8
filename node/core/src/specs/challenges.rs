//! What an operator writes to create a challenge, resolved into the task and challenge that are signed.
//! The file is read in `spec_file.rs`, what it measures is in `challenges/measures.rs`, what keeps it from being signed in
//! `challenges/check.rs`, and what to expect of it in `challenges/plan.rs`. The windows after the first are composed in
//! `challenges/next.rs`; which of them a name means to whoever joins is in `challenges/window.rs`.

use std::collections::BTreeSet;
use std::ops::Deref;

pub use fieldmark_api::challenges::{
    ChallengeSpec, EpsilonRow, FeedbackSpec, GroupsCost, Mistake, Neighbours, Plan, PlanRow, PlannedSites,
    SiteSpec, SliceSpec, StatisticRow, Verdict,
};
use fieldmark_fl::interval::ReleaseError;
use fieldmark_fl::privacy::PrivacyError;
use fieldmark_fl::schema::{Schema, SchemaError, SchemaParams, Statistics as SchemaStatistics};
use fieldmark_ledger::catalogue::{self, ResolveError};
use fieldmark_ledger::identity::{self, Certified};
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::submission::{Admission, Rule};
use fieldmark_protocol::task::{
    Aggregator, Eligibility, Extra, Privacy, ScoreKind, Statistics, Task, TaskError, TaskVersion,
};
use fieldmark_protocol::{PublicKey, RecordId};

use crate::aggregation::params;

mod check;
mod conditions;
pub mod edges;
mod feedback;
#[cfg(test)]
pub(crate) mod golden;
mod measures;
mod next;
pub(crate) mod omissions;
mod persons;
mod plan;
pub mod ranking;
mod scoring;
mod send_time;
mod sites;
mod structure;
pub mod submissions;
mod topics;
mod window;

pub use conditions::{describe_tested, name_conditions};
pub(crate) use feedback::recurrence;
pub(crate) use measures::target_range;
pub(crate) use next::amend;
pub use next::{Next, NextError, next};
pub use persons::per_person;
pub use plan::PlanOptions;
pub use plan::statistics;
pub(crate) use scoring::text_limit;
pub use send_time::is_slow;
pub use structure::protection;
pub(crate) use structure::{PASSAGES as PASSAGES_DEFAULT, TEXT_BYTES as STRUCTURED_TEXT_BYTES};
pub use window::to_join;

/// A challenge that is planned and not signed.
#[derive(Debug, Clone, Copy)]
pub struct Draft<'s>(pub &'s ChallengeSpec);

impl Deref for Draft<'_> {
    type Target = ChallengeSpec;

    fn deref(&self) -> &ChallengeSpec {
        self.0
    }
}

/// A specification that makes no challenge.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SpecError {
    /// A model is not known or not unique.
    #[error(transparent)]
    Resolve(#[from] ResolveError),
    /// An aggregator or contributor is not known.
    #[error(
        "no identity named '{text}' was found on this node; specify an identity key, or connect to their node first"
    )]
    NoNode {
        /// As written.
        text: String,
    },
    /// The statistics make no schema.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The value of a key cannot be used.
    #[error("{message}")]
    Invalid {
        /// The key of the specification.
        key: &'static str,
        /// Why, and what to write instead.
        message: String,
    },
    /// The positive class is none of the classes.
    #[error("'{0}' is not one of the classes")]
    Positive(String),
    /// The ends of a target range.
    #[error("expected two finite numbers, lower bound first, each at most a billion in absolute value")]
    TargetRange,
    /// What is measured does not fit together.
    #[error(transparent)]
    Measures(TaskError),
    /// ε or δ is out of range.
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
    /// More records than any sum can hold.
    #[error("the sites have more records than a batch can count")]
    Records(#[from] ReleaseError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<SpecError> for Mistake {
    fn from(error: SpecError) -> Self {
        Self::new(error.key(), error.to_string())
    }
}

impl SpecError {
    /// The key of the file that it is about.
    #[must_use]
    pub fn key(&self) -> &'static str {
        match self {
            Self::Resolve(_) => "models",
            Self::NoNode { .. } => "committee",
            Self::Measures(TaskError::Contract(_)) => "class",
            Self::Measures(TaskError::Range { what, .. }) if what.ends_with("passages") => "text_bytes_max",
            Self::Measures(TaskError::Range { what, .. } | TaskError::Order { what })
                if what.contains("contract") || what.ends_with("columns") =>
            {
                "column"
            }
            Self::Measures(TaskError::Range { what, .. } | TaskError::Order { what }) => {
                let keys = ["classes", "groups", "bins", "types", "candidates"];
                keys.into_iter()
                    .find(|key| what.ends_with(key))
                    .unwrap_or("statistics")
            }
            Self::Measures(TaskError::Needs { what, .. } | TaskError::Missing(what))
                if what.contains("external") =>
            {
                "models"
            }
            Self::Measures(TaskError::Needs { what, .. }) if ScoreKind::parse(what).is_some() => "metric",
            Self::Schema(SchemaError::NoPositives) => "positives_max",
            Self::Schema(_) | Self::Measures(_) | Self::Store(_) => "statistics",
            Self::Invalid { key, .. } => key,
            Self::Positive(_) => "positive",
            Self::TargetRange => "target_range",
            Self::Privacy(_) => "epsilon",
            Self::Records(_) => "records_max",
        }
    }
}

impl Draft<'_> {
    fn params(&self, extra: &Extra) -> SchemaParams {
        let count = |n: usize| u16::try_from(n).unwrap_or(u16::MAX);
        SchemaParams {
            models: count(self.models.len()),
            slices: count(self.slice.len()),
            cap: self.records_max,
            statistics: SchemaStatistics {
                paired: self.is_paired(),
                calibration: self.has_confidence(),
                extra: params::extra_params(extra),
            },
        }
    }

    fn schema(&self) -> Result<Schema, SpecError> {
        Ok(Schema::new(&self.params(&self.extra()?))?)
    }

    fn rule(&self) -> Rule {
        Rule {
            admits: self
                .submissions
                .as_deref()
                .and_then(Admission::parse)
                .unwrap_or_default(),
            models_per_author: self.models_per_author.unwrap_or(0),
        }
    }

    /// The squared sensitivity that the noise is made for.
    fn sensitivity_squared(&self, schema: &Schema) -> u64 {
        match self.feedback {
            Some(_) => schema.l2_exchange_squared(),
            None => schema.l2_report_squared(),
        }
    }

    /// The privacy parameters: ε and δ, and the noise they need.
    fn privacy(&self, schema: &Schema) -> Result<Privacy, SpecError> {
        Ok(params::promise_for(
            &self.extra()?,
            (self.epsilon, self.delta),
            self.sensitivity_squared(schema),
        )?)
    }

    /// The task and the challenge, with a window that opens at `now_ms`.
    ///
    /// # Errors
    /// [`SpecError`] naming what is not known here. Bounds are checked where the task is signed.
    pub fn resolve(&self, store: &dyn Read, now_ms: u64) -> Result<(Task, Challenge), SpecError> {
        let releases = self.releases().map(|text| catalogue::resolve(store, text));
        let releases = releases.collect::<Result<_, _>>()?;
        let committee = self.committee.iter().map(|text| aggregator(store, text));
        let committee = committee.collect::<Result<_, _>>()?;
        let who = (self.eligible.as_deref(), self.endorsed_by.as_deref());
        let completed = self.completed(store)?;
        if Draft(&completed).lacks_classes() {
            return scoring::invalid(
                "classes",
                "the metric needs the classes, and the models declare none; list them with `classes`",
            );
        }
        let (task, mut challenge) =
            Draft(&completed).task_and_challenge(releases, committee, eligibility(store, who)?, now_ms)?;
        let witnesses = self.witnesses.iter().map(|text| identity_of(store, text));
        challenge.witnesses = witnesses.collect::<Result<_, _>>()?;
        Ok((task, challenge))
    }

    /// The records for those that the names mean.
    pub(crate) fn task_and_challenge(
        &self,
        releases: Vec<RecordId>,
        committee: Vec<Aggregator>,
        eligibility: Eligibility,
        now_ms: u64,
    ) -> Result<(Task, Challenge), SpecError> {
        let statistics = Statistics {
            releases,
            slices: self.slice.iter().map(|s| s.name.clone()).collect(),
            records_max: self.records_max,
            paired: self.is_paired(),
            calibration: self.has_confidence(),
            extra: self.extra()?,
        };
        let metric = statistics.extra.score.name().to_owned();
        let opens_at_ms = now_ms.saturating_add(self.opens_in_seconds.saturating_mul(1_000));
        let recurrence = self.feedback.as_ref().map(recurrence);
        let mut task = Task {
            version: TaskVersion::CURRENT,
            name: self.name.clone(),
            committee,
            statistics,
            privacy: self.privacy(&self.schema()?)?,
            eligibility,
            min_batch: self.min_batch,
            reports_expected: self.reports_expected,
            opens_at_ms,
            closes_at_ms: opens_at_ms.saturating_add(self.window_seconds.saturating_mul(1000)),
            window: 0,
            patience_ms: params::patience_ms(self.patience_seconds, self.window_seconds),
            recurrence,
            training: None,
            replicate_groups: self.replicate_groups,
        };
        task.state_pixels();
        let slice = |s: &SliceSpec| Slice {
            name: s.name.clone(),
            description: s.description.clone(),
        };
        let challenge = Challenge {
            name: self.name.clone(),
            scenario: self.scenario.clone(),
            // Filled in when the task is signed.
            task: RecordId::new([0; 32]),
            slices: self.slice.iter().map(slice).collect(),
            clean_slice: self.clean_slice.clone(),
            metric,
            previous: None,
            witnesses: Vec::new(),
            submissions: self.rule(),
        };
        Ok((task, challenge))
    }
}

/// As the only entry of `eligible`: every member of the private network.
const MEMBERS: &str = "@members";
/// As an entry of `eligible`: whoever redeems an invite to the series.
pub(crate) const INVITED: &str = "@invited";

/// The identities that `eligible` lists; `None` if it is absent, or admits members or invitees.
#[must_use]
pub fn listed(eligible: Option<&[String]>) -> Option<&[String]> {
    eligible.filter(|list| *list != [MEMBERS] && list.iter().all(|text| text != INVITED))
}

/// The entries of `eligible` that must each name an identity, or be [`INVITED`].
pub(crate) fn to_resolve<'a>(
    store: &dyn Read,
    eligible: Option<&'a [String]>,
) -> Result<&'a [String], StoreError> {
    let is_private = crate::kernel::roster::founder(store)?.is_some();
    Ok(eligible
        .filter(|list| !is_private || *list != [MEMBERS])
        .unwrap_or_default())
}

/// Who may contribute: those on a list, invitees, the network's members, whom endorsers endorsed, or anybody.
///
/// # Errors
/// [`SpecError`] for somebody who is not known here.
pub fn eligibility(
    store: &dyn Read,
    (listed, endorsers): (Option<&[String]>, Option<&[String]>),
) -> Result<Eligibility, SpecError> {
    let keys = |list: &[String]| -> Result<BTreeSet<PublicKey>, SpecError> {
        list.iter().map(|text| identity_of(store, text)).collect()
    };
    Ok(match (listed, endorsers) {
        (Some(list), _) if list == [MEMBERS] && crate::kernel::roster::founder(store)?.is_some() => {
            Eligibility::Members
        }
        (Some(list), _) if list.iter().any(|text| text == INVITED) => {
            let named = Vec::from_iter(list.iter().filter(|text| *text != INVITED).cloned());
            Eligibility::Invited(keys(&named)?)
        }
        (Some(list), _) => Eligibility::List(keys(list)?),
        (None, Some(list)) => Eligibility::EndorsedBy(keys(list)?),
        (None, None) => Eligibility::Open,
    })
}

/// The identity that a key, fingerprint or published name means.
pub(crate) fn identity_of(store: &dyn Read, text: &str) -> Result<PublicKey, SpecError> {
    if text == INVITED {
        return scoring::invalid("eligible", "'@invited' applies only in `eligible`");
    }
    if text == MEMBERS {
        return scoring::invalid(
            "eligible",
            "'@members' applies only on a private network, as the only entry of `eligible`",
        );
    }
    identity::resolve(store, text).or_else(|error| match error {
        ResolveError::NoIdentity { text } => Err(SpecError::NoNode { text }),
        ResolveError::SeveralIdentities { text, identities } => ambiguous(&text, identities.iter()),
        ResolveError::Store(error) => Err(error.into()),
        error => Err(error.into()),
    })
}

fn ambiguous<'k, T>(text: &str, keys: impl Iterator<Item = &'k PublicKey>) -> Result<T, SpecError> {
    let found = Vec::from_iter(keys.map(PublicKey::to_string)).join(", ");
    let message = format!("'{text}' is ambiguous: it matches {found}; specify the identity key");
    scoring::invalid("committee", message)
}

/// The seat that a node key, an identity or a published name means.
///
/// # Errors
/// [`SpecError`] for somebody who is not known here, or has no node that aggregates.
pub fn aggregator(store: &dyn Read, text: &str) -> Result<Aggregator, SpecError> {
    let seat = |c: &Certified| Aggregator {
        identity: c.identity,
        node_key: c.certificate.node_key,
        hpke_key: c.certificate.hpke_key,
    };
    if let Ok(key) = text.parse::<PublicKey>()
        && let Some(certified) = identity::certificate(store, &key)?
    {
        return Ok(seat(&certified));
    }
    let nodes = identity::nodes_of(store, &identity_of(store, text)?)?;
    if nodes.is_empty() {
        return Err(SpecError::NoNode {
            text: text.to_owned(),
        });
    }
    let aggregates = |c: &&Certified| c.certificate.roles.has(Roles::AGGREGATOR);
    let fit: Vec<&Certified> = nodes.iter().filter(aggregates).collect();
    match fit.as_slice() {
        [] => {
            let message = format!(
                "'{text}' has no aggregator node; its owner must add \"aggregator\" to `roles` in config.toml in the data \
                 directory and restart the node"
            );
            scoring::invalid("committee", message)
        }
        [one] => Ok(seat(one)),
        several => ambiguous(text, several.iter().map(|c| &c.certificate.node_key)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPEC: &str = r#"
name = "digits-in-the-field"
clean_slice = "clean"
models = ["a", "b", "c"]
committee = ["x", "y", "z"]
epsilon = 2.0
delta = 1e-6
records_max = 400
window_seconds = 60
min_batch = 5
[[slice]]
name = "clean"
[[slice]]
name = "blur"
"#;

    #[test]
    fn more_records_narrow_the_plan() {
        let spec: ChallengeSpec = toml::from_str(SPEC).unwrap();
        let plan = Draft(&spec).plan(&PlanOptions::default()).unwrap();
        let [few, .., many] = plan.expected.as_slice() else {
            panic!("{plan:?}")
        };
        assert!(few.records < many.records && few.field > many.field && many.field > 0.0);
    }

    #[test]
    fn a_metric_that_disagrees_with_what_is_measured_gets_no_plan() {
        let refused = |more: &str| {
            let spec: ChallengeSpec =
                toml::from_str(&SPEC.replace("epsilon =", &format!("{more}\nepsilon ="))).unwrap();
            Draft(&spec)
                .plan(&PlanOptions::default())
                .unwrap_err()
                .to_string()
        };
        let confusion = "metric = \"preference\"\nstatistics = [\"confusion\"]\nclasses = [\"x\", \"y\"]";
        assert!(refused(confusion).contains("cannot be used with statistic 'confusion'"));
        let range = "metric = \"accuracy\"\ntarget_range = [0.0, 1.0]";
        assert!(refused(range).contains("measures accuracy"), "{}", refused(range));
        assert!(refused("metric = \"closeness\"").contains("target range"));
        assert!(refused("metric = \"speed\"").contains("unknown value 'speed'"));
        let alone = SPEC.replace("[\"a\", \"b\", \"c\"]", "[\"a\"]\nmetric = \"win-rate\"");
        let alone: ChallengeSpec = toml::from_str(&alone).unwrap();
        let error = Draft(&alone)
            .plan(&PlanOptions::default())
            .unwrap_err()
            .to_string();
        assert!(error.contains("a single model"), "{error}");
    }

    #[test]
    fn a_bad_epsilon_or_a_misspelt_key_is_named() {
        let mut spec: ChallengeSpec = toml::from_str(SPEC).unwrap();
        spec.epsilon = -1.0;
        assert!(matches!(
            Draft(&spec).plan(&PlanOptions::default()),
            Err(SpecError::Privacy(_))
        ));
        let error = toml::from_str::<ChallengeSpec>(&SPEC.replace("epsilon", "epsilonn")).unwrap_err();
        assert!(error.to_string().contains("epsilonn"), "{error}");
    }
}
