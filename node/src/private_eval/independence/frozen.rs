//! The reports that version 0.5.0 computes for tasks up to version 12. Nodes of different releases add up their reports, so these
//! vectors never change: a changed rule needs a new task version. The one exception is the label -1, which 0.5.0 took for the class 1.
//!
//! Every task is spelled out, because the defaults of new tasks change.

use fieldmark_protocol::task::{
    ColumnLevels, ConditionFamily, Conditions, Contract, ContractClass, LossEncoding,
};

use super::*;

/// Names, other spellings, synonyms, codes, positions and labels of no class. The model fails on 7, and returns NaN for 9.
const LABELLED: &[&str] = &[
    "spam,north,1.5",
    "ham,south,-0.5",
    "ham,north,0.25",
    "SPAM,east,-1.25",
    "yes,north,0.75",
    "No,south,-2",
    "Y,north,1.125",
    "0,north,-0.75",
    "0,south,0",
    "1,south,1",
    "1.0,north,2",
    "2,north,0.5",
    "-1,south,-1.5",
    "True,north,0.125",
    "false,south,-0.25",
    "tabby,north,-3",
    "\"tabby, tabby cat\",north,-2.5",
    "dog,south,2.5",
    "neutral,north,0.375",
    "spam,north,7",
    "neutral,south,9",
];
/// For the range 0 to 4: labels and predictions inside it, on its ends and beyond them, and inputs on the edges 0 and 1.
const MEASURED: &[&str] = &[
    "1,north,1.5",
    "2.5,south,0.5",
    "0,north,0",
    "0.25,north,1",
    "4,south,4",
    "3,north,5",
    "6,north,3",
    "12,south,5.5",
    "-2,north,0.25",
    "-3,south,-1",
    "1e9,north,2",
    "2,north,1e30",
    "1,north,7",
    "5,south,9",
];

/// A name, a task version and the task's choices.
type Case = (&'static str, u32, Extra);

#[tokio::test(flavor = "multi_thread")]
async fn released_tasks_report_classes_as_version_0_5_0_did() {
    let lone = Lone::start();
    let data = lone.table("x0", TargetKind::Class, LABELLED);
    let mut lines = Vec::new();
    for (name, classes) in [
        ("named", &["ham", "spam"][..]),
        ("no-yes", &["no", "yes"]),
        ("coded", &["0", "1"]),
        ("synonyms", &["tabby, tabby cat", "dog", "spam"]),
    ] {
        let output = if classes.len() == 2 {
            "[-x, x]"
        } else {
            "[-x, x, 0.5]"
        };
        let declared = format!(
            "datatype = 'FP64'\nshape = [-1, {}]\nrole = 'logits'",
            classes.len()
        );
        let model = lone
            .python(output, &format!("labels = {classes:?}"), &declared)
            .await;
        lines.extend(Box::pin(reports(&lone, (name, &[model]), &data, class_cases(classes))).await);
    }
    // A task may name the classes of a model that only numbers them.
    let coded = lone.python("[-x, x + 0.5]", "labels = ['0', '1']", SCORES).await;
    let named = lone.python("[x, -x]", "labels = ['spam', 'ham']", SCORES).await;
    let mut cases = class_cases(&["ham", "spam"]);
    cases.retain(|(name, version, _)| *version == 12 && ["tables", "contract"].contains(name));
    lines.extend(Box::pin(reports(&lone, ("pair", &[coded, named]), &data, cases)).await);
    assert_frozen(&lines, include_str!("frozen/classes.txt"));
}

#[tokio::test(flavor = "multi_thread")]
async fn released_tasks_report_errors_as_version_0_5_0_did() {
    let lone = Lone::start();
    let data = lone.table("x0", TargetKind::Value, MEASURED);
    let value = "datatype = 'FP64'\nshape = [-1, 1]\nrole = 'value'";
    let models = [
        lone.python("[x]", "", value).await,
        lone.python("[2 * x - 1]", "", value).await,
    ];
    let lines = Box::pin(reports(&lone, ("pair", &models), &data, value_cases())).await;
    assert_frozen(&lines, include_str!("frozen/values.txt"));
}

fn class_cases(classes: &[&str]) -> Vec<Case> {
    let classes = Vec::from_iter(classes.iter().copied().map(str::to_owned));
    let listed = Extra {
        classes: classes.clone(),
        positive: Some(1),
        ..Extra::default()
    };
    let tables = Extra {
        collected: [
            Statistic::Confusion,
            Statistic::CalibrationBins,
            Statistic::Brier,
            Statistic::LogLoss,
            Statistic::ScoreHistogram,
            Statistic::GroupConfusion,
            Statistic::Drift,
        ]
        .into(),
        groups: strings(["north", "south"]),
        bins: 4,
        ..listed.clone()
    };
    let class = |name| ContractClass {
        name,
        ..ContractClass::default()
    };
    let contract = Extra {
        contract: Some(Box::new(Contract {
            classes: classes.iter().cloned().map(class).collect(),
            ..Contract::default()
        })),
        collected: [Statistic::Confusion, Statistic::Unlabelled].into(),
        missing_views: true,
        ..listed.clone()
    };
    let loss = match classes.len() {
        2 => LossEncoding::Binary { positive: 1 },
        _ => LossEncoding::Plain,
    };
    let series = with_conditions(
        &Extra::default(),
        loss,
        vec![ConditionFamily::Classes(classes.clone()), column()],
    );
    let groups = ConditionFamily::TrueClass(classes.iter().map(|class| vec![class.clone()]).collect());
    let ranges = ConditionFamily::of_column("x0", vec![0, 1_000_000]);
    let mut cases = vec![
        ("plain", 1, Extra::default()),
        ("plain", 12, Extra::default()),
        ("tables", 1, tables.clone()),
        ("tables", 12, tables),
        ("contract", 12, contract),
        (
            "conditions",
            11,
            with_conditions(&Extra::default(), LossEncoding::Released, vec![groups, ranges]),
        ),
        ("series", 12, as_series(series)),
        (
            "f1-macro",
            12,
            with_metric(&listed, "f1-macro", Some(Pairing::default())),
        ),
    ];
    if classes.len() == 2 {
        let mut auroc = with_metric(&listed, "auroc", None);
        auroc.ranking.as_mut().unwrap().edges = vec![vec![-1_500_000, 0, 1_500_000]];
        cases.push(("auroc", 9, auroc));
    }
    cases
}

fn value_cases() -> Vec<Case> {
    let plain = Extra {
        score: ScoreKind::Closeness,
        target_range: Some(TargetRange {
            low_micro: 0,
            high_micro: 4_000_000,
        }),
        ..Extra::default()
    };
    let tables = Extra {
        collected: [Statistic::Regression, Statistic::Wins, Statistic::Drift].into(),
        bins: 4,
        ..plain.clone()
    };
    let contract = Extra {
        contract: Some(Box::default()),
        collected: [Statistic::Regression, Statistic::Unlabelled].into(),
        missing_views: true,
        ..plain.clone()
    };
    let capped = Pairing {
        error_max_micro: 1_500_000,
        ..Pairing::default()
    };
    let ranges = ConditionFamily::of_column("x0", vec![0, 1_000_000]);
    let residuals = with_conditions(
        &plain,
        LossEncoding::Residual { scale_micro: 300_000 },
        vec![column()],
    );
    let mut cases = vec![
        ("plain", 1, plain.clone()),
        ("plain", 12, plain.clone()),
        ("tables", 12, tables),
        ("contract", 12, contract),
        (
            "conditions",
            11,
            with_conditions(&plain, LossEncoding::Released, vec![ranges]),
        ),
        ("series", 12, as_series(residuals.clone())),
        (
            "mae-series",
            12,
            as_series(with_metric(&residuals, "mae", Some(Pairing::default()))),
        ),
        ("mae-capped", 12, with_metric(&plain, "mae", Some(capped))),
    ];
    for metric in ["mae", "rmse", "r2"] {
        cases.push((metric, 9, with_metric(&plain, metric, None)));
        cases.push((metric, 12, with_metric(&plain, metric, Some(Pairing::default()))));
    }
    cases
}

fn column() -> ConditionFamily {
    ConditionFamily::Column(ColumnLevels {
        name: "x0".into(),
        edges_micro: vec![0, 1_000_000],
        ..ColumnLevels::default()
    })
}

fn with_conditions(extra: &Extra, loss: LossEncoding, families: Vec<ConditionFamily>) -> Extra {
    Extra {
        conditions: Conditions {
            families,
            loss,
            ..Conditions::default()
        },
        ..extra.clone()
    }
}

fn with_metric(extra: &Extra, metric: &str, pairing: Option<Pairing>) -> Extra {
    Extra {
        ranking: Some(Ranking {
            metric: metric.to_owned(),
            pairing,
            ..Ranking::default()
        }),
        ..extra.clone()
    }
}

/// With the counts that a feedback series adds.
fn as_series(extra: Extra) -> Extra {
    Extra {
        collected: [Statistic::Failures, Statistic::Unlabelled].into(),
        missing_views: true,
        ..extra
    }
}

/// A line for each case, with the report that both modes compute.
async fn reports(
    lone: &Lone,
    (title, models): (&str, &[RecordId]),
    data: &Dataset,
    cases: Vec<Case>,
) -> Vec<String> {
    let task = |(_, version, extra): &Case| {
        let task = Task::example().with_statistics(models, &["clean"], 100);
        let mut task = task.with_window(now_ms(), now_ms() + 3_600_000);
        task.version = *version;
        task.statistics.paired = !extra.missing_views;
        task.statistics.calibration = !extra.missing_views;
        task.statistics.extra = extra.clone();
        // Contributors get a task as bytes.
        Task::decode(&task.encode()).unwrap()
    };
    let prepared = prepare(&lone.node, &task(&cases[0]), Some(&Declared::of(data))).await;
    let isolated = Mode::Isolated(prepared.unwrap());
    let trusted = Mode::Trusted(lone.entrants(models).await);
    let mut lines = Vec::new();
    for case in &cases {
        let name = format!("{title} {} v{}", case.0, case.1);
        let report = lone.report(&task(case), &isolated, data).await;
        assert_eq!(report, lone.report(&task(case), &trusted, data).await, "{name}");
        lines.push(format!("{name}: {report:?}"));
    }
    lines
}
