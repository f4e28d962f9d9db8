//! A record has the expected levels, and the same ones as a dataset's record and as a stored request.

use fieldmark_images::sample::photo;
use fieldmark_images::{Filter, Resizing};
use fieldmark_node_data::DataKind;

use super::*;
use crate::tests::signature;

fn model(input: &str) -> Signature {
    let output = "[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n";
    signature(&[], &format!("[[input]]\nname = 'x'\n{input}\n{output}"))
}

fn schema(kind: DataKind, columns: &[&str], words: &[&str]) -> DatasetSchema {
    let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    DatasetSchema {
        kind,
        columns: own(columns),
        words: own(words),
        prose: None,
        pair: None,
        image: None,
        range: None,
    }
}

fn names(conditions: &Conditions, levels: &[LevelSet]) -> Vec<String> {
    let of_family = |(family, levels): (&ConditionFamily, &LevelSet)| {
        let names = family.level_names();
        Vec::from_iter(levels.iter().map(|level| names[level].clone()))
    };
    conditions
        .families
        .iter()
        .zip(levels)
        .flat_map(of_family)
        .collect()
}

/// The names of a record's levels, after checking that its tensors have the same.
fn both_ways(
    conditions: &Conditions,
    model: &Signature,
    schema: &DatasetSchema,
    record: Record<'_>,
) -> Vec<String> {
    let levels = DatasetConditions::new(conditions, schema, Some(model)).levels(record);
    let inputs = Preparation::new(model, schema)
        .unwrap()
        .tensors(&[record])
        .unwrap();
    assert_eq!(
        RequestConditions::new(conditions, Some(model)).levels(&inputs, &[]),
        levels
    );
    names(conditions, &levels)
}

fn grey(side: usize, value: impl Fn(usize, usize) -> u8) -> Picture {
    Picture {
        width: side,
        height: side,
        channels: 1,
        bytes: (0..side * side).map(|at| value(at % side, at / side)).collect(),
    }
}

#[test]
fn an_image_is_restored_from_every_layout_and_normalisation() {
    let imagenet = "[input.picture]\nresize = 48\ncrop = [40, 36]\nmean = [0.485, 0.456, 0.406]\ndeviation = [0.229, 0.224, 0.225]";
    let (picture, words) = (photo(90, 60), &BTreeMap::new());
    for input in [
        format!("datatype = 'FP32'\nshape = [-1, 3, 40, 36]\n{imagenet}"),
        format!("datatype = 'FP16'\nshape = [-1, 40, 36, 3]\n{imagenet}\ncolour = 'bgr'"),
        "datatype = 'UINT8'\nshape = [-1, -1, -1, 3]".to_owned(),
        "datatype = 'FP32'\nshape = [1, 3, -1, -1]".to_owned(),
        "datatype = 'FP32'\nshape = [-1, 28, 20]".to_owned(),
        "datatype = 'FP64'\nshape = [-1, 64]".to_owned(),
    ] {
        let (model, view) = (model(&input), &View::Picture(picture.clone()));
        let preparation = Preparation::new(&model, &schema(DataKind::Pictures, &[], &[])).unwrap();
        let inputs = preparation.tensors(&[Record { view, words }]).unwrap();
        let image = ImageInput::of(&model, None).unwrap();
        let expected = image.of_picture(&picture, usize::MAX).unwrap();
        assert!(image.of_tensors(&inputs) == Some(expected), "{input}");
    }
}

#[test]
fn the_measures_of_an_image_have_their_analytic_values() {
    let image = ImageInput::of(&model("datatype = 'UINT8'\nshape = [-1, 1, 32, 32]"), None).unwrap();
    let of = |picture: Picture| image.of_picture(&picture, usize::MAX).unwrap();
    let halves = of(grey(32, |x, _| if x < 16 { 51 } else { 153 }));
    assert!((halves.brightness() - 0.4).abs() < 1e-9 && (halves.contrast() - 0.2).abs() < 1e-9);
    assert!((halves.sharpness().unwrap() - 2.0_f64.sqrt()).abs() < 0.01);
    let checkered = of(grey(32, |x, y| if (x + y).is_multiple_of(2) { 0 } else { 255 }));
    assert!((checkered.sharpness().unwrap() - 2.0).abs() < 1e-3);
    assert_eq!(
        of(grey(32, |x, _| u8::try_from(8 * x).unwrap())).sharpness(),
        Some(0.0)
    );
    assert_eq!(of(grey(32, |_, _| 7)).sharpness(), None);
}

#[test]
fn a_dark_and_a_blurred_image_are_called_so() {
    let conditions = Conditions::for_inputs(ConditionInputs::Image, &[]);
    let (model, schema) = (
        model("datatype = 'FP32'\nshape = [-1, 3, 64, 64]"),
        schema(DataKind::Pictures, &[], &[]),
    );
    let levels = |picture: Picture| {
        let (view, words) = (&View::Picture(picture), &BTreeMap::new());
        both_ways(&conditions, &model, &schema, Record { view, words })
    };
    let squares = |side: usize, size: usize, light: u8| {
        grey(side, |x, y| {
            if (x / size + y / size).is_multiple_of(2) {
                0
            } else {
                light
            }
        })
    };
    assert_eq!(
        levels(squares(64, 1, 40)),
        ["dark images", "low-contrast images", "sharp images"]
    );
    let enlarged = Resizing::to(64, 64, Filter::Bicubic).apply(&squares(8, 2, 255));
    assert_eq!(levels(enlarged).last().unwrap(), "blurry images");
}

#[test]
fn an_unreadable_or_oversized_image_has_no_level() {
    let conditions = Conditions::for_inputs(ConditionInputs::Image, &[]);
    let (model, none) = (
        model("datatype = 'FP32'\nshape = [-1, 1, -1, -1]"),
        [LevelSet::default(); 3],
    );
    let requests = RequestConditions::new(&conditions, Some(&model));
    for tensor in [
        Tensor::fp32("x", [1, 1, 2, 2], &[0.5, f32::NAN, 0.5, 0.5]),
        Tensor::fp32("x", [1, 1, 2, 2], &[200.0; 4]),
        Tensor::fp32("x", [1, 1, i64::MAX, i64::MAX], &[0.5; 4]),
        Tensor::fp32("x", [1, 1, 0, 2], &[]),
        Tensor::texts("x", [1], ["dark"]),
    ] {
        assert_eq!(requests.levels(&[tensor], &[]), none);
    }
    let dataset =
        DatasetConditions::new(&conditions, &schema(DataKind::Pictures, &[], &[]), Some(&model)).within(100);
    for picture in [Picture::EMPTY, photo(20, 20)] {
        let (view, words) = (&View::Picture(picture), &BTreeMap::new());
        assert_eq!(dataset.levels(Record { view, words }), none);
    }
}

#[test]
fn a_text_has_its_length_in_characters_and_its_language() {
    let conditions = Conditions::for_inputs(ConditionInputs::Text, &[]);
    let model = model("datatype = 'BYTES'\nshape = [-1]");
    let levels = |text: &str| {
        let words = &BTreeMap::from([("body".to_owned(), text.to_owned())]);
        let (row, view) = (&View::Numbers(Vec::new()), &View::Text(text.to_owned()));
        let levels = both_ways(
            &conditions,
            &model,
            &schema(DataKind::Texts, &[], &[]),
            Record { view, words },
        );
        let table = schema(DataKind::Table, &[], &["body"]);
        assert_eq!(
            both_ways(&conditions, &model, &table, Record { view: row, words }),
            levels
        );
        levels
    };
    let german = "Mir wurde dieselbe Bestellung zweimal berechnet, und ich möchte mein Geld zurück. Bitte überweisen Sie den Betrag \
        noch in dieser Woche auf mein Konto, weil ich sonst die Miete nicht bezahlen kann. ";
    assert_eq!(levels(&german.repeat(1_000)), ["long texts", "texts in German"]);
    assert_eq!(levels(&"€".repeat(30)).first().unwrap(), "short texts");
    assert_eq!(levels("42"), ["short texts"]);
}

#[test]
fn a_row_has_the_same_levels_as_numbers_as_tensors_and_as_logged_cells() {
    let conditions = Conditions {
        families: vec![
            ConditionFamily::Missing(vec!["age".to_owned(), "ratio".to_owned(), "absent".to_owned()]),
            ConditionFamily::of_column("ratio", vec![700_000]),
        ],
        ..Conditions::default()
    };
    let model = model("datatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['ratio', 'age']");
    let schema = schema(DataKind::Table, &["Age", "ratio"], &[]);
    for (cells, expected) in [
        (
            ["NA", "0.7"],
            &["rows without 'age'", "rows with 'ratio' 0.7 or more"][..],
        ),
        (["40", "0.69"], &["complete rows", "rows with 'ratio' under 0.7"]),
        (["", ""], &["rows without 'age'", "rows without 'ratio'"]),
    ] {
        let view = &View::Numbers(cells.map(|cell| cell.parse().unwrap_or(f64::NAN)).into());
        let words = &BTreeMap::new();
        assert_eq!(
            both_ways(&conditions, &model, &schema, Record { view, words }),
            expected
        );
        let logged = Vec::from_iter(schema.columns.iter().cloned().zip(cells.map(str::to_owned)));
        let levels = RequestConditions::new(&conditions, None).levels(&[], &logged);
        assert_eq!(names(&conditions, &levels), expected);
    }
    let without_inputs = RequestConditions::new(&conditions, Some(&model)).levels(&[], &[]);
    assert_eq!(without_inputs, [LevelSet::default(); 2]);
}

#[test]
fn a_logged_column_with_the_exact_name_is_preferred_to_the_first_similar_one() {
    let conditions = Conditions {
        families: vec![ConditionFamily::of_column("age", vec![50_000_000])],
        ..Conditions::default()
    };
    let level = |row: [(&str, &str); 2]| {
        let logged = row.map(|(name, cell)| (name.to_owned(), cell.to_owned()));
        names(
            &conditions,
            &RequestConditions::new(&conditions, None).levels(&[], &logged),
        )
    };
    assert_eq!(
        level([("AGE", "9"), ("age", "70")]),
        ["rows with 'age' 50 or more"]
    );
    assert_eq!(
        level([("AGE", "9"), ("a_ge", "70")]),
        ["rows with 'age' under 50"]
    );
}

#[test]
fn a_recording_has_its_duration_and_the_loudness_of_a_sine() {
    let sine =
        |amplitude: f32| Vec::from_iter((0..16_000_u16).map(|at| amplitude * (f32::from(at) * 0.17).sin()));
    // Half of full scale is −6.02 dB, and a sine's RMS is another 3.01 dB below its peak.
    assert!((loudness(&sine(0.5).repeat(20)) + 9.03).abs() < 0.05);
    let conditions = Conditions::for_inputs(ConditionInputs::Audio, &[]);
    let reader = DatasetConditions::new(&conditions, &schema(DataKind::Audio, &[], &[]), None);
    for (samples, expected) in [
        (sine(0.5), &["short recordings", "loud recordings"][..]),
        (sine(0.0).repeat(30), &["long recordings", "quiet recordings"]),
        (Vec::new(), &[]),
    ] {
        let (view, words) = (
            &View::Audio(Audio {
                samples,
                rate: 16_000,
            }),
            &BTreeMap::new(),
        );
        assert_eq!(
            names(&conditions, &reader.levels(Record { view, words })),
            expected
        );
    }
}

#[test]
fn a_model_takes_images_texts_or_something_else() {
    for (input, expected) in [
        (
            "datatype = 'FP32'\nshape = [-1, 3, 8, 8]",
            Some(ConditionInputs::Image),
        ),
        ("datatype = 'BYTES'\nshape = [-1]", Some(ConditionInputs::Text)),
        ("datatype = 'BYTES'\nshape = [-1, 2]\ncolumns = ['a', 'b']", None),
        ("datatype = 'FP32'\nshape = [-1, 64]", None),
    ] {
        assert_eq!(inputs_of(&model(input)), expected, "{input}");
    }
}

#[test]
fn a_recording_has_the_same_levels_in_a_dataset_and_as_a_request() {
    let conditions = Conditions::for_inputs(ConditionInputs::Audio, &[]);
    // Two seconds at −40 dBFS.
    let view = View::Audio(Audio {
        samples: vec![0.01; 32_000],
        rate: 16_000,
    });
    let record = Record {
        view: &view,
        words: &BTreeMap::new(),
    };
    let levels = DatasetConditions::new(&conditions, &schema(DataKind::Audio, &[], &[]), None).levels(record);
    assert_eq!(levels, [LevelSet::from_iter([0]); 2]);
    assert_eq!(
        RequestConditions::new(&conditions, None).levels_of_view(&view),
        levels
    );
}

#[test]
fn a_short_text_has_a_language_or_counts_as_undetected() {
    let conditions = Conditions::for_model(ConditionInputs::Text, &[], &[]);
    let reader = RequestConditions::new(&conditions, None);
    for (text, language) in [
        ("How do I locate my card?", "English"),
        ("No sé por qué mi tarjeta está bloqueada.", "Spanish"),
        ("Wo ist mein Paket?", "German"),
        ("Dlaczego moja karta została zablokowana?", "other languages"),
        ("42", "an undetected language"),
    ] {
        let levels = reader.levels_of_view(&View::Text(text.to_owned()));
        assert_eq!(names(&conditions, &levels)[1], format!("texts in {language}"));
    }
}

#[test]
fn a_prompted_record_is_described_by_the_longest_column_that_is_shown() {
    let conditions = Conditions::for_model(ConditionInputs::Text, &[], &[]);
    let reader = DatasetConditions::new(&conditions, &schema(DataKind::Texts, &[], &[]), None)
        .prompted_with(vec!["topic".into(), "question".into()]);
    let cells = [
        ("topic", "post"),
        ("question", "Wo ist mein Paket?"),
        ("note", "This is not in the prompt at all."),
    ];
    let words = &BTreeMap::from(cells.map(|(name, cell)| (name.to_owned(), cell.to_owned())));
    let levels = reader.levels(Record {
        view: &View::Text(String::new()),
        words,
    });
    assert_eq!(names(&conditions, &levels), ["short texts", "texts in German"]);
}

/// The level of a cell of the column `c`, after checking that it is the same in a dataset, a request and a log.
fn level_of_cell(model: &Signature, categories: &[&str], cell: &str) -> String {
    let column = ColumnLevels {
        name: "c".into(),
        categories: categories.iter().map(ToString::to_string).collect(),
        edges_micro: vec![700_000],
    };
    let conditions = Conditions::for_model(ConditionInputs::Other, &[], &[column]);
    let logged = [("C".to_owned(), cell.to_owned())];
    let (view, words) = (&View::Numbers(Vec::new()), &BTreeMap::from(logged.clone()));
    let found = both_ways(
        &conditions,
        model,
        &schema(DataKind::Table, &[], &["C"]),
        Record { view, words },
    );
    let levels = RequestConditions::new(&conditions, Some(model)).levels(&[], &logged);
    assert_eq!(names(&conditions, &levels), found);
    if let Ok(number) = cell.parse() {
        let (view, words) = (&View::Numbers(vec![number]), &BTreeMap::new());
        assert_eq!(
            both_ways(
                &conditions,
                model,
                &schema(DataKind::Table, &["C"], &[]),
                Record { view, words }
            ),
            found
        );
    }
    found.concat()
}

#[test]
fn a_category_is_matched_as_the_model_gets_it() {
    for datatype in ["BYTES", "FP32"] {
        let mut model = model(&format!(
            "datatype = '{datatype}'\nshape = [-1, 1]\ncolumns = ['c']"
        ));
        let known = ["rare", " Private", "None", "NA", "1067"].map(str::to_owned);
        model.inputs[0].categories.insert("c".into(), known.into());
        model.strings.as_written = true;
        for (cell, expected) in [
            ("Private", "rows with 'c' = 'Private'"),
            ("None", "rows with 'c' = 'None'"),
            ("NA", "rows with 'c' = 'NA'"),
            ("01067", "rows with 'c' = 1067"),
            ("rare", "rows with another value of 'c'"),
            ("", "rows without 'c'"),
            ("NaN", "rows without 'c'"),
        ] {
            assert_eq!(
                level_of_cell(&model, &[" Private", "None", "NA", "1067"], cell),
                expected
            );
        }
    }
}

#[test]
fn a_number_is_matched_at_the_models_precision() {
    let model = model("datatype = 'FP32'\nshape = [-1, 1]\ncolumns = ['c']");
    for (categories, cell, expected) in [
        (&[][..], "0.699999988", "rows with 'c' 0.7 or more"),
        (&[], "0.6999", "rows with 'c' under 0.7"),
        (&[], "NaN", "rows without 'c'"),
        (&["0", "1"], "1.0", "rows with 'c' = 1"),
        (&["0", "1"], "No", "rows with 'c' = 0"),
        (&["False", "True"], "1", "rows with 'c' = 'True'"),
        (&["0", "1"], "2", "rows with another value of 'c'"),
    ] {
        assert_eq!(level_of_cell(&model, categories, cell), expected);
    }
}
