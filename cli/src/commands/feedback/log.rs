//! `feedback log`: a prediction log goes to the node, or into its spool if it is not running. One thread reads while another stores.

use std::sync::mpsc::{self, Receiver};

use anyhow::Context as _;
use fieldmark_node::home::Home;
use fieldmark_node::services::traffic::log::table::{LogReader, Progress, Source};
use fieldmark_node::services::traffic::log::{Fields, LogOutcome, ModelOptions, Syntax, Target};
use fieldmark_node_data::{NO_COLUMN, ReadOptions};
use fieldmark_protocol::machine::Read;
use fieldmark_results::Sample;
use fieldmark_spool::{Content, Spool};
use serde::Serialize;

use super::import::{LISTED_MAX, line, mapped_text, unless_stopped};
use crate::args::Global;
use crate::args::feedback::Log;
use crate::client::{Client, data_dir};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// The most characters of a list of classes or columns.
const SHOWN_MAX: usize = 400;

#[derive(Default, Serialize)]
struct Delivered {
    #[serde(flatten)]
    outcome: LogOutcome,
    /// The number of rows in the spool of a stopped node.
    queued: u64,
}

#[derive(Serialize)]
struct Summary<'a> {
    model: String,
    classes: &'a [String],
    prediction: String,
    inputs: &'a [String],
    warnings: Vec<String>,
    sample: &'a Sample,
    #[serde(flatten)]
    progress: &'a Progress,
    #[serde(flatten)]
    delivered: Delivered,
}

/// `feedback log`
pub(super) fn log(global: &Global, args: &Log, out: &Output) -> anyhow::Result<()> {
    let home = Home::open(&data_dir(global)?)?;
    // The spool may hold the model's description.
    let client =
        unless_stopped(Client::connect(global).and_then(|client| super::catch_up(&client).map(|()| client)))?;
    let mut reader = open(&home, args)?;
    reader
        .notes()
        .iter()
        .for_each(|note| out.note(&text::plain(note)));
    let (spinner, spool) = (out.spinner("logging"), Spool::new(home.path()));
    let delivered = std::thread::scope(|scope| {
        let (batches, received) = mpsc::sync_channel(0);
        let storing = scope.spawn(|| deliver(client, &spool, received));
        while let Some(content) = reader.next_batch()? {
            spinner.set_message(format!("read {} rows", reader.progress.rows));
            if !args.dry_run && batches.send(content).is_err() {
                break;
            }
        }
        drop(batches);
        let delivered = storing
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        delivered.context("not all rows were logged; the command is safe to repeat")
    });
    spinner.finish_and_clear();
    let delivered = delivered?;
    let of_labels =
        super::import::label_warnings(reader.model(), args.label.as_ref(), &delivered.outcome.labels);
    let summary = Summary {
        model: reader.model().title(),
        classes: &reader.model().labels,
        prediction: reader.describe(),
        inputs: reader.inputs(),
        warnings: reader
            .warnings()
            .into_iter()
            .chain(of_labels.into_iter().map(|own| own.message))
            .collect(),
        sample: &reader.sample,
        progress: &reader.progress,
        delivered,
    };
    for note in &reader.sample.notes {
        out.note(&text::plain(note));
    }
    for warning in &summary.warnings {
        out.warning(&text::plain(warning));
    }
    if args.dry_run {
        out.note("Dry run: nothing was stored.");
    }
    out.result(&summary, || summary.text())?;
    if summary.delivered.outcome.predictions.in_windows > 0 {
        super::warn_of_overlap(global, out);
    }
    let stored = &summary.delivered.outcome.predictions;
    if args.replace && stored.replaced == 0 && stored.repeated > 0 {
        let message = "nothing was replaced: these requests were served, not logged";
        return Err(Failure::new("refused", message).into());
    }
    summary.warn(args, out);
    summary.check(args, out)?;
    if summary.delivered.outcome.predictions.in_windows > 0
        && !out.is_json()
        && let Ok(client) = Client::connect(global)
    {
        super::first_window::advise_report(&client, &reader.model().name, out);
    }
    Ok(())
}

fn open(home: &Home, args: &Log) -> anyhow::Result<LogReader> {
    if args.prediction.is_none() && args.probabilities.is_empty() {
        let message = "name the model's predictions with --prediction or --probabilities. To measure a model on labelled data without \
                       predictions, use `fieldmark evaluate`, or `fieldmark feedback join` with --dataset for a private report";
        return Err(Failure::usage(message).into());
    }
    // An image file has its own id and time.
    let or_images = |column: Option<&String>| column.or(args.inputs.first()).cloned().unwrap_or_default();
    let source = Source {
        path: &args.file,
        reading: ReadOptions {
            sheet: args.sheet.clone(),
            encoding: args.encoding.clone(),
            no_person: args.person.as_deref() == Some(NO_COLUMN),
            no_weight: args.weight.is_some(),
            ..ReadOptions::default()
        },
        columns: Fields {
            id: or_images(args.id.as_ref()),
            time: or_images(args.time.as_ref()),
            prediction: args.prediction.clone(),
            probabilities: args.probabilities.clone(),
            score_names: Vec::new(),
            confidence: args.confidence.clone(),
            label: args.label.clone(),
            slice: args.slice.clone(),
            person: args.person.clone().filter(|column| column != NO_COLUMN),
            inputs: args.inputs.clone(),
        },
        has_all_inputs: args.all_inputs,
        filter: args.filter.clone(),
        is_one_model: args.one_model,
    };
    let options = ModelOptions {
        name: args.model.clone(),
        target: args.target.clone().and_then(|name| Target::try_from(name).ok()),
        classes: args.classes.iter().map(|class| class.trim().to_owned()).collect(),
        positive: args.positive.clone(),
        threshold: args.threshold,
        mapping: args.mapping.parse()?,
        replaces: args.replace,
        syntax: Syntax::Flags,
    };
    let has_store = home
        .ledger_dir()
        .read_dir()
        .is_ok_and(|mut files| files.next().is_some());
    let store = has_store.then(|| home.read_ledger()).transpose()?;
    let reader = LogReader::open(
        home,
        store.as_ref().map(|store| store as &dyn Read),
        source,
        options,
    )?;
    if !reader.has_images() && (args.id.is_none() || args.time.is_none()) {
        let message = "--id and --time are required, unless --inputs is one column with the paths of images for a downloaded release";
        return Err(Failure::usage(message).into());
    }
    Ok(reader)
}

/// Passes batches to the node. Once it has stopped, they are queued.
fn deliver(
    mut client: Option<Client>,
    spool: &Spool,
    batches: Receiver<Content>,
) -> anyhow::Result<Delivered> {
    let mut delivered = Delivered::default();
    for content in batches {
        let sent = client
            .as_ref()
            .map(|client| client.upload::<LogOutcome>("served/log", &content.encode()));
        if let Some(outcome) = unless_stopped(sent.transpose())?.flatten() {
            delivered.outcome.predictions.merge(outcome.predictions);
            delivered.outcome.labels.merge(outcome.labels);
        } else {
            client = None;
            spool.queue_content(&content)?;
            delivered.queued += content.recorded.samples.len() as u64;
            delivered.outcome.labels.queued += content.feedback.len() as u64;
        }
    }
    Ok(delivered)
}

impl Summary<'_> {
    fn text(&self) -> String {
        let LogOutcome {
            predictions, labels, ..
        } = &self.delivered.outcome;
        text::fields(&[
            ("model", text::plain(&self.model)),
            ("classes", text::cut(&self.classes.join(", "), SHOWN_MAX)),
            ("prediction", text::plain(&self.prediction)),
            ("inputs", text::cut(&self.inputs.join(", "), SHOWN_MAX)),
            ("rows", self.progress.rows.to_string()),
            ("stored", line(predictions.stored, "")),
            ("replaced", line(predictions.replaced, "")),
            ("other rows", line(self.progress.filtered, " skipped by --where")),
            (
                "queued",
                line(
                    self.delivered.queued,
                    "; the node is not running, and stores them when it starts",
                ),
            ),
            (
                "repeated",
                line(predictions.repeated, " already stored with the same id and time"),
            ),
            (
                "in windows",
                line(
                    predictions.in_windows,
                    " offered to a feedback series, which takes each id only once",
                ),
            ),
            ("labels", line(labels.accepted + labels.queued, "")),
            ("corrected", line(labels.corrected, " replaced a different label")),
            ("mapped labels", mapped_text(labels)),
            ("rejected", line(self.progress.rejected, "")),
            (
                "request events",
                line(
                    self.progress.skipped.request_events,
                    " skipped; only responses are logged",
                ),
            ),
            (
                "failed requests",
                line(
                    self.progress.skipped.failed_requests,
                    " skipped, because they have no prediction",
                ),
            ),
        ])
    }

    /// Warns of what was not stored.
    fn warn(&self, args: &Log, out: &Output) {
        let LogOutcome {
            predictions, labels, ..
        } = &self.delivered.outcome;
        let rows = self.progress.rows;
        let conflict = if args.replace {
            "keep their earlier person, slice and input in the window of a feedback series, which does not protect a person named only now"
        } else {
            "differ from the stored prediction with the same id and time, which is kept; log a second model under another name, or correct the stored ones with --replace"
        };
        let warnings = [
            (predictions.conflicting, conflict),
            (
                predictions.expired,
                "were skipped, because predictions from their time have been evicted and they could be counted twice",
            ),
            (
                predictions.same_person,
                "enter no feedback series, because another request of their person has, and outside a population a person counts once. To choose among all requests of a person, or to count them in later series, join with --population NAME before you log; to protect single requests only, with --no-population",
            ),
            (
                predictions.outside_slices,
                "are in no slice of their series, which leaves them out; name each row's slice with --slice",
            ),
            (
                predictions.refitted,
                "enter no feedback series, because their model was refitted on private records; record its requests with `fieldmark serve --feedback`, or log the published release's predictions as NAME@VERSION",
            ),
            (
                predictions.recurring,
                "enter no feedback series, because their ids were used before, for this model or another; if they are other requests, log them with unique ids",
            ),
            (
                predictions.without_person,
                "name no person, so their series leaves them out; log them with --person, or repeat `fieldmark feedback join` with --no-population and log them again",
            ),
            (
                predictions.outside_population,
                "name a person and are left out, because their series is not in this node's population; repeat `fieldmark feedback join` with --population or --no-population, and log them again",
            ),
            (
                labels.rejected,
                "have a label that was not stored; --json lists the reasons",
            ),
        ];
        for (count, what) in warnings.into_iter().filter(|(count, _)| *count > 0) {
            out.warning(&format!("{count} of {rows} rows {what}"));
        }
    }

    /// Fails if a row was invalid, or none was selected, so that a scheduler notices.
    fn check(&self, args: &Log, out: &Output) -> anyhow::Result<()> {
        let Progress {
            rows,
            rejected,
            errors,
            ..
        } = self.progress;
        if *rows == 0 && self.progress.filtered > 0 {
            return Err(Failure::new("no-match", "no row has the value that --where names").into());
        } else if *rows == 0 {
            out.warning(&format!("{} has no rows", args.file.display()));
        }
        let Some(first) = errors.first() else {
            return Ok(());
        };
        errors
            .iter()
            .take(LISTED_MAX)
            .skip(1)
            .for_each(|why| out.warning(&text::plain(why)));
        let others = if args.dry_run {
            ""
        } else {
            ", and the others were logged"
        };
        Err(Failure::new(
            "invalid",
            format!("{rejected} of {rows} rows are invalid{others}. The first: {first}"),
        )
        .into())
    }
}
