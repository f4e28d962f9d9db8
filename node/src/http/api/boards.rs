//! Boards in every format, as their readers weight the slices and whom they trust.

use std::collections::BTreeMap;

use axum::extract::Request;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use fieldmark_api::boards::{BoardWithSpeed, Disclosures, Provenance, Weighting};
use fieldmark_ledger::{catalogue, series, tasks};
use fieldmark_node_core::io::SeriesCommand;
use fieldmark_node_core::registry::blobs::provenance::is_provider;
use fieldmark_node_core::views::board::{self, Board};
use fieldmark_node_core::views::listing;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_tables::{Table, TableError};
use percent_encoding::percent_decode_str;
use serde::Serialize;

use super::extract::{Json, JsonResult, Path, Query};
use crate::http::export;
use crate::inference::speed::Speed;
use crate::services::cards::Audience;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// What a board is handed out as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// The bytes that are the same on every node with the same records.
    Json,
    /// One file that needs nothing else.
    Html,
    /// One line per cell.
    Csv,
    /// The same table.
    Parquet,
    /// Where every cell comes from.
    Provenance,
    /// Its witnesses, and the operator's related challenges.
    Disclosures,
    /// The signed records from which it follows.
    Proof,
}

/// A file of a board, under this node's trust policy as its file has it now, or under that of the request.
macro_rules! board_file {
    ($name:ident, $format:ident, $path:literal, $body:ty, $kind:literal, $about:literal) => {
        pub(crate) mod $name {
            use super::*;

            #[utoipa::path(
                                        get, path = $path, summary = $about, params(Weighting),
                                        responses((status = OK, body = $body, content_type = $kind), Failure)
                                    )]
            pub(crate) async fn own(
                handle: NodeHandle,
                Path(reference): Path<String>,
                Query(weighting): Query<Weighting>,
            ) -> Result<Response, Failure> {
                let trust = handle.trust()?;
                respond(&handle, reference, trust, weighting, (Format::$format, Audience::Owner)).await
            }

            #[utoipa::path(
                                        post, path = $path, summary = $about, params(Weighting),
                                        responses((status = OK, body = $body, content_type = $kind), Failure)
                                    )]
            pub(crate) async fn under(
                handle: NodeHandle,
                Path(reference): Path<String>,
                Query(weighting): Query<Weighting>,
                Json(trust): Json<TrustPolicy>,
            ) -> Result<Response, Failure> {
                respond(&handle, reference, trust, weighting, (Format::$format, Audience::Owner)).await
            }
        }
    };
}

board_file!(
    json,
    Json,
    "/challenges/{reference}/board",
    BoardWithSpeed,
    "application/json",
    "The leaderboard, byte-identical on every node with the same records"
);
board_file!(
    html,
    Html,
    "/challenges/{reference}/board.html",
    String,
    "text/html",
    "The leaderboard as a self-contained HTML page"
);
board_file!(
    csv,
    Csv,
    "/challenges/{reference}/board.csv",
    String,
    "text/csv",
    "The leaderboard as CSV, one row per cell"
);
board_file!(
    parquet,
    Parquet,
    "/challenges/{reference}/board.parquet",
    Vec<u8>,
    "application/vnd.apache.parquet",
    "The leaderboard as Parquet, one row per cell"
);
board_file!(
    provenance,
    Provenance,
    "/challenges/{reference}/provenance.json",
    Provenance,
    "application/json",
    "The provenance of every leaderboard cell"
);

board_file!(
    disclosures,
    Disclosures,
    "/challenges/{reference}/disclosures",
    Disclosures,
    "application/json",
    "A leaderboard's conclusion and witnesses, its operator's related challenges, and each author's number of entries"
);
board_file!(
    proof,
    Proof,
    "/challenges/{reference}/board.proof",
    Vec<u8>,
    "application/octet-stream",
    "The signed records from which the leaderboard follows, for `fieldmark verify`"
);

/// Recomputes a challenge's leaderboard and cosigns it. A series' name means its latest result.
///
/// Returns the disclosures, which then list this identity as a witness.
#[utoipa::path(post, path = "/challenges/{reference}/cosign", responses((status = OK, body = Disclosures), Failure))]
pub(crate) async fn cosign(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<Disclosures> {
    let challenge = super::read(&handle, move |store| {
        let id = tasks::resolve_challenge(store, &reference)?;
        let first = series::windows(store, &id)?
            .into_iter()
            .next()
            .map(|window| window.challenge);
        let is_series =
            first.is_some_and(|first| reference.rsplit('/').next() == Some(&first.challenge.name));
        Ok(if is_series { board::latest(store, &id)? } else { id })
    })
    .await?;
    handle.command(SeriesCommand::Cosign { challenge }).await?;
    let trust = handle.trust()?;
    super::read(&handle, move |store| {
        let board = board::board(store, &challenge, &trust)?;
        Ok(Json(board::disclosures(store, &board, &trust)?))
    })
    .await
}

/// Middleware of the private API that binds a challenge's name to its operator when the user first refers to it.
pub(crate) async fn bind_name(handle: NodeHandle, request: Request, next: Next) -> Response {
    let rest = request.uri().path().strip_prefix("/api/v1/challenges/");
    if let Some(reference) = rest.and_then(|rest| rest.split('/').next()) {
        bind(
            &handle,
            percent_decode_str(reference).decode_utf8_lossy().into_owned(),
        )
        .await;
    }
    next.run(request).await
}

/// The same for a reference in a request's body.
pub(super) async fn bind(handle: &NodeHandle, reference: String) {
    let node = handle.clone();
    let unbound =
        super::blocking(move || Ok(listing::name_to_bind(&node.store, &node.trust()?, &reference)?)).await;
    // The handler reports whatever fails here.
    if let Ok(Some((name, operator))) = unbound {
        drop(handle.command(SeriesCommand::BindName { name, operator }).await);
    }
}

/// A board in a format.
pub(crate) async fn respond(
    handle: &NodeHandle,
    reference: String,
    trust: TrustPolicy,
    weighting: Weighting,
    (format, audience): (Format, Audience),
) -> Result<Response, Failure> {
    super::read_with(handle, move |node, store| {
        let id = tasks::resolve_challenge(store, &reference)?;
        let leaderboard = || Ok::<_, Failure>(board::weighted(store, &id, &trust, &weighting.w)?);
        // The page shows what was measured; other formats are the same on every node unless asked.
        let timed = |board: &Board| match weighting.speed || format == Format::Html {
            true => speeds(node, store, board, audience),
            false => Ok(BTreeMap::new()),
        };
        let table = || leaderboard().and_then(|board| Ok(export::table(&board, &timed(&board)?)));
        match format {
            Format::Provenance => json_file(&board::provenance(store, &id, &trust)?),
            Format::Disclosures => json_file(&board::disclosures(store, &leaderboard()?, &trust)?),
            Format::Proof => Ok((
                [(CONTENT_TYPE, "application/octet-stream")],
                board::proof(store, &id, &trust)?,
            )
                .into_response()),
            Format::Csv => csv_file(table()?),
            Format::Parquet => parquet_file(table()?, "board.parquet"),
            Format::Html => {
                let board = leaderboard()?;
                let disclosures = board::disclosures(store, &board, &trust)?;
                Ok(Html(fieldmark_pages::standalone(&board, &disclosures, &timed(&board)?)).into_response())
            }
            Format::Json => {
                let board = leaderboard()?;
                let speed = weighting.speed.then_some(timed(&board)?.into_values().collect());
                json_file(&BoardWithSpeed { board, speed })
            }
        }
    })
    .await
}

pub(crate) fn json_file(value: &impl Serialize) -> Result<Response, Failure> {
    Ok(([(CONTENT_TYPE, "application/json")], pretty(value)?).into_response())
}

/// A table as text.
pub(crate) fn csv_file(table: Result<Table, TableError>) -> Result<Response, Failure> {
    let table = table.map_err(|e| Failure::internal(e.to_string()))?;
    Ok(([(CONTENT_TYPE, "text/csv; charset=utf-8")], table.csv()).into_response())
}

/// A table as a Parquet file of this name.
pub(crate) fn parquet_file(table: Result<Table, TableError>, name: &str) -> Result<Response, Failure> {
    let bytes = table.and_then(|table| table.parquet());
    let bytes = bytes.map_err(|e| Failure::internal(e.to_string()))?;
    let headers = [
        (CONTENT_TYPE, "application/vnd.apache.parquet".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    Ok((headers, bytes).into_response())
}

/// This node's timings of a board's models. The public sees none of a restricted release that the node does not provide,
/// because a timing shows that the node has access.
pub(crate) fn speeds(
    handle: &NodeHandle,
    store: &dyn Read,
    board: &Board,
    audience: Audience,
) -> Result<BTreeMap<RecordId, Speed>, Failure> {
    let mut releases: Vec<RecordId> = board.models.iter().map(|row| row.release).collect();
    if matches!(audience, Audience::Public) {
        let identity = handle.reader()?.identity;
        for id in std::mem::take(&mut releases) {
            let is_shown = catalogue::release(store, &id)?.is_some_and(|view| {
                view.release.restriction.is_none() || is_provider(&identity, &view.author, &view.release)
            });
            releases.extend(is_shown.then_some(id));
        }
    }
    Ok(handle.speeds.held(&releases))
}

/// JSON as its readers compare it: byte-identical on all nodes with the same records.
pub(crate) fn pretty(value: &impl Serialize) -> Result<String, Failure> {
    let text = serde_json::to_string_pretty(value).map_err(|e| Failure::internal(e.to_string()))?;
    Ok(text + "\n")
}
