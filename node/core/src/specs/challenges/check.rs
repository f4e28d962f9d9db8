//! Everything for which a challenge would not be signed, found before anything is.
//!
//! Keys are looked at one by one and together, so that all mistakes are told at once. What is left is found by the checks of the
//! records themselves, on stand-ins where no node is asked.

use std::collections::BTreeSet;

use fieldmark_ledger::{batch, catalogue, tasks};
use fieldmark_protocol::challenge::{Challenge, DESCRIPTION_BYTES_MAX, SCENARIO_BYTES_MAX, WITNESSES_MAX};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::submission::Admission;
use fieldmark_protocol::task::{
    Aggregator, BATCH_MIN, CLASSES_MAX, ELIGIBLE_MAX, Eligibility, ExternalModel, FIELD_SLICE, RECORDS_MAX,
    RELEASES_MAX, REPLICATE_GROUPS_MAX, REPORTS_MAX, SKEW_MS, SLICES_MAX, Task, TaskError, TaskKind,
    WINDOW_MS_MAX, WINDOWS_MAX,
};
use fieldmark_protocol::text;
use fieldmark_protocol::{PublicKey, RecordId, SecretKey};

use super::measures::target_range;
use super::{ChallengeSpec, Draft, Mistake, SliceSpec, SpecError, feedback, identity_of};
use crate::aggregation::signing;
use crate::registry::lifecycle;
use crate::served;
use crate::specs::spec_file::{Checks, Refused, Spec};

impl Spec for ChallengeSpec {
    const WHAT: &'static str = "challenge";

    fn with_defaults(mut self) -> Self {
        if self.slice.is_empty() {
            self.slice.push(SliceSpec {
                name: if self.feedback.is_some() {
                    FIELD_SLICE
                } else {
                    "clean"
                }
                .to_owned(),
                description: "all records".to_owned(),
            });
        }
        if self.classes.is_empty() && self.class.len() <= usize::from(CLASSES_MAX) {
            self.classes = self.class.iter().map(|class| class.name.clone()).collect();
        }
        self
    }

    fn alone(&self) -> Vec<Mistake> {
        let mut checks = Checks::default();
        checks.name("name", None, "the name", &self.name);
        let scenario = text::free("the scenario", &self.scenario, SCENARIO_BYTES_MAX);
        checks.text("scenario", None, scenario);
        check_slices(&self.slice, &mut checks);
        Draft(self).contract_sections().check(false, &mut checks);
        checks.list("models", &self.models, (1, RELEASES_MAX), "models");
        checks.committee(&self.committee);
        checks.0.extend(Draft(self).site_mistakes());
        for (key, people, what) in [
            ("eligible", &self.eligible, "contributors"),
            ("endorsed_by", &self.endorsed_by, "endorsers"),
        ] {
            if let Some(people) = people {
                checks.list(key, people, (1, ELIGIBLE_MAX), what);
            }
        }
        checks.list("witnesses", &self.witnesses, (0, WITNESSES_MAX), "witnesses");
        check_submissions(self, &mut checks);
        checks.epsilon("epsilon", self.epsilon);
        checks.delta(self.delta);
        if let Some(windows) = self.windows_per_person {
            checks.need(self.per_person, "windows_per_person", || {
                "applies to persons only; add `per_person = true`, or remove it".to_owned()
            });
            checks.range("windows_per_person", windows, (1, WINDOWS_MAX));
        }
        checks.range("records_max", self.records_max, (1, RECORDS_MAX));
        let (skew, longest) = (SKEW_MS / 1_000, WINDOW_MS_MAX / 1_000);
        let (least, found) = (skew + 1, self.window_seconds);
        checks.need((least..=longest).contains(&found), "window_seconds", || {
            format!(
                "must be between {least} and {longest}, found {found}: companies stop {skew} s before the window closes"
            )
        });
        checks.patience(self.patience_seconds);
        checks.range("min_batch", self.min_batch, (BATCH_MIN, REPORTS_MAX));
        checks.range(
            "replicate_groups",
            self.replicate_groups,
            (1, REPLICATE_GROUPS_MAX),
        );
        checks.0
    }

    fn mistakes(&self) -> Vec<Mistake> {
        let (mut checks, draft) = (Checks(self.alone()), Draft(self));
        draft.check_clean_slice(&mut checks);
        draft
            .contract_sections()
            .check_classes(&self.classes, &mut checks);
        draft.check_open(&mut checks);
        draft.check_reports(&mut checks);
        draft.check_scoring(&mut checks);
        draft.check_structure(&mut checks);
        checks
            .0
            .extend(draft.unmeasurable().into_iter().map(Mistake::from));
        if checks.0.is_empty()
            && let Err(mistake) = draft.rehearse()
        {
            checks.0.push(mistake);
        }
        checks.0
    }
}

fn check_submissions(spec: &ChallengeSpec, checks: &mut Checks) {
    if let Some(found) = &spec.submissions {
        checks.need(Admission::parse(found).is_some(), "submissions", || {
            let known = Admission::ALL.map(|(_, name)| name).join(", ");
            format!("unknown value '{found}'; expected one of {known}")
        });
        checks.need(spec.feedback.is_none(), "submissions", || {
            "a feedback series takes no submissions; remove this key".to_owned()
        });
    }
    let limit = u32::try_from(RELEASES_MAX).unwrap_or(u32::MAX);
    checks.optional("models_per_author", spec.models_per_author, (1, limit));
}

fn check_slices(slices: &[SliceSpec], checks: &mut Checks) {
    let found = slices.len();
    checks.need((1..=SLICES_MAX).contains(&found), "slice", || {
        format!("expected 1 to {SLICES_MAX} [[slice]] sections, found {found}")
    });
    let mut seen = BTreeSet::new();
    for (at, slice) in slices.iter().enumerate() {
        checks.name("slice", Some(at), "the slice name", &slice.name);
        let description = text::free("the slice description", &slice.description, DESCRIPTION_BYTES_MAX);
        checks.text("slice", Some(at), description);
        if !seen.insert(slice.name.as_str()) {
            let message = format!("duplicate name '{}'; rename one of the slices", slice.name);
            checks.say("slice", Some(at), message);
        }
    }
}

/// A key for one of those named, by what they are named for.
fn stand_in(what: u8, at: usize) -> PublicKey {
    let mut seed = [what; 32];
    let [low, high, ..] = at.to_le_bytes();
    (seed[0], seed[1]) = (low, high);
    SecretKey::from_seed(&seed).public()
}

impl Draft<'_> {
    /// What can be seen without a node.
    #[must_use]
    pub fn mistakes(&self) -> Vec<Mistake> {
        Spec::mistakes(self.0)
    }

    fn check_clean_slice(&self, checks: &mut Checks) {
        let names: Vec<&str> = self.slice.iter().map(|slice| slice.name.as_str()).collect();
        if names.is_empty() || self.clean_slice.is_empty() || names.contains(&self.clean_slice.as_str()) {
            return;
        }
        let clean = self.clean_slice.trim().to_lowercase();
        let meant = names.iter().find(|name| name.to_lowercase() == clean);
        let advice = match meant {
            Some(name) => format!("write '{name}'"),
            None => format!("expected one of {}", names.join(", ")),
        };
        let message = format!("'{}' is not one of the slices; {advice}", self.clean_slice);
        checks.say("clean_slice", None, message);
    }

    /// A feedback series is open to anyone only if its operator says so.
    fn check_open(&self, checks: &mut Checks) {
        let is_restricted = self.eligible.is_some() || self.endorsed_by.is_some();
        checks.need(!(self.open && is_restricted), "open", || {
            "anyone may report to an open task, so it has no `eligible` or `endorsed_by`; remove one of the keys".to_owned()
        });
        checks.need(self.open || is_restricted || self.feedback.is_none(), "open", || {
            "one party could send all other reports and read a company's totals, so state who may report: list the companies \
             with `eligible = [\"acme\", \"globex\", \"initech\"]`, require an endorsement with `endorsed_by`, or accept anyone with `open = true`"
                .to_owned()
        });
    }

    /// That enough reports can come for anything to be released.
    fn check_reports(&self, checks: &mut Checks) {
        let exclusive = self.eligible.is_none() || self.endorsed_by.is_none();
        checks.need(exclusive, "endorsed_by", || {
            "eligible and endorsed_by are mutually exclusive; set only one of them".to_owned()
        });
        let (expected, least) = (self.reports_expected, self.least());
        let of_groups = match self.replicate_groups {
            0 | 1 => String::new(),
            groups => format!(" ({groups} replicate groups of {} each)", self.min_batch),
        };
        if let Some(listed) = super::listed(self.eligible.as_deref()).map(<[_]>::len) {
            let is_enough = listed == 0 || listed as u64 >= u64::from(least);
            checks.need(is_enough, "eligible", || {
                format!("the number of listed companies is {listed}, but a result needs at least {least} reports{of_groups}")
            });
        }
        checks.need(expected == 0 || expected >= least, "reports_expected", || {
            format!(
                "the window would close at a report count of {expected}, but a result needs at least {least} \
                reports{of_groups}"
            )
        });
        checks.need(
            expected <= REPORTS_MAX && least <= REPORTS_MAX,
            "reports_expected",
            || format!("a batch holds at most {REPORTS_MAX} reports"),
        );
    }

    /// Why what the challenge measures does not fit together.
    fn unmeasurable(&self) -> Vec<SpecError> {
        let keys = [
            self.score().err(),
            self.collected().err(),
            self.positive_class().err(),
            target_range(self.target_range).err(),
        ];
        let mut errors: Vec<SpecError> = keys.into_iter().flatten().collect();
        // Limits outside their range are reported by their own keys.
        let is_limit = |error: &SpecError| matches!(error, SpecError::Measures(TaskError::Range { what, .. }) if what.ends_with("_max"));
        errors.extend(feedback::check(self).err());
        if errors.is_empty() {
            errors.extend(self.extra().err().filter(|error| !is_limit(error)));
        }
        errors
    }

    /// Makes the records with stand-ins for everybody named, and checks them as they are before they are signed.
    fn rehearse(&self) -> Result<(), Mistake> {
        let aggregator = |at: usize| Aggregator {
            identity: stand_in(1, at),
            node_key: stand_in(2, at),
            hpke_key: stand_in(3, at),
        };
        let release = |at: usize| RecordId::new(*stand_in(5, at).as_bytes());
        let releases = (0..self.releases().count()).map(release).collect();
        let committee = (0..self.committee.len()).map(aggregator).collect();
        let (task, challenge) = self.task_and_challenge(releases, committee, self.stand_ins(), 0)?;
        signing::check_challenge(&task, &challenge).map_err(|why| Mistake::new("statistics", why))
    }

    /// Who may contribute, with stand-ins for everybody named.
    pub(crate) fn stand_ins(&self) -> Eligibility {
        let people =
            |list: &[String]| -> BTreeSet<PublicKey> { (0..list.len()).map(|at| stand_in(4, at)).collect() };
        match (&self.eligible, &self.endorsed_by) {
            (Some(list), _) if super::listed(Some(list)).is_none() => Eligibility::Members,
            (Some(list), _) => Eligibility::List(people(list)),
            (None, Some(list)) => Eligibility::EndorsedBy(people(list)),
            (None, None) => Eligibility::Open,
        }
    }

    /// Everything for which the operator's node would not sign the challenge at `now_ms`: with the names that it does not know,
    /// or knows to be unfit, and the operator's other challenge of this name, if one is under way.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn mistakes_here(
        &self,
        store: &dyn Read,
        operator: &PublicKey,
        now_ms: u64,
    ) -> Result<Vec<Mistake>, StoreError> {
        let mut checks = Checks(self.mistakes());
        checks.known("models", &self.models, |text| {
            let external = ExternalModel::parse(text).map(|model| Ok(model.id()));
            let release = external.unwrap_or_else(|| catalogue::resolve(store, text))?;
            Ok(vec![release.to_vec()])
        })?;
        // A name that no release has may be that of a model on a server.
        let takes_external = self.task.is_some() || self.scoring.is_some();
        for unknown in checks.0.iter_mut().filter(|one| one.is_unknown && takes_external) {
            unknown
                .message
                .push_str("; for a model that companies run themselves, write ollama:NAME or external:NAME");
        }
        let takes_logs = self.feedback.as_ref().is_some_and(|series| series.score_logs);
        for unknown in checks.0.iter_mut().filter(|one| one.is_unknown && takes_logs) {
            unknown
                .message
                .push_str("; for a model that companies only log, write external:NAME");
        }
        self.check_free_text(store, &mut checks)?;
        checks.known_committee(store, &self.committee)?;
        let identity = |text: &str| identity_of(store, text).map(|key| vec![key.to_vec()]);
        let eligible = super::to_resolve(store, self.eligible.as_deref())?;
        checks.known("eligible", eligible, identity)?;
        checks.known(
            "endorsed_by",
            self.endorsed_by.as_deref().unwrap_or_default(),
            identity,
        )?;
        checks.known("witnesses", &self.witnesses, identity)?;
        checks.0.extend(self.taken(store, operator, now_ms)?);
        Ok(checks.0)
    }

    /// That models which answer with free text are asked for nothing that it does not have.
    fn check_free_text(&self, store: &dyn Read, checks: &mut Checks) -> Result<(), StoreError> {
        let Ok(Err(why)) = self.extra().map(|extra| served::text::measurable(&extra)) else {
            return Ok(());
        };
        for (at, named) in self.models.iter().enumerate() {
            let Ok(id) = catalogue::resolve(store, named) else {
                continue;
            };
            if catalogue::release(store, &id)?.is_some_and(|view| served::text::is_free(&view.release)) {
                checks.say("models", Some(at), format!("'{named}': {why}"));
            }
        }
        Ok(())
    }

    /// The records that the operator's node signs at `now_ms`.
    ///
    /// # Errors
    /// [`Refused`] with all that keeps them from being signed.
    pub fn signable(
        &self,
        store: &dyn Read,
        operator: &PublicKey,
        now_ms: u64,
    ) -> Result<(Task, Challenge), Refused> {
        Refused::if_any(self.mistakes_here(store, operator, now_ms)?)?;
        Ok(self.resolve(store, now_ms)?)
    }

    /// That the operator has a challenge of this name under way.
    fn taken(
        &self,
        store: &dyn Read,
        operator: &PublicKey,
        now_ms: u64,
    ) -> Result<Option<Mistake>, StoreError> {
        for known in tasks::challenges(store)? {
            if known.author != *operator || known.challenge.name != self.name {
                continue;
            }
            let Some(task) = tasks::task(store, &known.challenge.task)? else {
                continue;
            };
            // Companies join a feedback series by its name.
            let is_taken = match task.task.kind() {
                TaskKind::Feedback(_) => self.feedback.is_some(),
                TaskKind::Challenge | TaskKind::Campaign(_) => false,
            };
            if is_taken {
                let message = format!(
                    "you already created a feedback series '{}', and its name cannot be reused; choose a different \
                     name, and stop the earlier series if it is still running",
                    self.name
                );
                return Ok(Some(Mistake::new("name", message)));
            }
            let phase = batch::batch(store, task.batch())?.phase;
            let stage = lifecycle::stage(&task.task, phase, now_ms);
            if stage.goes_on() {
                let message = format!(
                    "your challenge '{}' ({}) is {}; abort it, or choose a different name",
                    self.name,
                    known.id.short(),
                    stage.name()
                );
                return Ok(Some(Mistake::new("name", message)));
            }
        }
        Ok(None)
    }
}
