//! Trusted mode, in which this command runs the models: a challenge's scores, and a campaign's features.

use anyhow::Context as _;
use fieldmark_api::approvals::RemoteScoring;
use fieldmark_api::campaigns::CampaignDetail;
use fieldmark_api::challenges::{ChallengeDetail, Mode, ScoredSums};
use fieldmark_api::datasets::Dataset;
use fieldmark_api::persons::{AdmitPersons, AdmittedPersons};
use fieldmark_api::series::JoinKind;
use fieldmark_node::datasets::held_out::Split;
use fieldmark_node::datasets::sample::{Drawn, is_needed};
use fieldmark_node::home::Home;
use fieldmark_node::private_eval::Trusted;
use fieldmark_node::training::features::{self, Features};
use fieldmark_node_core::series::contributor::Sample;
use fieldmark_pipeline::{Prompting, Request};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;

use super::preparation::Prepared;
use super::{Series, Session};
use crate::args::challenges::Join;
use crate::commands::audit::events;
use crate::commands::challenges::tell;
use crate::commands::{campaigns, host, isolation};

/// What this command has computed for a join.
#[derive(Default)]
pub(super) struct Scored {
    /// Of a challenge.
    pub(super) sums: Option<ScoredSums>,
    /// Of a campaign.
    pub(super) features: Option<Features>,
    /// What the owner should know about them. None of it leaves this machine.
    pub(super) warnings: Vec<String>,
}

/// The node's store, for drawing the records of a report.
pub(super) struct Draw {
    store: Box<dyn Read>,
    sample: Sample,
    /// The admission, in a population.
    admission: Option<u32>,
}

impl Draw {
    fn drawn(&self) -> Drawn<'_> {
        Drawn {
            store: &*self.store,
            sample: self.sample,
            admission: self.admission,
        }
    }
}

impl Session<'_> {
    /// The isolation level and the servers with which this command runs the models; `None` if the node runs them.
    pub(super) fn own_scoring(&self) -> anyhow::Result<Option<RemoteScoring>> {
        if self.mode() == Mode::Isolated || self.kind() == JoinKind::Feedback {
            return Ok(None);
        }
        let runs_releases = !self.task.statistics.releases.is_empty() && !self.invocation.has_scores();
        let runners =
            runs_releases.then(|| isolation::supervisor(self.global, self.invocation.runner.isolation));
        Ok(Some(RemoteScoring {
            hosts: self.invocation.hosts().to_vec(),
            isolation: runners.transpose()?.map(|runners| runners.sandbox.level()),
        }))
    }

    /// Runs the models for a join that the node would accept.
    pub(super) fn score_for_join(&self, dataset: &Dataset, prepared: &Prepared) -> anyhow::Result<Scored> {
        if self.offer.is_new && self.offer.preview.vendor_trust {
            let vendors = match self.series {
                Series::Window(_) => "the vendors of these models",
                Series::Campaign(_) => "the vendor of the base model",
            };
            self.out.note(&format!(
                "using trusted mode, because you trust {vendors} (see `fieldmark trust list`)"
            ));
        }
        match &self.series {
            Series::Window(_) if !self.offer.is_new => Ok(Scored::default()),
            Series::Window(challenge) => self.sums(challenge, dataset, &prepared.found.lines()),
            Series::Campaign(campaign) => self.features(campaign, dataset),
        }
    }

    /// Scores all records, and prints the warnings that were not `shown` before.
    fn sums(
        &self,
        challenge: &ChallengeDetail,
        dataset: &Dataset,
        shown: &[String],
    ) -> anyhow::Result<Scored> {
        let draw = self.draw(challenge.row.task, dataset)?;
        let (sums, mut warnings) = self
            .score(challenge, dataset, draw.as_ref(), None)
            .context("nothing was charged or sent")?;
        warnings.extend(sums.counts.warnings());
        warnings.retain(|warning| !shown.contains(warning));
        tell(&warnings, self.out);
        Ok(Scored {
            sums: Some(sums),
            features: None,
            warnings,
        })
    }

    /// Scores the records, or at most `limit` of them.
    pub(super) fn score(
        &self,
        challenge: &ChallengeDetail,
        dataset: &Dataset,
        draw: Option<&Draw>,
        limit: Option<u32>,
    ) -> anyhow::Result<(ScoredSums, Vec<String>)> {
        let args = self
            .invocation
            .challenge
            .context("only a challenge takes scores")?;
        let request = Request {
            limit,
            ..evaluation(args)
        };
        let entries = challenge.entries.iter();
        let titles: Vec<String> = entries
            .map(|entry| entry.name.clone().unwrap_or_else(|| entry.release.short()))
            .collect();
        let splits = Split::of_task(
            &*Home::open(self.client.home())?.snapshot()?,
            &self.task,
            &dataset.source,
        )?;
        let trusted = Trusted {
            splits: &splits,
            id: challenge.row.task,
            task: &self.task,
            titles: &titles,
            home: self.client.home(),
            dataset,
            request: &request,
            only: None,
        };
        events::data_transfer(
            self.global,
            "challenge join",
            &args.servers.send_data_to,
            Some(&dataset.name),
        )?;
        let host = host::joining(self.global, &args.runner, self.out);
        let only = draw
            .map(|draw| trusted.draw(draw.drawn(), &host.secret()))
            .transpose()?;
        let (scored, notes) = Trusted {
            only: only.as_ref(),
            ..trusted
        }
        .score(&host)?;
        let sums = ScoredSums {
            isolation: self.scoring.as_ref().and_then(|scoring| scoring.isolation),
            admission: draw.and_then(|draw| draw.admission),
            vendor_trust: self.offer.preview.vendor_trust,
            ..scored
        };
        Ok((sums, notes))
    }

    /// Computes and caches the features.
    fn features(&self, campaign: &CampaignDetail, dataset: &Dataset) -> anyhow::Result<Scored> {
        let signed = campaigns::signed(campaign)?;
        let host = host::joining(self.global, &self.invocation.runner, self.out);
        if signed.round.statistics.extra.structure().is_some() {
            // The features of words are projected on the campaign's basis.
            let path = format!("campaigns/{}/fetch", campaign.summary.id);
            self.client
                .post::<CampaignDetail>(&path, &serde_json::json!({}))?;
        }
        let draw = self.draw(campaign.summary.id, dataset)?;
        let data = (dataset, draw.as_ref().map(Draw::drawn));
        let features = features::for_join(&host, self.client.home(), &signed, data)
            .context("nothing was charged or sent")?;
        Ok(Scored {
            sums: None,
            warnings: warnings(&features),
            features: Some(features),
        })
    }

    /// The draw for the Task or Campaign record `id`; `None` if its report reads every record. The node first admits the persons
    /// who can afford it, except in a dry run.
    pub(super) fn draw(&self, id: RecordId, dataset: &Dataset) -> anyhow::Result<Option<Draw>> {
        if !is_needed(dataset, self.task.statistics.records_max) {
            return Ok(None);
        }
        let body = AdmitPersons {
            task: id,
            dataset: dataset.name.clone(),
        };
        let admits = dataset.persons.is_some() && !self.invocation.shared.dry_run;
        let admitted = admits.then(|| self.client.post::<AdmittedPersons>("admissions", &body));
        let admission = admitted.transpose()?.map(|admitted| admitted.admission);
        let store = Home::open(self.client.home())?.snapshot()?;
        Ok(Some(Draw {
            sample: Sample::of(&*store, id, &self.task)?,
            store,
            admission,
        }))
    }
}

/// What the command line says about scores and servers.
fn evaluation(args: &Join) -> Request {
    let mut options = fieldmark_imports::Options::default();
    (options.metric, options.reading.id) = (args.metric.clone(), args.registration.reading.id.clone());
    options.reading.label.clone_from(&args.registration.reading.label);
    let servers = &args.servers;
    Request {
        ignores_cache: servers.no_cache,
        scores: (!args.scores.is_empty()).then(|| (args.scores.clone(), options)),
        prompting: Prompting {
            endpoints: servers.endpoint.clone(),
            send_data_to: servers.send_data_to.clone(),
            api_key_variable: servers.api_key_env.clone(),
            concurrency: servers.concurrency.map(|count| count as usize),
            ..Prompting::default()
        },
        ..Request::default()
    }
}

/// What the owner of the data should know about its features.
fn warnings(features: &Features) -> Vec<String> {
    let records = features.training.len() + features.held_out.len();
    let mut warnings = features.notes.clone();
    if features.failed > 0 {
        warnings.push(format!(
            "the model failed on {} of {records} records; a failure adds nothing",
            features.failed
        ));
    }
    if features.unknown_labels > 0 {
        warnings.push(format!(
            "{} of {records} records have a label that is not one of the campaign's classes, and add nothing",
            features.unknown_labels
        ));
    }
    warnings
}
