//! Audio in `fieldmark-decoder`, and how long it takes there.
//!
//! The frames are those of [`fieldmark_images::frames`]. A request is the limit in seconds and the file; a response is the sampling
//! rate and 32-bit samples, of which there are none if the file cannot be decoded.

use std::hint::black_box;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::time::Duration;

use fieldmark_images::frames;

use super::{FILE_BYTES_MAX, FULL_RATE, decode_audio_within, samples_max};
use crate::decoder::{Decoder, ImageLimits, cannot_run};
use crate::image_times::{SAMPLE_TIME, cached, quickest};
use crate::{Audio, DataError, DataKind, ReadOptions};

/// Changes with the protocol.
pub(crate) const GREETING: &[u8] = b"fieldmark-audio 1";
/// Six MP3 frames of stereo noise at 48 kHz and 320 kbit/s, from `samples.py`. Seven copies last a second.
pub(super) const NOISE: &[u8] = include_bytes!("noise.mp3");
/// The time of longer recordings is extrapolated.
const MEASURED_SECONDS: u32 = 4;

/// The decoder's side: responds to requests until `input` ends.
///
/// # Errors
/// When a stream fails or a request is malformed.
pub fn serve_audio(input: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    frames::write(output, &[], GREETING)?;
    loop {
        let ([seconds_max], file) = match frames::read(input, FILE_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            request => request?,
        };
        let audio =
            decode_audio_within(&file, u32::try_from(seconds_max).unwrap_or(u32::MAX)).unwrap_or_default();
        let samples = Vec::from_iter(audio.samples.into_iter().map(f32::to_le_bytes));
        frames::write(output, &[audio.rate as usize], samples.as_flattened())?;
    }
}

/// The wall-clock time to decode a recording of `seconds_max` seconds on this machine, and to copy it for each slice. It is
/// measured on generated MP3 without touching any dataset, and cached for the life of the process.
///
/// # Errors
/// When the decoder cannot be run.
pub fn audio_time(decoder: &Path, seconds_max: u32, options: &ReadOptions) -> Result<Duration, DataError> {
    let measured = cached(format!("{decoder:?} audio {}", options.slices.len()), || {
        let limits = ImageLimits {
            decoder: decoder.to_owned(),
            seconds_max: u32::MAX,
            time: SAMPLE_TIME,
            ..ImageLimits::default()
        };
        let (mut process, file) = (
            Decoder::start(&limits, DataKind::Audio)?,
            NOISE.repeat(7 * MEASURED_SECONDS as usize),
        );
        quickest(3, || {
            let before = process.settled_time()?;
            let audio = process.decode_audio("generated", &file)?;
            if audio.samples.is_empty() {
                return Err(cannot_run(
                    decoder,
                    &io::Error::other("it failed to decode a generated recording"),
                ));
            }
            black_box(vec![audio; 1 + options.slices.len()]);
            Ok(process.settled_time()?.saturating_sub(before))
        })
    })?;
    Ok(measured.saturating_mul(seconds_max.max(MEASURED_SECONDS)) / MEASURED_SECONDS)
}

/// Little-endian samples.
pub(crate) fn floats(bytes: &[u8]) -> Vec<f32> {
    bytes
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(f32::from_le_bytes)
        .collect()
}

/// Sends one file to the decoder and returns its samples.
pub(crate) fn request(stream: &mut (impl Read + Write), file: &[u8], seconds_max: u32) -> io::Result<Audio> {
    frames::write(stream, &[seconds_max as usize], file)?;
    let ([rate], bytes) = frames::read(stream, size_of::<f32>() * samples_max(seconds_max, FULL_RATE))?;
    Ok(Audio {
        samples: floats(&bytes),
        rate: u32::try_from(rate).map_err(io::Error::other)?,
    })
}
