//! Executes the script of one case and records what happens. The submodules check the invariants against that record.

mod judge;
mod overlay;
mod restarts;
mod ring;
mod users;

use super::events::{EventLog, Process, WINDOW};
use super::history::Acknowledged;
use super::marks;
use super::members::{Selves, View};
use super::sums::{self, Sums};
use super::timely::{Fact, Facts, Pings};
use super::verdict::Verdict;
use super::violation::{Invariant, Violation};
use crate::case::{Act, Case};
use crate::cluster::{full_and, id, join, name, seal, with_copy, with_number};
use bruit_events::Filter;
use bruit_node::Mode;
use bruit_proto::{PeerId, Rng, Tags};
use bruit_sim::{Links, Traffic, World};
use bruit_stacks::history::What;
use bruit_stacks::{CoreConfig, Full, Membership};
use bruit_swim as swim;
use ring::Rings;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use users::Users;

/// The interval at which node events are collected.
const HEAR: Duration = Duration::from_millis(100);
/// The collection interval while a write awaits its acknowledgement. It is short because the acknowledgement is checked against
/// disks that continue to be written.
const ACKNOWLEDGED: Duration = Duration::from_millis(1);

/// The checker's record of the process on a host.
#[derive(Clone, Debug)]
struct ProcessState {
    id: PeerId,
    since: Duration,
    member_since: Option<Duration>,
    leaving: bool,
}

pub(crate) struct Run<'a> {
    case: &'a Case,
    pub(crate) world: World<Full>,
    /// For each host, the number of the host whose name its next process uses.
    names: Rc<RefCell<Vec<u32>>>,
    known: Vec<Option<ProcessState>>,
    views: Vec<View>,
    /// For each host, the members that its process has reported as up.
    told_up: Vec<BTreeSet<PeerId>>,
    selves: Selves,
    book: EventLog,
    disks: Vec<restarts::DiskRecord>,
    /// The active event streams: the time of the next event, the end time, and the action that started the stream.
    streams: Vec<(Duration, Duration, Act)>,
    asked: Acknowledged,
    sums: Sums,
    users: Users,
    rings: Option<Rings>,
    /// Whether a standing query was registered in the fault-free phase.
    keeps: bool,
    next: usize,
    dice: Rng,
    calm: bool,
    left: Vec<PeerId>,
    /// For each node id, the last time that a process with that id received `NameTaken`.
    told_taken: BTreeMap<PeerId, Duration>,
    /// Duplicate names introduced in the fault-free phase against a process that was in every view: the new and the original host.
    claims: Vec<(u32, u32)>,
    facts: Facts,
    pings: Pings,
    marks: BTreeSet<&'static str>,
    tombstone: Duration,
    weighed: Vec<Traffic>,
    /// The start and end of the latest CPU slowdown of each host.
    slow: Vec<(Duration, Duration)>,
    /// The start and end of the latest partition.
    apart: (Duration, Duration),
    busiest: u64,
    agreed_after: Option<Duration>,
    pub(crate) story: Option<Vec<(Duration, String)>>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(case: &'a Case) -> Self {
        let names = Rc::new(RefCell::new((0..case.nodes).collect::<Vec<u32>>()));
        let sums = Sums::default();
        let users = Users::new(case.nodes);
        let (ear, watch, keeps, partial) = (sums.ear(), users.ear(), case.kv, case.partial);
        let (of_host, sealed, carry, ring) = (names.clone(), case.sealed, case.carry, case.ring);
        let has_state = restarts::has_state(case);
        let mut config = CoreConfig::default();
        let tombstone = case.tombstone().unwrap_or(config.swim.tombstone);
        config.swim = Arc::new(swim::Config { tombstone, ..(*config.swim).clone() });
        config.events.window = WINDOW;
        let mut world = World::new(case.nodes, case.seed, case.links.clone(), move |birth| {
            let of = of_host.borrow()[birth.node as usize];
            let config = CoreConfig { spread: carry.at(birth.node), ..config.clone() };
            let (ear, watch, host) = (ear.clone(), watch.clone(), birth.node);
            // The receiver may already be dropped when a node emits its last event.
            let listener = Box::new(move |event| _ = ear.send((host, event)));
            let number = (sums::NUMBER, sums::number(id(of)));
            let seal = sealed.then(|| seal(birth.seed, Mode::Require));
            full_and(&birth, &config, &name(of), seal, |full| {
                if partial {
                    return full.with_membership(Membership::Partial, Arc::default());
                }
                let full = match ring {
                    Some(slots) => ring::add(full, slots, &birth.disk.restored()),
                    None if has_state => full.with_state(Arc::default(), &birth.disk.restored()),
                    None => full,
                };
                let full = with_number(full, number, listener);
                let watcher = Box::new(move |event| _ = watch.send((host, event)));
                if keeps { with_copy(full, birth.disk, watcher) } else { full }
            })
        });
        world.set_segments(case.segments);
        let n = case.nodes as usize;
        Run {
            case,
            world,
            names,
            known: vec![None; n],
            views: (0..n).map(|_| View::default()).collect(),
            told_up: vec![BTreeSet::new(); n],
            selves: Selves::default(),
            book: EventLog::default(),
            disks: vec![restarts::DiskRecord::default(); n],
            streams: Vec::new(),
            asked: Acknowledged::default(),
            sums,
            users,
            rings: case.ring.map(Rings::new),
            keeps: false,
            next: 0,
            dice: Rng::seeded(case.seed),
            calm: false,
            left: Vec::new(),
            told_taken: BTreeMap::new(),
            claims: Vec::new(),
            facts: Facts::default(),
            pings: Pings::new(case.nodes),
            marks: BTreeSet::new(),
            tombstone,
            weighed: vec![Traffic::default(); n],
            slow: vec![(Duration::ZERO, Duration::ZERO); n],
            apart: (Duration::ZERO, Duration::ZERO),
            busiest: 0,
            agreed_after: None,
            story: None,
        }
    }

    /// Runs the case until its end or its first violation.
    pub(crate) fn live_to_the_end(mut self) -> Verdict {
        let violation = loop {
            match self.step() {
                Ok(true) => {}
                Ok(false) => break self.at_the_end().err(),
                Err(violation) => break Some(violation),
            }
        };
        (0..self.world.len()).for_each(|i| self.mark(i));
        Verdict {
            violation,
            agreed_after: self.agreed_after,
            trace: self.world.trace(),
            passed: self.world.now(),
            traffic: self.world.total_traffic(),
            busiest: self.busiest,
            marks: self.marks,
        }
    }

    /// Runs the next time slice. Returns `false` if the case has already ended.
    pub(crate) fn step(&mut self) -> Result<bool, Violation> {
        let now = self.world.now();
        if now >= self.case.end() {
            return Ok(false);
        }
        if !self.calm && now >= self.case.calm() {
            self.end_faults();
        }
        while let Some(entry) = self.case.script.get(self.next).filter(|e| Duration::from_millis(e.at_ms) <= now) {
            self.next += 1;
            self.act(&entry.act)?;
        }
        self.go_on_saying(now);
        let next_said = self.streams.iter().map(|stream| stream.0).min();
        let next_act = self.case.script.get(self.next).map(|e| Duration::from_millis(e.at_ms));
        let acknowledged = self.users.data.is_awaited(now).then_some(now + ACKNOWLEDGED);
        let edges = [
            next_act,
            next_said,
            acknowledged,
            (!self.calm).then_some(self.case.calm()),
            Some(now + HEAR),
            Some(self.case.end()),
        ];
        let until = edges.into_iter().flatten().min().unwrap_or(now).max(now + Duration::from_micros(1));
        self.check_seeds();
        self.world.run(until - now);
        self.hear()?;
        self.look(now)?;
        Ok(true)
    }

    fn end_faults(&mut self) {
        self.calm = true;
        self.heal();
        self.world.set_bottleneck(None);
        self.world.set_links(Links { floor_us: self.case.links.floor_us, ..Links::default() });
        (0..self.world.len()).for_each(|i| {
            self.world.resume(i);
            self.world.disk(i).set_full(false);
        });
        let pings = self.pings.clone();
        self.world.tap(move |at, from, to, packet| pings.hear(at, from, to, packet));
        self.note(None, || "fault-free phase begins".into());
    }

    fn heal(&mut self) {
        self.world.heal();
        self.apart.1 = self.apart.1.min(self.world.now());
    }

    fn act(&mut self, act: &Act) -> Result<(), Violation> {
        self.note(None, || format!("{act:?}"));
        match act {
            Act::Start { node, wipe, moved } => self.start(*node, *node, *wipe, *moved),
            Act::Claim { node, of } => {
                if !self.world.is_up(*node) && self.calm && self.is_known_to_all(*of) {
                    self.claims.push((*node, *of));
                }
                self.start(*node, *of, true, false);
            }
            Act::Kill { node, unplug } if self.world.is_up(*node) => {
                self.end(*node);
                if *unplug {
                    self.on_power_cut(*node);
                    self.world.unplug(*node);
                } else {
                    self.world.kill(*node);
                }
            }
            Act::Leave { node } => self.leave(*node),
            Act::Pause { node, ms } if self.world.is_up(*node) => self.world.pause(*node, Duration::from_millis(*ms)),
            Act::Slow { node, service_us, queue, ms } => {
                let (now, span, service) = (self.world.now(), Duration::from_millis(*ms), Duration::from_micros(*service_us));
                prolong(&mut self.slow[*node as usize], now, now + span);
                self.selves.hear_late(service * *queue);
                self.world.slow(*node, service, *queue, span);
            }
            Act::Clog { node, ms } => self.world.clog(*node, Duration::from_millis(*ms)),
            Act::Cut { side } => {
                prolong(&mut self.apart, self.world.now(), Duration::MAX);
                self.world.partition(side);
            }
            Act::OneWay { from, to } => {
                prolong(&mut self.apart, self.world.now(), Duration::MAX);
                for from in from {
                    to.iter().filter(|to| *to != from).for_each(|to| self.world.cut(*from, *to));
                }
            }
            Act::Heal => self.heal(),
            Act::Bottleneck { link } => self.world.set_bottleneck(*link),
            Act::Links { links } => self.world.set_links(links.clone()),
            Act::Clock { node, ppm, jump_ms } => {
                self.world.drift(*node, *ppm);
                self.world.step(*node, *jump_ms);
                self.users.clock_set(*node);
            }
            // Half of the events request delivery reports, which D4 checks.
            Act::Event { node, bytes } => self.event(*node, *bytes, bytes.is_multiple_of(2)),
            Act::Stream { ms, .. } => {
                let now = self.world.now();
                self.streams.push((now, now + Duration::from_millis(*ms), act.clone()));
            }
            // A node rejects the command if it has only just started or if its disk lags far behind.
            Act::Ask { node } if self.can_act(*node) => {
                let what = What::ForceLeave;
                let _ = self.world.command(*node, |full, cx| full.append(cx, what, "somebody", "an operator"));
            }
            Act::Sum { node, keep: false } if self.can_act(*node) => {
                // The node rejects the query if too many are in flight.
                let _ = self
                    .world
                    .command(*node, |full, cx| full.in_aggregate(cx, |sums, cx| sums.ask(cx, sums::question(), sums::WAIT)));
            }
            Act::Sum { node, keep: true } if self.can_act(*node) => {
                self.keeps |= self.calm;
                let _ = self.world.command(*node, |full, cx| full.in_aggregate(cx, |sums, cx| sums.keep(cx, sums::question())));
            }
            Act::Tag { node, value } if self.can_act(*node) => {
                let tags: Tags = [("value", value.to_string())].into_iter().collect();
                let changed = self.world.command(*node, |core, cx| core.set_tags(cx, tags));
                // A node that is leaving correctly rejects the change.
                if changed.is_ok() && self.agreed_after.is_some() {
                    let me = self.world.protocol(*node).swim().me();
                    self.facts.add(self.world.now(), Fact::Change(me.id(), me.incarnation));
                }
            }
            Act::Write { node, .. } if self.can_act(*node) => self.write(act),
            Act::Step { node } => self.step_in_ring(*node),
            Act::Request { node, key } => self.request(*node, *key)?,
            Act::Disk { node, full } => self.world.disk(*node).set_full(*full),
            Act::Flip { node, bit } => {
                self.world.disk(*node).flip(*bit);
                self.users.disk_damaged(*node);
            }
            Act::Write { .. } | Act::Kill { .. } | Act::Pause { .. } | Act::Tag { .. } | Act::Ask { .. } | Act::Sum { .. } => {}
        }
        Ok(())
    }

    /// Returns whether the process on this host can accept commands.
    fn can_act(&self, node: u32) -> bool {
        self.world.is_up(node) && !self.world.is_paused(node)
    }

    fn start(&mut self, node: u32, named: u32, wipe: bool, moved: bool) {
        if self.world.is_up(node) {
            return;
        }
        if wipe {
            self.world.wipe(node);
        }
        if self.users.started(node, wipe, self.world.now()) {
            self.asked.wiped(node);
        }
        if moved {
            let port = self.world.address(node).port();
            self.world.move_to(node, port + 1);
        }
        self.names.borrow_mut()[node as usize] = named;
        self.told_up[node as usize].clear();
        if self.case.kv {
            self.world.disk(node).set_damage_marker(&Full::KV_DAMAGE_MARKER);
        }
        self.world.start(node);
        self.on_process_start(node, wipe);
        self.begins(node);
        self.check_seeds_of(node);
        self.left.retain(|left| *left != id(named));
        self.facts.forget(id(named));
        // A process with a duplicate name joins through all other hosts, because the original holder of the name would treat
        // its packets as its own.
        let through: Vec<u32> = match named == node {
            true => self.case.seeds.iter().copied().filter(|seed| *seed != node).collect(),
            false => (0..self.case.nodes).filter(|host| ![node, named].contains(host)).collect(),
        };
        join(&mut self.world, node, &through);
        self.known[node as usize] =
            Some(ProcessState { id: id(named), since: self.world.now(), member_since: None, leaving: false });
        self.issue();
    }

    /// Collects the coverage marks of a running process. Called before the process ends, so that none are lost.
    fn mark(&mut self, node: u32) {
        if self.world.is_up(node) {
            marks::hit(self.world.protocol(node), self.world.traffic(node), &mut self.marks);
        }
    }

    /// Records that the process on this host is about to end.
    fn end(&mut self, node: u32) {
        self.mark(node);
        self.may_go(node);
        self.on_process_end(node);
        let Some(known) = self.known[node as usize].take() else { return };
        self.facts.forget(known.id);
        if self.calm && self.holders(known.id) == 0 {
            self.facts.add(self.world.now(), Fact::Crash(known.id));
        }
    }

    fn leave(&mut self, node: u32) {
        if self.can_act(node)
            && let Some(known) = &mut self.known[node as usize]
        {
            known.leaving = true;
            if self.calm && known.member_since.is_some() {
                self.left.push(known.id);
            }
            self.world.command(node, |core, cx| core.leave(cx));
        }
    }

    /// Sends the events that are due in the active streams.
    fn go_on_saying(&mut self, now: Duration) {
        let mut streams = std::mem::take(&mut self.streams);
        for (next, _, act) in &mut streams {
            if let Act::Stream { node, bytes, every_ms, .. } = act
                && *next <= now
            {
                *next = now + Duration::from_millis((*every_ms).max(1));
                self.event(*node, *bytes, false);
            }
        }
        streams.retain(|(next, until, _)| next < until);
        self.streams = streams;
    }

    fn event(&mut self, node: u32, bytes: u32, waits: bool) {
        if !self.can_act(node) {
            return;
        }
        let payload: Vec<u8> = (0..bytes).map(|_| self.dice.bits() as u8).collect();
        let said = self.world.command(node, |core, cx| {
            let all = Filter::all();
            if waits {
                core.in_events(cx, |events, cx| events.event_covered(cx, "lab", &payload, all))
            } else {
                core.event(cx, "lab", &payload, all)
            }
        });
        if let Ok(id) = said {
            let alone = self.known[node as usize].as_ref().is_some_and(|known| known.member_since.is_none());
            self.book.said(id, self.process(node), alone, self.world.now(), payload);
        }
    }

    fn process(&self, node: u32) -> Process {
        (node, self.world.life(node))
    }

    /// Records the own member entry of each running process, as the ground truth for other views.
    fn issue(&mut self) {
        let up = (0..self.world.len()).filter(|i| self.world.is_up(*i));
        self.selves.note(self.world.now(), up.map(|i| self.world.protocol(i).swim().me()));
    }

    fn violation(&self, invariant: Invariant, node: Option<u32>, what: String) -> Violation {
        Violation { at: self.world.now(), invariant, node, what }
    }

    /// Appends a line to the replay log, if it is enabled. `source` is the time and node of an event, or `None` for an action of
    /// the script. Node ids are replaced with node names.
    fn note(&mut self, told: Option<(Duration, u32)>, what: impl FnOnce() -> String) {
        let Some(story) = &mut self.story else { return };
        let (at, mut line) = match told {
            Some((at, node)) => (at, format!("{node}: {}", what())),
            None => (self.world.now(), what()),
        };
        for i in 0..self.case.nodes {
            line = line.replace(&format!("{:?}", id(i)), &name(i));
        }
        story.push((at, line));
    }
}

/// Extends the interval of an ongoing fault to `until`, or starts a new interval if the previous one has ended.
fn prolong((from, end): &mut (Duration, Duration), now: Duration, until: Duration) {
    (*from, *end) = (if *end >= now { *from } else { now }, until);
}
