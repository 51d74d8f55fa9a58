//! `bruit demo`: runs real nodes on loopback ports in one process, with scripted scenes and an interactive web page.

mod cluster;
mod command;
mod faults;
mod neighbours;
mod scenes;
mod server;
mod stage;
mod status_counts;
mod table;
mod text;

use crate::cli::{DemoOptions, Format};
use crate::output;
use anyhow::Result;
use bruit::Profile;
use bruit_api::demo::SceneResult;
use bruit_observer::Observer;
use cluster::Cluster;
use command::CommandRequest;
use scenes::Scene;
use serde_json::json;
use stage::{CurrentScene, Outcome, Stage};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The default address of the web page.
const DEFAULT_PAGE_ADDRESS: &str = "127.0.0.1:0";
/// The maximum number of concurrent event streams to the page.
const MAX_STREAMS: usize = 64;
/// The pause after each scene, in which its caption and result can be read.
const READING_TIME: Duration = Duration::from_secs(3);
/// The capacity of the queue of commands from the keyboard and the page.
const MAX_PENDING_COMMANDS: usize = 16;

pub(crate) fn run(options: &DemoOptions, format: Format) -> Result<ExitCode> {
    let terminal = !options.script && format == Format::Text && output::is_interactive(&std::io::stdout());
    crate::runtime()?.block_on(async {
        let (stage, first, now) = start(options).await?;
        match (terminal, &options.http) {
            (true, at) => serve_with_terminal(stage, now, options, at.as_deref().unwrap_or(DEFAULT_PAGE_ADDRESS)).await,
            (false, Some(at)) => serve_headless(stage, first, options, at, format).await,
            (false, None) => script(stage, first, format).await,
        }
    })
}

/// Plays the first scene, which starts all nodes without joining them.
async fn start(options: &DemoOptions) -> Result<(Stage, SceneResult, watch::Receiver<CurrentScene>)> {
    let membership = options.membership.into();
    let observer = Observer::for_demo(getrandom::u64()?, membership, cluster::ROUND, MAX_STREAMS);
    let (now, shown) = watch::channel(CurrentScene::default());
    // All nodes run on one machine.
    let spread = options.spread.spread(Profile::Local, None);
    let mut stage = Stage::new(Cluster::empty(observer, spread, membership, options.ring), now);
    stage.begin(scenes::START);
    stage.cluster.start(options.nodes, options.port).await?;
    let seen = format!("{} nodes, the first on {}", options.nodes, stage.cluster.slots[0].at);
    let played = stage.end(scenes::START, Outcome::new(true, seen));
    Ok((stage, played, shown))
}

async fn play(stage: &mut Stage, scene: &Scene) -> Result<SceneResult> {
    stage.begin(scene.caption);
    let outcome = (scene.play)(stage).await?;
    Ok(stage.end(scene.caption, outcome))
}

/// Plays all scenes. Exits 1 if one failed or exceeded its time limit.
async fn script(mut stage: Stage, first: SceneResult, format: Format) -> Result<ExitCode> {
    print(&first, format).await;
    let mut all_ok = first.ok;
    for scene in scenes::of(stage.cluster.membership).iter().chain([&scenes::LAST]) {
        let played = play(&mut stage, scene).await?;
        all_ok &= played.ok;
        print(&played, format).await;
    }
    Ok(output::exit_code(all_ok))
}

/// Serves the page until interrupted, and prints one line per scene.
async fn serve_headless(stage: Stage, first: SceneResult, options: &DemoOptions, at: &str, format: Format) -> Result<ExitCode> {
    let commands = mpsc::channel(MAX_PENDING_COMMANDS);
    let state = server::AppState { observer: stage.cluster.observer.clone(), commands: commands.0 };
    let (_server, at) = server::serve(at, state).await?;
    format.print(&json!({ "page": format!("http://{at}/") }), || println!("page http://{at}/"));
    print(&first, format).await;
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        driven = drive(stage, commands.1, !options.play, async |played: &SceneResult| print(played, format).await) => driven?,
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
    let observer = stage.cluster.observer.clone();
    let state = server::AppState { observer: observer.clone(), commands: commands.0.clone() };
    let (_server, at) = server::serve(at, state).await?;
    let table = table::Table::new(observer, now, commands.0, at);
    tokio::select! {
        driven = drive(stage, commands.1, !options.play, async |_: &SceneResult| {}) => driven?,
        shown = table.run() => shown?,
    }
    println!("stopped all nodes and closed the page at http://{at}/");
    Ok(ExitCode::SUCCESS)
}

/// Plays the scenes until the first user command arrives, and from then on executes commands.
async fn drive(
    mut stage: Stage,
    mut commands: mpsc::Receiver<CommandRequest>,
    scenes: bool,
    mut on_result: impl AsyncFnMut(&SceneResult),
) -> Result<()> {
    let mut first = None;
    if scenes {
        tokio::select! {
            request = commands.recv() => first = request,
            played = play_all(&mut stage, &mut on_result) => played?,
        }
    } else {
        stage.cluster.join_all()?;
    }
    stage.end_scenes();
    while let Some((command, reply)) = match first.take() {
        Some(request) => Some(request),
        None => commands.recv().await,
    } {
        // The requester may have disconnected.
        let _ = reply.send(stage.cluster.execute(&command).await);
    }
    Ok(())
}

async fn play_all(stage: &mut Stage, on_result: &mut impl AsyncFnMut(&SceneResult)) -> Result<()> {
    for scene in scenes::of(stage.cluster.membership) {
        let played = play(stage, scene).await?;
        on_result(&played).await;
        sleep(READING_TIME).await;
    }
    Ok(())
}

/// Prints a scene's result on a blocking thread, so that the nodes keep running if standard output blocks.
async fn print(played: &SceneResult, format: Format) {
    let played = played.clone();
    let printed = spawn_blocking(move || match format {
        Format::Json => output::json(&played),
        Format::Text => println!("{}", text::result_line(&played)),
    });
    // A closed pipe exits the process from within the task.
    let _ = printed.await;
}
