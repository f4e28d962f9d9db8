//! A served refitted model: its requests and labels reach a window, and nothing that it predicted does.

use fieldmark_results::traffic::{RecordOutcome, Recorded, Response, Sample, ServedModel, ServedOutput};
use serde_json::json;

use super::traffic::{give, id_of, matcher, sample, stored, with_room};
use super::*;
use crate::io::ServedCommand;
use crate::served::report::is_named;

const REQUESTS: [&str; 4] = ["a", "b", "c", "d"];

/// A refit of the node's release, under this name.
fn refitted(node: &Node, name: &str) -> ServedModel {
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.0.0+refitted'\nruntime = 'onnx'\nartifact = 'model.onnx'\nlabels = ['cat', 'dog']\n\
         refitted = true\nrefitted_from = '{}'\n[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n",
        node.release
    );
    let labels = vec!["cat".to_owned(), "dog".to_owned()];
    ServedModel::described(name, "1.0.0+refitted", labels, ServedOutput::Text, Some(manifest))
}

fn published(node: &Node) -> ServedModel {
    served::model(node.store(), &node.release).unwrap().unwrap()
}

/// The requests to a model, which predicts `answer` or else fails.
fn requests(node: &Node, model: &ServedModel, answer: Option<&str>) -> Recorded {
    let request = |(draw, id): (u64, &str)| Sample {
        model: model.id,
        outlying: answer.map(|_| 3),
        ..sample(node, id, draw)
    };
    let samples = Vec::from_iter((0..).zip(REQUESTS).map(request));
    let respond = |sample: &Sample| {
        Some(Response {
            id: sample.id,
            answer: answer?.to_owned(),
            probabilities: vec![0.75, 0.25],
        })
    };
    Recorded {
        models: vec![model.clone()],
        responses: samples.iter().filter_map(respond).collect(),
        samples,
        ..Recorded::default()
    }
}

fn store(node: &mut Node, recorded: Recorded) -> RecordOutcome {
    let reply = node.command(Command::Served(ServedCommand::Record(recorded, matcher)));
    reply.unwrap().value().unwrap()
}

fn copy(node: &Node, request: &str) -> served::Prediction {
    entry::member(node.store(), &id_of(request, 0)).unwrap().remove(0)
}

/// The pool after a refitted model has predicted `answer`, which users rate before and after the requests are stored.
fn pool(answer: Option<&str>) -> Vec<served::Prediction> {
    let mut node = with_room(5);
    let model = refitted(&node, &published(&node).name);
    let rating = answer.map(|answer| if answer == "cat" { "up" } else { "down" });
    give(
        &mut node,
        1,
        &[json!({ "id": "a", "label": "cat", "rating": rating })],
    );
    let recorded = requests(&node, &model, answer);
    assert_eq!(store(&mut node, recorded).in_windows, 4);
    give(
        &mut node,
        2,
        &[json!({ "id": "b", "label": "cat", "rating": rating })],
    );
    if let Some(answer) = answer {
        give(&mut node, 3, &[json!({ "id": "c", "rating": rating })]);
        node.label(id_of("d", 0), answer, true).unwrap();
        let own = stored(&node, "b", 0).unwrap();
        assert!(own.answer == answer && own.rating.is_some() && own.label() == Some("cat"));
    }
    pass(&mut node, 131_000);
    assert_eq!(entered(&node, 0), REQUESTS.map(|id| id_of(id, 0)).into());
    REQUESTS.map(|id| copy(&node, id)).into()
}

#[test]
fn a_pool_is_the_same_whatever_a_refitted_model_predicts() {
    let failed = pool(None);
    let labels = Vec::from_iter(failed.iter().map(served::Prediction::label));
    assert_eq!(labels, [Some("cat"), Some("cat"), None, None]);
    assert_eq!(pool(Some("cat")), failed);
    assert_eq!(pool(Some("dog")), failed);
}

#[test]
fn a_series_takes_a_refitted_model_of_any_name() {
    let mut node = with_room(5);
    let recorded = requests(&node, &refitted(&node, "ours"), Some("cat"));
    assert_eq!(store(&mut node, recorded).in_windows, 4);
}

#[test]
fn a_refitted_model_has_both_names() {
    let node = with_room(5);
    for own in ["churn", "churn-refitted"] {
        let model = refitted(&node, own);
        assert!(is_named(&model, "churn") && is_named(&model, "churn-refitted"));
        assert!(!is_named(&model, "fraud-refitted"));
    }
    let parent = published(&node);
    assert!(!is_named(&parent, &format!("{}-refitted", parent.name)));
}

#[test]
fn the_log_of_a_refitted_model_enters_no_window() {
    let mut node = with_room(5);
    let served = refitted(&node, &published(&node).name);
    let only_logged = ServedModel::described(
        &served.name,
        &served.version,
        served.labels.clone(),
        served.output,
        None,
    );
    for model in [served, only_logged] {
        let recorded = Recorded {
            logged_at_ms: Some(node.now + 1),
            ..requests(&node, &model, Some("cat"))
        };
        let outcome = store(&mut node, recorded);
        assert_eq!((outcome.refitted, outcome.in_windows), (4, 0));
    }
    assert_eq!(stored(&node, "a", 0).unwrap().answer, "cat");
    pass(&mut node, 131_000);
    assert!(entered(&node, 0).is_empty());
}

#[test]
fn a_log_that_is_corrected_to_a_refitted_model_leaves_its_window() {
    let mut node = with_room(5);
    let parent = published(&node);
    let model = refitted(&node, &parent.name);
    for (model, replaces, in_windows) in [(parent, false, 4), (model, true, 0)] {
        let recorded = Recorded {
            logged_at_ms: Some(node.now + 1),
            replaces,
            ..requests(&node, &model, Some("cat"))
        };
        assert_eq!(store(&mut node, recorded).in_windows, in_windows);
    }
    pass(&mut node, 131_000);
    assert!(entered(&node, 0).is_empty());
}

#[test]
fn the_parents_request_pool_takes_served_requests_to_a_refitted_model_and_no_logged_ones() {
    let pooled = |answer, logged_at_ms| {
        let mut node = with_room(5);
        let model = refitted(&node, &format!("{}-refitted", published(&node).name));
        let mut recorded = requests(&node, &model, answer);
        recorded.logged_at_ms = logged_at_ms;
        store(&mut node, recorded);
        request_pool::pool(&node, 0).unwrap()
    };
    assert_eq!(pooled(None, None).len(), REQUESTS.len());
    assert_eq!(pooled(Some("cat"), None), pooled(None, None));
    assert!(pooled(Some("cat"), Some(1)).is_empty());
}
