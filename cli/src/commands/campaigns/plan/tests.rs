//! Classes, labels and ranges, and what is refused before a model runs.

use fieldmark_fl::head::Label;
use fieldmark_node::training::plan::data::{Data, range_of};
use fieldmark_node_data::Target;
use fieldmark_protocol::release::LABELS_MAX;

use super::*;

/// Opens a table of twelve texts, whose second column has this name and alternates between two labels.
fn open(column: Option<&str>, flags: &[&str]) -> anyhow::Result<Data> {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("rows.csv");
    let cell = |value: &str| column.map(|_| format!(",{value}")).unwrap_or_default();
    let mut table = format!("text{}\n", cell(column.unwrap_or_default()));
    for row in 0..12 {
        let label = cell(["card_lost", "top-up"][row % 2]);
        table.push_str(&format!("Please help me with my problem number {row}{label}\n"));
    }
    fs::write(&path, table).unwrap();
    let args = parsed(&[&["--dataset", path.to_str().unwrap()][..], flags].concat());
    let global = Global {
        home: Some(root.path().join("home")),
        json: false,
        progress: false,
        quiet: true,
    };
    let host = host::new(&global, &args.runner, &Output::new(false, true));
    Data::open(&*host, &request(&args)?, &[])
}

fn refusal(column: Option<&str>, flags: &[&str]) -> String {
    open(column, flags).err().unwrap().to_string()
}

fn class(label: &str) -> Target {
    Target::Class(label.to_owned())
}

#[test]
fn classes_come_from_the_label_column_whatever_its_name() {
    for column in ["label", "category"] {
        let data = open(Some(column), &[]).unwrap();
        assert_eq!(data.classes, ["card_lost", "top-up"], "{column}");
        assert_eq!(data.class_texts(), ["card lost", "top up"]);
        assert_eq!(data.label(&class("top-up")), Some(Label::Class(1)));
        assert_eq!(data.slices(), ["clean"]);
    }
}

#[test]
fn labels_outside_the_stated_classes_are_named() {
    let data = open(Some("label"), &["--classes", "refund, card_lost"]).unwrap();
    assert_eq!(data.label(&class("card_lost")), Some(Label::Class(1)));
    assert_eq!(data.label(&class("top-up")), None);
    assert!(
        data.notes.last().unwrap().ends_with(": 'top-up'"),
        "{:?}",
        data.notes
    );
}

#[test]
fn unlabelled_rows_need_classes_and_get_no_label() {
    assert!(refusal(None, &[]).contains("--classes"));
    let data = open(None, &["--classes", "0,1"]).unwrap();
    assert_eq!(data.label(&class("0")), None);
    assert!(data.class_texts().is_empty());
}

#[test]
fn a_head_that_is_too_large_is_refused_with_the_dimension_that_fits() {
    assert!(refusal(Some("label"), &["--dimension", "5000"]).contains("at most 4999"));
}

#[test]
fn invalid_classes_and_flags_are_refused() {
    let long = format!("a,{}", "b".repeat(129));
    let many: Vec<String> = (0..=LABELS_MAX).map(|class| format!("c{class}")).collect();
    let many = many.join(",");
    for (flags, expected) in [
        (["--classes", "a"], "at least two classes"),
        (["--classes", "a,b,a"], "listed twice"),
        (["--classes", "a, ,b"], "empty"),
        (["--classes", long.as_str()], "the limit is 128"),
        (["--classes", many.as_str()], "at most 1024"),
        (["--target-range", "0..1"], "--target value"),
        (["--target", "text"], "a class or a number"),
    ] {
        let message = refusal(Some("label"), &flags);
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn the_range_of_targets_is_rounded_outwards() {
    assert_eq!(range_of([25.0, 346.0, 100.0]).unwrap(), [0.0, 400.0]);
    assert_eq!(range_of([0.34, 0.91]).unwrap(), [0.3, 1.0]);
    assert_eq!(range_of([-7.2, -0.4]).unwrap(), [-8.0, 0.0]);
    assert!(range_of([3.0, 3.0]).is_err() && range_of(Vec::new()).is_err());
}
