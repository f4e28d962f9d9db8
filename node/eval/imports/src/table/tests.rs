//! Tables as people save them. In the tables of these tests, a space separates rows.

use fieldmark_eval::Samples;

use crate::testing::{self, assert_noted, codes, summary};

fn tables(files: &[(&str, &str)], flags: &str) -> Result<Samples, String> {
    let texts: Vec<String> = files.iter().map(|(_, rows)| rows.replace(' ', "\n")).collect();
    let files: Vec<(&str, &str)> = files
        .iter()
        .zip(&texts)
        .map(|((name, _), text)| (*name, &**text))
        .collect();
    testing::read(&files, flags)
}

fn table(rows: &str, flags: &str) -> Samples {
    tables(&[("scores.csv", rows)], flags).unwrap_or_else(|error| panic!("{rows}: {error}"))
}

#[track_caller]
fn assert_read(rows: &str, flags: &str, expected: &str) {
    assert_eq!(summary(&table(rows, flags)), expected, "{rows}");
}

#[track_caller]
fn assert_refused(rows: &str, flags: &str, parts: &[&str]) {
    let error = tables(&[("scores.csv", rows)], flags)
        .map(|read| summary(&read))
        .expect_err(rows);
    assert!(parts.iter().all(|part| error.contains(part)), "{rows}: {error}");
}

#[test]
fn the_person_column_groups_records_and_is_not_a_model() {
    let rows = "id,patient,a,b w,1,1,0 x,0,1,1 y,01,0,0 z,,1,0";
    let read = table(rows, "--person patient");
    assert_eq!(summary(&read), "a 75, b 25 of 4");
    let [w, x, y, z] = [0, 1, 2, 3].map(|at| read.records[at].person);
    assert!(w.is_some() && w == y && w != x && z.is_none());
    assert_refused(rows, "--person customer", &["--person", "customer"]);
}

#[test]
fn unlabelled_rows_are_passed_on_with_their_predictions_sites_and_weights() {
    let rows = "id,label,a,b,ward,w 1,x,x,y,1,2 2,,y,x,0,3 3,NA,x,x,1, 4,y,y,y,0,1";
    let read = table(rows, "--site ward --weight w");
    assert_eq!(summary(&read), "a 100, b 50 of 2");
    assert_eq!(read.sample.unlabelled, 2);
    assert_eq!(read.records[0].site.as_deref(), Some("1"));
    let first = &read.unlabelled[0];
    assert_eq!((first.site.as_deref(), first.weight), (Some("0"), Some(3.0)));
    assert_eq!(first.answers[1][0].read.as_deref(), Some("x"));
    assert_read("id,label,a 1,NA,NA 2,EU,EU 3,NA,EU", "", "a 67 of 3");
    assert_read("id,ward,a 1,x,1 1,y,0", "--site ward", "a 50 of 2");
}

#[test]
fn columns_of_scores_are_models() {
    let read = table(
        "id;text;label;gpt2;llama;length a;Hi;ham;1;yes;2 b;Win!;spam;;no;4",
        "",
    );
    assert_eq!(
        (&*summary(&read), &*read.metric),
        ("gpt2 100, llama 100 of 1", "accuracy")
    );
    let first = &read.records[0];
    assert_eq!(
        (first.text.as_deref(), first.truth.as_deref()),
        (Some("Hi"), Some("ham"))
    );
    assert_eq!(
        read.sample.notes,
        [
            "These columns of scores.csv do not look like the other score columns and are ignored: `length`.",
            "1 of 2 records have no response from gpt2 and are excluded."
        ]
    );
    assert_read("id,left,right 1,1,0 2,1,1", "", "left 100, right 50 of 2");
    assert_read(
        "id,a_score,b_score 1,1,0 2,1,1",
        "",
        "a_score 100, b_score 50 of 2",
    );
    assert_read("id,a,b,age 1,1,1,34 2,1,1,51", "", "a 100, b 100 of 2");
    assert_read("id,label,a,a_answer 1,x,1,x 2,y,0,x", "", "a 50 of 2");
}

#[test]
fn rows_without_ids_are_known_by_their_number() {
    let read = table("gpt2;llama 0,5;25%", "");
    assert_eq!(
        (&*summary(&read), &*read.metric),
        ("gpt2 50, llama 25 of 1", "score")
    );
    assert_eq!(read.records[0].id, "1");
    assert_noted(&read, "no `id` column");
    assert_read(",model,score 0,a,1 1,a,1 2,b,0 3,b,1", "", "a 100, b 50 of 2");
    assert_refused("model,accuracy a,0.9 b,0.8", "", &["aggregate"]);
}

/// 60 rows of a table with this header.
fn generated(header: &str, row: fn(usize) -> String) -> String {
    format!("{header} {}", Vec::from_iter((0..60).map(row)).join(" "))
}

fn attributes(samples: &Samples) -> String {
    Vec::from_iter(samples.columns.iter().flatten().cloned()).join(",")
}

#[test]
fn only_named_predictions_are_models() {
    let features = "flag,children,credit_score,risk_score,marital_status,lead_time,work_class,timestamp";
    let rows = generated(&format!("{features},y_pred_proba,y_pred,y"), |at| {
        let (label, predicted) = (at % 2, (at + usize::from(at < 6)) % 2);
        format!(
            "{label},{},{},0.{at}1,single,{at},{label},2026-01-{at},0.{}5,{predicted},{label}",
            at % 3,
            300 + at,
            1 + 7 * predicted
        )
    });
    for flags in [
        "",
        "--label y",
        "--prediction y_pred",
        "--prediction y_pred,y_pred_proba",
    ] {
        let read = table(&rows, flags);
        assert_eq!(summary(&read), "y_pred 90 of 60", "{flags}");
        assert_eq!(attributes(&read), features);
        assert_eq!(read.sample.score_classes, ["0", "1"]);
        assert_noted(&read, "records: `flag`, `children`, `risk_score`, `work_class`.");
    }
    assert_read(&rows, "--metric accuracy", "y_pred 90 of 60");
    assert_read(&rows, "--prediction flag,y_pred", "flag 100, y_pred 90 of 60");
    assert_read(&rows, "--prediction y_pred_proba", "y_pred_proba 90 of 60");
    assert_refused(&rows, "--prediction y --label y", &["another option"]);
    assert_refused(&rows, "--prediction z", &["--prediction", "not found"]);
    assert_refused(&rows.replace(",y ", ",cancelled "), "", &["`y_pred`", "--label"]);
    for name in ["gpt2_pred", "y_pred_xgb", "gpt2_answer", "prediction"] {
        let rows = format!("id,y,{name},a 1,Yes,Yes,No 2,No,No,No");
        assert_read(&rows, "--label y", &format!("{name} 100 of 2"));
    }
    assert_refused(
        "y,y_pred,a 1,fraud,1 0,legit,0",
        "",
        &["no value in `y_pred` is a class of `y`"],
    );
}

#[test]
fn columns_that_resemble_a_model_describe_the_records() {
    let features = "model,new_customer,prediction_horizon,days_since_prediction";
    let rows = generated(&format!("id,{features},new_seconds,old_pred,new_pred,y"), |at| {
        format!(
            "r{at},car{},{},{},{at},3,a,{3},{3}",
            at % 11,
            at % 2,
            at % 7,
            ["a", "b"][at % 2]
        )
    });
    let read = table(&rows, "");
    assert_eq!(summary(&read), "old_pred 50, new_pred 100 of 60");
    assert_eq!(attributes(&read), features);
    let cars = generated("model,price,estimate", |at| {
        format!("{},{at}00,{at}02", ["Golf", "Polo", "Up"][at % 3])
    });
    let read = table(&cars, "--label price --prediction estimate --target value");
    assert_eq!(
        (&*summary(&read), &*attributes(&read)),
        ("estimate 200 of 60", "model")
    );
    assert_read("model,y,y_pred a,x,x a,z,z b,x,x b,z,x", "", "a 100, b 50 of 2");
    let outputs = generated("a,y1,y2,y1_pred,y2_pred", |at| {
        format!("0.{at},{at}.5,{at}0.5,{at}.7,{at}2.5")
    });
    assert_read(&outputs, "--label y2", "y2_pred 200 of 60");
}

#[test]
fn labels_that_a_model_cannot_predict_are_named() {
    fn label(at: usize) -> &'static str {
        ["sad", "glad", "neutral"][at % 3]
    }
    let rows = generated("y,y_pred", |at| format!("{},{}", label(at), label(at % 3 % 2)));
    assert_refused(
        &rows,
        "",
        &["20 of 60 labelled rows", "no model predicts ('neutral')"],
    );
    assert_eq!(
        summary(&table(&rows, "--label-map neutral=neutral")),
        "y_pred 67 of 60"
    );
    let rows = generated("y,a_pred,b_pred", |at| format!("{0},{0},{1}", label(at), at % 3));
    assert_refused(&rows, "", &["no value in `b_pred` is a class of `y`"]);
}

#[test]
fn a_class_called_na_is_scored_in_a_format_with_nulls() {
    let row = |at: usize| {
        let (label, predicted) = if at.is_multiple_of(2) {
            ("EU", "EU")
        } else {
            ("NA", if at == 1 { "NA" } else { "EU" })
        };
        format!("{{\"id\":{at},\"y\":\"{label}\",\"y_pred\":\"{predicted}\"}}\n")
    };
    let read = testing::read(&[("scores.jsonl", &String::from_iter((0..20).map(row)))], "");
    assert_eq!(summary(&read.unwrap()), "y_pred 55 of 20");
}

#[test]
fn a_column_for_each_class_accompanies_a_named_prediction() {
    let header = "income,app_score,is_customer,y_pred_proba_gift_card,y_pred_proba_gold,y_pred_proba_basic,y_pred,y_true";
    let read = table(
        &generated(header, |at| {
            let outputs = ["0.8,0.1,0.1,gift_card", "0.1,0.7,0.2,gold", "0.2,0.2,0.6,basic"][at % 3];
            format!(
                "{at}00,-0.{at},True,{outputs},{}",
                ["gift_card", "gold", "basic"][at % 3 * usize::from(at >= 9)]
            )
        }),
        "",
    );
    assert_eq!(summary(&read), "y_pred 90 of 60");
    assert_eq!(attributes(&read), "income,app_score,is_customer");
    assert_eq!(read.sample.score_classes, ["gift_card", "gold", "basic"]);
}

#[test]
fn whole_prices_are_a_regression_target() {
    let rows = generated("price_new,door_count,y_true,y_pred", |at| {
        format!("{},4,{}.0,{}.0", 90 * at, 100 + at, 102 + at)
    });
    let read = table(&rows, "");
    assert_eq!(
        (&*summary(&read), &*read.metric),
        ("y_pred 200 of 60", "absolute_error")
    );
    assert_eq!(attributes(&read), "price_new,door_count");
    assert_read(&rows, "--target class", "y_pred 0 of 60");
    assert_read(
        &rows.replace("y_pred", "predicted_price"),
        "",
        "predicted_price 200 of 60",
    );
    let stars = "id,label,a,b 1,5,5,4 2,1,1,3";
    assert_read(stars, "--target value", "a 0, b 150 of 2");
    assert_refused("id,label,a 1,low,1", "--target value", &["`low`", "a number"]);
    assert_noted(&table("id,a 1,1", "--target value"), "--target has no effect");
}

#[test]
fn stated_attributes_are_not_models() {
    let rows = generated("id,label,a,b,smoker", |at| {
        format!("{at},{0},{0},1,{1}", at % 2, at / 30)
    });
    assert_read(&rows, "--label label", "a 100, b 50, smoker 50 of 60");
    for (flags, expected) in [
        ("--label label", "a 100, b 50 of 60"),
        ("--metric accuracy", "a 50, b 100 of 60"),
    ] {
        let read = table(&rows, &format!("--attributes smoker {flags}"));
        assert_eq!((&*summary(&read), &*attributes(&read)), (expected, "smoker"));
    }
}

#[test]
fn predictions_beside_their_scores_do_not_replace_them() {
    assert_read(
        "id,label,prediction,correct 1,x,x,1 2,y,y,0",
        "",
        "scores 50 of 2",
    );
    assert_read("id,label,a_pred,a_f1 1,x,x,0.5 2,y,y,0.7", "", "a_f1 60 of 2");
    assert_read("id,reference,a_pred,judge 1,x,u,1 2,y,v,0", "", "judge 50 of 2");
}

#[test]
fn a_label_with_decimal_zeros_is_the_same_class() {
    let read = table("id,label,a 1,1.0,1 2,1,1.00 3,0.0,1", "--label label");
    let labels = Vec::from_iter(read.records.iter().filter_map(|record| record.truth.as_deref()));
    assert_eq!((&*summary(&read), labels), ("a 67 of 3", vec!["1", "1", "0"]));
}

#[test]
fn predictions_are_compared_with_the_ground_truth() {
    let read = table("id;label;gpt2;llama 1;spam;Spam;ham 2;ham;ham; 3;ham;ham;ham", "");
    assert_eq!(summary(&read), "gpt2 100, llama 33 of 3");
    assert_noted(&read, "correct if they equal `label`");
    for (rows, expected) in [
        (
            "id,answer,strong,weak 1,Rome,Rome,Rome 2,Oslo,Oslo,no-idea 3,Bern,Bern,no-idea",
            "strong 100, weak 33 of 3",
        ),
        (
            "id,label,a,b 1,yes,yes,yes 2,maybe,maybe,yes 3,no,no,yes",
            "a 100, b 33 of 3",
        ),
        ("id,label,a,b,age 1,x,x,y,31 2,y,y,y,45", "a 100, b 50 of 2"),
        (
            "id,model,label,prediction 1,a,1,1.0 2,a,0,0.0 1,b,1,0 2,b,0,0",
            "a 100, b 50 of 2",
        ),
        (
            "id,y_true,a_pred,b_pred 1,1,1,0 2,0,0,0",
            "a_pred 100, b_pred 50 of 2",
        ),
        (
            "id,label,response,prediction 1,x,x!,x 2,y,y,x",
            "prediction 50 of 2",
        ),
    ] {
        assert_read(rows, "", expected);
    }
    assert_noted(&table("id,label,a,b 1,x,x,u 2,y,y,v", ""), "are ignored: `b`");
}

#[test]
fn columns_like_the_ground_truth_need_a_flag() {
    for [yes, no] in [["yes", "no"], ["True", "False"], ["1", "0"], ["ja", "nein"]] {
        let rows = format!("id,label,careful,eager 1,{yes},{yes},{yes} 2,{no},{no},{yes}");
        assert_refused(
            &rows,
            "",
            &[
                "(predictions) or scores",
                "`--label label`",
                "`--metric accuracy`",
            ],
        );
        assert_read(&rows, "--label label", "careful 100, eager 50 of 2");
        assert_read(&rows, "--metric accuracy", "careful 50, eager 100 of 2");
    }
    let stars = "id,label,a,b 1,5,5,4 2,1,1,1";
    assert_refused(stars, "", &["--label"]);
    assert_read(stars, "--label label", "a 100, b 50 of 2");
    let confidence = "id,label,prediction,score 1,x,x,0.9 2,y,x,0.9 3,x,x,0.7 4,y,x,0.7";
    assert_refused(confidence, "", &["--label label", "--metric score"]);
    assert_read(confidence, "--label label", "prediction 50 of 4");
    assert_read(confidence, "--metric score", "scores 80 of 4");
    let pycaret = "id,label,prediction_label,prediction_score 1,1,1,0.9 2,0,1,0.9 3,0,0,0.7 4,1,0,0.7";
    for flags in ["", "--label label"] {
        let read = table(pycaret, flags);
        assert!(read.metric == "accuracy" && summary(&read).ends_with(" 50 of 4"));
    }
    let spelled = "id,label,a 1,yes,1 2,no,0";
    assert_noted(&table(spelled, ""), "use `--label label`");
    assert_read(spelled, "--label label", "a 100 of 2");
    assert_read("id,label,correct 1,1,1 2,0,1", "", "scores 100 of 2");
    assert_read("id,answer,a,b 1,0,1,0 2,1,1,1 3,72,1,0", "", "a 100, b 33 of 3");
}

#[test]
fn probabilities_are_not_read_as_scores() {
    for rows in [
        "id,label,a,b 1,1,0.9,0.1 2,0,0.1,0.9 3,0,0.1,0.9 4,0,0.2,0.8",
        "id,label,a,b 1,spam,0.9,0.1 2,ham,0.1,0.9",
        "id,label,a,b 1,1,90,10 2,0,10,90",
        "id,model,label,score 1,a,1,0.9 2,a,0,0.1",
    ] {
        assert_refused(rows, "", &["probabilities or scores", "`--metric score`"]);
        match rows.contains("90") {
            true => assert_refused(rows, "--label label", &["probabilities or scores"]),
            false => assert_eq!(table(rows, "--label label").sample.score_classes.len(), 2),
        }
        assert_eq!(table(rows, "--metric score").metric, "score");
    }
    assert_refused(
        "id,label,a 1,cat,0 2,dog,1",
        "--label label",
        &["class indices or scores"],
    );
    let free_text = "id,reference,a 1,x,0.5 2,y,0.7 3,z,0.9";
    assert_read(free_text, "", "a 70 of 3");
    assert_noted(
        &table(free_text, "--label reference"),
        "not compared with `reference`",
    );
    assert_read("id,label,a_f1 1,1,0.5 2,0,0.7", "", "a_f1 60 of 2");
}

#[test]
fn continuous_predictions_are_scored_by_absolute_error() {
    let rows = "id,label,a,b 1,10.5,10.25,20 2,3.5,3.75,9 3,50.5,50.25,2.5";
    assert_refused(rows, "", &["(predictions) or scores"]);
    for (rows, flags, expected) in [
        (rows, "--label label", "a 25, b 2100 of 3"),
        (rows, "--metric absolute_error", "a 25, b 2100 of 3"),
        (
            "id,y_true,y_pred 1,10,10.5 2,20,18.5 3,NA,1.5",
            "",
            "y_pred 100 of 2",
        ),
        (
            "id,label,a 1,10,12 2,20,20",
            "--metric absolute_error",
            "a 100 of 2",
        ),
    ] {
        let read = table(rows, flags);
        assert_eq!((&*summary(&read), &*read.metric), (expected, "absolute_error"));
    }
    let read = table("id;label;a 1;0,5;0,75 2;0,25;", "--label label");
    assert_eq!(read.records[0].truth.as_deref(), Some("0.5"));
    assert!(read.records[1].answers[0][0].is_unread);
    assert_read(
        "id,answer,a 1,2.5,2.5 2,72,72 3,8,9",
        "--label answer",
        "a 67 of 3",
    );
}

#[test]
fn a_column_that_could_be_a_model_is_not_ignored() {
    for flags in ["", "--metric score", "--scale 0..1"] {
        assert_refused("id,a,b 1,90,0.9 2,80,0.8", flags, &["90", "--scale"]);
    }
    for flags in ["", "--label label", "--metric accuracy"] {
        let rows = "id,label,a,b 1,cat,0,cat 2,dog,1,dog 3,cat,0,dog";
        assert_refused(rows, flags, &["`label` in `b`", "other numbers in `a`"]);
    }
    assert_refused(
        "id,label,a,b 1,1,1,0.2 2,0,0,0.7",
        "--label label",
        &["other numbers in `b`"],
    );
    assert_refused("id,label,a 1,1,1 2,0,0", "", &["`--metric accuracy`"]);
    assert_read("id,a,b,size 1,1,0,340 2,1,1,510", "", "a 100, b 50 of 2");
}

#[test]
fn an_ignored_column_changes_no_score() {
    let points = "id,a,b 1,60,140 2,80,180";
    assert_refused(points, "", &["`b` has numbers up to 180", "--scale"]);
    assert_read(points, "--scale 0..200", "a 35, b 80 of 2");
    let long = "id,model,dropout,points 1,a,0.2,150 1,b,0.5,120";
    assert_refused(long, "", &["`dropout`, `points`", "--metric"]);
    assert_read(long, "--metric points --scale 0..200", "a 75, b 60 of 1");
    assert_read("id,model,size,solved 1,a,340,1 1,b,510,0", "", "a 100, b 0 of 1");
    for (rows, flags) in [
        ("id,a,b 1,60,150 2,80,", "--scale 0..100"),
        ("id,a,b 1,0.5,340 2,1,", ""),
        ("id,a,b 1,1,timeout 2,0,", ""),
        ("id,label,a,b 1,cat,cat,LABEL_0 2,dog,cat,", ""),
        ("id,label,a,b 1,cat,cat,340 2,dog,cat,", ""),
    ] {
        let without: Vec<&str> = rows
            .split(' ')
            .map(|row| row.rsplit_once(',').unwrap().0)
            .collect();
        let read = table(rows, flags);
        assert_eq!(
            summary(&read),
            summary(&table(&without.join(" "), flags)),
            "{rows}"
        );
        assert_noted(&read, "are ignored: `b`");
    }
}

#[test]
fn a_lower_is_better_metric_is_refused_with_a_fix() {
    assert_refused(
        "id,model,loss 1,a,0.1 1,b,0.9",
        "",
        &["`1 - value / maximum`", "`score`"],
    );
    assert_read(
        "id,model,loss,score 1,a,0.1,0.9 1,b,0.9,0.1",
        "",
        "a 90, b 10 of 1",
    );
}

#[test]
fn the_ground_truth_is_not_guessed() {
    let rows = "id,model,answer,expected 1,a,x,x 2,a,x,y";
    assert_refused(rows, "", &["`expected`, `answer`", "--label"]);
    assert_read(rows, "--label expected", "a 50 of 2");
    assert_refused("id,class,label,a 1,x,u,x 2,y,v,y", "", &["--label"]);
    assert_read("id,Wahrheit,a 1,x,x 2,y,x", "--label Wahrheit", "a 50 of 2");
}

#[test]
fn rows_may_name_their_model() {
    let read = table(
        "id;model;latency;correct;f1 1;gpt2;3;1;0.5 1;llama;2;0;0.1 2;gpt2;3;0;0",
        "",
    );
    assert_eq!(
        (&*summary(&read), &*read.metric),
        ("gpt2 100, llama 0 of 1", "accuracy")
    );
    assert_noted(&read, "compared by `correct`");
    for first in ["temperature", "dropout", "f1"] {
        assert_read(
            &format!("id,model,{first},score 1,a,0.2,1 1,b,0.7,0"),
            "",
            "a 100, b 0 of 1",
        );
    }
    let unknown = "id,model,dropout,tone 1,a,0.2,1 1,b,0.7,0";
    assert_refused(unknown, "", &["`dropout`, `tone`", "--metric"]);
    assert_read(unknown, "--metric Tone", "a 100, b 0 of 1");
    assert_read(
        "id,question_id,model,score 1,q,a,1 2,q,b,0",
        "",
        "a 100, b 0 of 1",
    );
    assert_refused(
        "id,model,score 1,a,1 2,,0",
        "",
        &["record `2`", "name of a model"],
    );
}

#[test]
fn a_table_per_model_is_named_after_its_file() {
    assert_read("id;correct 1;✓ 2;✗", "", "scores 50 of 2");
    let files = [("a.csv", "id,score 1,1 2,0"), ("b.csv", "id,score 1,0.5 2,1")];
    assert_eq!(summary(&tables(&files, "").unwrap()), "a 50, b 75 of 2");
}

#[test]
fn metrics_are_not_ranked_as_models() {
    for [one, other] in [
        ["faithfulness", "answer_relevancy"],
        ["tone", "style"],
        ["rouge_l", "tone"],
    ] {
        let rows =
            |first, second| format!("user_input,{one},{other} Q1,{first},{second} Q2,{first},{second}");
        let (new, old) = (rows(0.9, 0.6), rows(0.5, 0.75));
        let files = [("new.csv", &*new), ("old.csv", &*old)];
        let read = tables(&files, &format!("--metric {one}")).unwrap();
        assert_eq!((&*summary(&read), &*read.metric), ("new 90, old 50 of 2", one));
        let error = tables(&files, "").unwrap_err();
        assert!(error.contains("--metric") && error.contains(other), "{error}");
    }
    assert_refused(
        "id,faithfulness,fluency 1,1,0",
        "--metric bleu",
        &["has no metric `bleu`"],
    );
    assert_refused("id,response,tone,style 1,Hi,1,0", "", &["models, or metrics"]);
    let both = "id,a_f1,a_bleu,b_f1,b_bleu 1,0.9,0.1,0.5,0.2";
    assert_refused(both, "", &["`f1`, `bleu`"]);
    assert_read(both, "--metric f1", "a_f1 90, b_f1 50 of 1");
    assert_refused("id,a_wer,b_wer 1,0.1,0.2", "", &["lower-is-better"]);
    let runs = [("x.csv", "id,a,b 1,1,0"), ("y.csv", "id,a,b 1,1,1")];
    assert_eq!(tables(&runs, "--metric accuracy").unwrap().models.len(), 4);
}

#[test]
fn rows_of_different_metrics_are_not_averaged() {
    let rows = "id,model,metric,value 1,a,f1,0.9 1,a,bleu,0.1 1,b,f1,0.5 1,b,bleu,0.3";
    assert_refused(rows, "", &["`bleu`, `f1`", "--metric"]);
    assert_read(rows, "--metric f1", "a 90, b 50 of 1");
}

#[test]
fn a_model_is_not_dropped_for_its_cells() {
    assert_refused(
        "id,a,b 1,1,1 2,0,timeout 3,1,0",
        "",
        &["`b` of record `2` is `timeout`"],
    );
    assert_refused("id,a,b 1,0.5,62.5 2,1,80", "", &["`a`", "`b`", "--scale"]);
    assert_refused("id,a,b 1,1,1 2,0,0 3,1,1 4,1,1 5,0,11", "", &["--scale"]);
    assert_refused("id,a 1,50% 2,75", "", &["mixes percentages"]);
    assert_read("id,a,b 1,5,1 2,3,1", "", "a 75, b 0 of 2");
    assert_noted(
        &table("id,a 1,1 2, 3,0", ""),
        "1 of 3 rows of scores.csv have no score",
    );
}

#[test]
fn means_of_grades_need_their_scale() {
    let rows = "id,large,small 1,4.33,3.33 2,4.67,3 3,5,2.67";
    assert_refused(rows, "", &["2.67 to 5", "1..5", "--scale"]);
    assert_read(rows, "--scale 1..5", "large 92, small 50 of 3");
    assert_read("id,a 1,50% 2,100%", "--scale 0..100", "a 75 of 2");
}

#[test]
fn ids_that_start_again_are_different_records() {
    let rows = |name: &str| format!("{name},id,model,score x,0,a,1 x,1,a,1 x,2,a,1 y,0,a,0");
    for name in ["task", "Subject", "split"] {
        assert_read(&rows(name), "", "a 75 of 4");
    }
    assert_refused(&rows("Fach"), "", &["`--id Fach,id`", "`--id id`"]);
    assert_read(&rows("Fach"), "--id Fach,id", "a 75 of 4");
    assert_read(&rows("Fach"), "--id id", "a 83 of 3");
    assert_refused(&rows("question"), "", &["`--id question,id`"]);
    assert_read(&rows("question"), "--id question,id", "a 75 of 4");
    assert_noted(&table(&rows("epoch"), ""), "averaged as repetitions");
    assert_read(
        "task,id,a,b x,0,1,0 x,1,1,0 y,0,0,1 y,1,1,1",
        "",
        "a 75, b 50 of 4",
    );
    assert_read(
        "id,model,category,score 1,a,ok,1 1,b,typo,0",
        "",
        "a 100, b 0 of 1",
    );
    let files = [
        ("x.csv", "task,id,a,b x,0,1,0 x,1,1,0"),
        ("y.csv", "task,id,a,b y,0,0,1"),
    ];
    assert_eq!(summary(&tables(&files, "").unwrap()), "a 67, b 33 of 3");
}

#[test]
fn configurations_of_a_model_are_not_averaged() {
    let rows = "id,model,temperature,score 1,a,0,1 1,a,0.7,0";
    assert_read(rows, "", "a (temperature 0) 100, a (temperature 0.7) 0 of 1");
    assert_read("id,system,score 1,new,1 1,old,0", "", "new 100, old 0 of 1");
    assert_read("id,a,a 1,1,0", "", "a 100, a.1 0 of 1");
}

#[test]
fn spelling_does_not_change_a_score() {
    assert_read("sep=; id;a;b 1;1;0", "", "a 100, b 0 of 1");
    assert_read(
        "id,label,a 1,café,cafe\u{301} 2,ham,ｈａｍ 3,ham,Ham. 4,C++,C#",
        "",
        "a 75 of 4",
    );
    assert_read("id,model,score 1,é,1 2,e\u{301},0", "", "é 50 of 2");
    assert_refused(
        "id,model,score 1,a,1 2,a.,1 1,b,0 2,b,0 3,a,1",
        "",
        &["1 records for the model `a.`"],
    );
    let tasks = "task,id,model,CORRECT é,0,a,1 y,0,a,0 E\u{301},0,b,1 y,0,b,1";
    let read = table(tasks, "");
    assert_eq!(
        (&*summary(&read), &*read.metric),
        ("a 50, b 100 of 2", "accuracy")
    );
}

#[test]
fn a_row_of_means_is_not_a_record() {
    for id in ["Average", ""] {
        let read = table(&format!("id,a,b 1,1,0 2,1,1 {id},1,0.5"), "");
        assert_eq!(
            (&*summary(&read), &*read.metric),
            ("a 100, b 50 of 2", "accuracy")
        );
        let is_named = |note: &String| note.contains("summary") || note.contains("totals row");
        assert!(read.sample.notes.iter().any(is_named), "{:?}", read.sample.notes);
    }
}

#[test]
fn a_table_without_scores_is_refused_with_its_columns() {
    assert_refused(
        "id;text 1;Hello",
        "",
        &["expected one column per model", "found `id`, `text`"],
    );
}

#[test]
fn a_weight_column_is_not_a_model() {
    let rows = "id,a,b,wt\n1,1,0,1\n2,0,1,0.5\n";
    let (weighted, unweighted) = (table(rows, "--weight wt"), table(rows, ""));
    assert_eq!([&weighted.models, &unweighted.models], [&["a", "b"]; 2]);
    assert_eq!(weighted.records[1].weight, Some(0.5));
    let named = rows.replace("wt", "Sample.Weight");
    assert_eq!(table(&named, "").records, weighted.records);
    let ignored = table(&named, "--weight none");
    assert!(ignored.records[1].weight.is_none() && codes(&ignored).is_empty());
    assert_refused(
        &rows.replace("wt", "survey_weight"),
        "",
        &["--weight none", "--weight survey_weight"],
    );
    for (rows, expected) in [
        ("id,a,b,wt\n1,1,0,1\n2,0,1,-2\n", "record `2` is `-2`"),
        ("id,model,score,wt\n1,a,1,1\n1,b,0,2\n", "another weight"),
    ] {
        let error = tables(&[("scores.csv", rows)], "--weight wt").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_column_that_is_named_as_a_person_is_the_unit() {
    let rows = |name: &str| format!("id,{name},a 1,c1,1 2,c1,1 3,c2,0 4,c3,1");
    for name in ["customer_id", "patientID"] {
        let read = table(&rows(name), "");
        assert_eq!(read, table(&rows(name), &format!("--person {name}")));
        assert!(read.records[0].person.is_some() && read.records[0].person == read.records[1].person);
        assert_eq!(table(&rows(name), "--person none").sample.person_column, None);
    }
    assert_refused(&rows("student"), "", &["--person none", "--person student"]);
    assert_refused("customer_id,account_id,a 1,1,1", "", &["--person account_id"]);
    assert_read(
        "id,teacher,student 1,1,0 2,1,1",
        "",
        "teacher 100, student 50 of 2",
    );
}

#[test]
fn persons_with_one_record_each_identify_the_records() {
    let files = [
        ("a.csv", "customer_id,label,y_pred 7,x,x 8,y,y"),
        ("b.csv", "customer_id,label,y_pred 8,y,y 7,x,y"),
    ];
    let read = tables(&files, "").unwrap();
    assert_eq!((&*read.records[0].id, read.records.len()), ("7", 2));
    assert_read(
        "user_id,model,score 1,a,1 1,a,0 1,b,1 1,b,1",
        "",
        "a 50, b 100 of 2",
    );
}
