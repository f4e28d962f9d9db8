//! The bytes of a text file, decompressed if its name ends in `.gz`, and their hash.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use fieldmark_protocol::encoding::{TextReader, read_text};
use flate2::read::MultiGzDecoder;

/// Hashes what is read. A compressed file has the hash of its content, so it is the same dataset version as the original.
pub(crate) struct Content {
    bytes: Box<dyn Read + Send>,
    hasher: blake3::Hasher,
}

impl Content {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(match is_compressed(path) {
            true => Self::new(MultiGzDecoder::new(file)),
            false => Self::new(file),
        })
    }

    /// Opens a file whose encoding cannot be stated.
    pub(crate) fn text(path: &Path) -> io::Result<TextReader<Self>> {
        TextReader::new(Self::open(path)?, None)
    }

    pub(crate) fn new(bytes: impl Read + Send + 'static) -> Self {
        Self {
            bytes: Box::new(bytes),
            hasher: blake3::Hasher::new(),
        }
    }

    /// The first `length` bytes, or all if there are fewer.
    pub(crate) fn start(self, length: u64) -> io::Result<Vec<u8>> {
        let mut start = Vec::new();
        self.bytes.take(length).read_to_end(&mut start)?;
        Ok(start)
    }

    /// Reads to the end, and returns the BLAKE3 hash of the whole content.
    pub(crate) fn hash(&mut self) -> io::Result<blake3::Hash> {
        self.hasher.update_reader(&mut self.bytes)?;
        Ok(self.hasher.finalize())
    }

    /// [`Self::hash`] in hex.
    pub(crate) fn version(&mut self) -> io::Result<String> {
        Ok(self.hash()?.to_hex().to_string())
    }
}

impl Read for Content {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.bytes.read(buffer)?;
        self.hasher.update(buffer.get(..length).unwrap_or_default());
        Ok(length)
    }
}

/// Reads a text file that a user wrote: UTF-8, or UTF-16 with a byte order mark.
///
/// # Errors
/// The file cannot be read, or its text is malformed.
pub fn read_text_file(path: &Path) -> io::Result<String> {
    read_text(File::open(path)?)
}

/// The first `length` bytes of a text, for recognising its format; empty if they cannot be read.
pub(crate) fn text_start(source: impl Read, length: u64) -> String {
    let mut start = Vec::new();
    let read = TextReader::new(source, None).and_then(|text| text.take(length).read_to_end(&mut start));
    read.map(|_| String::from_utf8_lossy(&start).into_owned())
        .unwrap_or_default()
}

/// The extension for a table without a name, from its first bytes. A few kilobytes are enough.
#[must_use]
pub fn detect_extension(start: &[u8]) -> &'static str {
    match start {
        [0x1f, 0x8b, ..] => {
            let mut text = Vec::new();
            // The input is cut off; the reader reports real damage.
            let _ = MultiGzDecoder::new(start).take(1024).read_to_end(&mut text);
            if starts_like_json(&text) {
                "jsonl.gz"
            } else {
                "csv.gz"
            }
        }
        [b'P', b'A', b'R', b'1', ..] => "parquet",
        [b'P', b'K', 3, 4, ..] => {
            let head = start.get(..128).unwrap_or(start);
            let has = |text: &str| memchr::memmem::find(head, text.as_bytes()).is_some();
            let known = [(".npy", "npz"), ("opendocument", "ods")]
                .into_iter()
                .find(|(text, _)| has(text));
            known.map_or("xlsx", |(_, extension)| extension)
        }
        _ if starts_like_json(start) => "jsonl",
        _ => "csv",
    }
}

pub(crate) fn is_compressed(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("gz"))
}

/// Whether the Python module wrote a file from a DataFrame, which it does in a directory with this prefix. It writes missing values
/// as empty cells, so `NA` is a string there, such as North America.
#[must_use]
pub fn is_data_frame(path: &Path) -> bool {
    let folder = path.parent().and_then(Path::file_name);
    folder.is_some_and(|name| name.as_encoded_bytes().starts_with(b"fieldmark-frames_"))
}

/// A file's extension in lower case; for a compressed file, the one before `.gz`.
#[must_use]
pub fn extension(path: &Path) -> String {
    let name = path
        .file_stem()
        .filter(|_| is_compressed(path))
        .map_or(path, Path::new);
    name.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_ascii_lowercase()
}

fn starts_like_json(text: &[u8]) -> bool {
    let text = text_start(text, u64::MAX);
    let text = text.trim_ascii_start();
    text.strip_prefix('[')
        .unwrap_or(text)
        .trim_ascii_start()
        .starts_with('{')
}
