//! Consents as release 0.6.0 stored them, which pause if their terms allow what today's defaults forbid.

use fieldmark_api::series::JoinKind;

use super::*;

/// The writes that take a field out of the JSON of all rows of a table.
pub(super) fn without_field(company: &Company, prefix: &[u8], field: &str) -> Batch {
    let mut writes = Batch::new();
    for (key, value) in company.node.store().scan_all(Column::Meta, prefix).unwrap() {
        let mut row: serde_json::Value = serde_json::from_slice(&value).unwrap();
        row.as_object_mut().unwrap().remove(field).unwrap();
        if let Some(choice) = row.get_mut("choice") {
            choice.as_object_mut().unwrap().remove("open");
        }
        writes.put(Column::Meta, key, row.to_string().into_bytes());
    }
    writes
}

fn upgraded(company: &Company) -> Company {
    company.started_after(&without_field(company, b"consents/", "is_confirmed"))
}

/// A company that has joined a series with this minimum batch. The series is open, unless it lists some companies.
fn joined(kind: &str, listed: Option<u8>, min_batch: u32) -> Company {
    let mut company = Company::knowing(kind, |task| {
        task.min_batch = min_batch;
        if let Some(count) = listed {
            // The company's identity has the seed 1.
            let keys = (1..=count).map(|seed| SecretKey::from_seed(&[seed; 32]).public());
            task.eligibility = Eligibility::List(keys.collect());
        }
    });
    company.command(company.join_of(kind).into());
    company
}

fn blocked(company: &Company) -> Option<String> {
    list(company.node.store()).unwrap().remove(0).blocked
}

#[test]
fn a_stored_consent_pauses_only_if_its_series_is_open_or_releases_two_of_more_companies() {
    for kind in ["challenge", "feedback", "dataset"] {
        for (listed, min_batch, cause) in [
            (None, 3, Some("anyone may report to it")),
            (Some(3), 2, Some("a result may have only two companies")),
            (Some(2), 2, None),
            (Some(3), 3, None),
        ] {
            let case = format!("{kind}, {listed:?}, {min_batch}");
            let before = joined(kind, listed, min_batch);
            assert_eq!(blocked(&before), None, "{case}");
            let mut company = upgraded(&before);
            let reason = cause.map(|cause| {
                format!("'cats-in-use' is paused at no cost, because {cause}; join it again to confirm")
            });
            assert_eq!(blocked(&company), reason, "{case}");
            let confirmation = health(company.node.store()).unwrap()[0].confirmation;
            assert_eq!(
                confirmation.map(|join| (join.kind == JoinKind::Challenge, join.needs_open)),
                cause.map(|_| (kind == "challenge", listed.is_none())),
                "{case}"
            );
            let earlier = earlier_choice(company.node.store(), &company.series).unwrap();
            assert_eq!(earlier.unwrap().awaits_confirmation, cause.is_some(), "{case}");
            let is_sent = cause.is_none();
            assert_eq!(
                (company.sends(), company.is_charged()),
                (is_sent, is_sent),
                "{case}"
            );
        }
    }
}

#[test]
fn a_stored_campaign_never_pauses() {
    let mut company = upgraded(&Company::joining("campaign"));
    assert_eq!(blocked(&company), None);
    assert!(company.sends());
}

#[test]
fn only_a_stored_campaign_continues_with_a_part_of_the_unconfirmed_aggregators() {
    for (kind, is_stored, is_sent) in [
        ("campaign", true, true),
        ("campaign", false, false),
        ("challenge", true, false),
    ] {
        let mut before = joined(kind, Some(3), 3);
        let trust = &mut before.node.options.policy.trust;
        trust.aggregators.insert(PublicKey::new([0x63; 32]));
        let mut company = match is_stored {
            true => upgraded(&before),
            false => before.started_after(&Batch::new()),
        };
        assert_eq!(company.sends(), is_sent, "{kind}, {is_stored}");
    }
}

#[test]
fn a_report_that_was_under_way_at_the_upgrade_still_leaves() {
    let mut company = Company::joining("challenge");
    while !company.is_charged() {
        company.step();
    }
    let mut company = upgraded(&company);
    assert!(blocked(&company).is_some() && company.sends());
}

#[test]
fn joining_again_confirms_a_consent_and_reports_to_the_window_that_it_skipped() {
    for kind in ["challenge", "feedback", "dataset"] {
        let mut company = upgraded(&joined(kind, None, 2));
        company.step();
        let reason = skipped(company.node.store(), company.batch).unwrap().unwrap();
        assert!(reason.contains("is paused"), "{kind}: {reason}");
        company.command(company.join_of(kind).into());
        assert_eq!(blocked(&company), None, "{kind}");
        assert!(company.sends(), "{kind}");
        let row = list(company.node.store()).unwrap().remove(0);
        assert_eq!((row.windows_joined, row.skipped.len()), (1, 0), "{kind}");
    }
}

#[test]
fn joining_a_later_listed_window_does_not_confirm_an_earlier_open_one() {
    let before = joined("feedback", None, 3);
    for (mut company, is_covered) in [(before.restarted(), true), (upgraded(&before), false)] {
        let first = series::windows(company.node.store(), &company.series)
            .unwrap()
            .remove(0);
        let keys = (1..=3).map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        let mut next = first.task.task.with_window(160_000, 200_000);
        next.window = 1;
        next.eligibility = Eligibility::List(keys.collect());
        let operator = SecretKey::from_seed(&[OPERATOR; 32]);
        let task = company.node.learn(&operator, Kind::Task, next.encode());
        let challenge = Challenge {
            task,
            previous: Some(company.series),
            ..first.challenge.challenge
        };
        company.hear(OPERATOR, Kind::Challenge, challenge.encode());
        company.command(Join::with_traffic(task, TrafficChoice::default()).into());
        assert_eq!(blocked(&company), None);
        assert!(!company.sends() || is_covered);
        assert_eq!(company.is_charged(), is_covered);
    }
}
