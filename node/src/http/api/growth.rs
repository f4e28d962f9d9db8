//! Counts the store's reads for every list of the API, with n and with 10n of each thing that accumulates.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use fieldmark_api::datasets::AddDataset;
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_protocol::PublicKey;
use serde_json::{Value, json};

use crate::http::testing;
use crate::services::handle::NodeHandle;

const FEW: usize = 3;
/// Reads that the core's timers can add to a count.
const BACKGROUND_READS: u64 = 50;

async fn call(node: &NodeHandle, method: &str, path: &str, body: &Value) -> Result<(), String> {
    let request = Request::builder()
        .method(method)
        .uri(format!("/api/v1{path}"))
        .header("host", "127.0.0.1:4000")
        .header("content-type", "application/json")
        .header("authorization", format!("Bearer {}", node.home.token()));
    let request = request.body(Body::from(body.to_string())).unwrap();
    let response = tower::ServiceExt::oneshot(super::router(node.clone()), request)
        .await
        .unwrap();
    let is_success = response.status().is_success();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    is_success
        .then_some(())
        .ok_or_else(|| String::from_utf8_lossy(&body).into_owned())
}

async fn publish(node: &NodeHandle, folder: &Path, name: &str, version: usize) -> String {
    let package = folder.join(format!("{name}-{version}"));
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.{version}.0'\nruntime = 'onnx'\nartifact = 'sign.onnx'\nlabels = ['no', 'yes']\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
    );
    fs::create_dir(&package).unwrap();
    fs::write(package.join("fieldmark.toml"), manifest).unwrap();
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Model\n").unwrap();
    let artifact = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/binding/sign.onnx");
    fs::copy(artifact, package.join("sign.onnx")).unwrap();
    testing::publish(node, &package).await.to_string()
}

/// For each number: a version of one model with an issue, and a model with a subscription, a challenge, a joined series and a dataset.
async fn grow(node: &NodeHandle, (folder, committee): (&Path, &[PublicKey]), numbers: Range<usize>) {
    for at in numbers {
        let (version, name) = (publish(node, folder, "versioned", at).await, format!("model{at}"));
        publish(node, folder, &name, 0).await;
        for (path, body) in [
            (
                format!("/models/{version}/issues"),
                json!({ "title": "It fails" }),
            ),
            ("/subscriptions".to_owned(), json!({ "model": name })),
        ] {
            call(node, "POST", &path, &body).await.unwrap();
        }
        let terms = format!(
            "models = ['{name}']\ncommittee = ['{}', '{}']\nepsilon = 2.0\ndelta = 1e-6\nrecords_max = 12\nmin_batch = 2\nopen = true\n\
             window_seconds = 86400\n",
            committee[0], committee[1]
        );
        let challenge =
            format!("name = 'challenge{at}'\nscenario = 'A test.'\n{terms}[[slice]]\nname = 'clean'\n");
        let series = format!(
            "name = 'series{at}'\n{terms}[feedback]\nperiod_seconds = 604800\nwindows = 52\nrate = 1.0\n[[slice]]\nname = 'field'\n"
        );
        testing::create(node, &challenge).await;
        testing::create(node, &series).await;
        testing::enrol(node, &format!("series{at}"), EnrolRelease::default())
            .await
            .unwrap();
        let path = folder.join(format!("data{at}.csv"));
        fs::write(
            &path,
            format!("id,x0,x1,label\na{at},{at}.5,1,yes\nb{at},-{at}.5,2,no\n"),
        )
        .unwrap();
        let dataset = AddDataset {
            path,
            name: format!("data{at}"),
            ..AddDataset::default()
        };
        testing::add_dataset(node, dataset).await.unwrap();
    }
}

/// The reads of every route that answers without a parameter, and of those for the model with many versions.
async fn reads(node: &NodeHandle) -> BTreeMap<String, u64> {
    let routes = super::routes().into_openapi().paths.paths.into_iter();
    // The stream of events never ends.
    let paths = routes.filter(|(path, item)| item.get.is_some() && path != "/events");
    let mut counts = BTreeMap::new();
    for (path, _) in paths {
        let path = path.replace("{reference}", "versioned");
        let before = node.store.reads();
        if !path.contains('{') && call(node, "GET", &path, &Value::Null).await.is_ok() {
            counts.insert(path, node.store.reads() - before);
        }
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: publishes 60 releases"]
async fn no_list_reads_the_store_more_than_in_proportion_to_its_content() {
    let folder = tempfile::tempdir().unwrap();
    let (home, committee) = testing::home_with_committee(folder.path());
    let node = testing::start(&Arc::new(home));
    Box::pin(grow(&node, (folder.path(), &committee), 0..FEW)).await;
    let few = reads(&node).await;
    Box::pin(grow(&node, (folder.path(), &committee), FEW..10 * FEW)).await;
    let many = reads(&node).await;
    assert!(few.len() >= 25 && few.keys().eq(many.keys()), "{few:?} {many:?}");
    assert!(few.contains_key("/site"), "{few:?}");
    let counts = few.iter().zip(many.values());
    let faster = Vec::from_iter(counts.filter(|((_, few), many)| **many > 12 * **few + BACKGROUND_READS));
    assert!(faster.is_empty(), "{faster:?}");
}
