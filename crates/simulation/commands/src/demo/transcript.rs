//! What the demo prints when it has no terminal UI.

use super::scenes::Caption;
use super::stage::Played;
use super::text::{duration, result_line};
use crate::cli::{DemoOptions, Format};
use crate::text::wrap;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// The width of the story's paragraphs, without their indentation.
const WIDTH: usize = 76;

/// The form in which scenes are printed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Transcript {
    /// The terminal UI shows the scenes.
    Off,
    /// The page's captions, for people.
    Story,
    /// One line for each scene, with its time limit and verdict.
    Script,
    Json,
}

impl Transcript {
    pub(super) fn of(options: &DemoOptions, format: Format) -> Transcript {
        match format {
            Format::Json => Transcript::Json,
            Format::Text if options.script => Transcript::Script,
            Format::Text => Transcript::Story,
        }
    }

    /// Returns whether a scene counts as a success. The story also has to work on a busy machine.
    pub(super) fn passes(self, played: &Played) -> bool {
        if self == Transcript::Story { played.has_reached_goal } else { played.result.ok }
    }

    pub(super) async fn introduce(self, nodes: usize, scenes: usize) {
        self.tell(format!(
            "bruit demo: {nodes} nodes gossip over UDP and TCP on this machine, in {scenes} scenes.\n\
             No node is in charge, and each keeps its own view of which others are alive."
        ))
        .await;
    }

    /// Announces what the demo is about to do.
    pub(super) async fn begin(self, caption: Caption) {
        self.tell(format!("\n{}.", caption.title)).await;
    }

    /// Reports what happened, and how long it took.
    pub(super) async fn end(self, played: &Played) {
        let result = &played.result;
        let text = match self {
            Transcript::Off => return,
            Transcript::Story => paragraph(played),
            Transcript::Script => result_line(result),
            Transcript::Json => serde_json::to_string(result).expect("a result is plain data"),
        };
        print(text).await;
    }

    pub(super) async fn summarise(self, all: &[Played], elapsed: Duration) {
        let passed = all.iter().filter(|played| self.passes(played)).count();
        let bytes: u64 = all.iter().map(|played| played.result.bytes).sum();
        self.tell(format!(
            "\n{passed} of {} scenes reached their goal in {} s, with {:.1} MB of traffic.\n\
             To watch them on a web page and cause your own failures, run the same command\n\
             on a terminal, or add `--http 127.0.0.1:0` and open the address that it prints.",
            all.len(),
            elapsed.as_secs(),
            bytes as f64 / 1e6
        ))
        .await;
    }

    /// Prints text that belongs only to the story.
    async fn tell(self, text: String) {
        if self == Transcript::Story {
            print(text).await;
        }
    }
}

fn paragraph(Played { result, has_reached_goal, narration }: &Played) -> String {
    let time = duration(result.ms as f64);
    let mut lines = wrap(narration, WIDTH, 0);
    if !has_reached_goal {
        lines.push(format!("The demo gave up after {time}."));
    } else if !narration.contains(&format!(" {time}")) {
        lines.extend(wrap(&format!("Time until {}: {time}.", result.goal), WIDTH, 0));
    }
    format!("  {}", lines.join("\n  "))
}

/// Prints on a blocking thread, so that the nodes keep running if standard output blocks.
async fn print(text: String) {
    // A closed pipe exits the process from within the task.
    let _ = spawn_blocking(move || println!("{text}")).await;
}
