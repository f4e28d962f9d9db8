//! From models to a measurement. Whatever can fail without a record's doing fails before the budget is reserved, and
//! costs nothing; from then on there is a report, whatever the records do to the models.

use fieldmark_api::challenges::{Mode, ScoredSums};
use fieldmark_fl::schema::{Measurement, Schema};
use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::NO_RELEASE;
use fieldmark_protocol::machine::{Batch, StoreError};
use fieldmark_protocol::release::Files;
use fieldmark_protocol::task::{SKEW_MS, Task, TaskKind};
use fieldmark_results::Remedy;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;

use super::time_charge::{self, TimeCharge};
use super::upload::recheck;
use super::{Contribution, Contributor, Payer, Schedule, State, WorkPlan, because, free_at, refund};
use crate::aggregation::params;
use crate::kernel::context::{Checked, Context, Work, invalid, or_refuse};
use crate::kernel::output::CommandError;
use crate::privacy::budgets;
use crate::privacy::datasets::{self, Pinned, Sealed};
use crate::registry::blobs::{self, Blobs};
use crate::series::campaigns::{self, Lesson};
use crate::series::consent::{self, Scope};
use crate::series::jobs::{Measured, ModelJob};

impl Contribution {
    /// The dataset as it was joined with.
    fn pinned(&self) -> Pinned {
        Pinned {
            name: self.dataset.clone(),
            source: self.source.clone(),
            version: self.version.clone(),
            split: self.split,
            label_map: self.label_map.clone(),
            charged: self.charged_data.clone(),
        }
    }
}

impl Contributor {
    /// Fetches the models that are missing, and tries them on their public samples once all are here.
    pub(super) fn try_models(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        view: &TaskView,
        contribution: &Contribution,
    ) -> Result<(), StoreError> {
        let (batch, task) = (contribution.batch(), &view.task);
        let runs_models = runs_models(ctx, view, contribution.mode)?;
        // The policy may have changed, or a release arrived, since the task was joined.
        if let Err(error) = crate::kernel::company_policy::task(ctx, task, contribution.mode, runs_models)? {
            return self.refuse(ctx, contribution, error);
        }
        if let Some(error) = crate::registry::access::earned::challenges::refusal(ctx, view)? {
            return self.refuse(ctx, contribution, error);
        }
        let (mut complete, is_table) = (true, campaigns::is_table(&ctx.view, view)?);
        for release in &task.statistics.releases {
            if is_table {
                // Its models are computed from the ledger, so only their records are needed.
                complete &= *release == NO_RELEASE || catalogue::release(&ctx.view, release)?.is_some();
            } else if !blobs::is_runnable(&ctx.view, release)? {
                complete = false;
                blobs.want(ctx, *release, Files::ToRun)?;
            }
        }
        // One schedule for the node: no record of another task may delay this one, its trial included. The steps of a trusted
        // campaign keep to it too: run beside an isolated task, their timing would reveal its load to the campaign's leader.
        let is_working = |work: &Work| matches!(work, Work::Trial(_) | Work::Evaluate(_));
        let is_taken = ctx.shared.jobs.values().any(is_working) || ctx.now < free_at(self.active.values());
        if !complete || is_taken {
            return Ok(());
        }
        let Some(lesson) = lesson(ctx, task)? else {
            return Ok(());
        };
        if let Err(error) = recheck(ctx, view, contribution)? {
            return self.refuse(ctx, contribution, error);
        }
        let job = ModelJob::Trial {
            batch,
            dataset: contribution.pinned(),
            statistics: Box::new(task.statistics.clone()),
            lesson,
        };
        ctx.compute(job, Work::Trial(batch));
        Ok(())
    }

    /// Ends a contribution that cannot be made, before its charge.
    fn refuse(
        &mut self,
        ctx: &mut Context<'_>,
        contribution: &Contribution,
        error: CommandError,
    ) -> Result<(), StoreError> {
        let mut failed = contribution.clone();
        failed.remedy = error.remedy;
        self.end(ctx, &failed, State::Failed, error.message.clone(), Batch::new());
        campaigns::unable(ctx, contribution, &error.message)
    }

    /// The models passed their samples: reserves the budget, in the same write as the time at which the report leaves.
    pub(crate) fn tried(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        batch: BatchId,
        result: Result<WorkPlan, String>,
    ) -> Result<(), StoreError> {
        let Some((contribution, view)) = self.waiting(ctx, batch, &State::Joined)? else {
            return Ok(());
        };
        if let Some(refreshed) = refreshed(ctx, &view, &contribution)? {
            // The trial is repeated, because the new version may declare another size.
            self.save(ctx, refreshed, Batch::new());
            return self.advance(ctx, blobs, batch);
        }
        if let Err(error) = recheck(ctx, &view, &contribution)? {
            return self.refuse(ctx, &contribution, error);
        }
        let may_be_trusted = match view.task.kind() {
            TaskKind::Campaign(_) => false,
            TaskKind::Challenge | TaskKind::Feedback(_) => {
                result.as_ref().is_ok_and(|plan| plan.worst_ms > 0)
            }
        };
        let planned = result.and_then(|plan| Ok((plan, Schedule::new(ctx.now, plan.worst_ms, &view.task)?)));
        let reserved = match planned {
            Ok((plan, schedule)) => self
                .charge_planned(ctx, &view, &contribution, plan)?
                .map(|charge| (schedule, charge)),
            Err(detail) if may_be_trusted => {
                Err(CommandError::new("refused", detail).with(Remedy::TrustedMode))
            }
            Err(detail) => Err(CommandError::new("refused", detail)),
        };
        match reserved {
            Ok((schedule, (writes, paid))) => {
                let reserved = Contribution {
                    state: State::Reserved,
                    schedule,
                    ..paid
                };
                self.save(ctx, reserved, writes);
                self.advance(ctx, blobs, batch)
            }
            Err(error) => self.refuse(ctx, &contribution, error),
        }
    }

    /// Charges a report with a noisy send time if it can, and otherwise without one.
    fn charge_planned(
        &mut self,
        ctx: &Context<'_>,
        view: &TaskView,
        contribution: &Contribution,
        plan: WorkPlan,
    ) -> Checked<(Batch, Contribution)> {
        if let Some((price, time)) = time_charge::decide(ctx, view, contribution, plan)?
            && let Ok(paid) = charge(ctx, view, contribution, Some(price))?
        {
            self.undrawn.insert(view.batch(), time);
            return Ok(Ok(paid));
        }
        charge(ctx, view, contribution, None)
    }

    /// Trusted mode: stores the sums of the scored records in the same write as their charge. The report leaves at once.
    pub(super) fn charge_scored(
        &mut self,
        ctx: &mut Context<'_>,
        view: &TaskView,
        contribution: &Contribution,
        scored: ScoredSums,
    ) -> Checked<()> {
        if (scored.task, &scored.version) != (view.id, &contribution.version) {
            let message = "the dataset or the task's window changed while the records were scored; nothing was charged, so \
                join again";
            return Ok(Err(CommandError::new("conflict", message)));
        }
        let schema = or_refuse!(Schema::new(&params::schema_params(&view.task)).map_err(invalid));
        let values = scored.values;
        let fitting = Measurement::new(&schema, values.clone());
        or_refuse!(fitting.map_err(|error| invalid(format!("the sums do not fit the task: {error}"))));
        let schedule = or_refuse!(Schedule::new(ctx.now, 0, &view.task).map_err(invalid));
        let (writes, paid) = or_refuse!(charge(ctx, view, contribution, None)?);
        if paid.admission != scored.admission {
            let message = "the records were not scored for the persons who are admitted to this window; nothing was charged, so \
                join again";
            return Ok(Err(CommandError::new("conflict", message)));
        }
        let charged = Contribution {
            state: State::Charged { values },
            schedule,
            isolation: scored.isolation,
            counts: Some(scored.counts),
            ..paid
        };
        self.save(ctx, charged, writes);
        Ok(Ok(()))
    }

    /// The models were evaluated. Where that failed, no record can have caused it, and a report of nothing takes the place
    /// of the measurement: whether one comes tells nothing.
    pub(crate) fn evaluated(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        batch: BatchId,
        result: Result<Measured, String>,
    ) -> Result<(), StoreError> {
        let Some((contribution, view)) = self.waiting(ctx, batch, &State::Reserved)? else {
            return Ok(());
        };
        let (measured, mut detail) = match result {
            Ok(measured) => (measured, String::new()),
            Err(cause) => {
                let entries = match view.task.round() {
                    Some(round) => usize::try_from(round.length).unwrap_or(0),
                    None => Schema::new(&params::schema_params(&view.task)).map_or(0, |schema| schema.len()),
                };
                (
                    Measured::from(vec![0; entries]),
                    format!("the report contains no records: {cause}"),
                )
            }
        };
        let Measured {
            values,
            counts,
            workload,
        } = measured;
        let noisy = self.undrawn.remove(&batch).and_then(|time| {
            let duration_ms = time.draw(workload?, &mut ChaCha20Rng::from_seed(ctx.random::<32>()))?;
            if ctx.now > contribution.schedule.from_ms.saturating_add(duration_ms) {
                detail.push_str("scoring was slower than in its trial, probably because of other load, so the report leaves later");
            }
            contribution.schedule.shortened(ctx.now, duration_ms)
        });
        let charged = Contribution {
            state: State::Charged { values },
            schedule: noisy.unwrap_or_else(|| contribution.schedule.done(ctx.now, &view.task)),
            detail,
            isolation: runs_models(ctx, &view, contribution.mode)?.then(|| ctx.shared.policy.sandbox.level()),
            counts,
            ..contribution
        };
        self.save(ctx, charged, Batch::new());
        self.advance(ctx, blobs, batch)
    }

    /// The charged version of the dataset was lost. An empty report would cost as much as a full one and expose the totals of the
    /// other companies, so none is sent.
    pub(crate) fn lost_data(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        cause: &str,
    ) -> Result<(), StoreError> {
        let Some((contribution, _)) = self.waiting(ctx, batch, &State::Reserved)? else {
            return Ok(());
        };
        let detail = because("no report was sent, and the charge was refunded", cause);
        self.withhold(ctx, &contribution, detail, true)?;
        campaigns::unable(ctx, &contribution, cause)
    }

    /// The contribution that a result is for, if it still waits for one.
    fn waiting(
        &self,
        ctx: &Context<'_>,
        batch: BatchId,
        state: &State,
    ) -> Result<Option<(Contribution, TaskView)>, StoreError> {
        let waiting = self.active.get(&batch).filter(|held| held.state == *state);
        let view = tasks::task(&ctx.view, &batch.task)?;
        Ok(waiting.cloned().zip(view))
    }

    /// Ends a contribution whose report never left, once it never can, and gives its charge back; says whether it did.
    pub(super) fn gave_up(
        &mut self,
        ctx: &mut Context<'_>,
        view: &TaskView,
        contribution: &Contribution,
    ) -> Result<bool, StoreError> {
        if !contribution.schedule.held_back {
            return Ok(false);
        }
        let batch = contribution.batch();
        let open = ledger_batch::batch(&ctx.view, batch)?.phase == Phase::Open;
        if open && ctx.now + SKEW_MS < view.task.closes_at_ms {
            return Ok(false);
        }
        let obstacle = self.obstacle(ctx, &view.task, contribution)?;
        let what = "the window closed before the report was sent, so the charge was refunded";
        self.withhold(ctx, contribution, because(what, &obstacle), false)?;
        Ok(true)
    }

    /// Ends a contribution of which nothing has left, and gives its charge back.
    pub(super) fn withhold(
        &mut self,
        ctx: &mut Context<'_>,
        contribution: &Contribution,
        detail: String,
        may_join_again: bool,
    ) -> Result<(), StoreError> {
        // One that has only joined holds no charge of its own.
        let writes = match contribution.schedule.held_back {
            true => refund::refunded(ctx, contribution, may_join_again)?,
            false => Batch::new(),
        };
        self.end(ctx, contribution, State::Failed, detail, writes);
        Ok(())
    }
}

/// Whether the node itself runs a task's models. In trusted mode the command does, in its own sandbox, except for feedback windows.
pub(super) fn runs_models(ctx: &Context<'_>, view: &TaskView, mode: Mode) -> Result<bool, StoreError> {
    Ok((mode == Mode::Isolated || view.task.replays_requests()) && !campaigns::is_table(&ctx.view, view)?)
}

/// An uncharged contribution to a followed challenge with the new version of its dataset, if there is one that costs no more.
fn refreshed(
    ctx: &Context<'_>,
    view: &TaskView,
    own: &Contribution,
) -> Result<Option<Contribution>, StoreError> {
    let Some(data) = datasets::declared(&ctx.view, &own.dataset)?.filter(|data| data.version != own.version)
    else {
        return Ok(None);
    };
    let Some(consent) = consent::of_task(&ctx.view, &view.id)? else {
        return Ok(None);
    };
    let payer = Payer::of(&ctx.view, view, &data, own.mode)?;
    let refreshed = Contribution {
        version: data.version,
        is_sampled: own.is_sampled && payer.is_sampled,
        ..own.clone()
    };
    let is_covered = matches!(consent.choice.scope, Scope::Challenge(_))
        && consent.choice.dataset == own.dataset
        && refreshed.payer() == payer
        && super::permitted(ctx, &consent, view)?.is_ok();
    Ok(is_covered.then_some(refreshed))
}

/// The write that charges a contribution to its source's budget, and the contribution with how it is paid.
fn charge(
    ctx: &Context<'_>,
    view: &TaskView,
    contribution: &Contribution,
    time: Option<TimeCharge>,
) -> Checked<(Batch, Contribution)> {
    let sealed = or_refuse!(Sealed::pinned(&ctx.view, &contribution.pinned())?);
    let data = sealed.declaration();
    let (payer, mut writes) = (contribution.payer(), Batch::new());
    let mut current = Payer::of(&ctx.view, view, &data, contribution.mode)?;
    // A step that an earlier release joined has no split.
    current.split = payer.split.and(current.split);
    if payer != current {
        let message = format!(
            "dataset '{}' has changed since this node joined the task with it",
            data.name
        );
        return Ok(Err(CommandError::new("conflict", message)));
    }
    let reserved = super::charge::reserved(ctx, view, (&payer, contribution.mode))?;
    let (mut filter, covered) = or_refuse!(reserved);
    if let Some(time) = time {
        or_refuse!(time.add_to(&ctx.view, view, &payer.source, &mut filter)?);
    }
    let time_charge = time.map(|time| time.id);
    budgets::put_filter(&mut writes, &payer.source, &filter);
    let admission = match payer.is_per_person {
        true => Some(or_refuse!(super::persons::pay(
            ctx,
            &mut writes,
            (view, &data),
            filter,
            time_charge
        )?)),
        false => None,
    };
    let paid = Contribution {
        admission,
        covered,
        time_charge: time_charge.or(contribution.time_charge),
        charged_data: Some(sealed),
        ..contribution.clone()
    };
    Ok(Ok((writes, paid)))
}

/// What a round of training asks for, with the weights that it begins from; nothing inside where the task is none, nothing at
/// all while a round that the task needs is not all here.
fn lesson(ctx: &Context<'_>, task: &Task) -> Result<Option<Option<Box<Lesson>>>, StoreError> {
    if task.round().is_none() {
        return Ok((!campaigns::awaits_outcome(&ctx.view, task)?).then_some(None));
    }
    let lesson = campaigns::lesson(&ctx.view, task)?;
    Ok(lesson.map(|lesson| Some(Box::new(lesson))))
}

/// Has the models evaluated on the dataset, or its gradients summed up.
pub(super) fn evaluate(
    ctx: &mut Context<'_>,
    task: &Task,
    contribution: &Contribution,
) -> Result<(), StoreError> {
    let batch = contribution.batch();
    if ctx.working_on(Work::Evaluate(batch)) {
        return Ok(());
    }
    let dataset = contribution.pinned();
    let job = match lesson(ctx, task)? {
        None => return Ok(()),
        Some(Some(lesson)) => ModelJob::Learn {
            batch,
            dataset,
            statistics: Box::new(task.statistics.clone()),
            lesson,
        },
        Some(None) => ModelJob::Evaluate {
            batch,
            dataset,
            releases: task.statistics.releases.clone(),
            slices: task.statistics.slices.clone(),
            schema: params::schema_params(task),
            extra: Box::new(task.statistics.extra.clone()),
            is_held_out: task.splits_dataset(),
        },
    };
    ctx.compute(job, Work::Evaluate(batch));
    Ok(())
}
