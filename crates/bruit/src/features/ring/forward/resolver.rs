//! Resolves the host name of an upstream, so that the error of a failed connect shows its cause.

use crate::runtime::interfaces::has_route;
use hyper_util::client::legacy::connect::dns::Name;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::net::lookup_host;
use tower_service::Service;

/// The port of the resolved addresses, unless the destination has one.
const HTTP_PORT: u16 = 80;

#[derive(Clone, Debug)]
pub(super) struct Resolver;

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move {
            match lookup_host((name.as_str(), HTTP_PORT)).await {
                Ok(addresses) => Ok(prefer_routable(addresses).into_iter()),
                // The lookup could not be made, for example for lack of a file descriptor.
                Err(error) if cfg!(unix) && error.raw_os_error().is_some() => Err(error),
                // A container loses its name while it is stopped.
                Err(error) => Err(io::Error::new(io::ErrorKind::HostUnreachable, error)),
            }
        })
    }
}

/// Returns the addresses that have a route, or all if none has. Without IPv6, the `::1` of
/// `localhost` fails with the error of a port shortage, which would hide a refusal at `127.0.0.1`.
fn prefer_routable(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let (routable, others): (Vec<_>, _) = addresses.partition(|address| has_route(*address));
    if routable.is_empty() { others } else { routable }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::runtime::test_namespace::isolated;

    #[tokio::test]
    #[ignore = "needs root"]
    async fn an_address_of_a_disabled_family_is_tried_only_if_there_is_no_other() {
        isolated("echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6", async {
            let [v4, v6] = ["127.0.0.1:80", "[::1]:80"].map(|text| text.parse().unwrap());
            assert_eq!(prefer_routable([v4, v6].into_iter()), [v4]);
            assert_eq!(prefer_routable([v6].into_iter()), [v6]);
        })
        .await;
    }
}
