//! A watch of one node that lasts for the whole round, and resumes from its cursor whenever the
//! connection ends.

use super::PREFIX;
use super::api::parse_entry;
use super::value::PREVIEW_BYTES;
use crate::history;
use crate::history::kv::{Event, Interface, Listing, Notification, Read, ReadOutcome, Scope};
use crate::node::Node;
use crate::workload::Context;
use serde_json::Value;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

/// The cursor that makes an agent send all keys first.
const FROM_START: &str = "0-0";
/// The watcher disconnects after this many notifications, so that resuming is also tested without a
/// restart.
const NOTIFICATIONS_PER_CONNECTION: usize = 100;
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Watcher {
    node: Node,
    /// The result of replaying the notifications, and their number.
    view: Mutex<(Listing, usize)>,
}

impl Watcher {
    pub(super) fn new(node: Node) -> Watcher {
        Watcher { node, view: Mutex::default() }
    }

    pub(super) fn view(&self) -> (Listing, usize) {
        self.view.lock().expect("no thread panics with the lock").clone()
    }

    pub(super) fn run(&self, cx: &Context) {
        let mut cursor = FROM_START.to_owned();
        while !cx.is_stopped() {
            self.follow_connection(cx, &mut cursor);
            thread::sleep(RECONNECT_INTERVAL);
        }
    }

    fn follow_connection(&self, cx: &Context, cursor: &mut String) {
        let connected = cx.history.now();
        let path = format!("/v1/database/stream?prefix={PREFIX}&cut={PREVIEW_BYTES}");
        let Some(mut stream) = cx.client.events(self.node, &path, cursor) else { return };
        let mut in_gap = false;
        let mut received = 0;
        while !cx.is_stopped()
            && let Some(event) = stream.next()
        {
            // The cursor advances only at the end of a burst. Leaving within one would fetch the
            // same burst again and again.
            let has_advanced = event.id.as_ref().is_some_and(|id| id != cursor);
            *cursor = event.id.unwrap_or_else(|| cursor.clone());
            let Some(notification) = parse_notification(&event.data) else { continue };
            let mut view = self.view.lock().expect("no thread panics with the lock");
            notification.apply(&mut view.0);
            view.1 += 1;
            let completes_listing = in_gap && matches!(notification, Notification::Caught);
            in_gap = matches!(notification, Notification::Gap) || (in_gap && !completes_listing);
            cx.history.record(
                cx.history.now(),
                history::Event::Kv(Event::Watch(self.node, notification)),
            );
            if completes_listing {
                let scope = Scope::Prefix(PREFIX.into());
                let outcome = ReadOutcome::Answered(view.0.clone());
                let read = Read { node: self.node, interface: Interface::Watch, scope, outcome };
                cx.history.record(connected, history::Event::Kv(Event::Read(read)));
            }
            received += 1;
            if received >= NOTIFICATIONS_PER_CONNECTION && has_advanced {
                return;
            }
        }
    }
}

fn parse_notification(data: &Value) -> Option<Notification> {
    let (key, stored) = parse_entry(data);
    match data["kind"].as_str()? {
        "put" => Some(Notification::Put(key, stored)),
        "gone" => Some(Notification::Gone(key)),
        "gap" => Some(Notification::Gap),
        "caught" => Some(Notification::Caught),
        _ => None,
    }
}
