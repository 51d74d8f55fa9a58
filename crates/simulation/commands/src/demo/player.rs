//! Decides what the interactive demo does next: wait for the user, play the tour of all scenes,
//! play one, or inject a fault.

use super::command::{Action, Request};
use super::preparation::{self, Precondition};
use super::scenes::Scene;
use super::stage::{Outcome, Stage};
use super::transcript::Transcript;
use anyhow::Result;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

/// The pause after each scene while the demo has no viewer.
const UNWATCHED_PAUSE: Duration = Duration::from_secs(3);
/// Follows the result of the scene after which the tour omits some.
const SKIP_NOTICE: &str = " The tour now skips pause and resume, which a click on the page plays.";

/// The signs that a user is watching. Either one starts the tour.
#[derive(Default)]
pub(super) struct StartSignals {
    pub(super) page_opened: Notify,
    pub(super) enter_pressed: Notify,
}

/// When the tour of all scenes starts.
pub(super) enum Tour {
    Immediate,
    After(Arc<StartSignals>),
    Skipped,
}

/// Plays scenes and executes the user's requests.
pub(super) struct Player {
    stage: Stage,
    scenes: &'static [Scene],
    transcript: Transcript,
    /// Whether each scene is followed by the next one.
    is_touring: bool,
    /// Whether the tour omits the scenes that [wait for a click](Scene::waits_for_click).
    is_abridged: bool,
    /// The scene that needs no preparation, because its predecessor has succeeded and the cluster
    /// is unchanged since.
    ready_for: Option<usize>,
}

impl Player {
    /// Creates a player for a stage on which the first scene has been played.
    pub(super) fn new(stage: Stage, transcript: Transcript) -> Player {
        Player {
            scenes: stage.scenes,
            stage,
            transcript,
            is_touring: true,
            is_abridged: false,
            ready_for: Some(1),
        }
    }

    /// Runs until `requests` is closed. A request interrupts the current scene.
    pub(super) async fn run(mut self, tour: Tour, mut requests: mpsc::Receiver<Request>) {
        let mut next = until_request(self.start(tour), &mut requests).await;
        while let Some(Request { action, reply }) = next {
            next = match action {
                Action::Play(index) => {
                    let scene = &self.scenes[index];
                    // This discards the scene's earlier result, which the requester could otherwise
                    // take for the new one.
                    self.stage.begin_preparation(scene.caption, scene.precondition.description());
                    let _ = reply.send(Ok(format!("playing the scene {}", scene.caption.step)));
                    until_request(self.replay(index), &mut requests).await
                }
                Action::Execute(command) => {
                    self.end_scenes();
                    // The interrupted scene may have applied a fault to only some of the nodes.
                    self.stage.cluster.apply_faults().await;
                    match preparation::ensure_joined(&mut self.stage).await {
                        Ok(()) => self.stage.cluster.execute(&command, reply).await,
                        Err(error) => drop(reply.send(Err(error))),
                    }
                    requests.recv().await
                }
            };
        }
    }

    async fn start(&mut self, tour: Tour) {
        match tour {
            Tour::Immediate => self.play_from(1).await,
            Tour::After(signals) => {
                self.is_abridged = true;
                self.wait_for_user(&signals).await;
                self.play_from(1).await;
            }
            Tour::Skipped => {
                self.stage.cluster.join_all();
                self.end_scenes();
            }
        }
    }

    async fn wait_for_user(&self, signals: &StartSignals) {
        self.stage.set_waiting(true);
        tokio::select! {
            () = signals.enter_pressed.notified() => {}
            () = signals.page_opened.notified() => {
                self.stage.set_waiting(false);
                // The nodes would join before the page has loaded.
                let reading_time = self.scenes[0].reading_time();
                let _ = timeout(reading_time, signals.enter_pressed.notified()).await;
            }
        }
    }

    /// Prepares the cluster for a scene, and plays it.
    async fn replay(&mut self, index: usize) {
        let scene = &self.scenes[index];
        if self.ready_for.take() != Some(index)
            && let Err(error) = scene.precondition.establish(&mut self.stage).await
        {
            self.is_touring = false;
            self.transcript.begin(scene.caption).await;
            return self.finish(index, Err(error.context("cannot prepare the cluster"))).await;
        }
        self.play_from(index).await;
    }

    /// Plays a scene and, during the tour, all that follow it. The result of a single scene stays
    /// on display.
    async fn play_from(&mut self, first: usize) {
        // A click on `pause` also plays `resume`, because the later scenes need all nodes.
        let is_abridged = self.is_abridged && !self.scenes[first].waits_for_click();
        for (index, scene) in self.scenes.iter().enumerate().skip(first) {
            if is_abridged && scene.waits_for_click() {
                continue;
            }
            self.ready_for = None;
            self.transcript.begin(scene.caption).await;
            self.stage.begin(scene.caption);
            let outcome = (scene.play)(&mut self.stage).await;
            self.finish(index, outcome).await;
            // Nodes that have only started are not a cluster yet, so the scene that joins them
            // always follows.
            if !self.is_touring && !matches!(scene.precondition, Precondition::Stopped) {
                return;
            }
            if is_abridged && self.scenes.get(index + 1).is_some_and(Scene::waits_for_click) {
                self.stage.illustrate(|story| {
                    story.result.get_or_insert_default().push_str(SKIP_NOTICE);
                });
            }
            let has_viewer = self.stage.has_viewer.load(Ordering::Relaxed);
            sleep(if has_viewer { scene.reading_time() } else { UNWATCHED_PAUSE }).await;
        }
        self.end_scenes();
    }

    /// Records the result of a scene. An error fails the scene, and leaves the demo running.
    async fn finish(&mut self, index: usize, outcome: Result<Outcome>) {
        let outcome = outcome.unwrap_or_else(|error| Outcome::new(false, format!("{error:#}")));
        self.ready_for = outcome.done.then_some(index + 1);
        let played = self.stage.end(self.scenes[index].caption, outcome);
        self.transcript.end(&played).await;
    }

    fn end_scenes(&mut self) {
        self.is_touring = false;
        self.ready_for = None;
        self.stage.end_scenes();
    }
}

/// Returns the next request, and runs `work` until it arrives.
async fn until_request(
    work: impl Future<Output = ()>,
    requests: &mut mpsc::Receiver<Request>,
) -> Option<Request> {
    tokio::select! {
        biased;
        () = work => requests.recv().await,
        request = requests.recv() => request,
    }
}
