//! The dataset that a join names with `--dataset`: a registered one, or a file, which is registered as the task needs it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fieldmark_api::budgets::Budgets;
use fieldmark_api::datasets::{
    AddDataset, AddedDataset, Dataset, Datasets, RefreshDataset, is_traffic_snapshot,
};
use fieldmark_api::joins::{DescribedFile, JoinOptions};
use fieldmark_api::persons::DatasetPersons;
use fieldmark_api::series::JoinKind;
use fieldmark_node::datasets::{bound_refusal, fingerprint, has_media, model_inputs, reading};
use fieldmark_node::private_eval::binding::takes_label_map;
use fieldmark_node::private_eval::conformance::{self, Findings};
use fieldmark_node_data::{DataKind, ReadOptions, Report, TargetKind};
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::{Task, TaskKind};

use super::check::{self, Check};
use super::contradictions::{add_command, refuse_contradictions};
use super::traffic::NewSnapshot;
use super::{roles, waiting};
use crate::args::datasets::Registration;
use crate::args::scopes::Fact;
use crate::client::Client;
use crate::commands::invite::quoted;
use crate::commands::reading::fields;
use crate::failure::{Failure, classify};
use crate::output::Output;
use crate::text;

/// What the command line of a join says about the data.
pub(in crate::commands) struct DataChoice<'a> {
    pub(in crate::commands) task: &'a Task,
    /// Whether this is a join, which can have its own label map.
    pub(in crate::commands) is_join: bool,
    /// A registered dataset's name, or a path.
    pub(in crate::commands) dataset: &'a str,
    pub(in crate::commands) registration: &'a Registration,
    /// ε of the budget of a new source or population.
    pub(in crate::commands) budget: Option<f64>,
    /// Whether files of scores are reported, to which `--id` and `--label` then refer.
    pub(in crate::commands) has_scores: bool,
    /// Whether `--label-map` may replace the map of a registered file that nothing is using.
    pub(in crate::commands) may_remap: bool,
    /// For a feedback series or an improvement campaign: the models under whose inputs a file is read.
    pub(in crate::commands) models: &'a [Signature],
    /// The options of a join that reads a registered file again if it has changed; `None` if it does not.
    pub(in crate::commands) refresh: Option<&'a JoinOptions>,
    /// The snapshot of traffic that the file holds, if it is one.
    pub(in crate::commands) traffic: Option<&'a NewSnapshot>,
}

/// For a join that would spend, or has exhausted, the budget of earlier records.
pub(in crate::commands) const NEW_BUDGET_HINT: &str = "to give the new records of a later export their own budget, pass --new-budget instead of refreshing the dataset";

impl DataChoice<'_> {
    /// Warns if `--budget` exceeds the ε of an existing budget.
    fn warn_above(&self, limit: f64, out: &Output) {
        if self.budget.is_some_and(|budget| budget > limit) {
            out.warning(&format!(
                "--budget does not raise the existing budget of ε = {limit}, and only limits this join"
            ));
        }
    }

    /// Whether the join reads a registered file again: it has changed, and its owner says that the records are new.
    fn finds_stale(&self, data: &Dataset) -> bool {
        self.refresh.is_some() && fingerprint::has_new_version(data)
    }

    /// Whether the owner asks for a new budget for the records of a registered dataset. Persons have their own already.
    fn renews(&self, data: &Dataset) -> bool {
        data.persons.is_none() && self.refresh.is_some_and(|refresh| refresh.new_budget)
    }

    /// The entries of `--label-map` that belong to the join.
    pub(in crate::commands) fn label_map(&self) -> Result<BTreeMap<String, String>, Failure> {
        Ok(self.split()?.1)
    }

    /// How the file is read.
    pub(super) fn options(&self) -> Result<ReadOptions, Failure> {
        Ok(self.split()?.0)
    }

    fn split(&self) -> Result<(ReadOptions, BTreeMap<String, String>), Failure> {
        let mut options = self.registration.options()?;
        if self.has_scores {
            (options.id, options.label) = (None, None);
        }
        if let Some(snapshot) = self.traffic {
            snapshot.layout.state_roles(&mut options);
        }
        let map = if self.is_join {
            take_join_map(self.task, &mut options)
        } else {
            BTreeMap::new()
        };
        Ok((options, map))
    }
}

/// Removes the entries of the label map that a join of this task would keep for itself. The reader needs all to check `--labels`.
pub(in crate::commands) fn take_join_map(task: &Task, options: &mut ReadOptions) -> BTreeMap<String, String> {
    let is_own = takes_label_map(task) && options.labels.is_empty();
    options.mapping.take_labels(|_| is_own)
}

/// What `--dataset` names.
pub(in crate::commands) enum Named {
    Registered(Box<Dataset>),
    /// A registered file, and its options with another label map, which [`remap`] stores.
    Remapped(Box<Dataset>, Box<ReadOptions>),
    /// A file that is not registered, with the name that it would get.
    File(PathBuf, String),
    /// Neither; the node says so.
    Unknown(String),
}

impl Named {
    /// The name that the dataset has, or would get.
    pub(in crate::commands) fn name(&self) -> &str {
        match self {
            Self::Registered(data) | Self::Remapped(data, _) => &data.name,
            Self::File(_, name) | Self::Unknown(name) => name,
        }
    }

    /// The dataset, if it is registered as the join needs it.
    pub(in crate::commands) fn registered(&self) -> Option<&Dataset> {
        match self {
            Self::Registered(data) => Some(data),
            Self::Remapped(..) | Self::File(..) | Self::Unknown(_) => None,
        }
    }

    /// Compares the data with the task. Nothing is registered for that.
    pub(in crate::commands) fn findings(
        &self,
        client: &Client,
        check: &Check<'_>,
        args: &DataChoice<'_>,
        label_map: &BTreeMap<String, String>,
    ) -> Findings {
        let mut found = match self {
            Self::Registered(data) if args.finds_stale(data) => {
                let known = ReadOptions::of_note(&data.reading).unwrap_or_default();
                reread(check, data, &known.clone().fresh().following(&known), label_map)
            }
            Self::Registered(data) => {
                check.dataset(client.home(), &Dataset::clone(data).with_label_map(label_map))
            }
            Self::Remapped(known, options) => reread(check, known, options, label_map),
            Self::File(path, _) => findings(check, path, args, label_map),
            Self::Unknown(_) => Findings::default(),
        };
        let data = found
            .data
            .as_deref()
            .filter(|_| found.errors.is_empty() && check.earlier.is_none());
        let exceeded = data.and_then(|data| exceeded_bound(client.home(), data, args.registration));
        found.errors.extend(exceeded);
        found
    }

    /// Whether joining has the node parse the file.
    pub(in crate::commands) fn is_parsed(&self, args: &DataChoice<'_>) -> bool {
        match self {
            Self::Registered(data) => args.finds_stale(data) || self.takes_bounds(args),
            Self::Remapped(..) | Self::File(..) => true,
            Self::Unknown(_) => false,
        }
    }

    /// Whether the join gives a registered dataset new bounds.
    pub(in crate::commands) fn takes_bounds(&self, args: &DataChoice<'_>) -> bool {
        match self {
            Self::Registered(data) | Self::Remapped(data, _) => {
                sets_bounds(args.task) && args.may_remap && has_new_bounds(data, args)
            }
            Self::File(..) | Self::Unknown(_) => false,
        }
    }

    /// Whether its records are images or recordings. None is read for that.
    pub(in crate::commands) fn has_media(&self, args: &DataChoice<'_>) -> bool {
        match self {
            Self::Registered(data) | Self::Remapped(data, _) => has_media(data.path.as_ref(), &reading(data)),
            Self::File(path, _) => (args.options().ok())
                .and_then(|options| check::reading(args.task, path, options).ok())
                .is_some_and(|options| has_media(path, &options)),
            Self::Unknown(_) => false,
        }
    }

    /// What joining would register, as the node plans with it: a file of which nothing has been read, or a dataset with new bounds.
    pub(in crate::commands) fn described(
        &self,
        args: &DataChoice<'_>,
    ) -> anyhow::Result<Option<DescribedFile>> {
        Ok(match self {
            Self::File(path, name) => Some(DescribedFile {
                registration: new_file(path, name, &args.options()?, args)?,
                contents: None,
            }),
            Self::Registered(data) | Self::Remapped(data, _) if self.takes_bounds(args) => {
                Some(DescribedFile {
                    registration: with_bounds(data, args)?,
                    contents: Some(Dataset::clone(data)),
                })
            }
            _ => None,
        })
    }

    /// A file with what a dry run has `found` in it, and its number of persons; `None` if it has errors, or is registered.
    pub(in crate::commands) fn counted(
        &self,
        client: &Client,
        found: &Findings,
        args: &DataChoice<'_>,
    ) -> anyhow::Result<Option<DescribedFile>> {
        let usable = found.data.as_deref().filter(|_| found.errors.is_empty());
        let (Self::File(path, name), Some(data)) = (self, usable) else {
            return Ok(None);
        };
        let mut contents = Dataset {
            name: name.clone(),
            label_map: BTreeMap::new(),
            ..data.clone()
        };
        if reading(data).person.is_some() {
            let (count, rows_without_person) =
                super::count_persons(&conformance::open(client.home(), data)?)?;
            contents.persons = Some(DatasetPersons {
                count,
                rows_without_person,
                ..DatasetPersons::default()
            });
        }
        let stated = roles::as_found(args.options()?, found);
        let request = |options: &ReadOptions| new_file(path, name, options, args);
        Ok(Some(DescribedFile {
            registration: read_for(path, args, stated, request)?,
            contents: Some(contents),
        }))
    }

    /// Registers the file or its new options. The dataset then has the label map that it was `found` to join with. A new source gets
    /// a budget of ε = `data_budget`.
    pub(in crate::commands) fn register(
        self,
        client: &Client,
        found: &Findings,
        args: &DataChoice<'_>,
        data_budget: Option<f64>,
        out: &Output,
    ) -> anyhow::Result<Self> {
        let bounded = match &self {
            Self::Registered(data) | Self::Remapped(data, _) if self.takes_bounds(args) => {
                Some(state_bounds(client, data, args, out)?)
            }
            _ => None,
        };
        let dataset = match self {
            Self::Registered(data) if args.finds_stale(&data) => read_again(client, &data, args, out)?,
            Self::Registered(data) => bounded.unwrap_or(*data),
            Self::Remapped(known, options) => remap(client, &known, &options, out)?,
            Self::File(path, name) => {
                let add = |options: &ReadOptions| {
                    add_file(
                        client,
                        new_file(&path, &name, options, args)?,
                        data_budget,
                        args,
                        out,
                    )
                };
                let stated = roles::as_found(args.options()?, found);
                let added = out.during(&format!("reading {}", args.dataset), || {
                    read_for(&path, args, stated, add)
                })?;
                print_added(&added, found, args, out);
                added.dataset
            }
            Self::Unknown(name) => return Ok(Self::Unknown(name)),
        };
        let dataset = dataset.with_label_map(&found.binding.label_map);
        Ok(Self::Registered(Box::new(dataset)))
    }
}

/// Finds the dataset by its name, or else by its file.
pub(in crate::commands) fn find(
    client: &Client,
    args: &DataChoice<'_>,
    out: &Output,
) -> anyhow::Result<Named> {
    let Datasets {
        datasets: known,
        in_use,
        ..
    } = client.get::<Datasets>("datasets")?.into_read();
    let path = Path::new(args.dataset).canonicalize().ok();
    let registered = match matching(&known, args).as_slice() {
        [] => None,
        &[dataset] => Some(dataset),
        several => {
            let names: Vec<&str> = several.iter().map(|dataset| dataset.name.as_str()).collect();
            let message = format!(
                "{} is registered as {}; pass one of these names",
                args.dataset,
                names.join(" and ")
            );
            return Err(Failure::usage(message).into());
        }
    };
    if let Some(dataset) = registered {
        out.observe(&[(Fact::Registered, true)]);
        if let Some(warning) = fingerprint::warning(dataset).filter(|_| !args.finds_stale(dataset)) {
            out.warning(&warning);
        }
        let (is_stale, renews) = (args.finds_stale(dataset), args.renews(dataset));
        if is_stale && !renews && dataset.persons.is_none() {
            out.note(&format!(
                "the new version shares its budget with the last one; {NEW_BUDGET_HINT}"
            ));
        } else if renews && !is_stale {
            out.note(&format!(
                "the file has not changed, so it keeps the budget of source '{}'",
                dataset.source
            ));
        }
        if args.budget.is_some()
            && !(is_stale && renews)
            && let Ok(found) = client.get::<Budgets>("budgets")
            && let Some(own) = found.budgets.iter().find(|it| it.source == dataset.source)
        {
            args.warn_above(own.epsilon_limit, out);
        }
        let is_idle = in_use.is_some_and(|names| !names.contains(&dataset.name));
        let is_by_path = path.as_deref() == Some(dataset.path.as_ref());
        // Other options would register the changed file on the old budget.
        let may_change = args.may_remap && is_idle && !(is_stale && renews);
        let takes_bounds = may_change && sets_bounds(args.task) && has_new_bounds(dataset, args);
        return reuse(dataset, args, may_change && is_by_path, takes_bounds);
    }
    let Some(path) = path else {
        return Ok(Named::Unknown(args.dataset.to_owned()));
    };
    let name = free_name(&path, &known);
    Ok(Named::File(path, name))
}

/// The dataset of that name, or else all that are registered from that file.
fn matching<'d>(known: &'d [Dataset], args: &DataChoice<'_>) -> Vec<&'d Dataset> {
    let path = Path::new(args.dataset).canonicalize().ok();
    let is_same_file = |data: &&Dataset| path.as_deref() == Some(data.path.as_ref());
    match known.iter().find(|data| data.name == args.dataset) {
        Some(data) => vec![data],
        None => known.iter().filter(is_same_file).collect(),
    }
}

/// A dataset name for a file, which no known dataset or source has.
fn free_name(path: &Path, known: &[Dataset]) -> String {
    let stem = path
        .file_stem()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let stem = stem.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let stem: String = stem.trim_matches('-').chars().take(48).collect();
    let stem = if stem.is_empty() { "data".to_owned() } else { stem };
    // Another file under a taken name would replace that dataset, and share its budget.
    let names = std::iter::once(stem.clone()).chain((2..).map(|number| format!("{stem}-{number}")));
    let is_free = |name: &String| {
        known
            .iter()
            .all(|dataset| ![&dataset.name, &dataset.source].contains(&name))
    };
    names
        .take(known.len() * 2 + 1)
        .find(is_free)
        .unwrap_or(stem.clone())
}

/// A registered dataset, if the stated options agree with it or only correct its label map. `takes_bounds` holds if the join
/// would call [`state_bounds`].
fn reuse(
    dataset: &Dataset,
    args: &DataChoice<'_>,
    may_remap: bool,
    takes_bounds: bool,
) -> anyhow::Result<Named> {
    let mut options = ReadOptions::of_note(&dataset.reading)?;
    let (mut stated, of_join) = args.split()?;
    let stored = &options.mapping.labels;
    // The reader has replaced these values already, so no map of the join can.
    if options.mapping.contradicts(&of_join) {
        stated.mapping.labels.extend(of_join);
    }
    let is_remapped = may_remap
        && stated
            .mapping
            .labels
            .iter()
            .any(|(value, class)| stored.get(value) != Some(class));
    if is_remapped {
        options.mapping.labels.clone_from(&stated.mapping.labels);
    }
    refuse_contradictions(dataset, &options, &stated, args, takes_bounds)?;
    let dataset = Box::new(dataset.clone());
    if !is_remapped {
        return Ok(Named::Registered(dataset));
    }
    let next = options.clone().fresh().following(&options);
    Ok(Named::Remapped(dataset, Box::new(next)))
}

/// Registers the current content of a dataset's file, with a new budget if its owner asks for one.
fn read_again(
    client: &Client,
    before: &Dataset,
    args: &DataChoice<'_>,
    out: &Output,
) -> anyhow::Result<Dataset> {
    let asked = RefreshDataset {
        new_budget: args.renews(before),
        distinct_records: args.refresh.is_some_and(|refresh| refresh.distinct_records),
        epsilon: args.budget,
        delta: args.registration.delta,
        order: args.registration.order,
    };
    let added = super::refreshed(client, &before.name, asked, out)?.into_read();
    let Dataset {
        name,
        records,
        source,
        ..
    } = &added.dataset;
    out.note(&match added.known_source {
        true => format!("refreshed dataset '{name}': {records} records"),
        false => format!(
            "dataset '{name}' has {records} new records, with their own budget of ε = {} (source '{source}'); earlier records are \
             no longer reported",
            added.epsilon
        ),
    });
    Ok(added.dataset)
}

/// Registers a dataset again under its name, so it keeps its source or population, and what that has spent.
fn remap(client: &Client, dataset: &Dataset, options: &ReadOptions, out: &Output) -> anyhow::Result<Dataset> {
    let added = add_again(client, &same_file(dataset, options)?, out)?;
    out.note(&format!(
        "replaced the label map of dataset '{}'; its budget and spending are unchanged",
        dataset.name
    ));
    for warning in &added.warnings {
        out.warning(warning);
    }
    Ok(added.dataset)
}

/// Gives a registered dataset the bounds of `--rows-max` and `--persons-max`. [`find`] has refused one that is in use.
fn state_bounds(
    client: &Client,
    dataset: &Dataset,
    args: &DataChoice<'_>,
    out: &Output,
) -> anyhow::Result<Dataset> {
    let added = add_again(client, &with_bounds(dataset, args)?, out)?;
    out.note(&format!(
        "dataset '{}' now has this bound in all tasks; its budget and spending are unchanged",
        dataset.name
    ));
    Ok(added.dataset)
}

/// The request that gives a registered dataset the stated bounds.
fn with_bounds(dataset: &Dataset, args: &DataChoice<'_>) -> anyhow::Result<AddDataset> {
    Ok(AddDataset {
        rows_max: args.registration.rows_max,
        persons_max: args.registration.persons_max,
        ..same_file(dataset, &ReadOptions::of_note(&dataset.reading)?)?
    })
}

/// Only a campaign gives a registered dataset new bounds.
fn sets_bounds(task: &Task) -> bool {
    match task.kind() {
        TaskKind::Campaign(_) => true,
        TaskKind::Challenge | TaskKind::Feedback(_) => false,
    }
}

fn has_new_bounds(dataset: &Dataset, args: &DataChoice<'_>) -> bool {
    let stated = args.registration;
    let bound = dataset.persons.map_or(stated.rows_max, |_| stated.persons_max);
    bound.is_some() && bound != dataset.stated_max && fingerprint::warning(dataset).is_none()
}

/// Why the node would not register data with the stated bounds, so that a dry run refuses it too.
fn exceeded_bound(home: &Path, data: &Dataset, stated: &Registration) -> Option<String> {
    stated.rows_max.or(stated.persons_max)?;
    let file = conformance::open(home, data).ok()?;
    let persons = stated.persons_max.filter(|_| file.reading().person.is_some());
    let of_persons = || bound_refusal(super::count_persons(&file).ok()?.0, persons?, "persons");
    let of_rows = || bound_refusal(file.summary().rows, stated.rows_max?, "rows");
    persons.and_then(|_| of_persons()).or_else(of_rows)
}

/// The request that registers a dataset's file again under its name.
fn same_file(dataset: &Dataset, options: &ReadOptions) -> anyhow::Result<AddDataset> {
    Ok(AddDataset {
        path: PathBuf::from(&dataset.path),
        name: dataset.name.clone(),
        reading: fields(options)?,
        ..AddDataset::default()
    })
}

fn add_again(client: &Client, body: &AddDataset, out: &Output) -> anyhow::Result<AddedDataset> {
    out.during(&format!("reading {}", body.path.display()), || {
        post(client, body, out)
    })
}

fn post(client: &Client, body: &AddDataset, out: &Output) -> anyhow::Result<AddedDataset> {
    let added = waiting::explained(client.home(), out, || {
        client.post::<AddedDataset>("datasets", body)
    })?;
    Ok(added.into_read())
}

/// Compares a file with the task, without registering it.
fn findings(
    check: &Check<'_>,
    path: &Path,
    args: &DataChoice<'_>,
    label_map: &BTreeMap<String, String>,
) -> Findings {
    let checked = roles::of_file(check, path, args).and_then(|stated| {
        read_for(path, args, stated, |options| {
            let report = fieldmark_node_data::check(path, options)?;
            let advice = report.errors.first().and_then(|_| export_advice(path, options));
            Ok((report, advice))
        })
    });
    let (report, advice) = match checked {
        Ok((report, advice)) => (Ok(report), advice),
        Err(error) => (Err(error), None),
    };
    let mut found = compare(check, path, report, label_map);
    // A dry run's verdict is the first error.
    if let Some(advice) = advice {
        found.errors.insert(0, advice);
    }
    found
}

/// Compares a registered file with the task, as it is read with these options.
fn reread(
    check: &Check<'_>,
    dataset: &Dataset,
    options: &ReadOptions,
    label_map: &BTreeMap<String, String>,
) -> Findings {
    let path = Path::new(&dataset.path);
    let report = fieldmark_node_data::check(path, &options.clone().inferring()).map_err(anyhow::Error::from);
    compare(check, path, report, label_map)
}

fn compare(
    check: &Check<'_>,
    path: &Path,
    report: anyhow::Result<Report>,
    label_map: &BTreeMap<String, String>,
) -> Findings {
    let (mut found, errors) = match report {
        Ok(report) => (
            check.file(path, &report, label_map),
            report.errors.iter().map(ToString::to_string).collect(),
        ),
        Err(error) => (Findings::default(), vec![crate::output::causes(&error)]),
    };
    found.errors.extend(errors);
    found
}

/// The last warning of a join whose findings count labels outside the contract. The label check has let it go ahead,
/// because enough labels are usable, or the dataset is too small to tell.
pub(in crate::commands) fn label_advice(
    dataset: &Dataset,
    kind: JoinKind,
    reference: &str,
    found: &Findings,
) -> Option<String> {
    let warning = found.unlabelled.as_ref()?;
    let leave = format!("fieldmark {} leave {}", kind.name(), quoted(reference));
    let repair = match !found.binding.left_out.is_empty() {
        _ if is_traffic_snapshot(dataset) => {
            "correct the labels or pass --label-map VALUE=CLASS,..., and join again".to_owned()
        }
        true => format!(
            "join again with `--dataset {} --label-map VALUE=CLASS,...`",
            quoted(&dataset.path)
        ),
        false => format!(
            "correct the labels, run `{}`, and join again",
            add_command(dataset)
        ),
    };
    Some(format!(
        "{warning}, but the report costs the full ε. Until it is sent, you can withdraw with `{leave}`; then {repair}"
    ))
}

/// Under a contract, no record may decide the format, so a Label Studio export is read as a plain table.
fn export_advice(path: &Path, options: &ReadOptions) -> Option<String> {
    if options.contract.is_none() || !fieldmark_node_data::is_label_studio(path, &ReadOptions::default()) {
        return None;
    }
    Some(format!(
        "register this Label Studio export with `fieldmark data add {} --name NAME`, and join with --dataset NAME; \
         a join reads the file as a plain table, which failed",
        quoted(&path.to_string_lossy())
    ))
}

/// Reads a file that is not registered with the options that the task needs.
fn read_for<T>(
    path: &Path,
    args: &DataChoice<'_>,
    mut stated: ReadOptions,
    read: impl Fn(&ReadOptions) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let models = match args.traffic {
        Some(snapshot) if args.models.is_empty() => snapshot.models.as_slice(),
        _ => args.models,
    };
    let read = |options: &ReadOptions| {
        read(&model_inputs::with_missing(models, options.clone().inferring())).map_err(|error| {
            match export_advice(path, options) {
                Some(advice) => error.context(advice),
                None => error,
            }
        })
    };
    stated.key_by_person();
    stated.keeps_named_id = true;
    let options = check::reading(args.task, path, stated.clone())?;
    let reads_model_inputs = match args.task.kind() {
        TaskKind::Challenge => false,
        TaskKind::Feedback(_) => true,
        TaskKind::Campaign(_) => !args.models.is_empty(),
    };
    if reads_model_inputs || args.traffic.is_some() {
        return read(&model_inputs::reading(models, path, options));
    }
    let needs_labels = args.task.statistics.extra.contract.is_some() || !args.has_scores;
    // Scores need nothing but the ids. Labels are kept only if all rows have one, so that both readings have the same records.
    let is_labelled =
        || fieldmark_node_data::open_with(path, &options).is_ok_and(|file| file.unlabelled().is_none());
    if needs_labels || options.target == TargetKind::None || is_labelled() {
        return read(&options);
    }
    read(&ReadOptions {
        target: TargetKind::None,
        ..stated
    })
}

/// The request that registers a file, without its budget.
fn new_file(
    path: &Path,
    name: &str,
    options: &ReadOptions,
    args: &DataChoice<'_>,
) -> anyhow::Result<AddDataset> {
    // The node finds the person again, and knows whether that would affect earlier data. A stated source has no persons.
    let is_inferred = args.registration.reading.person.is_none()
        && args.registration.source.is_none()
        && args.traffic.is_none();
    let options = ReadOptions {
        person: options.person.clone().filter(|_| !is_inferred),
        ..options.clone()
    };
    Ok(AddDataset {
        new_budget: args.refresh.is_some_and(|refresh| refresh.new_budget),
        distinct_records: args.refresh.is_some_and(|refresh| refresh.distinct_records),
        ..args.registration.request(path.to_owned(), name, None, &options)?
    })
}

/// Registers a file. A new source gets a budget of this `epsilon`.
fn add_file(
    client: &Client,
    body: AddDataset,
    epsilon: Option<f64>,
    args: &DataChoice<'_>,
    out: &Output,
) -> anyhow::Result<AddedDataset> {
    let with_budget = AddDataset {
        epsilon,
        ..body.clone()
    };
    match post(client, &with_budget, out) {
        // An existing source or population keeps its budget, and --budget only limits this join.
        Err(error)
            if (args.budget.is_some() || args.traffic.is_some()) && classify(&error).1 == "conflict" =>
        {
            post(client, &body, out)
        }
        added => added,
    }
}

/// Says what a file was registered as, and prints the warnings that were not `found` before.
fn print_added(added: &AddedDataset, found: &Findings, args: &DataChoice<'_>, out: &Output) {
    if let Some(kind) = DataKind::named(&added.views.kind) {
        out.observe(&Fact::of_data(kind));
    }
    let persons = added.dataset.persons.filter(|_| added.known_source);
    if let Some(known) = persons.and_then(|persons| persons.describe_known(&added.dataset.source)) {
        out.note(&known);
    }
    let payer = match added.dataset.persons {
        Some(persons) => format!("each of its {} persons in the population", persons.count),
        None => "its source".to_owned(),
    };
    out.note(&format!(
        "registered {} as dataset '{}', with {} records; {payer} '{}' has a privacy budget of ε = {}",
        args.dataset, added.dataset.name, added.dataset.records, added.dataset.source, added.epsilon
    ));
    out.note(&super::storage_text(&added.dataset));
    if added.known_source {
        out.note("it shares that budget with earlier data; `fieldmark budget` shows what remains");
        args.warn_above(added.epsilon, out);
    }
    for warning in added
        .warnings
        .iter()
        .filter(|warning| !found.warnings.contains(warning))
    {
        out.note(&format!("warning: {}", text::plain(warning)));
    }
}
