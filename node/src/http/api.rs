//! The private API: its routes and their handlers.
//!
//! What each path of the API takes and gives stands at its handler, and is served as `/api/v1/openapi.json` (see
//! [`document`]).

pub(super) mod access;
mod admission;
mod aggregators;
mod alerts;
pub(super) mod approvals;
pub(super) mod audit;
pub(super) mod boards;
pub(super) mod budgets;
pub mod campaigns;
pub mod challenges;
pub(super) mod committee;
pub(crate) mod datasets;
pub(super) mod document;
pub(super) mod endorsements;
pub(super) mod explanations;
#[cfg(test)]
mod growth;
pub mod guard;
pub mod held;
pub mod identities;
mod improvements;
pub mod invites;
pub mod issues;
pub(super) mod joining;
mod logging;
pub(super) mod marketplace;
pub(super) mod members;
pub mod models;
pub(super) mod next;
pub(super) mod node;
mod populations;
pub(super) mod preview;
pub(super) mod progress;
pub(super) mod receipts;
pub(super) mod report;
pub(super) mod runs;
pub mod scope;
pub(super) mod search;
pub(super) mod series;
pub(super) mod served;
mod served_input;
pub(super) mod site;
pub(super) mod submissions;
pub mod subscriptions;
pub(super) mod trends;
pub(super) mod windows;

use axum::extract::DefaultBodyLimit;
use axum::routing::get;
use axum::{Router, middleware};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouterExt as _};
use utoipa_axum::routes;

use super::{blocking, extract, health, pages, read, read_with};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use guard::Guard;

/// Most bytes of a request, but for [`INFER_BYTES_MAX`].
pub const BODY_BYTES_MAX: usize = 1024 * 1024;
/// Most bytes of a request with inputs for a model.
pub const INFER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most bytes of a request to a route below `/api/v1/`.
#[must_use]
pub fn body_bytes_max(route: &str) -> usize {
    match route.split('?').next() {
        Some("infer" | "infer/stream" | "served/labels" | "served/log" | "served/predictions") => {
            INFER_BYTES_MAX
        }
        _ => BODY_BYTES_MAX,
    }
}

/// The routes of the private API below `/api/v1`, each with its entry in the document.
pub(super) fn routes() -> OpenApiRouter<NodeHandle> {
    let infer = routes!(runs::infer).layer(DefaultBodyLimit::max(INFER_BYTES_MAX));
    OpenApiRouter::with_openapi(document::head())
        .routes(routes!(document::show))
        .routes(routes!(node::version))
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
        .routes(routes!(series::reload_trust))
        .routes(routes!(audit::page))
        .routes(routes!(audit::event))
        .routes(routes!(identities::show))
        .routes(routes!(identities::revoke))
        .routes(routes!(endorsements::endorse))
        .routes(routes!(endorsements::list))
        .routes(routes!(admission::list, admission::request))
        .routes(routes!(admission::decide))
        .routes(routes!(admission::publish))
        .routes(routes!(aggregators::list))
        .routes(routes!(invites::invite, invites::create))
        .routes(routes!(members::list, members::change))
        .routes(routes!(invites::list))
        .routes(routes!(invites::cancel))
        .routes(routes!(invites::invitations))
        .routes(routes!(invites::dial))
}

/// Releases, issues and subscriptions.
fn about_models() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(search::list, models::exchange::publish))
        .routes(routes!(search::matches))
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
        .routes(routes!(datasets::remove))
        .routes(routes!(datasets::refresh::refresh))
        .routes(routes!(populations::admit))
        .routes(routes!(budgets::list))
        .routes(routes!(budgets::reconcile))
        .routes(routes!(budgets::limit))
        .routes(routes!(budgets::refund))
        .routes(routes!(served::list))
        .routes(routes!(served::forget))
        .routes(routes!(served::feedback))
        .routes(routes!(served::labels).layer(DefaultBodyLimit::max(INFER_BYTES_MAX)))
        .routes(routes!(served::erase))
        .routes(routes!(logging::batch).layer(DefaultBodyLimit::max(INFER_BYTES_MAX)))
        .routes(routes!(logging::predictions).layer(DefaultBodyLimit::max(INFER_BYTES_MAX)))
        .routes(routes!(report::traffic_report))
        .routes(routes!(report::traffic_drift))
        .routes(routes!(report::save_labelling))
        .routes(routes!(alerts::check_traffic))
        .routes(routes!(explanations::show))
        .routes(routes!(windows::list))
        .routes(routes!(windows::report_history))
}

/// Challenges with their boards, and campaigns.
fn about_challenges() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(challenges::list, challenges::create))
        .routes(routes!(challenges::check))
        .routes(routes!(challenges::show))
        .routes(routes!(joining::join))
        .routes(routes!(joining::released::join_challenge))
        .routes(routes!(joining::leave))
        .routes(routes!(joining::run_time))
        .routes(routes!(joining::planned_run_time))
        .routes(routes!(challenges::similarity))
        .routes(routes!(challenges::abort))
        .routes(routes!(challenges::stop))
        .routes(routes!(series::consents))
        .routes(routes!(approvals::list))
        .routes(routes!(approvals::show))
        .routes(routes!(approvals::decide))
        .routes(routes!(challenges::speed))
        .routes(routes!(joining::released::preview_challenge))
        .routes(routes!(joining::released::preview_campaign))
        .routes(routes!(receipts::receipt))
        .routes(routes!(receipts::own_scores))
        .routes(routes!(next::next))
        .routes(routes!(submissions::list, submissions::submit))
        .routes(routes!(submissions::decide))
        .routes(routes!(joining::released::enrol, windows::leave))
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
        .routes(routes!(improvements::create))
        .routes(routes!(campaigns::show))
        .routes(routes!(campaigns::fetch_sums))
        .routes(routes!(joining::released::join_campaign))
        .routes(routes!(campaigns::leave))
        .routes(routes!(campaigns::stop))
        .routes(routes!(campaigns::verify))
}

/// The private API.
pub fn router(handle: NodeHandle) -> Router {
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
    let health = super::readers::restrict(health::routes(true), &handle.home, scope::Scope::METRICS);
    // The page holds no data: it calls the API with the labelling token in its URL.
    let page = Router::new()
        .route("/label", get(served::page))
        .merge(health)
        .layer(middleware::from_fn_with_state(
            Guard::new(None, true),
            guard::check,
        ));
    page.merge(super::console::routes(false))
        .merge(guarded)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(handle)
}
