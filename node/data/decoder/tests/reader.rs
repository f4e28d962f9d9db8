//! The dataset reader with the real decoder, and with scripts that fail in its place.
#![cfg(test)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fieldmark_images::sample::{Format, encode, photo};
use fieldmark_node_data::{
    CorruptionRule, DataError, DatasetFile, ImageLimits, ImageShape, Picture, ReadOptions, SizeLimits,
    Source, find_decoder, has_encoded_images, image_times, image_unit_time, open_with,
};
use tempfile::TempDir;

const DECODER: &str = env!("CARGO_BIN_EXE_fieldmark-decoder");

/// A script cannot be executed while a fork of another test still has it open for writing.
fn alone() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

fn limits(pixels_max: u64) -> ImageLimits {
    ImageLimits {
        decoder: DECODER.into(),
        pixels_max,
        seconds_max: 2,
        time: Duration::from_secs(20),
        ..ImageLimits::default()
    }
}

/// Limits with two classes below the largest, and at least `base` for each file.
fn by_size(base: Duration, unit: Duration) -> ImageLimits {
    ImageLimits {
        by_size: Some(SizeLimits {
            base,
            unit,
            time_min: Duration::ZERO,
            classes: vec![16, 100],
        }),
        ..limits(400)
    }
}

fn dataset(sizes: &[(usize, usize)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("cat")).unwrap();
    for (at, ((width, height), format)) in sizes.iter().zip(Format::ALL.iter().cycle()).enumerate() {
        let file = encode(&photo(*width, *height), *format).unwrap();
        fs::write(folder.path().join(format!("cat/{at}.png")), file).unwrap();
    }
    folder
}

fn options(image: ImageShape) -> ReadOptions {
    let noise = CorruptionRule {
        slice: "noisy".into(),
        operator: "noise".into(),
        severity: 3,
    };
    ReadOptions {
        corruptions: vec![noise],
        image,
        ..ReadOptions::default()
    }
}

fn grey(width: usize, height: usize) -> ImageShape {
    ImageShape {
        width: Some(width),
        height: Some(height),
        channels: Some(1),
    }
}

fn sources(file: DatasetFile) -> Result<Vec<Source>, DataError> {
    file.records_with(&[7; 32])?.collect()
}

fn read(folder: &TempDir, limits: ImageLimits) -> Result<Vec<Source>, DataError> {
    sources(DatasetFile::open_with_image_limits(
        folder.path(),
        &options(ImageShape::default()),
        limits,
    )?)
}

/// The size of each record, which all its views must share.
fn sizes(sources: &[Source]) -> Vec<(usize, usize)> {
    let size = |source: &Source| {
        let [clean, noisy] =
            ["clean", "noisy"].map(|slice| source.views.get(slice).unwrap().picture().unwrap());
        assert_eq!((clean.width, clean.height), (noisy.width, noisy.height));
        (clean.width, clean.height)
    };
    sources.iter().map(size).collect()
}

/// A script that sends the greeting and then runs `body` on its first start, and is the real decoder afterwards.
fn failing_once(folder: &Path, body: &str) -> PathBuf {
    let path = folder.join("decoder");
    let script = format!(
        "#!/bin/sh\n[ -e \"$0.ran\" ] && exec '{DECODER}'\n: > \"$0.ran\"\n'{DECODER}' < /dev/null\n{body}\n"
    );
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

#[test]
fn images_within_the_limit_keep_their_bytes() {
    let _alone = alone();
    let folder = dataset(&[(40, 30), (30, 40), (1, 1200), (33, 17)]);
    for options in [options(ImageShape::default()), options(grey(8, 6))] {
        let open = || open_with(folder.path(), &options).unwrap();
        let expected = sources(open()).unwrap();
        assert_eq!(sources(open().with_image_limits(limits(1200))).unwrap(), expected);
        let unchecked = DatasetFile::open_with_image_limits(folder.path(), &options, limits(1200)).unwrap();
        let undecoded = DatasetFile::open_undecoded(folder.path(), &options).unwrap();
        assert_eq!(undecoded.summary().version, unchecked.summary().version);
        assert_eq!(unchecked.summary(), open().summary());
        assert_eq!(sources(unchecked).unwrap(), expected);
    }
}

#[test]
fn larger_images_are_scaled_down() {
    let _alone = alone();
    let folder = dataset(&[(80, 60), (4, 4), (2, 16_000)]);
    assert_eq!(
        sizes(&read(&folder, limits(300)).unwrap()),
        [(20, 15), (4, 4), (1, 300)]
    );
}

#[test]
fn an_image_that_fails_is_empty_and_the_next_is_read() {
    let _alone = alone();
    let folder = dataset(&[(8, 8), (6, 6), (4, 4)]);
    // The CPU time limit, the wall-clock limit, a crash, and a malformed response.
    for body in [
        "while :; do :; done",
        "exec cat 3>&1 > /dev/null",
        "head -c 1 > /dev/null; exit 1",
        "echo malformed; exec cat > /dev/null",
    ] {
        let scripts = tempfile::tempdir().unwrap();
        let limits = ImageLimits {
            decoder: failing_once(scripts.path(), body),
            time: Duration::from_millis(50),
            ..limits(100)
        };
        assert_eq!(
            sizes(&read(&folder, limits).unwrap()),
            [(0, 0), (6, 6), (4, 4)],
            "{body}"
        );
    }
    fs::write(folder.path().join("cat/1.png"), "not an image").unwrap();
    assert_eq!(
        sizes(&read(&folder, limits(100)).unwrap()),
        [(8, 8), (0, 0), (4, 4)]
    );
}

#[test]
fn a_file_is_allowed_the_time_of_its_header_whether_or_not_it_fails() {
    let _alone = alone();
    let folder = dataset(&[(4, 4), (10, 10), (40, 40), (1, 5)]);
    fs::write(folder.path().join("cat/4.png"), "not an image").unwrap();
    let unit = image_unit_time(DECODER.as_ref()).unwrap();
    let [working, mut crashing] = [(); 2].map(|()| by_size(Duration::from_secs(1), unit));
    assert_eq!(
        read(&folder, working.clone()).unwrap(),
        read(&folder, limits(400)).unwrap()
    );
    let files = working.usage.records().concat();
    assert!(
        files
            .iter()
            .map(|file| file.class)
            .eq([16, 100, u32::MAX, u32::MAX, u32::MAX])
    );
    assert!(files[0].time < files[1].time && files[1].time < files[2].time && files[4].time == working.time);
    let scripts = tempfile::tempdir().unwrap();
    crashing.decoder = failing_once(scripts.path(), "head -c 1 > /dev/null; exit 1");
    assert_eq!(
        sizes(&read(&folder, crashing.clone()).unwrap())[..2],
        [(0, 0), (10, 10)]
    );
    assert_eq!(crashing.usage.records(), working.usage.records());
    assert_eq!(
        sizes(&read(&folder, by_size(Duration::ZERO, Duration::ZERO)).unwrap()),
        [(0, 0); 5]
    );
}

#[test]
fn an_image_that_decodes_to_a_larger_class_than_its_header_states_is_empty() {
    let _alone = alone();
    let folder = dataset(&[(4, 4)]);
    for (side, expected) in [(4, 4), (5, 0)] {
        let scripts = tempfile::tempdir().unwrap();
        let mut response = fs::File::create(scripts.path().join("decoder.response")).unwrap();
        fieldmark_images::frames::write(&mut response, &[side, side, 3], &photo(side, side).bytes).unwrap();
        let limits = ImageLimits {
            decoder: failing_once(scripts.path(), "cat \"$0.response\"; exec cat > /dev/null"),
            ..by_size(Duration::from_secs(5), Duration::ZERO)
        };
        assert_eq!(sizes(&read(&folder, limits).unwrap()), [(expected, expected)]);
    }
}

#[test]
fn a_decoder_that_cannot_start_is_an_error() {
    let _alone = alone();
    let folder = dataset(&[(4, 4)]);
    let text = folder.path().join("cat/0.png");
    for decoder in [folder.path().join("missing"), text, "/bin/true".into()] {
        let error = image_times(&decoder, 100, &ReadOptions::default()).unwrap_err();
        assert!(error.to_string().contains("require fieldmark-decoder"), "{error}");
        let error = read(
            &folder,
            ImageLimits {
                decoder,
                ..limits(100)
            },
        )
        .unwrap_err();
        assert!(error.to_string().contains("require fieldmark-decoder"), "{error}");
    }
}

#[test]
fn the_decoder_is_found_and_exits_when_its_input_is_closed() {
    let _alone = alone();
    let output = Command::new(find_decoder().unwrap())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success() && output.stdout.ends_with(b"fieldmark-decoder 1"));
}

#[test]
fn generated_images_are_timed_once_and_have_the_readers_shape() {
    let _alone = alone();
    let shape = |picture: &Picture| [picture.width, picture.height, picture.channels];
    let times = |pixels, options: &ReadOptions| image_times(Path::new(DECODER), pixels, options).unwrap();
    let plain = times(57_600, &ReadOptions::default());
    let shapes: Vec<_> = plain.largest.iter().map(shape).collect();
    assert_eq!(shapes, [[320, 180, 3], [3, 16_383, 3], [16_383, 3, 3]]);
    assert!(plain.deriving.is_zero() && !plain.decoding.is_zero());
    assert_eq!(
        times(57_600, &options(ImageShape::default())).decoding,
        plain.decoding
    );
    let sized = times(57_600, &options(grey(8, 6)));
    assert!(!sized.deriving.is_zero() && sized.largest.iter().all(|picture| shape(picture) == [8, 6, 1]));
    assert_eq!(
        shape(&times(1, &options(ImageShape::default())).largest[0]),
        [1, 1, 3]
    );
}

#[test]
fn tables_need_no_decoder() {
    let (images, tables) = (dataset(&[(4, 4)]), tempfile::tempdir().unwrap());
    let (table, options) = (tables.path().join("table.csv"), ReadOptions::default());
    fs::write(&table, "id,label,x\n1,cat,0.5\n2,dog,0.7\n").unwrap();
    assert!(has_encoded_images(images.path(), &options));
    for path in [&table, tables.path(), &tables.path().join("missing.parquet")] {
        assert!(!has_encoded_images(path, &options), "{path:?}");
    }
    let limits = ImageLimits {
        decoder: tables.path().join("missing"),
        ..limits(1)
    };
    let file = DatasetFile::open_with_image_limits(&table, &options, limits).unwrap();
    assert_eq!(sources(file).unwrap().len(), 2);
}

#[test]
fn a_bad_or_long_or_slow_recording_costs_only_its_own_record() {
    use fieldmark_node_data::{View, audio_time, decode_audio, sample_wav};

    let _alone = alone();
    let folder = tempfile::tempdir().unwrap();
    fs::write(
        folder.path().join("metadata.csv"),
        "file_name,text\n0.wav,a\n1.wav,b\n2.wav,c\nabsent.wav,d\n3.wav,e\n",
    )
    .unwrap();
    for (at, file) in [
        sample_wav(1),
        sample_wav(3),
        sample_wav(1)[..999].to_vec(),
        sample_wav(2),
    ]
    .iter()
    .enumerate()
    {
        fs::write(folder.path().join(format!("{at}.wav")), file).unwrap();
    }
    let options = ReadOptions::default();
    let views = |limits| {
        let found =
            sources(DatasetFile::open_with_image_limits(folder.path(), &options, limits).unwrap()).unwrap();
        Vec::from_iter(
            found
                .iter()
                .map(|source| source.views.get("clean").unwrap().clone()),
        )
    };
    let audio = |seconds| View::Audio(decode_audio(&sample_wav(seconds)).unwrap_or_default());
    assert!(views(limits(0)) == [1, 0, 0, 0, 2].map(audio));
    let sized = by_size(Duration::ZERO, Duration::from_secs(1));
    assert!(views(sized.clone()) == [1, 0, 0, 0, 2].map(audio));
    let files = sized.usage.records().concat();
    assert_eq!(
        Vec::from_iter(files.iter().map(|file| file.time.as_secs())),
        [1, 2, 1, 1, 20]
    );
    assert!(
        views(ImageLimits {
            time: Duration::ZERO,
            ..limits(0)
        }) == [0; 5].map(audio)
    );
    let time = |seconds| audio_time(DECODER.as_ref(), seconds, &options).unwrap();
    assert_eq!(time(40), 10 * time(4));
}

#[test]
fn a_segment_of_a_long_wav_file_is_decoded_within_the_limits() {
    use fieldmark_node_data::{View, decode_audio, sample_wav};

    let _alone = alone();
    let folder = tempfile::tempdir().unwrap();
    let table = "file_name,offset,duration,text\na.wav,0,1,a\na.wav,10,3,b\na.wav,50,2,c\n";
    fs::write(folder.path().join("metadata.csv"), table).unwrap();
    fs::write(folder.path().join("a.wav"), sample_wav(60)).unwrap();
    let file = fieldmark_node_data::open(folder.path()).unwrap();
    let found = sources(file.with_image_limits(limits(0))).unwrap();
    let views = found.iter().map(|source| source.views.get("clean").unwrap());
    // The recording repeats every second, and the limit is 2 s.
    let audio = |seconds| View::Audio(decode_audio(&sample_wav(seconds)).unwrap_or_default());
    assert!(views.eq(&[1, 0, 2].map(audio)));
}

#[test]
fn a_huge_recording_keeps_the_version_without_being_read_to_its_end() {
    use std::os::unix::fs::FileExt as _;

    let _alone = alone();
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("metadata.csv"), "file_name,text\na.wav,a\n").unwrap();
    let file = fs::File::create(folder.path().join("a.wav")).unwrap();
    file.write_all_at(&fieldmark_node_data::sample_wav(1), 0).unwrap();
    let [before, after] = [b"a", b"b"].map(|end| {
        file.write_all_at(end, 65 << 20).unwrap();
        open_with(folder.path(), &ReadOptions::default()).unwrap()
    });
    assert_ne!(before.summary().version, after.summary().version);
    let isolated = DatasetFile::open_with_image_limits(folder.path(), after.reading(), limits(0)).unwrap();
    assert_eq!(isolated.summary(), after.summary());
    assert_eq!(
        sources(isolated).unwrap()[0].views.get("clean").unwrap().bytes(),
        0
    );
}
