//! `feedback import`: labels and ratings from a table go to the node, or into its spool if it is not running.

use std::collections::BTreeSet;

use fieldmark_api::feedback::{Feedback, FeedbackOutcome};
use fieldmark_node::home::Home;
use fieldmark_node::services::traffic::check_codes;
use fieldmark_node::services::traffic::import::{self, Columns};
use fieldmark_node_core::served::{self, labels::Preview};
use fieldmark_node_data::{ReadOptions, boolean};
use fieldmark_pipeline::binding::{Classes, bind_log};
use fieldmark_results::traffic::ServedModel;
use fieldmark_results::{Sample, Warning};
use serde::Serialize;

use crate::args::Global;
use crate::args::feedback::Import;
use crate::client::{Client, data_dir};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// The most ids, reasons or labels that are printed; `--json` has more.
pub(super) const LISTED_MAX: usize = 5;

/// Why an id in a table may differ from that of its request.
const ID_HINT: &str = "ids are case-sensitive, and spreadsheets drop leading zeros";
/// The most classes that an error lists.
const CLASSES_MAX: usize = 20;

/// The outcome of an import.
#[derive(Serialize)]
struct Summary<'a> {
    #[serde(flatten)]
    outcome: &'a FeedbackOutcome,
    /// The number of rows without a label or rating.
    empty: u64,
    sample: &'a Sample,
}

/// `feedback import`
pub(super) fn import(global: &Global, args: &Import, out: &Output) -> anyhow::Result<()> {
    let columns = Columns {
        id: args.id.clone(),
        label: args.label.clone(),
        rating: args.rating.clone(),
        scale: args.scale,
        comment: args.comment.clone(),
        withdraws: args.withdraw,
        time: args.time.clone(),
        label_time: args.label_time.clone(),
        keeps_last: args.keep_last,
        row: args.row.clone(),
        model: args.model.clone(),
    };
    let reading = ReadOptions {
        sheet: args.sheet.clone(),
        encoding: args.encoding.clone(),
        mapping: args.mapping.parse()?,
        ..ReadOptions::default()
    };
    reading
        .mapping
        .describe()
        .iter()
        .for_each(|note| out.note(&text::plain(note)));
    let (spinner, mut known) = (out.spinner(&format!("reading {}", args.file.display())), None);
    let mut is_class = |label: &str| {
        let mut classes = known
            .get_or_insert_with(|| models(global))
            .iter()
            .flat_map(|model| &model.labels);
        classes.any(|class| class == label)
    };
    let mut imported = import::read(&args.file, &columns, reading, &mut is_class)?;
    spinner.finish_and_clear();
    let mut sample = imported.sample;
    sample.notes.iter().for_each(|note| out.note(&text::plain(note)));
    let (mut outcome, empty) = (imported.outcome, imported.empty);
    let ids = imported.items.iter_mut().map(|item| &mut item.id);
    super::resolve_images(global, args.file.parent().unwrap_or(&args.file), ids);
    let preview = prepare(global, args, &mut imported.items, out)?;
    if args.dry_run {
        out.note("Dry run: nothing was stored.");
        outcome.merge(preview.outcome);
    } else {
        outcome.merge(send(global, &imported.items, out)?);
    }
    sample.unmatched_labels = args.label.as_ref().map_or(0, |_| outcome.unknown);
    if let Some(model) = labelled_model(global, args, &outcome, &preview.classes) {
        sample
            .warnings
            .extend(label_warnings(&model, args.label.as_ref(), &outcome));
    }
    for warning in &sample.warnings {
        out.warning(&text::plain(&warning.message));
    }
    out.result(
        &Summary {
            outcome: &outcome,
            empty,
            sample: &sample,
        },
        || outcome_text(&outcome, empty),
    )?;
    warn(&outcome, out);
    if outcome.accepted > 0 && args.label.is_some() && !args.dry_run {
        super::hints::after_labels(global, args.model.as_deref(), out);
    }
    verdict(global, args, &outcome, out)
}

/// Warns of feedback that may have gone to the wrong prediction.
pub(super) fn warn(outcome: &FeedbackOutcome, out: &Output) {
    if outcome.ambiguous > 0 {
        out.warning(&format!(
            "feedback on an id with several predictions went to the latest ({} of {}); choose another with --time",
            outcome.ambiguous, outcome.accepted
        ));
    }
}

/// The classifier whose requests got the labels, given the `classes` of those that were compared.
fn labelled_model(
    global: &Global,
    args: &Import,
    outcome: &FeedbackOutcome,
    classes: &BTreeSet<String>,
) -> Option<ServedModel> {
    if outcome.mapped_labels.is_empty() && outcome.unknown_labels.is_empty() {
        return None;
    }
    models(global).into_iter().find(|model| {
        args.model
            .as_ref()
            .is_none_or(|name| served::report::is_named(model, name))
            && !model.labels.is_empty()
            && outcome
                .mapped_labels
                .values()
                .all(|class| model.labels.contains(class))
            && model
                .labels
                .iter()
                .all(|class| classes.is_empty() || classes.contains(class))
    })
}

/// The warnings of the binding of the labels in a `column`, as they were stored.
pub(super) fn label_warnings(
    model: &ServedModel,
    column: Option<&String>,
    outcome: &FeedbackOutcome,
) -> Vec<Warning> {
    let (classes, column) = (
        Classes::new(&model.title(), &model.labels),
        column.map_or("", String::as_str),
    );
    bind_log(
        classes,
        column,
        &outcome.mapped_labels,
        &outcome.unknown_labels,
        outcome.accepted,
    )
    .warnings
}

/// Fails if no row could be used. Ids that match none of the stored traffic suggest the wrong column.
fn verdict(global: &Global, args: &Import, outcome: &FeedbackOutcome, out: &Output) -> anyhow::Result<()> {
    let has_no_traffic = || {
        super::stored(global)
            .is_ok_and(|(_, store)| served::traffic::models(&store).is_ok_and(|models| models.is_empty()))
    };
    if outcome.accepted + outcome.queued > 0 || outcome.unknown > 0 && (args.force || has_no_traffic()) {
        if outcome.unknown > 0 {
            out.note(&format!("If the unknown ids should match: {ID_HINT}."));
        }
        return Ok(());
    }
    let why = match (outcome.unknown_ids.first(), outcome.rejected_ids.iter().next()) {
        (_, Some((id, why))) => format!("no row could be used ('{id}': {why})"),
        (Some(id), None) => format!(
            "no id, such as '{id}', matches a stored request; check that '{}' has the ids that the requests were sent with \
             ({ID_HINT}), and that `fieldmark serve --feedback` or `feedback log` recorded them. Imported rows wait for their \
             predictions; if these are yet to be logged, --force makes this a success",
            args.id
        ),
        (None, None) => "no row has a label or a rating".to_owned(),
    };
    Err(Failure::new("no-match", format!("{}: {why}", args.file.display())).into())
}

/// Compares the items with the stored requests, and refuses what looks like the wrong column.
fn prepare(global: &Global, args: &Import, items: &mut [Feedback], out: &Output) -> anyhow::Result<Preview> {
    let is_queued = Client::connect(global)
        .and_then(|client| super::catch_up(&client))
        .is_err();
    let is_code = |label: &str| boolean(label).is_some() || label.parse::<f64>().is_ok();
    if is_queued
        && items
            .iter()
            .any(|item| !item.by_name && item.label.as_deref().is_some_and(is_code))
    {
        out.note("Numbers and booleans that are not classes are not scored, unless they are the model's own codes or the column is named after a class. Use --label-map to state their meaning.");
    }
    if is_queued && args.dry_run {
        out.note("The node is not running, so requests that it has not stored yet count as unknown.");
    }
    let preview = super::stored(global).and_then(|(home, store)| {
        let preview = import::prepare(&home, &store, items, (args.dry_run, is_queued))?;
        let mut models = served::traffic::models(&store)?;
        models.retain(|model| {
            preview.classes.is_empty() || model.labels.iter().all(|class| preview.classes.contains(class))
        });
        models.retain(|model| {
            args.model
                .as_ref()
                .is_none_or(|name| served::report::is_named(model, name))
        });
        for model in &models {
            let labels = items.iter().filter_map(|item| item.label.as_ref());
            if let Some(warning) = crate::commands::contract::unnamed_classes(model, labels) {
                out.warning(&warning);
            }
        }
        Ok((preview, models))
    });
    let (preview, mut models) = match preview {
        // A node that has never run has no store.
        Err(_) if is_queued && !args.dry_run => {
            items.iter_mut().for_each(import::restore_integer_id);
            Default::default()
        }
        preview => preview?,
    };
    // The labels must fit one of the classifiers whose requests they reach.
    models.retain(|model| !(args.force || preview.classes.is_empty() || model.labels.is_empty()));
    let refusals: Option<Vec<_>> = models
        .iter()
        .map(|model| check_codes(model, items).err())
        .collect();
    if let Some(refusal) = refusals.unwrap_or_default().first() {
        return Err(refusal.of(args.file.display()).into());
    }
    if preview.matched * 2 >= preview.labels || args.force {
        return Ok(preview);
    }
    let classes = Vec::from_iter(preview.classes.iter().take(CLASSES_MAX).cloned());
    let message = format!(
        "{}: {} of {} checked values in the column '{}' are classes of the model ({}{}); nothing was imported. Choose another \
         column, map its values with --label-map VALUE=CLASS, or pass --force to store the other labels, which are not scored",
        args.file.display(),
        preview.matched,
        preview.labels,
        args.label.as_deref().unwrap_or_default(),
        text::joined(&classes),
        if preview.classes.len() > CLASSES_MAX {
            ", …"
        } else {
            ""
        }
    );
    Err(Failure::new("invalid", message).into())
}

/// The served models, as far as they are known.
fn models(global: &Global) -> Vec<ServedModel> {
    // A stopped node has only what it stored earlier.
    let _ = Client::connect(global).and_then(|client| super::catch_up(&client));
    let models = super::stored(global).and_then(|(_, store)| Ok(served::traffic::models(&store)?));
    models.unwrap_or_default()
}

/// `None` in place of the error that the node is not running.
pub(super) fn unless_stopped<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if classify(&error).0 == Exit::NoNode => Ok(None),
        result => result.map(Some),
    }
}

/// Passes feedback to the node in chunks. What a stopped node does not take is queued.
pub(super) fn send(global: &Global, items: &[Feedback], out: &Output) -> anyhow::Result<FeedbackOutcome> {
    let mut client = unless_stopped(Client::connect(global))?;
    let (mut outcome, bar) = (
        FeedbackOutcome::default(),
        out.bar(items.len() as u64, "importing"),
    );
    for items in import::chunks(items) {
        match client
            .as_ref()
            .map(|client| client.post::<FeedbackOutcome>("served/labels", &import::request_body(items)?))
        {
            Some(Ok(stored)) => outcome.merge(stored.into_read()),
            failed => {
                unless_stopped(failed.transpose())?;
                client = None;
                outcome.merge(import::queue(&Home::open(&data_dir(global)?)?, items)?);
            }
        }
        bar.inc(items.len() as u64);
    }
    bar.finish_and_clear();
    Ok(outcome)
}

fn listed(items: impl Iterator<Item = String>, all: u64) -> String {
    let shown: Vec<String> = items.take(LISTED_MAX).collect();
    let more = if all > shown.len() as u64 {
        ", … (--json lists up to 1,000)"
    } else {
        ""
    };
    format!("{}{more}", text::joined(&shown))
}

pub(super) fn mapped_text(outcome: &FeedbackOutcome) -> String {
    let pairs = outcome.mapped_labels.iter();
    listed(
        pairs.map(|(label, class)| format!("{label} → {class}")),
        outcome.mapped_labels.len() as u64,
    )
}

/// A count and what it counts; empty for 0, which hides its field.
pub(super) fn line(count: u64, what: &str) -> String {
    if count > 0 {
        format!("{count}{what}")
    } else {
        String::new()
    }
}

pub(super) fn outcome_text(outcome: &FeedbackOutcome, empty: u64) -> String {
    let unknown = listed(outcome.unknown_ids.iter().cloned(), outcome.unknown);
    let rejected = listed(
        outcome
            .rejected_ids
            .iter()
            .map(|(id, why)| format!("{id} ({why})")),
        outcome.rejected,
    );
    let mut labels = Vec::from_iter(&outcome.unknown_labels);
    labels.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let frequent = listed(
        labels.iter().map(|(label, count)| format!("'{label}' ({count})")),
        labels.len() as u64,
    );
    let is_queued = outcome.queued > 0 && outcome.accepted == 0;
    text::fields(&[
        (
            "accepted",
            if is_queued {
                String::new()
            } else {
                outcome.accepted.to_string()
            },
        ),
        (
            "queued",
            line(
                outcome.queued,
                "; the node is not running, and matches them when it starts",
            ),
        ),
        (
            "corrected",
            line(outcome.corrected, " replaced a different label or rating"),
        ),
        (
            "late",
            line(
                outcome.late,
                " came after their window was reported, and count locally only",
            ),
        ),
        ("mapped labels", mapped_text(outcome)),
        ("empty", line(empty, " without a value")),
        (
            "unknown ids",
            line(
                outcome.unknown,
                &format!(" waiting for a prediction (not logged yet, not sampled or expired): {unknown}"),
            ),
        ),
        ("rejected", line(outcome.rejected, &format!(": {rejected}"))),
        (
            "unknown labels",
            line(
                outcome.unknown_labels.values().sum(),
                &format!(" not among the model's classes, and not scored: {frequent}"),
            ),
        ),
    ])
}
