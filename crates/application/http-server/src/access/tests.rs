use super::*;
use crate::guarded;
use axum::routing::{get, post};
use futures_util::FutureExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use std::future::pending;

const LOCAL: &str = "127.0.0.1:5";
const REMOTE: &str = "192.0.2.1:5";

fn token(scopes: &[&str]) -> Option<Vec<Token>> {
    let scopes = scopes.iter().map(|scope| scope.parse().unwrap()).collect();
    Some(vec![Token { name: "ci".into(), hash: TokenHash::of(b"secret"), scopes }])
}

fn control(tokens: Option<Vec<Token>>) -> Arc<AccessControl> {
    let control = Arc::new(AccessControl::default());
    control.set_tokens(tokens);
    control
}

/// Sends a request with the token, as a client at `from` would. A write never completes.
fn send(
    control: &Arc<AccessControl>,
    method: &str,
    path: &str,
    from: &str,
    tls: bool,
) -> Pin<Box<dyn Future<Output = u16>>> {
    let routes = Router::new()
        .route("/v1/members", get(async || ""))
        .route("/v1/undeclared", get(async || ""))
        .route("/v1/kv", post(pending::<()>));
    let request = Request::builder().method(method).uri(path).header("host", "localhost");
    let caller = Caller::Network { at: from.parse().unwrap(), loopback: from == LOCAL, tls };
    let request = request
        .header("authorization", "bearer  secret")
        .extension(caller)
        .body(Body::empty())
        .unwrap();
    let response =
        TowerToHyperService::new(control.protect(guarded(routes), Requirement::of)).call(request);
    Box::pin(response.map(|response| response.unwrap().status().as_u16()))
}

#[tokio::test]
async fn route_without_a_declared_scope_is_denied_even_to_an_admin() {
    let control = control(token(&["admin"]));
    for (path, status) in [("/v1/members", 200), ("/v1/undeclared", 403), ("/v1/missing", 404)] {
        assert_eq!(send(&control, "GET", path, LOCAL, false).await, status, "{path}");
    }
    assert_eq!(control.refusals(), [("401", 0), ("403", 1)]);
}

#[tokio::test]
async fn token_is_refused_over_plaintext_beyond_loopback() {
    let control = control(token(&["read"]));
    for (from, tls, status) in [
        (LOCAL, false, 200),
        ("[::ffff:127.0.0.1]:5", false, 200),
        (REMOTE, true, 200),
        (REMOTE, false, 403),
    ] {
        assert_eq!(send(&control, "GET", "/v1/members", from, tls).await, status, "{from} {tls}");
    }
}

#[tokio::test]
async fn request_in_progress_ends_only_if_it_loses_its_permission() {
    let before = ["read", "write:kv:a/"];
    for (from, old, new, expected) in [
        (REMOTE, token(&before), token(&["write"]), None),
        (REMOTE, token(&before), token(&["read", "write:kv:a/b/"]), Some(403)),
        (REMOTE, token(&before), Some(Vec::new()), Some(401)),
        (REMOTE, token(&before), None, Some(403)),
        (LOCAL, token(&before), None, None),
        (LOCAL, None, Some(Vec::new()), Some(401)),
    ] {
        let control = control(old);
        let mut response = send(&control, "POST", "/v1/kv", from, true);
        assert_eq!(response.as_mut().now_or_never(), None);
        control.set_tokens(new.clone());
        assert_eq!(response.now_or_never(), expected, "{from} {new:?}");
    }
}

#[tokio::test]
async fn trust_admits_only_listed_clients_and_names_and_replaces_no_token() {
    let networks = vec!["192.0.2.0/24".parse().unwrap()];
    let trust = Arc::new(Trust { host_names: vec!["consul".into()], networks });
    for (method, from, host, origin, expected) in [
        ("PUT", REMOTE, "consul:8500", None, 200),
        ("PUT", REMOTE, "192.0.2.9:8500", None, 200),
        ("PUT", "[::ffff:192.0.2.1]:5", "Consul.", None, 200),
        ("PUT", LOCAL, "consul", None, 200),
        ("GET", LOCAL, "consul", None, 200),
        ("GET", "198.51.100.1:5", "other", None, 200),
        ("PUT", "198.51.100.1:5", "consul", None, 403),
        ("PUT", REMOTE, "consul.example.org", None, 403),
        ("GET", LOCAL, "a.consul", None, 403),
        ("PUT", REMOTE, "consul", Some("http://example.org"), 403),
        ("PUT", REMOTE, "consul", Some("http://consul"), 403),
        ("PUT", REMOTE, "192.0.2.9", Some("http://192.0.2.9"), 403),
        ("PUT", LOCAL, "consul", Some("http://consul"), 403),
    ] {
        for (tokens, expected) in [(None, expected), (token(&["admin"]), 401)] {
            let routes =
                guarded(Router::new().route("/v1/members", get(async || "").put(async || "")));
            let router = control(tokens).protect(routes, Requirement::of);
            let at = from.parse().unwrap();
            let mut request = Request::builder()
                .method(method)
                .uri("/v1/members")
                .header("host", host)
                .extension(Caller::Network { at, loopback: from == LOCAL, tls: false })
                .extension(Arc::clone(&trust));
            if let Some(origin) = origin {
                request = request.header("origin", origin);
            }
            let request = request.body(Body::empty()).unwrap();
            let response = TowerToHyperService::new(router).call(request).await.unwrap();
            assert_eq!(response.status(), expected, "{method} {from} {host} {origin:?}");
        }
    }
}

#[tokio::test]
async fn read_only_server_lets_anyone_read_and_only_a_token_do_more() {
    let control = Arc::new(AccessControl::default());
    control.set_read_only(token(&["execute:events"]).unwrap());
    for (method, path, from, host, secret, expected) in [
        ("GET", "/v1/members", LOCAL, "localhost", None, 200),
        ("GET", "/v1/members", REMOTE, "a.example.org", None, 200),
        ("GET", "/v1/members", LOCAL, "rebound.example.org", None, 403),
        ("GET", "/v1/config", LOCAL, "localhost", None, 403),
        ("POST", "/v1/events", LOCAL, "localhost", None, 403),
        ("POST", "/v1/events", LOCAL, "localhost", Some("secret"), 200),
        ("GET", "/v1/members", LOCAL, "localhost", Some("secret"), 200),
        ("GET", "/v1/members", LOCAL, "localhost", Some("revoked"), 401),
    ] {
        let routes = Router::new().route(path, get(async || "").post(async || ""));
        let router = control.protect(guarded(routes), Requirement::of);
        let at = from.parse().unwrap();
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", host)
            .extension(Caller::Network { at, loopback: from == LOCAL, tls: false });
        if let Some(secret) = secret {
            request = request.header("authorization", format!("Bearer {secret}"));
        }
        let request = request.body(Body::empty()).unwrap();
        let response = TowerToHyperService::new(router).call(request).await.unwrap();
        assert_eq!(response.status(), expected, "{method} {path} {from} {host} {secret:?}");
    }
}
