//! A table campaign on one node without a network, and the tests of its cells, its cache and its releases.

use fieldmark_fl::table::{Cells, Layout};
use fieldmark_node_data::{ReadOptions, TargetKind, open_with};
use fieldmark_package::table::{NewModel, Provenance};
use fieldmark_prediction::{DatasetSchema, Preparation, Record};
use fieldmark_protocol::task::{self, ColumnKind, Contract, ContractClass, ContractColumn, Round, Training};

use super::*;
use crate::http::testing;
use crate::private_eval::independence::Lone;

const SECRET: [u8; 32] = [3; 32];
const CAMPAIGN: RecordId = RecordId::new([7; 32]);

/// A campaign on a number `x` and a category `code`, whose rows are `id,patient,label,x,code`.
pub(in crate::private_eval) struct TableCampaign {
    lone: Lone,
    folder: tempfile::TempDir,
    pub(in crate::private_eval) setup: Setup,
    pub(in crate::private_eval) has_persons: bool,
}

impl TableCampaign {
    /// For the classes 0 and 1, unless there is a target range.
    pub(in crate::private_eval) fn new(target_range: Option<(f64, f64)>) -> Self {
        let class = |name: &&str| ContractClass {
            name: (*name).to_owned(),
            ..ContractClass::default()
        };
        let contract = Contract {
            columns: vec![
                ContractColumn {
                    name: "x".into(),
                    min_micro: Some(0),
                    max_micro: Some(4_000_000),
                    edges_micro: vec![1_100_000, 2_000_000],
                    ..ContractColumn::default()
                },
                ContractColumn {
                    name: "code".into(),
                    kind: ColumnKind::Category,
                    categories: ["1", "2", "web"].map(str::to_owned).into(),
                    ..ContractColumn::default()
                },
            ],
            classes: ["0", "1"]
                .iter()
                .filter(|_| target_range.is_none())
                .map(class)
                .collect(),
            ..Contract::default()
        };
        let layout = Layout::new(&contract, target_range).unwrap();
        Self {
            lone: Lone::start(),
            folder: tempfile::tempdir().unwrap(),
            setup: Setup {
                layout,
                rounds: 3,
                steps: gradient::STEPS,
                records_max: 200,
                learning_rate: 0.5,
                noise: [1.0; 2],
            },
            has_persons: false,
        }
    }

    pub(in crate::private_eval) fn shape(&self) -> Shape {
        let Setup {
            layout,
            rounds,
            steps,
            records_max,
            ..
        } = &self.setup;
        Shape::new(
            layout.length(*rounds).unwrap(),
            gradient::norm_max(1.0, *records_max, *steps),
            *steps,
        )
        .unwrap()
    }

    /// A file whose column types are detected from these rows.
    fn file(&self, rows: &[String]) -> DatasetFile {
        let text = format!("id,patient,label,x,code\n{}\n", rows.join("\n"));
        let path = self
            .folder
            .path()
            .join(format!("{}.csv", blake3::hash(text.as_bytes())));
        std::fs::write(&path, text).unwrap();
        let options = ReadOptions {
            target: self
                .setup
                .layout
                .target_range()
                .map_or(TargetKind::Class, |_| TargetKind::Value),
            person: self.has_persons.then(|| "patient".to_owned()),
            features: vec!["x".into(), "code".into()],
            fill: Some(f64::NAN),
            ..ReadOptions::default()
        };
        open_with(path, &options).unwrap()
    }

    fn parts(&self, rows: &[String]) -> Parts {
        let (file, store) = (self.file(rows), &self.lone.node.store);
        let sample = Sample::of_campaign(CAMPAIGN, self.setup.records_max);
        let drawing = Drawing::new(store, &testing::note(&file), sample, None).unwrap();
        let (drawn, _) = drawing
            .draw(store, &file.roster(&SECRET).unwrap(), PERSON_RECORDS_MAX)
            .unwrap();
        Parts::read(file.restricted_to(drawn), &self.setup, &SECRET).unwrap()
    }

    /// The rows of the rounds and those of the comparison, each as sorted texts.
    pub(in crate::private_eval) fn sides(&self, rows: &[String]) -> [Vec<String>; 2] {
        let Parts { rounds, held_out } = self.parts(rows);
        [rounds, held_out].map(|rows| {
            let mut texts = Vec::from_iter(rows.iter().map(|row| format!("{row:?}")));
            texts.sort();
            texts
        })
    }

    /// The report of the histograms, and that of a gradient round after fixed releases.
    pub(in crate::private_eval) fn reports(&self, rows: &[String]) -> [Vec<i64>; 2] {
        let (parts, shape) = (self.parts(rows), self.shape());
        let vector = |size: i128| Vec::from_iter((0..).map(|at| size * (1 + at % 3)).take(shape.len()));
        [vec![], vec![vector(5_000), vector(-300)]]
            .map(|released| parts.report(&self.setup, &released, Some(shape)).unwrap())
    }

    async fn publish(&self, version: &str, model: &Model) -> RecordId {
        let (layout, package) = (&self.setup.layout, self.folder.path().join(version));
        let new = NewModel {
            name: "risk",
            version,
            parent: None,
            license: "mit",
            about: "",
            layout,
            model,
            statistics: None,
            provenance: Provenance::Base,
        };
        new.write(&package).unwrap();
        testing::publish(&self.lone.node, &package).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_has_the_cell_that_the_release_gets_whatever_the_other_rows_hold() {
    let campaign = TableCampaign::new(None);
    let layout = &campaign.setup.layout;
    let release = campaign.publish("1.0.0", &Model::constant(layout)).await;
    let signature = campaign.lone.node.runners.signature(release).unwrap();
    for (values, expected) in [
        ("1.1,1", [2, 0]),
        ("True,1.0", [1, 0]),
        ("4,02", [3, 1]),
        ("-1,True", [0, 0]),
        ("5,7", [4, 3]),
        (",", [5, 4]),
        ("NA,NA", [5, 4]),
        ("?,?", [5, 4]),
    ] {
        for others in ["1,2", "1,web", ","] {
            let rows = [values, others, others, others].into_iter().zip(0..);
            let rows = Vec::from_iter(rows.map(|(values, at)| format!("r{at},p,1,{values}")));
            let table = table::read(campaign.file(&rows), layout, &SECRET).unwrap();
            assert_eq!(table.iter().next().unwrap().cells, expected, "{rows:?}");

            let file = campaign.file(&rows);
            let preparation = Preparation::new(&signature, &DatasetSchema::of(&file)).unwrap();
            let source = file
                .with_spellings(&preparation.spelled_columns())
                .records()
                .unwrap()
                .next()
                .unwrap()
                .unwrap();
            let record = Record {
                view: source.views.get(CLEAN).unwrap(),
                words: &source.attributes,
            };
            let inputs = preparation.tensors(&[record]).unwrap();
            let cells = layout
                .columns()
                .iter()
                .zip(inputs)
                .map(|(column, input)| match column.cells {
                    Cells::Edges(_) => column.of_number(input.numbers()[0].to_string().parse().unwrap()),
                    Cells::Categories(_) => {
                        column.of_category(&String::from_utf8_lossy(&input.text_elements()[0]))
                    }
                });
            assert_eq!(Vec::from_iter(cells), expected, "{rows:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_rows_split_four_to_one_and_no_person_is_divided() {
    let mut campaign = TableCampaign::new(None);
    let rows = Vec::from_iter((0..2_000).map(|at| format!("{at},p{},1,1,web", at % 500)));
    for has_persons in [false, true] {
        campaign.has_persons = has_persons;
        let table = table::read(campaign.file(&rows), &campaign.setup.layout, &SECRET).unwrap();
        assert!((300..500).contains(&table.held_out().len()));
        assert_eq!(table.training().len() + table.held_out().len(), 2_000);
        let mut sides = Vec::from_iter(table.iter().filter_map(|row| Some((row.person?, row.held_out))));
        sides.dedup();
        assert_eq!(sides.len(), if has_persons { 500 } else { 0 });
    }
    (campaign.setup.rounds, campaign.has_persons) = (1, false);
    assert_eq!(campaign.parts(&rows[..100]).rounds.len(), 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_planned_time_depends_neither_on_rows_nor_on_an_unreported_step() {
    let mut campaign = TableCampaign::new(None);
    let (node, shape) = (&campaign.lone.node.clone(), campaign.shape());
    let base = campaign
        .publish("1.0.0", &Model::constant(&campaign.setup.layout))
        .await;
    let round = Round {
        number: 0,
        rounds: 3,
        previous: None,
        length: 1,
        norm_max: shape.norm_max(),
        steps: shape.steps(),
        is_selection: false,
        units: None,
    };
    let [small, large] = [1, 150].map(|rows| Step {
        batch: BatchId {
            task: CAMPAIGN,
            window: 0,
        },
        task: Task {
            training: Some(Training {
                campaign: CAMPAIGN,
                step: task::Step::Round(round.clone()),
            }),
            ..Task::example().with_statistics(&[base], &[CLEAN], 200)
        },
        campaign: CAMPAIGN,
        setup: campaign.setup.clone(),
        data: testing::note(&campaign.file(&Vec::from_iter((0..rows).map(|at| format!("r{at},p,1,1,web"))))),
    });
    let planned = async |step: &Step| Box::pin(step.clone().trial(node)).await.unwrap();
    let uncached = planned(&small).await;
    let parts = large.parts(node).await.unwrap();
    assert_eq!(parts.rounds.len() + parts.held_out.len(), 150);
    assert_eq!(planned(&large).await, uncached);

    // As if the cells had been read at the join.
    lock(&node.state::<Caches>().0)
        .get_mut(&CAMPAIGN)
        .unwrap()
        .stamp
        .step = None;
    assert!(planned(&large).await < uncached);
    assert_eq!(planned(&small).await, uncached);
    std::fs::write(&large.data.path, "").unwrap();
    assert_eq!(planned(&large).await, uncached);
    prune(node);
    assert!(lock(&node.state::<Caches>().0).is_empty());

    campaign.setup.records_max = u32::MAX;
    assert!(
        check(&campaign.setup, &small.data)
            .unwrap_err()
            .message
            .contains("lower `records`")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_other_weights_labels_or_files_is_refused() {
    let campaign = TableCampaign::new(None);
    let (layout, runners) = (&campaign.setup.layout, &campaign.lone.node.runners);
    let mut model = Model::constant(layout);
    let base = runners.release(campaign.publish("1.0.0", &model).await).unwrap();
    improve::table::check_base(&base, layout).unwrap();
    model.intercept[0] = 1.0;
    let biased = runners.release(campaign.publish("2.0.0", &model).await).unwrap();
    let (mut swapped, mut extended) = (base.clone(), base.clone());
    swapped.labels.reverse();
    extended.artifacts.insert(0, base.artifacts[0].clone());
    extended.artifacts[0].path = "run.py".to_owned();
    for (release, expected) in [
        (biased, "no model.onnx"),
        (swapped, "signed record"),
        (extended, "run.py"),
    ] {
        let message = improve::table::check_base(&release, layout).unwrap_err().message;
        assert!(message.contains(expected), "{message}");
    }
}
