//! Full transfers, which bootstrap a node that lacks most items.
//!
//! A donor streams all its items in key hash order. An interrupted transfer resumes with the same
//! donor or another. The position advances only over items whose checksum matches the donor's.

use crate::antientropy::{Event, RepairContext, Timer};
use crate::message::Message;
use crate::outbox::StreamOutput;
use crate::reconciler::Reconciler;
use crate::session::Purpose;
use crate::sketching::total_checksum;
use bruit_data_structures::{Ledger, Position, Span};
use bruit_proto::{Duration, PeerId, StreamId, Wire};

/// The delay before a refused or stalled transfer is retried. Donors stay busy for seconds.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The receiver's state of a full transfer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchState {
    donor: PeerId,
    stream: Option<StreamId>,
    /// The donor that supplied the last items, and the number of attempts that have failed since.
    supplier: Option<PeerId>,
    failures: u32,
    /// The position at which the supplier started.
    since: Position,
    /// The position up to which items have been received and verified.
    at: Position,
    /// Whether the transfer has wrapped around, to fetch the range before `since` that an earlier
    /// donor supplied.
    wrapped: bool,
    /// Whether the donor has reported progress since the last request.
    made_progress: bool,
    /// The number of items received from all donors.
    items: u64,
}

impl<L: Ledger> Reconciler<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Starts a full transfer of a peer's items by stream, for a node that is empty or lacks most
    /// items.
    ///
    /// [`Event::Progress`] reports progress and [`Event::FetchComplete`] completion. Until then the
    /// node tries other peers if the donor refuses or stalls, and does not act as a donor itself. A
    /// call during a transfer resumes it with `donor`.
    pub fn fetch(&mut self, cx: &mut RepairContext<'_, L>, donor: PeerId) {
        let new = FetchState {
            donor,
            stream: None,
            supplier: None,
            failures: 0,
            since: Position::EDGE,
            at: Position::EDGE,
            wrapped: false,
            made_progress: false,
            items: 0,
        };
        let mut fetching = FetchState { donor, ..self.fetching.unwrap_or(new) };
        fetching.made_progress = false;
        fetching.stream = None;
        if let Some(at) = self.open(cx, donor, Purpose::Bulk) {
            cx.label(self.sessions[at].stream, "bootstrap");
            let session = &mut self.sessions[at];
            session.add(StreamOutput {
                messages: vec![fetching.request()],
                ..StreamOutput::default()
            });
            fetching.stream = Some(session.stream);
        } else {
            cx.set(Timer::Fetch, RETRY_INTERVAL);
        }
        self.fetching = Some(fetching);
    }

    /// Returns `true` if a full transfer is in progress.
    pub fn is_fetching(&self) -> bool {
        self.fetching.is_some()
    }

    /// Returns the peer that the transfer in progress reads from.
    pub fn donor(&self) -> Option<PeerId> {
        self.fetching.map(|fetching| fetching.donor)
    }

    /// Counts received items towards the transfer, if they arrived on its stream.
    pub(crate) fn count_fetched(&mut self, stream: StreamId, items: u64) {
        if let Some(fetching) =
            self.fetching.as_mut().filter(|fetching| fetching.stream == Some(stream))
        {
            fetching.items += items;
        }
    }

    /// Handles a donor's report that it has sent everything before `upto`. `received` is the
    /// checksum of the items that arrived.
    pub(crate) fn on_transfer_progress(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &L,
        stream: StreamId,
        upto: Position,
        sum: u64,
        received: u64,
    ) {
        // The stream may belong to a transfer that was abandoned.
        let Some(fetching) =
            self.fetching.as_mut().filter(|fetching| fetching.stream == Some(stream))
        else {
            return;
        };
        if fetching.supplier.replace(fetching.donor) != Some(fetching.donor) {
            fetching.since = fetching.at;
            fetching.wrapped = false;
        }
        let ends = upto == if fetching.wrapped { fetching.since } else { Position::EDGE };
        // Each batch of items is followed by its own progress report, so the final one covers no
        // new items.
        if !ends && sum != received {
            // Items were dropped. Resume from the last verified position on another stream.
            fetching.made_progress = false;
            return self.on_transfer_interrupted(cx, stream);
        }
        fetching.at = upto;
        fetching.made_progress = true;
        fetching.failures = 0;
        let is_complete = ends
            && (fetching.wrapped
                || fetching.since == Position::EDGE
                || sum == total_checksum(ledger).prints);
        fetching.wrapped |= ends;
        cx.notify(Event::Progress { items: fetching.items, permille: fetching.permille() });
        if is_complete {
            self.fetching = None;
            self.counters.whole += 1;
            cx.notify(Event::FetchComplete);
        } else if ends {
            let messages = vec![fetching.request()];
            self.queue_on_stream(
                cx,
                crate::outbox::Destination::Stream(stream),
                StreamOutput { messages, ..StreamOutput::default() },
            );
        }
    }

    /// Schedules the transfer to resume if this stream was carrying it.
    pub(crate) fn on_transfer_interrupted(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        stream: StreamId,
    ) {
        if let Some(fetching) =
            self.fetching.as_mut().filter(|fetching| fetching.stream == Some(stream))
        {
            fetching.stream = None;
            cx.set(
                Timer::Fetch,
                if fetching.made_progress { Duration::ZERO } else { RETRY_INTERVAL },
            );
        }
    }

    /// Aborts the transfer without emitting [`Event::FetchComplete`].
    ///
    /// Use this when no peer has more data. In a new cluster, for example, every node may be
    /// fetching, so that none can donate.
    pub fn stop_fetching(&mut self) {
        self.fetching = None;
    }

    /// Resumes with the last supplier if possible. Another donor has to send the earlier ranges
    /// again, unless the data turns out to be equal.
    pub(crate) fn resume_fetch(&mut self, cx: &mut RepairContext<'_, L>) {
        let Some(fetching) = self.fetching.as_mut().filter(|it| it.stream.is_none()) else {
            return;
        };
        let FetchState { donor, supplier, made_progress, failures, .. } = *fetching;
        // A failure during an outage says nothing about the supplier.
        fetching.failures = if cx.peers.is_empty() { 0 } else { failures.saturating_add(1) };
        let is_usable = |peer: &PeerId| {
            made_progress || cx.peers.is_empty() || (failures == 0 && cx.peers.contains(*peer))
        };
        let skip_donor = |peer| peer == donor;
        let next = supplier.filter(is_usable).or_else(|| cx.pick_one(&skip_donor));
        self.fetch(cx, next.unwrap_or(donor));
    }

    /// Returns `true` if `stream` carries the transfer in progress. The stream of an abandoned one
    /// may still deliver what its donor has sent.
    pub fn is_fetching_on(&self, stream: StreamId) -> bool {
        self.fetching.is_some_and(|fetching| fetching.stream == Some(stream))
    }
}

impl FetchState {
    /// Returns the request for the remaining range.
    fn request<K, Item>(&self) -> Message<K, Item> {
        Message::TransferRequest {
            span: Span {
                from: self.at,
                upto: if self.wrapped && self.supplier == Some(self.donor) {
                    self.since
                } else {
                    Position::EDGE
                },
            },
        }
    }

    /// Returns the share of the key space received from any donor, in thousandths.
    fn permille(&self) -> u16 {
        if self.wrapped { 1000 } else { ((u128::from(self.at.0) * 1000) >> 64) as u16 }
    }
}
