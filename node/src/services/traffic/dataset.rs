//! The labelled requests to a model as a dataset, for `--dataset feedback:NAME` in local commands.
//!
//! The pipeline reads each row from the store when it needs it, so no copy outlives an erasure. The dataset is never registered, so it
//! has no privacy budget. Joins read the request pool instead ([`pooled`]).

mod cells;
pub mod export;
mod outline;
pub mod pooled;

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use fieldmark_eval::LabelMargins;
use fieldmark_fl::registry::{ACCURACY, Definition};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served::labelling::LabelScope;
use fieldmark_node_core::served::report::{ROWS_MAX, is_named};
use fieldmark_node_core::served::selection::CheckedLabels;
use fieldmark_node_core::served::{self, Prediction, RequestOrder, view};
use fieldmark_node_data::{
    OwnedCell as Cell, ReadOptions, RowSource, SliceRule, TargetKind, alike, cell_number, is_gap, is_total,
};
use fieldmark_pipeline::Request;
use fieldmark_pipeline::binding::{Classes, bind_log};
use fieldmark_prediction::Signature;
use fieldmark_prompts::chat::{self, Chat};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{Manifest, TEXT_PAIR};
use fieldmark_protocol::{RecordId, ServedId, text};
use fieldmark_results::traffic::{ServedModel, ServedOutput, request_row};
use fieldmark_results::{Sample, TrafficWarning};
use fieldmark_spool::Spool;
use fieldmark_tensors::{Tensor, packed};

use super::chat::{missing_context, strip};
use super::labelling::Labels;
use super::{classes, columns};
use crate::home::now_ms;

pub use outline::outline;

/// What the name of such a dataset starts with.
pub const PREFIX: &str = "feedback:";
const FILE_PREFIX: &str = ".feedback-";
const ID: &str = "record_id";
const SLICE: &str = RowSource::SLICE;
const PERSON: &str = "request_person";
/// The slice in which the reader of tables puts every row.
const CLEAN: &str = "clean";
/// The most input columns of logged predictions.
const COLUMNS_MAX: usize = 16_384;
/// The most models that an error lists.
const LISTED_MAX: usize = 10;

const QUEUED: &str =
    "the spool holds requests or labels that only a running node stores; start it with `fieldmark node run`";
const NO_INPUT: &str = "their input is not stored (it was not logged, was too large, or has been pruned)";
const NO_NUMBER: &str = "their label is not a number";
const NO_CLASS: &str = "they were only marked as incorrect, so their class is unknown";
const OTHER_INPUTS: &str = "they were sent to a version with other inputs or image preprocessing";
const SHADOWED: &str = "they were sent to several versions at once, and count once";

/// The evaluation that a dataset is read for.
pub struct Purpose<'a> {
    /// Whether the store lacks data which is still in the spool.
    pub has_queued: bool,
    /// Whether chats are sent as they were. Otherwise a classifier or the user's task gets their last user message.
    pub replays_chats: bool,
    /// Looks up the classes of the evaluated models.
    pub classes: &'a dyn Fn() -> Vec<String>,
    /// Looks up the manifest of a release.
    pub manifest: &'a dyn Fn(&RecordId) -> Option<String>,
}

impl std::fmt::Debug for Purpose<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Purpose").finish_non_exhaustive()
    }
}

/// The error for a model without stored requests.
pub(crate) fn no_traffic<'n>(name: &str, known: impl Iterator<Item = &'n str>) -> String {
    let known: Vec<&str> = known.take(LISTED_MAX).collect();
    match known.as_slice() {
        [] => format!(
            "no requests to '{name}' are stored; record them with `fieldmark serve {} --feedback`, or add a prediction log with `fieldmark feedback log`",
            fieldmark_results::shell_quoted(name)
        ),
        known => format!(
            "no requests to '{name}' are stored (models with requests: {})",
            known.join(", ")
        ),
    }
}

/// The versions that a name selects, of which there is at least one.
fn versions(store: &dyn Read, name: &str) -> anyhow::Result<Vec<ServedModel>> {
    let (named, others): (Vec<_>, Vec<_>) = view::models(store)?
        .into_iter()
        .partition(|model| is_named(model, name));
    if named.is_empty() {
        let known = Vec::from_iter(others.iter().map(ServedModel::title));
        return Err(
            CommandError::new("not-found", no_traffic(name, known.iter().map(String::as_str))).into(),
        );
    }
    Ok(named)
}

/// Removes the copies of traffic that killed joins, or evaluations of versions up to 0.4.0, left. Those in use are locked.
pub fn remove_stale(data_dir: &Path) {
    for entry in std::fs::read_dir(data_dir).into_iter().flatten().flatten() {
        let is_ours = entry.file_name().to_string_lossy().starts_with(FILE_PREFIX);
        if is_ours && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok()) {
            // The next evaluation tries again.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// Whether the spool holds anything that the node has not stored yet.
#[must_use]
pub fn has_queued(data_dir: &Path) -> bool {
    let files = std::fs::read_dir(Spool::new(data_dir).path());
    let mut files = files.into_iter().flatten().flatten();
    files.any(|file| file.metadata().is_ok_and(|file| file.is_file() && file.len() > 0))
}

/// The labelled requests to a model, without their inputs.
#[derive(Default)]
struct Selection {
    /// Oldest first.
    requests: Vec<(RequestOrder, RecordId)>,
    models: BTreeMap<RecordId, ServedModel>,
    /// The labels of each model that count.
    scopes: BTreeMap<RecordId, LabelScope>,
    sample: Sample,
    margins: LabelMargins,
    /// The largest slices, in lower case.
    slices: Vec<String>,
    has_persons: bool,
    has_chats: bool,
    /// The number of chats with a context.
    contexts: usize,
    /// The number of requests that are only marked as correct or incorrect. They are not among `requests`.
    marks: usize,
    /// The input columns of logged predictions, in their order, and whether each holds only numbers.
    logged: Vec<(String, bool)>,
    /// When the row that gives their order was logged. The first log decides.
    ordered_at_ms: Option<u64>,
}

/// The stored inputs of a request, and the rest of it if it is a chat.
fn stored(store: &dyn Read, kept: &Prediction) -> Result<(Option<Vec<Tensor>>, Option<Chat>), StoreError> {
    let mut tensors =
        served::traffic::input(store, kept)?.and_then(|bytes| packed::decode(bytes.into()).ok());
    let chat = tensors.as_mut().and_then(strip);
    Ok((tensors, chat))
}

impl Selection {
    fn add(&mut self, store: &dyn Read, kept: &Prediction) -> Result<(), StoreError> {
        self.requests.push((kept.order(), kept.release));
        self.has_persons |= kept.person.is_some();
        let (tensors, chat) = stored(store, kept)?;
        self.has_chats |= chat.is_some();
        self.contexts += usize::from(chat.is_some_and(|chat| chat.has_context));
        for (at, (name, cell)) in tensors
            .as_deref()
            .and_then(columns::of)
            .into_iter()
            .flatten()
            .enumerate()
        {
            let is_numeric = is_gap(&cell) || cell_number(&cell).is_some();
            let start = self
                .logged
                .get(at)
                .filter(|(known, _)| *known == name)
                .map_or(0, |_| at);
            if let Some((_, all)) = self
                .logged
                .iter_mut()
                .skip(start)
                .find(|(known, _)| *known == name)
            {
                *all &= is_numeric;
            } else if self.logged.len() < COLUMNS_MAX {
                self.logged.push((name, is_numeric));
            }
        }
        if let Some(at_ms) = kept.origin.as_ref().and_then(|origin| origin.logged_at_ms)
            && self.ordered_at_ms.is_none_or(|first| at_ms < first)
            && let Some(named) = tensors.as_deref().and_then(columns::of)
        {
            let order = BTreeMap::from_iter(named.into_iter().map(|(name, _)| name).zip(0..));
            (self.logged).sort_by_key(|(name, _)| order.get(name).copied().unwrap_or(usize::MAX));
            self.ordered_at_ms = Some(at_ms);
        }
        Ok(())
    }

    /// Eviction takes the inputs of unlabelled requests first, which under a default label are all of one class.
    fn check_inputs(&self, name: &str, without_input: usize) -> anyhow::Result<()> {
        let (has_default, all) = (
            self.scopes.values().any(|scope| scope.default_class().is_some()),
            self.requests.len(),
        );
        anyhow::ensure!(
            !has_default || without_input * 100 <= all,
            "{without_input} of the {all} requests to '{name}' have no stored input, and with a default label the rest would be \
             biased; log their inputs, or raise serving.bytes_max"
        );
        Ok(())
    }

    /// Refuses labels that identify no requested metric. If they identify `metric` only for the served predictions, it adds the unlabelled
    /// requests, on which a model must show that the same holds for its own.
    fn check_labels(
        &mut self,
        store: &dyn Read,
        model: &ServedModel,
        labels: &Labels,
        metric: Option<&Definition>,
    ) -> anyhow::Result<CheckedLabels> {
        let check = labels.check(store, model, 0)?;
        let is_identified = |metric: &Definition| {
            (0..model.labels.len()).any(|class| check.verdict.identifies(metric, Some(class)))
        };
        if check.identifies(&ACCURACY) {
            return Ok(check);
        } else if labels.scope.default_class().is_some() || !metric.is_some_and(is_identified) {
            return Err(selected_labels(model, &check).into());
        }
        view::each(store, |kept| {
            let is_wanted = kept.release == model.id
                && kept.truth.is_none()
                && labels.scope.span_ms().contains(&kept.at_ms);
            if is_wanted { self.add(store, &kept) } else { Ok(()) }
        })?;
        Ok(check)
    }

    fn of(
        store: &dyn Read,
        name: &str,
        has_queued: bool,
        metric: Option<&Definition>,
    ) -> anyhow::Result<Self> {
        let (mut found, mut slices, known) = (
            Self::default(),
            BTreeMap::<String, u64>::new(),
            view::models(store)?,
        );
        let (structured, plain): (Vec<_>, Vec<_>) = known
            .iter()
            .filter(|model| is_named(model, name))
            .partition(|model| model.kind.is_some());
        for model in plain {
            found.models.insert(model.id, model.clone());
            let labels = Labels::saved(store, model, now_ms())?;
            let check = found.check_labels(store, model, &labels, metric)?;
            let (before, mut by_position) = (found.requests.len(), BTreeMap::new());
            labels.scope.each(store, &model.id, |kept| {
                match kept.truth.as_ref().filter(|truth| !truth.local) {
                    Some(truth) if truth.is_mark || truth.label.trim().is_empty() => found.marks += 1,
                    Some(truth) => {
                        found.add(store, &kept)?;
                        let index = kept.label_index(&model.labels);
                        by_position.extend(index.map(|index| (index.to_string(), truth.label.clone())));
                        kept.slice
                            .iter()
                            .for_each(|slice| *slices.entry(slice.to_ascii_lowercase()).or_default() += 1);
                    }
                    None => {}
                }
                Ok(())
            })?;
            check.add_to(&mut found.margins, found.requests.len() - before, &model.labels);
            found.sample.merge(check.sample);
            found.warn_of_positions(model, &by_position);
            found.scopes.insert(model.id, labels.scope);
        }
        if let Some(kind) = structured
            .first()
            .and_then(|model| model.kind.as_ref())
            .filter(|_| found.requests.is_empty())
        {
            return Err(CommandError::usage(format!("{kind} requests cannot be used as a dataset; score the served predictions with `fieldmark feedback show {}`, and compare rivals in a series", fieldmark_results::shell_quoted(name))).into());
        }
        if has_queued && found.requests.is_empty() {
            let message = format!("no labelled requests to '{name}' are stored yet: {QUEUED}");
            return Err(CommandError::new("not-found", message).into());
        }
        if found.models.is_empty() {
            let known: Vec<String> = known.iter().map(ServedModel::title).collect();
            return Err(
                CommandError::new("not-found", no_traffic(name, known.iter().map(String::as_str))).into(),
            );
        }
        anyhow::ensure!(
            !found.requests.is_empty() || found.marks == 0,
            "models cannot be compared on marks: the {} requests to '{name}' have only --correct or --incorrect, which judge the \
             served response; add the correct responses with `fieldmark feedback import`",
            found.marks
        );
        anyhow::ensure!(
            !found.requests.is_empty(),
            "none of the stored requests to '{name}' has a label; add labels with `fieldmark feedback import`"
        );
        found.requests.sort_unstable();
        let mut slices = Vec::from_iter(slices);
        slices.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        found.slices = slices
            .into_iter()
            .take(ROWS_MAX)
            .map(|(slice, _)| slice)
            .collect();
        Ok(found)
    }

    /// The rows have these labels as class names, so their binding cannot tell that they were indices.
    fn warn_of_positions(&mut self, model: &ServedModel, by_position: &BTreeMap<String, String>) {
        let classes = Classes::new(&model.title(), &model.labels);
        for warning in bind_log(classes, "", by_position, &BTreeMap::new(), 0).warnings {
            self.sample.warn(warning);
        }
    }

    fn model(&self, id: &RecordId) -> Option<&ServedModel> {
        self.models.get(id)
    }

    /// What limits the meaning of a result.
    fn warnings(&self, purpose: &Purpose<'_>) -> impl Iterator<Item = TrafficWarning> {
        let Self { marks, contexts, .. } = *self;
        let warnings = [
            (marks > 0).then_some(TrafficWarning::MarksLeftOut { marks }),
            (contexts > 0 && !purpose.replays_chats).then_some(TrafficWarning::ContextNotSent { contexts }),
            purpose.has_queued.then_some(TrafficWarning::QueuedTraffic),
        ];
        warnings.into_iter().flatten()
    }

    /// The cells of logged inputs as they were written, which the reader of tables interprets.
    fn logged_cells(&self, named: Vec<(String, String)>) -> Vec<(String, Cell)> {
        let mut named = BTreeMap::from_iter(named);
        let cell = |(name, _): &(String, bool)| {
            (
                name.clone(),
                Cell::Text(named.remove(name).filter(|cell| !cell.is_empty())),
            )
        };
        self.logged
            .iter()
            .filter(|(name, _)| name != ID)
            .map(cell)
            .collect()
    }

    /// A rule for each slice. Cells hold `s0`, `s1`, …, so that a slice named `7` is not read as a feature.
    fn rules(&self, notes: &mut Vec<String>) -> Vec<SliceRule> {
        let rule = |(at, own): (usize, &String)| {
            let is_valid = text::name("a slice", own).is_ok() && own != CLEAN && !own.starts_with("slice.");
            let slice = if is_valid {
                own.clone()
            } else {
                format!("slice.{}", at + 1)
            };
            notes.extend((!is_valid).then(|| format!("the slice '{own}' is shown as {slice}")));
            SliceRule {
                slice,
                condition: format!("{SLICE} = 's{at}'"),
            }
        };
        self.slices.iter().enumerate().map(rule).collect()
    }
}

/// The error for labels on which no model needs to run.
fn selected_labels(model: &ServedModel, check: &CheckedLabels) -> CommandError {
    let message = format!(
        "models cannot be evaluated on the requests to {}, because {}. Set the label options with `fieldmark feedback show {} --save`",
        model.title(),
        check.finding.as_deref().unwrap_or_default(),
        fieldmark_results::shell_quoted(&model.name)
    );
    CommandError::new("insufficient-data", message)
}

/// The requests that form a table. They are collected newest first.
#[derive(Default)]
struct Rows {
    names: Vec<String>,
    is_numeric: Vec<bool>,
    /// Each with its record id.
    requests: Vec<(ServedId, String)>,
    has_gaps: bool,
    /// What was left out, and why.
    notes: Vec<String>,
}

impl Rows {
    /// Whether a row has the columns of the first.
    fn admits(&mut self, row: &[(String, Cell)]) -> bool {
        let names = row.iter().map(|(name, _)| name);
        let is_numeric = Vec::from_iter(row.iter().map(|(_, cell)| matches!(cell, Cell::Number(_))));
        if self.requests.is_empty() {
            self.names = names.clone().cloned().collect();
            self.is_numeric.clone_from(&is_numeric);
        }
        names.eq(&self.names) && is_numeric == self.is_numeric
    }
}

/// The caller's id, with the row if the request had several, or if a reader would take it for a missing value, a totals row or a float.
fn record_id(kept: &Prediction) -> String {
    let is_float =
        |id: &str| id.replace(',', ".").parse::<f64>().is_ok() && id.contains(['.', ',', 'e', 'E']);
    let is_misread = |id: &str| is_gap(id) || is_total(id) || is_float(id) || id.trim() != id;
    match &kept.origin {
        Some(origin) if origin.rows > 1 || is_misread(&origin.id) => format!("{}#{}", origin.id, origin.row),
        Some(origin) => origin.id.clone(),
        None => kept.request_id.to_string(),
    }
}

/// Turns requests into rows, in the columns of the version that was served last.
struct Converter {
    store: Box<dyn Read + Send + Sync>,
    selection: Selection,
    signatures: BTreeMap<RecordId, Signature>,
    latest: RecordId,
    label: &'static str,
    replays_chats: bool,
    /// The served classes as the evaluated models name them, if the log named only the positive one.
    renamed: Option<Vec<String>>,
}

impl Converter {
    fn new(store: Box<dyn Read + Send + Sync>, selection: Selection, purpose: &Purpose<'_>) -> Option<Self> {
        let signatures = signatures(selection.models.values(), purpose.manifest);
        let latest = selection.requests.last()?.1;
        let declared = signatures.get(&latest).into_iter().flat_map(Signature::columns);
        let logged = selection.logged.iter().map(|(name, _)| name.clone());
        let is_taken = declared.chain(logged).any(|column| alike(&column, "label"));
        let own = &selection.model(&latest)?.labels;
        Some(Self {
            label: if is_taken { "feedback_label" } else { "label" },
            replays_chats: purpose.replays_chats,
            renamed: classes::positive(own).and_then(|_| classes::renamed(own, &(purpose.classes)())),
            store,
            selection,
            signatures,
            latest,
        })
    }

    /// The label of a request, as the evaluated models spell it.
    fn target(&self, kept: &Prediction) -> Result<Cell, &'static str> {
        let label = kept.truth.as_ref().map_or("", |truth| truth.label.as_str());
        let model = self.selection.model(&self.latest).ok_or(OTHER_INPUTS)?;
        if model.output == ServedOutput::Value {
            return Ok(Cell::Number(Some(cell_number(label).ok_or(NO_NUMBER)?)));
        }
        if model.labels.is_empty() {
            return Ok(Cell::Text(Some(label.to_owned())));
        }
        // The binding reports a label without a class, and leaves its request out.
        let Some(class) = fieldmark_prediction::LabelRules::default().class(label, &model.labels) else {
            return (!kept.is_marked())
                .then(|| Cell::Text(Some(label.to_owned())))
                .ok_or(NO_CLASS);
        };
        let renamed = model
            .labels
            .iter()
            .zip(self.renamed.iter().flatten())
            .find(|(own, _)| *own == class);
        Ok(Cell::Text(Some(renamed.map_or(class, |(_, name)| name).clone())))
    }

    /// The row of a request, or why it has none.
    fn row(&self, kept: &Prediction, id: &str) -> anyhow::Result<Result<Vec<(String, Cell)>, &'static str>> {
        let inputs = |id: &RecordId| {
            self.signatures
                .get(id)
                .map_or(&[][..], |signature| signature.inputs.as_slice())
        };
        let pictures = |id: &RecordId| inputs(id).iter().map(|input| &input.picture);
        let label = match self.target(kept) {
            _ if kept.truth.is_none() => Cell::Text(None),
            Ok(label) => label,
            Err(why) => return Ok(Err(why)),
        };
        if !pictures(&kept.release).eq(pictures(&self.latest)) {
            return Ok(Err(OTHER_INPUTS));
        }
        let (tensors, chat) = stored(&*self.store, kept)?;
        let cells = match tensors.as_deref().and_then(columns::of) {
            Some(named) => Ok(self.selection.logged_cells(named)),
            None => cells::stored(tensors, kept.input.as_ref())
                .map_or(Err(NO_INPUT), |stored| cells::of(stored, inputs(&kept.release)))
                .map(|own| cells::for_version(own, inputs(&kept.release), inputs(&self.latest))),
        };
        if self.replays_chats
            && cells.is_ok()
            && let Some(why) = missing_context(&*self.store, kept, chat.as_ref())
        {
            return Ok(Err(why));
        }
        let mut row = vec![
            (ID.to_owned(), Cell::Text(Some(id.to_owned()))),
            (self.label.to_owned(), label),
        ];
        if self.replays_chats && self.selection.has_chats {
            row.push((
                chat::NAME.to_owned(),
                Cell::Text(chat.as_ref().map(Chat::to_json)),
            ));
        }
        if self.selection.has_persons {
            // The letter keeps a hash of digits from being read as a number.
            row.push((
                PERSON.to_owned(),
                Cell::Text(kept.person.map(|person| format!("p{person}"))),
            ));
        }
        if !self.selection.slices.is_empty() {
            let is_own = |slice: &String| {
                kept.slice
                    .as_ref()
                    .is_some_and(|own| own.eq_ignore_ascii_case(slice))
            };
            let at = self.selection.slices.iter().position(is_own);
            row.push((
                SLICE.to_owned(),
                Cell::Text(Some(at.map_or_else(|| "other".to_owned(), |at| format!("s{at}")))),
            ));
        }
        Ok(cells.map(|cells| row.into_iter().chain(cells).collect()))
    }

    /// A selected request with the label that counts.
    fn request(&self, id: &ServedId) -> anyhow::Result<Prediction> {
        let kept = served::prediction(&*self.store, id)?;
        kept.and_then(|kept| Some(self.selection.scopes.get(&kept.release)?.apply(kept)))
            .with_context(|| format!("the labelled request {id} is missing from the store"))
    }

    fn rows(&self, name: &str) -> anyhow::Result<Rows> {
        let mut rows = Rows::default();
        let mut skipped = BTreeMap::<&str, usize>::new();
        let mut ids = HashSet::new();
        let mut occasions = BTreeMap::new();
        let mut failed = 0;
        for (RequestOrder { id: request, .. }, _) in self.selection.requests.iter().rev() {
            let kept = self.request(request)?;
            let occasion = (request_row(request), kept.at_ms);
            if occasions
                .get(&occasion)
                .is_some_and(|version| *version != kept.release)
            {
                *skipped.entry(SHADOWED).or_default() += 1;
                continue;
            }
            // The latest prediction of an id that recurs keeps it.
            let mut id = record_id(&kept);
            while ids.contains(&id) {
                id = format!("{id}@{request}");
            }
            match self.row(&kept, &id)? {
                Ok(row) if rows.admits(&row) => {
                    rows.has_gaps |= row.iter().any(|(_, cell)| matches!(cell, Cell::Number(None)));
                    failed += usize::from(kept.is_unanswered);
                    ids.insert(id.clone());
                    if self.selection.models.len() > 1 {
                        occasions.insert(occasion, kept.release);
                    }
                    rows.requests.push((*request, id));
                }
                Ok(_) if kept.release == self.latest && self.selection.logged.is_empty() => anyhow::bail!(
                    "the requests to '{name}' vary in size, so they do not form a table; evaluate a file with the original records"
                ),
                row => *skipped.entry(row.err().unwrap_or(OTHER_INPUTS)).or_default() += 1,
            }
        }
        (self.selection).check_inputs(name, skipped.get(NO_INPUT).copied().unwrap_or(0))?;
        let all = self.selection.requests.len();
        for (why, count) in skipped {
            (rows.notes).push(format!("{count} of {all} labelled requests were skipped: {why}"));
        }
        rows.notes.extend((failed > 0).then(|| {
            format!("{failed} labelled requests failed when they were served; `feedback show` counts them as incorrect, and here they are run again")
        }));
        Ok(rows)
    }

    /// The user's options, completed with the rows and what their columns mean.
    fn into_options(self, rows: Rows, stated: ReadOptions) -> ReadOptions {
        let logged = self.selection.logged.as_slice();
        let has_logged_numbers = logged.iter().any(|(_, is_numeric)| *is_numeric);
        // The first two columns are the id and the label.
        let has_numbers = has_logged_numbers || rows.is_numeric.iter().skip(2).any(|numeric| *numeric);
        let column = |name: &str| rows.names.iter().find(|column| *column == name).cloned();
        let text = column(if let [(only, _)] = logged {
            only
        } else {
            cells::TEXT
        });
        ReadOptions {
            id: Some(ID.to_owned()),
            label: Some(self.label.to_owned()),
            person: stated.person.or_else(|| column(PERSON)),
            target: match self.selection.model(&self.latest).map(|model| model.output) {
                Some(ServedOutput::Value) => TargetKind::Value,
                _ => stated.target,
            },
            // A table with a text column has no numeric features.
            text: stated.text.or(text.filter(|_| !has_numbers)),
            text_pair: stated.text_pair.or_else(|| column(TEXT_PAIR)),
            fill: (stated.fill).or((rows.has_gaps || has_logged_numbers).then_some(f64::NAN)),
            rows: Some(RowSource {
                names: rows.names,
                is_numeric: rows.is_numeric,
                row: Arc::new(move |at: usize| {
                    let (request, id) = rows.requests.get(at)?;
                    Some(self.cells(request, id).map_err(|error| format!("{error:#}")))
                }),
            }),
            ..stated
        }
    }

    fn cells(&self, request: &ServedId, id: &str) -> anyhow::Result<Vec<Cell>> {
        let row = self
            .row(&self.request(request)?, id)?
            .map_err(anyhow::Error::msg)?;
        Ok(row.into_iter().map(|(_, cell)| cell).collect())
    }
}

/// The signatures of the served models. That of a release which only `infer` ran comes from `of_release`.
fn signatures<'m>(
    models: impl Iterator<Item = &'m ServedModel>,
    of_release: &dyn Fn(&RecordId) -> Option<String>,
) -> BTreeMap<RecordId, Signature> {
    let signature = |model: &ServedModel| {
        let manifest = model.manifest.clone().or_else(|| of_release(&model.id))?;
        Some((model.id, Signature::of(&Manifest::parse(&manifest).ok()?)))
    };
    models.filter_map(signature).collect()
}

/// Makes a request read the labelled requests to `name` or `name@version` from a store, which must not change.
///
/// # Errors
/// The user chose an id or label column, no request can be evaluated, or the store fails.
pub fn open(
    store: Box<dyn Read + Send + Sync>,
    name: &str,
    purpose: &Purpose<'_>,
    mut request: Request,
) -> anyhow::Result<Request> {
    if request.reading.id.is_some() || request.reading.label.is_some() {
        let message = "--id and --label do not apply to recorded traffic, which has its own ids and labels";
        return Err(CommandError::usage(message).into());
    }
    let metric = request.metrics.metric.as_deref().and_then(Definition::named);
    let selection = Selection::of(
        &*store,
        name,
        purpose.has_queued,
        metric.filter(|_| request.models.len() == 1 && !purpose.replays_chats),
    )?;
    let converter = Converter::new(store, selection, purpose).context("there are no labelled requests")?;
    let mut rows = converter.rows(name)?;
    // Oldest first, as in a log and in `feedback show`. A limit selects from the newest first.
    if request.limit.is_none() {
        rows.requests.reverse();
    }
    let selection = &converter.selection;
    let mut sample = selection.sample.clone();
    sample.notes.append(&mut rows.notes);
    (selection.warnings(purpose)).for_each(|warning| sample.warn(warning));
    if rows.requests.is_empty() {
        let warnings = sample.warnings.iter().map(ToString::to_string);
        sample.notes.extend(warnings);
        anyhow::bail!("{PREFIX}{name} has no records; {}", sample.notes.join("; "));
    }
    (request.reading.slices).splice(0..0, selection.rules(&mut sample.notes));
    Ok(Request {
        sample,
        labels: Some(selection.margins.clone()),
        replays_chats: purpose.replays_chats,
        is_free_text: (selection.model(&converter.latest)).is_some_and(ServedModel::is_free_text),
        preprocessed_for: converter.signatures.get(&converter.latest).cloned(),
        reading: converter.into_options(rows, request.reading),
        ..request
    })
}
