//! The roles that a file's header and a task's models give to its columns, for a join or a check.

use std::path::Path;

use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node_data::{ColumnHeader, ReadOptions};
use fieldmark_prediction::Signature;

use super::check::{self, Check};
use super::joining::DataChoice;

/// The stated options of a file that is not registered, with its person and its label.
pub(super) fn of_file(check: &Check<'_>, path: &Path, args: &DataChoice<'_>) -> anyhow::Result<ReadOptions> {
    let stated = args.options()?;
    let mut found = check::reading(args.task, path, stated.clone())?;
    let no_population = args.registration.population.no_population;
    let header = ColumnHeader::of_registration(path, &mut found, &inputs(check.models()), no_population);
    settle(&header, path, &mut found)?;
    Ok(with_roles(stated, found))
}

/// The options with which `data check` reads a file, as its registration would.
pub(super) fn of_checked(
    path: &Path,
    mut options: ReadOptions,
    check: Option<&Check<'_>>,
) -> anyhow::Result<ReadOptions> {
    let header = ColumnHeader::read_private(path, &options, &inputs(check.map_or(&[], Check::models)));
    settle(&header, path, &mut options)?;
    options.key_by_person();
    options.keeps_named_id = check.is_some();
    Ok(options.inferring())
}

/// The columns that models take by name.
fn inputs(models: &[Signature]) -> Vec<String> {
    models.iter().flat_map(Signature::columns).collect()
}

/// Gives a private file its roles, and states them, because the node that registers it does not know the models.
fn settle(header: &ColumnHeader, path: &Path, options: &mut ReadOptions) -> anyhow::Result<()> {
    header
        .settle_private(options)
        .map_err(|refusal| refusal.of(path.display()))?;
    header.state_inputs(options);
    Ok(())
}

/// The stated options with the roles that a comparison has found.
pub(super) fn as_found(stated: ReadOptions, found: &Findings) -> ReadOptions {
    match found
        .data
        .as_ref()
        .and_then(|data| ReadOptions::of_note(&data.reading).ok())
    {
        Some(found) => with_roles(stated, found),
        None => stated,
    }
}

fn with_roles(stated: ReadOptions, found: ReadOptions) -> ReadOptions {
    ReadOptions {
        person: found.person,
        no_person: found.no_person,
        no_weight: found.no_weight,
        label: found.label,
        attributes: found.attributes,
        ..stated
    }
}
