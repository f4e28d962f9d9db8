//! `challenge new`: a challenge file with a data contract that is drafted from the models.

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use fieldmark_api::challenges::ChallengeSpec;
use fieldmark_api::contract::ColumnSpec;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_fl::registry::{Definition, KindInfo, MAE};
use fieldmark_node::home::Home;
use fieldmark_node::inference::structured::kind_of;
use fieldmark_node::private_eval::draft_shares;
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_node_core::specs::spec_file::{Spec as _, SpecFile};
use fieldmark_node_data::boolean;
use fieldmark_prediction::{Decoder, Signature, binary_names};
use fieldmark_protocol::release::Access;
use fieldmark_protocol::task::CLASSES_MAX;
use serde_json::json;
use toml::Value;

use super::create;
use crate::args::Global;
use crate::args::challenges::New;
use crate::client::{Client, data_dir, encoded};
use crate::commands::network::{FIND_AGGREGATORS, TaskDefaults};
use crate::commands::{access, host};
use crate::failure::Failure;
use crate::output::Output;

/// Settings that the operator reviews with `challenge plan`.
const SETTINGS: &str = "
epsilon = 4.0                    # privacy cost per record
delta = 1e-6
# per_person = true              # require persons, so that epsilon is per person
records_max = 5000               # most records in one report
window_seconds = 604800          # one week
min_batch = 3                    # fewest reports for a result; with 2, each company can read the other's totals
";
const CONDITIONS: &str = "conditions = true                # also find where each model fails\n";
const INVITED: &str = "eligible = [\"@invited\"]          # whom you invite with `fieldmark invite`, and any names; without this key: anyone\n";
const CONTRACT: &str = "
# The data contract. Describe the label, the classes and the columns, so that all companies mean the same by them.
# A numeric column can also have a `unit`, a `min` and a `max`.

[label]
name = \"label\"
description = \"\"
";
const SHARES: &str = "
# `share` is the expected range of a class's fraction of the records: about half to twice its odds in the public rows. Companies and
# the leaderboard warn of a share outside it. Correct it if those rows were balanced or filtered, or if the sites differ more.";
/// Most categories of a column that are listed, because a contract's size is limited.
const CATEGORIES_MAX: usize = 250;

/// `challenge new`
pub(super) fn new(global: &Global, args: &New, out: &Output) -> anyhow::Result<()> {
    let models = host::signatures(global, &args.models, out)
        .map_err(|error| access::challenges::explain(error, global, &args.models, &args.name))?;
    let args = &with_regression_defaults(global, args, &models, out);
    let kind = match &args.metric {
        Some(name) => Definition::named(name).and_then(Definition::structured),
        None => models
            .first()
            .filter(|_| args.target_range.is_none())
            .and_then(kind_of),
    };
    // A structured kind fixes its inputs and targets, so its models add nothing to a contract.
    let models = if kind.is_some() { Vec::new() } else { models };
    let mut notes = Vec::new();
    let columns = columns(&models, has_restricted_model(global, &args.models)?, &mut notes);
    if columns.is_empty() && kind.is_none() {
        notes.push(
            "the models name no columns; for a table, add a [[column]] for each, in the order of their input"
                .to_owned(),
        );
    }
    let classes = classes(args, &models, &mut notes)?;
    let shares = shares(global, args, &models, &classes, &mut notes)?;
    let defaults = TaskDefaults::resolve(global, &args.committee, args.open, out)?;
    let sections = sections(kind, &classes, &shares, &columns)?;
    let mut text = settings(args, kind, &defaults);
    text += &condition_keys(global, args, check(&format!("{text}{sections}"))?, out)?;
    text += &sections;
    check(&text)?;
    let path = args
        .out
        .clone()
        .unwrap_or_else(|| PathBuf::from(format!("{}.toml", args.name)));
    std::fs::File::create_new(&path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot create {}; choose another file with --out", path.display()))?;
    super::tell(&notes, out);
    if defaults.committee.is_empty() {
        out.note(&format!("To fill in the committee: {FIND_AGGREGATORS}."));
    }
    out.result(
        &json!({ "file": path, "classes": classes, "shares": shares, "columns": columns, "notes": notes }),
        || {
            let (path, committee) = (
                path.display(),
                if defaults.committee.is_empty() {
                    "the committee and "
                } else {
                    ""
                },
            );
            let content = match kind {
                Some(info) => format!("for {}", info.name),
                None => format!(
                    "with a data contract of {} and {} classes",
                    crate::text::plural(columns.len(), "column"),
                    classes.len()
                ),
            };
            format!(
                "wrote {path}, {content}. Fill in {committee}the descriptions, then run:\n  \
             fieldmark challenge plan {file}\n  fieldmark challenge create {file}",
                file = fieldmark_results::shell_quoted(&path.to_string())
            )
        },
    )
}

/// A regressor gets the range that its model shows, and a metric in the target's unit.
fn with_regression_defaults(global: &Global, args: &New, models: &[Signature], out: &Output) -> New {
    let mut args = args.clone();
    if args.target_range.is_none() && matches!(models.first().map(Decoder::of), Some(Decoder::Value(_))) {
        let mut spec = ChallengeSpec {
            models: args.models.clone(),
            metric: args.metric.clone(),
            ..ChallengeSpec::example()
        };
        create::set_defaults(global, &mut spec, out);
        args.target_range = spec.target_range;
    }
    if args.target_range.is_some() {
        args.metric.get_or_insert_with(|| MAE.name.to_owned());
    }
    args
}

fn has_restricted_model(global: &Global, names: &[String]) -> anyhow::Result<bool> {
    let client = Client::connect(global)?;
    names.iter().try_fold(false, |found, name| {
        let release = client.get::<ReleaseDetail>(&format!("releases/{}", encoded(name)))?;
        Ok(found || release.row.access != Access::Public)
    })
}

/// The columns that the models read. The contract is public, so it lists no categories if a model `is_restricted`.
fn columns(models: &[Signature], is_restricted: bool, notes: &mut Vec<String>) -> Vec<ColumnSpec> {
    let mut columns = fieldmark_node::datasets::model_inputs::columns_of(models);
    if is_restricted && columns.iter().any(|column| !column.categories.is_empty()) {
        columns.iter_mut().for_each(|column| column.categories.clear());
        notes.push(
            "a model is restricted, so the contract lists no categories; add those that may be public"
                .to_owned(),
        );
    }
    for column in columns
        .iter_mut()
        .filter(|column| column.categories.len() > CATEGORIES_MAX)
    {
        let count = std::mem::take(&mut column.categories).len();
        notes.push(format!(
            "column '{}' has {count} categories, which are not listed",
            column.name
        ));
    }
    columns
}

/// The classes that all models predict.
fn classes(args: &New, models: &[Signature], notes: &mut Vec<String>) -> Result<Vec<String>, Failure> {
    let mut own = Vec::new();
    for model in models.iter().filter(|_| args.target_range.is_none()) {
        match Decoder::of(model) {
            Decoder::Class(classifier) => own.push((model, classifier.classes)),
            Decoder::Value(_) => {
                let message = format!(
                    "{} predicts a number; state its range with --target-range LOW..HIGH",
                    model.title
                );
                return Err(Failure::usage(message));
            }
            _ => {}
        }
    }
    let are_numbered = |classes: &&Vec<String>| classes.iter().all(|class| boolean(class).is_some());
    let classes = match (
        own.iter().map(|(_, classes)| classes).min_by_key(are_numbered),
        &args.positive,
    ) {
        _ if !args.classes.is_empty() => args.classes.clone(),
        (Some(classes), Some(positive)) if are_numbered(&classes) && boolean(positive).is_none() => {
            notes.push(format!(
                "no model names the negative class, so it is 'not-{positive}'; name both with --classes"
            ));
            vec![format!("not-{positive}"), positive.clone()]
        }
        (classes, _) => classes.cloned().unwrap_or_default(),
    };
    if let Some(positive) = args
        .positive
        .as_ref()
        .filter(|positive| !classes.contains(positive))
    {
        return Err(Failure::usage(format!(
            "--positive '{positive}' is not one of the classes {classes:?}"
        )));
    }
    for (Signature { title, labels, .. }, own) in own {
        if let Some(names) = args
            .positive
            .as_ref()
            .and_then(|positive| binary_names(labels, &classes, positive))
        {
            notes.push(format!("the classes {own:?} of {title} stand for {names:?}"));
        } else if own.len() != classes.len() || !own.iter().all(|class| classes.contains(class)) {
            return Err(Failure::usage(format!(
                "{title} has the classes {own:?}, but the challenge has {classes:?}; they must be the same, except that a model with \
                 the labels 0 and 1 predicts the --positive class as 1"
            )));
        }
    }
    Ok(classes)
}

/// The expected range of each class's share; empty without public rows, or with a note on why they do not give it.
fn shares(
    global: &Global,
    args: &New,
    models: &[Signature],
    classes: &[String],
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<[f64; 2]>> {
    let is_counted = (2..=usize::from(CLASSES_MAX)).contains(&classes.len());
    let Some(rows) = args.public_rows.as_deref().filter(|_| is_counted) else {
        return Ok(Vec::new());
    };
    let (home, rows) = (Home::open(&data_dir(global)?)?, crate::commands::absolute(rows)?);
    let shares = draft_shares(&home, &rows, &Vec::from_iter(models), classes).unwrap_or_else(|error| {
        notes.push(format!(
            "no expected class shares were drafted: {}",
            error.message
        ));
        Vec::new()
    });
    if matches!(shares.as_slice(), [[low, high], _] if (*low..=*high).contains(&0.5)) {
        notes.push(
            "the classes are nearly balanced, so their shares may not reveal a company's inverted labels"
                .to_owned(),
        );
    }
    Ok(shares)
}

/// The keys at the top of the file.
fn settings(args: &New, kind: Option<&KindInfo>, defaults: &TaskDefaults) -> String {
    let keys: [(&str, Option<Value>); 8] = [
        ("name", Some(args.name.clone().into())),
        ("scenario", Some("".into())),
        ("models", Some(args.models.clone().into())),
        ("committee", Some(defaults.committee.clone().into())),
        (
            "metric",
            args.metric
                .as_deref()
                .or(kind.map(|info| info.metric.name))
                .map(Value::from),
        ),
        ("positive", args.positive.clone().map(Value::from)),
        ("threshold", args.threshold.map(Value::from)),
        (
            "target_range",
            args.target_range.map(|range| range.to_vec().into()),
        ),
    ];
    let mut text: String = keys
        .into_iter()
        .filter_map(|(key, value)| Some(format!("{key} = {}\n", value?)))
        .collect();
    text += SETTINGS;
    if !defaults.endorsers.is_empty() {
        let endorsers = Value::from(defaults.endorsers.clone());
        text += &format!("endorsed_by = {endorsers} # the network's endorsers; without this key: anyone\n");
    } else if !args.open {
        text += INVITED;
    }
    text
}

/// The data contract.
fn sections(
    kind: Option<&KindInfo>,
    classes: &[String],
    shares: &[[f64; 2]],
    columns: &[ColumnSpec],
) -> anyhow::Result<String> {
    let mut text = kind.map_or_else(
        || CONTRACT.to_owned(),
        |info| {
            format!(
                "\n# Further keys (see docs/guides/model-kinds.md): {}\n",
                info.keys.join(", ")
            )
        },
    );
    text += &class_sections(classes, shares);
    for column in columns {
        text += &format!("\n[[column]]\n{}", toml::to_string(column)?);
    }
    Ok(text)
}

fn class_sections(classes: &[String], shares: &[[f64; 2]]) -> String {
    let mut text = if shares.is_empty() { "" } else { SHARES }.to_owned();
    for (at, class) in classes.iter().enumerate() {
        text += &format!(
            "\n[[class]]\nname = {}\ndescription = \"\"\n",
            Value::from(class.as_str())
        );
        if let Some([low, high]) = shares.get(at) {
            text += &format!("share = [{low:?}, {high:?}]\n");
        }
    }
    text
}

/// The keys `conditions`, if they suit the models and cost the ranking little, and `public_rows`.
fn condition_keys(
    global: &Global,
    args: &New,
    mut spec: ChallengeSpec,
    out: &Output,
) -> anyhow::Result<String> {
    spec.conditions = Some(true);
    let found = create::checked(global, &spec, out);
    create::set_conditions(&mut spec, found, out);
    let has_conditions = Draft(&spec).suits_conditions();
    let mut keys = if has_conditions { CONDITIONS } else { "" }.to_owned();
    let has_shares = spec.class.iter().any(|class| class.share.is_some());
    let gives_levels = has_conditions && has_shares && Draft(&spec).may_test_columns();
    let is_binned = args
        .metric
        .as_deref()
        .and_then(Definition::named)
        .is_some_and(Definition::is_binned);
    // Rows that serve no purpose stay in the file, whose check then refuses them.
    if let Some(rows) = args
        .public_rows
        .as_deref()
        .filter(|_| gives_levels || is_binned || spec.class.is_empty())
    {
        keys += &format!(
            "public_rows = {}\n",
            Value::from(crate::commands::absolute(rows)?.display().to_string())
        );
    }
    Ok(keys)
}

/// Refuses what `challenge create` would refuse, except for a committee that is left to fill in.
fn check(text: &str) -> Result<ChallengeSpec, Failure> {
    let refused = |mistakes: Vec<String>| {
        Failure::usage(format!("cannot draft the challenge: {}", mistakes.join("; ")))
    };
    let mut spec = SpecFile::<ChallengeSpec>::read(text.as_bytes())
        .map_err(refused)?
        .spec;
    if spec.committee.is_empty() {
        spec.committee = ChallengeSpec::example().committee;
    }
    match spec.mistakes().as_slice() {
        [] => Ok(spec),
        mistakes => Err(refused(mistakes.iter().map(ToString::to_string).collect())),
    }
}
