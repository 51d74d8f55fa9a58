//! Measures etcd through gRPC, as its own clients use it.

use super::servers::{PREFIX, PREFIX_END, Servers, VALUE, key};
use super::{CLIENTS, Load};
use anyhow::{Result, ensure};
use bruit_lab::bench::Sample;
use h2::client::{Builder, SendRequest};
use hyper::body::Bytes;
use hyper::{Request, header};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// A flow-control window that the listing of all keys does not wait for.
const WINDOW: u32 = 1 << 30;

/// A connection, which its clones share.
#[derive(Clone)]
struct Client(SendRequest<Bytes>);

impl Client {
    async fn connect(address: SocketAddr) -> Result<Client> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut builder = Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
        let (sender, connection) = builder.handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Client(sender))
    }

    /// Calls a method of the service `KV`. The first two fields of each request are a key, and a
    /// value or the end of a range.
    async fn call(&self, method: &str, fields: [&[u8]; 2]) -> Result<()> {
        let request = Request::post(format!("http://localhost/etcdserverpb.KV/{method}"))
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers")
            .body(())?;
        let (response, mut upload) = self.0.clone().ready().await?.send_request(request, false)?;
        upload.send_data(encode(fields), true)?;
        let (head, mut body) = response.await?.into_parts();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data?.len())?;
        }
        // A call that fails at once has its trailers in the head.
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        let is_ok = trailers.get("grpc-status").is_some_and(|status| status == "0");
        ensure!(is_ok, "etcd has answered {method} with {trailers:?}");
        Ok(())
    }

    async fn put(&self, number: u64) -> Result<()> {
        self.call("Put", [key(number).as_bytes(), VALUE]).await
    }
}

/// Encodes a gRPC message with the protobuf fields 1 and 2, each of less than 128 bytes.
fn encode([first, second]: [&[u8]; 2]) -> Bytes {
    let message = [&[0x0a, first.len() as u8], first, &[0x12, second.len() as u8], second].concat();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into()
}

/// Returns the figures under the names of bruit's.
pub(super) async fn measure(servers: &Servers, span: Duration) -> Result<Sample> {
    let mut load = Load::new(servers, span);
    let shared = Client::connect(servers.address).await?;
    let connect = async || Client::connect(servers.address).await;
    let put = async |client: &mut Client, number| client.put(number).await;
    let keys = load.run("put", 1, connect, put).await?
        + load.run("put_64_clients", CLIENTS, connect, put).await?
        + load.run("put_64_clients_shared", CLIENTS, async || Ok(shared.clone()), put).await?;
    let range = [PREFIX.as_bytes(), PREFIX_END.as_bytes()];
    load.run_over_keys("list", keys, shared.call("Range", range)).await?;
    load.run_over_keys("delete_prefix", keys, shared.call("DeleteRange", range)).await?;
    Ok(load.sample)
}
