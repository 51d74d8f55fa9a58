//! A protocol of a user's own beside all that a node runs, on sockets.

use crate::wait::TIMEOUT;
use bruit::proto::{Change, Context, Malformed, Origin, PeerId, Protocol, Reader, Wire};
use bruit::{News, Node};
use tokio::time::timeout;

/// Greets whoever comes up, and tells who greeted.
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
        from.peer.into_iter().for_each(|peer| cx.notify(peer));
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if change == Change::Up {
            cx.send(peer, Hello);
        }
    }
}

#[tokio::test]
async fn a_protocol_of_ones_own_runs_beside_the_rest() {
    let builder = |name| Node::bind("127.0.0.1:0").name(name);
    let one = builder("one").beside("greet", |_| Greet::default()).start().await.unwrap();
    let mut greetings = one.beside::<Greet>().expect("it was put there").events();
    let seed = [one.local_addr().to_string()];
    let two = builder("two").beside("greet", |_| Greet::default()).seeds(seed.clone()).start().await.unwrap();
    let greeted = timeout(TIMEOUT, greetings.next()).await.expect("two greets");
    assert_eq!(greeted, Some(News::Event(PeerId::named("two"))));
    let own = two.beside::<Greet>().unwrap();
    assert_eq!(own.command(|greet, cx| (greet.greeted, cx.peers.len())).await.unwrap(), (1, 1));

    // A node without it is a member like any other, and the rest runs as ever.
    let plain = builder("plain").seeds(seed).start().await.unwrap();
    assert!(plain.beside::<Greet>().is_none());
    timeout(TIMEOUT, plain.join(&[one.local_addr().to_string()])).await.unwrap().unwrap();
    one.event("deploy", b"v2").await.unwrap();
    assert_eq!(own.look(|greet| greet.greeted).await.unwrap(), 1);

    one.handle().stop().await;
    assert_eq!(timeout(TIMEOUT, greetings.next()).await.expect("the node has stopped"), None);
}
