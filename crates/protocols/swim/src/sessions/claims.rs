//! Resolves name conflicts at join time. The contact asks the holder of the name whether it is
//! still running, and turns the joiner away if it is.

use super::sync::Syncs;
use crate::view::View;
use crate::{Cx, Member, Message, NameClaim, Timer};
use bruit_proto::{Duration, Origin, PeerId, Record, StreamId, Time};
use std::net::SocketAddr;

/// The maximum number of name conflicts being resolved at once.
const MAX_CLAIMS: usize = 64;
/// The current holder of a claimed name is checked this many times, [`CHECK_INTERVAL`] apart.
const MAX_CHECKS: u32 = 3;
const CHECK_INTERVAL: Duration = Duration::from_millis(150);

/// A join under a name that another process holds.
struct Claim {
    stream: StreamId,
    peer: PeerId,
    session: u64,
    address: Option<SocketAddr>,
    seq: u32,
    checks_sent: u32,
    next_check: Time,
    released: bool,
}

pub(super) struct Claims {
    claims: Vec<Claim>,
}

bruit_data_structures::idle!(Claims { claims: Vec::new() });

impl Claims {
    /// Returns whether a live member with another session and other addresses holds the joiner's
    /// name, and must be checked.
    ///
    /// Two processes cannot share an address, so a restart at the same address replaces the old
    /// record without a check.
    pub(super) fn is_disputed(&self, held: &Member, record: &Record) -> bool {
        let other = held.record.session() != record.session();
        let elsewhere = held.record.addresses() != record.addresses();
        let is_released =
            |c: &Claim| c.peer == held.id() && c.session == record.session() && c.released;
        other && elsewhere && held.is_live() && !self.claims.iter().any(is_released)
    }

    /// Adds the claim of the joiner with `record`. Its checks have the sequence number `seq`.
    pub(super) fn add(&mut self, stream: StreamId, record: &Record, seq: u32, now: Time) {
        if self.claims.len() >= MAX_CLAIMS {
            self.claims.remove(0);
        }
        self.claims.push(Claim {
            stream,
            peer: record.id(),
            session: record.session(),
            address: record.addresses().first().copied(),
            seq,
            checks_sent: 0,
            next_check: now,
            released: false,
        });
    }

    /// Sends the checks that are due. If the holder of a name has answered none of them, the
    /// claimant may take the name.
    pub(super) fn send_checks(&mut self, cx: Cx, view: &View, syncs: &mut Syncs) {
        let now = cx.now;
        for claim in self.claims.iter_mut().filter(|c| !c.released && c.next_check <= now) {
            let held = view.members().get(claim.peer);
            // The claimant may have become the holder meanwhile, by refuting a suspicion. It must
            // not testify against itself.
            let holder = held.map(|m| m.record.session()).filter(|it| *it != claim.session);
            if claim.checks_sent < MAX_CHECKS
                && let Some(session) = holder
            {
                cx.send(claim.peer, Message::NameCheck { seq: claim.seq, session });
                claim.checks_sent += 1;
                claim.next_check = now + view.timing().paced(CHECK_INTERVAL);
            } else {
                claim.released = true;
                let incarnation = held.map_or(0, |m| m.incarnation);
                syncs.enqueue(cx, view, claim.stream, Message::StaleIncarnation { incarnation });
            }
        }
        if let Some(next) = self.claims.iter().filter(|c| !c.released).map(|c| c.next_check).min() {
            cx.set(Timer::Claim, next.since(now));
        }
    }

    /// Handles the holder's reply to a check: the holder keeps its name and the claimant is
    /// rejected.
    pub(super) fn on_ack(&mut self, cx: Cx, view: &mut View, from: Origin, seq: u32) {
        let is_answered = |c: &Claim| c.seq == seq && Some(c.peer) == from.peer && !c.released;
        let Some(index) = self.claims.iter().position(is_answered) else { return };
        let Claim { stream, peer: holder, address, .. } = self.claims.swap_remove(index);
        if let Some(address) = address {
            view.disruptions_mut().record_name_claim(cx.now, NameClaim { holder, address });
        }
        _ = cx.write(stream, Message::NameTaken);
        cx.close(stream);
    }

    pub(super) fn on_closed(&mut self, stream: StreamId) {
        self.claims.retain(|claim| claim.stream != stream);
    }
}

/// Answers a check as the holder of the name.
pub(super) fn answer(cx: Cx, view: &View, from: Origin, seq: u32, session: u64) {
    if session == view.me().record.session() && !view.is_leaving() {
        cx.reply(from.path, Message::NameCheckAck { seq });
    }
}
