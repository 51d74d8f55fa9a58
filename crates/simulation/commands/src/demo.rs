//! `bruit demo`: runs real nodes on loopback ports in one process, with scripted scenes and an
//! interactive web page.

mod cluster;
mod command;
mod copies;
mod faults;
mod lab_host;
mod neighbours;
mod player;
mod preparation;
mod scenes;
mod server;
mod stage;
mod status_counts;
mod story;
mod table;
mod text;
mod transcript;

use crate::cli::{DemoOptions, Format};
use crate::output;
use anyhow::Result;
use bruit::Profile;
use bruit_dashboard::Observer;
use bruit_terminal::signals::signal;
use cluster::Cluster;
use player::{Player, StartSignals, Tour};
use serde_json::json;
use stage::{CurrentScene, Played, Stage};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::signal::unix::SignalKind;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use transcript::Transcript;

/// The default address of the web page.
const DEFAULT_PAGE_ADDRESS: &str = "127.0.0.1:0";
/// The maximum number of concurrent event streams to the page.
const MAX_STREAMS: usize = 64;
/// The capacity of the queue of commands from the keyboard and the page.
const MAX_PENDING_COMMANDS: usize = 16;

pub(crate) fn run(options: &DemoOptions, format: Format) -> Result<ExitCode> {
    let terminal =
        !options.script && format == Format::Text && output::is_interactive(&std::io::stdout());
    crate::runtime()?.block_on(async {
        let (stage, first, now) = start(options).await?;
        match (terminal, &options.http) {
            (true, at) => {
                serve_with_terminal(
                    stage,
                    now,
                    options,
                    at.as_deref().unwrap_or(DEFAULT_PAGE_ADDRESS),
                )
                .await
            }
            (false, Some(at)) => serve_headless(stage, first, options, at, format).await,
            (false, None) => play_all(stage, first, Transcript::of(options, format)).await,
        }
    })
}

/// Plays the first scene, which starts all nodes without joining them.
async fn start(options: &DemoOptions) -> Result<(Stage, Played, watch::Receiver<CurrentScene>)> {
    let membership = options.membership.into();
    let observer = Observer::for_demo(getrandom::u64()?, membership, cluster::ROUND, MAX_STREAMS);
    let scenes = scenes::of(membership, options.spread);
    observer.set_scene_names(scenes.iter().map(|scene| scene.caption.step.into()).collect());
    let (now, shown) = watch::channel(CurrentScene::default());
    // All nodes run on one machine.
    let spread = options.spread.spread(Profile::Local, None);
    let cluster = Cluster::empty(observer, spread, membership, options.ring);
    let mut stage = Stage::new(cluster, scenes, now);
    stage.begin(scenes[0].caption);
    stage.cluster.start(options.nodes, options.port).await?;
    let played = stage.end(scenes[0].caption, scenes::start::outcome(&stage));
    Ok((stage, played, shown))
}

/// Plays all scenes without the page. Exits 1 if one of them fails.
async fn play_all(mut stage: Stage, first: Played, transcript: Transcript) -> Result<ExitCode> {
    let start = Instant::now();
    let scenes = stage.scenes;
    transcript.introduce(stage.cluster.slots.len(), scenes.len() + 1).await;
    transcript.begin(scenes[0].caption).await;
    transcript.end(&first).await;
    let mut all = vec![first];
    for scene in scenes[1..].iter().chain([&scenes::LAST]) {
        transcript.begin(scene.caption).await;
        stage.begin(scene.caption);
        let outcome = (scene.play)(&mut stage).await?;
        let played = stage.end(scene.caption, outcome);
        transcript.end(&played).await;
        all.push(played);
    }
    transcript.summarise(&all, start.elapsed()).await;
    Ok(output::exit_code(all.iter().all(|played| transcript.passes(played))))
}

/// Serves the page until interrupted, and prints each scene.
async fn serve_headless(
    stage: Stage,
    first: Played,
    options: &DemoOptions,
    at: &str,
    format: Format,
) -> Result<ExitCode> {
    let commands = mpsc::channel(MAX_PENDING_COMMANDS);
    let state = server::AppState::new(&stage, commands.0, Arc::default());
    let (_server, at) = server::serve(at, state).await?;
    format.print(&json!({ "page": format!("http://{at}/") }), || println!("page http://{at}/"));
    let transcript = Transcript::of(options, format);
    transcript.begin(stage.scenes[0].caption).await;
    transcript.end(&first).await;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let tour = if options.play { Tour::Skipped } else { Tour::Immediate };
    let player = Player::new(stage, transcript);
    tokio::select! {
        () = player.run(tour, commands.1) => {}
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// Serves the page and shows the terminal UI until the user quits.
async fn serve_with_terminal(
    stage: Stage,
    now: watch::Receiver<CurrentScene>,
    options: &DemoOptions,
    at: &str,
) -> Result<ExitCode> {
    let commands = mpsc::channel(MAX_PENDING_COMMANDS);
    stage.has_viewer.store(true, Ordering::Relaxed);
    let observer = stage.cluster.observer.clone();
    let signals = Arc::new(StartSignals::default());
    let state = server::AppState::new(&stage, commands.0.clone(), Arc::clone(&signals));
    let (_server, at) = server::serve(at, state).await?;
    let table = table::Table::new(table::Inputs {
        observer,
        now,
        sides: stage.cluster.sides.subscribe(),
        commands: commands.0,
        signals: Arc::clone(&signals),
        page: at,
    });
    let tour = if options.play { Tour::Skipped } else { Tour::After(signals) };
    let player = Player::new(stage, Transcript::Off);
    tokio::select! {
        // The player goes first, so that the table's first frame shows whether the demo is waiting.
        biased;
        () = player.run(tour, commands.1) => {}
        shown = table.run() => shown?,
    }
    println!("stopped all nodes and closed the page at http://{at}/");
    Ok(ExitCode::SUCCESS)
}
