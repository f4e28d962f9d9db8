//! How long the largest image of a private task takes on this machine, measured on generated images.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fieldmark_fl::corrupt::{Corruption, RecordKey};
use fieldmark_images::sample::{self, Format, photo};
use fieldmark_images::{Header, Picture, Shaping};

use crate::decoder::{Decoder, ImageLimits, cannot_run};
use crate::derive::{corrupted_picture, corruptions};
use crate::error::DataError;
use crate::images::{check_shape, shaping};
use crate::options::ReadOptions;

/// No image with more pixels is decoded.
const DECODED_PIXELS_MAX: usize = 64 << 20;
/// CPU time limit for one generated image.
pub(crate) const SAMPLE_TIME: Duration = Duration::from_secs(60);
/// The size of the images on which a unit of work is timed.
const UNIT_SAMPLE: (usize, usize) = (480, 270);
/// What errors name in place of a file.
const ORIGIN: &str = "generated image";
/// A measurement is not repeated after it has taken this long in total.
const REPEAT_TIME: Duration = Duration::from_millis(300);

/// Earlier measurements of decoding and deriving, by their arguments.
static MEASURED: Mutex<BTreeMap<String, Duration>> = Mutex::new(BTreeMap::new());

/// The CPU times of one image with the most pixels allowed.
#[derive(Debug, Clone)]
pub struct ImageTimes {
    /// Decoding in the slowest format and aspect ratio, including `--size`, `--channels` and the transfer.
    pub decoding: Duration,
    /// Creating all derived views, in the aspect ratio that is slowest to corrupt.
    pub deriving: Duration,
    /// An ordinary, a very tall and a very wide image, as the reader would return them.
    pub largest: Vec<Picture>,
}

/// Times generated images of `pixels_max` pixels on this machine, without touching any dataset. Times are the quickest of
/// up to three runs, and are cached for the life of the process.
///
/// # Errors
/// When the decoder cannot be run, or the options are invalid for images.
pub fn image_times(decoder: &Path, pixels_max: u64, options: &ReadOptions) -> Result<ImageTimes, DataError> {
    check_shape(Path::new(ORIGIN), options.image)?;
    let limits = sample_limits(decoder, pixels_max);
    let shaping = limits.limiting(shaping(options.image));
    let pixels = usize::try_from(pixels_max)
        .unwrap_or(usize::MAX)
        .clamp(1, DECODED_PIXELS_MAX);
    let (wide, long) = ((pixels * 16 / 9).isqrt(), pixels.min(sample::SIDE_MAX));
    let sizes = [
        (wide, pixels / wide),
        (pixels / long, long),
        (long, pixels / long),
    ];
    let [ordinary, tall, wide] = sizes.map(|(width, height)| photo(width, height));
    let decoding = cached(format!("{decoder:?} {shaping:?}"), || {
        decoding(&limits, shaping, &ordinary, &tall)
    })?;
    Ok(ImageTimes {
        decoding,
        deriving: deriving_time(pixels_max, options)?,
        largest: [ordinary, tall, wide]
            .map(|picture| shaping.apply(picture))
            .into(),
    })
}

/// [`ImageTimes::deriving`] alone, for options that [`image_times`] has accepted.
///
/// # Errors
/// When a corruption is invalid.
pub fn deriving_time(pixels_max: u64, options: &ReadOptions) -> Result<Duration, DataError> {
    let pixels = usize::try_from(pixels_max).unwrap_or(usize::MAX);
    let shaping = Shaping {
        pixels_max: Some(pixels),
        ..shaping(options.image)
    };
    let rules = Vec::from_iter(
        options
            .corruptions
            .iter()
            .map(|rule| (&rule.operator, rule.severity)),
    );
    cached(format!("{shaping:?} {rules:?} {}", options.slices.len()), || {
        deriving(
            Path::new(ORIGIN),
            pixels.clamp(1, DECODED_PIXELS_MAX),
            shaping,
            options,
        )
    })
}

/// The CPU time for one unit of [`Header::work`] on this machine, in the format where that is longest.
///
/// # Errors
/// When the decoder cannot be run.
pub fn image_unit_time(decoder: &Path) -> Result<Duration, DataError> {
    cached(format!("{decoder:?} unit"), || {
        let mut timer = Timer::start(&sample_limits(decoder, u64::MAX))?;
        let picture = photo(UNIT_SAMPLE.0, UNIT_SAMPLE.1);
        let files = Format::ALL.map(|format| timer.encoded(&picture, format));
        let mut slowest = Duration::ZERO;
        for file in files.into_iter().chain([Ok(sample::LOSSY_WEBP.to_vec())]) {
            let file = file?;
            let work = Header::read(&file).map_or(1, |header| header.work(Shaping::default()));
            slowest = slowest.max(timer.time(&file, Shaping::default(), 3)? / work);
        }
        Ok(slowest)
    })
}

fn sample_limits(decoder: &Path, pixels_max: u64) -> ImageLimits {
    ImageLimits {
        decoder: decoder.to_owned(),
        pixels_max,
        time: SAMPLE_TIME,
        ..ImageLimits::default()
    }
}

/// The lock is held while measuring, so that measurements do not slow each other down.
pub(crate) fn cached(
    key: String,
    measure: impl FnOnce() -> Result<Duration, DataError>,
) -> Result<Duration, DataError> {
    let mut measured = MEASURED.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(match measured.get(&key) {
        Some(time) => *time,
        None => *measured.entry(key).or_insert(measure()?),
    })
}

/// The CPU time that this thread has used. Unlike the wall clock, it stands still while other programs run.
#[must_use]
#[expect(unsafe_code, reason = "std has no CPU clock")]
pub fn thread_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the pointer is to a local variable of the expected type. With that and this clock, the call cannot fail.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::from_secs(time.tv_sec.unsigned_abs()) + Duration::from_nanos(time.tv_nsec.unsigned_abs())
}

/// The least CPU time of some runs, each of which returns what it used in the decoder.
pub(crate) fn quickest(
    runs: usize,
    mut run: impl FnMut() -> Result<Duration, DataError>,
) -> Result<Duration, DataError> {
    let (mut total, mut quickest) = (Duration::ZERO, Duration::MAX);
    for _ in 0..runs {
        let started = thread_time();
        let took = run()? + thread_time().saturating_sub(started);
        quickest = quickest.min(took);
        total += took;
        if total > REPEAT_TIME {
            break;
        }
    }
    Ok(quickest)
}

/// Times the decoder on generated images.
struct Timer {
    decoder: Decoder,
    path: PathBuf,
}

impl Timer {
    fn start(limits: &ImageLimits) -> Result<Self, DataError> {
        Ok(Self {
            decoder: Decoder::start(limits, crate::DataKind::Pictures)?,
            path: limits.decoder.clone(),
        })
    }

    fn encoded(&self, picture: &Picture, format: Format) -> Result<Vec<u8>, DataError> {
        sample::encode(picture, format).map_err(|error| cannot_run(&self.path, &io::Error::other(error)))
    }

    fn time(&mut self, file: &[u8], shaping: Shaping, runs: usize) -> Result<Duration, DataError> {
        quickest(runs, || {
            let before = self.decoder.settled_time()?;
            if self.decoder.decode(ORIGIN, file, shaping)?.is_empty() {
                return Err(cannot_run(
                    &self.path,
                    &io::Error::other("it failed to decode a generated image"),
                ));
            }
            Ok(self.decoder.settled_time()?.saturating_sub(before))
        })
    }
}

/// Times the ordinary image in every format, and the tall one in the slowest of them.
fn decoding(
    limits: &ImageLimits,
    shaping: Shaping,
    ordinary: &Picture,
    tall: &Picture,
) -> Result<Duration, DataError> {
    let mut timer = Timer::start(limits)?;
    let (mut slowest, mut fastest) = ((Duration::ZERO, Format::Bmp), Duration::MAX);
    for format in Format::ALL {
        let took = timer.time(&timer.encoded(ordinary, format)?, shaping, 2)?;
        fastest = fastest.min(took);
        if took > slowest.0 {
            slowest = (took, format);
        }
    }
    let extreme = timer.time(&timer.encoded(tall, slowest.1)?, shaping, 2)?;
    // Lossy WebP exists in one size only. Its time is extrapolated, and the fastest format stands in for the resizing.
    let pixels = u32::try_from(ordinary.width * ordinary.height).unwrap_or(u32::MAX);
    let tile = u32::try_from(sample::LOSSY_WEBP_PIXELS).unwrap_or(u32::MAX);
    let lossy = timer
        .time(sample::LOSSY_WEBP, Shaping::default(), 3)?
        .saturating_mul(pixels)
        / tile
        + fastest;
    Ok(slowest.0.max(extreme).max(lossy))
}

/// A square image is the slowest: it keeps the most pixels when it is scaled down, and has the widest blur kernel.
fn deriving(
    origin: &Path,
    pixels: usize,
    shaping: Shaping,
    options: &ReadOptions,
) -> Result<Duration, DataError> {
    let corruptions = corruptions(origin, options, false)?;
    if corruptions.is_empty() && options.slices.is_empty() {
        return Ok(Duration::ZERO);
    }
    let square = shaping.apply(photo(pixels.isqrt(), pixels.isqrt()));
    let key = RecordKey {
        secret: &[0; 32],
        record_id: b"generated",
    };
    // A slice by condition holds a copy of the image.
    let mut total = quickest(2, || {
        black_box(options.slices.iter().map(|_| square.clone()).collect::<Vec<_>>());
        Ok(Duration::ZERO)
    })?;
    for (_, corruption, severity) in corruptions {
        let Corruption::Image(operator) = corruption else {
            continue;
        };
        total += quickest(2, || {
            let view = corrupted_picture(&square, shaping.size.is_some(), operator, severity, &key);
            let failed = |error| DataError::options(origin, format!("cannot apply a corruption: {error}"));
            black_box(view).map(|_| Duration::ZERO).map_err(failed)
        })?;
    }
    Ok(total)
}
