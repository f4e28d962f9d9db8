//! Files as people, spreadsheets and data frames save them: each gives the clean file's records, or a message with
//! cause and fix.

use super::*;
use crate::{Decimal, ReadOptions, Report, View};

/// The clean file.
const CLEAN: &str =
    "record_id,label,dose,age,site\np1,no,0.5,61,Kiel\np2,yes,1.25,1070,Bonn\np3,no,2.0,35,Kiel\n";

fn written(name: &str, bytes: &[u8]) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, bytes).unwrap();
    (dir, path)
}

fn checked(bytes: &[u8], options: &ReadOptions) -> Result<Report, DataError> {
    let (_dir, path) = written("data.csv", bytes);
    crate::check(&path, options)
}

/// Ids, labels, features and site of every record.
type Plain = Vec<(String, String, Vec<f64>, String)>;

fn records(bytes: &[u8], options: &ReadOptions) -> Result<Plain, DataError> {
    let (_dir, path) = written("data.csv", bytes);
    let plain = |source: Source| {
        let numbers = source.views.get("clean").unwrap().numbers().unwrap().to_vec();
        let site = source
            .attributes
            .get("site")
            .or_else(|| source.attributes.get("Site"));
        (
            source.record_id,
            source.target.to_string(),
            numbers,
            site.cloned().unwrap_or_default(),
        )
    };
    crate::open_with(&path, options)?
        .records()?
        .map(|s| s.map(plain))
        .collect()
}

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

#[test]
fn a_table_of_texts_may_have_a_row_of_units() {
    let errors = |second: &str| {
        let text = format!("id,text,label,amount\n{second}\n1,It broke,refund,5\n2,Too late,delivery,7\n");
        let report = checked(text.as_bytes(), &ReadOptions::default()).unwrap();
        assert_eq!(report.summary.records, 2);
        (
            report.errors.len(),
            report.profile.notes.concat().contains("left out 1 of 3 rows"),
        )
    };
    assert_eq!(
        [",,,$", ",No label,,$", ",,refund,$"].map(errors),
        [(0, false), (0, true), (1, false)]
    );
}

#[test]
fn every_way_to_save_a_table_gives_the_same_records() {
    let expected = records(CLEAN.as_bytes(), &ReadOptions::default()).unwrap();
    assert_eq!(
        expected[1],
        ("p2".into(), "yes".into(), vec![1.25, 1070.0], "Bonn".into())
    );
    let semicolons = CLEAN.replace(',', ";");
    let commas = semicolons.replace('.', ",");
    let lines = |from: &str, to: &str| CLEAN.replace(from, to);
    let after = |line: &str| CLEAN.replacen('\n', &format!("\n{line}\n"), 1);
    let variants: Vec<(&str, Vec<u8>)> = vec![
        ("semicolons", semicolons.clone().into()),
        ("tabs", CLEAN.replace(',', "\t").into()),
        ("bars", CLEAN.replace(',', "|").into()),
        ("a byte order mark", format!("\u{feff}{CLEAN}").into()),
        ("UTF-16, little end first", utf16(&format!("\u{feff}{CLEAN}"), u16::to_le_bytes)),
        ("UTF-16, big end first", utf16(&format!("\u{feff}{CLEAN}"), u16::to_be_bytes)),
        ("CR LF", lines("\n", "\r\n").into()),
        ("CR alone", lines("\n", "\r").into()),
        ("no last line end", CLEAN.trim_end().into()),
        ("other names in the header", lines("record_id,label,dose,age,site", " Record ID , LABEL,dose,age,Site").into()),
        ("usual names of id and truth", lines("record_id,label", "ID,Target").into()),
        ("a title and empty lines", format!("Trial 7, spring\n\n,,,,\n{CLEAN}").into()),
        ("a fence of Markdown", format!("```csv\n{CLEAN}```\n").into()),
        ("empty rows", after(",,,,").replace("\np3", "\n\n , ,,,\np3").into()),
        ("units below the header", after(",,mg,years,").into()),
        ("units with a word for the id", after("unit,,mg,years,-").into()),
        ("a row that adds up", format!("{CLEAN}Total,,3.75,1166,\n").into()),
        ("a row that adds up, elsewhere", format!("{semicolons};Summe;3.75;1166;\n").into()),
        ("trailing separators", lines("\n", ",\n").into()),
        ("trailing separators but in the header", lines("\np", ",\np").into()),
        ("decimal commas", commas.clone().into()),
        ("thousands", commas.replace("1070", "1.070").into()),
        ("thousands and decimal points", semicolons.replace("1070", "1,070").into()),
        ("spaces after separators", CLEAN.replace(',', ", ").into()),
        ("spaces before quotes", CLEAN.replace(',', ", ").replace("Kiel", "\"Kiel\"").replace("label", "\"label\"").into()),
        ("units that are all the same", after(",,-,-,").into()),
        ("quotes", CLEAN.replace("Kiel", "\"Kiel\"").replace("0.5", "\"0.5\"").into()),
        ("row numbers", ",record_id,label,dose,age,site\n0,p1,no,0.5,61,Kiel\n1,p2,yes,1.25,1070,Bonn\n2,p3,no,2.0,35,Kiel\n".into()),
        ("row numbers, saved again", "Unnamed: 0,record_id,label,dose,age,site\n7,p1,no,0.5,61,Kiel\n3,p2,yes,1.25,1070,Bonn\n9,p3,no,2.0,35,Kiel\n".into()),
        ("a header that is repeated", format!("{CLEAN}{}\n", CLEAN.lines().next().unwrap()).into()),
    ];
    for (what, bytes) in variants {
        let found =
            records(&bytes, &ReadOptions::default()).unwrap_or_else(|error| panic!("{what}: {error}"));
        assert_eq!(found, expected, "{what}");
    }
}

/// Files that leave something open, with words of their messages.
fn unclear() -> Vec<(&'static str, Vec<u8>, &'static [&'static str])> {
    let row = |text: &str| text.as_bytes().to_vec();
    vec![
        (
            "a legacy encoding",
            b"record_id,label,a,site\np1,0,1,Kiel\np2,0,1,K\xf6ln\n".to_vec(),
            &["line 3", "--encoding windows-1252"],
        ),
        (
            "an open quote",
            row("record_id,label,a\np1,0,\"1\np2,0,1\n"),
            &["line 2", "quote"],
        ),
        (
            "one sign that may be either",
            row("record_id;label;a\np1;0;1.234\np2;0;5.678\n"),
            &["line 2", "'1.234'", "--decimal"],
        ),
        (
            "both signs",
            row("record_id;label;a\np1;0;1.5\np2;0;2,5\n"),
            &["line 3", "'2,5'", "--decimal"],
        ),
        (
            "a rounded id",
            row("record_id,label,a\n1.58221819562594E+18,0,1\n"),
            &["lost digits", "strings or integers"],
        ),
        (
            "another rounded id",
            row("record_id,label,a\n1582218195625938944.0,0,1\n"),
            &["lost digits"],
        ),
        (
            "a total with a label",
            row("record_id,label,a\np1,1,1\nTotal,1,1\n"),
            &["line 3", "totals row"],
        ),
        (
            "no id",
            row("name,label,a\np1,0,1\n"),
            &["record_id", "name, label, a", "--id"],
        ),
        ("no truth", row("id,outcome,a\np1,0,1\n"), &["label", "--label"]),
        (
            "no numbers",
            row("id,label,review\np1,0,fine\n"),
            &["'review'", "'text'"],
        ),
        (
            "values without a name",
            row("id,label,a,\np1,0,1,0.5\n"),
            &["column 4", "no name"],
        ),
        (
            "a pointer file",
            row("version https://git-lfs.github.com/spec/v1\noid sha256:1\nsize 5\n"),
            &["download it with Git LFS"],
        ),
        ("a workbook", row("PK\u{3}\u{4}xl"), &["workbook", "CSV"]),
        (
            "a gap for a label",
            row("id,label,a\np1,NA,1\n"),
            &["line 2", "--labels"],
        ),
        (
            "a gap",
            row("id,label,a\np1,1,1\np2,1,n/a\n"),
            &["line 3, column 'a'", "--fill"],
        ),
    ]
}

#[test]
fn what_cannot_be_known_is_refused_with_the_fix() {
    for (what, bytes, words) in unclear() {
        let error = records(&bytes, &ReadOptions::default())
            .expect_err(what)
            .to_string();
        assert!(words.iter().all(|word| error.contains(word)), "{what}: {error}");
    }
}

#[test]
fn the_encoding_option_is_advised_only_where_it_applies() {
    let (marked, json) = (
        b"\xef\xbb\xbfid,label,a\n\xf6,0,1\n",
        "{\"id\":\"p\",\"label\":0,\"a\":1}\n",
    );
    for (name, bytes, end) in [
        (
            "a.csv",
            utf16(CLEAN, u16::to_le_bytes),
            "such as --encoding utf-16le or utf-16be",
        ),
        (
            "a.csv",
            marked.to_vec(),
            "line 2: the text is not valid UTF-8; save the file as UTF-8",
        ),
        (
            "a.jsonl",
            utf16(json, u16::to_le_bytes),
            "byte order mark; save the file as UTF-8",
        ),
    ] {
        let (_dir, path) = written(name, &bytes);
        let error = crate::open(&path).unwrap_err().to_string();
        assert!(error.ends_with(end), "{error}");
    }
    let (_dir, path) = written("a.jsonl", &utf16(&format!("\u{feff}{json}"), u16::to_le_bytes));
    assert_eq!(crate::open(&path).unwrap().summary().records, 1);
}

#[test]
fn a_dataset_keeps_the_utf_16_that_only_its_layout_names() {
    let bytes = utf16(CLEAN, u16::to_be_bytes);
    let stated = options(|o| o.encoding = Some("utf-16be".into()));
    let mut known = checked(&bytes, &stated).unwrap().reading;
    known.encoding = None;
    let next = ReadOptions::default().following(&known);
    let expected = records(CLEAN.as_bytes(), &ReadOptions::default()).unwrap();
    for reading in [&known, &next] {
        assert_eq!(records(&bytes, reading).unwrap(), expected);
        let version = checked(&bytes, reading).unwrap().summary.version;
        assert_eq!(version, blake3::hash(&bytes).to_hex().to_string());
    }
    assert_eq!(records(CLEAN.as_bytes(), &next).unwrap(), expected);
}

#[test]
fn stated_encodings_and_signs_are_used() {
    let stated = |encoding: &str| options(|o| o.encoding = Some(encoding.into()));
    let bytes = b"record_id,label,a,site\np1,0,1,K\xf6ln\n";
    assert_eq!(records(bytes, &stated("windows-1252")).unwrap()[0].3, "Köln");
    let unicode = records(
        "record_id,label,a,site\np1,0,1,Köln\n".as_bytes(),
        &stated("latin1"),
    );
    assert!(unicode.unwrap_err().to_string().contains("--encoding utf-8"));
    assert!(
        records(bytes, &stated("klingon"))
            .unwrap_err()
            .to_string()
            .contains("windows-1252")
    );
    let open = b"record_id;label;a\np1;0;1.234\n";
    for (decimal, number) in [(Decimal::Point, 1.234), (Decimal::Comma, 1234.0)] {
        let options = options(|o| o.decimal = Some(decimal));
        assert_eq!(records(open, &options).unwrap()[0].2, [number]);
    }
}

#[test]
fn columns_of_other_names_are_found_or_named() {
    let text = "id,record_id,y,label,a\n7,p1,3,0,1\n8,p2,4,1,1\n";
    let report = checked(text.as_bytes(), &ReadOptions::default()).unwrap();
    assert_eq!(report.summary.columns, ["y", "a"]);
    let notes = report.profile.notes.join("\n");
    assert!(
        notes.contains("'record_id' as the id and 'id'")
            && notes.contains("'label' as the label and passing 'y'"),
        "{notes}"
    );
    let stated = options(|o| (o.id, o.label) = (Some("ID".into()), Some("y".into())));
    let found = records(text.as_bytes(), &stated).unwrap();
    assert_eq!(
        (found[0].0.as_str(), found[0].1.as_str(), found[0].2.as_slice()),
        ("7", "3", [0.0, 1.0].as_slice())
    );
    let error = records(text.as_bytes(), &options(|o| o.id = Some("patient".into())));
    assert!(
        error
            .unwrap_err()
            .to_string()
            .contains("id, record_id, y, label, a")
    );
}

#[test]
fn accents_are_one_letter_however_they_are_stored() {
    let text = "id,label,a\n1,Köln,1\n2,Ko\u{308}ln,2\n";
    let report = checked(text.as_bytes(), &ReadOptions::default()).unwrap();
    assert_eq!(report.summary.labels, ["Köln"]);
    let report = checked(b"id,label,a\n1,good,1\n2,Good,2\n", &ReadOptions::default()).unwrap();
    assert!(
        report
            .profile
            .warnings
            .iter()
            .any(|w| w.contains("'Good' and 'good'"))
    );
}

#[test]
fn ids_and_labels_that_became_numbers_with_a_point_are_the_same() {
    let text = "record_id,label,a\n1000.0,1.0,1\n1001.0,0.0,1\n";
    let found = records(text.as_bytes(), &ReadOptions::default()).unwrap();
    assert_eq!((found[0].0.as_str(), found[0].1.as_str()), ("1000", "1"));
    let kept = records(
        b"record_id,label,a\nr1,1.0,1\nr2,1.1,1\n",
        &ReadOptions::default(),
    )
    .unwrap();
    assert_eq!(kept[0].1, "1.0");
}

#[test]
fn dates_become_one_form_and_are_compared_as_dates() {
    let slices = |text: &str| {
        let options = options(|o| o.slices = vec![rule("new", "visited >= '2026-01-01'")]);
        checked(text.as_bytes(), &options).map(|report| report.summary.slice_records)
    };
    for dates in [
        ["2025-12-20", "2026-02-03"],
        ["20.12.2025", "03.02.2026"],
        ["20/12/2025", "03/02/2026"],
        ["12/20/2025", "02/03/2026"],
        ["2025-12-31 23:59:00", "2026-01-01T00:00:00Z"],
    ] {
        let text = format!("id,label,a,visited\n1,0,1,{}\n2,1,1,{}\n", dates[0], dates[1]);
        assert_eq!(slices(&text).unwrap(), [2, 1], "{dates:?}");
    }
    let error = slices("id,label,a,visited\n1,0,1,01/02/2025\n2,1,1,02/03/2026\n").unwrap_err();
    assert!(error.to_string().contains("use the format 2026-12-20"), "{error}");
}

#[test]
fn votes_need_no_features_and_name_the_words_taken() {
    let votes = options(|o| o.target = TargetKind::Preference);
    let report = checked(
        b"record_id,label,attr.language\nv0,A,de\nv1,Tie,en\nv2,b,de\n",
        &votes,
    )
    .unwrap();
    assert_eq!((report.summary.records, report.summary.labels.len()), (3, 3));
    assert_eq!((report.summary.features, report.profile.identical), (0, 0));
    let report = checked(
        b"record_id,label\nv0,model_a\nv1,tie\nv2,model_b\nv3,model_a\nv4,model_b\nv5,tie (bothbad)\n",
        &votes,
    )
    .unwrap();
    let [error] = report.errors.as_slice() else {
        panic!("{:?}", report.errors)
    };
    let error = error.to_string();
    for words in [
        "line 2",
        "'model_a'",
        "'a', 'b' or 'tie'",
        "similar errors at line 4, line 5, line 6 and in 1 more row; also found 'model_b', 'tie (bothbad)')",
    ] {
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn gaps_are_errors_filled_or_passed_on() {
    let text = "id,label,a,b\n1,0,NA,1\n2,1,3,?\n3,1,,2\n";
    let filled = records(text.as_bytes(), &options(|o| o.fill = Some(-1.0))).unwrap();
    assert_eq!(
        (filled[0].2.as_slice(), filled[1].2[1]),
        ([-1.0, 1.0].as_slice(), -1.0)
    );
    let passed = records(text.as_bytes(), &options(|o| o.fill = Some(f64::NAN))).unwrap();
    assert!(passed[0].2[0].is_nan() && passed[1].2[0] == 3.0);
}

#[test]
fn how_a_file_is_read_stays_with_its_later_versions() {
    let (_dir, path) = written(
        "ward.csv",
        b"ID;target;dose;site\n1;no;0,5;A\n2;yes;1,5;B\n3;no;2,5;A\n",
    );
    let file = crate::open(&path).unwrap();
    let note = serde_json::to_string(file.reading()).unwrap();
    let known = ReadOptions::of_note(&note).unwrap();
    assert_eq!(&known, file.reading());
    assert!(
        file.profile()
            .read
            .contains("UTF-8, delimiter ';', decimal comma; id 'ID', label 'target'")
    );
    // Alone, these rows would say that `site` is a number and leave the sign open.
    std::fs::write(&path, "ID;target;dose;site\n4;no;1.234;7\n5;yes;x;8\n").unwrap();
    let next = ReadOptions::default().following(&known);
    let report = crate::check(&path, &next).unwrap();
    assert_eq!(report.summary.columns, ["dose"]);
    assert_eq!((report.summary.records, report.profile.refused), (1, 1));
    assert_eq!(report.profile.features[0].spread.unwrap().max, 1234.0);
    // Saved by another program, the decimals are looked at anew.
    std::fs::write(&path, "ID,target,dose,site\n4,no,1.5,7\n").unwrap();
    let report = crate::check(&path, &next).unwrap();
    assert_eq!(report.profile.features[0].spread.unwrap().max, 1.5);
}

#[test]
fn dates_of_a_later_version_are_read_in_the_same_order_or_told() {
    let seen = |rows: &str, known: Option<&ReadOptions>| {
        let (_dir, path) = written("visits.csv", format!("id,label,a,day\n{rows}").as_bytes());
        let options = known.map_or_else(ReadOptions::default, |known| {
            ReadOptions::default().following(known)
        });
        let file = crate::open_with(&path, &options)?;
        let reading = file.reading().clone();
        let days = file
            .records()?
            .map(|source| source.map(|source| source.attributes["day"].clone()));
        Ok::<_, DataError>((days.collect::<Result<Vec<String>, _>>()?, reading))
    };
    let (days, known) = seen("1,x,1,20/12/2026\n2,y,1,03/04/2026\n", None).unwrap();
    assert_eq!(days, ["2026-12-20", "2026-04-03"]);
    // By itself the next month would leave the order open.
    assert_eq!(
        seen("3,x,1,05/06/2026\n", Some(&known)).unwrap().0,
        ["2026-06-05"]
    );
    let other = seen("3,x,1,12/20/2026\n", Some(&known)).unwrap_err().to_string();
    assert!(other.contains("'day'") && other.contains("the month"), "{other}");
    // What was open is found once a version tells.
    let (texts, open) = seen("1,x,1,05/06/2026\n", None).unwrap();
    assert_eq!(texts, ["05/06/2026"]);
    assert_eq!(seen("2,x,1,20/12/2026\n", Some(&open)).unwrap().0, ["2026-12-20"]);
}

#[test]
fn attributes_keep_words_and_numbers_as_they_are_meant() {
    let text = "id;label;a;size;smokes;code\n1;x;0,5;1.234;true;007\n2;y;1,5;2,5;false;010\n";
    let (_dir, path) = written("data.csv", text.as_bytes());
    let stated = options(|o| o.attributes = vec!["size".into(), "smokes".into(), "code".into()]);
    let file = crate::open_with(&path, &stated).unwrap();
    let first = file.records().unwrap().next().unwrap().unwrap().attributes;
    let found = ["size", "smokes", "code"].map(|name| first[name].as_str());
    assert_eq!(found, ["1234", "true", "007"]);
}

#[test]
fn a_quote_inside_a_value_opens_none() {
    let text = "id;label;a;note\n1;x;1;long, \"big\n2;y;2;5, \"3 in\n";
    let (_dir, path) = written("data.csv", text.as_bytes());
    assert_eq!(crate::open(&path).unwrap().summary().records, 2);
}

#[test]
fn a_note_of_the_first_release_reads_as_that_release_did() {
    let text = ",record_id,label,a,NaN\n0,1000.0,1.0,2,3\n1,1001.0,0.0,4,5\n";
    let old = ReadOptions::of_note(r#"{"target":"class","fill":null}"#).unwrap();
    let found = records(text.as_bytes(), &old).unwrap();
    assert_eq!(
        found[0],
        ("1000.0".into(), "1.0".into(), vec![0.0, 2.0, 3.0], String::new())
    );
}

#[test]
fn flags_and_words_find_their_place() {
    let report = checked(
        b"id,label,smokes,ward,score\n1,0,True,A1,1\n2,1,False,B2,2\n3,1,True,17,x\n",
        &ReadOptions::default(),
    )
    .unwrap();
    assert_eq!(report.summary.columns, ["smokes", "score"]);
    assert_eq!(report.profile.attributes[0].name, "ward");
    assert_eq!(report.profile.refused, 1);
    assert!(
        report.errors[0].to_string().contains("line 4, column 'score'"),
        "{}",
        report.errors[0]
    );
}

#[test]
fn texts_keep_their_line_breaks_and_others_become_attributes() {
    let (_dir, path) = written(
        "reviews.csv",
        b"id;label;text;stars\r\n1;good;\"fine,\r\n\"\"really\"\"\";5\r\n2;bad;NA;1\r\n",
    );
    let sources: Vec<Source> = crate::records(&path).unwrap().map(Result::unwrap).collect();
    assert_eq!(
        sources[0].views.get("clean").unwrap(),
        &View::Text("fine,\r\n\"really\"".into())
    );
    assert_eq!(sources[1].views.get("clean").unwrap().text(), Some("NA"));
    assert_eq!(sources[0].attributes["stars"], "5");
}

#[test]
fn names_that_are_one_written_in_two_ways_are_told() {
    let text = "record_id,label,group,x\np1,ill,north,1\np2,Ill.,north,2\np3,-1,ｎｏｒｔｈ,3\np4,1,north,4\n";
    let found = checked(text.as_bytes(), &ReadOptions::default()).unwrap();
    let warnings = found.profile.warnings.join("\n");
    assert!(
        warnings.contains("the labels 'Ill.' and 'ill' are treated as different"),
        "{warnings}"
    );
    assert!(
        warnings.contains("the groups 'north' and 'ｎｏｒｔｈ' are treated as different"),
        "{warnings}"
    );
    assert!(!warnings.contains("'-1'"), "{warnings}");
}

#[test]
fn a_word_that_also_means_missing_is_a_word_to_whoever_names_it() {
    let text = "id,label,a,region\n1,x,1,NA\n2,y,2,EU\n3,x,3,\n";
    let (_dir, path) = written("data.csv", text.as_bytes());
    let options = options(|o| {
        o.slices = vec![
            rule("america", "region = 'NA'"),
            rule("elsewhere", "region != 'EU'"),
            rule("unknown", "region is missing"),
        ];
    });
    let file = crate::open_with(&path, &options).unwrap();
    assert_eq!(
        file.summary().slices,
        ["america", "clean", "elsewhere", "unknown"]
    );
    assert_eq!(file.summary().slice_records, [1, 3, 0, 2]);
    assert_eq!(file.profile().attributes[0].missing, 2);
    // Models that know it as a category get it.
    let regions = file
        .records()
        .unwrap()
        .map(|source| source.unwrap().attributes.get("region").cloned());
    assert_eq!(
        regions.collect::<Vec<_>>(),
        [Some("NA".into()), Some("EU".into()), None]
    );
}

#[test]
fn a_label_that_also_means_missing_is_one_where_models_or_other_labels_say_so() {
    let labels = |text: &str, classes: &[&str]| {
        let options = options(|o| o.classes = classes.iter().map(ToString::to_string).collect());
        let report = checked(text.as_bytes(), &options).unwrap();
        (report.summary.labels, report.profile.refused)
    };
    let signs = "id,label,a,quality\n1,+,1,good\n2,-,2,average\n";
    assert_eq!(labels(signs, &[]), (vec!["+".into(), "-".into()], 0));
    let words = "id,label,a\n1,EU,1\n2,NA,2\n";
    assert_eq!(labels(words, &[]), (vec!["EU".into()], 0));
    assert_eq!(labels("id,label,a\n1,EU,1\n2,-,2\n", &[]), (vec!["EU".into()], 1));
    assert_eq!(labels(words, &["EU", "NA"]), (vec!["EU".into(), "NA".into()], 0));
}

#[test]
fn columns_without_any_value_are_left_out_unless_something_stands_for_them() {
    let text = "id,label,a,comment\n1,x,1,\n2,y,2,\n";
    let report = checked(text.as_bytes(), &ReadOptions::default()).unwrap();
    assert_eq!((report.summary.columns.len(), report.profile.refused), (1, 0));
    assert!(
        report.profile.warnings[0].contains("comment"),
        "{:?}",
        report.profile.warnings
    );
    let filled = checked(text.as_bytes(), &options(|o| o.fill = Some(0.0))).unwrap();
    assert_eq!(filled.summary.columns, ["a", "comment"]);
}

#[test]
fn parts_of_a_table_are_read_as_one() {
    let dir = tempfile::tempdir().unwrap();
    let part = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    part("part-0.csv", "a,b,label\n1,2,x\n3,4,y\n");
    part("part-1.csv", "b,a,label\n6,5,x\n8,z,y\n");
    part("_SUCCESS", "");
    let options = options(|o| o.by_row = true);
    let report = crate::check(dir.path(), &options).unwrap();
    assert_eq!((report.summary.records, report.profile.refused), (3, 1));
    let error = report.errors[0].to_string();
    assert!(
        error.contains("part-1.csv: line 3 of part 2, column 'a': found 'z'"),
        "{error}"
    );
    part("part-1.csv", "b,a,label\n6,5,x\n");
    let found: Vec<Source> = crate::open_with(dir.path(), &options)
        .unwrap()
        .records()
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(
        found[2].views.get("clean").unwrap().numbers(),
        Some([5.0, 6.0].as_slice())
    );
    part("part-2.csv", "1,2,x\n");
    let error = crate::open_with(dir.path(), &options).unwrap_err().to_string();
    assert!(
        error.contains("part-2.csv") && error.contains("same header"),
        "{error}"
    );
}

#[test]
fn other_formats_are_refused_with_the_line_that_converts_them() {
    for (name, words) in [
        ("loans.xlsb", "save it as .xlsx"),
        ("loans.xls", "rename it with the extension .csv"),
        ("loans.dta", "pandas.read_stata("),
        ("loans.jsonl", "line 1 is not a valid JSON record"),
        ("loans.tar.gz", "extract"),
        ("loans.xyz", "convert it"),
    ] {
        let (_dir, path) = written(name, b"x");
        let error = crate::open(&path).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}
