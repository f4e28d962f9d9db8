//! A plan as its owner and an approver see it: the facts, the clauses, and the terms with their consent form. No clause is worded here.

use fieldmark_api::approvals::{ApprovalTerms, ConsentForm};
use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::{JoinPreview, Mode};
use fieldmark_api::clauses::{self, Chosen, ChosenData};
use fieldmark_api::consents::{JoinChoice, TrustBasis};
use fieldmark_api::failure::Refusal;
use fieldmark_api::feedback::{DatasetPlan, EnrolledRelease};
use fieldmark_api::joins::{JoinSource, JoinStage, PlannedJoin};
use fieldmark_api::series::JoinKind;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::registry::blobs::NO_ACCESS;
use fieldmark_node_core::series::feedback;
use fieldmark_node_core::series::join::resolve::data_budget;
use fieldmark_node_core::series::join::{Joined, Source, Target};
use fieldmark_node_core::series::sharing::shared_budgets;
use fieldmark_protocol::machine::Read;
use fieldmark_results::Remedy;

use super::{JoinPlan, sampling};
use crate::http::api::approvals::filing;
use crate::http::api::preview::{self, Depth};
use crate::http::api::windows;
use crate::http::read_with;
use crate::private_eval::{self, conformance::Findings};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// What the node finds out about a join.
#[derive(Clone)]
pub(super) struct Facts {
    preview: JoinPreview,
    findings: Findings,
    /// For a feedback series that is not refused, from stage `Terms` on.
    pub(super) expected: Option<EnrolledRelease>,
}

impl JoinPlan {
    /// The plan, as far as its stage reads the data.
    pub(crate) async fn shown(&self, handle: &NodeHandle) -> Result<PlannedJoin, Failure> {
        let stage = self.request.stage;
        let mut facts = self.facts(handle, self.depth()).await?;
        if let Some(expected) = facts.expected.as_mut().filter(|_| stage == JoinStage::DryRun) {
            Box::pin(windows::add_run_time(handle, self, expected)).await?;
        }
        let Facts {
            mut preview,
            findings,
            expected,
        } = *facts;
        if self.request.kind == JoinKind::Challenge {
            preview.warnings = findings.lines();
        }
        preview.refused = self.refusal();
        let chosen = self.chosen(&handle.store, &preview)?;
        let changes = chosen.changes(&preview);
        Ok(PlannedJoin {
            clauses: match self.offer.key_error {
                Some(_) => Vec::new(),
                None => clauses::of(&self.priced(&preview), &chosen),
            },
            is_final: preview.refused.is_some() && !self.may_be_resolved(),
            is_new: self.is_new,
            needs_consent: match self.join.target {
                Target::Window(_) => self.is_new,
                Target::Feedback(_) => true,
                Target::Following(_) | Target::Campaign(_) => {
                    preview.standing.is_none() || !changes.is_empty()
                }
            },
            approves_first: self.approves_first(),
            data_budget: chosen.data_budget,
            changes,
            warnings: match &expected {
                Some(expected) => expected.warnings.clone(),
                None => Vec::from_iter(self.sampling_warning(&handle.store, &preview)?),
            },
            expected: expected.map(Box::new),
            label_note: None,
            label_warning: None,
            preview,
        })
    }

    /// The terms that an approver accepts, and their consent form. A challenge's form holds its refusal. Runs no model.
    pub(crate) async fn draft(&self, handle: &NodeHandle) -> Result<(ApprovalTerms, ConsentForm), Failure> {
        if self.request.kind != JoinKind::Challenge {
            self.verdict.clone()?;
        }
        let facts = self.facts(handle, Depth::Records).await?;
        Box::pin(self.draft_of(handle, facts)).await
    }

    /// The same from facts that were read already.
    pub(super) async fn draft_of(
        &self,
        handle: &NodeHandle,
        facts: Box<Facts>,
    ) -> Result<(ApprovalTerms, ConsentForm), Failure> {
        let mut preview = facts.preview;
        preview.refused = self.refusal();
        let verdicts = facts.findings.label_verdicts(self.offer.task());
        preview.warnings.retain(|line| !verdicts.contains(line));
        let (data, traffic) = match &self.verdict {
            Ok(Joined::Traffic { enrolment, price, .. }) => {
                preview.costs = Some(Price::clone(price));
                preview.warnings = facts
                    .expected
                    .map(|expected| expected.warnings)
                    .unwrap_or_default();
                let population = price.per_person.then(|| price.source.clone());
                let stand_in = Dataset {
                    no_population: enrolment.no_population,
                    source: price.source.clone(),
                    ..feedback::stand_in(&self.offer.window()?.task, &enrolment.dataset, population)
                };
                (stand_in, enrolment.traffic.clone())
            }
            _ => (private_eval::find(handle, self.join.dataset())?, Vec::new()),
        };
        let data = data.with_label_map(&self.join.label_map);
        let terms = self
            .join
            .terms(&preview, data.clone().into(), traffic, self.hosts());
        let form = filing::form(handle, &self.offer, data, preview, &Chosen::from(&terms)).await?;
        Ok((terms, form))
    }

    pub(super) async fn facts(&self, handle: &NodeHandle, depth: Depth) -> Result<Box<Facts>, Failure> {
        let plan = Box::new(self.clone());
        read_with(handle, move |node, _| plan.read_facts(node, depth).map(Box::new)).await
    }

    /// Whether records would go to model servers, so that the request for approval precedes the scoring.
    pub(super) fn approves_first(&self) -> bool {
        self.requires_approval && self.is_new && !self.hosts().is_empty()
    }

    fn read_facts(&self, node: &NodeHandle, depth: Depth) -> Result<Facts, Failure> {
        let (mut preview, findings) = preview::of(node, &self.offer, &self.join, depth)?;
        preview.warnings = [findings.notes.as_slice(), &findings.warnings].concat();
        if let Ok(joined) = &self.verdict {
            preview.shared_budgets = shared_budgets(&node.store, &self.join, joined)?;
        }
        if let JoinSource::File(file) = &self.request.source {
            preview.dataset.clone_from(&file.registration.name);
        }
        if self.request.kind == JoinKind::Challenge && self.join.mode == Mode::Trusted {
            let scoring = self.request.scoring.as_ref().map(|scoring| scoring.isolation);
            let own = self
                .join
                .scored
                .as_ref()
                .map(|scored| scored.isolation)
                .or(scoring);
            preview.isolation = own.unwrap_or(preview.isolation);
        }
        let expected = match self.request.stage >= JoinStage::Terms {
            true => windows::expected(node, self, &mut preview)?,
            false => None,
        };
        Ok(Facts {
            preview,
            findings,
            expected,
        })
    }

    fn depth(&self) -> Depth {
        match self.request.stage {
            JoinStage::Offer => Depth::TERMS,
            JoinStage::Terms => Depth::Terms {
                opens_media: self.request.reading.is_some(),
            },
            JoinStage::Sample => Depth::Sample,
            JoinStage::DryRun | JoinStage::Join => Depth::Records,
        }
    }

    /// A dry run also says that a window has its report already, although joining it again is not an error.
    fn refusal(&self) -> Option<Refusal> {
        match (&self.verdict, self.join.target) {
            (Err(failure), _) => Some(Refusal {
                code: failure.code.to_owned(),
                message: failure.message.clone(),
                remedy: failure.remedy.clone(),
            }),
            (Ok(Joined::Before(own)), Target::Window(_)) if self.request.stage == JoinStage::DryRun => {
                Some(own.conflict(&self.offer.task().name).into())
            }
            _ => None,
        }
    }

    /// Whether the client should go on despite the refusal: its download may obtain access, its own comparison of the data says more,
    /// or it repeats a join, which only the data shows.
    fn may_be_resolved(&self) -> bool {
        let stage = self.request.stage;
        let is_open = self.verdict.as_ref().is_err_and(|failure| {
            failure.code == NO_ACCESS || matches!(failure.remedy.as_deref(), Some(Remedy::MapColumns))
        });
        stage <= JoinStage::Terms && (is_open || self.has_invalid_map)
            || stage == JoinStage::Offer && !self.is_new
    }

    /// The model servers that receive the records themselves.
    fn hosts(&self) -> Vec<String> {
        match (self.join.target, &self.request.scoring) {
            (Target::Window(_), Some(scoring)) => scoring.hosts.clone(),
            _ => Vec::new(),
        }
    }

    fn chosen(&self, store: &dyn Read, preview: &JoinPreview) -> Result<Chosen, Failure> {
        let data = match (&self.request.source, &self.join.source) {
            (JoinSource::File(_), _) if datasets::dataset(store, &preview.dataset)?.is_some() => {
                ChosenData::Registered
            }
            (JoinSource::File(file), _) if file.contents.is_some() => ChosenData::CountedFile,
            (JoinSource::File(_), _) => ChosenData::UnreadFile,
            (_, Source::Traffic(_)) => ChosenData::Traffic,
            (_, Source::Unchosen) => ChosenData::Unchosen,
            _ => ChosenData::Registered,
        };
        let is_file = matches!(self.request.source, JoinSource::File(_));
        let mut choice = self.choice();
        if is_file {
            choice.dataset = Some(preview.dataset.clone());
        }
        Ok(Chosen {
            kind: self.request.kind,
            data,
            choice,
            follows: !matches!(self.join.target, Target::Window(_)),
            options: self.join.options.clone(),
            data_budget: match is_file {
                true => data_budget(store, &self.request, &self.offer.id(), preview.per_person)?,
                false => self.request.limit,
            },
            send_data_to: self.hosts(),
        })
    }

    /// The owner's choices after this join.
    pub(crate) fn choice(&self) -> JoinChoice {
        let join = &self.join;
        JoinChoice {
            dataset: Some(join.dataset().to_owned()).filter(|name| !name.is_empty()),
            traffic: match (&self.verdict, &join.source) {
                (Ok(Joined::Traffic { enrolment, .. }), _) => enrolment.traffic.clone(),
                (_, Source::Traffic(chosen)) => chosen.traffic.clone(),
                _ => Vec::new(),
            },
            mode: join.mode,
            trust_basis: TrustBasis::of(join.mode, join.vendor_trust),
            budget: join.limit,
            version_windows: (join.options.version_windows)
                .filter(|_| self.request.kind == JoinKind::Feedback),
            label_map: join.label_map.clone(),
        }
    }

    /// The preview without the price of the latest window, if that says nothing of this dataset's later report.
    fn priced(&self, preview: &JoinPreview) -> JoinPreview {
        let is_later = match &self.verdict {
            Ok(Joined::Dataset(DatasetPlan::NextWindow { .. })) => self.join.options.states_new_records(),
            // Only a version window is open to it, if the latest scheduled one is already paid for.
            Ok(Joined::Dataset(DatasetPlan::OpenWindow)) => {
                preview.costs.iter().any(|price| price.rho_cost <= 0.0)
            }
            Ok(Joined::Dataset(next)) => next.has_report(),
            _ => false,
        };
        JoinPreview {
            costs: preview.costs.clone().filter(|_| !is_later),
            ..preview.clone()
        }
    }

    fn sampling_warning(&self, store: &dyn Read, preview: &JoinPreview) -> Result<Option<String>, Failure> {
        let data = match (self.request.kind, &self.join.source) {
            (JoinKind::Campaign, Source::Assumed(assumed)) => Some(assumed.dataset.clone()),
            (JoinKind::Campaign, _) => self.registered(store)?,
            _ => None,
        };
        Ok(data.and_then(|data| sampling::warning(&self.offer, &data, preview)))
    }
}
