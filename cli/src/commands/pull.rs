//! `pull`, and fetching a release that another command needs.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use fieldmark_api::marketplace::LicenseText;
use fieldmark_api::node::Event;
use fieldmark_api::releases::{
    CancelledPull, Held, Holder, Holders, Pull as Ask, Pulled, ReleaseDetail, ReleaseRow,
};
use fieldmark_protocol::card;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Files;
use fieldmark_supervisor::Machine;
use indicatif::ProgressBar;
use serde::{Deserialize as _, Serialize};
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use super::fit::Fits;
use super::releases;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::models::Pull;
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// How often the progress of a pull is looked at.
const LOOK: Duration = Duration::from_millis(200);
/// Most sources that are named.
const SOURCES_MAX: usize = 3;
/// Most lines of a licence that are shown.
const LICENSE_LINES: usize = 20;

/// Why a release is downloaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Ctrl-C ends the download, and a second one the command at once.
    Pull,
    /// Another command needs it. Ctrl-C ends that command, and the node goes on.
    Use,
    /// The same, but the user has not chosen the release, so it is only cached.
    Trial,
}

/// `pull`
pub(crate) fn pull(global: &Global, args: &Pull, out: &Output) -> anyhow::Result<()> {
    if let Some(folder) = &args.out {
        releases::check_free(folder)?;
    }
    let client = Client::connect(global)?;
    let path = format!("releases/{}?newest=true", encoded(&args.reference));
    let release = client.get::<ReleaseDetail>(&path)?;
    let fits = Fits::of(&Machine::here(), &release.row);
    if let Some(fits) = &fits {
        out.note(&format!("{} {}.", title(&release.row), fits.describe()));
    }
    let pulled = fetch(&client, (&release.row, Files::All), out, Purpose::Pull)?;
    if release.row.whole {
        out.note("this node already had all files; nothing was downloaded");
    }
    let license_notice = LicenseNotice::of(&client, &release.row);
    if let Some(notice) = &license_notice {
        out.note(&notice.describe(&release.row));
    }
    let copied = args.out.as_ref().map(|folder| {
        let spinner = out.spinner("copying the files");
        releases::copy_out(global, &release.row.id.to_string(), folder)?;
        spinner.finish_and_clear();
        super::absolute(folder)
    });
    let copied = copied.transpose()?;
    print_notices(&release, out);
    for line in super::feedback::open_series(global, &release.row.name) {
        out.note(&line);
    }
    let has_head = release.artifacts.iter().any(|file| file.path == HEAD_FILE);
    let warning = args.out.as_deref().filter(|_| has_head).map(head_warning);
    warning.iter().for_each(|warning| out.warning(warning));
    out.result(
        &json!(Copied {
            pulled: &pulled,
            fits,
            license_notice,
            out: copied,
            warning
        }),
        || {
            let size = text::bytes(pulled.size_bytes);
            let mut line = format!("pulled {}: {size}", title(&release.row));
            if let Some(folder) = &args.out {
                let folder = folder.display();
                line.push_str(&format!(
                    "; an editable copy is in {folder} (validate it with `fieldmark check {}`)",
                    fieldmark_results::shell_quoted(&folder.to_string())
                ));
            }
            line
        },
    )
}

/// What was fetched, and the folder that its files were copied to.
#[derive(Debug, Serialize)]
struct Copied<'p> {
    #[serde(flatten)]
    pulled: &'p Answer<Pulled>,
    fits: Option<Fits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    license_notice: Option<LicenseNotice>,
    #[serde(skip_serializing_if = "Option::is_none")]
    out: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// The warning about a directory that other libraries would load without its head.
fn head_warning(folder: &Path) -> String {
    let folder = folder.display();
    format!(
        "this model has a head that only Fieldmark applies. If transformers, sentence-transformers or ONNX Runtime loads {folder}, \
         it returns the backbone's outputs and labels, without an error. Use `fieldmark serve {word}`, `fieldmark run {word}` \
         or Fieldmark's Python module",
        word = fieldmark_results::shell_quoted(&folder.to_string())
    )
}

/// A licence that is not a standard open one.
#[derive(Debug, Serialize)]
struct LicenseNotice {
    license: String,
    file: Option<String>,
    text: Option<String>,
}

impl LicenseNotice {
    fn of(client: &Client, release: &ReleaseRow) -> Option<Self> {
        if card::is_open_license(&release.license) {
            return None;
        }
        // The pull has succeeded, so the licence is still named if its text cannot be read.
        let found = client.get::<LicenseText>(&format!("releases/{}/license", release.id));
        let found = found.ok().map(Answer::into_read);
        let (file, text) = found.map_or((None, None), |found| (found.file, found.text));
        Some(Self {
            license: release.license.clone(),
            file,
            text,
        })
    }

    fn describe(&self, release: &ReleaseRow) -> String {
        let (title, license) = (title(release), text::plain(&self.license));
        let heading = format!("{title} has the licence '{license}', which is not a standard open licence.");
        let Some(terms) = &self.text else {
            return format!("{heading} Check its terms before you use the model.");
        };
        let terms = text::inert(terms.trim());
        let quoted = terms
            .lines()
            .take(LICENSE_LINES)
            .map(|line| format!("\n  | {line}"));
        let mut shown = heading + &quoted.collect::<String>();
        if terms.lines().count() > LICENSE_LINES {
            let id = release.id.short();
            shown.push_str(&format!("\nRead the rest with `fieldmark access license {id}`."));
        }
        shown
    }
}

/// `name@version by author`
fn title(release: &ReleaseRow) -> String {
    let author = text::named(release.author_name.as_deref(), &release.author);
    format!(
        "{}@{} by {author}",
        text::plain(&release.name),
        text::plain(&release.version)
    )
}

/// A release with all its files on this machine: what is missing is fetched first.
pub(super) fn here(client: &Client, reference: &str, out: &Output) -> anyhow::Result<ReleaseDetail> {
    files_here(client, reference, Files::All, out)
}

/// The same for these of its files.
pub(super) fn files_here(
    client: &Client,
    reference: &str,
    files: Files,
    out: &Output,
) -> anyhow::Result<ReleaseDetail> {
    downloaded(client, reference, files, out).inspect(|release| print_notices(release, out))
}

/// As [`files_here`], for a caller that has printed the release's notices.
pub(super) fn downloaded(
    client: &Client,
    reference: &str,
    files: Files,
    out: &Output,
) -> anyhow::Result<ReleaseDetail> {
    let mut release = client.get::<ReleaseDetail>(&format!("releases/{}", encoded(reference)))?;
    let missing = match files {
        Files::ToRun => release.missing_to_run(),
        Files::All => (!release.row.whole).then_some(release.row.size_bytes),
    };
    if let Some(size_bytes) = missing {
        out.note(&format!(
            "{} is not available locally; requesting a download",
            title(&release.row)
        ));
        let row = ReleaseRow {
            size_bytes,
            ..release.row.clone()
        };
        let purpose = match would_rename(client, &row) {
            true => Purpose::Trial,
            false => Purpose::Use,
        };
        fetch(client, (&row, files), out, purpose)?;
        // Its manifest and card are known only now.
        release = client.get(&format!("releases/{}", release.row.id))?;
    }
    Ok(release.into_read())
}

/// Whether the model's name does not mean this release yet. Keeping it would then change what a server loads.
fn would_rename(client: &Client, release: &ReleaseRow) -> bool {
    let named = client.get::<ReleaseDetail>(&format!("releases/{}", encoded(&release.name)));
    !named.is_ok_and(|named| named.row.id == release.id)
}

/// Downloads a release into the cache. Names keep their meaning, so no server changes its model.
pub(super) fn cache(client: &Client, release: &ReleaseRow, out: &Output) -> anyhow::Result<()> {
    if !release.whole {
        fetch(client, (release, Files::All), out, Purpose::Trial)?;
    }
    Ok(())
}

/// Downloads a release unless it is here, and keeps one that is only cached.
pub(super) fn keep(client: &Client, reference: &str, out: &Output) -> anyhow::Result<()> {
    let release = downloaded(client, reference, Files::All, out)?.row;
    let held = client.get::<Held>("held")?;
    if held
        .releases
        .iter()
        .any(|own| own.id == release.id && own.state == "lent")
    {
        fetch(client, (&release, Files::All), out, Purpose::Use)?;
    }
    Ok(())
}

/// Reports a withdrawal, and a result that is worse than its parent.
fn print_notices(release: &ReleaseDetail, out: &Output) {
    if release.row.withdrawn {
        let reason = release.withdrawn_reason.as_deref().unwrap_or_default();
        out.note(&releases::withdrawal(&title(&release.row), reason));
    }
    super::models::warn_if_worse(&release.row, out);
}

/// Has the node fetch a release, and shows how far it is.
fn fetch(
    client: &Client,
    (release, files): (&ReleaseRow, Files),
    out: &Output,
    purpose: Purpose,
) -> anyhow::Result<Answer<Pulled>> {
    let id = release.id;
    let bar = out.bytes_bar(release.size_bytes, &format!("pulling {}", title(release)));
    let (done, result) = oneshot::channel();
    let asking = client.clone();
    let body = Ask {
        release: id.to_string(),
        to_run: files == Files::ToRun,
        cache: purpose == Purpose::Trial,
    };
    // Threads of their own: whatever the node does, a second Ctrl-C ends the command.
    std::thread::spawn(move || {
        // Who no longer waits was stopped by a second Ctrl-C.
        let _ = done.send(asking.post("pulls", &body));
    });
    watch(client, release, &bar);
    let fetched = super::block_on(async {
        let mut result = pin!(result);
        let mut interrupts = (purpose == Purpose::Pull)
            .then(|| signal(SignalKind::interrupt()))
            .transpose()?;
        tokio::select! {
            result = &mut result => return result?,
            () = interrupted(&mut interrupts) => {}
        }
        bar.set_message("stopping");
        let (stopping, path) = (client.clone(), format!("pulls/{id}"));
        std::thread::spawn(move || stopping.delete::<CancelledPull>(&path));
        let result = tokio::select! {
            result = &mut result => result.ok().and_then(Result::ok),
            () = interrupted(&mut interrupts) => None,
        };
        // It may have been complete just then.
        result.ok_or_else(|| stopped(release, bar.position()))
    })?;
    bar.finish_and_clear();
    fetched
}

async fn interrupted(interrupts: &mut Option<Signal>) {
    match interrupts {
        Some(interrupts) => {
            interrupts.recv().await;
        }
        None => std::future::pending().await,
    }
}

fn stopped(release: &ReleaseRow, held: u64) -> anyhow::Error {
    let (name, version) = (text::plain(&release.name), text::plain(&release.version));
    let size = text::bytes(release.size_bytes);
    let message = format!(
        "stopped after {} of {size}; run `fieldmark pull {name}@{version}` within a week to resume",
        text::bytes(held)
    );
    Failure::new("stopped", message).into()
}

/// Moves a bar until it is finished, and says on it who has the release, or why nothing comes.
fn watch(client: &Client, release: &ReleaseRow, bar: &ProgressBar) {
    let (id, title) = (release.id, title(release));
    let (looking, moved, look) = (client.clone(), bar.clone(), format!("releases/{id}"));
    std::thread::spawn(move || {
        while !moved.is_finished() {
            // A look that fails is made up for by the next.
            if let Ok(now) = looking.get::<ReleaseDetail>(&look) {
                moved.set_position(now.row.held_bytes);
            }
            std::thread::sleep(LOOK);
        }
    });
    if bar.is_hidden() {
        return;
    }
    let (asking, named) = (client.clone(), bar.clone());
    std::thread::spawn(move || {
        if let Ok(answer) = asking.get::<Holders>(&format!("releases/{id}/holders"))
            && let Some(sources) = holders(&answer.holders)
        {
            named.set_message(format!("pulling {title} from {sources}"));
        }
        // Events are there to watch; without them the bar moves all the same.
        let _ = asking.events(|event| {
            match Event::deserialize(&event) {
                Ok(Event::PullFailed { release, detail }) if release == id => {
                    let detail = text::plain(&detail);
                    named.set_message(format!("pulling {title}; retrying: {detail}"));
                }
                Ok(Event::PullHelped { release, node }) if release == id => {
                    let node = node.short();
                    named.set_message(format!(
                        "pulling {title}; waiting for node {node} to download and relay it"
                    ));
                }
                _ => {}
            }
            Ok(!named.is_finished())
        });
    });
}

/// Names of the nodes that have a release; nothing where nobody says so.
pub(super) fn holders(all: &[Holder]) -> Option<String> {
    let name = |holder: &Holder| {
        holder
            .name
            .as_deref()
            .map_or_else(|| holder.node_key.short(), text::plain)
    };
    let mut names: Vec<String> = all.iter().take(SOURCES_MAX).map(name).collect();
    if let Some(more) = all.len().checked_sub(SOURCES_MAX).filter(|more| *more > 0) {
        names.push(format!("{more} more"));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::{PublicKey, RecordId};

    use super::*;

    #[test]
    fn sources_are_named_and_many_are_counted() {
        let holder = |name: Option<String>| Holder {
            node_key: PublicKey::new([0x12; 32]),
            identity: None,
            name,
        };
        let all =
            |count: usize| -> Vec<Holder> { (0..count).map(|at| holder(Some(format!("n{at}")))).collect() };
        assert_eq!(holders(&all(0)), None);
        assert_eq!(holders(&all(2)).unwrap(), "n0, n1");
        assert_eq!(holders(&all(5)).unwrap(), "n0, n1, n2, 2 more");
        assert_eq!(holders(&[holder(None)]).unwrap(), "1212121212");
    }

    #[test]
    fn a_stopped_pull_says_how_to_go_on() {
        let release = ReleaseRow {
            id: RecordId::new([1; 32]),
            name: "digits".to_owned(),
            version: "1.0".to_owned(),
            author: PublicKey::new([2; 32]),
            author_name: None,
            license: "MIT".to_owned(),
            tags: Vec::new(),
            task: String::new(),
            summary: String::new(),
            runtime: "onnx".to_owned(),
            size_bytes: 4096,
            held_bytes: 0,
            whole: false,
            published_at_ms: 0,
            withdrawn: false,
            worse_than_parent: None,
            access: fieldmark_protocol::release::Access::Public,
            origin: None,
            publisher: None,
            evidence: Vec::new(),
        };
        let error = stopped(&release, 1024).to_string();
        assert!(
            error.starts_with("stopped after 1.00 KiB of 4.00 KiB;"),
            "{error}"
        );
        assert!(error.contains("`fieldmark pull digits@1.0`"), "{error}");
    }
}
