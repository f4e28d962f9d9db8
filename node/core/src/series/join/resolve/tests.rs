//! The defaults of a join as tables: requests as JSON, against an earlier choice and the trust in the vendors.

use serde_json::{Value, json};

use super::*;

/// The series is a challenge, a feedback series, or a campaign of this kind.
fn resolved(
    mut request: Value,
    campaign: Option<CampaignKind>,
    earlier: Option<&EarlierChoice>,
    trusts_vendors: bool,
) -> Result<Join, CommandError> {
    request["series"] = json!("s");
    let offered = Offered {
        task: &Task::example(),
        record: RecordId::new([1; 32]),
        challenge: RecordId::new([2; 32]),
        campaign,
        trusts_vendors,
    };
    let resolver = Resolver {
        request: &serde_json::from_value(request).unwrap(),
        offered: &offered,
        earlier,
    };
    resolver.join()
}

/// A standing choice with the dataset `old`, a limit of 7 and a stated label map; without a dataset, with the traffic of `own`.
fn standing(has_dataset: bool, trust_basis: Option<TrustBasis>) -> EarlierChoice {
    EarlierChoice {
        choice: JoinChoice {
            dataset: has_dataset.then(|| "old".to_owned()),
            traffic: Vec::from_iter((!has_dataset).then(|| "own".to_owned())),
            mode: trust_basis.map_or(Mode::Isolated, |_| Mode::Trusted),
            trust_basis,
            budget: has_dataset.then_some(7.0),
            version_windows: None,
            label_map: [("1".to_owned(), "cat".to_owned())].into(),
        },
        is_in_force: true,
        open: true,
        label_map_stated: true,
        awaits_confirmation: false,
    }
}

/// The dataset, the mode, whether that rests on the vendors, and the limit.
fn outline(join: &Join) -> Value {
    json!([join.dataset(), join.mode, join.vendor_trust, join.limit])
}

#[test]
fn a_challenge_takes_its_mode_from_the_vendors_unless_it_is_stated_or_followed() {
    let earlier = standing(true, None);
    let (rows, follow) = (json!({ "dataset": "rows" }), json!({ "follow": true }));
    for (mut request, expected) in [
        (
            json!({ "source": rows, "limit": 3.0 }),
            json!(["rows", "trusted", true, null]),
        ),
        (
            json!({ "source": rows, "mode": "isolated" }),
            json!(["rows", "isolated", false, null]),
        ),
        (
            json!({ "source": rows, "mode": "trusted" }),
            json!(["rows", "trusted", false, null]),
        ),
        (
            json!({ "source": rows, "options": follow, "limit": 3.0 }),
            json!(["rows", "isolated", false, 3.0]),
        ),
        (
            json!({ "options": follow }),
            json!(["old", "isolated", false, 7.0]),
        ),
    ] {
        request["kind"] = json!("challenge");
        let join = resolved(request.clone(), None, Some(&earlier), true).unwrap();
        assert_eq!(outline(&join), expected, "{request}");
    }
}

#[test]
fn a_feedback_series_keeps_its_dataset_unless_an_option_is_about_requests() {
    let dataset = standing(true, None);
    let left = EarlierChoice {
        is_in_force: false,
        ..dataset.clone()
    };
    let (isolated, vendors) = (standing(false, None), standing(false, Some(TrustBasis::Vendors)));
    let (traffic, rows) = (json!({ "traffic": {} }), json!({ "dataset": "rows" }));
    for (source, earlier, trusts_vendors, expected) in [
        (
            &traffic,
            Some(&dataset),
            true,
            json!(["old", "isolated", false, 7.0]),
        ),
        (
            &json!({ "traffic": { "no_population": true } }),
            Some(&dataset),
            true,
            json!(["", "trusted", true, null]),
        ),
        (&traffic, Some(&left), false, json!(["", "isolated", false, null])),
        (&rows, Some(&left), true, json!(["rows", "isolated", false, 7.0])),
        (
            &rows,
            None,
            true,
            json!(["rows", "isolated", false, EPSILON_DEFAULT]),
        ),
        (
            &traffic,
            Some(&isolated),
            true,
            json!(["", "isolated", false, null]),
        ),
        (&traffic, Some(&vendors), true, json!(["", "trusted", true, null])),
        (
            &traffic,
            Some(&vendors),
            false,
            json!(["", "isolated", false, null]),
        ),
    ] {
        let request = json!({ "kind": "feedback", "source": source });
        let join = resolved(request, None, earlier, trusts_vendors).unwrap();
        assert_eq!(outline(&join), expected, "{source} after {earlier:?}");
    }
    let request = json!({ "kind": "feedback", "source": traffic, "limit": 2.0 });
    let Source::Traffic(chosen) = resolved(request, None, Some(&isolated), false).unwrap().source else {
        panic!("traffic stays traffic")
    };
    assert_eq!(chosen.traffic, ["own"]);
    assert_eq!(chosen.budget.epsilon, Some(2.0));
}

#[test]
fn a_campaign_keeps_its_mode_and_limit_and_only_an_improvement_has_a_default_limit() {
    let explicit = standing(true, Some(TrustBasis::Explicit));
    for (kind, mode, earlier, expected) in [
        (
            CampaignKind::Head,
            None,
            None,
            json!(["rows", "trusted", true, null]),
        ),
        (
            CampaignKind::Head,
            None,
            Some(&explicit),
            json!(["rows", "trusted", false, 7.0]),
        ),
        (
            CampaignKind::Additive,
            Some(Mode::Trusted),
            None,
            json!(["rows", "isolated", false, null]),
        ),
        (
            CampaignKind::Correction,
            Some(Mode::Isolated),
            None,
            json!(["rows", "isolated", false, LIMIT_DEFAULT]),
        ),
    ] {
        let request = json!({ "kind": "campaign", "source": { "dataset": "rows" }, "mode": mode });
        let join = resolved(request, Some(kind), earlier, true).unwrap();
        assert_eq!(outline(&join), expected, "{kind:?}");
    }
}

#[test]
fn joining_again_keeps_open_and_a_stated_map_that_it_repeats() {
    let mut earlier = standing(true, None);
    for (dataset, map, is_in_force, is_stated) in [
        ("old", json!({}), true, true),
        ("old", json!({ "1": "cat" }), true, true),
        ("old", json!({ "1": "dog" }), true, false),
        ("rows", json!({ "1": "cat" }), true, false),
        ("old", json!({}), false, false),
    ] {
        earlier.is_in_force = is_in_force;
        let request = json!({ "kind": "feedback", "source": { "dataset": dataset }, "label_map": map });
        let options = resolved(request, None, Some(&earlier), false).unwrap().options;
        assert_eq!(
            [options.open, options.label_map_stated],
            [is_in_force, is_stated],
            "{dataset} {map}"
        );
    }
}

#[test]
fn only_the_confirmation_of_a_paused_consent_with_the_same_data_is_forced() {
    let (traffic, rows) = (json!({ "traffic": {} }), json!({ "dataset": "rows" }));
    for (source, has_dataset, awaits_confirmation, is_forced) in [
        (&traffic, true, true, true),
        (&traffic, false, true, true),
        (&traffic, true, false, false),
        (&rows, true, true, false),
        (&rows, false, true, false),
    ] {
        let earlier = EarlierChoice {
            awaits_confirmation,
            ..standing(has_dataset, None)
        };
        let request = json!({ "kind": "feedback", "source": source });
        let options = resolved(request, None, Some(&earlier), false).unwrap().options;
        assert_eq!(options.force, is_forced, "{source} after {earlier:?}");
    }
}

#[test]
fn a_request_that_contradicts_itself_is_invalid() {
    let (rows, traffic) = (json!({ "dataset": "rows" }), json!({ "traffic": {} }));
    for (request, expected) in [
        (json!({ "kind": "challenge" }), "needs a registered dataset"),
        (
            json!({ "kind": "challenge", "source": rows, "options": { "dry_run": true } }),
            "`stage`",
        ),
        (
            json!({ "kind": "feedback", "source": traffic, "options": { "new_records": true } }),
            "`new_records`",
        ),
        (
            json!({ "kind": "feedback", "source": traffic, "options": { "version_windows": 1 } }),
            "`version_windows`",
        ),
        (
            json!({ "kind": "challenge", "source": rows, "options": { "follow": true }, "scoring": { "hosts": [] } }),
            "isolated mode",
        ),
    ] {
        let error = resolved(request, None, None, false).unwrap_err();
        assert!(
            error.code == "invalid" && error.message.contains(expected),
            "{error:?}"
        );
    }
}
