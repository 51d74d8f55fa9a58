use super::*;
use crate::Token;
use WithoutToken::{Local, Open, ReadOnly, Refused};
use axum::Router;
use axum::extract::Request;
use axum::routing::{get, post};
use futures_util::FutureExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use std::future::pending;

const LOCAL: &str = "127.0.0.1:5";
const REMOTE: &str = "192.0.2.1:5";
const OUTSIDER: &str = "198.51.100.1:5";

fn open(without_token: WithoutToken) -> Policy {
    Policy { without_token, ..Policy::default() }
}

fn with_token(without_token: WithoutToken, scopes: &[&str]) -> Policy {
    let scopes = scopes.iter().map(|scope| scope.parse().unwrap()).collect();
    let token = Token { name: "ci".into(), hash: TokenHash::of(b"secret"), scopes };
    open(without_token).with_tokens([token])
}

/// Returns a policy that trusts the network of [`REMOTE`], and the name `consul`.
fn trusting(without_token: WithoutToken) -> Policy {
    let networks = Some(vec!["192.0.2.0/24".parse().unwrap()]);
    Policy { host_names: vec!["consul".into()], networks, ..open(without_token) }
}

fn control(policy: Policy) -> Arc<AccessControl> {
    let control = Arc::new(AccessControl::default());
    control.set_policy(policy);
    control
}

#[derive(Clone, Copy, Debug)]
struct Client {
    from: &'static str,
    /// Whether the listener is on loopback.
    loopback: bool,
    tls: bool,
    host: Option<&'static str>,
    origin: Option<&'static str>,
    token: Option<&'static str>,
}

impl Client {
    fn at(from: &'static str) -> Client {
        let host = Some("localhost");
        Client { from, loopback: from == LOCAL, tls: false, host, origin: None, token: None }
    }

    fn with_token(from: &'static str) -> Client {
        Client { token: Some("secret"), ..Client::at(from) }
    }

    /// Returns the status of a request such as `GET /livez`. `POST /v1/kv` never completes.
    fn send(self, control: &Arc<AccessControl>, line: &str) -> Pin<Box<dyn Future<Output = u16>>> {
        let mut routes = Router::new().route("/v1/kv", post(pending::<()>));
        for path in ["/livez", "/metrics", "/v1/access", "/v1/config", "/v1/members", "/v1/other"] {
            routes = routes.route(path, get(async || ""));
        }
        for path in ["/v1/events", "/v1/instances/drain", "/v1/leave"] {
            routes = routes.route(path, post(async || ""));
        }
        let Client { from, loopback, tls, host, origin, token } = self;
        let (method, path) = line.split_once(' ').unwrap();
        let caller = Caller::Network { at: from.parse().unwrap(), loopback, tls };
        let mut request = Request::builder().method(method).uri(path).extension(caller);
        let bearer = token.map(|token| format!("bearer  {token}"));
        for (name, value) in
            [("host", host), ("origin", origin), ("authorization", bearer.as_deref())]
        {
            if let Some(value) = value {
                request = request.header(name, value);
            }
        }
        let service = TowerToHyperService::new(control.protect(routes, Requirement::of));
        let response = service.call(request.body(Body::empty()).unwrap());
        Box::pin(response.map(|response| response.unwrap().status().as_u16()))
    }
}

const READ: &str = "GET /v1/members";
const WRITE: &str = "POST /v1/instances/drain";

#[tokio::test]
async fn route_without_a_declared_scope_is_denied_even_to_an_admin() {
    let control = control(with_token(Refused, &["admin"]));
    for (line, status) in [(READ, 200), ("GET /v1/other", 403), ("GET /v1/missing", 404)] {
        assert_eq!(Client::with_token(LOCAL).send(&control, line).await, status, "{line}");
    }
    assert_eq!(control.refusals(), [("401", 0), ("403", 1)]);
}

#[tokio::test]
async fn token_is_refused_over_plaintext_beyond_loopback() {
    let control = control(with_token(Refused, &["read"]));
    for (from, tls, status) in [
        (LOCAL, false, 200),
        ("[::ffff:127.0.0.1]:5", false, 200),
        (REMOTE, true, 200),
        (REMOTE, false, 403),
    ] {
        let client = Client { tls, ..Client::with_token(from) };
        assert_eq!(client.send(&control, READ).await, status, "{client:?}");
    }
}

#[tokio::test]
async fn request_in_progress_ends_only_if_it_loses_its_permission() {
    let token = |scopes| with_token(Refused, scopes);
    let before = || token(&["read", "write:kv:a/"]);
    for (from, old, new, expected) in [
        (REMOTE, before(), token(&["write"]), None),
        (REMOTE, before(), token(&["read", "write:kv:a/b/"]), Some(403)),
        (REMOTE, before(), open(Refused), Some(401)),
        (REMOTE, before(), open(Open), Some(403)),
        (REMOTE, trusting(Local), open(Local), Some(403)),
        (LOCAL, before(), open(Open), None),
        (LOCAL, open(Local), open(Refused), Some(401)),
    ] {
        let control = control(old);
        let client = Client { tls: true, ..Client::with_token(from) };
        let mut response = client.send(&control, "POST /v1/kv");
        assert_eq!(response.as_mut().now_or_never(), None);
        control.set_policy(new.clone());
        assert_eq!(response.now_or_never(), expected, "{from} {new:?}");
    }
}

#[tokio::test]
async fn what_a_client_without_a_token_may_do() {
    let local = Client::at(LOCAL);
    let beside_wildcard = Client { loopback: false, ..local };
    let remote = Client::at(REMOTE);
    let outsider = Client::at(OUTSIDER);
    for (policy, client, expected) in [
        (open(Local), local, [200, 200, 200, 403, 403]),
        (open(Local), Client::with_token(LOCAL), [200, 200, 200, 403, 403]),
        (open(Local), beside_wildcard, [200, 403, 403, 403, 403]),
        (open(Local), remote, [403; 5]),
        (open(Open), local, [200; 5]),
        (open(Open), remote, [200, 403, 403, 403, 403]),
        (open(ReadOnly), local, [200, 403, 403, 403, 403]),
        (open(ReadOnly), remote, [200, 403, 403, 403, 403]),
        (open(Refused), local, [401; 5]),
        (trusting(Local), remote, [200, 200, 200, 403, 403]),
        (trusting(Local), Client::at("[::ffff:192.0.2.1]:5"), [200, 200, 200, 403, 403]),
        (trusting(Local), beside_wildcard, [200, 403, 403, 403, 403]),
        (trusting(Local), outsider, [403; 5]),
        (trusting(Open), outsider, [403; 5]),
        (trusting(Refused), remote, [401; 5]),
    ] {
        let control = control(policy.clone());
        let lines = [READ, WRITE, "POST /v1/events", "GET /v1/config", "POST /v1/leave"];
        for (line, status) in lines.into_iter().zip(expected) {
            assert_eq!(client.send(&control, line).await, status, "{line} {client:?} {policy:?}");
        }
        assert_eq!(client.send(&control, "GET /livez").await, 200);
    }
}

#[tokio::test]
async fn a_foreign_host_name_needs_a_token_or_tls() {
    for from in [LOCAL, REMOTE] {
        let under = |host| Client { host, ..Client::at(from) };
        let rebound = under(Some("rebound.example.org"));
        for (policy, client, line, expected) in [
            (trusting(Local), rebound, READ, 403),
            (trusting(Local), rebound, WRITE, 403),
            (trusting(ReadOnly), rebound, READ, 403),
            (trusting(Open), under(Some("a.consul")), READ, 403),
            (trusting(Local), under(Some("Consul.:8500")), WRITE, 200),
            (trusting(Local), under(Some("192.0.2.9:8500")), WRITE, 200),
            (trusting(Local), under(None), READ, 200),
            (trusting(Local), Client { tls: true, ..rebound }, READ, 200),
            (trusting(Local), rebound, "GET /livez", 200),
            (trusting(Local), rebound, "GET /metrics", 200),
            (open(Refused), rebound, "GET /v1/access", 200),
        ] {
            assert_eq!(client.send(&control(policy), line).await, expected, "{line} {client:?}");
        }
    }
    let proxied = Client { host: Some("a.example.org"), ..Client::with_token(LOCAL) };
    assert_eq!(proxied.send(&control(with_token(Refused, &["read"])), READ).await, 200);
}

#[tokio::test]
async fn only_the_listeners_own_page_may_write() {
    for (from, tls, host, origin, expected) in [
        (LOCAL, true, "127.0.0.1:1", "https://127.0.0.1:1", [200, 200]),
        (LOCAL, true, "127.0.0.1:1", "http://127.0.0.1:1", [403, 200]),
        (LOCAL, true, "a.example.org", "https://a.example.org", [403, 200]),
        (LOCAL, true, "a.example.org", "https://b.example.org", [403, 403]),
        (LOCAL, false, "consul", "http://consul", [403, 200]),
        (REMOTE, true, "192.0.2.9", "https://192.0.2.9", [403, 200]),
    ] {
        let client =
            Client { tls, host: Some(host), origin: Some(origin), ..Client::with_token(from) };
        let policies = [trusting(Local), with_token(Refused, &["admin"])];
        for (policy, status) in policies.into_iter().zip(expected) {
            assert_eq!(client.send(&control(policy), WRITE).await, status, "{client:?}");
        }
    }
}

#[tokio::test]
async fn a_token_adds_to_the_reading_of_a_read_only_server() {
    let control = control(with_token(ReadOnly, &["execute:events"]));
    for (line, token, expected) in
        [("POST /v1/events", "secret", 200), (READ, "secret", 200), (READ, "revoked", 401)]
    {
        let client = Client { token: Some(token), ..Client::at(LOCAL) };
        assert_eq!(client.send(&control, line).await, expected, "{line} {token}");
    }
}
