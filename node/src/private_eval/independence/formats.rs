//! Writes one table in every file format.

use std::fs;
use std::io::{Cursor, Write as _};
use std::path::{Path, PathBuf};

use fieldmark_tables::{Table, Values};
use serde_json::Value;

/// The names of the files that [`write`] knows, besides `shards`, `partitions`, `t.npz` and those with `.gz`.
pub(super) const TABLES: [&str; 10] = [
    "comma.csv",
    "semicolon.csv",
    "titled.csv",
    "utf16.csv",
    "t.tsv",
    "t.parquet",
    "t.xlsx",
    "t.ods",
    "t.jsonl",
    "t.json",
];

/// Cells that could tip a guess about a whole file.
pub(super) const CELLS: [&str; 17] = [
    "",
    ">30",
    "1,5",
    "1,234",
    "2.5",
    "1.0",
    "85%",
    "1e9",
    "NA",
    "yes",
    "YES",
    "Total",
    "13/01/2026",
    "Größe",
    "a;b\tc",
    "x,id,label,score,y",
    "\"two\nlines",
];

/// `rows` with `extra` at the start, after the first row, and at the end.
pub(super) fn inserted<T: Clone>(rows: &[T], extra: &[T]) -> [Vec<T>; 3] {
    [0, 1, rows.len()].map(|at| [&rows[..at], extra, &rows[at..]].concat())
}

/// A row, whose cells are separated by `|`, with each of [`CELLS`] in each column but the id.
pub(super) fn variants(header: &str, row: &str) -> Vec<String> {
    let columns = header.split('|').enumerate().filter(|(_, name)| *name != "id");
    let replaced = |column: usize, cell| {
        let mut cells: Vec<&str> = row.split('|').collect();
        cells[column] = cell;
        cells.join("|")
    };
    columns
        .flat_map(|(column, _)| CELLS.map(|cell| replaced(column, cell)))
        .collect()
}

/// Writes a table in the format that `name` stands for.
pub(super) fn write(folder: &Path, name: &str, header: &str, rows: &[&str]) -> PathBuf {
    let path = folder.join(name);
    let table: Vec<Vec<&str>> = [header]
        .iter()
        .chain(rows)
        .map(|row| row.split('|').collect())
        .collect();
    let objects = table[1..].iter().map(|row| {
        let fields = table[0].iter().zip(row).filter(|(_, cell)| !cell.is_empty());
        fields.map(|(name, cell)| (*name, *cell)).collect::<Value>()
    });
    let bytes = match name {
        "comma.csv" => text(&table, ",").into(),
        "semicolon.csv" => text(&table, ";").into(),
        "titled.csv" => format!("Export of May\n{}", text(&table, ";")).into(),
        "utf16.csv" => format!("\u{feff}{}", text(&table, ","))
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect(),
        "t.tsv" => text(&table, "\t").into(),
        "t.jsonl" => lines(&objects.collect::<Vec<_>>()),
        "t.json" => objects.collect::<Value>().to_string().into(),
        "t.parquet" => {
            let column = |(at, name): (usize, &&str)| {
                (
                    (*name).to_owned(),
                    Values::text(table[1..].iter().map(|row| row[at])),
                )
            };
            Table::new(table[0].iter().enumerate().map(column).collect())
                .unwrap()
                .parquet()
                .unwrap()
        }
        "t.xlsx" => xlsx(&table),
        "t.ods" => ods(&table),
        "t.npz" => npz(&table[1..]),
        "shards" => {
            drop(fs::remove_dir_all(&path));
            fs::create_dir(&path).unwrap();
            for (index, rows) in rows.chunks(2).enumerate() {
                fs::rename(
                    write(folder, "comma.csv", header, rows),
                    path.join(format!("part-{index}.csv")),
                )
                .unwrap();
            }
            return path;
        }
        "partitions" => return partitions(&path, header, rows),
        "comma.csv.gz" | "t.jsonl.gz" => gzip(&write(folder, name.trim_end_matches(".gz"), header, rows)),
        _ => panic!("unknown format {name}"),
    };
    save(&path, &bytes);
    path
}

/// Parquet files, partitioned by the label, which is the second column.
fn partitions(root: &Path, header: &str, rows: &[&str]) -> PathBuf {
    let split = |row: &str| {
        let mut cells: Vec<&str> = row.split('|').collect();
        let encoded: Vec<String> = cells
            .remove(1)
            .bytes()
            .map(|byte| format!("%{byte:02X}"))
            .collect();
        (encoded.concat(), cells.join("|"))
    };
    drop(fs::remove_dir_all(root));
    let (key, header) = split(header);
    let rows: Vec<(String, String)> = rows.iter().copied().map(split).collect();
    for (value, _) in &rows {
        let own = rows
            .iter()
            .filter(|(other, _)| other == value)
            .map(|(_, row)| row.as_str());
        let folder = root.join(format!("{key}={value}"));
        fs::create_dir_all(&folder).unwrap();
        write(&folder, "t.parquet", &header, &Vec::from_iter(own));
    }
    root.to_owned()
}

fn gzip(path: &Path) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&fs::read(path).unwrap()).unwrap();
    encoder.finish().unwrap()
}

/// Replaces a file. Truncating it instead would make some file systems flush it.
pub(super) fn save(path: &Path, bytes: &[u8]) {
    drop(fs::remove_file(path));
    fs::write(path, bytes).unwrap();
}

pub(super) fn lines(objects: &[Value]) -> Vec<u8> {
    objects
        .iter()
        .flat_map(|object| format!("{object}\n").into_bytes())
        .collect()
}

pub(super) fn archive(entries: &[(&str, impl AsRef<[u8]>)]) -> Vec<u8> {
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let options = zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    for (name, bytes) in entries {
        writer.start_file(*name, options).unwrap();
        writer.write_all(bytes.as_ref()).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

fn text(table: &[Vec<&str>], delimiter: &str) -> String {
    let quoted = |cell: &&str| match cell.contains(delimiter) || cell.contains(['"', '\n']) {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => (*cell).to_owned(),
    };
    table
        .iter()
        .map(|row| row.iter().map(quoted).collect::<Vec<_>>().join(delimiter) + "\n")
        .collect()
}

fn xml(table: &[Vec<&str>], tag: &str, cell: impl Fn(&&str) -> String) -> String {
    let row = |row: &Vec<&str>| format!("<{tag}>{}</{tag}>", row.iter().map(&cell).collect::<String>());
    table.iter().map(row).collect()
}

fn xlsx(table: &[Vec<&str>]) -> Vec<u8> {
    const LINKS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind: &str, target: &str| {
        format!(
            r#"<Relationships><Relationship Id="r" Type="{LINKS}/{kind}" Target="{target}"/></Relationships>"#
        )
    };
    let rows = xml(table, "row", |cell| match cell.parse::<f64>() {
        Ok(_) => format!("<c><v>{cell}</v></c>"),
        Err(_) => format!(r#"<c t="inlineStr"><is><t>{cell}</t></is></c>"#),
    });
    archive(&[
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml")),
        (
            "xl/_rels/workbook.xml.rels",
            link("worksheet", "worksheets/sheet.xml"),
        ),
        (
            "xl/workbook.xml",
            format!(
                r#"<workbook xmlns:r="{LINKS}"><sheets><sheet name="Data" r:id="r"/></sheets></workbook>"#
            ),
        ),
        (
            "xl/worksheets/sheet.xml",
            format!("<worksheet><sheetData>{rows}</sheetData></worksheet>"),
        ),
    ])
}

fn ods(table: &[Vec<&str>]) -> Vec<u8> {
    let rows = xml(table, "table:table-row", |cell| {
        format!(r#"<table:table-cell office:value-type="string"><text:p>{cell}</text:p></table:table-cell>"#)
    });
    let content = format!(
        r#"<office:document-content><table:table table:name="Data">{rows}</table:table></office:document-content>"#
    );
    archive(&[
        ("mimetype", "application/vnd.oasis.opendocument.spreadsheet"),
        ("META-INF/manifest.xml", "<manifest:manifest/>"),
        ("content.xml", &content),
    ])
}

/// The first three columns as the id, the label and one feature.
fn npz(rows: &[Vec<&str>]) -> Vec<u8> {
    let array = |dtype: &str, width: &str, data: Vec<u8>| {
        let header = format!(
            "{{'descr': '{dtype}', 'fortran_order': False, 'shape': ({},{width}), }}\n",
            rows.len()
        );
        let length = u16::try_from(header.len()).unwrap().to_le_bytes();
        [&b"\x93NUMPY\x01\x00"[..], &length, header.as_bytes(), &data].concat()
    };
    let strings = |at: usize| {
        array(
            "|S32",
            "",
            rows.iter()
                .flat_map(|row| row[at].bytes().chain([0; 32]).take(32))
                .collect(),
        )
    };
    let numbers = rows
        .iter()
        .flat_map(|row| row[2].parse().unwrap_or(f64::NAN).to_le_bytes());
    archive(&[
        ("record_id.npy", strings(0)),
        ("label.npy", strings(1)),
        ("features.npy", array("<f8", " 1", numbers.collect())),
    ])
}
