//! Simulated clients and handlers of queries, and the checks of invariants Q1 and Q2.

use super::Run;
use crate::check::events::Process;
use crate::check::violation::{Invariant, Violation};
use bruit_cluster::name;
use bruit_stacks::query::{
    ANSWER_GRACE, Answer, Listener, Outcome, Query, QueryId, Reply, Request,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

#[derive(Debug)]
enum Call {
    Ran,
    Reply(Reply),
    Finished,
}

/// Answers each query with its payload, and reports every call to the checker.
struct Handler {
    host: u32,
    calls: Sender<(u32, QueryId, Call)>,
}

impl Listener for Handler {
    fn on_request(&mut self, request: Request) -> Option<Outcome> {
        _ = self.calls.send((self.host, request.id, Call::Ran));
        Some(Answer::ok(request.payload).into())
    }

    fn on_reply(&mut self, id: QueryId, reply: Reply) {
        _ = self.calls.send((self.host, id, Call::Reply(reply)));
    }

    fn on_finished(&mut self, id: QueryId) {
        _ = self.calls.send((self.host, id, Call::Finished));
    }
}

struct Asked {
    by: Process,
    deadline: Duration,
    payload: Vec<u8>,
    /// The members that were established, if the cluster had recovered from its faults.
    reachable: Vec<Process>,
    /// The names of the addressed members, with their outcomes.
    outcomes: BTreeMap<String, Option<Outcome>>,
    ran_on: BTreeSet<String>,
    is_finished: bool,
}

impl Asked {
    /// Records a call at `member`, which happened at `since` or later.
    fn record(
        &mut self,
        member: String,
        since: Duration,
        call: Call,
    ) -> Result<(), (Invariant, String)> {
        let member = match call {
            Call::Ran if since > self.deadline => {
                return Err((Invariant::Q1, "started a query after its deadline".into()));
            }
            Call::Ran => {
                if !self.ran_on.insert(member.clone()) {
                    return Err((Invariant::Q1, "ran a query twice".into()));
                }
                member
            }
            Call::Reply(reply) => {
                if self.outcomes.insert(reply.node.clone(), Some(reply.outcome)) != Some(None) {
                    return Err((
                        Invariant::Q2,
                        format!("has a surplus outcome for {}", reply.node),
                    ));
                }
                reply.node
            }
            Call::Finished => {
                self.is_finished = self.outcomes.values().all(Option::is_some);
                return Ok(());
            }
        };
        let has_run = self.ran_on.contains(&member);
        let agrees = match self.outcomes.get(&member) {
            Some(None | Some(Outcome::Silent)) => true,
            Some(Some(Outcome::Ok(answer))) => has_run && answer.output == self.payload,
            Some(Some(Outcome::Busy | Outcome::Skipped)) => !has_run,
            _ => false,
        };
        if agrees {
            return Ok(());
        }
        let outcome = self.outcomes.get(&member).and_then(Option::as_ref).map(Outcome::name);
        Err((Invariant::Q2, format!("{member} has the outcome {outcome:?} (ran: {has_run})")))
    }
}

pub(super) struct Queries {
    sender: Sender<(u32, QueryId, Call)>,
    calls: Receiver<(u32, QueryId, Call)>,
    asked: BTreeMap<QueryId, Asked>,
}

impl Queries {
    pub(super) fn new() -> Queries {
        let (sender, calls) = channel();
        Queries { sender, calls, asked: BTreeMap::new() }
    }

    /// Returns the constructor of a host's handler.
    pub(super) fn handlers(&self) -> impl Fn(u32) -> Box<dyn Listener> + use<> {
        let calls = self.sender.clone();
        move |host| Box::new(Handler { host, calls: calls.clone() })
    }
}

impl Run<'_> {
    pub(super) fn query(&mut self, node: u32, bytes: u16, timeout_ms: u64) {
        if !self.can_act(node) {
            return;
        }
        let timeout = Duration::from_millis(timeout_ms);
        let payload = vec![self.next_action as u8; bytes.into()];
        let query = Query::new("lab").payload(payload.clone()).timeout(timeout);
        let Some(Ok(started)) = self.cluster.command(node, |stack, cx| stack.query(cx, query))
        else {
            return;
        };
        let has_recovered = self.converged_after.is_some();
        let asked = Asked {
            by: self.process(node),
            // The rates of clocks may differ by 0.1 %.
            deadline: self.cluster.now() + timeout + timeout / 1_000,
            payload,
            reachable: if has_recovered { self.established_members() } else { Vec::new() },
            outcomes: started.addressed.into_iter().map(|member| (member, None)).collect(),
            ran_on: BTreeSet::new(),
            is_finished: false,
        };
        self.queries.asked.insert(started.id, asked);
    }

    /// Checks the calls of handlers in the time slice that began at `since`.
    pub(super) fn check_queries(&mut self, since: Duration) -> Result<(), Violation> {
        while let Ok((node, id, call)) = self.queries.calls.try_recv() {
            self.log_line(Some((self.cluster.now(), node)), || match &call {
                Call::Reply(reply) => format!("{id:?}: {} {}", reply.node, reply.outcome.name()),
                _ => format!("{id:?}: {call:?}"),
            });
            let member = name(self.names.borrow()[node as usize]);
            let asked = self.queries.asked.get_mut(&id).expect("only the script starts queries");
            let result = asked.record(member, since, call);
            result
                .map_err(|(invariant, message)| self.violation(invariant, Some(node), message))?;
        }
        Ok(())
    }

    /// Checks that the queries of the running members have ended, with all due answers (Q2).
    pub(super) fn check_queries_finished(&self) -> Result<(), Violation> {
        for asked in self.queries.asked.values() {
            if !self.is_member(asked.by) || self.cluster.now() <= asked.deadline + ANSWER_GRACE {
                continue;
            }
            let has_answered = |host: u32| {
                let outcome = asked.outcomes.get(&name(self.names.borrow()[host as usize]));
                matches!(outcome, Some(Some(Outcome::Ok(_))))
            };
            let mut due = asked.reachable.iter().copied().filter(|m| self.is_member(*m));
            let message = if !asked.is_finished {
                "has not finished a query with an outcome for each member".into()
            } else if let Some((host, _)) = due.find(|m| !has_answered(m.0)) {
                format!("has no answer from node {host}, although the faults had ended")
            } else {
                continue;
            };
            return Err(self.violation(Invariant::Q2, Some(asked.by.0), message));
        }
        Ok(())
    }
}
