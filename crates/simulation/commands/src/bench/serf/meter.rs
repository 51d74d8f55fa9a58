//! Measures the IPv4 traffic of this process's network namespace, from the kernel's counters.

use anyhow::{Context, Result};
use std::time::{Duration, Instant};

/// The interval at which the counters are sampled.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// The size of the IP and UDP headers.
const UDP_HEADERS: f64 = 28.0;
/// The size of the IP and TCP headers, with the timestamp option that Linux sends by default.
const TCP_HEADERS: f64 = 52.0;
/// The size of the further options in a SYN or SYN-ACK segment.
const SYN_OPTIONS: f64 = 8.0;

/// The traffic in a span of time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(super) seconds: f64,
    /// UDP and TCP payload.
    pub(super) bytes: f64,
    /// The payload with its IP, UDP and TCP headers.
    pub(super) with_headers: f64,
    /// UDP datagrams, TCP segments and ICMP errors.
    pub(super) packets: f64,
    pub(super) connections: f64,
    datagrams: f64,
    /// The payload and the number of the datagrams in sampling intervals without other packets.
    sampled: (f64, f64),
}

impl Usage {
    pub(super) fn since(&self, earlier: &Usage) -> Usage {
        Usage {
            seconds: self.seconds - earlier.seconds,
            bytes: self.bytes - earlier.bytes,
            with_headers: self.with_headers - earlier.with_headers,
            packets: self.packets - earlier.packets,
            connections: self.connections - earlier.connections,
            datagrams: self.datagrams - earlier.datagrams,
            sampled: (self.sampled.0 - earlier.sampled.0, self.sampled.1 - earlier.sampled.1),
        }
    }

    /// Estimates the UDP payload. The kernel counts bytes only for both transports together, so
    /// datagrams that were sent in the same sampling interval as other packets are assumed to have
    /// the mean size of the others.
    pub(super) fn datagram_bytes(&self) -> f64 {
        self.datagrams * self.sampled.0 / self.sampled.1.max(1.0)
    }

    /// Returns by how much `counter` exceeds its rate in `idle`.
    pub(super) fn above(&self, idle: &Usage, counter: fn(&Usage) -> f64) -> f64 {
        (counter(self) - counter(idle) / idle.seconds * self.seconds).max(0.0)
    }
}

pub(crate) struct Meter {
    start: Instant,
    last: Usage,
}

impl Meter {
    pub(super) fn new() -> Meter {
        Meter { start: Instant::now(), last: Usage::default() }
    }

    /// Samples the counters. Only the difference between two readings is meaningful.
    pub(crate) fn read(&mut self) -> Result<Usage> {
        let read =
            |path| std::fs::read_to_string(path).context("traffic can only be measured on Linux");
        let tables = read("/proc/net/snmp")? + &read("/proc/net/netstat")?;
        let mut now = Usage {
            seconds: self.start.elapsed().as_secs_f64(),
            sampled: self.last.sampled,
            ..parse(&tables)?
        };
        let interval = now.since(&self.last);
        if interval.packets == interval.datagrams {
            now.sampled = (now.sampled.0 + interval.bytes, now.sampled.1 + interval.datagrams);
        }
        self.last = now;
        Ok(now)
    }

    /// Keeps sampling for `span`.
    pub(super) async fn sleep(&mut self, span: Duration) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < span {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            self.read()?;
        }
        Ok(())
    }
}

/// Parses the kernel's tables, each of which is a line of names followed by a line of values.
fn parse(tables: &str) -> Result<Usage> {
    let counter = |table: &str, name: &str| {
        let mut lines =
            tables.lines().filter_map(|line| line.strip_prefix(table)).map(str::split_whitespace);
        let value = lines
            .next()
            .zip(lines.next())
            .and_then(|(names, values)| names.zip(values).find(|(other, _)| *other == name));
        value
            .and_then(|(_, value)| value.parse::<f64>().ok())
            .with_context(|| format!("the kernel has no counter {table} {name}"))
    };
    let datagrams = counter("Udp:", "OutDatagrams")?;
    let segments = counter("Tcp:", "OutSegs")? + counter("Tcp:", "RetransSegs")?;
    let connections = counter("Tcp:", "ActiveOpens")?;
    let accepted = counter("Tcp:", "PassiveOpens")?;
    let headers =
        datagrams * UDP_HEADERS + segments * TCP_HEADERS + (connections + accepted) * SYN_OPTIONS;
    let with_headers = counter("IpExt:", "OutOctets")?;
    Ok(Usage {
        bytes: with_headers - headers,
        with_headers,
        packets: datagrams + segments + counter("Icmp:", "OutMsgs")?,
        connections,
        datagrams,
        ..Usage::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_not_counted_as_payload() {
        let tables = "Icmp: OutMsgs\nIcmp: 0\nTcp: ActiveOpens PassiveOpens OutSegs \
                      RetransSegs\nTcp: 1 1 7 1\nUdp: InDatagrams OutDatagrams\nUdp: 9 \
                      2\nUdpLite: OutDatagrams\nUdpLite: 5\nIpExt: OutOctets\nIpExt: 1488\n";
        let usage = parse(tables).expect("all counters are present");
        assert_eq!((usage.bytes, usage.packets, usage.connections), (1000.0, 10.0, 1.0));
    }
}
