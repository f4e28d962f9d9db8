//! `dataset`

pub(super) mod binding;
pub(super) mod check;
mod contradictions;
pub(super) mod joining;
mod report;
mod roles;
pub(super) mod traffic;
pub(super) mod waiting;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::datasets::{AddDataset, AddedDataset, Dataset as Row, Datasets, RefreshDataset};
use fieldmark_api::persons::Period;
use fieldmark_node::datasets::model_inputs::with_missing;
use fieldmark_node::home::Home;
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node_data::{DataError, DataKind, DatasetFile, Range, ReadOptions, Report, open_with, views};
use fieldmark_pipeline::binding::{Binding, Facts, Identifiers, Purpose, bind};
use fieldmark_prediction::Signature;
use serde_json::json;

use self::binding::Review;
use self::check::Check;
use super::piped::{self, Piped};
use super::reading;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::datasets::{Dataset, DatasetAction, DatasetAdd, DatasetCheck, Views};
use crate::args::scopes::Fact;
use crate::client::{Client, data_dir, encoded};
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::text;

/// Most columns of a schema that are printed.
const SCHEMA_COLUMNS_MAX: usize = 24;

/// `dataset`
pub(crate) fn dataset(global: &Global, args: &Dataset, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        DatasetAction::Add(args) => add(global, args, out),
        DatasetAction::Check(args) => check(global, args, out),
        DatasetAction::List => list(global, out),
        DatasetAction::Refresh {
            name,
            distinct_records,
        } => refresh(global, name, *distinct_records, out),
        DatasetAction::Remove { name } => remove(global, name, out),
        DatasetAction::Views(args) => make_views(global, args, out),
    }
}

fn add(global: &Global, args: &DatasetAdd, out: &Output) -> anyhow::Result<()> {
    let mut options = args.registration.options()?;
    let client = Client::connect(global)?;
    let kept = data_dir(global)?.join(piped::KEPT);
    let piped = Piped::read(&args.file, &kept)?;
    let path = super::absolute(piped.as_ref().map_or(&args.file, |piped| &piped.path))?;
    let mut found = None;
    if let Some(name) = &args.task {
        let task = check::task_named(&client, name)?;
        let models = check::table_models(global, &task, out);
        let review = Review {
            client: &client,
            out,
            check: &Check::named(global, name, &task, out)?,
            map_accepted: None,
        };
        let checked = found.insert(check_for(&review, &models, &path, args)?);
        // The node finds the person itself, because a later version keeps the unit of the first.
        let person = options.person.clone();
        options = ReadOptions {
            person,
            ..roles::as_found(options, checked)
        };
        options = with_missing(&models, check::reading(&task, &path, options)?);
    }
    let copies = piped_copies(&client, &kept)?;
    let spinner = out.spinner(&format!("reading {}", args.file.display()));
    let body = AddDataset {
        new_budget: args.new_budget,
        distinct_records: args.distinct_records,
        ..args
            .registration
            .request(path, &args.name, args.epsilon, &options)?
    };
    let added = waiting::explained(client.home(), out, || {
        client.post::<AddedDataset>("datasets", &body)
    })?;
    spinner.finish_and_clear();
    if let Some(kind) = DataKind::named(&added.views.kind) {
        out.observe(&Fact::of_data(kind));
    }
    if let Some(piped) = piped {
        out.note(&format!(
            "saved the piped table as {}, because the node may read it again",
            piped.keep()?.display()
        ));
    }
    remove_unused(&client, &kept, &copies, out)?;
    super::feedback::warn_of_overlap(global, out);
    let mut value = serde_json::to_value(&added)?;
    if let Some(found) = &found {
        add_field(&mut value, "binding", found.binding.to_json());
    }
    out.result(&value, || {
        added_text(args, &added, &found.unwrap_or_default().warnings)
    })
}

/// Refuses a file that could not join a task, and warns of values that do not fit it.
fn check_for(
    review: &Review<'_>,
    models: &[Signature],
    path: &Path,
    args: &DatasetAdd,
) -> anyhow::Result<Findings> {
    let choice = joining::DataChoice {
        task: review.check.task,
        is_join: false,
        dataset: &args.name,
        registration: &args.registration,
        budget: args.epsilon,
        has_scores: false,
        may_remap: false,
        models,
        refresh: None,
        traffic: None,
    };
    let found = review.bind(&joining::Named::File(path.to_owned(), args.name.clone()), &choice)?;
    check::confirm(&found, true, review.out)?;
    Ok(found)
}

/// Reads a dataset's file again, and prints the warnings.
pub(super) fn refreshed(
    client: &Client,
    name: &str,
    asked: RefreshDataset,
    out: &Output,
) -> anyhow::Result<Answer<AddedDataset>> {
    let mut query = format!(
        "new_budget={}&distinct_records={}",
        asked.new_budget, asked.distinct_records
    );
    let numbers = [
        ("epsilon", asked.epsilon),
        ("delta", asked.delta),
        ("order", asked.order),
    ];
    query.extend(
        numbers
            .into_iter()
            .filter_map(|(key, number)| Some(format!("&{key}={}", number?))),
    );
    let added = out.during(&format!("refreshing {name}"), || {
        let path = format!("datasets/{}/refresh?{query}", encoded(name));
        waiting::explained(client.home(), out, || {
            client.post::<AddedDataset>(&path, &json!({}))
        })
    });
    let added = added.inspect_err(|_| {
        out.note("a refresh keeps a dataset's options; to pass others, use `fieldmark data add` with the same --name");
    })?;
    for warning in added.warnings.iter().chain(&added.profile.warnings) {
        out.warning(warning);
    }
    Ok(added)
}

fn refresh(global: &Global, name: &str, distinct_records: bool, out: &Output) -> anyhow::Result<()> {
    let asked = RefreshDataset {
        distinct_records,
        ..RefreshDataset::default()
    };
    let added = refreshed(&Client::connect(global)?, name, asked, out)?;
    let dataset = &added.dataset;
    out.result(&added, || {
        text::plain(&format!(
            "refreshed dataset '{name}' from {}: {} records, version {}",
            dataset.path,
            dataset.records,
            text::short(&dataset.version)
        ))
    })
}

/// Where tasks read a dataset, and under which schema.
fn storage_text(dataset: &Row) -> String {
    let place = match dataset.snapshot {
        Some(_) => "tasks read a snapshot in the data directory, which `fieldmark data remove` erases",
        None => "tasks read the data in place, and send nothing once it has changed",
    };
    let shown = dataset.schema.iter().take(SCHEMA_COLUMNS_MAX);
    let mut columns = Vec::from_iter(shown.map(|column| match column.role.as_str() {
        "input" | "attribute" => format!("{} ({})", column.name, column.kind),
        role => format!("{} ({role})", column.name),
    }));
    if columns.is_empty() {
        return place.to_owned();
    }
    columns.extend((dataset.schema.len() > SCHEMA_COLUMNS_MAX).then(|| "…".to_owned()));
    format!("{place}\nschema: {}", text::plain(&columns.join(", ")))
}

fn remove(global: &Global, name: &str, out: &Output) -> anyhow::Result<()> {
    let (client, kept) = (Client::connect(global)?, data_dir(global)?.join(piped::KEPT));
    let copies = piped_copies(&client, &kept)?;
    let removed = client.delete::<Row>(&format!("datasets/{}", encoded(name)))?;
    remove_unused(&client, &kept, &copies, out)?;
    fieldmark_node::services::traffic::dataset::remove_stale(client.home());
    out.result(&removed, || {
        text::plain(&format!(
            "removed dataset '{name}'; what it spent stays in the budget of '{}'",
            removed.source
        ))
    })
}

/// Deletes those of the earlier `copies` of standard input that no dataset uses any more.
fn remove_unused(client: &Client, kept: &Path, copies: &[PathBuf], out: &Output) -> anyhow::Result<()> {
    let needed = piped_copies(client, kept)?;
    for replaced in copies.iter().filter(|copy| !needed.contains(copy)) {
        let removed =
            std::fs::remove_file(replaced).and_then(|()| std::fs::remove_dir(replaced.with_file_name("")));
        if let Err(error) = removed {
            out.warning(&format!(
                "{}: cannot remove the unused copy: {error}",
                replaced.display()
            ));
        }
    }
    Ok(())
}

/// The copies of standard input in `kept` that registered datasets use.
fn piped_copies(client: &Client, kept: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let Ok(kept) = kept.canonicalize() else {
        return Ok(Vec::new());
    };
    let found = client.get::<Datasets>("datasets")?;
    let paths = found.datasets.iter().map(|dataset| PathBuf::from(&dataset.path));
    Ok(paths
        .filter(|path| path.ancestors().nth(2) == Some(kept.as_path()))
        .collect())
}

/// `shown` are the warnings that were printed before.
fn added_text(args: &DatasetAdd, added: &AddedDataset, shown: &[String]) -> String {
    let dataset = &added.dataset;
    let source = text::plain(&dataset.source);
    let promise = format!("ε = {} at δ = {:e}", added.epsilon, added.delta);
    let budget = if let Some(persons) = dataset.persons {
        let (age, period) = (
            if added.known_source { "existing" } else { "new" },
            Period::suffix(added.period),
        );
        let known = persons.describe_known(&source).filter(|_| added.known_source);
        let known = known.map(|known| format!("; {known}")).unwrap_or_default();
        let without = match persons.rows_without_person {
            0 => String::new(),
            rows => format!("; rows without a person, which are in no report: {rows}"),
        };
        format!(
            "{} persons in the {age} population '{source}', each with a privacy budget of {promise}{period}{without}{known}",
            persons.count
        )
    } else if added.known_source {
        let shared = if args.registration.source.as_ref().unwrap_or(&args.name) == &dataset.source {
            ""
        } else {
            "it shares records with an existing source, so "
        };
        format!("{shared}it uses the existing privacy budget of source '{source}', {promise}")
    } else {
        let accounting = args
            .registration
            .order
            .map(|order| format!(", accounted at Rényi order {order}"));
        let accounting = accounting.unwrap_or_default();
        format!("source '{source}' has a new privacy budget of {promise}{accounting}")
    };
    let views = &added.views;
    let row = match report::views(&views.kind, views.image, views.features) {
        row if row == "1" => "1 feature".to_owned(),
        row if row.starts_with(|c: char| c.is_ascii_digit()) => format!("{row} features"),
        row => row,
    };
    let warnings = added.warnings.iter();
    let warnings: String = warnings
        .filter(|warning| !added.profile.warnings.contains(warning) && !shown.contains(warning))
        .map(|warning| format!("\nwarning: {}", text::plain(warning)))
        .collect();
    format!(
        "dataset '{}': {} records, {} rows ({row}); slices: {}; {budget}{warnings}\n{}\n\n{}",
        text::plain(&dataset.name),
        dataset.records,
        dataset.rows,
        text::joined(&dataset.slices),
        storage_text(dataset),
        report::profile(&added.profile),
    )
}

fn check(global: &Global, args: &DatasetCheck, out: &Output) -> anyhow::Result<()> {
    let mut options = args.corpus.options(&args.reading)?;
    let task = args
        .task
        .as_ref()
        .map(|name| check::task_named(&Client::connect(global)?, name));
    let task = task.transpose()?;
    let models = Vec::from_iter(
        task.iter()
            .flat_map(|task| check::table_models(global, task, out)),
    );
    let spinner = out.spinner(&format!("reading {}", args.file.display()));
    let piped = Piped::read(&args.file, &std::env::temp_dir())?;
    let path = piped.as_ref().map_or(&args.file, |piped| &piped.path);
    let mut label_map = BTreeMap::new();
    if let Some(task) = &task {
        label_map = joining::take_join_map(task, &mut options);
        options = with_missing(&models, check::reading(task, path, options)?);
    }
    let named = args.task.as_deref().zip(task.as_ref());
    let check = named
        .map(|(name, task)| Check::named(global, name, task, out))
        .transpose()?;
    let options = roles::of_checked(path, options, check.as_ref())?;
    let mut report = fieldmark_node_data::check(path, &options)?;
    let persons = persons(path, &options, &mut report)?;
    let own = task
        .is_none()
        .then(|| bind_alone(path, &mut report, out.is_json()))
        .transpose()?;
    spinner.finish_and_clear();
    out.observe(&Fact::of_data(report.summary.kind));
    // A join drops invalid rows with a warning, but a check fails on them.
    let errors = report.errors.iter().map(ToString::to_string);
    let errors: Vec<String> = errors.chain(report.dropped.iter().cloned()).collect();
    report.profile.warnings.retain(|line| !errors.contains(line));
    let compared = check
        .as_ref()
        .map(|check| compare(global, check, (path.as_path(), &report), &label_map, out));
    let mut found = compared.transpose()?;
    if let Some(found) = &mut found {
        found.warnings.retain(|line| !errors.contains(line));
    }
    let mut value = json!({
        "file": args.file,
        "summary": report.summary,
        "profile": report.profile,
        "errors": errors,
        "persons": persons,
    });
    if let Some(found) = &found {
        add_field(&mut value, "mismatches", found);
    }
    let binding = found.as_ref().map(|found| &found.binding).or(own.as_ref());
    add_field(&mut value, "binding", binding.map(Binding::to_json));
    let comparison = args
        .task
        .as_ref()
        .zip(found.as_ref())
        .map(|(name, found)| report::mismatches(name, found));
    out.result(&value, || {
        report::whole(&report, &errors) + &comparison.unwrap_or_default()
    })?;
    if errors.is_empty() && found.is_none_or(|found| found.errors.is_empty()) {
        return Ok(());
    }
    let message = format!("{}: {}", args.file.display(), failure(&report, &errors));
    Err(Failure::new("data", message).into())
}

/// Why a check fails.
fn failure(report: &Report, errors: &[String]) -> String {
    match report.profile.refused {
        _ if errors.is_empty() => "the data does not fit the task; see the errors above".to_owned(),
        0 => "some rows cannot be used, and a join would drop them; see the errors above".to_owned(),
        1 => "1 row cannot be used; see the error above".to_owned(),
        rows => format!("{rows} rows cannot be used; see the errors above"),
    }
}

/// Compares a file with a task. It runs no model, and fails if no label is usable.
fn compare(
    global: &Global,
    check: &Check<'_>,
    (path, report): (&Path, &Report),
    label_map: &BTreeMap<String, String>,
    out: &Output,
) -> anyhow::Result<Findings> {
    let review = Review {
        client: &Client::connect(global)?,
        out,
        check,
        map_accepted: None,
    };
    let mut found = review.bind_with(label_map, |map| check.file(path, report, map))?;
    if found.lacks_labels {
        let message = "no record has a usable label, so a report would spend privacy budget and add nothing; choose the label \
            column with --label, or map its values with --label-map VALUE=CLASS";
        found.errors.push(message.to_owned());
    }
    Ok(found)
}

/// Binds a valid file without a task, and adds the warnings to its report. The file is opened again only if a column may identify
/// persons, or for the columns' roles if `lists_columns`.
fn bind_alone(path: &Path, report: &mut Report, lists_columns: bool) -> anyhow::Result<Binding> {
    if !report.errors.is_empty() {
        return Ok(Binding::default());
    }
    let is_table = !matches!(report.summary.kind, DataKind::Pictures | DataKind::Audio);
    let binding = if lists_columns && is_table || Identifiers::are_possible(&report.profile) {
        bind(&Facts::of(
            &open_with(path, &report.reading)?,
            &[],
            Purpose::Registration,
        ))
    } else {
        bind(&Facts {
            features: report.summary.columns.clone(),
            ..Facts::unread(&report.reading, Purpose::Registration)
        })
    };
    let warnings = binding.warnings.iter().map(ToString::to_string);
    let new = Vec::from_iter(warnings.filter(|line| !report.profile.warnings.contains(line)));
    report.profile.warnings.extend(new);
    Ok(binding)
}

/// Counts the persons of a valid file, which reads it again.
fn persons(path: &Path, options: &ReadOptions, report: &mut Report) -> anyhow::Result<Option<u64>> {
    if !report.errors.is_empty() || options.person.is_none() {
        return Ok(None);
    }
    let (count, without) = count_persons(&open_with(path, options)?)?;
    report
        .profile
        .notes
        .push(format!("{count} persons; rows without a person: {without}"));
    Ok(Some(count))
}

/// The persons of a file, and its rows without one.
fn count_persons(file: &DatasetFile) -> Result<(u64, u64), DataError> {
    let (roster, mut count) = (file.roster(&[0; 32])?, 0);
    let without = roster.rows_without_person;
    roster.each(|_| {
        count += 1;
        Ok::<_, DataError>(())
    })?;
    Ok((count, without))
}

fn list(global: &Global, out: &Output) -> anyhow::Result<()> {
    let found = Client::connect(global)?.get::<Datasets>("datasets")?;
    out.result(&found, || {
        if found.datasets.is_empty() {
            return "no datasets; add one with `fieldmark data add FILE --name NAME`".to_owned();
        }
        let row = |dataset: &Row| {
            vec![
                dataset.name.clone(),
                dataset.source.clone(),
                dataset.records.to_string(),
                dataset
                    .persons
                    .map(|persons| persons.count.to_string())
                    .unwrap_or_default(),
                text::joined(&dataset.slices),
                text::short(&dataset.version),
                match dataset.snapshot {
                    Some(_) if found.changed.contains(&dataset.name) => "outdated".to_owned(),
                    Some(_) => "current".to_owned(),
                    None => "none".to_owned(),
                },
                dataset.path.clone(),
            ]
        };
        let rows: Vec<Vec<String>> = found.datasets.iter().map(row).collect();
        text::table(
            &[
                "dataset", "source", "records", "persons", "slices", "version", "snapshot", "file",
            ],
            &rows,
        )
    })
}

fn make_views(global: &Global, args: &Views, out: &Output) -> anyhow::Result<()> {
    let mut options = reading::options(&args.reading)?;
    if options.corruptions.is_empty() && options.slices.is_empty() {
        let message = "no views to generate; specify --severity-of, such as blur=2, or --slice";
        return Err(Failure::usage(message).into());
    }
    if let Some(max) = args.max {
        options.range = Some(Range { low: 0.0, high: max });
    }
    options.image.width = args.width.or(options.image.width);
    let home = Home::open(&data_dir(global)?)?;
    let bar = out.bar(0, "generating views");
    let written = views::write(
        &args.file,
        &args.out,
        &options,
        args.clean,
        &home.dataset_secret,
        &mut |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        },
    );
    bar.finish_and_clear();
    let written = written.context("no views were generated")?;
    let value = json!({ "records": written.records, "rows": written.rows, "file": args.out });
    out.result(&value, || {
        format!(
            "{}: {} views of {} records",
            args.out.display(),
            written.rows,
            written.records
        )
    })
}
