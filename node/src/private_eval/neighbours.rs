//! A property test of the default path of a feedback series, from the join to the upload: for neighbouring datasets and logs of one
//! declared size, whether and when a report leaves is the same, and its sums differ by at most the sensitivity. If the task plans by size,
//! the time follows from the noise and a workload that differs by at most its own sensitivity.
//!
//! It has the cases that need a virtual clock, an injected fault or hostile terms. `tests/tests/nodes/neighbours.rs` has the others.

mod company;
mod load;
mod refitted;

use fieldmark_api::datasets::AddDataset;
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_node_data::ReadOptions;
use proptest::collection::vec;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;

use self::company::{Company, SERIES, UNIT_MS, Upload, VARIABLE_MS};
use super::contained::FAULTY_LABEL;
use crate::datasets::model_inputs;
use crate::http::testing;
use crate::services::failure::Failure;
use crate::services::traffic::log::table::{LogReader, Source};
use crate::services::traffic::log::{self, Fields, ModelOptions};

/// A row of a file, of which the model predicts `yes` if `x` is above 0.
#[derive(Debug, Clone)]
struct Row {
    id: String,
    person: String,
    x: String,
    label: &'static str,
    slice: &'static str,
}

/// How a company takes part.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Route {
    /// A file without ids or persons.
    Rows,
    Persons,
    /// A log with persons, which is read before the join and again after it.
    Log,
}

/// The one record or person that a neighbour has in addition.
#[derive(Debug, Clone, Copy)]
enum Unit {
    /// The only row in the slice `rare`.
    RareSlice,
    /// The last row, with a number written as `>89`.
    OddLastRow,
    /// A row on which the node's own code panics.
    Fault,
    /// An incorrectly predicted row, before all others.
    First,
    /// A person with more rows than a report takes, all predicted incorrectly.
    HeavyPerson,
}

impl Unit {
    fn added_to(self, rows: &[Row]) -> Vec<Row> {
        let row = |at: usize, x: &str, label, slice| Row {
            id: format!("extra{at}"),
            person: "extra".to_owned(),
            x: x.to_owned(),
            label,
            slice,
        };
        let (before, after) = match self {
            Self::RareSlice => (vec![], vec![row(0, "0.5", "no", "rare")]),
            Self::OddLastRow => (vec![], vec![row(0, ">89", "yes", "general")]),
            Self::Fault => (vec![row(0, "0.5", FAULTY_LABEL, "general")], vec![]),
            Self::First => (vec![row(0, "0.5", "no", "general")], vec![]),
            Self::HeavyPerson => (
                vec![],
                Vec::from_iter((0..40).map(|at| row(at, &format!("0.{at}1"), "no", "general"))),
            ),
        };
        [before.as_slice(), rows, &after].concat()
    }
}

/// Random rows in the slice `general`, about a quarter of them predicted incorrectly. Some are equal, and some have the same person.
fn rows(count: usize, runner: &mut TestRunner) -> Vec<Row> {
    let drawn = vec((-4..=4_i8, 0..4_u8, 0..4 * count), count)
        .new_tree(runner)
        .unwrap()
        .current();
    let row = |(at, (x, error, person)): (usize, (i8, u8, usize))| Row {
        id: format!("r{at}"),
        person: format!("p{person}"),
        x: format!("{}", f32::from(x) + 0.5),
        label: if (x >= 0) == (error > 0) { "yes" } else { "no" },
        slice: "general",
    };
    drawn.into_iter().enumerate().map(row).collect()
}

async fn join_with_dataset(company: &Company, rows: &[Row], has_persons: bool) -> Result<(), Failure> {
    let line = |row: &Row| match has_persons {
        true => format!("{},{},{},{}\n", row.x, row.label, row.slice, row.person),
        false => format!("{},{},{}\n", row.x, row.label, row.slice),
    };
    let header = if has_persons {
        "x0,label,slice,customer"
    } else {
        "x0,label,slice"
    };
    let path = company.write(&format!("{header}\n{}", String::from_iter(rows.iter().map(line))));
    let stated = ReadOptions {
        person: has_persons.then(|| "customer".to_owned()),
        ..ReadOptions::default()
    };
    let model = company
        .node
        .runners
        .signature(company.window().task.statistics.releases[0])?;
    let options = model_inputs::reading(std::slice::from_ref(&*model), &path, stated);
    let request = AddDataset {
        path: path.into(),
        name: "rows".to_owned(),
        persons_max: has_persons.then_some(100),
        reading: serde_json::from_value(serde_json::to_value(options).unwrap()).unwrap(),
        ..AddDataset::default()
    };
    let request = EnrolRelease {
        dataset: Some(testing::add_dataset(&company.node, request).await?.name),
        ..EnrolRelease::default()
    };
    testing::enrol(&company.node, SERIES, request).await
}

/// Logs the rows for the company's own model, the last one as the latest.
async fn log_rows(company: &Company, rows: &[Row]) -> Result<(), Failure> {
    let line = |row: &Row| {
        let day = if row.id.starts_with("extra") { 2 } else { 1 };
        format!(
            "{},2024-01-0{day}T00:00:00Z,yes,{},{},{},{}\n",
            row.id, row.x, row.label, row.slice, row.person
        )
    };
    let lines = String::from_iter(rows.iter().map(line));
    let path = company.write(&format!("id,time,guess,x0,label,ward,customer\n{lines}"));
    let source = Source {
        path: &path,
        reading: ReadOptions::default(),
        columns: Fields {
            id: "id".to_owned(),
            time: "time".to_owned(),
            prediction: Some("guess".to_owned()),
            probabilities: Vec::new(),
            score_names: Vec::new(),
            confidence: None,
            label: Some("label".to_owned()),
            slice: Some("ward".to_owned()),
            person: Some("customer".to_owned()),
            inputs: vec!["x0".to_owned()],
        },
        has_all_inputs: false,
        filter: Vec::new(),
        is_one_model: false,
    };
    let options = ModelOptions {
        name: "own".to_owned(),
        target: None,
        classes: ["no", "yes", FAULTY_LABEL].map(str::to_owned).to_vec(),
        ..ModelOptions::default()
    };
    let mut reader = LogReader::open(&company.node.home, Some(&company.node.store), source, options).unwrap();
    let batches = Vec::from_iter(std::iter::from_fn(|| reader.next_batch().unwrap()));
    drop(reader);
    for content in batches {
        log::store(&company.node, content).await?;
    }
    Ok(())
}

async fn join_with_log(company: &Company, rows: &[Row]) -> Result<(), Failure> {
    log_rows(company, rows).await?;
    let request = EnrolRelease {
        traffic: vec!["own".to_owned()],
        ..EnrolRelease::default()
    };
    testing::enrol(&company.node, SERIES, request).await?;
    log_rows(company, rows).await?;
    testing::report_history(&company.node, SERIES).await
}

/// The report of a copy of the company with these rows, or why it sends none.
async fn report(company: &Company, route: Route, rows: &[Row]) -> Result<Upload, String> {
    let company = Box::pin(company.copy()).await;
    let joined = match route {
        Route::Log => Box::pin(join_with_log(&company, rows)).await,
        _ => Box::pin(join_with_dataset(&company, rows, route == Route::Persons)).await,
    };
    joined.map_err(|failure| failure.message)?;
    Box::pin(company.upload()).await
}

/// Checks the send times of two neighbours.
fn check_times(without: &Upload, with: &Upload, case: &str) {
    assert_eq!(
        (without.from_ms, without.plan, &without.declared),
        (with.from_ms, with.plan, &with.declared),
        "{case}"
    );
    let Some((one, other)) = without.used_ms.zip(with.used_ms) else {
        return assert_eq!(without.times_ms, with.times_ms, "{case}");
    };
    assert!(
        one > 0 && one.abs_diff(other) <= UNIT_MS,
        "{one} and {other}: {case}"
    );
    for (upload, used_ms) in [(without, one), (with, other)] {
        let [planned_ms, left_ms] = upload.times_ms;
        let work_ms = upload.plan.worst_ms - VARIABLE_MS + used_ms;
        // The margin is 86Δ, and σ is 7.5Δ.
        let extra = (planned_ms - upload.from_ms - work_ms) / UNIT_MS;
        assert!(
            (30..150).contains(&extra) && left_ms >= planned_ms,
            "{upload:?}: {case}"
        );
    }
}

/// Compares random rows with their neighbours. 12 rows fill a report, and 40 are sampled.
async fn check(route: Route, (slices, rate): (&[&str], f64), counts: &[usize], units: &[Unit]) {
    let company = Box::pin(Company::new(slices, rate, false)).await;
    Box::pin(compare(company, route, counts, units)).await;
}

async fn compare(company: Company, route: Route, counts: &[usize], units: &[Unit]) {
    let mut runner = TestRunner::default();
    let slices = company.window().task.statistics.slices;
    let sensitivity = i128::from(company.window().task.privacy.l2_squared);
    for count in counts {
        let rows = rows(*count, &mut runner);
        let without = Box::pin(report(&company, route, &rows)).await;
        if slices.iter().any(|slice| slice == "field") {
            let sums = without.as_ref().map(|upload| &upload.sums);
            assert!(sums.is_ok_and(|sums| sums[0] > 0), "{without:?} of {rows:?}");
        }
        for unit in units {
            let with = Box::pin(report(&company, route, &unit.added_to(&rows))).await;
            let (Ok(without), Ok(with)) = (&without, &with) else {
                panic!("{unit:?}: {without:?} without it, {with:?} with it, of {rows:?}")
            };
            check_times(without, with, &format!("{unit:?} of {rows:?}"));
            let moved: i128 = (without.sums.iter().zip(&with.sums))
                .map(|(one, other)| (one - other).pow(2))
                .sum();
            assert!(
                moved <= sensitivity,
                "{unit:?} moves the sums by {moved} > {sensitivity}, of {rows:?}"
            );
        }
    }
}

const FIELD: (&[&str], f64) = (&["field", "rare"], 1.0);
/// Hostile terms, under which no ordinary row counts.
const RARE: (&[&str], f64) = (&["rare"], 1.0);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs a model on eight nodes"]
async fn a_fault_or_a_rare_slice_of_a_dataset_changes_only_its_own_term() {
    for route in [Route::Rows, Route::Persons] {
        Box::pin(check(route, FIELD, &[12], &[Unit::RareSlice, Unit::Fault])).await;
    }
    Box::pin(check(Route::Rows, RARE, &[12], &[Unit::RareSlice])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs a model on a dozen nodes"]
async fn one_unit_moves_the_workload_behind_a_noisy_send_time_by_at_most_its_sensitivity() {
    for (route, unit) in [
        (Route::Rows, Unit::First),
        (Route::Persons, Unit::HeavyPerson),
        (Route::Log, Unit::HeavyPerson),
    ] {
        let company = Box::pin(Company::new(FIELD.0, FIELD.1, true)).await;
        Box::pin(compare(company, route, &[6], &[unit, Unit::Fault])).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs a model on a dozen nodes"]
async fn one_request_or_person_of_a_log_changes_only_their_own_term() {
    let units = [Unit::OddLastRow, Unit::Fault, Unit::HeavyPerson];
    Box::pin(check(Route::Log, FIELD, &[10, 40], &units)).await;
    Box::pin(check(Route::Log, RARE, &[10], &[Unit::RareSlice])).await;
    // At this rate, none of the draws is sampled.
    Box::pin(check(Route::Log, (&["general"], 1e-6), &[10], &[Unit::First])).await;
}
