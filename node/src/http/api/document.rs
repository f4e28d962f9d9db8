//! The document of the private API: OpenAPI, made of what stands at the handlers.

use std::sync::LazyLock;

use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use fieldmark_api::failure::FailureAnswer;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Components, OpenApi, RefOr};

use crate::services::failure::Failure;

/// Name of the token in the document.
const TOKEN: &str = "token";

#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "Private API of a Fieldmark node",
        description = "The API for the command line and other local clients. It listens only on loopback, and every request \
            needs the token from the data directory.",
    ),
    servers((url = "/api/v1")),
    components(schemas(FailureAnswer)),
    security(("token" = [])),
)]
struct Head;

/// What stands above the paths.
pub(crate) fn head() -> OpenApi {
    let mut document = Head::openapi();
    let components = document.components.get_or_insert_with(Components::new);
    components.add_security_scheme(TOKEN, SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
    document
}

/// The whole document.
fn document() -> OpenApi {
    let mut document = super::routes().into_openapi();
    for (path, item) in &mut document.paths.paths {
        for (method, operation) in operations(item) {
            name(operation, method, path);
            describe(operation);
        }
    }
    document
}

/// The operations of a path by method.
fn operations(item: &mut PathItem) -> impl Iterator<Item = (&'static str, &mut Operation)> {
    let all = [
        ("get", &mut item.get),
        ("post", &mut item.post),
        ("delete", &mut item.delete),
    ];
    all.into_iter()
        .filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

/// Names an operation by its method and path, and sorts it by what it is about.
fn name(operation: &mut Operation, method: &str, path: &str) {
    let words = path.split(['/', '.']).filter(|word| !word.is_empty());
    let words: Vec<&str> = words.map(|word| word.trim_matches(['{', '}'])).collect();
    operation.operation_id = Some(format!("{method}-{}", words.join("-")));
    operation.tags = words.first().map(|first| vec![(*first).to_owned()]);
}

/// Says of answers what the specification wants said, where their types say it all.
fn describe(operation: &mut Operation) {
    for response in operation.responses.responses.values_mut() {
        if let RefOr::T(response) = response
            && response.description.is_empty()
        {
            "Success".clone_into(&mut response.description);
        }
    }
}

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/openapi.json", responses((status = OK, content_type = "application/json"), Failure))]
pub(crate) async fn show() -> impl IntoResponse {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        // Serialising plain owned data to memory has no way to fail.
        document().to_pretty_json().unwrap_or_default()
    });
    ([(CONTENT_TYPE, "application/json")], TEXT.as_str())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde_json::Value;

    use super::*;

    /// Every path with its methods, as a router tells them: axum has no other way to ask.
    fn routed(told: &str) -> BTreeSet<(String, String)> {
        let (told, _) = told.split_once("fallback_router").unwrap();
        let (mut methods, mut paths) = (BTreeMap::new(), BTreeMap::new());
        for route in told.split("RouteId(").skip(1) {
            let (id, route) = route.split_once("): ").unwrap();
            let between = |before| route.split_once(before)?.1.split_once('"');
            if let Some((allowed, _)) = between("allow_header: Bytes(b\"") {
                methods.insert(id, allowed);
            } else if let Some((path, _)) = between("\"") {
                paths.insert(id, path);
            }
        }
        let of_path = |(id, path): (&str, &str)| {
            let allowed = methods[id].split(',').filter(|method| *method != "HEAD");
            let pairs = allowed.map(|method| (path.to_owned(), method.to_lowercase()));
            pairs.collect::<Vec<_>>()
        };
        paths.into_iter().flat_map(of_path).collect()
    }

    #[test]
    fn every_route_is_in_the_document_and_nothing_else() {
        let (router, _) = crate::http::api::routes().split_for_parts();
        let mut document = document();
        let paths = document.paths.paths.iter_mut();
        let told: BTreeSet<(String, String)> = paths
            .flat_map(|(path, item)| operations(item).map(|(method, _)| (path.clone(), method.to_owned())))
            .collect();
        assert_eq!(routed(&format!("{router:?}")), told);
        assert!(told.len() > 60, "{told:?}");
    }

    #[test]
    fn a_route_without_an_entry_is_seen() {
        let router = axum::Router::<()>::new().route("/other", axum::routing::post(|| async {}));
        let found = routed(&format!("{router:?}"));
        assert_eq!(found, BTreeSet::from([("/other".to_owned(), "post".to_owned())]));
    }

    /// Every value of a key, wherever it stands.
    fn values<'v>(value: &'v Value, key: &str, found: &mut Vec<&'v str>) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| values(item, key, found)),
            Value::Object(fields) => {
                found.extend(fields.get(key).and_then(Value::as_str));
                fields.values().for_each(|field| values(field, key, found));
            }
            _ => {}
        }
    }

    #[test]
    fn what_the_document_refers_to_is_in_it_and_operations_have_names_of_their_own() {
        let document = serde_json::to_value(document()).unwrap();
        let (mut references, mut names) = (Vec::new(), Vec::new());
        values(&document, "$ref", &mut references);
        for reference in references {
            let place = reference.trim_start_matches('#');
            assert!(document.pointer(place).is_some(), "{reference}");
        }
        values(&document["paths"], "operationId", &mut names);
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    }
}
