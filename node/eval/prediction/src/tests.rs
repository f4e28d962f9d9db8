//! What models take and answer, as their frameworks would have it.

use std::collections::BTreeMap;

use fieldmark_images::Picture;
use fieldmark_node_data::{DataKind, View};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use crate::{
    Classifier, DatasetSchema, Named, PixelRange, Preparation, Record, RecordError, Regressor, Request,
    Signature, Unfit,
};

/// A signature from the tables of a manifest.
pub(crate) fn signature(labels: &[&str], tables: &str) -> Signature {
    let text = format!(
        "[model]\nname = \"m\"\nversion = \"1\"\nruntime = \"onnx\"\nartifact = \"m.onnx\"\nlabels = {labels:?}\n{tables}"
    );
    let manifest = Manifest::parse(&text).unwrap();
    Signature {
        strings: Default::default(),
        title: "m@1".into(),
        inputs: manifest.inputs,
        outputs: manifest.outputs,
        labels: manifest.model.labels,
        is_language: false,
        requests: Default::default(),
        rules: Default::default(),
    }
}

fn input(rest: &str) -> Signature {
    let output = "[[output]]\nname = \"y\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n";
    signature(&[], &format!("[[input]]\nname = \"x\"\n{rest}\n{output}"))
}

fn table(columns: &[&str], words: &[&str]) -> DatasetSchema {
    let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    DatasetSchema {
        kind: DataKind::Table,
        columns: own(columns),
        words: own(words),
        prose: None,
        pair: None,
        image: None,
        range: None,
    }
}

fn pictures(range: Option<PixelRange>) -> DatasetSchema {
    DatasetSchema {
        kind: DataKind::Pictures,
        range,
        ..table(&[], &[])
    }
}

/// The inputs made of views with the same words.
fn made(signature: &Signature, given: &DatasetSchema, views: &[View], words: &[(&str, &str)]) -> Vec<Tensor> {
    let words: BTreeMap<String, String> = words.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
    let records: Vec<Record<'_>> = views.iter().map(|view| Record { view, words: &words }).collect();
    Preparation::new(signature, given)
        .unwrap()
        .tensors(&records)
        .unwrap()
}

fn values(tensor: &Tensor) -> Vec<f64> {
    tensor.check().unwrap();
    tensor.numbers()
}

/// Two pixels above each other: (10, 20, 30) and (40, 50, 60).
fn two_pixels() -> View {
    View::Picture(Picture {
        width: 1,
        height: 2,
        channels: 3,
        bytes: vec![10, 20, 30, 40, 50, 60],
    })
}

#[test]
fn channels_lie_where_the_model_wants_them() {
    let (planes, pixels) = (
        [10.0, 40.0, 20.0, 50.0, 30.0, 60.0],
        [10.0, 20.0, 30.0, 40.0, 50.0, 60.0],
    );
    for (shape, sizes, expected) in [
        ("[-1, 3, 2, 1]", &[1, 3, 2, 1][..], planes),
        ("[-1, 2, 1, 3]", &[1, 2, 1, 3], pixels),
        ("[-1, 3, -1, -1]", &[1, 3, 2, 1], planes),
        ("[-1, -1, -1, 3]", &[1, 2, 1, 3], pixels),
        ("[1, 3, 2, 1]", &[1, 3, 2, 1], planes),
        ("[3, 2, 1]", &[3, 2, 1], planes),
        ("[-1, -1, 3]", &[2, 1, 3], pixels),
    ] {
        let signature = input(&format!("datatype = \"UINT8\"\nshape = {shape}"));
        let tensors = made(&signature, &pictures(None), &[two_pixels()], &[]);
        assert_eq!(
            (tensors[0].shape.as_slice(), values(&tensors[0])),
            (sizes, expected.to_vec()),
            "{shape}"
        );
    }
}

#[test]
fn pixels_are_scaled_as_the_manifest_says_or_else_as_the_data_says() {
    let floats = "datatype = \"FP64\"\nshape = [-1, 3, 2, 1]";
    let first = |signature: &Signature, range| {
        let tensors = made(signature, &pictures(range), &[two_pixels()], &[]);
        values(&tensors[0])[0]
    };
    let sixteen = Some(PixelRange { low: 0.0, high: 16.0 });
    assert!((first(&input(floats), None) - 10.0 / 255.0).abs() < 1e-12);
    assert!((first(&input(floats), sixteen) - 160.0 / 255.0).abs() < 1e-12);
    let described = input(&format!(
        "{floats}\n[input.picture]\ncolour = \"bgr\"\nmean = [0.1, 0.2, 0.3]\ndeviation = [0.5]\n"
    ));
    assert!((first(&described, sixteen) - (30.0 / 255.0 - 0.1) / 0.5).abs() < 1e-12);
}

#[test]
fn a_picture_is_resized_by_its_shorter_side_and_its_middle_is_taken() {
    let picture = View::Picture(Picture {
        width: 8,
        height: 4,
        channels: 1,
        bytes: (0..32).map(|at| if at % 8 < 4 { 0 } else { 200 }).collect(),
    });
    let signature = input(
        "datatype = \"UINT8\"\nshape = [-1, 1, 2, 2]\n[input.picture]\nresize = 2\ncrop = [2, 2]\nfilter = \"box\"\n",
    );
    let tensors = made(&signature, &pictures(None), &[picture], &[]);
    assert_eq!(values(&tensors[0]), [0.0, 200.0, 0.0, 200.0]);
}

#[test]
fn columns_are_found_by_name_wherever_they_stand() {
    let signature = input("datatype = \"FP32\"\nshape = [-1, 2]\ncolumns = [\"age\", \"income\"]\n");
    let row = |values: &[f64]| View::Numbers(values.to_vec());
    let one = made(
        &signature,
        &table(&["age", "income"], &[]),
        &[row(&[60.0, 2.5])],
        &[],
    );
    let other = made(
        &signature,
        &table(&["income", "size", "age"], &[]),
        &[row(&[2.5, 9.0, 60.0])],
        &[],
    );
    assert_eq!((values(&one[0]), &one[0].shape), (vec![60.0, 2.5], &vec![1, 2]));
    assert_eq!(one, other);
    let missing = Preparation::new(&signature, &table(&["age", "size"], &[])).unwrap_err();
    assert!(
        matches!(&missing, Unfit::NoColumn { column, .. } if column == "income"),
        "{missing}"
    );
    let by_position = input("datatype = \"FP32\"\nshape = [-1, 2]");
    let more = Preparation::new(&by_position, &table(&["a", "b", "c"], &[]))
        .unwrap_err()
        .to_string();
    assert!(more.contains("a, b, c"), "{more}");
    let preparation = Preparation::new(&by_position, &table(&["a", "b"], &[])).unwrap();
    assert!(preparation.is_by_position());
}

#[test]
fn every_column_may_have_an_input_of_its_own() {
    let output = "[[output]]\nname = \"y\"\ndatatype = \"FP32\"\nshape = [-1, 1]\n";
    let signature = signature(
        &[],
        &format!(
            "[[input]]\nname = \"city\"\ndatatype = \"BYTES\"\nshape = [-1, 1]\n\
             [[input]]\nname = \"age\"\ndatatype = \"INT64\"\nshape = [-1, 1]\n\
             [[input]]\nname = \"smokes\"\ndatatype = \"BOOL\"\nshape = [-1, 1]\n{output}"
        ),
    );
    let given = table(&["age"], &["city", "smokes"]);
    let words = [("city", "Kiel"), ("smokes", "False")];
    let tensors = made(&signature, &given, &[View::Numbers(vec![41.0])], &words);
    assert_eq!(tensors[0].elements, Elements::Texts(vec!["Kiel".into()]));
    assert_eq!(
        (values(&tensors[1]), values(&tensors[2])),
        (vec![41.0], vec![0.0])
    );
    let words = BTreeMap::new();
    let half = View::Numbers(vec![41.5]);
    let record = Record {
        view: &half,
        words: &words,
    };
    let refused = Preparation::new(&signature, &given)
        .unwrap()
        .tensors(&[record])
        .unwrap_err();
    assert!(
        matches!(&refused, RecordError::Value { column, .. } if column == "age"),
        "{refused}"
    );
}

#[test]
fn columns_are_found_however_their_names_are_written() {
    let signature = input(
        "datatype = \"FP32\"\nshape = [-1, 2]\ncolumns = [\"home_city\", \"age\"]\ncategories = { home_city = [\"Ulm\", \"Kiel\"] }\n",
    );
    let given = table(&["AGE"], &["Home City"]);
    let made = made(
        &signature,
        &given,
        &[View::Numbers(vec![3.0])],
        &[("Home City", "Kiel")],
    );
    assert_eq!(values(&made[0]), [1.0, 3.0]);
    let unclear = table(&["Age", "AGE"], &["home_city"]);
    assert!(Preparation::new(&signature, &unclear).is_err());
}

#[test]
fn words_become_the_numbers_that_the_manifest_gives_them() {
    let signature = input(
        "datatype = \"FP32\"\nshape = [-1, 2]\ncolumns = [\"city\", \"age\"]\ncategories = { city = [\"Ulm\", \"Kiel\"] }\n",
    );
    let given = table(&["age"], &["city"]);
    let of = |city| values(&made(&signature, &given, &[View::Numbers(vec![3.0])], &[("city", city)])[0]);
    assert_eq!(of("Kiel"), [1.0, 3.0]);
    assert!(of("Bonn")[0].is_nan());
    let words: BTreeMap<String, String> = [("city".into(), "Bonn".into())].into();
    let (view, preparation) = (
        View::Numbers(vec![3.0]),
        Preparation::new(&signature, &given).unwrap(),
    );
    let record = Record {
        view: &view,
        words: &words,
    };
    assert_eq!(
        preparation.unknown_words(&record).collect::<Vec<_>>(),
        [("city", "Bonn".to_owned())]
    );
    // Numbers may stand for other numbers, too.
    let floors = input(
        "datatype = \"FP32\"\nshape = [-1, 1]\ncolumns = [\"floor\"]\ncategories = { floor = [\"3\", \"7\"] }\n",
    );
    let made = made(&floors, &table(&["floor"], &[]), &[View::Numbers(vec![7.0])], &[]);
    assert_eq!(values(&made[0]), [1.0]);
}

#[test]
fn a_model_that_always_takes_several_records_gets_the_last_one_again() {
    let signature = input("datatype = \"FP32\"\nshape = [3, 1]");
    let views = [View::Numbers(vec![1.0]), View::Numbers(vec![2.0])];
    let tensors = made(&signature, &table(&["a"], &[]), &views, &[]);
    assert_eq!(values(&tensors[0]), [1.0, 2.0, 2.0]);
    let words = BTreeMap::new();
    let records = [Record {
        view: &views[0],
        words: &words,
    }; 9];
    let together = |shape: &str| {
        let signature = input(&format!("datatype = \"FP32\"\nshape = {shape}"));
        Preparation::new(&signature, &table(&["a"], &[]))
            .unwrap()
            .together(&records)
    };
    assert_eq!(
        (together("[-1, 1]"), together("[3, 1]"), together("[1]")),
        (9, 3, 1)
    );
}

#[test]
fn texts_are_taken_in_the_shapes_that_converters_write() {
    let given = DatasetSchema {
        kind: DataKind::Texts,
        ..table(&[], &["language"])
    };
    let huge = input("datatype = \"FP32\"\nshape = [1000000000, 1]");
    let refused = Preparation::new(&huge, &table(&["a"], &[]));
    assert!(matches!(refused, Err(Unfit::Large { .. })));
    for (shape, sizes) in [("[-1]", vec![2]), ("[-1, 1]", vec![2, 1])] {
        let signature = input(&format!("datatype = \"BYTES\"\nshape = {shape}"));
        let views = [View::Text("a".into()), View::Text("b".into())];
        let tensors = made(&signature, &given, &views, &[]);
        assert_eq!(
            (&tensors[0].shape, &tensors[0].elements),
            (&sizes, &Elements::Texts(vec!["a".into(), "b".into()]))
        );
    }
    let numbers = input("datatype = \"FP32\"\nshape = [-1, 1]");
    assert!(matches!(
        Preparation::new(&numbers, &given),
        Err(Unfit::Kind { what: "texts", .. })
    ));
}

fn output(name: &str, datatype: Datatype, shape: &[i64], values: &[f64]) -> Tensor {
    let bytes = values.iter().flat_map(|value| match datatype {
        Datatype::Fp64 => value.to_le_bytes().to_vec(),
        #[expect(clippy::cast_possible_truncation, reason = "small whole numbers of a test")]
        Datatype::Int64 => (*value as i64).to_le_bytes().to_vec(),
        #[expect(clippy::cast_possible_truncation, reason = "numbers of a test")]
        _ => (*value as f32).to_le_bytes().to_vec(),
    });
    Tensor {
        name: name.into(),
        datatype,
        shape: shape.into(),
        elements: Elements::Dense(bytes.collect::<Vec<_>>().into()),
    }
}

/// The tables of outputs, each `(name, datatype, shape, further lines)`.
fn outputs(labels: &[&str], outputs: &[(&str, &str, &str, &str)]) -> Signature {
    let one = |(name, datatype, shape, more): &(&str, &str, &str, &str)| {
        format!("[[output]]\nname = \"{name}\"\ndatatype = \"{datatype}\"\nshape = {shape}\n{more}\n")
    };
    let outputs: String = outputs.iter().map(one).collect();
    signature(
        labels,
        &format!("[[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1, 1]\n{outputs}"),
    )
}

fn own(labels: &[&str]) -> Vec<String> {
    labels.iter().map(|label| (*label).to_owned()).collect()
}

fn best(logits: &[f32]) -> usize {
    (0..logits.len())
        .max_by(|a, b| logits[*a].total_cmp(&logits[*b]))
        .unwrap()
}

#[test]
fn a_label_and_probabilities_in_double_precision_are_both_read() {
    let labels = ["setosa", "virginica"];
    let signature = outputs(
        &labels,
        &[("label", "INT64", "[-1]", ""), ("scores", "FP64", "[-1, 2]", "")],
    );
    let classifier = Classifier::new(&signature, &own(&labels)).unwrap();
    let answers = [
        output("label", Datatype::Int64, &[2], &[1.0, 0.0]),
        output("scores", Datatype::Fp64, &[2, 2], &[0.75, 0.25, 0.5, 0.5]),
    ];
    let read = classifier.read(&answers).unwrap();
    // What the model itself names need not be the likeliest.
    assert_eq!((read[0].named, best(&read[0].logits)), (Some(Named::Class(1)), 0));
    assert!((read[0].logits[0].exp() - 0.75).abs() < 1e-6);
}

#[test]
fn a_number_is_a_label_or_its_place_as_the_role_says() {
    let labels = ["1", "2", "3"];
    let class = |role: &str, scores: bool| {
        let mut tables = vec![("label", "INT64", "[-1]", role)];
        tables.extend(scores.then_some(("scores", "FP32", "[-1, 3]", "")));
        let classifier = Classifier::new(&outputs(&labels, &tables), &own(&labels))?;
        let answers = [
            output("label", Datatype::Int64, &[1], &[2.0]),
            output("scores", Datatype::Fp32, &[1, 3], &[0.7, 0.2, 0.1]),
        ];
        Ok::<_, Unfit>(classifier.read(&answers).unwrap()[0].class())
    };
    assert_eq!(class("role = \"class\"", false), Ok(Some(1)));
    assert_eq!(class("role = \"index\"", true), Ok(Some(2)));
    // Where nothing says which, scores are asked, and without them the author.
    assert_eq!(class("", true), Ok(Some(0)));
    assert!(class("", false).unwrap_err().to_string().contains("index"));
}

#[test]
fn an_output_without_a_size_for_records_is_about_one() {
    let signature = outputs(&["no", "yes"], &[("probabilities", "FP32", "[2]", "")]);
    let classifier = Classifier::new(&signature, &[]).unwrap();
    let read = classifier
        .read(&[output("probabilities", Datatype::Fp32, &[2], &[0.9, 0.1])])
        .unwrap();
    assert_eq!((read.len(), read[0].class()), (1, Some(0)));
    let other = output("probabilities", Datatype::Fp32, &[4], &[0.9, 0.1, 0.2, 0.8]);
    assert!(classifier.read(&[other]).is_err());
}

#[test]
fn an_answer_about_another_number_of_records_is_refused() {
    let request = Request {
        inputs: Vec::new(),
        records: 2,
        rows: 3,
    };
    assert_eq!(request.answers(vec!['a', 'b', 'b']), Ok(vec!['a', 'b']));
    let answered = request.answers(vec!['a', 'b']).unwrap_err();
    assert!(matches!(
        answered,
        RecordError::Answered {
            asked: 3,
            answered: 2
        }
    ));
}

#[test]
fn without_labels_classes_are_numbers_and_that_is_told() {
    let signature = outputs(&[], &[("y", "FP32", "[-1, 3]", "")]);
    let classifier = Classifier::new(&signature, &own(&["0", "2"])).unwrap();
    assert!(classifier.assumed && classifier.classes == ["0", "1", "2"]);
    let refused = Classifier::new(&signature, &own(&["cat"]))
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains("'cat'") && refused.contains("can set labels"),
        "{refused}"
    );
}

#[test]
fn one_number_for_two_classes_is_read_as_its_role_says() {
    let with = |role| outputs(&["no", "yes"], &[("y", "FP32", "[-1, 1]", role)]);
    let answer = |role, value| {
        let classifier = Classifier::new(&with(role), &own(&["yes"])).unwrap();
        let read = classifier
            .read(&[output("y", Datatype::Fp32, &[1, 1], &[value])])
            .unwrap();
        best(&read[0].logits)
    };
    assert_eq!(answer("role = \"probabilities\"", 0.4), 0);
    assert_eq!(answer("role = \"logits\"", 0.4), 1);
    assert!(Classifier::new(&with(""), &own(&["yes"])).is_err());
}

#[test]
fn a_regression_is_one_number_for_each_record() {
    let signature = outputs(&[], &[("variable", "FP64", "[-1, 1]", "")]);
    let regressor = Regressor::new(&signature).unwrap();
    let read = regressor.read(&[output("variable", Datatype::Fp64, &[2, 1], &[1.5, 2.5])]);
    assert_eq!(read.unwrap(), [1.5, 2.5]);
    let wide = output("variable", Datatype::Fp64, &[1, 2], &[1.5, 2.5]);
    assert!(regressor.read(&[wide]).is_err());
    assert!(Regressor::new(&outputs(&[], &[("y", "FP32", "[-1, 7]", "")])).is_err());
}

#[test]
fn a_multi_output_regressor_is_refused_by_name() {
    let signature = outputs(&[], &[("variable", "FP32", "[-1, 2]", "role = 'value'")]);
    for error in [
        Regressor::new(&signature).unwrap_err(),
        Classifier::new(&signature, &[]).unwrap_err(),
    ] {
        assert!(error.to_string().contains("has 2 predicted values"), "{error}");
    }
}

#[test]
fn an_empty_column_is_nan_where_the_model_accepts_missing_numbers() {
    let mut signature = input("datatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['a', 'empty']");
    let (given, view) = (table(&["a"], &["empty"]), View::Numbers(vec![1.0]));
    let words = BTreeMap::new();
    for (nullable, is_accepted) in [(1, true), (0, false)] {
        signature.strings.nullable = [("x".to_owned(), nullable)].into();
        let record = Record {
            view: &view,
            words: &words,
        };
        let tensors = Preparation::new(&signature, &given).unwrap().tensors(&[record]);
        assert_eq!(tensors.is_ok(), is_accepted);
        assert!(tensors.iter().all(|tensors| values(&tensors[0])[1].is_nan()));
    }
}

#[test]
fn dates_become_numbers_in_the_unit_of_the_model() {
    let mut signature = input("datatype = 'FP64'\nshape = [-1, 1]\ncolumns = ['day']");
    signature.strings.dates = [(("x".to_owned(), 0), crate::DateUnit::Seconds)].into();
    let read = |given: DatasetSchema, numbers: Vec<f64>, word: &str| {
        let record = Record {
            view: &View::Numbers(numbers),
            words: &[("day".to_owned(), word.to_owned())].into(),
        };
        let tensors = Preparation::new(&signature, &given).unwrap().tensors(&[record]);
        tensors.map(|tensors| tensors[0].numbers()[0])
    };
    assert_eq!(
        read(table(&[], &["day"]), vec![], "2024-01-01"),
        Ok(1_704_067_200.0)
    );
    assert_eq!(
        read(table(&["day"], &[]), vec![1_704_067_200e3], ""),
        Ok(1_704_067_200.0)
    );
    for refused in [
        read(table(&["day"], &[]), vec![45_292.0], ""),
        read(table(&[], &["day"]), vec![], ""),
    ] {
        assert!(matches!(refused, Err(RecordError::Date { .. })), "{refused:?}");
    }
}

#[test]
fn a_hazard_ratio_is_not_read_as_a_predicted_value() {
    let signature = outputs(&[], &[("hazard_ratio", "FP64", "[-1, 1]", "role = 'unscored'")]);
    let why = Regressor::new(&signature).unwrap_err().to_string();
    assert!(why.contains("a survival model's hazard ratio"), "{why}");
}

#[test]
fn only_unnamed_labels_are_named_after_the_label_columns() {
    let named = |labels: &[&str], columns: &str| {
        let signature = outputs(
            labels,
            &[("p", "FP64", "[-1, 2]", "role = 'independent-probabilities'")],
        );
        let mut model = crate::Independent::new(&signature).unwrap();
        model.name_after(columns);
        model.labels
    };
    let unnamed = ["label_0", "label_1"];
    assert_eq!(named(&unnamed, "urgent, bug"), ["urgent", "bug"]);
    assert_eq!(named(&unnamed, "label_1,label_0"), unnamed);
    assert_eq!(named(&unnamed, "bug"), unnamed);
    assert_eq!(named(&["bug", "urgent"], "urgent,bug"), ["bug", "urgent"]);
}

#[test]
fn a_missing_value_that_the_graph_knows_is_not_an_unknown_category() {
    let mut signature = input(
        "datatype = 'BYTES'\nshape = [-1, 1]\ncolumns = ['veneer']\ncategories = { veneer = ['Brick'] }\n",
    );
    let column = (signature.inputs[0].name.clone(), 0);
    signature.strings.as_written = true;
    (signature.strings.encoded).insert(column, own(&["Brick", "", "None"]).into_iter().collect());
    let preparation = Preparation::new(&signature, &table(&[], &["veneer"])).unwrap();
    let is_unknown = |word: &str| {
        let record = Record {
            view: &View::Numbers(Vec::new()),
            words: &[("veneer".to_owned(), word.to_owned())].into(),
        };
        preparation.unknown_words(&record).count() == 1
    };
    assert_eq!(["Brick", "None", "Marble"].map(is_unknown), [false, false, true]);
}

#[test]
fn a_column_fills_one_input_and_an_inexact_match_is_named() {
    let tensor = |name: &str| format!("[[input]]\nname = '{name}'\ndatatype = 'FP32'\nshape = [-1, 1]\n");
    let output = "[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 1]";
    for [one, other] in [["PAY_-1", "PAY_1"], ["a_b", "ab"]] {
        let together = input(&format!(
            "datatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['{one}', '{other}']"
        ));
        let apart = signature(&[], &format!("{}{}{output}", tensor(one), tensor(other)));
        for model in [together, apart] {
            let refused = Preparation::new(&model, &table(&[one, "z"], &[])).unwrap_err();
            assert!(matches!(refused, Unfit::NoColumn { column, .. } if column == other));
            let respelled = format!("{other}_");
            let found = Preparation::new(&model, &table(&[&respelled, one], &[])).unwrap();
            let note = found.inexact_matches().unwrap();
            assert!(note.ends_with(&format!(": '{respelled}' as '{other}'")), "{note}");
        }
    }
}
