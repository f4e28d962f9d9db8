//! Finding and overwriting a layer in safetensors.

use std::fs;

use serde_json::json;

use super::*;

const WEIGHTS: [f32; 6] = [1.0, 2.0, 3.0, 4.0, 5.0, 6.0];
const BIAS: [f32; 2] = [0.0; 2];

/// A tensor's name, shape and values.
type Stored<'a> = (&'a str, &'a [u64], &'a [f32]);

fn safetensors(tensors: &[Stored<'_>]) -> Vec<u8> {
    let (mut header, mut values) = (json!({}), Vec::new());
    for (name, shape, numbers) in tensors {
        let start = values.len();
        values.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        header[*name] = json!({ "dtype": "F32", "shape": shape, "data_offsets": [start, values.len()] });
    }
    let header = header.to_string();
    [&(header.len() as u64).to_le_bytes(), header.as_bytes(), &values].concat()
}

/// The file with the weights 7 to 12 and the bias 1 and 2, or the refusal.
fn patched(path: &str, tensors: &[Stored<'_>]) -> Result<Vec<u8>, String> {
    let folder = tempfile::tempdir().unwrap();
    let [source, target] = [path, "patched"].map(|name| folder.path().join(name));
    fs::write(&source, safetensors(tensors)).unwrap();
    let mut release = Release::example();
    release.artifacts.truncate(1);
    release.artifacts[0].path = path.to_owned();
    let stored = StoredLayer {
        linear: Linear::new(WEIGHTS.into(), BIAS.into()).unwrap(),
        tags: Vec::new(),
        in_graph: Some(Place::new([0, 0], Precision::Single, false, false)),
    };
    let places = stored.places(&release, &|_| Some(source.clone()));
    let layer = Linear::new(WEIGHTS.map(|weight| weight + 6.0).into(), vec![1.0, 2.0]).unwrap();
    let (_, place) = places.map_err(|error| error.to_string())?[1];
    place.write(&source, &target, &layer).unwrap();
    Ok(fs::read(target).unwrap())
}

#[test]
fn only_the_layer_changes_also_if_it_is_stored_transposed() {
    let file =
        |shape: &'static [u64], weights: &'static [f32], bias: &'static [f32]| -> [Stored<'static>; 4] {
            [
                ("a.bias", &[2], &BIAS),
                ("a.weight", &[2, 3], &[9.0; 6]),
                ("fc.weight", shape, weights),
                ("fc.bias", &[2], bias),
            ]
        };
    let expected = file(&[2, 3], &[7.0, 8.0, 9.0, 10.0, 11.0, 12.0], &[1.0, 2.0]);
    let found = patched("model.safetensors", &file(&[2, 3], &WEIGHTS, &BIAS));
    assert_eq!(found, Ok(safetensors(&expected)));
    let expected = file(&[3, 2], &[7.0, 10.0, 8.0, 11.0, 9.0, 12.0], &[1.0, 2.0]);
    let found = patched(
        "model.safetensors",
        &file(&[3, 2], &[1.0, 4.0, 2.0, 5.0, 3.0, 6.0], &BIAS),
    );
    assert_eq!(found, Ok(safetensors(&expected)));
}

#[test]
fn weights_that_would_stay_as_they_are_refuse_the_campaign() {
    let other: [Stored<'_>; 2] = [("fc.weight", &[2, 3], &[9.0; 6]), ("fc.bias", &[2], &BIAS)];
    assert!(
        patched("model.safetensors", &other)
            .unwrap_err()
            .contains("old weights")
    );
    assert!(
        patched("pytorch_model.bin", &other)
            .unwrap_err()
            .contains("without that file")
    );
}

#[test]
fn one_logit_is_two_classes_and_every_file_gets_the_values_of_the_lowest_precision() {
    let folder = tempfile::tempdir().unwrap();
    let [source, target] = ["source", "target"].map(|name| folder.path().join(name));
    fs::write(&source, [0; 12]).unwrap();
    let trained = Linear::new(vec![-1.0, 0.0, 1.001, 3.0], vec![0.25, 1.25]).unwrap();
    let expected = Linear::new(vec![-1.0, -1.5, 1.0, 1.5], vec![-0.5, 0.5]).unwrap();
    for precision in [Precision::Single, Precision::Half, Precision::Brain] {
        let mut place = Place::new([0, 2 * precision.bytes() as u64], precision, true, true);
        place.round_for(&[precision, Precision::Brain]);
        place.write(&source, &target, &trained).unwrap();
        assert_eq!(place.read(&target, [1, 2]).unwrap().as_ref(), Some(&expected));
        assert_eq!(place.rounded(&trained).as_ref(), Some(&expected));
        fs::remove_file(&target).unwrap();
    }
}
