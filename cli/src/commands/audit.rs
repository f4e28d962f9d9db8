//! `audit`: prints and verifies the audit log, with or without a running node and in constant memory.

pub(super) mod events;
mod rows;

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::audit::{AuditChain, AuditEvent};
use fieldmark_node::home::Home;
use fieldmark_node_core::kernel::audit::{Reader, Verifier, first_since};

use crate::args::Global;
use crate::args::audit::{Audit, AuditFormat};
use crate::client::data_dir;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Most bytes of a line of an exported file; more than any entry has.
const LINE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Bytes of output that are written at a time.
const BUFFER_BYTES: usize = 64 * 1024;

/// `audit`
pub(crate) fn audit(global: &Global, args: &Audit, out: &Output) -> anyhow::Result<()> {
    if let Some(Some(path)) = &args.verify {
        return verify_file(path, args, out);
    }
    let home = Home::open(&data_dir(global)?)?;
    let mut store = home.snapshot()?;
    if !home.settings().are_logged(&*store)? {
        events::try_log(&home, AuditEvent::Settings, out);
        store = home.snapshot()?;
    }
    let from = args.since.map(|since_ms| first_since(&*store, 0, since_ms));
    let mut reader = Reader::new(&*store, from.transpose()?.unwrap_or(0))?;
    if args.verify.is_none() {
        let default = if out.is_json() {
            AuditFormat::Jsonl
        } else {
            AuditFormat::Table
        };
        return print(reader, args.format.unwrap_or(default), out);
    }
    if let Some(head) = &args.head {
        reader.verifier.require(head.clone());
    }
    report(&reader.finish()?, "the audit log", out)
}

fn print(mut reader: Reader<'_>, format: AuditFormat, out: &Output) -> anyhow::Result<()> {
    let mut buffer = rows::header(format);
    for read in &mut reader {
        let (entry, line) = read?;
        buffer += &rows::row(format, &entry, &line);
        if buffer.len() >= BUFFER_BYTES {
            out.raw(&std::mem::take(&mut buffer))?;
        }
    }
    out.raw(&buffer)?;
    if let Some(broken) = broken(&reader.finish()?, "the audit log") {
        out.warning(&broken);
    }
    Ok(())
}

fn verify_file(path: &Path, args: &Audit, out: &Output) -> anyhow::Result<()> {
    if args.since.is_some() {
        return Err(
            Failure::usage("--since does not apply to a file; --verify checks all of its entries").into(),
        );
    }
    let name = path.display().to_string();
    let failed = || format!("{name}: cannot read the file");
    let mut file = BufReader::new(File::open(path).with_context(failed)?);
    if !file.fill_buf().with_context(failed)?.starts_with(b"{") {
        let message =
            format!("{name}: empty or not JSON lines; export the log with `fieldmark audit --format jsonl`");
        return Err(Failure::new("invalid", message).into());
    }
    let (mut verifier, mut line) = (Verifier::default(), Vec::new());
    if let Some(head) = &args.head {
        verifier.require(head.clone());
    }
    while (&mut file)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .with_context(failed)?
        > 0
    {
        if !line.trim_ascii().is_empty() {
            verifier.line(line.trim_ascii());
        }
        line.clear();
    }
    let chain = verifier.finish();
    if let Some(first) = chain.first.filter(|first| *first > 0 && chain.broken.is_none()) {
        let absent = format!("{name} starts at entry {first}, so the earlier entries were not checked");
        // A file that continues from the head is complete in that sense.
        if args.head.as_ref().is_some_and(|head| head.seq >= first) {
            let message = format!("{absent}; --head needs an export without --since");
            return Err(Failure::new("broken-chain", message).into());
        }
        out.warning(&absent);
    }
    report(&chain, &name, out)
}

fn broken(chain: &AuditChain, name: &str) -> Option<String> {
    let first = chain.broken.as_ref()?;
    let more = match chain.breaks {
        0 | 1 => String::new(),
        breaks => format!(" ({breaks} breaks in all)"),
    };
    Some(format!(
        "the hash chain of {name} is broken at entry {}: {}{more}; compare it with an earlier export or backup",
        first.seq, first.detail
    ))
}

fn report(chain: &AuditChain, name: &str, out: &Output) -> anyhow::Result<()> {
    if let Some(message) = broken(chain, name) {
        return Err(Failure::new("broken-chain", message).into());
    }
    let (Some(first), Some(head)) = (chain.first, &chain.head) else {
        return out.result(chain, || "no entries".to_owned());
    };
    out.result(chain, || {
        let entries = format!("{first} to {}", first.saturating_add(chain.entries - 1));
        text::fields(&[
            ("chain", "intact".to_owned()),
            ("entries", entries),
            ("head", head.clone()),
        ])
    })?;
    out.note(
        "Anyone who can write the log can also recompute its hashes. To detect that, keep this head on another machine and \
         pass it to --head later.",
    );
    Ok(())
}
