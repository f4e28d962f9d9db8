//! Parquet files, good and bad.

use std::sync::Arc;

use parquet::basic::Compression;
use parquet::data_type::{
    BoolType, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, Int32Type, Int64Type, Int96,
    Int96Type,
};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::*;
use crate::{ReadOptions, SliceRule, Source};

const SCHEMA: &str = "message m { required binary record_id (UTF8); required binary label (UTF8); \
    optional int64 hour; required double x0; optional double x1; }";

/// Three row groups of 2 rows each; the last row has no `hour`.
fn written(path: &Path, compression: Compression) {
    let schema = Arc::new(parse_message_type(SCHEMA).unwrap());
    let properties = Arc::new(WriterProperties::builder().set_compression(compression).build());
    let file = File::create(path).unwrap();
    let mut writer = SerializedFileWriter::new(file, schema, properties).unwrap();
    for group in 0..3_i64 {
        let mut rows = writer.next_row_group().unwrap();
        let text = |values: [String; 2]| values.map(|v| v.into_bytes().into());
        for column in [
            text([0, 1].map(|at| format!("r{}", group * 2 + at))),
            text([0, 1].map(|at: i64| at.to_string())),
        ] {
            let mut next = rows.next_column().unwrap().unwrap();
            next.typed::<ByteArrayType>()
                .write_batch(&column, None, None)
                .unwrap();
            next.close().unwrap();
        }
        let mut next = rows.next_column().unwrap().unwrap();
        let levels: &[i16] = if group == 2 { &[1, 0] } else { &[1, 1] };
        next.typed::<Int64Type>()
            .write_batch(
                &[group * 10, 23][..levels.iter().filter(|l| **l == 1).count()],
                Some(levels),
                None,
            )
            .unwrap();
        next.close().unwrap();
        for shift in [0.5, 0.25] {
            let mut next = rows.next_column().unwrap().unwrap();
            let levels: Option<&[i16]> = (shift < 0.5).then_some(&[1, 1]);
            let values = [group as f64 + shift, -1.0];
            next.typed::<DoubleType>()
                .write_batch(&values, levels, None)
                .unwrap();
            next.close().unwrap();
        }
        rows.close().unwrap();
    }
    writer.close().unwrap();
}

fn options() -> ReadOptions {
    ReadOptions {
        attributes: vec!["hour".into()],
        slices: vec![SliceRule {
            slice: "night".into(),
            condition: "hour >= 20".into(),
        }],
        ..ReadOptions::default()
    }
}

#[test]
fn row_groups_of_every_codec_read_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let read = |name: &str, compression| -> Vec<Source> {
        let path = dir.path().join(name);
        written(&path, compression);
        let file = crate::open_with(&path, &options()).unwrap();
        assert_eq!(file.summary().slices, ["clean", "night"]);
        assert_eq!(file.summary().slice_records, [6, 3]);
        file.records().unwrap().map(Result::unwrap).collect()
    };
    let plain = read("plain.parquet", Compression::UNCOMPRESSED);
    assert_eq!(plain.len(), 6);
    assert_eq!(
        plain[2].views.get("clean").unwrap().numbers(),
        Some([1.5_f64, 1.25].as_slice())
    );
    assert_eq!(plain[4].attributes["hour"], "20");
    assert!(plain[5].attributes.is_empty() && !plain[5].views.contains_key("night"));
    for (name, codec) in [
        ("snappy.parquet", Compression::SNAPPY),
        ("lz4.parquet", Compression::LZ4_RAW),
        (
            "zstd.parquet",
            Compression::ZSTD(parquet::basic::ZstdLevel::default()),
        ),
        (
            "gzip.parquet",
            Compression::GZIP(parquet::basic::GzipLevel::default()),
        ),
    ] {
        assert_eq!(read(name, codec), plain, "{name}");
    }
}

#[test]
fn columns_that_are_not_read_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("nested.parquet");
    for (schema, words) in [
        (
            "message m { required binary record_id (UTF8); required group a { required int32 b; } }",
            "column 'label' not found (available: record_id",
        ),
        (
            "message m { required binary record_id (UTF8); repeated int32 many; }",
            "column 'label' not found (available: record_id",
        ),
        (
            "message m { required fixed_len_byte_array(12) record_id (INTERVAL); }",
            "record_id (intervals)",
        ),
    ] {
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let file = File::create(&path).unwrap();
        SerializedFileWriter::new(file, schema, Arc::default())
            .unwrap()
            .close()
            .unwrap();
        let error = crate::open(&path).unwrap_err().to_string();
        assert!(
            error.contains(words) && error.contains("nested.parquet"),
            "{error}"
        );
    }
}

#[test]
fn cut_and_damaged_files_give_errors() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("damaged.parquet");
    written(&path, Compression::SNAPPY);
    let whole = std::fs::read(&path).unwrap();
    let version = crate::open_with(&path, &options())
        .unwrap()
        .summary()
        .version
        .clone();
    for cut in [0, 3, 8, whole.len() / 2, whole.len() - 1] {
        std::fs::write(&path, &whole[..cut]).unwrap();
        let error = crate::open_with(&path, &options()).unwrap_err().to_string();
        assert!(error.contains("damaged.parquet"), "{error}");
    }
    // One byte wrong anywhere: an error, or other content, which has another version.
    for at in (0..whole.len()).step_by(7) {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x41;
        std::fs::write(&path, &bytes).unwrap();
        if let Ok(file) = crate::open_with(&path, &options()) {
            assert_ne!(file.summary().version, version);
        }
    }
}

#[test]
fn a_file_without_rows_holds_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("empty.parquet");
    let schema = Arc::new(parse_message_type(SCHEMA).unwrap());
    let file = File::create(&path).unwrap();
    let writer = SerializedFileWriter::new(file, schema, Arc::default()).unwrap();
    writer.close().unwrap();
    let error = crate::open_with(&path, &options()).unwrap_err();
    assert!(matches!(error, DataError::Empty { .. }), "{error}");
}

#[test]
fn missing_and_unseen_values_name_row_and_column() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data.parquet");
    written(&path, Compression::ZSTD(parquet::basic::ZstdLevel::default()));
    // The column `hour` lacks its last value: no feature then, unless something stands for it.
    let error = crate::open(&path).unwrap_err().to_string();
    assert!(
        error.contains("row 6, column 'hour'") && error.contains("--fill"),
        "{error}"
    );
    let labels = ReadOptions {
        labels: vec!["0".into()],
        ..options()
    };
    let error = crate::open_with(&path, &labels).unwrap_err().to_string();
    assert!(error.contains("row 2, column 'label': found '1'"), "{error}");
}

#[test]
fn records_without_ids_keep_their_index_although_messages_count_from_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data.parquet");
    let schema = "message m { required int32 label; required int32 x; }";
    let schema = Arc::new(parse_message_type(schema).unwrap());
    let file = File::create(&path).unwrap();
    let mut writer = SerializedFileWriter::new(file, schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    while let Some(mut column) = group.next_column().unwrap() {
        let values = column.typed::<Int32Type>();
        values.write_batch(&[3, 7], None, None).unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.close().unwrap();
    let mut options = ReadOptions {
        by_row: true,
        ..ReadOptions::default()
    };
    let records = crate::open_with(&path, &options).unwrap().records().unwrap();
    let ids: Vec<String> = records.map(|source| source.unwrap().record_id).collect();
    assert_eq!(ids, ["row 0", "row 1"]);
    options.labels = vec!["7".into()];
    let error = crate::open_with(&path, &options).unwrap_err().to_string();
    assert!(error.contains("row 1, column 'label': found '3'"), "{error}");
}

/// Writes one column.
type Write = Box<dyn Fn(&mut parquet::file::writer::SerializedColumnWriter<'_>)>;

fn of<T: DataType>(values: Vec<T::T>) -> Write {
    Box::new(move |column| {
        column.typed::<T>().write_batch(&values, None, None).unwrap();
    })
}

/// A file with one row group of the columns `id`, `label` and those given.
fn typed(id: (&str, Write), columns: &str, more: Vec<Write>) -> (tempfile::TempDir, PathBuf) {
    let schema = format!("required {} id; required binary label (UTF8); {columns}", id.0);
    let labels = of::<ByteArrayType>(vec!["no".into(), "yes".into()]);
    noted(&schema, [id.1, labels].into_iter().chain(more), &[])
}

/// A file with one row group of two rows, and notes.
fn noted(
    columns: &str,
    writes: impl IntoIterator<Item = Write>,
    notes: &[(&str, &str)],
) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("typed.parquet");
    let schema = Arc::new(parse_message_type(&format!("message m {{ {columns} }}")).unwrap());
    let notes = notes
        .iter()
        .map(|(key, value)| KeyValue::new((*key).to_owned(), (*value).to_owned()));
    let properties = WriterProperties::builder().set_key_value_metadata(Some(notes.collect()));
    let file = File::create(&path).unwrap();
    let mut writer = SerializedFileWriter::new(file, schema, Arc::new(properties.build())).unwrap();
    let mut rows = writer.next_row_group().unwrap();
    for write in writes {
        let mut column = rows.next_column().unwrap().unwrap();
        write(&mut column);
        column.close().unwrap();
    }
    rows.close().unwrap();
    writer.close().unwrap();
    (dir, path)
}

fn ids() -> (&'static str, Write) {
    (
        "int64",
        of::<Int64Type>(vec![1_582_218_195_625_938_945, 1_582_218_195_625_938_946]),
    )
}

#[test]
fn the_schema_states_the_types_of_columns() {
    let cases: Vec<(&str, Write, &str)> = vec![
        (
            "float x",
            of::<parquet::data_type::FloatType>(vec![0.5, 1.5]),
            "float32",
        ),
        ("double x", of::<DoubleType>(vec![0.5, 1.5]), "float64"),
        ("int32 x (INTEGER(8,true))", of::<Int32Type>(vec![0, 1]), "int8"),
        ("int32 x (DATE)", of::<Int32Type>(vec![0, 1]), "date"),
        (
            "int64 x (TIMESTAMP(MICROS,false))",
            of::<Int64Type>(vec![0, 1]),
            "datetime64[us]",
        ),
    ];
    for (column, write, expected) in cases {
        let (_dir, path) = typed(ids(), &format!("required {column};"), vec![write]);
        let dtypes = crate::TableFile::new(&path, &ReadOptions::default())
            .dtypes()
            .unwrap();
        assert_eq!(dtypes["x"], expected);
    }
}

#[test]
fn dates_and_timestamps_of_every_unit_are_attributes() {
    let seconds = 1797755400_i64;
    let int96 = |day: u32, nanoseconds: u64| {
        let mut value = Int96::new();
        let high = u32::try_from(nanoseconds >> 32).unwrap();
        value.set_data(u32::try_from(nanoseconds & 0xffff_ffff).unwrap(), high, day);
        value
    };
    let time = "2026-12-20T08:30:00";
    let cases: Vec<(&str, Write, &str)> = vec![
        ("int32 seen (DATE)", of::<Int32Type>(vec![20807, 0]), "2026-12-20"),
        (
            "int64 seen (TIMESTAMP(MILLIS,true))",
            of::<Int64Type>(vec![seconds * 1_000, 0]),
            time,
        ),
        (
            "int64 seen (TIMESTAMP(MICROS,false))",
            of::<Int64Type>(vec![seconds * 1_000_000, 0]),
            time,
        ),
        (
            "int64 seen (TIMESTAMP(NANOS,true))",
            of::<Int64Type>(vec![seconds * 1_000_000_000, 0]),
            time,
        ),
        (
            "int64 seen (TIMESTAMP_MILLIS)",
            of::<Int64Type>(vec![seconds * 1_000, 0]),
            time,
        ),
        (
            "int96 seen",
            of::<Int96Type>(vec![
                int96(2_440_588 + 20807, 30_600_000_000_000),
                int96(2_440_588, 0),
            ]),
            time,
        ),
    ];
    for (column, write, expected) in cases {
        let x = of::<DoubleType>(vec![0.5, 1.5]);
        let (_dir, path) = typed(
            ids(),
            &format!("required {column}; required double x;"),
            vec![write, x],
        );
        let options = ReadOptions {
            slices: vec![SliceRule {
                slice: "new".into(),
                condition: "seen >= '2026-01-01'".into(),
            }],
            ..ReadOptions::default()
        };
        let file = crate::open_with(&path, &options).unwrap();
        assert_eq!(file.summary().columns, ["x"], "{column}");
        assert_eq!(file.summary().slice_records, [2, 1], "{column}");
        let found: Vec<Source> = file.records().unwrap().map(Result::unwrap).collect();
        assert_eq!(
            (
                found[0].attributes["seen"].as_str(),
                found[1].attributes["seen"].as_str()
            ),
            (expected, "1970-01-01")
        );
        assert_eq!(found[1].record_id, "1582218195625938946");
    }
}

#[test]
fn numbers_of_every_type_are_features() {
    let fixed = |bytes: [[u8; 2]; 2]| of::<FixedLenByteArrayType>(bytes.map(|b| b.to_vec().into()).to_vec());
    let columns = "required int32 a (DECIMAL(5, 2)); required fixed_len_byte_array(2) b (DECIMAL(4, 1)); \
                   required fixed_len_byte_array(2) c (FLOAT16); required boolean d; required int32 e (UINT_32); \
                   required int64 __index_level_0__;";
    let writes = vec![
        of::<Int32Type>(vec![1234, -5]),
        fixed([[0, 15], [0xff, 0xf1]]),
        fixed([[0, 0x3c], [0, 0xc0]]),
        of::<BoolType>(vec![true, false]),
        of::<Int32Type>(vec![-1, 7]),
        of::<Int64Type>(vec![17, 4]),
    ];
    let (_dir, path) = typed(ids(), columns, writes);
    let file = crate::open(&path).unwrap();
    assert!(
        file.profile()
            .warnings
            .iter()
            .any(|w| w.contains("__index_level_0__"))
    );
    let found: Vec<Source> = file.records().unwrap().map(Result::unwrap).collect();
    let numbers = |at: usize| found[at].views.get("clean").unwrap().numbers().unwrap().to_vec();
    assert_eq!(numbers(0), [12.34, 1.5, 1.0, 1.0, 4_294_967_295.0]);
    assert_eq!(numbers(1), [-0.05, -1.5, -2.0, 0.0, 7.0]);
}

#[test]
fn ids_that_are_numbers_with_a_point_are_whole_or_refused() {
    let open = |ids: Vec<f64>| {
        let (_dir, path) = typed(
            ("double", of::<DoubleType>(ids)),
            "required double x;",
            vec![of::<DoubleType>(vec![1.0, 2.0])],
        );
        crate::records(&path)?
            .map(|s| s.map(|s| s.record_id))
            .collect::<Result<Vec<_>, _>>()
    };
    assert_eq!(open(vec![1000.0, 1001.0]).unwrap(), ["1000", "1001"]);
    let error = open(vec![1.582_218_195_625_939e18, 7.0]).unwrap_err().to_string();
    assert!(
        error.contains("row 1, column 'id'") && error.contains("lost digits"),
        "{error}"
    );
}

#[test]
fn a_word_is_a_word_where_the_format_has_missing_values() {
    let words = |words: [&str; 2]| of::<ByteArrayType>(words.map(Into::into).to_vec());
    let columns =
        "required int64 id; required binary label (UTF8); required binary region (UTF8); required double x;";
    let writes = [
        of::<Int64Type>(vec![1, 2]),
        words(["NA", "null"]),
        words(["-", "NA"]),
        of::<DoubleType>(vec![1.0, 2.0]),
    ];
    let (_dir, path) = noted(columns, writes, &[]);
    let options = ReadOptions {
        slices: vec![SliceRule {
            slice: "unknown".into(),
            condition: "region is missing".into(),
        }],
        ..ReadOptions::default()
    };
    let file = crate::open_with(&path, &options).unwrap();
    assert_eq!(file.summary().labels, ["NA", "null"]);
    assert_eq!(file.summary().slice_records, [2, 0]);
    assert_eq!(file.profile().attributes[0].missing, 0);
}

#[test]
fn na_is_a_person_and_a_group_where_the_format_has_missing_values() {
    let words = |words: [&str; 2]| of::<ByteArrayType>(words.map(Into::into).to_vec());
    let columns = "required binary who (UTF8); required binary Group (UTF8); required double x;";
    let writes = vec![
        words(["NA", "null"]),
        words(["NA", "NA"]),
        of::<DoubleType>(vec![1.0, 2.0]),
    ];
    let (_dir, path) = typed(ids(), columns, writes);
    let persons = |options: &ReadOptions| {
        let records = crate::open_with(&path, options).unwrap().records().unwrap();
        Vec::from_iter(records.map(|record| record.unwrap().person.is_some()))
    };
    let options = ReadOptions {
        person: Some("who".into()),
        ..ReadOptions::default()
    };
    let file = crate::open_with(&path, &options).unwrap();
    assert_eq!(file.summary().groups, ["NA"]);
    let mut stored = file.reading().clone();
    assert_eq!(persons(&options.clone().following(&stored)), [true, false]);
    // As earlier releases registered it.
    stored.layout.as_mut().unwrap().na_is_person = false;
    assert_eq!(persons(&options.following(&stored)), [false, false]);
}

#[test]
fn what_writers_note_about_columns_counts() {
    // The notes of pyarrow about `took`, a duration in microseconds, of pandas and of Hugging Face's datasets.
    let notes = [
        ("ARROW:schema", notes::SCHEMA),
        ("pandas", r#"{"index_columns": ["customer"]}"#),
        (
            "huggingface",
            r#"{"info": {"features": {"label": {"names": ["no", "yes"], "_type": "ClassLabel"}}}}"#,
        ),
    ];
    let columns = "required int64 id; required int64 label; required int64 took; required int64 customer; required double x;";
    let numbers = |numbers: [i64; 2]| of::<Int64Type>(numbers.to_vec());
    let writes = |labels| {
        let x = of::<DoubleType>(vec![1.0, 2.0]);
        [
            numbers([1, 2]),
            numbers(labels),
            numbers([90_500_000, 0]),
            numbers([7, 9]),
            x,
        ]
    };
    let (_dir, path) = noted(columns, writes([1, 0]), &notes);
    let file = crate::open(&path).unwrap();
    assert_eq!(
        (file.summary().columns.as_slice(), file.classes()),
        (
            ["x".to_owned()].as_slice(),
            ["no", "yes"].map(String::from).as_slice()
        )
    );
    let first = file.records().unwrap().next().unwrap().unwrap();
    assert_eq!(first.target.class(), Some("yes"));
    assert_eq!(
        (
            first.attributes["took"].as_str(),
            first.attributes["customer"].as_str()
        ),
        ("90.5", "7")
    );
    let (_dir, path) = noted(columns, writes([-1, 0]), &notes);
    assert!(
        crate::open(&path)
            .unwrap()
            .unlabelled()
            .unwrap()
            .contains("1 of 2 rows")
    );
    let (_dir, path) = noted(columns, writes([-1, -1]), &notes);
    let error = crate::open(&path).unwrap_err().to_string();
    assert!(
        error.contains("found '-1'") && error.contains("unlabelled"),
        "{error}"
    );
}

#[test]
fn pictures_in_a_table_are_pictures() {
    let mut png = std::io::Cursor::new(Vec::new());
    let grey = image::GrayImage::from_pixel(2, 2, image::Luma([51]));
    grey.write_to(&mut png, image::ImageFormat::Png).unwrap();
    let bytes = || of::<ByteArrayType>(vec![png.get_ref().clone().into(); 2]);
    let columns =
        "required group image { required binary bytes; required binary path (UTF8); } required int64 label;";
    let names = of::<ByteArrayType>(vec!["a.png".into(), "b.png".into()]);
    let (_dir, path) = noted(columns, [bytes(), names, of::<Int64Type>(vec![0, 1])], &[]);
    let file = crate::open(&path).unwrap();
    assert_eq!(
        (file.summary().kind, file.summary().image),
        (crate::DataKind::Pictures, Some([2, 2, 1]))
    );
    let found: Vec<Source> = file.records().unwrap().map(Result::unwrap).collect();
    assert_eq!(found[1].record_id, "b.png");
    assert_eq!(
        found[1].views.get("clean").unwrap().picture().unwrap().bytes,
        [51; 4]
    );
}

#[test]
fn bytes_that_are_no_texts_are_left_out() {
    let raw = |bytes: &'static [u8]| of::<ByteArrayType>(vec![bytes.to_vec().into(); 2]);
    let columns = "required binary hash; required binary site; required double x;";
    let writes = vec![raw(b"\xff\xfe"), raw(b"Kiel"), of::<DoubleType>(vec![1.0, 2.0])];
    let (_dir, path) = typed(ids(), columns, writes);
    let file = crate::open(&path).unwrap();
    assert!(
        file.profile()
            .notes
            .iter()
            .any(|note| note.contains("hash (bytes)"))
    );
    assert_eq!(file.profile().attributes[0].name, "site");
}

/// The schema that pyarrow notes for the timestamps `seen` (Europe/Berlin), `fixed` (-05:30) and `odd` (Mars/Olympus).
const ZONES: &str = "/////xgBAAAQAAAAAAAKAAwABgAFAAgACgAAAAABBAAMAAAACAAIAAAABAAIAAAABAAAAAMAAACYAAAASAAAAAQAAACE////AAABChAAAAAUAAAABAAAAAAAAAADAAAAb2RkAHD///8AAAEABAAAAAwAAABNYXJzL09seW1wdXMAAAAAxP///wAAAQoQAAAAGAAAAAQAAAAAAAAABQAAAGZpeGVkAAAAtP///wAAAQAEAAAABgAAAC0wNTozMAAAEAAUAAgABgAHAAwAAAAQABAAAAAAAAEKEAAAACAAAAAEAAAAAAAAAAQAAABzZWVuAAAAAAgADAAGAAgACAAAAAAAAQAEAAAADQAAAEV1cm9wZS9CZXJsaW4AAAAAAAAA";

#[test]
fn timestamps_are_compared_in_the_time_zone_of_their_column() {
    // 23:00 UTC on 28 March 2026, and three hours later, when summer time has begun in Berlin.
    let times = || of::<Int64Type>(vec![1_774_738_800_000, 1_774_749_600_000]);
    let stamps =
        ["seen", "fixed", "odd"].map(|name| format!("required int64 {name} (TIMESTAMP(MILLIS,true));"));
    let columns = format!(
        "required int64 id; required int64 label; required int64 x; {}",
        stamps.concat()
    );
    let writes = [ids().1, ids().1, ids().1, times(), times(), times()];
    let (_dir, path) = noted(&columns, writes, &[("ARROW:schema", ZONES)]);
    let rule = |slice: &str| SliceRule {
        slice: slice.into(),
        condition: format!("{slice} >= '2026-03-29'"),
    };
    let options = ReadOptions {
        slices: ["seen", "fixed", "odd"].map(rule).to_vec(),
        ..ReadOptions::default()
    };
    let file = crate::open_with(&path, &options).unwrap();
    assert!(
        file.profile()
            .notes
            .concat()
            .contains("unknown time zone 'Mars/Olympus'")
    );
    let found: Vec<Source> = file.records().unwrap().map(Result::unwrap).collect();
    let slices = |at: usize| ["seen", "fixed", "odd"].map(|slice| found[at].views.contains_key(slice));
    assert_eq!(
        (slices(0), slices(1)),
        ([true, false, false], [true, false, true])
    );
    assert_eq!(found[0].attributes["seen"], "2026-03-29T00:00:00+01:00");
    assert_eq!(found[1].attributes["seen"], "2026-03-29T04:00:00+02:00");
}

/// Writes strings with their definition and repetition levels.
fn leveled(values: &[&str], definitions: &'static [i16], repetitions: &'static [i16]) -> Write {
    let values: Vec<_> = values.iter().map(|value| (*value).into()).collect();
    Box::new(move |column| {
        let column = column.typed::<ByteArrayType>();
        column
            .write_batch(&values, Some(definitions), Some(repetitions))
            .unwrap();
    })
}

#[test]
fn raw_tables_have_the_values_of_json_lines() {
    let columns = "optional group choices (LIST) { repeated group list { optional binary element (UTF8); } } \
        required int64 answer; required boolean hard; required float weight; \
        required group messages (LIST) { repeated group list { required group element { \
            required binary role (UTF8); optional binary content (UTF8); } } } \
        required group old (LIST) { repeated binary array (UTF8); } \
        required group tags (MAP) { repeated group key_value { required binary key (UTF8); required binary value (UTF8); } } \
        required group image { required binary bytes; required binary path (UTF8); }";
    let words = || of::<ByteArrayType>(vec!["a.png".into(), "b.png".into()]);
    let writes = [
        leveled(&["Lima", "Oslo"], &[3, 3, 0], &[0, 1, 0]),
        of::<Int64Type>(vec![1, 0]),
        of::<BoolType>(vec![true, false]),
        of::<parquet::data_type::FloatType>(vec![0.1, 2.0]),
        leveled(&["user", "assistant"], &[1, 1, 0], &[0, 1, 0]),
        leveled(&["Hi"], &[2, 1, 0], &[0, 1, 0]),
        leveled(&["a", "b"], &[1, 1, 0], &[0, 1, 0]),
        leveled(&["k"], &[1, 0], &[0, 0]),
        leveled(&["v"], &[1, 0], &[0, 0]),
        words(),
        words(),
    ];
    let names = r#"{"info": {"features": {"answer": {"names": ["A", "B"], "_type": "ClassLabel"}}}}"#;
    let (_dir, path) = noted(columns, writes, &[("huggingface", names)]);
    let found = crate::TableFile::new(&path, &ReadOptions::default())
        .load()
        .unwrap();
    assert_eq!(
        found.names,
        [
            "answer", "hard", "weight", "file", "choices", "messages", "old", "tags"
        ]
    );
    let messages =
        serde_json::json!([{"role": "user", "content": "Hi"}, {"role": "assistant", "content": null}]);
    let expected = serde_json::json!([
        [1, true, "0.1", "a.png", ["Lima", "Oslo"], messages, ["a", "b"], {"k": "v"}],
        [0, false, "2", "b.png", null, [], [], {}],
    ]);
    assert_eq!(Value::from(found.rows), expected);
    assert_eq!(found.classes["answer"], ["A", "B"]);
    assert_eq!(found.unread, ["image (bytes)"]);
}

#[test]
fn nested_columns_are_registered_with_free_text_labels() {
    let columns = "required int64 id; repeated binary answers (UTF8); repeated binary turns (UTF8);";
    let list = |values| leveled(values, &[1, 1, 0], &[0, 1, 0]);
    let (_dir, path) = noted(columns, [ids().1, list(&["a", "b"]), list(&["Hi", "Bye"])], &[]);
    let options = ReadOptions {
        target: crate::TargetKind::Text,
        ..ReadOptions::default()
    };
    let file = crate::open_with(&path, &options).unwrap();
    let fields = crate::Fields::of(&file).unwrap();
    let first = file.records().unwrap().next().unwrap().unwrap();
    assert_eq!(first.target.class(), Some(r#"["a","b"]"#));
    assert_eq!(
        fields.get(0, &first, "clean").unwrap()["turns"],
        serde_json::json!(["Hi", "Bye"])
    );
    crate::snapshot::tests::check_copy(&path, &options);
}

#[test]
fn a_path_selects_the_label_in_a_nested_column() {
    let columns = "required int64 id; repeated binary votes (UTF8); required int64 x;";
    let votes = leveled(&["a", "b", "c", "d"], &[1, 1, 1, 1], &[0, 1, 0, 1]);
    let (_dir, path) = noted(columns, [ids().1, votes, ids().1], &[]);
    let options = ReadOptions {
        label: Some("votes[1]".into()),
        ..ReadOptions::default()
    };
    let records = crate::open_with(&path, &options).unwrap().records().unwrap();
    let labels = Vec::from_iter(records.map(|record| record.unwrap().target.to_string()));
    assert_eq!(labels, ["b", "d"]);
    crate::snapshot::tests::check_copy(&path, &options);
}

#[test]
fn a_snapshot_keeps_the_types_of_cells() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data.parquet");
    written(&path, Compression::SNAPPY);
    let expected = crate::TableFile::new(&path, &options()).load().unwrap();
    let snapshot = crate::snapshot::tests::check_copy(&path, &options());
    let found = snapshot.load().unwrap();
    assert_eq!((found.names, found.rows), (expected.names, expected.rows));
}

#[test]
fn a_needed_column_that_cannot_be_read_is_an_error() {
    let list = || leveled(&["a", "b"], &[1, 1], &[0, 0]);
    let columns = "required int64 id; repeated binary label (UTF8); required int64 class; required int64 x;";
    let (_dir, path) = noted(columns, [ids().1, list(), ids().1, ids().1], &[]);
    let error = crate::open(&path).unwrap_err().to_string();
    assert!(error.contains("column label (nested) is needed"), "{error}");
    let stated = ReadOptions {
        label: Some("class".into()),
        ..ReadOptions::default()
    };
    assert!(crate::open_with(&path, &stated).is_ok());
    let (_dir, path) = noted(
        "required int64 answer; repeated binary choices;",
        [ids().1, list()],
        &[],
    );
    let error = crate::TableFile::new(&path, &ReadOptions::default())
        .load()
        .unwrap_err()
        .to_string();
    assert!(error.contains("column choices (bytes) is needed"), "{error}");
}
