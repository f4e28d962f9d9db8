//! Head campaigns, and the warning about a result that is worse than its parent.

use fieldmark_api::campaigns::CampaignSummary;
use fieldmark_pages as pages;
use fieldmark_pages::Site;

use super::{HOSTILE, SITE, assert_inert, sample};

const BADGE: &str = "</span> worse than its parent</span>";
const BANNER: &str = "(95% confidence interval).</bdi>";
const DIFFERENCE: &str = "−0.120 [−0.150, −0.090]";

fn page_of(campaign: &CampaignSummary) -> String {
    pages::campaign(SITE, &pages::CampaignPage::of(campaign)).into_string()
}

#[test]
fn a_head_campaign_shows_its_schedule_and_names_a_withheld_share() {
    let page = page_of(&sample::head_campaign(false));
    for expected in [
        "a head with 1,290 parameters",
        "open to anyone",
        "In round 2, a share was withheld by ",
        ". It was repeated.",
    ] {
        assert!(page.contains(expected), "{expected} is not in {page}");
    }
    let (_, notice) = page.split_once("withheld by ").unwrap();
    assert!(notice.split_once("</p>").unwrap().0.contains("oakbridge"));
    let cells = ["class sums", "gradients", "not started", "0.0300", "0.0075"];
    let counts = cells.map(|cell| page.matches(&format!(">{cell}</td>")).count());
    assert_eq!(counts, [1, 5, 3, 1, 5]);
    assert!(!page.contains("campaign refit") && !page.contains(BANNER));

    let finished = page_of(&sample::head_campaign(true));
    assert!(finished.contains("fieldmark campaign refit digits-head --dataset NAME"));
    let other = page_of(&sample::campaign(30));
    assert!(other.contains("Open to companies endorsed by"));
    assert!(!other.contains("campaign refit") && !other.contains("open to anyone"));
}

#[test]
fn an_improvement_without_a_version_shows_the_reason_and_each_recall() {
    let mut campaign = sample::head_campaign(true);
    let change = serde_json::json!({
        "name": HOSTILE, "difference": { "value": -0.3, "lo": -0.4, "hi": -0.2 }, "outcome": "worse",
    });
    let selection = serde_json::json!({
        "decision": "lowers-recall", "records": 600, "metrics": [change], "recalls": [change],
        "parent": campaign.base, "task": campaign.id, "trusted": true,
    });
    campaign.selection = serde_json::from_value(selection).unwrap();
    campaign.improvement = true;
    let mut board = sample::board();
    board.selection = campaign.selection.clone().map(Box::new);
    campaign.conclusion = Some(board.conclusion());
    campaign.result = None;
    campaign.verdict = None;
    let page = page_of(&campaign);
    for expected in [
        "gets no new version",
        "may lower the recall",
        ">recall of ",
        "-0.300 [",
    ] {
        assert!(page.contains(expected), "{expected} is not in {page}");
    }
    for absent in [HOSTILE, "campaign refit", "campaign verify"] {
        assert!(!page.contains(absent), "{absent} is in {page}");
    }
}

#[test]
fn a_worse_result_is_marked_on_every_page_that_shows_it() {
    let (worse, better) = (sample::head_campaign(true), sample::campaign(30));
    for site in [SITE, Site::STATIC] {
        let model = pages::model(site, &sample::trained_model(-0.12)).into_string();
        for page in [&model, &page_of(&worse)] {
            assert!(page.contains(BANNER) && page.contains(DIFFERENCE), "{page}");
        }
        for page in [
            model,
            pages::catalogue(site, &sample::catalogue()).into_string(),
            pages::publisher(site, &sample::publisher()).into_string(),
            pages::task(site, &sample::task()).into_string(),
            pages::campaigns(site, &[worse.clone(), better.clone()]).into_string(),
        ] {
            assert_eq!(page.matches(BADGE).count(), 1, "{page}");
        }
    }
}

#[test]
fn other_verdicts_are_stated_without_a_warning() {
    for (difference, label) in [
        (0.1, "significantly better"),
        (-0.01, "no significant difference"),
    ] {
        let mut model = sample::trained_model(difference);
        let page = pages::model(SITE, &model).into_string();
        assert!(page.contains(&format!("<strong>{label}</strong>")), "{page}");
        assert!(!page.contains(BANNER) && !page.contains(BADGE) && !page.contains("untrusted committee"));
        model.overview.release.verdict.as_mut().unwrap().trusted = false;
        assert!(
            pages::model(SITE, &model)
                .into_string()
                .contains("untrusted committee")
        );
    }
}

#[test]
fn names_in_verdicts_and_withheld_shares_are_escaped() {
    let changes: [fn(&mut CampaignSummary) -> &mut Option<String>; 3] = [
        |campaign| &mut campaign.verdict.as_mut().unwrap().parent.name,
        |campaign| &mut campaign.steps[1].withheld[0].name,
        |campaign| &mut campaign.eligible[0].name,
    ];
    for name in changes {
        let mut campaign = sample::head_campaign(true);
        campaign.eligible = campaign.committee.clone();
        *name(&mut campaign) = Some(HOSTILE.to_owned());
        assert_inert(&page_of(&campaign));
    }
}

#[test]
fn contracts_and_input_columns_are_shown_as_text() {
    let contract = serde_json::json!({
        "label": { "name": "outcome", "description": HOSTILE },
        "classes": [{ "name": "fraud" }],
        "columns": [{ "name": "amount", "type": "number", "unit": HOSTILE, "min": 0 }],
    });
    let (mut campaign, mut board, mut model) = (sample::campaign(1), sample::board(), sample::model());
    campaign.contract = serde_json::from_value(contract).unwrap();
    board.contract.clone_from(&campaign.contract);
    model.overview.release.manifest = Some(format!(
        "[model]\nname = 'pay'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'model.onnx'\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['amount', 'shop']\ncategories = {{ shop = ['{HOSTILE}'] }}\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
    ));
    for page in [
        page_of(&campaign),
        super::shown(&board),
        pages::model(SITE, &model).into_string(),
    ] {
        assert!(
            page.contains("<bdi>amount</bdi>") && page.contains("&lt;script&gt;"),
            "{page}"
        );
        assert_inert(&page);
    }
}
