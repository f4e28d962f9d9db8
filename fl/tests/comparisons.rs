//! The width and the coverage of private comparisons on real predictions. `docs/explanation/comparisons.md` has the figures.
#![expect(clippy::print_stdout, reason = "the figures are published")]

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::process::Command;

use fieldmark_fl::coverage::ranked::{Design, Study};
use fieldmark_fl::registry::{BINS_DEFAULT, Caps, Definition, Kind, Observation, Setting};

type Outcome = Result<(), Box<dyn Error>>;

const EPSILONS: [f64; 3] = [1.0, 2.0, 4.0];
const PUBLIC_ROWS: usize = 500;
/// A true coverage of 95% is then three standard errors above 93%.
const CHALLENGES: u32 = 1_000;
/// A true rate of 5% is then three standard errors below 6%.
const TIED_CHALLENGES: u32 = 4_000;
/// The log-odds of 0.15, which suits a rare class.
const THRESHOLD: f32 = -1.7346;

/// How the predictions of a file are changed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Variant {
    Plain,
    /// The public rows come from another period or group.
    Shifted,
    NoPublicRows,
    /// The last model fails on 30 positives.
    Failing,
    /// The last model's scores are multiplied by this, and there are no public rows to show it.
    Narrow(f32),
    /// A quarter of the models have the scores of other rows.
    Random,
    /// The same rows occur with the models in every cyclic order.
    Tied,
    /// The rows are dealt out among four slices.
    Slices,
    /// The same without paired sums.
    UnpairedSlices,
}
use Variant::*;

/// A file, a metric, a variant, and the largest width at ε = 4 as a multiple of that of the pooled test without noise.
type Case = (&'static str, &'static str, Variant, f64);

struct Row {
    target: f32,
    is_shifted: bool,
    scores: Vec<f32>,
}

/// Trains the models of a table, with the Python packages of the slow tests, and returns their predictions as CSV.
fn predictions(name: &str, tables: &Path) -> Result<String, Box<dyn Error>> {
    let output = Command::new("python3")
        .args([
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/predictions/make.py"),
            name,
        ])
        .args([tables, Path::new(env!("CARGO_TARGET_TMPDIR"))])
        .envs(std::env::var_os("FIELDMARK_MODULE").map(|packages| ("PYTHONPATH", packages)))
        .env("OMP_NUM_THREADS", "1")
        .output()?;
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn read(text: &str, variant: Variant) -> Result<Vec<Row>, Box<dyn Error>> {
    let (mut rows, mut failures) = (Vec::new(), 0..30);
    for line in text.lines().skip(1) {
        let numbers = line.split(',').map(str::parse).collect::<Result<Vec<f32>, _>>()?;
        let (&[target, shifted], scores) = numbers.split_first_chunk().ok_or("a short row")?;
        let mut scores = scores.to_vec();
        let last = scores.last_mut().ok_or("no model")?;
        match variant {
            Failing if target > 0.0 && failures.next().is_some() => *last = -20.0,
            Narrow(factor) => *last *= factor,
            _ => {}
        }
        rows.push(Row {
            target,
            is_shifted: shifted > 0.0,
            scores,
        });
    }
    let originals = Vec::from_iter(rows.iter().map(|row| row.scores.clone()));
    let models = originals.first().map_or(0, Vec::len);
    for model in (0..models / 4).filter(|_| variant == Random) {
        let others = originals.iter().cycle().skip(1_000 * (model + 1));
        for (row, other) in rows.iter_mut().zip(others) {
            row.scores.splice(model..=model, other.get(model).copied());
        }
    }
    for turn in (1..models).filter(|_| variant == Tied) {
        for (at, mut scores) in originals.iter().cloned().enumerate() {
            scores.rotate_left(turn);
            rows.extend(rows.get(at).map(|row| Row { scores, ..*row }));
        }
    }
    Ok(rows)
}

fn study(text: &str, (file, metric, variant, _): Case) -> Result<(Study, u32), Box<dyn Error>> {
    // The range of a target, and about four times the error of its models.
    let numbers = match file {
        "hours" => Some((0, 100, 40)),
        "balance" => Some((-10_000, 110_000, 12_000)),
        "price" => Some((0, 20_000, 2_500)),
        _ => None,
    };
    let has_persons = ["persons", "flights"].contains(&file);
    let observe = |row: &Row| {
        let of = |&score: &f32| match numbers {
            Some(_) => Observation::Value {
                target: row.target.into(),
                predicted: score.into(),
            },
            None => Observation::of_logits(
                &[0.0, score],
                (row.target > 0.0).into(),
                Some((score > THRESHOLD).into()),
                Some(1),
            ),
        };
        Vec::from_iter(row.scores.iter().map(of))
    };
    let rows = read(text, variant)?;
    let is_public = |row: &&Row| (variant != Shifted || row.is_shifted) && row.scores.last() > Some(&-20.0);
    let candidates = Vec::from_iter(rows.iter().filter(is_public));
    let public = candidates.iter().step_by(candidates.len() / PUBLIC_ROWS);
    let public = Vec::from_iter(
        public
            .filter(|_| !matches!(variant, NoPublicRows | Narrow(_)))
            .map(|row| observe(row)),
    );
    let design = Design {
        metric: Definition::named(metric).ok_or("unknown metric")?,
        setting: Setting {
            kind: numbers.map_or(Kind::Class, |_| Kind::Value),
            classes: numbers.map_or(2, |_| 0),
            positive: numbers.is_none().then_some(1),
            bins: BINS_DEFAULT,
            range_micro: numbers.map(|(low, high, _)| (low * 1_000_000, high * 1_000_000)),
        },
        public: &public,
        is_paired: variant != UnpairedSlices,
        caps: Caps {
            error_max_micro: numbers.map(|(.., most)| most * 1_000_000),
            person_rows: has_persons.then_some([10, 2]),
        },
        slices: if [Slices, UnpairedSlices].contains(&variant) {
            4
        } else {
            1
        },
    };
    let study = Study::new(&design, &Vec::from_iter(rows.iter().map(observe)))?;
    Ok((study, if has_persons { 5_000 } else { 25_000 }))
}

/// Prints the width and the coverage of each case, and fails if one misses its limit.
fn check(cases: &[Case]) -> Outcome {
    let tables = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/data/tables");
    if !tables.exists() {
        fieldmark_skip::skip("../shared/data/tables is missing");
        return Ok(());
    }
    let mut texts = BTreeMap::new();
    let mut missed = Vec::new();
    for &case @ (file, metric, variant, ratio_max) in cases {
        if !texts.contains_key(file) {
            texts.insert(file, predictions(file, &tables)?);
        }
        let (study, units) = study(texts.get(file).ok_or("no predictions")?, case)?;
        // The width is that of the pair whose gap is nearest to four standard errors.
        let distances = study.gaps(units).map(|gap| (gap.abs() - 4.0).abs()).enumerate();
        let (pair, _) = distances
            .min_by(|one, other| one.1.total_cmp(&other.1))
            .ok_or("no pair")?;
        let (challenges, coverage_min) = if variant == Tied {
            (TIED_CHALLENGES, 0.94)
        } else {
            (CHALLENGES, 0.93)
        };
        let (mut ratios, mut coverages) = (Vec::new(), Vec::new());
        for epsilon in EPSILONS {
            let counts = study.run((units, epsilon), challenges.into())?;
            ratios.extend(counts.ratios.get(pair).copied());
            let own = counts
                .models
                .iter()
                .map(|(shown, covered)| u64::from(challenges) - (shown - covered));
            let own = own.min().filter(|_| variant != Tied).unwrap_or(challenges.into());
            coverages.push([counts.ranks, own].map(|covered| covered as f64 / f64::from(challenges)));
        }
        let line = format!(
            "{file} {metric} {variant:?}: widths {ratios:.2?}, coverage of all pairs and of a model {coverages:.3?}"
        );
        println!("{line}");
        if ratios.last() > Some(&ratio_max) || coverages.iter().flatten().any(|found| *found < coverage_min) {
            missed.push(line);
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
    Ok(())
}

#[test]
#[ignore = "slow: simulated challenges"]
fn differences_are_nearly_as_narrow_as_the_pooled_test() -> Outcome {
    check(&[
        ("bank", "auroc", Plain, 1.45),
        ("bank", "auroc", Shifted, 2.0),
        ("bank", "auroc", NoPublicRows, 2.4),
        ("adult", "auroc", Plain, 1.8),
        ("bank", "f1", Plain, 1.2),
        ("bank", "average-precision", Plain, 1.8),
        ("hours", "rmse", Plain, 1.6),
        ("balance", "rmse", Plain, 1.6),
    ])
}

#[test]
#[ignore = "slow: simulated challenges"]
fn a_mean_over_slices_is_covered() -> Outcome {
    check(&[
        ("adult", "auroc", Slices, 5.9),
        ("adult", "auroc", UnpairedSlices, f64::INFINITY),
        ("bank", "f1", Slices, 2.7),
        ("bank", "f1", UnpairedSlices, f64::INFINITY),
    ])
}

#[test]
#[ignore = "slow: simulated challenges"]
fn differences_are_narrow_with_ten_rows_for_each_person() -> Outcome {
    check(&[
        ("persons", "auroc", Plain, 2.4),
        ("persons", "f1", Plain, 1.8),
        ("persons", "average-precision", Plain, 2.4),
        ("persons", "auroc", Failing, 2.4),
    ])
}

#[test]
#[ignore = "slow: simulated challenges"]
fn differences_are_covered_where_an_approximation_may_fail() -> Outcome {
    let cases = [
        ("bank", "auroc", Failing),
        ("adult", "auroc", Failing),
        ("bank", "auroc", Narrow(0.1)),
        ("bank", "auroc", Narrow(0.25)),
        ("adult", "auroc", Random),
        ("many", "auroc", Random),
    ];
    check(&cases.map(|(file, metric, variant)| (file, metric, variant, f64::INFINITY)))
}

#[test]
#[ignore = "slow: simulated challenges"]
fn tied_models_rarely_have_a_winner() -> Outcome {
    let cases = [
        ("bank", "auroc"),
        ("bank", "f1"),
        ("bank", "average-precision"),
        ("hours", "rmse"),
        ("persons", "auroc"),
    ];
    check(&cases.map(|(file, metric)| (file, metric, Tied, f64::INFINITY)))
}

#[test]
#[ignore = "slow: simulated challenges"]
fn the_method_holds_on_tables_that_did_not_guide_it() -> Outcome {
    check(&[
        ("visits", "auroc", Plain, 1.65),
        ("visits", "auroc", Shifted, 1.75),
        ("visits", "f1", Plain, 1.2),
        ("visits", "average-precision", Plain, 1.6),
        ("premium", "auroc", Plain, 2.5),
        ("price", "rmse", Plain, 1.2),
        ("flights", "auroc", Plain, 3.2),
    ])
}
