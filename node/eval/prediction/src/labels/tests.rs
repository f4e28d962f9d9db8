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
fn tasks_before_version_13_keep_their_matches() {
    let released = |column| LabelRules::of_column(column).under(&Extra::default());
    for (rules, labels, classes, expected) in [
        (
            released("label"),
            "0;1.0;True;2;FRAUD",
            "fraud;legit",
            "fraud;legit;legit;;fraud",
        ),
        (released("label"), "0;1;Y", "yes;no", "yes;no;"),
        (released("label"), "1;0", "1.0;2.0", "1.0;"),
        (released("label"), "tabby;0", IMAGENET, ";tabby, tabby cat"),
        (released("is_fraud"), "1;no;Y", "fraud;legit", "fraud;legit;"),
        (released("label").by_name(), "0;1;NO", "no;yes", ";;no"),
    ] {
        assert_eq!(matched(rules, labels, classes), expected, "{labels}");
    }
    let order = names("neg;pos");
    let declared = LabelRules {
        order: &order,
        ..released("label")
    };
    assert_eq!(matched(declared, "neg;pos", "bad;good"), "bad;good");
    assert_eq!(matched(declared.in_rounds(), "neg;pos", "bad;good"), ";");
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
fn any_class_of_a_label_is_correct_and_the_first_is_its_ground_truth() {
    let (reading, classes) = (mapped(&[("pc", "tablet | laptop|notebook")]), names(IMAGENET));
    let rules = LabelRules::of(&reading);
    assert_eq!(rules.classes("pc", &classes), [&classes[1], &classes[2]]);
    let credited = |label: &str, predicted: usize| {
        let logits = (0..classes.len()).map(|at| f32::from(at == predicted)).collect();
        let prediction = Prediction::Class(classes.as_slice().into(), Classification { logits, named: None });
        Some(rules.credited(label, &prediction)?.text()?.into_owned())
    };
    assert_eq!(credited("pc", 2).as_ref(), Some(&classes[1]));
    assert_eq!(
        [
            credited("pc", 0),
            credited("laptop", 2),
            credited("laptop|notebook", 2)
        ],
        [None, None, None]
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
