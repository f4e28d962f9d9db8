//! What the operator poses once its node knows all that it names: a challenge, or a campaign.

use fieldmark_node_core::io::{Command, SeriesCommand};
use fieldmark_node_core::series::campaigns::{self, HeadWishes, Request, Wishes};
use fieldmark_node_core::specs::challenges::{ChallengeSpec, Draft, SliceSpec, SpecError};
use fieldmark_node_core::specs::spec_file::Spec as _;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::Loss;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::{Statistic, Task};

use super::{LEAD_MS, Workload};
use crate::host::Host;
use crate::lessons;
use crate::participant::Role;
use crate::ports::Ports;
use crate::scenario::{CampaignPlan, EligibilityPlan};

/// With results for each site, the reports that are expected beyond the companies': more than a sybil has further identities.
const SPARE_SITES: u64 = 10;

impl Workload {
    /// The challenge or campaign, once the operator's node knows all it names.
    pub(super) fn create(
        &mut self,
        now: u64,
        user: &Host,
        hosts: &[Host],
        ports: &Ports,
    ) -> Result<Option<Command>, StoreError> {
        if self.published.len() < self.models {
            return Ok(None);
        }
        let spec = self.spec(user, hosts, ports);
        let composed = Draft(&spec).resolve(user.disk(), user.clock(now) + LEAD_MS);
        let (mut task, challenge) = match composed {
            Ok(composed) => composed,
            Err(SpecError::Store(error)) => return Err(error),
            Err(SpecError::Resolve(_) | SpecError::NoNode { .. }) => return Ok(None),
            Err(error) => {
                self.violations
                    .push(format!("no challenge fits the scenario: {error}"));
                return Ok(None);
            }
        };
        if let Some(campaign) = self.campaign.clone() {
            return Ok(self.campaign(user.clock(now), &campaign, task));
        }
        // Scenarios count milliseconds, where challenges count seconds.
        task.closes_at_ms = task.opens_at_ms + self.plan.window_ms;
        task.patience_ms = self.plan.patience_ms;
        self.window = [task.opens_at_ms, task.closes_at_ms];
        Ok(Some(Command::Series(SeriesCommand::CreateChallenge {
            challenge,
            task,
        })))
    }

    /// What the operator writes.
    pub(super) fn spec(&self, user: &Host, hosts: &[Host], ports: &Ports) -> ChallengeSpec {
        let plan = &self.plan;
        let participants = || hosts.iter().map(|host| &host.participant);
        let aggregators =
            participants().filter(|participant| matches!(participant.role, Role::Aggregator(_)));
        let companies = participants().filter(|participant| matches!(participant.role, Role::Company(_)));
        let slice = |name: &String| SliceSpec {
            name: name.clone(),
            description: String::new(),
        };
        let names = |names: [&str; 2]| match plan.further {
            true => names.map(str::to_owned).to_vec(),
            false => Vec::new(),
        };
        let further = Statistic::ALL
            .into_iter()
            // They need a number as the target, a data contract or a series.
            .filter(|statistic| {
                plan.further
                    && !matches!(
                        statistic,
                        Statistic::Regression | Statistic::Unlabelled | Statistic::Logged
                    )
            });
        ChallengeSpec {
            name: "field".to_owned(),
            scenario: "Simulated records under simulated conditions.".to_owned(),
            clean_slice: ports.slices().first().cloned().unwrap_or_default(),
            models: self.published.values().map(RecordId::to_string).collect(),
            committee: aggregators
                .map(|participant| participant.seat().node_key.to_string())
                .collect(),
            epsilon: plan.epsilon,
            delta: plan.delta,
            records_max: narrow(plan.records),
            min_batch: narrow(plan.min_batch),
            replicate_groups: narrow(plan.replicate_groups),
            per_site: plan.per_site,
            plans_by_size: plan.plans_by_size.then_some(true),
            reports_expected: match plan.per_site && plan.eligibility != EligibilityPlan::List {
                true => narrow(companies.clone().count() as u64 + SPARE_SITES),
                false => 0,
            },
            eligible: (plan.eligibility == EligibilityPlan::List).then(|| {
                companies
                    .map(|participant| participant.identity().to_string())
                    .collect()
            }),
            endorsed_by: (plan.eligibility == EligibilityPlan::Endorsed)
                .then(|| vec![user.participant.identity().to_string()]),
            statistics: further.map(|statistic| statistic.name().to_owned()).collect(),
            classes: names(["denied", "granted"]),
            positive: plan.further.then(|| "granted".to_owned()),
            groups: names(["north", "south"]),
            bins: plan.further.then_some(5),
            paired: Some(plan.paired),
            calibration: Some(plan.calibration),
            slice: ports.slices().iter().map(slice).collect(),
            ..ChallengeSpec::example()
        }
    }

    /// A campaign over the first model, with the committee and the statistics of a challenge.
    fn campaign(&mut self, now: u64, campaign: &CampaignPlan, compared: Task) -> Option<Command> {
        let (plan, rounds) = (&self.plan, campaign.rounds);
        let head = (campaign.head || campaign.table).then(|| HeadWishes {
            is_table: campaign.table,
            sums_share: if rounds == 1 { 1.0 } else { 0.6 },
            scale: 20.0,
            prior: 0.0,
            // Round 1 has a bound of its own, as in real campaigns.
            bounds: (0..rounds)
                .map(|round| if round == 0 { 0.5 } else { 0.12 })
                .collect(),
            first_round_ms: plan.window_ms,
        });
        let length = if campaign.head {
            lessons::HEAD_LENGTH
        } else {
            lessons::LENGTH
        };
        let mut statistics = compared.statistics;
        statistics.releases.truncate(1);
        // A challenge of a later version also counts failures, which a campaign does not.
        statistics.extra.collected.clear();
        let mut wishes = Wishes {
            name: compared.name,
            about: "A simulated model, trained on simulated records.".to_owned(),
            parameters: vec!["head.weight".to_owned(), "head.bias".to_owned()],
            length: length.into(),
            loss: Loss::CrossEntropy,
            clip: 1.0,
            learning_rate: 0.5,
            records: narrow(plan.records * 4),
            rounds: narrow(rounds),
            training: (plan.epsilon, plan.delta),
            comparison: (plan.epsilon, plan.delta),
            statistics,
            committee: compared.committee,
            eligibility: compared.eligibility,
            min_batch: compared.min_batch,
            contributors: compared.min_batch,
            gathers_until_ms: now + plan.window_ms,
            round_ms: plan.window_ms,
            patience_ms: plan.patience_ms,
            version: "2.0.0".to_owned(),
            rehearsed: None,
            head,
        };
        if campaign.table {
            lessons::tabulate(&mut wishes);
        }
        match campaigns::compose(wishes) {
            Ok(campaign) => Some(Command::Campaign(Request::Create(Box::new(campaign)))),
            Err(error) => {
                self.violations
                    .push(format!("no campaign fits the scenario: {error}"));
                None
            }
        }
    }
}

fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
