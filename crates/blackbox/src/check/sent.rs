//! The user events that were sent, and the order in which one process sent them.

use super::Timeline;
use crate::history::events::{Event, Send, Serial};
use crate::history::{self, Entry, History, Outcome};
use crate::node::Node;
use std::collections::BTreeMap;

/// A send that was not refused.
#[derive(Clone, Copy)]
pub(super) struct Sent<'a> {
    pub(super) entry: &'a Entry,
    pub(super) send: &'a Send,
    /// The node and the number of the process that sent the event, if the history shows it.
    pub(super) process: Option<(Node, usize)>,
}

impl Sent<'_> {
    /// Whether one process sent both events, and had acknowledged this one before it was asked to
    /// send the other.
    pub(super) fn precedes(&self, other: &Sent<'_>) -> bool {
        let is_same_process = self.process.is_some() && self.process == other.process;
        is_same_process
            && self.send.outcome == Outcome::Acknowledged
            && self.entry.span.end < other.entry.span.start
    }
}

pub(super) fn by_serial<'a>(
    history: &'a History,
    timeline: &Timeline<'_>,
) -> BTreeMap<Serial, Sent<'a>> {
    let sends = history.select(|event| {
        if let history::Event::Events(Event::Send(send)) = event { Some(send) } else { None }
    });
    let sent = |(entry, send): (&'a Entry, &'a Send)| {
        let process = timeline.process(send.node, entry.span).map(|number| (send.node, number));
        (send.serial, Sent { entry, send, process })
    };
    sends.filter(|(_, send)| !matches!(send.outcome, Outcome::Refused(_))).map(sent).collect()
}
