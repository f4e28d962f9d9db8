//! Reads the public examples of `--topics`: a directory of images or text files, a text file with one example per line, or a table.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use fieldmark_node_data::{DataError, ReadOptions, TableFile, alike, picture_file};
use fieldmark_prediction::conditions::topics::{self, ImageExample, TextExample};
use fieldmark_protocol::encoding::{TextReader, read_text};
use fieldmark_protocol::task::Topics;

use crate::host::{absolute, invalid, is_image};
use crate::reading::Selection;

/// Most examples that are used. Of more, evenly spaced ones are taken.
const EXAMPLES_MAX: u32 = 2_000;
/// Most bytes that are read of a file with one example, and most bytes of a file with one example per line.
const EXAMPLE_BYTES_MAX: u64 = 4 << 10;
const LINES_BYTES_MAX: u64 = 64 << 20;

/// The topics of the examples at `path`, and a note that names them.
///
/// # Errors
/// `not-found`, or `invalid` for examples that cannot be read or give no topics.
pub fn read_topics(path: &Path) -> anyhow::Result<(Topics, String)> {
    absolute(path)?;
    let (topics, selection) =
        fit(path).map_err(|error| invalid(format!("--topics {}: {error:#}", path.display())))?;
    let examples = match selection {
        Selection::Spaced { limit, all } => format!("{limit} of the {all} examples"),
        _ => "the examples".to_owned(),
    };
    let note = format!("topics from {examples}: {}", topics.names.join(", "));
    Ok((topics, note))
}

/// The texts from which [`read_topics`] makes its topics; none if the examples are images.
///
/// # Errors
/// The examples cannot be read.
pub fn topic_texts(path: &Path) -> anyhow::Result<Vec<String>> {
    let examples = texts(path)?.into_iter().flat_map(|(examples, _)| examples);
    Ok(examples.map(|example| example.text).collect())
}

/// `None` for a directory with other files than texts.
fn texts(path: &Path) -> anyhow::Result<Option<(Vec<TextExample>, Selection)>> {
    if !path.is_dir() {
        return Ok(Some(if is_text(path) { lines(path)? } else { rows(path)? }));
    }
    let (files, selection) = spaced(files(path)?);
    if !files.iter().all(|(_, file)| is_text(file)) {
        return Ok(None);
    }
    let example = |(group, file): (Option<String>, PathBuf)| {
        let (start, mut text) = (beginning(&file, EXAMPLE_BYTES_MAX)?, Vec::new());
        TextReader::new(start.as_slice(), None)?.read_to_end(&mut text)?;
        // The start of a file may end inside a character.
        let text = String::from_utf8_lossy(&text).into_owned();
        Ok(TextExample { group, text })
    };
    let examples = files.into_iter().map(example).collect::<anyhow::Result<_>>()?;
    Ok(Some((examples, selection)))
}

fn fit(path: &Path) -> anyhow::Result<(Topics, Selection)> {
    if let Some((examples, selection)) = texts(path)? {
        return Ok((topics::of_texts(&examples)?, selection));
    }
    let (files, selection) = spaced(files(path)?);
    let mut examples = Vec::new();
    for (group, file) in files {
        if !is_image(&file) {
            bail!(
                "{} is not an image; the directory must hold only images or only .txt files",
                file.display()
            );
        }
        examples.push(ImageExample::new(
            group,
            name(&file),
            &picture_file(&file)?.picture,
        ));
    }
    Ok((topics::of_images(&examples)?, selection))
}

/// The files of a directory, or those of its subdirectories with their names.
fn files(directory: &Path) -> anyhow::Result<Vec<(Option<String>, PathBuf)>> {
    let (groups, loose): (Vec<PathBuf>, Vec<PathBuf>) =
        entries(directory)?.into_iter().partition(|entry| entry.is_dir());
    if let Some((file, _)) = loose.first().zip(groups.first()) {
        bail!(
            "{} is beside subdirectories; move every example into the subdirectory of its topic",
            file.display()
        );
    }
    let mut files = Vec::from_iter(loose.into_iter().map(|file| (None, file)));
    for group in groups {
        files.extend(
            entries(&group)?
                .into_iter()
                .map(|file| (Some(name(&group)), file)),
        );
    }
    Ok(files)
}

/// Sorted, without hidden ones.
fn entries(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let listed =
        std::fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.with_context(|| format!("cannot list {}", directory.display()))?;
    paths.retain(|path| !name(path).starts_with('.'));
    paths.sort();
    Ok(paths)
}

fn lines(path: &Path) -> anyhow::Result<(Vec<TextExample>, Selection)> {
    let bytes = beginning(path, LINES_BYTES_MAX + 1)?;
    if bytes.len() as u64 > LINES_BYTES_MAX {
        bail!(
            "the file exceeds {} MiB; {EXAMPLES_MAX} lines are enough",
            LINES_BYTES_MAX >> 20
        );
    }
    let text = read_text(bytes.as_slice())?;
    let (lines, selection) = spaced(text.lines().filter(|line| !line.trim().is_empty()).collect());
    let example = |line: &str| TextExample {
        group: None,
        text: line.to_owned(),
    };
    Ok((lines.into_iter().map(example).collect(), selection))
}

/// The column `text` of a table, grouped by its column `topic` if it has one. It is read twice, so that memory stays bounded.
fn rows(path: &Path) -> anyhow::Result<(Vec<TextExample>, Selection)> {
    let options = ReadOptions::default();
    let opened = TableFile::new(path, &options).stream();
    let (mut table, mut count) = (opened.map_err(DataError::without_encoding_option)?, 0);
    let text = table.column("text")?;
    let topic = table.names().iter().position(|name| alike(name, "topic"));
    while let Some(row) = table.advance() {
        row.map_err(DataError::without_encoding_option)?;
        count += 1;
    }
    let selection = Selection::limited(Some(EXAMPLES_MAX), count);
    let (mut table, mut examples, mut rows) = (TableFile::new(path, &options).stream()?, Vec::new(), 0..);
    while let Some(location) = table.advance().transpose()? {
        let group = topic.map(|topic| table.text(topic).trim().to_owned());
        if group.as_deref() == Some("") {
            bail!(
                "{} has no topic; name one in every row, or remove the column",
                table.describe(location)
            );
        }
        if rows.next().is_some_and(|row| selection.contains(row)) {
            examples.push(TextExample {
                group,
                text: table.text(text).into_owned(),
            });
        }
    }
    Ok((examples, selection))
}

fn spaced<T>(mut all: Vec<T>) -> (Vec<T>, Selection) {
    let (selection, mut indices) = (Selection::limited(Some(EXAMPLES_MAX), all.len()), 0..);
    all.retain(|_| indices.next().is_some_and(|at| selection.contains(at)));
    (all, selection)
}

fn beginning(path: &Path, bytes_max: u64) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(bytes)
}

fn is_text(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("txt"))
}

fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}
