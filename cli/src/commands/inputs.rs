//! Requests to a model from files: JSON, arrays, tables, texts and pictures.

mod audio;
mod texts;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_node_data::{DataKind, Matrix, Range, ReadOptions, TableFile, View, read_text_file};
use fieldmark_prediction::{
    DatasetSchema, PixelRange, Preparation, Record, Request, Signature, preprocess_images, raw_image_spec,
};
use fieldmark_protocol::manifest::TEXT_PAIR;
use fieldmark_tensors::{Tensor, TensorSpec, fits, values};
use serde_json::{Value, json};

use crate::failure::Failure;
pub(crate) use fieldmark_pipeline::is_image as is_picture;

/// A request in tensors of a file's own.
pub(crate) fn whole(inputs: Vec<Tensor>) -> Request {
    Request {
        inputs,
        records: usize::MAX,
        rows: usize::MAX,
    }
}

/// The requests that a file makes: inputs by name from JSON, the rows of a table, lines of text, or a picture, which is
/// scaled to `range`. `note` hears how a picture was read.
pub(crate) fn read(
    path: &Path,
    signature: &Signature,
    range: Option<Range>,
    note: &dyn Fn(&str),
) -> anyhow::Result<Vec<Request>> {
    let ending = path
        .extension()
        .and_then(|e| e.to_str())
        .unwrap_or_default()
        .to_ascii_lowercase();
    let is_picture = is_picture(path);
    if range.is_some() && !is_picture {
        let message = format!(
            "{}: --range applies only to images; remove it, because other inputs are not rescaled",
            path.display()
        );
        return Err(Failure::usage(message).into());
    }
    let text = || read_text_file(path).with_context(|| format!("{}: cannot read the file", path.display()));
    let takes_texts = matches!(signature.inputs.as_slice(), [input] if input.datatype == "BYTES");
    let columns = signature.table_columns();
    let takes_categories = columns.len() > 1 || columns.iter().any(|column| !column.categories.is_empty());
    let compares_texts = matches!(signature.inputs.as_slice(), [_, second] if second.name == TEXT_PAIR);
    match ending.as_str() {
        "json" => {
            let mut value = values::parse(&text()?).with_context(|| path.display().to_string())?;
            if compares_texts {
                value = texts::parted(value);
            }
            tensors(signature, |specs| Ok(values::read(&value, specs)?))
        }
        _ if is_picture => picture(path, signature, range, note),
        "wav" | "flac" | "mp3" => Ok(vec![whole(audio::read(path, signature)?)]),
        "npy" => tensors(signature, |specs| Ok(vec![array(path, specs)?])),
        "jsonl" | "ndjson" if compares_texts => {
            let (pair, rows) = texts::pairs(path, &text()?, note)?;
            let given = DatasetSchema {
                words: pair.to_vec(),
                pair: Some(pair),
                ..given(DataKind::Table, None)
            };
            let records = rows.iter().map(|(view, words)| Record { view, words });
            requests(path, signature, &given, &records.collect::<Vec<_>>())
        }
        "csv" | "tsv" if !takes_texts || takes_categories => table(path, signature, note),
        _ if takes_texts => {
            let views = texts::read(path, &ending, note)?;
            requests(
                path,
                signature,
                &given(DataKind::Texts, None),
                &records(&views, &BTreeMap::new()),
            )
        }
        _ => {
            let message = format!(
                "{}: unsupported input format; expected .json, .csv, .npy, .wav, .flac, .mp3, an image, or one text per line for text models",
                path.display()
            );
            Err(Failure::usage(message).into())
        }
    }
}

/// The request of the tensors that `read` returns: raw pixels if the model accepts those, or else its declared inputs.
fn tensors(
    signature: &Signature,
    read: impl Fn(&[TensorSpec]) -> anyhow::Result<Vec<Tensor>>,
) -> anyhow::Result<Vec<Request>> {
    let raw = raw_image_spec(&signature.inputs).and_then(|spec| read(&[spec]).ok());
    let images = raw.and_then(|raw| preprocess_images(&signature.inputs, &raw));
    let specs: Vec<TensorSpec> = signature.inputs.iter().map(|input| input.spec()).collect();
    Ok(vec![whole(images.map_or_else(|| read(&specs), Ok)?)])
}

/// The requests for the rows of a CSV file.
fn table(path: &Path, signature: &Signature, note: &dyn Fn(&str)) -> anyhow::Result<Vec<Request>> {
    let width = match signature.inputs.as_slice() {
        [input] if input.columns.is_empty() => {
            let mut sizes = input.shape.iter().skip(usize::from(input.shape.len() > 1));
            sizes.try_fold(1_usize, |width, size| {
                width.checked_mul(usize::try_from(*size).ok()?)
            })
        }
        _ => None,
    };
    let rows = TableFile::new(path, &ReadOptions::default())
        .request(&Signature::used_columns(&[signature]), width)?;
    for text in &rows.notes {
        note(text);
    }
    let given = DatasetSchema {
        columns: rows.columns,
        pair: texts::pair_of(&rows.words, &rows.rows),
        words: rows.words,
        ..given(DataKind::Table, None)
    };
    let records: Vec<Record<'_>> = rows
        .rows
        .iter()
        .map(|(view, words)| Record { view, words })
        .collect();
    if let Ok(preparation) = Preparation::new(signature, &given) {
        for text in fieldmark_pipeline::unknown_categories(&signature.title, &preparation, &records) {
            note(&text);
        }
    }
    requests(path, signature, &given, &records)
}

/// The request that one text makes.
pub(crate) fn text(text: &str, signature: &Signature) -> anyhow::Result<Vec<Request>> {
    if !matches!(signature.inputs.as_slice(), [input] if input.datatype == "BYTES") {
        let message = format!(
            "{} does not take a single text input; pass an input file with --input",
            signature.title
        );
        return Err(Failure::usage(message).into());
    }
    let (views, words) = ([View::Text(text.to_owned())], BTreeMap::new());
    let given = given(DataKind::Texts, None);
    requests(Path::new("the text"), signature, &given, &records(&views, &words))
}

/// What records of a kind have that are not from a table.
pub(crate) fn given(kind: DataKind, range: Option<Range>) -> DatasetSchema {
    DatasetSchema {
        kind,
        columns: Vec::new(),
        words: Vec::new(),
        prose: None,
        pair: None,
        image: None,
        range: range.map(|range| PixelRange {
            low: range.low.into(),
            high: range.high.into(),
        }),
    }
}

fn records<'r>(views: &'r [View], words: &'r BTreeMap<String, String>) -> Vec<Record<'r>> {
    views.iter().map(|view| Record { view, words }).collect()
}

fn requests(
    path: &Path,
    signature: &Signature,
    given: &DatasetSchema,
    records: &[Record<'_>],
) -> anyhow::Result<Vec<Request>> {
    let unfit = |error: &dyn std::fmt::Display| Failure::usage(format!("{}: {error}", path.display()));
    let preparation = Preparation::new(signature, given).map_err(|error| unfit(&error))?;
    let made = preparation.requests(records);
    made.map(|request| Ok(request.map_err(|error| unfit(&error))?))
        .collect()
}

/// A picture, scaled to what the manifest or the range says.
fn picture(
    path: &Path,
    signature: &Signature,
    range: Option<Range>,
    note: &dyn Fn(&str),
) -> anyhow::Result<Vec<Request>> {
    let picture = fieldmark_node_data::picture_file(path)?.picture;
    let (width, height) = (picture.width, picture.height);
    let channels = if picture.channels == 1 {
        "greyscale"
    } else {
        "colour"
    };
    let is_described = signature
        .inputs
        .first()
        .is_some_and(|input| input.picture.is_some());
    let scaled = match (is_described, range) {
        (true, _) => "preprocessed as specified in the manifest".to_owned(),
        (false, Some(Range { low, high })) => format!("values {low} to {high}"),
        (false, None) => {
            let is_whole = signature
                .inputs
                .first()
                .is_some_and(|input| input.datatype.contains("INT"));
            format!(
                "values 0 to {} (override with --range)",
                if is_whole { 255 } else { 1 }
            )
        }
    };
    note(&format!(
        "{}: {width} × {height} pixels, {channels}, {scaled}",
        path.display()
    ));
    let views = [View::Picture(picture)];
    requests(
        path,
        signature,
        &given(DataKind::Pictures, range),
        &records(&views, &BTreeMap::new()),
    )
}

/// An array as the only input, in its own shape or a way to write it.
fn array(path: &Path, specs: &[TensorSpec]) -> anyhow::Result<Tensor> {
    let [input] = specs else {
        let message = format!(
            "{}: the model has {} inputs; provide them by name in a .json file",
            path.display(),
            specs.len()
        );
        return Err(Failure::usage(message).into());
    };
    let matrix = Matrix::from_npy(path)?;
    let found: Vec<i64> = matrix
        .shape
        .iter()
        .map(|size| i64::try_from(*size))
        .collect::<Result<_, _>>()?;
    let shape = fitted(&input.shape, &found).ok_or_else(|| {
        let (name, shape) = (&input.name, &input.shape);
        Failure::usage(format!(
            "{}: an array of shape {found:?} does not match input '{name}' of shape {shape:?} (-1 is any size)",
            path.display()
        ))
    })?;
    // JSON would turn it into null, which is a missing value.
    anyhow::ensure!(
        !matrix.values.iter().any(|value| value.is_infinite()),
        "{}: the array contains an infinite number; replace it",
        path.display()
    );
    let data: Vec<Value> = matrix
        .values
        .iter()
        .map(|value| number(*value, &input.datatype))
        .collect();
    let tensor = json!([{ "name": input.name, "datatype": input.datatype, "shape": shape, "data": data }]);
    let mut tensors = values::read(&tensor, specs)?;
    tensors.pop().context("expected the array to be a single tensor")
}

/// A number as JSON has it for a datatype: whole ones without a fraction where the datatype wants it.
fn number(value: f64, datatype: &str) -> Value {
    let whole = !datatype.starts_with("FP") && value.fract() == 0.0 && value.abs() < 9e15;
    match datatype {
        "BOOL" if value == 0.0 || value == 1.0 => json!(value == 1.0),
        #[expect(
            clippy::cast_possible_truncation,
            reason = "whole and within ±9e15, as just checked"
        )]
        _ if whole => json!(value as i64),
        _ => json!(value),
    }
}

/// The shape in which numbers of a file fit an input: as they are, as one record, as the only one of a file, or each
/// row folded into the sizes of a record, in order. Sizes are never exchanged: that would be another picture.
fn fitted(stated: &[i64], found: &[i64]) -> Option<Vec<i64>> {
    let as_one = [&[1][..], found].concat();
    let mut ways = vec![found, as_one.as_slice()];
    ways.extend(found.strip_prefix(&[1]));
    let whole = ways.iter().find(|way| fits(stated, way)).map(|way| way.to_vec());
    whole.or_else(|| ways.iter().find_map(|way| folded(stated, way)))
}

/// Rows of a table as records of several dimensions, or such records as rows of a table.
fn folded(stated: &[i64], found: &[i64]) -> Option<Vec<i64>> {
    let ((_, record), (rows, row)) = (stated.split_first()?, found.split_first()?);
    let is_table = record.len() <= 1 || row.len() <= 1;
    let count = |sizes: &[i64]| sizes.iter().copied().try_fold(1, i64::checked_mul);
    let shape = [&[*rows][..], record].concat();
    (is_table && count(record)? == count(row)? && fits(stated, &shape)).then_some(shape)
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    #[test]
    fn numbers_keep_the_shape_of_their_file() {
        let fitting: [(&[i64], &[i64], &[i64]); 10] = [
            (&[-1, -1], &[1, 128], &[1, 128]),
            (&[-1, 64], &[64], &[1, 64]),
            (&[4], &[1, 4], &[4]),
            (&[-1], &[5], &[5]),
            (&[-1], &[5, 1], &[5]),
            (&[-1, 1], &[5], &[5, 1]),
            (&[-1, 1, 8, 8], &[2, 64], &[2, 1, 8, 8]),
            (&[-1, 1, 8, 8], &[64], &[1, 1, 8, 8]),
            (&[-1, 1, 8, 8], &[1, 8, 8], &[1, 1, 8, 8]),
            (&[-1, 64], &[2, 8, 8], &[2, 64]),
        ];
        for (stated, found, shape) in fitting {
            assert_eq!(
                fitted(stated, found).as_deref(),
                Some(shape),
                "{stated:?} {found:?}"
            );
        }
        let unfit: [(&[i64], &[i64]); 6] = [
            (&[-1, 64], &[2, 65]),
            (&[-1, 3, 8, 8], &[1, 8, 8, 3]),
            (&[-1, 3, 8, 8], &[8, 8, 3]),
            (&[4, 2], &[2, 4]),
            (&[-1, i64::MAX, i64::MAX], &[1, 1]),
            (&[], &[4]),
        ];
        for (stated, found) in unfit {
            assert_eq!(fitted(stated, found), None, "{stated:?} {found:?}");
        }
    }

    /// A model with one input.
    fn signature(input: &str) -> Signature {
        let text = format!(
            "[model]\nname = \"m\"\nversion = \"1\"\nruntime = \"onnx\"\nartifact = \"m\"\n[[input]]\nname = \"x\"\n{input}\n\
             [[output]]\nname = \"y\"\ndatatype = \"FP32\"\nshape = [-1]\n"
        );
        let manifest = Manifest::parse(&text).unwrap();
        Signature {
            requests: Default::default(),
            strings: Default::default(),
            title: "m@1".into(),
            inputs: manifest.inputs,
            outputs: manifest.outputs,
            labels: Vec::new(),
            is_language: false,
            rules: Default::default(),
        }
    }

    #[test]
    fn a_picture_has_the_range_that_is_stated_and_says_how_it_was_read() {
        let dir = tempfile::tempdir().unwrap();
        let (path, rows) = (dir.path().join("digit.png"), dir.path().join("rows.csv"));
        std::fs::write(&path, WHITE).unwrap();
        std::fs::write(&rows, "a,b,c,d\n1,2,3,4\n").unwrap();
        let model = signature("datatype = \"FP32\"\nshape = [-1, 4]");
        let heard = std::cell::RefCell::new(String::new());
        let read = |path: &Path, range: Option<Range>| {
            let note = |text: &str| *heard.borrow_mut() = text.to_owned();
            read(path, &model, range, &note)
        };
        assert_eq!(read(&path, None).unwrap()[0].inputs[0].numbers(), [1.0; 4]);
        let expected = "digit.png: 1 × 1 pixels, greyscale, values 0 to 1 (override with --range)";
        assert!(heard.borrow().ends_with(expected), "{}", heard.borrow());
        let sixteen = Some(Range { low: 0.0, high: 16.0 });
        assert_eq!(read(&path, sixteen).unwrap()[0].inputs[0].numbers(), [16.0; 4]);
        assert!(heard.borrow().ends_with("values 0 to 16"), "{}", heard.borrow());
        let refused = read(&rows, sixteen).unwrap_err();
        assert!(refused.to_string().contains("only to images"), "{refused}");
        assert_eq!(
            read(&rows, None).unwrap()[0].inputs[0].numbers(),
            [1.0, 2.0, 3.0, 4.0]
        );
    }

    #[test]
    fn a_model_of_single_records_gets_a_request_for_each_row() {
        let dir = tempfile::tempdir().unwrap();
        let rows = dir.path().join("rows.csv");
        std::fs::write(&rows, "a,b\n1,2\n3,4\n5,6\n").unwrap();
        let requests = read(
            &rows,
            &signature("datatype = \"FP32\"\nshape = [1, 2]"),
            None,
            &|_| {},
        )
        .unwrap();
        assert_eq!(requests.len(), 3);
        assert_eq!(
            (requests[2].inputs[0].numbers(), requests[2].records),
            (vec![5.0, 6.0], 1)
        );
    }

    /// One white pixel as PNG.
    const WHITE: &[u8] = b"\x89\x50\x4e\x47\x0d\x0a\x1a\x0a\x00\x00\x00\x0d\x49\x48\x44\x52\x00\x00\x00\x01\x00\x00\x00\x01\x08\x00\x00\x00\x00\x3a\x7e\x9b\x55\x00\x00\x00\x0a\x49\x44\x41\x54\x78\x9c\x63\xf8\x0f\x00\x01\x01\x01\x00\xb1\x38\xf6\x14\x00\x00\x00\x00\x49\x45\x4e\x44\xae\x42\x60\x82";
}
