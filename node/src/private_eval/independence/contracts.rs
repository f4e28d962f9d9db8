//! The neighbour property under data contracts and with the owner's mappings.

use fieldmark_api::challenges::Mode as JoinMode;
use fieldmark_node_data::Mapping;
use fieldmark_protocol::task::{Contract, ContractClass, ContractColumn};

use super::*;
use crate::private_eval::conformance::Findings;

/// A task with the classes `fraud` and `legit`, in which a class index would invert every label.
fn extra(has_contract: bool) -> Extra {
    let class = |name| ContractClass {
        name,
        ..ContractClass::default()
    };
    let contract = Contract {
        columns: vec![ContractColumn {
            name: "amount".into(),
            max_micro: Some(2_000_000),
            ..ContractColumn::default()
        }],
        classes: strings(["fraud", "legit"]).into_iter().map(class).collect(),
        ..Contract::default()
    };
    let extra = Extra {
        classes: contract.class_names(),
        positive: Some(0),
        collected: [Statistic::Confusion].into(),
        ..Extra::default()
    };
    extra.with_contract(has_contract.then_some(contract))
}

/// A dataset whose label column is read under the name `column`, with a label map.
fn mapped(lone: &Lone, (column, labels): (&str, &[(&str, &str)]), rows: &[&str]) -> Dataset {
    let pair = |(from, to): &(&str, &str)| ((*from).to_owned(), (*to).to_owned());
    let options = ReadOptions {
        label: Some(column.into()),
        mapping: Mapping {
            columns: [("betrag", "amount"), ("label", column)]
                .iter()
                .map(pair)
                .collect(),
            labels: labels.iter().map(pair).collect(),
        },
        ..ReadOptions::default()
    };
    testing::note(&open_with(lone.table("betrag", TargetKind::Class, rows).path, &options).unwrap())
}

/// A model that names its classes, and the same one with the classes 0 and 1.
async fn models(lone: &Lone) -> [RecordId; 2] {
    [
        lone.python("[x, -x]", "labels = ['fraud', 'legit']", SCORES)
            .await,
        lone.python("[-x, x]", "labels = ['0', '1']", SCORES).await,
    ]
}

fn task(models: &[RecordId]) -> Task {
    let mut task = Task::example().with_statistics(models, &["clean"], 100);
    task.statistics.extra = extra(true);
    (task.statistics.paired, task.statistics.calibration) = (false, false);
    task
}

const MAP: &[(&str, &str)] = &[("1", "fraud"), ("2", "fraud"), ("0", "legit")];

#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_under_a_contract_and_a_mapping() {
    let lone = Lone::start();
    let models = models(&lone).await;
    let usual = ["1.0,north,1.5", "0.0,south,-0.5"];
    // Another label changes how the reader spells the usual ones. The last amount is out of range.
    let unusual = ["disputed,north,1", "2,north,1", "legit,north,1", "True,north,50"];
    for (how, has_contract) in [
        (("label", MAP), true),
        (("is_fraud", &[][..]), true),
        (("is_fraud", &[][..]), false),
    ] {
        let pair = |row: &str| {
            (
                mapped(&lone, how, &[row, usual[0], usual[1]]),
                mapped(&lone, how, &[row]),
            )
        };
        let neighbours: Neighbours = (mapped(&lone, how, &usual), unusual.map(pair).into());
        let entered = if has_contract { &models[..] } else { &models[..1] };
        lone.check(entered, &[extra(has_contract)], &neighbours, true)
            .await;
        for data in neighbours.1.iter().flat_map(|(with, alone)| [with, alone]) {
            let terms = crate::private_eval::binding::Terms {
                task: &task(&models),
                mode: JoinMode::Isolated,
                models: &[],
                trains_network: false,
            };
            let found = Findings::compare(terms, Path::new(""), data, false);
            assert!(found.errors.is_empty(), "{found:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_coding_gives_the_same_report_and_class_indices_are_unlabelled() {
    let lone = Lone::start();
    let models = models(&lone).await;
    let (task, mode) = (task(&models), Mode::Trusted(lone.entrants(&models).await));
    let data = |how, [fraud, legit]: [&str; 2]| {
        mapped(
            &lone,
            how,
            &[
                &format!("{fraud},north,1"),
                &format!("{legit},north,-1"),
                &format!("{legit},north,-2"),
            ],
        )
    };
    let plain = ("label", &[][..]);
    let named = lone.report(&task, &mode, &data(plain, ["fraud", "legit"])).await;
    let outside = lone.report(&task, &mode, &data(plain, ["open", "void"])).await;
    // The number of records, and each model's score: 2 for a correct prediction, 0 for an incorrect one, 1 without a view.
    assert_eq!(named[..3], [3, 6, 6]);
    assert_eq!(outside[..3], [3, 3, 3]);
    for (coded, expected) in [
        (data(("label", MAP), ["2", "0"]), &named),
        (data(("is_fraud", &[][..]), ["True", "False"]), &named),
        (data(plain, ["0", "1"]), &outside),
    ] {
        assert_eq!(&lone.report(&task, &mode, &coded).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn classes_that_are_the_same_number_do_not_reveal_another_label() {
    let lone = Lone::start();
    let model = lone.python("[x, -x]", "labels = ['1', '1.00']", SCORES).await;
    let mut extra = extra(true);
    extra.classes = strings(["1", "1.00"]);
    for (class, name) in extra
        .contract
        .as_mut()
        .unwrap()
        .classes
        .iter_mut()
        .zip(&extra.classes)
    {
        class.name.clone_from(name);
    }
    let (usual, unusual) = (
        ["1.0,north,1", "1.0,south,-1"],
        ["0.5,north,1", "unknown,north,1"],
    );
    let neighbours = lone.neighbours(("amount", TargetKind::Class), &usual, &unusual);
    lone.check(&[model], &[extra], &neighbours, true).await;
}
