//! A WAV file as the inputs `audio` and `sampling_rate` of a speech model.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_prediction::Signature;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use crate::failure::Failure;

/// Format tags. The extensible format has the actual tag further on.
const PCM: u16 = 1;
const FLOAT: u16 = 3;
const EXTENSIBLE: u16 = 0xfffe;

/// The file's samples, with all channels averaged, and its sampling rate.
pub(super) fn read(path: &Path, signature: &Signature) -> anyhow::Result<Vec<Tensor>> {
    let usage = |problem: &str| Failure::usage(format!("{}: {problem}", path.display()));
    let names: Vec<&str> = signature.inputs.iter().map(|input| input.name.as_str()).collect();
    if names != ["audio", "sampling_rate"] {
        return Err(usage(
            "the model does not take audio, which needs the inputs 'audio' and 'sampling_rate'",
        )
        .into());
    }
    let bytes = std::fs::read(path).with_context(|| format!("{}: cannot read the file", path.display()))?;
    let (samples, rate) = decode(&bytes)
        .ok_or_else(|| usage("expected a WAV file with 8- to 32-bit PCM or 32-bit floating-point samples"))?;
    let rate = Tensor {
        name: "sampling_rate".to_owned(),
        datatype: Datatype::Int32,
        shape: vec![1],
        elements: Elements::Dense(rate.to_le_bytes().to_vec().into()),
    };
    Ok(vec![
        Tensor::fp32("audio", [1, i64::try_from(samples.len())?], &samples),
        rate,
    ])
}

fn decode(bytes: &[u8]) -> Option<(Vec<f32>, u32)> {
    let chunks = bytes.strip_prefix(b"RIFF")?.get(4..)?.strip_prefix(b"WAVE")?;
    let format = chunk(chunks, *b"fmt ")?;
    let word = |at: usize| Some(u16::from_le_bytes(*format.get(at..)?.first_chunk()?));
    let (channels, rate) = (word(2)?, u32::from_le_bytes(*format.get(4..)?.first_chunk()?));
    let tag = word(0).filter(|tag| *tag != EXTENSIBLE).or_else(|| word(24))?;
    let width = usize::from(word(14)?.div_ceil(8));
    if channels == 0 || !matches!((tag, width), (PCM, 1..=4) | (FLOAT, 4)) {
        return None;
    }
    let frames = chunk(chunks, *b"data")?.chunks_exact(width * usize::from(channels));
    let sum = |frame: &[u8]| {
        frame
            .chunks_exact(width)
            .map(|bytes| sample(tag, bytes))
            .sum::<f32>()
    };
    Some((
        frames.map(|frame| sum(frame) / f32::from(channels)).collect(),
        rate,
    ))
}

/// The content of the first chunk with this id. A program that writes to a pipe states a length beyond the end of the file.
fn chunk(mut chunks: &[u8], id: [u8; 4]) -> Option<&[u8]> {
    loop {
        let (found, rest) = chunks.split_first_chunk::<4>()?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        if *found == id {
            return rest.get(..length.min(rest.len()));
        }
        chunks = rest.get(length.checked_next_multiple_of(2)?..)?;
    }
}

/// A sample between -1 and 1.
fn sample(tag: u16, bytes: &[u8]) -> f32 {
    let signed = |top: u8| f32::from(top.cast_signed()) / 128.0;
    match (tag, bytes) {
        (FLOAT, &[a, b, c, d]) => f32::from_le_bytes([a, b, c, d]),
        // Only 8-bit samples are unsigned.
        (_, &[byte]) => signed(byte ^ 0x80),
        (_, [lower @ .., top]) => {
            let fraction = lower
                .iter()
                .fold(0.0, |sum, byte| (sum + f32::from(*byte)) / 256.0);
            signed(*top) + fraction / 128.0
        }
        (_, []) => 0.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wav(tag: u16, channels: u16, bits: u16, data: &[u8]) -> Vec<u8> {
        let format = [tag, channels, 8000, 0, 0, 0, 0, bits]
            .map(u16::to_le_bytes)
            .concat();
        let odd_chunk = b"LIST\x01\0\0\0x\0";
        [
            b"RIFF\0\0\0\0WAVEfmt \x10\0\0\0",
            &format[..],
            odd_chunk,
            b"data\xff\xff\xff\xff",
            data,
        ]
        .concat()
    }

    #[test]
    fn every_sample_format_gives_the_same_values() {
        let floats = [0.5_f32, -0.25].map(f32::to_le_bytes).concat();
        for file in [
            wav(PCM, 1, 8, &[192, 96]),
            wav(PCM, 1, 16, &[0, 0x40, 0, 0xe0]),
            wav(PCM, 1, 24, &[0, 0, 0x40, 0, 0, 0xe0]),
            wav(PCM, 2, 16, &[0x80, 0x60, 0x80, 0x1f, 0, 0xc0, 0, 0]),
            wav(FLOAT, 1, 32, &floats),
        ] {
            assert_eq!(decode(&file), Some((vec![0.5, -0.25], 8000)));
        }
    }

    #[test]
    fn other_files_are_rejected() {
        let cut = wav(PCM, 1, 16, &[])[..30].to_vec();
        for file in [
            wav(7, 1, 8, &[1]),
            wav(PCM, 0, 16, &[0, 0]),
            wav(PCM, 1, 0, &[0]),
            cut,
            b"ID3".to_vec(),
        ] {
            assert_eq!(decode(&file), None);
        }
    }
}
