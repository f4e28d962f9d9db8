//! The work for one image is known in advance and limited.

use std::collections::BTreeMap;

use fieldmark_images::sample::photo;
use fieldmark_images::{Filter, Middle};
use fieldmark_protocol::manifest::Manifest;

use super::*;

fn preparation(kind: DataKind, input: &str) -> Preparation {
    let manifest = format!(
        "[model]\nname = 'm'\nversion = '1'\nruntime = 'onnx'\nartifact = 'm.onnx'\n[[input]]\nname = 'x'\n{input}\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
    );
    let schema = DatasetSchema {
        kind,
        columns: Vec::new(),
        words: Vec::new(),
        prose: None,
        pair: None,
        image: None,
        range: None,
    };
    Preparation::new(&Signature::of(&Manifest::parse(&manifest).unwrap()), &schema).unwrap()
}

fn model(side: i64, picture: &str) -> Preparation {
    let input = format!("datatype = 'UINT8'\nshape = [-1, 3, {side}, {side}]\n[input.picture]\n{picture}");
    preparation(DataKind::Pictures, &input)
}

fn tensors(preparation: &Preparation, picture: &Picture) -> Result<Vec<Tensor>, RecordError> {
    let (view, words) = (&View::Picture(picture.clone()), &BTreeMap::new());
    preparation.tensors(&[Record { view, words }])
}

#[test]
fn a_narrow_image_is_not_enlarged_before_it_is_cropped() {
    let cropping = model(32, "resize = 768\ncrop = [32, 32]");
    let narrow = photo(20, 16_000);
    assert_eq!(cropping.pixels(&narrow), 20 * 16_000);
    assert_eq!(tensors(&cropping, &narrow).unwrap()[0].shape, [1, 3, 32, 32]);
    let small = photo(20, 30);
    let whole = small.resized(768, 1152, Filter::Bilinear);
    assert_eq!(cropping.seen(&small), Some(whole.cropped(32, 32, Middle::Before)));
    assert_eq!(cropping.pixels(&small), 32 * 32);
}

#[test]
fn an_image_that_would_be_too_large_is_rejected_before_resizing() {
    let narrow = photo(20, 16_000);
    for side in [-1, 32] {
        let whole = model(side, "resize = 768");
        assert_eq!(whole.pixels(&narrow), 768 * 614_400);
        let error = tensors(&whole, &narrow).unwrap_err().to_string();
        assert!(error.contains("768 × 614400"), "{error}");
        assert!(tensors(&whole, &photo(20, 20)).is_ok());
    }
}

#[test]
fn an_empty_image_is_an_error() {
    for preparation in [model(32, "resize = 40\ncrop = [32, 32]"), model(-1, "")] {
        assert_eq!(
            tensors(&preparation, &Picture::EMPTY),
            Err(RecordError::EmptyImage)
        );
        assert_eq!(preparation.pixels(&Picture::EMPTY), 0);
    }
}

#[test]
fn a_model_without_image_inputs_creates_no_pixels() {
    let texts = preparation(DataKind::Texts, "datatype = 'BYTES'\nshape = [-1]");
    assert_eq!(texts.pixels(&photo(4, 4)), 0);
}
