//! Tests of `news`: what a subscriber is told.

use fieldmark_ledger::payload::Withdrawal;
use fieldmark_protocol::Kind;
use fieldmark_protocol::issue::{Action, Comment, Issue};

use super::*;
use crate::testing::{Field, Signer, release};

fn model(field: &Field) -> Model {
    Model {
        owner: field.ada.author,
        name: "digits".into(),
    }
}

fn told(field: &Field) -> Vec<News> {
    news(&field.store, &model(field), &field.policy()).unwrap()
}

fn of_kind(news: &[News], kind: NewsKind) -> Vec<&News> {
    news.iter().filter(|item| item.kind == kind).collect()
}

/// What programs of receivers are written against.
#[test]
fn golden_id_of_an_item() {
    let model = Model {
        owner: PublicKey::new([1; 32]),
        name: "digits".into(),
    };
    let id = news_id(NewsKind::Issue, &model, &[&[2; 32]]);
    assert_eq!(id.to_string(), include_str!("golden_id.hex").trim());
    assert_ne!(id, news_id(NewsKind::Comment, &model, &[&[2; 32]]));
}

#[test]
fn releases_withdrawals_and_words_are_told_in_order() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let mut bob = Signer::identity(9);
    let issue = Issue {
        release: first,
        title: "Sevens are ones".into(),
        body: "Every barred seven.".into(),
        slice: None,
        environment: None,
    };
    let issue = bob.say(&mut field.store, Kind::Issue, issue.encode());
    field.ada.clock = bob.clock;
    let close = Comment {
        issue,
        body: "Fixed.".into(),
        action: Action::Close { after: None },
    };
    field.ada.say(&mut field.store, Kind::Comment, close.encode());
    let withdrawal = Withdrawal {
        release: first,
        reason: "barred sevens".into(),
    };
    field
        .ada
        .say(&mut field.store, Kind::Withdrawal, withdrawal.encode());
    let news = told(&field);
    let kinds: Vec<_> = news.iter().map(|item| item.kind).collect();
    assert_eq!(
        kinds,
        [
            NewsKind::Release,
            NewsKind::Issue,
            NewsKind::IssueClosed,
            NewsKind::Withdrawal
        ]
    );
    assert!(
        news[1].title.ends_with("opened an issue: Sevens are ones"),
        "{}",
        news[1].title
    );
    assert_eq!(news[1].path, format!("/issues/{issue}"));
    assert_eq!(news[3].detail, "barred sevens");
    assert_eq!(told(&field), news, "the same ledger tells the same");
}

#[test]
fn a_result_is_told_once_for_each_release_that_stands_in_it() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = field.ada.release(&mut field.store, "2.0.0");
    field.challenge("tills", &[second, first], &["clean"], &[&[90], &[90]]);
    let news = told(&field);
    let results = of_kind(&news, NewsKind::Aggregate);
    assert_eq!(results.len(), 2);
    assert!(results.iter().any(|item| {
        item.title
            .starts_with("digits@2.0.0 was evaluated in tills: accuracy 0.900 [0.8")
    }));
    assert_eq!(results[0].detail, "5 companies");
    assert_eq!(results[0].records.len(), 2, "it cites the shares");
    assert!(of_kind(&news, NewsKind::Regression).is_empty());
}

#[test]
fn a_release_that_fell_on_a_slice_of_the_same_board_is_a_regression() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = field.ada.release(&mut field.store, "2.0.0");
    field.challenge(
        "tills",
        &[first, second],
        &["clean", "low-light"],
        &[&[90, 90], &[95, 60]],
    );
    let news = told(&field);
    let regressions = of_kind(&news, NewsKind::Regression);
    let [item] = regressions.as_slice() else {
        panic!("{news:#?}")
    };
    assert_eq!(
        item.title,
        "digits@2.0.0 is significantly worse than digits@1.0.0 in tills"
    );
    assert!(item.detail.contains("low-light -0.300"), "{}", item.detail);
    assert!(!item.detail.contains("clean"), "{}", item.detail);
    assert!(item.detail.contains("on one leaderboard"), "{}", item.detail);
    assert_eq!((item.release, item.version.as_str()), (second, "2.0.0"));
}

#[test]
fn a_result_names_score_and_worst_slice_and_who_is_missing_since_the_window_before() {
    let mut field = Field::new();
    let release = field.ada.release(&mut field.store, "1.0.0");
    let slices = ["clean", "low-light"];
    field.contributors = (12, 10_000);
    let first = field.challenge("ward-eleven", &[release], &slices, &[&[95, 75]]);
    field.contributors = (11, 8_000);
    let second = field.next("ward-twelve", first, &[release], &slices, &[&[91, 71]]);
    let news = told(&field);
    let results = of_kind(&news, NewsKind::Aggregate);
    let titles: Vec<&str> = results.iter().map(|item| item.title.as_str()).collect();
    let as_on_leaderboard = |id: RecordId| {
        let board = crate::views::board::board(&field.store, &id, &field.policy()).unwrap();
        let row = &board.models[0];
        format!(
            "digits@1.0.0 was evaluated in {}: accuracy {}, worst slice low-light {}",
            board.name,
            row.field.estimate().unwrap(),
            row.worst_score.unwrap()
        )
    };
    assert_eq!(titles, [first, second].map(as_on_leaderboard));
    assert!(titles[1].contains("accuracy 0.810 [") && titles[1].contains("low-light 0.710 ["));
    assert_eq!(results[1].detail, "12 → 11 companies, about 2,000 fewer records");
}

#[test]
fn a_window_without_a_score_is_not_called_an_evaluation() {
    let mut field = Field::new();
    let release = field.ada.release(&mut field.store, "1.0.0");
    field.contributors = (5, 0);
    field.challenge("tills", &[release], &["clean"], &[&[90]]);
    for policy in [field.policy(), TrustPolicy::default()] {
        let news = news(&field.store, &model(&field), &policy).unwrap();
        assert_eq!(
            of_kind(&news, NewsKind::Aggregate)[0].title,
            "digits@1.0.0 has no score in tills: too few records were reported"
        );
    }
}

/// It has no item of its own: subscribers of an earlier program would hear of old results once more.
#[test]
fn a_result_tells_that_a_release_is_better_than_the_one_before() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = field.ada.release(&mut field.store, "2.0.0");
    let slices = ["clean", "low-light"];
    field.challenge("tills", &[first, second], &slices, &[&[90, 60], &[90, 80]]);
    field.challenge("mixed", &[first, second], &slices, &[&[90, 60], &[70, 80]]);
    let news = told(&field);
    let results = of_kind(&news, NewsKind::Aggregate);
    assert_eq!(results.len(), 4);
    let told = |words: &str| results.iter().filter(|item| item.detail.contains(words)).count();
    assert_eq!(
        told("digits@2.0.0 is significantly better than digits@1.0.0 in tills"),
        1
    );
    assert_eq!(
        told("digits@2.0.0 is significantly better on some slices than digits@1.0.0 in mixed"),
        1
    );
    let worse = of_kind(&news, NewsKind::Regression);
    let worse: Vec<&str> = worse.iter().map(|item| item.title.as_str()).collect();
    assert_eq!(
        worse,
        ["digits@2.0.0 is significantly worse than digits@1.0.0 in mixed"]
    );
}

#[test]
fn a_release_measured_without_the_largest_hospital_is_not_called_worse() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    field.contributors = (12, 10_000);
    let window = field.challenge("w0", &[first], &["clean"], &[&[90]]);
    let second = field.ada.release(&mut field.store, "2.0.0");
    field.contributors = (11, 8_000);
    field.next("w1", window, &[second], &["clean"], &[&[86]]);
    assert!(of_kind(&told(&field), NewsKind::Regression).is_empty());
    field.next("w2", window, &[second], &["clean"], &[&[40]]);
    let news = told(&field);
    let [item] = of_kind(&news, NewsKind::Regression)[..] else {
        panic!("{news:#?}")
    };
    assert!(item.detail.contains("12 → 11 companies"), "{}", item.detail);
}

#[test]
fn a_regression_is_reported_with_a_caveat_when_the_volume_grew() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    field.contributors = (12, 7_000);
    let window = field.challenge("w0", &[first], &["clean"], &[&[90]]);
    let second = field.ada.release(&mut field.store, "2.0.0");
    field.contributors = (12, 10_000);
    field.next("w1", window, &[second], &["clean"], &[&[70]]);
    let news = told(&field);
    let [item] = of_kind(&news, NewsKind::Regression)[..] else {
        panic!("{news:#?}")
    };
    assert!(
        item.detail.contains("about 3,000 more records"),
        "{}",
        item.detail
    );
}

#[test]
fn releases_on_different_boards_are_compared_on_slices_of_equal_name_and_it_is_said() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    field.challenge("tills", &[first], &["clean", "blur"], &[&[90, 90]]);
    let second = field.ada.release(&mut field.store, "2.0.0");
    field.challenge("wards", &[second], &["blur", "clean"], &[&[60, 90]]);
    let news = told(&field);
    let regressions = of_kind(&news, NewsKind::Regression);
    let [item] = regressions.as_slice() else {
        panic!("{news:#?}")
    };
    assert!(
        item.title.ends_with("in wards, compared with tills"),
        "{}",
        item.title
    );
    assert!(
        item.detail.starts_with("difference in accuracy: blur -0.300"),
        "{}",
        item.detail
    );
    assert!(
        item.detail.contains("whose companies may differ"),
        "{}",
        item.detail
    );
}

#[test]
fn a_named_parent_comes_before_the_release_published_before() {
    let mut field = Field::new();
    let good = field.ada.release(&mut field.store, "1.0.0");
    let bad = field.ada.release(&mut field.store, "2.0.0");
    let mut third = release("3.0.0");
    third.parent = Some(good);
    let third = field.ada.say(&mut field.store, Kind::Release, third.encode());
    field.challenge("tills", &[good, bad, third], &["clean"], &[&[90], &[50], &[70]]);
    let titles: Vec<_> = told(&field)
        .into_iter()
        .filter(|item| item.kind == NewsKind::Regression)
        .map(|item| item.title)
        .collect();
    assert!(
        titles
            .iter()
            .any(|t| t.starts_with("digits@3.0.0 is significantly worse than digits@1.0.0"))
    );
    assert!(
        titles
            .iter()
            .any(|t| t.starts_with("digits@2.0.0 is significantly worse than digits@1.0.0"))
    );
    assert_eq!(titles.len(), 2, "{titles:?}");
}

#[test]
fn a_variant_is_told_as_one_and_stands_beside_its_parent() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let mut int8 = release("1.0.0+int8");
    int8.parent = Some(first);
    let int8 = field.ada.say(&mut field.store, Kind::Release, int8.encode());
    let second = field.ada.release(&mut field.store, "2.0.0");
    let challenge = field.challenge(
        "tills",
        &[first, int8, second],
        &["clean"],
        &[&[90], &[50], &[70]],
    );

    let news = told(&field);
    let published = of_kind(&news, NewsKind::Release);
    let originals: Vec<_> = published.iter().map(|item| item.variant_of).collect();
    assert_eq!(originals, [None, Some(first), None]);
    assert_eq!(
        published[1].title,
        "digits@1.0.0+int8 was published as a variant of digits@1.0.0"
    );
    // The next version is compared with the original, though the variant came between them.
    let worse = of_kind(&news, NewsKind::Regression);
    assert_eq!(worse.len(), 2, "{worse:#?}");
    assert!(
        worse
            .iter()
            .all(|item| item.title.contains("than digits@1.0.0 in"))
    );

    let board = crate::views::board::board(&field.store, &challenge, &field.policy()).unwrap();
    let beside = board
        .models
        .iter()
        .filter_map(|row| Some((row.release, row.against_parent.as_ref()?)));
    let [(row, against)] = beside.collect::<Vec<_>>()[..] else {
        panic!("{board:#?}")
    };
    assert_eq!((row, against.release), (int8, first));
    let found = &against.difference;
    let [value, lo, hi] = [found.value, found.lo, found.hi].map(crate::views::board::Fixed::to_f64);
    assert!(
        (value + 0.4).abs() < 0.01 && lo < value && value < hi && hi < 0.0,
        "{found:?}"
    );
}

#[test]
fn a_committee_that_the_reader_does_not_accept_raises_no_alarm() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = field.ada.release(&mut field.store, "2.0.0");
    field.challenge("sham", &[first, second], &["clean"], &[&[90], &[10]]);
    let news = news(&field.store, &model(&field), &TrustPolicy::default()).unwrap();
    assert!(of_kind(&news, NewsKind::Regression).is_empty());
    let results = of_kind(&news, NewsKind::Aggregate);
    assert!(
        results[0].detail.contains("does not accept"),
        "{}",
        results[0].detail
    );
    assert!(
        results[0].title.ends_with(" was evaluated in sham"),
        "no score of theirs"
    );
    let trusted = told(&field);
    assert_eq!(
        results[0].id,
        of_kind(&trusted, NewsKind::Aggregate)[0].id,
        "the id is the item's alone"
    );
}

#[test]
fn inputs_that_moved_away_from_the_author_s_data_are_drift() {
    let mut field = Field::new();
    let declared = |version: &str| fieldmark_protocol::release::Release {
        input_reference: vec![500, 500],
        described: false,
        trained: None,
        mark: Default::default(),
        decision: Default::default(),
        origin: None,
        restriction: None,
        languages: Vec::new(),
        ..release(version)
    };
    let payload = declared("1.0.0").encode();
    let steady = field.ada.say(&mut field.store, Kind::Release, payload);
    let payload = declared("2.0.0").encode();
    let shifted = field.ada.say(&mut field.store, Kind::Release, payload);
    field.drift("wards", steady, 52);
    field.drift("tills", shifted, 90);
    let news = told(&field);
    let titles: Vec<&str> = of_kind(&news, NewsKind::Drift)
        .iter()
        .map(|item| item.title.as_str())
        .collect();
    assert_eq!(titles, ["the inputs of digits@2.0.0 have drifted in tills"]);
}

#[test]
fn answers_that_moved_away_from_the_declared_reference_are_drift_and_others_are_not() {
    let mut field = Field::new();
    let declared = |version: &str| fieldmark_protocol::release::Release {
        labels: vec!["one".into(), "seven".into()],
        reference: vec![50, 50],
        ..release(version)
    };
    let payload = declared("1.0.0").encode();
    let steady = field.ada.say(&mut field.store, Kind::Release, payload);
    let payload = declared("2.0.0").encode();
    let shifted = field.ada.say(&mut field.store, Kind::Release, payload);
    field.drift("wards", steady, 52);
    field.drift("tills", shifted, 90);
    let news = told(&field);
    let drifts = of_kind(&news, NewsKind::Drift);
    let [item] = drifts.as_slice() else {
        panic!("{news:#?}")
    };
    assert_eq!(
        item.title,
        "the predictions of digits@2.0.0 have drifted in tills"
    );
    assert!(
        item.detail.contains("population stability index all slices +0."),
        "{}",
        item.detail
    );
}

#[test]
fn a_site_that_contradicts_the_others_is_reported_and_causes_no_regression() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = field.ada.release(&mut field.store, "2.0.0");
    // In the sum of all sites, the second release is worse by 0.14.
    let mut sites: Vec<&[usize]> = vec![&[85, 85]; 4];
    sites.push(&[85, 15]);
    field.per_site("wards", &[first, second], &sites);
    let news = told(&field);
    let result = of_kind(&news, NewsKind::Aggregate)[0];
    assert!(
        result.title.ends_with("within sites (with a warning)"),
        "{}",
        result.title
    );
    assert!(result.detail.contains("site 5 contradict"), "{}", result.detail);
    assert!(of_kind(&news, NewsKind::Regression).is_empty());
}
