//! What a binding says about labels, for each purpose.

use fieldmark_protocol::task::{Contract, ContractClass};

use super::*;

const LOCAL: Purpose<'static> = Purpose::Local {
    positive: None,
    site: None,
};

/// Binds 100 records of each label to models with these classes.
fn bound(labels: &str, models: &[&str], map: &[(&str, &str)], purpose: Purpose<'_>) -> Binding {
    let names = |list: &str| Vec::from_iter(list.split(';').map(str::to_owned));
    let entries = map
        .iter()
        .map(|(label, class)| ((*label).to_owned(), (*class).to_owned()));
    let reading = ReadOptions {
        label_map: LabelMap::new(entries.collect()),
        ..ReadOptions::default()
    };
    let classes = ["a", "b"].iter().zip(models);
    bind(&Facts {
        reading: &reading,
        label_column: ["label"; 2],
        labels: names(labels).into_iter().map(|label| (label, 100)).collect(),
        count: 100 * names(labels).len() as u64,
        features: Vec::new(),
        attributes: Vec::new(),
        records: Records::Unread,
        models: &[],
        classes: classes
            .map(|(owner, list)| Classes::new(owner, &names(list)))
            .collect(),
        purpose,
    })
}

fn codes(binding: &Binding) -> Vec<&str> {
    binding
        .warnings
        .iter()
        .map(|warning| warning.code.as_str())
        .collect()
}

fn task(extra: &Extra) -> Purpose<'_> {
    Purpose::Task {
        extra,
        is_campaign: false,
        trains_network: false,
    }
}

#[test]
fn only_the_label_without_a_class_is_named_and_left_out() {
    for map in [&[][..], &[("neutral", "")]] {
        let found = bound("negative;neutral;positive", &["NEGATIVE;POSITIVE"], map, LOCAL);
        assert_eq!(codes(&found), ["labels-without-class"]);
        let expected = "33% of the records (100 of 300) have another label ('neutral'), which is not a class of a; the score is \
                        that of its 2 classes";
        assert!(found.warnings[0].message.starts_with(expected), "{found:?}");
        assert_eq!(Vec::from_iter(&found.left_out), ["neutral"]);
        assert!(found.refusals.is_empty());
    }
}

#[test]
fn a_record_is_left_out_only_if_no_model_has_its_class() {
    let found = bound("cat;dog;fox;owl", &["cat;dog", "fox;dog;cat"], &[], LOCAL);
    assert_eq!(Vec::from_iter(&found.left_out), ["owl"]);
    assert_eq!(codes(&found), ["labels-without-class", "missing-class"]);
    assert!(found.warnings[1].message.starts_with("a has no class for 'fox'"));
}

#[test]
fn a_new_task_guesses_no_code_and_no_label_refuses_it() {
    let contract = Contract {
        classes: vec![ContractClass::default()],
        ..Contract::default()
    };
    let options = "`--label-map 0=legit,1=fraud` or `--label-map 0=fraud,1=legit`";
    for has_contract in [false, true] {
        let extra = Extra {
            contract: has_contract.then(|| contract.clone().into()),
            ..Extra::default()
        };
        let found = bound("0;1", &["fraud;legit"], &[], task(&extra));
        assert_eq!(
            (codes(&found), !found.refusals.is_empty()),
            (vec!["no-matching-label"], false)
        );
        assert!(found.warnings[0].message.contains(options), "{found:?}");
        assert_eq!(found.suggestions.len(), 2);
    }
}

#[test]
fn local_scores_match_nothing_by_position() {
    assert!(bound("0;1", &["yes;no"], &[], LOCAL).warnings.is_empty());
    for (labels, option) in [
        ("0;1", "--label-map 0=legit,1=fraud"),
        ("1;2", "--label-map 1=legit,2=fraud"),
        ("N;Y", "--label-map N=legit,Y=fraud"),
    ] {
        let found = bound(labels, &["fraud;legit"], &[], LOCAL);
        assert!(found.refusals[0].contains(option), "{found:?}");
    }
}

#[test]
fn a_partial_match_of_codes_refuses_local_scores_but_no_task() {
    let extra = Extra { ..Extra::default() };
    for (labels, classes) in [
        ("1;2", "no;yes"),
        ("0;1;2", "NEGATIVE;POSITIVE"),
        ("1;2;3", "0;1;2"),
        ("ham;junk", "ham;spam"),
    ] {
        let local = bound(labels, &[classes], &[], LOCAL);
        assert!(
            local.refusals[0].contains("may be coded differently"),
            "{local:?}"
        );
        let found = bound(labels, &[classes], &[], task(&extra));
        assert!(found.refusals.is_empty());
        assert_eq!(
            codes(&found),
            ["doubtful-label-match", "labels-without-class"],
            "{labels}"
        );
    }
    let shifted = bound("1;2;3", &["0;1;2"], &[], LOCAL);
    assert_eq!(map_option(&shifted.suggestions[0]), "--label-map 1=0,2=1,3=2");
    assert_eq!(
        codes(&bound("0;1;9", &["0;1"], &[], LOCAL)),
        ["labels-without-class"]
    );
}

#[test]
fn near_names_are_suggested_for_labels_and_for_a_map() {
    let classes = "mountain bike, off-roader;laptop, laptop computer;notebook, notebook computer";
    let found = bound("bike;laptop", &[classes], &[("laptop", "laptop|notbook")], LOCAL);
    assert_eq!(codes(&found), ["labels-without-class"]);
    assert!(
        found.warnings[0]
            .message
            .contains("--label-map 'bike=mountain bike,"),
        "{found:?}"
    );
    assert!(
        found.refusals[0].contains("like 'notbook': 'notebook'"),
        "{found:?}"
    );
}
