//! The releases of an additive campaign. Both follow from the contract and the released rounds, so no file of theirs is read.

use std::path::Path;

use fieldmark_fl::table::{Layout, Model, Setup, TableTraining};
use fieldmark_ledger::campaigns as ledger;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns::Finished;
use fieldmark_package::table::{NewModel, Provenance};
use fieldmark_prediction::Signature;
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Release;

use super::hash_of;
use crate::services::handle::NodeHandle;
use crate::support::{invalid, storage};

/// Checks that a release is the constant model of a contract, which the comparison scores in its place.
pub(crate) fn check_base(base: &Release, layout: &Layout) -> Result<(), CommandError> {
    compare(
        base,
        &described(base, layout, &Model::constant(layout)),
        "the constant model of its campaign",
    )
}

/// Checks the base and the result, except for their cards.
pub(super) fn check(
    node: &NodeHandle,
    finished: &Finished,
    setup: &Setup,
    result: &Release,
) -> Result<(), CommandError> {
    with_result(node, finished, setup, |expected| {
        compare(result, expected, "the result of its campaign")
    })
}

/// Writes the package of the result.
pub(super) fn lay_out(
    node: &NodeHandle,
    finished: &Finished,
    setup: &Setup,
    folder: &Path,
) -> Result<(), CommandError> {
    with_result(node, finished, setup, |result| {
        result.write(folder).map_err(storage)
    })
}

fn with_result(
    node: &NodeHandle,
    Finished { version, lesson, .. }: &Finished,
    setup: &Setup,
    take: impl FnOnce(&NewModel<'_>) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let view = ledger::campaign(&node.store, &lesson.campaign).map_err(storage)?;
    let campaign = view
        .ok_or_else(|| storage("the campaign is not in the store"))?
        .campaign;
    let (base, training) = (
        node.runners.signed(lesson.base)?,
        TableTraining::new(setup, &lesson.released),
    );
    check_base(&base, &setup.layout)?;
    take(&NewModel {
        version,
        parent: Some(lesson.base),
        about: &campaign.about,
        statistics: training.statistics(),
        provenance: Provenance::Trained(&campaign),
        ..described(&base, &setup.layout, &training.result())
    })
}

/// A model under the name of the base release.
fn described<'a>(base: &'a Release, layout: &'a Layout, model: &'a Model) -> NewModel<'a> {
    NewModel {
        name: &base.name,
        version: &base.version,
        parent: base.parent,
        license: &base.license,
        about: "",
        layout,
        model,
        statistics: None,
        provenance: Provenance::Base,
    }
}

/// Refuses a release that is not the `expected` package, and names the first difference.
fn compare(release: &Release, expected: &NewModel<'_>, what: &str) -> Result<(), CommandError> {
    let refused = |difference: String| {
        Err(CommandError::new(
            "refused",
            format!(
                "{}@{} does not match {what}: {difference}",
                release.name, release.version
            ),
        ))
    };
    let files = expected.files();
    for (path, bytes) in files.iter().filter(|(path, _)| *path != CARD_FILE) {
        let computed = hash_of(bytes);
        if !release
            .artifacts
            .iter()
            .any(|file| file.path == *path && file.blake3 == computed)
        {
            return refused(format!("it has no {path} with the recomputed hash {computed}"));
        }
        if *path == MANIFEST_FILE {
            let manifest = Manifest::parse(&String::from_utf8_lossy(bytes)).map_err(invalid)?;
            let is_alike = Signature::new(release, Some(&manifest)) == Signature::of(&manifest)
                && (&release.runtime, &release.entry) == (&manifest.model.runtime, &manifest.model.artifact);
            if !is_alike {
                return refused("its signed record differs from its manifest".to_owned());
            }
        }
    }
    match release
        .artifacts
        .iter()
        .find(|file| files.iter().all(|(path, _)| file.path != *path))
    {
        Some(added) => refused(format!("it has the additional file {}", added.path)),
        None => Ok(()),
    }
}
