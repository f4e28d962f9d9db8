//! Every check of a join with every kind, through the routes of a node without a network. No model runs.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use fieldmark_api::challenges::JoinStep;
use fieldmark_api::persons::DatasetPersons;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::Withdrawal;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::io::SeriesCommand;
use fieldmark_node_core::series::campaigns::{self, Trained};
use fieldmark_node_core::series::{consent, restore};
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, SecretKey};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::Expected::{Joins, Refuses, Waits, Warns};
use super::released::{enrol, join_campaign, join_challenge};
use super::*;
use crate::home::{Home, InitOptions};
use crate::http::{api, testing};

/// The names of the series. A feedback series is joined once with a dataset, and once with traffic.
const KINDS: [&str; 4] = ["challenge", "dataset", "traffic", "campaign"];
const VENDOR: u8 = 1;
const OPERATOR: u8 = 2;
const AGGREGATORS: [u8; 2] = [20, 30];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Check {
    Nothing,
    Stranger,
    StrangerById,
    Withdrawn,
    Unreconciled,
    UntrustedCommittee,
    Ineligible,
    Approval,
    UnknownDataset,
    Budget,
    MissingColumn,
    CodedLabels,
    OddValues,
}

#[derive(Debug, Clone, Copy)]
enum Expected {
    Joins,
    Warns(&'static str),
    Refuses(&'static str),
    Waits,
}

/// What each check does to every kind.
const RULES: [(Check, Expected); 13] = [
    (Check::Nothing, Joins),
    (Check::Stranger, Refuses("another vendor's model")),
    (Check::StrangerById, Joins),
    (Check::Withdrawn, Warns("cats@1.0.0 was withdrawn: it leaks")),
    (Check::Unreconciled, Warns("was restored")),
    (Check::UntrustedCommittee, Refuses("trust policy")),
    (Check::Ineligible, Refuses("eligible")),
    (Check::Approval, Waits),
    (Check::UnknownDataset, Refuses("not found")),
    (Check::Budget, Refuses("budget")),
    (Check::MissingColumn, Refuses("data contract's columns")),
    // Three rows are too few for the label check to refuse.
    (Check::CodedLabels, Joins),
    (Check::OddValues, Joins),
];

fn at_start() -> Query<JoinStep> {
    Query(JoinStep::default())
}

fn exception(check: Check, kind: &str) -> Option<Expected> {
    match (check, kind) {
        // Traffic has no file, and its requests arrive after the join.
        (Check::UnknownDataset | Check::MissingColumn, "traffic") => Some(Joins),
        // A report or a label check would be charged now. Traffic only consents to later reports.
        (Check::Unreconciled, "challenge" | "dataset" | "campaign") => Some(Refuses("was restored")),
        _ => None,
    }
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn sign(store: &mut RocksStore, seed: u8, kind: Kind, payload: Vec<u8>) -> RecordId {
    let author = key(seed).public();
    let previous = log::last(&*store, &author).unwrap();
    let record = Record::sign(&key(seed), author, previous, kind, payload, now_ms());
    let Ingest::Stored(batch) = log::ingest(&*store, &record).unwrap() else {
        panic!("the next record of a log is stored")
    };
    store.commit(&batch).unwrap();
    record.id()
}

/// Signs a series on the vendor's model.
fn announce(store: &mut RocksStore, kind: &str, check: Check) -> RecordId {
    let committee = AGGREGATORS.map(|seed| key(seed).public());
    let mut spec = json!({
        "name": kind, "committee": committee, "epsilon": 1.0, "delta": 1e-6, "min_batch": 2,
        "class": [{ "name": "cat" }, { "name": "dog" }], "column": [{ "name": "x", "type": "number", "min": 0.0 }],
    });
    if check == Check::Ineligible {
        spec["eligible"] = json!(committee);
    }
    let own = match kind {
        "campaign" => json!({ "model": "cats", "train": "head", "version": "1.1.0", "slices": ["clean"],
            "companies": 2, "records": 100, "comparison_epsilon": 1.0, "open": check != Check::Ineligible }),
        "challenge" => {
            json!({ "models": ["cats"], "records_max": 100, "window_seconds": 86_400, "slice": [{ "name": "clean" }] })
        }
        _ => {
            json!({ "models": ["cats"], "records_max": 100, "window_seconds": 86_400, "slice": [{ "name": "field" }],
            "open": check != Check::Ineligible,
            "feedback": { "period_seconds": 604_800, "windows": 4, "rate": 1.0, "history": true } })
        }
    };
    spec.as_object_mut().unwrap().append(&mut typed(own));
    if kind == "campaign" {
        let part = Trained {
            parameters: vec!["head.weight".into()],
            length: 4,
        };
        let campaign = campaigns::draft(
            &typed(spec),
            &*store,
            &key(OPERATOR).public(),
            now_ms(),
            |_, _| Ok(part),
        );
        return sign(store, OPERATOR, Kind::Campaign, campaign.unwrap().encode());
    }
    let (task, mut challenge) = Draft(&typed(spec)).resolve(&*store, now_ms()).unwrap();
    challenge.task = sign(store, OPERATOR, Kind::Task, task.encode());
    sign(store, OPERATOR, Kind::Challenge, challenge.encode())
}

/// A company's node that fails one check, and the IDs of the [`KINDS`].
async fn company(folder: &std::path::Path, check: Check) -> (NodeHandle, [RecordId; 4]) {
    let mut home = Home::create(&folder.join("home"), InitOptions::default()).unwrap();
    let mut store = home.open_ledger().unwrap();
    let mut trust = TrustPolicy {
        vetted_only: matches!(check, Check::Stranger | Check::StrangerById),
        ..TrustPolicy::default()
    };
    for seed in AGGREGATORS {
        let identity = key(seed).public();
        let hpke = PublicKey::new(fieldmark_fl::seal::keypair(&[seed + 2; 32]).1);
        let certificate = NodeCertificate::new(identity, &key(seed + 1), hpke, Roles(Roles::AGGREGATOR));
        sign(&mut store, seed, Kind::NodeCertificate, certificate.encode());
        trust.aggregators.insert(identity);
    }
    let release = sign(&mut store, VENDOR, Kind::Release, Release::example().encode());
    let ids = KINDS.map(|kind| announce(&mut store, kind, check));
    let mut rows = "id,x,y,label\na,1,1,cat\nb,2,1,dog\nc,3,1,cat\n".to_owned();
    match check {
        Check::Withdrawn => {
            let reason = "it leaks".to_owned();
            sign(
                &mut store,
                VENDOR,
                Kind::Withdrawal,
                Withdrawal { release, reason }.encode(),
            );
        }
        Check::Unreconciled => {
            let writes = restore::mark(&store, 0, 1).unwrap();
            store.commit(&writes).unwrap();
        }
        Check::UntrustedCommittee => trust.aggregators.clear(),
        Check::Approval => std::fs::write(home.path().join("policy.toml"), "approval = 'required'").unwrap(),
        Check::MissingColumn => rows = rows.replace('x', "z"),
        Check::CodedLabels => rows = rows.replace("cat", "1").replace("dog", "0"),
        Check::OddValues => rows += "d,-5,1,bird\ne,4,1,1\n",
        _ => {}
    }
    home.save_trust(trust).unwrap();
    drop(store);
    let node = testing::start(&Arc::new(home));
    // A request for approval links to the console. Nothing listens at this address.
    let identity = node.home.identity.public();
    *crate::support::lock(&node.ready) = Some(typed(json!({
        "event": "ready", "identity": identity, "node_key": identity, "api": "127.0.0.1:0", "blobs": "127.0.0.1:0", "multiaddrs": [],
    })));
    node.command(SeriesCommand::CaughtUp).await.unwrap();
    if check != Check::UnknownDataset {
        let path = folder.join("rows.csv");
        std::fs::write(&path, rows).unwrap();
        let request = typed(json!({ "path": path, "name": "rows", "epsilon": budget(check) }));
        testing::add_dataset(&node, request).await.unwrap();
    }
    (node, ids)
}

fn budget(check: Check) -> f64 {
    if check == Check::Budget { 0.1 } else { 4.0 }
}

/// The status and the body of the response to a join.
async fn post(node: NodeHandle, kind: &str, reference: String, check: Check) -> (u16, Value) {
    let path = Path(reference);
    let response = match kind {
        "challenge" => {
            let body = Json(typed(json!({ "dataset": "rows" })));
            Box::pin(join_challenge(node, path, at_start(), body))
                .await
                .into_response()
        }
        "campaign" => {
            let body = Json(typed(
                json!({ "dataset": "rows", "epsilon_max": 3.0, "open": true }),
            ));
            Box::pin(join_campaign(node, path, at_start(), body))
                .await
                .into_response()
        }
        _ => {
            let body = match kind {
                "dataset" => json!({ "dataset": "rows", "epsilon": 3.0, "force": true, "open": true }),
                _ => json!({ "epsilon": budget(check), "force": true, "open": true }),
            };
            Box::pin(enrol(node, path, at_start(), Json(typed(body))))
                .await
                .into_response()
        }
    };
    parts(response).await
}

/// The request to the one route that means the same as that of [`post`].
fn request(kind: &str, reference: &str, check: Check) -> Value {
    let rows = json!({ "dataset": "rows" });
    let mut request = match kind {
        "challenge" => json!({ "kind": "challenge", "source": rows }),
        "campaign" => json!({ "kind": "campaign", "source": rows, "limit": 3.0 }),
        "dataset" => json!({ "kind": "feedback", "source": rows, "limit": 3.0 }),
        _ => json!({ "kind": "feedback", "source": { "traffic": {} }, "limit": budget(check) }),
    };
    request["series"] = json!(reference);
    request["options"] = json!({ "force": true, "open": true });
    request
}

async fn post_join(node: &NodeHandle, request: Value) -> (u16, Value) {
    parts(
        Box::pin(join(node.clone(), Json(typed(request))))
            .await
            .into_response(),
    )
    .await
}

/// The plan of a request at an earlier stage.
async fn planned(node: &NodeHandle, mut request: Value, stage: &str) -> Value {
    request["stage"] = json!(stage);
    let (status, mut body) = post_join(node, request).await;
    assert_eq!(status, 200, "{body}");
    body["planned"].take()
}

async fn parts(response: Response) -> (u16, Value) {
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await;
    (status, serde_json::from_slice(&body.unwrap()).unwrap())
}

/// Whether the terms of a request for approval are those that released versions give this kind.
fn has_released_terms(kind: &str, terms: &Value) -> bool {
    let expected = match kind {
        "challenge" => json!(["challenge", false, null, [], "rows"]),
        "dataset" => json!(["feedback", true, 3.0, [], "rows"]),
        "traffic" => json!(["feedback", true, null, ["cats"], "served.traffic"]),
        _ => json!(["campaign", true, 3.0, [], "rows"]),
    };
    let fields = ["/kind", "/follows", "/epsilon_max", "/traffic", "/data/name"];
    json!(fields.map(|field| terms.pointer(field))) == expected && terms["source_budget"][0] == 4.0
}

#[tokio::test]
async fn every_check_of_a_join_applies_to_every_kind() {
    let mut wrong = Vec::new();
    for (check, rule) in RULES {
        let folder = tempfile::tempdir().unwrap();
        let (node, ids) = Box::pin(company(folder.path(), check)).await;
        for (kind, id) in KINDS.into_iter().zip(ids) {
            let reference = match check {
                Check::StrangerById => id.to_string(),
                _ => kind.to_owned(),
            };
            let (status, body) = post(node.clone(), kind, reference, check).await;
            let notices = &body.get("preview").unwrap_or(&body)["notices"];
            let expected = exception(check, kind).unwrap_or(rule);
            let holds = match expected {
                Joins => status == 200 && notices.is_null(),
                Warns(text) => status == 200 && notices.to_string().contains(text),
                Refuses(text) => status >= 400 && body["error"].to_string().contains(text),
                Waits => status == 202 && has_released_terms(kind, &body["approval"]["terms"]),
            };
            let consents = consent::list(&node.store).unwrap();
            if !holds || consents.iter().any(|consent| consent.series == id) != (status == 200) {
                wrong.push(format!(
                    "{check:?}, {kind}: not {expected:?}, but {status} {body}"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn a_dry_run_agrees_with_the_join_for_every_check_and_kind() {
    let mut wrong = Vec::new();
    for (check, rule) in RULES {
        let folder = tempfile::tempdir().unwrap();
        let (node, ids) = Box::pin(company(folder.path(), check)).await;
        for (kind, id) in KINDS.into_iter().zip(ids) {
            let reference = match check {
                Check::StrangerById => id.to_string(),
                _ => kind.to_owned(),
            };
            let mut dry_run = request(kind, &reference, check);
            dry_run["stage"] = json!("dry-run");
            let (_, plan) = post_join(&node, dry_run).await;
            let consents = consent::list(&node.store).unwrap();
            let is_stored = consents.iter().any(|consent| consent.series == id);
            let (status, body) = post_join(&node, request(kind, &reference, check)).await;
            // A stranger's name is an error at every stage.
            let refusal = plan
                .get("error")
                .unwrap_or(&plan["planned"]["preview"]["refused"]);
            let holds = match exception(check, kind).unwrap_or(rule) {
                Joins | Warns(_) => status == 200,
                Refuses(text) => status >= 400 && refusal.to_string().contains(text),
                Waits => status == 202,
            };
            if is_stored || !holds || *refusal != body["error"] {
                wrong.push(format!("{check:?}, {kind}: {refusal}, and then {status} {body}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn the_released_routes_and_the_one_route_file_equal_terms() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _) = Box::pin(company(folder.path(), Check::Approval)).await;
    for kind in KINDS {
        let (_, released) = post(node.clone(), kind, kind.to_owned(), Check::Approval).await;
        let (status, body) = post_join(&node, request(kind, kind, Check::Approval)).await;
        assert_eq!(status, 202, "{body}");
        assert_eq!(body["approval"]["terms"], released["approval"]["terms"], "{kind}");
        let facts = &body["approval"]["form"]["preview"]["series"];
        assert!(facts["records_max"].as_u64() > Some(0), "{kind}: {facts}");
        assert_eq!(facts["campaign"].is_object(), kind == "campaign");
        assert_eq!(
            facts["ends_on"].is_string(),
            ["dataset", "traffic"].contains(&kind)
        );
        // Only traffic has requests from before the join.
        let shows = body["approval"]["form"]["preview"]["shows"].to_string();
        assert_eq!(shows.contains("of any age"), kind == "traffic", "{shows}");
    }
}

#[tokio::test]
async fn an_open_series_is_refused_at_the_offer_and_only_noted_in_a_dry_run() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _) = Box::pin(company(folder.path(), Check::Nothing)).await;
    for kind in ["dataset", "traffic", "campaign"] {
        let mut request = request(kind, kind, Check::Nothing);
        request["options"] = json!({});
        let offer = planned(&node, request.clone(), "offer").await;
        assert_eq!(
            offer["preview"]["refused"]["remedy"]["kind"], "accept-open",
            "{offer}"
        );
        assert_eq!(offer["is_final"], true);

        request["options"] = json!({ "dry_run": true });
        let plan = planned(&node, request.clone(), "dry-run").await;
        assert!(plan["preview"]["refused"].is_null(), "{plan}");
        assert!(plan["clauses"].to_string().contains("open-unaccepted"), "{plan}");
        assert_eq!(post_join(&node, request).await.0, 400);
    }
    assert!(consent::list(&node.store).unwrap().is_empty());
}

#[tokio::test]
async fn a_described_file_is_checked_against_its_budget() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _) = Box::pin(company(folder.path(), Check::UnknownDataset)).await;
    let path = folder.path().join("new.csv");
    std::fs::write(&path, "id,x,y,label\na,1,1,cat\nb,2,1,dog\n").unwrap();
    for kind in ["challenge", "dataset", "campaign"] {
        let mut request = request(kind, kind, Check::Nothing);
        request["source"] = json!({ "file": { "registration": { "path": path, "name": "new" } } });
        request["limit"] = json!(0.5);
        let plan = planned(&node, request.clone(), "terms").await;
        assert_eq!(plan["preview"]["refused"]["code"], "budget", "{plan}");

        request["limit"] = json!(5.0);
        let plan = planned(&node, request.clone(), "terms").await;
        assert!(plan["preview"]["refused"].is_null(), "{plan}");
        assert_eq!(plan["preview"]["costs"]["epsilon_limit"], 5.0);
        assert_eq!(plan["data_budget"], 5.0);
        assert_eq!(post_join(&node, request).await.0, 400);
    }
    assert!(datasets::datasets(&node.store).unwrap().is_empty());
}

#[tokio::test]
async fn a_described_file_gets_the_refusals_about_persons() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _) = Box::pin(company(folder.path(), Check::UnknownDataset)).await;
    let path = folder.path().join("new.csv");
    std::fs::write(&path, "customer_id,x,y,label\na,1,1,cat\nb,2,1,dog\nc,3,1,cat\n").unwrap();
    let contents = Dataset {
        path: path.to_string_lossy().into_owned(),
        records: 3,
        rows: 3,
        slices: vec!["clean".to_owned()],
        persons: Some(DatasetPersons {
            count: 3,
            ..DatasetPersons::default()
        }),
        ..Dataset::default()
    };
    for (mut registration, contents, expected) in [
        (json!({}), Some(&contents), None),
        (
            json!({ "source": "shop" }),
            Some(&contents),
            Some("identifies persons"),
        ),
        (json!({ "persons_max": 2 }), Some(&contents), Some("more than")),
        // The models may yet explain the column.
        (json!({ "source": "shop" }), None, None),
    ] {
        registration["path"] = json!(path);
        registration["name"] = json!("new");
        let mut request = request("challenge", "challenge", Check::Nothing);
        request["source"] = json!({ "file": { "registration": registration, "contents": contents } });
        let plan = planned(&node, request, "dry-run").await;
        let refusal = &plan["preview"]["refused"];
        match expected {
            Some(text) => assert!(refusal.to_string().contains(text), "{refusal}"),
            None => assert!(
                refusal.is_null() && plan["preview"]["per_person"] == true,
                "{plan}"
            ),
        }
    }
}

#[tokio::test]
async fn a_consent_that_lacks_a_required_approval_is_stopped() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _) = Box::pin(company(folder.path(), Check::Nothing)).await;
    let (status, body) = post_join(&node, request("traffic", "traffic", Check::Nothing)).await;
    assert_eq!(status, 200, "{body}");
    let blocked = async || {
        let Json(mut listed) = Box::pin(api::series::consents(node.clone())).await.unwrap();
        listed.consents.pop().unwrap().blocked
    };
    assert_eq!(blocked().await, None);
    std::fs::write(node.home.path().join("policy.toml"), "approval = 'required'").unwrap();
    assert!(blocked().await.unwrap().contains("'traffic' is stopped"));
}

#[tokio::test]
async fn each_join_of_one_dataset_keeps_its_own_label_map() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ids) = Box::pin(company(folder.path(), Check::CodedLabels)).await;
    let (first, second) = (
        json!({ "1": "cat", "0": "dog" }),
        json!({ "1": "dog|cat", "0": "" }),
    );
    let challenge = async |map: &Value| {
        let body = Json(typed(json!({ "dataset": "rows", "label_map": map })));
        Box::pin(join_challenge(
            node.clone(),
            Path("challenge".to_owned()),
            at_start(),
            body,
        ))
        .await
        .into_response()
        .status()
    };
    assert_eq!(challenge(&first).await, 200);
    assert_eq!(challenge(&second).await, 409);
    // A join that states no map takes the only earlier one.
    assert_eq!(
        post(node.clone(), "campaign", "campaign".to_owned(), Check::Nothing)
            .await
            .0,
        200
    );
    let body = Json(typed(
        json!({ "dataset": "rows", "epsilon": 3.0, "force": true, "open": true, "label_map": second }),
    ));
    let enrolled = Box::pin(enrol(node.clone(), Path("dataset".to_owned()), at_start(), body)).await;
    assert_eq!(enrolled.into_response().status(), 200);

    let consents = consent::list(&node.store).unwrap();
    let map_of = |id| json!(consents.iter().find(|row| row.series == id).unwrap().label_map);
    assert_eq!([map_of(ids[0]), map_of(ids[3])], [first.clone(), first.clone()]);
    assert_eq!(map_of(ids[1]), second);
    let reports = contributor::contributions(&node.store).unwrap();
    for map in [first, second] {
        assert!(
            reports.iter().any(|own| json!(own.label_map) == map),
            "{reports:?}"
        );
    }
    assert!(private_eval::find(&node, "rows").unwrap().label_map.is_empty());
}

#[tokio::test]
async fn unusable_labels_refuse_every_route_before_an_approval_and_only_warn_in_a_dry_run() {
    for kind in ["challenge", "dataset", "campaign"] {
        let folder = tempfile::tempdir().unwrap();
        let (node, _) = Box::pin(company(folder.path(), Check::UnknownDataset)).await;
        std::fs::write(node.home.path().join("policy.toml"), "approval = 'required'").unwrap();
        let path = folder.path().join("rows.csv");
        let rows = (0..2_000).map(|at| format!("r{at},{at},1,{}\n", ["A", "B"][at % 2]));
        std::fs::write(&path, format!("id,x,y,label\n{}", String::from_iter(rows))).unwrap();
        let add = typed(json!({ "path": path, "name": "rows", "epsilon": 8.0 }));
        testing::add_dataset(&node, add).await.unwrap();
        let mut join = request(kind, kind, Check::Nothing);
        if kind == "campaign" {
            // The dataset is sampled, which costs more.
            join["limit"] = json!(8.0);
        }

        let terms = planned(&node, join.clone(), "terms").await;
        assert!(terms["label_warning"].is_null(), "{terms}");
        let plan = planned(&node, join.clone(), "dry-run").await;
        assert!(plan["preview"]["refused"].is_null(), "{plan}");
        assert_eq!(plan["label_warning"]["code"], "no-matching-label", "{plan}");

        let (_, body) = post_join(&node, join.clone()).await;
        assert_eq!(body["error"]["remedy"]["kind"], "map-labels", "{body}");
        let mut without_scores = join.clone();
        without_scores["options"]["supplied_scores"] = json!(true);
        assert_eq!(post_join(&node, without_scores).await.1, body);
        if kind != "campaign" {
            let (_, released) = post(node.clone(), kind, kind.to_owned(), Check::Nothing).await;
            assert_eq!(released, body);
        }
        join["label_map"] = json!({ "A": "cat", "B": "dog" });
        let (status, body) = post_join(&node, join).await;
        assert_eq!(status, 202, "{body}");
        assert!(body["label_note"].as_str().unwrap().contains("against chance"));
    }
}

/// Only a plan's checks follow the fetch of the domain proof, and those refuse this join before they open its dataset.
#[tokio::test]
async fn images_are_decoded_before_anything_that_others_see() {
    const PIXEL: &[u8] = b"\x89PNG\x0d\x0a\x1a\x0a\x00\x00\x00\x0dIHDR\x00\x00\x00\x01\x00\x00\x00\x01\x08\x00\x00\x00\x00\x3a\x7e\x9bU\
        \x00\x00\x00\x0aIDATx\x9cc\x60\x07\x00\x00\x09\x00\x08\x20\x23\xc3\x8c\x00\x00\x00\x00IEND\xaeB\x60\x82";
    let folder = tempfile::tempdir().unwrap();
    let (mut node, _) = Box::pin(company(folder.path(), Check::UntrustedCommittee)).await;
    let path = folder.path().join("images");
    std::fs::create_dir_all(path.join("cat")).unwrap();
    std::fs::create_dir_all(path.join("dog")).unwrap();
    std::fs::write(path.join("cat/a.png"), PIXEL).unwrap();
    std::fs::write(path.join("dog/b.png"), PIXEL).unwrap();
    let add = typed(json!({ "path": path, "name": "images" }));
    testing::add_dataset(&node, add).await.unwrap();
    let data = private_eval::find(&node, "images").unwrap();
    // As after a restart.
    node.checked = Arc::default();

    let mut join = request("challenge", "challenge", Check::Nothing);
    join["source"] = json!({ "dataset": "images" });
    let (status, body) = post_join(&node, join).await;
    assert!(status >= 400, "{body}");
    let registered = crate::datasets::registered(node.home.path(), &data).unwrap();
    let opened = registered.open(|options| Ok(node.checked.known(&data.path, options).unwrap()));
    assert_eq!(opened.unwrap().summary().records, data.records);
}

/// Release 0.4.0 filed these requests, for all three kinds.
#[test]
fn released_approvals_keep_their_digests() {
    for line in include_str!("approvals-0.4.0.jsonl").lines() {
        let request: Value = serde_json::from_str(line).unwrap();
        let terms: fieldmark_api::approvals::ApprovalTerms = typed(request["terms"].clone());
        assert_eq!(request["digest"], terms.digest());
    }
}
