//! The one join command for every kind: its dry run, its sources, its terms, and series that are open to anyone.

use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::joins::JoinOptions;
use fieldmark_results::Remedy;

use super::*;
use crate::privacy::assumed::Assumed;
use crate::privacy::datasets;
use crate::series::join::Source;

const STANDING: [&str; 4] = ["challenge", "feedback", "dataset", "campaign"];

fn all_kinds() -> impl Iterator<Item = &'static str> {
    STANDING.into_iter().chain(["single"])
}

/// A company while the first window of its series is open.
fn company(kind: &str) -> Company {
    let mut company = Company::knowing(kind, |_| {});
    company.node.now = DUE_MS;
    company.handle(Input::Timer);
    company
}

/// The rows that a join can write.
fn rows(company: &Company) -> Vec<Vec<storage::Entry>> {
    let store = company.node.store();
    let columns = [
        Column::Records,
        Column::Budgets,
        Column::Contributions,
        Column::Datasets,
    ];
    let mut rows = Vec::from_iter(columns.map(|column| store.scan_all(column, b"").unwrap()));
    rows.extend([PREFIX, audit::PREFIX].map(|prefix| store.scan_all(Column::Meta, prefix).unwrap()));
    rows
}

#[test]
fn a_dry_run_of_every_target_writes_nothing_and_agrees_with_the_join() {
    for kind in all_kinds() {
        for change in [Change::Nothing, Change::RemoveTrust] {
            let mut company = company(kind);
            company.apply(change);
            let (join, before) = (company.join_of(kind), rows(&company));
            let checked = company.node.join(join.clone().dry_run());
            assert_eq!(checked.is_ok(), change == Change::Nothing, "{kind}: {checked:?}");
            assert_eq!(rows(&company), before, "{kind}");
            // An enrolment has the time of its command.
            company.node.now -= 1;
            assert_eq!(company.node.join(join), checked, "{kind}");
            assert_eq!(rows(&company) == before, checked.is_err(), "{kind}");
        }
    }
}

#[test]
fn without_data_a_dry_run_checks_the_trust_and_a_join_is_refused() {
    for kind in all_kinds().filter(|kind| *kind != "feedback") {
        let mut company = company(kind);
        let join = Join {
            source: Source::Unchosen,
            ..company.join_of(kind)
        };
        assert_eq!(company.node.join(join.clone()).unwrap_err().code, "invalid");
        assert_eq!(
            company.node.join(join.clone().dry_run()),
            Ok(Joined::Later),
            "{kind}"
        );
        company.apply(Change::RemoveTrust);
        let refusal = company.node.join(join.dry_run()).unwrap_err();
        assert_eq!(
            refusal.remedy.as_deref(),
            Some(&Remedy::TrustAggregator),
            "{kind}"
        );
    }
}

#[test]
fn an_assumed_dataset_is_checked_against_the_budget_that_it_would_get() {
    for kind in all_kinds().filter(|kind| *kind != "feedback") {
        let mut company = company(kind);
        let before = rows(&company);
        let july = datasets::dataset(company.node.store(), "july").unwrap().unwrap();
        // An existing source keeps its budget of 20.
        for (source, epsilon, is_enough) in [
            ("august", 0.1, false),
            ("august", 20.0, true),
            ("july", 0.1, true),
        ] {
            let assumed = Assumed {
                dataset: Dataset {
                    name: "august".into(),
                    source: source.into(),
                    ..july.clone()
                },
                budget: SourceBudget {
                    epsilon: Some(epsilon),
                    ..SourceBudget::default()
                },
                period: None,
            };
            let join = Join {
                source: Source::Assumed(Box::new(assumed)),
                ..company.join_of(kind)
            };
            let code = company
                .node
                .join(join.dry_run())
                .err()
                .map(|error| error.code.to_string());
            assert_eq!(
                code.as_deref(),
                (!is_enough).then_some("budget"),
                "{kind}, {source}"
            );
        }
        assert_eq!(rows(&company), before, "{kind}");
    }
}

#[test]
fn approved_terms_give_the_join_that_was_filed() {
    for kind in all_kinds() {
        let company = company(kind);
        let mut join = company.join_of(kind);
        join.label_map.insert("yes".into(), "cat".into());
        join.options.label_map_stated = true;
        if kind == "dataset" {
            join.options.new_records = true;
            join.options.version_windows = Some(2);
        }
        let preview: JoinPreview = serde_json::from_value(company.preview(kind)).unwrap();
        let data = datasets::dataset(company.node.store(), "july").unwrap().unwrap();
        let data = data.with_label_map(&join.label_map);
        let terms = join.terms(&preview, data.clone().into(), Vec::new(), Vec::new());
        let outside_digest = JoinOptions {
            open: join.options.open,
            label_map_stated: true,
            ..JoinOptions::default()
        };
        let approved = Join::approved(&terms, &preview, outside_digest);
        assert_eq!((approved.target, approved.limit), (join.target, join.limit));
        assert_eq!(approved.dataset(), join.dataset());
        assert_eq!(
            (&approved.label_map, &approved.options),
            (&join.label_map, &join.options)
        );
        assert_eq!(
            approved.terms(&preview, data.into(), Vec::new(), Vec::new()),
            terms
        );
    }
}

#[test]
fn a_stand_in_joins_no_campaign_and_no_challenge() {
    for kind in ["single", "challenge", "campaign"] {
        let mut company = company(kind);
        let view = tasks::task(company.node.store(), &company.batch.task)
            .unwrap()
            .unwrap();
        company.command(Command::Privacy(PrivacyCommand::AddDataset {
            dataset: feedback::stand_in(&view, "served.cats", None),
            sketch: DatasetSketch::default(),
            budget: SourceBudget::default(),
        }));
        let join = Join {
            source: Source::Dataset("served.cats".into()),
            ..company.join_of(kind)
        };
        let refusal = company.node.join(join).unwrap_err();
        assert!(
            refusal.message.contains("only stands for the requests"),
            "{kind}: {refusal}"
        );
    }
}

#[test]
fn a_standing_consent_to_an_open_series_needs_the_owners_statement() {
    for kind in STANDING {
        let mut company = company(kind);
        let before = rows(&company);
        let mut join = company.join_of(kind);
        join.options.open = false;
        let mut shown = join.clone();
        shown.options.dry_run = true;
        let mut refused = vec![join.clone(), join.clone().dry_run(), shown.clone()];
        refused.extend((kind != "feedback").then(|| Join {
            source: Source::Unchosen,
            ..join.clone().dry_run()
        }));
        for join in refused {
            let refusal = company.node.join(join).unwrap_err();
            assert_eq!(refusal.remedy.as_deref(), Some(&Remedy::AcceptOpen), "{kind}");
        }
        company.node.join(shown.dry_run()).unwrap();
        assert_eq!(rows(&company), before, "{kind}");
        company.apply(Change::RemoveTrust);
        let refusal = company.node.join(join).unwrap_err();
        assert_eq!(
            refusal.remedy.as_deref(),
            Some(&Remedy::TrustAggregator),
            "{kind}"
        );
    }
}

#[test]
fn the_statement_is_stored_only_for_a_series_that_is_open() {
    for is_open in [true, false] {
        let listed = [1, 2, 3].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        let mut company = Company::knowing("challenge", |task| {
            if !is_open {
                task.eligibility = Eligibility::List(listed.into());
            }
        });
        company.command(company.join_of("challenge").into());
        let earlier = earlier_choice(company.node.store(), &company.series).unwrap();
        assert_eq!(earlier.unwrap().open, is_open);
    }
}
