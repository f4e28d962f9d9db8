//! The bounds, levels and encoding of conditions.

use super::*;
use crate::task::{ColumnKind, ContractColumn, Task};

fn strings(names: &[&str]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

fn topics() -> Topics {
    Topics {
        features: "words-1".into(),
        names: strings(&["billing", "delivery"]),
        centroids: vec![vec![127, 0, 0], vec![0, -3, 4]],
        similarity_min_micro: 500_000,
    }
}

fn task(families: Vec<ConditionFamily>) -> Task {
    let mut task = Task::example();
    task.statistics.extra.conditions = Conditions { families };
    task.version = task.statistics.extra.least_version();
    task
}

fn names(family: &ConditionFamily, feature: &Feature) -> Vec<String> {
    let names = family.level_names();
    assert_eq!(names.len(), family.level_count());
    family
        .levels_of(feature)
        .iter()
        .map(|level| names[level].clone())
        .collect()
}

#[test]
fn every_kind_survives_encoding_and_needs_version_11() {
    let mut families = Conditions::for_inputs(ConditionInputs::Text, &strings(&["a", "b"])).families;
    families.extend([
        ConditionFamily::Missing(strings(&["age"])),
        ConditionFamily::of_column("age", vec![-1, 65_000_000]),
        ConditionFamily::Topics(topics()),
    ]);
    let others = [ConditionInputs::Image, ConditionInputs::Audio]
        .map(|inputs| Conditions::for_inputs(inputs, &[]).families);
    for families in others.into_iter().chain([families]) {
        let mut task = task(families);
        assert_eq!(Task::decode(&task.encode()).unwrap(), task);
        task.version = 10;
        assert!(matches!(task.check(), Err(TaskError::Range { min: 11, .. })));
    }
}

#[test]
fn a_feature_falls_into_the_level_that_names_it() {
    let image = Conditions::for_inputs(ConditionInputs::Image, &[]).families;
    assert_eq!(names(&image[0], &Feature::Number(0.249)), ["dark images"]);
    assert_eq!(
        names(&image[0], &Feature::Number(0.25)),
        ["images of medium brightness"]
    );
    assert!(names(&image[0], &Feature::Number(f64::NAN)).is_empty());
    let text = Conditions::for_inputs(ConditionInputs::Text, &strings(&["refund", "other"])).families;
    assert_eq!(
        names(&text[0], &Feature::Class("refund".into())),
        ["true class 'refund'"]
    );
    assert!(names(&text[0], &Feature::Class("spam".into())).is_empty());
    assert_eq!(names(&text[1], &Feature::Number(800.0)), ["long texts"]);
    assert_eq!(
        names(&text[1], &Feature::Number(50.0)),
        ["texts of 50 to under 200 characters"]
    );
    assert_eq!(
        names(&text[2], &Feature::Language("deu".into())),
        ["texts in German"]
    );
    assert_eq!(
        names(&text[2], &Feature::Language("fin".into())),
        ["texts in other languages"]
    );
    let missing = ConditionFamily::Missing(strings(&["age", "income"]));
    assert_eq!(
        names(&missing, &Feature::Missing(vec![true, true])),
        ["rows without 'age'", "rows without 'income'"]
    );
    assert_eq!(
        names(&missing, &Feature::Missing(vec![false, false])),
        ["complete rows"]
    );
    let topic = |vector: &[f32]| {
        names(
            &ConditionFamily::Topics(topics()),
            &Feature::Vector(vector.to_vec()),
        )
    };
    // Cosines 0.6 and 0.64, although the first product is far larger.
    assert_eq!(topic(&[3.0, 0.0, 4.0]), ["topic 'delivery'"]);
    assert_eq!(topic(&[1.0, 2.0, 0.0]), ["none of these topics"]);
    assert_eq!(topic(&[0.0; 3]), ["none of these topics"]);
    assert!(topic(&[1.0]).is_empty());
}

#[test]
fn a_wide_table_with_many_classes_gets_four_families() {
    let column = |at: i64| ContractColumn {
        name: format!("c{at}"),
        kind: ColumnKind::Integer,
        min_micro: (at > 0).then_some(0),
        max_micro: Some(10_000_000),
        edges_micro: (1..10)
            .filter(|_| at == 50)
            .map(|edge| edge * 1_000_000)
            .collect(),
        ..ContractColumn::default()
    };
    let classes = Vec::from_iter((0..77).map(|class| format!("k{class}")));
    let conditions = Conditions::for_inputs(ConditionInputs::Table((0..100).map(column).collect()), &classes);
    conditions.check().unwrap();
    let levels = Vec::from_iter(conditions.families.iter().map(ConditionFamily::level_count));
    assert_eq!(levels, [16, 32, 5, 4]);
    let name = |family, level| conditions.level_name(family, level).unwrap();
    assert_eq!(name(0, 0), "true class 'k0', 'k4' or the 3 between them");
    assert_eq!(name(2, 4), "rows with 'c50' 8 or more");
    assert_eq!(name(3, 1), "rows with 'c1' 3 to under 5");
}

#[test]
fn a_column_whose_name_a_task_cannot_hold_is_left_out_alone() {
    let column = |name: &str| ContractColumn {
        name: name.to_owned(),
        ..ContractColumn::default()
    };
    let inputs = ConditionInputs::Table(vec![column("net\nincome"), column("age")]);
    assert_eq!(
        Conditions::for_inputs(inputs, &[]).families,
        [ConditionFamily::Missing(strings(&["age"]))]
    );
}

#[test]
fn malformed_families_are_refused() {
    let error = |families| Task::decode(&task(families).encode()).unwrap_err().to_string();
    let column = |edges: &[i64]| ConditionFamily::of_column("x", edges.to_vec());
    assert!(error(vec![column(&[2, 1])]).contains("ascend"));
    assert!(error(vec![column(&[])]).contains("2 to 32"));
    assert!(error(vec![column(&[1]); 2]).contains("twice"));
    assert!(error(vec![column(&[1]); 9]).contains("0 to 8"));
    assert!(error(vec![ConditionFamily::TrueClass(vec![strings(&["a"]); 2])]).contains("twice"));
    for name in ["\u{1b}x", "a\nb", "a\tb", "a\u{202e}b"] {
        assert!(error(vec![ConditionFamily::Missing(strings(&[name]))]).contains("control character"));
    }
    for centroids in [
        vec![vec![1, 2]],
        vec![vec![1], vec![1, 2, 3]],
        vec![vec![1], vec![0]],
    ] {
        assert!(
            error(vec![ConditionFamily::Topics(Topics {
                centroids,
                ..topics()
            })])
            .contains("one centroid")
        );
    }
    let mut wire = column(&[1]).to_wire();
    wire.features = "stray".into();
    assert!(Conditions::from_wire(std::slice::from_ref(&wire)).is_err());
    wire.kind = "confidence".into();
    assert!(
        Conditions::from_wire(&[wire])
            .unwrap_err()
            .to_string()
            .contains("unknown kind")
    );
}
