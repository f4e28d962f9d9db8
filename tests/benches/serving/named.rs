//! Rows with named columns on `/invocations`, beside the same rows as the model's own tensors in JSON.

use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_loadgen::http::Message;
use fieldmark_tests::Programs;
use serde_json::{Value, json};

use crate::load::{closed, message, server};
use crate::{Options, Row};

const CONNECTIONS: usize = 8;
const GOAL: f64 = 0.7;
const REGIONS: [&str; 3] = ["north", "south", "west"];

pub(crate) fn rows(_: &Options) -> Result<Vec<Row>> {
    let model = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/exports/customers.onnx");
    let folder = tempfile::tempdir()?;
    let package = folder.path().join("customers");
    let mut import = Programs::beside_this_test()?.fieldmark();
    import.env("FIELDMARK_DATA", folder.path().join("data"));
    let imported = import
        .args(["import", "--from"])
        .args([&model, &package])
        .output()?;
    ensure!(
        imported.status.success(),
        "{}",
        String::from_utf8_lossy(&imported.stderr)
    );
    let (server, _scratch) = server(&[package], &[])?;
    let headers = [("content-type", "application/json".to_owned())];
    let mut rows = Vec::new();
    for count in [1_u32, 100] {
        let record =
            |(at, region)| json!({"age": 20 + at % 50, "income": 10.25 + f64::from(at), "region": region});
        let records = Vec::from_iter((0..count).zip(REGIONS.iter().cycle()).map(record));
        let input = |(name, datatype): (&str, &str)| {
            let data = Vec::from_iter(records.iter().filter_map(|record| record.get(name)));
            json!({"name": name, "datatype": datatype, "shape": [count, 1], "data": data})
        };
        let inputs = [("age", "FP32"), ("income", "FP32"), ("region", "BYTES")].map(input);
        let request = |body: Value| message(&server, "customers", &headers, body.to_string().into_bytes());
        let tensors = closed(request(json!({"inputs": inputs})), CONNECTIONS)?;
        let named = Message {
            url: format!("http://{}/invocations", server.http),
            ..request(json!({"dataframe_records": records}))
        };
        let named = closed(named, CONNECTIONS)?;
        let name = format!("named/{count}-per-request");
        let (value, baseline) = (named.samples_per_second, tensors.samples_per_second);
        rows.push(Row::new(name, value, "requests/s", baseline, "the same rows as tensors").with_goal(GOAL));
    }
    server.stop()?;
    Ok(rows)
}
