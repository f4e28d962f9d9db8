//! The public pages: ledger views turned into what `fieldmark-pages` renders. Read-only.

pub(super) mod live;
mod network;

pub(super) use network::network;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::http::header::{CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Response};
use fieldmark_api::boards::Weighting;
use fieldmark_api::marketplace::{Listing, Publisher};
use fieldmark_api::releases::Search;
use fieldmark_ledger::catalogue;
use fieldmark_node_core::series::campaigns;
use fieldmark_node_core::specs::challenges::submissions;
use fieldmark_node_core::views::board::{self, Board};
use fieldmark_node_core::views::listing::is_author_listed;
use fieldmark_node_core::views::marketplace::Directory;
use fieldmark_pages as pages;
use fieldmark_pages::{
    CampaignPage, CataloguePage, ChallengePage, ChallengeSummary, ChallengesPage, FrontPage, Identities,
    ModelPage, Site, StatusPage,
};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::invite::Named;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_supervisor::IsolationLevel;

use super::api::boards::{self, Format};
use super::api::challenges::{self, Found};
use super::api::{issues as issue_views, marketplace, search, trends};
use super::extract::{Json, Path, Query};
use crate::home::now_ms;
use crate::services::cards::Audience;
use crate::services::directions;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Most results on one page of the catalogue.
const RESULTS_MAX: usize = 200;

type Page = Result<Response, PageFailure>;

/// A failure that is shown as a page.
pub(super) struct PageFailure(Failure);

impl<E: Into<Failure>> From<E> for PageFailure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

/// What was asked for and is not here; [`finished`] makes the page.
#[derive(Clone)]
struct Missing(Failure);

impl IntoResponse for PageFailure {
    fn into_response(self) -> Response {
        match self.0.status {
            StatusCode::NOT_FOUND | StatusCode::CONFLICT => {
                (StatusCode::NOT_FOUND, Extension(Missing(self.0))).into_response()
            }
            status => (
                status,
                "the page could not be rendered; the node's log has the cause\n",
            )
                .into_response(),
        }
    }
}

fn html(markup: impl Into<String>) -> Response {
    Html::<String>(markup.into()).into_response()
}

fn site(handle: &NodeHandle) -> Site {
    Site {
        isolation_off: handle.runners.config().sandbox.level() == IsolationLevel::Off,
        is_static: false,
    }
}

/// The page for what is missing, and headers that keep what authors wrote from doing anything.
pub(super) async fn finished(handle: NodeHandle, mut response: Response) -> Response {
    if let Some(Missing(failure)) = response.extensions_mut().remove() {
        let choices = marketplace::publishers(&handle, failure.identities.into()).await;
        let mut choices = choices.unwrap_or_default();
        choices.sort_by_key(Publisher::standing);
        choices.dedup();
        let page = match choices.len() > 1 {
            true => pages::ambiguous(site(&handle), &choices),
            false => pages::not_found(site(&handle), &failure.message),
        };
        response = (response.status(), html(page)).into_response();
    }
    secured(response, &pages::content_security_policy())
}

/// Adds a content security policy and the other security headers of a page.
pub(super) fn secured(mut response: Response, policy: &str) -> Response {
    let headers = response.headers_mut();
    if let Ok(policy) = HeaderValue::from_str(policy) {
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

/// The signed defaults of a network that this identity founded.
pub(super) async fn network_defaults(handle: NodeHandle, uri: Uri) -> Page {
    let founder = handle.home.identity.public();
    match handle.home.defaults()? {
        Some(adopted) if adopted.defaults.founder.identity == founder => Ok(adopted.file.into_response()),
        _ => Err(nowhere(uri).await),
    }
}

/// Any other path.
pub(super) async fn nowhere(uri: Uri) -> PageFailure {
    Failure::not_found(format!("This node has no page at {}", uri.path())).into()
}

/// `GET /`. An invalid search shows the form with the error.
pub(super) async fn catalogue(
    handle: NodeHandle,
    uri: Uri,
    headers: HeaderMap,
    query: Result<axum::extract::Query<Search>, QueryRejection>,
) -> Page {
    let (search, results) = match query {
        Ok(axum::extract::Query(mut search)) => {
            search.limit = search.limit.map(|limit| limit.clamp(1, RESULTS_MAX));
            let bounded = Search {
                limit: search.limit.or(Some(CataloguePage::RESULTS_DEFAULT)),
                ..search.clone()
            };
            (search, search::run(&handle, bounded).await)
        }
        Err(rejection) => {
            let cause = rejection
                .body_text()
                .replace("Failed to deserialize query string", "invalid search");
            (Search::default(), Err(Failure::invalid(cause)))
        }
    };
    let (status, results) = match results {
        Ok(found) => (StatusCode::OK, Ok(found)),
        Err(failure) if failure.status.is_client_error() => (StatusCode::BAD_REQUEST, Err(failure.message)),
        Err(failure) => return Err(failure.into()),
    };
    let front = match uri.query() {
        None | Some("") => Some(FrontPage {
            network: network(&handle, &headers)?,
            owner: Named {
                identity: handle.home.identity.public(),
                name: handle.home.config.name.clone(),
            },
        }),
        Some(_) => None,
    };
    let page = pages::catalogue(
        site(&handle),
        &CataloguePage {
            search,
            results,
            front,
        },
    );
    Ok((status, html(page)).into_response())
}

/// `GET /models/{author}/{name}`
pub(super) async fn model_of_author(
    node: NodeHandle,
    Path((author, name)): Path<(String, String)>,
    listing: Query<Listing>,
    headers: HeaderMap,
) -> Page {
    model(node, Path(format!("{author}/{name}")), listing, headers).await
}

/// `GET /models/{id}`
pub(super) async fn model(
    handle: NodeHandle,
    Path(id): Path<String>,
    Query(listing): Query<Listing>,
    headers: HeaderMap,
) -> Page {
    let page = model_page(&handle, id, listing, headers).await?;
    Ok(html(pages::model(site(&handle), &page)))
}

pub(super) async fn model_page(
    handle: &NodeHandle,
    id: String,
    listing: Listing,
    headers: HeaderMap,
) -> Result<ModelPage, Failure> {
    let overview = marketplace::model_overview(handle, id, Audience::Public, listing, headers).await?;
    let page = super::read_with(handle, move |node, store| {
        let view = super::api::models::known(store, &overview.release.row.id)?;
        let mut issues = issue_views::section(store, &view)?;
        let trust = node.reader_for(store, Audience::Public, listing)?.trust;
        for issue in std::mem::take(&mut issues.issues) {
            if is_author_listed(store, &trust, &view.author, &issue.author, issue.created_at_ms)? {
                issues.issues.push(issue);
            }
        }
        let is_shown = |author: &PublicKey| issues.issues.iter().any(|issue| issue.author == *author);
        issues
            .hidden
            .retain(|hidden| !trust.vetted_only || is_shown(&hidden.author));
        issues.reference.clone_from(&overview.fetch.reference);
        let authors = issues.issues.iter().map(|issue| issue.author);
        let authors = authors.chain(issues.hidden.iter().map(|hidden| hidden.author));
        let identities = identities(node, store, authors)?;
        Ok(ModelPage {
            overview,
            issues,
            identities,
            vetted_only: trust.vetted_only,
        })
    });
    page.await
}

/// `GET /tasks`
pub(super) async fn tasks(handle: NodeHandle, listing: Query<Listing>) -> Page {
    let Json(list) = marketplace::tasks(handle.clone(), listing).await?;
    Ok(html(pages::tasks(site(&handle), &list)))
}

/// `GET /tasks/{task}`
pub(super) async fn task(handle: NodeHandle, Path(task): Path<String>, listing: Query<Listing>) -> Page {
    let Json(overview) = marketplace::task(handle.clone(), Path(task), listing).await?;
    Ok(html(pages::task(site(&handle), &overview)))
}

/// `GET /publishers/{id}`
pub(super) async fn publisher(handle: NodeHandle, Path(id): Path<String>, listing: Query<Listing>) -> Page {
    let Json(overview) = marketplace::publisher(handle.clone(), Path(id), listing).await?;
    Ok(html(pages::publisher(site(&handle), &overview)))
}

/// `GET /issues/{id}`
pub(super) async fn issue(handle: NodeHandle, Path(id): Path<String>) -> Page {
    let (page, identities) = super::read_with(&handle, move |node, store| {
        let page = issue_views::detail(issue_views::thread(store, &id)?);
        let authors = [page.row.author]
            .into_iter()
            .chain(page.row.changed.iter().map(|change| change.by))
            .chain(page.comments.iter().map(|comment| comment.author))
            .chain(page.collapsed.iter().map(|hidden| hidden.author));
        let identities = identities(node, store, authors)?;
        Ok((page, identities))
    })
    .await?;
    Ok(html(pages::issue(site(&handle), &page, &identities)))
}

/// `GET /challenges`
pub(super) async fn challenges(handle: NodeHandle, Query(listing): Query<Listing>) -> Page {
    let page = super::read_with(&handle, move |node, store| {
        let trust = node.reader_for(store, Audience::Public, listing)?.trust;
        challenges_page(node, store, &challenges::all(store, &trust)?, &trust)
    });
    Ok(html(pages::challenges(site(&handle), &page.await?)))
}

pub(super) fn challenges_page(
    handle: &NodeHandle,
    store: &dyn Read,
    all: &[Found],
    trust: &TrustPolicy,
) -> Result<ChallengesPage, Failure> {
    let summary = |found: &Found| challenge_summary(store, found, trust);
    Ok(ChallengesPage {
        challenges: all.iter().map(summary).collect::<Result<_, _>>()?,
        identities: identities(handle, store, all.iter().map(|found| found.challenge.author))?,
        vetted_only: trust.vetted_only,
    })
}

/// `GET /campaigns`
pub(super) async fn campaigns(handle: NodeHandle) -> Page {
    let Json(all) = super::api::campaigns::list(handle.clone()).await?;
    Ok(html(pages::campaigns(site(&handle), &all.campaigns)))
}

/// `GET /campaigns/{id}`
pub(super) async fn campaign(handle: NodeHandle, Path(id): Path<String>, headers: HeaderMap) -> Page {
    let trust = handle.trust()?;
    let page = super::read_with(&handle, move |node, store| {
        let view = super::api::campaigns::find(store, &id)?;
        let summary = campaigns::summary(store, &view, &trust)?;
        let table = crate::training::overview::joint(store, &view)?;
        let board = summary.comparison.map(|id| board::board(store, &id, &trust));
        let board = board.transpose()?;
        let members = summary.participants.iter().chain(&summary.committee);
        let members = members.chain(&summary.eligible);
        let keys = members.map(|member| member.identity).chain([summary.author]);
        let identities = identities(node, store, keys.chain(board.iter().flat_map(named_on)))?;
        let directions = directions::of_series(store, &view.id, &network(node, &headers)?, now_ms())?;
        let page = CampaignPage {
            campaign: &summary,
            table: table.as_ref(),
            board: board.as_ref(),
            identities: &identities,
            // Once the last round has run, a campaign takes no further company.
            directions: matches!(summary.stage.as_str(), "gathering" | "training").then_some(&directions),
        };
        Ok(pages::campaign(site(node), &page))
    });
    Ok(html(page.await?))
}

/// `GET /challenges/{id}`
pub(super) async fn challenge(
    handle: NodeHandle,
    Path(id): Path<String>,
    Query(weighting): Query<Weighting>,
    headers: HeaderMap,
) -> Page {
    Ok(html(
        challenge_page(&handle, site(&handle), id, weighting, headers).await?,
    ))
}

pub(super) async fn challenge_page(
    handle: &NodeHandle,
    site: Site,
    id: String,
    weighting: Weighting,
    headers: HeaderMap,
) -> Result<String, Failure> {
    let trust = handle.trust()?;
    super::read_with(handle, move |node, store| {
        let found = challenges::find(store, &id)?;
        let id = found.challenge.id;
        let board = board::weighted(store, &id, &trust, &weighting.w)?;
        let disclosures = board::disclosures(store, &board, &trust)?;
        let eligible = disclosures.eligible.iter();
        let parties = eligible.chain(disclosures.witnesses.iter().map(|witness| &witness.party));
        let keys = named_on(&board).chain(parties.map(|party| party.identity));
        // Submissions name members and models that are neither on the leaderboard nor in its proof.
        let submissions = match site.is_static && node.home.config.is_private() {
            true => Vec::new(),
            false => submissions::list(store, &id)?.submissions,
        };
        let directions = directions::of_series(store, &id, &network(node, &headers)?, now_ms())?;
        let page = ChallengePage {
            directions: Some(&directions),
            board: &board,
            stage: challenges::row(&found).stage,
            trend: Some(&trends::trend_of(node, store, &id, &trust)?),
            speeds: &boards::speeds(node, store, &board, Audience::Public)?,
            slices: &found.challenge.challenge.slices,
            disclosures: &disclosures,
            submissions: &submissions,
            identities: &identities(node, store, keys.chain([found.challenge.author]))?,
            reports: found.batch.transcript().map(|t| t.count),
        };
        Ok(pages::challenge(site, &page).into_string())
    })
    .await
}

/// `GET /challenges/{id}/board.json`, `….csv`, `….parquet` and `…/provenance.json`
pub(super) async fn board(
    handle: NodeHandle,
    Path(id): Path<String>,
    Query(weighting): Query<Weighting>,
    format: Format,
) -> Page {
    let trust = handle.trust()?;
    Ok(boards::respond(&handle, id, trust, weighting, (format, Audience::Public)).await?)
}

/// `GET /challenges/{id}/trend.json`
pub(super) async fn trend(handle: NodeHandle, Path(id): Path<String>) -> Page {
    let trust = handle.trust()?;
    let found = super::read_with(&handle, move |node, store| {
        let id = challenges::find(store, &id)?.challenge.id;
        trends::trend_of(node, store, &id, &trust)
    });
    Ok(axum::Json(found.await?).into_response())
}

/// `GET /status`
pub(super) async fn status(handle: NodeHandle) -> Page {
    let home = std::sync::Arc::clone(&handle.home);
    let status = super::api::node::cached_status(handle.clone()).await?.0;
    let page = super::read(&handle, move |store| {
        Ok(StatusPage {
            node: status.name,
            network: home.config.network.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            identity: status.ready.identity,
            node_key: status.ready.node_key,
            roles: home
                .config
                .roles
                .iter()
                .map(|role| role.name().to_owned())
                .collect(),
            peers: status.peers.len() as u64,
            logs: status.logs,
            records: status.records,
            forks: status.forks,
            releases: catalogue::count(store)? as u64,
            challenges: fieldmark_ledger::tasks::challenges(store)?.len() as u64,
        })
    });
    Ok(html(pages::status(site(&handle), &page.await?)))
}

/// What the node knows about these identities.
fn identities(
    handle: &NodeHandle,
    store: &dyn Read,
    keys: impl Iterator<Item = PublicKey>,
) -> Result<Identities, Failure> {
    let reader = handle.reader()?;
    let mut directory = Directory::new(store, &reader);
    keys.map(|key| Ok(directory.publisher(&key)?)).collect()
}

/// The committee of a leaderboard and the publishers of its models.
fn named_on(board: &Board) -> impl Iterator<Item = PublicKey> {
    let publishers = board.models.iter().filter_map(|row| row.author);
    publishers.chain(board.committee.iter().map(|seat| seat.identity))
}

fn challenge_summary(
    store: &dyn Read,
    found: &Found,
    trust: &TrustPolicy,
) -> Result<ChallengeSummary, Failure> {
    let row = challenges::row(found);
    let board = (row.phase == "released").then(|| board::board(store, &found.challenge.id, trust));
    let board = board.transpose()?.as_ref().map(pages::with_distinct_names);
    Ok(ChallengeSummary {
        row,
        leader: board.as_ref().and_then(|board| Some(board.first()?.name.clone())),
        warnings: board.map_or_else(Vec::new, |board| board.conclusion().warnings),
    })
}
