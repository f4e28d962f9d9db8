//! Recordings, and a table with their paths and transcripts: AudioFolder, NeMo's manifests and Common Voice.

use std::path::{Path, PathBuf};

use fieldmark_fl::registry::Kind;

use super::input::{Input, Listed, Record, entries, split, start};
use super::{Annotations, Decode, Item, Reader};
use crate::content::extension;
use crate::error::{DataError, shortened};
use crate::{Audio, DataKind, ReadOptions, View, cell_number, decode_audio};

mod times;

use times::Times;

pub(super) static READER: Reader = Reader {
    kind: Kind::Speech,
    data: DataKind::Audio,
    is_certain: |path, options| {
        (path.is_dir() || options.label.is_none() && is_common_voice(path))
            && lists_audio(path, options) == Some(true)
    },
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
/// The tables of Common Voice, of which the first that exists is read.
const SPLITS: [&str; 4] = ["test.tsv", "dev.tsv", "validated.tsv", "train.tsv"];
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
    if path.join("clips").is_dir()
        && inside(path).is_none()
        && let Some(name) = SPLITS.iter().find(|name| is_common_voice(&path.join(name)))
    {
        notes.push(format!(
            "reading {name} of Common Voice; to read another table, pass its path"
        ));
        return Some(path.join(name));
    }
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

fn is_common_voice(table: &Path) -> bool {
    let has = |start: &str, name: &str| {
        start
            .lines()
            .next()
            .is_some_and(|header| header.split('\t').any(|own| own == name))
    };
    extension(table) == "tsv" && {
        let start = start(table);
        has(&start, "path")
            && has(&start, "sentence")
            && (has(&start, "up_votes") || table.with_file_name("clips").is_dir())
    }
}

fn input(table: &Path, options: &ReadOptions) -> Result<Input, DataError> {
    match is_common_voice(table) {
        true => Input::listed(table, Listed::unquoted(table, None)?, options),
        false => Input::open(table, options, FILE),
    }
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
        input(&table, options)
            .ok()?
            .find(TRANSCRIPT)
            .filter(|_| options.label.is_none() && table.parent() == Some(path))?;
    }
    let is_audio = |name: &String| EXTENSIONS.contains(&extension(name.as_ref()).as_str());
    let first = input(&table, options)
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
        if let Err(refusal) = crate::foreign::refuse(path) {
            return refusal;
        }
        DataError::options(
            path,
            format!(
                "found none of {}; add one with the columns file_name and transcription",
                METADATA.join(", ")
            ),
        )
    })?;
    let mut input = input(&table, options)?;
    if input.find(FILE).is_none() && input.find(&["supervisions", "recording_id", "sources"]).is_some() {
        let detail = "this is a Lhotse manifest, which is not read; write its supervisions as JSON Lines with the keys audio_filepath, \
                      offset, duration and text (see docs/guides/model-kinds.md)";
        return Err(DataError::options(&table, detail.to_owned()));
    }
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
    let mut header = input.header(&[(!is_id).then_some(file), Some(transcript)]);
    header.notes.extend(notes);
    header.notes.extend(unapplied(&table, &input));
    let clips = Some(table.with_file_name("clips")).filter(|clips| is_common_voice(&table) && clips.is_dir());
    let columns = Columns {
        file,
        transcript,
        votes: input.find(&["up_votes"]).zip(input.find(&["down_votes"])),
        times: Times::find(&input),
        has_nulls: header.written.is_none(),
        is_in_clips: clips.is_some(),
    };
    header.media = Some(clips.unwrap_or_else(|| table.with_file_name("")));
    Ok(Annotations {
        header,
        items: Box::new(input.map(move |record| columns.item(record?))),
    })
}

/// Notes on what says more about the recordings than is read.
fn unapplied(table: &Path, input: &Input) -> Vec<String> {
    let channel = (input.find(&["channel", "channel_id", "channel_selector"]))
        .map(|_| "the column of channels is not applied: all channels of a recording are averaged");
    let segments = (table.with_file_name("segments").is_file())
        .then_some("the file 'segments' is not read: to cut recordings, add the columns start and end");
    let places = [
        "segments",
        "start_sample",
        "end_sample",
        "start_frame",
        "end_frame",
        "timestamps",
    ];
    // In Common Voice, also after conversion to another format, `segment` names a subset of the sentences.
    let is_subset = is_common_voice(table) || input.find(&["up_votes"]).is_some();
    let segment = input.find(&["segment"]).filter(|_| !is_subset);
    let place = input.find(&places).or(segment).map(|_| {
        "the columns of segments, samples or frames are not applied: to cut recordings, add the columns start and end in seconds"
    });
    [channel, segments, place]
        .into_iter()
        .flatten()
        .map(str::to_owned)
        .collect()
}

struct Columns {
    file: usize,
    transcript: usize,
    /// Common Voice's counts of listeners who confirmed and who rejected the transcript.
    votes: Option<(usize, usize)>,
    times: Times,
    /// Whether the format has nulls, so that an empty transcript is silence.
    has_nulls: bool,
    /// Whether the recordings are in `clips`, which their paths may leave out.
    is_in_clips: bool,
}

impl Columns {
    fn item(&self, record: Record) -> Result<Item, DataError> {
        let name = record.text(self.file)?.trim().to_owned();
        let count = |column: usize| cell_number(&record.word(column)).unwrap_or(0.0);
        let is_rejected = self
            .votes
            .is_some_and(|(up, down)| count(down) >= count(up).max(1.0));
        let (target, remark) = match record.word(self.transcript) {
            _ if is_rejected => (
                None,
                Some("recordings with at least as many down_votes as up_votes, which are left out"),
            ),
            text if !text.is_empty() => (Some(text), None),
            _ if self.has_nulls && record.is_blank_string(self.transcript) => (
                Some(" ".to_owned()),
                Some("recordings with an empty transcript, which count as silence (null leaves them out)"),
            ),
            _ => (None, Some("recordings without a transcript, which are left out")),
        };
        let segment = target
            .as_ref()
            .map_or(Ok(None), |_| self.times.segment(&record))?;
        let (origin, shown) = (record.origin.clone(), shortened(&name));
        let decode: Decode = Box::new(move |bytes, decoder, row| {
            row.view = View::Audio(match decoder {
                Some(decoder) => decoder.decode_audio(&row.record_id, bytes)?,
                None => decode_audio(bytes).map_err(|error| origin.error(format!("'{shown}': {error}")))?,
            });
            Ok(())
        });
        let offset = segment
            .filter(|segment| segment.has_offset())
            .and_then(|segment| segment.start);
        let path = name
            .strip_prefix("clips/")
            .filter(|_| self.is_in_clips)
            .unwrap_or(&name);
        Ok(Item {
            id: Some(offset.map_or_else(|| name.clone(), |offset| format!("{name}@{offset}"))),
            file: Some((path.to_owned(), decode)),
            segment,
            remark,
            ..Item::new(record.origin, record.cells, View::Audio(Audio::default()), target)
        })
    }
}
