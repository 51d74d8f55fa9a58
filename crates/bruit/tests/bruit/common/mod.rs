//! A minimal protocol for testing the driver. It answers pings, sends a blob over a stream, and
//! emits an event for each input.

use bruit::{Driver, Handle, Local, Notification};
use bruit_proto::{
    Class, CloseReason, Context, Duration, Malformed, Origin, Outlet, PeerId, Protocol, Reader,
    Room, StreamEvent, StreamId, Wire, put_bytes, put_varint,
};
use std::net::SocketAddr;

/// The size of one chunk of a blob, in bytes.
pub(crate) const CHUNK: usize = 1000;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Message {
    Ping(u64),
    Pong(u64),
    Chunk(Vec<u8>),
}

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Ping(n) => {
                out.push(128);
                put_varint(out, *n);
            }
            Message::Pong(n) => {
                out.push(129);
                put_varint(out, *n);
            }
            Message::Chunk(bytes) => {
                out.push(130);
                put_bytes(out, bytes);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        match input.u8()? {
            128 => Ok(Message::Ping(input.varint()?)),
            129 => Ok(Message::Pong(input.varint()?)),
            130 => Ok(Message::Chunk(input.bytes(CHUNK)?.to_vec())),
            _ => Err(Malformed::UNKNOWN),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Event {
    Pinged(u64),
    Ponged(u64),
    /// The total number of blob bytes received so far.
    Received(usize),
    Closed(CloseReason),
    Paused(Duration),
}

#[derive(Default)]
pub(crate) struct Probe {
    received: usize,
    to_send: Option<(StreamId, usize)>,
    /// The number of timers without a delay that have yet to fire.
    pub(crate) countdown: u64,
}

impl Probe {
    pub(crate) fn ping(&mut self, cx: &mut Context<'_, Self>, to: PeerId, n: u64) {
        cx.send(to, Message::Ping(n));
    }

    /// Starts a chain of timers, each of which sets the next without a delay.
    pub(crate) fn count_down(&mut self, cx: &mut Context<'_, Self>, timers: u64) {
        self.countdown = timers;
        cx.set((), Duration::ZERO);
    }

    /// Sends a blob of `bytes` bytes over a stream.
    pub(crate) fn send_blob(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        bytes: usize,
        deadline: Duration,
    ) {
        let stream = cx.open(to, Class::Bulk, deadline);
        self.to_send = Some((stream, bytes));
    }
}

impl Protocol for Probe {
    type Message = Message;
    type Timer = ();
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        cx.set((), Duration::from_millis(100));
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Ping(n) => {
                cx.notify(Event::Pinged(n));
                cx.reply(from.path, Message::Pong(n));
            }
            Message::Pong(n) => cx.notify(Event::Ponged(n)),
            Message::Chunk(bytes) => {
                self.received += bytes.len();
                cx.notify(Event::Received(self.received));
            }
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        self.countdown = self.countdown.saturating_sub(1);
        cx.set((), Duration::from_millis(if self.countdown > 0 { 0 } else { 100 }));
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, _: StreamId, event: StreamEvent) {
        if let StreamEvent::Closed(why) = event {
            cx.notify(Event::Closed(why));
        }
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        cx.notify(Event::Paused(lost));
    }

    fn fill(&mut self, _: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        let Some((stream, left)) = self.to_send.as_mut() else { return };
        while to == Outlet::Stream(*stream) && *left > 0 {
            let n = CHUNK.min(*left);
            if room.offer(Message::Chunk(vec![7; n])).is_err() {
                return;
            }
            *left -= n;
        }
    }
}

/// Starts a node that runs [`Probe`].
pub(crate) async fn probe(bind: &str) -> Handle<Probe> {
    Driver::bind(bind)
        .encrypt(bruit::Encrypt::Off)
        .run(|_: &Local| Probe::default())
        .await
        .expect("the node starts")
}

/// Waits for the first event for which `select` returns a value.
pub(crate) async fn wait<R>(
    events: &mut bruit::Events<Notification<Event>>,
    select: impl Fn(&Event) -> Option<R>,
) -> R {
    let found = async {
        loop {
            match events.next().await.expect("the node runs") {
                Notification::Event(event) if select(&event).is_some() => {
                    return select(&event).expect("checked");
                }
                _ => {}
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), found).await.expect("the event arrives")
}

/// Pings `to` and waits for the pong.
pub(crate) async fn ping(from: &Handle<Probe>, to: SocketAddr) {
    let mut events = from.events();
    let contact = from.contact(to).await.expect("the node is running");
    from.command(move |p, cx| p.ping(cx, contact, 1)).await.expect("the node is running");
    wait(&mut events, |e| (*e == Event::Ponged(1)).then_some(())).await;
}
