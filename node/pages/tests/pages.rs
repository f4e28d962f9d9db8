//! What a reader of the pages would notice, and what an author must not be able to do to them.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_core::views::board::Board;
use fieldmark_pages as pages;
use fieldmark_pages::{Identities, Site};

#[path = "../examples/gallery/sample.rs"]
mod sample;

#[cfg(test)]
#[path = "pages/campaigns.rs"]
mod campaigns;
#[cfg(test)]
#[path = "pages/marketplace.rs"]
mod marketplace;
#[cfg(test)]
#[path = "pages/publishing.rs"]
mod publishing;
#[cfg(test)]
#[path = "pages/sites.rs"]
mod sites;

const SITE: Site = Site::NODE;

const PHASES: [&str; 8] = [
    "open",
    "verifying",
    "committing",
    "revealing",
    "released",
    "aborted",
    "disagreement",
    "a-phase-of-tomorrow",
];

const HOSTILE: &str = "\"><script>alert(1)</script><img src=x onerror=alert(1)>";

fn shown(board: &Board) -> String {
    pages::challenge(SITE, &sample::challenge_page(board)).into_string()
}

fn gallery() -> Vec<String> {
    let mut all: Vec<String> = PHASES
        .iter()
        .map(|phase| shown(&sample::in_phase(phase)))
        .collect();
    all.extend([
        shown(&sample::board()),
        shown(&sample::close_board()),
        shown(&sample::grouped_board()),
        shown(&sample::sites_board()),
        pages::standalone(&sample::board(), &sample::DISCLOSURES, &BTreeMap::new()),
        pages::catalogue(SITE, &sample::catalogue()).into_string(),
        pages::model(SITE, &sample::model()).into_string(),
        pages::issue(SITE, &sample::issue(), &sample::identities()).into_string(),
        pages::challenges(SITE, &sample::challenges()).into_string(),
        pages::campaigns(SITE, &[sample::campaign(12)]).into_string(),
        pages::campaign(SITE, &pages::CampaignPage::of(&sample::campaign(12))).into_string(),
        pages::campaign(
            SITE,
            &pages::CampaignPage {
                board: Some(&sample::board()),
                ..pages::CampaignPage::of(&sample::campaign(30))
            },
        )
        .into_string(),
        pages::campaign(SITE, &pages::CampaignPage::of(&sample::head_campaign(true))).into_string(),
        pages::model(SITE, &sample::trained_model(-0.12)).into_string(),
        pages::tasks(SITE, &sample::tasks()).into_string(),
        pages::task(SITE, &sample::task()).into_string(),
        pages::publisher(SITE, &sample::publisher()).into_string(),
        pages::status(SITE, &sample::status()).into_string(),
        pages::not_found(SITE, "digits").into_string(),
        pages::server(&sample::server()).into_string(),
        pages::simulation(&sample::simulation(&sample::board(), &sample::trend())),
    ]);
    all
}

/// The page without the script that renews it, which must be its last element.
fn without_own_script(page: &str) -> String {
    let Some((before, script)) = page.rsplit_once("<script>") else {
        return page.to_owned();
    };
    let end = "</script></body></html>";
    assert!(script.ends_with(end), "the script is not the last element");
    format!("{before}</body></html>")
}

fn assert_inert(page: &str) {
    // The project's own script is the only one, and says nothing that an author wrote.
    let page = &without_own_script(page);
    for active in ["<script", "<img", "<iframe", "javascript:"] {
        assert!(!page.contains(active), "{active} in {page}");
    }
    assert!(
        page.contains("&lt;script&gt;"),
        "the text is not shown at all: {page}"
    );
}

/// Values of an attribute, in order.
fn values<'p>(page: &'p str, attribute: &str) -> Vec<&'p str> {
    let start = format!(" {attribute}=\"");
    page.split(&start)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .collect()
}

#[test]
fn a_hostile_board_is_escaped_everywhere() {
    for phase in PHASES {
        let mut board = if phase == "released" {
            sample::board()
        } else {
            sample::in_phase(phase)
        };
        let rename = |name: &mut String| *name = HOSTILE.to_owned();
        [&mut board.name, &mut board.scenario, &mut board.clean_slice]
            .into_iter()
            .for_each(rename);
        board.notices = vec![HOSTILE.to_owned()];
        board.abort = Some(HOSTILE.to_owned());
        board.committee[0].name = Some(HOSTILE.to_owned());
        board.slices[0] = HOSTILE.to_owned();
        for row in &mut board.models {
            row.name = HOSTILE.to_owned();
            row.worst_slice = Some(HOSTILE.to_owned());
            if let Some(cell) = row.slices.remove("clean") {
                row.slices.insert(HOSTILE.to_owned(), cell);
            }
        }
        board.publication.operator = Some(sample::party(HOSTILE));
        board.publication.authors[0].name = Some(HOSTILE.to_owned());
        let disclosures = publishing::disclosures(HOSTILE);
        let page = pages::ChallengePage {
            disclosures: &disclosures,
            ..sample::challenge_page(&board)
        };
        assert_inert(&pages::challenge(SITE, &page).into_string());
        assert_inert(&pages::standalone(&board, &disclosures, &BTreeMap::new()));
    }
}

#[test]
fn a_hostile_release_is_escaped_and_its_card_is_inert() {
    let mut model = sample::model();
    model.overview = marketplace::hostile(&model.overview);
    model.issues.reference = HOSTILE.into();
    model.issues.issues[0].title = HOSTILE.into();
    model.issues.issues[0].slice = Some(HOSTILE.into());
    model.issues.hidden[0].author_name = Some(HOSTILE.into());
    assert_inert(&pages::model(SITE, &model).into_string());

    let mut issue = sample::issue();
    (issue.body, issue.row.model) = (format!("{HOSTILE}\n\n[x](javascript:alert(1))"), HOSTILE.into());
    issue.row.title = HOSTILE.into();
    issue.comments[0].body = HOSTILE.into();
    issue.comments[0].author_name = Some(HOSTILE.into());
    assert_inert(&pages::issue(SITE, &issue, Identities::NONE).into_string());

    let mut catalogue = sample::catalogue();
    catalogue.search = marketplace::hostile(&catalogue.search);
    catalogue.results = Ok(marketplace::hostile(&catalogue.results.unwrap()));
    assert_inert(&pages::task(SITE, &marketplace::hostile(&sample::task())).into_string());
    assert_inert(&pages::tasks(SITE, &marketplace::hostile(&sample::tasks())).into_string());
    assert_inert(&pages::publisher(SITE, &marketplace::hostile(&sample::publisher())).into_string());
    assert_inert(&pages::catalogue(SITE, &catalogue).into_string());
    assert_inert(&pages::not_found(SITE, HOSTILE).into_string());
}

#[test]
fn a_hostile_campaign_is_escaped_everywhere() {
    let mut campaign = sample::campaign(30);
    let texts = [&mut campaign.name, &mut campaign.about];
    texts
        .into_iter()
        .chain(&mut campaign.parameters)
        .chain(&mut campaign.slices)
        .chain(campaign.base.iter_mut().filter_map(|base| base.name.as_mut()))
        .chain(
            campaign
                .committee
                .iter_mut()
                .filter_map(|seat| seat.name.as_mut()),
        )
        .for_each(|text| *text = HOSTILE.to_owned());
    campaign.stopped = Some(HOSTILE.to_owned());
    assert_inert(&pages::campaign(SITE, &pages::CampaignPage::of(&campaign)).into_string());
    assert_inert(&pages::campaigns(SITE, &[campaign]).into_string());
}

#[test]
fn a_campaign_tells_what_it_costs_and_what_one_company_can_do() {
    let page = pages::campaign(SITE, &pages::CampaignPage::of(&sample::campaign(12))).into_string();
    for told in [
        "12 of 30",
        "0.46 → 0.77",
        "at most ε = 4",
        "for a total of 4.56",
        "0.030 times the clipping norm",
    ] {
        assert!(page.contains(told), "{told} is not in {page}");
    }
    assert_eq!(page.matches("<title>round ").count(), 12);
}

#[test]
fn every_page_is_a_whole_document_without_foreign_scripts_or_inline_styles() {
    for page in gallery() {
        assert!(page.starts_with("<!DOCTYPE html><html lang=\"en\">"));
        assert_eq!(page.matches("<h1").count(), 1);
        let page = without_own_script(&page);
        assert!(!page.contains("<script") && values(&page, "style").is_empty());
        for tag in [
            "div", "section", "svg", "line", "circle", "rect", "table", "tr", "td", "ul", "dl", "p",
        ] {
            let opened =
                page.matches(&format!("<{tag}>")).count() + page.matches(&format!("<{tag} ")).count();
            assert_eq!(opened, page.matches(&format!("</{tag}>")).count(), "{tag}");
        }
    }
}

#[test]
fn ids_are_unique_and_every_label_points_at_one() {
    for page in gallery() {
        let ids = values(&page, "id");
        let known: BTreeSet<&str> = ids.iter().copied().collect();
        assert_eq!(ids.len(), known.len(), "{ids:?}");
        for label in values(&page, "aria-labelledby")
            .into_iter()
            .flat_map(str::split_whitespace)
        {
            assert!(known.contains(label), "{label} is nowhere");
        }
    }
}

#[test]
fn only_what_is_under_way_refreshes_itself() {
    for phase in PHASES {
        let page = shown(&sample::in_phase(phase));
        let refreshes = page.contains("<noscript><meta http-equiv=\"refresh\"");
        assert_eq!(
            refreshes,
            page.contains("http-equiv=\"refresh\""),
            "it reloads beside its script"
        );
        assert_eq!(
            refreshes,
            ["open", "verifying", "committing", "revealing"].contains(&phase),
            "{phase}"
        );
    }
}

#[test]
fn an_open_window_shows_the_number_of_reports_and_no_score() {
    let board = sample::in_phase("open");
    let page = pages::ChallengePage {
        reports: Some(3),
        ..sample::challenge_page(&board)
    };
    let html = pages::challenge(SITE, &page).into_string();
    assert!(
        html.contains("3 reports</strong> of at least 5, 12 expected"),
        "{html}"
    );
    assert!(html.contains("digits-vit-tiny") && html.contains("Models entered"));
    assert!(!html.contains("Field scores") && !html.contains("has the highest field score"));
}

#[test]
fn scores_are_shown_in_no_phase_but_released() {
    for phase in PHASES.into_iter().filter(|phase| *phase != "released") {
        let mut board = sample::board();
        board.phase = phase.to_owned();
        assert!(!shown(&board).contains("0.89"), "{phase}");
    }
}

#[test]
fn an_aborted_challenge_says_why() {
    let page = shown(&sample::in_phase("aborted"));
    assert!(page.contains("Nothing was released") && page.contains("camera firmware was recalled"));
}

#[test]
fn what_cannot_be_estimated_says_so() {
    let page = shown(&sample::too_few());
    assert!(page.contains("No scores can be estimated"));
    assert!(page.matches("not estimable").count() >= 30);
    assert!(!page.contains("NaN") && !page.contains("inf%"));
}

#[test]
fn the_headline_claims_no_more_than_the_rank_sets() {
    let mut board = sample::board();
    assert!(shown(&board).contains("has the highest field score"));
    assert!(shown(&board).contains("No significant difference from digits-vit-tiny@0.3.0."));
    assert!(!shown(&board).contains("One company could have caused this lead"));
    board.models[0].rank = [1, 1];
    assert!(shown(&board).contains("One company could have caused this lead"));
    assert!(!shown(&board).contains("Significantly better"));
    board.influence = Some(fieldmark_api::boards::Fixed(1_000));
    assert!(shown(&board).contains("statistically significant, but see the warnings."));
    board.eligibility = "list".to_owned();
    assert!(shown(&board).contains("Significantly better than every other model."));
    board.models[0].rank = [1, 4];
    assert!(shown(&board).contains("No significant difference from 3 other models."));
    let close = shown(&sample::close_board());
    assert!(close.contains("No significant difference between any two models"));
}

#[test]
fn the_field_against_the_lab_is_told_in_words() {
    let page = shown(&sample::board());
    assert!(page.contains("4 of 6 models change rank"));
    assert!(page.contains("digits-linear@0.9.1</strong> has the largest drop: −0.290."));
}

#[test]
fn trust_is_marked_seat_by_seat_and_for_the_whole() {
    let accepted = shown(&sample::board());
    assert_eq!(accepted.matches("✓</span> trusted").count(), 3);
    assert!(!accepted.contains("Not accepted by your trust policy"));
    let doubted = shown(&sample::close_board());
    assert!(doubted.contains("Not accepted by your trust policy"));
    assert!(doubted.contains("fieldmark trust add ") && !accepted.contains("fieldmark trust add "));
    assert!(doubted.contains("not trusted") && doubted.contains("unresponsive: share missing"));
}

#[test]
fn the_privacy_statement_names_its_limits() {
    let page = shown(&sample::board());
    for words in [
        "ε = 4",
        "10<sup>−6</sup>",
        "Who contributed",
        "one honest aggregator",
        "Correctness requires all 3",
        "gives no protection",
    ] {
        assert!(page.contains(words), "{words}");
    }
    let mut listed = sample::board();
    (listed.eligibility, listed.notices) = ("list".to_owned(), vec![]);
    assert!(!shown(&listed).contains("gives no protection"));
}

#[test]
fn a_board_says_whether_it_protects_persons_and_whom_later_windows_measure() {
    let mut board = sample::board();
    assert!(shown(&board).contains("assume independent records"));
    board.unit = "person (add or remove one, with all their records)".to_owned();
    board.per_person = Some(fieldmark_api::per_person::PerPerson {
        windows: Some(4),
        epsilon_total: Some(8.5),
    });
    let page = shown(&board);
    for words in [
        "Privacy budget per person",
        "up to 4 windows, which together cost ε = 8.50",
        "mostly new persons",
    ] {
        assert!(page.contains(words), "{words}");
    }
    assert!(!page.contains("assume independent records"));
}

#[test]
fn a_withdrawn_model_keeps_its_row() {
    let page = shown(&sample::board());
    assert!(page.contains("digits-linear") && page.contains("withdrawn"));
}

#[test]
fn the_file_of_its_own_loads_nothing_and_links_nowhere() {
    let page = pages::standalone(&sample::board(), &sample::DISCLOSURES, &BTreeMap::new());
    assert!(
        values(&page, "href")
            .iter()
            .all(|href| href.starts_with('#') || href.starts_with("data:image/svg"))
    );
    assert!(values(&page, "src").is_empty() && !page.contains("@import") && !page.contains("url("));
    assert!(page.contains("http-equiv=\"Content-Security-Policy\""));
    assert!(page.contains("digits-augmented") && page.contains("0.89"));
}

#[test]
fn a_servers_page_carries_its_policy_links_nowhere_and_claims_no_records() {
    let page = pages::server(&sample::server()).into_string();
    assert!(page.contains("http-equiv=\"Content-Security-Policy\" content=\"default-src 'none';"));
    assert!(
        values(&page, "href")
            .iter()
            .all(|href| href.starts_with('#') || href.starts_with("data:image/svg"))
    );
    assert!(page.contains("measured by this server") && !page.contains("signed records"));
}

#[test]
fn a_simulation_cannot_be_taken_for_a_result() {
    let (board, trend) = (sample::board(), sample::trend());
    let page = pages::simulation(&sample::simulation(&board, &trend));
    for told in [
        "<title>Simulation: digits-in-the-field",
        "<h1>Simulation: digits-in-the-field</h1>",
        "All results on this page are simulated, not measured.",
        "In 463 of 500 runs",
        "One run, with seed 7",
        "±0.041",
        "Trend over windows",
    ] {
        assert!(page.contains(told), "{told} is not in {page}");
    }
    for real in [
        "signed records",
        "Reproduce this leaderboard",
        "Latency and energy",
        "Open Vision Lab",
        "fieldmark leaderboard",
    ] {
        assert!(!page.contains(real), "{real} is in {page}");
    }
}

#[test]
fn a_simulation_in_which_nothing_was_released_says_why() {
    let (board, trend) = (sample::in_phase("aborted"), sample::trend());
    let page = pages::simulation(&sample::simulation(&board, &trend));
    assert!(page.contains("Nothing was released") && page.contains("camera firmware was recalled"));
}

#[test]
fn a_hostile_simulation_is_escaped_everywhere() {
    let (mut board, trend) = (sample::board(), sample::trend());
    board.models[0].name = HOSTILE.to_owned();
    let mut page = sample::simulation(&board, &trend);
    (page.title, page.verdict) = (HOSTILE, HOSTILE);
    page.facts.push((HOSTILE, HOSTILE.to_owned()));
    page.half_widths[0].setting = HOSTILE.to_owned();
    let row = &mut page.comparison[0];
    for text in [&mut row.what, &mut row.planned, &mut row.simulated] {
        *text = HOSTILE.to_owned();
    }
    assert_inert(&pages::simulation(&page));
}

#[test]
fn a_board_of_one_model_and_one_slice_renders() {
    let mut board = sample::board();
    board.models.truncate(1);
    board.models[0].rank = [1, 1];
    board.models[0].slices.retain(|slice, _| slice == "clean");
    board.slices = vec!["clean".into()];
    let page = shown(&board);
    assert!(page.contains("has a field score of") && !page.contains("Field − lab"));
    board.models = sample::board().models;
    assert!(!shown(&board).contains("Lab vs. field ranking"));
}

#[test]
fn every_page_of_a_node_without_isolation_says_so() {
    let site = Site {
        isolation_off: true,
        ..SITE
    };
    let board = sample::board();
    for page in [
        pages::catalogue(site, &sample::catalogue()),
        pages::model(site, &sample::model()),
        pages::issue(site, &sample::issue(), &sample::identities()),
        pages::challenges(site, &sample::challenges()),
        pages::challenge(site, &sample::challenge_page(&board)),
        pages::status(site, &sample::status()),
        pages::not_found(site, "digits"),
    ] {
        assert!(page.into_string().contains("The sandbox is disabled"));
    }
    let isolated = pages::catalogue(SITE, &sample::catalogue()).into_string();
    assert!(!isolated.contains("The sandbox is disabled"));
}

#[test]
fn tags_become_safe_queries() {
    let mut page = sample::catalogue();
    page.results.as_mut().unwrap().releases[0].tags = vec!["a&b=c d".into()];
    assert!(
        pages::catalogue(SITE, &page)
            .into_string()
            .contains("/?tag=a%26b%3Dc%20d")
    );
}

#[test]
fn the_policy_lets_nothing_load_and_one_script_run() {
    let policy = pages::content_security_policy();
    assert!(policy.starts_with("default-src 'none'; style-src 'sha256-"));
    assert!(policy.contains("; script-src 'sha256-") && policy.contains("; connect-src 'self';"));
    assert!(!policy.contains("unsafe"));
    assert!(
        !pages::standalone(&sample::board(), &sample::DISCLOSURES, &BTreeMap::new()).contains("script-src")
    );
}

#[test]
fn an_issue_tells_its_state_its_environment_and_who_closed_it() {
    let page = pages::issue(SITE, &sample::issue(), &sample::identities()).into_string();
    for words in [
        "closed",
        "closed by",
        "libtorch 2.11.0",
        "x86_64",
        "low-light",
        "closed this",
        "Fixed in",
    ] {
        assert!(page.contains(words), "{words}");
    }
    assert!(page.contains("<strong>every</strong>"), "Markdown is rendered");
}

#[test]
fn a_flood_of_issues_is_told_and_not_shown() {
    let page = pages::model(SITE, &sample::model()).into_string();
    assert!(
        page.contains("12 issues more by") && page.contains("collapsed"),
        "{page}"
    );
    assert!(page.contains("1 open, 1 closed"), "{page}");
}

#[test]
fn a_board_names_who_failed_and_hides_cells_of_too_few_records() {
    let page = shown(&sample::pairs_board());
    assert!(page.contains("published two conflicting aggregates"));
    assert!(page.contains("Pairwise strength") && page.contains("+1.35"));
    assert!(page.contains("too few records"));
    assert!(page.contains("previous window:"));
}

#[test]
fn a_board_of_real_use_has_no_lab_and_counts_the_unlabelled() {
    let page = shown(&sample::in_use_board());
    assert!(!page.contains("Field − lab") && !page.contains(" lab</span>"));
    assert!(page.contains("Sampled but unlabelled") && page.contains("113"));
}

#[test]
fn a_feedback_window_has_no_corruption_metrics() {
    let mut board = sample::in_use_board();
    let cell =
        serde_json::json!({ "metric": "corruption-drop", "label": "Corruption drop", "conservative": false });
    board.models[0]
        .metrics
        .push(serde_json::from_value(cell).unwrap());
    assert!(!shown(&board).contains("Corruption drop"));
    board.in_use = None;
    assert!(shown(&board).contains("Corruption drop"));
}

#[test]
fn a_trend_draws_each_model_and_says_what_is_certain() {
    let (board, trend) = (sample::board(), sample::trend());
    let page = pages::ChallengePage {
        trend: Some(&trend),
        ..sample::challenge_page(&board)
    };
    let page = pages::challenge(SITE, &page).into_string();
    assert_eq!(page.matches("class=\"trend-plot\"").count(), 3);
    assert!(page.contains("▼ fell ") && page.contains("▲ rose "));
    assert!(page.contains("≠ 12 → 11 companies, about 2,000 fewer records in "));
    assert!(
        page.contains("digits-linear@0.9.1, low-light: "),
        "slices have drawings of their own"
    );
    let one = fieldmark_node_core::views::board::Trend {
        windows: trend.windows[..1].to_vec(),
        ..trend.clone()
    };
    let page = pages::ChallengePage {
        trend: Some(&one),
        ..sample::challenge_page(&board)
    };
    assert!(
        !pages::challenge(SITE, &page)
            .into_string()
            .contains("Trend over windows")
    );
}

#[test]
fn what_nobody_timed_has_dashes() {
    let page = shown(&sample::board());
    assert!(page.contains("0.412 ms") && page.contains("0.018 J"));
    let row = page.split("<table class=\"plain speed\">").nth(1).unwrap();
    assert!(row.contains("<td class=\"number\">–</td>"));
}

#[test]
fn a_board_with_groups_shows_every_model_without_each_and_another_shows_nothing_of_them() {
    let page = shown(&sample::grouped_board());
    for words in [
        "Leave-one-group-out analysis",
        "Without group 3",
        "3 groups of 6, 5 and 5",
        "3 times the noise variance",
        "Some rank sets change",
    ] {
        assert!(page.contains(words), "{words}");
    }
    assert!(!shown(&sample::board()).contains("Leave-one-group-out analysis"));
}

#[test]
fn a_model_without_probabilities_has_no_calibration_gap() {
    let mut board = sample::board();
    assert!(!shown(&board).contains("no probabilities"));
    board.models[0].calibration_gap = None;
    assert_eq!(shown(&board).matches("no probabilities").count(), 1);
    for row in &mut board.models {
        row.calibration_gap = None;
    }
    let page = shown(&board);
    assert!(!page.contains("Calibration gap") && !page.contains("no probabilities"));
}

#[test]
fn a_refused_result_shows_its_cause_and_offers_no_proof() {
    let page = shown(&Board {
        refusal: Some("The result is refused: too many records.".to_owned()),
        ..sample::in_phase("refused")
    });
    assert!(
        page.contains("The result is refused: too many records.") && !page.contains("Download the proof")
    );
}
