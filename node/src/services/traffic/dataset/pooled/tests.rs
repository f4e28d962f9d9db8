//! Tests that a row follows from its own request, and of the file's lifetime.

use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::ServedOutput;

use super::*;

fn layout(unit: Unit) -> Layout {
    Layout {
        pool: "churn".to_owned(),
        rate: TrafficRate::ALL,
        after_ms: 0,
        unit,
        columns: vec!["age".to_owned(), "label".to_owned()],
        slices: vec![CLEAN.to_owned()],
    }
}

fn version() -> Version {
    let model = ServedModel {
        id: RecordId::new([1; 32]),
        name: "churn".to_owned(),
        version: "1.0.0".to_owned(),
        labels: vec!["no".to_owned(), "yes".to_owned()],
        manifest: None,
        output: ServedOutput::Text,
        kind: None,
        variant_of: None,
        positive: None,
    };
    Version {
        model,
        signature: None,
    }
}

fn request(number: u8, person: Option<u8>) -> Prediction {
    let truth = serde_json::json!({ "label": "yes", "at_ms": 0, "local": false });
    Prediction {
        truth: serde_json::from_value(truth).unwrap(),
        person: person.map(|person| PersonId::new([person; 16])),
        ..Prediction::unanswered(ServedId::new([number; 16]), &version().model, number.into())
    }
}

fn row(layout: &Layout, kept: &Prediction, cells: &[(&str, &str)]) -> Option<Vec<String>> {
    let names = Vec::from_iter(cells.iter().map(|(name, _)| (*name).to_owned()));
    let values = Vec::from_iter(cells.iter().map(|(_, cell)| *cell));
    let input = packed::encode(&[columns::tensor(&names, &values)]).unwrap();
    layout.row(kept, input, &version())
}

#[test]
fn a_request_is_projected_on_the_columns_of_the_task_or_left_out() {
    let layout = layout(Unit::Requests);
    assert_eq!(layout.header(), ["record_id", "feedback_label", "age", "label"]);
    let cells = |cells: &[(&str, &str)]| Some(row(&layout, &request(1, None), cells)?[1..].join(","));
    let usual = Some("yes,30,a".to_owned());
    assert_eq!(cells(&[("age", "30"), ("label", "a")]), usual);
    assert_eq!(cells(&[("label", "a"), ("zip", "7"), ("Age", "30")]), usual);
    assert_eq!(cells(&[("age", ""), ("label", "a")]).unwrap(), "yes,,a");
    assert_eq!(cells(&[("age", "30")]), None);
    assert_eq!(cells(&[("age", "30"), ("label", "\0")]), None);
    assert_eq!(layout.row(&request(1, None), Vec::new(), &version()), None);
}

#[test]
fn a_row_names_the_person_of_its_request() {
    let kept = request(1, Some(7));
    let row = row(&layout(Unit::Persons), &kept, &[("age", "30"), ("label", "a")]).unwrap();
    assert_eq!(
        fieldmark_node_data::PersonKey::new(&[3; 32]).person(&row[2]),
        kept.person
    );
}

#[test]
fn each_unit_takes_its_requests() {
    let requests = [request(1, Some(7)), request(2, Some(7)), request(3, None)];
    let firsts = BTreeMap::from([(PersonId::new([7; 16]), order(&requests[0]))]);
    for (unit, expected) in [
        (Unit::Persons, [true, true, false]),
        (Unit::Requests, [true, true, true]),
        (Unit::FirstOfPerson, [true, false, true]),
        (Unit::Unnamed, [false, false, true]),
    ] {
        let taken = requests.each_ref().map(|kept| is_in_unit(unit, kept, &firsts));
        assert_eq!(taken, expected, "{unit:?}");
    }
}

#[test]
fn the_file_belongs_to_one_join_and_outlives_none() {
    let folder = tempfile::tempdir().unwrap();
    let create = || StagedFile::create(folder.path(), "traffic.churn");
    std::fs::write(
        folder.path().join(traffic_file("traffic.churn")),
        "left by a killed join",
    )
    .unwrap();
    let file = create().unwrap();
    assert_eq!(std::fs::read(file.path()).unwrap(), b"");
    assert!(create().is_err());
    drop(file);
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}
