//! `--dataset feedback:MODEL` in a join: a snapshot of the model's request pool, which is registered like a file.

use fieldmark_api::datasets::{Datasets, is_traffic_snapshot, traffic_dataset};
use fieldmark_api::traffic_rate::TrafficRate;
use fieldmark_node::datasets::model_inputs;
use fieldmark_node::home::now_ms;
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_node::services::traffic::dataset::pooled::{Counts, Layout, StagedFile};
use fieldmark_node_core::series::contributor;
use fieldmark_node_core::series::snapshots::{Unit, default_unit, pools};
use fieldmark_prediction::{Signature, Takes};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::Manifest;
use fieldmark_protocol::task::{Task, TaskKind};

use super::joining::{self, DataChoice, Named};
use crate::args::Global;
use crate::client::Client;
use crate::commands::evaluate::traffic::manifest;
use crate::commands::feedback;
use crate::commands::invite::quoted;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

const NOT_A_TABLE: &str = "recorded traffic is a dataset only for classification and regression on columns or one text, without a \
                           prompt, and this task has no such inputs that the node knows of; join with a file of the original records";

/// The most unnamed numbers of a model whose requests become rows.
const WIDTH_MAX: i64 = 16_384;

/// A snapshot that a join is about to register. Its file is deleted when this is dropped.
pub(in crate::commands) struct NewSnapshot {
    pub(super) layout: Layout,
    /// The task's models, as their manifests describe them.
    pub(super) models: Vec<Signature>,
    _file: StagedFile,
}

/// The dataset for the traffic of `model`: the registered one while a task uses it, and otherwise a new snapshot.
/// It must be called before the join contacts anyone, because its time depends on the size of the pool.
pub(in crate::commands) fn find(
    global: &Global,
    client: &Client,
    (model, rate): (&str, TrafficRate),
    args: &DataChoice<'_>,
    out: &Output,
) -> anyhow::Result<(Named, Option<NewSnapshot>)> {
    if let Some(message) = misuse(model, rate, args) {
        return Err(Failure::usage(message).into());
    }
    feedback::catch_up(client)?;
    let (home, store) = feedback::stored(global)?;
    let pool = pools(&store, model)?.into_iter().next().unwrap_or_default();
    let name = traffic_dataset(&pool);
    if is_kept(client, &name, args)? {
        out.note(&format!(
            "dataset '{name}' is in use, so this join reads the same snapshot, without newer requests or labels"
        ));
        let registered = DataChoice {
            dataset: &name,
            may_remap: false,
            ..*args
        };
        return Ok((joining::find(client, &registered, out)?, None));
    }
    let signature = |id| {
        Some(Signature::of(
            &Manifest::parse(&manifest(global, Some(client), id)?).ok()?,
        ))
    };
    let models = Vec::from_iter(args.task.statistics.releases.iter().filter_map(signature));
    let layout = Layout {
        columns: columns(args.task, &models)?,
        slices: args.task.statistics.slices.clone(),
        unit: unit(&store, &name, args)?,
        after_ms: now_ms().saturating_sub(home.config.serving.keeping().age_ms_max),
        pool,
        rate,
    };
    let file = StagedFile::create(home.path(), &name)?;
    let counts = out.during("reading the labelled requests", || {
        file.write(&store, &layout, &|id| manifest(global, Some(client), id))
    })?;
    describe(model, &layout, counts, out)?;
    let named = Named::File(file.path().to_owned(), name);
    let snapshot = NewSnapshot {
        layout,
        models,
        _file: file,
    };
    Ok((named, Some(snapshot)))
}

/// Why a command line cannot join with traffic, whatever the pool holds.
fn misuse(model: &str, rate: TrafficRate, args: &DataChoice<'_>) -> Option<String> {
    let (stated, extra) = (args.registration, &args.task.statistics.extra);
    let options = [
        ("--id", stated.reading.id.is_some()),
        ("--label", stated.reading.label.is_some()),
        ("--person", stated.reading.person.is_some()),
        ("--column", !stated.reading.mapping.column.is_empty()),
        ("--in-place", stated.in_place == Some(true)),
        ("--scores", args.has_scores),
    ];
    Some(if matches!(args.task.kind(), TaskKind::Feedback(_)) {
        format!(
            "a feedback series reports traffic by itself; replace --dataset with --model {}",
            quoted(model)
        )
    } else if let Some((name, _)) = model.split_once('@') {
        format!("a join reads the requests to all versions of a model; pass --dataset {PREFIX}{name}")
    } else if let Some((option, _)) = options.iter().find(|(_, is_stated)| *is_stated) {
        format!("{option} does not apply to recorded traffic; omit it")
    } else if rate == TrafficRate::NONE {
        "--traffic-rate 0 selects no requests; pass a rate such as 0.5".to_owned()
    } else if extra.prompt.is_some()
        || extra.supplied.is_some()
        || !["class", "value"].contains(&contributor::target(extra))
    {
        NOT_A_TABLE.to_owned()
    } else {
        return None;
    })
}

/// Whether the registered snapshot must stay as it is.
fn is_kept(client: &Client, name: &str, args: &DataChoice<'_>) -> anyhow::Result<bool> {
    let Datasets { datasets, in_use, .. } = client.get::<Datasets>("datasets")?.into_read();
    let Some(known) = datasets.iter().find(|data| data.name == name) else {
        return Ok(false);
    };
    if !is_traffic_snapshot(known) {
        let message = format!(
            "this traffic needs the name of dataset '{name}', which is a file; remove that with `fieldmark data remove {name}`, and \
             add it under another name"
        );
        return Err(Failure::new("conflict", message).into());
    }
    Ok(!args.may_remap || in_use.is_none_or(|names| names.contains(&known.name)))
}

/// The input columns: those of the task's contract, or else of its models.
fn columns(task: &Task, models: &[Signature]) -> Result<Vec<String>, Failure> {
    let contract = task.statistics.extra.contract.iter();
    let mut names = Vec::from_iter(contract.flat_map(|own| &own.columns).map(|own| own.name.clone()));
    if names.is_empty() {
        names.extend(model_inputs::columns_of(models).into_iter().map(|own| own.name));
    }
    if let Some(model) = models.first().filter(|_| names.is_empty()) {
        let width = model.inputs.first().and_then(|input| input.shape.get(1));
        match (model.takes(), width) {
            (Takes::Texts, _) => names.push("text".to_owned()),
            (Takes::Numbers, Some(&width)) if width <= WIDTH_MAX => {
                names.extend((0..width).map(|at| format!("x{at}")));
            }
            _ => {}
        }
    }
    match names.is_empty() {
        true => Err(Failure::usage(NOT_A_TABLE)),
        false => Ok(names),
    }
}

fn unit(store: &dyn Read, dataset: &str, args: &DataChoice<'_>) -> anyhow::Result<Unit> {
    let stated = args.registration;
    Ok(if stated.population.no_population {
        Unit::Requests
    } else if stated.population.population.is_some() || args.task.statistics.extra.per_person {
        Unit::Persons
    } else {
        default_unit(store, dataset, stated.source.is_some())?
    })
}

/// Prints what a snapshot has and lacks, and refuses an empty one.
fn describe(model: &str, layout: &Layout, counts: Counts, out: &Output) -> Result<(), Failure> {
    let mut lines = Vec::new();
    if counts.outside_unit > 0 {
        let why = match layout.unit {
            Unit::Persons => "they name no person; to protect each request instead, pass --no-population",
            Unit::Unnamed => {
                "they name a person, and this traffic is outside the population; to use only those, pass --population NAME"
            }
            Unit::FirstOfPerson | Unit::Requests => {
                "only each person's first is used; to use all and protect the persons, pass --population NAME"
            }
        };
        lines.push(left_out(counts.outside_unit, why));
    }
    if counts.unusable > 0 {
        let why = "their input is not stored, is above 64 KiB, or lacks a column of the task";
        lines.push(left_out(counts.unusable, why));
    }
    if layout.rate != TrafficRate::ALL {
        lines.push(format!("requests are sampled at the rate {}", layout.rate));
    }
    if counts.rows == 0 {
        if counts == Counts::default() {
            let name = quoted(model);
            lines.push(format!(
                "record requests with `fieldmark serve {name} --feedback` or `fieldmark feedback log`, and add labels with \
                 `fieldmark feedback import`. Requests that an earlier release stored must be logged again"
            ));
        }
        let message = format!(
            "{PREFIX}{model} has no labelled requests to join with: {}",
            lines.join("; ")
        );
        return Err(Failure::not_found(message));
    }
    let rows = text::plural(counts.rows, "labelled request");
    out.note(&text::plain(&format!("{PREFIX}{model} has {rows}")));
    lines.iter().for_each(|line| out.note(line));
    Ok(())
}

fn left_out(count: usize, why: &str) -> String {
    format!("{} left out: {why}", text::plural(count, "labelled request"))
}
