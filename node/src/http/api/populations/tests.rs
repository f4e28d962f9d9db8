//! Which population a dataset joins, and what its records keep from being registered or published.

use std::fs;

use fieldmark_protocol::task::{PromptTask, Task};

use super::*;
use crate::http::api;
use crate::http::console::tests::start;
use crate::services::disclosure::check_examples;

/// Registers 40 texts about a topic. The identifiers of their persons start with the dataset's name.
async fn register(
    node: &NodeHandle,
    name: &str,
    topic: &str,
    population: Option<&str>,
) -> Result<Dataset, Failure> {
    // Files with the same label in every row would count as copies.
    let label =
        |at: usize| ["no", "yes"][usize::from(blake3::hash(topic.as_bytes()).as_bytes()[at % 32] % 2)];
    let row = |at: usize| format!("{name}{at},{},{}\n", text(topic, at), label(at));
    let path = node.home.path().with_file_name(format!("{name}.csv"));
    let rows = Vec::from_iter((0..40).map(row)).concat();
    fs::write(&path, format!("patient,text,label\n{rows}")).unwrap();
    let mut body = AddDataset {
        path,
        name: name.to_owned(),
        population: population.map(str::to_owned),
        in_place: Some(true),
        ..AddDataset::default()
    };
    body.reading.insert("person".into(), "patient".into());
    Ok(Box::pin(api::datasets::add(node.clone(), Json(body)))
        .await?
        .0
        .dataset)
}

fn text(topic: &str, at: usize) -> String {
    format!("There has been {topic} in room {at} since Monday according to its patient.")
}

#[tokio::test(flavor = "multi_thread")]
async fn persons_join_the_only_population_and_one_of_several_must_be_named() {
    let (_folder, node) = start();
    register(&node, "may", "pain", Some("patients")).await.unwrap();
    assert_eq!(
        register(&node, "june", "fever", None).await.unwrap().source,
        "patients"
    );
    register(&node, "nurses", "noise", Some("staff")).await.unwrap();
    let refusal = register(&node, "july", "nausea", None).await.unwrap_err();
    assert!(refusal.message.contains("patients, staff"), "{refusal:?}");
    assert_eq!(
        register(&node, "june", "fever", None).await.unwrap().source,
        "patients"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_population_of_an_earlier_release_refuses_its_rows_under_new_identifiers() {
    let ((_first, other), (_second, node)) = (start(), start());
    // Earlier releases stored neither identities nor a snapshot.
    let dataset = register(&other, "may", "pain", None).await.unwrap();
    let open = PrivacyCommand::OpenPopulation {
        dataset: dataset.clone(),
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
        period: None,
    };
    let add = PrivacyCommand::AddDataset {
        dataset,
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
    };
    node.command(open).await.unwrap();
    node.command(add).await.unwrap();
    let refusal = register(&node, "june", "pain", None).await.unwrap_err();
    assert!(refusal.message.contains("other identifiers"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registered_text_is_refused_as_a_few_shot_example() {
    let (_folder, node) = start();
    register(&node, "may", "pain", None).await.unwrap();
    let check = |example: String| {
        let mut task = Task::example();
        task.statistics.extra.prompt = Some(PromptTask {
            toml: format!("[[examples]]\nnote = '{example}'\nlabel = 'yes'\n"),
            scorer: "accuracy".into(),
        });
        check_examples(&node.store, &node.home, &task)
    };
    check(text("thirst", 7)).unwrap();
    let refusal = check(text("pain", 7).to_uppercase()).unwrap_err();
    assert!(refusal.message.contains("few-shot"), "{refusal:?}");
}
