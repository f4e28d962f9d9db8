//! The same property for tasks with conditions: a record's levels depend on that record alone, and are the same in both modes.
//! [`super::kinds`] checks it for the structured kinds.

use fieldmark_prediction::conditions::topics::{TextExample, of_texts};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, ConditionInputs, Conditions, LossEncoding};

use super::*;

fn with(conditions: Conditions) -> Extra {
    Extra {
        conditions,
        ..Extra::default()
    }
}

/// Checks that the last family tells two datasets apart whose reports are otherwise equal, so that the property is not vacuous.
async fn check_distinguished(lone: &Lone, model: RecordId, extra: &Extra, [one, other]: [&Dataset; 2]) {
    let mut task = Task::example().with_statistics(&[model], &["clean"], 100);
    (task.opens_at_ms, task.closes_at_ms) = (now_ms(), now_ms() + 3_600_000);
    task.statistics.extra = extra.clone();
    let mode = Mode::Isolated(
        prepare(&lone.node, &task, Some(&Declared::of(one)))
            .await
            .unwrap(),
    );
    assert_ne!(
        lone.report(&task, &mode, one).await,
        lone.report(&task, &mode, other).await
    );
    task.statistics.extra.conditions.families.pop();
    assert_eq!(
        lone.report(&task, &mode, one).await,
        lone.report(&task, &mode, other).await
    );
}

/// A model whose output does not depend on its input.
async fn constant(lone: &Lone, input: &str) -> RecordId {
    let code = b"def predict(model, inputs):\n    return [[0.0, 1.0] for _ in range(len(inputs['x']))]\n";
    let rest = format!("{LABELS}\n{input}\n[[output]]\nname = 'y'\n{SCORES}\n");
    lone.publish(("python", "predict.py", code), &rest).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_adds_only_its_own_term_to_the_conditions() {
    let lone = Lone::start();
    let mut conditions = Conditions::for_inputs(ConditionInputs::Other, &strings(["no", "yes"]));
    conditions
        .families
        .push(ConditionFamily::Missing(vec!["x0".to_owned()]));
    conditions
        .families
        .push(ConditionFamily::of_column("x0", vec![0, 1_000_000]));
    let (extra, table) = (with(conditions), ("x0", TargetKind::Class));
    let model = lone.python("[-x, x]", LABELS, SCORES).await;
    let neighbours = lone.neighbours(table, CLASSES, IN_BOTH_MODES);
    lone.check(&[model], std::slice::from_ref(&extra), &neighbours, true)
        .await;
    let [low, high] = ["yes,north,0.5", "yes,north,1"].map(|row| lone.table("x0", TargetKind::Class, &[row]));
    check_distinguished(&lone, constant(&lone, &input(1)).await, &extra, [&low, &high]).await;
}

/// The ranges of `x0`, and the categories of `plan`, which no model here reads.
pub(super) fn of_columns(classes: &[String]) -> Conditions {
    let columns = [
        ColumnLevels {
            name: "x0".into(),
            edges_micro: vec![0, 1_000_000],
            ..ColumnLevels::default()
        },
        ColumnLevels {
            name: "plan".into(),
            categories: strings(["monthly", "None"]),
            ..ColumnLevels::default()
        },
    ];
    Conditions::for_model(ConditionInputs::Other, classes, &columns)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_adds_only_its_own_term_to_each_column_and_class() {
    let lone = Lone::start();
    let model = lone.python("[-x, x]", LABELS, SCORES).await;
    let mut many = Vec::from_iter((0..298).map(|class| format!("c{class}")));
    many.extend(strings(["no", "yes"]));
    let extras = [strings(["no", "yes"]), many].map(|classes| with(of_columns(&classes)));
    let neighbours = lone.neighbours(
        ("plan,x0", TargetKind::Class),
        &["yes,north,monthly,1.5", "no,south,None,0.25", "yes,north,,-0.5"],
        &[
            "rare,north,yearly,1",
            "YES,east,Monthly,-2",
            "yes,north,None,7",
            "no,north,monthly,9",
        ],
    );
    lone.check(&[model], &extras, &neighbours, true).await;
    let [one, other] = ["yes,north,monthly,1", "yes,north,None,1"]
        .map(|row| lone.table("plan,x0", TargetKind::Class, &[row]));
    check_distinguished(&lone, model, &extras[0], [&one, &other]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_adds_only_its_own_residual_to_each_column() {
    let lone = Lone::start();
    let model = lone
        .python("[x]", "", "datatype = 'FP64'\nshape = [-1, 1]\nrole = 'value'")
        .await;
    let mut extra = with(of_columns(&[]));
    extra.score = ScoreKind::Closeness;
    extra.target_range = Some(TargetRange {
        low_micro: 0,
        high_micro: 10_000_000,
    });
    extra.conditions.loss = LossEncoding::Residual { scale_micro: 300_000 };
    let neighbours = lone.neighbours(
        ("plan,x0", TargetKind::Value),
        &["1.5,north,monthly,2.5", "2.5,south,None,0.25"],
        &[
            "1000.5,north,yearly,1",
            "0.5,north,None,1000",
            "1.5,north,monthly,9",
        ],
    );
    lone.check(&[model], &[extra], &neighbours, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_that_isolated_mode_truncates_keeps_its_length() {
    let lone = Lone::start();
    let model = constant(&lone, "[[input]]\nname = 'x'\ndatatype = 'BYTES'\nshape = [-1]").await;
    let mut extra = with(Conditions::for_inputs(
        ConditionInputs::Text,
        &strings(["no", "yes"]),
    ));
    extra.text_bytes_max = 100;
    let long = format!(
        "yes,east,{}",
        "this is a rather long text about nothing ".repeat(100).trim()
    );
    let usual = ["yes,north,Where is my parcel?", "no,south,Wo ist mein Paket?"];
    let neighbours = lone.neighbours(("text", TargetKind::Class), &usual, &[&long, "rare,east,€ € €"]);
    let current = Extra {
        conditions: Conditions::for_model(ConditionInputs::Text, &strings(["no", "yes"]), &[]),
        ..extra.clone()
    };
    lone.check(&[model], &[extra, current], &neighbours, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_adds_only_its_own_term_to_the_topics() {
    const BILLING: &str = "The invoice shows a payment that was charged twice.";
    const DELIVERY: &str = "The courier left the parcel at another warehouse.";
    let lone = Lone::start();
    let model = constant(&lone, "[[input]]\nname = 'x'\ndatatype = 'BYTES'\nshape = [-1]").await;
    let examples = [("billing", BILLING), ("delivery", DELIVERY)].repeat(5);
    let examples = Vec::from_iter(examples.into_iter().map(|(group, text)| TextExample {
        group: Some(group.to_owned()),
        text: text.to_owned(),
    }));
    let mut conditions = Conditions::for_inputs(ConditionInputs::Other, &strings(["no", "yes"]));
    let topics = ConditionFamily::Topics(of_texts(&examples).unwrap());
    conditions.families.push(topics);
    let mut extra = with(conditions);
    extra.text_bytes_max = 100;
    let [billing, delivery] = [BILLING, DELIVERY].map(|text| format!("yes,north,{text}"));
    let both = format!("no,east,{BILLING} {DELIVERY} {DELIVERY}");
    let neighbours = lone.neighbours(
        ("text", TargetKind::Class),
        &[billing.as_str(), delivery.as_str()],
        &[both.as_str(), "yes,east,Sunny weather today", "rare,east,€ € €"],
    );
    lone.check(&[model], std::slice::from_ref(&extra), &neighbours, true)
        .await;
    let [one, other] = [billing, delivery].map(|row| lone.table("text", TargetKind::Class, &[row.as_str()]));
    check_distinguished(&lone, model, &extra, [&one, &other]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_adds_only_its_own_term_to_the_conditions() {
    let lone = Lone::start();
    let model = constant(&lone, &input(16)).await;
    let folder = |name: &str, greys: &[u8]| {
        let class = lone.folder.path().join(name).join("yes");
        std::fs::create_dir_all(&class).unwrap();
        for grey in greys {
            std::fs::write(class.join(format!("{grey}.bmp")), image(8, 8, *grey)).unwrap();
        }
        Lone::added(class.parent().unwrap(), TargetKind::Class)
    };
    let mut extra = with(Conditions::for_inputs(ConditionInputs::Image, &[]));
    extra.pixels_max = 10_000;
    // Brightness comes last.
    extra.conditions.families.reverse();
    let (dark, bright) = (folder("dark", &[10]), folder("bright", &[250]));
    let neighbours = (
        folder("without", &[120, 250]),
        vec![(folder("with", &[10, 120, 250]), dark.clone())],
    );
    lone.check(&[model], std::slice::from_ref(&extra), &neighbours, true)
        .await;
    check_distinguished(&lone, model, &extra, [&dark, &bright]).await;
}
