//! `campaign create`: checks a campaign file, publishes its base package if it has one, and has the node sign the campaign.

mod base;

use std::path::{Component, Path, PathBuf};

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::campaigns::{CampaignDetail, CampaignPreview, CampaignSpec};
use fieldmark_api::challenges::Mistake;
use fieldmark_api::{clauses, per_person};
use fieldmark_node::services::directions::campaign_command;
use fieldmark_node::training::plan::torchscript::check_trainable;
use fieldmark_node_core::series::campaigns::comparison_metric;
use fieldmark_node_core::specs::spec_file::Spec as _;
use fieldmark_package::Package;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE};
use fieldmark_protocol::task::Extra;

use super::{futile_comparison, oversize, show, size};
use crate::args::campaigns::Create;
use crate::args::{self, Global};
use crate::client::Client;
use crate::commands::spec_files::{Written, public_rows};
use crate::commands::{challenges, publish};
use crate::output::{Output, causes};
use crate::text;

/// `campaign create`
pub(super) fn create(global: &Global, args: &Create, path: &Path, out: &Output) -> anyhow::Result<()> {
    let mut file = Written::<CampaignSpec>::read(path)?;
    if let Some(rows) = &mut file.spec_mut().public_rows {
        *rows = public_rows(&path.with_file_name(&*rows), out)?;
    }
    let scratch = tempfile::tempdir()?;
    if let Some(directory) = checked_base(global, args, path, &mut file, scratch.path(), out)? {
        let request = args::Publish {
            dir: directory,
            license: None,
            summary: None,
            labels: Vec::new(),
            no_onnx: false,
            python: None,
            next_version: false,
            dry_run: false,
            confirm_redistribution: args.confirm_redistribution,
            allow_private_data: args.allow_private_data,
            access: None,
            mirrors: Vec::new(),
            no_mirrors: false,
        };
        file.spec_mut().model = publish::as_dependency(global, &request, out)?.to_string();
    }
    let route = format!("campaigns?allow_private_data={}", args.allow_private_data);
    let created = file.sign::<CampaignDetail>(global, &route)?;
    for warning in futile_comparison(&created)
        .into_iter()
        .chain(uncovered(global, &created))
    {
        out.warning(&text::plain(&warning));
    }
    out.result(&created, || created_text(&created, args.verbose))?;
    note_small_batch(&created, out);
    out.note(&format!(
        "Companies join with `{}`.",
        campaign_command(
            &reference(global, &created),
            "NAME",
            created.summary.epsilon_total,
            false
        )
    ));
    note_details(&created, args.verbose, out);
    Ok(())
}

/// What a large dataset costs, and where the other terms are.
pub(super) fn note_details(created: &CampaignDetail, is_verbose: bool, out: &Output) {
    oversize::caveat(created)
        .iter()
        .for_each(|caveat| out.note(caveat));
    if !is_verbose {
        out.note(&format!(
            "Follow it, and see all terms, with `fieldmark campaign show {}`.",
            created.summary.id.short()
        ));
    }
}

pub(super) fn note_small_batch(created: &CampaignDetail, out: &Output) {
    let campaign = &created.summary;
    let listed = (campaign.eligibility == "list").then_some(campaign.eligible.len());
    challenges::create::note_small_batch(campaign.min_batch, listed, out);
}

pub(super) fn created_text(created: &CampaignDetail, is_verbose: bool) -> String {
    let (expected, least) = (created.summary.participants_expected, created.summary.min_batch);
    let deadline = text::when(created.summary.gathers_until_ms);
    let otherwise = (least < expected).then(|| format!(", or with at least {least} companies {deadline}"));
    let terms = match is_verbose {
        true => format!("\n{}", show::summary(created)),
        false => format!(
            "Privacy cost: ε = {} in total, per {}. Eligible: {}.{}",
            format_epsilon(created.summary.epsilon_total),
            per_person::unit(created.summary.per_person),
            text::plain(&clauses::eligible(
                &created.summary.eligibility,
                &created.summary.eligible
            )),
            if created.summary.per_site {
                " Each company's totals are published separately, with noise and without its name."
            } else {
                ""
            }
        ),
    };
    format!(
        "created campaign '{}'; the first round opens when {} companies have joined{}\n{terms}",
        created.summary.name,
        expected.max(least),
        otherwise.unwrap_or_default(),
    )
}

/// Its name, or its ID if an earlier campaign has that name too.
pub(super) fn reference(global: &Global, created: &CampaignDetail) -> String {
    let name = &created.summary.name;
    let by_name = Client::connect(global).and_then(|client| super::find(&client, name));
    by_name.map_or_else(|_| created.summary.id.short(), |_| name.clone())
}

/// A warning if companies that rely on the network's defaults will refuse the committee.
pub(super) fn uncovered(global: &Global, created: &CampaignDetail) -> Option<String> {
    let (home, store) = crate::commands::feedback::stored(global).ok()?;
    let view = fieldmark_ledger::campaigns::campaign(&store, &created.summary.id).ok()??;
    fieldmark_node_core::kernel::coverage::for_operator(
        &store,
        &home.default_committee().ok()?,
        &view.campaign.round,
    )
    .ok()?
}

/// The package to publish as the base, if there is one. A release cannot be deleted, so everything is checked before that.
fn checked_base(
    global: &Global,
    args: &Create,
    path: &Path,
    file: &mut Written<'_, CampaignSpec>,
    scratch: &Path,
    out: &Output,
) -> anyhow::Result<Option<PathBuf>> {
    let (spec, kind) = (file.spec(), file.spec().kind());
    let directory = package_path(path, &spec.model);
    let mistake = match (kind, &directory) {
        (CampaignKind::Additive, _) if !spec.model.is_empty() => Some(Mistake::new(
            "model",
            "the base of an additive campaign is built from its contract; remove this key",
        )),
        _ if kind.is_table() => None,
        (_, Some(directory)) => check_package(directory, spec).err(),
        (_, None) => return Ok(None),
    };
    if let Some(mistake) = mistake {
        file.refused(&[spec.mistakes(), vec![mistake]].concat(), "not-found")?;
    }
    let route = format!("campaign-previews?allow_private_data={}", args.allow_private_data);
    file.sign::<CampaignPreview>(global, &route)?;
    match kind {
        CampaignKind::Additive => {
            base::write(&Client::connect(global)?, file.spec_mut(), scratch, out).map(Some)
        }
        _ => Ok(directory),
    }
}

/// The directory that `model` names, relative to the campaign file; `None` if it names a release. A bare name is always a release,
/// and `a/b` is one unless a package is there.
fn package_path(file: &Path, model: &str) -> Option<PathBuf> {
    let directory = file.parent().unwrap_or(Path::new("")).join(model);
    let is_path = match Path::new(model).components().next()? {
        Component::Normal(_) => model.contains('/') && directory.join(MANIFEST_FILE).is_file(),
        _ => true,
    };
    is_path.then_some(directory)
}

/// Checks that the campaign can train this package.
fn check_package(directory: &Path, spec: &CampaignSpec) -> Result<(), Mistake> {
    let about_model = |error: anyhow::Error| Mistake::new("model", causes(&error));
    let package = Package::read(directory).map_err(|error| Mistake {
        is_unknown: !directory.exists(),
        ..about_model(error.into())
    })?;
    let (manifest, title) = (package.manifest(), package.title());
    if manifest.model.version == spec.version {
        let message = format!("the base is {title}; choose a different version for the result");
        return Err(Mistake::new("version", message));
    }
    if spec.mistakes().is_empty() {
        comparison_metric(spec, &manifest.model.labels, Extra::default())?;
    }
    if !spec.train.is_empty() {
        let checked = check_trainable(&package, &spec.train);
        return checked
            .map(drop)
            .map_err(|error| Mistake::new("train", causes(&error)));
    }
    if manifest.head.is_none() {
        let message = format!(
            "{title} has no head; add one with `fieldmark campaign plan`, or name a part of a TorchScript model with `train`"
        );
        return Err(Mistake::new("model", message));
    }
    let base = fieldmark_package::head::read(&directory.join(HEAD_FILE));
    let linear = base.map_err(|error| about_model(error.into()))?.linear;
    let bounds = spec.bounds.as_deref().unwrap_or_default();
    size::check(linear.outputs(), linear.dimension(), spec.records, bounds).map_err(about_model)?;
    let message = match (manifest.model.labels.is_empty(), spec.target_range) {
        (true, None) => format!("{title} predicts a number; state the minimum and maximum of its target"),
        (false, Some(_)) => format!("{title} predicts classes; remove this key"),
        _ => return Ok(()),
    };
    Err(Mistake::new("target_range", message))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_model_is_a_path_relative_to_the_file_only_if_it_is_written_as_one() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("campaign.toml");
        for package in ["tickets", "packages/tickets"] {
            fs::create_dir_all(root.path().join(package)).unwrap();
            fs::write(root.path().join(package).join(MANIFEST_FILE), "").unwrap();
        }
        for path in ["./tickets", "../missing", "packages/tickets", "/models/tickets"] {
            assert_eq!(package_path(&file, path), Some(root.path().join(path)), "{path}");
        }
        for release in ["tickets", "tickets@1.0.0", "acme/tickets", ""] {
            assert_eq!(package_path(&file, release), None, "{release}");
        }
        let beside = package_path(Path::new("campaign.toml"), "./tickets");
        assert_eq!(beside, Some(PathBuf::from("./tickets")));
    }

    #[test]
    fn a_missing_package_is_a_mistake_of_the_model_key() {
        let mistake = check_package(Path::new("/nowhere/tickets"), &CampaignSpec::example()).unwrap_err();
        assert_eq!((mistake.key.as_str(), mistake.is_unknown), ("model", true));
    }
}
