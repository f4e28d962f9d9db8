//! Statements agree with the simultaneous bounds, whichever metric compares the models.

use fieldmark_results::{MetricSummary, Overall};

use super::*;

/// `alpha` leads `beta` significantly only if the other pairs are ignored.
fn three_models() -> Evaluated {
    let model = |name: &str, value: f64, ranks| LocalScores {
        name: name.to_owned(),
        overall: Some(Overall {
            metric: "accuracy".to_owned(),
            value,
            records: 1000,
            lo: value - 0.03,
            hi: value + 0.03,
        }),
        ranks,
        ..LocalScores::default()
    };
    let pair = |better, worse, difference: f64| Compared {
        better,
        worse,
        difference,
        lo: difference - 0.02,
        hi: difference + 0.02,
        simultaneous: [difference - 0.024, difference + 0.024],
        records_needed: Some(1600),
    };
    Evaluated {
        records: 1000,
        models: vec![
            model("gamma", 0.6, [3, 3]),
            model("beta", 0.778, [1, 2]),
            model("alpha", 0.8, [1, 2]),
        ],
        comparisons: vec![pair(1, 0, 0.178), pair(2, 0, 0.2), pair(2, 1, 0.022)],
        ..Evaluated::default()
    }
}

fn with_metric(name: &str, summary: MetricSummary) -> Conclusion {
    let mut found = three_models();
    let metrics = vec![MetricInfo {
        name: name.to_owned(),
        label: name.to_uppercase(),
        shown: true,
        comparisons: found.comparisons.clone(),
        ..MetricInfo::default()
    }];
    found.scoring = Some(MetricSummary { metrics, ..summary });
    conclude(&found, Vec::new(), Vec::new())
}

#[test]
fn models_that_share_a_rank_do_not_differ_significantly() {
    let conclusion = conclude(&three_models(), Vec::new(), Vec::new());
    let names = Vec::from_iter(conclusion.models.iter().map(|model| model.name.as_str()));
    assert_eq!(names, ["alpha", "beta", "gamma"]);
    assert_eq!(conclusion.winner, None);
    assert_eq!(
        conclusion.statements,
        [
            "accuracy: no significant difference between alpha and beta, 2.2 points [-0.2, 4.6]; about 2200 records needed",
            "accuracy: alpha is significantly better than gamma, by 20.0 points [17.6, 22.4] (paired comparison)",
        ]
    );
}

#[test]
fn requested_metrics_errors_and_imbalanced_labels_use_the_same_bounds() {
    let requested = MetricSummary {
        ranked_by: Some("auroc".to_owned()),
        ..MetricSummary::default()
    };
    let imbalanced = MetricSummary {
        imbalanced: true,
        ..MetricSummary::default()
    };
    for (name, summary, ranks) in [
        ("auroc", requested, Some([1, 2])),
        ("mae", MetricSummary::default(), Some([1, 2])),
        ("recall", imbalanced, None),
    ] {
        let conclusion = with_metric(name, summary);
        let expected = format!(
            "{}: no significant difference between alpha and beta",
            name.to_uppercase()
        );
        assert!(conclusion.statements[0].starts_with(&expected), "{conclusion:?}");
        assert_eq!(conclusion.models[0].ranks, ranks);
    }
}

#[test]
fn a_hidden_metric_gives_neither_ranks_nor_statements() {
    let mut found = three_models();
    found.comparisons.clear();
    found.models.iter_mut().for_each(|model| model.overall = None);
    let conclusion = conclude(&found, Vec::new(), Vec::new());
    assert!(conclusion.statements.is_empty());
    assert!(conclusion.models.iter().all(|model| model.ranks.is_none()));
}
