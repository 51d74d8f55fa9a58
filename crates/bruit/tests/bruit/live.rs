//! Who of a group is alive, as that changes, and messages to one of them.

use crate::wait::TIMEOUT;
use bruit::{CallError, Filter, KeyRing, Node, PeerId, Undelivered};
use tokio::time::timeout;

#[tokio::test]
async fn a_group_is_told_as_it_changes() {
    let start = async |name: &str, role: &str| Node::bind("127.0.0.1:0").name(name).tag("role", role).start().await.unwrap();
    let (a, b, c) = (start("a", "db").await, start("b", "web").await, start("c", "web").await);
    let mut live = a.live(Filter::parse(["role=web"]).unwrap());
    let mut is = async |names: &[&str]| {
        let until = async {
            while live.next().await.expect("it runs").iter().map(|record| record.name()).collect::<Vec<_>>() != names {}
        };
        timeout(TIMEOUT, until).await.unwrap_or_else(|_| panic!("never {names:?}"));
    };
    is(&[]).await;
    for node in [&b, &c] {
        node.join([a.local_addr().to_string()]).await.unwrap();
    }
    is(&["b", "c"]).await;
    b.set_tags([("role", "db")]).await.unwrap();
    is(&["c"]).await;
    c.leave().await.unwrap();
    is(&[]).await;
    a.stop().await;
    assert!(live.next().await.is_none());
}

#[tokio::test]
async fn a_message_is_acknowledged_when_it_is_in_the_inbox_and_only_then() {
    let start = async |name: &str| Node::bind("127.0.0.1:0").name(name).keys(KeyRing::generate([1; 32])).start().await.unwrap();
    let (a, b) = (start("a").await, start("b").await);
    a.join([b.local_addr().to_string()]).await.unwrap();
    let fate = async |to: &str, bytes: usize| match a.tell(PeerId::named(to), vec![7; bytes]).await {
        Ok(()) => None,
        Err(CallError::Undelivered(why)) => Some(why),
        Err(other) => panic!("{other}"),
    };
    assert_eq!(fate("b", 1).await, Some(Undelivered::Refused));
    assert_eq!(fate("c", 1).await, Some(Undelivered::NotLive));
    assert_eq!(fate("b", 32_769).await, Some(Undelivered::TooLarge(32_769)));
    let (mut own, mut inbox) = (a.inbox(), b.inbox());
    for (to, inbox) in [("a", &mut own), ("b", &mut inbox)] {
        assert_eq!(fate(to, 32_768).await, None);
        let received = inbox.next().await.unwrap();
        assert_eq!((received.from, received.payload), (PeerId::named("a"), vec![7; 32_768]));
    }

    // More at once than may be under way, and as many as an inbox holds.
    let tell = |(i, a): (u8, Node)| async move { a.tell(PeerId::named("b"), [i]).await.unwrap() };
    (0..=255).map(|i| tell((i, a.clone()))).collect::<tokio::task::JoinSet<()>>().join_all().await;
    assert_eq!(fate("b", 1).await, Some(Undelivered::Refused));
    b.stop().await;
    assert_eq!(fate("b", 1).await, Some(Undelivered::Unanswered));
    let mut all = Vec::new();
    while let Some(received) = inbox.next().await {
        all.extend(received.payload);
    }
    all.sort_unstable();
    assert!(all.into_iter().eq(0..=255));
}
