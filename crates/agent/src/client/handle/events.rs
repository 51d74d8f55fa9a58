//! Reads the agent's event stream into a handler's queue, no faster than the queue has room.

use super::agent::Agent;
use super::config::Handler;
use super::members::{Entry, Snapshot};
use super::worker::{Job, Record};
use crate::client::cursor::SharedSeen;
use crate::client::follow::{RETRY_INTERVAL, is_transient, retry};
use crate::client::http::{EventStream, STREAM_READ_TIMEOUT};
use crate::client::{AGENT_STOPPED, Failure, HEALTH_PATH, activity};
use crate::exit;
use bruit_api::activity::{Activity, ActivityKind as Kind};
use bruit_api::health::Health;
use bruit_api::membership::{Member, MemberCounts};
use bruit_api::process::{Info, Phase, Profile};
use bruit_api::tags::Tags;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

/// How often a handler of member events looks for the changes that the stream does not show.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a restarted agent may take to meet its cluster. If it has no seeds and no data
/// directory, it has to wait for a member whose seed it is, and members contact a seed once a
/// minute.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(120);

/// What a reader shares with its worker.
pub(super) struct Output {
    pub(super) queue: mpsc::Sender<Job>,
    /// The id of the last record that was queued or passed over.
    pub(super) position: watch::Sender<Option<String>>,
    /// The reader adds the events that the filter does not select, and the worker the others.
    pub(super) seen: SharedSeen,
}

pub(super) struct Reader {
    handler: Arc<Handler>,
    agent: Arc<Agent>,
    output: Output,
    /// The member counts and the agent's tags at the last snapshot. `None` if another snapshot is
    /// needed in any case.
    last_summary: Option<(MemberCounts, Tags)>,
    /// A snapshot and a later id of the stream. It is queued behind the records up to that id,
    /// which could otherwise undo it.
    pending: Option<(Snapshot, String)>,
    /// The snapshot in the queue. There is at most one, because it may be large.
    queued: Weak<Snapshot>,
}

impl Reader {
    pub(super) fn new(handler: Arc<Handler>, agent: Arc<Agent>, output: Output) -> Reader {
        Reader { handler, agent, output, last_summary: None, pending: None, queued: Weak::new() }
    }

    /// Opens the stream at the position, which is set to the present if there is none. Waits while
    /// the agent is down.
    pub(super) async fn connect(&self) -> Result<EventStream, Failure> {
        let attempt = || async move {
            self.agent.check().await?;
            let after = self.output.position.borrow().clone();
            if after.is_some() {
                return self.agent.followed.replay_stream(after.as_deref()).await;
            }
            let (stream, id) = self.open_at_end().await?;
            self.output.position.send_replace(Some(id));
            Ok(stream)
        };
        retry(attempt, is_transient, |problem| {
            self.handler.log(format_args!("waiting for the agent: {problem}"))
        })
        .await
    }

    /// Opens a stream of future records, and returns it with the id of the newest record.
    async fn open_at_end(&self) -> Result<(EventStream, String), Failure> {
        let mut stream = self.agent.followed.replay_stream(None).await?;
        stream.next_message().await?;
        let id = stream.last_id.clone().ok_or_else(stopped)?;
        Ok((stream, id))
    }

    pub(super) async fn run(mut self, mut stream: EventStream) -> Result<Infallible, Failure> {
        loop {
            let Err(failure) = self.follow(stream).await;
            if !is_transient(&failure) {
                return Err(failure);
            }
            self.last_summary = None;
            self.pending = None;
            sleep(RETRY_INTERVAL).await;
            stream = self.connect().await?;
        }
    }

    async fn follow(&mut self, mut stream: EventStream) -> Result<Infallible, Failure> {
        let mut poll = interval(POLL_INTERVAL);
        let mut last_message = Instant::now();
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                message = stream.next_message() => {
                    let event = message?.ok_or_else(stopped)?;
                    if let Some(id) = stream.last_id.take() {
                        if let Some(event) = event {
                            self.on_record(&id, activity(&event)).await;
                        }
                        self.output.position.send_replace(Some(id));
                    }
                    last_message = Instant::now();
                }
                _ = poll.tick(), if self.handler.tracks_members() => {
                    // A stopping agent refuses requests while the stream still holds its last
                    // events.
                    if let Err(failure) = self.poll_members().await
                        && (!is_transient(&failure) || last_message.elapsed() > STREAM_READ_TIMEOUT)
                    {
                        return Err(failure);
                    }
                    poll.reset();
                }
            }
            self.queue_snapshot();
        }
    }

    async fn on_record(&mut self, id: &str, activity: Activity) {
        let received_ms =
            activity.at_ms.as_ref().and_then(serde_json::Number::as_f64).unwrap_or_default() as u64;
        let record = Record { id: id.into(), received_ms };
        let missed = activity.gap.missed.unwrap_or_default();
        let is_new = activity.kind == Kind::Event && self.output.seen.lock().is_new(&activity);
        let is_selected = activity.name.as_ref().is_some_and(|name| {
            self.handler.filter.users.contains(name) && self.agent.admits_event(name)
        });
        match activity.kind {
            Kind::Event if is_selected && is_new => {
                self.enqueue(Job::User(record, Box::new(activity))).await
            }
            Kind::Event if is_selected && self.output.seen.lock().may_have_skipped(&activity) => {
                let id = activity.delivery.id.unwrap_or_default();
                self.handler.log(format_args!(
                    "gap: event {id} is skipped, because it is too late to tell whether it has run"
                ));
            }
            Kind::Event => self.output.seen.lock().pass(&activity),
            Kind::Up | Kind::Dead | Kind::Left | Kind::Changed if self.handler.tracks_members() => {
                if let Some(member) = activity.member {
                    self.on_member(record, member).await;
                }
            }
            Kind::Lagged if activity.gap.restarted == Some(true) => {
                self.handler.log(
                    "gap: the agent has restarted; events that had not been read are lost unless \
                     a peer has them",
                );
            }
            Kind::Lagged => {
                self.last_summary = None;
                self.handler.log(format_args!(
                    "gap: {missed} records are no longer in the agent's buffer; any events among \
                     them have left its window and are lost"
                ));
            }
            Kind::Missed => {
                self.handler.log(format_args!("gap: {missed} events never reached the agent"))
            }
            _ => {}
        }
    }

    async fn on_member(&mut self, record: Record, member: Member) {
        self.last_summary = None;
        if let Some((snapshot, _)) = &mut self.pending {
            snapshot.outdated.insert(member.name.clone());
        }
        self.enqueue(Job::Member(record, member.into())).await;
    }

    /// Waits for room in the queue. If the worker has stopped, this never returns, so that the
    /// position does not pass the job.
    async fn enqueue(&self, job: Job) {
        if self.output.queue.send(job).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Takes a snapshot if the member list may differ from the last one.
    async fn poll_members(&mut self) -> Result<(), Failure> {
        let info = self.agent.check().await?;
        let is_settled = is_settled(&info);
        let has_peers = info.members.alive + info.members.suspect > 1;
        let uptime = Duration::from_millis(info.uptime_ms);
        let summary = Some((info.members, info.tags));
        if summary == self.last_summary
            || info.phase != Phase::Running
            || self.pending.is_some()
            || self.queued.strong_count() > 0
        {
            return Ok(());
        }
        let health: Health = self.agent.followed.get(HEALTH_PATH).await?;
        let is_complete = (has_peers && health.synced) || uptime >= REJOIN_TIMEOUT;
        let members: Vec<Member> = self.agent.followed.get("/v1/members").await?;
        let (_, newest) = self.open_at_end().await?;
        let members =
            members.into_iter().map(|member| (member.name.clone(), Entry::from(member))).collect();
        self.pending = Some((
            Snapshot { members, outdated: BTreeSet::new(), is_settled, is_complete },
            newest,
        ));
        self.last_summary = if is_settled && is_complete { summary } else { None };
        Ok(())
    }

    /// Queues the pending snapshot once the stream has caught up with it.
    fn queue_snapshot(&mut self) {
        let has_caught_up = |id: &str| {
            self.output.position.borrow().as_deref().and_then(|position| has_reached(position, id))
        };
        let Some((snapshot, _)) = self.pending.take_if(|(_, id)| has_caught_up(id) == Some(true))
        else {
            return;
        };
        let snapshot = Arc::new(snapshot);
        self.queued = Arc::downgrade(&snapshot);
        if self.output.queue.try_send(Job::Snapshot(snapshot)).is_err() {
            self.last_summary = None;
        }
    }
}

fn stopped() -> Failure {
    Failure::new(exit::UNREACHABLE, AGENT_STOPPED)
}

/// Returns whether the agent has had time to find the live members again: about twice what it takes
/// to detect a failure.
fn is_settled(info: &Info) -> bool {
    let seconds = match info.profile {
        Profile::Local => 5,
        Profile::Wan => 30,
        _ => 10,
    };
    Duration::from_millis(info.uptime_ms) >= Duration::from_secs(seconds)
}

/// Compares two ids of the form `session.number`.
fn has_reached(position: &str, id: &str) -> Option<bool> {
    let (session, number) = position.split_once('.')?;
    let (target_session, target) = id.split_once('.')?;
    Some(session == target_session && number.parse::<u64>().ok()? >= target.parse().ok()?)
}
