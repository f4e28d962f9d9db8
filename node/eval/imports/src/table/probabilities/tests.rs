//! Tables of probabilities, and ground truths under unknown names. A space separates rows.

use fieldmark_eval::Samples;

use crate::testing::{self, assert_noted, codes, summary};

fn read(rows: &str, flags: &str) -> Result<Samples, String> {
    testing::read(&[("t.csv", &rows.replace(' ', "\n"))], flags)
}

/// The first model's probability of a class in each record, in percent.
fn of_class(samples: &Samples, class: &str) -> String {
    let each = samples.records.iter().map(|record| {
        let found = record.answers[0][0].probabilities.as_ref().unwrap();
        let at = found.classes.iter().position(|own| own == class).unwrap();
        format!("{:.0}", found.values[at] * 100.0)
    });
    Vec::from_iter(each).join(" ")
}

/// A table with a label and two different, good probabilities of its second class.
fn classified(header: &str, classes: [&str; 2]) -> String {
    let row = |at: usize| {
        format!(
            " {at},{},0.{}{at},0.{}{at}",
            classes[at % 2],
            1 + at % 2 * 7,
            3 + at % 2 * 3
        )
    };
    format!("id,{header}{}", String::from_iter((0..40).map(row)))
}

#[test]
fn probabilities_are_matched_to_classes_by_name() {
    for (rows, class, expected) in [
        ("label,p_fraud fraud,0.9 legit,0.2", "fraud", "p_fraud 100"),
        (
            "label,p_not_fraud fraud,0.1 legit,0.8",
            "fraud",
            "p_not_fraud 100",
        ),
        ("label,legit,fraud fraud,0.1,0.9 legit,0.8,0.2", "fraud", "t 100"),
        ("label,p1,p0 1.0,0.9,0.1 0.0,0.2,0.8", "1", "t 100"),
        (
            "label,a_p_no,b_p_yes yes,0.1,0.4 no,0.8,0.3",
            "yes",
            "a_p_no 100, b_p_yes 50",
        ),
        (
            "label,a_p_v,a_p_u,b_p_u,b_p_v v,0.9,0.1,0.6,0.4 u,0.2,0.8,0.7,0.3",
            "v",
            "a 100, b 50",
        ),
        (
            "label,p_dog,p_owl,p_cat cat,0.1,0,0.9 dog,0.8,0,0.2",
            "cat",
            "t 100",
        ),
        ("label,a_pred,a_p_cat cat,dog,0.9 dog,dog,0.2", "cat", "a_pred 50"),
        (
            "id,model,label,p_cat 1,a,cat,0.9 2,a,dog,0.2 1,b,cat,0.1 2,b,dog,0.1",
            "cat",
            "a 100, b 50",
        ),
    ] {
        let found = read(rows, "").unwrap_or_else(|error| panic!("{rows}: {error}"));
        assert_eq!(summary(&found), format!("{expected} of 2"), "{rows}");
        assert_eq!(of_class(&found, class), "90 20", "{rows}");
        assert!(
            !found.sample.scores_by_position && codes(&found).is_empty(),
            "{rows}"
        );
    }
    let flags = read("is_fraud,p_fraud,p_legit 1,0.9,0.1 0,0.2,0.8", "--label is_fraud");
    assert_eq!(of_class(&flags.unwrap(), "1"), "90 20");
}

#[test]
fn a_match_by_position_is_stated_and_follows_the_predicted_class() {
    for rows in [
        "label,prediction,score cat,cat,0.9 dog,dog,0.2 dog,cat,0.4",
        "label,prediction,score cat,cat,0.1 dog,dog,0.8 dog,cat,0.6",
        "label,prediction,p_0,p_1 cat,cat,0.1,0.9 dog,dog,0.8,0.2 dog,cat,0.6,0.4",
    ] {
        let found = read(rows, "--label label").unwrap();
        assert_eq!(of_class(&found, "cat"), "90 20 40", "{rows}");
        assert!(found.sample.scores_by_position && codes(&found).is_empty());
    }
    let confidence = read("label,prediction,score 1,1,0.9 0,0,0.8 0,1,0.6", "--label label");
    assert_eq!(of_class(&confidence.unwrap(), "1"), "90 20 60");
    let listed = "label;probs b;[0.1,0.7,0.2] a;[0.5,0.3,0.2] c;[0.1,0.1,0.8]";
    assert!(read(listed, "").unwrap_err().ends_with("--labels a,b,c"));
    assert_noted(
        &read(listed, "--labels a,b,c").unwrap(),
        "matched by position to `a`, `b`, `c`",
    );
    assert_eq!(
        of_class(&read(listed, "--labels c,a,b").unwrap(), "a"),
        "70 30 10"
    );
    let usual = read("label;probs yes;[0.1,0.9] no;[0.8,0.2]", "").unwrap();
    assert_eq!(of_class(&usual, "yes"), "90 20");
    assert!(
        read("label;probs fraud;[0.1,0.9] legit;[0.8,0.2]", "")
            .unwrap_err()
            .contains("--labels")
    );
    let by_rank = "label;prediction;probs b;b;[0.7,0.2,0.1] a;a;[0.5,0.3,0.2] c;c;[0.8,0.1,0.1]";
    assert_eq!(codes(&read(by_rank, "").unwrap()), ["ignored-probabilities"]);
    let numbered = "label;prediction;probs 1;1;[0.7,0.3] 0;0;[0.6,0.4] 0;0;[0.8,0.2]";
    assert_eq!(codes(&read(numbered, "").unwrap()), ["ignored-probabilities"]);
    let error = read(by_rank, "--threshold 0.5").unwrap_err();
    assert!(error.contains("disagree with the predicted classes"), "{error}");
}

#[test]
fn the_class_of_an_unnamed_probability_is_not_guessed() {
    let rows = classified("label,new,old", ["dog", "cat"]);
    assert!(read(&rows, "--label label").unwrap_err().contains("--positive"));
    assert_eq!(
        summary(&read(&rows, "--label label --positive cat").unwrap()),
        "new 100, old 100 of 40"
    );
    let inverted = read(&rows, "--label label --positive dog").unwrap_err();
    assert!(
        inverted.contains("`--labels dog,cat` if it belongs to 'cat'"),
        "{inverted}"
    );
    for (order, expected) in [
        ("dog,cat", "new 100, old 100 of 40"),
        ("cat,dog", "new 0, old 0 of 40"),
    ] {
        let flags = format!("--label label --positive dog --labels {order}");
        assert_eq!(summary(&read(&rows, &flags).unwrap()), expected);
    }
}

#[test]
fn a_ground_truth_is_not_ranked_whatever_its_name() {
    for (name, classes) in [
        ("outcome", ["0", "1"]),
        ("Ausfall", ["no", "yes"]),
        ("diagnosis", ["benign", "malignant"]),
    ] {
        let rows = classified(&format!("{name},model_0,model_1"), classes);
        for flags in ["", "--metric accuracy", "--metric f1"] {
            let error = read(&rows, flags).unwrap_err();
            assert!(error.contains(&format!("`--label {name}`")), "{error}");
        }
        let found = read(&rows, &format!("--label {name}")).unwrap();
        assert_eq!(summary(&found), "model_0 100, model_1 100 of 40");
    }
    for rows in [
        "id,outcome,a,b 1,1,1,0 2,0,0,0",
        "id,sepsis,a_pred 1,1,1 2,0,1",
        "id,sepsis,prob 1,1,0.9 2,0,0.3",
    ] {
        assert!(
            read(rows, "")
                .unwrap_err()
                .contains("looks like the ground truth")
        );
    }
    let undecidable = "id,Ausfall,a,b 1,1,1,0 2,0,0,0";
    assert_noted(&read(undecidable, "").unwrap(), "name it with --label");
    assert!(
        read(undecidable, "--metric recall")
            .unwrap_err()
            .contains("--label")
    );
    let possible = classified("Tier,a,b", ["cat", "dog"]);
    assert!(read(&possible, "").unwrap_err().ends_with("--label Tier"));
    assert_eq!(read(&possible, "--metric score").unwrap().models, ["a", "b"]);
    assert_eq!(
        summary(&read("id,outcome 1,pass 2,fail", "").unwrap()),
        "outcome 50 of 2"
    );
}

#[test]
fn a_missing_probability_excludes_its_record_and_a_missing_class_is_named() {
    let found = read("label,a,b 1,0.9,0.8 1,,0.7 0,0.1,0.6", "--label label").unwrap();
    assert_eq!(summary(&found), "a 100, b 50 of 2");
    assert_noted(&found, "1 of 3 records have no response from a");
    let error = read("label,a 0,0.9 0,0.1", "--label label").unwrap_err();
    assert!(error.contains("only one class"), "{error}");
}
