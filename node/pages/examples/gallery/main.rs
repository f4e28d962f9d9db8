//! Renders every page with sample data into a folder, to be looked at:
//! `cargo run -p fieldmark-pages --example gallery -- target/gallery`.

use std::error::Error;
use std::path::PathBuf;

mod sample;

use fieldmark_pages as pages;
use fieldmark_pages::Site;

const SITE: Site = Site::NODE;

fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args()
        .nth(1)
        .map(PathBuf::from)
        .ok_or("usage: gallery FOLDER")?;
    std::fs::create_dir_all(&folder)?;
    for (name, html) in all().into_iter().chain(marketplace()).chain(campaigns()) {
        std::fs::write(folder.join(name), html)?;
    }
    Ok(())
}

fn all() -> Vec<(&'static str, String)> {
    let challenge = |board| pages::challenge(SITE, &sample::challenge_page(&board)).into_string();
    vec![
        ("board.html", challenge(sample::board())),
        ("board-groups.html", challenge(sample::grouped_board())),
        ("board-sites.html", challenge(sample::sites_board())),
        ("board-close.html", challenge(sample::close_board())),
        ("board-open.html", challenge(sample::in_phase("open"))),
        ("board-aborted.html", challenge(sample::in_phase("aborted"))),
        ("board-few.html", challenge(sample::too_few())),
        ("board-pairs.html", challenge(sample::pairs_board())),
        ("board-in-use.html", challenge(sample::in_use_board())),
        ("board-trend.html", with_trend()),
        (
            "board-file.html",
            pages::standalone(
                &sample::board(),
                &sample::DISCLOSURES,
                sample::challenge_page(&sample::board()).speeds,
            ),
        ),
        (
            "simulation.html",
            pages::simulation(&sample::simulation(&sample::board(), &sample::trend())),
        ),
        (
            "challenges.html",
            pages::challenges(SITE, &sample::challenges()).into_string(),
        ),
        (
            "status.html",
            pages::status(SITE, &sample::status()).into_string(),
        ),
        ("server.html", pages::server(&sample::server()).into_string()),
        (
            "isolation-off.html",
            pages::catalogue(
                Site {
                    isolation_off: true,
                    ..SITE
                },
                &sample::catalogue(),
            )
            .into_string(),
        ),
        (
            "not-found.html",
            pages::not_found(SITE, "digits@9.0.0").into_string(),
        ),
    ]
}

fn marketplace() -> [(&'static str, String); 6] {
    [
        ("catalogue.html", pages::catalogue(SITE, &sample::catalogue())),
        ("model.html", pages::model(SITE, &sample::model())),
        (
            "issue.html",
            pages::issue(SITE, &sample::issue(), &sample::identities()),
        ),
        ("tasks.html", pages::tasks(SITE, &sample::tasks())),
        ("task.html", pages::task(SITE, &sample::task())),
        ("publisher.html", pages::publisher(SITE, &sample::publisher())),
    ]
    .map(|(name, page)| (name, page.into_string()))
}

fn campaigns() -> [(&'static str, String); 6] {
    let (board, identities) = (sample::board(), sample::identities());
    let all = [
        sample::campaign(12),
        sample::campaign(30),
        sample::head_campaign(false),
        sample::head_campaign(true),
    ];
    let [running, over, head, worse] = &all;
    [
        ("campaigns.html", pages::campaigns(SITE, &all)),
        (
            "campaign.html",
            pages::campaign(
                SITE,
                &pages::CampaignPage {
                    identities: &identities,
                    ..pages::CampaignPage::of(running)
                },
            ),
        ),
        (
            "campaign-over.html",
            pages::campaign(
                SITE,
                &pages::CampaignPage {
                    board: Some(&board),
                    identities: &identities,
                    ..pages::CampaignPage::of(over)
                },
            ),
        ),
        (
            "campaign-head.html",
            pages::campaign(
                SITE,
                &pages::CampaignPage {
                    identities: &identities,
                    ..pages::CampaignPage::of(head)
                },
            ),
        ),
        (
            "campaign-worse.html",
            pages::campaign(
                SITE,
                &pages::CampaignPage {
                    identities: &identities,
                    ..pages::CampaignPage::of(worse)
                },
            ),
        ),
        (
            "model-worse.html",
            pages::model(SITE, &sample::trained_model(-0.12)),
        ),
    ]
    .map(|(name, page)| (name, page.into_string()))
}

fn with_trend() -> String {
    let (board, trend) = (sample::board(), sample::trend());
    let page = pages::ChallengePage {
        trend: Some(&trend),
        ..sample::challenge_page(&board)
    };
    pages::challenge(SITE, &page).into_string()
}
