//! `bruit demo`: real nodes in one process, on loopback ports; scenes that show what they do, and a page to play with them.

mod cluster;
mod faults;
mod neighbours;
mod opinions;
mod order;
mod scenes;
mod server;
mod stage;
mod table;

use crate::cli::{DemoOptions, Format};
use crate::output;
use anyhow::Result;
use bruit::Profile;
use bruit_observer::Observer;
use cluster::Cluster;
use order::Asked;
use scenes::Scene;
use serde_json::json;
use stage::{Now, Outcome, Played, Stage};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Where the page is served unless it is said.
const PAGE: &str = "127.0.0.1:0";
/// Streams of the page that may be open at once.
const STREAMS: usize = 64;
/// What is shown stays for so long, or nobody would see a scene that is over in a blink.
const SHOWN: Duration = Duration::from_millis(1_500);
/// Orders of keys and page that wait; who gives more waits.
const ORDERS: usize = 16;

pub(crate) fn run(options: &DemoOptions, format: Format) -> Result<ExitCode> {
    let terminal = !options.script && format == Format::Text && output::draws(&std::io::stdout());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let (stage, first, now) = start(options).await?;
        match (terminal, &options.http) {
            (true, at) => show(stage, now, options, at.as_deref().unwrap_or(PAGE)).await,
            (false, Some(at)) => stay(stage, first, options, at, format).await,
            (false, None) => script(stage, first, format).await,
        }
    })
}

/// All nodes run and none knows another: the first scene.
async fn start(options: &DemoOptions) -> Result<(Stage, Played, watch::Receiver<Now>)> {
    let membership = options.membership.into();
    let observer = Observer::of_many(getrandom::u64()?, membership, cluster::ROUND, STREAMS);
    let (now, shown) = watch::channel(Now::default());
    // All on one machine.
    let spread = options.spread.spread(Profile::Local, None);
    let mut stage = Stage::new(Cluster::empty(observer, spread, membership, options.ring), now);
    stage.begin("start", "so many nodes in one process, each with sockets of its own", Duration::from_secs(1));
    stage.cluster.start(options.nodes, options.port).await?;
    let seen = format!("{} nodes, the first on {}", options.nodes, stage.cluster.slots[0].at);
    let played = stage.end(Outcome::new(true, seen));
    stage.cluster.observer.scene(json!(played));
    Ok((stage, played, shown))
}

async fn play(stage: &mut Stage, scene: &Scene) -> Result<Played> {
    stage.begin(scene.step, scene.claim, scene.bound());
    let outcome = (scene.play)(stage).await?;
    let played = stage.end(outcome);
    stage.cluster.observer.scene(json!(played));
    Ok(played)
}

/// Plays all scenes and ends: 1 if one missed its bound.
async fn script(mut stage: Stage, first: Played, format: Format) -> Result<ExitCode> {
    print(&first, format).await;
    let mut kept = first.ok;
    for scene in scenes::of(stage.cluster.membership).iter().chain([&scenes::LAST]) {
        let played = play(&mut stage, scene).await?;
        kept &= played.ok;
        print(&played, format).await;
    }
    Ok(output::exit_code(kept))
}

/// Serves the page until it is interrupted; scenes are lines.
async fn stay(stage: Stage, first: Played, options: &DemoOptions, at: &str, format: Format) -> Result<ExitCode> {
    let orders = mpsc::channel(ORDERS);
    let served = server::Served { observer: stage.cluster.observer.clone(), orders: orders.0 };
    let (_server, at) = server::serve(at, served).await?;
    match format {
        Format::Json => output::json(&json!({ "page": format!("http://{at}/") })),
        Format::Text => println!("page http://{at}/"),
    }
    print(&first, format).await;
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        directed = direct(stage, orders.1, !options.play, async |played: &Played| print(played, format).await) => directed?,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// The same on a terminal, until somebody quits.
async fn show(stage: Stage, now: watch::Receiver<Now>, options: &DemoOptions, at: &str) -> Result<ExitCode> {
    let orders = mpsc::channel(ORDERS);
    let observer = stage.cluster.observer.clone();
    let served = server::Served { observer: observer.clone(), orders: orders.0.clone() };
    let (_server, at) = server::serve(at, served).await?;
    let table = table::Table::new(observer, now, orders.0, at);
    tokio::select! {
        directed = direct(stage, orders.1, !options.play, async |_: &Played| {}) => directed?,
        shown = table.run() => shown?,
    }
    println!("page http://{at}/ is closed, all nodes are stopped");
    Ok(ExitCode::SUCCESS)
}

/// Plays the scenes until somebody takes over, then does what it is told.
async fn direct(
    mut stage: Stage,
    mut orders: mpsc::Receiver<Asked>,
    scenes: bool,
    mut told: impl AsyncFnMut(&Played),
) -> Result<()> {
    let mut first = None;
    if scenes {
        tokio::select! {
            asked = orders.recv() => first = asked,
            played = play_all(&mut stage, &mut told) => played?,
        }
    } else {
        stage.cluster.join_all()?;
    }
    stage.begin("", "", Duration::ZERO);
    while let Some((order, answer)) = match first.take() {
        Some(asked) => Some(asked),
        None => orders.recv().await,
    } {
        // Whoever asked may be gone.
        let _ = answer.send(stage.cluster.obey(&order).await);
    }
    Ok(())
}

async fn play_all(stage: &mut Stage, told: &mut impl AsyncFnMut(&Played)) -> Result<()> {
    for scene in scenes::of(stage.cluster.membership) {
        let played = play(stage, scene).await?;
        told(&played).await;
        sleep(SHOWN.saturating_sub(Duration::from_millis(played.ms))).await;
    }
    Ok(())
}

/// The nodes live on while nobody reads it.
async fn print(played: &Played, format: Format) {
    let played = played.clone();
    let printed = spawn_blocking(move || match format {
        Format::Json => output::json(&played),
        Format::Text => println!("{played}"),
    });
    // A reader who has had enough ends the process.
    let _ = printed.await;
}
