//! The catalogue and the pages of models, tasks and publishers.

use fieldmark_api::releases::{Releases, ResultGroup, Search, Sort};
use fieldmark_pages as pages;
use fieldmark_pages::CataloguePage;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{HOSTILE, SITE, sample, values};

/// The same value with markup and a bidirectional override in every string that accepts them.
pub(crate) fn hostile<T: Serialize + DeserializeOwned>(value: &T) -> T {
    fn strings(value: &Value, pointer: String, found: &mut Vec<String>) {
        match value {
            Value::String(_) => found.push(pointer),
            Value::Array(items) => (0..)
                .zip(items)
                .for_each(|(at, item)| strings(item, format!("{pointer}/{at}"), found)),
            Value::Object(fields) => fields
                .iter()
                .for_each(|(key, item)| strings(item, format!("{pointer}/{key}"), found)),
            _ => {}
        }
    }
    let (mut json, mut pointers) = (serde_json::to_value(value).unwrap(), Vec::new());
    strings(&json, String::new(), &mut pointers);
    for pointer in pointers {
        let mut changed = json.clone();
        *changed.pointer_mut(&pointer).unwrap() = format!("\u{202e}x {HOSTILE}").into();
        if serde_json::from_value::<T>(changed.clone()).is_ok() {
            json = changed;
        }
    }
    serde_json::from_value(json).unwrap()
}

/// The text of the page's `main` element.
fn text(page: &str) -> String {
    let main = page
        .split_once("<main")
        .unwrap()
        .1
        .split_once("</main>")
        .unwrap()
        .0;
    main.split('<')
        .filter_map(|rest| Some(rest.split_once('>')?.1))
        .collect()
}

fn assert_in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest = rest
            .split_once(part)
            .unwrap_or_else(|| panic!("no {part:?} in {rest}"))
            .1;
    }
}

fn catalogue(search: Search, change: impl FnOnce(&mut Releases)) -> String {
    let mut results = sample::catalogue().results;
    change(results.as_mut().unwrap());
    pages::catalogue(
        SITE,
        &CataloguePage {
            search,
            results,
            front: None,
        },
    )
    .into_string()
}

#[test]
fn the_form_has_every_search_parameter_and_paging_keeps_them() {
    let search = Search {
        text: "a&b".into(),
        access: "request,feedback".into(),
        fits: true,
        sort: Sort::Size,
        offset: 30,
        ..Search::default()
    };
    let page = catalogue(search.clone(), |_| {});
    let names = values(page.split_once("<form").unwrap().1, "name");
    for parameter in serde_json::to_value(search).unwrap().as_object().unwrap().keys() {
        let is_paging = ["offset", "limit"].contains(&parameter.as_str());
        assert_eq!(names.contains(&parameter.as_str()), !is_paging, "{parameter}");
    }
    let query = "/?text=a%26b&amp;access=request%2Cfeedback&amp;fits=true&amp;sort=size&amp;offset=";
    let (previous, next) = (format!("{query}5\""), format!("{query}33\""));
    let selected = [
        "\"size\" selected",
        "\"request,feedback\" selected",
        "\"true\" checked",
    ];
    assert_in_order(&page, &selected);
    assert_in_order(&page, &["showing 31–33", &previous, &next]);
    assert!(!page.contains("<script"));
}

#[test]
fn results_show_field_evidence_and_are_grouped_by_leaderboard() {
    let evidence = [
        "Rank 1–2 of 6 on digits-in-the-field",
        "Accuracy 0.890 [0.870, 0.910]",
        "Worst slice: blur 0.790 [0.770, 0.810]",
        "12 companies · 2026-03-04",
        "digits-linear",
        "No field score",
    ];
    assert_in_order(&text(&catalogue(Search::default(), |_| {})), &evidence);
    let groups = [(Some(sample::id("challenge")), 2), (None, 1)];
    let grouped = catalogue(Search::default(), |found| {
        found.groups = groups
            .map(|(leaderboard, count)| ResultGroup { leaderboard, count })
            .into();
    });
    let order = [
        "Leaderboard digits-in-the-field",
        "Rank 1–2",
        "Rank 3–4",
        "No field score",
        "digits-linear",
    ];
    assert_in_order(&text(&grouped), &order);
}

#[test]
fn an_empty_result_offers_a_way_on() {
    let nothing = |found: &mut Releases| (found.releases, found.total, found.peers) = (Vec::new(), 0, 0);
    let search = Search {
        text: "cats".into(),
        license: "mit".into(),
        ..Search::default()
    };
    let links = [
        "No release matches",
        "\"/?license=mit\"",
        "“cats”",
        "\"/?text=cats\"",
        "Licence: mit",
        "no connected peers",
    ];
    assert_in_order(&catalogue(search.clone(), nothing), &links);
    assert!(catalogue(Search::default(), nothing).contains("Nothing published yet"));
    assert!(catalogue(search, |found| found.releases.clear()).contains("past the last of 14 results"));
}

#[test]
fn identities_of_the_same_name_are_distinguished() {
    let page = sample::publisher();
    let known = format!(
        "North University {} trusted by this node name not unique first seen 2025-01-28",
        page.publisher.fingerprint
    );
    let newcomer = format!(
        "North University {}  name not unique first seen 2026-03-04",
        page.namesakes[0].fingerprint
    );
    let listed = text(&catalogue(Search::default(), |_| {}));
    assert_in_order(&listed, &[&known, &newcomer]);
    assert!(
        !listed.contains("endorsed by"),
        "a stranger's endorsement earns no badge"
    );
    assert_in_order(
        &text(&pages::publisher(SITE, &page).into_string()),
        &[&newcomer, "Very Eager", "endorser not trusted"],
    );

    let (identities, mut board) = (sample::identities(), sample::board());
    board.models[0].author = Some(page.publisher.identity);
    let challenge = pages::ChallengePage {
        identities: &identities,
        ..sample::challenge_page(&board)
    };
    let issue = pages::issue(SITE, &sample::issue(), &identities);
    assert_in_order(
        &text(&issue.clone().into_string()),
        &["Atlas Retail", "endorsed by North University"],
    );
    for page in [
        issue,
        pages::model(SITE, &sample::model()),
        pages::task(SITE, &sample::task()),
        pages::challenges(SITE, &sample::challenges()),
        pages::challenge(SITE, &challenge),
    ] {
        assert_in_order(&text(&page.into_string()), &[&known]);
    }
}

#[test]
fn a_models_page_has_its_use_and_results_before_its_card_and_ends_with_its_hashes() {
    let page = pages::model(SITE, &sample::model()).into_string();
    let order = [
        "fieldmark pull ",
        "clean lab baseline0.960 [0.930, 0.990]",
        "blur worst slice0.790 [0.760, 0.820]",
        "Field score over time",
        "significant decrease",
        "A two-layer network",
        "For evaluation only.",
        "2.0.0 this page latest",
        "Blurred eights",
        "BLAKE3",
    ];
    assert_in_order(&text(&page), &order);
    // The field score, three slices and three windows.
    assert_eq!(page.matches("<circle class=\"dot\"").count(), 7);
}

#[test]
fn a_hidden_score_is_not_called_a_lack_of_evidence() {
    let mut model = sample::model();
    let results = std::mem::take(&mut model.overview.results);
    model.overview.unscored = Some(results[0].evidence.leaderboard.clone());
    let page = text(&pages::model(SITE, &model).into_string());
    assert_in_order(&page, &["has a result without a score"]);
    assert_in_order(&page, &["Result without a score"]);
    assert!(!page.contains("No field score"), "{page}");
}

#[test]
fn pages_do_not_depend_on_what_the_node_holds() {
    let mut model = sample::model();
    let release = &mut model.overview.release;
    (release.row.whole, release.row.held_bytes, release.manifest) = (true, 182_311, Some("[model]".into()));
    assert_eq!(
        pages::model(SITE, &model).into_string(),
        pages::model(SITE, &sample::model()).into_string()
    );
    let held =
        |found: &mut Releases| (found.releases[0].whole, found.releases[0].held_bytes) = (true, 182_311);
    assert_eq!(
        catalogue(Search::default(), held),
        catalogue(Search::default(), |_| {})
    );
}

#[test]
fn bidirectional_overrides_never_reach_a_page() {
    let mut model = sample::model();
    model.overview = hostile(&model.overview);
    assert!(!pages::model(SITE, &model).into_string().contains('\u{202e}'));
    assert!(
        !pages::publisher(SITE, &hostile(&sample::publisher()))
            .into_string()
            .contains('\u{202e}')
    );
}

#[test]
fn models_of_the_same_name_are_distinguished_on_a_leaderboard() {
    let (page, mut board) = (sample::publisher(), sample::board());
    let name = board.models[0].name.clone();
    board.models[0].author = Some(page.namesakes[0].identity);
    (board.models[1].author, board.models[1].name) = (Some(page.publisher.identity), name.clone());
    let headline = [
        format!("{}/{name} has the highest", page.namesakes[0].fingerprint),
        format!(
            "No significant difference from {}/{name}.",
            page.publisher.fingerprint
        ),
    ];
    assert_in_order(&text(&super::shown(&board)), &[&headline[0], &headline[1]]);
}
