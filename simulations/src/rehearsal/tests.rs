//! A rehearsed challenge.

use fieldmark_node_core::specs::challenges::Draft;

use super::*;

mod sites;

const WARDS: &str = r#"
name = "wards"
clean_slice = "clean"
models = ["hare", "tortoise", "snail"]
committee = ["x", "y", "z"]
epsilon = 2.0
delta = 1e-6
records_max = 2000
window_seconds = 86400
min_batch = 4
[[slice]]
name = "clean"
[[slice]]
name = "low-light"
"#;

fn rehearsal(change: impl Fn(&mut SiteSpec)) -> Rehearsal {
    let site = |(at, records): (usize, u32)| {
        let mut site = SiteSpec {
            site: format!("ward-{at}"),
            records,
            ..SiteSpec::default()
        };
        change(&mut site);
        site
    };
    let sizes = [80, 110, 150, 200, 260, 340, 430, 560, 720, 950, 1_400, 2_000];
    let options = PlanOptions {
        sites: sizes.into_iter().enumerate().map(site).collect(),
        ..PlanOptions::default()
    };
    let spec = toml::from_str(WARDS).unwrap();
    Rehearsal::new(spec, &options, 3, "assumed".to_owned()).unwrap()
}

#[test]
fn a_study_in_parts_has_the_bytes_of_the_whole() {
    let rehearsal = rehearsal(|_| {});
    let run = |seeds| rehearsal.run(None, seeds, 2, |_| {}).unwrap();
    let text = |study: &Study| serde_json::to_string(study).unwrap();
    let whole = run(1..61);
    let again = |study: Study| serde_json::from_str(&text(&study)).unwrap();
    let parts = vec![again(run(41..61)), again(run(1..26)), again(run(26..41))];
    assert_eq!(text(&Study::merge(parts).unwrap()), text(&whole));
    let twice = Study::merge(vec![run(1..3), run(2..4)]).unwrap_err();
    assert!(twice.to_string().contains("seed 2"), "{twice}");
}

#[test]
fn sites_that_stay_the_same_raise_no_alarm_and_missing_ones_hardly_any() {
    for dropout in [0.0, 0.15] {
        // The largest sites are also the hardest.
        let rehearsal = rehearsal(|site| {
            site.dropout = dropout;
            site.bias = -f64::from(site.records) / 20_000.0;
        });
        let report = rehearsal.run(None, 0..200, 2, |_| {}).unwrap().report();
        assert!(report.false_alarms.unwrap() < 0.03, "{dropout}: {report:#?}");
        assert!(
            report.window.covered.unwrap() > 0.93 && report.window.ranks.unwrap() > 0.93,
            "{report:#?}"
        );
        let (planned, found) = (report.planned.field.unwrap(), report.window.field.unwrap());
        assert!((planned / found - 1.0).abs() < 0.1, "{dropout}: {report:#?}");
    }
}

#[test]
fn a_dishonest_site_shows_in_coverage_and_late_ones_in_the_count() {
    let rehearsal = rehearsal(|site| {
        site.dishonest = site.site == "ward-0";
        site.hours = Some(12.0);
    });
    let report = rehearsal.run(None, 0..50, 2, |_| {}).unwrap().report();
    // A day has two half-lives.
    assert!((report.late / 12.0 - 0.25).abs() < 0.05, "{report:#?}");
    assert!(report.window.covered.unwrap() < 0.5, "{report:#?}");
    assert!(Draft(&rehearsal.challenge).plan(&PlanOptions::default()).is_ok());
}

#[test]
fn a_ranking_metric_is_simulated_as_planned() {
    for keys in [
        "metric = 'auroc'\npositive = 'yes'",
        "metric = 'rmse'\ntarget_range = [0, 1000]",
    ] {
        let options = PlanOptions {
            sites: vec![
                SiteSpec {
                    records: 2_000,
                    ..SiteSpec::default()
                };
                8
            ],
            assumed: Assumed {
                score: 0.7,
                gap: 0.25,
                ..Assumed::default()
            },
            ..PlanOptions::default()
        };
        let spec = ChallengeSpec {
            epsilon: 8.0,
            ..toml::from_str(&format!("{keys}{WARDS}")).unwrap()
        };
        let rehearsal = Rehearsal::new(spec, &options, 1, ASSUMED.to_owned()).unwrap();
        let report = rehearsal.run(None, 0..20, 1, |_| {}).unwrap().report();
        let (planned, shown) = (&report.planned, &report.window);
        assert!(
            (shown.field.unwrap() / planned.field.unwrap() - 1.0).abs() < 0.1,
            "{report:?}"
        );
        assert!(
            shown.covered > Some(0.85) && shown.ranks == Some(1.0),
            "{report:?}"
        );
        assert!(
            planned.neighbours[0].apart > 0.99 && shown.neighbours[0].apart > 0.99,
            "{report:?}"
        );
    }
}
