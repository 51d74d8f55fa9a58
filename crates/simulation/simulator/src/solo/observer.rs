use super::Tap;
use bruit_proto::{Protocol, Time};

/// Callbacks that observe a [`Solo`](crate::Solo) run as it happens. Within a bucket they are
/// called node by node.
pub trait Observer<P: Protocol> {
    /// Called when a message is delivered.
    fn delivered(&mut self, _from: u32, _to: u32, _message: &P::Message) {}
    /// Called after each turn, with the sender of the message that triggered it, if any, and the
    /// node's new state.
    fn turn_ended(&mut self, _at: Time, _node: u32, _from: Option<u32>, _protocol: &P) {}
    /// Called with the number of messages in a packet that reaches a node that is down.
    fn wasted(&mut self, _messages: u64) {}
    /// Called after the turn in which a node crashed.
    fn crashed(&mut self, _at: Time, _node: u32) {}
    /// Called with the messages of a packet that is about to be sent, even if it will be lost.
    fn sending(&mut self, _messages: &[P::Message]) {}
    /// Called when a packet is sent, with its arrival time, or `None` if it is lost.
    fn sent(&mut self, _at: Time, _from: u32, _to: u32, _arrives: Option<Time>) {}
}

/// The no-op observer.
impl<P: Protocol> Observer<P> for () {}

impl<P: Protocol> Observer<P> for Option<Tap<P::Message>> {
    fn delivered(&mut self, from: u32, to: u32, message: &P::Message) {
        if let Some(tap) = self {
            tap(from, to, message);
        }
    }
}
