//! Drift on public tables, where they lie beside the project (`../shared/data`), and the reading of inputs.

use std::fs::File;
use std::path::Path;

use fieldmark_fl::splitmix::mixed;
use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::ServedOutput;

use super::*;

const TABLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/data/tables");

type Cells = Vec<(String, Value)>;

/// A public table without its labels, and the columns that a client breaks.
struct Case {
    file: &'static str,
    label: &'static str,
    zeroed: &'static str,
    rescaled: &'static str,
    /// A column and one of its categories.
    renamed: (&'static str, &'static str),
}

const CASES: [Case; 2] = [
    Case {
        file: "adult.csv.gz",
        label: "label",
        zeroed: "age",
        rescaled: "hours",
        renamed: ("race", "White"),
    },
    Case {
        file: "telco.csv.gz",
        label: "Churn",
        zeroed: "tenure",
        rescaled: "MonthlyCharges",
        renamed: ("Contract", "One year"),
    },
];

impl Case {
    /// `None` skips the test.
    fn read(&self) -> Option<Vec<Cells>> {
        let Ok(file) = File::open(Path::new(TABLES).join(self.file)) else {
            fieldmark_skip::skip("../shared/data/tables is missing");
            return None;
        };
        let mut reader = csv::Reader::from_reader(flate2::read::GzDecoder::new(file));
        let names = reader.headers().unwrap().clone();
        let cells = |record: csv::StringRecord| -> Cells {
            let inputs = names.iter().zip(&record).filter(|(name, _)| *name != self.label);
            Vec::from_iter(inputs.map(|(name, cell)| (name.to_owned(), text_value(cell))))
        };
        Some(reader.records().map(Result::unwrap).map(cells).collect())
    }

    fn break_row(&self, row: &mut Cells) {
        let (column, category) = self.renamed;
        for (name, value) in row {
            match value {
                Value::Number(number) if *name == self.zeroed => *number = 0.0,
                Value::Number(number) if *name == self.rescaled => *number *= 60.0,
                // The length stays the same.
                Value::Text(text) if *name == column && *text == category => text.make_ascii_lowercase(),
                _ => {}
            }
        }
    }
}

/// Random rows of a table. With `has_bursts`, one in ten is sent ten times.
fn draw(table: &[Cells], count: usize, seed: u64, has_bursts: bool) -> Vec<Cells> {
    let rows = (1_u64..).flat_map(|step| {
        let random = mixed((seed << 32) + step);
        let row = &table[usize::try_from(random >> 32).unwrap() % table.len()];
        std::iter::repeat_n(
            row,
            if has_bursts && random.is_multiple_of(10) {
                10
            } else {
                1
            },
        )
    });
    rows.take(count).cloned().collect()
}

/// The columns that are named, in alphabetical order, after these requests at ten a second.
fn named(rows: Vec<Cells>) -> Vec<String> {
    let model = ServedModel::described("m", "", Vec::new(), ServedOutput::Other, None);
    let id = |at: u64| ServedId::new(u128::from(at).to_be_bytes());
    let kept =
        Vec::from_iter((0..rows.len() as u64).map(|at| Prediction::unanswered(id(at), &model, 100 * at)));
    let (sample, mut requests) = (Index::of(&kept).sample(&model, &[]), Requests::default());
    for (kept, row) in kept.iter().zip(rows) {
        if sample.binary_search(&kept.request_id).is_ok() {
            requests.push(kept, &model, row);
        }
    }
    let columns = requests.compare(&model, &[]).input_drift.unwrap().columns;
    let mut names = Vec::from_iter(columns.into_iter().map(|column| column.name));
    names.sort();
    names
}

#[test]
fn a_zeroed_a_rescaled_and_a_renamed_column_are_named_within_600_requests() {
    for case in &CASES {
        let Some(table) = case.read() else { return };
        let mut expected = [case.zeroed, case.rescaled, case.renamed.0];
        expected.sort_unstable();
        for seed in 0..10 {
            let mut rows = draw(&table, 1_200, seed, false);
            rows[600..].iter_mut().for_each(|row| case.break_row(row));
            assert_eq!(named(rows), expected, "{}, seed {seed}", case.file);
        }
    }
}

#[test]
fn without_drift_at_most_ten_of_200_reports_name_a_column() {
    for case in &CASES {
        let Some(table) = case.read() else { return };
        let sizes = [200, 600, 1_200].into_iter().cycle();
        let reports = (0..200_u64).zip(sizes);
        let reports = reports.map(|(seed, count)| named(draw(&table, count, seed, seed.is_multiple_of(2))));
        let alarms = Vec::from_iter(reports.filter(|names| !names.is_empty()));
        assert!(alarms.len() <= 10, "{}: {alarms:?}", case.file);
    }
}

#[test]
fn a_served_row_has_the_values_of_the_same_logged_row() {
    let names = ["age", "region", "debt"].map(str::to_owned);
    let inputs = [Input {
        name: "features".into(),
        datatype: "FP32".into(),
        shape: vec![-1, 3],
        columns: names.to_vec(),
        categories: [("region".to_owned(), vec!["north".to_owned(), "south".to_owned()])].into(),
        picture: None,
    }];
    let served = values(&[Tensor::fp32("features", [1, 3], &[41.0, 1.0, 0.5])], &inputs);
    assert_eq!(served[1], ("region".to_owned(), Value::Text("south".into())));
    assert_eq!(
        served,
        values(&[columns::tensor(&names, &["41", "south", "0.5"])], &[])
    );
    let text = values(&[Tensor::texts("text", [1], [""])], &[]);
    assert_eq!(text, [("text".to_owned(), Value::Missing)]);
}
