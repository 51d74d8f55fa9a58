//! DNS clients that ask for A records over UDP, with EDNS.

use crate::bench::percentile;
use anyhow::{Result, ensure};
use hickory_proto::op::{Edns, Header, Message, Query};
use hickory_proto::rr::{Name, RecordType};
use hickory_proto::serialize::binary::BinDecodable;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;

const MAX_RESPONSE: usize = 1_232;
/// A query that has no response after this time is assumed to be lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of outstanding queries under load, which keeps a server busy without overflowing its
/// socket.
const WINDOW: usize = 32;
/// A measurement fails if it is this late and has not had a correct response.
const GRACE_PERIOD: Duration = Duration::from_secs(60);

/// A client that repeats one query to one server.
pub(super) struct Resolver {
    socket: UdpSocket,
    query: Vec<u8>,
}

impl Resolver {
    pub(super) fn new(server: SocketAddr, name: &str) -> Result<Resolver> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.connect(server)?;
        socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let mut message = Message::query();
        let mut edns = Edns::new();
        edns.set_max_payload(MAX_RESPONSE as u16);
        message.add_query(Query::query(Name::from_ascii(name)?, RecordType::A)).set_edns(edns);
        Ok(Resolver { socket, query: message.to_vec()? })
    }

    /// Sends the query. A failure shows as a missing response.
    pub(super) fn send(&self) {
        let _ = self.socket.send(&self.query);
    }

    /// Returns the addresses in the next response, or `None` if there is none.
    pub(super) fn receive(&self) -> Option<BTreeSet<IpAddr>> {
        let mut buffer = [0; MAX_RESPONSE];
        let length = self.socket.recv(&mut buffer).ok()?;
        Some(
            Message::from_vec(&buffer[..length])
                .ok()?
                .answers
                .iter()
                .filter_map(|record| record.data.ip_addr())
                .collect(),
        )
    }

    /// Returns the number of responses per second that have the expected number of answers.
    pub(super) async fn throughput(self, answers: usize, span: Duration) -> Result<f64> {
        spawn_blocking(move || {
            let mut responses = 0u32;
            let elapsed = self.load(WINDOW, answers, span, |_| responses += 1)?;
            Ok(f64::from(responses) / elapsed.as_secs_f64())
        })
        .await?
    }

    /// Returns the median time of a query, with one outstanding at a time.
    pub(super) async fn median_latency_us(self, answers: usize, span: Duration) -> Result<f64> {
        spawn_blocking(move || {
            let mut times = Vec::new();
            self.load(1, answers, span, |time| times.push(time.as_secs_f64() * 1e6))?;
            Ok(percentile(&mut times, 50))
        })
        .await?
    }

    /// Keeps `window` queries outstanding for `span`. Reports each correct response with the time
    /// since the last query.
    fn load(
        &self,
        window: usize,
        answers: usize,
        span: Duration,
        mut on_response: impl FnMut(Duration),
    ) -> Result<Duration> {
        let start = Instant::now();
        let mut buffer = [0; MAX_RESPONSE];
        let mut outstanding = 0;
        let mut has_response = false;
        while start.elapsed() < span || !has_response {
            ensure!(
                start.elapsed().saturating_sub(span) < GRACE_PERIOD,
                "no DNS response had {answers} answers"
            );
            let sent = Instant::now();
            for _ in outstanding..window {
                self.send();
            }
            let received = self.socket.recv(&mut buffer);
            outstanding = if received.is_ok() { window - 1 } else { 0 };
            // Decoding more than the header would take processor time from the server.
            let header =
                received.ok().and_then(|length| Header::from_bytes(&buffer[..length]).ok());
            if header.is_some_and(|header| usize::from(header.counts.answers) == answers) {
                has_response = true;
                on_response(sent.elapsed());
            }
        }
        Ok(start.elapsed())
    }
}
