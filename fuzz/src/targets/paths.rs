//! Paths into nested values. An input is a path, a line break, and the value in which the path starts.

use fieldmark_node_data::{PathOptions, ReadOptions, RowKind, TableFile};
use serde_json::json;

const KNOWN: [&str; 8] = [
    "v.a[0][\"b.c\"]\n{\"a\": [{\"b.c\": 1}]}",
    "v.body.predictions[*].p\n{\"body\": \"{\\\"predictions\\\": [{\\\"p\\\": 0.5}, {}]}\"}",
    "v.data[1]\n{\"data\": \"1,\\\"a,b\\\"\\n2,c\\n\", \"encoding\": \"CSV\"}",
    "v.data\n{\"observedContentType\": \"text/csv\", \"data\": \"MC4yNSwwLjc1\", \"encoding\": \"BASE64\"}",
    "v.data.p\n{\"data\": \"{\\\"p\\\":1}\\n{\\\"p\\\":0}\", \"encoding\": \"JSON\"}",
    "v.outputs[0].data[*][1]\n{\"outputs\": [{\"shape\": [2, 2], \"data\": [[1, 2], [3, 4]]}]}",
    "v.score\neyJzY29yZSI6IDAuMjV9",
    "v.base64()[*][*]\nMC4yNSwwLjc1",
];

pub(super) fn log(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    // A machine without room for a temporary file finds no bug.
    let (Ok(folder), Some((path, value))) = (tempfile::tempdir(), text.split_once('\n')) else {
        return;
    };
    let file = folder.path().join("log.jsonl");
    drop(std::fs::write(&file, json!({"id": "a", "v": value}).to_string()));
    let options = ReadOptions {
        id: Some("id".to_owned()),
        paths: PathOptions::new(RowKind::Predictions, vec![path.to_owned()]),
        ..ReadOptions::default()
    };
    let Ok(mut table) = TableFile::new(&file, &options).stream() else {
        return;
    };
    let mut rows = 0;
    while let Some(Ok(_)) = table.advance() {
        assert_eq!(
            table.batch_row().row,
            rows,
            "the rows of a batch are numbered in order"
        );
        rows += 1;
        assert!(rows <= table.batch_row().rows);
        (0..table.names().len()).for_each(|column| drop(table.text(column)));
    }
}

pub(super) fn logs() -> Vec<Vec<u8>> {
    KNOWN.map(Vec::from).into()
}
