//! Error rates and the label check, on tables that are drawn with fixed seeds.

use super::*;

/// A row before anyone decides whether to label it.
struct Drawn {
    site: usize,
    is_positive: bool,
    predictions: Vec<bool>,
    /// Uniform from 0 to 1, and independent of everything else.
    chance: f64,
    amount: f64,
}

/// Four sites with different prevalence, and models with these error rates.
fn draw(seed: u64, rows: usize, errors: &[f64]) -> Vec<Drawn> {
    let mut stream = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
    let mut bytes = vec![0; 2 * rows * (errors.len() + 3)];
    stream.fill(&mut bytes);
    let mut draws = bytes
        .as_chunks()
        .0
        .iter()
        .map(|pair| f64::from(u16::from_le_bytes(*pair)) / 65_536.0);
    let mut uniform = || draws.next().unwrap();
    Vec::from_iter((0..rows).map(|at| {
        let is_positive = uniform() < [0.15, 0.3, 0.6, 0.7][at % 4];
        Drawn {
            site: at % 4,
            is_positive,
            predictions: errors
                .iter()
                .map(|rate| is_positive != (uniform() < *rate))
                .collect(),
            chance: uniform(),
            amount: 10.0 + 80.0 * uniform(),
        }
    }))
}

/// How rows are labelled and evaluated.
#[derive(Clone, Copy)]
struct Design {
    rate: fn(&Drawn) -> f64,
    weight: Option<fn(&Drawn, f64) -> f64>,
    has_sites: bool,
    metric: Option<&'static str>,
}

const COMPLETE: Design = Design {
    rate: |_| 1.0,
    weight: None,
    has_sites: false,
    metric: None,
};
const ALARMS: Design = Design {
    rate: |row| if row.predictions[0] { 1.0 } else { 0.1 },
    ..COMPLETE
};

fn evaluate(rows: &[Drawn], design: Design) -> Result<Evaluated, CommandError> {
    let class = |is_positive: bool| Box::from(if is_positive { "yes" } else { "no" });
    let records = rows.iter().enumerate().map(|(at, row)| {
        let answer = |own: &bool| {
            vec![Answer {
                score: f32::from(*own == row.is_positive),
                read: Some(class(*own)),
                ..Answer::default()
            }]
        };
        let rate = (design.rate)(row);
        Scored {
            id: at.to_string(),
            truth: (row.chance < rate).then(|| class(row.is_positive)),
            weight: design.weight.map(|weight| weight(row, rate)),
            site: design.has_sites.then(|| row.site.to_string().into()),
            answers: row.predictions.iter().map(answer).collect(),
            ..Scored::default()
        }
    });
    let (records, unlabelled) = records.partition(|record| record.truth.is_some());
    let mut samples = Samples {
        models: (0..rows[0].predictions.len())
            .map(|at| format!("m{at}"))
            .collect(),
        metric: "accuracy".into(),
        records,
        unlabelled,
        sample: Sample {
            weight_column: design.weight.map(|_| "w".into()),
            site_column: design.has_sites.then(|| "site".into()),
            ..Sample::default()
        },
        ..Samples::default()
    };
    let options = MetricOptions {
        metric: design.metric.map(Into::into),
        ..MetricOptions::default()
    };
    analyse(&mut samples, &options, None, RunInfo::default())
}

#[test]
fn at_most_6_percent_of_tables_of_eight_equal_models_have_a_significantly_better_one() {
    let claims = (0..1_000).filter(|seed| {
        let conclusion = evaluate(&draw(*seed, 200, &[0.2; 8]), COMPLETE)
            .unwrap()
            .conclusion;
        let is_claimed = conclusion.statements.concat().contains("significantly better");
        assert_eq!(
            is_claimed,
            conclusion.models[0].ranks.unwrap()[1] < 8,
            "{conclusion:?}"
        );
        is_claimed
    });
    let claims = claims.count();
    assert!((1..=60).contains(&claims), "{claims}");
}

#[test]
fn selected_labels_are_refused_with_weights_further_models_and_sites() {
    let with = |rate| Design { rate, ..COMPLETE };
    let designs = [
        (ALARMS, "for m0, 100.0% of the predictions of 'yes'"),
        (
            Design {
                weight: Some(|row, _| row.amount),
                ..ALARMS
            },
            "do not make up for that",
        ),
        (
            with(|row| if row.predictions[1] { 1.0 } else { 0.5 }),
            "for m1, 100.0%",
        ),
        (
            with(|row| {
                if row.predictions[0] == row.predictions[1] {
                    0.1
                } else {
                    1.0
                }
            }),
            "whether the models agree",
        ),
        (
            Design {
                has_sites: true,
                ..with(|row| {
                    if row.site == 2 && !row.predictions[0] {
                        0.3
                    } else {
                        0.8
                    }
                })
            },
            "at site '2'",
        ),
    ];
    let rows = draw(1, 3_000, &[0.1, 0.5]);
    for (design, expected) in designs {
        let error = evaluate(&rows, design).unwrap_err();
        assert!(
            error.code == "insufficient-data" && error.message.contains(expected),
            "{expected}: {error:?}"
        );
    }
}

#[test]
fn unrelated_weights_do_not_excuse_a_few_missing_false_alarms() {
    let weights: [fn(&Drawn, f64) -> f64; 2] = [|_, _| 1.0, |row, _| 1_000.0 + row.amount];
    for weight in weights {
        let design = Design {
            rate: |row| f64::from(row.is_positive || !row.predictions[0]),
            weight: Some(weight),
            ..COMPLETE
        };
        assert_eq!(
            evaluate(&draw(1, 2_000, &[0.06]), design).unwrap_err().code,
            "insufficient-data"
        );
    }
}

#[test]
fn unlabelled_rows_without_predictions_are_not_called_checked() {
    let mut samples = samples(
        "accuracy",
        &[("yes", [1.0; 2], 1.0), ("no", [1.0; 2], 1.0)].repeat(20),
    );
    samples.unlabelled = vec![record(0, "", [0.0; 2]); 100];
    assert_eq!(
        compared("d.csv", &samples).conclusion.warnings[0].code,
        "unchecked-labels"
    );
}

#[test]
fn random_labels_are_rarely_refused() {
    let random = Design {
        rate: |_| 0.3,
        ..COMPLETE
    };
    let designs = [
        random,
        Design {
            weight: Some(|row, _| row.amount),
            ..random
        },
        Design {
            weight: Some(|_, rate| 7.0 / rate),
            ..ALARMS
        },
        Design {
            rate: |row| [1.0, 0.5, 0.2, 0.3][row.site],
            has_sites: true,
            ..COMPLETE
        },
    ];
    for (at, design) in designs.into_iter().enumerate() {
        let refused = (0..100).filter(|seed| evaluate(&draw(*seed, 800, &[0.1, 0.15, 0.2]), design).is_err());
        assert!(refused.count() <= 4, "design {at}");
    }
}

#[test]
fn label_rates_that_differ_by_site_hide_only_the_pooled_scores() {
    let design = Design {
        rate: |row| [1.0, 0.5, 0.2, 0.3][row.site],
        has_sites: true,
        ..COMPLETE
    };
    let found = evaluate(&draw(1, 4_000, &[0.1]), design).unwrap();
    let mean = found.sites.unwrap().scores[0].mean.unwrap();
    assert!(mean.lo < 0.9 && 0.9 < mean.hi, "{mean}");
    assert!(found.models[0].overall.is_none() && found.models[0].metrics.is_empty());
    assert_eq!(found.conclusion.warnings[0].code, "uneven-label-rates");
}

#[test]
fn labels_on_the_alarms_identify_precision_alone() {
    let rows = draw(1, 1_000, &[0.2]);
    let design = Design {
        rate: |row| f64::from(row.predictions[0]),
        ..COMPLETE
    };
    assert!(
        evaluate(&rows, design)
            .unwrap_err()
            .message
            .ends_with("allow --metric precision")
    );
    let [partly, all] = [design, COMPLETE].map(|design| {
        evaluate(
            &rows,
            Design {
                metric: Some("precision"),
                ..design
            },
        )
        .unwrap()
    });
    assert_eq!(Vec::from_iter(partly.models[0].metrics.keys()), ["precision"]);
    assert_eq!(partly.models[0].score, all.models[0].score);
    assert!(partly.models[0].balanced.is_none() && partly.baseline.is_none());
}

/// 200 labelled rows, of which two models get 180 and 174 correct, and so many alarms without a label.
fn with_unlabelled_alarms(alarms: usize) -> Evaluated {
    let row = |at: usize| Drawn {
        site: 0,
        is_positive: at >= 170,
        predictions: vec![at >= 190, at >= 196],
        chance: f64::from(at >= 200),
        amount: 0.0,
    };
    evaluate(
        &Vec::from_iter((0..200 + alarms).map(row)),
        Design {
            metric: Some("accuracy"),
            ..COMPLETE
        },
    )
    .unwrap()
}

#[test]
fn intervals_allow_for_any_result_on_a_few_unlabelled_rows_and_ranks_follow() {
    let [plain, found] = [0, 5].map(with_unlabelled_alarms);
    let bounds = |own: &Evaluated| {
        let model = &own.models[0];
        let pair = &own.comparisons[0];
        [
            model.overall.as_ref().unwrap().lo,
            pair.lo,
            -pair.hi,
            pair.simultaneous[0],
            model.findings[0].lo,
            -model.findings[0].hi,
        ]
    };
    for (narrow, wide) in bounds(&plain).into_iter().zip(bounds(&found)) {
        assert!((narrow - wide - 5.0 / 200.0).abs() < 1e-9, "{narrow} {wide}");
    }
    assert_eq!(found.models[0].score, Some(0.9));
    assert_eq!((plain.models[0].ranks, found.models[0].ranks), ([1, 1], [1, 2]));
    assert!(
        found
            .notes
            .iter()
            .any(|note| note == fieldmark_fl::widening::WIDENED)
    );
}
