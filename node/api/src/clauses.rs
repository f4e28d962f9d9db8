//! The terms of a join as typed clauses, each worded once. The terminal, the dry run and the consent form only lay them out.
//!
//! Clauses are a pure function of a preview and of the owner's choice, and are never stored, so a form of an earlier release gets
//! today's wording. Their texts are raw and include what others wrote: each layout escapes them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::approvals::{ApprovalTerms, ConsentForm};
use crate::campaigns::Participant;
use crate::challenges::{JoinPreview, SeriesFacts};
use crate::consents::{JoinChoice, TrustBasis};
use crate::joins::JoinOptions;
use crate::series::JoinKind;

mod cost;
mod data;
mod duration;
mod models;
mod parties;

pub use cost::{large_dataset, recurs};
pub use data::sample;
pub use duration::scope;
pub use parties::{HISTORY, eligible, names, shows};

/// One statement of the terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Clause {
    /// What it is about. Programs should match on this, because the wording can change.
    pub code: ClauseCode,
    /// How much attention it needs.
    pub severity: ClauseSeverity,
    /// One line, which every output shows.
    pub summary: String,
    /// Sentences or list items, which the dry run and the consent form add.
    pub detail: Vec<String>,
}

/// How much attention a clause needs, least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClauseSeverity {
    /// An ordinary term.
    Info,
    /// An assumption, a disclosure or a cost beyond the ordinary.
    Warning,
    /// The privacy guarantee does not hold.
    Danger,
}

/// A group of clauses that is laid out together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Topic {
    /// Its label on the terminal's one screen.
    pub row: &'static str,
    /// Its heading in a dry run and in the consent form.
    pub heading: &'static str,
}

/// Declares [`ClauseCode`] from one table, so that no code lacks a topic or is missing from `ALL`.
macro_rules! codes {
    ($($row:literal, $heading:literal { $($(#[$doc:meta])* $code:ident,)+ })+) => {
        /// What a clause is about.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
        #[serde(rename_all = "kebab-case")]
        pub enum ClauseCode {
            $($($(#[$doc])* $code,)+)+
        }

        impl ClauseCode {
            /// Every code, in the order of the terms.
            pub const ALL: &'static [Self] = &[$($(Self::$code,)+)+];

            /// The topic under which it is shown.
            #[must_use]
            pub const fn topic(self) -> Topic {
                match self {
                    $($(Self::$code)|+ => Topic { row: $row, heading: $heading },)+
                }
            }
        }
    };
}

codes! {
    "published", "Your own totals are published" {
        /// The company's totals are published by themselves.
        OwnTotals,
    }
    "who asks", "Who asks" {
        /// The operator and its domain.
        Operator,
    }
    "purpose", "Purpose" {
        /// The purpose that the operator states.
        Purpose,
        /// How to reach the operator.
        Contact,
    }
    "reports", "What you agree to" {
        /// Which reports the consent covers.
        Scope,
    }
    "data", "Which data is used" {
        /// The records, persons or requests in a report.
        Data,
        /// Joining registers a file.
        Unregistered,
        /// The conditions by which scores are broken down.
        Conditions,
    }
    "models", "What runs on your data" {
        /// The models that run.
        Models,
        /// No model runs.
        NoModel,
    }
    "mode", "How the models run" {
        /// Isolated mode.
        Isolated,
        /// A model runs its vendor's code.
        VendorCode,
        /// The sandbox does not keep a model from the owner's files.
        Unconfined,
        /// Trusted mode, and what it assumes.
        Trusted,
        /// The send time shows the volume of the data, with noise.
        SendTime,
        /// The report is sent at a fixed later time.
        FixedSendTime,
    }
    "what leaves", "What leaves your company" {
        /// The contents of a report.
        Report,
        /// The records are sent to model servers.
        RecordsSent,
    }
    "who can read it", "Who aggregates" {
        /// The aggregators, and what is assumed of them.
        Committee,
        /// No aggregator is trusted.
        UntrustedCommittee,
    }
    "who takes part", "Who may take part" {
        /// Who may report.
        Eligibility,
        /// One party could send all other reports.
        Open,
        /// The owner has yet to accept that.
        OpenUnaccepted,
    }
    "not protected", "What others can learn about your company as a whole" {
        /// What ε does not cover.
        CompanyTotals,
        /// A result may have only two companies.
        TwoCompanies,
    }
    "guarantee", "What it can reveal about an individual" {
        /// The differential privacy guarantee.
        Guarantee,
        /// There is none.
        NoGuarantee,
        /// It does not cover how a refitted model's decisions change later requests.
        RefittedModel,
    }
    "cost", "Privacy cost" {
        /// The ε that is charged, and how often.
        Cost,
        /// The check of the labels costs nothing more.
        LabelCheck,
        /// Sampling raises the cost.
        Sampled,
        /// Sampling would raise the cost of a large dataset.
        LargeDataset,
    }
    "budget", "Budget" {
        /// What the charge takes of one budget.
        Budget,
        /// A dataset and the traffic of the same model share a budget.
        SharedBudget,
        /// The owner states that they have no record in common.
        DistinctTraffic,
        /// The budget that these reports and an improvement campaign need.
        LoopBudget,
    }
    "later", "Later reports" {
        /// New records get their own budget.
        NewBudget,
        /// The owner states that they are all new.
        DistinctRecords,
        /// How many version windows a dataset enters.
        VersionWindows,
    }
    "changes", "Changes to your earlier choice" {
        /// How this join differs from the standing choice.
        Changes,
    }
    "until", "How it ends" {
        /// What ends the consent.
        Until,
    }
}

/// What the owner chooses. It is not stored.
#[derive(Debug, Clone)]
pub struct Chosen {
    /// The kind of series.
    pub kind: JoinKind,
    /// What is reported.
    pub data: ChosenData,
    /// The dataset or traffic, the limit (`budget`), the version windows and the label map.
    pub choice: JoinChoice,
    /// Whether later windows or rounds are covered too.
    pub follows: bool,
    /// What else the owner states.
    pub options: JoinOptions,
    /// ε of the budget that new records get, if it is known.
    pub data_budget: Option<f64>,
    /// Model servers that receive the records themselves.
    pub send_data_to: Vec<String>,
}

/// What is reported, and how much the node knows of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChosenData {
    /// Nothing is chosen yet.
    Unchosen,
    /// Served or logged requests.
    Traffic,
    /// A registered dataset.
    Registered,
    /// A file whose size is not known.
    UnreadFile,
    /// A file whose records were counted.
    CountedFile,
}

impl Chosen {
    /// The choice before any data is chosen.
    #[must_use]
    pub fn unchosen(kind: JoinKind) -> Self {
        Self {
            kind,
            data: ChosenData::Unchosen,
            choice: JoinChoice::default(),
            follows: kind != JoinKind::Challenge,
            options: JoinOptions::default(),
            data_budget: None,
            send_data_to: Vec::new(),
        }
    }

    /// How this join changes the owner's standing choice, each as `NAME: OLD → NEW`.
    #[must_use]
    pub fn changes(&self, preview: &JoinPreview) -> Vec<String> {
        let is_comparable = self.follows && self.data != ChosenData::Unchosen;
        let standing = preview.standing.as_ref().filter(|_| is_comparable);
        standing
            .map(|earlier| self.choice.changes_from(earlier))
            .unwrap_or_default()
    }
}

impl From<&ApprovalTerms> for Chosen {
    fn from(terms: &ApprovalTerms) -> Self {
        // Only a dataset joins a feedback series with a limit.
        let is_feedback = terms.kind == JoinKind::Feedback;
        let is_traffic = is_feedback && terms.epsilon_max.is_none();
        Self {
            kind: terms.kind,
            data: match is_traffic {
                true => ChosenData::Traffic,
                false => ChosenData::Registered,
            },
            choice: JoinChoice {
                dataset: (!is_traffic).then(|| terms.data.name.clone()),
                traffic: terms.traffic.clone(),
                mode: terms.mode,
                trust_basis: TrustBasis::of(terms.mode, false),
                budget: terms.epsilon_max,
                version_windows: (is_feedback && !is_traffic).then(|| terms.version_windows.unwrap_or(0)),
                label_map: terms.data.label_map.clone(),
            },
            follows: terms.follows,
            options: JoinOptions {
                follow: terms.follows && terms.kind == JoinKind::Challenge,
                new_records: terms.new_records,
                new_budget: terms.new_budget,
                distinct_traffic: terms.distinct_traffic,
                traffic_rate: terms.traffic_rate,
                version_windows: terms.version_windows,
                ..JoinOptions::default()
            },
            data_budget: terms.source_budget.map(|[epsilon, _]| epsilon),
            send_data_to: terms.send_data_to.clone(),
        }
    }
}

/// The clauses of a join, in the order of [`ClauseCode::ALL`].
#[must_use]
pub fn of(preview: &JoinPreview, chosen: &Chosen) -> Vec<Clause> {
    let unknown = SeriesFacts::default();
    let terms = Terms {
        preview,
        facts: preview.series.as_deref().unwrap_or(&unknown),
        chosen,
    };
    let topics = [
        parties::clauses(&terms),
        duration::clauses(&terms),
        data::clauses(&terms),
        models::clauses(&terms),
        cost::clauses(&terms),
        options(&terms),
    ];
    let mut clauses = Vec::from_iter(topics.into_iter().flatten().flatten());
    clauses.retain(|clause| clause.code != ClauseCode::SharedBudget || !chosen.options.distinct_traffic);
    clauses.sort_by_key(|clause| clause.code);
    clauses
}

/// The clauses of a consent form, whose scope stays as it was stored.
#[must_use]
pub fn of_form(form: &ConsentForm, chosen: &Chosen) -> Vec<Clause> {
    let mut preview = form.preview.clone();
    preview.operator.get_or_insert_with(|| Participant {
        identity: form.operator,
        name: form.operator_name.clone(),
    });
    preview.series.get_or_insert_with(|| {
        Box::new(SeriesFacts {
            purpose: Some(form.scenario.clone()),
            ..SeriesFacts::default()
        })
    });
    let mut clauses = of(&preview, chosen);
    // The console asks for `open` with a checkbox, and a request is filed only with it.
    clauses.retain(|clause| clause.code != ClauseCode::OpenUnaccepted);
    if let Some(scope) = clauses.iter_mut().find(|clause| clause.code == ClauseCode::Scope) {
        scope.detail = vec![form.scope.clone()];
    }
    clauses
}

/// Consecutive clauses of one topic.
pub fn by_topic(clauses: &[Clause]) -> impl Iterator<Item = (Topic, &[Clause])> {
    clauses
        .chunk_by(|one, next| one.code.topic() == next.code.topic())
        .filter_map(|group| Some((group.first()?.code.topic(), group)))
}

impl Clause {
    fn new(code: ClauseCode, summary: impl Into<String>) -> Self {
        Self {
            code,
            severity: ClauseSeverity::Info,
            summary: summary.into(),
            detail: Vec::new(),
        }
    }

    fn at(self, severity: ClauseSeverity) -> Self {
        Self { severity, ..self }
    }

    fn line(self, line: impl Into<String>) -> Self {
        self.lines([line])
    }

    fn lines(mut self, lines: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.detail.extend(lines.into_iter().map(Into::into));
        self
    }
}

/// Everything from which the clauses follow.
struct Terms<'a> {
    preview: &'a JoinPreview,
    facts: &'a SeriesFacts,
    chosen: &'a Chosen,
}

impl Terms<'_> {
    /// What ε protects.
    fn unit(&self) -> &'static str {
        match self.chosen.data {
            _ if self.preview.per_person => "person",
            ChosenData::Traffic => "request",
            _ => "record",
        }
    }

    /// Whether any aggregator is trusted. Every guarantee rests on that.
    fn is_protected(&self) -> bool {
        self.preview.committee.iter().any(|seat| seat.trusted)
    }
}

/// The clauses for the fields of [`JoinOptions`].
fn options(terms: &Terms<'_>) -> Vec<Option<Clause>> {
    let Terms { preview, chosen, .. } = terms;
    let options = &chosen.options;
    let lacks_open = preview.eligibility == "open" && chosen.follows && !options.open;
    let version_windows = chosen.choice.version_windows.filter(|count| *count > 0);
    vec![
        lacks_open.then(|| {
            Clause::new(ClauseCode::OpenUnaccepted, "joining needs --open, because anyone may report")
                .at(ClauseSeverity::Warning)
        }),
        (options.new_budget && !preview.per_person).then(|| new_budget(terms)),
        options.distinct_records.then(|| {
            let summary = "you state that none of the new records was in an earlier version";
            Clause::new(ClauseCode::DistinctRecords, summary)
        }),
        options.distinct_traffic.then(|| {
            let summary = "you state that no record of the dataset is among the served or logged requests, so the two keep separate \
                budgets; a row that is in both would lose their sum";
            Clause::new(ClauseCode::DistinctTraffic, summary).at(ClauseSeverity::Warning)
        }),
        version_windows.map(|count| {
            let summary = format!(
                "new versions: up to {count} scored at once beside the parent (--version-windows), within that total; others in the next window"
            );
            Clause::new(ClauseCode::VersionWindows, summary)
        }),
    ]
}

fn new_budget(terms: &Terms<'_>) -> Clause {
    let known = terms.preview.costs.as_ref().map(|price| price.epsilon_limit);
    let size = known.or(terms.chosen.data_budget).map_or_else(
        || ", as large as the last".to_owned(),
        |epsilon| format!(" of ε = {epsilon}"),
    );
    let summary = format!("new records get their own budget{size}, and earlier ones are no longer reported");
    let ids = "Old records are recognised by their ids, or else by their values. A record must keep its id in every export; row numbers \
        are not ids.";
    Clause::new(ClauseCode::NewBudget, summary).lines((!terms.chosen.options.distinct_records).then_some(ids))
}

/// `1 round`, `3 rounds`.
fn plural(count: u64, one: &str) -> String {
    format!("{count} {one}{}", if count == 1 { "" } else { "s" })
}
