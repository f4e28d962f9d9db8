//! Five sites with 10% positives and two models with AUROCs of 0.84 and 0.79, of which one site may have flawed records.

use fieldmark_api::challenges::SiteFlaw;
use fieldmark_node_core::views::simulated;

use super::*;

const SEPSIS: &str = r#"
name = "sepsis"
clean_slice = "all"
models = ["better", "worse"]
committee = ["x", "y"]
epsilon = 4.0
delta = 1e-6
records_max = 5000
window_seconds = 86400
min_batch = 3
reports_expected = 5
metric = "auroc"
classes = ["no", "yes"]
positive = "yes"
slice = [{ name = "all" }]
"#;
const PER_SITE: &str = "per_site = true\n";
const SHARES: &str = "class = [{ name = 'no' }, { name = 'yes', share = [0.05, 0.15] }]\n";

/// With further keys, and the flaw and the records of the third site.
fn study(keys: &str, odd: Option<(SiteFlaw, u32)>, seeds: u64) -> Study {
    let site = |at: usize| {
        let odd = odd.filter(|_| at == 2);
        SiteSpec {
            records: odd.map_or(5_000, |(_, records)| records),
            flaw: odd.map(|(flaw, _)| flaw),
            ..SiteSpec::default()
        }
    };
    let options = PlanOptions {
        sites: (0..5).map(site).collect(),
        assumed: Assumed {
            score: 0.815,
            gap: 0.05,
            ..Assumed::default()
        },
        ..PlanOptions::default()
    };
    let spec: ChallengeSpec = toml::from_str(&format!("{SEPSIS}{keys}")).unwrap();
    let mistakes = Draft(&spec).mistakes();
    assert!(mistakes.is_empty(), "{mistakes:?}");
    let rehearsal = Rehearsal::new(spec, &options, 1, ASSUMED.to_owned()).unwrap();
    rehearsal.run(None, 0..seeds, 0, |_| {}).unwrap()
}

/// The headlines with results for each site, after checking both designs for wrong winners.
fn without_wrong_winner(flaw: SiteFlaw, records: u32) -> HeadlineReport {
    let [_, within] = [("pooled", "", 100), ("per_site", PER_SITE, 200)].map(|(design, keys, seeds)| {
        let headlines = study(keys, Some((flaw, records)), seeds)
            .report()
            .headlines
            .unwrap();
        println!("{flaw:?}, {records} rows, {design}: {headlines:?}");
        assert!(headlines.wrong_winner <= 0.05);
        headlines
    });
    assert!(within.honest_marked.unwrap() <= 0.05);
    within
}

#[test]
#[ignore = "slow: many runs or records"]
fn inverted_labels_are_marked_and_make_no_wrong_winner() {
    let headlines = without_wrong_winner(SiteFlaw::InvertedLabels, 5_000);
    assert!(headlines.flawed_marked.unwrap() >= 0.95);
}

#[test]
#[ignore = "slow: many runs or records"]
fn other_units_make_no_wrong_winner() {
    without_wrong_winner(SiteFlaw::OtherUnits, 5_000);
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_few_chosen_rows_make_no_wrong_winner() {
    without_wrong_winner(SiteFlaw::ChosenRows, 400);
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_full_report_of_chosen_rows_makes_no_wrong_winner() {
    without_wrong_winner(SiteFlaw::ChosenRows, 5_000);
}

#[test]
#[ignore = "slow: many runs or records"]
fn honest_sites_give_an_unqualified_winner_as_planned() {
    let report = study(PER_SITE, None, 300).report();
    println!("{report:#?}");
    let headlines = report.headlines.unwrap();
    assert!(headlines.correct_winner >= 0.8 && headlines.honest_marked.unwrap() <= 0.05);
    let (planned, shown) = (&report.planned, &report.window);
    assert!(shown.covered.unwrap() >= 0.93);
    assert!((planned.neighbours[0].apart - shown.neighbours[0].apart).abs() < 0.07);
    // The plan has the least width, which a spread that appears by chance exceeds.
    let ratio = shown.difference.unwrap() / planned.difference.unwrap();
    assert!((0.95..1.35).contains(&ratio), "{ratio}");
}

#[test]
fn a_report_names_the_marked_site_and_the_models_of_the_file() {
    let study = study(PER_SITE, Some((SiteFlaw::InvertedLabels, 5_000)), 2);
    let headlines = study.report().headlines.unwrap();
    assert_eq!(
        (headlines.flawed_marked, headlines.honest_marked),
        (Some(1.0), Some(0.0))
    );
    let board = simulated::single(&study.rehearsal.challenge, &study.example[0]).unwrap();
    assert!(
        board
            .conclusion()
            .listed_notes()
            .concat()
            .contains("site 3 contradict")
    );
    let plots = board.sites.unwrap().scores;
    let better = plots.iter().find(|plot| plot.model == "better").unwrap();
    assert!((better.sites[2].unwrap().estimate.value - 0.16).abs() < 0.06);
}

#[test]
fn inverted_labels_move_the_class_shares_out_of_their_range() {
    let warned = |odd| {
        study(SHARES, odd, 2)
            .report()
            .headlines
            .map(|headlines| headlines.warned)
    };
    assert_eq!(warned(Some((SiteFlaw::OtherUnits, 5_000))), Some(0.0));
    assert_eq!(warned(Some((SiteFlaw::InvertedLabels, 5_000))), Some(1.0));
}

#[test]
fn every_report_keeps_the_limit_on_the_positives() {
    let keys = format!("{SHARES}positives_max = 300");
    let study = study(&keys, Some((SiteFlaw::InvertedLabels, 5_000)), 1);
    let board = simulated::single(&study.rehearsal.challenge, &study.example[0]).unwrap();
    // Four sites have 500 positives and the inverted one 4,500. The limit does not hide that.
    let share = board.class_shares[1].share.value.to_f64();
    assert!((share - 6_500.0 / 25_000.0).abs() < 0.015, "{share}");
    assert!(
        board.models[0]
            .metrics
            .iter()
            .all(|cell| cell.metric != "average-precision")
    );
}
