//! Member watches and direct messages.

use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use crate::wait::TIMEOUT;
use bruit::{CallError, Filter, KeyRing, Node, PeerId, Undelivered};
use tokio::time::timeout;

#[test]
fn member_watch_reports_changes() {
    in_simulation(async || {
        let start =
            async |name: &str, role: &str| named(name).tag("role", role).start().await.unwrap();
        let (a, b, c) = (start("a", "db").await, start("b", "web").await, start("c", "web").await);
        let mut live = a.watch_members(Filter::parse(["role=web"]).unwrap());
        let mut expect_members = async |names: &[&str]| {
            let until = async {
                while live
                    .next()
                    .await
                    .expect("the node is running")
                    .iter()
                    .map(|record| record.name())
                    .collect::<Vec<_>>()
                    != names
                {}
            };
            timeout(TIMEOUT, until)
                .await
                .unwrap_or_else(|_| panic!("the members never became {names:?}"));
        };
        expect_members(&[]).await;
        for node in [&b, &c] {
            join(node, &a).await;
        }
        expect_members(&["b", "c"]).await;
        b.set_tags([("role", "db")]).await.unwrap();
        expect_members(&["c"]).await;
        c.leave().await.unwrap();
        expect_members(&[]).await;
        a.stop().await;
        assert!(live.next().await.is_none());
    });
}

#[test]
fn direct_message_is_acknowledged_only_once_it_is_in_the_inbox() {
    in_simulation(async || {
        let start =
            async |name: &str| named(name).keys(KeyRing::generate([1; 32])).start().await.unwrap();
        let (a, b) = (start("a").await, start("b").await);
        join(&a, &b).await;
        let send =
            async |to: &str, bytes: usize| match a.send_to(PeerId::named(to), vec![7; bytes]).await
            {
                Ok(()) => None,
                Err(CallError::Undelivered(why)) => Some(why),
                Err(other) => panic!("{other}"),
            };
        assert_eq!(send("b", 1).await, Some(Undelivered::Refused));
        assert_eq!(send("c", 1).await, Some(Undelivered::NotLive));
        assert_eq!(send("b", 32_769).await, Some(Undelivered::TooLarge(32_769)));
        let (mut own, mut inbox) = (a.inbox(), b.inbox());
        for (to, inbox) in [("a", &mut own), ("b", &mut inbox)] {
            assert_eq!(send(to, 32_768).await, None);
            let received = inbox.next().await.unwrap();
            assert_eq!((received.from, received.payload), (PeerId::named("a"), vec![7; 32_768]));
        }

        // Send more messages than may be in flight at once, and exactly as many as the inbox holds.
        let send_to =
            |(i, a): (u8, Node)| async move { a.send_to(PeerId::named("b"), [i]).await.unwrap() };
        (0..=255)
            .map(|i| send_to((i, a.clone())))
            .collect::<tokio::task::JoinSet<()>>()
            .join_all()
            .await;
        assert_eq!(send("b", 1).await, Some(Undelivered::Refused));
        b.stop().await;
        assert_eq!(send("b", 1).await, Some(Undelivered::Unanswered));
        let mut all = Vec::new();
        while let Some(received) = inbox.next().await {
            all.extend(received.payload);
        }
        all.sort_unstable();
        assert!(all.into_iter().eq(0..=255));
    });
}

#[tokio::test]
async fn largest_direct_message_arrives_over_real_sockets() {
    let start =
        async |name: &str| named(name).keys(KeyRing::generate([1; 32])).start().await.unwrap();
    let a = start("a").await;
    let b = start("b").await;
    join(&a, &b).await;
    let mut inbox = b.inbox();
    a.send_to(PeerId::named("b"), vec![7; 32_768]).await.unwrap();
    assert_eq!(inbox.next().await.unwrap().payload, vec![7; 32_768]);
}
