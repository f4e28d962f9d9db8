//! Workbooks as people keep them.

use std::io::{Cursor, Write as _};
use std::path::PathBuf;

use tempfile::TempDir;

use super::sheet::letters;
use crate::{ReadOptions, Source, TableFile, open_with};

const TICKETS: &str = "id|text|label\n1|card lost|card\n2|no parcel|post";
/// Number formats by style: general, date and time, time, duration, percentage, leading zeros, a percent sign as a label.
const STYLES: &str = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="000"/>
    <numFmt numFmtId="165" formatCode="0&quot;%&quot;"/></numFmts><cellXfs><xf numFmtId="0"/><xf numFmtId="22"/><xf numFmtId="21"/>
    <xf numFmtId="46"/><xf numFmtId="9"/><xf numFmtId="164"/><xf numFmtId="165"/></cellXfs></styleSheet>"#;

fn archive(entries: &[(String, String)]) -> Vec<u8> {
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in entries {
        writer
            .start_file(name, zip::write::SimpleFileOptions::default())
            .unwrap();
        writer.write_all(text.as_bytes()).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

/// A sheet from lines of cells. A cell is a number, `NUMBER@STYLE`, `=FORMULA>VALUE`, an error, `TRUE`, or else a string; a
/// leading `'` makes a string of anything.
fn sheet(rows: &str, merged: &[&str]) -> String {
    let mut xml = "<worksheet><sheetData>".to_owned();
    for (row, line) in (1..).zip(rows.lines()) {
        xml += &format!("<row r=\"{row}\">");
        for (column, cell) in (0..).zip(line.split('|')) {
            let rest = match (
                cell.split_once('@'),
                cell.strip_prefix('=').and_then(|f| f.split_once('>')),
            ) {
                _ if cell.is_empty() => continue,
                (_, Some((formula, value))) => format!("><f>{formula}</f><v>{value}</v>"),
                (Some((number, style)), _) => format!("s=\"{style}\"><v>{number}</v>"),
                _ if cell == "TRUE" => "t=\"b\"><v>1</v>".to_owned(),
                _ if cell.starts_with('#') => format!("t=\"e\"><v>{cell}</v>"),
                _ if cell.parse::<f64>().is_ok() => format!("><v>{cell}</v>"),
                _ => format!(
                    "t=\"inlineStr\"><is><t>{}</t></is>",
                    cell.trim_start_matches('\'')
                ),
            };
            xml += &format!("<c r=\"{}{row}\" {rest}</c>", letters(column));
        }
        xml += "</row>";
    }
    let merged: String = merged
        .iter()
        .map(|area| format!("<mergeCell ref=\"{area}\"/>"))
        .collect();
    format!("{xml}</sheetData><mergeCells>{merged}</mergeCells></worksheet>")
}

/// A workbook of sheets with their names; those named `Hidden` are.
fn xlsx(sheets: &[(&str, String)]) -> Vec<u8> {
    const LINKS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |id: usize, kind: &str, target: &str| {
        format!(r#"<Relationship Id="r{id}" Type="{LINKS}/{kind}" Target="{target}"/>"#)
    };
    let (mut names, mut links, mut entries) = (String::new(), String::new(), Vec::new());
    for (at, (name, xml)) in sheets.iter().enumerate() {
        let state = if *name == "Hidden" { "hidden" } else { "visible" };
        names += &format!(r#"<sheet name="{name}" state="{state}" r:id="r{at}"/>"#);
        links += &link(at, "worksheet", &format!("worksheets/sheet{at}.xml"));
        entries.push((format!("xl/worksheets/sheet{at}.xml"), xml.clone()));
    }
    let root = link(0, "officeDocument", "xl/workbook.xml");
    let parts = [
        ("_rels/.rels", format!("<Relationships>{root}</Relationships>")),
        (
            "xl/workbook.xml",
            format!(r#"<workbook xmlns:r="{LINKS}"><sheets>{names}</sheets></workbook>"#),
        ),
        (
            "xl/_rels/workbook.xml.rels",
            format!("<Relationships>{links}</Relationships>"),
        ),
        ("xl/styles.xml", STYLES.to_owned()),
    ];
    entries.extend(parts.map(|(name, xml)| (name.to_owned(), xml)));
    archive(&entries)
}

fn ods(rows: &str) -> Vec<u8> {
    let content = format!(
        r#"<office:document-content><table:table table:name="Data">{rows}</table:table></office:document-content>"#
    );
    let parts = [
        ("mimetype", "application/vnd.oasis.opendocument.spreadsheet"),
        ("META-INF/manifest.xml", "<manifest:manifest/>"),
        ("content.xml", &content),
    ];
    archive(&parts.map(|(name, xml)| (name.to_owned(), xml.to_owned())))
}

fn saved(bytes: &[u8]) -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data.xlsx");
    std::fs::write(&path, bytes).unwrap();
    (dir, path)
}

fn one(rows: &str, merged: &[&str]) -> Vec<u8> {
    xlsx(&[("Data", sheet(rows, merged))])
}

/// The raw table in the notation of [`sheet`] and its notes, or the error.
fn raw(bytes: &[u8], sheet: Option<&str>) -> Result<(String, String), String> {
    let options = ReadOptions {
        sheet: sheet.map(str::to_owned),
        ..ReadOptions::default()
    };
    let table = TableFile::new(&saved(bytes).1, &options)
        .load()
        .map_err(|error| error.to_string())?;
    let mut lines = vec![table.names.join("|")];
    for row in &table.rows {
        let cells: Vec<&str> = row.iter().map(|cell| cell.as_str().unwrap_or_default()).collect();
        lines.push(cells.join("|"));
    }
    Ok((lines.join("\n"), table.notes.join("\n")))
}

fn records(bytes: &[u8], options: &ReadOptions) -> Result<Vec<Source>, String> {
    let (_dir, path) = saved(bytes);
    let file = open_with(&path, options).map_err(|error| error.to_string())?;
    Ok(file.records().unwrap().map(Result::unwrap).collect())
}

#[test]
fn every_layout_gives_the_same_records() {
    let expected = records(&one(TICKETS, &[]), &ReadOptions::default()).unwrap();
    assert_eq!((expected.len(), expected[1].record_id.as_str()), (2, "2"));
    for (rows, merged) in [
        (format!("Tickets of May\n\n{TICKETS}"), &["A1:C1"][..]),
        (
            "\n|id|text||label\n|1.0|card lost||card\n\n|'2|no parcel||post".to_owned(),
            &[],
        ),
        (format!("{TICKETS}\nTotal"), &["A4:B4"]),
        (format!("{TICKETS}\nИтого||=COUNTA(C2:C3)>2"), &[]),
        (format!("{TICKETS}\nAll||=SUBTOTAL(103,Tickets[label])>2"), &[]),
        (TICKETS.replace("\n2", "\nSecond week\n2"), &["A3:C3"]),
        (
            "id|Ticket\n|text|label\n1|card lost|card\n2|no parcel|post".to_owned(),
            &["A1:A2", "B1:C1"],
        ),
        (
            "id|text||label\n1|card lost||card\n=A2+1>2|no parcel||post".to_owned(),
            &["B1:C1", "B2:C2", "B3:C3"],
        ),
    ] {
        let bytes = one(&rows, merged);
        assert_eq!(raw(&bytes, None).unwrap().0, TICKETS, "{rows}");
        crate::snapshot::tests::check_copy(&saved(&bytes).1, &ReadOptions::default());
        assert_eq!(
            records(&bytes, &ReadOptions::default()).unwrap(),
            expected,
            "{rows}"
        );
    }
}

#[test]
fn a_title_is_skipped_above_names_in_any_language() {
    let table = "Nr|Nachricht|Kategorie\n1|Karte weg|Karte";
    let (found, notes) = raw(&one(&format!("Anfragen\nStand:|46000@1\n{table}"), &[]), None).unwrap();
    assert_eq!(
        (found.as_str(), notes.as_str()),
        (table, "skipped the rows above row 3 as a title")
    );
}

#[test]
fn a_merged_value_belongs_to_every_cell_that_it_spans() {
    let bytes = one("id|label|a|b\n1|x|5\n2||6|7\n3||8|9", &["B2:B3", "C2:D2"]);
    assert_eq!(
        raw(&bytes, None).unwrap().0,
        "id|label|a|b\n1|x|5|5\n2|x|6|7\n3||8|9"
    );
}

#[test]
fn a_span_never_replaces_a_value() {
    let bytes = one("id|label\n1|x\n2\n3|y\n4", &["B2:B5", "B4:B9"]);
    assert_eq!(raw(&bytes, None).unwrap().0, "id|label\n1|x\n2|x\n3|y\n4|y");
}

#[test]
fn cells_are_read_as_they_were_typed() {
    for (cell, expected) in [
        ("'007", "007"),
        ("7@5", "007"),
        ("'1.0", "1.0"),
        ("1.0", "1"),
        ("123456789012", "123456789012"),
        ("=0.1+0.2>0.30000000000000004", "0.3"),
        ("TRUE", "TRUE"),
        ("46376@1", "2026-12-20"),
        ("46376.354166666664@1", "2026-12-20T08:30:00"),
        ("0.3541666666666667@2", "08:30:00"),
        ("1.25@3", "30:00:00"),
        ("0.07@4", "7%"),
        ("7@6", "7"),
    ] {
        let found = raw(&one(&format!("question|answer\nq|{cell}"), &[]), None).unwrap();
        assert_eq!(found.0, format!("question|answer\nq|{expected}"));
    }
}

#[test]
fn numbers_are_features_and_dates_are_attributes() {
    let bytes = one(
        "id|label|rate|flag|seen|typed\n7@5|1.234|0.07@4|TRUE|46376@1|0,5",
        &[],
    );
    let options = ReadOptions {
        target: crate::TargetKind::Value,
        ..ReadOptions::default()
    };
    let found = &records(&bytes, &options).unwrap()[0];
    assert_eq!(
        (found.record_id.as_str(), found.target.value()),
        ("007", Some(1.234))
    );
    assert_eq!(
        found.views.get("clean").unwrap().numbers().unwrap(),
        [0.07, 1.0, 0.5]
    );
    assert_eq!(found.attributes["seen"], "2026-12-20");
}

#[test]
fn errors_and_uncalculated_formulas_are_never_values() {
    for (cell, words) in [("#REF!", "#REF!"), ("=C2>", "a formula without a saved value")] {
        let bytes = one(&TICKETS.replace("post", cell), &[]);
        let (found, notes) = raw(&bytes, None).unwrap();
        assert_eq!(found, TICKETS.replace("post", ""));
        assert_eq!(notes, format!("cells read as missing values: C3 ({words})"));
        let (_dir, path) = saved(&bytes);
        let file = crate::open(&path).unwrap();
        assert!(file.profile().notes.contains(&notes) && file.unlabelled().unwrap().contains("1 of 2 rows"));
        let bytes = one(&format!("id|label|dose\n1|a|1\n2|b|{cell}"), &[]);
        let error = records(&bytes, &ReadOptions::default()).unwrap_err();
        assert!(
            error.contains(&format!("row 3, column 'dose': found '{words}'")),
            "{error}"
        );
    }
    let error = raw(&one("text|label\na|=A2>\nb|=A3>", &[]), None).unwrap_err();
    assert!(
        error.contains("column B ('label') has formulas without saved values"),
        "{error}"
    );
    let count = |text: &str| records(&one(text, &[]), &ReadOptions::default()).unwrap().len();
    assert_eq!(
        count(&TICKETS.replace("post", "N/A")),
        count(TICKETS) - TICKETS.matches("post").count()
    );
}

#[test]
fn hidden_rows_are_read_and_listed() {
    let filtered = sheet(TICKETS, &[]).replace(r#"<row r="3""#, r#"<row r="3" hidden="1""#);
    let book = xlsx(&[("All", sheet(TICKETS, &[])), ("Q&amp;A", filtered)]);
    let (rows, notes) = raw(&book, Some("Q&A")).unwrap();
    assert!(
        rows == TICKETS && notes.ends_with("leave them out: row 3"),
        "{notes}"
    );
    assert_eq!(raw(&book, Some("All")).unwrap().1, "");
    let rows =
        r#"<table:table-row table:number-rows-repeated="2"/><table:table-row table:visibility="filter"/>"#;
    assert_eq!(
        Vec::from_iter(super::hidden::rows(&ods(rows), "Data").into_iter().flatten()),
        [2]
    );
}

#[test]
fn a_sheet_is_selected_only_where_there_is_no_choice() {
    let mut sheets = vec![
        ("Empty", sheet(" ", &[])),
        ("Hidden", sheet("a|b\nc|d", &[])),
        ("May", sheet(TICKETS, &[])),
    ];
    assert_eq!(raw(&xlsx(&sheets), None).unwrap().0, TICKETS);
    sheets.insert(0, ("Read me", sheet("Exported today\nby Ada", &[])));
    let (read, notes) = raw(&xlsx(&sheets), None).unwrap();
    assert_eq!(read, TICKETS);
    assert!(notes.contains("--sheet: 'Read me'"), "{notes}");
    let questions = ("Questions", sheet(&["Why?"; 11].join("\n"), &[]));
    assert!(raw(&xlsx(&[questions, ("May", sheet(TICKETS, &[]))]), None).is_err());
    sheets.push(("Totals", sheet("refund|2", &[])));
    let bytes = xlsx(&sheets);
    let error = raw(&bytes, None).unwrap_err();
    assert!(
        error.contains("sheets: 'Read me', 'May', 'Totals'; select one with --sheet"),
        "{error}"
    );
    assert_eq!(raw(&bytes, Some("may")).unwrap().0, TICKETS);
    assert_eq!(raw(&bytes, Some("Hidden")).unwrap().0, "a|b\nc|d");
    assert!(
        raw(&bytes, Some("June"))
            .unwrap_err()
            .contains("available: 'Read me', 'Empty', 'Hidden', 'May'")
    );
    assert!(
        raw(&bytes, Some("Empty"))
            .unwrap_err()
            .contains("sheet 'Empty' is empty")
    );
}

#[test]
fn only_notes_on_workbooks_mention_a_sheet() {
    let (dir, path) = saved(&one(TICKETS, &[]));
    let options = ReadOptions {
        sheet: Some("Data".into()),
        ..ReadOptions::default()
    };
    let file = open_with(&path, &options).unwrap();
    let note = serde_json::to_string(file.reading()).unwrap();
    let again = open_with(&path, &ReadOptions::of_note(&note).unwrap()).unwrap();
    assert_eq!(
        (again.reading(), again.summary()),
        (file.reading(), file.summary())
    );
    let csv = dir.path().join("data.csv");
    std::fs::write(&csv, TICKETS).unwrap();
    assert!(
        !serde_json::to_string(crate::open(&csv).unwrap().reading())
            .unwrap()
            .contains("sheet")
    );
}

#[test]
fn opendocument_sheets_have_merged_and_repeated_cells() {
    let text = |text: &str, more: &str| {
        format!(
            r#"<table:table-cell office:value-type="string" {more}><text:p>{text}</text:p></table:table-cell>"#
        )
    };
    let row = |cells: &str, repeats: u32| {
        format!(r#"<table:table-row table:number-rows-repeated="{repeats}">{cells}</table:table-row>"#)
    };
    let time = r#"<table:table-cell office:value-type="time" office:time-value="PT08H30M00S"/>"#;
    let blank = r#"<table:table-cell table:number-columns-repeated="16384"/>"#;
    let rows = [
        row(blank, 2),
        row(&(text("label", "") + &text("text", "")), 1),
        row(
            &(text("x", r#"table:number-rows-spanned="2""#) + &text("a", "")),
            1,
        ),
        row(&format!("<table:covered-table-cell/>{time}"), 1),
        row(blank, 1_000_000),
    ];
    assert_eq!(
        raw(&ods(&rows.concat()), None).unwrap().0,
        "label|text\nx|a\nx|08:30:00"
    );
    let repeated = text("x", r#"table:number-columns-repeated="16384""#);
    let error = raw(&ods(&row(&repeated, 1_000_000)), None).unwrap_err();
    assert!(error.contains("more than 10000000 cells"), "{error}");
}

#[test]
fn oversized_workbooks_are_refused_with_the_limit() {
    let stray = format!("{TICKETS}{}stray{}", "|".repeat(16_000), "\n3|a|b".repeat(700));
    assert!(
        raw(&one(&stray, &[]), None)
            .unwrap_err()
            .contains("more than 10000000 cells")
    );
    let declaring = |size: u32| {
        let mut bytes = one(TICKETS, &[]);
        let entry = bytes.windows(4).position(|mark| mark == b"PK\x01\x02").unwrap();
        bytes[entry + 24..entry + 28].copy_from_slice(&size.to_le_bytes());
        raw(&bytes, None).unwrap_err()
    };
    assert!(declaring(1 << 30).contains("larger than 512 MiB uncompressed"));
    assert!(declaring(10).contains("not a valid workbook"));
}

#[test]
fn damaged_workbooks_give_errors() {
    let whole = one(TICKETS, &[]);
    for cut in [0, 2, 40, whole.len() / 2, whole.len() - 30] {
        assert!(raw(&whole[..cut], None).unwrap_err().contains("workbook"));
    }
    assert!(
        raw(b"\xd0\xcf\x11\xe0 and no more", None)
            .unwrap_err()
            .contains("not a valid workbook")
    );
    let xml = sheet("id|label|a\n1|x|=SUM(C1:C1)>2\n2||0.5@4", &["B2:B3"]);
    for at in (0..xml.len()).step_by(3) {
        let mut damaged = xml.clone();
        damaged.replace_range(at..=at, ["9999999999", "", "Z"][at / 3 % 3]);
        drop(raw(&xlsx(&[("Data", damaged)]), None));
    }
}
