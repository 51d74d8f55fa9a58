//! `bruit query`: runs a query and prints each member's result as it arrives.

use super::http::{EventStream, decode};
use super::print::{query as text, sanitize};
use super::{AGENT_STOPPED, Failure, Request, find};
use crate::cli::{Format, QueryCommand};
use crate::exit;
use crate::output;
use bruit::query::MAX_PAYLOAD;
use bruit_api::duration::millis;
use bruit_api::query::{NewQuery, Outcome, QueryEvent, QueryStart};
use bruit_terminal::signals::signal;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::Read;
use std::process::ExitCode;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::signal::unix::SignalKind;

/// The status that a shell reports for a process that SIGINT ended.
const INTERRUPTED: u8 = 130;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn run(
    command: &QueryCommand,
    agent: Option<&str>,
    format: Format,
) -> Result<ExitCode, Failure> {
    let request = Request::with_body("POST", "/v1/queries", &new_query(command)?);
    let socket = find::agent(agent).await?;
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|e| Failure::new(exit::FAILED, format!("cannot listen for signals: {e}")))?;
    let mut report = None;
    let query = async {
        let mut events = socket.request_stream(&request, None).await.map_err(sanitize_failure)?;
        let (first, QueryEvent::Start(start)) = next(&mut events).await? else {
            return Err(Failure::new(
                exit::FAILED,
                "the agent's response does not begin with the addressed members",
            ));
        };
        report.insert(Report::new(start, &first, format)).follow(&mut events).await
    };
    // Dropping `query` closes its connection, which cancels the query.
    let outcome = tokio::select! {
        outcome = query => outcome,
        _ = interrupt.recv() => Err(Failure::new(
            INTERRUPTED,
            "interrupted; cancelling the query on the members that have not started it",
        )),
    };
    let Some(Report { pending, printer, .. }) = report else {
        return outcome.map_err(|failure| match failure.code {
            INTERRUPTED | exit::UNREACHABLE => {
                with_note(failure, "no result has arrived, but the query may have started")
            }
            _ => failure,
        });
    };
    printer.finish().await;
    outcome.map_err(|failure| with_note(failure, &text::unknown(&pending, command.parallel)))
}

/// Escapes a refusal, which may name members.
fn sanitize_failure(failure: Failure) -> Failure {
    let lines: Vec<String> = failure.text.lines().map(sanitize).collect();
    Failure { text: lines.join("\n"), ..failure }
}

fn with_note(failure: Failure, note: &str) -> Failure {
    Failure::new(failure.code, format!("{}\n{note}", failure.text))
}

fn new_query(command: &QueryCommand) -> Result<NewQuery, Failure> {
    Ok(NewQuery {
        name: command.name.clone(),
        payload: None,
        payload_base64: Some(bruit_api::bytes::to_base64(&payload(
            command.payload.as_deref().unwrap_or_default(),
        )?)),
        nodes: command.nodes.clone(),
        tags: command.tags.clone(),
        timeout_ms: Some(millis(command.timeout)),
        parallel: command.parallel,
        stop_on_failure: command.stop_on_failure,
    })
}

fn payload(argument: &OsStr) -> Result<Vec<u8>, Failure> {
    let mut payload = Vec::new();
    if argument == "-" {
        let read = std::io::stdin().take(MAX_PAYLOAD as u64 + 1).read_to_end(&mut payload);
        read.map_err(|e| Failure::new(exit::FAILED, format!("cannot read standard input: {e}")))?;
    } else {
        payload.extend(argument.as_encoded_bytes());
    }
    if payload.len() > MAX_PAYLOAD {
        let text = format!(
            "the payload exceeds the limit of {MAX_PAYLOAD} bytes: store it with `bruit kv put` \
             and send its key"
        );
        return Err(Failure::new(exit::USAGE, text));
    }
    Ok(payload)
}

/// Returns the next event, as JSON and decoded. The stream must not end before the summary.
async fn next(events: &mut EventStream) -> Result<(Value, QueryEvent), Failure> {
    let json =
        events.next().await?.ok_or_else(|| Failure::new(exit::UNREACHABLE, AGENT_STOPPED))?;
    decode(&json).map(|event| (json, event))
}

/// The progress of a query that the agent has accepted.
struct Report {
    start: QueryStart,
    /// The addressed members without a result.
    pending: BTreeSet<String>,
    printer: Printer,
}

impl Report {
    fn new(start: QueryStart, json: &Value, format: Format) -> Report {
        let printer = Printer::start(start.nodes.len(), format);
        printer.print(json, text::start(&start));
        Report { pending: start.nodes.iter().cloned().collect(), start, printer }
    }

    /// Prints events up to the summary, and returns the exit code.
    async fn follow(&mut self, events: &mut EventStream) -> Result<ExitCode, Failure> {
        let mut succeeded = 0;
        loop {
            self.printer.bar.set_position((self.start.nodes.len() - self.pending.len()) as u64);
            self.printer.bar.set_message(text::waiting(&self.pending));
            match next(events).await? {
                (json, QueryEvent::Result(result)) => {
                    succeeded += usize::from(
                        self.pending.remove(&result.node) && result.outcome == Outcome::Ok,
                    );
                    self.printer.print(&json, text::result(&result));
                }
                (json, QueryEvent::Summary(summary)) => {
                    self.printer.print(&json, text::summary(&self.start, &summary.counts));
                    return Ok(ExitCode::from(if succeeded == self.start.nodes.len() {
                        0
                    } else {
                        exit::PARTIAL
                    }));
                }
                (json, _) => self.printer.print(&json, String::new()),
            }
        }
    }
}

/// Writes to standard output on a thread of its own. A stalled reader, such as a pager, would
/// otherwise delay Ctrl-C, and make the agent close the connection and cancel the query.
struct Printer {
    format: Format,
    bar: ProgressBar,
    queue: SyncSender<String>,
    thread: JoinHandle<()>,
}

impl Printer {
    fn start(members: usize, format: Format) -> Printer {
        let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {elapsed} {wide_msg}")
            .expect("a valid template");
        // The reader of a pipe may write to the same terminal, where the bar would overwrite its
        // output.
        let on_terminal = output::is_interactive(&std::io::stdout());
        let bar = if on_terminal {
            output::progress(members as u64, "").with_style(style)
        } else {
            ProgressBar::hidden()
        };
        if on_terminal {
            bar.enable_steady_tick(PROGRESS_INTERVAL);
        }
        // The queue holds a whole query: its start, one result for each member, and its summary.
        let (queue, texts) = sync_channel::<String>(members + 2);
        let progress = on_terminal.then(|| bar.clone());
        let thread = thread::spawn(move || {
            for text in texts {
                match &progress {
                    Some(bar) => bar.suspend(|| print!("{text}")),
                    None => print!("{text}"),
                }
            }
        });
        Printer { format, bar, queue, thread }
    }

    fn print(&self, json: &Value, text: String) {
        let _ =
            self.queue.send(if self.format == Format::Json { text::json_line(json) } else { text });
    }

    /// Waits until everything is printed. The runtime keeps running, so that it can close the
    /// connection.
    async fn finish(self) {
        let Printer { bar, queue, thread, .. } = self;
        bar.finish_and_clear();
        drop(queue);
        let _ = tokio::task::spawn_blocking(|| thread.join()).await;
    }
}
