//! The requests that handles send to the node's task. One turn handles all that are queued.

use super::{LONG_TURN, Task};
use crate::runtime::driver::{Stack, SubscriberEvent};
use crate::runtime::faults::Partition;
use bruit_node::{Node, Now};
use bruit_proto::{CloseReason, StreamId};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The maximum number of commands in one turn, which also ends once it is [long](LONG_TURN).
const MAX_COMMANDS_PER_TURN: usize = 64;

/// A closure that runs in the node's task.
pub(crate) type Command<P> = Box<dyn FnOnce(&mut Node<P>, Now) + Send>;

/// A request from a handle to the node's task.
pub(crate) enum ControlMessage<P: Stack> {
    Command(Command<P>),
    Pause {
        paused: oneshot::Sender<()>,
        until: oneshot::Receiver<()>,
    },
    Partition(Partition),
    SetPacketLoss(u32),
    /// Ends the task, once the subscribers have the events that it has recorded as delivered.
    Finish,
}

impl<P: Stack, E: SubscriberEvent> Task<P, E> {
    /// Handles `first` and the requests that are queued behind it, whose messages then share
    /// packets. Stops at a request that is left to the caller, and returns it.
    pub(super) fn handle_controls(
        &mut self,
        first: ControlMessage<P>,
        started: Instant,
    ) -> Option<ControlMessage<P>> {
        self.node.hold_packets();
        let mut left = self.handle_control(first);
        for _ in 1..MAX_COMMANDS_PER_TURN {
            if left.is_some() || self.must_stop() || started.elapsed() >= LONG_TURN {
                break;
            }
            let Ok(control) = self.commands.try_recv() else { break };
            // A command may subscribe, and must not receive the events of an earlier one.
            self.execute_outputs();
            left = self.handle_control(control);
        }
        self.node.release_packets();
        if left.is_some() {
            self.execute_outputs();
        }
        left
    }

    fn handle_control(&mut self, control: ControlMessage<P>) -> Option<ControlMessage<P>> {
        match control {
            ControlMessage::Command(f) => {
                let now = self.now();
                f(&mut self.node, now);
            }
            ControlMessage::SetPacketLoss(ppm) => self.faults.loss_ppm = ppm,
            ControlMessage::Partition(partition) => {
                self.faults.partition = partition;
                self.sockets.set_listening(self.faults.accepts_connections());
                self.reset_partitioned_streams();
            }
            ControlMessage::Pause { .. } | ControlMessage::Finish => return Some(control),
        }
        None
    }

    /// Resets the connections that cross the injected partition.
    fn reset_partitioned_streams(&mut self) {
        let now = self.now();
        let broken: Vec<StreamId> = self
            .streams
            .iter()
            .filter(|x| self.faults.blocks_connections(x.1.peer))
            .map(|x| *x.0)
            .collect();
        for stream in broken {
            self.node.stream_failed(now, stream, CloseReason::Reset);
        }
    }
}
