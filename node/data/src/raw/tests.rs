//! Tables as they stand.

use super::*;

fn read(name: &str, text: &str) -> RawTable {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    TableFile::new(&path, &ReadOptions::default()).load().unwrap()
}

#[test]
fn rows_are_given_as_they_stand() {
    let found = read(
        "tickets.csv",
        "Tickets of May\n\ntext;label\n\"My card; lost\";card\nNA;\ntext;label\nTotal;\n",
    );
    assert_eq!(found.names, ["text", "label"]);
    let rows: Vec<Vec<Option<&str>>> = found
        .rows
        .iter()
        .map(|row| row.iter().map(Value::as_str).collect())
        .collect();
    assert_eq!(
        rows,
        [vec![Some("My card; lost"), Some("card")], vec![Some("NA"), None]]
    );
    assert_eq!(found.notes.len(), 3, "{:?}", found.notes);
}

#[test]
fn a_title_above_names_in_any_language_is_no_header() {
    let found = read(
        "Anfragen.csv",
        "Kundenanfragen 2026;;\r\n;;\r\nNr;Nachricht;Kategorie\r\n1;Karte weg;Karte\r\n2;;Konto\r\n",
    );
    assert_eq!(found.names, ["Nr", "Nachricht", "Kategorie"]);
    assert_eq!((found.rows.len(), &found.rows[1][1]), (2, &Value::Null));
}

#[test]
fn records_in_json_are_rows_too() {
    let lines =
        "{\"question\":\"1+1?\",\"answers\":[\"2\",\"two\"]}\n\n{\"question\":\"2+2?\",\"level\":3}\n";
    let found = read("sums.jsonl", lines);
    assert_eq!(found.names, ["answers", "question", "level"]);
    assert_eq!(found.rows[1], [Value::Null, "2+2?".into(), 3.into()]);
    let array = read("sums.json", "[{\"question\":\"1+1?\"}]");
    assert_eq!(array.rows, [["1+1?"]]);
}

fn refused(text: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data.csv");
    std::fs::write(&path, text).unwrap();
    TableFile::new(&path, &ReadOptions::default())
        .load()
        .unwrap_err()
        .to_string()
}

#[test]
fn a_table_with_unknown_names_is_found_however_it_is_saved() {
    let expected = read("scores.csv", "item,small,large\nq1,1,0\nq2,0,1\n");
    for text in [
        "Scores of May\n\nitem;small;large\nq1;1;0\nq2;0;1\n",
        "# Exported: today\n# Source: lab\nitem,small,large\nq1,1,0\nq2,0,1\n",
        "Details,Values,\nitem,small,large\nq1,1,0\nq2,0,1\n",
        "item,small,large\n,%,-\nq1,1,0\nq2,0,1\n",
        "sep=;\nitem;small;large\nq1;1;0\nq2;0;1\n",
        "```csv\nitem,small,large\nq1,1,0\nq2,0,1\n```\n",
        "item, small, large\n\"q1\", \"1\", 0\nq2, 0, 1\n",
        "item,small,large,\nq1,1,0,\nq2,0,1,\n",
        "item,small,large\nq1,1,0\nq2,0,1\nMean,0.5,50%\n",
    ] {
        let found = read("scores.csv", text);
        assert_eq!(
            (&found.names, &found.rows),
            (&expected.names, &expected.rows),
            "{text}"
        );
    }
}

#[test]
fn average_may_be_a_label() {
    for text in [
        "text,label,remark\nthe food was fine,average,\nwe loved it,good,\n",
        "label,text,remark\ngood,we loved it,\naverage,the food was fine,\n",
        "question,answer\nproduct,6\nsum,5\n",
    ] {
        assert_eq!(read("reviews.csv", text).rows.len(), 2, "{text}");
    }
}

#[test]
fn a_repeated_name_never_hides_a_column() {
    assert!(refused("question,answer,answer\nq,a,b\n").contains("duplicate column 'answer'"));
    let found = read("quiz.csv", "question,answer,note,note\nq,a,b,c\n");
    assert_eq!((found.names[3].as_str(), found.notes.len()), ("note.1", 1));
}

#[test]
fn a_missing_header_is_named() {
    let error = refused("1,my card was lost today,card\n2,where is my parcel,post\n3,I paid it twice,bill\n");
    assert!(
        error.contains("no header: its first row (1, my card was lost today, card)"),
        "{error}"
    );
}

#[test]
fn shards_and_marked_json_arrays_are_tables() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("part-0.csv", "text,label\na,x\n"),
        ("part-1.csv", "label,text\ny,b\n"),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let found = TableFile::new(folder.path(), &ReadOptions::default())
        .load()
        .unwrap();
    assert_eq!(found.rows, [["a", "x"], ["b", "y"]]);
    assert_eq!(
        read("sums.json", "\u{feff}[{\"question\":\"1+1?\"}]").rows,
        [["1+1?"]]
    );
}
