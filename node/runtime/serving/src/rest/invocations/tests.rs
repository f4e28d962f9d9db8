//! Every form of a request gives the same rows.

use std::ops::Range;

use fieldmark_tensors::Tensor;
use serde_json::{Map, Value};

use super::forms;
use crate::{Cell, Failure, Layout, Table, TableColumn, UnknownCategories};

/// A model with one numeric input `x`. Its columns have names unless the first is `0`.
#[derive(Debug)]
struct Columns(Vec<TableColumn>);

impl Columns {
    fn new(names: &[&str]) -> Self {
        let column = |(at, name): (usize, &&str)| TableColumn {
            name: (*name).to_owned(),
            datatype: "FP64".to_owned(),
            nullable: true,
            categories: Vec::new(),
            place: ("x".to_owned(), at),
            is_coded: false,
            is_date: false,
        };
        Self(names.iter().enumerate().map(column).collect())
    }
}

impl Table for Columns {
    fn columns(&self) -> &[TableColumn] {
        &self.0
    }

    fn is_named(&self) -> bool {
        self.0[0].name != "0"
    }

    fn shows_categories(&self) -> bool {
        true
    }

    fn is_same(&self, one: &str, other: &str) -> bool {
        one.eq_ignore_ascii_case(other)
    }

    fn find(&self, names: &[&str]) -> Vec<Option<usize>> {
        let find = |column: &TableColumn| names.iter().position(|name| self.is_same(name, &column.name));
        self.0.iter().map(find).collect()
    }

    fn inputs(&self, _: Vec<Cell>) -> Result<(Vec<Tensor>, UnknownCategories), Failure> {
        Ok(Default::default())
    }

    fn unknown_in(&self, _: &[Tensor]) -> UnknownCategories {
        UnknownCategories::default()
    }

    fn check_params(&self, _: &[String]) -> Result<(), Failure> {
        Ok(())
    }

    fn predictions(&self, _: &[Tensor], _: Range<usize>, _: Layout) -> Result<Map<String, Value>, Failure> {
        Ok(Map::new())
    }
}

#[test]
fn every_form_gives_the_same_cells() {
    let expected = [Cell::Whole(-1), Cell::Missing, Cell::Whole(3), Cell::Whole(4)];
    let positional = [
        r#"{"dataframe_split": {"columns": ["a", "b"], "index": [0, 1], "data": [[-1, NaN], [3, 4]]}}"#,
        r#"{"dataframe_split": {"data": [[-1, null], [3, 4]]}}"#,
        r#"{"columns": ["a", "b"], "data": [[-1, null], [3, 4]]}"#,
        r#"{"inputs": {"a": [-1, 3], "b": [NaN, 4]}, "params": {"k": 1}, "other": "NaN \" NaN"}"#,
        r#"{"inputs": {"a": [[-1], [3]], "b": [[NaN], [4]]}}"#,
        r#"{"inputs": {"x": [[-1, NaN], [3, 4]]}}"#,
        r#"{"instances": [[-1, NaN], [3, 4]], "params": null}"#,
        r#"{"instances": [{"a": -1, "b": NaN}, {"b": 4, "a": 3}]}"#,
    ];
    let named = [
        r#"{"dataframe_records": [{"a": -1}, {"b": 4, "a": 3, "c": -Infinity}]}"#,
        r#"[{"B": null, "a": -1}, {"a": 3, "B": 4}]"#,
        r#"{"inputs": {"c": [Infinity], "b": [null, 4], "a": [-1, 3]}}"#,
    ];
    for (names, bodies) in [
        (["0", "1"], &positional[..]),
        (["a", "b"], &positional),
        (["a", "b"], &named),
    ] {
        for body in bodies {
            let (_, rows) = forms::json(&Columns::new(&names), body.as_bytes()).unwrap();
            assert_eq!(rows.cells, expected, "{names:?} {body}");
        }
    }
}

#[test]
fn single_values_records_and_csv_are_rows() {
    let text = |text: &str| Cell::Text(text.to_owned());
    let cells = |names: &[&str], body: &str| {
        forms::json(&Columns::new(names), body.as_bytes())
            .unwrap()
            .1
            .cells
    };
    assert_eq!(cells(&["0"], r#"{"inputs": "NaN"}"#), [text("NaN")]);
    assert_eq!(cells(&["0"], r#"{"inputs": ["a", "b"]}"#), [text("a"), text("b")]);
    assert_eq!(
        cells(&["a", "b"], r#"{"inputs": {"b": 2, "a": 5}}"#),
        [5, 2].map(Cell::Whole)
    );
    assert_eq!(
        cells(&["a", "b"], r#"{"inputs": {"b": 2, "a": [5, 6]}}"#),
        [5, 2, 6, 2].map(Cell::Whole)
    );
    for names in [["a", "b"], ["0", "1"]] {
        let (_, rows) = forms::csv(&Columns::new(&names), b"\xef\xbb\xbf,a,b\r\n0,\"1,\n5\",\r\n").unwrap();
        assert_eq!(rows.cells, [text("1,\n5"), text("")]);
    }
}

#[test]
fn whatever_is_guessed_or_ignored_gets_a_warning() {
    for (names, body, expected) in [
        (["a", "b"], r#"[{"A": 1, "b": 2}]"#, "'A' as 'a'"),
        (["a", "b"], r#"[{"a": 1, "b": 2}, {"a": 1}]"#, "omit 'b'"),
        (["a", "b"], "[[1, 2]]", "read as 'a', 'b'"),
        (["0", "1"], r#"[{"b": 1, "a": 2}]"#, "in order: 'b', 'a'"),
        (
            ["0", "1"],
            r#"{"inputs": [[1, 2]], "persn": 1, "params": {"k": 2}}"#,
            "ignored: 'persn', 'k'",
        ),
    ] {
        let (envelope, rows) = forms::json(&Columns::new(&names), body.as_bytes()).unwrap();
        let warnings = [envelope.warnings, rows.warnings].concat();
        assert!(
            matches!(&*warnings, [only] if only.contains(expected)),
            "{warnings:?}"
        );
    }
}

#[test]
fn a_request_that_does_not_fit_is_refused_with_its_cause() {
    for (names, body, expected) in [
        (["a", "b"], r#"[{"a": 1}, {"a": 2}]"#, "missing columns: 'b'"),
        (
            ["a", "b"],
            r#"{"inputs": {"a": [1], "b": [1, 2]}}"#,
            "'b' has 2 values",
        ),
        (["a", "b"], r#"{"inputs": {"a": [], "b": []}}"#, "no rows"),
        (
            ["a", "b"],
            r#"{"inputs": [[1, 2]], "instances": [[1, 2]]}"#,
            "one of",
        ),
        (["a", "b"], r#"[{"a": 1, "b": 2, "a": 3}]"#, "given twice"),
        (
            ["a", "b"],
            r#"[{"a": 1, "b": 2, "fieldmark_person": 1}, {"a": 1, "b": 2}]"#,
            "row 2, column 'fieldmark_person'",
        ),
        (["a", "b"], "[[1, 2], [1, NaN", "invalid request"),
        (["0", "1"], r#"{"inputs": [1, 2]}"#, "row 1 has 1 values"),
        (
            ["0", "1"],
            r#"[{"a": 1}, {"a": 1, "b": 2}]"#,
            "takes 2 values by position",
        ),
    ] {
        let failure = forms::json(&Columns::new(&names), body.as_bytes()).err().unwrap();
        assert!(failure.message.contains(expected), "{body}: {}", failure.message);
    }
}
