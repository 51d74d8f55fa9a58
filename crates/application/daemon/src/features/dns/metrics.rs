//! The counters of the DNS server.

use super::answer::Ignored;
use super::response::{ExtendedError, Summary, Transport};
use crate::metrics::Exposition;
use hickory_proto::op::ResponseCode;
use std::sync::atomic::{AtomicU64, Ordering};

/// The response codes that the server sends, with their labels.
const CODES: [(ResponseCode, &str); 7] = [
    (ResponseCode::NoError, "noerror"),
    (ResponseCode::NXDomain, "nxdomain"),
    (ResponseCode::ServFail, "servfail"),
    (ResponseCode::Refused, "refused"),
    (ResponseCode::FormErr, "formerr"),
    (ResponseCode::NotImp, "notimp"),
    (ResponseCode::BADVERS, "badvers"),
];

#[derive(Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub(super) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(super) struct Counters {
    udp: Counter,
    tcp: Counter,
    /// In the order of [`CODES`].
    responses: [Counter; CODES.len()],
    malformed: Counter,
    truncated: Counter,
    stale: Counter,
    pub(super) socket_errors: Counter,
    pub(super) timed_out: Counter,
    pub(super) evicted: Counter,
    pub(super) hosts_found: Counter,
    pub(super) hosts_missing: Counter,
    pub(super) hosts_failed: Counter,
    pub(super) names_exceeded: Counter,
    pub(super) waits_exceeded: Counter,
}

impl Counters {
    pub(super) fn count(&self, transport: Transport, outcome: Result<Summary, Ignored>) {
        match transport {
            Transport::Udp => self.udp.increment(),
            Transport::Tcp => self.tcp.increment(),
        }
        let Ok(Summary { code, extended_error, is_truncated, .. }) = outcome else {
            return self.malformed.increment();
        };
        if let Some(index) = CODES.iter().position(|known| known.0 == code) {
            self.responses[index].increment();
        }
        if code == ResponseCode::FormErr {
            self.malformed.increment();
        }
        if is_truncated {
            self.truncated.increment();
        }
        if matches!(extended_error, Some(ExtendedError::StaleAnswer | ExtendedError::StaleNxDomain))
        {
            self.stale.increment();
        }
    }

    pub(super) fn write(&self, page: &mut Exposition) {
        let requests = [("udp", self.udp.get()), ("tcp", self.tcp.get())];
        page.counters(
            "dns_requests_total",
            "DNS messages received, by transport.",
            "transport",
            requests,
        );
        let responses: [_; CODES.len()] =
            std::array::from_fn(|index| (CODES[index].1, self.responses[index].get()));
        page.counters("dns_responses_total", "DNS responses, by response code.", "code", responses);
        page.counter(
            "dns_malformed_total",
            "DNS messages that were not valid requests.",
            self.malformed.get(),
        );
        page.counter(
            "dns_truncated_total",
            "DNS responses that had no room for all answers.",
            self.truncated.get(),
        );
        page.counter("dns_stale_total", "DNS responses from a stale catalog.", self.stale.get());
        page.counter(
            "dns_socket_errors_total",
            "Failed attempts to receive, send or accept.",
            self.socket_errors.get(),
        );
        let closed = [("timeout", self.timed_out.get()), ("evicted", self.evicted.get())];
        page.counters(
            "dns_connections_closed_total",
            "DNS connections that the agent closed, by reason.",
            "reason",
            closed,
        );
        self.write_lookups(page);
    }

    fn write_lookups(&self, page: &mut Exposition) {
        page.counters(
            "dns_host_lookups_total",
            "Lookups of the host names of instances, by result.",
            "result",
            [
                ("found", self.hosts_found.get()),
                ("missing", self.hosts_missing.get()),
                ("failed", self.hosts_failed.get()),
            ],
        );
        page.counters(
            "dns_host_lookups_skipped_total",
            "Lookups that a DNS response went without, by the limit that was reached.",
            "limit",
            [("names", self.names_exceeded.get()), ("waiting", self.waits_exceeded.get())],
        );
    }
}
