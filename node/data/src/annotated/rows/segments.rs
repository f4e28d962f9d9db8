//! Rows that cover a part of a recording. A WAV file is cut before it is decoded, and any other afterwards.
//!
//! What is hashed must not depend on where files are decoded, or on which records are, because every reading has the same version.

use std::fs::File;
use std::io;

use super::{AnnotatedRows, Decode, HEAD_BYTES, Origin};
use crate::audio::Segment;
use crate::error::{DataError, shortened};
use crate::images::Decoding;
use crate::row::Row;
use crate::{Audio, View};

const CUT: &str = "segments, which are cut from their recordings by offset and duration, or start and end";
const CUT_AFTER_DECODING: &str = "segments by offset or duration in FLAC or MP3 recordings, which count as unlabelled in isolated \
                                  mode if the whole recording exceeds seconds_max (WAV files do not)";

impl AnnotatedRows {
    /// Hashes and decodes a segment. Within a private task's limits, one that cannot be cut leaves the view empty.
    pub(super) fn load_segment(
        &mut self,
        origin: &Origin,
        file: (String, Decode),
        segment: Segment,
        row: &mut Row,
    ) -> Result<(), DataError> {
        if let Some(bytes) = self.read_wav(&file.0, segment).transpose() {
            self.table.count_remark(CUT, origin.location);
            let bytes_max = match &self.decoding {
                Decoding::Limited(decoder) => decoder.audio_bytes_max(),
                _ => usize::MAX,
            };
            let bytes = bytes.map(|bytes| Some(bytes).filter(|bytes| bytes.len() <= bytes_max));
            return self.decode(origin, file, bytes, row);
        }
        let (name, is_in_process) = (file.0.clone(), matches!(self.decoding, Decoding::InProcess));
        let whole = self.whole(origin, file, segment, row)?;
        let mut kept = Audio::default();
        row.view = View::Audio(match segment.range(whole.samples.len(), whole.rate) {
            _ if whole.samples.is_empty() => whole,
            Ok(None) => whole,
            Ok(Some(range)) => {
                self.table.count_remark(CUT_AFTER_DECODING, origin.location);
                let part = Audio {
                    samples: whole.samples.get(range).unwrap_or_default().to_vec(),
                    rate: whole.rate,
                };
                // Within limits, no record may profit from the time of another.
                if is_in_process {
                    kept = whole;
                }
                part
            }
            Err(detail) if is_in_process => {
                return Err(origin.error(format!("'{}': {detail}", shortened(&name))));
            }
            Err(_) => Audio::default(),
        });
        self.recording = Some((name, kept));
        Ok(())
    }

    /// Hashes and returns a segment of a WAV file; `None` if the whole file has to be read.
    fn read_wav(&mut self, name: &str, segment: Segment) -> io::Result<Option<Vec<u8>>> {
        let bytes = segment.of_wav(&File::open(self.locate(name)?)?, HEAD_BYTES)?;
        if let Some(bytes) = &bytes {
            self.hasher.update(blake3::hash(bytes).as_bytes());
        }
        Ok(bytes)
    }

    /// The whole recording, which is empty if it is not decoded. Consecutive segments hash it once.
    fn whole(
        &mut self,
        origin: &Origin,
        file: (String, Decode),
        segment: Segment,
        row: &mut Row,
    ) -> Result<Audio, DataError> {
        let known = self
            .recording
            .take()
            .filter(|(name, _)| *name == file.0 && segment.has_offset());
        let bytes = match known {
            Some((_, audio)) if !audio.samples.is_empty() || matches!(self.decoding, Decoding::Skipped) => {
                return Ok(audio);
            }
            Some(_) => {
                let hashed = (self.hasher.clone(), self.tails.clone());
                let bytes = self.read(&file.0);
                (self.hasher, self.tails) = hashed;
                bytes
            }
            None => self.read(&file.0),
        };
        self.decode(origin, file, bytes, row)?;
        Ok(match &mut row.view {
            View::Audio(audio) => std::mem::take(audio),
            _ => Audio::default(),
        })
    }
}
