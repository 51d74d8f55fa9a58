//! The context in which scenes run: the cluster, the observed suspicions, and the current scene's
//! timer.

use super::cluster::Cluster;
use super::scenes::{Caption, Scene};
use super::status_counts::StatusCounts;
use super::story::{Milestone, Story, Symbol};
use super::text::duration;
use anyhow::Result;
use bruit::{Event, PeerId, Status};
use bruit_api::demo::{SceneCaption, SceneResult};
use bruit_dashboard::View;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The interval at which a scene checks its goal.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a scene continues past its time limit, to distinguish a slow machine from a failure.
const OVERTIME: Duration = Duration::from_secs(60);
/// One protocol period. A probe that started before a fault ended has failed within this time.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// Whether a scene reached its goal, and a description of what it observed.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) done: bool,
    pub(super) seen: String,
    /// What a viewer reads instead of `seen` if the scene reached its goal.
    narration: String,
    /// What the transcript adds, because the page shows it in its picture.
    pub(super) detail: String,
    /// Whether a running node was suspected, against the scene's claim. A busy machine can cause
    /// that.
    pub(super) has_false_suspicion: bool,
}

/// A scene that has ended.
pub(super) struct Played {
    pub(super) result: SceneResult,
    pub(super) has_reached_goal: bool,
    /// What happened, in whole sentences.
    pub(super) narration: String,
}

impl Outcome {
    pub(super) fn new(done: bool, seen: impl Into<String>) -> Outcome {
        Outcome { done, seen: seen.into(), ..Outcome::default() }
    }

    pub(super) fn narrated(self, narration: String) -> Outcome {
        Outcome { narration, ..self }
    }
}

/// The current scene, as the terminal UI and the page show it.
#[derive(Clone, Debug, Default)]
pub(super) struct CurrentScene {
    /// `None` once the scenes have ended.
    pub(super) caption: Option<Caption>,
    /// Whether the demo is waiting for the user to start the scenes.
    pub(super) is_waiting: bool,
    /// What the demo is doing to prepare the cluster, until the scene begins.
    pub(super) preparation: Option<String>,
    /// The scene's live details.
    pub(super) lines: Vec<String>,
    pub(super) story: Story,
}

/// The cluster and the state of the current scene.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    /// All scenes, in order.
    pub(super) scenes: &'static [Scene],
    /// The members that were reported as suspect (with the accuser) or dead (with `None`) since
    /// this list was last cleared.
    pub(super) accused: Vec<(String, Option<PeerId>)>,
    /// How often the scene `cut` has been played. It writes new values each time.
    pub(super) cuts: u64,
    /// Whether the demo has a terminal UI, or a browser has shown its page.
    pub(super) has_viewer: Arc<AtomicBool>,
    pub(super) now: watch::Sender<CurrentScene>,
    /// The start of the current scene. `bound` is its time limit, and `took` its duration once it
    /// has reached its goal.
    start: Instant,
    bound: Duration,
    took: Option<Duration>,
    /// The total bytes sent when the scene began.
    sent: u64,
}

/// Each node's membership view, by slot. It is `None` for a node that cannot be queried.
pub(super) type Views = Vec<Option<View>>;

impl Stage {
    pub(super) fn new(
        cluster: Cluster,
        scenes: &'static [Scene],
        now: watch::Sender<CurrentScene>,
    ) -> Stage {
        Stage {
            cluster,
            scenes,
            accused: Vec::new(),
            cuts: 0,
            has_viewer: Arc::default(),
            now,
            start: Instant::now(),
            bound: Duration::ZERO,
            took: None,
            sent: 0,
        }
    }

    /// Begins a scene and starts its timer.
    pub(super) fn begin(&mut self, caption: Caption) {
        self.start_timer(caption.bound);
        self.set_caption(caption, None);
    }

    /// Shows a scene's caption, together with what the demo does before the scene begins.
    pub(super) fn begin_preparation(&mut self, caption: Caption, preparation: String) {
        self.start_timer(caption.bound);
        self.set_caption(caption, Some(preparation));
    }

    /// Starts a measurement with this time limit.
    pub(super) fn start_timer(&mut self, bound: Duration) {
        self.start = Instant::now();
        self.bound = bound;
        self.took = None;
        self.sent = self.cluster.bytes();
        self.collect_suspicions();
        self.accused.clear();
    }

    fn set_caption(&self, caption: Caption, preparation: Option<String>) {
        self.now.send_replace(CurrentScene {
            caption: Some(caption),
            preparation: preparation.clone(),
            story: Story { step: caption.step, title: caption.title, ..Story::default() },
            ..CurrentScene::default()
        });
        self.cluster.observer.set_caption(Some(SceneCaption {
            step: caption.step.into(),
            claim: caption.claim.into(),
            goal: caption.goal.into(),
            bound: caption.bound.as_millis() as u64,
            preparation,
        }));
    }

    /// Shows or hides the prompt to start the scenes.
    pub(super) fn set_waiting(&self, is_waiting: bool) {
        self.now.send_modify(|now| now.is_waiting = is_waiting);
    }

    /// Ends the current scene, and records and returns its result. The caption remains until the
    /// next scene begins.
    pub(super) fn end(
        &self,
        Caption { step, claim, goal, bound, .. }: Caption,
        outcome: Outcome,
    ) -> Played {
        let took = self.took.unwrap_or_else(|| self.start.elapsed());
        let narration = if outcome.done {
            outcome.narration
        } else {
            format!("The scene failed: {}.", outcome.seen)
        };
        self.illustrate(|story| story.result = Some(narration.clone()));
        let done = outcome.done && !outcome.has_false_suspicion;
        let result = SceneResult {
            step: step.into(),
            claim: claim.into(),
            goal: goal.into(),
            seen: outcome.seen,
            bound: bound.as_millis() as u64,
            done,
            ok: done && took.as_millis() <= bound.as_millis(),
            ms: took.as_millis() as u64,
            bytes: self.cluster.bytes() - self.sent,
        };
        self.cluster.observer.record_scene(result.clone());
        let narration =
            if outcome.done { format!("{narration} {}", outcome.detail) } else { narration };
        Played { result, has_reached_goal: outcome.done, narration: narration.trim_end().into() }
    }

    /// Removes the caption, because the demo is now interactive.
    pub(super) fn end_scenes(&self) {
        if self.now.send_replace(CurrentScene::default()).caption.is_some() {
            self.cluster.observer.set_caption(None);
        }
    }

    /// Shows these lines below the scene's caption.
    pub(super) fn show(&self, lines: Vec<String>) {
        self.now.send_if_modified(|now| {
            let new = now.lines != lines;
            now.lines = lines;
            new
        });
    }

    /// Changes what the page draws for the scene.
    pub(super) fn illustrate(&self, change: impl FnOnce(&mut Story)) {
        self.now.send_modify(|now| change(&mut now.story));
    }

    /// Marks the nodes that the scene is about.
    pub(super) fn point_at(&self, nodes: impl IntoIterator<Item = usize>) {
        self.illustrate(|story| story.subjects = self.cluster.names(nodes));
    }

    /// Adds a milestone to the story's trail.
    pub(super) fn note(&self, symbol: Symbol, text: impl Into<String>) {
        self.illustrate(|story| story.trail.push(Milestone { symbol, text: text.into() }));
    }

    /// Adds a milestone if the scene has reached its goal.
    pub(super) fn note_success(&self, outcome: &Outcome, symbol: Symbol, text: &str) {
        if outcome.done {
            self.note(symbol, text);
        }
    }

    /// Draws an arrow from each peer that raised a suspicion of node `i`, and notes the first.
    pub(super) fn show_accusers(&self, i: usize) {
        let ids = self.accused.iter().filter(|x| x.0 == self.name(i)).filter_map(|x| x.1);
        let ids: BTreeSet<PeerId> = ids.collect();
        if !ids.is_empty() && self.now.borrow().story.arrows.is_empty() {
            self.note(Symbol::Suspect, format!("suspected after {}", self.time()));
        }
        self.illustrate(|story| story.arrows = ids.iter().map(|id| self.name_of(*id)).collect());
    }

    /// Formats the scene's duration, as last recorded.
    pub(super) fn time(&self) -> String {
        duration(self.took.unwrap_or_else(|| self.elapsed()).as_millis() as f64)
    }

    /// Polls until `check` returns true or the overtime has passed, and records the elapsed time as
    /// the scene's duration.
    pub(super) async fn until(
        &mut self,
        mut check: impl FnMut(&mut Stage, &Views) -> (bool, String),
    ) -> Outcome {
        loop {
            self.collect_suspicions();
            let views = self.views().await;
            self.done();
            let (done, seen) = check(self, &views);
            if done || !self.has_time_left() {
                return Outcome::new(done, seen);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the suspicions caused by earlier scenes have subsided, then restarts the timer.
    pub(super) async fn wait_until_quiet(&mut self) {
        while self.has_time_left() {
            self.accused.clear();
            sleep(QUIET_PERIOD).await;
            self.collect_suspicions();
            if self.accused.is_empty() {
                break;
            }
        }
        self.start = Instant::now();
        self.sent = self.cluster.bytes();
    }

    /// Returns each node's membership view.
    pub(super) async fn views(&self) -> Views {
        self.cluster.observer.views(&self.cluster.observer.watched_nodes()).await
    }

    /// Summarises how the other nodes see node `i`.
    pub(super) fn seen(&self, i: usize, views: &Views) -> StatusCounts {
        let others =
            views.iter().enumerate().filter(|(j, _)| *j != i).filter_map(|(_, view)| view.as_ref());
        StatusCounts::by(others, &self.cluster.slots[i].name)
    }

    /// Drains the nodes' events and records suspicions and deaths in `accused`.
    pub(super) fn collect_suspicions(&mut self) {
        for i in 0..self.cluster.slots.len() {
            for event in self.cluster.drain_events(i) {
                match event {
                    Event::Suspect { member, by } => {
                        self.accused.push((member.record.name().into(), Some(by)))
                    }
                    Event::Down(member) => self.accused.push((member.record.name().into(), None)),
                    _ => {}
                }
            }
        }
    }

    /// Returns the time since the scene began.
    pub(super) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Records the elapsed time as the scene's duration.
    pub(super) fn done(&mut self) {
        self.set_duration(self.start.elapsed());
    }

    /// Records the scene's duration, for a scene that measures it itself.
    pub(super) fn set_duration(&mut self, duration: Duration) {
        self.took = Some(duration);
    }

    /// Returns whether the scene is still within its time limit plus overtime.
    pub(super) fn has_time_left(&self) -> bool {
        self.start.elapsed() <= self.bound + OVERTIME
    }

    /// Returns the distinct values of a shared key on the running nodes.
    pub(super) async fn values(&self, (namespace, key): (&str, &str)) -> Vec<String> {
        let mut values = Vec::new();
        for i in self.cluster.running().filter(|i| !self.cluster.is_paused(*i)) {
            let Ok(node) = self.cluster.node(i) else { continue };
            let shared = node.state().get_in(namespace, key).await.ok().flatten();
            values.push(shared.map_or("unset".into(), |shared| shared.value.value.to_string()));
        }
        values.sort_unstable();
        values.dedup();
        values
    }

    /// Returns the name of the node with this id.
    pub(super) fn name_of(&self, id: PeerId) -> String {
        let slot = self.cluster.slots.iter().find(|slot| PeerId::named(&slot.name) == id);
        slot.map_or_else(|| format!("{id:?}"), |slot| slot.name.clone())
    }

    pub(super) fn name(&self, i: usize) -> &str {
        &self.cluster.slots[i].name
    }

    /// Returns whether every running node is alive in all other views, and a description.
    pub(super) fn all_alive(&self, views: &Views) -> (bool, String) {
        let running: Vec<usize> = self.cluster.running().collect();
        let known =
            running.iter().filter(|i| self.seen(**i, views).alive == running.len() - 1).count();
        (
            known == running.len(),
            format!("{known} of {} nodes are alive in every view", running.len()),
        )
    }

    /// Returns whether all other nodes report the status that `status` counts for node `i`, and a
    /// description.
    pub(super) fn all_see(
        &self,
        views: &Views,
        i: usize,
        status: fn(&StatusCounts) -> usize,
    ) -> (bool, String) {
        let seen = self.seen(i, views);
        (status(&seen) == seen.total(), format!("{} is {seen}", self.name(i)))
    }

    /// Counts the views in which the node `name` has this status.
    pub(super) fn count_status(views: &Views, name: &str, status: Status) -> usize {
        let id = PeerId::named(name);
        views
            .iter()
            .flatten()
            .filter(|view| view.get(&id).is_some_and(|entry| entry.status == status))
            .count()
    }
}

/// The future that plays a scene.
pub(super) type SceneFuture<'a> = std::pin::Pin<Box<dyn Future<Output = Result<Outcome>> + 'a>>;
