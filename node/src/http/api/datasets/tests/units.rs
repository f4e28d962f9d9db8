//! The unit that a dataset's header gives it, and the one that it keeps.

use serde_json::json;

use super::months::{Asked, row};
use super::*;

impl Ward {
    /// Registers 20 rows of five persons, which no other name's rows resemble.
    async fn add_persons(&self, name: &str, column: &str, reading: Value) -> Result<Dataset, String> {
        let path = self.folder.path().join(format!("{name}-persons.csv"));
        let age = |at: usize| blake3::hash(format!("{name}{at}").as_bytes()).as_bytes()[0];
        let rows = (0..20).map(|at| format!("{name}{at},no,{}.5,{name}-{}\n", age(at), at % 5));
        fs::write(
            &path,
            format!("id,label,age,{column}\n{}", String::from_iter(rows)),
        )
        .unwrap();
        let body = AddDataset {
            path,
            name: name.into(),
            reading: reading.as_object().cloned().unwrap_or_default(),
            ..AddDataset::default()
        };
        let added = Box::pin(add(self.node.clone(), Json(body))).await;
        added
            .map(|Json(added)| added.dataset)
            .map_err(|failure| failure.message)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_header_names_the_persons_of_a_new_dataset() {
    let ward = Ward::new(false).await;
    let refusal = ward
        .add_persons("pupils", "student", Value::Null)
        .await
        .unwrap_err();
    assert!(refusal.contains("--person student"), "{refusal}");
    let stated = ward
        .add_persons("pupils", "student", json!({ "person": "none" }))
        .await;
    assert_eq!(stated.unwrap().persons, None);
    let found = ward.add_persons("stays", "patientID", Value::Null).await.unwrap();
    assert_eq!(found.persons.map(|persons| persons.count), Some(5));
    let refusal = ward
        .add_persons("purchases", "customer_id", Value::Null)
        .await
        .unwrap_err();
    assert!(refusal.contains("--population persons"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_keeps_rows_as_its_unit_until_its_owner_states_persons() {
    let ward = Ward::new(false).await;
    let next = ward
        .add_persons("visits", "patient_id", Value::Null)
        .await
        .unwrap();
    assert_eq!((next.persons, next.source.as_str()), (None, "visits"));
    let removed = remove(ward.node.clone(), Path("visits".into())).await;
    assert_eq!(removed.unwrap().0.name, "visits");
    let refusal = ward
        .add_persons("visits", "patient_id", Value::Null)
        .await
        .unwrap_err();
    assert!(refusal.contains("--person none"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_closes_no_source_whose_rows_it_has_gained() {
    let ward = Ward::empty();
    let header = "patient_id,label,a,b,ward";
    let patients =
        |records: std::ops::Range<usize>| Vec::from_iter(records.map(|at| format!("p{at},{}", row(at))));
    let before = ward
        .put("stays", header, &patients(0..100), Asked::Nothing)
        .await
        .unwrap();
    let old = Vec::from_iter((200..300).map(row));
    let added = ward
        .put("old", "label,x,y,plan", &old, Asked::Nothing)
        .await
        .unwrap();
    assert_eq!(added.dataset.source, "old");
    ward.write_export("stays", header, &patients(0..300));
    let refusal = ward.read_again("stays").await.unwrap_err();
    assert!(
        refusal.contains("source 'old'") && refusal.contains("--person patient_id"),
        "{refusal}"
    );
    assert_eq!(
        crate::private_eval::find(&ward.node, "stays").unwrap(),
        before.dataset
    );
}
