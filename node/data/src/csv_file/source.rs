//! The encoding of a CSV file without a byte order mark: the one that is stated, or stored with its dataset.

use std::io::{self, Read as _};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use fieldmark_protocol::encoding::{EncodingError, TextReader};

use crate::content::Content;
use crate::error::{DataError, io_error, shortened};
use crate::options::ReadOptions;

/// Bytes read at a time.
const BUFFER_BYTES: usize = 64 * 1024;

/// How a file is decoded.
#[derive(Debug, Clone, Copy)]
pub(super) struct FileEncoding {
    pub(super) encoding: &'static Encoding,
    has_bom: bool,
}

impl FileEncoding {
    /// Refuses an unknown encoding, one that would garble a UTF-8 file, and a header with NUL bytes.
    pub(super) fn of(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let failed = |error| io_error(path, "read", error);
        let content = Content::open(path).map_err(|error| io_error(path, "open", error))?;
        let start = content.start(4096).map_err(failed)?;
        let reader = TextReader::new(start.as_slice(), unmarked(path, &start, options)?).map_err(failed)?;
        let (encoding, has_bom) = (reader.encoding(), reader.has_bom());
        let found = Self { encoding, has_bom };
        // The header of a registered file has been accepted.
        if !options.is_complete() {
            reader.check_start().map_err(|error| found.refusal(path, error))?;
        }
        if encoding != UTF_8 && !is_utf16(encoding) && is_utf8(path).map_err(failed)? {
            let detail = "the file is UTF-8, and another encoding would garble it; use --encoding utf-8";
            return Err(DataError::options(path, detail.to_owned()));
        }
        Ok(found)
    }

    /// Advises `--encoding`, unless a byte order mark would override it.
    pub(super) fn refusal(self, path: &Path, problem: EncodingError) -> DataError {
        let example = match problem {
            EncodingError::Nul => "utf-16le or utf-16be",
            _ => "windows-1252",
        };
        DataError::Encoding {
            path: path.to_owned(),
            problem,
            example: (!self.has_bom).then_some(example),
        }
    }
}

/// The encoding of a file that begins with `start`, if it has no byte order mark.
fn unmarked(
    path: &Path,
    start: &[u8],
    options: &ReadOptions,
) -> Result<Option<&'static Encoding>, DataError> {
    let known = |name: &str| {
        Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| {
            let detail = format!(
                "unknown encoding '{}'; common encodings are utf-8, windows-1252, iso-8859-2, shift_jis and gb18030",
                shortened(name)
            );
            DataError::options(path, detail)
        })
    };
    // A dataset may have been registered with a name that its byte order mark, or its stored encoding, made irrelevant.
    let stated = options.encoding.as_deref().map(known).transpose();
    if Encoding::for_bom(start).is_some() {
        return Ok(None);
    }
    // Every delimiter and line break of UTF-16 has a zero byte. A version or shard that was saved in another way than the first
    // would decode as UTF-16 without an error.
    if !start.contains(&0) {
        return Ok(stated?.filter(|stated| !is_utf16(stated)));
    }
    let is_restated = !options.is_complete() && matches!(stated, Ok(Some(stated)) if is_utf16(stated));
    match options.stored_utf16().filter(|_| !is_restated) {
        Some(stored) => known(stored).map(Some),
        None => stated,
    }
}

fn is_utf16(encoding: &Encoding) -> bool {
    encoding == UTF_16LE || encoding == UTF_16BE
}

/// Whether a file is UTF-8 beyond ASCII, so that another encoding stated for it would garble it.
fn is_utf8(path: &Path) -> io::Result<bool> {
    let mut file = Content::open(path)?;
    let mut buffer = vec![0; BUFFER_BYTES];
    let (mut held, mut beyond) = (0, false);
    loop {
        let count = file.read(buffer.get_mut(held..).unwrap_or_default())?;
        if count == 0 {
            return Ok(held == 0 && beyond);
        }
        held += count;
        let bytes = buffer.get(..held).unwrap_or_default();
        beyond |= !bytes.is_ascii();
        let valid = match std::str::from_utf8(bytes) {
            Ok(_) => held,
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            Err(_) => return Ok(false),
        };
        buffer.copy_within(valid..held, 0);
        held -= valid;
    }
}
