//! `bruit observe`: compares the views of the nodes of a Cassandra, Serf or Consul cluster.

mod changes;
mod metrics;
mod render;
mod screen;
mod setup;

use crate::cli::{Format, ObserveOptions};
use crate::text::sanitize;
use crate::{exit, output};
use anyhow::Result;
use bruit_observe::cassandra::{BindError, Exchange};
use bruit_observe::{Denied, Observation, Report, Source};
use bruit_terminal::signals::signal;
use changes::ChangeLog;
use setup::{Client, Cluster};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::SignalKind;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// How long `--once` waits for a settled report. Phi convicts after about 20 s, and a difference
/// must then last for 8 s more.
const ONCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the hosts are resolved again while no node answers.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);

/// Where the results go.
struct Outputs {
    format: Format,
    presenter: Presenter,
    exchanges: Option<mpsc::Receiver<Exchange>>,
    metrics: Option<watch::Sender<Report>>,
}

/// How reports are shown.
enum Presenter {
    /// Only the last report is printed. Until then a terminal shows what it waits for.
    Once(indicatif::ProgressBar),
    Json,
    Screen,
    Log(ChangeLog),
}

pub(crate) fn run(options: &ObserveOptions, format: Format) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(connect(options, format));
    // Do not wait for DNS lookups that are still in progress.
    runtime.shutdown_background();
    outcome.or_else(|error| {
        let code = match &error {
            error if error.is::<Denied>() => exit::DENIED,
            error if error.is::<setup::Unresolved>() => exit::UNREACHABLE,
            error if matches!(error.downcast_ref(), Some(BindError::Route(..))) => {
                exit::UNREACHABLE
            }
            _ => return Err(error),
        };
        eprintln!("bruit: {}", sanitize(&error.to_string()));
        Ok(code.into())
    })
}

async fn connect(options: &ObserveOptions, format: Format) -> Result<ExitCode> {
    let (cluster, client) = setup::prepare(options).await?;
    match client {
        Client::Cassandra(client, exchanges) => {
            observe(client, || None, cluster, exchanges, options, format).await
        }
        Client::Serf(client, mut files) => {
            observe(client, || files.renew(), cluster, None, options, format).await
        }
    }
}

/// Observes until a signal arrives, or `--once` has its report. `renew` returns a new client if the
/// credentials have changed.
async fn observe<S: Source>(
    source: S,
    renew: impl FnMut() -> Option<S>,
    cluster: Cluster,
    exchanges: Option<mpsc::Receiver<Exchange>>,
    options: &ObserveOptions,
    format: Format,
) -> Result<ExitCode> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let stopped = |signal: u8| {
        Ok(if options.once { ExitCode::from(128 + signal) } else { ExitCode::SUCCESS })
    };
    let (published, reports) = watch::channel(Report::default());
    let server = match &options.metrics {
        Some(address) => Some(metrics::serve(address, reports).await?),
        None => None,
    };
    let outputs = Outputs {
        format,
        presenter: Presenter::new(options, format),
        exchanges,
        metrics: server.is_some().then_some(published),
    };
    let mut observation = Observation::start(source, cluster.seeds, cluster.nodes);
    let outcome = tokio::select! {
        _ = interrupt.recv() => stopped(2),
        _ = terminate.recv() => stopped(15),
        outcome = follow(&mut observation, renew, &cluster.hosts, outputs) => outcome,
    };
    observation.stop().await;
    outcome
}

async fn follow<S: Source>(
    observation: &mut Observation<S>,
    mut renew: impl FnMut() -> Option<S>,
    hosts: &[String],
    Outputs { format, mut presenter, mut exchanges, metrics }: Outputs,
) -> Result<ExitCode> {
    let start = Instant::now();
    let mut resolved_at = Instant::now();
    loop {
        presenter.show_progress(observation.report());
        let has_new_answers = match observation.next().await {
            Ok(has_new_answers) => has_new_answers,
            Err(denied) => {
                observation.set_source(renew().ok_or(denied)?);
                continue;
            }
        };
        while let Some(exchange) =
            exchanges.as_mut().and_then(|exchanges| exchanges.try_recv().ok())
        {
            print_exchange(&exchange, format);
        }
        let report = observation.report();
        if matches!(presenter, Presenter::Once(_))
            && (report.settled || start.elapsed() >= ONCE_TIMEOUT)
        {
            drop(presenter);
            return Ok(finish(report, format));
        }
        if has_new_answers {
            presenter.show_answers(report);
        }
        if let Some(metrics) = &metrics {
            metrics.send_replace(report.clone());
        }
        if !report.is_current() && resolved_at.elapsed() >= RESOLVE_INTERVAL {
            if let Ok(seeds) = setup::resolve(hosts).await {
                observation.set_seeds(seeds);
            }
            resolved_at = Instant::now();
        }
    }
}

impl Presenter {
    fn new(options: &ObserveOptions, format: Format) -> Presenter {
        // Exchanges scroll, so they cannot share the terminal with anything that is redrawn.
        let is_redrawn = !options.cassandra.exchange;
        match format {
            _ if options.once => Presenter::Once(if is_redrawn {
                output::spinner()
            } else {
                indicatif::ProgressBar::hidden()
            }),
            Format::Json => Presenter::Json,
            Format::Text if is_redrawn && output::is_interactive(&std::io::stdout()) => {
                screen::clear();
                Presenter::Screen
            }
            Format::Text => Presenter::Log(ChangeLog::default()),
        }
    }

    /// Updates what is redrawn in place, where the ages advance even without answers.
    fn show_progress(&mut self, report: &Report) {
        match self {
            Presenter::Once(spinner) => spinner.set_message(render::awaited(report)),
            Presenter::Screen => screen::draw(report),
            Presenter::Json | Presenter::Log(_) => {}
        }
    }

    fn show_answers(&mut self, report: &Report) {
        match self {
            Presenter::Json => output::json(report),
            Presenter::Log(log) => log.print(report),
            Presenter::Once(_) | Presenter::Screen => {}
        }
    }
}

fn print_exchange(exchange: &Exchange, format: Format) {
    match format {
        Format::Json => output::json(&serde_json::json!({ "exchange": exchange })),
        Format::Text => {
            for line in exchange.to_string().lines() {
                println!("{}", sanitize(line));
            }
        }
    }
}

/// Prints the report of `--once`, and returns the exit code.
fn finish(report: &Report, format: Format) -> ExitCode {
    match format {
        Format::Json => output::json(report),
        Format::Text if report.age_seconds.is_some() => {
            for line in render::all(report).iter() {
                println!("{line}");
            }
        }
        Format::Text => {}
    }
    if !report.is_current() {
        let errors =
            report.nodes.iter().filter_map(|node| Some((node.address, node.error.as_ref()?)));
        for (node, error) in errors {
            eprintln!("bruit: {node}: {}", sanitize(error));
        }
        return exit::UNREACHABLE.into();
    }
    if report.disagreements.is_empty() { ExitCode::SUCCESS } else { exit::PARTIAL.into() }
}
