//! The terms that every join shows on one screen: who asks, what leaves, who could read it, the cost, and until when.
//!
//! They follow from the node's preview of the plan, and from the sets of the trust policy that it enforces.

use std::collections::BTreeMap;

use fieldmark_api::challenges::{JoinPreview, Mode};
use fieldmark_api::consents::JoinChoice;
use fieldmark_api::feedback::SeriesRequest;
use fieldmark_api::series::JoinKind;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::task::{Task, TaskKind};

use super::datasets::joining::{DataChoice, Named};
use super::invite::quoted;
use super::preview;
use crate::text;

/// Most characters of the operator's words, which a dry run's JSON has in full.
const STATEMENT_MAX: usize = 400;

pub(super) type Row = (&'static str, String);

/// The terms of one join.
pub(super) struct Terms<'a> {
    pub(super) kind: JoinKind,
    pub(super) task: &'a Task,
    pub(super) found: JoinPreview,
    /// What the owner is choosing; `None` if the join leaves no standing consent.
    pub(super) choice: Option<JoinChoice>,
    /// `record`, `person` or `request`.
    pub(super) unit: &'static str,
    /// The dataset as the command names it, or the models whose requests are reported.
    pub(super) source: String,
    pub(super) request: Option<SeriesRequest>,
    pub(super) cost: String,
    /// What only this kind of join has.
    pub(super) more: Vec<Row>,
    /// What ends it, besides leaving.
    pub(super) end: Option<String>,
    /// The node's warnings, if the command would print them only after joining.
    pub(super) warnings: Vec<String>,
}

impl Terms<'_> {
    pub(super) fn text(&self) -> String {
        let (found, title) = (&self.found, self.title());
        let mut rows = vec![(title, self.task.name.clone())];
        rows.extend(self.request());
        rows.extend([
            ("data", self.data()),
            ("models", models(found)),
            ("mode", self.mode()),
        ]);
        let conditions = found.leaves.conditions.as_deref().map(text::plain);
        rows.extend(conditions.map(|names| ("what is tested", format!("the score overall, and by {names}"))));
        rows.extend([
            ("what leaves", self.leaves()),
            ("who can read it", readers(found)),
            (
                "who takes part",
                preview::eligible(&found.eligibility, &found.eligible),
            ),
            ("not protected", self.unprotected()),
            ("cost", self.cost()),
            ("budget", found.costs.iter().map(preview::price).collect()),
        ]);
        rows.extend(self.more.iter().cloned());
        rows.extend([
            ("changes", self.changes().join("; ")),
            ("until", self.until()),
            ("all terms", "repeat the command with --dry-run".to_owned()),
        ]);
        text::fields(&rows)
    }

    /// How this join changes the owner's earlier choice.
    pub(super) fn changes(&self) -> Vec<String> {
        let both = self.choice.as_ref().zip(self.found.standing.as_ref());
        both.map(|(new, old)| new.changes_from(old)).unwrap_or_default()
    }

    /// Whether the owner has made this very choice before.
    pub(super) fn is_repeated(&self) -> bool {
        self.choice.is_some() && self.found.standing.is_some() && self.changes().is_empty()
    }

    const fn title(&self) -> &'static str {
        match self.kind {
            JoinKind::Feedback => "series",
            other => other.name(),
        }
    }

    /// Who asks, in their own words.
    pub(super) fn request(&self) -> Vec<Row> {
        let operator = self
            .found
            .operator
            .as_ref()
            .or(self.request.as_ref().map(|request| &request.operator));
        let domain = self.found.operator_domain.as_ref();
        let domain = domain.map_or_else(|| "no verified domain".to_owned(), ToString::to_string);
        let who =
            operator.map(|one| format!("{}, {domain}", text::named(one.name.as_deref(), &one.identity)));
        let mut rows = Vec::from_iter(who.map(|who| ("who asks", who)));
        if let Some(request) = &self.request {
            rows.extend([
                ("purpose", stated(request.purpose.as_deref())),
                ("contact", stated(request.contact.as_deref())),
            ]);
        }
        rows
    }

    pub(super) fn mode(&self) -> String {
        let assumption = "privacy assumes that the models score each record by itself";
        match self.found.mode {
            Mode::Trusted if self.found.vendor_trust => {
                format!("trusted, because you trust the vendors of these models (see `fieldmark trust list`): {assumption}")
            }
            Mode::Trusted => format!("trusted: {assumption}"),
            Mode::Isolated if self.found.models.is_empty() => "no model runs on your records".to_owned(),
            Mode::Isolated if !preview::are_confined(&self.found) => {
                "isolated, but the sandbox of this machine does not confine these models, so privacy assumes that they are honest".to_owned()
            }
            Mode::Isolated => "isolated".to_owned(),
        }
    }

    pub(super) fn until(&self) -> String {
        let end = text::optional(self.end.as_ref().map(|end| format!("{end}, or ")));
        format!(
            "{end}you run `fieldmark {} leave {}`",
            self.kind.name(),
            quoted(&self.task.name)
        )
    }

    fn data(&self) -> String {
        let (most, source) = (self.task.statistics.records_max, &self.source);
        let has_dataset = self.choice.as_ref().is_none_or(|choice| choice.dataset.is_some());
        let reads_several_rows = match self.task.kind() {
            TaskKind::Campaign(_) => true,
            TaskKind::Challenge | TaskKind::Feedback(_) => self.task.statistics.extra.person_rows().is_some(),
        };
        match self.unit {
            _ if !has_dataset => format!("up to {most} requests to {source} for each window"),
            "record" => {
                format!("up to {most} records of {source}; if a person has several, pass --person COLUMN")
            }
            _ if reads_several_rows => {
                format!("the records of up to {most} persons of {source}")
            }
            _ => format!("one record each of up to {most} persons of {source}"),
        }
    }

    fn leaves(&self) -> String {
        let report = match self.kind {
            JoinKind::Campaign => {
                "in each step, an encrypted report of sums, such as clipped gradients".to_owned()
            }
            _ => format!("an encrypted report of {} sums", self.found.leaves.numbers),
        };
        format!("{report}; no records, labels or predictions")
    }

    fn cost(&self) -> String {
        let (found, mut sentences) = (&self.found, vec![self.cost.clone()]);
        sentences.extend(
            found
                .sampled
                .then(|| "That includes the higher cost of sampling a dataset of this size".to_owned()),
        );
        let limit = self
            .choice
            .as_ref()
            .and_then(|choice| choice.budget)
            .unwrap_or(0.0);
        let budget = found
            .costs
            .as_ref()
            .map(|price| price.epsilon_limit)
            .filter(|budget| *budget < limit);
        sentences.extend(
            budget.map(|budget| format!("The data's own budget of ε = {budget} is lower, and applies too")),
        );
        sentences.extend(
            found
                .noisy_send_time
                .then(|| "A tenth of each charge pays for the send time, and is never refunded".to_owned()),
        );
        sentences.join(". ")
    }

    fn unprotected(&self) -> String {
        let found = &self.found;
        let mut facts = vec![match self.kind {
            JoinKind::Campaign => "everyone sees that you take part",
            _ => "the aggregators see that you take part",
        }];
        facts.extend(
            found
                .per_site
                .map(|_| "your own totals are published, with noise (per_site)"),
        );
        facts.push(match found.min_batch {
            0 | 1 => "anyone can estimate your totals if you report alone",
            2 => "if only one other company reports, it can estimate your totals",
            _ => "the other companies together can estimate your totals",
        });
        facts.push("anyone can estimate your totals by subtracting a result without your report");
        facts.extend(
            found
                .noisy_send_time
                .then_some("the send time shows your volume of data, with noise"),
        );
        facts.join("; ")
    }
}

/// The unit of privacy of a dataset. The node knows it only once that is registered.
pub(super) fn unit(
    found: &JoinPreview,
    named: Option<&Named>,
    stated: &crate::args::datasets::Registration,
) -> &'static str {
    match found.per_person || named.is_some_and(|named| named.has_persons(stated)) {
        true => "person",
        false => "record",
    }
}

/// The choice of a join with a dataset and a limit. Until the data is read, its label map is the stated one, or else the earlier one.
pub(super) fn choice(
    found: &JoinPreview,
    named: Option<&Named>,
    data: &DataChoice<'_>,
    limit: f64,
) -> anyhow::Result<JoinChoice> {
    let dataset = named.map(|named| named.name().to_owned());
    let earlier = found.standing.iter().filter(|earlier| earlier.dataset == dataset);
    let bound = match named {
        Some(Named::Registered(data)) => data.label_map.clone(),
        _ => BTreeMap::new(),
    };
    let mut maps = [bound, data.label_map()?]
        .into_iter()
        .chain(earlier.map(|earlier| earlier.label_map.clone()));
    Ok(JoinChoice {
        label_map: maps.find(|map| !map.is_empty()).unwrap_or_default(),
        dataset,
        mode: found.mode,
        budget: Some(limit),
        ..JoinChoice::default()
    })
}

/// An operator's words.
pub(super) fn stated(words: Option<&str>) -> String {
    let words = words.filter(|words| !words.is_empty());
    words.map_or_else(
        || "not stated".to_owned(),
        |words| format!("“{}”", text::cut(words, STATEMENT_MAX)),
    )
}

fn models(found: &JoinPreview) -> String {
    let names = found
        .models
        .iter()
        .map(|model| model.name.clone().unwrap_or_else(|| model.release.short()));
    Vec::from_iter(names).join(", ")
}

fn readers(found: &JoinPreview) -> String {
    let names = |is_named: &dyn Fn(&PublicKey) -> bool| {
        let seats = found.committee.iter().filter(|seat| is_named(&seat.identity));
        Vec::from_iter(seats.map(|seat| text::named(seat.name.as_deref(), &seat.identity))).join(" and ")
    };
    let assumed = found.assumptions.iter().map(|set| match set.len() {
        1 => format!("{} is honest", names(&|key| set.contains(key))),
        all if all == found.committee.len() => "one of them is honest".to_owned(),
        _ => format!("one of {} is honest", names(&|key| set.contains(key))),
    });
    let assumed = Vec::from_iter(assumed).join(", and that ");
    let assumed = (!assumed.is_empty()).then(|| format!(" (your trust policy assumes that {assumed})"));
    format!(
        "{}, only if all collude{}; everyone sees the noisy sum of all reports",
        names(&|_| true),
        assumed.unwrap_or_default()
    )
}
