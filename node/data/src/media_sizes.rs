//! The time limit and the size class of each image or recording in isolated mode, and a record of those that were read.
//!
//! Both follow from a file's own bytes before it is decoded, so a failure or a measured time never changes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The most elongated image below the largest class. A model's preprocessing can enlarge a thinner one many times.
pub const ASPECT_RATIO_MAX: usize = 4;

/// Time limits that grow with the work that a file's header implies.
#[derive(Debug, Clone)]
pub struct SizeLimits {
    /// The time for any file.
    pub base: Duration,
    /// The further time for each unit of work: see [`crate::image_unit_time`]. A recording's unit is a second.
    pub unit: Duration,
    /// The lowest limit.
    pub time_min: Duration,
    /// The most pixels of each class of images but the largest, in ascending order.
    pub classes: Vec<u32>,
}

impl SizeLimits {
    pub(crate) fn time(&self, work: u32) -> Duration {
        self.base
            .saturating_add(self.unit.saturating_mul(work))
            .max(self.time_min)
    }

    /// The class of an image of this size, by its most pixels; `u32::MAX` for the largest.
    pub(crate) fn class(&self, (width, height): (usize, usize)) -> u32 {
        let is_ordinary = width.max(height) <= ASPECT_RATIO_MAX * width.min(height);
        let class = self
            .classes
            .iter()
            .find(|class| is_ordinary && width * height <= **class as usize);
        class.copied().unwrap_or(u32::MAX)
    }
}

/// What one file was allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileAllowance {
    /// Its time limit in the decoder.
    pub time: Duration,
    /// The most pixels of its class; `u32::MAX` for the largest class, and for a recording.
    pub class: u32,
    /// Its length.
    pub bytes: u32,
}

/// The allowances of the files that were read, by record. Clones share them.
#[derive(Clone, Default)]
pub struct MediaUsage(Arc<Mutex<BTreeMap<String, Vec<FileAllowance>>>>);

impl MediaUsage {
    /// Adds a file of a record.
    pub fn add(&self, record: &str, file: FileAllowance) {
        let mut records = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        records.entry(record.to_owned()).or_default().push(file);
    }

    /// The files of each record, in the order of the records' ids.
    #[must_use]
    pub fn records(&self) -> Vec<Vec<FileAllowance>> {
        let records = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        records.values().cloned().collect()
    }
}

/// The ids and sizes are private.
impl std::fmt::Debug for MediaUsage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MediaUsage").finish_non_exhaustive()
    }
}
