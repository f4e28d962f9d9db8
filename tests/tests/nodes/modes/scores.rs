//! `challenge join --scores`: scores that another tool computed.

use std::fmt::Write as _;
use std::fs;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium};
use serde_json::json;

use super::relay::joined;
use super::{ACME, EXAMPLE, GLOBEX, TICKETS, join, mentions, refused, row, with_classifier, write_tickets};

/// Writes `scores.csv` for a company's tickets; those without cells get no row.
fn write_scores(
    network: &Consortium,
    company: &str,
    columns: &str,
    cells: fn(usize) -> &'static str,
) -> Result<()> {
    let mut table = format!("id,{columns}\n");
    // Rows are matched by id, not by position.
    for at in (0..TICKETS + 5).rev().filter(|at| !cells(*at).is_empty()) {
        writeln!(table, "{company}-{at},{}", cells(at))?;
    }
    Ok(fs::write(network.path("scores.csv"), table)?)
}

#[test]
fn supplied_scores_are_matched_by_id_and_clamped() -> Result<()> {
    let network = Consortium::start()?;
    write_tickets(&network, EXAMPLE)?;
    let keys = "models = ['external:large', 'external:small']\nmetric = 'supplied'\nscore_range = [1, 5]\n\
        scoring = 'stars from the customer'\nrecords_max = 100\nwindow_seconds = 600";
    network.create("stars", keys)?;
    for options in ["", "--trust-models"] {
        refused(&network, ACME, &join(ACME, "stars", options), &["--scores"])?;
    }

    write_scores(&network, GLOBEX, "large,small", |at| {
        if at < TICKETS { "5,3" } else { "" }
    })?;
    let (complete, _) = joined(&network, GLOBEX, &join(GLOBEX, "stars", "--scores scores.csv"))?;
    // What the best score adds.
    let steps = complete.values[1] / 100;
    assert!(steps > 1, "{complete:?}");
    assert_eq!(complete.values[..3], [100, 100 * steps, 50 * steps]);

    write_scores(&network, ACME, "small,large", |at| match at {
        0..10 => "",
        10..30 => "-7,1000",
        30..TICKETS => "3,5",
        _ => "5,5",
    })?;
    let (sums, output) = joined(&network, ACME, &join(ACME, "stars", "--scores scores.csv"))?;
    assert_eq!(sums.values[..3], [100, 90 * steps, 35 * steps]);
    assert_eq!(
        sums.counts["models"][0],
        json!({ "model": "external:large", "failed": 10 })
    );
    mentions(
        &output,
        &["(5 in all)", "40 scores are outside", "10 of 100 records"],
    )?;

    let board = network.board("stars")?;
    assert_eq!(
        (&board["metric"], &board["contributors"]),
        (&json!("supplied"), &json!(2))
    );
    assert_eq!(
        row(&board, "external:small")?["origin"],
        "computed by the contributors"
    );
    assert!(
        board["notices"].to_string().contains("stars from the customer"),
        "{board}"
    );
    for company in COMPANIES {
        assert_eq!(network.charges(company)?, 1);
    }
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn scores_stand_in_for_the_models_of_an_accuracy_challenge_at_the_same_charge() -> Result<()> {
    let network = with_classifier()?;
    let keys = "models = ['keywords']\nrecords_max = 100\nwindow_seconds = 600";
    network.create("plain", keys)?;
    network.create("probabilities", &format!("{keys}\nmetric = 'brier-score'"))?;
    network.ask(ACME, "data add acme.csv --name tickets")?;
    let evaluated = network.ask(
        ACME,
        "evaluate keywords --dataset acme.csv --predictions scores.csv",
    )?;
    let line = join(ACME, "probabilities", "--scores scores.csv");
    refused(&network, ACME, &line, &["scores do not contain"])?;
    let (sums, _) = joined(&network, ACME, &join(ACME, "plain", "--scores scores.csv"))?;
    let accuracy = sums.values[1] as f64 / sums.values[0] as f64;
    let expected = evaluated["models"][0]["score"].as_f64();
    assert!(
        expected.is_some_and(|expected| (accuracy - expected).abs() < 1e-6),
        "{sums:?} {evaluated}"
    );

    network.ask(GLOBEX, &join(GLOBEX, "plain", "--trust-models"))?;
    assert_eq!(network.board("plain")?["contributors"], 2);
    let [acme, globex] = COMPANIES.map(|company| network.ask(company, "budget"));
    let spent = acme?["budgets"][0]["epsilon_spent"].as_f64();
    assert!(spent > Some(0.0));
    assert_eq!(spent, globex?["budgets"][0]["epsilon_spent"].as_f64());
    Ok(())
}
