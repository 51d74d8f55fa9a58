//! Detects members whose rings differ. This is a diagnostic for operators; routing does not depend
//! on it.
//!
//! Once a second, a node piggybacks its [`Version`] on an outgoing packet, as Ringpop does with its
//! checksum. A member whose version differs is polled each second until it matches. While all
//! members agree, the cost is 13 bytes a second and no extra packets.

use bruit_proto::{
    Context, Duration, Malformed, Notation, Origin, Outlet, PeerId, Protocol, Reader, Room, Time,
    Wire,
};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;

/// The interval between piggybacked versions, and between polls of members that differ.
const INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of members polled per interval, longest difference first. If this node is
/// misconfigured, all members differ.
const MAX_POLLED: usize = 8;

/// The policy for the slots of a crashed member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum OnCrash {
    /// Reassigns the slots as soon as the crash is detected. This suits caches and jobs, as in
    /// Ringpop.
    #[default]
    Move,
    /// Keeps the slots assigned until the member returns or is drained. This suits data that is
    /// costly to move, as in Dynamo and Riak.
    Hold,
}

/// A summary that identifies a node's ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    /// The value of [`SLOTS`](crate::SLOTS) in the node's build.
    pub slots: u16,
    /// The node's crash policy.
    pub on_crash: OnCrash,
    /// The [hash](crate::Ring::hash) of the slot assignment.
    pub hash: u64,
}

/// The way in which another member's ring differs from the local one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Difference {
    /// The member's ring has this number of slots.
    Slots(u16),
    /// The member has a different [`OnCrash`] policy.
    OnCrash,
    /// The member sees a different set of owners, or different zones for them.
    Owners,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Difference::Slots(slots) => {
                write!(
                    f,
                    "its ring has {slots} slots instead of {}; run the same version on both nodes",
                    crate::SLOTS
                )
            }
            Difference::OnCrash => f.write_str(
                "one node moves the slots of a crashed member and the other holds them; use the \
                 same setting on both",
            ),
            Difference::Owners => f.write_str(
                "it sees different members or zones; compare the member lists of both nodes",
            ),
        }
    }
}

impl Version {
    fn difference(&self, other: &Version) -> Option<Difference> {
        if self.slots != other.slots {
            Some(Difference::Slots(other.slots))
        } else if self.on_crash != other.on_crash {
            Some(Difference::OnCrash)
        } else {
            (self.hash != other.hash).then_some(Difference::Owners)
        }
    }
}

/// The latest ring version received from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The member's ring version.
    pub version: Version,
    /// The local time at which it was received.
    pub at: Time,
    /// The difference from the local ring, if any, and the time since which all of the member's
    /// reports have differed.
    pub differs: Option<(Difference, Time)>,
}

/// A ring version on the wire: tag 116 (117 for a request), the slot count in 16 bits, 0 for move
/// or 1 for hold, and the 64-bit hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender's ring version.
    pub version: Version,
    /// Whether the receiver should reply with its own version.
    pub is_request: bool,
}

const REPORT_TAG: u8 = 116;
const REQUEST_TAG: u8 = 117;

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(if self.is_request { REQUEST_TAG } else { REPORT_TAG });
        out.extend(self.version.slots.to_be_bytes());
        out.push(u8::from(self.version.on_crash == OnCrash::Hold));
        out.extend(self.version.hash.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        let tag @ (REPORT_TAG | REQUEST_TAG) = input.u8()? else { return Err(Malformed::UNKNOWN) };
        let slots = input.u16()?;
        let on_crash = *[OnCrash::Move, OnCrash::Hold]
            .get(usize::from(input.u8()?))
            .ok_or(Malformed("unknown ring setting"))?;
        Ok(Message {
            version: Version { slots, on_crash, hash: input.u64()? },
            is_request: tag == REQUEST_TAG,
        })
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        "ring.version"
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        format!("ring {:016x}{}", self.version.hash, if self.is_request { "?" } else { "" })
    }
}

/// The timer for polling members whose rings differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PollTimer;

/// The protocol that compares the local ring with those of other members.
#[derive(Debug, Default)]
pub struct Agreement {
    local: Option<Version>,
    /// The latest report of each other live ring member. Reports from other nodes are ignored.
    reports: BTreeMap<PeerId, Option<Report>>,
    /// The earliest time at which the version is piggybacked again.
    next_piggyback: Time,
    is_poll_scheduled: bool,
}

impl Agreement {
    /// Sets the local ring version and the other members of the ring.
    pub fn set(&mut self, version: Version, others: impl IntoIterator<Item = PeerId>) {
        self.local = Some(version);
        self.reports =
            others.into_iter().map(|peer| (peer, self.reports.remove(&peer).flatten())).collect();
    }

    /// Sends a datagram that requests a member's ring version.
    pub fn request_version(&self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if let Some(version) = self.local {
            cx.send(peer, Message { version, is_request: true });
        }
    }

    /// Iterates over the latest reports, ordered by member id.
    pub fn reports(&self) -> impl Iterator<Item = (PeerId, Report)> {
        self.reports.iter().filter_map(|(peer, report)| Some((*peer, (*report)?)))
    }

    /// Returns a member whose reports have differed for at least `span`, if there is one.
    pub fn differing(&self, span: Duration) -> Option<(PeerId, Difference)> {
        self.reports().find_map(|(peer, report)| {
            let (difference, since) = report.differs?;
            (report.at.since(since) >= span).then_some((peer, difference))
        })
    }

    fn schedule_poll(&mut self, cx: &mut Context<'_, Self>) {
        if !std::mem::replace(&mut self.is_poll_scheduled, true) {
            cx.set(PollTimer, INTERVAL);
        }
    }
}

impl Protocol for Agreement {
    type Message = Message;
    type Timer = PollTimer;
    type Event = Infallible;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        Message { version, is_request }: Message,
    ) {
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
            return cx.reject(from, "ring version on a stream");
        }
        let Some(local) = self.local else { return };
        if is_request {
            cx.reply(from.path, Message { version: local, is_request: false });
        }
        let Some(report) = from.peer.and_then(|peer| self.reports.get_mut(&peer)) else { return };
        let since = report.and_then(|last| last.differs).map_or(cx.now, |(_, since)| since);
        let differs = local.difference(&version).map(|difference| (difference, since));
        *report = Some(Report { version, at: cx.now, differs });
        if differs.is_some() {
            self.schedule_poll(cx);
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, _: PollTimer) {
        self.is_poll_scheduled = false;
        let mut differing: Vec<_> =
            self.reports().filter_map(|(peer, report)| Some((report.differs?.1, peer))).collect();
        differing.sort_unstable();
        for (_, peer) in differing.into_iter().take(MAX_POLLED) {
            self.request_version(cx, peer);
            self.schedule_poll(cx);
        }
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let (Outlet::Packet(peer), Some(version)) = (to, self.local)
            && cx.now >= self.next_piggyback
            && self.reports.contains_key(&peer)
            && room.offer(Message { version, is_request: false }).is_ok()
        {
            self.next_piggyback = cx.now + INTERVAL;
        }
    }
}
