//! Records for calibration that a package tells everybody anyway: its sample, and rows drawn from its reference.
//!
//! A reference has the bins of single columns for inputs of at most 16 numbers; each is drawn by itself. Of pictures and texts it has
//! only summaries, from which no input can be drawn.

use fieldmark_fl::drift::Reference;
use fieldmark_fl::drift::reference::Distribution;
use fieldmark_package::Package;
use fieldmark_protocol::manifest::Input;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use crate::ConvertError;

/// Rows that are drawn.
const DRAWN: u32 = 256;

/// What a package has to be calibrated on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnRecords {
    /// Its sample, if it has one.
    pub sample: Option<Vec<Tensor>>,
    /// A request for each row that was drawn from its reference.
    pub drawn: Vec<Vec<Tensor>>,
}

/// The records of a package; always the same ones.
///
/// # Errors
/// [`ConvertError::Package`] for a sample or reference that cannot be read.
pub fn own_records(package: &Package) -> Result<OwnRecords, ConvertError> {
    let sample = package.sample()?;
    let drawn = package.reference()?.map(|reference| {
        let rows = (0..DRAWN).map_while(|row| request(&package.manifest().inputs, &sample, &reference, row));
        rows.collect()
    });
    Ok(OwnRecords {
        sample: package.has_sample().then_some(sample),
        drawn: drawn.unwrap_or_default(),
    })
}

/// The first record of the sample with every column drawn that the reference has; nothing where it has none.
fn request(inputs: &[Input], sample: &[Tensor], reference: &Reference, row: u32) -> Option<Vec<Tensor>> {
    let (mut request, mut is_drawn) = (Vec::new(), false);
    for tensor in sample {
        let input = inputs.iter().find(|input| input.name == tensor.name)?;
        let mut tensor = match input.shape.first() {
            Some(-1) => tensor.rows(0, 1)?,
            _ => tensor.clone(),
        };
        if matches!(tensor.datatype, Datatype::Fp32 | Datatype::Fp64) {
            let mut values = tensor.numbers();
            let width = values.len();
            for (at, value) in values.iter_mut().enumerate() {
                if let Some(drawn) = column(input, (at, width), reference).and_then(|found| draw(found, row))
                {
                    let column = input.columns.get(at);
                    let categories = column.and_then(|column| input.categories.get(column));
                    let last = categories.map(|words| words.len().saturating_sub(1) as f64);
                    *value = last.map_or(drawn, |last| drawn.floor().clamp(0.0, last));
                    is_drawn = true;
                }
            }
            tensor.elements = dense(tensor.datatype, &values);
        }
        request.push(tensor);
    }
    is_drawn.then_some(request)
}

/// The feature of a reference that is one number of an input.
fn column<'r>(
    input: &Input,
    (at, width): (usize, usize),
    reference: &'r Reference,
) -> Option<&'r Distribution> {
    let place = match width {
        1 => input.name.clone(),
        _ => format!("{}[{at}]", input.name),
    };
    let called = |name: &String| reference.features.iter().find(|feature| feature.name == *name);
    input.columns.get(at).and_then(called).or_else(|| called(&place))
}

/// A bin by its count, and a value evenly within it. The two open bins are as wide as their neighbours.
fn draw(feature: &Distribution, row: u32) -> Option<f64> {
    let hash = blake3::hash(format!("{row} {}", feature.name).as_bytes());
    let chance = f64::from(u32::from_le_bytes(*hash.as_bytes().first_chunk()?)) / 2_f64.powi(32);
    let mut left = chance * feature.counts.iter().sum::<u64>() as f64;
    let edges = &feature.edges;
    let (first, last) = (*edges.first()?, *edges.last()?);
    let lowest = edges.get(1).map_or(first, |second| 2.0 * first - second);
    let highest = edges
        .iter()
        .nth_back(1)
        .map_or(last, |before| 2.0 * last - before);
    let lows = std::iter::once(lowest).chain(edges.iter().copied());
    let highs = edges.iter().copied().chain([highest]);
    for ((low, high), count) in lows.zip(highs).zip(&feature.counts) {
        let count = *count as f64;
        if left < count {
            return Some(low + (high - low) * left / count);
        }
        left -= count;
    }
    None
}

#[expect(clippy::cast_possible_truncation, reason = "the input has single precision")]
fn dense(datatype: Datatype, values: &[f64]) -> Elements {
    let bytes: Vec<u8> = match datatype {
        Datatype::Fp32 => values
            .iter()
            .flat_map(|value| (*value as f32).to_le_bytes())
            .collect(),
        _ => values.iter().flat_map(|value| value.to_le_bytes()).collect(),
    };
    Elements::Dense(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(feature: &str) -> Vec<Vec<f64>> {
        let input = Input {
            name: "x".into(),
            datatype: "FP32".into(),
            shape: vec![-1, 2],
            columns: vec!["age".into(), "fixed".into()],
            categories: Default::default(),
            picture: None,
        };
        let reference = format!(
            r#"{{"features": [{{"name": "{feature}", "edges": [20, 30, 50], "counts": [0, 300, 0, 100]}}]}}"#
        );
        let reference = Reference::parse(&reference).unwrap();
        let sample = [Tensor::fp32("x", [2, 2], &[1.0, 7.0, 2.0, 8.0])];
        let rows =
            (0..DRAWN).map_while(|row| request(std::slice::from_ref(&input), &sample, &reference, row));
        rows.map(|request| request[0].numbers()).collect()
    }

    #[test]
    fn rows_follow_the_bins_of_the_reference_and_keep_what_it_lacks() {
        for name in ["age", "x[0]"] {
            let rows = drawn(name);
            let within =
                |low: f64, high: f64| rows.iter().filter(|row| (low..=high).contains(&row[0])).count();
            assert_eq!(within(20.0, 30.0) + within(50.0, 70.0), 256);
            assert!((170..215).contains(&within(20.0, 30.0)), "{rows:?}");
            assert!(rows.iter().all(|row| row[1..] == [7.0]));
        }
    }

    #[test]
    fn nothing_is_drawn_from_summaries() {
        assert!(drawn("x.mean").is_empty());
    }
}
