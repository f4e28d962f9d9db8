//! Results for each site, and the signs of a company's mistake, wherever a score is shown.

use super::*;

#[test]
fn a_board_of_sites_has_forest_plots_and_says_what_it_reveals() {
    let page = shown(&sample::sites_board());
    assert_eq!(page.matches("class=\"diamond\"").count(), 3);
    assert_eq!(page.matches("contradicts the others").count(), 3);
    for words in [
        "Difference in accuracy",
        "no estimate",
        "Leave-one-site-out analysis",
        "The results of site 6 contradict",
        "Unexpected labels",
        "Class shares",
        "Every report is published by itself",
        "Leaving out any one site changes a field score",
    ] {
        assert!(page.contains(words), "{words}");
    }
    assert!(!page.contains("Values are hidden") && !page.contains("validity proofs limit"));
    assert!(!shown(&sample::board()).contains("Results by site"));
}

#[test]
fn names_in_a_forest_plot_stay_text() {
    let mut board = sample::sites_board();
    let before = board.clone();
    board.models[1].name = HOSTILE.to_owned();
    board.rename_in_sites(&before);
    board.class_shares[1].class = HOSTILE.to_owned();
    let sites = board.sites.as_mut().unwrap();
    sites.sites[5].name = HOSTILE.to_owned();
    assert_eq!(sites.differences[0].minus.as_deref(), Some(HOSTILE));
    assert_inert(&shown(&board));
}

#[test]
fn doubts_accompany_a_score_that_is_quoted_elsewhere() {
    let mut board = sample::sites_board();
    board.eligibility = "list".to_owned();
    assert!(pages::badge(&board, None).contains("unexpected labels"));
    assert!(pages::markdown_table(&board).contains("**Warning:** The results of site 6"));

    let mut campaign = sample::head_campaign(true);
    campaign.verdict.as_mut().unwrap().warnings = board.conclusion().warnings;
    let page = pages::campaign(
        SITE,
        &pages::CampaignPage {
            board: Some(&board),
            ..pages::CampaignPage::of(&campaign)
        },
    )
    .into_string();
    assert_eq!(page.matches("Unexpected labels").count(), 1);
    assert!(page.contains("Results by site") && page.contains("Class shares"));
}
