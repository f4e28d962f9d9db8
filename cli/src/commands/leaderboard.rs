//! `leaderboard`: fetches a leaderboard, and prints or exports it.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_api::boards::{Board, BoardWithSpeed, Disclosures, Trend};
use fieldmark_api::challenges::{ModelSpeeds, OwnScores};
use fieldmark_node::home;
use fieldmark_protocol::trust::TrustPolicy;

use super::series;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::leaderboard::{BoardFormat, Leaderboard};
use crate::client::{Client, encoded};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

pub(super) mod class_shares;
pub(super) mod own;
mod speed;
pub(super) mod table;
pub(super) mod trend;

use table::{board_text, distinguished};

/// How often a board that is waited for is looked at.
const LOOK: Duration = Duration::from_millis(250);
/// Phases after which nothing changes any more.
const FINAL: [&str; 4] = ["released", "refused", "aborted", "disagreement"];

/// Reads the files of one window, under the trust policy that the user chose.
struct Reader {
    client: Client,
    /// The window's path in the API.
    challenge: String,
    policy: Option<TrustPolicy>,
}

impl Reader {
    fn bytes(&self, file: &str) -> anyhow::Result<Vec<u8>> {
        let path = format!("{}/{file}", self.challenge);
        match &self.policy {
            Some(policy) => self.client.post_bytes(&path, policy),
            None => self.client.get_bytes(&path),
        }
    }

    fn text(&self, file: &str) -> anyhow::Result<String> {
        let path = format!("{}/{file}", self.challenge);
        match &self.policy {
            Some(policy) => self.client.post_text(&path, policy),
            None => self.client.get_text(&path),
        }
    }
}

/// `leaderboard`
pub(crate) fn leaderboard(global: &Global, args: &Leaderboard, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let mut challenge = format!("challenges/{}", encoded(&args.challenge.reference));
    // Programs and exports rely on a name to mean one window.
    let is_export = out.is_json() || args.format.is_some() || args.html.is_some() || args.proof.is_some();
    let is_latest = args.latest
        || !is_export && args.wait.is_none() && series::named(&client, &args.challenge.reference).is_some();
    if is_latest {
        let found = client.get::<Trend>(&format!("{challenge}/trend"))?;
        let latest = series::latest_result(&found);
        challenge = format!(
            "challenges/{}",
            latest.map_or(found.challenge, |window| window.challenge)
        );
    }
    if args.own {
        let found = client.get::<OwnScores>(&format!("{challenge}/own-scores"))?;
        return out.result(&found, || own::own_text(&found, args.verbose));
    }
    if args.speed {
        let found = client.get::<ModelSpeeds>(&format!("{challenge}/speed"))?;
        if args.format.is_none() && args.html.is_none() && args.proof.is_none() {
            return out.result(&found, || speed::speed_text(&found));
        }
    }
    let policy = args.trust_policy.as_deref().map(home::read_trust).transpose()?;
    let reader = Reader {
        client,
        challenge,
        policy,
    };
    if args.trend {
        return trend_of(&reader, args, out);
    }
    let query = query_of(args.weights.as_deref(), args.speed);
    let board = wait(&reader, &format!("board{query}"), args.wait, out)?;
    let failure = match args.wait {
        Some(_) => abort_of(&Answer::<Board>::parse(&board)?.into_read()),
        None => None,
    };
    let printed = print_board(global, &reader, board, is_latest, args, out);
    // The abort is also why an export of the result would fail.
    failure.map_or(printed, |failure| Err(failure.into()))
}

/// The failure of a wait for a window that has ended without a result.
fn abort_of(board: &Board) -> Option<Failure> {
    let cause = match board.phase.as_str() {
        "aborted" => board.abort.as_deref().unwrap_or("no reason was given"),
        "disagreement" => "the aggregators' transcripts differ",
        _ => return None,
    };
    Some(Failure::new(
        "failed",
        format!("the window was aborted: {}", text::plain(cause)),
    ))
}

/// Writes the files that were asked for, and prints the leaderboard, whose JSON is `board`.
fn print_board(
    global: &Global,
    reader: &Reader,
    mut board: String,
    is_latest: bool,
    args: &Leaderboard,
    out: &Output,
) -> anyhow::Result<()> {
    let query = query_of(args.weights.as_deref(), args.speed);
    if let Some(file) = &args.html {
        write(file, &reader.bytes(&format!("board.html{query}"))?, out)?;
    }
    if let Some(file) = &args.proof {
        let proof = reader.bytes(&format!("board.proof{query}"))?;
        write(file, &proof, out)?;
        report_exposure(global, args, &proof, &mut board)?;
    }
    let path = match args.format {
        Some(BoardFormat::Csv) => "board.csv",
        Some(BoardFormat::Json) => "board",
        Some(BoardFormat::Parquet) => "board.parquet",
        Some(BoardFormat::Provenance) => "provenance.json",
        Some(BoardFormat::Disclosures) => "disclosures",
        Some(
            BoardFormat::Markdown | BoardFormat::Badge | BoardFormat::EveryEvalEver | BoardFormat::ModelIndex,
        ) => {
            let board = Answer::<Board>::parse(&board)?;
            let disclosures = reader.text("disclosures")?;
            if let Some(latest) = &Answer::<Disclosures>::parse(&disclosures)?.latest {
                out.note(&format!(
                    "this series has a later result, {}; export it with --latest",
                    text::plain(&latest.name)
                ));
            }
            return super::site::export(&reader.client, &board, args, out);
        }
        // The node's own bytes, which are the same on every node with the same records.
        None if out.is_json() => return out.raw(&board),
        None => return show(reader, is_latest, args, out),
    };
    export(reader, &format!("{path}{query}"), args, out)
}

/// On a private network, reports the names in a proof: in the leaderboard's JSON if that is printed, or else on standard error.
fn report_exposure(
    global: &Global,
    args: &Leaderboard,
    proof: &[u8],
    board: &mut String,
) -> anyhow::Result<()> {
    let Some(mut exposure) = super::site::Exposure::if_private(global)? else {
        return Ok(());
    };
    exposure.add(proof)?;
    if global.json && args.format.is_none() {
        let mut fields: serde_json::Map<_, _> = serde_json::from_str(board)?;
        fields.insert("reveals".to_owned(), serde_json::to_value(exposure)?);
        *board = serde_json::to_string_pretty(&fields)? + "\n";
    } else {
        Output::new(false, global.quiet).note(&exposure.describe());
    }
    Ok(())
}

/// Prints the leaderboard for people, with this node's timings and the disclosures.
fn show(reader: &Reader, is_latest: bool, args: &Leaderboard, out: &Output) -> anyhow::Result<()> {
    let query = query_of(args.weights.as_deref(), true);
    let found = Answer::<BoardWithSpeed>::parse(&reader.text(&format!("board{query}"))?)?;
    let disclosures = Answer::<Disclosures>::parse(&reader.text("disclosures")?)?;
    let trend = is_latest
        .then(|| Answer::<Trend>::parse(&reader.text("trend")?))
        .transpose()?;
    out.result(&found, || {
        let trend = trend.as_deref().filter(|trend| trend.windows.len() > 1);
        let layout = if args.verbose {
            trend::trend_text
        } else {
            trend::brief
        };
        let trend = trend.map(|trend| format!("\n\n{}", layout(trend)));
        board_text(&distinguished(&found), &disclosures, args.verbose) + &trend.unwrap_or_default()
    })?;
    let board = &found.board;
    let authors = board.models.iter().filter_map(|model| model.author);
    let committee = board.committee.iter().map(|seat| seat.identity);
    super::publishers::note_namesakes(&reader.client, authors.chain(committee), out);
    if let Some(note) = trend::other_windows(&disclosures).filter(|_| !is_latest) {
        out.note(&note);
    }
    if reader.policy.is_none() && board.committee.iter().any(|seat| !seat.trusted) {
        let command =
            fieldmark_api::marketplace::trust_command(board.committee.iter().map(|seat| seat.identity));
        out.note(&format!(
            "if you trust this committee, accept it with `{command}`"
        ));
    }
    Ok(())
}

/// All windows, as text or as a file.
fn trend_of(reader: &Reader, args: &Leaderboard, out: &Output) -> anyhow::Result<()> {
    let end = match args.format {
        Some(BoardFormat::Csv) => ".csv",
        Some(BoardFormat::Json) => "",
        Some(BoardFormat::Parquet) => ".parquet",
        Some(_) => {
            let message =
                "this format is not available for a trend; export it for each window, without --trend";
            return Err(Failure::usage(message).into());
        }
        None => {
            let found = reader.text("trend")?;
            if out.is_json() {
                return out.raw(&found);
            }
            let found = Answer::<Trend>::parse(&found)?;
            return out.result(&found, || trend::trend_text(&found));
        }
    };
    export(reader, &format!("trend{end}"), args, out)
}

/// The reader's wishes as a query.
fn query_of(weights: Option<&str>, speed: bool) -> String {
    match (weights.map(encoded), speed) {
        (Some(weights), true) => format!("?w={weights}&speed=true"),
        (Some(weights), false) => format!("?w={weights}"),
        (None, true) => "?speed=true".to_owned(),
        (None, false) => String::new(),
    }
}

/// Writes the bytes to the file that was named, or prints them if they are text.
fn export(reader: &Reader, path: &str, args: &Leaderboard, out: &Output) -> anyhow::Result<()> {
    if args.out.is_none() && args.format == Some(BoardFormat::Parquet) {
        return Err(Failure::usage("Parquet is a binary format; specify an output file with --out").into());
    }
    let bytes = reader.bytes(path)?;
    match &args.out {
        Some(file) => write(file, &bytes, out),
        None => out.raw(&String::from_utf8_lossy(&bytes)),
    }
}

/// Writes an export and reports its path.
pub(super) fn write(file: &std::path::Path, bytes: &[u8], out: &Output) -> anyhow::Result<()> {
    std::fs::write(file, bytes).with_context(|| format!("{}: cannot write the file", file.display()))?;
    out.note(&format!("wrote {}", file.display()));
    Ok(())
}

/// The board, once it is final or the time is up. A challenge that is not here yet may still come.
fn wait(reader: &Reader, path: &str, seconds: Option<u64>, out: &Output) -> anyhow::Result<String> {
    let Some(seconds) = seconds else {
        return reader.text(path);
    };
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let spinner = out.spinner("waiting for the result");
    loop {
        let phase = match reader.text(path) {
            Ok(board) => {
                let phase = Answer::<Board>::parse(&board)?.into_read().phase;
                if FINAL.contains(&phase.as_str()) {
                    spinner.finish_and_clear();
                    return Ok(board);
                }
                phase
            }
            Err(error) => match error.downcast_ref::<Failure>() {
                Some(failure) if failure.exit == Exit::NotFound => "not known to this node".to_owned(),
                _ => return Err(error),
            },
        };
        spinner.set_message(format!("waiting for the result: {phase}"));
        if Instant::now() >= deadline {
            let message = format!(
                "no result after {seconds} s, the challenge is {phase}; wait longer, or see `fieldmark challenge show`"
            );
            return Err(Failure::new("timed-out", message).into());
        }
        std::thread::sleep(LOOK);
    }
}
