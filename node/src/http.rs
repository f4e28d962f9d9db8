//! HTTP of a node: the private API for the command line and programs of this machine, and the public
//! pages.
//!
//! The API listens on loopback only, wants the data folder's token or a [`scope`]'s with every request, and refuses
//! requests whose `Host` or `Origin` is not this machine (see [`guard`]). The pages need no token, change
//! nothing and may be bound elsewhere. Handlers translate between JSON, commands and views, and decide
//! nothing. What they read from the store they read on a blocking thread.
//!
//! What each path of the API takes and gives stands at its handler, and is served as `/api/v1/openapi.json` (see
//! [`document`]).

pub mod campaigns;
pub mod challenges;
pub mod failure;
pub mod guard;
pub mod held;
pub mod hub;
pub mod identities;
pub mod invites;
pub mod issues;
pub mod models;
pub mod scope;
pub mod subscriptions;

mod access;
mod audit;
mod boards;
mod budgets;
mod committee;
mod datasets;
mod document;
mod endorsements;
mod explanations;
mod extract;
mod health;
mod joining;
mod live;
mod marketplace;
mod next;
mod node;
mod pages;
mod preview;
mod receipts;
mod report;
mod runs;
mod search;
mod served;
mod site;
mod submissions;
#[cfg(test)]
pub(crate) mod testing;
mod trends;
mod windows;

use std::time::Duration;

use axum::extract::DefaultBodyLimit;
use axum::routing::get;
use axum::{Router, middleware};
use fieldmark_node_core::io::Command;
use fieldmark_protocol::machine::Read;
use fieldmark_serving::{Face, ServerOptions, Stop};
use tokio::net::TcpListener;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouterExt as _};
use utoipa_axum::routes;

use crate::handle::NodeHandle;
use boards::Format;
use failure::Failure;
use guard::Guard;

/// Most bytes of a request, but for [`INFER_BYTES_MAX`].
pub const BODY_BYTES_MAX: usize = 1024 * 1024;
/// Most bytes of a request with inputs for a model.
pub const INFER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most connections open at a time.
const CONNECTIONS_MAX: usize = 256;
/// Longest silence of a connection from this machine.
const LOCAL_IDLE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The routes of the private API below `/api/v1`, each with its entry in the document.
fn routes() -> OpenApiRouter<NodeHandle> {
    let infer = routes!(runs::infer).layer(DefaultBodyLimit::max(INFER_BYTES_MAX));
    OpenApiRouter::with_openapi(document::head())
        .routes(routes!(document::show))
        .routes(routes!(node::status))
        .routes(routes!(node::events))
        .routes(routes!(node::shutdown))
        .merge(about_models())
        .merge(access::routes())
        .merge(about_marketplace())
        .merge(about_data())
        .merge(about_challenges())
        .routes(infer)
        .routes(routes!(runs::stream).layer(DefaultBodyLimit::max(INFER_BYTES_MAX)))
        .routes(routes!(runs::evaluate))
        .routes(routes!(runs::progress))
        .routes(routes!(audit::page))
        .routes(routes!(audit::event))
        .routes(routes!(identities::show))
        .routes(routes!(identities::revoke))
        .routes(routes!(endorsements::endorse))
        .routes(routes!(endorsements::list))
        .routes(routes!(invites::invite))
        .routes(routes!(invites::dial))
}

/// Releases, issues and subscriptions.
fn about_models() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(search::list, models::exchange::publish))
        .routes(routes!(models::show, held::remove))
        .routes(routes!(models::exchange::publish_restricted))
        .routes(routes!(models::exchange::preview))
        .routes(routes!(models::exchange::sample))
        .routes(routes!(held::withdraw))
        .routes(routes!(held::holders))
        .routes(routes!(held::list))
        .routes(routes!(models::exchange::pull))
        .routes(routes!(held::cancel))
        .routes(routes!(issues::list, issues::open))
        .routes(routes!(issues::show))
        .routes(routes!(issues::comment))
        .routes(routes!(subscriptions::all))
        .routes(routes!(subscriptions::list, subscriptions::create))
        .routes(routes!(subscriptions::end))
        .routes(routes!(subscriptions::news_of))
        .routes(routes!(subscriptions::confirm))
}

/// Overviews of models, tasks and publishers.
fn about_marketplace() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(marketplace::overview))
        .routes(routes!(marketplace::license))
        .routes(routes!(marketplace::tasks))
        .routes(routes!(marketplace::task))
        .routes(routes!(marketplace::publisher))
        .routes(routes!(marketplace::lookup))
}

/// Datasets, budgets, and feedback from real use.
fn about_data() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(datasets::list, datasets::add))
        .routes(routes!(budgets::list))
        .routes(routes!(budgets::limit))
        .routes(routes!(budgets::refund))
        .routes(routes!(served::list))
        .routes(routes!(served::forget))
        .routes(routes!(served::feedback))
        .routes(routes!(served::labels).layer(DefaultBodyLimit::max(INFER_BYTES_MAX)))
        .routes(routes!(served::erase))
        .routes(routes!(report::traffic_report))
        .routes(routes!(explanations::show))
        .routes(routes!(windows::list))
}

/// Challenges with their boards, and campaigns.
fn about_challenges() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(challenges::list, challenges::create))
        .routes(routes!(challenges::check))
        .routes(routes!(challenges::show))
        .routes(routes!(joining::join))
        .routes(routes!(joining::leave))
        .routes(routes!(joining::run_time))
        .routes(routes!(joining::planned_run_time))
        .routes(routes!(challenges::abort))
        .routes(routes!(challenges::speed))
        .routes(routes!(preview::preview))
        .routes(routes!(receipts::receipt))
        .routes(routes!(next::next))
        .routes(routes!(submissions::list, submissions::submit))
        .routes(routes!(submissions::decide))
        .routes(routes!(windows::enrol, windows::leave))
        .routes(routes!(trends::json::own, trends::json::under))
        .routes(routes!(trends::csv::own, trends::csv::under))
        .routes(routes!(trends::parquet::own, trends::parquet::under))
        .routes(routes!(boards::json::own, boards::json::under))
        .routes(routes!(boards::html::own, boards::html::under))
        .routes(routes!(boards::csv::own, boards::csv::under))
        .routes(routes!(boards::parquet::own, boards::parquet::under))
        .routes(routes!(boards::provenance::own, boards::provenance::under))
        .routes(routes!(boards::proof::own, boards::proof::under))
        .routes(routes!(boards::disclosures::own, boards::disclosures::under))
        .routes(routes!(boards::cosign))
        .routes(routes!(site::files))
        .routes(routes!(site::file))
        .routes(routes!(campaigns::list, campaigns::create))
        .routes(routes!(campaigns::preview))
        .routes(routes!(campaigns::show))
        .routes(routes!(campaigns::join))
        .routes(routes!(campaigns::leave))
        .routes(routes!(campaigns::stop))
        .routes(routes!(campaigns::verify))
}

/// The private API.
pub fn api(handle: NodeHandle) -> Router {
    let (routes, _) = routes().split_for_parts();
    let routes = routes
        .fallback(|| async { Failure::not_found("API endpoint not found") })
        .method_not_allowed_fallback(|| async {
            Failure::invalid("this API endpoint does not support this method")
        });
    let guarded = Router::new()
        .nest("/api/v1", routes)
        .fallback(|| async { Failure::not_found("the API is under /api/v1") })
        .layer(middleware::from_fn_with_state(handle.clone(), boards::bind_name))
        .layer(middleware::from_fn(audit::attribute))
        .layer(middleware::from_fn_with_state(handle.clone(), guard::authorize));
    // The page holds no data: it calls the API with the labelling token in its URL.
    let page = Router::new()
        .route("/label", get(served::page))
        .merge(health::routes())
        .layer(middleware::from_fn_with_state(
            Guard::new(None, true),
            guard::check,
        ));
    page.merge(guarded)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(handle)
}

/// The public pages.
pub fn pages(handle: NodeHandle) -> Router {
    Router::new()
        .route("/", get(pages::catalogue))
        .route("/models/{id}", get(pages::model))
        .route("/models/{id}/{name}", get(pages::model_of_author))
        .route("/models/{id}/issues.json", get(issues::public_list))
        .route("/models/{id}/feed.atom", get(subscriptions::feed))
        .route("/models/{id}/live", get(live::model))
        .route("/tasks", get(pages::tasks))
        .route("/tasks/{task}", get(pages::task))
        .route("/publishers/{id}", get(pages::publisher))
        .route("/issues/{id}", get(pages::issue))
        .route("/issues/{id}/issue.json", get(issues::public_show))
        .route("/challenges", get(pages::challenges))
        .route("/challenges/{id}", get(pages::challenge))
        .route("/challenges/{id}/live", get(live::challenge))
        .route("/challenges/{id}/board.json", exported(Format::Json))
        .route("/challenges/{id}/board.csv", exported(Format::Csv))
        .route("/challenges/{id}/board.parquet", exported(Format::Parquet))
        .route("/challenges/{id}/board.proof", exported(Format::Proof))
        .route("/challenges/{id}/trend.json", get(pages::trend))
        .route("/challenges/{id}/provenance.json", exported(Format::Provenance))
        .route("/campaigns", get(pages::campaigns))
        .route("/campaigns/{id}", get(pages::campaign))
        .route("/campaigns/{id}/live", get(live::campaign))
        .route("/status", get(pages::status))
        .merge(health::routes())
        .fallback(pages::nowhere)
        .layer(DefaultBodyLimit::max(0))
        .layer(middleware::map_response_with_state(
            handle.clone(),
            pages::finished,
        ))
        .with_state(handle)
}

/// A board of the public pages in a format.
fn exported(format: Format) -> axum::routing::MethodRouter<NodeHandle> {
    get(move |state, path, query| pages::board(state, path, query, format))
}

/// Serves until the task is ended.
pub async fn serve(listener: TcpListener, router: Router) {
    let local = listener
        .local_addr()
        .is_ok_and(|address| address.ip().is_loopback());
    let options = ServerOptions {
        connections_max: CONNECTIONS_MAX,
        // Programs of this machine may keep a connection for as long as there is room.
        head_timeout: if local {
            LOCAL_IDLE_MAX
        } else {
            ServerOptions::default().head_timeout
        },
        ..ServerOptions::default()
    };
    let face = Face { router, http2: false };
    fieldmark_serving::serve(listener, face, &options, Stop::default(), Duration::ZERO).await;
}

/// Reads from the store where it holds up nobody. A value that cannot be read is set aside, so that the next request
/// does without it.
async fn read<T: Send + 'static>(
    handle: &NodeHandle,
    view: impl FnOnce(&dyn Read) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let node = handle.clone();
    let explained =
        move || view(&node.store).map_err(|failure| marketplace::explain_choice(&node, &node.store, failure));
    let read = blocking(explained).await;
    if let Err(failure) = &read
        && let Some(damage) = failure.damage.as_deref()
        && handle.command(Command::SetAside(damage.clone())).await.is_ok()
    {
        let message = format!(
            "{}; the damaged value has been quarantined, so try again",
            failure.message
        );
        return Err(Failure::new(failure.status, failure.code, message));
    }
    read
}

/// Runs disk or processor work on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| Failure::internal("the operation was interrupted"))?
}
