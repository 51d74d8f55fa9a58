//! Refuses query parameters that the OpenAPI document does not declare, so that no route below
//! `/v1` ignores one.
//!
//! The page, the probes and `/metrics` are exempt. Browsers, orchestrators and scrapers add
//! parameters of their own there, and a refused liveness probe would restart a healthy agent.

use axum::Router;
use axum::extract::{MatchedPath, Query, Request};
use axum::middleware::map_request;
use bruit_api::{DEMO_OPENAPI, OPENAPI};
use bruit_http::{Problem, abridge};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The conventional name of a parameter that only defeats caches.
const CACHE_BUSTER: &str = "_";

/// The query parameters by lowercase method and path. Built for the first request that has a query.
static DECLARED: LazyLock<BTreeMap<(String, String), Vec<String>>> = LazyLock::new(|| {
    let mut declared = BTreeMap::new();
    for document in [OPENAPI, DEMO_OPENAPI] {
        let document: Value = serde_json::from_str(document).expect("the document is JSON");
        for (path, item) in document["paths"].as_object().into_iter().flatten() {
            for (method, operation) in item.as_object().into_iter().flatten() {
                let parameters = operation["parameters"].as_array().into_iter().flatten();
                let names = parameters
                    .filter(|one| one["in"] == "query")
                    .filter_map(|one| one["name"].as_str());
                declared.insert((method.clone(), path.clone()), names.map(str::to_owned).collect());
            }
        }
    }
    declared
});

/// Makes the routes of `router` refuse the query parameters that [`OPENAPI`] or [`DEMO_OPENAPI`]
/// does not declare for them.
pub fn refuse_undeclared_parameters(router: Router) -> Router {
    router.route_layer(map_request(async |route: MatchedPath, mut request: Request| {
        check(&route, &mut request).map(|()| request)
    }))
}

/// Refuses the undeclared parameters of one request, and removes the [`CACHE_BUSTER`].
pub(super) fn check(route: &MatchedPath, request: &mut Request) -> Result<(), Problem> {
    let (true, Some(query)) = (route.as_str().starts_with("/v1/"), request.uri().query()) else {
        return Ok(());
    };
    let method = request.method().as_str().to_lowercase().replace("head", "get");
    // An operation that is not described has no handler, and is answered with 405.
    let Some(declared) = DECLARED.get(&(method, route.as_str().replace("{*", "{"))) else {
        return Ok(());
    };
    let kept: Vec<&str> =
        query.split('&').filter(|pair| pair.split('=').next() != Some(CACHE_BUSTER)).collect();
    *request.uri_mut() = format!("{}?{}", request.uri().path(), kept.join("&"))
        .parse()
        .map_err(|_| Problem::bad_request("invalid query"))?;
    let Query(given) = Query::<Vec<(String, String)>>::try_from_uri(request.uri())
        .map_err(|e| Problem::bad_request(e.body_text()))?;
    if let Some((name, _)) = given.iter().find(|(name, _)| !declared.contains(name)) {
        let expected = if declared.is_empty() {
            "none".into()
        } else {
            format!("`{}`", declared.join("`, `"))
        };
        return Err(Problem::bad_request(format!(
            "unknown query parameter `{}`: this route takes {expected}",
            abridge(name)
        )));
    }
    Ok(())
}
