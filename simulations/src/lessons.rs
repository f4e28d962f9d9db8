//! What companies learn in a simulated campaign, with the production code for everything but the records: softmax regression
//! over records around one centre for each class, or a head or a table whose features are those records.

use fieldmark_fl::gradient::GradientSum;
use fieldmark_fl::head::{Example, HeadTraining, Label, Linear, Start};
use fieldmark_fl::softmax;
use fieldmark_fl::table::{Layout, Rows, TableTraining};
use fieldmark_fl::training::Training;
use fieldmark_node_core::series::campaigns::{Finished, Lesson, Trainer, Wishes};
use fieldmark_protocol::campaign::NO_RELEASE;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Contract, ContractClass, ContractColumn};

use crate::draws::Draws;
use crate::workload::model;

const CLASSES: usize = 3;
const FEATURES: usize = 5;
/// Parameters of the model.
pub(crate) const LENGTH: u8 = 18;
/// Outputs of a head: the labels of every simulated release. Records have only the first [`CLASSES`].
const OUTPUTS: usize = 10;
/// Parameters of a head.
pub(crate) const HEAD_LENGTH: u8 = 60;

/// A record with its class.
pub(crate) type Labelled = (Vec<f32>, usize);

/// A company's records. One has no gradient.
pub(crate) fn records(draws: &mut Draws, count: u64) -> Vec<Labelled> {
    let centre = |class: usize, feature: usize| if feature % CLASSES == class { 1.0 } else { 0.0 };
    let mut record = |at: usize| {
        let class = at % CLASSES;
        let feature = |feature| centre(class, feature) + noise(draws);
        ((0..FEATURES).map(feature).collect::<Vec<f32>>(), class)
    };
    let count = usize::try_from(count).unwrap_or(0);
    let mut records: Vec<Labelled> = (0..count).map(&mut record).collect();
    if let Some((features, _)) = records.first_mut() {
        features.fill(f32::NAN);
    }
    records
}

#[expect(clippy::cast_possible_truncation, reason = "any number near it does")]
fn noise(draws: &mut Draws) -> f32 {
    (draws.unit() - 0.5) as f32
}

fn training(lesson: &Lesson) -> Training {
    let mut training = Training::new(lesson.recipe, &[0.0; LENGTH as usize]);
    for released in &lesson.released {
        training.step(released);
    }
    training
}

fn head_training(lesson: &Lesson, start: Start) -> HeadTraining {
    let base = Linear::new(vec![0.0; OUTPUTS * FEATURES], vec![0.0; OUTPUTS]).expect("the sizes match");
    let mut training = HeadTraining::new(lesson.recipe, start, &base);
    for released in &lesson.released {
        training.step(released);
    }
    training
}

/// A record as a head sees it: one view with unit norm.
fn example((features, class): &Labelled) -> Example {
    let norm = features.iter().map(|value| value * value).sum::<f32>().sqrt();
    Example {
        views: vec![features.iter().map(|value| value / norm).collect()],
        label: Some(Label::Class(*class)),
    }
}

/// Gives a campaign the data contract of these records.
pub(crate) fn tabulate(wishes: &mut Wishes) {
    let column = |at| ContractColumn {
        name: format!("x{at}"),
        min_micro: Some(0),
        max_micro: Some(1_000_000),
        edges_micro: vec![500_000],
        ..ContractColumn::default()
    };
    let class = |at: usize| ContractClass {
        name: at.to_string(),
        ..ContractClass::default()
    };
    let contract = Contract {
        columns: (0..CLASSES).map(column).collect(),
        classes: (0..CLASSES).map(class).collect(),
        ..Contract::default()
    };
    let length = Layout::new(&contract, None).and_then(|layout| layout.length(wishes.rounds));
    wishes.length = length.expect("the contract suits a table");
    let statistics = &mut wishes.statistics;
    statistics.extra = statistics.extra.clone().with_contract(Some(contract));
    statistics.paired = false;
    if wishes.rounds == 1 {
        statistics.releases = vec![NO_RELEASE];
    }
}

/// The report of a round, as the port answers with it.
pub(crate) fn learn(lesson: &Lesson, records: &[Labelled]) -> Result<Vec<u64>, String> {
    let shape = lesson.shape().ok_or("no report holds this")?;
    let report = if let Trainer::Table(setup) = &lesson.trainer {
        let mut rows = Rows::new(&setup.layout);
        for (features, class) in records {
            let values = setup.layout.columns().iter().zip(features);
            let cells = Vec::from_iter(values.map(|(column, value)| column.of_number(*value)));
            rows.push(&cells, Some(Label::Class(*class)), false);
        }
        TableTraining::new(setup, &lesson.released).report(shape, &rows)
    } else if let Trainer::Head(start) = lesson.trainer {
        let examples: Vec<Example> = records.iter().map(example).collect();
        head_training(lesson, start).report(shape, &examples)
    } else {
        let (weights, mut sum) = (training(lesson).weights(), GradientSum::new(shape));
        for (features, class) in records {
            sum.add(&softmax::gradient(&weights, features, *class), lesson.recipe.clip);
        }
        sum.report()
    };
    Ok(report.into_iter().map(i64::cast_unsigned).collect())
}

/// What the weights of a finished campaign hash to.
fn weights_hash(lesson: &Lesson) -> ContentHash {
    let weights = match &lesson.trainer {
        Trainer::Table(setup) | Trainer::Correction(setup, _) => TableTraining::new(setup, &lesson.released)
            .result()
            .effects
            .concat(),
        Trainer::Head(start) | Trainer::HeadImprovement(start) => {
            let linear = head_training(lesson, *start).result();
            [linear.weights(), linear.bias()].concat()
        }
        Trainer::Part | Trainer::LastLayer(..) | Trainer::Embedding(..) => training(lesson).result(),
    };
    let bytes: Vec<u8> = weights.iter().flat_map(|weight| weight.to_le_bytes()).collect();
    ContentHash::of(&bytes)
}

/// The release that comes of a campaign over the first model: its base, with the trained file replaced.
pub(crate) fn improve(finished: &Finished) -> Release {
    let has_head = matches!(finished.lesson.trainer, Trainer::Head(_));
    let mut result = model(0, has_head);
    result.version.clone_from(&finished.version);
    result.parent = Some(finished.lesson.base);
    result.trained = Some(finished.last);
    for artifact in &mut result.artifacts {
        if !has_head || artifact.path == HEAD_FILE {
            artifact.blake3 = weights_hash(&finished.lesson);
        }
    }
    result
}

/// Whether the result of a campaign is what its released rounds come to.
pub(crate) fn follows(finished: &Finished, result: &Release) -> bool {
    let expected = improve(finished);
    result.parent == expected.parent && result.artifacts == expected.artifacts
}
