//! Which class a label means, in tasks of every version.

use fieldmark_node_data::LabelMap;
use fieldmark_protocol::manifest::Output;

use super::*;

const IMAGENET: &str = "tabby, tabby cat;laptop, laptop computer;notebook, notebook computer;mountain bike, off-roader;maillot;maillot, tank suit";

fn names(list: &str) -> Vec<String> {
    list.split(';').map(str::to_owned).collect()
}

/// The class of each label, with `;` between them.
fn matched(rules: LabelRules<'_>, labels: &str, classes: &str) -> String {
    let classes = names(classes);
    let class = |label| rules.class(label, &classes).map_or("", String::as_str);
    Vec::from_iter(labels.split(';').map(class)).join(";")
}

fn mapped(entries: &[(&str, &str)]) -> ReadOptions {
    let entries = entries
        .iter()
        .map(|(label, class)| ((*label).to_owned(), (*class).to_owned()));
    ReadOptions {
        label_map: LabelMap::new(entries.collect()),
        ..ReadOptions::default()
    }
}

#[test]
fn a_label_matches_by_what_it_says_and_never_by_position() {
    for (column, labels, classes, expected) in [
        (
            "label",
            "Negative;Very good;neutral",
            "NEGATIVE;very_good",
            "NEGATIVE;very_good;",
        ),
        ("label", "1.0;True;-1;2", "1;0", "1;1;;"),
        ("label", "0;2;3", "LABEL_0;LABEL_1;LABEL_2", "LABEL_0;LABEL_2;"),
        ("label", "A-;a;1-2", "A;B;12", ";A;"),
        (
            "label",
            "Tabby_cat;cat;maillot;tank suit",
            IMAGENET,
            "tabby, tabby cat;;maillot;maillot, tank suit",
        ),
        ("label", "0;1;True;Y;2", "yes;no", "no;yes;yes;yes;"),
        (
            "label",
            "0;1;pos;neutral",
            "NEGATIVE;POSITIVE",
            "NEGATIVE;POSITIVE;POSITIVE;",
        ),
        ("label", "no;Y;F", "0;1", "0;1;"),
        ("label", "0;1;True;yes", "fraud;legit", ";;;"),
        ("label", "0;1;2", "negative;neutral;positive", ";;"),
        (
            "label",
            "1;0;legit;paid",
            "fraud;not fraud",
            "fraud;not fraud;not fraud;",
        ),
        ("is_legit", "1;0", "not fraud;fraud", "not fraud;fraud"),
        (
            "isFraud",
            "1.0;yes;false;2;",
            "fraud;legit",
            "fraud;fraud;legit;;",
        ),
        ("FRAUD_FLAG", "1;0", "legit;fraud;refund", "fraud;"),
        ("is_negative", "1;0", "negative;positive", "negative;positive"),
        ("target", "0;1", "target;other", ";"),
    ] {
        assert_eq!(
            matched(LabelRules::of_column(column), labels, classes),
            expected,
            "{labels} in {column}"
        );
    }
}

#[test]
fn a_map_overrides_every_rule_and_can_drop_a_label() {
    let reading = mapped(&[("1", "no"), ("0", "YES"), ("No", "")]);
    assert_eq!(
        matched(LabelRules::of(&reading), "True;0.0;no;yes", "no;yes"),
        "no;yes;;yes"
    );
}

#[test]
fn a_label_has_every_class_that_its_entry_lists() {
    let (reading, classes) = (mapped(&[("pc", "tablet | laptop|notebook")]), names(IMAGENET));
    let rules = LabelRules::of(&reading);
    assert_eq!(rules.classes("pc", &classes), [&classes[1], &classes[2]]);
    assert_eq!(
        ClassGroups::stated(&rules, &classes).indices(&classes),
        [0, 1, 1, 3, 4, 5]
    );
}

#[test]
fn groups_are_merged_unless_they_share_a_class() {
    let classes = names("a;b;c;d;e");
    for (entries, indices, overlapping) in [
        (&[("x", "b|a"), ("y", "c|d")][..], [1, 1, 2, 2, 4], ""),
        (&[("x", "a|b"), ("y", "b|a")], [0, 0, 2, 3, 4], ""),
        (
            &[("x", "a|b"), ("y", "b|c"), ("z", "d|e")],
            [0, 1, 2, 3, 3],
            "abc",
        ),
        (&[("x", "a|b"), ("y", "b")], [0, 1, 2, 3, 4], "ab"),
        (&[("1", "a|b"), ("2", "b")], [0, 1, 2, 3, 4], "ab"),
        // The model's own codes, which a join adds.
        (&[("x", "a|b"), ("0", "a"), ("1", "b")], [0, 0, 2, 3, 4], ""),
    ] {
        let reading = mapped(entries);
        let groups = ClassGroups::stated(&LabelRules::of(&reading), &classes);
        assert_eq!(groups.indices(&classes), indices, "{entries:?}");
        let found = classes.iter().filter(|class| groups.overlaps(class));
        assert_eq!(found.cloned().collect::<String>(), overlapping, "{entries:?}");
    }
    let reading = mapped(&[("x", "a|b")]);
    let rules = LabelRules::of(&reading);
    let groups = ClassGroups::stated(&rules, &classes).named_after(classes.get(1));
    assert_eq!(groups.indices(&classes), [1, 1, 2, 3, 4]);
    assert!(ClassGroups::with_labels(&rules, &classes, [&names("b")]).has_overlaps());
    let words = ClassGroups::of_words(&rules, []);
    assert_eq!(["a", "b", "c"].map(|word| words.name(word)), ["a|b", "a|b", "c"]);
}

#[test]
fn a_group_has_the_sum_of_its_probabilities_and_the_highest_decision_value() {
    use crate::{Classification, Named};
    let (reading, classes) = (mapped(&[("x", "a|b")]), names("a;b;c"));
    let groups = ClassGroups::stated(&LabelRules::of(&reading), &classes);
    let merged = |logits: [f32; 3], takes_highest| {
        let scores = Classification {
            logits: logits.as_slice().into(),
            named: None,
        };
        Merger::new(&groups, &classes, takes_highest).0.merge(&scores)
    };
    let summed = merged([0.3_f32, 0.3, 0.4].map(f32::ln), false);
    assert!((summed.probabilities().unwrap()[0] - 0.6).abs() < 1e-6);
    assert_eq!(summed.named, Some(Named::Class(1)), "the model predicts c");
    assert_eq!(*merged([1.0, 2.0, 0.0], true).logits, [2.0, 0.0]);
    let never = f32::NEG_INFINITY;
    assert_eq!(*merged([never, never, 0.0], false).logits, [never, 0.0]);
    assert!(
        merged([0.0, f32::NAN, 0.0], false)
            .logits
            .iter()
            .all(|logit| logit.is_nan())
    );
}

#[test]
fn only_a_model_that_was_trained_on_codes_has_them() {
    let model = |classes: &str, datatype: &str| Signature {
        title: "m@1.0.0".into(),
        inputs: Vec::new(),
        strings: Default::default(),
        outputs: vec![Output {
            name: "label".into(),
            datatype: datatype.into(),
            shape: vec![-1],
            role: None,
        }],
        labels: names(classes),
        is_language: false,
        rules: Default::default(),
        requests: Default::default(),
    };
    let codes = |models: &[&Signature], stated| {
        Vec::from_iter(own_codes(models, &mapped(stated), None).into_values())
    };
    let news = model("world;sports;tech", "INT64");
    assert_eq!(codes(&[&news], &[]), news.labels);
    assert_eq!(codes(&[&news], &[("2", "")]), ["world", "sports"]);
    let mut checkpoint = model("world;sports;tech", "FP32");
    checkpoint.requests.takes_parameters = true;
    assert_eq!(codes(&[&news, &checkpoint], &[]), news.labels);
    assert!(codes(&[&news], &[("1", "world")]).is_empty());
    assert!(codes(&[&news, &model("sports;world;tech", "INT64")], &[]).is_empty());
    let churn = model("churn;stay", "INT64");
    assert_eq!(codes(&[&churn], &[]), churn.labels);
    assert!(own_codes(&[&churn], &mapped(&[]), Some("churn")).is_empty());
    for (classes, datatype) in [
        ("sports;tech;world", "BYTES"),
        ("fraud;legit", "INT64"),
        ("1;2;3", "INT64"),
    ] {
        assert!(codes(&[&model(classes, datatype)], &[]).is_empty(), "{classes}");
    }
}

#[test]
fn a_boolean_is_no_index_among_three_classes() {
    let (classes, reading) = (
        names("negative;neutral;positive"),
        mapped(&[("0", "negative"), ("1", "neutral"), ("2", "positive")]),
    );
    assert_eq!(LabelRules::of(&reading).class("1.0", &classes), classes.get(1));
    assert_eq!(LabelRules::of(&reading).class("True", &classes), None);
    assert_eq!(LabelRules::default().class("True", &names("0;1;2")), None);
}

#[test]
fn a_map_to_codes_follows_the_column_or_the_entries_of_those_codes() {
    let (classes, reading) = (names("fraud;legit"), mapped(&[("A", "1"), ("B", "0")]));
    let mut rules = LabelRules::of(&reading);
    assert_eq!(rules.class("A", &classes), None);
    rules.column = ["is_fraud"; 2];
    assert_eq!(
        [rules.class("A", &classes), rules.class("B", &classes)],
        [classes.first(), classes.last()]
    );
    let reading = mapped(&[("A", "1"), ("1", "legit")]);
    assert_eq!(LabelRules::of(&reading).class("A", &classes), classes.last());
}

#[test]
fn near_names_are_found_among_a_thousand_classes() {
    let mut classes = Vec::from_iter((0..1_000).map(|at| format!("species {at}, genus {at}")));
    classes.extend(names(IMAGENET));
    assert_eq!(similar_classes("bike", &classes), ["mountain bike"]);
    assert_eq!(similar_classes("notbook", &classes), ["notebook"]);
    assert!(similar_classes("neutral", &names("NEGATIVE;POSITIVE")).is_empty());
}

#[test]
fn class_1_of_a_numbered_model_is_the_positive_class() {
    let renamed = |own, named, positive| binary_names(&names(own), &names(named), positive);
    for named in ["fraud;legit", "legit;fraud"] {
        assert_eq!(renamed("0;1", named, "fraud").unwrap(), ["legit", "fraud"]);
        assert_eq!(renamed("True;False", named, "fraud").unwrap(), ["fraud", "legit"]);
        assert_eq!(
            [renamed("1;2", named, "fraud"), renamed("0;1", named, "other")],
            [None, None]
        );
    }
    assert_eq!(renamed("0;1", "0;1", "0"), None);
}

#[test]
fn a_whole_number_has_one_class_however_the_reader_spells_it() {
    let classes = "0;1;00;01";
    assert_eq!(matched(LabelRules::default(), "1;1.0;0;0.0", classes), "1;1;0;0");
    let reading = mapped(&[("1", "01"), ("1.0", "00")]);
    assert_eq!(matched(LabelRules::of(&reading), "1;1.0", classes), "01;01");
}

#[test]
fn a_sign_is_part_of_a_label() {
    let rules = LabelRules::default();
    for (label, classes, expected) in [
        ("-1", ["0", "1"], None),
        ("A-", ["A", "A+"], None),
        ("a-", ["A+", "A-"], Some("A-")),
        ("grade -1", ["grade 1", "grade 2"], None),
        ("covid_19", ["COVID-19", "flu"], Some("COVID-19")),
    ] {
        let classes = classes.map(str::to_owned);
        assert_eq!(
            rules.class(label, &classes).map(String::as_str),
            expected,
            "{label}"
        );
    }
}
