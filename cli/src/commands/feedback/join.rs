//! `feedback join`: shows the terms, asks, and joins with a dataset or with the node's traffic.

use std::collections::BTreeMap;

use fieldmark_api::challenges::{ChallengeDetail, ChallengeSeat, JoinStep, Mode, Stage};
use fieldmark_api::datasets::Dataset;
use fieldmark_api::feedback::{DatasetPlan, EnrolRelease, EnrolledRelease};
use fieldmark_api::series::JoinKind;
use fieldmark_node::home::Home;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node_core::privacy::budgets::EPSILON_DEFAULT;
use fieldmark_node_core::series::consent::earlier_choice;
use fieldmark_pipeline::binding::describe_map;
use fieldmark_protocol::release::Files;
use fieldmark_protocol::task::Task;

use super::series::{PERSON_SCOPE, cost_scope, precision};
use super::terms;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::feedback::JoinWindows;
use crate::args::models::RunnerArgs;
use crate::client::{Client, encoded};
use crate::commands::binding::Review;
use crate::commands::challenges::run_time;
use crate::commands::contract::{self, Check};
use crate::commands::datasets::joining::{self as dataset, DataChoice, NEW_BUDGET_HINT, Named, Refresh};
use crate::commands::invite::quoted;
use crate::commands::joining::{Prepared, Route, Session, query};
use crate::commands::terms::Terms;
use crate::commands::{approvers, isolation, preview, pull, series};
use crate::failure::{Failure, classify};
use crate::output::{Output, add_field};
use crate::text;

/// A series that is about to be joined.
struct Joining<'a> {
    global: &'a Global,
    args: &'a JoinWindows,
    out: &'a Output,
    session: Session<'a>,
    challenge: ChallengeDetail,
    task: Task,
    /// Present if the owner says that the dataset has new records.
    refresh: Option<Refresh>,
}

/// `feedback join`
pub(super) fn join(global: &Global, args: &JoinWindows, out: &Output) -> anyhow::Result<()> {
    let joining = Joining::new(global, args, out)?;
    let named = args
        .dataset
        .as_deref()
        .map(|name| joining.find(name))
        .transpose()?;
    out.warn_unused();
    if let Some(note) = describe_map(&joining.label_map()?).filter(|_| named.is_none()) {
        out.note(&text::plain(&note));
    }
    if args.dry_run {
        return joining.preview(named.as_ref());
    }
    let mut prepared = joining.session.prepare(&joining, named)?;
    if let Some(data) = prepared.dataset.as_ref().filter(|_| joining.session.asks) {
        prepared.shown.extend(joining.confirm_sample(data)?);
    }
    let named = prepared
        .dataset
        .clone()
        .map(|data| Named::Registered(Box::new(data)));
    let response = joining.post(named.as_ref(), false, joining.session.step())?;
    let Some(enrolled) = approvers::joined::<EnrolledRelease>(global, &response, out)? else {
        return Ok(());
    };
    joining.print(&enrolled, &prepared, || prepared.text(joining.outcome(&enrolled)))?;
    if let Some(data) = &prepared.dataset
        && let Some(advice) =
            dataset::label_advice(data, JoinKind::Feedback, &args.reference, &prepared.found)
    {
        out.warning(&advice);
    }
    super::warn_of_overlap(global, out);
    Ok(())
}

impl Route for Joining<'_> {
    fn check(&self) -> anyhow::Result<Check<'_>> {
        Ok(Check::new(&self.task, Mode::Isolated))
    }

    fn data<'c>(&'c self, check: &'c Check<'_>) -> DataChoice<'c> {
        DataChoice {
            task: &self.task,
            is_join: true,
            dataset: self.args.dataset.as_deref().unwrap_or_default(),
            registration: &self.args.registration,
            budget: self.args.epsilon,
            cost: self.task.privacy.epsilon(),
            has_scores: false,
            may_remap: true,
            models: check.models(),
            refresh: self.refresh,
        }
    }

    fn terms(&self, named: Option<&Named>, step: JoinStep) -> anyhow::Result<Terms<'_>> {
        let enrolled = Answer::<EnrolledRelease>::parse(&self.post(named, true, step)?)?;
        self.terms_of(named, &enrolled)
    }

    /// The node has refused the terms themselves if it would refuse the join.
    fn is_open(&self, _: &Terms<'_>, _: Option<&Named>) -> anyhow::Result<bool> {
        Ok(true)
    }

    fn download(&self, has_data: bool) -> anyhow::Result<Check<'_>> {
        if self.task.replays_requests() {
            for release in &self.task.statistics.releases {
                pull::downloaded(&self.session.client, &release.to_string(), Files::ToRun, self.out)?;
            }
        }
        let check = self.check()?;
        Ok(if has_data {
            check.with_models(self.global, self.out)
        } else {
            check
        })
    }

    fn review(&self, named: &Named, check: &Check<'_>) -> anyhow::Result<Findings> {
        let (is_dry_run, runner) = (self.args.dry_run, RunnerArgs::default());
        let review = Review {
            global: self.global,
            client: &self.session.client,
            out: self.out,
            check,
            runner: (self.session.asks || is_dry_run).then_some(&runner),
            may_ask: self.session.asks && !is_dry_run,
        };
        review.bind(named, &self.data(check))
    }
}

impl<'a> Joining<'a> {
    fn new(global: &'a Global, args: &'a JoinWindows, out: &'a Output) -> anyhow::Result<Self> {
        let client = Client::connect(global)?;
        let (challenge, task) = series::to_join(&client, &args.reference)?;
        challenge.notices.iter().for_each(|notice| out.warning(notice));
        if JoinKind::of(&task) == JoinKind::Feedback && !challenge.protected {
            return Err(Failure::new(
                "refused",
                untrusted(&task.name, &challenge.committee, challenge.uncovered.as_deref()),
            )
            .into());
        }
        isolation::check_node(&client, None)?;
        let mut refresh = Refresh {
            new_budget: args.new_budget,
            distinct_records: args.distinct_records,
            default_budget: None,
        };
        if args.new_budget && args.epsilon.is_none() {
            let earlier = earlier_choice(&*Home::open(client.home())?.snapshot()?, &challenge.row.task)?;
            let earlier = earlier.map(|earlier| earlier.choice);
            refresh.default_budget = earlier.and_then(|choice| choice.dataset.and(choice.budget));
        }
        Ok(Self {
            global,
            args,
            out,
            session: Session::new(client, args.yes, out),
            challenge,
            task,
            refresh: (args.new_records || args.new_budget).then_some(refresh),
        })
    }

    /// The terms, with the budget that new records get.
    fn terms_of(&self, named: Option<&Named>, enrolled: &EnrolledRelease) -> anyhow::Result<Terms<'_>> {
        let mut terms = terms::of(&self.task, self.args, named, enrolled)?;
        if let Some(refresh) = self
            .refresh
            .filter(|refresh| refresh.new_budget && terms.unit != "person")
        {
            let stated = self.args.epsilon;
            let price = enrolled.preview.as_ref().and_then(|found| found.costs.as_ref());
            let epsilon = match named {
                Some(Named::File(..)) => Some(stated.or(refresh.default_budget).unwrap_or(EPSILON_DEFAULT)),
                _ => price.map(|price| price.epsilon_limit).or(stated),
            };
            terms
                .more
                .insert(0, terms::new_budget(epsilon, refresh.distinct_records));
        }
        Ok(terms)
    }

    /// What `--dataset` names.
    fn find(&self, name: &str) -> anyhow::Result<Named> {
        let check = Check::new(&self.task, Mode::Isolated);
        match dataset::find(&self.session.client, &self.data(&check), self.out)? {
            Named::Unknown(_) => {
                let message = format!(
                    "'{name}' is neither a file nor a registered dataset; `fieldmark data list` lists the datasets"
                );
                Err(Failure::not_found(message).into())
            }
            named => Ok(named),
        }
    }

    /// The stated label map, as far as it belongs to the join. That of traffic always does.
    fn label_map(&self) -> anyhow::Result<BTreeMap<String, String>> {
        Ok(match self.args.dataset {
            Some(_) => self.data(&Check::new(&self.task, Mode::Isolated)).label_map()?,
            None => self.args.registration.options()?.mapping.labels,
        })
    }

    /// A registered dataset may have the label map that it was found to join with.
    fn post(&self, named: Option<&Named>, dry_run: bool, step: JoinStep) -> anyhow::Result<String> {
        let (args, data) = (self.args, &self.args.registration);
        let label_map = match named {
            Some(Named::Registered(data)) if step.read_ms.is_some() => data.label_map.clone(),
            _ => self.label_map()?,
        };
        let common = EnrolRelease {
            epsilon: args.epsilon,
            dry_run,
            force: args.force,
            label_map,
            ..EnrolRelease::default()
        };
        let body = match named.map(Named::name) {
            Some(name) => EnrolRelease {
                dataset: Some(name.to_owned()),
                new_records: args.new_records,
                new_budget: args.new_budget,
                distinct_records: args.distinct_records && dry_run,
                version_windows: args.version_windows,
                ..common
            },
            None => EnrolRelease {
                delta: data.delta,
                mode: args.trust_models.then_some(Mode::Trusted),
                traffic: args.model.clone(),
                population: data.population.population.clone(),
                no_population: data.population.no_population,
                period: data.population.period,
                source: data.source.clone(),
                ..common
            },
        };
        let path = format!("challenges/{}/enrol?{}", encoded(&args.reference), query(step));
        let post = || self.session.client.post_text(&path, &body);
        let response = self.out.during("checking the series and timing its models", post);
        response.inspect_err(|error| {
            let has_records = matches!(named, Some(Named::Registered(data)) if data.persons.is_none());
            if has_records && !args.new_budget && classify(error).1 == "budget" {
                self.out.note(NEW_BUDGET_HINT);
            }
        })
    }

    /// Asks if the budgets leave persons out of the report. Returns that warning.
    fn confirm_sample(&self, data: &Dataset) -> anyhow::Result<Option<String>> {
        let path = format!("challenges/{}", encoded(&self.args.reference));
        let fetch = || {
            preview::fetch(
                &self.session.client,
                &path,
                (&data.name, Mode::Isolated),
                self.session.step(),
            )
        };
        let counts = data
            .persons
            .map(|_| fetch())
            .transpose()?
            .and_then(|found| found.sample);
        let is_new = self.refresh.is_some()
            || self
                .challenge
                .contribution
                .iter()
                .all(|own| own.state == "failed");
        let warning = counts
            .filter(|counts| is_new && counts.left_out > 0)
            .map(|counts| format!("only {}", counts.describe(true)));
        warning.iter().for_each(|warning| self.out.warning(warning));
        contract::ask("Join anyway?", warning.is_none(), self.out)?;
        Ok(warning)
    }

    /// `--dry-run`
    fn preview(&self, named: Option<&Named>) -> anyhow::Result<()> {
        let enrolled = Answer::<EnrolledRelease>::parse(&self.post(named, true, JoinStep::default())?)?;
        let (terms, mut prepared) = (self.terms_of(named, &enrolled)?, Prepared::default());
        if let Some(named) = named {
            let check = self.check()?.with_models(self.global, self.out);
            prepared.found = self.review(named, &check)?;
            contract::confirm(&prepared.found, true, self.out)?;
            named.check_options(&self.data(&check))?;
        }
        prepared.changes = terms.changes();
        self.print(&enrolled, &prepared, || self.preview_text(&terms, &enrolled))
    }

    /// Prints the result, and the node's warnings except those that were printed before.
    fn print(
        &self,
        enrolled: &Answer<EnrolledRelease>,
        prepared: &Prepared,
        text: impl FnOnce() -> String,
    ) -> anyhow::Result<()> {
        let Prepared { found, shown, .. } = prepared;
        let is_new = |warning: &&String| !found.warnings.contains(warning) && !found.notes.contains(warning);
        let own = Vec::from_iter(enrolled.warnings.iter().filter(is_new));
        let mut value = serde_json::to_value(enrolled)?;
        add_field(
            &mut value,
            "warnings",
            Vec::from_iter(found.warnings.iter().chain(own.iter().copied())),
        );
        if found.data.is_some() {
            add_field(&mut value, "binding", found.binding.to_json());
        }
        prepared.add_to(&mut value);
        self.out.result(&value, text)?;
        for warning in own.into_iter().filter(|warning| !shown.contains(warning)) {
            self.out.note(&format!("warning: {}", text::plain(warning)));
        }
        // A dry run has these notes in its run time.
        let timed = enrolled.run_time.iter().filter(|_| !self.args.dry_run);
        for one in timed.flat_map(|time| &time.models) {
            if let Some(note) = &one.device_note {
                self.out.warning(&text::plain(&format!("{}: {note}", one.model)));
            }
        }
        Ok(())
    }

    /// What happens next.
    fn outcome(&self, enrolled: &EnrolledRelease) -> String {
        let (name, track) = (&self.task.name, "Track it with `fieldmark feedback windows`.");
        let dataset = enrolled
            .preview
            .as_ref()
            .map_or("", |terms| terms.dataset.as_str());
        let joined = format!("Joined '{name}' with dataset '{dataset}'");
        let mut outcome = match enrolled.dataset_plan {
            Some(DatasetPlan::OpenWindow) => {
                let time = enrolled.run_time.as_ref().map(|time| {
                    format!(
                        " in {} {}",
                        if time.noisy_send_time { "at most" } else { "about" },
                        text::duration(fieldmark_fl::cast::to_u64(time.seconds.ceil()))
                    )
                });
                format!(
                    "{joined}. The node sends its report to the open window{}, and must keep running until then. {track}",
                    text::optional(time)
                )
            }
            Some(DatasetPlan::NextWindow { opens_at_ms }) => {
                let sooner = self.task.has_early_windows().then(|| {
                    format!(
                        " For records that are in no result yet, the operator can open one sooner with `fieldmark feedback next {} --now`.",
                        quoted(name)
                    )
                });
                format!(
                    "{joined}. The node reports to the next window, which opens {}, if it is running then.{} {track}",
                    text::when(opens_at_ms),
                    text::optional(sooner)
                )
            }
            Some(DatasetPlan::Reported) => format!(
                "{joined}. This node has already reported on the current releases, so it waits for a new one. If these are \
                 other records, repeat the command with --new-records, or with --new-budget to give them their own budget."
            ),
            None => format!(
                "Joined '{name}': requests served or logged from now on are sampled for its windows. Track them with `fieldmark feedback windows`."
            ),
        };
        if enrolled.dataset_plan.is_none() {
            if self.task.takes_history() && self.challenge.row.stage == Stage::Open {
                outcome += &format!(
                    "\n\nThe first window is open, and also takes the requests that you already have. Add them with \
                     `fieldmark feedback log`, then run:\n  fieldmark feedback report {}",
                    quoted(name)
                );
            }
            outcome.extend(self.contract().map(|contract| format!("\n\n{contract}")));
        }
        outcome
    }

    fn contract(&self) -> Option<String> {
        let terms = contract::describe(self.challenge.contract.as_deref()?);
        Some(match self.args.dataset {
            Some(_) => terms,
            None => format!("{terms}\n\n{BY_NAME}"),
        })
    }

    fn preview_text(&self, terms: &Terms<'_>, enrolled: &EnrolledRelease) -> String {
        let first = enrolled.first_window_at_ms.map(text::when).unwrap_or_default();
        let mut fields = terms.request();
        fields.extend([
            ("mode", terms.mode()),
            ("traffic", text::joined(&enrolled.traffic)),
            ("first window", first),
            ("until", terms.until()),
        ]);
        fields.extend(terms.more.iter().cloned());
        fields.push(("changes", terms.changes().join("; ")));
        let forecast = enrolled.forecast.as_ref();
        let scope = match enrolled.preview.as_ref().is_some_and(|terms| terms.per_person) {
            _ if enrolled.dataset_plan.is_some() => {
                "one report; the dataset is reported once for each set of releases".to_owned()
            }
            true => PERSON_SCOPE.to_owned(),
            false => forecast.map_or_else(|| "all windows".to_owned(), cost_scope),
        };
        let mut parts = vec![format!(
            "{}\n{}",
            preview::verdict(&self.task.name, None),
            text::fields(&fields)
        )];
        parts.extend(
            enrolled
                .preview
                .as_ref()
                .map(|terms| preview::describe(terms, &scope)),
        );
        parts.extend(match &enrolled.own_forecast {
            Some(own) => Some(format!(
                "If every company has data like yours:\n{}",
                precision(own)
            )),
            None => forecast.map(precision),
        });
        parts.extend(enrolled.run_time.as_ref().map(run_time::text));
        if enrolled.mode == Mode::Isolated && enrolled.run_time.is_none() && enrolled.dataset_plan.is_none() {
            let advice = "To estimate the run time too, download the series' models with `fieldmark pull`.";
            parts.push(advice.to_owned());
        }
        parts.extend(self.contract());
        parts.join("\n\n")
    }
}

/// Names the aggregators of a series, in the command that trusts them. `uncovered` is why its trusted sets do not cover them.
fn untrusted(series: &str, committee: &[ChallengeSeat], uncovered: Option<&str>) -> String {
    let word = |seat: &ChallengeSeat| {
        let is_unique = committee.iter().filter(|other| other.name == seat.name).count() == 1;
        let is_word = |name: &String| {
            name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        };
        seat.name
            .clone()
            .filter(|name| is_unique && is_word(name))
            .unwrap_or_else(|| seat.identity.to_string())
    };
    if let Some(uncovered) = uncovered {
        // The fix is the operator's, and a command that trusts them all would undo the protection.
        return format!(
            "{}. If you believe that, name them all in `fieldmark trust add A B`",
            text::plain(uncovered)
        );
    }
    format!(
        "your trust policy includes none of this series' aggregators, and a report is private only if one of them is honest. \
         If you believe that, trust them as one set, and join again:\n  fieldmark trust add {} --challenge {series}",
        Vec::from_iter(committee.iter().map(word)).join(" ")
    )
}

/// What a data contract means for the labels of served requests.
const BY_NAME: &str = "Other labels, and labels given as class indices, count as unlabelled. Map them with the --label-map option of \
     `feedback import` or `serve --feedback`.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aggregators_are_named_where_a_shell_can_take_the_name() {
        let seat = |name: &str| {
            let key = fieldmark_protocol::PublicKey::new([1; 32]);
            ChallengeSeat {
                identity: key,
                name: Some(name.to_owned()),
                node_key: key,
                trusted: false,
                transcript: false,
                committed: false,
                share: false,
                faults: Vec::new(),
            }
        };
        let committee = [seat("lab"), seat("a; b")];
        let command = format!("fieldmark trust add lab {} --challenge s", committee[1].identity);
        assert!(untrusted("s", &committee, None).ends_with(&command));
    }
}
