//! Decodes WAV, FLAC and MP3 to mono samples.
//!
//! Symphonia gets a file without its tags and cover images, because it allocates whatever length those announce.

use std::io::{Cursor, ErrorKind};

use symphonia::core::codecs::CodecParameters;
use symphonia::core::codecs::audio::AudioDecoderOptions;
use symphonia::core::errors::Error;
use symphonia::core::formats::{FormatOptions, FormatReader, TrackType};
use symphonia::core::io::{MediaSourceStream, MediaSourceStreamOptions, ReadOnlySource};
use symphonia::default::formats::{FlacReader, MpaReader, WavReader};

use crate::annotations::Audio;

pub(crate) mod isolated;
mod segment;

pub(crate) use segment::Segment;

/// Most samples of a recording: 4.6 hours at 16 kHz, or 93 minutes at 48 kHz.
pub const AUDIO_SAMPLES_MAX: usize = 1 << 28;
/// Most bytes of an audio file.
pub(crate) const FILE_BYTES_MAX: usize = 1 << 30;
/// Above this sampling rate, a limit in seconds allows proportionally less time.
const FULL_RATE: u32 = 48_000;
const RATES: std::ops::RangeInclusive<u32> = 1000..=384_000;
/// Lossy codecs and filters overshoot 1, and are clipped. Larger values are on another scale.
const AMPLITUDE_MAX: f32 = 8.0;
/// Most samples and bytes of an MP3 frame.
const MP3_FRAME_SAMPLES: u64 = 1152;
const MP3_FRAME_BYTES: usize = 1441;
/// Programs that write a WAV file to a pipe state at least this length.
const UNKNOWN_LENGTH: usize = 0x7fff_0000;

/// A recording that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AudioError {
    /// Another format, or no audio at all.
    #[error(
        "expected a WAV (PCM, float, µ-law or A-law), FLAC or MP3 file at 1 to 384 kHz; convert it to one of these"
    )]
    Format,
    /// It has less audio than it announces.
    #[error("the audio is truncated or damaged; copy or export it again")]
    Truncated,
    /// What the decoder reports.
    #[error("cannot decode the audio ({0}); export it again")]
    Damaged(String),
    /// It has no samples.
    #[error("the recording is empty; replace or remove it")]
    Empty,
    /// Floating-point samples that are not a signal from −1 to 1.
    #[error(
        "the samples are NaN or far outside -1 to 1; if they are on the int16 scale, divide them by 32768"
    )]
    Scale,
    /// It exceeds the limit.
    #[error("the recording exceeds the limit of {seconds_max} s at {rate} Hz; split it")]
    TooLong { seconds_max: usize, rate: u32 },
}

/// Decodes a file of at most [`AUDIO_SAMPLES_MAX`] samples in this process, and averages its channels.
///
/// # Errors
/// [`AudioError`].
pub fn decode_audio(bytes: &[u8]) -> Result<Audio, AudioError> {
    decode_audio_within(bytes, u32::MAX)
}

/// As [`decode_audio`], for at most `seconds_max` seconds, and 48,000 samples for each of them.
///
/// # Errors
/// [`AudioError`].
pub fn decode_audio_within(bytes: &[u8], seconds_max: u32) -> Result<Audio, AudioError> {
    let decode = || match without_id3(bytes).ok_or(AudioError::Truncated)? {
        [
            b'R',
            b'I',
            b'F',
            b'F',
            _,
            _,
            _,
            _,
            b'W',
            b'A',
            b'V',
            b'E',
            chunks @ ..,
        ] => samples(
            &mut reader(WavReader::try_new, plain_wav(chunks)?)?,
            seconds_max,
            None,
        ),
        [b'f', b'L', b'a', b'C', blocks @ ..] => samples(
            &mut reader(
                FlacReader::try_new,
                plain_flac(blocks).ok_or(AudioError::Truncated)?,
            )?,
            seconds_max,
            None,
        ),
        frames @ [0xff, 0xe0..=0xff, ..] => samples(
            &mut reader(MpaReader::try_new, frames.to_vec())?,
            seconds_max,
            Some(frames),
        ),
        _ => Err(AudioError::Format),
    };
    // Damaged bytes can trip the library's assertions.
    std::panic::catch_unwind(decode).unwrap_or(Err(AudioError::Truncated))
}

/// The seconds of stereo at 48 kHz that are as much work to decode as a file, by its headers and its length. `None` if it does not say.
pub(crate) fn declared_seconds(file: &[u8]) -> Option<u32> {
    let (frames, channels) = match without_id3(file)? {
        wav @ [b'R', b'I', b'F', b'F', ..] => {
            let format = WavFormat::parse(chunk(wav.get(12..)?, *b"fmt ")?)?;
            (
                wav.len() as u64 / u64::from(format.channels * format.width),
                u64::from(format.channels),
            )
        }
        flac @ [b'f', b'L', b'a', b'C', ..] => {
            // STREAMINFO has 20 bits for the rate, 3 for the channels, 5 for the bit depth and 36 for the frames.
            let info = u64::from_be_bytes(*flac.get(18..)?.first_chunk()?);
            (info % (1 << 36), (info >> 41) % 8 + 1)
        }
        // The bit rate may vary, so this counts whatever could start an MP3 frame, with or without a checksum.
        mp3 @ [0xff, version @ 0xe0..=0xff, ..] => {
            let starts = memchr::memchr_iter(0xff, mp3).filter_map(|at| mp3.get(at + 1));
            (
                starts.filter(|next| **next >> 1 == *version >> 1).count() as u64 * MP3_FRAME_SAMPLES,
                2,
            )
        }
        _ => return None,
    };
    let samples = (frames * channels.max(2)).max(file.len() as u64 / 4);
    u32::try_from(samples.div_ceil(2 * u64::from(FULL_RATE)))
        .ok()
        .filter(|_| frames > 0)
}

/// A generated WAV file at 16 kHz.
#[must_use]
pub fn sample_wav(seconds: u32) -> Vec<u8> {
    let second = Vec::from_iter((0..16_000_i16).flat_map(|at| ((at % 80 - 40) * 200).to_le_bytes()));
    wav(1, 1, 16_000, 2, &second.repeat(seconds as usize))
}

fn samples_max(seconds_max: u32, rate: u32) -> usize {
    (seconds_max as usize)
        .saturating_mul(rate.min(FULL_RATE) as usize)
        .min(AUDIO_SAMPLES_MAX)
}

fn failed(error: Error) -> AudioError {
    match error {
        Error::IoError(_) => AudioError::Truncated,
        Error::Unsupported(_) => AudioError::Format,
        other => AudioError::Damaged(other.to_string()),
    }
}

/// The source cannot seek, so that the length of an MP3 file is never estimated.
fn reader<R>(
    open: fn(MediaSourceStream<'static>, FormatOptions) -> Result<R, Error>,
    file: Vec<u8>,
) -> Result<R, AudioError> {
    let source = MediaSourceStream::new(
        Box::new(ReadOnlySource::new(Cursor::new(file))),
        MediaSourceStreamOptions::default(),
    );
    open(source, FormatOptions::default()).map_err(failed)
}

fn samples(reader: &mut dyn FormatReader, seconds_max: u32, mp3: Option<&[u8]>) -> Result<Audio, AudioError> {
    let track = reader.default_track(TrackType::Audio).ok_or(AudioError::Format)?;
    let stated = track.num_frames;
    let codec = track
        .codec_params
        .as_ref()
        .and_then(CodecParameters::audio)
        .ok_or(AudioError::Format)?;
    let rate = codec
        .sample_rate
        .filter(|rate| RATES.contains(rate))
        .ok_or(AudioError::Format)?;
    let mut decoder = symphonia::default::get_codecs()
        .make_audio_decoder(codec, &AudioDecoderOptions::default())
        .map_err(failed)?;
    let (limit, mut samples, mut consumed, mut trimmed) = (samples_max(seconds_max, rate), Vec::new(), 0, 0);
    let mut buffer = Vec::<f32>::new();
    loop {
        let packet = match reader.next_packet() {
            Err(Error::IoError(error)) if error.kind() == ErrorKind::UnexpectedEof => break,
            Ok(None) => break,
            Ok(Some(packet)) => packet,
            Err(error) => return Err(failed(error)),
        };
        consumed += packet.data.len();
        trimmed += packet.trim_end.get();
        if trimmed > 4 * MP3_FRAME_SAMPLES {
            return Err(AudioError::Damaged(
                "it is longer than its header states".to_owned(),
            ));
        }
        let decoded = decoder.decode(&packet).map_err(failed)?;
        let (frames, channels) = (decoded.frames(), decoded.num_planes());
        if stated > Some(limit as u64) || samples.len() + frames > limit {
            return Err(AudioError::TooLong {
                seconds_max: limit / rate as usize,
                rate,
            });
        }
        if frames > 0 {
            decoded.copy_to_vec_interleaved(&mut buffer);
            if !buffer.iter().all(|sample| sample.abs() <= AMPLITUDE_MAX) {
                return Err(AudioError::Scale);
            }
            let mixed = |frame: &[f32]| (frame.iter().sum::<f32>() / frame.len() as f32).clamp(-1.0, 1.0);
            samples.extend(buffer.chunks_exact(channels).map(mixed));
        }
    }
    let is_truncated = match stated {
        // MP3 encoders disagree on whether the header is a frame.
        Some(stated) => stated > samples.len() as u64 + mp3.map_or(0, |_| MP3_FRAME_SAMPLES),
        None => {
            matches!(mp3.and_then(|file| file.get(consumed..)), Some(rest @ [0xff, 0xe0..=0xff, ..]) if rest.len() < MP3_FRAME_BYTES)
        }
    };
    match (is_truncated, samples.is_empty()) {
        (true, _) => Err(AudioError::Truncated),
        (_, true) => Err(AudioError::Empty),
        _ => Ok(Audio { samples, rate }),
    }
}

fn without_id3(mut bytes: &[u8]) -> Option<&[u8]> {
    while let Some(([b'I', b'D', b'3', _, _, flags, size @ ..], rest)) = bytes.split_first_chunk::<10>() {
        let length = size
            .iter()
            .fold(0, |length, byte| length << 7 | usize::from(byte & 0x7f));
        let rest = rest.get(length + if flags & 0x10 == 0 { 0 } else { 10 }..)?;
        bytes = rest.get(rest.iter().position(|byte| *byte != 0)?..)?;
    }
    Some(bytes)
}

/// A FLAC file with only its first metadata block, STREAMINFO.
fn plain_flac(mut blocks: &[u8]) -> Option<Vec<u8>> {
    let info = blocks.get(4..38)?;
    loop {
        let (&[kind, a, b, c], rest) = blocks.split_first_chunk()?;
        blocks = rest.get(u32::from_be_bytes([0, a, b, c]) as usize..)?;
        if kind & 0x80 != 0 {
            return Some([b"fLaC\x80\0\0\x22", info, blocks].concat());
        }
    }
}

/// A WAV file with only its format and samples, and with the lengths that a program writing to a pipe cannot state.
fn plain_wav(chunks: &[u8]) -> Result<Vec<u8>, AudioError> {
    let (format, data) = chunk(chunks, *b"fmt ")
        .zip(chunk(chunks, *b"data"))
        .ok_or(AudioError::Truncated)?;
    Ok(WavFormat::parse(format).ok_or(AudioError::Format)?.file(data))
}

/// How a WAV file stores its samples.
#[derive(Debug, Clone, Copy)]
struct WavFormat {
    tag: u16,
    channels: u16,
    rate: u32,
    /// Bytes of a sample.
    width: u16,
}

impl WavFormat {
    /// From the `fmt ` chunk; `None` unless it is supported.
    fn parse(chunk: &[u8]) -> Option<Self> {
        let word = |at: usize| {
            chunk
                .get(at..)
                .and_then(<[u8]>::first_chunk)
                .map_or(0, |bytes| u16::from_le_bytes(*bytes))
        };
        let format = Self {
            // The extensible format has the actual tag further on.
            tag: if word(0) == 0xfffe { word(24) } else { word(0) },
            channels: word(2),
            rate: u32::from(word(4)) | u32::from(word(6)) << 16,
            width: word(14).div_ceil(8),
        };
        let is_known = matches!(
            (format.tag, format.width, format.channels),
            (1, 1..=4, 1..=26) | (3, 4 | 8, 1..=26) | (6 | 7, 1, 1..=26)
        );
        (is_known && RATES.contains(&format.rate)).then_some(format)
    }

    fn file(self, samples: &[u8]) -> Vec<u8> {
        wav(self.tag, self.channels, self.rate, self.width, samples)
    }
}

fn chunk(mut chunks: &[u8], id: [u8; 4]) -> Option<&[u8]> {
    loop {
        let (found, rest) = chunks.split_first_chunk::<4>()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*length) as usize;
        if *found == id {
            return rest.get(..length).or((length >= UNKNOWN_LENGTH).then_some(rest));
        }
        chunks = rest.get(length.next_multiple_of(2)..)?;
    }
}

/// A WAV file whose samples have `width` bytes.
fn wav(tag: u16, channels: u16, rate: u32, width: u16, data: &[u8]) -> Vec<u8> {
    let length = |header: usize| {
        u32::try_from(header + data.len())
            .unwrap_or(u32::MAX)
            .to_le_bytes()
    };
    let parts: [&[u8]; 9] = [
        b"RIFF",
        &length(38),
        b"WAVEfmt \x12\0\0\0",
        &[tag, channels].map(u16::to_le_bytes).concat(),
        &[rate, rate * u32::from(channels * width)]
            .map(u32::to_le_bytes)
            .concat(),
        &[channels * width, 8 * width, 0].map(u16::to_le_bytes).concat(),
        b"data",
        &length(0),
        data,
    ];
    parts.concat()
}

#[cfg(test)]
mod tests;
