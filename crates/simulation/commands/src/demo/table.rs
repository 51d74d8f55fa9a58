//! The demo's terminal UI: each node's status as the others see it, the current scene, and keys
//! that inject faults.

use super::command::{Command, Request};
use super::faults::Direction;
use super::player::StartSignals;
use super::stage::CurrentScene;
use super::status_counts::{StatusCounts, is_observer};
use super::text;
use crate::text::wrap;
use anyhow::Result;
use bruit_api::demo::SceneResult;
use bruit_dashboard::{Observer, RunState, Watched};
use ratatui::crossterm::event::{self, Event as Input, KeyCode, KeyEventKind, KeyModifiers};
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Paragraph};
use ratatui::{DefaultTerminal, Frame};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const MAX_LOG_LINES: usize = 100;
const MAX_PENDING_KEYS: usize = 16;
/// The width of a node's cell, in characters.
const CELL_WIDTH: u16 = 26;
/// The minimum number of lines in the scene's box. Most scenes fit in it, so that the log below
/// does not move.
const MIN_SCENE_LINES: usize = 6;
const HELP: &str =
    "←↑↓→  k kill  r restart  p pause  c partition  h heal  l leave  e event  q quit";
const WAITING_HELP: &str = "Enter start  q quit";

/// What connects the terminal UI to the rest of the demo.
pub(super) struct Inputs {
    pub(super) observer: Observer,
    pub(super) now: watch::Receiver<CurrentScene>,
    /// The names of the nodes on each side of the partitions.
    pub(super) sides: watch::Receiver<Vec<Vec<String>>>,
    pub(super) commands: mpsc::Sender<Request>,
    pub(super) signals: Arc<StartSignals>,
    /// The address of the web page.
    pub(super) page: SocketAddr,
}

pub(super) struct Table {
    observer: Observer,
    now: watch::Receiver<CurrentScene>,
    sides: watch::Receiver<Vec<Vec<String>>>,
    commands: mpsc::Sender<Request>,
    signals: Arc<StartSignals>,
    page: SocketAddr,
    nodes: Vec<(Watched, StatusCounts)>,
    /// The results of the scenes played so far. All of them have been logged.
    scenes: Vec<SceneResult>,
    /// Each entry is the time since `start` and a message.
    log: VecDeque<(Duration, String)>,
    selected: usize,
    columns: usize,
    start: Instant,
    events: u32,
    /// The results of submitted commands, which are logged when they arrive.
    pending: Vec<oneshot::Receiver<Result<String>>>,
}

impl Table {
    pub(super) fn new(Inputs { observer, now, sides, commands, signals, page }: Inputs) -> Table {
        Table {
            observer,
            now,
            sides,
            commands,
            signals,
            page,
            nodes: Vec::new(),
            scenes: Vec::new(),
            log: VecDeque::new(),
            selected: 0,
            columns: 1,
            start: Instant::now(),
            events: 0,
            pending: Vec::new(),
        }
    }

    /// Runs the UI until the user quits. It has a dedicated thread, so that the nodes keep running
    /// if the terminal blocks.
    pub(super) async fn run(self) -> Result<()> {
        let (done_tx, ended) = oneshot::channel();
        std::thread::Builder::new()
            .name("table".into())
            .spawn(move || drop(done_tx.send(self.show())))?;
        ended.await?
    }

    fn show(mut self) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let terminal = ratatui::init();
        let result = runtime.block_on(self.event_loop(terminal));
        ratatui::restore();
        result
    }

    async fn event_loop(&mut self, mut terminal: DefaultTerminal) -> Result<()> {
        let mut keys = keys();
        let mut draw = interval(REDRAW_INTERVAL);
        draw.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                key = keys.recv() => match key {
                    None | Some(KeyCode::Char('q') | KeyCode::Esc) => return Ok(()),
                    Some(KeyCode::Enter) => self.signals.enter_pressed.notify_one(),
                    // Keys that were typed during the build must not inject faults, which would
                    // cancel the scenes.
                    Some(_) if self.now.borrow().is_waiting => {}
                    Some(key) => self.handle_key(key).await,
                },
                _ = draw.tick() => {
                    self.refresh().await;
                    terminal.draw(|frame| self.draw(frame))?;
                }
            }
        }
    }

    async fn handle_key(&mut self, key: KeyCode) {
        let Some((node, _)) = self.nodes.get(self.selected) else { return };
        let name = node.name.clone();
        let last = self.nodes.len() - 1;
        let command = match key {
            KeyCode::Left => return self.selected = self.selected.saturating_sub(1),
            KeyCode::Right => return self.selected = (self.selected + 1).min(last),
            KeyCode::Up => return self.selected = self.selected.saturating_sub(self.columns),
            KeyCode::Down => return self.selected = (self.selected + self.columns).min(last),
            KeyCode::Char('k') => Command::Kill(name),
            KeyCode::Char('r') => Command::Restart(name),
            KeyCode::Char('p') if node.run_state == RunState::Paused => Command::Resume(name),
            KeyCode::Char('p') => Command::Pause(name),
            KeyCode::Char('c') => Command::Cut(vec![name], Direction::Both),
            KeyCode::Char('h') => Command::Heal,
            KeyCode::Char('l') => Command::Leave(name),
            KeyCode::Char('e') => return self.event(&name).await,
            _ => return,
        };
        // Only a leave takes long enough to need a message before its result.
        if let Command::Leave(name) = &command {
            self.log_line(format!("asking {name} to leave"));
        }
        let (reply, result) = oneshot::channel();
        match self.commands.try_send(Request { action: command.into(), reply }) {
            Ok(()) => self.pending.push(result),
            Err(_) => self
                .log_line("the key was ignored, because earlier commands are still running".into()),
        }
    }

    async fn event(&mut self, name: &str) {
        self.events += 1;
        let event = format!("event-{}", self.events);
        let sent = match self.observer.node(Some(name)) {
            Ok(node) => node.event(&event, b"").await.map_err(|e| e.to_string()),
            Err(problem) => Err(problem.detail().into()),
        };
        self.log_line(match sent {
            Ok(_) => format!("{name} sent {event}"),
            Err(why) => format!("cannot send an event: {why}"),
        });
    }

    /// Fetches every node's view, and logs the results of commands, status changes and finished
    /// scenes.
    async fn refresh(&mut self) {
        let results: Vec<_> =
            self.pending.iter_mut().filter_map(|result| result.try_recv().ok()).collect();
        self.pending.retain(|result| !result.is_terminated());
        for result in results {
            self.log_line(result.unwrap_or_else(|error| format!("{error:#}")));
        }
        let watched = self.observer.watched_nodes();
        let views = self.observer.views(&watched).await;
        let mut nodes = Vec::new();
        let mut changed = BTreeMap::<String, Vec<String>>::new();
        let names: Vec<String> = watched.iter().map(|one| one.name.clone()).collect();
        let sides = self.sides.borrow().clone();
        for (i, one) in watched.into_iter().enumerate() {
            let others = views
                .iter()
                .zip(&names)
                .filter(|(_, peer)| is_observer(&sides, peer, &one.name))
                .filter_map(|(view, _)| view.as_ref());
            let seen = StatusCounts::by(others, &one.name);
            if self
                .nodes
                .get(i)
                .is_some_and(|(_, before)| before.statuses_present() != seen.statuses_present())
            {
                changed.entry(seen.to_string()).or_default().push(one.name.clone());
            }
            nodes.push((one, seen));
        }
        self.nodes = nodes;
        for (seen, names) in changed {
            self.log_line(format!("{}: {seen}", text::names(&names)));
        }
        let scenes = self.observer.scenes();
        let logged = std::mem::take(&mut self.scenes);
        for scene in scenes.iter().filter(|scene| !logged.contains(scene)) {
            let verb = if scene.done { "took" } else { "failed after" };
            self.log_line(format!("{} {verb} {}", scene.step, text::duration(scene.ms as f64)));
        }
        self.scenes = scenes;
    }

    fn log_line(&mut self, line: String) {
        self.log.push_back((self.start.elapsed(), line));
        if self.log.len() > MAX_LOG_LINES {
            self.log.pop_front();
        }
    }

    fn draw(&mut self, frame: &mut Frame<'_>) {
        self.columns = usize::from((frame.area().width.saturating_sub(2) / CELL_WIDTH).max(1));
        let rows = self.nodes.len().div_ceil(self.columns) as u16 + 2;
        let (title, lines) = self.scene(usize::from(frame.area().width.saturating_sub(2)));
        let height = lines.len().max(MIN_SCENE_LINES) as u16 + 2;
        let parts = [
            Constraint::Max(rows),
            Constraint::Length(height),
            Constraint::Min(3),
            Constraint::Length(1),
        ];
        let layout = Layout::vertical(parts);
        let mut area = frame.area();
        // If the title with the page's address does not fit, the address takes the first line.
        let [top, _, _, _] = layout.areas(area);
        if top.height == 0 || usize::from(top.width) < self.title().len() + 2 {
            let first_line = Rect { height: area.height.min(1), ..area };
            frame.render_widget(Line::from(format!("http://{}/", self.page)), first_line);
            area.y += first_line.height;
            area.height -= first_line.height;
        }
        let [top, scene, log, bottom] = layout.areas(area);
        self.draw_nodes(frame, top);
        frame.render_widget(
            Paragraph::new(lines).block(Block::bordered().title(format!(" {title} "))),
            scene,
        );
        self.draw_log(frame, log);
        frame.render_widget(
            Line::from(if self.now.borrow().is_waiting { WAITING_HELP } else { HELP }),
            bottom,
        );
    }

    fn title(&self) -> String {
        format!(" bruit demo, {} nodes: http://{}/ ", self.nodes.len(), self.page)
    }

    fn draw_nodes(&self, frame: &mut Frame<'_>, area: Rect) {
        let block = Block::bordered().title(self.title());
        let cells: Vec<Span<'_>> =
            self.nodes.iter().enumerate().map(|(i, node)| cell(node, i == self.selected)).collect();
        let lines: Vec<Line<'_>> =
            cells.chunks(self.columns).map(|row| Line::from(row.to_vec())).collect();
        frame.render_widget(Paragraph::new(lines).block(block), area);
    }

    /// Returns the title and the lines of the scene's box, wrapped to `width`. After the scenes, it
    /// describes the selected node.
    fn scene(&self, width: usize) -> (&'static str, Vec<Line<'static>>) {
        let styled = |line: &str, style: Style| {
            wrap(line, width, 0).into_iter().map(move |part| Line::styled(part, style))
        };
        let plain = |lines: Vec<String>| {
            lines.iter().flat_map(|line| styled(line, Style::new())).collect::<Vec<_>>()
        };
        let CurrentScene { caption, is_waiting, preparation, lines: details, story } =
            self.now.borrow().clone();
        let bold = Style::new().add_modifier(Modifier::BOLD);
        if is_waiting {
            let offer = format!("Open http://{}/ to watch the demo in a browser.", self.page);
            let rest = [
                "The scenes start when the page opens.",
                "To watch them here instead, press Enter.",
            ];
            return (
                "ready",
                styled(&offer, bold).chain(plain(rest.map(String::from).into())).collect(),
            );
        }
        let Some(caption) = caption else { return ("interactive", plain(self.selected_node())) };
        let progress = story.result.unwrap_or_else(|| match preparation {
            Some(preparation) => format!("preparing: {preparation}"),
            None => format!("waiting until {}", caption.goal),
        });
        let title = styled(caption.title, bold);
        (caption.step, title.chain(plain(vec![progress])).chain(plain(details)).collect())
    }

    /// Describes the selected node.
    fn selected_node(&self) -> Vec<String> {
        let Some((node, seen)) = self.nodes.get(self.selected) else { return Vec::new() };
        let phi = seen.phi.map_or("-".into(), |phi| format!("{phi:.1}"));
        let run_state =
            if node.run_state == RunState::Running { "running" } else { node.run_state.as_str() };
        vec![
            format!("{} at {}, {run_state}", node.name, node.address),
            format!("seen by others as {seen}, incarnation {}, max phi {phi}", seen.incarnation),
        ]
    }

    fn draw_log(&self, frame: &mut Frame<'_>, area: Rect) {
        let mut lines = Vec::new();
        for (at, message) in &self.log {
            let time = format!("{:>6.1} s  ", at.as_secs_f64());
            let parts = wrap(message, usize::from(area.width).saturating_sub(2 + time.len()), 0);
            for (i, part) in parts.iter().enumerate() {
                lines.push(Line::from(format!(
                    "{:width$}{part}",
                    if i == 0 { &time } else { "" },
                    width = time.len()
                )));
            }
        }
        let newest =
            lines.split_off(lines.len().saturating_sub(usize::from(area.height.saturating_sub(2))));
        frame.render_widget(
            Paragraph::new(newest).block(Block::bordered().title(" log, by time since the start ")),
            area,
        );
    }
}

/// Renders a node with the worst status that any other node reports for it, and the number of nodes
/// that report it.
fn cell((node, seen): &(Watched, StatusCounts), selected: bool) -> Span<'static> {
    let (sign, word, by, colour) = match seen {
        StatusCounts { dead: by @ 1.., .. } => ('x', "dead", *by, Color::Red),
        StatusCounts { suspect: by @ 1.., .. } => ('?', "suspect", *by, Color::Yellow),
        StatusCounts { left: by @ 1.., .. } => ('-', "left", *by, Color::DarkGray),
        StatusCounts { alive: by @ 1.., .. } => ('o', "alive", *by, Color::Green),
        _ => ('.', "alone", 0, Color::Gray),
    };
    let runs = match node.run_state {
        RunState::Running => "",
        other => other.as_str(),
    };
    let share = if by > 0 { format!("{by}/{} ", seen.total()) } else { String::new() };
    let text = format!("{sign} {:<3} {word:<5} {share}{runs}", node.name);
    let text = format!("{text:<0$}", usize::from(CELL_WIDTH));
    let style = Style::new().fg(colour);
    Span::styled(text, if selected { style.add_modifier(Modifier::REVERSED) } else { style })
}

/// Returns a channel of key presses. A dedicated thread reads them, because terminal reads block.
fn keys() -> mpsc::Receiver<KeyCode> {
    let (pressed, keys) = mpsc::channel(MAX_PENDING_KEYS);
    std::thread::spawn(move || {
        while let Ok(input) = event::read() {
            let Input::Key(key) = input else { continue };
            if key.kind != KeyEventKind::Press {
                continue;
            }
            let ctrl_c =
                key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
            if pressed.blocking_send(if ctrl_c { KeyCode::Esc } else { key.code }).is_err() {
                return;
            }
        }
    });
    keys
}
