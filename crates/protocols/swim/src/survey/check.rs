//! The check of one member in a survey.

use crate::suspicion_log::{ProbeAction, ProbeStep, step};
use crate::{Message, Swim};
use bruit_proto::{Class, Context, PeerId, Peers, StreamEvent, StreamId, Time};

/// The progress of a check. Each stage begins with a direct ping and lasts one probe timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Direct,
    /// The helpers have been asked, and the ping over TCP has begun.
    Indirect,
    Last,
}

/// A check whose target has not answered yet.
pub(super) struct Check {
    pub(super) target: PeerId,
    /// The target's incarnation at the start. The result does not apply to a later one.
    incarnation: u64,
    pub(super) seq: u32,
    pub(super) began: Time,
    pub(super) stage: Stage,
    /// The helpers that have not nacked yet.
    pub(super) awaited: Vec<PeerId>,
    pub(super) nacks: Vec<PeerId>,
    pub(super) stream: Option<StreamId>,
    /// Whether the target's host has accepted the connection and left it open.
    is_paused: bool,
    /// The steps taken, for the suspicion log.
    steps: Vec<ProbeStep>,
}

impl Check {
    pub(super) fn on_nack(&mut self, now: Time, helper: PeerId) {
        if let Some(index) = self.awaited.iter().position(|other| *other == helper) {
            self.nacks.push(self.awaited.swap_remove(index));
            step(&mut self.steps, now, ProbeAction::Nack(helper));
        }
    }

    pub(super) fn on_stream(&mut self, now: Time, event: StreamEvent) {
        self.is_paused = event == StreamEvent::Opened;
        if !self.is_paused {
            self.stream = None;
            step(&mut self.steps, now, ProbeAction::StreamFailed);
        }
    }

    pub(super) fn close(&mut self, cx: &mut Context<'_, Swim>) {
        if let Some(stream) = self.stream.take() {
            cx.close(stream);
        }
    }
}

impl Swim {
    /// Pings `target`, unless it is no longer live.
    pub(super) fn start_check(
        &mut self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
    ) -> Option<Check> {
        let incarnation = self.members.get(target).filter(|member| member.is_live())?.incarnation;
        let seq = self.next_seq();
        self.send_ping(cx, target, seq);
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

    /// Moves a check to its next stage.
    pub(super) fn continue_check(
        &mut self,
        cx: &mut Context<'_, Self>,
        check: &mut Check,
        helpers: &[PeerId],
    ) {
        let Check { target, seq, .. } = *check;
        self.send_ping(cx, target, seq);
        step(&mut check.steps, cx.now, ProbeAction::Ping);
        if check.stage != Stage::Direct {
            check.stage = Stage::Last;
            return;
        }
        check.stage = Stage::Indirect;
        check.awaited = helpers.to_vec();
        for helper in helpers {
            cx.send(*helper, Message::PingReq { seq, target });
            step(&mut check.steps, cx.now, ProbeAction::Helper(*helper));
        }
        // The deadline lies beyond the two remaining stages, so that the connection to a paused
        // process is open at their end.
        let stream = cx.open(target, Class::Ask, self.probe_timeout() * 5 / 2);
        cx.label(stream, "probe over TCP");
        _ = cx.write(stream, Message::Ping { seq, digest: self.members.digest() });
        check.stream = Some(stream);
        step(&mut check.steps, cx.now, ProbeAction::Stream);
    }

    /// Suspects the target of a check that got nacks and no ack. The suspicion of a paused member
    /// is never gossiped, because its receivers can recognise only a limited number of pauses.
    pub(super) fn fail_check(
        &mut self,
        cx: &mut Context<'_, Self>,
        mut check: Check,
        can_gossip: bool,
    ) {
        let Check { target, incarnation, .. } = check;
        let accusers = [&[self.id()], &check.nacks[..]].concat();
        if !self.contains(target) || !self.suspect_after_survey(cx, target, incarnation, &accusers)
        {
            return;
        }
        step(&mut check.steps, cx.now, ProbeAction::Silence);
        self.active.suspicions.log.probed(target, check.steps, self.health.score());
        if check.is_paused {
            self.tolerate_pause(cx.now, target);
        } else if can_gossip && let Some(update) = self.active.suspicions.as_update(target) {
            self.broadcast(cx, update, None);
        }
        // Gossip may not reach the suspect. A paused process finds this ping in its socket when it
        // resumes.
        self.send_ping(cx, target, check.seq);
    }
}
