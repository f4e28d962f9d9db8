//! Parameters of a TorchScript archive where they lie in the file: read, and replaced in place.
//!
//! PyTorch stores weights uncompressed, so that a file with other weights differs in their bytes and in the checksums of their
//! entries alone: whoever has the parent and the new numbers makes the same file, bit by bit.

use std::collections::BTreeSet;
use std::io::{Read, Seek, SeekFrom, Write};

use crc32fast::Hasher;
use thiserror::Error;
use zip::{CompressionMethod, ZipArchive};

use crate::inspect::pickled::{self, Described};
use crate::inspect::{InspectError, torchscript};

/// Bytes of one number.
const BYTES: u64 = 4;
/// Statistics of norms, which are no parameters.
const STATISTICS: [&str; 3] = ["running_mean", "running_var", "num_batches_tracked"];
/// Parts that are named where another was asked for.
const KNOWN_MAX: usize = 12;
/// How much of an entry is read at once.
const CHUNK_BYTES: usize = 1 << 16;

/// The flag of an entry whose checksum follows its data.
const FOLLOWS: u16 = 1 << 3;
/// What a checksum behind the data begins with.
const DESCRIPTOR: [u8; 4] = *b"PK\x07\x08";
/// Where headers hold their flags and checksums.
const LOCAL: (u64, u64) = (6, 14);
const CENTRAL_CHECKSUM: u64 = 16;

/// Why parameters are not found or replaced.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum WeightsError {
    /// The file cannot be read or written.
    #[error("cannot read or write the model file")]
    Io(#[from] std::io::Error),
    /// It is no archive of PyTorch.
    #[error("the model is not a TorchScript archive: {0}")]
    Archive(String),
    /// It has no such parameter, or one that cannot be replaced.
    #[error("parameter '{name}' {problem}")]
    Parameter {
        /// The name asked for.
        name: String,
        /// What is wrong with it.
        problem: String,
    },
    /// No part of the module has this name.
    #[error("the model has no trainable part '{part}'; available parts: {}", known.join(", "))]
    Part {
        /// The name asked for.
        part: String,
        /// Parts with the numbers that they hold.
        known: Vec<String>,
    },
    /// The numbers are not as many as the parameters hold.
    #[error("expected {expected} parameter values, found {found}")]
    Length {
        /// Numbers that the parameters hold.
        expected: usize,
        found: usize,
    },
}

impl From<zip::result::ZipError> for WeightsError {
    fn from(error: zip::result::ZipError) -> Self {
        Self::Archive(error.to_string())
    }
}

/// Where parameters lie in one archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Weights(Vec<ParameterRange>);

/// Where the numbers of one parameter are, and the checksums over its entry.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ParameterRange {
    start: u64,
    numbers: usize,
    entry: (u64, u64),
    local_header: u64,
    central_header: u64,
}

/// Names of the parameters in a part of the module: `head` has `head.weight` and `head.bias`.
///
/// # Errors
/// [`WeightsError`], with the parts that there are.
pub fn parameters(file: &mut (impl Read + Seek), part: &str) -> Result<Vec<String>, WeightsError> {
    let all = named(&mut ZipArchive::new(file)?)?.1;
    let is_parameter = |name: &str| {
        let last = name.rsplit('.').next().unwrap_or(name);
        !STATISTICS.contains(&last)
    };
    let all = all.into_iter().filter(|(name, _)| is_parameter(name));
    let all: Vec<(String, Described)> = all.collect();
    let within =
        |name: &str| name == part || name.strip_prefix(part).is_some_and(|rest| rest.starts_with('.'));
    let found = all.iter().map(|(name, _)| name).filter(|name| within(name));
    let found: Vec<String> = found.cloned().collect();
    if !found.is_empty() {
        return Ok(found);
    }
    let mut parts: Vec<(&str, i64)> = Vec::new();
    for (name, tensor) in &all {
        let owner = name.rsplit_once('.').map_or(name.as_str(), |(owner, _)| owner);
        let numbers = tensor
            .shape
            .iter()
            .fold(1_i64, |all, size| all.saturating_mul(*size));
        match parts.iter_mut().find(|(known, _)| *known == owner) {
            Some((_, sum)) => *sum = sum.saturating_add(numbers),
            None => parts.push((owner, numbers)),
        }
    }
    // What is trained is mostly at the end.
    let known = parts.iter().rev().take(KNOWN_MAX);
    Err(WeightsError::Part {
        part: part.to_owned(),
        known: known
            .map(|(name, numbers)| format!("{name} ({numbers} parameters)"))
            .collect(),
    })
}

/// The FP32 matrices named `weight` in an archive, in the module's order, with their rows and columns.
pub(crate) fn matrices(file: &mut (impl Read + Seek)) -> Vec<(String, [usize; 2])> {
    let archive = ZipArchive::new(file).ok();
    let tensors = archive.and_then(|mut archive| named(&mut archive).ok());
    let matrix = |(name, tensor): (String, Described)| {
        let [rows, columns] = tensor.shape.as_slice() else {
            return None;
        };
        let shape = [usize::try_from(*rows).ok()?, usize::try_from(*columns).ok()?];
        let is_weight = name.rsplit('.').next() == Some("weight") && tensor.storage.ends_with("FloatStorage");
        is_weight.then_some((name, shape))
    };
    tensors
        .unwrap_or_default()
        .1
        .into_iter()
        .filter_map(matrix)
        .collect()
}

/// The folder of an archive, and its tensors by their names in the module.
fn named<R: Read + Seek>(
    archive: &mut ZipArchive<R>,
) -> Result<(String, Vec<(String, Described)>), WeightsError> {
    let damaged = |error: InspectError| WeightsError::Archive(error.to_string());
    let root = torchscript::root(archive).map_err(damaged)?;
    let bytes = torchscript::member(archive, &format!("{root}/data.pkl")).map_err(damaged)?;
    Ok((root, pickled::named(&bytes)))
}

impl Weights {
    /// Finds parameters by their names in the module, as `head.weight`.
    ///
    /// # Errors
    /// [`WeightsError`], with the parameter that is missing, or holds no single-precision numbers of its own.
    pub fn find(file: &mut (impl Read + Seek), names: &[String]) -> Result<Self, WeightsError> {
        let mut archive = ZipArchive::new(file)?;
        let (root, all) = named(&mut archive)?;
        let mut taken = BTreeSet::new();
        let range = |name: &String| {
            let refused = |problem: String| WeightsError::Parameter {
                name: name.clone(),
                problem,
            };
            let (_, tensor) = (all.iter())
                .find(|(known, _)| known == name)
                .ok_or_else(|| refused("was not found in the model".to_owned()))?;
            let sharing = all.iter().filter(|(_, other)| other.key == tensor.key).count();
            if sharing > 1 || !taken.insert(tensor.key.clone()) {
                return Err(refused("shares its storage with another parameter".to_owned()));
            }
            let (first, numbers) = dense(tensor).map_err(refused)?;
            let entry = archive.by_name(&format!("{root}/data/{}", tensor.key))?;
            let start = entry
                .data_start()
                .filter(|_| entry.compression() == CompressionMethod::Stored);
            let start = start.ok_or_else(|| refused("is stored compressed".to_owned()))?;
            let end = first.saturating_add(numbers).saturating_mul(BYTES);
            if end > entry.size() {
                return Err(refused("is larger than its storage".to_owned()));
            }
            Ok(ParameterRange {
                start: start + first * BYTES,
                numbers: usize::try_from(numbers).map_err(|_| refused("is too large".to_owned()))?,
                entry: (start, entry.size()),
                local_header: entry.header_start(),
                central_header: entry.central_header_start(),
            })
        };
        names.iter().map(range).collect::<Result<_, _>>().map(Self)
    }

    /// Numbers of all parameters together.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.iter().map(|range| range.numbers).sum()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The numbers of all parameters, one behind the other.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(&self, file: &mut (impl Read + Seek)) -> Result<Vec<f32>, WeightsError> {
        let mut numbers = Vec::with_capacity(self.len());
        for range in &self.0 {
            file.seek(SeekFrom::Start(range.start))?;
            for _ in 0..range.numbers {
                let mut bytes = [0; 4];
                file.read_exact(&mut bytes)?;
                numbers.push(f32::from_le_bytes(bytes));
            }
        }
        Ok(numbers)
    }

    /// Writes other numbers in their place, with the checksums that they need.
    ///
    /// # Errors
    /// Not as many numbers as there were, or the file cannot be written; it is damaged then.
    pub fn write(&self, file: &mut (impl Read + Write + Seek), numbers: &[f32]) -> Result<(), WeightsError> {
        if numbers.len() != self.len() {
            return Err(WeightsError::Length {
                expected: self.len(),
                found: numbers.len(),
            });
        }
        let mut rest = numbers;
        for range in &self.0 {
            let (own, after) = rest.split_at(range.numbers);
            rest = after;
            let bytes: Vec<u8> = own.iter().flat_map(|number| number.to_le_bytes()).collect();
            file.seek(SeekFrom::Start(range.start))?;
            file.write_all(&bytes)?;
            range.renew_checksums(file)?;
        }
        Ok(file.flush()?)
    }
}

impl ParameterRange {
    fn renew_checksums(&self, file: &mut (impl Read + Write + Seek)) -> Result<(), WeightsError> {
        let (start, length) = self.entry;
        let checksum = checksum(file, start, length)?.to_le_bytes();
        file.seek(SeekFrom::Start(self.central_header + CENTRAL_CHECKSUM))?;
        file.write_all(&checksum)?;
        file.seek(SeekFrom::Start(self.local_header + LOCAL.0))?;
        let mut flags = [0; 2];
        file.read_exact(&mut flags)?;
        if u16::from_le_bytes(flags) & FOLLOWS == 0 {
            file.seek(SeekFrom::Start(self.local_header + LOCAL.1))?;
        } else {
            file.seek(SeekFrom::Start(start + length))?;
            let mut sign = [0; 4];
            file.read_exact(&mut sign)?;
            // Some writers leave the sign out.
            let at = start + length + if sign == DESCRIPTOR { 4 } else { 0 };
            file.seek(SeekFrom::Start(at))?;
        }
        Ok(file.write_all(&checksum)?)
    }
}

fn checksum(file: &mut (impl Read + Seek), start: u64, length: u64) -> Result<u32, WeightsError> {
    file.seek(SeekFrom::Start(start))?;
    let (mut hasher, mut entry, mut chunk) = (Hasher::new(), file.take(length), vec![0; CHUNK_BYTES]);
    loop {
        let read = entry.read(&mut chunk)?;
        if read == 0 {
            return Ok(hasher.finalize());
        }
        hasher.update(chunk.get(..read).unwrap_or_default());
    }
}

/// Where a parameter begins in its storage, and how many numbers it has, if they lie there in order.
fn dense(tensor: &Described) -> Result<(u64, u64), String> {
    if tensor.storage != "FloatStorage" {
        return Err("is not FP32".to_owned());
    }
    let mut numbers = 1_i64;
    for (size, stride) in tensor.shape.iter().zip(&tensor.strides).rev() {
        if *size > 1 && *stride != numbers {
            return Err("is not contiguous; call contiguous() on it before saving the model".to_owned());
        }
        numbers = numbers.checked_mul(*size).ok_or("is too large")?;
    }
    let unsigned = |value: i64| u64::try_from(value).map_err(|_| "has invalid metadata".to_owned());
    Ok((unsigned(tensor.offset)?, unsigned(numbers)?))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Cursor;
    use std::path::Path;

    use super::*;

    fn archive() -> Vec<u8> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/training");
        fs::read(folder.join("classes.pt")).unwrap()
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn weights_are_replaced_where_they_lie_and_the_archive_stays_whole() {
        let before = archive();
        let mut file = Cursor::new(before.clone());
        let weights = Weights::find(&mut file, &names(&["head.weight", "head.bias"])).unwrap();
        assert_eq!(weights.len(), 195);
        let own = weights.read(&mut file).unwrap();
        let others: Vec<f32> = own.iter().map(|number| number * 2.0).collect();
        weights.write(&mut file, &others).unwrap();
        assert_eq!(weights.read(&mut file).unwrap(), others);
        // Reading an entry compares its checksum.
        let mut archive = ZipArchive::new(&mut file).unwrap();
        for at in 0..archive.len() {
            let mut entry = archive.by_index(at).unwrap();
            std::io::copy(&mut entry, &mut std::io::sink()).unwrap();
        }
        weights.write(&mut file, &own).unwrap();
        assert!(file.into_inner() == before);
    }

    #[test]
    fn a_part_is_known_by_its_parameters() {
        let mut file = Cursor::new(archive());
        assert_eq!(
            parameters(&mut file, "head").unwrap(),
            names(&["head.weight", "head.bias"])
        );
        assert_eq!(parameters(&mut file, "head.bias").unwrap(), names(&["head.bias"]));
        let unknown = parameters(&mut file, "hea").unwrap_err().to_string();
        assert!(unknown.contains("head (195 parameters)"), "{unknown}");
        assert!(!unknown.contains("running"), "{unknown}");
    }

    #[test]
    fn what_cannot_be_replaced_is_named() {
        let mut file = Cursor::new(archive());
        let mut refused = |name: &str| Weights::find(&mut file, &names(&[name])).unwrap_err().to_string();
        assert!(refused("head.scale").contains("'head.scale' was not found in the model"));
        assert!(refused("norm.num_batches_tracked").contains("is not FP32"));
        let twice = Weights::find(&mut file, &names(&["head.bias", "head.bias"])).unwrap_err();
        assert!(twice.to_string().contains("shares"));
        let none = Weights::find(&mut Cursor::new(b"PK"), &[]).unwrap_err();
        assert!(matches!(none, WeightsError::Archive(_)));
        let weights = Weights::find(&mut file, &names(&["head.bias"])).unwrap();
        let short = weights.write(&mut file, &[0.0]).unwrap_err();
        assert_eq!(short.to_string(), "expected 3 parameter values, found 1");
    }
}
