//! One request to one server, over hyper-util's connection pool.

use super::error::{causes, root_cause};
use super::message::{self, FORWARDS, Outgoing, REFUSED, TARGET};
use super::stream::{Death, Download, tunnel};
use super::upload::Upload;
use super::{Attempt, Forward, ForwardError};
use crate::features::ring::RingMember;
use axum_core::body::Body;
use hyper::body::{Body as _, Incoming};
use hyper::header::{EXPECT, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode, Uri, Version};
use hyper_util::client::legacy::connect::{HttpConnector, capture_connection};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::sleep;

/// Idle connections that are kept to each member. They count against that member's connection
/// limit.
const MAX_IDLE_TO_MEMBER: usize = 64;
/// Idle connections that are kept to the upstream. There are never more than there were concurrent
/// requests.
const MAX_IDLE_TO_UPSTREAM: usize = 1024;
/// How long an idle connection to a member is reused. An agent closes it after ten seconds.
const MEMBER_KEEPALIVE: Duration = Duration::from_secs(5);
/// TCP keepalive finds the connections to a host that restarted before it was declared dead.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// Linux takes `TCP_USER_TIMEOUT` in 31 bits of milliseconds.
#[cfg(target_os = "linux")]
const MAX_USER_TIMEOUT: Duration = Duration::from_secs(86_400);

#[derive(Debug)]
pub(super) struct Clients {
    members: Client<HttpConnector, Body>,
    upstream: Client<HttpConnector, Body>,
    /// Opens a new connection for each request.
    unpooled: Client<HttpConnector, Body>,
}

impl Clients {
    pub(super) fn new(timeout: Duration, upstream_keepalive: Duration) -> Clients {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_keepalive(Some(TCP_KEEPALIVE));
        connector.set_connect_timeout(Some(timeout));
        // Frees the connection of a cancelled request whose server no longer accepts data.
        #[cfg(target_os = "linux")]
        connector
            .set_tcp_user_timeout(Some((2 * timeout).clamp(8 * TCP_KEEPALIVE, MAX_USER_TIMEOUT)));
        let client = |keepalive: Duration, max_idle| {
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(keepalive)
                .pool_max_idle_per_host(if keepalive.is_zero() { 0 } else { max_idle })
                .build(connector.clone())
        };
        Clients {
            members: client(MEMBER_KEEPALIVE, MAX_IDLE_TO_MEMBER),
            upstream: client(upstream_keepalive, MAX_IDLE_TO_UPSTREAM),
            unpooled: client(Duration::ZERO, 0),
        }
    }
}

/// The next hop of a request.
pub(super) struct Destination<'a> {
    pub(super) name: &'a str,
    /// `host:port`.
    pub(super) address: &'a str,
    /// The member at that address, unless it is a program.
    pub(super) member: Option<&'a RingMember>,
    /// The value of the header `Ring-Passed`.
    pub(super) forwards: Option<u16>,
}

/// The reason why an attempt got no response.
enum Failure {
    /// The server has not received the request.
    Unsent(String),
    /// The connection failed, and the server may have received the request.
    Broken(legacy::Error),
    /// The member was declared dead, and may have received the request.
    Dead,
    Final(ForwardError),
}

impl Forward {
    /// Sends a request to `to`. It is skipped only if that cannot make a program act on it twice,
    /// or doing so is harmless.
    pub(super) async fn exchange(
        &self,
        to: Destination<'_>,
        request: &Parts,
        upload: &Upload,
    ) -> Result<Attempt, ForwardError> {
        let Some(mut head) = message::outgoing(request, &self.key, upload.length().is_none())?
        else {
            return Ok(Attempt::Answered(Response::new(Body::empty())));
        };
        head.headers.remove(FORWARDS);
        head.headers.extend(to.forwards.map(|forwards| (FORWARDS, HeaderValue::from(forwards))));
        if let Some(member) = to.member {
            message::add_hop_field(
                &mut head.headers,
                TARGET,
                self.shared.target(member.record.id()),
            );
            if !upload.is_small() && !message::expects_continue(&head.headers) {
                message::add_hop_field(
                    &mut head.headers,
                    EXPECT,
                    HeaderValue::from_static("100-continue"),
                );
            }
        }
        let server = format!("{} at {}", to.name, to.address);
        let clients =
            self.clients.get_or_init(|| Clients::new(self.timeout, self.upstream_keepalive));
        let is_repeatable = request.method.is_idempotent() && upload.length() == Some(0);
        let pooled = if to.member.is_some() { &clients.members } else { &clients.upstream };
        let mut outcome = self.send_once(pooled, &to, request, &head, upload).await;
        if is_repeatable && matches!(outcome, Err(Failure::Broken(_))) {
            // The server may have closed an idle connection just then, which is no reason to move
            // the request.
            outcome = self.send_once(&clients.unpooled, &to, request, &head, upload).await;
        }
        let reason = match outcome {
            Ok(response) => match response.headers().get(REFUSED) {
                Some(reason) if to.member.is_some() => {
                    let reason = String::from_utf8_lossy(reason.as_bytes()).into_owned();
                    if response.status() == StatusCode::MISDIRECTED_REQUEST {
                        return Err(ForwardError::Misdirected(server, reason));
                    }
                    reason
                }
                _ => {
                    return self
                        .relay(response, &to, request, head, upload)
                        .map_err(|why| ForwardError::BadResponse(server, why));
                }
            },
            Err(Failure::Final(error)) => return Err(error),
            Err(Failure::Unsent(_))
                if to.member.is_some_and(|member| self.shared.is_remote_loopback(member)) =>
            {
                return Err(ForwardError::Misdirected(
                    server,
                    "it is a loopback address of another host".into(),
                ));
            }
            Err(Failure::Unsent(reason)) => reason,
            Err(Failure::Broken(error)) if is_repeatable => root_cause(&error),
            Err(Failure::Dead) if is_repeatable => DEAD.into(),
            Err(Failure::Broken(error)) => {
                return Err(ForwardError::Broken(server, hyper_error(root_cause(&error)).await));
            }
            Err(Failure::Dead) => {
                return Err(ForwardError::Broken(server, hyper_error(DEAD.into()).await));
            }
        };
        Ok(Attempt::Skipped(format!("{server}: {reason}")))
    }

    async fn send_once(
        &self,
        client: &Client<HttpConnector, Body>,
        to: &Destination<'_>,
        request: &Parts,
        head: &Outgoing,
        upload: &Upload,
    ) -> Result<Response<Incoming>, Failure> {
        let uri = Uri::builder()
            .scheme("http")
            .authority(to.address)
            .path_and_query(head.path.clone())
            .build();
        let mut outgoing = Request::new(upload.reader(message::expects_continue(&head.headers)));
        *outgoing.uri_mut() = uri.map_err(|error| Failure::Unsent(error.to_string()))?;
        *outgoing.method_mut() = request.method.clone();
        *outgoing.headers_mut() = head.headers.clone();
        let withheld = upload.clone();
        hyper::ext::on_informational(&mut outgoing, move |response| {
            if response.status() == StatusCode::CONTINUE {
                withheld.release();
            }
        });
        let connection = capture_connection(&mut outgoing);
        let is_connected = || connection.connection_metadata().is_some();
        let late = || {
            Failure::Final(ForwardError::Late(
                format!("{} at {}", to.name, to.address),
                self.timeout,
            ))
        };
        let error = tokio::select! {
            biased;
            () = self.death_of(to) => {
                if is_connected() {
                    return Err(Failure::Dead);
                }
                return Err(Failure::Unsent(DEAD.into()));
            }
            response = client.request(outgoing) => match response {
                Ok(response) => return Ok(response),
                Err(error) => error,
            },
            by_client = self.stall(upload) => {
                if by_client {
                    return Err(Failure::Final(ForwardError::ClientStalled(self.timeout)));
                }
                return Err(late());
            }
        };
        let io_error = causes(&error).find_map(|cause| cause.downcast_ref::<io::Error>());
        let is_canceled =
            causes(&error).any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_canceled));
        let connect_error = if error.is_connect() { io_error } else { None };
        Err(match connect_error {
            _ if upload.has_failed() => {
                Failure::Final(ForwardError::Invalid("its body is malformed or incomplete"))
            }
            // Neither a slow connect nor a local shortage is evidence against the owner, so they do
            // not move the request.
            Some(cause) if cause.kind() == io::ErrorKind::TimedOut => late(),
            Some(cause) if is_local_shortage(cause) => {
                Failure::Final(ForwardError::Exhausted(cause.to_string()))
            }
            _ if error.is_connect() || is_canceled || !is_connected() => {
                Failure::Unsent(root_cause(&error))
            }
            _ => Failure::Broken(error),
        })
    }

    /// Completes when the request has made no progress for the timeout. Returns whether the client
    /// is at fault.
    async fn stall(&self, upload: &Upload) -> bool {
        loop {
            let (last_progress, by_client) = upload.progress();
            match self.timeout.saturating_sub(last_progress.elapsed()) {
                Duration::ZERO => return by_client,
                remaining => sleep(remaining).await,
            }
        }
    }

    fn death_of(&self, to: &Destination<'_>) -> Death {
        let mut failed = self.shared.ring.failed.clone();
        let member = to.member.map(|member| member.record.id());
        Box::pin(async move {
            let Some(member) = member else { return std::future::pending().await };
            if failed.wait_for(|failed| failed.contains(&member)).await.is_err() {
                std::future::pending().await
            }
        })
    }

    /// Turns the server's response into the one for the client.
    fn relay(
        &self,
        mut response: Response<Incoming>,
        to: &Destination<'_>,
        request: &Parts,
        head: Outgoing,
        upload: &Upload,
    ) -> Result<Attempt, &'static str> {
        upload.release();
        let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let length = response.body().size_hint().exact();
        message::rewrite_response(response.headers_mut(), is_upgrade, length)?;
        *response.version_mut() = Version::HTTP_11;
        if is_upgrade {
            let client =
                head.upgrade.ok_or("it switches protocols although no upgrade was requested")?;
            let tunnel = tunnel(
                client,
                hyper::upgrade::on(&mut response),
                self.death_of(to),
                self.stream_timeout,
            );
            let extensions = request.extensions.clone();
            tokio::spawn(async move {
                tunnel.await;
                drop(extensions);
            });
        }
        Ok(Attempt::Answered(
            response
                .map(|body| Body::new(Download::new(body, self.death_of(to), self.stream_timeout))),
        ))
    }
}

const DEAD: &str = "it was declared dead";

fn is_local_shortage(error: &io::Error) -> bool {
    #[cfg(unix)]
    if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS)) {
        return true;
    }
    error.kind() == io::ErrorKind::OutOfMemory
}

/// Builds the `hyper::Error` that [`ForwardError::Broken`] carries. hyper has no constructor for it
/// and the pool only lends its errors, so this runs a connection whose first read fails with
/// `cause`.
async fn hyper_error(cause: String) -> hyper::Error {
    struct Failing(String);

    impl AsyncRead for Failing {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Poll::Ready(Err(io::Error::other(self.0.clone())))
        }
    }

    let io = TokioIo::new(tokio::io::join(Failing(cause), tokio::io::sink()));
    match hyper::client::conn::http1::handshake::<_, Body>(io).await {
        Ok((_sender, connection)) => connection.await.expect_err("its first read fails"),
        Err(error) => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_broken_connection_reports_its_cause() {
        let error = ForwardError::Broken("b".into(), hyper_error(DEAD.into()).await);
        assert_eq!(
            error.to_string(),
            "b received the request and did not respond: it was declared dead"
        );
    }
}
