//! News from boards: results in which a release stands, and drift. Comparisons of releases are in `comparisons`.

use std::collections::BTreeMap;

use fieldmark_fl::board::ModelScores;
use fieldmark_fl::interval::{Micro, Release as Aggregate};
use fieldmark_fl::metrics::{self, Metric};
use fieldmark_fl::regression::Standing;
use fieldmark_ledger::board::{self as ledger_board, BoardInputs};
use fieldmark_ledger::catalogue::{Model, ReleaseView};
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::ScoreKind;
use fieldmark_protocol::trust::TrustPolicy;

use super::{News, NewsKind, comparisons, news_id, published};
use crate::views::board::{context, contributor_change, doubts, noisy_sum};

/// Challenges with a model's releases that are read, newest first by their operators' clocks. Each costs
/// about a millisecond.
pub const CHALLENGES_READ_MAX: usize = 64;

/// Population stability index from which on answers or inputs are said to have drifted: the lower end of the usual
/// band of a moderate shift (0.1 to 0.25).
pub const DRIFT_PSI: f64 = 0.1;

/// A released challenge.
pub(super) struct Measured {
    pub(super) inputs: BoardInputs,
    pub(super) aggregate: Aggregate,
    pub(super) at_ms: u64,
    /// Signs that a company made a mistake, which accompany every score.
    doubts: Vec<String>,
    trusted: bool,
    /// The aggregators that the reader does not accept.
    strangers: Vec<fieldmark_protocol::PublicKey>,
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

    /// The signs of a mistake, to follow a sentence that lacks its full stop; empty without any.
    pub(super) fn warning(&self) -> String {
        match self.doubts.is_empty() {
            true => String::new(),
            false => format!(
                ". Warning for {}: {}",
                self.name(),
                self.doubts.join(" ").trim_end_matches('.')
            ),
        }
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

    /// `0.873, low-light 0.710`: a release's score and its worst slice, where they are shown.
    fn scores(&self, release: &RecordId) -> Option<String> {
        let scores = ModelScores::of(&self.aggregate, self.place(release)?);
        let shown = |score: Micro| crate::views::board::Fixed(score.0);
        let extra = &self.inputs.task.task.statistics.extra;
        let kind = match extra.score {
            ScoreKind::Correct if extra.ranking.is_none() => String::new(),
            _ => format!("{} ", crate::specs::challenges::ranking::label(extra)),
        };
        let field = format!("{kind}{}", shown(scores.field.value()?));
        let worst = scores.worst_slice().filter(|_| scores.slices.len() > 1);
        let worst = worst.and_then(|at| {
            let name = self.inputs.task.task.statistics.slices.get(at)?;
            Some(format!(", {name} {}", shown(scores.slices.get(at)?.value()?)))
        });
        let within = if self.is_per_site() { " within sites" } else { "" };
        let doubted = if self.doubts.is_empty() {
            ""
        } else {
            " (with a warning)"
        };
        Some(format!("{field}{within}{}{doubted}", worst.unwrap_or_default()))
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
    for board in &boards {
        let standing = releases
            .iter()
            .filter(|release| board.place(&release.id).is_some());
        let previous = board.inputs.challenge.challenge.previous;
        let previous = boards
            .iter()
            .find(|other| Some(other.inputs.challenge.id) == previous);
        found.extend(standing.map(|release| aggregate(model, release, board, previous)));
    }
    let trusted: Vec<&Measured> = boards.iter().filter(|board| board.trusted).collect();
    for board in &trusted {
        found.extend(releases.iter().flat_map(|release| drift(model, release, board)));
    }
    for release in releases {
        let Some(before) = before(releases, release) else {
            continue;
        };
        for item in comparisons::comparisons(model, release, before, &trusted) {
            tell(found, item);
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
    }
}

/// The release that another is compared with: its parent if it names one of this model, else the one
/// published before it that is no variant.
fn before<'r>(releases: &'r [ReleaseView], release: &ReleaseView) -> Option<&'r ReleaseView> {
    if let Some(parent) = release.release.parent {
        return releases.iter().find(|other| other.id == parent);
    }
    // Newest first.
    let at = releases.iter().position(|other| other.id == release.id)?;
    let mut earlier = releases.iter().skip(at.checked_add(1)?);
    earlier.find(|other| other.variant_of(releases).is_none())
}

/// Released challenges in which any of the releases stands, newest first.
fn measured(
    store: &dyn Read,
    releases: &[ReleaseView],
    policy: &TrustPolicy,
) -> Result<Vec<Measured>, StoreError> {
    let mut challenges = BTreeMap::new();
    for release in releases {
        for challenge in tasks::newest_challenges(store, &release.id, CHALLENGES_READ_MAX)? {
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
    let strangers = policy.strangers(task, &inputs.task.author);
    let doubts = doubts(task, &aggregate);
    Ok(Some(Measured {
        doubts,
        inputs,
        aggregate,
        at_ms,
        trusted,
        strangers,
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
    let doubt = match board.strangers.as_slice() {
        _ if board.trusted => board.warning(),
        [] => "; an aggregator's key is no longer valid, and nobody whom you trust confirms the result"
            .to_owned(),
        strangers => format!(
            "; your trust policy does not accept its committee. If you trust these aggregators, run `{}`",
            fieldmark_api::marketplace::trust_command(strangers)
        ),
    };
    let scores = board.scores(&release.id).filter(|_| board.trusted);
    let scores = scores.map_or_else(String::new, |scores| format!(": {scores}"));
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
        title: format!("{} was evaluated in {}{scores}", release.label(), board.name()),
        detail: format!("{contributors}{doubt}"),
        path: format!("/challenges/{challenge}"),
        records: board.shares(),
        ..published(model, release)
    }
}

/// The drift of a release's answers and of its inputs from its references, where the board measures it and the whole
/// interval of the population stability index lies above [`DRIFT_PSI`].
fn drift(model: &Model, release: &ReleaseView, board: &Measured) -> Vec<News> {
    let Some(at) = board.place(&release.id) else {
        return Vec::new();
    };
    let context = context(&board.inputs);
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
                "population stability index {} (individual 95% confidence intervals, above {DRIFT_PSI})",
                parts.join("; ")
            ),
            path: format!("/challenges/{challenge}"),
            records: board.shares(),
            ..published(model, release)
        })
    };
    let all = [(Metric::Psi, "predictions"), (Metric::InputPsi, "inputs")];
    all.into_iter().filter_map(news).collect()
}
