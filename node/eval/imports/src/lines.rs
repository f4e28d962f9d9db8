//! Files with a JSON object on each line, read as a stream.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use fieldmark_node_data::read_text_file;
use fieldmark_protocol::encoding::{TextReader, without_bom};
use serde_json::value::RawValue;

use crate::error::ScoresError;
use crate::format::Format;
use crate::json;

/// No record of a tool is larger; one that is would fill the memory.
const LINE_BYTES_MAX: u64 = 64 << 20;
const BUFFER_BYTES: usize = 1 << 20;

/// Why a line is refused.
#[derive(Debug)]
pub(crate) enum LineFault {
    Json(serde_json::Error),
    Scores(Box<ScoresError>),
}

impl From<serde_json::Error> for LineFault {
    fn from(error: serde_json::Error) -> Self {
        Self::Json(error)
    }
}

impl From<ScoresError> for LineFault {
    fn from(error: ScoresError) -> Self {
        Self::Scores(Box::new(error))
    }
}

/// Opens a file as text.
pub(crate) fn open(path: &Path) -> Result<BufReader<TextReader<File>>, ScoresError> {
    let text = File::open(path).and_then(|file| TextReader::new(file, None));
    Ok(BufReader::with_capacity(
        BUFFER_BYTES,
        text.map_err(ScoresError::io(path))?,
    ))
}

/// Gives every line that is not empty to `take`, which changes nothing before it has read the whole of it. Returns a note
/// where the last line is only half there, as after a crash.
pub(crate) fn each(
    path: &Path,
    format: Format,
    mut take: impl FnMut(&[u8]) -> Result<(), LineFault>,
) -> Result<Option<String>, ScoresError> {
    let mut file = open(path)?;
    let mut text = Vec::new();
    for line in 1.. {
        text.clear();
        let read = (&mut file)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut text)
            .map_err(ScoresError::io(path))?;
        if read == 0 {
            break;
        }
        let whole = text.ends_with(b"\n");
        if !whole && read as u64 == LINE_BYTES_MAX {
            return Err(ScoresError::Large {
                path: path.to_owned(),
                place: format!("line {line}"),
                limit: LINE_BYTES_MAX >> 20,
            });
        }
        if text.trim_ascii().is_empty() {
            continue;
        }
        // Files that were concatenated keep their byte order marks.
        let object = without_bom(&text);
        let taken = match take(object) {
            Err(LineFault::Json(error)) => match json::mended(object) {
                Some(mended) => take(&mended),
                None => Err(LineFault::Json(error)),
            },
            taken => taken,
        };
        match taken {
            Ok(()) => {}
            Err(LineFault::Scores(error)) => return Err(*error),
            Err(LineFault::Json(source)) if !whole && source.is_eof() && line > 1 => {
                return Ok(Some(torn(path)));
            }
            Err(LineFault::Json(source)) => {
                let checked = file.get_ref().check(&text, line);
                checked.map_err(|problem| ScoresError::io(path)(std::io::Error::other(problem)))?;
                return Err(ScoresError::Line {
                    path: path.to_owned(),
                    line,
                    format,
                    source,
                });
            }
        }
    }
    Ok(None)
}

/// Like [`each`], but the file may also be one array of objects.
pub(crate) fn each_object(
    path: &Path,
    format: Format,
    mut take: impl FnMut(&[u8]) -> Result<(), LineFault>,
) -> Result<Option<String>, ScoresError> {
    let mut file = open(path)?;
    let start = file.fill_buf().map_err(ScoresError::io(path))?;
    if !start.trim_ascii_start().starts_with(b"[") {
        return each(path, format, take);
    }
    let invalid = |place: String, source| ScoresError::Json {
        path: path.to_owned(),
        place,
        format,
        source,
    };
    let (text, mut mended) = (read_text_file(path).map_err(ScoresError::io(path))?, Vec::new());
    let objects: Vec<&RawValue> = json::read(text.as_bytes(), &mut mended)
        .map_err(|source| invalid("the content".to_owned(), source))?;
    for (object, number) in objects.iter().zip(1_u64..) {
        take(object.get().as_bytes()).map_err(|fault| match fault {
            LineFault::Json(source) => invalid(format!("sample {number}"), source),
            LineFault::Scores(error) => *error,
        })?;
    }
    Ok(None)
}

/// What is told of a file whose last line is half there.
pub(crate) fn torn(path: &Path) -> String {
    format!(
        "The last line of {} is truncated, possibly by a crash, and was skipped.",
        path.display()
    )
}
