//! Shrinks a failing case by removing actions (delta debugging; Zeller and Hildebrandt 2002),
//! simplifying the network and shortening faults. A candidate is accepted if it violates the same
//! invariant with the same message, ignoring numbers and ids. A safety failure stays a safety
//! failure, and a timing miss stays a timing miss.

use crate::case::{Act, Case, Entry};
use crate::check::{Violation, verify};
use bruit_sim::Links;

/// Returns the smallest failing case found within `effort` runs, and its violation.
pub fn smallest(case: Case, violation: Violation, effort: u32) -> (Case, Violation) {
    let mut search = Search { case, violation, remaining_runs: effort };
    search.truncate_at_violation();
    search.remove_actions();
    search.simplify_links();
    search.shorten_faults();
    search.remove_actions();
    search.remove_unused_hosts();
    (search.case, search.violation)
}

struct Search {
    case: Case,
    violation: Violation,
    remaining_runs: u32,
}

impl Search {
    /// Runs `case` and keeps it if it fails in the same way. Returns whether it was kept.
    fn accept(&mut self, case: Case) -> bool {
        if self.remaining_runs == 0 || case == self.case {
            return false;
        }
        self.remaining_runs -= 1;
        match verify(&case).violation {
            Some(found) if found.is_similar(&self.violation) => {
                self.case = case;
                self.violation = found;
                true
            }
            _ => false,
        }
    }

    fn with_script(&self, script: Vec<Entry>) -> Case {
        Case { script, ..self.case.clone() }
    }

    /// Removes the actions after the violation, which cannot have caused it.
    fn truncate_at_violation(&mut self) {
        let at = self.violation.at.as_millis() as u64;
        let script = self.case.script.iter().filter(|e| e.at_ms <= at).cloned().collect();
        self.accept(self.with_script(script));
    }

    /// Removes chunks of actions, halving the chunk size from half of the script down to a single
    /// action.
    fn remove_actions(&mut self) {
        let mut chunk = self.case.script.len().div_ceil(2);
        while chunk > 0 && self.remaining_runs > 0 {
            let mut start = 0;
            while start < self.case.script.len() {
                let end = (start + chunk).min(self.case.script.len());
                let mut script = self.case.script.clone();
                script.drain(start..end);
                if !self.accept(self.with_script(script)) {
                    start = end;
                }
            }
            chunk /= 2;
        }
    }

    /// Removes the highest-numbered hosts if the case does not refer to them.
    fn remove_unused_hosts(&mut self) {
        let nodes = self.case.last_host().map_or(1, |host| host + 1);
        self.accept(Case { nodes, ..self.case.clone() });
    }

    /// Resets the link settings to their defaults, first all at once and then one group at a time.
    fn simplify_links(&mut self) {
        let default = Links::default();
        let simplifications: [fn(&mut Links, &Links); 7] = [
            |links, default| *links = default.clone(),
            |links, default| {
                links.floor_us = default.floor_us;
                links.spread_us = default.spread_us;
            },
            |links, default| {
                links.loss_ppm = default.loss_ppm;
                links.udp_loss_ppm = default.udp_loss_ppm;
            },
            |links, default| links.delay = default.delay,
            |links, default| {
                links.burst = default.burst;
                links.bandwidth = default.bandwidth;
            },
            |links, default| links.duplicate_ppm = default.duplicate_ppm,
            |links, default| links.reorder_ppm = default.reorder_ppm,
        ];
        for simplify in simplifications {
            let mut case = self.case.clone();
            simplify(&mut case.links, &default);
            self.accept(case);
        }
    }

    /// Halves the duration or size of each action while the case still fails, then ends the fault
    /// phase as early as possible.
    fn shorten_faults(&mut self) {
        for i in 0..self.case.script.len() {
            while let Some(act) = halved(&self.case.script[i].act) {
                let mut script = self.case.script.clone();
                script[i].act = act;
                if !self.accept(self.with_script(script)) {
                    break;
                }
            }
        }
        // Add 1 ms, because an action at exactly `calm_ms` belongs to the fault-free phase.
        let last = self
            .case
            .script
            .iter()
            .map(|e| e.at_ms + 1)
            .filter(|at| *at <= self.case.calm_ms)
            .max()
            .unwrap_or(0);
        let saved = self.case.calm_ms - last;
        let mut case = self.case.clone();
        for entry in case.script.iter_mut().filter(|e| e.at_ms >= self.case.calm_ms) {
            entry.at_ms -= saved;
        }
        case.calm_ms -= saved;
        case.end_ms -= saved;
        self.accept(case);
    }
}

/// Returns `act` with its duration or size halved, or `None` if it cannot be halved.
fn halved(act: &Act) -> Option<Act> {
    match act {
        Act::Clog { node, ms } if *ms > 1 => Some(Act::Clog { node: *node, ms: ms / 2 }),
        Act::Slow { node, service_us, queue, ms } if *ms > 1 => {
            Some(Act::Slow { node: *node, service_us: *service_us, queue: *queue, ms: ms / 2 })
        }
        Act::Pause { node, ms } if *ms > 1 => Some(Act::Pause { node: *node, ms: ms / 2 }),
        Act::Cut { side } if side.len() > 1 => {
            Some(Act::Cut { side: side[..side.len() / 2].to_vec() })
        }
        Act::Event { node, bytes } if *bytes > 0 => {
            Some(Act::Event { node: *node, bytes: bytes / 2 })
        }
        Act::OneWay { from, to } if to.len() > 1 => {
            Some(Act::OneWay { from: from.clone(), to: to[..to.len() / 2].to_vec() })
        }
        _ => None,
    }
}
