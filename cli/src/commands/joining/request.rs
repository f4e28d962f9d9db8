//! The requests of a join to `POST /joins`, and their refusals as this command's errors.

use std::collections::BTreeMap;

use fieldmark_api::challenges::{ChallengeSeat, ScoredSums};
use fieldmark_api::failure::Refusal;
use fieldmark_api::joins::{JoinRequest, JoinResponse, JoinSource, JoinStage, PlannedJoin};
use fieldmark_api::series::JoinKind;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_results::Remedy;

use super::invocation::Invocation;
use super::preparation::Prepared;
use super::{Series, Session};
use crate::client::Client;
use crate::commands::datasets::joining::{NEW_BUDGET_HINT, Named};
use crate::failure::{Failure, classify};
use crate::text;

const ROUTE: &str = "joins";

/// The request of the command line alone.
pub(super) fn stated(invocation: &Invocation<'_>, series: &Series, stage: JoinStage) -> JoinRequest {
    let mut request = invocation.request.clone();
    request.stage = stage;
    request.options.label_map_stated = !invocation.registration.reading.mapping.label_map.is_empty();
    // A name could come to mean a later campaign than the one whose terms were shown.
    if let Series::Campaign(campaign) = series {
        request.series = campaign.summary.id.to_string();
    }
    request
}

pub(super) fn planned(client: &Client, request: &JoinRequest) -> anyhow::Result<PlannedJoin> {
    match client.post::<JoinResponse>(ROUTE, request)?.into_read() {
        JoinResponse::Planned(plan) => Ok(*plan),
        _ => anyhow::bail!("the node's response has no plan"),
    }
}

impl Session<'_> {
    /// The stated label map, as far as it belongs to the join. That of traffic always does.
    pub(super) fn stated_map(&self) -> Result<BTreeMap<String, String>, Failure> {
        match self.dataset() {
            Some(_) => self.data(&[]).label_map(),
            None => Ok(self.invocation.registration.options()?.mapping.labels),
        }
    }

    /// The request for this data. Its label map is the stated one until the data has been read, and then the one that was `found`.
    pub(super) fn request(
        &self,
        stage: JoinStage,
        named: Option<&Named>,
        found: Option<&Findings>,
    ) -> anyhow::Result<JoinRequest> {
        let mut request = stated(self.invocation, &self.series, stage);
        if let Some(named) = named {
            request.source = match named.described(&self.data(&[]))? {
                Some(file) => JoinSource::File(Box::new(file)),
                None => JoinSource::Dataset(named.name().to_owned()),
            };
        }
        request.label_map = match found.filter(|_| named.is_some()) {
            Some(found) => found.binding.label_map.clone(),
            None => self.stated_map()?,
        };
        request.options.label_map_stated |= self.map_accepted.get();
        request.scoring.clone_from(&self.scoring);
        request.reading = self.reading.get().map(|reading| reading.so_far(self.out));
        Ok(request)
    }

    /// What the node would do. A refusal is part of the plan.
    pub(super) fn plan(&self, request: &JoinRequest) -> anyhow::Result<PlannedJoin> {
        let activity = match request.stage {
            JoinStage::Sample => "drawing the sample",
            JoinStage::DryRun => "checking the data",
            JoinStage::Offer | JoinStage::Terms | JoinStage::Join => "checking the terms",
        };
        self.out.during(activity, || planned(&self.client, request))
    }

    /// The terms with data that has not been read, unless they are refused.
    pub(super) fn terms(&self, named: Option<&Named>) -> anyhow::Result<PlannedJoin> {
        let plan = self.plan(&self.request(JoinStage::Terms, named, None)?)?;
        self.admit(&plan, named)?;
        Ok(plan)
    }

    /// Fails with a refusal that no later step can resolve. The dry run of a challenge or campaign prints it instead, unless the
    /// command line is incomplete.
    pub(super) fn admit(&self, plan: &PlannedJoin, named: Option<&Named>) -> anyhow::Result<()> {
        let is_printed = self.invocation.shared.dry_run && self.kind() != JoinKind::Feedback;
        match &plan.preview.refused {
            Some(refusal) if plan.is_final && (!is_printed || refusal.code == "usage" && named.is_none()) => {
                self.refuse_planned(plan, named)
            }
            _ => Ok(()),
        }
    }

    /// Fails with any refusal of a plan. Its warnings may name the way out, such as a bound that avoids sampling.
    pub(super) fn refuse_planned(&self, plan: &PlannedJoin, named: Option<&Named>) -> anyhow::Result<()> {
        let Some(refusal) = plan.preview.refused.clone() else {
            return Ok(());
        };
        plan.warnings.iter().for_each(|line| self.out.warning(line));
        self.hint(&refusal.code, named);
        Err(self.failure(refusal).into())
    }

    /// Joins or requests approval, and returns the response.
    pub(super) fn post_join(
        &self,
        prepared: &Prepared,
        scored: Option<ScoredSums>,
    ) -> anyhow::Result<String> {
        let named = prepared.named.as_ref();
        let request = JoinRequest {
            scored,
            ..self.request(JoinStage::Join, named, Some(&prepared.found))?
        };
        self.out
            .during("joining", || self.client.post_text(ROUTE, &request))
            .inspect_err(|error| self.hint(classify(error).1, named))
    }

    fn failure(&self, refusal: Refusal) -> Failure {
        let is_untrusted = matches!(refusal.remedy.as_deref(), Some(Remedy::TrustAggregator));
        match &self.series {
            Series::Window(window) if is_untrusted && self.kind() == JoinKind::Feedback => {
                let message = untrusted(&self.task.name, &window.committee, window.uncovered.as_deref());
                Failure::new(&refusal.code, message)
            }
            _ => refusal.into(),
        }
    }

    /// Names `--new-budget` if a series has exhausted the budget of a dataset's records.
    fn hint(&self, code: &str, named: Option<&Named>) {
        let has_records = matches!(named, Some(Named::Registered(data)) if data.persons.is_none());
        let may_renew = self.kind() == JoinKind::Feedback && !self.invocation.request.options.new_budget;
        if code == "budget" && has_records && may_renew {
            self.out.note(NEW_BUDGET_HINT);
        }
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
