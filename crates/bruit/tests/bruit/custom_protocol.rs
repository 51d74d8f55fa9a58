//! A custom protocol alongside the default stack. The example `custom_protocol` runs one on real
//! sockets.

use crate::nodes::named;
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until};
use bruit::Notification;
use bruit::proto::{Change, Context, Malformed, Origin, PeerId, Protocol, Reader, Wire};
use tokio::time::timeout;

/// Greets each peer that comes up, and emits the sender of each greeting.
#[derive(Default)]
struct Greet {
    greeted: u32,
}

#[derive(Debug)]
struct Hello;

impl Wire for Hello {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(200);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Hello, Malformed> {
        if input.u8()? == 200 { Ok(Hello) } else { Err(Malformed::UNKNOWN) }
    }
}

impl Protocol for Greet {
    type Message = Hello;
    type Timer = ();
    type Event = PeerId;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}
    fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {}
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, Hello: Hello) {
        self.greeted += 1;
        if let Some(peer) = from.peer {
            cx.notify(peer);
        }
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if change == Change::Up {
            cx.send(peer, Hello);
        }
    }
}

#[test]
fn custom_protocol_runs_alongside_the_default_stack() {
    in_simulation(async || {
        let one =
            named("one").custom_protocol("greet", |_| Greet::default()).start().await.unwrap();
        let mut greetings =
            one.custom_protocol::<Greet>().expect("the protocol was added").events();
        let seed = [one.local_addr().to_string()];
        let two = named("two")
            .custom_protocol("greet", |_| Greet::default())
            .seeds(seed.clone())
            .start()
            .await
            .unwrap();
        let greeted = timeout(TIMEOUT, greetings.next()).await.expect("two greets");
        assert_eq!(greeted, Some(Notification::Event(PeerId::named("two"))));
        let custom = two.custom_protocol::<Greet>().unwrap();
        until(async || custom.inspect(|greet| greet.greeted).await.unwrap() > 0).await;
        assert_eq!(
            custom.command(|greet, cx| (greet.greeted, cx.peers.len())).await.unwrap(),
            (1, 1)
        );

        // A node without the custom protocol is an ordinary member, and the built-in protocols are
        // unaffected.
        let plain = named("plain").seeds(seed).start().await.unwrap();
        assert!(plain.custom_protocol::<Greet>().is_none());
        timeout(TIMEOUT, plain.join(&[one.local_addr().to_string()])).await.unwrap().unwrap();
        one.event("deploy", b"v2").await.unwrap();
        assert_eq!(custom.inspect(|greet| greet.greeted).await.unwrap(), 1);

        one.handle().stop().await;
        assert_eq!(timeout(TIMEOUT, greetings.next()).await.expect("the node has stopped"), None);
    });
}
