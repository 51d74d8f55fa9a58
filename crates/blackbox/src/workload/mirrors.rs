//! The workload of mirrors: clients write at the source of each route, the stream of every agent is
//! recorded, and `bruit kv mirror` processes copy the keys.

mod api;
mod service;

use super::kv::value::{self, Size};
use super::{Context, Load, RETRY_INTERVAL, Workload, observe_until};
use crate::check::mirrors::{differences, findings};
use crate::faults::Fault;
use crate::history;
use crate::history::kv::ValueId;
use crate::history::mirrors::{Event, Sides};
use crate::node::Node;
use crate::plan::Layout;
use crate::process::{DEADLINE, poll};
use crate::sites::{Mirror, Route, Site};
use fastrand::Rng;
use service::Service;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

/// The keys of a route that its source writes. One more is only ever edited.
const KEYS: usize = 200;
/// Only every fourth key is edited, so that nothing excuses a lift of the others.
const EDIT_STRIDE: usize = 4;
const EDITS_PER_CHURN: usize = 12;

pub(super) struct MirrorsWorkload {
    services: BTreeMap<Mirror, Mutex<Service>>,
    serial: AtomicU64,
}

impl MirrorsWorkload {
    pub(super) fn new(layout: &Layout) -> MirrorsWorkload {
        let service = |mirror| (mirror, Mutex::new(Service::new(mirror)));
        MirrorsWorkload {
            services: Mirror::all(layout.mirror_hosts).map(service).collect(),
            serial: AtomicU64::new(1),
        }
    }

    fn service(&self, mirror: Mirror) -> MutexGuard<'_, Service> {
        self.services[&mirror].lock().expect("no thread panics with the lock")
    }

    fn mirrors(&self, route: Route) -> impl Iterator<Item = Mirror> {
        self.services.keys().copied().filter(move |mirror| mirror.route == route)
    }

    fn next_value(&self) -> ValueId {
        value::id(self.serial.fetch_add(1, Ordering::Relaxed), Size::Small)
    }

    /// Puts a new value or, one time in four, deletes the key.
    fn change(&self, cx: &Context, node: Node, key: String, rng: &mut Rng) {
        api::write(cx, node, key, (rng.u8(..4) > 0).then(|| self.next_value()));
    }

    /// Whether a mirror has exited by itself, which ends the round.
    fn has_failed(&self, cx: &Context) -> bool {
        self.services.keys().any(|mirror| self.service(*mirror).has_failed(cx))
    }

    /// Starts the mirrors of a route without their cursors, and waits for the pass that follows.
    fn run_pass(&self, cx: &Context, route: Route) {
        for mirror in self.mirrors(route) {
            let mut service = self.service(mirror);
            service.kill(cx);
            service.lose_cursor();
            service.start(cx);
        }
        poll(DEADLINE, RETRY_INTERVAL, || {
            let have_compared = self.mirrors(route).all(|one| self.service(one).has_compared());
            (have_compared || self.has_failed(cx)).then_some(())
        });
    }

    /// Waits until the sides are acceptable or the deadline has passed, and records them. Returns
    /// them if they are acceptable.
    fn await_sides(&self, cx: &Context, route: Route, has_passed: bool) -> Option<Sides> {
        let keys = Vec::from_iter((0..=KEYS).map(|index| key(route, index)));
        let report = |mirror| (mirror, self.service(mirror).report(cx));
        let observe = || {
            let start = cx.history.now();
            let sides = Sides {
                route,
                source: api::states(cx, route.source(), &keys),
                destination: api::states(cx, route.destination(), &keys),
                reports: has_passed.then(|| self.mirrors(route).map(report).collect()),
            };
            let is_acceptable = cx.history.inspect(|all| findings(all, start, &sides).is_empty());
            (start, sides, is_acceptable)
        };
        let is_futile = || self.has_failed(cx) || (has_passed && !service::has_metrics(cx));
        let (_, (start, sides, is_acceptable)) =
            observe_until(cx, observe, |(.., is_acceptable)| *is_acceptable || is_futile());
        if self.has_failed(cx) {
            return None;
        }
        cx.history.record(start, history::Event::Mirrors(Event::Sides(sides.clone())));
        is_acceptable.then_some(sides)
    }
}

impl Workload for MirrorsWorkload {
    fn load(&self) -> Load {
        Load { clients_per_node: 1, max_think_time_ms: 100 }
    }

    /// Writes two thirds of the keys, and starts the mirrors.
    fn prepare(&self, cx: &Context) {
        for route in Route::WRITTEN {
            let nodes = route.source().among(cx.layout.nodes);
            let writers = Vec::from_iter(nodes.iter()).into_iter().cycle();
            for (index, node) in (0..KEYS).filter(|index| index % 3 > 0).zip(writers) {
                api::write(cx, node, key(route, index), Some(self.next_value()));
            }
        }
        for route in Route::ALL {
            self.run_pass(cx, route);
        }
    }

    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let is_written_here = |route: &Route| route.source() == Site::of(node);
        let routes = Vec::from_iter(Route::WRITTEN.into_iter().filter(is_written_here));
        let route = rng.choice(routes).expect("every site writes");
        self.change(cx, node, key(route, skewed_index(rng)), rng);
    }

    fn follow(&self, cx: &Context, node: Node) {
        api::follow(cx, node);
    }

    fn before_fault(&self, cx: &Context, fault: Fault) {
        match fault {
            Fault::KillMirror(mirror) => self.service(mirror).kill(cx),
            Fault::LoseCursor(mirror) => self.service(mirror).lose_cursor(),
            Fault::StartMirror(mirror) => self.service(mirror).start(cx),
            _ => {}
        }
    }

    /// Edits keys that are mirrored to this node, including one that their source never has.
    fn churn(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let is_edited =
            |route: &Route| route.destination() == Site::of(node) && !route.is_in_loop();
        for route in Route::WRITTEN.into_iter().filter(is_edited) {
            for _ in 0..EDITS_PER_CHURN {
                let index = skewed_index(rng) / EDIT_STRIDE * EDIT_STRIDE;
                self.change(cx, node, key(route, index), rng);
            }
            self.change(cx, node, key(route, KEYS), rng);
        }
    }

    /// First waits for what the mirrors must do without help, and only then makes them run a pass,
    /// which may be ten minutes away and would hide a change that they have omitted.
    fn settle(&self, cx: &Context, _is_last: bool) {
        for route in Route::WRITTEN {
            let Some(sides) = self.await_sides(cx, route, false) else { return };
            if differences(&sides).next().is_some() {
                self.run_pass(cx, route);
                if self.await_sides(cx, route, true).is_none() {
                    return;
                }
            }
        }
    }
}

fn key(route: Route, index: usize) -> String {
    format!("{}{index:03}", route.prefix())
}

/// A few keys change several times a second, so that copies race. Most change only every half
/// minute, so that no later write hides a wrong copy.
fn skewed_index(rng: &mut Rng) -> usize {
    (rng.f64().powi(4) * KEYS as f64) as usize
}
