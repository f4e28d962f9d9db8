//! Proofs of generated leaderboards: every score kind and layout, and the results that the example must refuse.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::registry::{self, PairedSum, Ranked, default_edges, knots};
use fieldmark_fl::schema::{EntryKind, Schema};
use fieldmark_ledger::payload::NodeRevocation;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::views::board;
use fieldmark_node_core::views::simulated::{Signer, publish};
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::proof::{Entry, Proof};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::submission::Rule;
use fieldmark_protocol::task::{
    ColumnLevels, ConditionInputs, Conditions, ExternalModel, Extra, LossEncoding, Pairing, PersonRows,
    PromptTask, Ranking, ScoreKind, Statistic, Step, SuppliedScore, TargetRange, Task, Training,
};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, Record, RecordId, SecretKey};
use fieldmark_tests::Programs;
use serde_json::Value;
use tempfile::NamedTempFile;

use super::{EXAMPLE, both_accept, python, scores, verify};

const SLICES: [&str; 3] = ["clean", "noisy", "rare"];
/// Records in each replicate group.
const RECORDS: i128 = 700;
/// The seed of the leader's identity.
const LEADER: u8 = 3;

/// Sums in which model m has a score of 0.8 − 0.1 m − 0.2 s on slice s, plus a little noise. Where views may be missing and no metric ranks, the last
/// slice has too few to be shown.
fn sums(task: &Task) -> Result<Vec<i128>> {
    let schema = Schema::new(&schema_params(task))?;
    // The cells of a ranking metric must fit the record count, or readers refuse them.
    let records = RECORDS * task.statistics.extra.ranking.as_ref().map_or(1, |_| 4);
    let views = |slice: u16| match slice {
        _ if !schema.has_missing_views() => records,
        2 if task.statistics.extra.ranking.is_none() => 10,
        _ => 300,
    };
    let sum = |entry: &fieldmark_fl::schema::Entry| match entry.kind {
        EntryKind::Records => records * i128::from(entry.weight),
        EntryKind::Views { slice } => views(slice) * i128::from(entry.weight),
        EntryKind::Correct { model, slice } => {
            let tenths = 8 - i128::from(model) - 2 * i128::from(slice);
            i128::from(entry.amplitude()) * views(slice) * (2 * tenths - 10) / 10
        }
        // Arbitrary counts, which differ between cells, models and slices.
        EntryKind::Ranked { model, slice, cell } => {
            i128::from(entry.amplitude())
                * i128::from(10 + (cell * cell * 7 + cell * model * 11 + slice * 5) % 53)
        }
        EntryKind::Paired {
            part: PairedSum::Contrasts,
            stratum,
            cell,
            ..
        } => i128::from(entry.amplitude()) * (i128::from((cell + stratum) % 3) * 4 - 3),
        _ => 0,
    };
    let groups = (0..task.replicate_groups).flat_map(|_| schema.entries().iter().map(sum));
    Ok(groups
        .zip((-3..4).cycle())
        .map(|(sum, noise)| sum + noise)
        .collect())
}

/// The proof and the leaderboard of a released task with three models, after `change`.
fn released(change: impl FnOnce(&mut Task)) -> Result<(Proof, Value)> {
    let (mut store, mut operator) = (MemoryStore::new(), Signer::identity(2));
    let mut committee = [LEADER, 4].map(|seed| Signer::aggregator(seed, &mut store));
    let releases = [(); 3].map(|()| operator.say(&mut store, Kind::Release, Release::example().encode()));
    let mut task = Task::example()
        .with_committee(committee.iter().map(Signer::seat))
        .with_statistics(&releases, &SLICES, 1_000);
    change(&mut task);
    Task::decode(&task.encode())?;
    let id = operator.say(&mut store, Kind::Task, task.encode());
    let slice = |name: &str| Slice {
        name: name.to_owned(),
        description: String::new(),
    };
    let challenge = Challenge {
        name: "generated".to_owned(),
        scenario: "Generated.".to_owned(),
        task: id,
        slices: SLICES.map(slice).into(),
        clean_slice: "clean".to_owned(),
        metric: task.statistics.extra.score.name().to_owned(),
        previous: None,
        witnesses: Vec::new(),
        submissions: Rule::default(),
    };
    let challenge = operator.say(&mut store, Kind::Challenge, challenge.encode());
    publish(&mut store, &mut committee, (id, &task), 9, &sums(&task)?);
    let policy = TrustPolicy::default();
    Ok((
        Proof::decode(&board::proof(&store, &challenge, &policy)?)?,
        serde_json::to_value(board::board(&store, &challenge, &policy)?)?,
    ))
}

fn file_of(proof: &Proof) -> Result<NamedTempFile> {
    let file = NamedTempFile::new()?;
    fs::write(&file, proof.encode()?)?;
    Ok(file)
}

/// Sets conditions on the ranges of one column and the categories of another.
fn test_columns(task: &mut Task, loss: LossEncoding) {
    let mut classes = vec!["no".to_owned(), "yes".to_owned()];
    let columns = [
        ColumnLevels {
            name: "age".to_owned(),
            categories: Vec::new(),
            edges_micro: vec![-1_000_000, 40_000_000],
        },
        ColumnLevels {
            name: "member".to_owned(),
            categories: classes.clone(),
            edges_micro: Vec::new(),
        },
    ];
    if matches!(loss, LossEncoding::Residual { .. }) {
        classes.clear();
        score_by(task, ScoreKind::Closeness);
    }
    let extra = &mut task.statistics.extra;
    extra.conditions = Conditions::for_model(ConditionInputs::Other, &classes, &columns);
    extra.conditions.loss = loss;
}

/// Sets a score kind, with what it requires.
fn score_by(task: &mut Task, kind: ScoreKind) {
    let extra = &mut task.statistics.extra;
    extra.score = kind;
    match kind {
        ScoreKind::Closeness => {
            extra.target_range = Some(TargetRange {
                low_micro: 0,
                high_micro: 5_000_000,
            });
            (extra.collected, extra.bins) = ([Statistic::Regression, Statistic::Drift].into(), 4);
        }
        ScoreKind::Graded => {
            extra.prompt = Some(PromptTask {
                toml: "prompt = \"{question}\"".to_owned(),
                scorer: "f1".to_owned(),
            });
            extra.external = vec![ExternalModel {
                name: "qwen3:8b".to_owned(),
                engine: "ollama".to_owned(),
                quantization: String::new(),
                digest: String::new(),
            }];
        }
        ScoreKind::Supplied => {
            extra.supplied = Some(SuppliedScore {
                worst_micro: 1_000_000,
                best_micro: 5_000_000,
                description: "Stars.".to_owned(),
            });
        }
        _ => {}
    }
}

fn collect_everything(task: &mut Task) {
    let extra = &mut task.statistics.extra;
    extra.collected = Statistic::ALL
        .into_iter()
        .filter(|one| *one != Statistic::Regression)
        .collect();
    extra.classes = vec!["no".to_owned(), "yes".to_owned()];
    extra.groups = vec!["north".to_owned(), "south".to_owned()];
    (extra.positive, extra.bins, extra.by_slice) = (Some(1), 3, true);
    task.statistics.records_max = 700;
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn both_verifiers_compute_the_same_scores_for_every_layout() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let mut cases = vec![
        released(|_| ())?,
        released(|task| task.replicate_groups = 3)?,
        released(|task| task.statistics.extra.missing_views = true)?,
        released(collect_everything)?,
    ];
    for inputs in [ConditionInputs::Text, ConditionInputs::Image] {
        let conditions = Conditions::for_inputs(inputs, &["no".to_owned(), "yes".to_owned()]);
        cases.push(released(|task| task.statistics.extra.conditions = conditions)?);
    }
    let residual = LossEncoding::Residual { scale_micro: 160_000 };
    for loss in [
        LossEncoding::Plain,
        LossEncoding::Binary { positive: 1 },
        residual,
    ] {
        cases.push(released(|task| test_columns(task, loss))?);
    }
    // So many classes need packed shares.
    let classes = Vec::from_iter((0..700).map(|class| format!("class-{class}")));
    cases.push(released(|task| {
        task.statistics.extra.conditions = Conditions::for_model(ConditionInputs::Image, &classes, &[]);
    })?);
    for kind in ScoreKind::ALL {
        cases.push(released(|task| {
            (task.statistics.paired, task.statistics.calibration) = (true, true);
            score_by(task, kind);
        })?);
    }
    for (proof, board) in cases {
        let found = scores(&both_accept(&programs, file_of(&proof)?.path(), &board)?)?;
        let best = found.iter().filter(|((_, slice), _)| slice.is_none());
        let best = best.filter_map(|(_, score)| *score).fold(0.0, f64::max);
        ensure!((best - 0.6).abs() < 0.001, "{found:?}");
    }
    Ok(())
}

/// A task as it is, with paired sums, and with several rows of a person.
fn with_paired(extra: Extra, metric: &registry::Definition) -> [Extra; 3] {
    let paired = |person_rows: Option<PersonRows>| {
        let mut paired = extra.clone();
        paired.per_person = person_rows.is_some();
        if let Some(ranking) = &mut paired.ranking {
            ranking.has_constant_base = false;
            let pairing = Pairing {
                scores: Vec::new(),
                error_max_micro: if metric.has_errors() { 300_000 } else { 0 },
                person_rows,
            };
            knots::set_pairing(ranking, Some(pairing));
        }
        paired
    };
    let rows = PersonRows {
        negatives: 3,
        positives: 2,
        negatives_percent: 30,
    };
    let (records, persons) = (paired(None), paired(Some(rows)));
    [extra, records, persons]
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn both_verifiers_compute_the_same_scores_for_every_ranking_metric() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let settings = [
        (0, None, false),
        (2, None, false),
        (3, None, false),
        (3, Some(1), false),
        (3, None, true),
    ];
    for (metric, (classes, positive, multi_label)) in registry::ALL
        .iter()
        .flat_map(|metric| settings.map(|one| (metric, one)))
    {
        let mut ranked = Task::example();
        score_by(
            &mut ranked,
            if classes == 0 {
                ScoreKind::Closeness
            } else {
                ScoreKind::Correct
            },
        );
        let mut extra = ranked.statistics.extra;
        (extra.classes, extra.positive) = ((0..classes).map(|class| format!("c{class}")).collect(), positive);
        let edges = vec![default_edges(8); if metric.is_binned() { 3 } else { 0 }];
        extra.ranking = Some(Ranking {
            has_constant_base: metric.is_binned(),
            pairing: None,
            metric: metric.name.to_owned(),
            multi_label,
            edges,
            structure: metric.structured().filter(|_| classes == 0).map(|info| {
                Box::new(fieldmark_protocol::task::Structure {
                    bound: info.bound,
                    ..Default::default()
                })
            }),
        });
        if extra.structure().is_some() {
            (extra.score, extra.target_range, extra.missing_views) = (ScoreKind::Graded, None, true);
            extra.collected = [Statistic::Unlabelled].into();
        }
        let is_valid = |extra: &_| Ranked::of(extra).is_some_and(|ranked| ranked.metric().is_ok());
        for extra in with_paired(extra, metric).into_iter().filter(is_valid) {
            let (proof, board) = released(|task| {
                let is_comparison = metric.is_binned() && !extra.per_person;
                task.statistics.extra = extra;
                task.training = is_comparison.then_some(Training {
                    campaign: RecordId::new([1; 32]),
                    step: Step::Comparison,
                });
            })?;
            let found =
                scores(&both_accept(&programs, file_of(&proof)?.path(), &board).context(metric.name)?)?;
            ensure!(found.values().all(Option::is_some), "{}: {found:?}", metric.name);
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn the_example_refuses_incomplete_proofs_and_results_of_revoked_keys() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let refuses = |proof: &Proof, cause: &str| -> Result<()> {
        if let Some(output) = python(&programs, EXAMPLE, &[file_of(proof)?.path()])? {
            let is_named = String::from_utf8_lossy(&output.stderr).contains(cause);
            ensure!(output.status.code() == Some(1) && is_named, "{cause}: {output:?}");
        }
        Ok(())
    };
    let (proof, _) = released(|_| ())?;
    let first = |kind| {
        let records = proof.entries.iter().filter_map(|entry| match entry {
            Entry::Record(record) if record.header().kind == kind => Some(record),
            _ => None,
        });
        records
            .min_by_key(|record| record.header().seq)
            .context("no such record")
    };
    for (kind, cause) in [
        (Kind::Release, "operator's log"),
        (Kind::NodeCertificate, "no certificate"),
        (Kind::AggregateShare, "exactly one"),
    ] {
        let (mut without, removed) = (proof.clone(), Entry::Record(first(kind)?.clone()));
        without.entries.retain(|entry| *entry != removed);
        refuses(&without, cause)?;
    }
    let leader = SecretKey::from_seed(&[LEADER; 32]);
    let certificate = proof.entries.iter().find_map(|entry| match entry {
        Entry::Record(record) if record.header().log == leader.public() => Some((0, record.id())),
        _ => None,
    });
    let revocation = NodeRevocation {
        node_key: SecretKey::from_seed(&[LEADER + 10; 32]).public(),
        reason: "stolen".to_owned(),
        records: 0,
    };
    let revocation = Record::sign(
        &leader,
        leader.public(),
        certificate,
        Kind::NodeRevocation,
        revocation.encode(),
        9,
    );
    let mut revoked = proof.clone();
    revoked.entries.push(Entry::Record(revocation));
    refuses(&revoked, "revoked")?;
    // The full verifier still shows the result, which nobody else attested.
    let output = verify(&programs, file_of(&revoked)?.path()).output()?;
    let verification: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(
        scores(verification.get("board").context("no leaderboard")?)?
            .values()
            .all(Option::is_some)
    );
    Ok(())
}
