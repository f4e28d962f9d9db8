//! Invented marketplace and issue pages. No number here was measured.

use fieldmark_api::boards::{Direction, Estimate};
use fieldmark_api::issues::{CollapsedRow, CommentRow, IssueChange, IssueDetail, IssueRow};
use fieldmark_api::marketplace::{
    AccessTerms, CardStatus, ConditionScore, Endorser, FetchInstructions, FetchStep, FieldEvidence,
    FieldResult, HistoryPoint, LeaderboardEntry, LeaderboardSummary, ModelOverview, Publisher,
    PublisherOverview, TaskLeaderboard, TaskList, TaskOverview, TaskSummary, UntrustedLeaderboards,
    VersionRow, WorstSlice,
};
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail, ReleaseRow, Releases, Search, TensorRow};
use fieldmark_pages::{CataloguePage, Identities, IssueList, ModelPage};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::Access;

use super::sample_campaign::verdict;
use super::{MARCH, cell, fixed, id, key};

const DAY_MS: u64 = 86_400_000;
const TASK: &str = "image-classification";

/// A trusted publisher, or a newcomer with the same name that a stranger endorses.
fn north(is_trusted: bool) -> Publisher {
    let identity = key(if is_trusted {
        "North University"
    } else {
        "impostor"
    });
    Publisher {
        trusted: is_trusted,
        first_seen_ms: Some(if is_trusted { MARCH - 400 * DAY_MS } else { MARCH }),
        name_is_shared: true,
        endorsed_by: vec![endorser("Very Eager", false)],
        ..Publisher::unknown(identity, Some("North University".into()))
    }
}

fn endorser(name: &str, trusted: bool) -> Endorser {
    Endorser {
        identity: key(name),
        name: Some(name.into()),
        is_you: false,
        trusted,
        role: "contributor".into(),
    }
}

pub(crate) fn identities() -> Identities {
    let atlas = Publisher {
        endorsed_by: vec![endorser("North University", true)],
        ..Publisher::unknown(key("Atlas Retail"), Some("Atlas Retail".into()))
    };
    [north(true), north(false), atlas].into_iter().collect()
}

fn estimate(score: f64) -> Estimate {
    let [value, lo, hi] = [score, score - 0.02, score + 0.02].map(fixed);
    Estimate { value, lo, hi }
}

fn evidence(rank: u16, score: f64) -> FieldEvidence {
    FieldEvidence {
        leaderboard: LeaderboardSummary {
            refusal: None,
            id: id("challenge"),
            name: "digits-in-the-field".into(),
            operator: north(true),
            metric: "accuracy".into(),
            metric_label: "Accuracy".into(),
            models: 6,
            contributors: 12,
            open_to_anyone: false,
            unvetted: None,
            per_site: false,
            doubts: Vec::new(),
            warnings: Vec::new(),
            in_production: false,
            released_at_ms: MARCH,
            window: 3,
            windows: 3,
        },
        rank: rank.into(),
        rank_set: [rank, rank + 1],
        score: estimate(score),
        worst_slice: Some(WorstSlice {
            name: "blur".into(),
            score: estimate(score - 0.1),
        }),
        origin: None,
    }
}

fn row(name: &str, publisher: Publisher, evidence: Vec<FieldEvidence>) -> ReleaseRow {
    ReleaseRow {
        id: id(name),
        name: name.into(),
        version: "2.0.0".into(),
        author: publisher.identity,
        author_name: publisher.name.clone(),
        license: "Apache-2.0".into(),
        tags: vec!["digits".into(), "vision".into(), "8x8".into()],
        task: TASK.into(),
        summary: "A small network trained with the corruptions it will meet.".into(),
        runtime: "torchscript".into(),
        size_bytes: 182_311,
        held_bytes: 0,
        whole: false,
        published_at_ms: MARCH,
        withdrawn: false,
        worse_than_parent: None,
        access: Access::Request,
        origin: None,
        publisher: Some(publisher),
        evidence,
    }
}

fn rows() -> Vec<ReleaseRow> {
    vec![
        row("digits-augmented", north(true), vec![evidence(1, 0.89)]),
        ReleaseRow {
            worse_than_parent: verdict(-0.12).worse_than_parent(),
            ..row("digits-vit-tiny", north(true), vec![evidence(3, 0.81)])
        },
        row("digits-linear", north(false), Vec::new()),
    ]
}

pub(crate) fn catalogue() -> CataloguePage {
    CataloguePage {
        front: None,
        search: Search {
            text: "digits".into(),
            ..Search::default()
        },
        results: Ok(Releases {
            unvetted: 0,
            releases: rows(),
            more: true,
            peers: 7,
            total: 14,
            groups: Vec::new(),
            notes: Vec::new(),
            untrusted: UntrustedLeaderboards::default(),
        }),
    }
}

pub(crate) fn tasks() -> TaskList {
    let tasks = vec![TaskSummary {
        task: TASK.into(),
        releases: 14,
        leaderboards: 1,
        open_challenges: 0,
    }];
    TaskList { tasks, more: false }
}

pub(crate) fn task() -> TaskOverview {
    let entry = |row: ReleaseRow| {
        Some(LeaderboardEntry {
            release: row.id,
            name: format!("{}@{}", row.name, row.version),
            publisher: row.publisher,
            withdrawn: false,
            worse_than_parent: row.worse_than_parent,
            evidence: row.evidence.into_iter().next()?,
        })
    };
    TaskOverview {
        task: TASK.into(),
        releases: 14,
        leaderboards: vec![TaskLeaderboard {
            leaderboard: evidence(1, 0.89).leaderboard,
            scenario: "Digits on parcels.".into(),
            entries: rows().into_iter().filter_map(entry).collect(),
        }],
        untrusted: UntrustedLeaderboards::default(),
        open_challenges: Vec::new(),
        more: false,
    }
}

pub(crate) fn publisher() -> PublisherOverview {
    PublisherOverview {
        publisher: north(true),
        about: "The vision group.".into(),
        namesakes: vec![north(false)],
        models: rows().into_iter().take(2).collect(),
        model_count: 2,
        release_count: 5,
        untrusted: UntrustedLeaderboards::default(),
    }
}

fn result() -> FieldResult {
    let condition = |(slice, score): (&str, f64)| ConditionScore {
        slice: slice.into(),
        description: String::new(),
        is_clean: slice == "clean",
        score: cell(score, 0.03),
    };
    let point = |(window, score): (u64, f64)| HistoryPoint {
        warnings: Vec::new(),
        challenge: id(&window.to_string()),
        name: format!("digits-in-the-field-w{window}"),
        opens_at_ms: MARCH + 7 * window * DAY_MS,
        contributors: 12,
        score: estimate(score),
        rank_set: [1, 2],
        change: (window == 1).then_some(Direction::Fell),
        turnover: None,
    };
    FieldResult {
        comparison: Vec::new(),
        evidence: evidence(1, 0.89),
        scenario: "Digits on parcels.".into(),
        conditions: [("clean", 0.96), ("low-light", 0.92), ("blur", 0.79)]
            .map(condition)
            .into(),
        history: [(0, 0.95), (1, 0.88), (2, 0.89)].map(point).into(),
        weaknesses: Some(super::weaknesses(3)),
    }
}

fn overview() -> ModelOverview {
    let version = |release: &str, version: &str, is_latest: bool| VersionRow {
        id: id(release),
        version: version.into(),
        variant_of: None,
        runtime: "torchscript".into(),
        size_bytes: 182_311,
        access: Access::Request,
        published_at_ms: MARCH,
        withdrawn: !is_latest,
        worse_than_parent: None,
        is_latest,
    };
    let reference = format!("{}/digits-augmented@2.0.0", north(true).fingerprint);
    ModelOverview {
        open_campaigns: Vec::new(),
        release: release(),
        publisher: north(true),
        card_status: CardStatus::Present,
        unscored: None,
        terms: AccessTerms {
            access: Access::Request,
            description: "The publisher decides who may download the weights.".into(),
            mirrors: Vec::new(),
            license_hash: Some(ContentHash::of(b"licence")),
            license_file: Some("LICENSE".into()),
            license_text: Some("For evaluation only.".into()),
            standing: None,
        },
        results: vec![result()],
        earlier_results: Vec::new(),
        untrusted: UntrustedLeaderboards::default(),
        open_challenges: Vec::new(),
        versions: vec![
            version("digits-augmented", "2.0.0", true),
            version("1.0", "1.0.0", false),
        ],
        open_issues: Vec::new(),
        closed_issues: 1,
        fetch: FetchInstructions {
            usage: Vec::new(),
            steps: vec![FetchStep {
                kind: "pull".into(),
                title: "Fieldmark".into(),
                lines: vec![format!("fieldmark pull {reference}")],
            }],
            reference,
            invite: None,
        },
    }
}

pub(crate) fn model() -> ModelPage {
    ModelPage {
        vetted_only: false,
        overview: overview(),
        identities: identities(),
        issues: IssueList {
            reference: "North University/digits-augmented".into(),
            issues: vec![
                issue_entry("Blurred eights are read as threes", true),
                closed_issue(),
            ],
            hidden: vec![CollapsedRow {
                author: key("Very Eager"),
                author_name: Some("Very Eager".into()),
                count: 12,
            }],
        },
    }
}

/// The result of a campaign, whose score differs from its parent's by this much.
pub(crate) fn trained_model(difference: f64) -> ModelPage {
    let (mut page, verdict) = (model(), verdict(difference));
    let overview = &mut page.overview;
    overview.release.row.worse_than_parent = verdict.worse_than_parent();
    if let Some(latest) = overview.versions.first_mut() {
        latest.worse_than_parent = verdict.worse_than_parent();
    }
    overview.release.verdict = Some(verdict);
    page
}

fn issue_entry(title: &str, open: bool) -> IssueRow {
    IssueRow {
        id: id(title),
        author: key("Atlas Retail"),
        author_name: Some("Atlas Retail".into()),
        title: title.into(),
        version: "2.0.0".into(),
        slice: Some("low-light".into()),
        created_at_ms: MARCH,
        open,
        model: "digits-augmented".into(),
        owner: key("North University"),
        release: id("digits-augmented@2.0.0"),
        changed: (!open).then(|| IssueChange {
            comment: id("comment"),
            by: key("North University"),
            by_name: Some("North University".into()),
            at_ms: MARCH + 86_400_000,
        }),
    }
}

fn closed_issue() -> IssueRow {
    issue_entry("Sevens with a bar are read as ones", false)
}

pub(crate) fn issue() -> IssueDetail {
    let environment = [
        ("os", "linux"),
        ("arch", "x86_64"),
        ("runtime", "torchscript"),
        ("runtime_version", "libtorch 2.11.0"),
        ("device", "cpu"),
        ("program", "fieldmark 0.1.0"),
    ];
    IssueDetail {
        row: closed_issue(),
        body: "Since 2.0.0 **every** barred seven is a one.\n\n- till 7, at night\n- about 3 in 100".into(),
        environment: Some(
            environment
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        ),
        comments: vec![CommentRow {
            id: id("comment"),
            author: key("North University"),
            author_name: Some("North University".into()),
            body: "Fixed in 2.0.1: barred sevens were missing from the training set.".into(),
            created_at_ms: MARCH + 86_400_000,
            action: Some("closed".into()),
        }],
        collapsed: vec![],
    }
}

fn release() -> ReleaseDetail {
    let artifact = |path: &str, size| ArtifactRow {
        path: path.into(),
        blake3: ContentHash::of(path.as_bytes()).to_string(),
        sha256: ContentHash::of(b"sha").to_string(),
        size,
    };
    let tensor = |name: &str, size| TensorRow {
        name: name.into(),
        datatype: "FP32".into(),
        shape: vec![-1, size],
    };
    ReleaseDetail {
        to_run: None,
        row: row("digits-augmented", north(true), Vec::new()),
        entry: "model.pt".into(),
        artifacts: vec![artifact("README.md", 2_048), artifact("model.pt", 180_263)],
        inputs: vec![tensor("image", 64)],
        outputs: vec![tensor("logits", 10)],
        labels: (0..10).map(|digit| digit.to_string()).collect(),
        withdrawn_reason: None,
        author_equivocated: false,
        card: None,
        card_text: Some(CARD.into()),
        restricted_manifest: None,
        manifest: None,
        reference: "digits-augmented".into(),
        newest_version: None,
        parent: Some(id("1.0")),
        campaign: None,
        verdict: None,
    }
}

const CARD: &str = "# digits-augmented\n\nA two-layer network over 8×8 digits, trained on *corrupted* views.\n\n\
## Data\n\n| split | records |\n| --- | ---: |\n| train | 1,297 |\n| test | 500 |\n\n\
## Limits\n\n- Upside-down digits are not handled.\n- See the [paper](https://example.org/paper).\n\n\
![confusion matrix](https://example.org/matrix.png)\n\n<script>alert('card')</script>\n";
