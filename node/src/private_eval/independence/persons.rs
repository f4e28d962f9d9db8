//! The same for a person, of whom a paired task takes several rows.

use fieldmark_fl::schema::{EntryKind, Measurement, Schema};
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_data::DataError;

use super::super::audit::{EPSILON, empirical_epsilon};
use super::*;

const OTHERS: &str = "ann,yes,1.5\nbob,no,-0.5\nann,no,0.25\nbob,no,2\n";
/// The negative and the positive rows that a task takes.
const ROWS: [u32; 2] = [5, 2];

fn task(metric: &'static Definition, models: &[RecordId]) -> Task {
    let mut task = Task::example().with_statistics(models, &["clean"], 100);
    let extra = &mut task.statistics.extra;
    (extra.classes, extra.positive, extra.per_person) = (strings(["no", "yes"]), Some(1), true);
    extra.ranking = Some(Ranking {
        metric: metric.name.to_owned(),
        edges: vec![default_edges(32); if metric.is_binned() { models.len() } else { 0 }],
        ..Ranking::default()
    });
    let pairing = Pairing {
        person_rows: Some(metric.person_rows(&Ranked::of(extra).unwrap().setting, ROWS)),
        ..Pairing::default()
    };
    knots::set_pairing(extra.ranking.as_mut().unwrap(), Some(pairing));
    task.with_window(now_ms(), now_ms() + 3_600_000)
}

impl Lone {
    fn visits(&self, rows: &str) -> Dataset {
        let path = self
            .folder
            .path()
            .join(format!("{}.csv", blake3::hash(rows.as_bytes())));
        let has_plan = rows.lines().any(|row| row.split(',').count() == 4);
        let plan = if has_plan { ",plan" } else { "" };
        std::fs::write(&path, format!("patient,label,x0{plan}\n{rows}")).unwrap();
        let options = ReadOptions {
            person: Some("patient".into()),
            by_row: true,
            ..ReadOptions::default()
        };
        testing::note(&open_with(&path, &options).unwrap())
    }

    /// The released vector of all persons of a dataset, before its noise.
    async fn of_persons(&self, task: &Task, mode: &Mode, rows: &str) -> Vec<i128> {
        let (data, mut persons) = (self.visits(rows), Vec::new());
        let file = super::super::file(&self.node, &data).await.unwrap();
        let roster = super::super::roster(task, &file, &self.node.home.dataset_secret).unwrap();
        let take = |person: fieldmark_node_data::Person| {
            persons.push(person.records);
            Ok::<_, DataError>(())
        };
        roster.each(take).unwrap();
        let scored = persons.iter().map(Vec::len).max().unwrap();
        assert!(scored <= (task.statistics.scored_max() / task.statistics.records_max) as usize);
        let values =
            Box::pin(self.drawn_report(task, mode, &data, Some(RecordSet::of_persons(persons)))).await;
        let schema = Schema::new(&schema_params(task)).unwrap();
        schema.release(&Measurement::new(&schema, values).unwrap())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_adds_only_their_own_rows_within_the_sensitivity() {
    let lone = Lone::start();
    let declared = format!("{SCORES}\nrole = 'logits'");
    let models = [
        lone.python("[-x, x]", LABELS, &declared).await,
        lone.python("[x, -x]", LABELS, &declared).await,
    ];
    let many =
        |label: &str, count| String::from_iter((0..count).map(|row| format!("eve,{label},{}\n", 20 + row)));
    // Each with the rows that count. The models disagree completely on the first two.
    let added = [
        (many("no", 300) + &many("yes", 200), ROWS),
        (many("no", 300) + "eve,YES,20\n", [5, 1]),
        ("eve,rare,1\neve,yes,7\neve,no,9\n".to_owned(), [1, 1]),
    ];
    let tasks = [task(&registry::AUROC, &models), task(&registry::F1, &models)];
    let prepared = prepare(&lone.node, &tasks[0], Some(&Declared::of(&lone.visits(OTHERS)))).await;
    let modes = [
        Mode::Isolated(prepared.unwrap()),
        Mode::Trusted(lone.entrants(&models).await),
    ];
    for task in &tasks {
        let schema = Schema::new(&schema_params(task)).unwrap();
        for (at, (rows, counted)) in added.iter().enumerate() {
            let own = lone.of_persons(task, &modes[0], rows).await;
            for mode in &modes {
                let without = lone.of_persons(task, mode, OTHERS).await;
                let with = lone.of_persons(task, mode, &format!("{rows}{OTHERS}")).await;
                assert_eq!(Vec::from_iter(with.iter().zip(&without).map(|(a, b)| a - b)), own);
            }
            let (norm, most) = (
                own.iter().map(|value| value * value).sum::<i128>(),
                schema.l2_sensitivity_squared(),
            );
            assert!(norm <= most.into(), "{norm} {most}");
            if at == 0 {
                assert!(10 * norm > 9 * i128::from(most), "{norm} {most}");
                assert!(empirical_epsilon(&own, &vec![0; own.len()], most) <= EPSILON);
            }
            let table = schema.entries().iter().zip(&own);
            let table = table.filter(|(entry, _)| matches!(entry.kind, EntryKind::Ranked { model: 0, .. }));
            let table = Vec::from_iter(table.map(|(entry, value)| *value as f64 / entry.amplitude() as f64));
            for ((cells, most), counted) in table.chunks(table.len() / 2).zip(ROWS).zip(counted) {
                assert!((cells.iter().sum::<f64>() * f64::from(most) - f64::from(*counted)).abs() < 1e-9);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_with_rows_in_every_level_adds_to_one_level_of_each_family() {
    let lone = Lone::start();
    let models = [lone
        .python("[-x, x]", LABELS, &format!("{SCORES}\nrole = 'logits'"))
        .await];
    let mut task = task(&registry::AUROC, &models);
    let conditions = conditions::of_columns(&strings(["no", "yes"]));
    task.statistics.extra.conditions = conditions.clone();
    let others = OTHERS.replace('\n', ",monthly\n");
    let rows = "eve,yes,-1,monthly\neve,no,0.5,None\neve,no,2,yearly\neve,yes,-3,\n";
    let prepared = prepare(&lone.node, &task, Some(&Declared::of(&lone.visits(&others)))).await;
    let modes = [
        Mode::Isolated(prepared.unwrap()),
        Mode::Trusted(lone.entrants(&models).await),
    ];
    let own = lone.of_persons(&task, &modes[0], rows).await;
    for mode in &modes {
        let without = lone.of_persons(&task, mode, &others).await;
        let with = lone.of_persons(&task, mode, &format!("{rows}{others}")).await;
        assert_eq!(Vec::from_iter(with.iter().zip(&without).map(|(a, b)| a - b)), own);
    }
    let schema = Schema::new(&schema_params(&task)).unwrap();
    assert!(own.iter().map(|value| value * value).sum::<i128>() <= schema.l2_sensitivity_squared().into());
    for (index, levels) in (0..=u8::MAX).zip(conditions.families.iter().map(|family| family.level_count())) {
        let cells = schema.entries().iter().zip(&own);
        let cells = Vec::from_iter(cells.filter(
            |(entry, _)| matches!(entry.kind, EntryKind::Condition { family, .. } if family == index),
        ));
        let used = cells
            .chunks(cells.len() / levels)
            .filter(|level| level.iter().any(|(_, value)| **value != 0));
        assert_eq!(used.count(), 1);
    }
}
