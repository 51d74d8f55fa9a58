//! Runs one HTTP, gRPC or TCP check. The output has the form that tools know from Consul.

use super::check::{Probe, Protocol};
use super::check_state::{Outcome, Verdict};
use super::connection::Failure;
use super::exchange::{self, Body, Response, Rest};
use super::request::HttpRequest;
use super::target::Resolver;
use super::{connection, grpc, output};
use axum::http::StatusCode;
use bruit_api::check::Secret;
use humantime::format_duration;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout_at};

/// The number of redirects that a check follows, as in Consul.
const MAX_REDIRECTS: usize = 9;

/// One run of a probe.
struct Run<'a> {
    probe: &'a Probe,
    resolver: &'a mut Resolver,
    deadline: Instant,
    rest: Option<Rest>,
}

/// Checks the target once, and reports the outcome as soon as it is known. No connection remains
/// open afterwards.
pub(super) async fn run(probe: &Probe, resolver: &mut Resolver, report: impl FnOnce(Outcome)) {
    let mut run = Run { probe, resolver, deadline: Instant::now() + probe.timeout, rest: None };
    let mut secrets = Vec::new();
    let mut target = probe.target();
    let (action, result) = match &probe.protocol {
        Protocol::Tcp(_) => ("TCP connect".into(), run.tcp().await),
        Protocol::Grpc { service, .. } => ("gRPC check".into(), run.grpc(service).await),
        Protocol::Http(request) => {
            secrets = request.secrets();
            let mut last = request.clone();
            let result = run.http(&mut last, &mut secrets).await;
            if last.url != request.url && !matches!(result, Ok((Verdict::Passing, _))) {
                let url = output::clean_url(&last.url.to_string(), &secrets);
                target = format!("{target} (redirected to {url})");
            }
            (format!("HTTP {}", request.method), result)
        }
    };
    let (verdict, text) = result.unwrap_or_else(|Failure { reason, detail }| {
        let text = detail.map_or_else(|| reason.clone(), |detail| format!("{reason}: {detail}"));
        (Verdict::Failing(reason), text)
    });
    let text = format!("{action} {target}: {}", output::clean(&text, &secrets));
    let output = output::truncate(&output::clean(&text, &[]), probe.output_limit).into();
    report(Outcome { verdict, output });
    if let Some(rest) = run.rest {
        rest.await;
    }
}

impl Run<'_> {
    fn timed_out(&self) -> String {
        format!("timed out after {}", format_duration(self.probe.timeout))
    }

    async fn tcp(&mut self) -> Result<(Verdict, String), Failure> {
        let open = connection::open(self.probe.endpoint(), self.probe, self.resolver);
        let mut opened = timeout_at(self.deadline, open).await.map_err(|_| self.timed_out())??;
        _ = timeout_at(self.deadline, opened.stream.shutdown()).await;
        Ok((Verdict::Passing, "Success".into()))
    }

    async fn grpc(&mut self, service: &str) -> Result<(Verdict, String), Failure> {
        let endpoint = self.probe.endpoint();
        let origin = match self.probe.tls.host_name() {
            Some(name) => format!("https://{name}"),
            None if endpoint.is_tls => format!("https://{endpoint}"),
            None => format!("http://{endpoint}"),
        };
        let call = async {
            let opened = connection::open(endpoint, self.probe, self.resolver).await?;
            opened.run(|stream| grpc::check(stream, &origin, service)).await
        };
        let (verdict, message) =
            timeout_at(self.deadline, call).await.map_err(|_| self.timed_out())??;
        let separator = if message.is_empty() { "" } else { ": " };
        let text = format!("{}{separator}{message}", verdict.reason().unwrap_or("success"));
        Ok((verdict, text))
    }

    /// Sends the request, and changes it for each redirect, which may add to the secrets.
    async fn http(
        &mut self,
        request: &mut HttpRequest,
        secrets: &mut Vec<Secret>,
    ) -> Result<(Verdict, String), Failure> {
        for hop in 0..=MAX_REDIRECTS {
            // A credential may straddle the limit.
            let longest = secrets.iter().map(|secret| secret.0.len()).max().unwrap_or(0);
            let wanted = match self.probe.output_limit {
                0 => 0,
                limit => limit + longest,
            };
            let prefix = if hop == 0 { "" } else { "after a redirect, " };
            let mut response = self.send(request).await.map_err(|failure| Failure {
                reason: format!("{prefix}{}", failure.reason),
                ..failure
            })?;
            let status = response.status;
            let location = response.location.take();
            let Body { start, is_broken, rest } = response.read(wanted, self.deadline).await;
            match (status, location) {
                (301..=303 | 307 | 308, Some(location)) if request.follows_redirects => {
                    request.redirect(status, &location)?;
                    secrets.extend(request.url.secrets());
                }
                (code, _) => {
                    self.rest = rest;
                    let name =
                        StatusCode::from_u16(code).ok().and_then(|code| code.canonical_reason());
                    let body = String::from_utf8_lossy(&start);
                    let text = format!("{code} {} Output: {body}", name.unwrap_or_default());
                    return Ok((judge(request, code, is_broken), text));
                }
            }
        }
        Err(format!("more than {MAX_REDIRECTS} redirects").into())
    }

    async fn send(&mut self, request: &HttpRequest) -> Result<Response, Failure> {
        let send = async {
            let opened = connection::open(&request.url.endpoint, self.probe, self.resolver).await?;
            opened.run(|stream| exchange::send(stream, request)).await
        };
        timeout_at(self.deadline, send).await.map_err(|_| self.timed_out())?
    }
}

fn judge(request: &HttpRequest, code: u16, is_broken: bool) -> Verdict {
    match code {
        200..300 | 429 if is_broken => Verdict::Failing(format!("HTTP {code} with a broken body")),
        200..300 => Verdict::Passing,
        429 if request.warns_on_429 => Verdict::Warning(format!("HTTP {code}")),
        300..400 if !request.follows_redirects => {
            Verdict::Failing(format!("HTTP {code} (redirects are not followed)"))
        }
        _ => Verdict::Failing(format!("HTTP {code}")),
    }
}
