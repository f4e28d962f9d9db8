//! Turns the records, reports and budget changes of one input into entries of the audit log.

use std::collections::BTreeSet;

use fieldmark_api::audit::AuditEvent;
use fieldmark_fl::budget::{Charge, ChargeId, ChargeState, Filter};
use fieldmark_fl::privacy::{Delta, epsilon_of};
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::{campaigns, catalogue, tasks};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::{Structure, Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, Record, RecordId, wire};

use crate::aggregation::params;
use crate::kernel::audit::{Action, Appender, Cause, Entry, External, Item, Trail, consent_of, settings};
use crate::kernel::context::Context;
use crate::kernel::output::Event;
use crate::series::contributor::{self, Contribution};
use crate::{privacy::budgets, privacy::datasets};

/// A damaged value only costs the entry a name. Whoever needs the value itself has it repaired.
fn readable<T>(read: Result<Option<T>, StoreError>) -> Result<Option<T>, StoreError> {
    match read {
        Err(StoreError::Damaged(_)) => Ok(None),
        read => read,
    }
}

fn release_name(store: &dyn Read, id: &RecordId) -> Result<String, StoreError> {
    let view = readable(catalogue::release(store, id))?;
    Ok(view.map_or_else(
        || id.short(),
        |view| format!("{}@{}", view.release.name, view.release.version),
    ))
}

fn task_name(task: &Task) -> String {
    match task.kind() {
        TaskKind::Campaign(_) if task.is_selection() => format!("the selection round of '{}'", task.name),
        TaskKind::Campaign(_) if !task.is_comparison() => format!("a training round of '{}'", task.name),
        TaskKind::Feedback(_) if task.is_version_window() => {
            format!("version window '{}'", task.window_name())
        }
        TaskKind::Feedback(_) if task.is_early_window() => format!("early window '{}'", task.window_name()),
        TaskKind::Feedback(_) => format!("window {} of '{}'", task.window, task.name),
        TaskKind::Challenge | TaskKind::Campaign(_) => format!("'{}'", task.name),
    }
}

/// A record that this node signed.
fn record(store: &dyn Read, record: &Record, user: Option<Cause>) -> Result<Entry, StoreError> {
    let (kind, body) = (record.header().kind, Body::of(record));
    let task_id = match &body {
        Some(Body::Task(_)) => Some(record.id()),
        Some(Body::Challenge(challenge)) => Some(challenge.task),
        body => body.as_ref().and_then(Body::batch).map(|batch| batch.task),
    };
    let task = task_id
        .map(|id| readable(tasks::task(store, &id)))
        .transpose()?
        .flatten();
    let what = match (&body, &task) {
        (Some(Body::Cosignature(_)), Some(view)) => {
            format!("cosignature of the result of {}", task_name(&view.task))
        }
        (_, Some(view)) => format!("{} for {}", kind.name(), task_name(&view.task)),
        (Some(body), None) => summary(store, body)?.unwrap_or_else(|| kind.name().to_owned()),
        (None, None) => kind.name().to_owned(),
    };
    let consent = match (&body, &task) {
        (Some(Body::Task(_) | Body::Challenge(_)), Some(view)) => consent_of(&view.task),
        _ => None,
    };
    let mut entry = Entry::new(Action::Record(kind), what).id(record.id());
    entry.fields.task = task_id;
    entry.fields.to = vec!["public".to_owned()];
    Ok(entry.or_cause(user.or(consent)))
}

/// What a record is about, without its free text.
fn summary(store: &dyn Read, body: &Body) -> Result<Option<String>, StoreError> {
    Ok(Some(match body {
        Body::Profile(profile) => format!("display name '{}'", profile.name),
        Body::Certificate(certificate) => format!("certificate of node {}", certificate.node_key.short()),
        Body::Revocation(revocation) => format!("revocation of node {}", revocation.node_key.short()),
        Body::Release(release) => format!("release {}@{}", release.name, release.version),
        Body::Withdrawal(withdrawal) => {
            format!("withdrawal of {}", release_name(store, &withdrawal.release)?)
        }
        Body::Issue(issue) => format!("issue on {}", release_name(store, &issue.release)?),
        Body::Comment(comment) => format!("comment on issue {}", comment.issue.short()),
        Body::Endorsement(admission)
            if admission
                .role
                .starts_with(fieldmark_protocol::endorsement::INVITEE_PREFIX) =>
        {
            let verb = if admission.revoked {
                "revoked the admission of"
            } else {
                "admitted"
            };
            let series = admission.role.rsplit('.').next().unwrap_or_default();
            format!("{verb} {} to series {series}", admission.subject.short())
        }
        Body::Endorsement(endorsement) => {
            let verb = if endorsement.revoked {
                "revoked the endorsement of"
            } else {
                "endorsed"
            };
            format!("{verb} {} as {}", endorsement.subject.short(), endorsement.role)
        }
        Body::Submission(submission) => format!(
            "submission of {} to challenge {}",
            release_name(store, &submission.release)?,
            submission.challenge.short()
        ),
        Body::Decision(decision) => {
            let verb = if decision.accepted { "accepted" } else { "refused" };
            format!("{verb} submission {}", decision.submission.short())
        }
        Body::Campaign(campaign) => format!("campaign '{}'", campaign.name()),
        Body::Participation(participation) => {
            let view = readable(campaigns::campaign(store, &participation.campaign))?;
            let name = view.map_or_else(
                || participation.campaign.short(),
                |view| view.campaign.name().to_owned(),
            );
            let verb = if participation.leaves { "left" } else { "joined" };
            format!("{verb} campaign '{name}'")
        }
        _ => return Ok(None),
    }))
}

/// An entry with the dataset, mode and privacy parameters of a contribution.
fn about(mut entry: Entry, contribution: &Contribution, task: Option<&Task>) -> Entry {
    if let Some(task) = task {
        // The task of a round states the ε of all rounds together.
        let round = task.round().and_then(|_| params::check(task).ok());
        let round = round.zip(Delta::new(task.privacy.delta()).ok());
        let epsilon = round.map_or(task.privacy.epsilon(), |(rho, delta)| {
            (epsilon_of(rho, delta) * 100.0).ceil() / 100.0
        });
        entry = entry.privacy(epsilon, task.privacy.delta());
    }
    entry.fields.source = Some(contribution.source.clone());
    entry.fields.isolation = contribution.isolation;
    entry
        .task(contribution.task)
        .dataset(&contribution.dataset, &contribution.version)
        .mode(contribution.mode)
}

/// Why a contribution was started. Those of earlier versions do not say.
fn origin(contribution: &Contribution, task: Option<&Task>) -> Cause {
    let cause = contribution.cause.clone();
    cause.or_else(|| task.and_then(consent_of)).unwrap_or_default()
}

/// What the report to a round of a campaign holds.
fn round_content(store: &dyn Read, task: &Task) -> Result<&'static str, StoreError> {
    let is_first = task.round().is_some_and(|round| round.number == 0);
    let is_search = task
        .statistics
        .extra
        .structure()
        .is_some_and(Structure::searches_corpus);
    let view = match task.campaign_id().filter(|_| is_first || is_search) {
        Some(id) => readable(campaigns::campaign(store, &id))?,
        None => None,
    };
    Ok(match view.map(|view| view.campaign.kind()) {
        Some(CampaignKind::Additive | CampaignKind::Statistics | CampaignKind::Correction) => {
            "histograms of the columns and the label"
        }
        Some(CampaignKind::Head | CampaignKind::HeadImprovement) => "sums of features",
        Some(CampaignKind::LastLayer) => "statistics of the features, the classes and the losses",
        Some(CampaignKind::Embedding) => "sums of embeddings or of their products",
        Some(CampaignKind::Part) | None => "gradient",
    })
}

/// A report that is about to leave for the first time.
fn report(store: &dyn Read, metadata: &wire::ReportMetadata) -> Result<Entry, StoreError> {
    let (mut view, mut contribution) = (None, None);
    if let Ok(batch) = BatchId::from_wire(&metadata.task, metadata.window) {
        (view, contribution) = (tasks::task(store, &batch.task)?, contributor::kept(store, batch)?);
    }
    let task = view.as_ref().map(|view| &view.task);
    let (action, content) = match task.map(|task| (task, task.kind())) {
        Some((task, TaskKind::Campaign(_))) if !task.reads_held_out() => {
            (Action::Gradient, round_content(store, task)?)
        }
        Some((_, TaskKind::Feedback(_))) => (Action::Feedback, "report"),
        Some((_, TaskKind::Challenge | TaskKind::Campaign(_))) | None => (Action::Report, "report"),
    };
    let name = task.map_or_else(|| "an unknown task".to_owned(), task_name);
    let committee = task
        .iter()
        .flat_map(|task| &task.committee)
        .map(|seat| seat.identity);
    let scope = match task.and_then(|task| task.statistics.extra.structure()) {
        Some(structure) if structure.needs_corpus() => {
            "; its corpus is declared public, so only queries and judgements are protected"
        }
        Some(structure) if structure.public_corpus => "; a corpus that is declared public is not protected",
        _ => "",
    };
    let entry = Entry::new(action, format!("encrypted {content} for {name}{scope}"));
    let entry = entry.id(hex::encode(&metadata.report_id)).to(committee);
    Ok(match contribution {
        Some(contribution) => about(entry, &contribution, task).cause(origin(&contribution, task)),
        None => entry,
    })
}

/// The differences between a budget before and after an input.
fn budget(
    before: &dyn Read,
    after: &dyn Read,
    key: &[u8],
    user: Option<&Cause>,
) -> Result<Vec<Entry>, StoreError> {
    let filter = |store: &dyn Read| {
        let value = store.get(Column::Budgets, key)?;
        Ok::<_, StoreError>(value.and_then(|value| Filter::decode(&value).ok()))
    };
    let (old, new) = (filter(before)?, filter(after)?);
    let source = (key != budgets::ORGANISATION).then(|| String::from_utf8_lossy(key).into_owned());
    let mut entries = Vec::from_iter(limit(source.as_deref(), old.as_ref(), new.as_ref()));
    let Some(new) = new else {
        return Ok(entries);
    };
    for id in &new.changed_since(old.as_ref()) {
        let change = (old.as_ref().and_then(|old| old.charge(id)), new.charge(id));
        entries.extend(charge(after, id, change, user)?);
    }
    for entry in &mut entries {
        entry.fields.source.clone_from(&source);
    }
    Ok(entries)
}

fn limit(source: Option<&str>, old: Option<&Filter>, new: Option<&Filter>) -> Option<Entry> {
    let promise = |filter: &Filter| (filter.epsilon().value(), filter.delta().value());
    let whose = source.map_or_else(
        || "the organisation".to_owned(),
        |source| match old.or(new).is_some_and(Filter::is_per_person) {
            true => format!("each person in population '{source}'"),
            false => format!("data source '{source}'"),
        },
    );
    let (what, (epsilon, delta)) = match (old.map(promise), new.map(promise)) {
        (None, Some(new)) => (format!("created the budget of {whose}"), new),
        (Some(old), Some(new)) if old != new => (
            format!(
                "changed the budget of {whose} from epsilon {} at delta {:e}",
                old.0, old.1
            ),
            new,
        ),
        (Some(old), None) => (format!("removed the unused budget of {whose}"), old),
        _ => return None,
    };
    Some(Entry::new(Action::Budget, what).privacy(epsilon, delta))
}

/// A charge that starts or stops counting against its budget.
fn charge(
    store: &dyn Read,
    id: &ChargeId,
    (old, new): (Option<Charge>, Option<Charge>),
    user: Option<&Cause>,
) -> Result<Option<Entry>, StoreError> {
    let counting = |charge: Option<Charge>| charge.filter(|charge| charge.state != ChargeState::Refunded);
    let (action, verb, charge) = match (counting(old), counting(new)) {
        (None, Some(new)) if new.state == ChargeState::ChargedAgain => (Action::Charge, "charged again", new),
        (None, Some(new)) => (Action::Charge, "charged", new),
        (Some(old), None) => (Action::Refund, "refunded", old),
        _ => return Ok(None),
    };
    let contribution = readable(contributor::of_charge(store, id))?;
    let view = contribution
        .as_ref()
        .map(|one| readable(tasks::task(store, &one.task)));
    let task = view.transpose()?.flatten().map(|view| view.task);
    let name = task
        .as_ref()
        .map_or_else(|| "an unknown task".to_owned(), task_name);
    let is_free = charge.rho.units() == 0;
    let is_covered = contribution.as_ref().is_some_and(|one| one.covered.is_some());
    let is_time = contribution
        .as_ref()
        .is_some_and(|one| *id != contributor::charge_id(one.batch()));
    let what = match is_free {
        _ if is_time => {
            format!("{verb} for the noisy send time of {name}, within that task's epsilon and without refund")
        }
        true if is_covered => format!(
            "no {} for {name}, which the campaign's rounds paid for",
            action.name()
        ),
        false if is_covered => format!("{verb} for {name}, less what the campaign's rounds paid for"),
        true => format!(
            "no {} for {name}, which an earlier window paid for",
            action.name()
        ),
        false => format!("{verb} for {name}"),
    };
    let mut entry = Entry::new(action, what).or_cause(user.cloned());
    entry.fields.rho = Some(charge.rho.value());
    let Some(contribution) = contribution else {
        return Ok(Some(entry));
    };
    let is_first_charge = action == Action::Charge && charge.state != ChargeState::ChargedAgain;
    let cause = is_first_charge.then(|| origin(&contribution, task.as_ref()));
    let entry = about(entry, &contribution, task.as_ref()).or_cause(cause);
    Ok(Some(if is_free { entry.privacy(0.0, 0.0) } else { entry }))
}

/// An event that a command reports. Changes to the settings files have their own entries.
fn event(store: &dyn Read, event: &AuditEvent) -> Result<Option<Entry>, StoreError> {
    Ok(match event {
        AuditEvent::Settings | AuditEvent::Trust { .. } => None,
        AuditEvent::Approver { name, added } => {
            let change = if *added { "added" } else { "removed" };
            Some(Entry::new(
                Action::Approver,
                format!("{change} approver '{name}'"),
            ))
        }
        AuditEvent::InvitationDeclined { series, name } => {
            let what = format!("declined the invitation to '{name}'");
            Some(Entry::new(Action::InvitationDeclined, what).id(series))
        }
        AuditEvent::Backup => Some(Entry::new(
            Action::Backup,
            "started a backup of the identity key and the privacy budgets".to_owned(),
        )),
        AuditEvent::DataTransfer {
            command,
            hosts,
            dataset,
        } => {
            let what = format!("allowed '{command}' to send records to a model server");
            let mut entry = Entry::new(Action::DataTransfer, what);
            entry.fields.to.clone_from(hosts);
            if let Some(name) = dataset {
                let known = readable(datasets::dataset(store, name))?;
                entry = entry.dataset(name, known.as_ref().map_or("", |known| &known.version));
            }
            Some(entry)
        }
    })
}

/// What the log remembers between inputs.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// The trust policy that was in effect after the last input; `None` before the first.
    trust: Option<TrustPolicy>,
}

impl Audit {
    /// Appends the entries of one input. `before` is the store without that input's writes.
    pub(crate) fn flush(&mut self, ctx: &mut Context<'_>, before: &dyn Read) -> Result<(), StoreError> {
        let Trail { items, budgets, .. } = std::mem::take(&mut ctx.trail);
        let trust = &ctx.shared.policy.trust;
        let is_new_trust = self.trust.as_ref() != Some(trust);
        if !is_new_trust && items.is_empty() && budgets.is_empty() {
            return Ok(());
        }
        let mut log = Appender::open(before, ctx.now, &ctx.identity())?;
        if is_new_trust {
            settings::log_trust(&mut log, trust, &Cause::File)?;
            self.trust = Some(trust.clone());
        }
        // An approval precedes the charge that it allows.
        let mut later = Vec::new();
        for (item, user) in items {
            match item {
                Item::Entry(entry) if entry.fields.action == Action::ApprovalGiven.name() => {
                    log.append(entry.or_cause(user));
                }
                item => later.push((item, user)),
            }
        }
        let mut seen = BTreeSet::new();
        for (key, user) in budgets.iter().filter(|(key, _)| seen.insert(key)) {
            for entry in budget(before, &ctx.view, key, user.as_ref())? {
                log.append(entry.or_cause(user.clone()));
            }
        }
        for (item, user) in later {
            match item {
                Item::Entry(entry) => log.append(entry.or_cause(user)),
                Item::Record(record) => log.append(self::record(&ctx.view, &record, user)?),
                Item::Report(metadata) => {
                    // Retries send the same bytes again.
                    if log.is_first_sending(&metadata.report_id)? {
                        log.append(report(&ctx.view, &metadata)?);
                    }
                }
                Item::External(external) => log_external(&mut log, &external, user.unwrap_or_default())?,
            }
        }
        let (writes, damage) = log.finish();
        ctx.persist(writes);
        if let Some(damage) = damage {
            ctx.event(Event::SetAside(damage));
        }
        Ok(())
    }
}

fn log_external(log: &mut Appender<'_>, external: &External, user: Cause) -> Result<(), StoreError> {
    let External { event, settings } = external;
    if let Some(trust) = &settings.trust {
        settings::log_trust(log, trust, &Cause::File)?;
    }
    settings::log_policy(log, settings.policy.as_deref())?;
    if let AuditEvent::Trust { trust } = event {
        settings::log_trust(log, trust, &user)?;
    }
    if let Some(entry) = self::event(log.store(), event)? {
        log.append(entry.cause(user));
    }
    Ok(())
}

/// The writes that log an event while no node runs.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn external(
    store: &dyn Read,
    now_ms: u64,
    identity: &PublicKey,
    external: &External,
    user: Cause,
) -> Result<Batch, StoreError> {
    let mut log = Appender::open(store, now_ms, identity)?;
    log_external(&mut log, external, user)?;
    Ok(log.finish().0)
}
