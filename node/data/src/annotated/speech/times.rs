//! The columns of a manifest that place a transcript within its recording.

use crate::annotated::input::{Input, Record};
use crate::audio::Segment;
use crate::error::{DataError, shortened};
use crate::{cell_number, cell_time_ms, is_gap};

/// NeMo's name, which always refers to the listed file.
const OFFSET: &[&str] = &["offset"];
const START: &[&str] = &["start", "start_time", "begin", "begin_time", "segment_start"];
const END: &[&str] = &["end", "end_time", "stop", "segment_end"];
const DURATION: &[&str] = &["duration"];
/// No recording is this many seconds long.
const UNIX_TIME_MIN: f64 = 1e8;
/// What may follow a name, and how many of that unit are a second.
const UNITS: [(&str, f64); 6] = [
    ("", 1.0),
    ("_s", 1.0),
    ("_sec", 1.0),
    ("_secs", 1.0),
    ("_seconds", 1.0),
    ("_ms", 1000.0),
];

/// Columns with their units. A record uses the first in which it has a value, so that the keys of others do not matter.
type Columns = Vec<(usize, f64)>;

pub(super) struct Times {
    offset: Columns,
    start: Columns,
    end: Columns,
    duration: Columns,
}

impl Times {
    pub(super) fn find(input: &Input) -> Self {
        let columns = |names: &[&str]| {
            let spelled = names
                .iter()
                .flat_map(|name| UNITS.map(|(suffix, unit)| (format!("{name}{suffix}"), unit)));
            spelled
                .filter_map(|(name, unit)| Some((input.find(&[&name])?, unit)))
                .collect()
        };
        Self {
            offset: columns(OFFSET),
            start: columns(START),
            end: columns(END),
            duration: columns(DURATION),
        }
    }

    pub(super) fn segment(&self, record: &Record) -> Result<Option<Segment>, DataError> {
        let offset = seconds(record, &self.offset)?;
        let start = offset.map_or_else(|| seconds(record, &self.start), |offset| Ok(Some(offset)))?;
        let duration = match (start, seconds(record, &self.duration)) {
            // By itself, a duration such as `0:03` only describes the recording.
            (None, Err(_)) => None,
            (_, duration) => duration?,
        };
        // NeMo's duration 0 and Kaldi's end -1 mean the end of the recording. Beside an end, a duration may be the recording's.
        let (start, duration) = match (
            duration.filter(|duration| *duration > 0.0),
            seconds(record, &self.end)?,
        ) {
            (_, Some(end)) if end >= 0.0 => (start.or(Some(0.0)), Some(end - start.unwrap_or(0.0))),
            (duration, _) => (start, duration),
        };
        if start.is_some_and(|start| start < 0.0) || duration.is_some_and(|duration| duration <= 0.0) {
            return Err(record
                .origin
                .error("the segment has a negative offset, or does not end after its start; correct it"));
        }
        Ok(start.or(duration).map(|_| Segment {
            start,
            duration,
            may_be_cut: offset.is_none() && duration.is_some(),
        }))
    }
}

fn seconds(record: &Record, columns: &Columns) -> Result<Option<f64>, DataError> {
    for (column, unit) in columns {
        let text = record.word(*column);
        match cell_number(&text) {
            Some(number) if number / unit < UNIX_TIME_MIN => return Ok(Some(number / unit)),
            // A date or a Unix time says when the recording was made.
            Some(_) => {}
            None if is_gap(&text) || cell_time_ms(&text).is_ok() => {}
            None => {
                let detail = format!(
                    "found '{}', expected the seconds from the beginning of the recording; convert it or, if the column means \
                     something else, rename it with --column",
                    shortened(&text)
                );
                return Err(record.error(*column, detail));
            }
        }
    }
    Ok(None)
}
