use bruit_proto::{
    Class, Context, Malformed, Origin, Outlet, PeerId, PersistError, Protocol, Reader, Receipt,
    Room, StreamEvent, StreamId, Wire, put_bytes, put_varint,
};
use std::time::Duration;

/// A test protocol that answers pings, serves items over streams, and logs its callbacks.
#[derive(Default)]
pub struct TestProtocol {
    pub log: Vec<String>,
    /// Gossip to piggyback on each packet.
    pub gossip: Vec<u8>,
    /// The items received, in order.
    pub items: Vec<u64>,
    /// The message to write when a stream opens.
    pub request: Option<TestMessage>,
    /// The number of `fill` calls for streams.
    pub fills: usize,
    serving: Vec<(StreamId, u64, u64)>,
    finished: Vec<StreamId>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TestMessage {
    Ping(u64),
    Pong(u64),
    Gossip(u8),
    /// Requests this many items on a stream.
    Fetch(u64),
    Item(u64, Vec<u8>),
    /// Follows the last item.
    End,
    /// Requests this many items as immediate replies.
    Storm(u64),
}

impl Wire for TestMessage {
    fn encode(&self, out: &mut Vec<u8>) {
        let mut number = |tag, n: &u64| {
            out.push(tag);
            put_varint(out, *n);
        };
        match self {
            TestMessage::Ping(n) => number(128, n),
            TestMessage::Pong(n) => number(129, n),
            TestMessage::Gossip(b) => number(130, &u64::from(*b)),
            TestMessage::Fetch(n) => number(131, n),
            TestMessage::Item(n, bytes) => {
                number(132, n);
                put_bytes(out, bytes);
            }
            TestMessage::End => out.push(133),
            TestMessage::Storm(n) => number(134, n),
        }
    }
    fn decode(input: &mut Reader<'_>) -> Result<TestMessage, Malformed> {
        Ok(match input.u8()? {
            128 => TestMessage::Ping(input.varint()?),
            129 => TestMessage::Pong(input.varint()?),
            130 => TestMessage::Gossip(input.varint()? as u8),
            131 => TestMessage::Fetch(input.varint()?),
            132 => TestMessage::Item(input.varint()?, input.bytes(1 << 20)?.to_vec()),
            133 => TestMessage::End,
            134 => TestMessage::Storm(input.varint()?.min(1_000)),
            _ => return Err(Malformed::UNKNOWN),
        })
    }
    fn for_group(&self) -> bool {
        matches!(self, TestMessage::Gossip(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TestTimer {
    Alarm,
    Finish,
}

impl TestProtocol {
    /// Opens a stream and fetches this many items.
    pub fn fetch(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: PeerId,
        n: u64,
        class: Class,
    ) -> StreamId {
        self.request = Some(TestMessage::Fetch(n));
        cx.open(from, class, Duration::from_secs(2))
    }
}

impl Protocol for TestProtocol {
    type Message = TestMessage;
    type Timer = TestTimer;
    type Event = String;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {
        self.log.push("start".into());
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: TestMessage) {
        match (message, from.path.stream()) {
            (TestMessage::Ping(n), _) => cx.reply(from.path, TestMessage::Pong(n)),
            (TestMessage::Storm(n), _) => {
                (0..n).for_each(|i| cx.reply(from.path, TestMessage::Item(i, vec![7; 300])))
            }
            (TestMessage::Fetch(n), Some(stream)) => {
                self.serving.push((stream, 0, n));
                cx.wake(stream);
            }
            (TestMessage::Item(n, _), _) => self.items.push(n),
            (TestMessage::End, Some(stream)) => cx.close(stream),
            (TestMessage::Fetch(_) | TestMessage::End, None) => {
                cx.reject(from, "said outside of a stream")
            }
            (message, _) => self.log.push(format!("{:?} sent {message:?}", from.peer.unwrap())),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: TestTimer) {
        match timer {
            TestTimer::Alarm => self.log.push("alarm".into()),
            TestTimer::Finish => self.finished.drain(..).for_each(|s| cx.close(s)),
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.log.push(format!("{} {event:?}", stream.0));
        if event == StreamEvent::Opened
            && let Some(request) = self.request.take()
        {
            cx.write(stream, request).unwrap();
        }
    }

    fn on_stored(
        &mut self,
        _: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.log.push(format!("stored {} {outcome:?}", receipt.0));
    }

    fn on_pause(&mut self, _: &mut Context<'_, Self>, lost: Duration) {
        self.log.push(format!("pause {lost:?}"));
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, TestMessage>) {
        match to {
            Outlet::Packet(_) => {
                self.gossip.retain(|b| room.offer(TestMessage::Gossip(*b)).is_err())
            }
            Outlet::Stream(stream) => {
                self.fills += 1;
                let Some(i) = self.serving.iter().position(|x| x.0 == stream) else { return };
                let (_, next, n) = &mut self.serving[i];
                while *next < *n {
                    if room.offer(TestMessage::Item(*next, vec![0; 500])).is_err() {
                        return;
                    }
                    *next += 1;
                }
                if room.offer(TestMessage::End).is_ok() {
                    self.serving.remove(i);
                    self.finished.push(stream);
                    cx.set(TestTimer::Finish, Duration::ZERO);
                }
            }
        }
    }
}
