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
