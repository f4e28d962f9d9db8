//! The parts of a `.eval` file. None is unpacked that is larger than a summary can be.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use zip::ZipArchive;
use zip::result::ZipError;

use crate::error::ScoresError;

/// Summaries take about a kilobyte for each sample.
const PART_BYTES_MAX: u64 = 2 << 30;

pub(super) struct Archive {
    path: PathBuf,
    zip: ZipArchive<BufReader<File>>,
}

/// Whether a ZIP file is a log of Inspect.
pub(crate) fn is_log(path: &Path) -> bool {
    Archive::open(path).is_ok_and(|archive| archive.has(archive.header()))
}

impl Archive {
    pub(super) fn open(path: &Path) -> Result<Self, ScoresError> {
        let file = File::open(path).map_err(ScoresError::io(path))?;
        let zip = ZipArchive::new(BufReader::new(file)).map_err(fault(path))?;
        Ok(Self {
            path: path.to_owned(),
            zip,
        })
    }

    pub(super) fn has(&self, part: &str) -> bool {
        self.zip.index_for_name(part).is_some()
    }

    /// Name of the part that says what the log is about.
    pub(super) fn header(&self) -> &'static str {
        if self.has("header.json") {
            "header.json"
        } else {
            "_journal/start.json"
        }
    }

    /// Names of the parts with summaries: one, or where the log was not finished, several in their order.
    pub(super) fn summaries(&self) -> Vec<String> {
        if self.has("summaries.json") {
            return vec!["summaries.json".to_owned()];
        }
        let number = |name: &str| -> Option<u64> {
            let name = name.strip_prefix("_journal/summaries/")?;
            name.strip_suffix(".json")?.parse().ok()
        };
        let mut parts: Vec<(u64, String)> = self
            .zip
            .file_names()
            .filter_map(|name| {
                let name = name.ok()?;
                Some((number(&name)?, name.into_owned()))
            })
            .collect();
        parts.sort_unstable();
        parts.into_iter().map(|(_, name)| name).collect()
    }

    /// A part as it was before it was packed.
    pub(super) fn part(&mut self, name: &str) -> Result<Vec<u8>, ScoresError> {
        let large = || ScoresError::Large {
            path: self.path.clone(),
            place: name.to_owned(),
            limit: PART_BYTES_MAX >> 20,
        };
        let part = self.zip.by_name(name).map_err(fault(&self.path))?;
        if part.size() > PART_BYTES_MAX {
            return Err(large());
        }
        let mut text = Vec::new();
        // The size that the file tells may be wrong.
        part.take(PART_BYTES_MAX + 1)
            .read_to_end(&mut text)
            .map_err(|error| fault(&self.path)(ZipError::Io(error)))?;
        if text.len() as u64 > PART_BYTES_MAX {
            return Err(large());
        }
        Ok(text)
    }
}

fn fault(path: &Path) -> impl FnOnce(ZipError) -> ScoresError + '_ {
    move |source| ScoresError::Archive {
        path: path.to_owned(),
        source,
    }
}
