//! The requests of `bruit service`.

use super::http::escape;
use super::{AGENT_TOO_OLD, Failure, Reply, Request};
use crate::cli::{
    AddOptions, DrainTarget, ReportTarget, ServiceCommand, ServiceListOptions, ServiceSelection,
};
use crate::exit;
use bruit::service::Service;
use bruit_api::check::{CheckReport, CheckStatus};
use bruit_api::duration::millis;
use bruit_api::problem::ProblemCode;
use bruit_api::service::{Check, FailureReport, Registration, Secret};
use bruit_daemon::settings::read_text;
use std::collections::BTreeMap;
use std::path::Path;

/// Returns the path of a service, or of an instance of this agent.
fn path(name: &str) -> String {
    format!("/v1/services/{}", escape(name))
}

/// Refuses a name that needs `--verbatim` if that is not given.
pub(super) fn check_name(name: &str, verbatim: bool) -> Result<(), Failure> {
    match Service::new(name, 1) {
        Err(error) if !verbatim => {
            Err(Failure::new(exit::USAGE, format!("{error}; give --verbatim for any other name")))
        }
        _ => Ok(()),
    }
}

/// Returns the path and query that list the selected instances of one service or of all. `extra` is
/// a further parameter.
pub(super) fn listing(
    name: Option<&str>,
    selection: &ServiceSelection,
    extra: Option<&str>,
) -> String {
    let tags = selection.tags.iter().map(|tag| format!("tag={}", escape(tag)));
    let is_unusual = name.is_some_and(|name| Service::new(name, 1).is_err());
    let others = selection
        .prefer_zone
        .then_some("prefer_zone=true")
        .into_iter()
        .chain(is_unusual.then_some("verbatim=true"))
        .chain(extra)
        .map(String::from);
    let query: Vec<String> = tags.chain(others).collect();
    let path = name.map_or_else(|| "/v1/instances".into(), path);
    if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) }
}

/// Returns the path and query of a report to the checks of an instance, or to a check by its id.
fn report_path(instance: Option<&str>, check: Option<&str>, action: &str) -> String {
    match (instance, check.map(escape)) {
        (Some(id), Some(check)) => format!("{}/{action}?check={check}", path(id)),
        (Some(id), None) => format!("{}/{action}", path(id)),
        (None, check) => format!("/v1/checks/{}/{action}", check.unwrap_or_default()),
    }
}

pub(super) fn request(command: &ServiceCommand) -> Result<Request, Failure> {
    let drain = |target: &DrainTarget, action: &str| {
        Request::new(
            "POST",
            format!(
                "{}/{action}",
                target.id.as_deref().map_or_else(|| "/v1/instances".into(), path)
            ),
        )
    };
    let report = |target: &ReportTarget, result: &str| {
        report_path(target.id.as_deref(), target.check.as_deref(), result)
    };
    let report_to_check = |target: &ReportTarget, status, reason: &str| {
        let body = CheckReport { status, reason: reason.into(), output: reason.into() };
        Request::with_body("POST", report(target, "report"), &body)
    };
    Ok(match command {
        ServiceCommand::Add(options) => {
            Request::with_body("PUT", path(&options.name), &registration(options)?)
        }
        ServiceCommand::Rm(instance) => Request::new("DELETE", path(&instance.id)),
        ServiceCommand::Ls(ServiceListOptions { name, selection, .. }) => {
            if let Some(name) = name {
                check_name(name, selection.verbatim)?;
            }
            Request::get(listing(name.as_deref(), selection, None))
        }
        ServiceCommand::Drain(target) => drain(target, "drain"),
        ServiceCommand::Resume(target) => drain(target, "resume"),
        ServiceCommand::Check(options) => Request::new(
            "POST",
            report_path(options.id.as_deref(), options.check.as_deref(), "report"),
        ),
        ServiceCommand::Pass(target) if target.id.is_none() => {
            report_to_check(target, CheckStatus::Passing, "")
        }
        ServiceCommand::Fail { target, reason } if target.id.is_none() => {
            report_to_check(target, CheckStatus::Failing, reason.as_deref().unwrap_or_default())
        }
        ServiceCommand::Pass(target) => Request::new("POST", report(target, "pass")),
        ServiceCommand::Fail { target, reason } => Request::with_body(
            "POST",
            report(target, "fail"),
            &FailureReport { reason: reason.clone() },
        ),
    })
}

/// Fails if the agent lacks a route, which would otherwise look as if the service did not exist, or
/// a field.
pub(super) fn require_support(reply: Reply) -> Result<Reply, Failure> {
    let detail = reply.value["detail"].as_str().unwrap_or_default();
    let is_unknown =
        reply.status == 400 && detail.starts_with("invalid request body: unknown field");
    if is_unknown || reply.status == 405 || reply.has_code(&ProblemCode::NoSuchRoute) {
        return Err(Failure::new(exit::CONFLICT, AGENT_TOO_OLD));
    }
    Ok(reply)
}

fn registration(options: &AddOptions) -> Result<Registration, Failure> {
    check_name(&options.name, options.verbatim)?;
    if options.name.contains('.') {
        eprintln!(
            "bruit: warning: the service {:?} will not be in DNS, because its name has a dot",
            options.name
        );
    }
    let mut registration = Registration {
        port: options.port.unwrap_or(0),
        verbatim: options.verbatim,
        id: options.id.clone(),
        address: options.address.clone(),
        weight: options.weight,
        warning_weight: options.warning_weight,
        meta: last_values("--meta", &options.meta, "")?,
        remove_after_ms: options.remove_after.map(millis),
        ..Registration::default()
    };
    if options.verbatim {
        registration.tag_list = options.tags.clone();
    } else {
        let remedy = "; give --verbatim to keep tags as they are written";
        registration.tags = last_values("--tag", &options.tags, remedy)?;
        for tag in &options.tags {
            if let Some((key, "")) = tag.split_once('=') {
                eprintln!("bruit: warning: the tag {tag:?} is listed as {key:?}{remedy}");
            }
        }
    }
    let mut checks = checks(options)?.into_iter();
    let first = checks.next().unwrap_or_default();
    Ok(Registration { checks: checks.collect(), ..registration }.with_first_check(first))
}

/// Returns the last value of each key, and warns of the others.
fn last_values(
    flag: &str,
    pairs: &[String],
    remedy: &str,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut values = BTreeMap::new();
    for pair in pairs {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if key.is_empty() {
            let message =
                format!("invalid value {pair:?} for {flag}: expected a word or key=value");
            return Err(Failure::new(exit::USAGE, message));
        }
        if let Some(dropped) =
            values.insert(key.to_owned(), value.to_owned()).filter(|other| other != value)
        {
            eprintln!(
                "bruit: warning: {flag} gives {key:?} several values, but a key has only one, so \
                 {dropped:?} is dropped{remedy}"
            );
        }
    }
    Ok(values)
}

/// Returns the checks, each with the options that suit it. An option that suits none stays in the
/// first, and the agent refuses it.
fn checks(options: &AddOptions) -> Result<Vec<Check>, Failure> {
    let shared = Check {
        interval_ms: options.interval.map(millis),
        timeout_ms: options.timeout.map(millis),
        success_threshold: options.success_threshold,
        failure_threshold: options.failure_threshold,
        warning_threshold: options.warning_threshold,
        tls: options.tls,
        tls_skip_verify: options.tls_skip_verify,
        tls_server_name: options.tls_server_name.clone(),
        method: options.method.clone(),
        headers: headers(&options.headers)?,
        body: options.body.as_ref().map(text_or_file).transpose()?.map(Secret),
        follow_redirects: options.follow_redirects,
        warn_on_429: options.warn_on_429,
        ..Check::default()
    };
    let http =
        options.check_http.iter().map(|url| Check { http: Some(url.clone()), ..shared.clone() });
    let tcp = options
        .check_tcp
        .iter()
        .map(|address| Check { tcp: Some(address.clone()), ..shared.clone() });
    let ttl = options.check_ttl.map(|ttl| Check { ttl_ms: Some(millis(ttl)), ..shared.clone() });
    let grpc = options
        .check_grpc
        .iter()
        .map(|target| Check { grpc: Some(target.clone()), ..shared.clone() });
    let mut checks: Vec<Check> = http.chain(tcp).chain(grpc).chain(ttl).collect();
    confine(&mut checks, Check::is_probe, |check| {
        *check = Check { ttl_ms: check.ttl_ms, ..Check::default() }
    });
    confine(
        &mut checks,
        |check| check.http.is_some(),
        |check| {
            check.method = None;
            check.headers.clear();
            check.body = None;
            check.follow_redirects = false;
            check.warn_on_429 = false;
        },
    );
    confine(
        &mut checks,
        |check| check.grpc.is_some() || check.tcp.is_some(),
        |check| check.tls = false,
    );
    confine(&mut checks, Check::uses_tls, |check| {
        check.tls_skip_verify = false;
        check.tls_server_name = None;
    });
    Ok(if checks.is_empty() { vec![shared] } else { checks })
}

/// Clears options in the checks that they do not suit, if they suit any.
fn confine(checks: &mut [Check], suits: fn(&Check) -> bool, clear: fn(&mut Check)) {
    if checks.iter().any(suits) {
        for check in checks.iter_mut().filter(|check| !suits(check)) {
            clear(check);
        }
    }
}

/// Returns an argument, or the contents of the file that follows its `@`.
fn text_or_file(Secret(argument): &Secret) -> Result<String, Failure> {
    let Some(file) = argument.strip_prefix('@') else { return Ok(argument.clone()) };
    read_text(Path::new(file))
        .map_err(|why| Failure::new(exit::USAGE, format!("cannot read {file}: {why}")))
}

/// Parses the arguments of `--header`. No error quotes a header.
fn headers(arguments: &[Secret]) -> Result<BTreeMap<String, Secret>, Failure> {
    let mut headers: BTreeMap<String, Secret> = BTreeMap::new();
    for argument in arguments {
        let text = text_or_file(argument)?;
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            let malformed =
                || Failure::new(exit::USAGE, "a header must have the form 'Name: value'");
            let (name, value) = line.split_once(':').ok_or_else(malformed)?;
            let Secret(values) = headers.entry(name.trim().into()).or_default();
            values.extend([if values.is_empty() { "" } else { ", " }, value.trim()]);
        }
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_agent_without_the_routes_is_too_old() {
        let reply = |code: ProblemCode| Reply {
            status: 404,
            value: json!({ "status": 404, "code": code, "detail": "" }),
        };
        assert_eq!(
            require_support(reply(ProblemCode::NoSuchRoute)).err().map(|failure| failure.code),
            Some(exit::CONFLICT)
        );
        assert!(require_support(Reply { status: 404, value: json!({}) }).is_ok());
    }
}
