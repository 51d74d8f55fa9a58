//! Connections to other members and to an upstream, kept for the next request.

use axum_core::body::Body;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::collections::HashMap;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Whoever does not take a connection within this is not there.
const CONNECT: Duration = Duration::from_secs(1);
/// Connections that are kept to one place.
const KEPT: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Connections(Mutex<HashMap<String, Vec<SendRequest<Body>>>>);

/// Why there is no answer.
pub(super) enum Failed {
    /// Nobody has seen the request, or it may be sent again: it comes back.
    Unreached(Box<Request<Body>>, io::Error),
    /// Somebody may have.
    Broken(hyper::Error),
}

impl Connections {
    /// One that takes a request at once.
    fn idle(&self, to: &str) -> Option<SendRequest<Body>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = all.get_mut(to)?;
        kept.retain(|one| !one.is_closed());
        let ready = kept.iter().position(SendRequest::is_ready)?;
        Some(kept.swap_remove(ready))
    }

    /// It may still bring an answer; then it is ready later.
    fn keep(&self, to: &str, one: SendRequest<Body>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Members come and go; those that nobody is connected to are forgotten.
        if !all.contains_key(to) {
            all.retain(|_, kept| kept.iter().any(|one| !one.is_closed()));
        }
        let kept = all.entry(to.to_owned()).or_default();
        if kept.len() < KEPT {
            kept.push(one);
        }
    }

    /// Sends it to `host:port`.
    pub(super) async fn send(&self, to: &str, mut request: Request<Body>) -> Result<Response<Incoming>, Failed> {
        // One without a body that changes nothing may be sent again: the other end may have closed the connection meanwhile.
        let again = (request.method().is_idempotent() && request.body().is_end_stream()).then(|| {
            let mut copy = Request::new(());
            *copy.method_mut() = request.method().clone();
            *copy.uri_mut() = request.uri().clone();
            *copy.headers_mut() = request.headers().clone();
            copy
        });
        while let Some(kept) = self.idle(to) {
            match self.ask(to, kept, request).await {
                Err(RequestError::Unsent(back)) => request = *back,
                Err(RequestError::Broken(_)) if again.is_some() => {
                    request = again.clone().expect("it was just there").map(|()| Body::empty());
                    break;
                }
                Err(RequestError::Broken(error)) => return Err(Failed::Broken(error)),
                Ok(response) => return Ok(response),
            }
        }
        let fresh = match connect(to).await {
            Ok(fresh) => fresh,
            Err(error) => return Err(Failed::Unreached(Box::new(request), error)),
        };
        self.ask(to, fresh, request).await.map_err(|asked| match asked {
            RequestError::Unsent(back) => Failed::Unreached(back, io::ErrorKind::ConnectionReset.into()),
            // A process that ends resets the connections that it had not taken yet.
            RequestError::Broken(error) => match again {
                Some(again) => Failed::Unreached(Box::new(again.map(|()| Body::empty())), io::Error::other(error)),
                None => Failed::Broken(error),
            },
        })
    }

    async fn ask(
        &self,
        to: &str,
        mut one: SendRequest<Body>,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, RequestError> {
        let response = one.try_send_request(request).await.map_err(|mut error| match error.take_message() {
            Some(request) => RequestError::Unsent(Box::new(request)),
            None => RequestError::Broken(error.into_error()),
        })?;
        self.keep(to, one);
        Ok(response)
    }
}

/// Why a connection brings no answer.
enum RequestError {
    /// It was closed before anything was sent.
    Unsent(Box<Request<Body>>),
    Broken(hyper::Error),
}

async fn connect(to: &str) -> io::Result<SendRequest<Body>> {
    let stream = timeout(CONNECT, TcpStream::connect(to)).await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    stream.set_nodelay(true)?;
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}
