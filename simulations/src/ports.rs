//! The ports of a simulated node: evaluation by a seeded statistical model in the place of data and
//! runners, and blobs that are there or not. Every measurement and every noise that was drawn is noted
//! here, for the checkers.
//!
//! Pure jobs run the production code; how long work takes is drawn.

use std::collections::BTreeMap;

use fieldmark_fl::schema::{RecordOutcome, Schema, SchemaParams};
use fieldmark_fl::synthetic;
use fieldmark_node_core::aggregation::jobs::Shape;
use fieldmark_node_core::compute::{self, Job, JobResult, Measured, ModelJob, ShareJob};
use fieldmark_node_core::io::{Dataset, WorkPlan, Workload};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::series::campaigns::Lesson;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, ReportId};

use crate::draws::Draws;
use crate::lessons::{self, Labelled};
use crate::participant::{HostId, Participant, Role};
use crate::scenario::Scenario;

/// One draw of an aggregator's noise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Noise {
    /// The noisy share that came of it.
    pub(crate) share: Vec<u8>,
    /// The noise alone, centred, by replicate group.
    pub(crate) values: Vec<Vec<i128>>,
    /// Its squared scale.
    pub(crate) sigma_squared: u64,
}

/// What an evaluation is planned to take, in milliseconds: some take longer.
const WORK_MS: u64 = 200;
/// The same in a task that plans by size.
const SIZED_PLAN: WorkPlan = WorkPlan {
    worst_ms: 35_000,
    variable_ms: 34_900,
    unit_ms: 10,
};

/// What was really measured and drawn.
#[derive(Debug, Clone, Default)]
pub(crate) struct Truth {
    /// Measurements by batch and identity.
    pub(crate) measured: BTreeMap<(BatchId, PublicKey), Vec<u64>>,
    /// What adversaries put into reports beside their node's own, by report.
    pub(crate) sent: BTreeMap<ReportId, Vec<u64>>,
    /// Draws of noise by host.
    pub(crate) noise: BTreeMap<HostId, Vec<Noise>>,
    /// What went wrong while it was noted.
    pub(crate) violations: Vec<String>,
}

/// The data of the companies and the work of all nodes.
#[derive(Debug)]
pub(crate) struct Ports {
    draws: Draws,
    outcomes: BTreeMap<HostId, Vec<RecordOutcome>>,
    /// What a campaign trains on.
    lessons: BTreeMap<HostId, Vec<Labelled>>,
    slices: Vec<String>,
    /// If set, companies score the records of [`export`] instead. It lists the data that each has scored so far.
    pub(crate) exports: Option<BTreeMap<HostId, Vec<String>>>,
    pub(crate) truth: Truth,
}

impl Ports {
    pub(crate) fn new(scenario: &Scenario, seed: u64, participants: &[Participant]) -> Self {
        let mut draws = Draws::of(seed, "ports");
        let slices = (0..scenario.challenge.slices).map(slice_name).collect();
        let companies = participants
            .iter()
            .enumerate()
            .filter(|(_, p)| matches!(p.role, Role::Company(_)));
        let companies: Vec<HostId> = companies.map(|(at, _)| at).collect();
        let outcomes = companies
            .iter()
            .copied()
            .zip(population(scenario, &mut draws))
            .collect();
        let mut of_lessons = Draws::of(seed, "lessons");
        let lesson = |host: &HostId| {
            (
                *host,
                lessons::records(&mut of_lessons, scenario.challenge.records),
            )
        };
        Self {
            lessons: companies.iter().map(lesson).collect(),
            draws,
            outcomes,
            slices,
            exports: None,
            truth: Truth::default(),
        }
    }

    /// The slices of the challenge.
    pub(crate) fn slices(&self) -> &[String] {
        &self.slices
    }

    /// The dataset of a company.
    pub(crate) fn dataset(&self, host: HostId) -> Dataset {
        let records = self.outcomes.get(&host).map_or(0, Vec::len);
        let count = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        let mut slices = self.slices.clone();
        slices.sort_unstable();
        Dataset {
            name: "field".to_owned(),
            source: format!("source-{host}"),
            version: ContentHash::of(&count(host).to_be_bytes()).to_string(),
            path: String::new(),
            records: count(records),
            rows: count(records * slices.len()),
            slices,
            features: 64,
            labels: (0..10).map(|label| label.to_string()).collect(),
            ..Dataset::default()
        }
    }

    /// How long a job takes.
    pub(crate) fn duration(&mut self, job: &Job) -> u64 {
        match job {
            Job::Model(ModelJob::Trial { .. }) => self.draws.within([20, 100]),
            Job::Model(ModelJob::Evaluate { .. }) | Job::Model(ModelJob::Learn { .. }) => {
                self.draws.within([50, 390])
            }
            Job::Fetch(_) => self.draws.within([50, 800]),
            _ => self.draws.within([1, 60]),
        }
    }

    /// Does a job that is not [`Job::Fetch`] and notes what the checkers want to know.
    pub(crate) fn run(&mut self, host: HostId, identity: PublicKey, job: &Job) -> Option<JobResult> {
        match job {
            Job::Model(ModelJob::Trial { statistics, .. }) if statistics.extra.plans_by_size => {
                Some(JobResult::Tried(Ok(SIZED_PLAN)))
            }
            Job::Model(ModelJob::Trial { .. }) => Some(JobResult::Tried(Ok(WORK_MS.into()))),
            Job::Model(ModelJob::Evaluate {
                batch,
                dataset,
                schema,
                is_held_out,
                ..
            }) => {
                let measured = self.evaluate((host, identity), *batch, dataset, schema, *is_held_out);
                let workload = Some(Workload {
                    plan: SIZED_PLAN,
                    used_ms: WORK_MS,
                });
                Some(match measured {
                    Ok(values) => JobResult::Measured(Measured {
                        values,
                        counts: None,
                        workload,
                    }),
                    failed => JobResult::Evaluated(failed),
                })
            }
            Job::Model(ModelJob::Learn { batch, lesson, .. }) => {
                Some(JobResult::Evaluated(self.learn(host, identity, *batch, lesson)))
            }
            Job::Model(ModelJob::Improve(finished)) => {
                let release = lessons::improve(finished);
                Some(JobResult::Improved(Ok(Box::new(release))))
            }
            Job::Shares(ShareJob::Noise {
                shape, sigma_squared, ..
            }) => {
                let result = compute::run(job);
                if let Some(JobResult::Noised(Ok(share))) = &result {
                    self.note_noise(host, *sigma_squared, noise_values(shape, job), share);
                }
                result
            }
            _ => compute::run(job),
        }
    }

    fn evaluate(
        &mut self,
        (host, identity): (HostId, PublicKey),
        batch: BatchId,
        dataset: &Pinned,
        params: &SchemaParams,
        is_held_out: bool,
    ) -> Result<Vec<u64>, String> {
        let schema = Schema::new(params).map_err(|e| e.to_string())?;
        let scored = self
            .exports
            .as_mut()
            .map(|exports| exports.entry(host).or_default());
        let exported = scored.map(|scored| export(host + data_number(scored, batch, dataset), params));
        let outcomes = exported.as_ref().or_else(|| self.outcomes.get(&host));
        let outcomes = outcomes.ok_or("this host has no data")?;
        // One record in five never trains.
        let held_out: Vec<RecordOutcome> = outcomes.iter().step_by(5).cloned().collect();
        let outcomes = if is_held_out { &held_out } else { outcomes };
        let measurement = schema.measure(outcomes).map_err(|e| e.to_string())?;
        Ok(self.note(host, identity, batch, measurement.values().to_vec()))
    }

    fn learn(
        &mut self,
        host: HostId,
        identity: PublicKey,
        batch: BatchId,
        lesson: &Lesson,
    ) -> Result<Vec<u64>, String> {
        let records = self.lessons.get(&host).ok_or("this host has no data")?;
        let values = lessons::learn(lesson, records)?;
        Ok(self.note(host, identity, batch, values))
    }

    /// Takes note of what a host measured: the same whenever it does.
    fn note(&mut self, host: HostId, identity: PublicKey, batch: BatchId, values: Vec<u64>) -> Vec<u64> {
        let before = self.truth.measured.insert((batch, identity), values.clone());
        if before.is_some_and(|before| before != values) {
            self.truth
                .violations
                .push(format!("n{host} measured the same data twice with other results"));
        }
        values
    }

    fn note_noise(
        &mut self,
        host: HostId,
        sigma_squared: u64,
        values: Result<Vec<Vec<i128>>, String>,
        share: &[u8],
    ) {
        match values {
            Ok(values) => {
                let noise = Noise {
                    share: share.to_vec(),
                    values,
                    sigma_squared,
                };
                self.truth.noise.entry(host).or_default().push(noise);
            }
            Err(error) => self
                .truth
                .violations
                .push(format!("the noise of n{host}: {error}")),
        }
    }
}

/// The position of a dataset's version, or of a window's traffic, among the data that a company has scored.
fn data_number(scored: &mut Vec<String>, batch: BatchId, dataset: &Pinned) -> usize {
    let data = match dataset.name.starts_with("served.") {
        true => batch.task.to_string(),
        false => dataset.version.clone(),
    };
    let number = scored.iter().take_while(|other| **other != data).count();
    if number == scored.len() {
        scored.push(data);
    }
    number
}

/// Records of two classes, whose count, score and confusion table are different for each `number`. All releases predict alike, which
/// is the worst case for the difference of two results.
fn export(number: usize, params: &SchemaParams) -> Vec<RecordOutcome> {
    let models = usize::from(params.models);
    let slices = usize::from(params.slices);
    let record = |index: usize| {
        let outcome = RecordOutcome {
            correct: vec![vec![index.is_multiple_of(2); slices]; models],
            confidence: vec![vec![0.9; slices]; models],
            details: None,
        };
        synthetic::two_classes(&outcome, u16::from(index.is_multiple_of(3)), 0)
    };
    (0..100 + 2 * number).map(record).collect()
}

/// The noise that a job adds, whatever it adds it to, by replicate group: the same job over sums of zero.
fn noise_values(shape: &Shape, job: &Job) -> Result<Vec<Vec<i128>>, String> {
    let vdaf = shape.vdaf()?;
    let mut bare = job.clone();
    if let Job::Shares(ShareJob::Noise { sums, .. }) = &mut bare {
        sums.clear();
    }
    let Some(JobResult::Noised(noise)) = compute::run(&bare) else {
        return Err("a job of noise drew none".to_owned());
    };
    let of_group = |share: &[u8]| {
        let mut shares = vec![vdaf.zero(); usize::from(shape.aggregators)];
        if let Some(first) = shares.first_mut() {
            *first = vdaf.decode_share(share).map_err(|e| e.to_string())?;
        }
        vdaf.unshard(&shares).map_err(|e| e.to_string())
    };
    noise?
        .chunks(vdaf.aggregate_share_bytes().max(1))
        .map(of_group)
        .collect()
}

/// Name of a slice by its number; the first stands for the laboratory.
fn slice_name(number: u64) -> String {
    if number == 0 {
        "clean".to_owned()
    } else {
        format!("condition-{number}")
    }
}

/// The records of every company, at most as many as a report may count.
fn population(scenario: &Scenario, draws: &mut Draws) -> Vec<Vec<RecordOutcome>> {
    let plan = &scenario.challenge;
    let cap = usize::try_from(plan.records).unwrap_or(usize::MAX);
    // What comes of a campaign is compared with what it began from.
    let models = if scenario.campaign.is_some() {
        2
    } else {
        scenario.researchers
    };
    let has_details = plan.further || scenario.campaign.as_ref().is_some_and(|plan| plan.table);
    let statistics = synthetic::Scenario {
        skill: (0..models).map(|_| 0.8 + draws.unit()).collect(),
        harshness: (0..plan.slices)
            .map(|n| if n == 0 { 0.0 } else { draws.unit() })
            .collect(),
        severity: (0..scenario.companies).map(|_| 0.5 + draws.unit()).collect(),
        records: u32::try_from(plan.records * 3 / 4).unwrap_or(u32::MAX).max(2),
        confidences: plan.calibration || has_details,
        blend: synthetic::Blend::default(),
    };
    let mut contributors = statistics.sample(draws.below(u64::MAX)).contributors;
    for outcomes in &mut contributors {
        outcomes.truncate(cap);
        for outcome in outcomes.iter_mut().filter(|_| has_details) {
            let [class, group] = [(); 2].map(|()| u16::from(draws.unit() < 0.4));
            *outcome = synthetic::two_classes(outcome, class, group);
        }
    }
    contributors
}
