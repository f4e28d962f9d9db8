//! The time that isolated mode allows for reading, decoding, corrupting and preprocessing images and recordings.
//!
//! In a task that plans by size, a file's header and length decide its time limit and its class of pixels. In any other task, every
//! file is allowed the time of the largest.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Mutex;
use std::time::Duration;

use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{
    ASPECT_RATIO_MAX, DataError, FileAllowance, ImageLimits, Picture, ReadOptions, SizeLimits, View,
    audio_time, deriving_time, find_decoder, image_times, image_unit_time,
};
use fieldmark_prediction::{Preparation, Record};
use fieldmark_protocol::task::{PIXELS_DEFAULT, Task};
use fieldmark_tensors::Tensor;
use fieldmark_tensors::size_class::BySize;

use super::pace::{ARRAY_IMAGE, CpuClock, with_margin};
use super::{interrupted, storage};
use crate::support::{lock, spawn_blocking};

/// The most pixels of each class of images but the largest.
const CLASSES: [u32; 7] = [
    64 * 64,
    128 * 128,
    256 * 256,
    512 * 384,
    640 * 512,
    1024 * 768,
    1280 * 1024,
];
/// The highest time limit for decoding an image, in multiples of a generated one of the largest size. It lets a photo of
/// 12 megapixels be scaled down to the default size.
pub(super) const DECODING_MARGIN: u32 = 6;
/// The time limit for a smaller image: so many times the estimate from its header, and some time for interrupts and page faults.
const ESTIMATE_MARGIN: u32 = 3;
const DECODING_BASE: Duration = Duration::from_millis(10);
/// The same for a recording.
const RECORD_TIME_MIN: Duration = Duration::from_millis(50);
/// Reading a file that has the highest time limit, and replacing the decoder if it exceeds that.
const OVERHEAD_MAX: Duration = Duration::from_millis(30);
/// Replacing the decoder after a smaller file. Every file is allowed this, because a timeout must not change the plan.
const DECODER_RESTART: Duration = Duration::from_millis(8);
/// Reading and hashing a byte of such a file, in all passes over the dataset.
const BYTE_READING: Duration = Duration::from_nanos(10);
/// The margin on preprocessing below the largest class. It has no time limit, and its time does not depend on the pixels' values.
const PREPROCESSING_MARGIN: f64 = 1.5;

/// How the encoded images or recordings of a dataset are decoded, and the time that its records are allowed for them.
#[derive(Debug)]
pub(super) struct Images {
    pub(super) limits: ImageLimits,
    /// Generated images of the largest size, an ordinary one first.
    largest: Vec<Picture>,
    /// The number of corrupted views of a record.
    corrupted: u32,
    /// The time for corrupting and preprocessing all views of a record, by the pixels of its largest image.
    processing: Mutex<BySize<Duration>>,
}

/// What a model's preprocessing makes of the largest images.
#[derive(Debug)]
pub(super) struct Preprocessed {
    /// The most pixels that it may make of one.
    pub(super) pixels_max: usize,
    /// The model's input for an ordinary one.
    pub(super) inputs: Option<Vec<Tensor>>,
}

impl Images {
    /// Times a generated recording of this length.
    pub(super) async fn of_audio(
        seconds_max: u32,
        task: &Task,
        room: Duration,
    ) -> Result<Self, CommandError> {
        let plans_by_size = task.statistics.extra.plans_by_size;
        blocking(move || {
            let decoder = find_decoder()?;
            let longest = with_margin(audio_time(&decoder, seconds_max, &ReadOptions::default())?);
            let least = longest + RECORD_TIME_MIN;
            let by_size = plans_by_size.then(|| SizeLimits {
                base: RECORD_TIME_MIN,
                unit: longest / seconds_max.max(1),
                time_min: room,
                classes: Vec::new(),
            });
            Ok(Self {
                limits: ImageLimits {
                    decoder,
                    seconds_max,
                    time: room.clamp(least, least * 4),
                    by_size,
                    ..ImageLimits::default()
                },
                largest: Vec::new(),
                corrupted: 0,
                processing: Mutex::default(),
            })
        })
        .await
    }

    /// Times generated images of the task's size, or of the default size. `room` raises the time limits that are below it.
    pub(super) async fn timed(
        options: ReadOptions,
        task: Option<&Task>,
        room: Duration,
    ) -> Result<Self, CommandError> {
        let extra = task.map(|task| &task.statistics.extra);
        let plans_by_size = extra.is_some_and(|extra| extra.plans_by_size);
        let planned = task.map_or(PIXELS_DEFAULT, Task::planned_pixels);
        blocking(move || Self::of_size(planned.into(), &options, plans_by_size, room)).await
    }

    fn of_size(
        pixels_max: u64,
        options: &ReadOptions,
        plans_by_size: bool,
        room: Duration,
    ) -> Result<Self, DataError> {
        let decoder = find_decoder()?;
        let times = image_times(&decoder, pixels_max, options)?;
        let mut processing = BySize::uniform(with_margin(times.deriving));
        // With a stated size, all decoded images are equally large.
        let has_classes = plans_by_size && options.image.width.zip(options.image.height).is_none();
        let classes = Vec::from_iter(
            CLASSES
                .into_iter()
                .filter(|class| has_classes && u64::from(*class) < pixels_max),
        );
        for class in &classes {
            processing
                .smaller
                .push((*class, with_margin(deriving_time(u64::from(*class), options)?)));
        }
        let unit = plans_by_size.then(|| image_unit_time(&decoder)).transpose()?;
        let by_size = unit.map(|unit| SizeLimits {
            base: DECODING_BASE,
            unit: unit * ESTIMATE_MARGIN,
            time_min: room,
            classes,
        });
        let least = times.decoding * DECODING_MARGIN + Duration::from_millis(3);
        Ok(Self {
            limits: ImageLimits {
                decoder,
                pixels_max,
                time: room.clamp(least, least * 8),
                by_size,
                ..ImageLimits::default()
            },
            largest: times.largest,
            corrupted: u32::try_from(options.corruptions.len()).unwrap_or(0),
            processing: Mutex::new(processing),
        })
    }

    /// Allows each record the time of a model's preprocessing for so many views. Call it once for each model.
    pub(super) fn add_model(&self, preparation: &Preparation, views: u32) -> Preprocessed {
        let mut inputs = None;
        self.add_work(preparation, views, |view| {
            let made = tensors(preparation, view);
            inputs = inputs.take().or(made);
        });
        Preprocessed {
            pixels_max: self.pixels_max(preparation),
            inputs,
        }
    }

    /// Allows each record the time for resizing one view as the task's `first` release does, from which its conditions are found.
    pub(super) fn add_conditions(&self, first: Option<&Preparation>) {
        let Some(first) = first else {
            let mut processing = lock(&self.processing);
            *processing = processing.map(|time| *time + ARRAY_IMAGE);
            return;
        };
        self.add_work(first, 1, |view| {
            if black_box(view.picture().and_then(|picture| first.seen(picture))).is_none() {
                black_box(tensors(first, view));
            }
        });
    }

    /// The highest allowance of a record with so many views.
    pub(super) fn record_max(&self, views: u32) -> Duration {
        // Any view that is not a corruption may be a file of its own.
        let files = views.saturating_sub(self.corrupted).max(1);
        (self.limits.time + OVERHEAD_MAX) * files + lock(&self.processing).highest()
    }

    /// The sum of the allowances of the records that were read within [`Self::limits`]. None exceeds [`Self::record_max`].
    pub(super) fn used(&self, views: u32) -> Duration {
        let record_max = self.record_max(views);
        let processing = lock(&self.processing);
        let allowance = |files: Vec<FileAllowance>| {
            if self.limits.by_size.is_none() {
                return record_max;
            }
            let decoding: Duration = files.iter().map(|file| self.decoding(file)).sum();
            let slowest = files.iter().map(|file| *processing.get(file.class)).max();
            (decoding + slowest.unwrap_or_default()).min(record_max)
        };
        self.limits.usage.records().into_iter().map(allowance).sum()
    }

    /// The time for reading and decoding a file.
    fn decoding(&self, file: &FileAllowance) -> Duration {
        match file.time < self.limits.time {
            true => file.time + DECODER_RESTART + BYTE_READING * file.bytes,
            false => file.time + OVERHEAD_MAX,
        }
    }

    fn pixels_max(&self, preparation: &Preparation) -> usize {
        let ordinary = self
            .largest
            .first()
            .map_or(0, |picture| preparation.pixels(picture));
        2 * ordinary.max(usize::try_from(self.limits.pixels_max).unwrap_or(0))
    }

    /// Times work on the largest images and then in every other class, and allows it for so many views of each record.
    fn add_work(&self, preparation: &Preparation, views: u32, mut work: impl FnMut(&View)) {
        let pixels_max = self.pixels_max(preparation);
        let mut time = |picture: Picture| {
            (preparation.pixels(&picture) <= pixels_max).then(|| {
                let started = CpuClock::start();
                work(&View::Picture(picture));
                started.elapsed()
            })
        };
        tokio::task::block_in_place(|| {
            let largest = self
                .largest
                .iter()
                .cloned()
                .filter_map(&mut time)
                .max()
                .map(with_margin)
                .unwrap_or_default();
            let mut processing = lock(&self.processing);
            // A class also covers smaller images: a record's other views, and thin ones in the largest class.
            let mut slowest = Duration::ZERO;
            for (class, total) in &mut processing.smaller {
                for picture in samples(*class as usize) {
                    slowest =
                        slowest.max(time(picture).map_or(largest, |took| took.mul_f64(PREPROCESSING_MARGIN)));
                }
                *total += slowest * views;
            }
            processing.largest += largest.max(slowest) * views;
        });
    }
}

async fn blocking(
    time: impl FnOnce() -> Result<Images, DataError> + Send + 'static,
) -> Result<Images, CommandError> {
    let timed = spawn_blocking(time).await;
    timed.map_err(|_| interrupted())?.map_err(storage)
}

fn tensors(preparation: &Preparation, view: &View) -> Option<Vec<Tensor>> {
    let words = &BTreeMap::new();
    preparation.tensors(&[Record { view, words }]).ok()
}

/// The square, the tallest and the widest image of a class.
fn samples(pixels: usize) -> [Picture; 3] {
    [pixels, pixels / ASPECT_RATIO_MAX, pixels * ASPECT_RATIO_MAX]
        .map(usize::isqrt)
        .map(|width| Picture {
            width,
            height: pixels / width,
            channels: 3,
            bytes: vec![128; pixels / width * width * 3],
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_adds_the_allowance_of_its_files_up_to_the_maximum() {
        let ms = Duration::from_millis;
        let by_size = SizeLimits {
            base: ms(1),
            unit: ms(1),
            time_min: ms(1),
            classes: vec![100],
        };
        let mut images = Images {
            limits: ImageLimits {
                time: ms(500),
                by_size: Some(by_size),
                ..ImageLimits::default()
            },
            largest: Vec::new(),
            corrupted: 1,
            processing: Mutex::new(BySize {
                smaller: vec![(100, ms(5))],
                largest: ms(70),
            }),
        };
        let file = FileAllowance {
            time: ms(20),
            class: 100,
            bytes: 200_000,
        };
        assert_eq!([images.used(2), images.record_max(2)], [0, 600].map(ms));
        images.limits.usage.add("small", file);
        assert_eq!(images.used(2), ms(35));
        for _ in 0..99 {
            images.limits.usage.add("more files than views", file);
        }
        assert_eq!(images.used(2), ms(635));
        images.limits.by_size = None;
        assert_eq!(images.used(2), ms(1_200));
    }
}
