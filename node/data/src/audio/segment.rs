//! The part of a recording that a transcript covers.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use super::{UNKNOWN_LENGTH, WavFormat};

/// A segment that lacks no more of its recording is the whole of it, because durations are rounded.
const ROUNDING_SECONDS: f64 = 0.1;
/// How far a segment may end after its recording, as in Kaldi's `extract-segments`.
const OVERSHOOT_SECONDS: f64 = 0.5;
/// Most chunks of a WAV file before its samples.
const CHUNKS_MAX: usize = 64;

/// Times are in seconds, finite and not negative.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Segment {
    /// Without it, `duration` may be no more than a description of the recording.
    pub(crate) start: Option<f64>,
    /// Default: to the end.
    pub(crate) duration: Option<f64>,
    /// Whether a recording of this duration is the segment itself, whose times then refer to the recording it was cut from.
    pub(crate) may_be_cut: bool,
}

impl Segment {
    /// Whether it starts after the beginning.
    pub(crate) fn has_offset(self) -> bool {
        self.start.is_some_and(|start| start > 0.0)
    }

    /// Its samples in a recording of `length` samples; `None` for all of them.
    ///
    /// # Errors
    /// It does not lie within the recording.
    pub(crate) fn range(self, length: usize, rate: u32) -> Result<Option<Range<usize>>, String> {
        let total = length as f64 / f64::from(rate);
        let start = self.start.unwrap_or(0.0);
        let duration = self.duration.unwrap_or(total - start);
        let rounding = if self.start.is_none() && duration.fract() == 0.0 {
            1.0
        } else {
            ROUNDING_SECONDS
        };
        let is_as_long = (total - duration).abs() < rounding && (self.may_be_cut || !self.has_offset());
        if is_as_long || self.start.is_none() && duration > total {
            return Ok(None);
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the cast saturates"
        )]
        let sample = |seconds: f64| ((seconds * f64::from(rate)).round() as usize).min(length);
        let range = sample(start)..sample(start + duration);
        if range.is_empty() || start + duration > total + OVERSHOOT_SECONDS {
            return Err(format!(
                "the segment at offset {start} s with duration {:.2} s is empty or ends after the recording of {total:.2} s \
                 (times are seconds from its beginning; if a column means something else, rename it with --column)",
                duration.max(0.0)
            ));
        }
        Ok(Some(range))
    }

    /// The segment as a WAV file of its own. Only its bytes are read and none is decoded, so the length of the recording does not
    /// matter. `None` if it is the whole recording, exceeds `bytes_max`, or the file is not a valid WAV file.
    pub(crate) fn of_wav(self, file: &File, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let Some((format, data)) = wav_layout(file) else {
            return Ok(None);
        };
        let frame = usize::from(format.channels * format.width);
        let range = self
            .range(data.len() / frame, format.rate)
            .map_err(io::Error::other)?;
        let Some(range) = range.filter(|range| range.len() * frame + 64 <= bytes_max) else {
            return Ok(None);
        };
        let mut samples = vec![0; range.len() * frame];
        file.read_exact_at(&mut samples, (data.start + range.start * frame) as u64)?;
        Ok(Some(format.file(&samples)))
    }
}

/// The format of a WAV file, and where its samples are.
fn wav_layout(file: &File) -> Option<(WavFormat, Range<usize>)> {
    let read = |at: usize, length: usize| {
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, at as u64).ok().map(|()| bytes)
    };
    read(0, 12).filter(|head| head.starts_with(b"RIFF") && head.ends_with(b"WAVE"))?;
    let size = usize::try_from(file.metadata().ok()?.len()).ok()?;
    let (mut at, mut format) = (12, None);
    for _ in 0..CHUNKS_MAX {
        let header = read(at, 8)?;
        let length = u32::from_le_bytes(*header.last_chunk()?) as usize;
        at += 8;
        if header.starts_with(b"fmt ") {
            format = WavFormat::parse(&read(at, length.min(40))?);
        } else if header.starts_with(b"data") && at < size && length > 0 {
            let is_complete = at + length <= size || length >= UNKNOWN_LENGTH;
            return format.zip(is_complete.then(|| at..size.min(at + length)));
        }
        at += length.next_multiple_of(2);
    }
    None
}
