//! One request to one server.

use super::error::{causes, root_cause};
use super::message::{self, FORWARDS, REFUSED, TARGET};
use super::pool::{Connection, Pool};
use super::stream::{Death, Download, tunnel};
use super::upload::Upload;
use super::{Attempt, Forward, ForwardError, target};
use crate::features::ring::RingMember;
use axum_core::BoxError;
use axum_core::body::Body;
use hyper::body::{Body as _, Incoming};
use hyper::header::{EXPECT, HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::sleep;

/// How long an idle connection to a member is reused. An agent keeps it for at least ten seconds.
const MEMBER_KEEPALIVE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Pools {
    members: Arc<Pool>,
    upstream: Arc<Pool>,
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

impl fmt::Display for Destination<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

/// The reason why an attempt got no response.
enum Failure {
    /// The server has not received the request.
    Unsent(String),
    /// The connection failed, and the server may have received the request.
    Broken {
        error: hyper::Error,
        is_reused: bool,
    },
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
        if message::is_final_recipient(request)? {
            return Ok(Attempt::Answered(Response::new(Body::empty())));
        }
        let is_repeatable = request.method.is_idempotent() && upload.length() == Some(0);
        let mut may_reuse = true;
        let reason = loop {
            break match self.send_once(&to, request, upload, may_reuse).await {
                Ok((response, connection)) => match response.headers().get(REFUSED) {
                    Some(reason) if to.member.is_some() => {
                        let reason = String::from_utf8_lossy(reason.as_bytes()).into_owned();
                        connection.release();
                        if response.status() == StatusCode::MISDIRECTED_REQUEST {
                            return Err(ForwardError::Misdirected(to.to_string(), reason));
                        }
                        reason
                    }
                    _ => {
                        upload.release();
                        return self
                            .relay(response, connection, &to, request)
                            .map_err(|why| ForwardError::BadResponse(to.to_string(), why));
                    }
                },
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Unsent(_))
                    if to.member.is_some_and(|member| self.shared.is_remote_loopback(member)) =>
                {
                    return Err(ForwardError::Misdirected(
                        to.to_string(),
                        "it is a loopback address of another host".into(),
                    ));
                }
                Err(Failure::Unsent(reason)) => reason,
                // The server may have closed an idle connection just then, which is no reason to
                // move the request.
                Err(Failure::Broken { is_reused: true, .. }) if is_repeatable => {
                    may_reuse = false;
                    continue;
                }
                Err(Failure::Broken { error, .. }) if is_repeatable => root_cause(&error),
                Err(Failure::Dead) if is_repeatable => DEAD.into(),
                Err(Failure::Broken { error, .. }) => {
                    return Err(ForwardError::Broken(to.to_string(), error));
                }
                Err(Failure::Dead) => {
                    return Err(ForwardError::Broken(
                        to.to_string(),
                        Box::pin(death_error()).await,
                    ));
                }
            };
        };
        Ok(Attempt::Skipped(format!("{to}: {reason}")))
    }

    /// Returns the request as it is sent to `to`.
    fn outgoing(
        &self,
        to: &Destination<'_>,
        request: &Parts,
        upload: &Upload,
    ) -> Result<Request<Body>, ForwardError> {
        let mut outgoing = message::outgoing(request, &self.key, upload.length().is_none())?;
        let headers = outgoing.headers_mut();
        if !headers.contains_key(HOST) {
            let host = to.address.strip_suffix(":80").unwrap_or(to.address);
            headers.extend(HeaderValue::try_from(host).ok().map(|host| (HOST, host)));
        }
        match to.forwards {
            Some(forwards) => headers.insert(FORWARDS, forwards.into()),
            None => headers.remove(FORWARDS),
        };
        if let Some(member) = to.member {
            message::add_hop_field(
                headers,
                TARGET,
                target(self.shared.cluster, member.record.id()),
            );
            if !upload.is_small() && !message::expects_continue(headers) {
                message::add_hop_field(headers, EXPECT, HeaderValue::from_static("100-continue"));
            }
        }
        let awaits_continue = message::expects_continue(headers);
        if awaits_continue {
            let withheld = upload.clone();
            hyper::ext::on_informational(&mut outgoing, move |response| {
                if response.status() == StatusCode::CONTINUE {
                    withheld.release();
                }
            });
        }
        Ok(outgoing.map(|()| upload.reader(awaits_continue)))
    }

    fn pool(&self, to: &Destination<'_>) -> &Arc<Pool> {
        let pools = self.pools.get_or_init(|| Pools {
            members: Pool::new(self.timeout, MEMBER_KEEPALIVE),
            upstream: Pool::new(self.timeout, self.upstream_keepalive),
        });
        if to.member.is_some() { &pools.members } else { &pools.upstream }
    }

    async fn send_once(
        &self,
        to: &Destination<'_>,
        request: &Parts,
        upload: &Upload,
        may_reuse: bool,
    ) -> Result<(Response<Incoming>, Connection), Failure> {
        let mut outgoing = self.outgoing(to, request, upload).map_err(Failure::Final)?;
        let pool = self.pool(to);
        let mut is_sent = false;
        let send = async {
            loop {
                let reused = if may_reuse { pool.reuse(to.address) } else { None };
                let is_reused = reused.is_some();
                let mut connection = match reused {
                    Some(connection) => connection,
                    // Boxed, because it would double the size of each request's future.
                    None => Box::pin(pool.connect(to.address))
                        .await
                        .map_err(|error| self.connect_failure(to, &error))?,
                };
                is_sent = true;
                let mut error = match connection.sender.try_send_request(outgoing).await {
                    Ok(response) => return Ok((response, connection)),
                    Err(error) => error,
                };
                outgoing = match error.take_message() {
                    Some(unsent) if is_reused => unsent,
                    Some(_) => return Err(Failure::Unsent(root_cause(error.error()))),
                    None if upload.has_failed() => {
                        let error = ForwardError::Invalid("its body is malformed or incomplete");
                        return Err(Failure::Final(error));
                    }
                    None => return Err(Failure::Broken { error: error.into_error(), is_reused }),
                };
                is_sent = false;
            }
        };
        tokio::select! {
            biased;
            () = self.death_of(to) => {
                Err(if is_sent { Failure::Dead } else { Failure::Unsent(DEAD.into()) })
            }
            outcome = send => outcome,
            by_client = self.stall(upload) => Err(Failure::Final(if by_client {
                ForwardError::ClientStalled(self.timeout)
            } else {
                ForwardError::Late(to.to_string(), self.timeout)
            })),
        }
    }

    /// Only a refusal or an unreachable host moves the request. A silent host does so once its
    /// member is declared dead, and any other error is no evidence against the owner.
    fn connect_failure(&self, to: &Destination<'_>, error: &BoxError) -> Failure {
        match causes(&**error).find_map(|cause| cause.downcast_ref::<io::Error>()) {
            Some(cause) if cause.kind() == io::ErrorKind::TimedOut => {
                Failure::Final(ForwardError::Late(to.to_string(), self.timeout))
            }
            Some(cause) if !is_refused_or_unreachable(cause) => {
                Failure::Final(ForwardError::Exhausted(cause.to_string()))
            }
            _ => Failure::Unsent(root_cause(&**error)),
        }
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
        let Some(member) = to.member.map(|member| member.record.id()) else {
            return Box::pin(std::future::pending());
        };
        let mut failed = self.shared.ring.failed.clone();
        Box::pin(async move {
            if failed.wait_for(|failed| failed.contains(&member)).await.is_err() {
                std::future::pending().await
            }
        })
    }

    /// Turns the server's response into the one for the client.
    fn relay(
        &self,
        mut response: Response<Incoming>,
        connection: Connection,
        to: &Destination<'_>,
        request: &Parts,
    ) -> Result<Attempt, &'static str> {
        let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let length = response.body().size_hint().exact();
        message::rewrite_response(response.headers_mut(), is_upgrade, length)?;
        *response.version_mut() = Version::HTTP_11;
        if is_upgrade {
            let client = message::upgrade(request)
                .cloned()
                .ok_or("it switches protocols although no upgrade was requested")?;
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
        Ok(Attempt::Answered(response.map(|body| {
            Body::new(Download::new(body, connection, self.death_of(to), self.stream_timeout))
        })))
    }
}

const DEAD: &str = "it was declared dead";

/// A listener that closes resets the connections in its backlog, which is a refusal too.
fn is_refused_or_unreachable(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, ConnectionReset, HostUnreachable, NetworkUnreachable};
    #[cfg(unix)]
    if error.raw_os_error() == Some(libc::EHOSTDOWN) {
        return true;
    }
    matches!(
        error.kind(),
        ConnectionRefused | ConnectionReset | HostUnreachable | NetworkUnreachable
    )
}

/// Builds the `hyper::Error` that [`ForwardError::Broken`] carries for a dead member. hyper has no
/// constructor for it, so this runs a connection whose first read fails.
async fn death_error() -> hyper::Error {
    struct Failing;

    impl AsyncRead for Failing {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Poll::Ready(Err(io::Error::other(DEAD)))
        }
    }

    let io = TokioIo::new(tokio::io::join(Failing, tokio::io::sink()));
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
        let error = ForwardError::Broken("b".into(), death_error().await);
        assert_eq!(
            error.to_string(),
            "b received the request and did not respond: it was declared dead"
        );
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    #[ignore = "needs root"]
    async fn only_a_refusal_or_an_unreachable_host_moves_a_request() {
        let two_ports = "echo 61000 61001 >/proc/sys/net/ipv4/ip_local_port_range";
        crate::runtime::test_namespace::isolated(two_ports, async {
            let node = crate::Node::bind("127.0.0.1:7946").ring(Default::default());
            let node = node.start().await.unwrap();
            let forward = Forward::new(&node).unwrap();
            let error = async |to| forward.send(to, Request::default()).await.unwrap_err();
            for to in ["127.0.0.1:80", "localhost:80", "10.0.0.1:80", "stopped.invalid:80"] {
                let error = error(to).await;
                assert!(matches!(error, ForwardError::Unreachable(_)), "{to}: {error}");
            }
            let _healthy = std::net::TcpListener::bind("127.0.0.1:80").unwrap();
            let connect = || std::net::TcpStream::connect("127.0.0.1:80").ok();
            let _all_ports: Vec<_> = std::iter::from_fn(connect).collect();
            let error = error("127.0.0.1:80").await;
            assert!(matches!(error, ForwardError::Exhausted(_)), "{error}");
        })
        .await;
    }
}
