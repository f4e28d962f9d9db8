//! The base of an additive campaign: the constant model of its data contract.

use std::path::{Path, PathBuf};

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::node::Status;
use fieldmark_api::releases::{ReleaseDetail, ReleasePreview};
use fieldmark_fl::table::Model;
use fieldmark_node::training::invalid;
use fieldmark_node_core::series::campaigns::table_contract;
use fieldmark_package::table::{NewModel, Provenance};
use fieldmark_protocol::card::ADDITIVE_TAG;
use serde_json::json;

use crate::client::{Client, encoded};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;

/// Most major versions of a model, and most minor versions of each, that are tried.
const VERSIONS_MAX: u32 = 1_000;

/// Writes the package below `scratch`, and sets the result's version unless it is stated. The base is the first version N.0.0 that
/// is free or has this content, so that a campaign can be created again, also with another contract.
pub(super) fn write(
    client: &Client,
    spec: &mut CampaignSpec,
    scratch: &Path,
    out: &Output,
) -> anyhow::Result<PathBuf> {
    let (name, author) = (spec.name.clone(), client.get::<Status>("status")?.ready.identity);
    // Unlike `get`, this does not wait for a release to arrive.
    let own = |version: &str| match client.get_bytes(&format!(
        "releases/{}",
        encoded(&format!("{author}/{name}{version}"))
    )) {
        Err(error) if classify(&error).0 == Exit::NotFound => Ok(None),
        found => anyhow::Ok(Some(serde_json::from_slice::<ReleaseDetail>(&found?)?)),
    };
    let conflict = |message: String| Err(Failure::new("conflict", message).into());
    let newest = own("")?;
    if newest
        .as_ref()
        .is_some_and(|it| !it.row.tags.iter().any(|tag| tag == ADDITIVE_TAG))
    {
        return conflict(format!(
            "the campaign's constant base would become the newest release of your model '{name}'; choose another `name`"
        ));
    }
    if !spec.version.is_empty() && own(&format!("@{}", spec.version))?.is_some() {
        return conflict(format!(
            "{name}@{} is already published; change `version`, or remove it",
            spec.version
        ));
    }
    let (_, layout) = table_contract(spec).map_err(|mistake| invalid(mistake.message))?;
    for major in 1..VERSIONS_MAX {
        let (version, package) = (format!("{major}.0.0"), scratch.join(major.to_string()));
        // A stated 1.0.0 is left to the result.
        let version = if version == spec.version {
            format!("{version}-base")
        } else {
            version
        };
        let base = NewModel {
            name: &name,
            version: &version,
            parent: None,
            license: spec.license.as_deref().unwrap_or_default(),
            about: "",
            layout: &layout,
            model: &Model::constant(&layout),
            statistics: None,
            provenance: Provenance::Base,
        };
        base.write(&package)?;
        match own(&format!("@{version}"))? {
            Some(earlier) if earlier.row.withdrawn => continue,
            Some(_) => match client.post::<ReleasePreview>("release-previews", &json!({ "package": package })) {
                Err(error) if classify(&error).1 == "conflict" => continue,
                same => drop(same?),
            },
            None if newest.is_some() => out.warning(&format!(
                "until the campaign ends, its new constant base is the newest release of '{name}'; refer to earlier results by their version"
            )),
            None => {}
        }
        for version in (1..VERSIONS_MAX).map(|minor| format!("{major}.{minor}.0")) {
            if spec.version.is_empty() && own(&format!("@{version}"))?.is_none() {
                spec.version = version;
            }
        }
        return Ok(package);
    }
    conflict(format!("'{name}' has no free version; choose another `name`"))
}
