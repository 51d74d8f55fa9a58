//! What each scope allows, tested with curl over TLS.

use super::{Site, assert_contains, finish};
use crate::debian::require;
use bruit_api::access::Scope;
use serde_json::Value;

const PUBLIC: [&str; 6] =
    ["/", "/page/{file}", "/livez", "/readyz", "/v1/access", "/v1/openapi.json"];

pub(super) fn token_name(scope: &str) -> String {
    scope.replace([':', '/'], "-")
}

/// Returns a site with a token for each scope, and the scopes. It rejects the token `unknown`.
pub(super) fn site_with_every_scope() -> (Site, Vec<String>) {
    let scopes: Vec<String> = Scope::ALL
        .iter()
        .map(ToString::to_string)
        .chain(["read:kv:app/", "write:kv:app/"].map(String::from))
        .collect();
    let site = Site::new(&[]);
    site.configure(
        &scopes.iter().map(|scope| site.generate(&token_name(scope), scope)).collect::<String>(),
    );
    site.generate("unknown", "admin");
    (site, scopes)
}

/// The scopes that satisfy a declaration, besides `admin`.
fn holders(declared: &str) -> &'static [&'static str] {
    match declared {
        "read" => &["read"],
        "read:kv:{key}" => &["read", "read:kv", "read:kv:app/"],
        "write:kv:{key}" => &["write", "write:kv", "write:kv:app/"],
        "write:state" => &["write", "write:state"],
        "write:services" => &["write", "write:services"],
        "write:counters" => &["write", "write:counters"],
        "execute" => &["execute"],
        "execute:events" => &["execute", "execute:events"],
        "execute:queries" => &["execute", "execute:queries"],
        "admin" => &[],
        "admin:tags" => &["admin:tags"],
        _ => panic!("unexpected scope {declared}"),
    }
}

/// Returns a request for each route of the router, and the scope that the OpenAPI document declares
/// for it. The unknown parameter makes a request that is allowed fail with 400 before it has any
/// effect.
fn requests() -> (Vec<String>, Vec<Option<String>>) {
    let document: Value = serde_json::from_str(bruit_api::OPENAPI).unwrap();
    let agent = bruit_daemon::routes().into_iter().map(|route| (route.0, route.1));
    let routes = agent.chain(bruit_dashboard::routes().into_iter().map(|route| (route.0, route.1)));
    let describe = |(method, route): (&str, &str)| {
        let route = route.replace("{*", "{");
        let scope =
            document["paths"][&route][method.to_lowercase()]["security"][0]["bearer"][0].as_str();
        assert_eq!(
            scope.is_none(),
            method == "GET" && PUBLIC.contains(&&*route),
            "{method} {route}"
        );
        // The key of a counter must not appear in a URL, so that read is a POST.
        let is_read = method == "GET" || route == "/v1/counters/get";
        assert!(is_read || scope != Some("read"), "{method} {route} needs only `read`");
        (format!("{method} {}?unknown=1", route.replace(['{', '}'], "")), scope.map(String::from))
    };
    routes.map(describe).unzip()
}

#[test]
#[ignore = "needs curl"]
fn every_route_with_every_scope() {
    require(&[("curl", "curl")]);
    let (site, scopes) = site_with_every_scope();
    let _agent = site.start();
    let (requests, declared) = requests();
    let mut refusals = [0, 0];
    for held in scopes.iter().map(|scope| Some(scope.as_str())).chain([Some("unknown"), None]) {
        let responses = site.curl(held.map(token_name).as_deref(), &requests);
        for ((request, needed), (status, body)) in requests.iter().zip(&declared).zip(responses) {
            let expected = match (needed, held) {
                (None, _) | (_, Some("admin")) => None,
                (_, None | Some("unknown")) => Some(401),
                (Some(needed), Some(held)) => (!holders(needed).contains(&held)).then_some(403),
            };
            assert_eq!(
                [401, 403].contains(&status).then_some(status),
                expected,
                "{request} with {held:?}: {body}"
            );
            if let (Some(needed), Some(_)) = (needed, expected) {
                assert_contains(
                    &body,
                    &format!("the scope `{}`", needed.trim_end_matches(":{key}")),
                );
                refusals[usize::from(status == 403)] += 1;
            }
        }
    }
    let metrics = &site.curl(Some("read"), &["GET /metrics"])[0].1;
    for (status, count) in [401, 403].into_iter().zip(refusals) {
        assert_contains(
            metrics,
            &format!("\nbruit_http_denied_total{{status=\"{status}\"}} {count}\n"),
        );
    }
}

#[test]
#[ignore = "needs curl"]
fn prefix_holds_on_every_path_that_writes() {
    require(&[("curl", "curl")]);
    let site = Site::new(&[("app", "write:kv:app/,write:kv:state/app/,write:state")]);
    let _agent = site.start();
    for line in ["kv put secret 1", "kv put apple 1", "kv put app/old 1", "state set other/key 1"] {
        site.run(line, 0);
    }
    let before = site.run("kv export", 0);
    let refused = [
        ("PUT /v1/kv/secret 2", "write:kv:secret"),
        ("PUT /v1/kv/%73ecret 2", "write:kv:secret"),
        ("PUT /v1/kv/app%252Fx 2", "write:kv:app%2Fx"),
        ("PUT /v1/kv//app/x 2", "write:kv:/app/x"),
        ("DELETE /v1/kv/secret", "write:kv:secret"),
        (
            r#"POST /v1/kv {"changes":[{"key":"app/new","value":"2"},{"key":"secret","delete":true}]}"#,
            "write:kv:secret",
        ),
        (
            r#"POST /v1/kv {"changes":[{"key":"secret","value":"2","if":"none"}]}"#,
            "write:kv:secret",
        ),
        ("DELETE /v1/kv?prefix=app", "write:kv:app"),
        ("DELETE /v1/kv?all=true", "write:kv"),
        ("POST /v1/init", "admin"),
        ("POST /v1/database/merge", "admin"),
        ("POST /v1/database/purge {}", "admin"),
        (r#"PUT /v1/state/namespaces/other/key {"value":"2"}"#, "write:kv:state/other/key"),
        (r#"PUT /v1/state/namespaces/app%2Fx/key {"value":"2"}"#, "write:kv:state/app%2Fx/key"),
        ("DELETE /v1/state/namespaces/other/key", "write:kv:state/other/key"),
        ("PUT /v1/kv/state/other/key 2", "write:kv:state/other/key"),
        ("GET /v1/kv/app/old", "read:kv"),
    ];
    for ((request, scope), (status, body)) in
        refused.iter().zip(site.curl(Some("app"), &refused.map(|case| case.0)))
    {
        assert_eq!(status, 403, "{request}: {body}");
        assert_contains(&body, &format!("lacks the scope `{scope}`"));
    }
    site.write("import.jsonl", "{\"key\":\"secret\",\"value\":\"2\"}\n");
    assert_contains(
        &finish(&mut site.remote("app", "kv import import.jsonl"), 4),
        "`write:kv:secret`",
    );
    assert_eq!(site.run("kv export", 0), before);

    let allowed = [
        "PUT /v1/kv/app%2Fx 2",
        "PUT /v1/kv/app/../secret 2",
        r#"PUT /v1/state/namespaces/app/key {"value":"2"}"#,
        "DELETE /v1/state/namespaces/app/key",
        "DELETE /v1/kv?prefix=app/&after=a",
    ];
    assert!(site.curl(Some("app"), &allowed).iter().all(|response| response.0 == 200));
    assert_eq!(
        site.run("kv export", 0),
        before.replace("{\"key\":\"app/old\",\"value\":\"1\"}\n", "")
    );
}

#[test]
#[ignore = "needs curl"]
fn probes_and_packets_are_reduced_to_what_the_caller_may_see() {
    require(&[("curl", "curl")]);
    let site = Site::new(&[("viewer", "read"), ("root", "admin")]);
    let seed = crate::share::address();
    let _agent = crate::machine::Agent::spawn(
        &mut site.local(&format!("agent --node a --bind 127.0.0.1:0 -c bruit.toml --join {seed}")),
    );
    let readiness = |token| site.curl(token, &["GET /readyz?verbose"]).remove(0);
    crate::wait::until("the agent is not ready", || readiness(Some("viewer")).1.contains("; "));
    let (status, body) = readiness(None);
    assert!(status == 503 && body.contains("joined failed") && !body.contains("; "), "{body}");

    let _peer = site.machine.start_at("b", &seed, &[]);
    let has_packets =
        |token| !site.curl(Some(token), &["GET /v1/nodes/a"])[0].1.contains(r#""packets":[]"#);
    site.run(&format!("join {seed} --agent a"), 0);
    crate::wait::until("a sampled packet", || has_packets("root"));
    assert!(!has_packets("viewer"));
}
