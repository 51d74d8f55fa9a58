//! TLS, tokens and scopes on `--consul`.

use super::scopes::{site_with_every_scope, token_name};
use super::{Site, assert_contains, finish};
use crate::debian::require;
use std::process::Command;

/// Makes the site's port that of Consul's API.
fn serve_consul(site: &Site) {
    site.edit("http = ", "log = 'debug'\nconsul.address = ");
}

#[test]
#[ignore = "needs curl"]
fn every_route_with_every_scope() {
    require(&[("curl", "curl")]);
    let (site, scopes) = site_with_every_scope();
    serve_consul(&site);
    let _agent = site.start();
    let routes = bruit_daemon::consul_routes()
        .into_iter()
        .map(|(method, route, _)| format!("{method} {route}"));
    let routes =
        routes.map(|route| route.replace("{*key}", "app/key").replace(['{', '*', '}'], ""));
    let requests: Vec<String> =
        routes.chain(["PUT /v1/kv/other".into(), "DELETE /v1/kv/app?recurse".into()]).collect();
    for held in scopes.iter().map(|scope| Some(scope.as_str())).chain([Some("unknown"), None]) {
        for (request, (status, body)) in
            requests.iter().zip(site.curl(held.map(token_name).as_deref(), &requests))
        {
            let holders: &[&str] = match request.split_once(" /v1/").unwrap() {
                ("GET", _) => &["admin", "read"],
                (_, "kv/app/key") => &["admin", "write", "write:kv", "write:kv:app/"],
                (_, path) if path.starts_with("kv") => &["admin", "write", "write:kv"],
                (_, path) if path.starts_with("event") => &["admin", "execute", "execute:events"],
                _ => &["admin", "write", "write:services"],
            };
            let is_allowed = request.starts_with("GET /v1/status/")
                || held.is_some_and(|held| holders.contains(&held));
            assert_eq!(status != 403, is_allowed, "{request} with {held:?}: {status} {body}");
            assert!(
                status < 500 && (is_allowed || body.starts_with("Permission denied: ")),
                "{request}: {status} {body}"
            );
        }
    }
}

#[test]
#[ignore = "needs curl"]
fn a_token_is_taken_from_every_place_and_never_logged() {
    require(&[("curl", "curl")]);
    let site = Site::new(&[("app", "write:kv:app/")]);
    serve_consul(&site);
    let agent = site.start();
    let secret = site.secret("app");
    let requests = [
        "app/a?token=X",
        "other?token=X",
        "app/a?token=",
        "app/a?token=X&dc=%0A",
        "app/a?token=X&cas=1",
    ];
    let responses = site.curl(
        None,
        &requests.map(|request| format!("PUT /v1/kv/{}", request.replace('X', &secret))),
    );
    assert_eq!(
        responses.iter().map(|response| response.0).collect::<Vec<_>>(),
        [200, 403, 403, 500, 501]
    );
    assert!(
        responses.iter().all(|(_, body)| !body.contains(&secret) && !body.contains('\n')),
        "{responses:?}"
    );

    let mut curl = Command::new("curl");
    curl.args([
        "-sS",
        "--noproxy",
        "*",
        "--cacert",
        "ca.pem",
        "-X",
        "PUT",
        "-H",
        &format!("X-Consul-Token: {secret}"),
    ]);
    assert_eq!(
        finish(curl.arg(site.url() + "/v1/kv/app/b").current_dir(&site.machine.0), 0),
        "true"
    );
    let log = agent.terminate();
    assert_contains(&log, "/v1/kv/app/a");
    assert!(!log.contains(&secret), "{log}");
}
