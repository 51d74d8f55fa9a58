//! The routes, their scopes, and the middleware that speaks Consul's dialect of tokens and errors.

use super::{Consul, agent, catalog, cluster, commands, events, keys, redirect, unsupported};
use crate::features::kv::large;
use crate::startup::LOADING;
use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Query, Request};
use axum::http::{HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, put};
use bruit_api::access::{Requirement, Scope};
use bruit_api::check::CheckStatus;
use bruit_api::problem::ProblemDetails;
use bruit_http::{MAX_BODY, Problem, ProblemCode, Routes, abridge};
use std::sync::Arc;

/// Returns the routes of Consul's API.
pub fn routes() -> Routes<Arc<Consul>> {
    let mut routes = vec![
        ("GET", "/v1/status/leader", get(cluster::leader)),
        ("GET", "/v1/status/peers", get(cluster::peers)),
        ("GET", "/v1/agent/self", get(cluster::describe)),
        ("GET", "/v1/agent/members", get(cluster::members)),
        ("GET", "/v1/agent/services", get(agent::services)),
        ("GET", "/v1/agent/service/{*id}", get(agent::service)),
        ("GET", "/v1/agent/checks", get(agent::checks)),
        ("GET", "/v1/agent/health/service/id/{*id}", get(agent::health_by_id)),
        ("GET", "/v1/agent/health/service/name/{*name}", get(agent::health_by_name)),
        ("PUT", "/v1/agent/service/register", put(commands::register)),
        ("PUT", "/v1/agent/service/deregister/{*id}", put(commands::deregister)),
        ("PUT", "/v1/agent/service/maintenance/{*id}", put(commands::maintain_service)),
        ("PUT", "/v1/agent/maintenance", put(commands::maintain_node)),
        ("PUT", "/v1/agent/check/register", put(commands::register_check)),
        ("PUT", "/v1/agent/check/deregister/{*id}", put(commands::deregister_check)),
        ("PUT", "/v1/agent/check/pass/{*id}", commands::set_status(CheckStatus::Passing)),
        ("PUT", "/v1/agent/check/warn/{*id}", commands::set_status(CheckStatus::Warning)),
        ("PUT", "/v1/agent/check/fail/{*id}", commands::set_status(CheckStatus::Failing)),
        ("PUT", "/v1/agent/check/update/{*id}", large(put(commands::update))),
        ("GET", "/v1/catalog/datacenters", get(catalog::datacenters)),
        ("GET", "/v1/catalog/nodes", get(catalog::nodes)),
        ("GET", "/v1/catalog/node/{*name}", get(catalog::node)),
        ("GET", "/v1/catalog/services", get(catalog::services)),
        ("GET", "/v1/catalog/service/{*name}", get(catalog::service)),
        ("GET", "/v1/health/service/{*name}", get(catalog::service_health)),
        ("GET", "/v1/health/checks/{*name}", get(catalog::service_checks)),
        ("GET", "/v1/health/node/{*name}", get(catalog::node_checks)),
        ("GET", "/v1/health/state/{state}", get(catalog::checks_in_state)),
        ("GET", "/v1/event/list", get(events::list)),
        ("PUT", "/v1/event/fire/", put(events::fire)),
        ("PUT", "/v1/event/fire/{*name}", put(events::fire)),
    ];
    // A wildcard does not match the empty key.
    for path in ["/v1/kv", "/v1/kv/", "/v1/kv/{*key}"] {
        routes.extend([
            ("GET", path, get(keys::get)),
            ("PUT", path, large(put(keys::put))),
            ("DELETE", path, delete(keys::delete)),
        ]);
    }
    routes
}

/// The status is public as it is in Consul, and some clients therefore send no token.
fn requirement(method: &str, route: &str) -> Option<Requirement> {
    Some(match method {
        "GET" | "HEAD" if route.starts_with("/v1/status/") => Requirement::Public,
        "GET" | "HEAD" => Requirement::Scope(Scope::Read),
        _ if route.starts_with("/v1/kv") => Requirement::PerKey(Scope::WriteKv(String::new())),
        _ if route.starts_with("/v1/event/") => Requirement::Scope(Scope::ExecuteEvents),
        _ => Requirement::Scope(Scope::WriteServices),
    })
}

pub(super) fn router(consul: Arc<Consul>) -> Router {
    let access = Arc::clone(&consul.agent.http.other_access);
    let router = bruit_http::router(routes(), consul)
        .fallback(refuse)
        .method_not_allowed_fallback(refuse_method);
    access.protect_blocking(router, requirement).layer(from_fn(adapt))
}

/// Returns the router of an agent that is still loading its data directory.
pub(super) fn loading() -> Router {
    let starting =
        async || Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Starting, LOADING);
    Router::new().fallback(starting).layer(map_response(with_plain_error))
}

async fn refuse_method(method: Method, uri: Uri) -> Problem {
    let detail = format!(
        "{} does not take {method}: read with GET, and change with PUT",
        abridge(uri.path())
    );
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, ProblemCode::NoSuchRoute, detail)
}

async fn refuse(method: Method, uri: Uri) -> Response {
    let redirect =
        if method.is_safe() { redirect::to_clean_path(&uri) } else { redirect::to_route(&uri) };
    if let Some(redirect) = redirect {
        return redirect;
    }
    let path = uri.path();
    let is_below = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    let reason = if is_below(&["/v1/session", "/v1/txn"]) {
        "sessions, locks and transactions need consensus, which bruit does not have"
    } else if is_below(&["/v1/catalog/register", "/v1/catalog/deregister"]) {
        "an instance belongs to its agent, so use /v1/agent/service/register there"
    } else if is_below(&["/v1/agent/force-leave"]) {
        "this API does not change members, so run `bruit force-leave`"
    } else {
        "bruit serves only the catalog, health, keys, events and the registration of services"
    };
    unsupported(format!("{method} {} is not supported: {reason}", abridge(path))).into_response()
}

/// Gives the access control the token, and translates errors. This is one layer, because each layer
/// clones all those below it for every request.
async fn adapt(request: Request, next: Next) -> Response {
    with_plain_error(next.run(with_bearer_token(request)).await).await
}

/// Moves Consul's forms of a token to the header that the access control reads.
fn with_bearer_token(mut request: Request) -> Request {
    let in_query = || {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(request.uri()).ok()?;
        pairs
            .into_iter()
            .find(|(name, value)| name == "token" && !value.is_empty())
            .map(|(_, value)| value.into_bytes())
    };
    let in_header = request.headers().get("x-consul-token").map(|token| token.as_bytes().to_vec());
    let token = in_header.filter(|token| !token.is_empty()).or_else(in_query);
    if let Some(bearer) =
        token.and_then(|token| HeaderValue::from_bytes(&[b"Bearer ", &token[..]].concat()).ok())
    {
        request.headers_mut().insert(header::AUTHORIZATION, bearer);
    }
    request
}

/// Turns a problem into one line of text, which clients print, with the status that Consul has for
/// it.
async fn with_plain_error(response: Response) -> Response {
    if response.extensions().get::<ProblemCode>().is_none() {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let problem = to_bytes(body, MAX_BODY)
        .await
        .ok()
        .and_then(|body| serde_json::from_slice::<ProblemDetails>(&body).ok());
    let mut line =
        problem.map(|problem| problem.detail.replace(char::is_control, " ")).unwrap_or_default();
    parts.status = match parts.status {
        StatusCode::UNAUTHORIZED => StatusCode::FORBIDDEN,
        StatusCode::UNPROCESSABLE_ENTITY => StatusCode::BAD_REQUEST,
        status => status,
    };
    if parts.status == StatusCode::FORBIDDEN {
        line.insert_str(0, "Permission denied: ");
    }
    parts.headers.remove(header::WWW_AUTHENTICATE);
    parts.headers.remove(header::CONTENT_LENGTH);
    parts
        .headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    parts.headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    (parts, line).into_response()
}
