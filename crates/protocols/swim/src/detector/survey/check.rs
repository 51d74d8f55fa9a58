//! The check of one member in a survey.

use crate::pings::{Pings, Purpose};
use crate::view::View;
use crate::view::suspicion_log::{ProbeAction, ProbeStep, step};
use crate::{Cx, Message};
use bruit_proto::{Class, PeerId, StreamEvent, StreamId, Time};

/// The progress of a check. Each stage begins with a direct ping and lasts one probe timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Direct,
    /// The helpers have been asked, and the ping over TCP has begun.
    Indirect,
    Last,
}

/// A check whose target has not answered yet.
pub(super) struct Check {
    target: PeerId,
    /// The target's incarnation at the start. The result does not apply to a later one.
    incarnation: u64,
    seq: u32,
    began: Time,
    stage: Stage,
    /// The helpers that have not nacked yet.
    awaited: Vec<PeerId>,
    nacks: Vec<PeerId>,
    stream: Option<StreamId>,
    /// Whether the target's host has accepted the connection and left it open.
    is_paused: bool,
    /// The steps taken, for the suspicion log.
    steps: Vec<ProbeStep>,
}

/// A member whose check got nacks and no ack.
pub(in crate::detector) struct Silent {
    pub(in crate::detector) peer: PeerId,
    pub(in crate::detector) incarnation: u64,
    pub(in crate::detector) seq: u32,
    pub(in crate::detector) nacks: Vec<PeerId>,
    pub(in crate::detector) is_paused: bool,
    /// Whether enough members answer for its suspicion to be gossiped.
    pub(in crate::detector) can_gossip: bool,
    pub(in crate::detector) steps: Vec<ProbeStep>,
}

impl Check {
    /// Pings `target`, unless it is no longer live.
    pub(super) fn start(
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        target: PeerId,
    ) -> Option<Check> {
        let incarnation = view.members().get(target).filter(|member| member.is_live())?.incarnation;
        let seq = pings.open(Purpose::Survey);
        view.ping(cx, target, seq);
        Some(Check {
            target,
            incarnation,
            seq,
            began: cx.now,
            stage: Stage::Direct,
            awaited: Vec::new(),
            nacks: Vec::new(),
            stream: None,
            is_paused: false,
            steps: vec![ProbeStep { at: cx.now, what: ProbeAction::Ping }],
        })
    }

    /// Moves the check to its next stage.
    pub(super) fn advance(&mut self, cx: Cx, view: &mut View, helpers: &[PeerId]) {
        let Check { target, seq, .. } = *self;
        view.ping(cx, target, seq);
        step(&mut self.steps, cx.now, ProbeAction::Ping);
        if self.stage != Stage::Direct {
            self.stage = Stage::Last;
            return;
        }
        self.stage = Stage::Indirect;
        self.awaited = helpers.to_vec();
        for helper in helpers {
            cx.send(*helper, Message::PingReq { seq, target });
            step(&mut self.steps, cx.now, ProbeAction::Helper(*helper));
        }
        // The deadline lies beyond the two remaining stages, so that the connection to a paused
        // process is open at their end.
        let stream = cx.open(target, Class::Ask, view.timing().probe_timeout() * 5 / 2);
        cx.label(stream, "probe over TCP");
        _ = cx.write(stream, view.members().ping_message(seq));
        self.stream = Some(stream);
        step(&mut self.steps, cx.now, ProbeAction::Stream);
    }

    pub(super) fn on_nack(&mut self, now: Time, helper: PeerId) {
        if let Some(index) = self.awaited.iter().position(|other| *other == helper) {
            self.nacks.push(self.awaited.swap_remove(index));
            step(&mut self.steps, now, ProbeAction::Nack(helper));
        }
    }

    pub(super) fn on_stream(&mut self, now: Time, stream: StreamId, event: StreamEvent) {
        if self.stream != Some(stream) {
            return;
        }
        self.is_paused = event == StreamEvent::Opened;
        if !self.is_paused {
            self.stream = None;
            step(&mut self.steps, now, ProbeAction::StreamFailed);
        }
    }

    pub(super) fn close(&mut self, cx: Cx) {
        if let Some(stream) = self.stream.take() {
            cx.close(stream);
        }
    }

    /// Ends the check without an ack.
    pub(super) fn fail(mut self, now: Time, can_gossip: bool) -> Silent {
        step(&mut self.steps, now, ProbeAction::Silence);
        let Check { target: peer, incarnation, seq, nacks, is_paused, steps, .. } = self;
        Silent { peer, incarnation, seq, nacks, is_paused, can_gossip, steps }
    }

    pub(super) fn target(&self) -> PeerId {
        self.target
    }

    pub(super) fn seq(&self) -> u32 {
        self.seq
    }

    pub(super) fn began(&self) -> Time {
        self.began
    }

    pub(super) fn is_last(&self) -> bool {
        self.stage == Stage::Last
    }

    pub(super) fn nacks(&self) -> usize {
        self.nacks.len()
    }

    pub(super) fn missing_nacks(&self) -> usize {
        self.awaited.len()
    }
}
