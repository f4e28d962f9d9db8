//! Crosses every warning with every output. The core's tests show that trends, search, news and verdicts get the warnings of
//! their leaderboard.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use fieldmark_api::boards::{Board, BoardWithSpeed, Disclosures, Fixed, Omissions, RecordShare, Unvetted};
use fieldmark_api::marketplace::LeaderboardSummary;
use fieldmark_api::traffic::{TrafficReport, TrafficStorage};
use fieldmark_node::http::export;
use fieldmark_node_core::subscriptions::message;
use fieldmark_node_core::views::news::{News, warning_text};
use fieldmark_pages::{self as pages, Site};
use fieldmark_results::{BoardWarning, Conclusion, Evaluated, LocalScores, Warning};
use fieldmark_tables::{ParquetReader, Table};
use serde_json::{Value, json};

use super::{evaluate, feedback, leaderboard, models, search, subscriptions};
use crate::output::Output;

mod notices;

#[expect(
    dead_code,
    unused_imports,
    reason = "the gallery has more samples than this test needs"
)]
#[path = "../../../node/pages/examples/gallery/sample.rs"]
mod sample;

/// Makes the test print an evaluation, so that its parent process can read standard error.
const PRINT_EVALUATION: &str = "FIELDMARK_TEST_PRINT_EVALUATION";

/// The text of each output, by its name.
type Outputs = Vec<(&'static str, String)>;

#[test]
fn every_warning_reaches_every_output() {
    if std::env::var_os(PRINT_EVALUATION).is_some() {
        for out in [
            Output::new(false, false),
            Output::new(true, false).with_progress(true),
        ] {
            evaluate::report::print(&evaluated(Warning::fixtures()), None, false, None, &out).unwrap();
        }
        return;
    }
    for board in boards_with_warnings() {
        let warnings = board.conclusion().warnings;
        assert_eq!(
            board.conclusion().winner.is_none(),
            warnings.iter().any(Warning::is_serious)
        );
        assert_shown(&warnings, &of_board(&board));
        for warning in warnings {
            let badge = pages::badge(&board, board.models.last());
            assert!(
                badge.contains(&warning.label) && badge.contains("#8a4b00"),
                "{badge}"
            );
        }
    }
    let warnings = Warning::fixtures();
    assert_shown(&warnings, &of_quoted_scores(&warnings));
    assert_shown(&warnings, &of_local_results(&warnings));
    assert_shown(&warnings, &printed_by_evaluate());
    for warning in warnings.chunks(1) {
        assert_shown(warning, &of_news(warning));
    }
    check_python();
}

#[test]
fn a_leaderboard_without_warnings_has_a_winner() {
    let board = sound_board();
    assert_eq!(board.conclusion().winner, Some(board.models[0].name.clone()));
    assert_eq!(board.warnings(), []);
    assert!(pages::badge(&board, None).contains("#0d6b54"));
}

#[test]
fn codes_are_unique_and_documented() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/warnings.md");
    let reference = std::fs::read_to_string(path).unwrap();
    let mut codes = BTreeSet::new();
    for (warning, reason) in Warning::with_reasons() {
        let [severity, reason] =
            [json!(warning.severity), json!(reason)].map(|name| name.as_str().unwrap().to_owned());
        let row = format!("| `{}` | {severity} | {reason} |", warning.code);
        assert!(reference.contains(&row), "{path} lacks {row}");
        assert!(codes.insert(warning.code), "{row} is declared twice");
    }
    let (refusals, (_, listed)) = (
        fieldmark_results::Refusal::fixtures(),
        reference.split_once("## Refusals").unwrap(),
    );
    for code in refusals.iter().map(|refusal| refusal.code) {
        assert!(listed.contains(&format!("| `{code}` |")), "{path} lacks {code}");
    }
    assert_eq!(
        reference.matches("\n| `").count(),
        codes.len() + refusals.len(),
        "{path} lists an unknown code"
    );
}

fn sound_board() -> Board {
    let mut board = sample::board();
    board.eligibility = "list".to_owned();
    board.influence = Some(Fixed(1_000));
    board.models[0].rank = [1, 1];
    board
}

/// A leaderboard that causes each warning. The match is exhaustive, so a new variant does not compile without one.
fn boards_with_warnings() -> Vec<Board> {
    macro_rules! caused_by {
        ($($variant:ident => $change:expr,)+) => {{
            let name = |warning: &BoardWarning| match warning {
                $(BoardWarning::$variant { .. } => stringify!($variant),)+
            };
            let changed = |variant: &str, change: fn(&mut Board)| {
                let mut board = sound_board();
                change(&mut board);
                assert!(board.warnings().iter().any(|warning| name(warning) == variant), "{variant}");
                board
            };
            vec![$(changed(stringify!($variant), $change)),+]
        }};
    }
    caused_by! {
        OpenToAnyone => |board| board.eligibility = "open".to_owned(),
        UntrustedEndorser => |board| board.publication.unvetted = Some(Unvetted::Endorser),
        UntrustedOperator => |board| board.publication.unvetted = Some(Unvetted::Operator),
        UntrustedCommittee => |board| board.trusted = false,
        Unconfirmed => |board| board.publication.unconfirmed = true,
        Refused => |board| {
            board.phase = "refused".to_owned();
            board.refusal = Some("The sum counts too many records.".to_owned());
        },
        ImbalancedClasses => |board| board.majority_share = Some(Fixed(950_000)),
        UnexpectedLabels => |board| board.class_shares = sample::sites_board().class_shares,
        LabelsNotRandom => |board| {
            board.in_use = sample::in_use_board().in_use;
            board.in_use.as_mut().unwrap().label_bias = Some("Only alarms have a label.".to_owned());
        },
        SitesDisagree => |board| *board = sample::sites_board(),
        IncompleteSites => |board| *board = sample::sites_board(),
        RestsOnFewSites => |board| {
            *board = sample::sites_board();
            board.sites.as_mut().unwrap().winner = Some(board.models[0].name.clone());
        },
        RestsOnHonesty => |board| board.influence = Some(Fixed(250_000)),
        UnmatchedLabels => |board| omit(board, |all| all.unmatched = SIGNIFICANT),
        UnusableTargets => |board| omit(board, |all| (all.unmatched, all.error_cap) = (SIGNIFICANT, Some(Fixed(1)))),
        ClippedErrors => |board| omit(board, |all| (all.models[0].clipped, all.error_cap) = (Some(SIGNIFICANT), Some(Fixed(1)))),
        TargetsOutOfRange => |board| omit(board, |all| all.out_of_range = Some(SIGNIFICANT)),
        LowConditionCap => |board| omit(board, |all| all.models[0].low_condition_cap = Some(Fixed(1))),
        FailedRecords => |board| omit(board, |all| all.models[0].failed = Some(SIGNIFICANT)),
        BestBelowChance => |board| omit(board, |all| all.models[0].is_below_chance = true),
        ModelBelowChance => |board| omit(board, |all| all.models[1].is_below_chance = true),
    }
}

const SIGNIFICANT: RecordShare = RecordShare {
    value: Fixed(270_000),
    lo: Fixed(250_000),
    hi: Fixed(290_000),
    is_significant: true,
};

/// Gives a leaderboard omissions, of which only the changed ones are significant.
fn omit(board: &mut Board, change: fn(&mut Omissions)) {
    let models = Vec::from_iter(
        board
            .models
            .iter()
            .map(|row| json!({"name": row.name, "is_below_chance": false})),
    );
    let none = json!({"value": 0, "lo": 0, "hi": 0, "is_significant": false});
    let mut omissions = serde_json::from_value(json!({"unmatched": none, "models": models})).unwrap();
    change(&mut omissions);
    board.omissions = Some(omissions);
}

fn assert_shown(warnings: &[Warning], outputs: &Outputs) {
    assert_texts_shown(
        &Vec::from_iter(warnings.iter().map(|warning| warning.message.clone())),
        outputs,
    );
}

/// Compares letters and digits only, because outputs wrap and escape text in their own ways.
fn assert_texts_shown(messages: &[String], outputs: &Outputs) {
    let letters = |text: &str| {
        let entities = ["&quot;", "&amp;", "&lt;", "&gt;"];
        let mut text = entities
            .iter()
            .fold(text.to_owned(), |text, entity| text.replace(entity, ""));
        text.retain(|letter| letter.is_ascii_alphanumeric());
        text.to_ascii_lowercase()
    };
    for (name, text) in outputs {
        // The head of a page repeats its warnings for link previews.
        let text = text.split_once("<main").map_or(text.as_str(), |(_, main)| main);
        let shown = letters(text);
        for message in messages {
            assert!(
                shown.contains(&letters(message)),
                "{name} lacks '{message}': {text}"
            );
        }
    }
}

/// The outputs that derive a leaderboard's conclusion. `verify` prints the same text.
fn of_board(board: &Board) -> Outputs {
    let disclosures = Disclosures::default();
    let speeds = BTreeMap::new();
    let row = &board.models[0];
    let timed = BoardWithSpeed {
        board: board.clone(),
        speed: None,
    };
    let campaign = sample::head_campaign(true);
    vec![
        (
            "leaderboard",
            leaderboard::table::board_text(&timed, &disclosures, false),
        ),
        (
            "page",
            pages::challenge(Site::NODE, &sample::challenge_page(board)).into_string(),
        ),
        ("HTML file", pages::standalone(board, &disclosures, &speeds)),
        (
            "console",
            format!("{:?}", pages::console::leaderboard(board, &disclosures)),
        ),
        (
            "campaign page",
            pages::campaign(
                Site::NODE,
                &pages::CampaignPage {
                    board: Some(board),
                    ..pages::CampaignPage::of(&campaign)
                },
            )
            .into_string(),
        ),
        ("Markdown", pages::markdown_table(board)),
        ("model index", pages::model_index(board, row, "", "").unwrap()),
        (
            "Every Eval Ever",
            pages::every_eval_ever(board, row).unwrap().1.to_string(),
        ),
        ("CSV", export::table(board, &speeds).unwrap().csv()),
        ("Parquet", parquet_cells(&export::table(board, &speeds).unwrap())),
    ]
}

fn parquet_cells(table: &Table) -> String {
    let file = ParquetReader::open(bytes::Bytes::from(table.parquet().unwrap())).unwrap();
    file.rows().flat_map(Result::unwrap).collect()
}

/// The outputs of a news item. Each receiver of a webhook reads another field of its body.
fn of_news(warnings: &[Warning]) -> Outputs {
    let item = json!({
        "id": fieldmark_protocol::id::ContentHash::of(b"a"), "kind": "aggregate", "model": "a", "owner": sample::key("a"),
        "release": sample::id("a"), "version": "1.0.0", "at_ms": 0, "title": "a", "path": "", "records": [],
        "detail": warning_text("digits", warnings), "warnings": warnings,
    });
    let item: News = serde_json::from_value(item).unwrap();
    let body = message::body(&item, "/triggers/manual/paths/invoke").unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap();
    let feed = pages::FeedPage {
        owner: pages::Author {
            identity: item.owner,
            name: None,
        },
        model: item.model.clone(),
        release: item.release,
        published_at_ms: 0,
        base: None,
        items: std::slice::from_ref(&item),
    };
    vec![
        ("news", subscriptions::news_text(&item)),
        ("news JSON", json!(item)["warnings"].to_string()),
        ("Atom feed", pages::feed(&feed)),
        ("webhook", body["warnings"].to_string()),
        ("Slack webhook", body["text"].to_string()),
        ("Teams webhook", body["attachments"].to_string()),
    ]
}

fn warn(summary: &mut LeaderboardSummary, warnings: &[Warning]) {
    summary.warnings = warnings.to_vec();
    summary.doubts = warnings.iter().map(Warning::to_string).collect();
}

fn model(warnings: &[Warning]) -> pages::ModelPage {
    let mut page = sample::model();
    warn(&mut page.overview.results[0].evidence.leaderboard, warnings);
    page
}

fn catalogue(warnings: &[Warning]) -> pages::CataloguePage {
    let mut page = sample::catalogue();
    for release in &mut page.results.as_mut().unwrap().releases {
        for evidence in &mut release.evidence {
            warn(&mut evidence.leaderboard, warnings);
        }
    }
    page
}

/// The outputs that quote a score without its leaderboard.
fn of_quoted_scores(warnings: &[Warning]) -> Outputs {
    let model = model(warnings);
    let catalogue = catalogue(warnings);
    let releases = &catalogue.results.as_ref().unwrap().releases;
    let mut task = sample::task();
    warn(&mut task.leaderboards[0].leaderboard, warnings);
    let mut trend = sample::trend();
    trend.windows[1].warnings = warnings.to_vec();
    let board = sample::in_phase("open");
    let with_trend = pages::ChallengePage {
        trend: Some(&trend),
        ..sample::challenge_page(&board)
    };
    let mut history = sample::model();
    history.overview.results[0].history[0].warnings = warnings.to_vec();
    let mut trained = sample::trained_model(0.1);
    let verdict = trained.overview.release.verdict.as_mut().unwrap();
    verdict.warnings = warnings.to_vec();
    verdict.doubts = warnings.iter().map(Warning::to_string).collect();
    let own = json!({ "challenge": sample::id("a"), "name": "a", "records": 9, "other_contributors": 2, "scores": [], "warnings": warnings });
    let own = serde_json::from_value(own).unwrap();
    vec![
        ("own scores", leaderboard::own::own_text(&own, false)),
        (
            "own scores page",
            format!("{:?}", pages::console::scores(&[own], &[])),
        ),
        ("show", models::show_text(&model.overview, None, false)),
        (
            "search",
            search::ungrouped(releases, &Default::default()).concat(),
        ),
        ("model page", pages::model(Site::NODE, &model).into_string()),
        ("history", pages::model(Site::NODE, &history).into_string()),
        (
            "catalogue",
            pages::catalogue(Site::NODE, &catalogue).into_string(),
        ),
        ("task page", pages::task(Site::NODE, &task).into_string()),
        ("trend", leaderboard::trend::trend_text(&trend)),
        (
            "trend page",
            pages::challenge(Site::NODE, &with_trend).into_string(),
        ),
        ("trend CSV", export::trend_table(&trend).unwrap().csv()),
        (
            "trend Parquet",
            parquet_cells(&export::trend_table(&trend).unwrap()),
        ),
        ("trend JSON", json!(trend).to_string()),
        ("verdict", models::show_text(&trained.overview, None, false)),
        ("verdict page", pages::model(Site::NODE, &trained).into_string()),
    ]
}

fn evaluated(warnings: Vec<Warning>) -> Evaluated {
    Evaluated {
        models: vec![LocalScores::default()],
        conclusion: Conclusion::default().with_warnings(warnings),
        ..Evaluated::default()
    }
}

fn of_local_results(warnings: &[Warning]) -> Outputs {
    let found = evaluated(warnings.to_vec());
    let model = json!({
        "release": sample::id("a"), "name": "a@1.0.0", "requests": 9, "failed": 0, "labelled": 9, "rated": 0, "coverage": 1.0,
        "period_seconds": 3_600, "periods": [], "slices": [], "calibration": { "records": 0, "error": 0.0, "drifted": false },
        "conclusion": found.conclusion,
    });
    let report =
        json!({ "waiting": [], "tallies": [], "models": [model], "storage": TrafficStorage::default() });
    let report: TrafficReport = serde_json::from_value(report).unwrap();
    let check = json!({
        "model": "a@1.0.0", "outcome": "ok", "message": "", "latest_ms": 0, "alerts": [], "monitored": [], "warnings": warnings,
    });
    let check = serde_json::from_value(check).unwrap();
    vec![
        (
            "evaluate HTML",
            pages::comparison(&found, &Default::default(), None),
        ),
        ("evaluate JSON", json!(found).to_string()),
        ("feedback show", feedback::show::report_text(&report)),
        ("feedback check", feedback::check::check_text(&check)),
        ("traffic page", pages::traffic(&report)),
        ("traffic JSON", json!(report).to_string()),
    ]
}

/// What `evaluate` writes to standard error for people, and for the Python module.
fn printed_by_evaluate() -> Outputs {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["every_warning_reaches_every_output", "--nocapture"]);
    let printed = stderr(test.env(PRINT_EVALUATION, "1"));
    let (events, text): (Vec<_>, Vec<_>) = printed.lines().partition(|line| line.starts_with('{'));
    vec![
        ("evaluate", text.concat()),
        ("evaluate --progress", events.concat()),
    ]
}

/// Gives the Python module the JSON of each command, once for each warning.
fn check_python() {
    let responses = |warning: &Warning| {
        let warnings = std::slice::from_ref(warning);
        let found = evaluated(warnings.to_vec());
        let disclosures = Disclosures {
            conclusion: found.conclusion.clone(),
            ..Disclosures::default()
        };
        json!({
            "warning": warning,
            "evaluate": found,
            "board": sample::in_use_board(),
            "disclosures": disclosures,
            "search": catalogue(warnings).results.unwrap(),
            "show": { "name": "a", "version": "1.0.0", "results": model(warnings).overview.results },
        })
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    let cases = Value::from_iter(Warning::fixtures().iter().map(responses));
    std::fs::write(&file, cases.to_string()).unwrap();
    let mut python = Command::new("python3");
    python.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    python
        .args(["-B", "tests/python/drive_warnings.py"])
        .arg(file.path());
    stderr(python.env("PYTHONPATH", "python"));
}

fn stderr(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{printed}");
    printed
}
