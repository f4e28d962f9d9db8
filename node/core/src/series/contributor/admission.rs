//! Whether a report may leave ([`may_report`]), and whether a dataset and the clock allow making one.

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::challenges::Mode;
use fieldmark_fl::privacy::{Delta, Rho, epsilon_of};
use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{ChallengeView, TaskView};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::membership::Rejection;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Eligibility, SKEW_MS, ScoreKind, Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_results::Remedy;

use super::{Payer, State, available_ms, charge, free_at, kept, under_way};
use crate::aggregation::committee::CertifiedCommittee;
use crate::aggregation::signing;
use crate::kernel::context::{Checked, Context, or_refuse, refuse_with};
use crate::kernel::output::CommandError;
use crate::kernel::own_log;
use crate::privacy::datasets::Declaration;
use crate::privacy::populations;
use crate::registry::lifecycle::phase_name;
use crate::series::consent::{Choice, Consent, Scope};
use crate::series::join::{Join, Joined};
use crate::series::restore;
use crate::{aggregation::member, privacy::datasets, series::campaigns, series::feedback};

mod fit;

use fit::fits;
pub use fit::{fitting, has_column, measurable, target};

type Verdict<T> = Result<T, CommandError>;

fn no<T>(message: impl Into<String>) -> Verdict<T> {
    Err(CommandError::new("refused", message))
}

/// Decides whether a report may leave, by consent, trust, mode, keys, policy, approval and budget, and returns its recipients.
///
/// It runs for the preview, the join, each window, the charge and every upload, and reads no dataset. `payer` is
/// `None` for a standing consent that is being given, whose windows are still to come.
pub(in crate::series) fn may_report(
    ctx: &Context<'_>,
    consent: &Consent,
    view: &TaskView,
    mode: Mode,
    payer: Option<&Payer>,
) -> Checked<CertifiedCommittee> {
    let (store, task) = (&ctx.view, &view.task);
    or_refuse!(is_current(task));
    or_refuse!(consent.objection(store, view)?.map_or(Ok(()), no));
    let trust = consent.trust(&ctx.shared.policy.trust);
    if let Some(gap) = crate::kernel::coverage::gap(store, &trust, task)? {
        return refuse_with("refused", gap, Remedy::TrustAggregator);
    }
    or_refuse!(takes_unlabelled(task).and_then(|()| allowed(ctx, &trust, task)));
    if mode == Mode::Trusted {
        or_refuse!(consent.check_basis(ctx, view)?);
    }
    // Only a consent to the whole series takes its windows or steps into trusted mode.
    let is_agreed = mode == Mode::Isolated || mode == consent.choice.mode;
    or_refuse!(match consent.choice.scope {
        Scope::Feedback(_) | Scope::Dataset { .. } if is_agreed => supports_window(task, mode),
        // In either mode, the node computes the reports of a campaign itself.
        Scope::Campaign if is_agreed => supports(task, Mode::Isolated),
        _ => supports(task, mode),
    });
    let committee = or_refuse!(CertifiedCommittee::check(store, task)?.map_err(CommandError::from));
    let runs_models = super::measure::runs_models(ctx, view, mode)?;
    or_refuse!(crate::kernel::company_policy::task(ctx, task, mode, runs_models)?);
    if mode == Mode::Isolated {
        or_refuse!(checkable(ctx, task)?);
    }
    or_refuse!(payer.map_or(Ok(()), |payer| has_unit(ctx, task, payer.is_per_person)));
    let dataset = payer.map(|payer| payer.dataset.as_str());
    or_refuse!(crate::series::approval::check(
        ctx,
        consent,
        (view, dataset),
        (mode, runs_models)
    )?);
    // The remaining checks decide whether to charge, and a charged report has passed them.
    if payer.map_or(Ok(false), |payer| charge::is_paid(store, view, &payer.source))? {
        return Ok(Ok(committee));
    }
    or_refuse!(eligible(ctx, view)?);
    or_refuse!(crate::registry::access::earned::challenges::refusal(ctx, view)?.map_or(Ok(()), Err));
    let Some(payer) = payer else {
        let cost = charge::cost(view, false).unwrap_or(Rho::ZERO);
        return Ok(consent
            .affords(store, (&view.id, cost), Rho::ZERO)?
            .map(|()| committee));
    };
    or_refuse!(restore::accounted(store, view)?);
    or_refuse!(feedback::agreed(store, view)?);
    let cost = or_refuse!(payable(ctx, view, payer)?);
    let reserve = or_refuse!(campaigns::reserve(store, view, payer.is_sampled)?);
    let (cost, reserve) = super::parallel::with_reserve(ctx, view, (payer, mode), (cost, reserve))?;
    // A challenge window counts from its join, and the owner may join one beyond the limit.
    let is_limited = match task.kind() {
        TaskKind::Campaign(_) => true,
        TaskKind::Challenge | TaskKind::Feedback(_) => !consent.is_joined(&view.id),
    };
    if is_limited {
        or_refuse!(consent.affords(store, (&view.id, cost), reserve)?);
    }
    Ok(charge::reserved(ctx, view, (payer, mode))?.map(|_| committee))
}

/// Refuses a retired task.
fn is_current(task: &Task) -> Verdict<()> {
    let refusal = |reason| no(format!("{reason}; its operator must create it again"));
    task.retirement().map_or(Ok(()), refusal)
}

/// Whether the task and the policy allow a report with or without persons.
fn has_unit(ctx: &Context<'_>, task: &Task, is_per_person: bool) -> Verdict<()> {
    if is_per_person {
        return Ok(());
    }
    if task.statistics.extra.per_person {
        return no_with(
            "the task requires one contribution per person, but the data has no persons",
            Remedy::AddPersons,
        );
    }
    ctx.shared.policy.company.allows_records()
}

/// What a report costs, unless its source does not take its unit or the policy forbids the cost of sampling.
fn payable(ctx: &Context<'_>, view: &TaskView, payer: &Payer) -> Checked<Rho> {
    if !payer.is_per_person {
        or_refuse!(populations::takes_records(&ctx.view, &payer.source)?);
        if let Some(data) = datasets::declared(&ctx.view, &payer.dataset)? {
            or_refuse!(populations::covers(&ctx.view, &data)?);
        }
    }
    let (cost, most) = (
        or_refuse!(charge::cost(view, payer.is_sampled)),
        ctx.shared.policy.epsilon_max,
    );
    let delta = Delta::new(view.task.privacy.delta())
        .ok()
        .filter(|_| payer.is_sampled);
    Ok(
        match delta
            .map(|delta| epsilon_of(super::with_time(view, cost), delta))
            .filter(|epsilon| *epsilon > most)
        {
            Some(epsilon) => no(format!(
                "the dataset's declared size exceeds records_max, and a sample of it costs epsilon {}, but `epsilon_max` in config.toml allows at most {most}",
                format_epsilon(epsilon)
            )),
            None => Ok(cost),
        },
    )
}

/// A dataset with the label map of a join.
fn registered(ctx: &Context<'_>, consent: &Consent, dataset: &str) -> Checked<Declaration> {
    let missing = CommandError::new("not-found", format!("dataset '{dataset}' not found"));
    let data = datasets::declared(&ctx.view, dataset)?.map(|data| data.with_label_map(consent.label_map()));
    Ok(data.ok_or_else(|| missing.with(Remedy::AddDataset)))
}

/// The checks of a join that need no data. Its limit is checked with the data, where the messages are right.
pub(in crate::series) fn offered(
    ctx: &Context<'_>,
    mut consent: Consent,
    view: &TaskView,
    mode: Mode,
    join: &Join,
) -> Checked<Joined> {
    consent.choice.epsilon_max = None;
    or_refuse!(may_report(ctx, &consent, view, mode, None)?);
    Ok(join.check_open(&view.task).map(|()| Joined::Later))
}

/// The dataset of a standing consent, if it can be given.
pub(in crate::series) fn suited(
    ctx: &Context<'_>,
    consent: &Consent,
    view: &TaskView,
) -> Checked<Declaration> {
    let data = or_refuse!(registered(ctx, consent, &consent.choice.dataset)?);
    or_refuse!(may_report(ctx, consent, view, consent.choice.mode, None)?);
    or_refuse!(has_unit(ctx, &view.task, data.has_persons));
    let cost = or_refuse!(payable(
        ctx,
        view,
        &Payer::of(&ctx.view, view, &data, consent.choice.mode)?
    )?);
    or_refuse!(consent.affords(&ctx.view, (&view.id, cost), Rho::ZERO)?);
    Ok(fits(&view.task, &data, consent.choice.mode).map(|()| data))
}

/// Whether a standing consent and its dataset allow a report to a window.
pub(in crate::series) fn permitted(ctx: &Context<'_>, consent: &Consent, view: &TaskView) -> Checked<()> {
    let Choice { dataset, mode, .. } = &consent.choice;
    let data = or_refuse!(registered(ctx, consent, dataset)?);
    or_refuse!(may_report(
        ctx,
        consent,
        view,
        *mode,
        Some(&Payer::of(&ctx.view, view, &data, *mode)?)
    )?);
    Ok(fits(&view.task, &data, *mode))
}

/// The dataset whose source is to be charged, when this node may and can join with it now.
pub(super) fn admissible(
    ctx: &Context<'_>,
    consent: &Consent,
    (view, dataset): (&TaskView, &str),
    mode: Mode,
) -> Checked<Declaration> {
    if let Some(before) = kept(&ctx.view, view.batch())?.filter(|own| own.state != State::Failed) {
        return Ok(Err(before.conflict(&view.task.name)));
    }
    // The report of a node that is still unknown to others would be refused, and its charge wasted.
    or_refuse!(own_log::silence(ctx)?.map_or(Ok(()), Err));
    let data = or_refuse!(registered(ctx, consent, dataset)?);
    // A window's requests are charged to the budget of its series, and to no other.
    let is_window = feedback::members(&ctx.view, view.batch())?.is_some();
    if consent.enrolment().map(|own| own.dataset.as_str()) != is_window.then_some(dataset)
        || is_window != feedback::is_served(&view.task, dataset)
    {
        return Ok(no(
            "this window takes this node's served requests, and no dataset",
        ));
    }
    if !is_window {
        or_refuse!(consent.check_first_report(&ctx.view, view)?);
    }
    // A larger budget does not help if the dataset or the time is wrong, so it is named last.
    let paid = match may_report(
        ctx,
        consent,
        view,
        mode,
        Some(&Payer::of(&ctx.view, view, &data, mode)?),
    )? {
        Err(error) if error.code != "budget" => return Ok(Err(error)),
        verdict => verdict,
    };
    or_refuse!(fits(&view.task, &data, mode));
    if consent.is_duplicate(view) {
        return Ok(no("the same window was created twice"));
    }
    Ok(in_time(ctx, view, mode)?.and(paid).map(|_| data))
}

/// Whether the window is open, and this node has time for it.
fn in_time(ctx: &Context<'_>, view: &TaskView, mode: Mode) -> Checked<()> {
    let clock = ctx.shared.clocks.remark("this machine");
    if ctx.now + SKEW_MS < view.task.opens_at_ms {
        let wait = super::schedule::span(view.task.opens_at_ms - ctx.now);
        return Ok(no(format!(
            "the task is registered and opens in about {wait}; join it then{clock}"
        )));
    }
    if ctx.now + SKEW_MS >= view.task.closes_at_ms {
        return Ok(no(format!("the window is closed{clock}")));
    }
    let phase = ledger_batch::batch(&ctx.view, view.batch())?.phase;
    if phase != Phase::Open {
        return Ok(no(format!("the batch is already {}", phase_name(&phase))));
    }
    // A refusal that depended on a noisy send time would show whether it has been drawn, and so when scoring ended.
    let free_at = free_at(
        under_way(&ctx.view)?
            .iter()
            .filter(|own| own.time_charge.is_none()),
    );
    let is_scheduled = match view.task.kind() {
        TaskKind::Campaign(_) => true,
        TaskKind::Challenge | TaskKind::Feedback(_) => mode == Mode::Isolated,
    };
    if is_scheduled && free_at > ctx.now && available_ms(&view.task, free_at) == 0 {
        let message = format!(
            "this node evaluates one isolated task at a time, and is busy for another {} s, until this window has closed",
            (free_at - ctx.now).div_ceil(1_000)
        );
        return refuse_with("refused", message, Remedy::AvoidQueue);
    }
    Ok(Ok(()))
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
    no(format!("the challenge '{}' {why}", challenge.challenge.name))
}

/// Whether a feedback window can be evaluated in this mode.
fn supports_window(task: &Task, mode: Mode) -> Verdict<()> {
    let (releases, extra) = (&task.statistics.releases, &task.statistics.extra);
    let is_pinned = extra
        .external
        .iter()
        .any(|model| !model.digest.is_empty() || !model.quantization.is_empty());
    let follows = task.follows_releases();
    let why = match (task.reports_ratings(), releases.len(), extra.external.len()) {
        (true, ..) if is_pinned || follows => {
            "ratings belong to the model that was served, so their series can neither pin weights nor follow releases; its \
             operator must create it again"
        }
        (true, 1, 0) | (true, 0, 1) if mode == Mode::Isolated => {
            let why = "this series reports ratings, which belong to the responses that were served, so the served model must be trusted";
            return no_with(why, Remedy::TrustedMode);
        }
        (true, 1, 0) | (true, 0, 1) => return Ok(()),
        (false, _, 0) if extra.prompt.is_none() && extra.score != ScoreKind::Preference => return Ok(()),
        (false, ..) if extra.scores_logs() && extra.score != ScoreKind::Preference && !is_pinned => {
            let why = "this series scores the logged predictions of a model that cannot be replayed, so that model must be trusted";
            return match mode {
                Mode::Isolated => no_with(why, Remedy::TrustedMode),
                Mode::Trusted => Ok(()),
            };
        }
        _ => "a feedback series must measure releases against labels, or the ratings of one model",
    };
    no(why)
}

/// Whether a task can be joined on its own in this mode.
///
/// # Errors
/// `refused`, naming the mode that can.
pub fn supports(task: &Task, mode: Mode) -> Result<(), CommandError> {
    is_current(task)?;
    let extra = &task.statistics.extra;
    let join = |series: &str| Remedy::Join {
        series: series.into(),
    };
    match (mode, task.kind()) {
        (Mode::Trusted, TaskKind::Feedback(_)) => {
            return no_with("this is a feedback series", join("feedback"));
        }
        (Mode::Trusted, TaskKind::Campaign(_)) => {
            return no_with("this task is a step of a campaign", join("campaign"));
        }
        (Mode::Trusted, TaskKind::Challenge) | (Mode::Isolated, _) => {}
    }
    match mode {
        Mode::Isolated if extra.supplied.is_some() => no_with(
            "contributors compute this challenge's scores themselves",
            Remedy::SupplyScores,
        ),
        Mode::Isolated
            if extra
                .structure()
                .is_some_and(|structure| structure.candidates > 0) =>
        {
            no_with(
                "this challenge reranks BM25 candidates, and the time to find those depends on the queries",
                Remedy::TrustedMode,
            )
        }
        Mode::Isolated if extra.prompt.is_some() => no_with(
            "this challenge has a prompt, whose templates and servers run outside the isolation of models",
            Remedy::TrustPrompt,
        ),
        _ => Ok(()),
    }
}

fn no_with(message: impl Into<String>, remedy: Remedy) -> Verdict<()> {
    Err(CommandError::new("refused", message).with(remedy))
}

/// What the owner's policy and the task's own list say.
fn allowed(ctx: &Context<'_>, trust: &TrustPolicy, task: &Task) -> Verdict<()> {
    if !trust.protects(task) {
        return no_with(
            "your trust policy includes none of this committee's aggregators, so the report's privacy is not guaranteed",
            Remedy::TrustAggregator,
        );
    }
    let policy = &ctx.shared.policy;
    let (epsilon, most) = (task.privacy.epsilon(), policy.epsilon_max);
    if epsilon > most {
        return no(format!(
            "the task requires epsilon {epsilon}, but `epsilon_max` in config.toml allows at most {most}"
        ));
    }
    let (delta, most) = (task.privacy.delta(), policy.delta_max);
    if most > 0.0 && delta > most {
        return no(format!(
            "the task requires delta {delta:e}, but `delta_max` in config.toml allows at most {most:e}"
        ));
    }
    let (records, most) = (task.statistics.records_max, policy.records_max);
    if most > 0 && records > most {
        return no(format!(
            "a report for this task covers up to {records} records, but `records_max` in config.toml allows at most {most}"
        ));
    }
    Ok(())
}

/// Whether a feedback window has a place for predictions without a truth. Where it has none, they would be missing from its
/// count.
fn takes_unlabelled(task: &Task) -> Verdict<()> {
    if task.counts_unlabelled() {
        return Ok(());
    }
    no(format!(
        "the feedback windows of '{}' do not support unlabelled predictions; the operator must create the series again",
        task.name
    ))
}

/// Whether each model answers a record by that record alone: programs where this node's owner vouches for their author, others
/// by how they run. Releases that are not known here yet are asked about again once they are.
pub(in crate::series) fn checkable(ctx: &Context<'_>, task: &Task) -> Checked<()> {
    for id in &task.statistics.releases {
        let Some(found) = catalogue::release(&ctx.view, id)? else {
            continue;
        };
        let author = found.author;
        let vouched = author == ctx.identity() || ctx.shared.policy.trust.authors.contains(&author);
        or_refuse!(alone(&found.release, author, vouched));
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
    no(message)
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
             cannot be checked",
            runtime.title()
        );
        return no_with(
            message,
            Remedy::TrustAuthor {
                author: author.to_string(),
            },
        );
    }
    Ok(())
}

/// Whether the task's list or its endorsers admit this identity.
fn eligible(ctx: &Context<'_>, TaskView { id, task, .. }: &TaskView) -> Checked<()> {
    // A rejection is unsigned, so it counts only while no other peer accepts this node.
    if ctx.shared.is_removal_reported && ctx.shared.connected.is_empty() {
        return Ok(no(Rejection::Removed.to_string()));
    }
    let eligible = member::eligible(&ctx.view, (id, task), &ctx.identity())?;
    Ok(match (&task.eligibility, eligible) {
        (_, Some(true)) => Ok(()),
        (Eligibility::EndorsedBy(_), found) => {
            let why = if found.is_none() {
                "this node has seen no endorsement of this identity by any of them"
            } else {
                "this identity's endorsement has expired, expires before the window closes, or was revoked"
            };
            let message = format!(
                "the task only accepts reports from identities that its endorsers have endorsed; {why}"
            );
            no_with(message, Remedy::RequestAdmission)
        }
        (Eligibility::Invited(_), None) => no(
            "only invited companies may report, and this identity has not redeemed an invite to this series; \
             ask its operator for one",
        ),
        (Eligibility::Invited(_), _) => no("this identity's invite to the series was cancelled"),
        (Eligibility::Members, _) => no("the task only accepts reports from members of the private network"),
        _ => no("this identity is not on the task's list of eligible contributors"),
    })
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
                early_window: 0,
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
}
