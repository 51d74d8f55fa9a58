//! Numbers that the settings keep: asked for each second, as long as they say so.

use bruit::{CallError, Node, Question, Summary};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep};
use tracing::warn;

/// What was found last, and when.
type Found = Option<(Summary, Instant)>;

/// A cluster keeps 32 questions: one more is tried again.
const AGAIN: Duration = Duration::from_secs(10);

/// What is kept, by name. Whoever drops an entry ends its task.
#[derive(Default)]
pub(super) struct StandingQueries(Mutex<BTreeMap<String, Receiver<Found>>>);

impl StandingQueries {
    /// Keeps these numbers from now on, and no others.
    pub(super) fn set(&self, node: &Node, names: &[String]) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|name, _| names.contains(name));
        for name in names {
            kept.entry(name.clone()).or_insert_with(|| {
                let (found, seen) = channel(None);
                tokio::spawn(follow(node.clone(), name.clone(), found));
                seen
            });
        }
    }

    /// What is known of each, and how old that is; nothing before the first answer.
    pub(super) fn found(&self) -> Vec<(String, Summary, Duration)> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = |(name, seen): (&String, &Receiver<Found>)| {
            let (summary, at) = seen.borrow().clone()?;
            Some((name.clone(), summary, at.elapsed()))
        };
        kept.iter().filter_map(found).collect()
    }
}

/// Until nobody wants to know any more, or the node stops.
async fn follow(node: Node, name: String, found: Sender<Found>) {
    let Ok(question) = Question::of(&name) else { return };
    let mut watch = loop {
        match node.aggregate().watch(question.clone()).await {
            Ok(watch) => break watch,
            Err(CallError::Stopped(_)) => return,
            Err(error) => warn!(target: "bruit::agent::kept", name, %error, "cannot be kept yet"),
        }
        tokio::select! {
            () = found.closed() => return,
            () = sleep(AGAIN) => {}
        }
    };
    loop {
        let summary = tokio::select! {
            () = found.closed() => return,
            summary = watch.next() => summary,
        };
        let Some(summary) = summary else { return };
        found.send_replace(Some((summary, Instant::now())));
    }
}
