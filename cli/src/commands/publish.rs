//! `publish`, and its dry run.

mod classes;
mod importing;
mod summary;
mod versions;

use std::path::PathBuf;
use std::time::Duration;

use fieldmark_api::releases::{Holder, Holders, Publish, Published, ReleasePreview};
use fieldmark_package::Package;
use fieldmark_protocol::release::Access;
use fieldmark_protocol::{PublicKey, RecordId};
use serde::Serialize;
use serde_json::json;

use super::models;
use crate::args::scopes::Fact;
use crate::args::{self, Global};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::text;

/// How long a user at a terminal has to cancel after a warning.
const GRACE_SECONDS: u8 = 5;

/// A release that was published, and who has it already.
#[derive(Debug, Serialize)]
struct Spread {
    #[serde(flatten)]
    published: Published,
    holders: Vec<Holder>,
    /// The package directory.
    package: PathBuf,
}

/// `publish`
pub(crate) fn publish(global: &Global, args: &args::Publish, out: &Output) -> anyhow::Result<()> {
    let (client, request, warnings, edit) = prepare(global, args, out)?;
    if args.dry_run {
        return dry_run(&client, &request, &warnings, out);
    }
    let spread = sign(&client, &request, &warnings, out)?;
    edit.keep();
    out.result(&json!(spread), || spread.headline())?;
    out.note(&spread.describe());
    Ok(())
}

/// Publishes a package for another command, and reports that in notes. An identical release is not published again.
pub(super) fn as_dependency(global: &Global, args: &args::Publish, out: &Output) -> anyhow::Result<RecordId> {
    let (client, request, warnings, _) = prepare(global, args, out)?;
    let spread = sign(&client, &request, &warnings, out)?;
    out.note(&spread.headline());
    out.note(&spread.describe());
    Ok(spread.published.release)
}

/// The identity of a mirror. It receives restricted weights, so a name must be confirmed.
fn mirror(global: &Global, text: &str, out: &Output) -> anyhow::Result<PublicKey> {
    let key = super::publishers::resolve(global, text, "usage", out)?;
    let is_exact = text.parse::<PublicKey>().is_ok() || PublicKey::is_fingerprint(text);
    if is_exact || out.confirm(&format!("Give {text} the weights?"))? == Some(true) {
        return Ok(key);
    }
    Err(Failure::usage(format!(
        "check the fingerprint of '{text}' with its owner, then pass --mirror {key}"
    ))
    .into())
}

/// Finds or imports the package, checks it and prints its warnings. Returns them with the request for the node.
fn prepare(
    global: &Global,
    args: &args::Publish,
    out: &Output,
) -> anyhow::Result<(Client, Publish, Vec<String>, summary::Edit)> {
    let line = args.summary.as_deref().map(summary::checked).transpose()?;
    let resolve = |mirror: &String| self::mirror(global, mirror, out);
    let mirrors: Vec<PublicKey> = args.mirrors.iter().map(resolve).collect::<Result<_, _>>()?;
    let client = Client::connect(global)?;
    let located = importing::package(global, args, out)?;
    let folder = super::absolute(&located.folder)?;
    classes::name(&folder, &args.labels, out)?;
    let edit = line.map(|line| summary::Edit::new(&folder, &line)).transpose()?;
    if args.next_version || args.dir.exists() && located.folder != args.dir {
        versions::assign(&client, &folder, out)?;
    }
    super::compress::parent::fill_in(global, &folder, args.dry_run, out)?;
    // The node reports why a directory is not a valid package.
    let package = Package::read(&folder).ok();
    if let Some(message) = package.as_ref().and_then(|package| refusal(package, args)) {
        return Err(Failure::new("refused", message).into());
    }
    let warnings = package.map(|package| [package.advice(), package.placeholders()].concat());
    let warnings = [located.warnings, warnings.unwrap_or_default()].concat();
    warnings.iter().for_each(|line| out.warning(line));
    let request = Publish {
        package: folder,
        confirm_redistribution: args.confirm_redistribution,
        allow_private_data: args.allow_private_data,
        access: args.access,
        mirrors: (args.no_mirrors || !mirrors.is_empty()).then_some(mirrors),
    };
    Ok((client, request, warnings, edit.unwrap_or_default()))
}

fn sign(client: &Client, request: &Publish, warnings: &[String], out: &Output) -> anyhow::Result<Spread> {
    if !warnings.is_empty() && out.is_watched() {
        wait_for_cancellation(out);
    }
    let spinner = out.spinner("checking, running and publishing the package");
    let mut published = client.post::<Published>("releases", request)?.into_read();
    spinner.set_message("checking which nodes have it");
    // The release stands, whoever answers.
    let holders = client.get::<Holders>(&format!("releases/{}/holders", published.release));
    spinner.finish_and_clear();
    out.observe(&[(Fact::Restricted, published.access != Access::Public)]);
    published.warnings = merged(warnings, &published.warnings, out);
    Ok(Spread {
        published,
        holders: holders.map(|found| found.into_read().holders).unwrap_or_default(),
        package: request.package.clone(),
    })
}

/// Why the node would refuse the package for lack of a flag. It is reported before the warnings and their delay.
fn refusal(package: &Package, args: &args::Publish) -> Option<String> {
    let private = package
        .private_data_refusal()
        .filter(|_| !args.allow_private_data);
    private.or_else(|| package.unconfirmed().filter(|_| !args.confirm_redistribution))
}

/// Who gets the weights, and from whom.
fn terms(access: Access, mirrors: &[PublicKey]) -> String {
    let who = match access {
        Access::Public => return "public: anyone can download it".to_owned(),
        Access::Request => "request: the weights go only to identities that you grant access",
        Access::Feedback => "feedback: the first grant is automatic, and feedback reports renew it",
    };
    let mirrors: Vec<String> = mirrors.iter().map(|mirror| mirror.short()).collect();
    match mirrors.is_empty() {
        true => format!("{who}; no mirrors"),
        false => format!("{who}; mirrors, once they have pulled it: {}", mirrors.join(", ")),
    }
}

fn wait_for_cancellation(out: &Output) {
    let spinner = out.spinner("");
    for left in (1..=GRACE_SECONDS).rev() {
        spinner.set_message(format!(
            "a release cannot be changed; press Ctrl-C within {left} s to cancel"
        ));
        std::thread::sleep(Duration::from_secs(1));
    }
    spinner.finish_and_clear();
}

/// All warnings. A node of another version may report some that have not been printed yet.
fn merged(printed: &[String], reported: &[String], out: &Output) -> Vec<String> {
    let further = reported.iter().filter(|line| !printed.contains(line));
    let further = further.inspect(|line| out.warning(line));
    printed.iter().chain(further).cloned().collect()
}

fn dry_run(client: &Client, request: &Publish, warnings: &[String], out: &Output) -> anyhow::Result<()> {
    let spinner = out.spinner("checking and running the package");
    let mut preview = client
        .post::<ReleasePreview>("release-previews", request)?
        .into_read();
    spinner.finish_and_clear();
    out.observe(&[(Fact::Restricted, preview.access != Access::Public)]);
    preview.warnings = merged(warnings, &preview.warnings, out);
    let mut value = json!(preview);
    add_field(&mut value, "package", &request.package);
    out.result(&value, || {
        let title = format!("{}@{}", preview.name, preview.version);
        let outcome = match preview.release {
            Some(id) => format!("{title} is already published as release {id}"),
            None => format!("would publish {title}; nothing was signed"),
        };
        let public_files = match preview.access {
            Access::Public => String::new(),
            _ => text::plain(&preview.public_files.join(", ")),
        };
        let facts = text::fields(&[
            models::hub_origin(preview.origin.as_ref()),
            ("licence", preview.license.clone()),
            ("access", terms(preview.access, &preview.mirrors)),
            ("public files", public_files),
            ("summary", preview.summary.clone()),
            ("size", text::bytes(preview.size_bytes)),
            ("outputs", preview.trial.outputs.join("; ")),
        ]);
        format!("{}\n\n{facts}\n\n{outcome}", models::files(&preview.artifacts))
    })
}

impl Spread {
    fn headline(&self) -> String {
        let published = &self.published;
        format!(
            "published {}@{} as release {}",
            published.name, published.version, published.release
        )
    }

    /// Where a release that was just published can be fetched from.
    fn describe(&self) -> String {
        let Published { access, mirrors, .. } = &self.published;
        if *access != Access::Public {
            return format!(
                "Access is by {}. `fieldmark access list` shows requests and grants.",
                terms(*access, mirrors)
            );
        }
        match super::pull::holders(&self.holders) {
            Some(others) => format!("It is also available from {others}."),
            None => "No other node has it yet, so it can be downloaded only while this node is running."
                .to_owned(),
        }
    }
}
