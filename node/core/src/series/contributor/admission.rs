//! Every check a task must pass before this node's data is touched for it.

use fieldmark_api::challenges::Mode;
use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, ChallengeView, TaskView};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{ColumnKind, Eligibility, Extra, Privacy, SKEW_MS, ScoreKind, Task};
use fieldmark_protocol::{PublicKey, RecordId};

use super::{available_ms, contributions, free_at};
use crate::aggregation::committee::CertifiedCommittee;
use crate::aggregation::signing;
use crate::kernel::context::Context;
use crate::kernel::output::CommandError;
use crate::privacy::datasets::Dataset;
use crate::registry::lifecycle::phase_name;
use crate::{aggregation::member, kernel::author, privacy::datasets, series::campaigns, series::feedback};

type Verdict<T> = Result<T, CommandError>;

fn no<T>(code: &'static str, message: impl Into<String>) -> Verdict<T> {
    Err(CommandError::new(code, message))
}

/// The dataset whose source is to be charged, when this node may and can take part with it.
pub(super) fn admissible(
    ctx: &Context<'_>,
    view: &TaskView,
    dataset: &str,
    mode: Mode,
) -> Result<Verdict<Dataset>, StoreError> {
    // Only the enrolment of a campaign takes its steps into trusted mode.
    if let Some(training) = &view.task.training
        && campaigns::enrolment(&ctx.view, &training.campaign)?
            .is_none_or(|own| own.mode != mode || own.dataset != dataset)
        && let Err(error) = supports(&view.task, mode)
    {
        return Ok(Err(error));
    }
    let data = match suited(ctx, view, dataset, mode)? {
        Ok(data) => data,
        Err(error) => return Ok(Err(error)),
    };
    if let Err(error) = unchanged(ctx, view)? {
        return Ok(Err(error));
    }
    if let Some(why) = campaigns::refusal(&ctx.view, view)? {
        return Ok(no("refused", why));
    }
    let clock = ctx.shared.clocks.remark("this machine");
    if ctx.now + SKEW_MS < view.task.opens_at_ms {
        let wait = (view.task.opens_at_ms - ctx.now).div_ceil(1_000);
        return Ok(no(
            "refused",
            format!("the challenge is registered and opens in {wait} s; join it then{clock}"),
        ));
    }
    if ctx.now + SKEW_MS >= view.task.closes_at_ms {
        return Ok(no("refused", format!("the window is closed{clock}")));
    }
    let phase = ledger_batch::batch(&ctx.view, view.batch())?.phase;
    if phase != Phase::Open {
        return Ok(no(
            "refused",
            format!("the batch is already {}", phase_name(&phase)),
        ));
    }
    let free_at = free_at(&contributions(&ctx.view)?);
    let is_scheduled = mode == Mode::Isolated || view.task.training.is_some();
    if is_scheduled && free_at > ctx.now && available_ms(&view.task, free_at) == 0 {
        let message = format!(
            "this node evaluates one isolated task at a time, and is busy for another {} s, until this window has closed; if \
             you trust the models of a challenge, join it with --trust-models; `fieldmark challenge leave` ends the other task",
            (free_at - ctx.now).div_ceil(1_000)
        );
        return Ok(no("refused", message));
    }
    Ok(affordable(ctx, view, &data)?.map(|()| data))
}

/// The dataset, when its owner's policy, its content and the task's list let it be reported about, whenever that is.
pub(crate) fn suited(
    ctx: &Context<'_>,
    view: &TaskView,
    dataset: &str,
    mode: Mode,
) -> Result<Verdict<Dataset>, StoreError> {
    let Some(data) = datasets::dataset(&ctx.view, dataset)? else {
        return Ok(no(
            "not-found",
            format!("dataset '{dataset}' not found; register it with `fieldmark data add`"),
        ));
    };
    // A window's requests are charged to the budget of its series, and to no other.
    let (is_window, enrolment) = (
        feedback::members(&ctx.view, view.batch())?.is_some(),
        feedback::enrolment(&ctx.view, view)?,
    );
    if (is_window || enrolment.is_some())
        && !(is_window && enrolment.is_some_and(|own| own.dataset == dataset))
    {
        let message =
            "this window takes this node's served requests, and no dataset; see `fieldmark feedback windows`";
        return Ok(no("refused", message));
    }
    let fits = allowed(ctx, &view.task).and_then(|()| takes_unlabelled(&view.task));
    let fits = fits.and_then(|()| match is_window {
        true => supports_window(&view.task, mode),
        // In either mode, the node computes the reports of a campaign itself.
        false if view.task.training.is_some() => supports(&view.task, Mode::Isolated),
        false => supports(&view.task, mode),
    });
    if let Err(error) = fits
        .and_then(|()| fitting(&view.task, &data, mode))
        .and_then(|()| has_columns(&view.task, &data))
    {
        return Ok(Err(error));
    }
    Ok(admitted(ctx, view, mode)?.map(|()| data))
}

/// Whether this node may report to the windows of a series in this mode.
pub(crate) fn reportable(ctx: &Context<'_>, view: &TaskView, mode: Mode) -> Result<Verdict<()>, StoreError> {
    let task = &view.task;
    let fits = takes_unlabelled(task).and_then(|()| allowed(ctx, task));
    match fits.and_then(|()| supports_window(task, mode)) {
        Ok(()) => admitted(ctx, view, mode),
        refused => Ok(refused),
    }
}

/// Whether a challenge, which the user reads before joining, describes the task that would get the report.
///
/// # Errors
/// `refused`, with what differs.
pub fn describes(challenge: &ChallengeView, task: &TaskView) -> Result<(), CommandError> {
    let why = if challenge.author != task.author {
        format!(
            "uses a task that another operator, {}, signed; join that operator's challenge instead",
            task.author.fingerprint()
        )
    } else if !signing::has_same_slices(&task.task, &challenge.challenge) {
        "describes different slices than its task measures; its operator must create it again".to_owned()
    } else {
        return Ok(());
    };
    no(
        "refused",
        format!("the challenge '{}' {why}", challenge.challenge.name),
    )
}

/// Whether the committee's keys are certified, the company policy allows the task, the task admits this identity, and its models
/// can be obtained and run in this mode.
fn admitted(ctx: &Context<'_>, view: &TaskView, mode: Mode) -> Result<Verdict<()>, StoreError> {
    let task = &view.task;
    if let Err(error) = CertifiedCommittee::check(&ctx.view, task)? {
        return Ok(Err(error.into()));
    }
    if let Err(error) = crate::kernel::company_policy::task(ctx, task, mode)? {
        return Ok(Err(error));
    }
    if let Err(error) = eligible(ctx, task)? {
        return Ok(Err(error));
    }
    match crate::registry::access::earned::challenges::refusal(ctx, view)? {
        Some(error) => Ok(Err(error)),
        None if mode == Mode::Isolated => checkable(ctx, task),
        None => Ok(Ok(())),
    }
}

/// Whether a feedback window can be evaluated in this mode.
fn supports_window(task: &Task, mode: Mode) -> Verdict<()> {
    let (releases, extra) = (&task.statistics.releases, &task.statistics.extra);
    let is_pinned = extra
        .external
        .iter()
        .any(|model| !model.digest.is_empty() || !model.quantization.is_empty());
    let follows = task.recurrence.is_some_and(|series| series.follows_releases);
    let why = match (task.reports_ratings(), releases.len(), extra.external.len()) {
        (true, ..) if is_pinned || follows => {
            "ratings belong to the model that was served, so their series can neither pin weights nor follow releases; its \
             operator must create it again"
        }
        (true, 1, 0) | (true, 0, 1) if mode == Mode::Isolated => {
            "this series reports ratings, which belong to the responses that were served, so the served model must be trusted; \
             if you trust it, join with --trust-models"
        }
        (true, 1, 0) | (true, 0, 1) => return Ok(()),
        (false, _, 0) if extra.prompt.is_none() && extra.score != ScoreKind::Preference => return Ok(()),
        _ => "a feedback series must measure releases against labels, or the ratings of one model",
    };
    no("refused", why)
}

/// Whether a task can be joined on its own in this mode.
///
/// # Errors
/// `refused`, naming the mode that can.
pub fn supports(task: &Task, mode: Mode) -> Result<(), CommandError> {
    let extra = &task.statistics.extra;
    let why = match mode {
        Mode::Trusted if task.recurrence.is_some() => {
            "this is a feedback series; join it with `fieldmark feedback join`, which takes --trust-models"
        }
        Mode::Trusted if task.training.is_some() => {
            "this task is a step of a campaign; remove --trust-models and --scores, or join the campaign with `fieldmark \
             campaign join`, which takes --trust-models if it trains a head"
        }
        Mode::Isolated if extra.supplied.is_some() => {
            "contributors compute this challenge's scores themselves; score each record as `fieldmark challenge show` describes, \
             and join with --scores FILE"
        }
        Mode::Isolated if extra.prompt.is_some() => {
            "this challenge has a prompt, whose templates and servers run outside the isolation of models; read it with \
             `fieldmark challenge show`, and if you trust it and the models, join with --trust-models"
        }
        _ => return Ok(()),
    };
    no("refused", why)
}

/// What the owner's policy and the task's own list say.
fn allowed(ctx: &Context<'_>, task: &Task) -> Verdict<()> {
    if !ctx.shared.policy.trust.protects(task) {
        return no(
            "refused",
            "your trust policy includes none of this committee's aggregators, so the report's privacy is not guaranteed; if \
             you trust one of them, add it with `fieldmark trust add IDENTITY`",
        );
    }
    let policy = &ctx.shared.policy;
    let (epsilon, most) = (task.privacy.epsilon(), policy.epsilon_max);
    if epsilon > most {
        return no(
            "refused",
            format!("the task requires epsilon {epsilon}, but your policy allows at most {most}"),
        );
    }
    let (delta, most) = (task.privacy.delta(), policy.delta_max);
    if most > 0.0 && delta > most {
        return no(
            "refused",
            format!("the task requires delta {delta:e}, but your policy allows at most {most:e}"),
        );
    }
    let (records, most) = (task.statistics.records_max, policy.records_max);
    if most > 0 && records > most {
        return no(
            "refused",
            format!(
                "a report for this task covers up to {records} records, but your policy allows at most {most}"
            ),
        );
    }
    Ok(())
}

/// Whether a feedback window has a place for predictions without a truth. Where it has none, they would be missing from its
/// count.
fn takes_unlabelled(task: &Task) -> Verdict<()> {
    if task.counts_unlabelled() {
        return Ok(());
    }
    no(
        "refused",
        format!(
            "the feedback windows of '{}' do not support unlabelled predictions; windows that the operator creates with \
             `fieldmark challenge create` do",
            task.name
        ),
    )
}

/// Whether each model answers a record by that record alone: programs where this node's owner vouches for their author, others
/// by how they run. Releases that are not known here yet are asked about again once they are.
pub(super) fn checkable(ctx: &Context<'_>, task: &Task) -> Result<Verdict<()>, StoreError> {
    for id in &task.statistics.releases {
        let Some(found) = catalogue::release(&ctx.view, id)? else {
            continue;
        };
        let author = found.author;
        let vouched = author == ctx.identity() || ctx.shared.policy.trust.authors.contains(&author);
        if let Err(error) = alone(&found.release, author, vouched) {
            return Ok(Err(error));
        }
    }
    Ok(Ok(()))
}

/// Whether answers of a release's runtime count in private tasks.
///
/// # Errors
/// `refused` where they do not.
pub fn counts(release: &Release) -> Result<(), CommandError> {
    let (title, runtime) = (title(release), &release.runtime);
    if runtime.is_private() {
        return Ok(());
    }
    let message = format!("{title} uses the runtime '{runtime}', which is not supported in private tasks");
    no("refused", message)
}

fn title(release: &Release) -> String {
    format!("{}@{}", release.name, release.version)
}

/// Whether a release answers each record by that record alone, as far as its runtime and the trust in its author say.
fn alone(release: &Release, author: PublicKey, vouched: bool) -> Verdict<()> {
    counts(release)?;
    let (title, runtime) = (title(release), &release.runtime);
    if runtime.is_code() && !vouched {
        let message = format!(
            "{title} runs {}, which could memorise one record and leak it through its prediction for another, and this \
             cannot be checked; if you trust its author, run `fieldmark trust add --author {author}`, or join a \
             challenge or a head campaign with --trust-models",
            runtime.title()
        );
        return no("refused", message);
    }
    Ok(())
}

/// Whether the task's list or its endorsers admit this identity.
fn eligible(ctx: &Context<'_>, task: &Task) -> Result<Verdict<()>, StoreError> {
    let eligible = member::eligible(&ctx.view, task, &ctx.identity())?;
    Ok(match (&task.eligibility, eligible) {
        (_, Some(true)) => Ok(()),
        (Eligibility::EndorsedBy(_), found) => {
            let why = if found.is_none() {
                "this node has seen no endorsement of this identity by any of them"
            } else {
                "this identity's endorsement has expired, expires before the window closes, or was revoked"
            };
            no(
                "refused",
                format!(
                    "the task only accepts reports from identities that its endorsers have endorsed; {why}"
                ),
            )
        }
        _ => no(
            "refused",
            "this identity is not on the task's list of eligible contributors",
        ),
    })
}

/// Whether the task is not another version of one that this node joined before: an operator that changes
/// a task after people joined it must give it another name.
pub(crate) fn unchanged(ctx: &Context<'_>, view: &TaskView) -> Result<Verdict<()>, StoreError> {
    // For a series, what counts is the window that the owner agreed to last.
    let joined = match feedback::enrolment(&ctx.view, view)?.and_then(|enrolment| enrolment.task) {
        Some(agreed) => vec![agreed],
        None => contributions(&ctx.view)?
            .iter()
            .map(|joined| joined.task)
            .collect(),
    };
    for joined in joined.iter().filter(|joined| **joined != view.id) {
        let Some(before) = tasks::task(&ctx.view, joined)? else {
            continue;
        };
        // A campaign that is over may leave its name to another, which is joined anew.
        if let (Some(before), Some(now)) = (campaign(&before.task), campaign(&view.task))
            && before != now
        {
            continue;
        }
        if before.author != view.author || before.task.name != view.task.name {
            continue;
        }
        if let Some(what) = difference(&before.task, &view.task) {
            return Ok(no(
                "refused",
                format!(
                    "the task '{}' has changed since this node joined it as {}: {what}",
                    view.task.name,
                    before.id.short()
                ),
            ));
        }
    }
    Ok(Ok(()))
}

fn campaign(task: &Task) -> Option<RecordId> {
    task.training.as_ref().map(|training| training.campaign)
}

/// How two tasks of one name differ, but for their windows.
fn difference(before: &Task, now: &Task) -> Option<String> {
    let promise = |privacy: &Privacy| (privacy.epsilon_micro, privacy.delta_pico);
    let mut now = now.clone();
    crate::specs::challenges::edges::disregard(&mut now.statistics.extra, &before.statistics.extra);
    // New releases change the noise too. `feedback::agreed` checks them.
    let follows = before
        .recurrence
        .is_some_and(|recurrence| recurrence.follows_releases);
    if follows && promise(&before.privacy) == promise(&now.privacy) {
        now.statistics.releases.clone_from(&before.statistics.releases);
        now.privacy = before.privacy;
    }
    // The noise of a round follows from its campaign, which may give each its own.
    if before.round().is_some() && now.round().is_some() && campaign(before) == campaign(&now) {
        now.privacy.sigma_squared = before.privacy.sigma_squared;
    }
    let (a, b, now) = (&before.privacy, &now.privacy, &now);
    if a != b && promise(a) == promise(b) {
        return Some("the same epsilon with different noise".to_owned());
    }
    if a != b {
        return Some(format!(
            "epsilon {} at delta {:e} before, {} at {:e} now",
            a.epsilon(),
            a.delta(),
            b.epsilon(),
            b.delta()
        ));
    }
    // How many reports a round of training waits for, and which one it is, follows from the campaign.
    let rest = |task: &Task| Task {
        window: 0,
        opens_at_ms: 0,
        closes_at_ms: 0,
        reports_expected: if task.training.is_some() {
            0
        } else {
            task.reports_expected
        },
        training: None,
        ..task.clone()
    };
    if before.committee != now.committee {
        return Some("different committee".to_owned());
    }
    if before.statistics != now.statistics {
        return Some("different statistics".to_owned());
    }
    if rest(before) != rest(now) {
        return Some("different rules for who contributes and when".to_owned());
    }
    (before.window == now.window).then(|| "the same window was created twice".to_owned())
}

/// Whether the data has the columns of the task's contract. Only their names count, never their values.
fn has_columns(task: &Task, data: &Dataset) -> Verdict<()> {
    let contract = task
        .statistics
        .extra
        .contract
        .iter()
        .filter(|_| task.recurrence.is_none());
    let missing: Vec<&str> = contract
        .flat_map(|contract| &contract.columns)
        .filter(|column| !has_column(data, &column.name, column.kind))
        .map(|column| column.name.as_str())
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!(
        "dataset '{}' lacks the data contract's columns {missing:?}; if they have other names, add it again with --column THEIRS=OURS",
        data.name
    );
    no("refused", message)
}

/// Whether a dataset has a column, ignoring case, spaces, `-` and `_`. True if its column names were not recorded.
#[must_use]
pub fn has_column(data: &Dataset, name: &str, kind: ColumnKind) -> bool {
    let plain = |name: &str| name.replace([' ', '-', '_'], "").to_lowercase();
    let (wanted, mut names) = (
        plain(name),
        data.columns.iter().chain(data.attributes.iter().flatten()),
    );
    let is_unrecorded =
        data.attributes.is_none() || data.kind == "table" && data.columns.len() as u64 != data.features;
    is_unrecorded || data.kind == "texts" && kind == ColumnKind::Text || names.any(|own| plain(own) == wanted)
}

/// Whether the data has what the task measures, and no more records than it counts.
///
/// # Errors
/// `refused` with what does not fit.
pub fn fitting(task: &Task, data: &Dataset, mode: Mode) -> Result<(), CommandError> {
    let most = task.statistics.records_max;
    if task.counted(u32::try_from(data.records).unwrap_or(u32::MAX)) > most {
        return no(
            "refused",
            format!(
                "the dataset has {} source records, but a report for this task covers at most {most}",
                data.records
            ),
        );
    }
    let (slices, extra) = (&task.statistics.slices, &task.statistics.extra);
    // Prompts read their own columns, and scores from a file need no labels.
    if mode == Mode::Trusted && extra.needs_only_scores() && task.training.is_none() {
        return has_slices((slices, extra), data);
    }
    measurable((slices, extra), data)
}

/// Whether the data has these slices, and labels that the score compares with.
///
/// # Errors
/// `refused` with what it lacks.
pub fn measurable((slices, extra): (&[String], &Extra), data: &Dataset) -> Result<(), CommandError> {
    has_slices((slices, extra), data).and_then(|()| answering(extra, data))
}

fn has_slices((slices, extra): (&[String], &Extra), data: &Dataset) -> Verdict<()> {
    let lacking = data
        .slices
        .iter()
        .zip(&data.slice_records)
        .find(|(slice, records)| slices.contains(slice) && **records < data.records);
    if let Some((slice, records)) = lacking.filter(|_| !extra.missing_views) {
        return no(
            "refused",
            format!(
                "the task requires every record in every slice, but only {records} of the dataset's {} records have a view \
                 in '{slice}'",
                data.records
            ),
        );
    }
    let missing: Vec<&String> = slices.iter().filter(|s| !data.slices.contains(s)).collect();
    if !missing.is_empty() {
        return no(
            "refused",
            format!(
                "the dataset is missing the task's slices {missing:?}; it has {:?}",
                data.slices
            ),
        );
    }
    Ok(())
}

/// What labels a task compares with, as [`Dataset::target`] names it.
#[must_use]
pub fn target(extra: &Extra) -> &'static str {
    match extra.score {
        ScoreKind::Preference => "preference",
        _ if extra.target_range.is_some() => "value",
        _ => "class",
    }
}

/// Whether the data's labels are what the task's score compares with. What notes of old do not tell is left
/// to the evaluation.
fn answering(extra: &Extra, data: &Dataset) -> Verdict<()> {
    let needed = target(extra);
    let is_text = (needed, data.target.as_str()) == ("class", "text");
    if !data.target.is_empty() && data.target != needed && !is_text {
        return no(
            "refused",
            format!(
                "the task's metric '{}' requires labels of type {needed}, but dataset '{}' has labels of type {}; add the \
                 data again with `fieldmark data add --target {needed}`",
                extra.metric(),
                data.name,
                data.target
            ),
        );
    }
    let lacks = |name: &&&str| {
        let attributes = data.attributes.as_ref();
        attributes.is_some_and(|known| !known.iter().any(|held| held == **name))
    };
    if extra.score == ScoreKind::Preference
        && let Some(missing) = ["a", "b"].iter().find(lacks)
    {
        return no(
            "refused",
            format!(
                "the task compares pairs of models, but dataset '{}' has no attribute '{missing}' to identify one model of \
                 each pair; specify both columns with `fieldmark data add --attributes a,b`",
                data.name
            ),
        );
    }
    Ok(())
}

/// Whether the source's filter can pay, without charging it yet.
pub(crate) fn affordable(
    ctx: &Context<'_>,
    view: &TaskView,
    data: &Dataset,
) -> Result<Verdict<()>, StoreError> {
    Ok(super::charge::reserved(&ctx.view, view, &data.source)?.map(drop))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::release;
    use fieldmark_protocol::task::{ExternalModel, Recurrence, SuppliedScore};

    #[test]
    fn answers_count_where_the_runtime_or_the_trust_in_an_author_says_so() {
        let author = PublicKey::new([7; 32]);
        let of = |runtime: &str, vouched| {
            let release = Release {
                runtime: runtime.into(),
                ..release("1.0.0")
            };
            alone(&release, author, vouched).map_err(|error| error.message)
        };
        assert_eq!((of("onnx", false), of("python", true)), (Ok(()), Ok(())));
        assert!(of("python", false).unwrap_err().contains("runs Python"));
        assert!(
            of("mlx", true)
                .unwrap_err()
                .contains("'mlx', which is not supported in private tasks")
        );
    }

    #[test]
    fn a_series_of_ratings_neither_pins_weights_nor_follows_releases() {
        for (digest, follows_releases, is_supported) in
            [("", false, true), ("abc", false, false), ("", true, false)]
        {
            let mut task = Task::example().with_statistics(&[], &["field"], 50);
            task.recurrence = Some(Recurrence {
                period_ms: 60_000,
                windows: 3,
                rate_ppm: 1,
                label_delay_ms: 0,
                follows_releases,
            });
            let (extra, model) = (
                &mut task.statistics.extra,
                ExternalModel::parse("ollama:qwen3").unwrap(),
            );
            extra.supplied = Some(SuppliedScore {
                worst_micro: 0,
                best_micro: 1,
                description: String::new(),
            });
            extra.external = vec![ExternalModel {
                digest: digest.into(),
                ..model
            }];
            assert_eq!(supports_window(&task, Mode::Trusted).is_ok(), is_supported);
        }
    }

    #[test]
    fn a_task_that_goes_on_in_another_window_is_the_same() {
        let before = Task::example();
        let next = Task {
            window: before.window + 1,
            opens_at_ms: before.closes_at_ms,
            closes_at_ms: before.closes_at_ms + 1_000,
            ..before.clone()
        };
        assert_eq!(difference(&before, &next), None);
    }

    #[test]
    fn a_preference_needs_preferences_and_the_two_models_they_are_about() {
        let mut task = Task::example();
        let refused =
            |task: &Task, data: &Dataset| fitting(task, data, Mode::Isolated).map_err(|e| e.message);
        let mut data = Dataset {
            name: "chats".into(),
            slices: task.statistics.slices.clone(),
            target: "class".into(),
            attributes: Some(vec!["a".into()]),
            ..Dataset::default()
        };
        assert_eq!(refused(&task, &data), Ok(()));
        task.statistics.extra.score = ScoreKind::Preference;
        assert!(refused(&task, &data).unwrap_err().contains("--target preference"));
        data.target = "preference".into();
        assert!(refused(&task, &data).unwrap_err().contains("no attribute 'b'"));
        data.attributes = Some(vec!["a".into(), "b".into()]);
        assert_eq!(refused(&task, &data), Ok(()));
        data.attributes = None;
        assert_eq!(refused(&task, &data), Ok(()));
    }

    #[test]
    fn a_task_that_changed_says_how() {
        let before = Task::example();
        let changed = |change: &dyn Fn(&mut Task)| {
            let mut now = Task {
                window: 1,
                ..before.clone()
            };
            change(&mut now);
            difference(&before, &now).unwrap()
        };
        assert!(changed(&|t| t.privacy.epsilon_micro *= 2).starts_with("epsilon 2 at delta 1e-6 before, 4"));
        assert_eq!(changed(&|t| t.committee.reverse()), "different committee");
        assert_eq!(
            changed(&|t| t.statistics.records_max += 1),
            "different statistics"
        );
        assert!(changed(&|t| t.min_batch += 1).starts_with("different rules"));
        assert_eq!(changed(&|t| t.window = 0), "the same window was created twice");
    }
}
