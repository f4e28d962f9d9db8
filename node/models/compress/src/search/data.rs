//! The records that models are scored on, and those that calibration reads. No record is among both: they are told by what the model
//! is given, so that a copy in another file, or the package's sample, is found too.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Context as _;
use fieldmark_node_data::{DatasetFile, ReadOptions, Source, open_with};
use fieldmark_package::{CalibratedOn, Package};
use fieldmark_pipeline::Host;
use fieldmark_pipeline::unlabelled::{self, Opened};
use fieldmark_prediction::{DatasetSchema, Preparation, Record, Signature};
use fieldmark_results::CommandError;
use fieldmark_tensors::Tensor;
use tempfile::TempDir;

use super::Compress;
use crate::{Method, own_records};

/// Most records of a dataset that calibration reads.
const CALIBRATION_MAX: usize = 128;
/// Calibration takes at most one in so many of the records that are scored otherwise.
const CALIBRATION_SHARE: usize = 4;
/// Records that models are timed on.
const TIMED_MAX: usize = 16;

/// A dataset that fits a model.
pub(super) struct Data {
    pub(super) name: String,
    file: DatasetFile,
    preparation: Preparation,
    /// Whether the model takes any number of records at once.
    has_rows: bool,
    pub(super) has_labels: bool,
    pub(super) notes: Vec<String>,
    /// Pictures without labels, laid out as one class.
    _laid_out: Option<TempDir>,
}

/// The records that are scored.
pub(super) struct Chosen {
    /// By place in the data.
    pub(super) taken: Vec<bool>,
    /// Requests about single records.
    pub(super) timed: Vec<Vec<Tensor>>,
    /// How many calibration has read.
    pub(super) left_out: usize,
}

impl Data {
    /// A dataset that was added, or any file or folder, with labels or without.
    pub(super) fn open(
        host: &dyn Host,
        name: &str,
        args: &Compress,
        model: &Signature,
    ) -> anyhow::Result<Self> {
        // The options of recorded traffic hold its rows, which must not stand in for another dataset.
        let is_other = args.request.reading.rows.is_some() && name != args.dataset();
        let plain = ReadOptions::default();
        let reading = if is_other { &plain } else { &args.request.reading };
        let Opened {
            file,
            notes,
            has_labels,
            laid_out,
        } = unlabelled::open(host, (name, reading), model)?;
        let preparation = Preparation::new(model, &DatasetSchema::of(&file)).map_err(|error| {
            CommandError::new(
                "invalid",
                format!("dataset '{name}' and {}: {error}", model.title),
            )
        })?;
        Ok(Self {
            name: name.to_owned(),
            has_rows: model.inputs.iter().all(|input| input.shape.first() == Some(&-1)),
            has_labels,
            file: file.with_spellings(&preparation.spelled_columns()),
            preparation,
            notes,
            _laid_out: laid_out,
        })
    }

    /// The dataset, to be read once more.
    pub(super) fn again(&self) -> anyhow::Result<DatasetFile> {
        let opened = || open_with(self.file.path(), self.file.reading());
        Ok(self.file.again().map_or_else(opened, Ok)?)
    }

    /// Its records in order.
    fn records(&self) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Source>>> {
        // No corrupted view is looked at, so none needs a secret.
        Ok(self.again()?.records_with(&[0; 32])?.map(|record| Ok(record?)))
    }

    fn len(&self) -> usize {
        usize::try_from(self.file.summary().records).unwrap_or(usize::MAX)
    }

    /// The views of a record that are in the file.
    fn views<'s>(&'s self, source: &'s Source) -> impl Iterator<Item = Record<'s>> {
        let slices = self.file.summary().file_slices.iter();
        slices.filter_map(|slice| {
            let (view, words) = (source.views.get(slice.as_str())?, &source.attributes);
            Some(Record { view, words })
        })
    }

    /// A request about each of them.
    fn requests(&self, source: &Source) -> anyhow::Result<Vec<Vec<Tensor>>> {
        let requests = self.views(source).map(|view| self.preparation.tensors(&[view]));
        let requests = requests.collect::<Result<_, _>>();
        requests.with_context(|| format!("{}, record '{}'", self.name, source.record_id))
    }

    /// At most `limit` records that calibration has not read.
    pub(super) fn choose(&self, calibration: &Calibration, limit: Option<u32>) -> anyhow::Result<Chosen> {
        let read: BTreeSet<[u8; 32]> = calibration
            .requests
            .iter()
            .flat_map(|request| prints(request, self.has_rows))
            .collect();
        let (mut taken, mut timed) = (vec![true; self.len()], Vec::new());
        for (source, is_taken) in self.records()?.zip(&mut taken) {
            if read.is_empty() && timed.len() == TIMED_MAX {
                break;
            }
            let requests = self.requests(&source?)?;
            *is_taken = !requests
                .iter()
                .flat_map(|request| prints(request, self.has_rows))
                .any(|print| read.contains(&print));
            timed.extend(requests.into_iter().next().filter(|_| timed.len() < TIMED_MAX));
        }
        let left_out = taken.iter().filter(|is_taken| !**is_taken).count();
        if left_out == taken.len() {
            let message = format!(
                "{}: all records were used for calibration, so none are left for evaluation; provide more records",
                self.name
            );
            return Err(CommandError::new("invalid", message).into());
        }
        thin(&mut taken, limit.map_or(usize::MAX, |limit| limit as usize));
        Ok(Chosen {
            taken,
            timed,
            left_out,
        })
    }
}

/// What calibration reads.
#[derive(Default)]
pub(super) struct Calibration {
    pub(super) requests: Vec<Vec<Tensor>>,
    pub(super) on: Option<CalibratedOn>,
    /// The same for people.
    pub(super) note: Option<String>,
}

impl Calibration {
    /// Nothing where none of the methods is calibrated.
    pub(super) fn gather(
        host: &dyn Host,
        args: &Compress,
        package: &Package,
        methods: &[Method],
    ) -> anyhow::Result<Self> {
        match (
            methods.iter().any(|method| method.is_calibrated()),
            &args.calibrate_on,
        ) {
            (false, None) => Ok(Self::default()),
            (false, Some(_)) => Err(CommandError::usage(
                "--calibrate-on applies only to the int8 method, which is not selected; remove the option",
            )
            .into()),
            (true, None) => Self::of_package(package),
            (true, Some(name)) => {
                let data = Data::open(host, name, args, &Signature::of(package.manifest()))?;
                let path = |name: &str| fs::canonicalize(name).ok();
                let is_scored =
                    name == args.dataset() || path(name).is_some_and(|own| Some(own) == path(args.dataset()));
                Self::of_data(&data, is_scored, args.public)
            }
        }
    }

    fn of_package(package: &Package) -> anyhow::Result<Self> {
        let own = own_records(package)?;
        let what = match (&own.sample, own.drawn.len()) {
            (None, 0) => return Ok(Self::default()),
            (Some(_), 0) => {
                "the package's sample input only; more calibration data (--calibrate-on) may give better quantisation ranges"
                    .to_owned()
            }
            (Some(_), rows) => format!("the package's sample input and {rows} rows sampled from its drift reference"),
            (None, rows) => format!("{rows} rows sampled from the package's drift reference"),
        };
        Ok(Self {
            requests: own.sample.into_iter().chain(own.drawn).collect(),
            on: Some(CalibratedOn::Package),
            note: Some(format!("int8 is calibrated on {what}")),
        })
    }

    fn of_data(data: &Data, is_scored: bool, is_public: bool) -> anyhow::Result<Self> {
        let mut taken = vec![true; data.len()];
        let share = if is_scored { CALIBRATION_SHARE } else { 1 };
        thin(&mut taken, (data.len() / share).clamp(1, CALIBRATION_MAX));
        let mut requests = Vec::new();
        for (source, _) in data
            .records()?
            .zip(taken)
            .filter(|(source, is_taken)| *is_taken || source.is_err())
        {
            requests.extend(data.requests(&source?)?.into_iter().next());
        }
        let records = records(requests.len());
        Ok(Self {
            requests,
            on: Some(if is_public {
                CalibratedOn::PublicData
            } else {
                CalibratedOn::PrivateData
            }),
            note: Some(format!("int8 is calibrated on {records} of {}", data.name)),
        })
    }
}

/// `1 record`, `2 records`.
pub(super) fn records(count: usize) -> String {
    format!("{count} record{}", if count == 1 { "" } else { "s" })
}

/// Leaves at most so many true, spread by the golden ratio: a fixed step would fall in with data whose classes take turns.
fn thin(taken: &mut [bool], most: usize) {
    let places = (0_u64..).zip(taken).filter(|(_, is_taken)| **is_taken);
    let mut places: Vec<(u64, &mut bool)> = places.collect();
    places.sort_unstable_by_key(|(at, _)| at.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    places
        .into_iter()
        .skip(most)
        .for_each(|(_, is_taken)| *is_taken = false);
}

/// Hashes of what a request holds: one for each record where the first size of every input counts them, else one.
fn prints(request: &[Tensor], has_rows: bool) -> Vec<[u8; 32]> {
    let print = |tensors: &[Tensor]| {
        let mut hasher = blake3::Hasher::new();
        for tensor in tensors {
            hasher.update(&tensor.elements.to_bytes());
            for text in tensor.text_elements() {
                hasher.update(blake3::hash(text).as_bytes());
            }
        }
        *hasher.finalize().as_bytes()
    };
    if !has_rows || request.is_empty() {
        return vec![print(request)];
    }
    let row = |at: usize| {
        request
            .iter()
            .map(|tensor| tensor.rows(at, at + 1))
            .collect::<Option<Vec<_>>>()
    };
    (0..).map_while(row).map(|row| print(&row)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_records_are_spread_over_the_data_and_its_classes() {
        let mut taken = vec![true; 1280];
        taken[0] = false;
        thin(&mut taken, 128);
        let places: Vec<usize> = (0..1280).filter(|at| taken[*at]).collect();
        assert!(places.len() == 128 && !taken[0]);
        for tenth in 0..10 {
            let of_class = places.iter().filter(|at| *at % 10 == tenth).count();
            let of_part = places.iter().filter(|at| *at / 128 == tenth).count();
            assert!(
                (9..=17).contains(&of_class) && (9..=17).contains(&of_part),
                "{places:?}"
            );
        }
    }

    #[test]
    fn a_record_is_found_in_a_sample_of_several() {
        let sample = prints(&[Tensor::fp32("x", [2, 2], &[1.0, 2.0, 3.0, 4.0])], true);
        let is_in = |row: [f32; 2]| sample.contains(&prints(&[Tensor::fp32("x", [1, 2], &row)], true)[0]);
        assert!(is_in([3.0, 4.0]) && !is_in([2.0, 3.0]));
    }
}
