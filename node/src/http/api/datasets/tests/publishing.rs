//! The search before publishing still finds the records that a dataset no longer has.

use fieldmark_package::Package;

use super::*;
use crate::services::gate;

const CHURN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../demo/assets/churn");

/// Overwrites the file with these customers, each of whom has a `service` of their own.
async fn export(ward: &Ward, customers: std::ops::Range<usize>, new_budget: bool) {
    let rows = customers.map(|at| format!("c{at},{},{at}.25,k{at}\n", ["no", "yes"][at % 2]));
    let path = ward.folder.path().join("customers.csv");
    fs::write(
        &path,
        format!("id,label,tenure,service\n{}", String::from_iter(rows)),
    )
    .unwrap();
    let body = AddDataset {
        path,
        name: "customers".into(),
        new_budget,
        ..AddDataset::default()
    };
    Box::pin(add(ward.node.clone(), Json(body))).await.unwrap();
}

/// The gate's refusal of a model with these further categories of `service`.
fn refusal(ward: &Ward, categories: impl Iterator<Item = String>) -> Option<String> {
    let directory = tempfile::tempdir().unwrap();
    let original = |name: &str| PathBuf::from(CHURN).join(name);
    for name in ["README.md", "model.onnx", "sample.json"] {
        fs::copy(original(name), directory.path().join(name)).unwrap();
    }
    let listed = String::from_iter(categories.map(|category| format!("{category:?}, ")));
    let manifest = fs::read_to_string(original("fieldmark.toml")).unwrap();
    let manifest = manifest.replace("\"dsl\"]", &format!("{listed}\"dsl\"]"));
    fs::write(directory.path().join("fieldmark.toml"), manifest).unwrap();
    let package = Package::read(directory.path()).unwrap();
    let clear = |is_waived| gate::clear_package(&ward.node.store, &ward.node.home, &package, is_waived);
    clear(true).unwrap();
    clear(false).err().map(|failure| failure.message)
}

#[tokio::test(flavor = "multi_thread")]
async fn categories_of_earlier_versions_and_generations_are_refused_until_the_dataset_is_removed() {
    let ward = Ward::new(false).await;
    let is_refused = |customers: std::ops::Range<usize>| {
        let refusal = refusal(&ward, customers.map(|at| format!("k{at}")));
        refusal.is_some_and(|message| message.contains("private data source 'customers"))
    };
    let kept = || fs::read_dir(ward.node.home.path().join("earlier")).map_or(0, Iterator::count);
    Box::pin(export(&ward, 100..150, false)).await;
    Box::pin(export(&ward, 100..200, false)).await;
    assert!(is_refused(100..180) && kept() == 0);
    Box::pin(export(&ward, 140..200, false)).await;
    Box::pin(export(&ward, 140..300, true)).await;
    assert!(is_refused(100..140) && is_refused(140..200) && is_refused(200..300));
    assert!(!is_refused(300..400) && kept() == 2);

    Box::pin(remove(ward.node.clone(), Path("customers".into())))
        .await
        .unwrap();
    assert!(!is_refused(100..140) && kept() == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_are_refused_although_no_dataset_has_them() {
    let ward = Ward::new(false).await;
    let message = refusal(&ward, (0..8).map(|at| format!("user{at}@example.org"))).unwrap();
    assert!(
        message.contains("column 'service' are email addresses"),
        "{message}"
    );
    assert!(!message.contains("example.org"), "{message}");
    assert_eq!(refusal(&ward, (0..8).map(|at| format!("plan {at}"))), None);
}
