//! Recordings in every format, good and bad.

use super::*;

const FLAC: &[u8] = include_bytes!("tone.flac");
const MP3: &[u8] = include_bytes!("tone.mp3");

fn floats(samples: [f32; 2]) -> Vec<u8> {
    wav(3, 1, 8000, 4, samples.map(f32::to_le_bytes).as_flattened())
}

#[test]
fn every_sample_format_gives_the_same_values() {
    let format = [1, 1, 8000, 0, 0, 0, 0, 8].map(u16::to_le_bytes).concat();
    let piped = [
        b"RIFF\0\0\0\0WAVEfmt \x10\0\0\0",
        &format[..],
        b"LIST\x01\0\0\0x\0data\xff\xff\xff\xff\xc0\x60",
    ]
    .concat();
    for file in [
        piped,
        wav(1, 1, 8000, 2, &[0, 0x40, 0, 0xe0]),
        wav(1, 1, 8000, 3, &[0, 0, 0x40, 0, 0, 0xe0]),
        wav(1, 2, 8000, 2, &[0x80, 0x60, 0x80, 0x1f, 0, 0xc0, 0, 0]),
        floats([0.5, -0.25]),
    ] {
        assert_eq!(
            decode_audio(&file),
            Ok(Audio {
                samples: vec![0.5, -0.25],
                rate: 8000
            })
        );
    }
    // The extremes of µ-law and A-law in G.711.
    assert_eq!(
        decode_audio(&wav(7, 1, 8000, 1, &[0xff, 0x80])).unwrap().samples,
        [0.0, 32124.0 / 32768.0]
    );
    assert_eq!(
        decode_audio(&wav(6, 1, 8000, 1, &[0xaa])).unwrap().samples,
        [32256.0 / 32768.0]
    );
}

#[test]
fn compressed_stereo_is_mixed_and_keeps_its_timing() {
    let tagged = [b"ID3\x03\0\0\0\0\0\x02ab", MP3].concat();
    for (file, tolerance) in [(FLAC, 1e-4), (MP3, 0.02), (&tagged, 0.02)] {
        let Audio { samples, rate } = decode_audio(file).unwrap();
        assert_eq!((samples.len(), rate), (8000, 8000));
        for (at, sample) in samples.iter().enumerate().take(2000).skip(1000) {
            assert!(
                (sample - 0.5 * (at as f32 * std::f32::consts::PI / 20.0).sin()).abs() < tolerance,
                "{at}: {sample}"
            );
        }
    }
    assert_eq!(
        decode_audio(&isolated::NOISE.repeat(2)).unwrap().samples.len(),
        12 * 1152
    );
}

#[test]
fn bad_recordings_are_refused() {
    for file in [FLAC, MP3, isolated::NOISE, &sample_wav(1)] {
        assert_eq!(
            decode_audio(&file[..file.len() * 3 / 5]),
            Err(AudioError::Truncated)
        );
    }
    for (file, error) in [
        (floats([0.5, f32::NAN]), AudioError::Scale),
        (floats([0.0, 1200.0]), AudioError::Scale),
        (sample_wav(0), AudioError::Empty),
        (wav(1, 0, 8000, 2, &[0, 0]), AudioError::Format),
        (wav(1, 1, 0, 2, &[0, 0]), AudioError::Format),
        (b"OggS".to_vec(), AudioError::Format),
        (
            MP3.repeat(2),
            AudioError::Damaged("it is longer than its header states".into()),
        ),
        (
            sample_wav(3),
            AudioError::TooLong {
                seconds_max: 2,
                rate: 16_000,
            },
        ),
        (
            isolated::NOISE.repeat(15),
            AudioError::TooLong {
                seconds_max: 2,
                rate: 48_000,
            },
        ),
    ] {
        assert_eq!(decode_audio_within(&file, 2).err(), Some(error));
    }
    assert_eq!(
        decode_audio_within(&sample_wav(2), 2).unwrap().samples.len(),
        32_000
    );
}

#[test]
fn headers_declare_the_work_in_seconds_of_stereo_at_48_khz() {
    assert_eq!(declared_seconds(&sample_wav(10)), Some(4));
    assert_eq!(declared_seconds(&isolated::NOISE.repeat(15)), Some(3));
    assert_eq!(declared_seconds(FLAC), Some(1));
    assert_eq!(declared_seconds(&FLAC[..20]), None);
}
