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
    task.statistics.extra.conditions = Conditions {
        families,
        ..Conditions::default()
    };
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
        task = task.of_earlier_rules(10);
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
fn a_contract_gives_a_few_of_its_edges_or_whole_quarters() {
    let column = |at: i64| ContractColumn {
        name: format!("c{at}"),
        kind: ColumnKind::Integer,
        min_micro: (at > 0).then_some(0),
        max_micro: Some(10_000_000),
        edges_micro: (1..10).filter(|_| at == 2).map(|edge| edge * 1_000_000).collect(),
        ..ContractColumn::default()
    };
    let classes = Vec::from_iter((0..77).map(|class| format!("k{class}")));
    let conditions = Conditions::for_model(
        ConditionInputs::Table((0..3).map(column).collect()),
        &classes,
        &[],
    );
    conditions.check().unwrap();
    let levels = Vec::from_iter(conditions.families.iter().map(ConditionFamily::level_count));
    assert_eq!(levels, [77, 5, 6, 2]);
    let name = |family, level| conditions.level_name(family, level).unwrap();
    let groups = ConditionFamily::TrueClass(classes.chunks(5).map(<[String]>::to_vec).collect());
    assert_eq!(
        groups.level_names()[0],
        "true class 'k0', 'k4' or the 3 between them"
    );
    assert_eq!(name(2, 4), "rows with 'c2' 8 or more");
    assert_eq!(name(1, 1), "rows with 'c1' 3 to under 5");
}

#[test]
fn the_edge_between_zero_and_positive_amounts_is_named_as_zero() {
    for (edges_micro, expected) in [
        (vec![1], vec!["0 or less", "above 0"]),
        (
            vec![0, 1, 5_000_000],
            vec!["under 0", "= 0", "above 0 and under 5", "5 or more"],
        ),
        (vec![-2_000_000, 1], vec!["under -2", "-2 to 0", "above 0"]),
    ] {
        let measure = Measure::Column("debt".to_owned());
        let names = ConditionFamily::Range { measure, edges_micro }.level_names();
        assert_eq!(
            names,
            Vec::from_iter(expected.iter().map(|range| format!("rows with 'debt' {range}")))
        );
    }
}

#[test]
fn a_column_whose_name_a_task_cannot_hold_is_left_out_alone() {
    let column = |name: &str| ContractColumn {
        name: name.to_owned(),
        ..ContractColumn::default()
    };
    let inputs = ConditionInputs::Table(vec![column("net\nincome"), column("age")]);
    assert_eq!(
        Conditions::for_model(inputs, &[], &[]).families,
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
    assert!(Conditions::from_wire(std::slice::from_ref(&wire), None).is_err());
    wire.kind = "confidence".into();
    assert!(
        Conditions::from_wire(&[wire], None)
            .unwrap_err()
            .to_string()
            .contains("unknown kind")
    );
}

fn levels(name: &str, categories: &[&str], edges: &[i64]) -> ColumnLevels {
    ColumnLevels {
        name: name.to_owned(),
        categories: strings(categories),
        edges_micro: edges.iter().map(|edge| edge * 1_000_000).collect(),
    }
}

fn churn() -> Conditions {
    let columns = [
        levels("plan", &[" monthly", "None", "", "monthly", "a\nb"], &[]),
        levels("age", &[], &[65, 30, 50, 30]),
        levels("senior", &["0", "1"], &[]),
        levels("note", &[], &[]),
        levels("a\nb", &[], &[1]),
    ];
    Conditions::for_model(
        ConditionInputs::Table(Vec::new()),
        &strings(&["left", "stayed"]),
        &columns,
    )
}

fn task_with(conditions: Conditions) -> Task {
    let mut task = Task::example();
    task.statistics.extra.conditions = conditions;
    task
}

#[test]
fn a_value_has_exactly_one_level_in_its_column() {
    let conditions = churn();
    let category = |text: &str| Feature::Category(text.into());
    for (family, feature, name) in [
        (1, category("monthly"), "rows with 'plan' = 'monthly'"),
        (1, category("None"), "rows with 'plan' = 'None'"),
        (1, category("yearly"), "rows with another value of 'plan'"),
        (1, Feature::Absent, "rows without 'plan'"),
        (2, Feature::Number(30.0), "rows with 'age' 30 to under 50"),
        (2, Feature::Number(f64::NAN), "rows without 'age'"),
        (2, category("old"), "rows without 'age'"),
        (3, Feature::Number(1.0), "rows with 'senior' = 1"),
    ] {
        assert_eq!(names(&conditions.families[family], &feature), [name]);
    }
    assert_eq!(conditions.run_name(2, 0, 1).unwrap(), "rows with 'age' under 50");
    assert_eq!(conditions.run_name(2, 3, 4), None);
    assert_eq!(conditions.run_name(1, 0, 1), None);
}

#[test]
fn columns_without_a_family_are_named() {
    let mut conditions = churn();
    assert!(conditions.shrink());
    conditions.keep_columns(1);
    assert_eq!(conditions.untested, ["age", "senior", "note"]);
    assert_eq!(conditions.untested_count, 4);
    for width in [1, 250] {
        let columns = Vec::from_iter((0..784).map(|at| levels(&format!("{at:0width$}"), &[], &[1])));
        let wide = Conditions::for_model(ConditionInputs::Other, &[], &columns);
        wide.check().unwrap();
        assert_eq!(wide.families.len() + wide.untested_count as usize, 784);
    }
}

#[test]
fn a_contracts_edges_replace_a_models_but_its_bounds_do_not() {
    let stated = |name: &str, edges_micro| ContractColumn {
        name: name.to_owned(),
        min_micro: Some(0),
        max_micro: Some(4_000_000),
        edges_micro,
        ..ContractColumn::default()
    };
    let contract = vec![
        stated("c", vec![]),
        stated("b", vec![]),
        stated("a", vec![2_000_000]),
    ];
    let ranked = [levels("a", &[], &[1]), levels("b", &[], &[1])];
    assert_eq!(
        Conditions::for_model(ConditionInputs::Table(contract), &[], &ranked).families,
        [
            levels("a", &[], &[2]),
            levels("b", &[], &[1]),
            levels("c", &[], &[1, 2, 3])
        ]
        .map(ConditionFamily::Column)
    );
}

#[test]
fn the_new_kinds_survive_encoding_and_need_version_12() {
    // ImageNet's names have 21 bytes on average.
    let classes = Vec::from_iter((0..1000).map(|class| format!("{class:021}")));
    let many = Conditions::for_model(ConditionInputs::Text, &classes, &[]);
    let last = many.families[0].levels_of(&Feature::Class(classes[999].clone()));
    assert_eq!(Vec::from_iter(last.iter()), [999]);
    let mut binary = churn();
    binary.set_positive("left");
    assert_eq!(binary.binary_classes(), Some(["stayed", "left"]));
    for conditions in [many, binary] {
        let mut task = task_with(conditions);
        assert_eq!(Task::decode(&task.encode()).unwrap(), task);
        task = task.of_earlier_rules(11);
        assert!(matches!(task.check(), Err(TaskError::Range { min: 12, .. })));
    }
}

#[test]
fn classes_that_do_not_fit_are_grouped_a_few_at_a_time() {
    let mut classes = Vec::from_iter((0..998).map(|class| format!("{class:021}")));
    classes.extend(strings(&["crane", "crane"]));
    let mut conditions = Conditions::for_model(ConditionInputs::Image, &classes, &[]);
    assert!(conditions.shrink());
    let ConditionFamily::TrueClass(groups) = &conditions.families[0] else {
        panic!("not grouped")
    };
    assert_eq!(groups.concat(), classes);
    assert_eq!(groups.iter().filter(|group| group.len() == 1).count(), 876);
    while conditions.shrink() {
        conditions.check().unwrap();
    }
    assert_eq!(conditions.families.len(), 3);
}

#[test]
fn a_loss_that_does_not_fit_the_task_is_refused() {
    for (loss, message) in [
        (LossEncoding::Released, "state their loss"),
        (LossEncoding::Binary { positive: 2 }, "two classes"),
        (LossEncoding::Residual { scale_micro: 1 }, "a target range"),
    ] {
        let error = Task::decode(&task_with(Conditions { loss, ..churn() }).encode()).unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    }
}
