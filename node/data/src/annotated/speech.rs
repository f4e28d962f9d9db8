//! AudioFolder: recordings, and a `metadata` table with their paths and transcripts.

use std::path::{Path, PathBuf};

use fieldmark_fl::registry::Kind;

use super::input::{Input, Record, entries, split};
use super::{Annotations, Decode, Item, Reader};
use crate::content::extension;
use crate::error::{DataError, shortened};
use crate::{Audio, DataKind, ReadOptions, View, decode_audio};

pub(super) static READER: Reader = Reader {
    kind: Kind::Speech,
    data: DataKind::Audio,
    is_certain: |path, options| path.is_dir() && lists_audio(path, options) == Some(true),
    is_possible: |path, options| lists_audio(path, options) == Some(true),
    open,
    annotation: |label| {
        label
            .as_str()
            .map(|text| text.trim().to_owned())
            .ok_or_else(|| "expected the transcript as a string".to_owned())
    },
    refuses: |_, _| Some("there are no corruptions for audio"),
};

const METADATA: [&str; 3] = ["metadata.csv", "metadata.jsonl", "metadata.parquet"];
const FILE: &[&str] = &["file_name", "file", "audio_filepath", "path", "audio"];
const TRANSCRIPT: &[&str] = &["transcription", "transcript", "sentence", "text"];
/// With formats that are not decoded, so that they are refused as audio and not as images.
const EXTENSIONS: [&str; 7] = ["wav", "flac", "mp3", "ogg", "opus", "m4a", "aac"];

/// The table: the path itself, in that directory, or in the directory of a split.
fn metadata(path: &Path, notes: &mut Vec<String>) -> Option<PathBuf> {
    let inside = |directory: &Path| {
        METADATA
            .iter()
            .map(|name| directory.join(name))
            .find(|file| file.is_file())
    };
    let of_split = |root: PathBuf| {
        let mut names = entries(&root);
        names.retain(|name| inside(&root.join(name)).is_some());
        let [only] = <[PathBuf; 1]>::try_from(split(&root, &names, notes)).ok()?;
        inside(&only)
    };
    path.is_file()
        .then(|| path.to_owned())
        .or_else(|| inside(path))
        .or_else(|| {
            [path.to_owned(), path.join("data")]
                .into_iter()
                .find_map(of_split)
        })
}

fn lists_audio(path: &Path, options: &ReadOptions) -> Option<bool> {
    let table = metadata(path, &mut Vec::new())?;
    // A directory with a table of its own is read as that table.
    if path.is_dir()
        && entries(path)
            .iter()
            .any(|name| crate::folder::is_table(name.as_ref()))
        && !path.join("metadata.csv").is_file()
    {
        Input::open(&table, options, FILE)
            .ok()?
            .find(TRANSCRIPT)
            .filter(|_| options.label.is_none() && table.parent() == Some(path))?;
    }
    let is_audio = |name: &String| EXTENSIONS.contains(&extension(name.as_ref()).as_str());
    let first = Input::open(&table, options, FILE)
        .ok()
        .and_then(|mut input| Some(input.next()?.ok()?.word(input.find(FILE)?)));
    Some(first.map_or_else(
        || path.is_dir() && entries(&table.with_file_name("")).iter().any(is_audio),
        |name| is_audio(&name),
    ))
}

fn open(path: &Path, options: &ReadOptions) -> Result<Annotations, DataError> {
    let mut notes = Vec::new();
    let table = metadata(path, &mut notes).ok_or_else(|| {
        DataError::options(
            path,
            format!(
                "found none of {}; add one with the columns file_name and transcription",
                METADATA.join(", ")
            ),
        )
    })?;
    let mut input = Input::open(&table, options, FILE)?;
    let (file, transcript) = (
        input.require(None, FILE)?,
        input.require(options.label.as_deref(), TRANSCRIPT)?,
    );
    let rivals = Vec::from_iter(
        TRANSCRIPT
            .iter()
            .copied()
            .filter(|name| input.find(&[name]).is_some()),
    );
    if options.label.is_none() && rivals.len() > 1 {
        return Err(DataError::options(
            &table,
            format!(
                "the transcript could be in '{}'; select one with --label",
                rivals.join("' or '")
            ),
        ));
    }
    let is_id = input.find(options.id.as_deref().as_slice()) == Some(file);
    let mut header = input.header(&[Some(file).filter(|_| !is_id), Some(transcript)]);
    header.notes.extend(notes);
    header.media = Some(table.with_file_name(""));
    let has_nulls = header.written.is_none();
    Ok(Annotations {
        header,
        items: Box::new(input.map(move |record| item(record?, file, transcript, has_nulls))),
    })
}

/// In a format that `has_nulls`, an empty transcript is silence.
fn item(record: Record, file: usize, transcript: usize, has_nulls: bool) -> Result<Item, DataError> {
    let name = record.text(file)?.trim().to_owned();
    let (target, remark) = match record.word(transcript) {
        text if !text.is_empty() => (Some(text), None),
        _ if has_nulls && record.is_blank_string(transcript) => (
            Some(" ".to_owned()),
            Some("recordings with an empty transcript, which count as silence (null leaves them out)"),
        ),
        _ => (None, Some("recordings without a transcript, which are left out")),
    };
    let (origin, shown) = (record.origin.clone(), shortened(&name));
    let decode: Decode = Box::new(move |bytes, decoder, row| {
        row.view = View::Audio(match decoder {
            Some(decoder) => decoder.decode_audio(bytes)?,
            None => decode_audio(bytes).map_err(|error| origin.error(format!("'{shown}': {error}")))?,
        });
        Ok(())
    });
    Ok(Item {
        id: Some(name.clone()),
        file: Some((name, decode)),
        remark,
        ..Item::new(record.origin, record.cells, View::Audio(Audio::default()), target)
    })
}
