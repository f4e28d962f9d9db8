//! The bytes of a text file as UTF-8.
//!
//! UTF-16 is told by its byte order mark, or by the zeros between its letters. Other encodings have no mark: they are
//! read only where they are stated.

use std::io::{self, Read as _};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::content::Content;
use crate::error::{DataError, io_error, shortened};

/// Bytes read at a time.
const BUFFER_BYTES: usize = 64 * 1024;

/// A file that is hashed while it is read.
pub(super) struct Source {
    content: Content,
    pub(super) encoding: &'static Encoding,
    /// `None`: the file is UTF-8 already.
    decoder: Option<Decoder>,
    raw: Vec<u8>,
    at: usize,
    held: usize,
    ended: bool,
    finished: bool,
    /// Bytes of a byte order mark that are still to be skipped.
    mark: usize,
}

/// The encoding of a file, and the bytes of its mark.
fn encoding(
    path: &Path,
    start: &[u8],
    stated: Option<&str>,
) -> Result<(&'static Encoding, usize), DataError> {
    if let Some(marked) = Encoding::for_bom(start) {
        return Ok(marked);
    }
    let zeros = |first: usize| {
        start
            .iter()
            .skip(first)
            .step_by(2)
            .filter(|byte| **byte == 0)
            .count()
    };
    let (even, odd) = (zeros(0), zeros(1));
    if even.max(odd) * 4 > start.len() {
        return Ok((if odd > even { UTF_16LE } else { UTF_16BE }, 0));
    }
    let Some(stated) = stated else {
        return Ok((UTF_8, 0));
    };
    let found = Encoding::for_label(stated.as_bytes()).ok_or_else(|| {
        let detail = format!(
            "unknown encoding '{}'; common encodings are utf-8, windows-1252, iso-8859-2, shift_jis and gb18030",
            shortened(stated)
        );
        DataError::options(path, detail)
    })?;
    Ok((found, 0))
}

impl Source {
    pub(super) fn open(path: &Path, stated: Option<&str>) -> Result<Self, DataError> {
        let open = || Content::open(path).map_err(|e| io_error(path, "open", e));
        let start = open()?.start(4096).map_err(|e| io_error(path, "read", e))?;
        let (encoding, mark) = encoding(path, &start, stated)?;
        Ok(Self::new(open()?, encoding, mark))
    }

    pub(super) fn new(content: Content, encoding: &'static Encoding, mark: usize) -> Self {
        let decoder = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
        Self {
            content,
            encoding,
            raw: vec![0; if decoder.is_some() { BUFFER_BYTES } else { 0 }],
            decoder,
            at: 0,
            held: 0,
            ended: false,
            finished: false,
            mark,
        }
    }

    /// Reads bytes as they are and hashes them.
    fn bytes(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut count = self.content.read(into)?;
        let skipped = self.mark.min(count);
        if skipped > 0 {
            into.copy_within(skipped..count, 0);
            self.mark -= skipped;
            count -= skipped;
            if count == 0 {
                return self.bytes(into);
            }
        }
        Ok(count)
    }

    /// Reads text as UTF-8; 0 at the end. `into` has room for some letters at least.
    pub(super) fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(mut decoder) = self.decoder.take() else {
            return self.bytes(into);
        };
        let count = self.decoded(&mut decoder, into);
        self.decoder = Some(decoder);
        count
    }

    fn decoded(&mut self, decoder: &mut Decoder, into: &mut [u8]) -> io::Result<usize> {
        while !self.finished {
            if self.at == self.held && !self.ended {
                let mut raw = std::mem::take(&mut self.raw);
                let count = self.bytes(&mut raw);
                self.raw = raw;
                (self.at, self.held) = (0, count?);
                self.ended = self.held == 0;
            }
            let raw = self.raw.get(self.at..self.held).unwrap_or_default();
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(raw, into, self.ended);
            self.at += read;
            match result {
                DecoderResult::Malformed(..) => {
                    let detail = format!("a character that is not valid {}", self.encoding.name());
                    return Err(io::Error::new(io::ErrorKind::InvalidData, detail));
                }
                DecoderResult::InputEmpty => self.finished = self.ended,
                DecoderResult::OutputFull => {}
            }
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }

    /// BLAKE3 of the whole file in hex; reads what is left of it.
    pub(super) fn version(&mut self) -> io::Result<String> {
        self.content.version()
    }
}

/// Whether a file is UTF-8 beyond ASCII, so that another encoding stated for it would garble it.
pub(super) fn is_utf8(path: &Path) -> io::Result<bool> {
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
