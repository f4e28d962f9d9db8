//! Carrying out a plan: the last checks, the padding, the label check, the approval and the command, and then each kind's response.

use fieldmark_api::challenges::{JoinedChallenge, Mode, ShowWindow};
use fieldmark_api::joins::JoinResponse;
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::tasks;
use fieldmark_node_core::series::approval::Application;
use fieldmark_node_core::series::consent;
use fieldmark_node_core::series::join::{Joined, Target};

use super::shown::Facts;
use super::{JoinPlan, notices};
use crate::http::api::approvals::filing::{self, Outcome};
use crate::http::api::preview::Depth;
use crate::http::api::{campaigns, committee, models, windows};
use crate::http::extract::{Json, Path, Query};
use crate::http::read;
use crate::private_eval::{label_check, tables};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

impl JoinPlan {
    /// Joins, or requests approval if the policy requires one.
    pub(crate) async fn carry_out(mut self, handle: &NodeHandle) -> Result<Outcome<JoinResponse>, Failure> {
        self.verdict.clone()?;
        let facts = Box::pin(self.prepare(handle)).await?;
        let is_repeated = matches!(self.join.target, Target::Window(_)) && !self.is_new;
        let application = match self.requires_approval && !is_repeated {
            true => Some(Box::pin(self.application(handle, facts.clone())).await?),
            false => None,
        };
        // No record may be read after the label check.
        let checked = Box::pin(self.pad_and_check_labels(handle)).await;
        let label_note = checked.inspect_err(|_| self.drop_cells(handle))?;
        if let Some(application) = application
            && let Some(mut pending) = Box::pin(filing::file(handle, application)).await?
        {
            self.drop_cells(handle);
            pending.label_note = label_note;
            return Ok(Outcome::Pending(pending));
        }
        let reply = handle.command(self.join.clone()).await?;
        let joined = reply.value::<Joined>().ok_or_else(models::unexpected)?;
        let mut response = Box::pin(self.response(handle, joined, facts)).await?;
        *response.label_note_mut() = label_note;
        Ok(Outcome::Done(response))
    }

    /// Ends the reading, and refuses wrong labels. Returns the note on a test that was skipped.
    async fn pad_and_check_labels(&self, handle: &NodeHandle) -> Result<Option<String>, Failure> {
        let request = self.label_request(&handle.store)?;
        let pending = match request {
            Some(request) => Some(Box::pin(label_check::count(handle, request)).await?),
            None => None,
        };
        let has_read = pending.is_some() || self.is_new || self.request.kind != JoinKind::Challenge;
        // In trusted mode, ε does not cover the time of a report.
        let is_padded = has_read && self.join.mode == Mode::Isolated;
        let data = self.registered(&handle.store)?.filter(|_| is_padded);
        if let Some(data) = data {
            self.reading.pad(&data.declaration()).await;
        }
        // The check pads its own time. Its wait for a turn must not be subtracted from the reading's.
        Ok(match pending {
            Some(pending) => Box::pin(pending.decide(handle)).await?.note,
            None => None,
        })
    }

    /// Frees the cells of a table campaign that is not joined now.
    fn drop_cells(&self, handle: &NodeHandle) {
        if self.offer.table_campaign().is_some() {
            tables::prune(handle);
        }
    }

    /// The work that only a real join does before its approval. Returns the facts of a feedback series, whose response needs them.
    async fn prepare(&mut self, handle: &NodeHandle) -> Result<Option<Box<Facts>>, Failure> {
        let lacks_sums = self.is_new && self.join.mode == Mode::Trusted && self.join.scored.is_none();
        if self.request.kind == JoinKind::Challenge && lacks_sums && !self.approves_first() {
            return Err(Failure::invalid(
                "trusted mode needs `scored`, unless the request only asks for approval to send records to model servers; to have the \
                 node score the records, state isolated mode",
            ));
        }
        if let Some(view) = self.offer.table_campaign() {
            tables::prune(handle);
            let data = (self.join.dataset(), &self.join.label_map);
            Box::pin(tables::prepare(handle, view, data, false)).await?;
        }
        if self.request.kind != JoinKind::Feedback {
            return Ok(None);
        }
        let mut facts = self.facts(handle, Depth::Records).await?;
        let expected = facts.expected.as_mut().ok_or_else(models::unexpected)?;
        let mut reading = self.reading;
        reading
            .apart(Box::pin(windows::add_run_time(handle, self, expected)))
            .await?;
        self.reading = reading;
        if !self.join.options.force {
            windows::refuse_futile(expected)?;
        }
        Ok(Some(facts))
    }

    /// The request for approval. It reads the records.
    async fn application(
        &self,
        handle: &NodeHandle,
        facts: Option<Box<Facts>>,
    ) -> Result<Box<Application>, Failure> {
        let facts = match facts {
            Some(facts) => facts,
            None => self.facts(handle, Depth::Records).await?,
        };
        let (terms, form) = Box::pin(self.draft_of(handle, facts)).await?;
        Ok(Box::new(Application {
            terms,
            form,
            scored: self.join.scored.clone(),
            options: self.join.options.clone(),
        }))
    }

    async fn response(
        &self,
        handle: &NodeHandle,
        joined: Joined,
        facts: Option<Box<Facts>>,
    ) -> Result<JoinResponse, Failure> {
        Ok(match self.request.kind {
            JoinKind::Challenge => {
                JoinResponse::Challenge(Box::new(Box::pin(self.joined_challenge(handle, joined)).await?))
            }
            JoinKind::Feedback => {
                let expected = facts.and_then(|facts| facts.expected);
                let mut expected = expected.ok_or_else(models::unexpected)?;
                // The window may have closed since the plan was made.
                if let Joined::Dataset(next) = joined {
                    windows::set_plan(&mut expected, self.offer.task(), next);
                }
                JoinResponse::Feedback(Box::new(expected))
            }
            JoinKind::Campaign => {
                let id = Path(self.offer.id().to_string());
                let shown = campaigns::show(handle.clone(), id, Query(ShowWindow { to_join: true }));
                let Json(shown) = Box::pin(shown).await?;
                JoinResponse::Campaign(Box::new(shown))
            }
        })
    }

    async fn joined_challenge(
        &self,
        handle: &NodeHandle,
        joined: Joined,
    ) -> Result<JoinedChallenge, Failure> {
        let found = self.offer.window()?;
        let challenge = found.challenge.id;
        let named = match tasks::resolve_challenge(&handle.store, &self.request.series) {
            Ok(id) if id == challenge => &self.request.series,
            _ => &found.challenge.challenge.name,
        };
        let before = match &joined {
            Joined::Before(own) => Some(own),
            _ => None,
        };
        let consent = match self.join.target {
            Target::Following(_) => {
                read(handle, move |store| Ok(consent::standing(store, &challenge)?)).await?
            }
            _ => None,
        };
        let notes = match before {
            Some(before) if !before.waits() => Vec::new(),
            // It takes part, whatever is known of the leader.
            _ => committee::for_contributor(handle, self.offer.task())
                .await
                .unwrap_or_default(),
        };
        Ok(JoinedChallenge {
            challenge,
            task: self.offer.id(),
            dataset: self.join.dataset().to_owned(),
            joined: joined != Joined::Later,
            consent,
            before: before.map(|before| before.name().to_owned()),
            remedy: before.and_then(|before| before.conflict(named).remedy),
            told: before.map(|before| before.describe(named)),
            notes,
            label_note: None,
            notices: notices(&handle.store, self.offer.task())?,
        })
    }
}
