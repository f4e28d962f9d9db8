//! How texts and rows are divided into requests.

use std::collections::BTreeMap;

use fieldmark_protocol::manifest::Manifest;

use super::*;

/// A model with a string input of this shape for each name.
fn model(inputs: &[&str], shape: &str) -> Signature {
    let input = |name| format!("[[input]]\nname = '{name}'\ndatatype = 'BYTES'\nshape = {shape}\n");
    let manifest = format!(
        "[model]\nname = 'm'\nversion = '1'\nruntime = 'onnx'\nartifact = 'm.onnx'\n{}\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n",
        inputs.iter().map(input).collect::<String>()
    );
    Signature::of(&Manifest::parse(&manifest).unwrap())
}

fn schema(kind: DataKind) -> DatasetSchema {
    DatasetSchema {
        kind,
        columns: Vec::new(),
        words: ["passage", "city", "job"].map(str::to_owned).into(),
        prose: Some("passage".to_owned()),
        pair: Some(["text", "passage"].map(str::to_owned)),
        image: None,
        range: None,
    }
}

/// The rows of each request, for records and for the views of one record. Every column holds the record's text.
fn rows(signature: &Signature, kind: DataKind, texts: &[String]) -> [Vec<usize>; 2] {
    let schema = schema(kind);
    let cells = |text: &String| {
        let view = match kind {
            DataKind::Texts => View::Text(text.clone()),
            _ => View::Numbers(Vec::new()),
        };
        let words = schema.words.iter().map(|name| (name.clone(), text.clone()));
        (view, words.collect())
    };
    let cells: Vec<(View, BTreeMap<_, _>)> = texts.iter().map(cells).collect();
    let records: Vec<_> = cells.iter().map(|(view, words)| Record { view, words }).collect();
    let preparation = Preparation::new(signature, &schema).unwrap();
    let count = |request: Result<Request, RecordError>| request.unwrap().records;
    [
        preparation.requests(&records).map(count).collect(),
        preparation.requests_of_views(&records).map(count).collect(),
    ]
}

#[test]
fn long_texts_make_smaller_requests_in_any_script_but_views_do_not() {
    let signature = model(&["text"], "[-1]");
    for (text, expected) in [
        (String::new(), vec![32]),
        ("word ".repeat(100), vec![32]),
        ("word ".repeat(400), vec![8; 4]),
        ("字".repeat(680), vec![8; 4]),
        ("word ".repeat(10_000), vec![1; 32]),
    ] {
        let found = rows(&signature, DataKind::Texts, &vec![text; 32]);
        assert_eq!(found, [expected, vec![32]]);
    }
}

#[test]
fn short_texts_count_as_padded_to_the_longest() {
    let mut texts = vec!["short".to_owned(); 40];
    texts[10] = "x".repeat(4096);
    let [found, _] = rows(&model(&["text"], "[-1]"), DataKind::Texts, &texts);
    assert_eq!(found, [10, 4, 26]);
}

#[test]
fn many_encoded_categories_make_requests_smaller() {
    let mut signature = model(&["job", "city"], "[-1]");
    let cities = (0..20_000).map(|code| format!("city{code}")).collect();
    signature.strings.encoded.insert(("city".to_owned(), 0), cities);
    let [found, _] = rows(&signature, DataKind::Table, &vec!["city7".to_owned(); 1_000]);
    assert_eq!(found, [419, 419, 162]);
}

#[test]
fn pairs_and_text_columns_of_tables_count_but_categories_do_not() {
    let texts = vec!["x".repeat(1024); 32];
    for (inputs, kind, expected) in [
        (&["text", "text_pair"][..], DataKind::Texts, vec![8; 4]),
        (&["review"], DataKind::Table, vec![16; 2]),
        (&["passage", "city"], DataKind::Table, vec![16; 2]),
        (&["job", "city"], DataKind::Table, vec![32]),
    ] {
        let found = rows(&model(inputs, "[-1]"), kind, &texts);
        assert_eq!(found, [expected, vec![32]], "{inputs:?}");
    }
}

#[test]
fn fixed_batches_and_language_models_ignore_the_length() {
    let texts = vec!["x".repeat(20_000); 16];
    assert_eq!(rows(&model(&["text"], "[4]"), DataKind::Texts, &texts)[0], [4; 4]);
    let language = Signature {
        is_language: true,
        ..model(&["text"], "[-1]")
    };
    assert_eq!(rows(&language, DataKind::Texts, &texts), [vec![8; 2], vec![16]]);
}
