//! Crosses every notice with the terminal and the pages.

use fieldmark_api::boards::{AuthorEntries, Estimate, OtherChallenge, Party, Role, Witness, WorseResult};
use fieldmark_api::campaigns::{CampaignDetail, CampaignSummary};
use fieldmark_api::marketplace::ModelOverview;
use fieldmark_api::notices::Notice;

use super::*;
use crate::commands::campaigns;

/// The notices about something, and its outputs.
type Shown = (Vec<Notice>, Outputs);

fn of_model(mut page: pages::ModelPage, change: fn(&mut ModelOverview)) -> Shown {
    change(&mut page.overview);
    let model = &page.overview;
    let outputs = vec![
        ("show", models::head_text(model).unwrap_or_default()),
        ("model page", pages::model(Site::NODE, &page).into_string()),
        ("static page", pages::model(Site::STATIC, &page).into_string()),
    ];
    (model.notices(), outputs)
}

fn of_leaderboard(change: fn(&mut Board, &mut Disclosures)) -> Shown {
    let (mut board, mut disclosures) = (sound_board(), Disclosures::default());
    change(&mut board, &mut disclosures);
    let page = pages::ChallengePage {
        disclosures: &disclosures,
        ..sample::challenge_page(&board)
    };
    let timed = BoardWithSpeed {
        board: board.clone(),
        speed: None,
    };
    let outputs = vec![
        (
            "leaderboard",
            leaderboard::table::board_text(&timed, &disclosures, false),
        ),
        ("page", pages::challenge(Site::NODE, &page).into_string()),
        (
            "HTML file",
            pages::standalone(&board, &disclosures, &BTreeMap::new()),
        ),
    ];
    (board.all_notices(&disclosures), outputs)
}

fn of_campaign(change: fn(&mut CampaignSummary)) -> Shown {
    let mut campaign = sample::head_campaign(true);
    change(&mut campaign);
    let detail: CampaignDetail = serde_json::from_value(json!(campaign)).unwrap();
    let outputs = vec![
        ("campaign show", campaigns::show::show_text(&detail, false)),
        (
            "campaign page",
            pages::campaign(Site::NODE, &pages::CampaignPage::of(&campaign)).into_string(),
        ),
    ];
    (campaign.notices(), outputs)
}

fn party() -> Party {
    Party {
        identity: sample::key("north"),
        name: Some("north".to_owned()),
    }
}

fn witness(disagrees: bool) -> Vec<Witness> {
    vec![Witness {
        party: party(),
        role: Role::Named,
        cosigned: !disagrees,
        disagrees,
        operator_records: 9,
        saw_same_log: false,
    }]
}

fn other_challenge() -> OtherChallenge {
    OtherChallenge {
        challenge: sample::id("later"),
        name: "digits-w2".to_owned(),
        phase: "released".to_owned(),
        abort: None,
        opens_at_ms: 0,
        in_series: true,
    }
}

const LOSS: Estimate = Estimate {
    value: Fixed(-120_000),
    lo: Fixed(-150_000),
    hi: Fixed(-90_000),
};

/// The match is exhaustive, so a new variant does not compile without a cause.
#[test]
fn every_notice_is_in_the_terminal_and_on_the_pages() {
    macro_rules! caused_by {
        ($($variant:ident => $($cause:expr),+;)+) => {{
            let name = |notice: &Notice| match notice {
                $(Notice::$variant { .. } => stringify!($variant),)+
            };
            $($(
                let (notices, outputs): Shown = $cause;
                assert!(notices.iter().any(|notice| name(notice) == stringify!($variant)), stringify!($variant));
                assert_texts_shown(&Vec::from_iter(notices.iter().map(Notice::to_string)), &outputs);
            )+)+
        }};
    }
    caused_by! {
        Withdrawn => of_model(sample::model(), |model| {
            model.release.row.withdrawn = true;
            model.release.withdrawn_reason = Some("It leaks.".to_owned());
        });
        ConflictingRecords => of_model(sample::model(), |model| model.release.author_equivocated = true);
        WorseThanParent =>
            of_model(sample::trained_model(-0.12), |_| ()),
            of_campaign(|campaign| campaign.verdict = sample::trained_model(-0.12).overview.release.verdict),
            of_leaderboard(|_, all| all.worse_than_parent.push(WorseResult { release: sample::id("a"), name: "a@2".to_owned(), difference: LOSS }));
        NotLatest => of_leaderboard(|_, all| all.latest = Some(other_challenge()));
        LaterWindows => of_leaderboard(|_, all| all.later_windows = 2);
        InvalidKey => of_leaderboard(|board, _| board.committee[0].key_invalid = true);
        OperatorForked => of_leaderboard(|_, all| all.operator_forked_at = Some(7));
        OtherChallenges => of_leaderboard(|_, all| (all.other_challenges, all.other_challenges_total) = (vec![other_challenge()], 1));
        SeveralEntries => of_leaderboard(|_, all| all.authors.push(AuthorEntries { party: party(), here: 1, overall: 3 }));
        WitnessDisagrees => of_leaderboard(|_, all| all.witnesses = witness(true));
        WitnessSawMore => of_leaderboard(|_, all| all.witnesses = witness(false));
        Scoring => of_leaderboard(|board, _| board.notices.push("Errors are capped at 7.".to_owned()));
        ShareWithheld => of_campaign(|campaign| campaign.steps[0].withheld = campaign.committee.clone());
        StepRefused => of_campaign(|campaign| campaign.steps[0].refusal = Some("The sum is too long.".to_owned()));
    }
}
