//! `site`: leaderboards as a static website. Also the formats of `leaderboard` that are meant for other websites.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_api::boards::{Board, ModelRow};
use fieldmark_api::marketplace::SiteLayout;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_pages::Links;
use serde_json::json;

use crate::args::Global;
use crate::args::leaderboard::{BoardFormat, Leaderboard};
use crate::args::site::Site;
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::{Output, causes};

mod directory;
mod exposure;

use directory::{Changes, SiteDirectory};
pub(super) use exposure::Exposure;

/// How often `--watch` asks the node for changes.
const POLL: Duration = Duration::from_secs(2);
/// How often `--watch` renders everything again, for changes without a new record, such as a model card that has arrived.
const REFRESH: Duration = Duration::from_secs(600);

/// `site`
pub(crate) fn site(global: &Global, args: &Site, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let mut written = layout(&client, args)?;
    let directory = SiteDirectory::open(&args.directory)?;
    report(
        args,
        &written,
        write(global, &client, args, &written, &directory)?,
        out,
    )?;
    if !args.watch {
        return Ok(());
    }
    out.note("watching for new records; press Ctrl-C to stop");
    let (mut written_at, mut last_error) = (Instant::now(), String::new());
    loop {
        std::thread::sleep(POLL);
        // A node that was restarted may have another address.
        let updated = Client::connect(global).and_then(|client| {
            let current = layout(&client, args)?;
            if current == written && written_at.elapsed() < REFRESH {
                return Ok(None);
            }
            let update = write(global, &client, args, &current, &directory)?;
            (written, written_at) = (current, Instant::now());
            Ok(Some(update).filter(|(changes, _)| changes.written + changes.removed > 0))
        });
        let error = updated.as_ref().err().map(causes).unwrap_or_default();
        if !error.is_empty() && error != last_error {
            out.warning(&format!("cannot update the site, retrying: {error}"));
        }
        last_error = error;
        if let Ok(Some(update)) = updated {
            report(args, &written, update, out)?;
        }
    }
}

fn layout(client: &Client, args: &Site) -> anyhow::Result<SiteLayout> {
    let path = format!("site?challenges={}", encoded(&args.challenges.join(",")));
    Ok(client.get::<SiteLayout>(&path)?.into_read())
}

/// The files that changed and, on a private network, the names that the site reveals.
type Update = (Changes, Option<Exposure>);

fn write(
    global: &Global,
    client: &Client,
    args: &Site,
    layout: &SiteLayout,
    directory: &SiteDirectory,
) -> anyhow::Result<Update> {
    let fetch = |source: &str| client.get_bytes(&format!("site/file?source={}", encoded(source)));
    let mut exposure = Exposure::if_private(global)?;
    if let Some(exposure) = &mut exposure {
        // A series without a result has no proof yet, but its pages already show names that the proof will have.
        for series in &layout.leaderboards {
            let file = |name| {
                layout
                    .files
                    .iter()
                    .find(|file| file.path == format!("{series}/{name}"))
            };
            if let (None, Some(page)) = (file("board.proof"), file("index.html")) {
                exposure.add(&fetch(&format!("{}/board.proof", page.source))?)?;
            }
        }
    }
    let links = Links::new(&layout.files, args.base_url.as_deref());
    let render = |file: &fieldmark_api::marketplace::SiteFile| {
        let content = fetch(&file.source).with_context(|| format!("cannot render {}", file.path))?;
        if let Some(exposure) = exposure.as_mut().filter(|_| file.path.ends_with("/board.proof")) {
            exposure.add(&content)?;
        }
        Ok(links.rewrite(&file.path, content))
    };
    Ok((directory.update(&layout.files, render)?, exposure))
}

fn report(args: &Site, layout: &SiteLayout, (changes, exposure): Update, out: &Output) -> anyhow::Result<()> {
    let (Changes { written, removed }, files) = (changes, layout.files.len());
    let root = args.directory.display().to_string();
    let mut value = json!({
        "directory": root, "leaderboards": layout.leaderboards, "files": files, "written": written, "removed": removed,
    });
    if let (Some(fields), Some(exposure)) = (value.as_object_mut(), &exposure) {
        fields.insert("reveals".to_owned(), serde_json::to_value(exposure)?);
    }
    let names = exposure.map_or_else(String::new, |names| format!("\n\n{}", names.describe()));
    let summary = format!("{root}: {files} files, {written} written, {removed} removed");
    if args.watch {
        return out.event(&value, || summary + &names);
    }
    let page = |name: &String| format!("\n  {}", args.directory.join(name).join("index.html").display());
    out.result(&value, || {
        layout
            .leaderboards
            .iter()
            .map(page)
            .fold(summary, |text, page| text + &page)
            + &names
    })
}

/// `leaderboard --format markdown`, `badge`, `every-eval-ever` and `model-index`
pub(crate) fn export(client: &Client, board: &Board, args: &Leaderboard, out: &Output) -> anyhow::Result<()> {
    if let Some(refusal) = &board.refusal {
        return Err(Failure::not_found(format!("the challenge has no result to export. {refusal}")).into());
    }
    if board.phase != "released" {
        let message = format!(
            "the challenge has no result to export, its phase is '{}'; wait for one with --wait, or use --latest",
            board.phase
        );
        return Err(Failure::not_found(message).into());
    }
    let model = args
        .model
        .as_deref()
        .map(|name| find_model(board, name))
        .transpose()?;
    let out_path = args.out.as_deref();
    let text = match (args.format, out_path) {
        (Some(BoardFormat::Badge), _) => fieldmark_pages::badge(board, model),
        (Some(BoardFormat::ModelIndex), _) => model_index(client, board, model, args.proof_url.as_deref())?,
        (Some(BoardFormat::EveryEvalEver), Some(root)) => return write_records(board, model, root, out),
        (Some(BoardFormat::EveryEvalEver), None) => {
            let message = "Every Eval Ever has one file per model; specify a directory with --out, or one model with --model";
            let row = model.ok_or_else(|| Failure::usage(message))?;
            let (_, record) = fieldmark_pages::every_eval_ever(board, row).ok_or_else(|| no_score(board))?;
            return Output::new(true, false).result(&record, String::new);
        }
        _ => fieldmark_pages::markdown_table(board),
    };
    let Some(file) = out_path else {
        return out.raw(&text);
    };
    super::leaderboard::write(file, text.as_bytes(), out)
}

/// The Hub's evaluation results for the chosen model, or for the only one.
fn model_index(
    client: &Client,
    board: &Board,
    model: Option<&ModelRow>,
    proof_url: Option<&str>,
) -> anyhow::Result<String> {
    let only = board.models.first().filter(|_| board.models.len() == 1);
    let row = model.or(only).ok_or_else(|| {
        let names = Vec::from_iter(board.models.iter().map(|row| crate::text::plain(&row.name)));
        Failure::usage(format!(
            "a model card has the results of one model; choose one of {} with --model",
            names.join(", ")
        ))
    })?;
    if row.field.estimate().is_none() {
        return Err(no_score(board).into());
    }
    let proof_url = proof_url.ok_or_else(|| {
        Failure::usage(
            "the result links to its proof; write that with --proof FILE or `fieldmark site`, publish it, and pass its address \
             with --proof-url",
        )
    })?;
    // An external model has no release that could state its task.
    let task = match row.author {
        Some(_) => {
            client
                .get::<ReleaseDetail>(&format!("releases/{}", row.release))?
                .into_read()
                .row
                .task
        }
        None => String::new(),
    };
    fieldmark_pages::model_index(board, row, &task, proof_url).ok_or_else(|| no_score(board).into())
}

fn no_score(board: &Board) -> Failure {
    let reason = board
        .label_bias()
        .unwrap_or("there are too few records to estimate one");
    Failure::not_found(format!(
        "no field score to export: {}",
        crate::text::plain(reason)
    ))
}

fn write_records(board: &Board, model: Option<&ModelRow>, root: &Path, out: &Output) -> anyhow::Result<()> {
    let rows = board.models.iter();
    let rows = rows.filter(|row| model.is_none_or(|model| model.release == row.release));
    let records: Vec<_> = rows
        .filter_map(|row| fieldmark_pages::every_eval_ever(board, row))
        .collect();
    if records.is_empty() {
        return Err(no_score(board).into());
    }
    for (path, record) in records {
        let file = root.join(path);
        let parent = file.parent().unwrap_or(root);
        std::fs::create_dir_all(parent)
            .with_context(|| format!("{}: cannot create the directory", parent.display()))?;
        super::leaderboard::write(&file, format!("{record:#}\n").as_bytes(), out)?;
    }
    Ok(())
}

/// The row of `NAME`, `NAME@VERSION` or a release ID's prefix.
fn find_model<'b>(board: &'b Board, text: &str) -> Result<&'b ModelRow, Failure> {
    let is_meant = |row: &&ModelRow| {
        let is_id = text.len() >= 8 && row.release.to_string().starts_with(text);
        is_id || row.name == text || row.name.split('@').next() == Some(text)
    };
    let choices = |rows: Vec<&ModelRow>| {
        let names = rows
            .iter()
            .map(|row| format!("{} ({})", row.name, row.release.short()));
        names.collect::<Vec<_>>().join(", ")
    };
    let found: Vec<&ModelRow> = board.models.iter().filter(is_meant).collect();
    match found.as_slice() {
        [row] => Ok(row),
        [] => Err(Failure::not_found(format!(
            "model '{text}' is not on this leaderboard; choose one of {}",
            choices(board.models.iter().collect())
        ))),
        _ => Err(Failure::usage(format!(
            "'{text}' matches several models; specify the version or the ID of one of {}",
            choices(found)
        ))),
    }
}
