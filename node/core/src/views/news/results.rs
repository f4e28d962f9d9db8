//! News from boards: results in which a release stands, and drift. Comparisons of releases are in `comparisons`.

use std::collections::BTreeMap;

use fieldmark_api::boards::score_label;
use fieldmark_fl::board::{LabelBias, ModelScores};
use fieldmark_fl::interval::{Release as Aggregate, lowest_interval};
use fieldmark_fl::metrics::{self, Metric};
use fieldmark_fl::regression::Standing;
use fieldmark_ledger::board::{self as ledger_board, BoardInputs};
use fieldmark_ledger::catalogue::{Model, ReleaseView};
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::TaskKind;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_results::Warning;

use super::{News, NewsKind, comparisons, findings, news_id, published};
use crate::specs::challenges::ranking;
use crate::views::board::findings::inherited;
use crate::views::board::{context, contributor_change, estimate, noisy_sum, warnings};
use crate::views::listing::is_listed;

/// Challenges with a model's releases that are read, newest first by their operators' clocks. Each costs
/// about a millisecond.
pub const CHALLENGES_READ_MAX: usize = 64;

/// Population stability index from which on answers or inputs are said to have drifted: the lower end of the usual
/// band of a moderate shift (0.1 to 0.25).
pub const DRIFT_PSI: f64 = 0.1;

/// The warnings of a challenge, to follow a sentence that lacks its full stop; empty without any.
#[must_use]
pub fn warning_text(challenge: &str, warnings: &[Warning]) -> String {
    let messages = Vec::from_iter(warnings.iter().map(Warning::to_string)).join(" ");
    match messages.trim_end_matches('.') {
        "" => String::new(),
        messages => format!(". Warning for {challenge}: {messages}"),
    }
}

/// A released challenge.
pub(super) struct Measured {
    pub(super) inputs: BoardInputs,
    pub(super) aggregate: Aggregate,
    pub(super) at_ms: u64,
    /// The warnings of its leaderboard, which accompany every score.
    pub(super) warnings: Vec<Warning>,
    pub(super) trusted: bool,
    /// Whether anyone could have stuffed it.
    pub(super) is_unvetted: bool,
    /// Its committee, if the reader does not accept it.
    untrusted_committee: Vec<fieldmark_protocol::PublicKey>,
}

impl Measured {
    /// Index of a release on the board.
    pub(super) fn place(&self, release: &RecordId) -> Option<u16> {
        let releases = &self.inputs.task.task.statistics.releases;
        let at = releases.iter().position(|id| id == release)?;
        u16::try_from(at).ok()
    }

    /// Name of a slice.
    pub(super) fn slice(&self, at: u16) -> &str {
        let slices = &self.inputs.task.task.statistics.slices;
        slices.get(usize::from(at)).map_or("", String::as_str)
    }

    /// Name of the challenge.
    pub(super) fn name(&self) -> &str {
        &self.inputs.challenge.challenge.name
    }

    /// Whether its scores are means within sites. The sum of its reports then has no score.
    pub(super) fn is_per_site(&self) -> bool {
        self.inputs.task.task.is_per_site()
    }

    pub(super) fn warning(&self) -> String {
        warning_text(self.name(), &self.warnings)
    }

    /// Shares that the result is the sum of.
    pub(super) fn shares(&self) -> Vec<RecordId> {
        let shares = self.inputs.batch.shares().unwrap_or_default();
        shares.iter().map(|held| held.id).collect()
    }

    /// The model with this index, for comparisons with other boards.
    pub(super) fn standing(&self, model: u16) -> Standing<'_> {
        Standing {
            release: &self.aggregate,
            model,
            contributors: self.inputs.batch.transcript().map_or(0, |t| t.count),
        }
    }

    /// The display name of the metric that ranks.
    pub(super) fn metric(&self) -> String {
        let extra = &self.inputs.task.task.statistics.extra;
        match (ranking::describe_under(extra, &self.warnings), extra.metric()) {
            (Some(metric), _) => metric.label,
            (None, "supplied") => "supplied score".to_owned(),
            (None, name) => score_label(name).to_owned(),
        }
    }

    /// Why a release has no score here.
    fn reason_for_no_score(&self) -> &'static str {
        let is_biased = self.aggregate.label_bias().is_some_and(LabelBias::hides_scores);
        match (is_biased, self.inputs.task.task.kind()) {
            (true, _) => "the labels are not a random sample",
            (false, TaskKind::Feedback(_)) => "too few labelled requests were reported",
            (false, TaskKind::Challenge | TaskKind::Campaign(_)) => "too few records were reported",
        }
    }

    /// `low-light 0.710 [0.690, 0.730]`, with an interval that allows for the slice being chosen as the worst.
    fn worst_slice(&self, model: u16, scores: &ModelScores) -> Option<String> {
        let at = scores.worst_slice().filter(|_| scores.slices.len() > 1)?;
        let slices = (0..).take(scores.slices.len());
        let shown = Vec::from_iter(slices.filter(|slice| self.aggregate.shows(*slice)));
        let interval = lowest_interval(&self.aggregate, model, &shown)?;
        let name = self.inputs.task.task.statistics.slices.get(at)?;
        Some(format!(
            "{name} {}",
            estimate(scores.slices.get(at)?.value()?, interval)
        ))
    }

    /// `accuracy 0.873 [0.860, 0.886]`, and the worst slice. Nothing if the release has no score.
    fn scores(&self, release: &RecordId) -> Option<String> {
        let model = self.place(release)?;
        let scores = ModelScores::of(&self.aggregate, model);
        let field = estimate(scores.field.value()?, scores.field.full()?);
        let field = format!("{} {field}", self.metric());
        let worst = self
            .worst_slice(model, &scores)
            .map(|worst| format!(", worst slice {worst}"));
        let within = if self.is_per_site() { " within sites" } else { "" };
        Some(format!(
            "{field}{within}{}{}",
            worst.unwrap_or_default(),
            self.warning_mark()
        ))
    }

    /// Ends a title whose detail has a warning.
    pub(super) fn warning_mark(&self) -> &'static str {
        if self.warnings.is_empty() {
            ""
        } else {
            " (with a warning)"
        }
    }
}

/// Adds what the boards say of the model's releases.
pub(super) fn results(
    store: &dyn Read,
    model: &Model,
    releases: &[ReleaseView],
    policy: &TrustPolicy,
    found: &mut Vec<News>,
) -> Result<(), StoreError> {
    let boards = measured(store, releases, policy)?;
    let pools = Vec::from_iter(
        boards
            .iter()
            .filter_map(|board| Some((board, findings::pool(board, &boards)?))),
    );
    for board in &boards {
        let standing = releases
            .iter()
            .filter(|release| board.place(&release.id).is_some());
        let previous = board.inputs.challenge.challenge.previous;
        let previous = boards
            .iter()
            .find(|other| Some(other.inputs.challenge.id) == previous);
        for release in standing {
            let mut news = aggregate(model, release, board, previous);
            let parent = before(releases, release).filter(|parent| board.place(&parent.id).is_some());
            let carried = parent
                .map(|parent| inherited(store, policy, parent, &board.inputs.task))
                .transpose()?
                .unwrap_or_default();
            if let Some(weaknesses) = findings::weaknesses(
                release,
                before(releases, release).map(|parent| (parent, carried.as_slice())),
                board,
                &pools,
            ) {
                findings::lead(&mut news, release, &weaknesses, board);
            }
            found.push(news);
        }
    }
    let trusted: Vec<&Measured> = boards.iter().filter(|board| board.trusted).collect();
    for board in &trusted {
        found.extend(releases.iter().flat_map(|release| drift(model, release, board)));
    }
    // Compared separately, so that a stuffed result cannot displace a vetted one.
    let (unvetted, vetted): (Vec<&Measured>, Vec<&Measured>) =
        trusted.iter().partition(|board| board.is_unvetted);
    for release in releases {
        let Some(before) = before(releases, release) else {
            continue;
        };
        for boards in [&vetted, &unvetted] {
            for item in comparisons::comparisons(model, release, before, boards) {
                tell(found, item);
            }
        }
    }
    Ok(())
}

/// Adds a comparison: a loss is news of its own, a gain is told with the result that it is in. Subscribers of an earlier program would
/// otherwise hear of old gains once more.
fn tell(found: &mut Vec<News>, item: News) {
    let is_its_result = |news: &&mut News| {
        (news.kind, news.release, &news.path) == (NewsKind::Aggregate, item.release, &item.path)
    };
    if item.kind != NewsKind::Aggregate {
        found.push(item);
    } else if let Some(result) = found.iter_mut().find(is_its_result) {
        result.detail = format!("{}; {}: {}", result.detail, item.title, item.detail);
        result.warnings.extend(item.warnings);
    }
}

/// The release that another is compared with: its parent if it names one of this model, else the one
/// published before it that is no variant.
pub(crate) fn before<'r>(releases: &'r [ReleaseView], release: &ReleaseView) -> Option<&'r ReleaseView> {
    if let Some(parent) = release.release.parent {
        return releases.iter().find(|other| other.id == parent);
    }
    // Newest first.
    let at = releases.iter().position(|other| other.id == release.id)?;
    let mut earlier = releases.iter().skip(at.checked_add(1)?);
    earlier.find(|other| other.variant_of(releases).is_none())
}

/// Released challenges in which any of the releases stands, newest first. Those that are not listed do not count towards the limit.
fn measured(
    store: &dyn Read,
    releases: &[ReleaseView],
    policy: &TrustPolicy,
) -> Result<Vec<Measured>, StoreError> {
    let keep = |task: &RecordId| -> Result<bool, StoreError> {
        if !policy.vetted_only {
            return Ok(true);
        }
        tasks::task(store, task)?.map_or(Ok(false), |view| is_listed(store, policy, &view))
    };
    let mut challenges = BTreeMap::new();
    for release in releases {
        for challenge in tasks::newest_challenges(store, &release.id, CHALLENGES_READ_MAX, keep)? {
            challenges.insert((u64::MAX - challenge.created_at_ms, challenge.id), ());
        }
    }
    let mut found = Vec::new();
    for (_, id) in challenges.into_keys().take(CHALLENGES_READ_MAX) {
        found.extend(measure(store, &id, policy)?);
    }
    Ok(found)
}

fn measure(
    store: &dyn Read,
    challenge: &RecordId,
    policy: &TrustPolicy,
) -> Result<Option<Measured>, StoreError> {
    let Some(inputs) = ledger_board::gather(store, challenge)? else {
        return Ok(None);
    };
    let task = &inputs.task.task;
    // What cannot be read has a board that says so.
    let Some(aggregate) = noisy_sum(task, &inputs.batch) else {
        return Ok(None);
    };
    let at_ms = crate::views::board::released_at_ms(store, &inputs.batch)?.unwrap_or(0);
    let trusted = crate::views::board::ranks(store, policy, &inputs.task, &inputs.batch)?;
    let is_untrusted = !policy.strangers(task, &inputs.task.author).is_empty();
    let untrusted_committee = Vec::from_iter(
        task.committee
            .iter()
            .map(|seat| seat.identity)
            .filter(|_| is_untrusted),
    );
    let unvetted = crate::views::board::unvetted(store, policy, &inputs.task)?;
    Ok(Some(Measured {
        is_unvetted: unvetted.is_some(),
        warnings: warnings(store, &inputs, policy)?,
        inputs,
        aggregate,
        at_ms,
        trusted,
        untrusted_committee,
    }))
}

/// A result with a release's scores, if the committee is trusted, and how its contributors differ from those of the window
/// before.
fn aggregate(model: &Model, release: &ReleaseView, board: &Measured, previous: Option<&Measured>) -> News {
    let now = board.standing(0);
    let contributors = previous
        .and_then(|previous| contributor_change(&previous.standing(0).participation(), &now.participation()))
        .map_or_else(
            || format!("{} companies", now.contributors),
            |change| change.to_string(),
        );
    let doubt = match board.untrusted_committee.as_slice() {
        _ if board.trusted => board.warning(),
        [] => "; an aggregator's key is no longer valid, and nobody whom you trust confirms the result"
            .to_owned(),
        committee => format!(
            "; your trust policy does not accept its committee. If you trust these aggregators, run `{}`",
            fieldmark_api::marketplace::trust_command(committee.iter().copied())
        ),
    };
    let (label, name) = (release.label(), board.name());
    let title = match board.scores(&release.id) {
        None => format!("{label} has no score in {name}: {}", board.reason_for_no_score()),
        Some(_) if !board.trusted => format!("{label} was evaluated in {name}"),
        Some(scores) => format!("{label} was evaluated in {name}: {scores}"),
    };
    let challenge = board.inputs.challenge.id;
    News {
        id: news_id(
            NewsKind::Aggregate,
            model,
            &[
                challenge.as_bytes(),
                board.inputs.task.id.as_bytes(),
                release.id.as_bytes(),
            ],
        ),
        kind: NewsKind::Aggregate,
        at_ms: board.at_ms,
        title,
        detail: format!("{contributors}{doubt}"),
        path: format!("/challenges/{challenge}"),
        records: board.shares(),
        warnings: board.warnings.clone(),
        ..published(model, release)
    }
}

/// The drift of a release's answers and of its inputs from its references, where the board measures it and the whole
/// interval of the population stability index lies above [`DRIFT_PSI`].
fn drift(model: &Model, release: &ReleaseView, board: &Measured) -> Vec<News> {
    let Some(at) = board.place(&release.id) else {
        return Vec::new();
    };
    let context = context(&board.inputs, Some(&board.inputs.challenge));
    let found = metrics::metrics(&board.aggregate, at, &context);
    let slices = board.inputs.task.task.statistics.slices.len();
    // Inputs of the other slices are meant to be unlike the author's.
    let expected = |measured: &metrics::Measured| match measured.slice {
        Some(_) => measured.slice == context.clean_slice,
        None => slices == 1,
    };
    let shifted = |of: Metric| {
        let of_slice = |measured: &metrics::Measured| {
            let asked = measured.metric == of && (of == Metric::Psi || expected(measured));
            let interval = measured.value.full().filter(|_| asked)?;
            let value = measured.value.value()?;
            let what = measured.slice.map_or("all slices", |slice| board.slice(slice));
            (interval.low.to_f64() > DRIFT_PSI)
                .then(|| comparisons::line(what, value, interval.low, interval.high))
        };
        found.iter().filter_map(of_slice).collect::<Vec<String>>()
    };
    let challenge = board.inputs.challenge.id;
    let news = |(of, what): (Metric, &str)| {
        let parts = shifted(of);
        let shown: [&[u8]; 2] = [challenge.as_bytes(), release.id.as_bytes()];
        // Answers came first, and keep the ids they had.
        let own = (of != Metric::Psi).then_some(what.as_bytes());
        let told: Vec<&[u8]> = shown.into_iter().chain(own).collect();
        (!parts.is_empty()).then(|| News {
            id: news_id(NewsKind::Drift, model, &told),
            kind: NewsKind::Drift,
            at_ms: board.at_ms,
            title: format!(
                "the {what} of {} have drifted in {}",
                release.label(),
                board.name()
            ),
            detail: format!(
                "population stability index {} (individual 95% confidence intervals, above {DRIFT_PSI}){}",
                parts.join("; "),
                board.warning()
            ),
            path: format!("/challenges/{challenge}"),
            records: board.shares(),
            warnings: board.warnings.clone(),
            ..published(model, release)
        })
    };
    let all = [(Metric::Psi, "predictions"), (Metric::InputPsi, "inputs")];
    all.into_iter().filter_map(news).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Field;

    #[test]
    fn every_warning_reaches_the_news_and_its_json() {
        let mut field = Field::new();
        let release = field.ada.release(&mut field.store, "1.0.0");
        let id = field.per_site("wards", &[release], &[&[85], &[85], &[85], &[85], &[85]]);
        let release = fieldmark_ledger::catalogue::release(&field.store, &release)
            .unwrap()
            .unwrap();
        let model = Model {
            owner: field.ada.author,
            name: "digits".into(),
        };
        let mut board = measure(&field.store, &id, &field.policy()).unwrap().unwrap();
        for warning in Warning::fixtures() {
            board.warnings = vec![warning.clone()];
            let news = aggregate(&model, &release, &board, None);
            assert!(
                news.title.ends_with("(with a warning)")
                    && news.detail.contains(warning.message.trim_end_matches('.')),
                "{news:?}"
            );
            assert_eq!(serde_json::json!(news)["warnings"][0]["code"], warning.code);
        }
    }
}
